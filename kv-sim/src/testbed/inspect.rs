//! What can be read from a testbed: the run, the machines, the stored data and the network. Nothing here changes a run.
//!
//! Checks, tests and the playground use these methods to look inside the simulated cluster, as no client could. Nodes
//! are named by their indices, counted from 0. An unknown index gives an empty answer, and no panic.
//!
//! There are two kinds of events. A *simulator event* is an entry of the event queue, such as the arrival of a message.
//! The *trace* holds the events that nodes report about themselves, such as an election.

use alloc::vec::Vec;

use bytes::Bytes;
use kv_core::cluster::health::{Diagnosis, MemberReport, Topology, diagnose};
use kv_core::model::Keyspace;
use kv_core::model::causality::{self, Version};
use kv_core::model::id::{Index, NodeId, Revision, ShardId};
use kv_core::model::message::Message;
use kv_core::model::ring::layout::Layout;
use kv_core::model::time::{Micros, Mono};
use kv_core::model::version::{Dot, Object};
use kv_core::node::{Node, NodeView};
use kv_core::storage::disk::memory::MemoryDisk;
use kv_core::strong::ValueMismatch;

use crate::testbed::action::{Run, TimedAction};
use crate::testbed::clock::Clocks;
use crate::testbed::config::{LinkConfig, NetworkConfig, SimConfig};
use crate::testbed::durable_disk::Image;
use crate::testbed::machine::{Machine, State};
use crate::testbed::network::{InFlight, Network};
use crate::testbed::{Testbed, TraceEntry};

impl Testbed {
    // The run.

    /// The configuration that the run began with.
    #[must_use]
    pub fn config(&self) -> &SimConfig {
        &self.config
    }

    /// The simulated time since the beginning of the run.
    #[must_use]
    pub fn now(&self) -> Mono {
        self.now
    }

    /// When the next simulator event is due, if there is one.
    #[must_use]
    pub fn next_due(&self) -> Option<Mono> {
        self.queue.next_due()
    }

    /// A rolling hash over every input and output of every node, their times, and everything written to a
    /// disk. Runs with equal hashes took the same course.
    #[must_use]
    pub fn hash(&self) -> u64 {
        self.hash.value()
    }

    /// The number of simulator events so far.
    #[must_use]
    pub fn steps(&self) -> u64 {
        self.steps
    }

    /// Every action done to the world, in order.
    #[must_use]
    pub fn actions(&self) -> &[TimedAction] {
        &self.actions
    }

    /// What a replay needs to repeat the run so far, and to check that it took the same course. A share link stores it.
    #[must_use]
    pub fn run(&self) -> Run {
        Run {
            config: self.config.clone(),
            actions: self.actions.clone(),
            until: self.now,
            steps: self.steps,
            hash: self.hash(),
        }
    }

    /// The entries of the trace from this index on, as far as they are still kept. The latest 10,000 are kept, unless
    /// the trace was [shortened](crate::World::shorten_trace).
    pub fn trace_since(&self, index: u64) -> impl Iterator<Item = &TraceEntry> {
        self.trace.since(index)
    }

    /// The number of entries ever added to the trace, which is the index of the next one.
    #[must_use]
    pub fn trace_len(&self) -> u64 {
        self.trace.end()
    }

    /// Estimates how much memory a clone takes, in multiples of what one node takes.
    pub(crate) fn weight(&self) -> usize {
        /// The number of messages that take as much memory as a node.
        const MESSAGES_PER_NODE: usize = 200;
        /// The number of Raft log entries that take as much memory as a node.
        const ENTRIES_PER_NODE: usize = 1_000;

        // A paused node collects the events that arrive for it. Each of them counts as a message.
        let waiting: usize = self.machines.iter().map(|machine| machine.waiting.len()).sum();
        let messages = self.network.weight() + waiting;
        let running = self.machines.iter().filter_map(Machine::node);
        let entries: u64 = running.map(|node| node.inspect().log_entries()).sum();
        self.machines.len() + messages / MESSAGES_PER_NODE + entries as usize / ENTRIES_PER_NODE
    }

    // Nodes and their machines.

    /// The number of nodes, running or not.
    #[must_use]
    pub fn nodes(&self) -> u16 {
        self.machines.len() as u16
    }

    /// The node with this index, if it is running.
    #[must_use]
    pub fn node(&self, index: u16) -> Option<&Node> {
        self.machines.get(usize::from(index)).and_then(Machine::node)
    }

    /// The id of a node, running or not. Returns the default id if there is no such node.
    #[must_use]
    pub fn node_id(&self, index: u16) -> NodeId {
        self.machines.get(usize::from(index)).map_or_else(NodeId::default, |machine| machine.id)
    }

    /// The index of the node with this id.
    #[must_use]
    pub fn index_of(&self, id: NodeId) -> Option<u16> {
        self.indices.get(&id).copied()
    }

    /// Whether a node is running.
    #[must_use]
    pub fn is_up(&self, index: u16) -> bool {
        self.node(index).is_some()
    }

