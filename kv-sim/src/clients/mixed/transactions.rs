//! The simulated clients that send random transactions to `strong`, use leases, and read and compact old revisions.
//!
//! All their keys are in one shard, and are so few that requests often conflict. The clients check nothing. The history
//! records each request with its outcome as an *exchange*, and a check later replays those on a model of the shard.
//!
//! For that, the check must know which transaction has made each revision, even if the answer was lost. So each writing
//! transaction is *signed*: it also puts the number of its exchange under the key [`AUTHOR`], where a watch sees it.

use alloc::format;
use alloc::sync::Arc;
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
use crate::clients::client::{ChosenRequest, Client, Situation};
use crate::clients::history::Exchange;
use crate::clients::operations::strong;
use crate::testbed::Testbed;

/// All keys of the mixed clients in `strong` begin with this tag. The part in braces chooses the shard of a key, so
/// they share one.
pub const TAG: &str = "{txn}";
/// The key under which each transaction puts its number. It sorts after all others.
pub(crate) const AUTHOR: &str = "{txn}~";
/// The suffixes of the other keys. Some differ only by zero bytes at the end, to test whether the store sorts the old
/// values of such keys correctly.
const KEYS: [&str; 5] = ["a", "a\0", "a\0\0", "b", "c"];

/// The suffixes of further keys, of which one transaction writes or deletes many. In a run with lowered limits, that is
/// enough to reach the code for large deletes.
const MANY: [&str; 10] = ["m0", "m1", "m2", "m3", "m4", "m5", "m6", "m7", "m8", "m9"];

/// The orders in which a read may sort its keys. `Key` is listed twice to make it more likely.
const ORDERS: [Order; 6] =
    [Order::Key, Order::Key, Order::Version, Order::Created, Order::Revision, Order::Value];

/// How deeply conditions may be nested.
const DEPTH_MAX: u32 = 2;

/// How many of the latest leases a client uses.
const LEASES_USED: usize = 2;

// The kinds under which the history lists the requests.
const RANGE: &str = "strong: range";
const READING_TRANSACTION: &str = "strong: transaction that only reads";
const COMPACT: &str = "strong: compact";
const GRANT: &str = "strong: grant a lease";
const RENEW: &str = "strong: renew a lease";
const REVOKE: &str = "strong: revoke a lease";
const TRANSACTION: &str = "strong: transaction";

/// A client that sends random transactions. It picks up revisions and leases from the answers to all clients.
#[derive(Clone, Debug, Default)]
pub(super) struct Transactions {
    /// The highest revision that the client has seen.
    reached: Revision,
    /// The latest leases that were granted.
    leases: Vec<LeaseId>,
}

impl Client for Transactions {
    fn exchange_kinds(&self) -> &'static [&'static str] {
        &[RANGE, READING_TRANSACTION, COMPACT, GRANT, RENEW, REVOKE, TRANSACTION]
    }

    fn next_request(&mut self, situation: &Situation<'_>, rng: &mut Rng) -> ChosenRequest {
        self.learn(situation);

        let shard = shard(situation.testbed);
        let freshness = Freshness::Linearizable;
        let ask = |kind, request| ChosenRequest::Other(kind, strong(request));
        let lease = |id, action| StrongRequest::Lease { id, action, scope: Scope::ALL };

        // The size of each range of numbers is the weight of its request. Without a lease to renew or revoke, the
        // client sends an ordinary transaction.
        match (rng.below(24), self.any_lease(rng)) {
            (0..3, _) => {
                let range = self.range(rng).into();
                ask(RANGE, StrongRequest::Range { shard, range, freshness })
            }
            (3, _) => {
                // Without writable keys, `steps` makes only reads and branches.
                let writable = &[];
                let reads = self.steps(writable, DEPTH_MAX, rng);
                ask(READING_TRANSACTION, transact(reads, freshness))
            }
            (4, _) => {
                let revision = self.revision_to_compact(situation, rng);
                ask(COMPACT, StrongRequest::Compact { shard, revision })
            }
            (5 | 6, _) => {
                let action = LeaseAction::Grant(lease_ttl(situation.testbed, rng));
                ask(GRANT, lease(unused_lease(situation, shard), action))
            }
            (7..10, Some(id)) => ask(RENEW, lease(id, LeaseAction::Renew)),
            (10, Some(id)) => ask(REVOKE, lease(id, LeaseAction::Revoke)),
            (11 | 12, _) => signed(self.put_many(rng), situation),
            (13, _) => signed(delete_many(rng), situation),
            _ => signed(self.steps(&KEYS, DEPTH_MAX, rng), situation),
        }
    }
}

