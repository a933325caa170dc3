//! The mixed clients that use transactions, leases and the history of `strong`.
//!
//! Each transaction that writes also puts its number under one key. So a watch tells which one has made each revision,
//! even if its answer was lost, and [`replay`] can repeat them all on a simple [`model`].

mod model;
mod replay;

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use bytes::Bytes;
use kv_core::collections::Map;
use kv_core::model::auth::KeyRange;
use kv_core::model::error::{Conflict, RequestError, Unknown};
use kv_core::model::id::{LeaseId, Revision};
use kv_core::model::request::strong::{
    Compare, Detail, Freshness, LeaseAction, Lifetime, Operand, Order, Range, Relation, Scope,
    Step, StrongReply, StrongRequest, Transaction,
};
use kv_core::model::request::{Reply, Request};
use kv_core::model::time::{Micros, Mono};
use kv_core::rng::Rng;

use super::revisions::shard_of;
use crate::clients::requests::Outcome;
use crate::testbed::Testbed;

/// All keys have this tag, so they share a shard.
pub(crate) const TAG: &str = "{txn}";
/// The key under which each transaction puts its number. It sorts after all others.
const AUTHOR: &str = "{txn}~";
/// The ends of the other keys. Zeros test how old values are sorted.
const KEYS: [&str; 5] = ["a", "a\0", "a\0\0", "b", "c"];

/// All requests and their answers.
#[derive(Clone, Debug, Default)]
pub(super) struct Transactions {
    calls: Vec<Call>,
    /// The position in `calls` of each client's last request.
    last: Map<usize, usize>,
    /// The highest revision in any answer.
    reached: Revision,
    /// The latest leases that were granted.
    leases: Vec<LeaseId>,
    /// Where the watch continues. Without that, the keys must be read first.
    watched: Option<Revision>,
}

#[derive(Clone, Debug)]
struct Call {
    request: StrongRequest,
    /// A revision that the shard had reached before the call.
    floor: Revision,
    called: Mono,
    answered: Mono,
    outcome: Result<StrongReply, RequestError>,
}

impl Transactions {
    /// Chooses a transaction, a range, or a request for a lease or the history.
    pub(super) fn draw(
        &mut self,
        client: usize,
        world: &Testbed,
        rng: &mut Rng,
    ) -> (&'static str, Request) {
        let (shard, freshness) = (shard_of(TAG, world), Freshness::Linearizable);
        let transact = |transaction| StrongRequest::Transact {
            transaction,
            scope: Scope::ALL,
            session: None,
            freshness,
        };
        let lease = |id, action| StrongRequest::Lease { id, action, scope: Scope::ALL };
        let (kind, request) = match (rng.below(24), self.any_lease(rng)) {
            (0..3, _) => (
                "strong: range",
                StrongRequest::Range { shard, range: self.range(rng).into(), freshness },
            ),
            (3, _) => ("strong: transaction that only reads", transact(self.steps(&[], 2, rng))),
            (4, _) => {
                ("strong: compact", StrongRequest::Compact { shard, revision: self.revision(rng) })
            }
            (5 | 6, _) => {
                let shards = world.layout().map_or(1, |layout| layout.shards.len() as u64);
                let id = LeaseId((self.calls.len() as u64 + 1) * shards + u64::from(shard.0));
                ("strong: grant a lease", lease(id, LeaseAction::Grant(lifetime(world, rng))))
            }
            (7..10, Some(id)) => ("strong: renew a lease", lease(id, LeaseAction::Renew)),
            (10, Some(id)) => ("strong: revoke a lease", lease(id, LeaseAction::Revoke)),
            _ => {
                let (key, value) = (AUTHOR.into(), Some(format!("{}", self.calls.len()).into()));
                let mut transaction = self.steps(&KEYS, 2, rng);
                transaction.0.push(Step::Put {
                    key,
                    value,
                    lifetime: Lifetime::Unlimited,
                    previous: Detail::Count,
                });
                ("strong: transaction", transact(transaction))
            }
        };
        (kind, self.call(client, world.now(), request, None))
    }

