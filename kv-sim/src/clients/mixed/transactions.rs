//! The mixed clients that use transactions, leases and the history of `strong`.
//!
//! Each transaction that writes also puts its number under one key. So a watch tells which one has made each revision,
//! even if its answer was lost.

use alloc::format;
use alloc::vec::Vec;

use bytes::Bytes;
use kv_core::model::auth::KeyRange;
use kv_core::model::id::{LeaseId, Revision, ShardId};
use kv_core::model::request::strong::{
    Compare, Detail, Freshness, LeaseAction, Lifetime, Operand, Order, Range, Relation, Scope,
    Step, StrongRequest, Transaction,
};
use kv_core::model::time::Micros;
use kv_core::primitives::rng::Rng;

use super::one_of;
use super::strong_watch::COMPLETE;
use crate::clients::client::{Client, Question, Situation};
use crate::clients::operations::strong;
use crate::testbed::Testbed;

/// All keys of the mixed clients in `strong` have this tag, so they share a shard.
pub(crate) const TAG: &str = "{txn}";
/// The key under which each transaction puts its number. It sorts after all others.
pub(crate) const AUTHOR: &str = "{txn}~";
/// The ends of the other keys. Zeros test how old values are sorted.
const KEYS: [&str; 5] = ["a", "a\0", "a\0\0", "b", "c"];

/// The ends of further keys, of which one transaction writes or deletes many. Lowered limits make that a large delete.
const MANY: [&str; 10] = ["m0", "m1", "m2", "m3", "m4", "m5", "m6", "m7", "m8", "m9"];

const ORDERS: [Order; 6] =
    [Order::Key, Order::Key, Order::Version, Order::Created, Order::Revision, Order::Value];

/// What the client has picked up from the answers to all clients.
#[derive(Clone, Debug, Default)]
pub(super) struct Transactions {
    reached: Revision,
    /// The latest leases that were granted.
    leases: Vec<LeaseId>,
}

impl Client for Transactions {
    fn kinds(&self) -> &'static [&'static str] {
        &[
            "strong: range",
            "strong: transaction that only reads",
            "strong: compact",
            "strong: grant a lease",
            "strong: renew a lease",
            "strong: revoke a lease",
            "strong: transaction",
        ]
    }

    fn next_request(&mut self, world: &Situation<'_>, rng: &mut Rng) -> Question {
        let latest = || world.exchanges.iter().rev().filter(|it| it.outcome.is_ok());
        self.reached = self.reached.max(latest().find_map(|it| it.revision()).unwrap_or_default());
        let granted = latest().filter_map(|it| match it.strong()? {
            StrongRequest::Lease { id, action: LeaseAction::Grant(_), .. } => Some(*id),
            _ => None,
        });
        self.leases = granted.take(2).collect();

        let (testbed, number) = (world.testbed, world.exchanges.len() as u64);
        let (shard, freshness) = (shard(testbed), Freshness::Linearizable);
        let lease = |id, action| StrongRequest::Lease { id, action, scope: Scope::ALL };
        let (kind, request) = match (rng.below(24), self.any_lease(rng)) {
            (0..3, _) => {
                let range = self.range(rng).into();
                ("strong: range", StrongRequest::Range { shard, range, freshness })
            }
            (3, _) => (
                "strong: transaction that only reads",
                transact(self.steps(&[], 2, rng), freshness),
            ),
            (4, _) => {
                // Most compactions spare what the model has yet to follow.
                let watched =
                    latest().filter(|it| it.kind == COMPLETE).find_map(|it| it.revision());
                let limit = watched.filter(|_| rng.below(4) > 0).unwrap_or(Revision(u64::MAX));
                let revision = self.revision(rng).min(limit);
                ("strong: compact", StrongRequest::Compact { shard, revision })
            }
            (5 | 6, _) => {
                let shards = testbed.layout().map_or(1, |layout| layout.shards.len() as u64);
                let id = LeaseId((number + 1) * shards + u64::from(shard.0));
                ("strong: grant a lease", lease(id, LeaseAction::Grant(lifetime(testbed, rng))))
            }
            (7..10, Some(id)) => ("strong: renew a lease", lease(id, LeaseAction::Renew)),
            (10, Some(id)) => ("strong: revoke a lease", lease(id, LeaseAction::Revoke)),
            (choice, _) => {
                let mut transaction = match choice {
                    11 | 12 => self.put_many(rng),
                    13 => delete_many(rng),
                    _ => self.steps(&KEYS, 2, rng),
                };
                let (key, value) = (AUTHOR.into(), Some(format!("{number}").into()));
                let lifetime = Lifetime::Unlimited;
                transaction.0.push(Step::Put { key, value, lifetime, previous: Detail::Count });
                ("strong: transaction", transact(transaction, freshness))
            }
        };
        Question::Other(kind, strong(request))
    }
}

impl Transactions {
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

    fn put_many(&self, rng: &mut Rng) -> Transaction {
        let (lifetime, previous) = (self.end_of_key(rng), Detail::Keys);
        let put = |end: &&str| {
            let step = Step::Put { key: key(end), value: Some(value(rng)), lifetime, previous };
            (rng.below(4) > 0).then_some(step)
        };
        Transaction(MANY.iter().filter_map(put).collect())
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
            order: one_of(&ORDERS, rng),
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

/// The shard of [`TAG`].
pub(crate) fn shard(testbed: &Testbed) -> ShardId {
    testbed.layout().and_then(|layout| layout.shard_of(TAG.as_bytes())).unwrap_or(ShardId(0))
}

pub(crate) fn transact(transaction: Transaction, freshness: Freshness) -> StrongRequest {
    StrongRequest::Transact { transaction, scope: Scope::ALL, session: None, freshness }
}

pub(crate) fn key(end: &str) -> Bytes {
    format!("{TAG}{end}").into()
}

/// One or two deletes, which may overlap, and perhaps a read of what is left.
fn delete_many(rng: &mut Rng) -> Transaction {
    let mut steps = Vec::new();
    for _ in 0..rng.between(1, 2) {
        let keys =
            KeyRange { from: key(one_of(&MANY[..4], rng)), ..KeyRange::of_prefix(&key("m")) };
        steps.push(Step::Delete { keys, previous: Detail::Count });
    }
    steps.extend((rng.below(3) == 0).then(|| Step::Read(Range::of(keys(rng)))));
    Transaction(steps)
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
