//! A read-only look inside the parts of a node, for the simulator's checkers, the playground and monitoring. It is not
//! part of the API.
//!
//! Each method asks one part, and shows what this node alone knows or stores. None sends a message or waits for a
//! quorum.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use super::{Node, Queue, health_report, queues};
use crate::causal;
use crate::cluster::health::MemberReport;
use crate::eventual::{self, Eventual, TreeView};
use crate::model::Keyspace;
use crate::model::causality::Version;
use crate::model::id::{GroupId, Index, NodeId, PartitionId, Replica, Revision, ShardId};
use crate::model::message::Hello;
use crate::model::message::folder::{Mark, Past};
use crate::model::time::Mono;
use crate::model::version::{Dot, Object};
use crate::peers::gossip::HeartbeatView;
use crate::raft::Group;
use crate::storage::disk::Disk;
use crate::strong::{self};

/// A read-only look at the parts of a node. [`Node::inspect`] creates it.
#[derive(Clone, Copy, Debug)]
pub struct Inspector<'a> {
    pub(super) node: &'a Node,
}

impl<'a> Inspector<'a> {
    // The node among its peers.

    /// Whether the node's disk or links have lately been much slower than those of most other members.
    #[must_use]
    pub fn is_slower_than_others(self) -> bool {
        self.node.peers.performance().does_worse()
    }

    /// Whether a peer that has dialled this node may have a link yet. If not, it must dial again.
    ///
    /// A new node that was told where to join refuses members of other clusters, so that it cannot join the wrong one.
    #[must_use]
    pub fn takes_call_from(self, peer: &Hello) -> bool {
        self.node.cluster.takes_call_from(peer)
    }

    /// Whether a peer should be in this node's cluster, by the layout or the list of founders, but is in another.
    #[must_use]
    pub fn is_in_other_cluster(self, peer: &Hello) -> bool {
        self.node.cluster.is_in_other_cluster(peer, self.node.peers.gossip().is_trusted(peer.node))
    }

    /// Whether the node was refused because a member has its name. The shell should then end the process.
    #[must_use]
    pub fn is_namesake(self) -> bool {
        self.node.cluster.is_namesake()
    }

    /// The node's gossip table, beginning with its own heartbeat.
    pub fn gossip_table(self, now: Mono) -> impl Iterator<Item = HeartbeatView> {
        self.node.peers.gossip().table(now, &self.node.settings)
    }

    /// The node's report for `kv status`, without what only a server can measure. `None` unless it is a member.
    #[must_use]
    pub fn report(self, now: Mono) -> Option<MemberReport> {
        Some(health_report::member(self.node, self.node.cluster.layout_as_member()?, now))
    }

    // The history of data folders.

    /// The latest starts of the node's data folder, and how far its log has got.
    #[must_use]
    pub fn past(self) -> Past {
        self.node.folder_checks.record().past(&self.node.store)
    }

    /// The *mark* of this node's data folder: a point in its history that the folder must never fall behind.
    ///
    /// The mark covers all of the log that the node's messages have relied on, in this start or an earlier one. A
    /// folder that has not reached its mark has lost data.
    #[must_use]
    pub fn own_mark(self) -> Option<Mark> {
        let start = self.past().starts.pop()?;
        // `found` is how far the log had got when this start began.
        let seq = self.node.folder_checks.record().announced(&self.node.store).max(start.found);
        Some(Mark { boot: start.boot, start: start.id, seq })
    }

    /// The mark that this node remembers of another data folder: how far it knows that folder's log to have got.
    #[must_use]
    pub fn mark_of(self, folder: Replica) -> Option<Mark> {
        self.node.folder_checks.record().mark(folder)
    }

    // The `eventual` keyspace.

    /// What this node itself stores under a key of the eventual keyspace.
    #[must_use]
    pub fn object(self, key: &[u8], disk: &dyn Disk) -> Option<Object> {
        let partition = self.node.cluster.layout()?.ring.partition_of(key);
        Eventual::peek(&self.node.store, disk, partition, key)
    }

    /// Whether this node is an owner of a key of the eventual keyspace. During a move, old and new owners both count.
    #[must_use]
    pub fn owns(self, key: &[u8]) -> bool {
        let me = self.node.cluster.hello().node;
        let layout = self.node.cluster.layout_as_member();
        layout.is_some_and(|layout| layout.writers(layout.ring.partition_of(key)).contains(&me))
    }

    /// Whether this node stores the write with the id `dot`, or knows that this write was replaced.
    #[must_use]
    pub fn has_seen(self, key: &[u8], dot: Dot, disk: &dyn Disk) -> bool {
        self.node.cluster.layout().is_some_and(|layout| {
            let partition = layout.ring.partition_of(key);
            Eventual::has_seen(&self.node.store, disk, partition, key, dot)
        })
    }

    /// Whether this node cannot tell what it stores under a key, because its disk is damaged there.
    #[must_use]
    pub fn is_lost(self, key: &[u8], disk: &dyn Disk) -> bool {
        let Some(layout) = self.node.cluster.layout() else { return false };
        let place = eventual::object_key(layout.ring.partition_of(key), key);
        self.node.store.peek(&place, disk).is_err()
    }

    /// The node's Merkle tree of a partition, with this number of buckets.
    #[must_use]
    pub fn merkle_tree(self, partition: PartitionId, buckets: usize) -> Option<TreeView> {
        self.node.keyspaces.eventual.tree(partition, buckets)
    }