    /// Asks for the next changes, or for the keys if these have been compacted.
    pub(super) fn follow(&mut self, client: usize, world: &Testbed) -> (&'static str, Request) {
        let keys = KeyRange::of_prefix(TAG.as_bytes());
        let request = match self.watched {
            None => {
                let transaction = Transaction([Step::Read(Range::of(keys))].into());
                StrongRequest::Transact {
                    transaction,
                    scope: Scope::ALL,
                    session: None,
                    freshness: Freshness::Stale,
                }
            }
            after => StrongRequest::Watch {
                shard: shard_of(TAG, world),
                keys,
                previous: true,
                waits: true,
                after,
                limit: 20,
            },
        };
        let wait = Micros(400_000 + 8 * world.config().network.latency_max.0);
        (
            "strong: watch with previous records",
            self.call(client, world.now(), request, self.watched.map(|_| wait)),
        )
    }

    /// Records the outcome of a client's request.
    pub(super) fn end(&mut self, client: usize, now: Mono, outcome: &Outcome) {
        let Some(call) = self.last.get(&client).and_then(|last| self.calls.get_mut(*last)) else {
            return;
        };
        call.answered = now;
        match outcome {
            Ok(Reply::Strong(reply)) => call.outcome = Ok(reply.clone()),
            Ok(_) => {}
            Err(error) => call.outcome = Err(error.clone()),
        }
        match (&call.request, &call.outcome) {
            (StrongRequest::Lease { id, action: LeaseAction::Grant(_), .. }, Ok(_)) => {
                self.leases.insert(0, *id);
                self.leases.truncate(2);
            }
            (
                StrongRequest::Watch { .. },
                Err(RequestError::Conflict(Conflict::Compacted { .. })),
            ) => self.watched = None,
            (
                StrongRequest::Watch { .. }
                | StrongRequest::Transact { freshness: Freshness::Stale, .. },
                Ok(_),
            ) => self.watched = call.revision(),
            _ => {}
        }
        self.reached = self.reached.max(call.revision().unwrap_or_default());
    }

    /// Checks all answers. The error says which one is wrong.
    pub(super) fn check(&self) -> Result<(), String> {
        replay::check(&self.calls)
    }

    fn call(
        &mut self,
        client: usize,
        called: Mono,
        request: StrongRequest,
        timeout: Option<Micros>,
    ) -> Request {
        self.last.insert(client, self.calls.len());
        let (floor, answered, outcome) =
            (self.reached, Mono(u64::MAX), Err(Unknown::NoAnswer.into()));
        self.calls.push(Call { request: request.clone(), floor, called, answered, outcome });
        Request::Strong { request, timeout }
    }

    /// A few steps, which write each of these keys at most once.
    fn steps(&self, mut writable: &[&str], depth: u32, rng: &mut Rng) -> Transaction {
        let mut steps = Vec::new();
        for _ in 0..rng.between(1, 3) {
            let (own, rest) = writable.split_at((rng.between(0, 3) as usize).min(writable.len()));
            writable = rest;
            let previous = one_of(&[Detail::Count, Detail::Keys, Detail::Values], rng);
            match (rng.below(6), own) {
                (0 | 1, _) if depth > 0 => {
                    let compares = (0..rng.between(0, 2)).map(|_| self.compare(rng)).collect();
                    let [first, second] = [(); 2].map(|()| self.steps(own, depth - 1, rng));
                    steps.extend(Transaction::branch(compares, first, second).0);
                }
                (2, [first, .., last] | [first @ last]) => {
                    steps.push(Step::Delete {
                        keys: KeyRange { from: key(first), to: KeyRange::of_key(&key(last)).to },
                        previous,
                    });
                }
                (3.., [_, ..]) => {
                    let value = (rng.below(10) > 0).then(|| value(rng));
                    steps.push(Step::Put {
                        key: key(one_of(own, rng)),
                        value,
                        lifetime: self.end_of_key(rng),
                        previous,
                    });
                }
                _ => steps.push(Step::Read(self.range(rng))),
            }
        }
        Transaction(steps)
    }