    /// Why a node could not start from its disk, if that happened.
    #[must_use]
    pub fn failure(&self, index: u16) -> Option<&str> {
        match &self.machines.get(usize::from(index))?.state {
            State::Failed(reason) => Some(reason),
            State::Running(_) | State::Down => None,
        }
    }

    /// The disk of a node, running or not.
    #[must_use]
    pub fn disk(&self, index: u16) -> Option<&MemoryDisk> {
        self.machines.get(usize::from(index)).map(|machine| &machine.disk)
    }

    /// Whether a node is paused.
    #[must_use]
    pub fn is_paused(&self, index: u16) -> bool {
        self.machines.get(usize::from(index)).is_some_and(|machine| machine.is_paused)
    }

    /// The clocks of a node, running or not.
    #[must_use]
    pub fn clocks(&self, index: u16) -> Option<&Clocks> {
        self.machines.get(usize::from(index)).map(|machine| &machine.clocks)
    }

    /// How long each sync and each job of a node takes.
    #[must_use]
    pub fn sync_time(&self, index: u16) -> Option<Micros> {
        self.machines.get(usize::from(index)).map(|machine| machine.disk_delay)
    }

    /// The zone of a node; empty if it has none.
    #[must_use]
    pub fn zone(&self, index: u16) -> &str {
        self.machines.get(usize::from(index)).map_or("", |machine| &machine.placement.zone)
    }

    /// The state of a node for display, as of its own clock, if it is running.
    #[must_use]
    pub fn view(&self, index: u16) -> Option<NodeView> {
        let machine = self.machines.get(usize::from(index))?;
        Some(machine.node()?.view(machine.clocks.at(self.now()).mono))
    }

    /// The copy of its data folder that a node has put aside on finding the folder *outdated*: lacking something that
    /// the node had acknowledged or announced.
    #[must_use]
    pub fn outdated_files(&self, node: u16) -> Option<&MemoryDisk> {
        self.machines.get(usize::from(node))?.outdated_copy.as_ref()
    }

    /// Whether a copy of the node's disk was taken, to which the disk can be reverted.
    pub fn has_image(&self, node: u16) -> bool {
        self.machines.get(usize::from(node)).is_some_and(|machine| machine.image.is_some())
    }

    // The cluster as a whole.

    /// The latest layout that a running node knows.
    #[must_use]
    pub fn layout(&self) -> Option<&Layout> {
        let layouts = (0..self.nodes()).filter_map(|node| self.node(node)?.layout());
        layouts.max_by_key(|layout| layout.epoch)
    }

    /// The nodes that should store a key in the [latest layout](Self::layout), in the order of their indices.
    #[must_use]
    pub fn replicas(&self, keyspace: Keyspace, key: &[u8]) -> Vec<u16> {
        let Some(layout) = self.layout() else { return Vec::new() };
        let ids: Vec<NodeId> = match (keyspace, layout.shard_of(key)) {
            (Keyspace::Eventual, _) => layout.owners(layout.ring.partition_of(key)),
            (Keyspace::Strong, Some(shard)) => layout.holders(shard).collect(),
            (Keyspace::Strong, None) => Vec::new(),
            (Keyspace::Causal, _) => layout.causal.replicas(causality::partition_of(key)).collect(),
        };
        (0..self.nodes()).filter(|node| ids.contains(&self.node_id(*node))).collect()
    }

    /// The problems that the member `observer` finds in the cluster; `None` unless it is running and not paused.
    ///
    /// The observer combines the health reports of all members that it reaches. As on a server, it reaches a member
    /// directly or through one other member.
    #[must_use]
    pub fn diagnosis(&self, observer: u16) -> Option<Diagnosis> {
        if !self.is_awake(observer) {
            return None;
        }
        let observing = self.node(observer)?;

        let can_ask =
            |asker, node| self.is_awake(node) && !self.network.is_cut_either_way(asker, node);
        // `via` may be the observer itself, which covers the members that it reaches directly.
        let is_reached =
            |node: &u16| (0..self.nodes()).any(|via| can_ask(observer, via) && can_ask(via, *node));
        let reports: Vec<_> = (0..self.nodes())
            .filter(is_reached)
            .filter_map(|node| self.health_report(node, observing))
            .collect();

        Some(diagnose(&Topology::of(observing.layout()?, observing.settings()), &reports))
    }

    /// The report that a node gives to an observer; `None` unless both are in the same cluster.
    fn health_report(&self, node: u16, observer: &Node) -> Option<MemberReport> {
        let machine = self.machines.get(usize::from(node))?;
        let member = machine.node()?;
        if member.hello().cluster != observer.hello().cluster {
            return None;
        }
        let mut report = member.inspect().report(machine.clocks.at(self.now()).mono)?;

        // A server would close a link that is cut, because its pings stay unanswered. In the simulator, the link stays
        // up and only loses messages. So add such links to those that the node reports as missing.
        let cut_off =
            (0..self.nodes()).filter(|other| self.network.is_cut_either_way(node, *other));
        report
            .unlinked
            .extend(cut_off.map(|other| self.machines[usize::from(other)].name().into()));

        // In drills, a node regularly dials the addresses of other members to check them. The report names a member
        // that did not answer. Other runs have no such check.
        let check = machine.address_check.unwrap_or_default();
        report.cannot_dial.extend(check.failure(member.layout()?));
        Some(report)
    }

