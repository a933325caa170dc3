//! What can be read from a node without changing it: first by any shell, and then by the simulator, the checkers and
//! kv's own shells. The second block is not part of the API.

use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;

use super::{Halt, Node, NodeView, NotReady, Queue, health_report, queues, readiness, step_aside};
use crate::causal;
use crate::cluster::health::MemberReport;
use crate::eventual::{self, Eventual, TreeView};
use crate::model::Keyspace;
use crate::model::causality::Version;
use crate::model::id::{Epoch, GroupId, Index, NodeId, PartitionId, Replica, Revision, ShardId};
use crate::model::message::Hello;
use crate::model::message::folder::{Mark, Past};
use crate::model::ring::layout::Layout;
use crate::model::settings::Settings;
use crate::model::status::NodeStatus;
use crate::model::time::Mono;
use crate::model::version::{Dot, Object};
use crate::peers::gossip::HeartbeatView;
use crate::raft::Group;
use crate::requests::watch;
use crate::storage::Store;
use crate::storage::disk::Disk;
use crate::strong::{self};

impl Node {
    /// What this node sends first on every link.
    #[must_use]
    pub fn hello(&self) -> Hello {
        self.cluster.hello().clone()
    }

    /// The other members and their addresses. The shell should keep a link to each of them.
    #[must_use]
    pub fn addresses(&self) -> Vec<(NodeId, String)> {
        let me = self.cluster.hello().node;
        let members = self.cluster.layout_to_dial().into_iter().flat_map(|layout| &layout.members);
        members
            .filter(|(node, _)| **node != me)
            .map(|(node, member)| (*node, member.address.clone()))
            .collect()
    }

    /// The epoch of the current layout, or zero without one. It grows whenever [`Self::addresses`] may
    /// have changed.
    #[must_use]
    pub fn epoch(&self) -> Epoch {
        self.cluster.epoch()
    }

    /// What the node knows of itself and its cluster. It contains no secrets.
    #[must_use]
    pub fn status(&self, now: Mono) -> NodeStatus {
        self.view(now).status()
    }

    /// Why the node has halted, if it has. The shell should then end the process.
    #[must_use]
    pub fn halted(&self) -> Option<&str> {
        self.halted.as_ref().map(|(_, reason)| reason.as_str())
    }

    /// The kind of that reason.
    #[must_use]
    pub fn halt_cause(&self) -> Option<Halt> {
        self.halted.as_ref().map(|(cause, _)| *cause)
    }

    /// Checks that this node is a member and stays one, that its disk works, that it reaches at least half of the
    /// members, and that it has caught up.
    ///
    /// # Errors
    ///
    /// The first reason that was found why it is not ready.
    pub fn readiness(&self) -> Result<(), NotReady> {
        readiness::check(self)
    }

    /// Whether its disk or its links have lately been much slower than those of most other members.
    #[must_use]
    pub fn is_slower_than_others(&self) -> bool {
        self.peers.performance().does_worse()
    }

    /// What the watches at this node need to know; `None` while it has no layout.
    #[must_use]
    pub fn watch_env(&self, now: Mono) -> Option<watch::Env<'_>> {
        let (layout, is_slower_than_others) = (self.layout()?, self.is_slower_than_others());
        Some(watch::Env { now, layout, settings: &self.settings, is_slower_than_others })
    }

    /// Whether the node can stop without disturbing others, after [`Input::Stopping`](crate::io::Input::Stopping).
    /// This may never become true, for example if its disk hangs.
    #[must_use]
    pub fn has_handed_over(&self) -> bool {
        let reachable = self.peers.reachable();
        let mut groups = self.groups.iter();
        self.watchdog.is_stopping()
            && self.watchdog.dependents(&self.cluster, &self.peers).next().is_none()
            && groups.all(|group| group.successor(|node| reachable.contains(&node)).is_none())
            || step_aside::skips_hand_over()
    }

    /// Whether what [`Self::prepare_stop`] has begun is durable.
    #[must_use]
    pub fn has_recorded_stop(&self) -> bool {
        !self.store.is_recording_end()
    }

    /// Until when the users and roles of this node are current, unless an input changes that: no member that it can
    /// reach has later ones. `None` while they are in doubt, or while it has no layout. A shell that verifies tokens
    /// then waits with [`CheckUsers`](crate::request::admin::AdminRequest::CheckUsers).
    #[must_use]
    pub fn users_current_until(&self) -> Option<Mono> {
        self.cluster.layout()?;
        self.requests.users().current_until()
    }
}

#[cfg_attr(all(doc, not(internals)), doc(hidden))]
impl Node {
    /// Returns the current state of the node.
    #[must_use]
    pub fn view(&self, now: Mono) -> NodeView {
        NodeView::of(self, now)
    }

    /// The node's view of itself and of its links, without vitals. `None` unless it is a member.
    #[must_use]
    pub fn report(&self, now: Mono) -> Option<MemberReport> {
        Some(health_report::member(self, self.cluster.membership()?, now))
    }

    /// Whether a peer should be in this node's cluster, but is in another.
    #[must_use]
    pub fn is_in_other_cluster(&self, peer: &Hello) -> bool {
        self.cluster.is_in_other_cluster(peer, self.peers.gossip().is_trusted(peer.node))
    }

    /// All queues of the node.
    #[must_use]
    pub fn queues(&self) -> [Queue; 9] {
        queues::all(self)
    }

    /// The number of Raft log entries that the node has in memory.
    #[must_use]
    pub fn log_entries(&self) -> u64 {
        let logs = self.groups.iter().map(Group::log);
        logs.map(|log| log.last().index.0 - log.base().index.0).sum()
    }

