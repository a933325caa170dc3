//! The mixed clients, which send more than single reads and writes: batches, transactions, scans, watches and more.
//!
//! `Action::MixedClients` switches on all clients in the table below. Each sends one request at a time, with random
//! pauses. The history records these requests as *exchanges*, each with the name of its *kind*, such as "strong: scan".
//! The mixed clients write their own keys, so they do not disturb the checks of the clients that use single keys.

pub mod batches;
pub(crate) mod eventual_watch;
pub mod scans;
pub(crate) mod shared_session;
pub mod strong_watch;
pub mod transactions;
pub(crate) mod unique_keys;

use alloc::boxed::Box;
use alloc::collections::BTreeMap;

use kv_core::model::Keyspace;
use kv_core::model::time::Micros;
use kv_core::primitives::rng::Rng;

use crate::clients::client::Client;
use crate::clients::history::History;
use crate::clients::users;

/// How to create a mixed client, and how often it sends.
pub(super) struct Recipe {
    /// The longest pause between two requests.
    pub(super) longest_pause: Micros,
    pub(super) create: fn() -> Box<dyn Client>,
}

const fn recipe(longest_pause_ms: u64, create: fn() -> Box<dyn Client>) -> Recipe {
    Recipe { longest_pause: Micros::from_millis(longest_pause_ms), create }
}

/// All mixed clients, each with its longest pause in milliseconds. A client that is listed twice runs twice, so that
/// its requests can overlap. The position of a client selects its random numbers, so add a new one at the end.
pub(super) const CLIENTS: &[Recipe] = &[
    recipe(200, || Box::new(batches::Batches)),
    recipe(200, || Box::new(batches::Batches)),
    recipe(200, || Box::new(transactions::Transactions::default())),
    recipe(200, || Box::new(transactions::Transactions::default())),
    recipe(60, || Box::new(strong_watch::Watcher::complete())),
    recipe(200, || Box::new(strong_watch::Watcher::default())),
    recipe(400, || Box::new(unique_keys::Writer::new(Keyspace::Eventual))),
    recipe(400, || Box::new(unique_keys::Writer::new(Keyspace::Causal))),
    recipe(400, || Box::new(scans::Scanner::new(Keyspace::Eventual))),
    recipe(400, || Box::new(scans::Scanner::new(Keyspace::Causal))),
    recipe(eventual_watch::LONGEST_PAUSE_MS, || Box::new(eventual_watch::Watcher::default())),
    recipe(100, || Box::new(users::User::default())),
    recipe(100, || Box::new(users::User::default())),
    recipe(100, || Box::new(users::User::default())),
    recipe(400, || Box::new(users::Administrator)),
    recipe(100, || Box::new(scans::CausalReader::default())),
    recipe(400, || Box::new(shared_session::SharedSession)),
    recipe(400, || Box::new(shared_session::SharedSession)),
];

/// How many requests of each kind have succeeded. Empty if no request was sent.
pub(crate) fn successes(history: &History) -> BTreeMap<&'static str, u64> {
    let mut successes = BTreeMap::new();
    if history.exchanges().is_empty() {
        return successes;
    }

    for recipe in CLIENTS {
        for &kind in (recipe.create)().exchange_kinds() {
            let count = history.of_kind(kind).filter(|exchange| exchange.outcome.is_ok()).count();
            successes.insert(kind, count as u64);
        }
    }
    successes
}

/// Draws one of the choices. Listing a choice twice makes it twice as likely.
pub fn one_of<T: Copy>(choices: &[T], rng: &mut Rng) -> T {
    choices[rng.below(choices.len() as u64) as usize]
}