    fn end_of_key(&self, rng: &mut Rng) -> Lifetime {
        match (rng.below(10), self.any_lease(rng)) {
            (0, _) => Lifetime::Unchanged,
            (1, _) => Lifetime::Ttl(Micros(rng.between(1_000, 1_000_000))),
            (2..6, Some(lease)) => Lifetime::Lease(lease),
            _ => Lifetime::Unlimited,
        }
    }

    fn compare(&self, rng: &mut Rng) -> Compare {
        let revision = self.revision(rng).0.cast_signed();
        let operand = match rng.below(5) {
            0 => Operand::Version(rng.below(3).cast_signed()),
            1 => Operand::Created(revision),
            2 => Operand::Revision(revision),
            3 => Operand::Lease(self.any_lease(rng).unwrap_or_default().0.cast_signed()),
            _ => Operand::Value(value(rng)),
        };
        let relation =
            one_of(&[Relation::Equal, Relation::NotEqual, Relation::Less, Relation::Greater], rng);
        Compare { keys: keys(rng), relation, operand }
    }

    fn range(&self, rng: &mut Rng) -> Range {
        let mut bounds =
            || if rng.below(6) == 0 { (self.revision(rng), self.reached) } else { Range::ALWAYS };
        let (written, created) = (bounds(), bounds());
        Range {
            keys: keys(rng),
            revision: (rng.below(4) == 0).then(|| self.revision(rng)),
            limit: (rng.below(2) == 0).then(|| rng.between(1, 3)),
            detail: one_of(&[Detail::Count, Detail::Keys, Detail::Values, Detail::Values], rng),
            order: one_of(
                &[
                    Order::Key,
                    Order::Key,
                    Order::Version,
                    Order::Created,
                    Order::Revision,
                    Order::Value,
                ],
                rng,
            ),
            descending: rng.below(3) == 0,
            written,
            created,
            counts: true,
        }
    }

    /// A recent revision, or one that may not exist yet.
    fn revision(&self, rng: &mut Rng) -> Revision {
        Revision((self.reached.0 + 2).saturating_sub(rng.below(30)).max(1))
    }

    fn any_lease(&self, rng: &mut Rng) -> Option<LeaseId> {
        self.leases.get(rng.below(self.leases.len() as u64) as usize).copied()
    }
}

impl Call {
    /// The revision of the shard in the answer.
    fn revision(&self) -> Option<Revision> {
        match self.outcome.as_ref().ok()? {
            StrongReply::Outcome(outcome) => Some(outcome.revision),
            StrongReply::Part { revision, .. }
            | StrongReply::Lease { revision, .. }
            | StrongReply::Changes { upto: revision, .. }
            | StrongReply::Revision(revision) => Some(*revision),
            _ => None,
        }
    }
}

fn one_of<T: Copy>(choices: &[T], rng: &mut Rng) -> T {
    choices[rng.below(choices.len() as u64) as usize]
}

fn key(end: &str) -> Bytes {
    format!("{TAG}{end}").into()
}

fn value(rng: &mut Rng) -> Bytes {
    one_of(&["", "x", "y", "z"], rng).into()
}

/// One key, all keys, or those between two, which may be reversed.
fn keys(rng: &mut Rng) -> KeyRange {
    match rng.below(4) {
        0 => KeyRange::of_prefix(TAG.as_bytes()),
        1 => KeyRange { from: key(one_of(&KEYS, rng)), to: Some(key(one_of(&KEYS, rng))) },
        _ => KeyRange::of_key(&key(one_of(&KEYS, rng))),
    }
}

/// The time to live of a lease, which is long enough for a few requests.
fn lifetime(world: &Testbed, rng: &mut Rng) -> Micros {
    Micros(rng.between(300_000, 2_000_000) + 20 * world.config().network.latency_max.0)
}