impl Transactions {
    /// Picks up the latest revision and the latest leases from the answers to all clients.
    fn learn(&mut self, situation: &Situation<'_>) {
        if let Some(revision) = latest_successes(situation).find_map(Exchange::revision) {
            self.reached = self.reached.max(revision);
        }

        let granted =
            latest_successes(situation).filter_map(|exchange| match exchange.strong()? {
                StrongRequest::Lease { id, action: LeaseAction::Grant(_), .. } => Some(*id),
                _ => None,
            });
        self.leases = granted.take(LEASES_USED).collect();
    }

    /// A random recent revision, before which the shard is to forget its history.
    fn revision_to_compact(&self, situation: &Situation<'_>, rng: &mut Rng) -> Revision {
        // `COMPLETE` marks the exchanges of the watcher from which the check learns the shard's changes.
        let watched = latest_successes(situation)
            .filter(|exchange| exchange.kind == COMPLETE)
            .find_map(Exchange::revision);

        // That watcher must start over if a compaction overtakes it, and the check then misses some revisions. So three
        // in four compactions stop at the revision that the watcher has reached.
        let limit = match watched {
            Some(watched) if rng.below(4) > 0 => watched,
            _ => Revision(u64::MAX),
        };
        self.revision(rng).min(limit)
    }

    /// One to three random steps: branches, deletes, puts and reads. Branches nest at most `depth` deep.
    ///
    /// A transaction may write a key only once. So the steps divide the `writable` key suffixes among themselves.
    fn steps(&self, mut writable: &[&str], depth: u32, rng: &mut Rng) -> Transaction {
        let mut steps = Vec::new();
        for _ in 0..rng.between(1, 3) {
            // Each step gets a few keys that no other step may write.
            let count = (rng.between(0, 3) as usize).min(writable.len());
            let (step_keys, rest) = writable.split_at(count);
            writable = rest;

            // What a write returns about the records that it replaces.
            let previous = one_of(&[Detail::Count, Detail::Keys, Detail::Values], rng);
            // One step in three is a branch, one in six a delete, and the others are puts. A step that is impossible,
            // for lack of depth or of keys, becomes a read.
            match rng.below(6) {
                0 | 1 if depth > 0 => {
                    let compares = (0..rng.between(0, 2)).map(|_| self.compare(rng)).collect();
                    // Only one of the two branches runs, so both may write the same keys.
                    let then = self.steps(step_keys, depth - 1, rng);
                    let otherwise = self.steps(step_keys, depth - 1, rng);
                    steps.extend(Transaction::branch(compares, then, otherwise).0);
                }
                2 if !step_keys.is_empty() => {
                    // The range includes both the first and the last key of this step.
                    let first = key(step_keys[0]);
                    let last = key(step_keys[step_keys.len() - 1]);
                    let keys = KeyRange { from: first, to: KeyRange::of_key(&last).to };
                    steps.push(Step::Delete { keys, previous });
                }
                3.. if !step_keys.is_empty() => {
                    // A put without a value keeps the old one.
                    let value = if rng.below(10) > 0 { Some(value(rng)) } else { None };
                    let key = key(one_of(step_keys, rng));
                    let lifetime = self.lifetime(rng);
                    steps.push(Step::Put { key, value, lifetime, previous });
                }
                _ => steps.push(Step::Read(self.range(rng))),
            }
        }
        Transaction(steps)
    }

    /// Puts most of the [`MANY`] keys, all with the same lifetime.
    fn put_many(&self, rng: &mut Rng) -> Transaction {
        let lifetime = self.lifetime(rng);
        let mut steps = Vec::new();
        for suffix in MANY {
            let value = Some(value(rng));
            if rng.below(4) > 0 {
                steps.push(Step::Put { key: key(suffix), value, lifetime, previous: Detail::Keys });
            }
        }
        Transaction(steps)
    }

    /// A random lifetime for a put.
    fn lifetime(&self, rng: &mut Rng) -> Lifetime {
        match (rng.below(10), self.any_lease(rng)) {
            (0, _) => Lifetime::Unchanged,
            (1, _) => Lifetime::Ttl(Micros(rng.between(1_000, 1_000_000))),
            (2..6, Some(lease)) => Lifetime::Lease(lease),
            _ => Lifetime::Unlimited,
        }
    }

    /// A random condition for a branch.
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

