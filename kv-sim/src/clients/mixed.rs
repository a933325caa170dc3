//! The mixed clients: those that send more than single reads and writes. Those that write have their own keys.

pub(crate) mod batches;
mod eventual_watch;
pub(crate) mod scans;
pub(crate) mod shared_session;
pub(crate) mod strong_watch;
pub(crate) mod transactions;
mod unique_keys;

use alloc::boxed::Box;
use alloc::collections::BTreeMap;

use kv_core::model::Keyspace;
use kv_core::primitives::rng::Rng;

use crate::clients::client::Client;
use crate::clients::history::History;
use crate::clients::users;

type Create = fn() -> Box<dyn Client>;

/// All mixed clients, each with its longest pause between two requests in milliseconds.
pub(super) const CLIENTS: &[(u64, Create)] = &[
    (200, || Box::new(batches::Batches)),
    (200, || Box::new(batches::Batches)),
    (200, || Box::new(transactions::Transactions::default())),
    (200, || Box::new(transactions::Transactions::default())),
    (60, || Box::new(strong_watch::Watcher::complete())),
    (200, || Box::new(strong_watch::Watcher::default())),
    (400, || Box::new(unique_keys::Writer::new(Keyspace::Eventual))),
    (400, || Box::new(unique_keys::Writer::new(Keyspace::Causal))),
    (400, || Box::new(scans::Scanner::new(Keyspace::Eventual))),
    (400, || Box::new(scans::Scanner::new(Keyspace::Causal))),
    (100, || Box::new(eventual_watch::Watcher::default())),
    (100, || Box::new(users::User::default())),
    (100, || Box::new(users::User::default())),
    (100, || Box::new(users::User::default())),
    (400, || Box::new(users::Administrator)),
    (100, || Box::new(scans::CausalReader::default())),
    (400, || Box::new(shared_session::SharedSession)),
    (400, || Box::new(shared_session::SharedSession)),
];

/// How many requests of each kind have succeeded. Empty if there were none.
pub(crate) fn successes(history: &History) -> BTreeMap<&'static str, u64> {
    let kinds = CLIENTS.iter().flat_map(|(_, create)| create().kinds());
    let count = |kind| history.of_kind(kind).filter(|it| it.outcome.is_ok()).count() as u64;
    kinds.filter(|_| !history.exchanges().is_empty()).map(|kind| (*kind, count(kind))).collect()
}

pub(crate) fn one_of<T: Copy>(choices: &[T], rng: &mut Rng) -> T {
    choices[rng.below(choices.len() as u64) as usize]
}