    /// The number of live eventual keys that the node stores in a partition.
    #[must_use]
    pub fn live_keys(self, partition: PartitionId) -> u64 {
        self.node.keyspaces.eventual.live_keys(partition)
    }

    /// How many hints the node keeps for each owner that has missed writes.
    #[must_use]
    pub fn hints(self) -> Vec<(NodeId, u64)> {
        self.node.keyspaces.eventual.missed_writes()
    }

    // The `causal` keyspace.

    /// The write that this node stores under a key of the causal keyspace.
    #[must_use]
    pub fn causal_version(self, key: &[u8], disk: &dyn Disk) -> Option<Version> {
        causal::stored::peek(&self.node.store, disk, key)
    }

    /// The number of causal writes that this node holds back until it has what they depend on.
    #[must_use]
    pub fn causal_held(self) -> usize {
        self.node.keyspaces.causal.held()
    }

    // The `strong` keyspace, and Raft.

    /// The revision and the value that this node itself has applied under a key of the strong keyspace.
    #[must_use]
    pub fn strong_value(self, key: &[u8], disk: &dyn Disk) -> Option<(Revision, Vec<u8>)> {
        let shard = self.node.cluster.layout()?.shard_of(key)?;
        strong::peek(shard, key, &self.node.store, disk)
    }

    /// How many revisions this node can read in the strong shard of a key. `None` if it does not hold that shard.
    #[must_use]
    pub fn revisions_kept(self, key: &[u8]) -> Option<u64> {
        self.node.keyspaces.strong.revisions_kept(self.node.cluster.layout()?.shard_of(key)?)
    }

    /// The shards that this node holds, each with its last applied entry and a digest of its state. It
    /// reads all of that state, so it is for checkers only.
    #[must_use]
    pub fn shards(self, disk: &dyn Disk) -> Vec<(ShardId, Index, u64)> {
        let state = &self.node.keyspaces.strong;
        let describe = |shard| {
            let applied = state.applied(shard)?;
            let digest = strong::digest(shard, &self.node.store, disk).ok()?;
            Some((shard, applied, digest))
        };
        state.shards().filter_map(describe).collect()
    }

    /// The first shard whose large values disagree with its records, if there is any. Shards that cannot be read are
    /// skipped, and so are those that hold only a part of a snapshot. This reads all records and values, so it is for
    /// checkers only.
    #[must_use]
    pub fn value_mismatch(self, disk: &dyn Disk) -> Option<(ShardId, strong::ValueMismatch)> {
        self.node.keyspaces.strong.shards().find_map(|shard| {
            if self.raft_group(shard.group()).is_some_and(Group::is_installing) {
                return None;
            }
            let mismatch = strong::check_large_values(shard, &self.node.store, disk).ok()??;
            Some((shard, mismatch))
        })
    }

    /// The shards whose local state is damaged, until a snapshot replaces it.
    #[must_use]
    pub fn damaged_shards(self) -> &'a BTreeSet<ShardId> {
        self.node.keyspaces.strong.damaged()
    }

    /// The node's replica of a Raft group, if it has one.
    #[must_use]
    pub fn raft_group(self, group: GroupId) -> Option<&'a Group> {
        self.node.groups.get(group)
    }

    /// The number of Raft log entries that the node has in memory.
    #[must_use]
    pub fn log_entries(self) -> u64 {
        let logs = self.node.groups.iter().map(Group::log);
        logs.map(|log| log.last().index.0 - log.base().index.0).sum()
    }

    // The store, the queues, and the node as a whole.

    /// The key under which the store keeps a client's key. `None` until the node has a layout.
    #[must_use]
    pub fn store_key(self, keyspace: Keyspace, key: &[u8]) -> Option<Vec<u8>> {
        let layout = self.node.cluster.layout()?;
        let key = match keyspace {
            Keyspace::Eventual => eventual::object_key(layout.ring.partition_of(key), key),
            Keyspace::Causal => causal::stored::version_key(key),
            Keyspace::Strong => strong::data_key(layout.shard_of(key)?, key),
        };
        Some(key.into_vec())
    }

    /// The number of snapshots that this node keeps for backups.
    #[doc(hidden)]
    #[must_use]
    pub fn pins(self) -> usize {
        self.node.pins.count()
    }

    /// All queues of the node.
    #[must_use]
    pub fn queues(self) -> [Queue; 9] {
        queues::all(self.node)
    }

    /// The number of outputs waiting for a sync.
    #[must_use]
    pub fn outputs_held(self) -> u64 {
        self.node.out.held()
    }

    /// Panics if a part of this node contradicts itself. Checks nothing without debug assertions.
    /// Call it between inputs, and only in tests: bad data from another member, or with a valid checksum, can trip it.
    pub fn check_invariants(self) {
        if cfg!(debug_assertions) && self.node.halted.is_none() {
            self.node.store.check_invariants();
            self.node.out.check_invariants();
            self.node.requests.check_invariants();
            self.node.groups.check_invariants();
            self.node.cluster.check_invariants();
            self.node.keyspaces.eventual.check_invariants();
            self.node.keyspaces.causal.check_invariants();
            self.node.keyspaces.strong.check_invariants(&self.node.groups);
        }
    }
}