    /// A random read of a range of keys.
    fn range(&self, rng: &mut Rng) -> Range {
        // Some reads want only the keys that were last written, or were created, between two revisions.
        let mut bounds =
            || if rng.below(6) == 0 { (self.revision(rng), self.reached) } else { Range::ALWAYS };
        let written = bounds();
        let created = bounds();

        Range {
            keys: keys(rng),
            revision: if rng.below(4) == 0 { Some(self.revision(rng)) } else { None },
            limit: if rng.below(2) == 0 { Some(rng.between(1, 3)) } else { None },
            detail: one_of(&[Detail::Count, Detail::Keys, Detail::Values, Detail::Values], rng),
            order: one_of(&ORDERS, rng),
            descending: rng.below(3) == 0,
            written,
            created,
            // The answer also says how many keys the range has.
            counts: true,
        }
    }

    /// A random revision from 27 before the highest one seen to 2 after it. It may be compacted, or not exist yet.
    fn revision(&self, rng: &mut Rng) -> Revision {
        Revision((self.reached.0 + 2).saturating_sub(rng.below(30)).max(1))
    }

    /// One of the latest leases; `None` if none has been granted.
    fn any_lease(&self, rng: &mut Rng) -> Option<LeaseId> {
        self.leases.get(rng.below(self.leases.len() as u64) as usize).copied()
    }
}

/// The exchanges that have succeeded, latest first.
fn latest_successes<'a>(situation: &Situation<'a>) -> impl Iterator<Item = &'a Exchange> {
    situation.exchanges.iter().rev().map(Arc::as_ref).filter(|exchange| exchange.outcome.is_ok())
}

/// Adds the step that puts the number of the exchange under [`AUTHOR`]. That number is the count of earlier exchanges.
fn signed(mut transaction: Transaction, situation: &Situation<'_>) -> ChosenRequest {
    transaction.0.push(Step::Put {
        key: AUTHOR.into(),
        value: Some(format!("{}", situation.exchanges.len()).into()),
        lifetime: Lifetime::Unlimited,
        previous: Detail::Count,
    });
    ChosenRequest::Other(TRANSACTION, strong(transact(transaction, Freshness::Linearizable)))
}

/// The id for a new lease in a shard. The store finds the shard of a lease as `id % shards`, so the id must fit that.
fn unused_lease(situation: &Situation<'_>, shard: ShardId) -> LeaseId {
    let shards = situation.testbed.layout().map_or(1, |layout| layout.shards.len() as u64);
    // The number of exchanges grows with each request, so no two grants get the same id.
    let unique = situation.exchanges.len() as u64 + 1;
    LeaseId(unique * shards + u64::from(shard.0))
}

/// The shard of [`TAG`].
pub fn shard(testbed: &Testbed) -> ShardId {
    testbed.layout().and_then(|layout| layout.shard_of(TAG.as_bytes())).unwrap_or(ShardId(0))
}

/// The request for a transaction, outside of any session.
pub fn transact(transaction: Transaction, freshness: Freshness) -> StrongRequest {
    StrongRequest::Transact { transaction, scope: Scope::ALL, session: None, freshness }
}

/// A key in the shard of [`TAG`].
pub fn key(suffix: &str) -> Bytes {
    format!("{TAG}{suffix}").into()
}

/// One or two deletes of most of the [`MANY`] keys, and perhaps a read. Each delete begins at one of the first four
/// keys, and includes all later ones.
fn delete_many(rng: &mut Rng) -> Transaction {
    let mut steps = Vec::new();
    for _ in 0..rng.between(1, 2) {
        let keys =
            KeyRange { from: key(one_of(&MANY[..4], rng)), ..KeyRange::of_prefix(&key("m")) };
        steps.push(Step::Delete { keys, previous: Detail::Count });
    }
    if rng.below(3) == 0 {
        steps.push(Step::Read(Range::of(keys(rng))));
    }
    Transaction(steps)
}

fn value(rng: &mut Rng) -> Bytes {
    one_of(&["", "x", "y", "z"], rng).into()
}

/// A random range: all keys, one key, or the keys between two. The end may be before the start, which makes it empty.
fn keys(rng: &mut Rng) -> KeyRange {
    match rng.below(4) {
        0 => KeyRange::of_prefix(TAG.as_bytes()),
        1 => KeyRange { from: key(one_of(&KEYS, rng)), to: Some(key(one_of(&KEYS, rng))) },
        _ => KeyRange::of_key(&key(one_of(&KEYS, rng))),
    }
}

/// The time to live of a lease: 0.3 to 2 s, plus the time for 20 messages, so that it lasts for a few requests.
fn lease_ttl(testbed: &Testbed, rng: &mut Rng) -> Micros {
    Micros(rng.between(300_000, 2_000_000) + 20 * testbed.config().network.latency_max.0)
}
