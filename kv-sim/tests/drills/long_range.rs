//! The drill of a range of `strong` keys that is too large for one answer, and so is read in many *parts*. Whatever
//! happens between two parts, the read must show a single revision, or fail.
//!
//! The nodes get tiny limits, so that a few keys need several parts. The drill is the only writer, and keeps a
//! [`Model`] of the shard. The parts together must equal the model at the time when the read began. All keys begin
//! with the same tag, `{txn}`, which puts them into one shard.

use bytes::Bytes;
use kv_core::model::auth::KeyRange;
use kv_core::model::error::{Conflict, RequestError};
use kv_core::model::id::{Revision, ShardId};
use kv_core::model::request::Reply;
use kv_core::model::request::strong::{
    Detail, Freshness, Lifetime, Listing, Order, Range, Record, Step, StrongReply, StrongRequest,
    Transaction,
};
use kv_core::primitives::rng::Rng;

use super::cluster::{Cluster, FIRST_NODE};
use super::keyspace::strong;
use super::sequential_model::lower_limits;
use super::{Verdict, require};
use kv_sim::check::strong::model::{Records, list};
use kv_sim::clients::mixed::one_of;
use kv_sim::clients::mixed::transactions::{TAG, key, shard, transact};

/// The number of different keys.
const KEYS: u64 = 40;

/// The number of ranges that are read.
const RANGES: u64 = 6;

/// Keys are written and deleted, the leader crashes and the history is compacted, while a client reads ranges.
pub(super) fn long_range(cluster: &mut Cluster) -> Verdict {
    lower_limits(cluster)?;
    let mut model = Model::new(shard(&cluster.world));
    let mut parts = 0;
    for _ in 0..RANGES {
        for _ in 0..KEYS {
            model.put_any_key(cluster)?;
        }

        let range = random_range(&mut cluster.rng);
        parts += model.read(cluster, &range)?;
    }
    // With more parts than ranges, at least one range has had several.
    require!(RANGES < parts, "no range takes more than one part");
    Ok(())
}

/// A read of all keys, with a random limit, detail and order.
fn random_range(rng: &mut Rng) -> Range {
    Range {
        limit: if rng.below(2) == 0 { Some(rng.between(1, KEYS)) } else { None },
        detail: one_of(&[Detail::Count, Detail::Keys, Detail::Values, Detail::Values], rng),
        order: one_of(&[Order::Key, Order::Key, Order::Revision, Order::Value], rng),
        descending: rng.below(4) == 0,
        ..Range::of(KeyRange::of_prefix(TAG.as_bytes()))
    }
}

/// What the shard must contain.
struct Model {
    shard: ShardId,
    records: Records,
    /// The revision of the latest write.
    revision: Revision,
    /// The revision before which the shard has discarded its history.
    compacted_before: Revision,
}

impl Model {
    fn new(shard: ShardId) -> Self {
        Self {
            shard,
            records: Records::new(),
            revision: Revision(0),
            compacted_before: Revision(0),
        }
    }

    /// Reads a range, each part at a random node, and compares it with the model. Returns the number of parts.
    fn read(&mut self, cluster: &mut Cluster, range: &Range) -> Verdict<u64> {
        let expected = list(&self.records, range);
        let revision_at_start = self.revision;

        let mut found = Listing::default();
        // What remains of the range after the parts so far.
        let mut rest = Some(range.clone());
        let mut parts = 0;
        while let Some(asked) = rest {
            parts += 1;
            // This generous bound only ends a read that makes no progress.
            require!(parts < 100 * KEYS, "{range:?} does not end");

            let node = cluster.any_node();
            let freshness = Freshness::Linearizable;
            let request =
                StrongRequest::Range { shard: self.shard, range: asked.clone().into(), freshness };
            match cluster.call(node, strong(request))? {
                Ok(Reply::Strong(StrongReply::Part { listing, next, revision })) => {
                    rest = asked.rest(&listing, next.as_deref(), revision);
                    found.append(range, listing);
                }
                // The read may fail if the revision at which it began has been compacted.
                Err(RequestError::Conflict(Conflict::Compacted { .. }))
                    if revision_at_start < self.compacted_before =>
                {
                    return Ok(parts);
                }
                other => return Err(format!("a part of a range is answered with {other:?}")),
            }
            self.disturb(cluster)?;
        }

        let found = found.finished(range);
        require!(found == expected, "{range:?} gives {found:?}, not {expected:?}");
        Ok(parts)
    }

    /// Restarts the leader, compacts the history, deletes keys or, most often, writes a key.
    fn disturb(&mut self, cluster: &mut Cluster) -> Verdict {
        match cluster.rng.below(40) {
            0 => {
                cluster.crash_and_restart(cluster.leader(self.shard.group())?)?;
                cluster.wait_until_settled()
            }
            1 if self.compacted_before < self.revision => {
                self.compacted_before = self.revision;
                let request = StrongRequest::Compact { shard: self.shard, revision: self.revision };
                cluster.call_expecting_ok(FIRST_NODE, strong(request)).map(drop)
            }
            // All keys from a random one on are deleted.
            2..6 => {
                let keys =
                    KeyRange { from: any_key(cluster), ..KeyRange::of_prefix(TAG.as_bytes()) };
                self.records.retain(|key, _| !keys.contains(key));
                self.send_step(cluster, Step::Delete { keys, previous: Detail::Count })
            }
            _ => self.put_any_key(cluster),
        }
    }

    /// Writes a random key, in the cluster and in the model.
    fn put_any_key(&mut self, cluster: &mut Cluster) -> Verdict {
        let key = any_key(cluster);
        let value = cluster.random_value(20);
        let put = Step::Put {
            key: key.clone(),
            value: Some(value.clone()),
            lifetime: Lifetime::Unlimited,
            previous: Detail::Count,
        };
        self.send_step(cluster, put)?;

        // The write has set `self.revision`. A key that existed keeps the revision of its creation.
        let revision = self.revision;
        let old = self.records.get(&key);
        let created = old.map_or(revision, |record| record.created);
        let version = old.map_or(1, |record| record.version + 1);
        let record = Record { revision, created, version, lease: None, value, ttl: None };
        self.records.insert(key, record);
        Ok(())
    }

    /// Sends a transaction with a single step, and notes the new revision. The caller updates the records.
    fn send_step(&mut self, cluster: &mut Cluster, step: Step) -> Verdict {
        let request = transact(Transaction(Vec::from([step])), Freshness::Linearizable);
        let node = cluster.any_node();
        match cluster.call_expecting_ok(node, strong(request))? {
            Reply::Strong(StrongReply::Outcome(outcome)) => self.revision = outcome.revision,
            other => return Err(format!("a transaction is answered with {other:?}")),
        }
        Ok(())
    }
}

fn any_key(cluster: &mut Cluster) -> Bytes {
    key(&format!("{:02}", cluster.rng.below(KEYS)))
}