    /// Whether a node is running and not paused.
    fn is_awake(&self, node: u16) -> bool {
        self.is_up(node) && !self.is_paused(node)
    }

    // What nodes store.

    /// What a node stores under a key of the `eventual` keyspace, if it is running.
    #[must_use]
    pub fn object(&self, index: u16, key: &[u8]) -> Option<Object> {
        let machine = self.machines.get(usize::from(index))?;
        machine.disk.inspect(|disk| machine.node()?.inspect().object(key, disk))
    }

    /// Whether a running node cannot tell what it stores under a key because its disk is damaged there.
    #[must_use]
    pub fn is_lost(&self, index: u16, key: &[u8]) -> bool {
        let Some(machine) = self.machines.get(usize::from(index)) else { return false };
        let Some(node) = machine.node() else { return false };
        machine.disk.inspect(|disk| node.inspect().is_lost(key, disk))
    }

    /// Whether the write `dot` of `eventual` is durable on a node: after a power failure, the node would still have it,
    /// or know that it was replaced. This opens the node's store, which is slow.
    #[must_use]
    pub fn is_on_disk(&self, node: u16, key: &[u8], dot: Dot) -> bool {
        let partitions = self.config().partitions;
        self.disk(node).is_some_and(|disk| Image::of(disk).has_seen(partitions, key, dot))
    }

    /// The shards that a node has, each with the index of the last applied entry and a digest of its state.
    #[must_use]
    pub fn shards(&self, index: u16) -> Vec<(ShardId, Index, u64)> {
        let Some(machine) = self.machines.get(usize::from(index)) else { return Vec::new() };
        machine.node().map_or_else(Vec::new, |node| node.inspect().shards(&machine.disk))
    }

    /// The first shard of a running node whose large values disagree with its records.
    pub(crate) fn value_mismatch(&self, index: u16) -> Option<(ShardId, ValueMismatch)> {
        self.disk(index)?.inspect(|disk| self.node(index)?.inspect().value_mismatch(disk))
    }

    /// The revision and the value that a running node has applied under a key of the `strong` keyspace.
    #[must_use]
    pub fn strong_value(&self, index: u16, key: &[u8]) -> Option<(Revision, Vec<u8>)> {
        self.disk(index)?.inspect(|disk| self.node(index)?.inspect().strong_value(key, disk))
    }

    /// The write that a running node has applied under a causal key.
    #[must_use]
    pub fn causal_version(&self, node: u16, key: &[u8]) -> Option<Version> {
        self.disk(node)?.inspect(|disk| self.node(node)?.inspect().causal_version(key, disk))
    }

    /// The value that a running node has applied under a causal key.
    #[must_use]
    pub fn causal_value(&self, node: u16, key: &[u8]) -> Option<Bytes> {
        self.causal_version(node, key)?.value
    }

    /// The number of causal writes that a node holds back until it has what they depend on.
    #[must_use]
    pub fn causal_held(&self, node: u16) -> usize {
        self.node(node).map_or(0, |running| running.inspect().causal_held())
    }

    // The network.

    /// The current settings of the network.
    #[must_use]
    pub fn network(&self) -> NetworkConfig {
        self.network.config
    }

    /// Whether a cut or a partition stops messages from one node to another.
    #[must_use]
    pub fn is_cut(&self, from: u16, to: u16) -> bool {
        self.network.is_cut(from, to)
    }

    /// The settings of one direction of a link, if it has its own.
    #[must_use]
    pub fn link_config(&self, from: u16, to: u16) -> Option<LinkConfig> {
        self.network.link_config(from, to)
    }

    /// All messages in flight. A lost message stays listed until it would have arrived.
    pub fn in_flight(&self) -> impl Iterator<Item = &InFlight> {
        self.network.in_flight()
    }

    /// The messages in flight whose numbers are above this one, with their contents. Each message of a run gets a
    /// number when it is sent.
    pub fn sent_after(&self, number: u64) -> impl Iterator<Item = (&InFlight, &Message)> {
        self.network.sent_after(number)
    }

    /// The message with this number, if it is in flight.
    #[must_use]
    pub fn message(&self, number: u64) -> Option<&InFlight> {
        self.network.message(number)
    }

    // For checks, faults and drills.

    /// All machines, by the index of their node.
    pub fn machines(&self) -> &[Machine] {
        &self.machines
    }

    /// The simulated network itself. [`Self::network`] gives only its settings.
    pub fn links(&self) -> &Network {
        &self.network
    }

    /// Whether `Action::Vary` has given the nodes random zones, weights and limits.
    pub(crate) fn is_varied(&self) -> bool {
        self.is_varied
    }
}
