//! The checker for faults beyond the promise: what any folder still holds must not be lost by a repair.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use bytes::Bytes;
use kv_core::model::Keyspace;
use kv_core::model::request::Coverage;

use super::cluster::Cluster;
use super::keyspace::{KEYSPACES, delete, get, value_in};
use super::rollback::write;
use super::{Verdict, require};

type Keys = BTreeSet<(Keyspace, Bytes)>;

/// Acknowledged puts and deletes: those of a cluster, or those that some folders hold. Each key is its own value.
#[derive(Clone, Debug, Default)]
pub(super) struct Ledger {
    present: Keys,
    deleted: Keys,
}

impl Ledger {
    /// Writes new keys in all keyspaces, and deletes some earlier ones.
    pub(super) fn write_more(&mut self, cluster: &mut Cluster) -> Verdict {
        let (node, first) = (cluster.any_node(), (self.present.len() + self.deleted.len()) as u64);
        let doomed = Vec::from_iter(self.present.extract_if(.., |_| cluster.rng.below(4) == 0));
        cluster.call_all(
            doomed.iter().map(|(keyspace, key)| (node, delete(*keyspace, key.clone()))).collect(),
        )?;
        self.deleted.extend(doomed);
        self.present.extend(write(cluster, node, &KEYSPACES, first..first + 8)?);
        Ok(())
    }

    /// What a running member holds of this. A delete counts only on a replica that is ready.
    pub(super) fn on(&self, cluster: &Cluster, node: u16) -> Self {
        let world = &cluster.world;
        let has_value = |(keyspace, key): &&(Keyspace, Bytes)| match keyspace {
            Keyspace::Eventual => {
                world.object(node, key).is_some_and(|it| it.live().next().is_some())
            }
            Keyspace::Causal => {
                world.causal_version(node, key).is_some_and(|it| it.value.is_some())
            }
            Keyspace::Strong => world.strong_value(node, key).is_some(),
        };
        let has_delete = |it: &&(Keyspace, Bytes)| {
            !has_value(it) && cluster.is_ready(node) && world.replicas(it.0, &it.1).contains(&node)
        };
        // A node may delete a shard that it has handed over before it can learn of a fault.
        let (layout, id) = (cluster.layout().ok(), world.node_id(node));
        let is_handed_over = |key: &[u8]| {
            layout.as_ref().is_some_and(|layout| {
                let shard = layout.shard_of(key).map(|it| &layout.shards[it.0 as usize]);
                shard.is_some_and(|it| it.settled && !it.replicas.contains(&id))
                    && !layout.is_refilling(id)
            })
        };
        let stays = |it: &&(Keyspace, Bytes)| it.0 != Keyspace::Strong || !is_handed_over(&it.1);
        Self {
            present: self.present.iter().filter(has_value).filter(stays).cloned().collect(),
            deleted: self.deleted.iter().filter(has_delete).cloned().collect(),
        }
    }

    /// Forgets what none of these folders holds, because the fault itself has taken that.
    pub(super) fn keep_what_is_on(&mut self, folders: &[Self]) {
        self.present.retain(|key| folders.iter().any(|it| it.present.contains(key)));
        self.deleted.retain(|key| folders.iter().any(|it| it.deleted.contains(key)));
    }

    /// Requires that no read or scan at a node misses a key. They may fail. A backup is a complete scan.
    pub(super) fn require_none_absent(&self, cluster: &mut Cluster, node: u16) -> Verdict {
        let sent = Vec::from_iter(
            self.present.iter().map(|(it, key)| cluster.send(node, get(*it, key.clone()))),
        );
        for (keyspace, coverage) in [
            (Keyspace::Eventual, Coverage::Usual),
            (Keyspace::Eventual, Coverage::Complete),
            (Keyspace::Causal, Coverage::Complete),
        ] {
            if let Ok(found) = cluster.scan(node, keyspace, coverage)? {
                let missing =
                    self.present.iter().find(|(it, key)| *it == keyspace && !found.contains(key));
                require!(missing.is_none(), "a scan at n{} misses {missing:?}", node + 1);
            }
        }
        for (number, key) in sent.into_iter().zip(&self.present) {
            let is_absent = cluster.outcome(number)?.is_ok_and(|reply| value_in(&reply).is_none());
            require!(!is_absent, "n{} says that {key:?} is absent", node + 1);
        }
        Ok(())
    }

    /// Requires that all keys are served, and all deletes hold.
    pub(super) fn require_all(&self, cluster: &mut Cluster) -> Verdict {
        self.present.iter().try_for_each(|(it, key)| cluster.require_value(*it, key, Some(key)))?;
        self.deleted.iter().try_for_each(|(it, key)| cluster.require_value(*it, key, None))
    }
}
