//! The checker for faults that a cluster does not promise to survive, such as the loss of most data folders.
//!
//! Such a fault may destroy acknowledged writes. But a write that any folder still holds must not be lost by the
//! repair. A drill records all writes in a [`Ledger`], removes those that the fault destroys, and requires the rest.
//!
//! To find out what a fault destroys, the drill calls [`Ledger::held_by`] for each folder that will survive, and passes
//! the results to [`Ledger::keep_what_is_on`].

use std::collections::BTreeSet;

use bytes::Bytes;
use kv_core::model::Keyspace;
use kv_core::model::id::NodeId;
use kv_core::model::request::Coverage;
use kv_core::model::ring::layout::Layout;

use super::cluster::Cluster;
use super::keyspace::{KEYSPACES, delete, get, value_in};
use super::rollback::write_keys_through;
use super::{Verdict, require};

/// How many new keys [`Ledger::write_more`] writes in each keyspace.
const NEW_KEYS: u64 = 8;

/// Keys, each with its keyspace.
type Keys = BTreeSet<(Keyspace, Bytes)>;

/// Acknowledged puts and deletes: those of a cluster, or those that some folders hold.
///
/// Each put uses its key as the value, so the ledger needs only the keys.
#[derive(Clone, Debug, Default)]
pub(super) struct Ledger {
    present: Keys,
    deleted: Keys,
}

impl Ledger {
    /// Writes new keys in all keyspaces, and deletes some earlier ones.
    pub(super) fn write_more(&mut self, cluster: &mut Cluster) -> Verdict {
        let node = cluster.any_node();
        // New keys are numbered from here on, so that no earlier key is written again.
        let first = (self.present.len() + self.deleted.len()) as u64;

        // About a quarter of the keys is deleted.
        let to_delete = Vec::from_iter(self.present.extract_if(.., |_| cluster.rng.below(4) == 0));
        let deletes =
            to_delete.iter().map(|(keyspace, key)| (node, delete(*keyspace, key.clone())));
        cluster.call_all(deletes.collect())?;
        self.deleted.extend(to_delete);

        self.present.extend(write_keys_through(
            cluster,
            node,
            &KEYSPACES,
            first..first + NEW_KEYS,
        )?);
        Ok(())
    }

    /// The part of this ledger that a running member holds. A missing value counts as a delete only on a replica of the
    /// key that is ready, because any other node may simply never have got the value.
    pub(super) fn held_by(&self, cluster: &Cluster, node: u16) -> Self {
        let layout = cluster.layout().ok();
        let id = cluster.world.node_id(node);

        let mut held = self.clone();
        held.present.retain(|(keyspace, key)| {
            // A node may delete its copy of a shard at any time after handing it over, so that copy does not count.
            let is_handed_over = *keyspace == Keyspace::Strong
                && layout.as_ref().is_some_and(|layout| has_handed_over(layout, id, key));
            has_value(cluster, node, *keyspace, key) && !is_handed_over
        });
        held.deleted.retain(|(keyspace, key)| {
            !has_value(cluster, node, *keyspace, key)
                && cluster.is_ready(node)
                && cluster.world.replicas(*keyspace, key).contains(&node)
        });
        held
    }

    /// Forgets the puts and deletes that none of these folders holds. The fault destroys them, so no repair can bring
    /// them back.
    pub(super) fn keep_what_is_on(&mut self, folders: &[Self]) {
        self.present.retain(|key| folders.iter().any(|folder| folder.present.contains(key)));
        self.deleted.retain(|key| folders.iter().any(|folder| folder.deleted.contains(key)));
    }

    /// Requires that no read or scan at a node calls a present key absent. The requests may fail instead. Complete
    /// scans are checked too, because backups rely on them.
    pub(super) fn require_none_absent(&self, cluster: &mut Cluster, node: u16) -> Verdict {
        // The reads are sent now, and their answers are checked after the scans.
        let sent = Vec::from_iter(
            self.present
                .iter()
                .map(|(keyspace, key)| cluster.send(node, get(*keyspace, key.clone()))),
        );

        for (keyspace, coverage) in [
            (Keyspace::Eventual, Coverage::Usual),
            (Keyspace::Eventual, Coverage::Complete),
            (Keyspace::Causal, Coverage::Complete),
        ] {
            if let Ok(found) = cluster.scan(node, keyspace, coverage)? {
                let missing = self
                    .present
                    .iter()
                    .find(|(its_keyspace, key)| *its_keyspace == keyspace && !found.contains(key));
                require!(missing.is_none(), "a scan at n{} misses {missing:?}", node + 1);
            }
        }

        for (exchange, key) in sent.into_iter().zip(&self.present) {
            let is_absent =
                cluster.await_outcome(exchange)?.is_ok_and(|reply| value_in(&reply).is_none());
            require!(!is_absent, "n{} says that {key:?} is absent", node + 1);
        }
        Ok(())
    }

    /// Requires that all keys are served, and all deletes hold.
    pub(super) fn require_all(&self, cluster: &mut Cluster) -> Verdict {
        for (keyspace, key) in &self.present {
            cluster.require_value(*keyspace, key, Some(key))?;
        }
        for (keyspace, key) in &self.deleted {
            cluster.require_value(*keyspace, key, None)?;
        }
        Ok(())
    }
}

/// Whether a node stores a value under a key, as opposed to nothing or a tombstone.
fn has_value(cluster: &Cluster, node: u16, keyspace: Keyspace, key: &[u8]) -> bool {
    let world = &cluster.world;
    match keyspace {
        Keyspace::Eventual => {
            world.object(node, key).is_some_and(|object| object.live().next().is_some())
        }
        Keyspace::Causal => {
            world.causal_version(node, key).is_some_and(|version| version.value.is_some())
        }
        Keyspace::Strong => world.strong_value(node, key).is_some(),
    }
}

/// Whether the `strong` shard of a key has finished moving, and this node is not among its replicas. A member
/// that is *refilling*, which means getting its data back after a lost disk, has handed nothing over.
fn has_handed_over(layout: &Layout, node: NodeId, key: &[u8]) -> bool {
    let Some(id) = layout.shard_of(key) else { return false };
    let shard = &layout.shards[id.0 as usize];
    shard.settled && !shard.replicas.contains(&node) && !layout.is_refilling(node)
}