    /// The number of states that this node keeps for backups.
    #[doc(hidden)]
    #[must_use]
    pub fn pins(&self) -> usize {
        self.pins.count()
    }

    /// Whether the node was refused because a member has its name. The shell should then end the process.
    #[must_use]
    pub fn is_namesake(&self) -> bool {
        self.cluster.is_namesake()
    }

    /// The write that this node stores under a key of the causal keyspace.
    #[must_use]
    pub fn causal_version(&self, key: &[u8], disk: &dyn Disk) -> Option<Version> {
        causal::stored::peek(&self.store, disk, key)
    }

    /// The number of causal writes that this node holds back until it has what they depend on.
    #[must_use]
    pub fn causal_held(&self) -> usize {
        self.keyspaces.causal.held()
    }

    /// The past of its data folder.
    #[must_use]
    pub fn past(&self) -> Past {
        self.folder_checks.record().past(&self.store)
    }

    /// The point in that past on which anything that the node has sent may depend, also before this start.
    #[must_use]
    pub fn own_mark(&self) -> Option<Mark> {
        let start = self.past().starts.pop()?;
        let seq = self.folder_checks.record().announced(&self.store).max(start.found);
        Some(Mark { boot: start.boot, start: start.id, seq })
    }

    /// How far the node knows another data folder to have got.
    #[must_use]
    pub fn mark_of(&self, folder: Replica) -> Option<Mark> {
        self.folder_checks.record().mark(folder)
    }

    /// What this node itself stores under a key of the eventual keyspace.
    #[must_use]
    pub fn object(&self, key: &[u8], disk: &dyn Disk) -> Option<Object> {
        let partition = self.cluster.layout()?.ring.partition_of(key);
        Eventual::peek(&self.store, disk, partition, key)
    }

    /// How many revisions this node can read in the strong shard of a key. `None` if it does not hold that shard.
    #[must_use]
    pub fn revisions_kept(&self, key: &[u8]) -> Option<u64> {
        self.keyspaces.strong.revisions_kept(self.cluster.layout()?.shard_of(key)?)
    }

    /// The revision and the value that this node itself has applied under a key of the strong keyspace.
    #[must_use]
    pub fn strong_value(&self, key: &[u8], disk: &dyn Disk) -> Option<(Revision, Vec<u8>)> {
        strong::peek(self.cluster.layout()?.shard_of(key)?, key, &self.store, disk)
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
    pub fn has_seen(&self, key: &[u8], dot: Dot, disk: &dyn Disk) -> bool {
        self.cluster.layout().is_some_and(|layout| {
            let place = (layout.ring.partition_of(key), key);
            Eventual::has_seen(&self.store, disk, place, dot)
        })
    }

    /// Whether this node cannot tell what it stores under a key, because its disk is damaged there.
    #[must_use]
    pub fn is_lost(&self, key: &[u8], disk: &dyn Disk) -> bool {
        let Some(layout) = self.cluster.layout() else { return false };
        let place = eventual::object_key(layout.ring.partition_of(key), key);
        self.store.peek(&place, disk).is_err()
    }

    /// The shards that this node holds, each with its last applied entry and a digest of its state. It
    /// reads all of that state, so it is for checkers only.
    #[must_use]
    pub fn shards(&self, disk: &dyn Disk) -> Vec<(ShardId, Index, u64)> {
        let digest = |shard| strong::digest(shard, &self.store, disk).ok();
        let shard = |shard| Some((shard, self.keyspaces.strong.applied(shard)?, digest(shard)?));
        self.keyspaces.strong.shards().filter_map(shard).collect()
    }

    /// The shards whose local state is damaged, until a snapshot replaces it.
    #[must_use]
    pub fn damaged_shards(&self) -> &BTreeSet<ShardId> {
        self.keyspaces.strong.damaged()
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
        let key = match keyspace {
            Keyspace::Eventual => eventual::object_key(layout.ring.partition_of(key), key),
            Keyspace::Causal => causal::stored::version_key(key),
            Keyspace::Strong => strong::data_key(layout.shard_of(key)?, key),
        };
        Some(key.into_vec())
    }

    /// The node's replica of a Raft group, if it has one.
    #[must_use]
    pub fn raft_group(&self, group: GroupId) -> Option<&Group> {
        self.groups.get(group)
    }

    /// The node's Merkle tree of a partition, with this number of buckets.
    #[must_use]
    pub fn merkle_tree(&self, partition: PartitionId, buckets: usize) -> Option<TreeView> {
        self.keyspaces.eventual.tree(partition, buckets)
    }

    /// The number of live eventual keys that the node stores in a partition.
    #[must_use]
    pub fn live_keys(&self, partition: PartitionId) -> u64 {
        self.keyspaces.eventual.live_keys(partition)
    }

    /// How many hints the node keeps for each owner that has missed writes.
    #[must_use]
    pub fn hints(&self) -> Vec<(NodeId, u64)> {
        self.keyspaces.eventual.missed_writes()
    }

    /// The node's gossip table, beginning with its own heartbeat.
    pub fn gossip_table(&self, now: Mono) -> impl Iterator<Item = HeartbeatView> {
        self.peers.gossip().table(now, &self.settings)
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

    /// Panics if a part of this node contradicts itself. Checks nothing without debug assertions.
    /// Call it between inputs, and only in tests: it trusts what members have agreed on, and what has a valid checksum.
    pub fn check_invariants(&self) {
        if cfg!(debug_assertions) && self.halted.is_none() {
            self.store.check_invariants();
            self.out.check_invariants();
            self.requests.check_invariants();
            self.groups.check_invariants();
            self.cluster.check_invariants();
            self.keyspaces.eventual.check_invariants();
            self.keyspaces.causal.check_invariants();
            self.keyspaces.strong.check_invariants(&self.groups);
        }
    }
}
