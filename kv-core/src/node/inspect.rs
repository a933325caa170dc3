//! Looks inside a node, for the simulator, the checkers and kv's own shells. Not part of the API.

use alloc::vec::Vec;

use super::Node;
use crate::collections::Set;
use crate::eventual::{self, Eventual, TreeView};
use crate::gossip::HeartbeatView;
use crate::model::Keyspace;
use crate::model::id::{GroupId, Index, NodeId, PartitionId, Replica, Revision, ShardId};
use crate::model::message::folder::Mark;
use crate::model::ring::layout::Layout;
use crate::model::settings::Settings;
use crate::model::time::Mono;
use crate::model::version::{Dot, Object};
use crate::raft::Group;
use crate::storage::Store;
use crate::storage::disk::Disk;
use crate::strong::Strong;
use crate::{causal, strong};

#[cfg_attr(all(doc, not(internals)), doc(hidden))]
impl Node {
    /// The newest batch of its log on which anything that the node has sent may depend.
    #[must_use]
    pub fn announced(&self) -> u64 {
        self.witness.record().announced(&self.store)
    }

    /// How far the node knows another data folder to have got.
    #[must_use]
    pub fn mark_of(&self, folder: Replica) -> Option<Mark> {
        self.witness.record().mark(folder)
    }

    /// What this node itself stores under a key of the eventual keyspace.
    #[must_use]
    pub fn object(&self, key: &[u8], disk: &impl Disk) -> Option<Object> {
        let partition = self.cluster.layout()?.ring.partition_of(key);
        Eventual::peek(&self.store, disk, partition, key)
    }

    /// How many revisions this node can read in the strong shard of a key. `None` if it does not hold that shard.
    #[must_use]
    pub fn revisions_kept(&self, key: &[u8]) -> Option<u64> {
        self.strong.revisions_kept(self.cluster.layout()?.shard_of(key)?)
    }

    /// The revision and the value that this node itself has applied under a key of the strong keyspace.
    #[must_use]
    pub fn strong_value(&self, key: &[u8], disk: &impl Disk) -> Option<(Revision, Vec<u8>)> {
        Strong::peek(self.cluster.layout()?.shard_of(key)?, key, &self.store, disk)
    }

    /// Whether this node is an owner of a key of the eventual keyspace.
    #[must_use]
    pub fn owns(&self, key: &[u8]) -> bool {
        let me = self.cluster.hello().node;
        let layout = self.cluster.membership();
        layout.is_some_and(|layout| layout.writers(layout.ring.partition_of(key)).contains(&me))
    }

    /// Whether this node stores a write, or knows that it was replaced.
    #[must_use]
    pub fn has_seen(&self, key: &[u8], dot: Dot, disk: &impl Disk) -> bool {
        self.cluster.layout().is_some_and(|layout| {
            let place = (layout.ring.partition_of(key), key);
            Eventual::has_seen(&self.store, disk, place, dot)
        })
    }

    /// Whether this node cannot tell what it stores under a key, because its disk is damaged there.
    #[must_use]
    pub fn is_lost(&self, key: &[u8], disk: &impl Disk) -> bool {
        let Some(layout) = self.cluster.layout() else { return false };
        let place = eventual::object_key(layout.ring.partition_of(key), key);
        self.store.peek(&place, disk).is_err()
    }

    /// The shards that this node holds, each with its last applied entry and a digest of its state. It
    /// reads all of that state, so it is for checkers only.
    #[must_use]
    pub fn shards(&self, disk: &impl Disk) -> Vec<(ShardId, Index, u64)> {
        let digest = |shard| Strong::digest(shard, &self.store, disk).ok();
        let shard = |shard| Some((shard, self.strong.applied(shard)?, digest(shard)?));
        self.strong.shards().filter_map(shard).collect()
    }

    /// The shards whose local state is damaged, until a snapshot replaces it.
    #[must_use]
    pub fn damaged_shards(&self) -> &Set<ShardId> {
        self.strong.damaged()
    }

    /// The layout that the node knows, if it has ever been in a cluster.
    #[must_use]
    pub fn layout(&self) -> Option<&Layout> {
        self.cluster.layout()
    }

    /// The node's store, which holds all keyspaces.
    #[must_use]
    pub fn store(&self) -> &Store {
        &self.store
    }

    /// The key under which the store keeps a client's key. `None` until the node has a layout.
    #[must_use]
    pub fn store_key(&self, keyspace: Keyspace, key: &[u8]) -> Option<Vec<u8>> {
        let layout = self.cluster.layout()?;
        Some(match keyspace {
            Keyspace::Eventual => eventual::object_key(layout.ring.partition_of(key), key),
            Keyspace::Causal => causal::stored::version_key(key),
            Keyspace::Strong => strong::data_key(layout.shard_of(key)?, key),
        })
    }

    /// The node's replica of a Raft group, if it has one.
    #[must_use]
    pub fn raft_group(&self, group: GroupId) -> Option<&Group> {
        self.groups.get(group)
    }

    /// The node's Merkle tree of a partition, with this number of buckets.
    #[must_use]
    pub fn merkle_tree(&self, partition: PartitionId, buckets: usize) -> Option<TreeView> {
        self.eventual.tree(partition, buckets)
    }

    /// The number of live eventual keys that the node stores in a partition.
    #[must_use]
    pub fn live_keys(&self, partition: PartitionId) -> u64 {
        self.eventual.live_keys(partition)
    }

    /// How many hints the node keeps for each owner that has missed writes.
    #[must_use]
    pub fn hints(&self) -> Vec<(NodeId, u64)> {
        self.eventual.missed_writes()
    }

    /// The node's gossip table, beginning with its own heartbeat.
    pub fn gossip_table(&self, now: Mono) -> impl Iterator<Item = HeartbeatView> {
        self.gossip.table(now, &self.settings)
    }

    /// The settings in force on this node.
    #[must_use]
    pub fn settings(&self) -> &Settings {
        &self.settings
    }

    /// The number of outputs waiting for a sync.
    #[must_use]
    pub fn outputs_held(&self) -> u64 {
        self.out.held()
    }
}
