//! The cluster of a drill, and what a drill can do with it.
//!
//! A drill stages one incident, and checks the outcome. It gets a healthy [`Cluster`], whose [`Setup`] follows from the
//! seed. Methods that can find the cluster at fault return a `Verdict`, whose error says what went wrong.
//!
//! Nodes are named by their index, so node 0 is `n1` in messages. The methods that send requests are in
//! [`super::calls`]. Simulated time passes only while a drill runs or waits. Most time spans grow with the latency of
//! the network: see [`Cluster::millis`].

use std::fmt::Display;

use kv_core::model::id::{GroupId, NodeId};
use kv_core::model::release::ClusterVersion;
use kv_core::model::request::Request;
use kv_core::model::request::admin::AdminRequest;
use kv_core::model::request::causal::CausalRequest;
use kv_core::model::ring::layout::Layout;
use kv_core::model::settings::Setting;
use kv_core::model::time::{Micros, Mono};
use kv_core::node::{Node, NodeView};
use kv_core::peers::links::AddressCheck;
use kv_core::primitives::rng::Rng;
use kv_core::storage::disk::memory::MemoryDisk;

use super::setup::Setup;
use super::{Verdict, require};
use kv_sim::World;
use kv_sim::action::Action;
use kv_sim::clients::mixed::one_of;
use kv_sim::config::{LinkConfig, RandomSource};
use kv_sim::testbed::machine::{self, Machine};

/// The node that drills ask if any running node would do.
pub(super) const FIRST_NODE: u16 = 0;

/// How long a drill waits for what must happen in the end, such as the answer to a request.
pub(super) const LONGEST_WAIT: Micros = Micros::from_millis(120_000);

/// The shortest time between two looks at the cluster while a drill waits.
const POLL_INTERVAL: Micros = Micros::from_millis(10);

/// The fixed part of a time span, to which a number of latencies has yet to be added.
#[derive(Clone, Copy)]
pub(super) struct FixedTime {
    millis: u64,
    latency_ms: u64,
}

impl FixedTime {
    /// Adds `count` times the longest latency of a message.
    pub(super) fn plus_latencies(self, count: u64) -> Micros {
        Micros::from_millis(self.millis + count * self.latency_ms)
    }
}

/// A running cluster.
pub(super) struct Cluster {
    pub(super) world: World,
    pub(super) setup: Setup,
    pub(super) rng: Rng,
}

// Founding the cluster, and changing its members and settings.
impl Cluster {
    /// Starts a cluster whose release supports versions up to `newest`, and waits until all keyspaces are in place.
    pub(super) fn found(setup: Setup, newest: ClusterVersion) -> Verdict<Self> {
        let mut world =
            World::switched_off(setup.config(), setup.nodes).map_err(|error| error.to_string())?;
        let mut rng = Rng::new(RandomSource::Drill.generator(setup.seed).any());
        world.testbed_mut().place(setup.weighted, setup.zoned, &mut rng);
        for machine in world.testbed_mut().machines_mut() {
            machine.release = machine::release(newest);
            // As on a real server, the node checks whether the other members can be dialled.
            machine.address_check = Some(AddressCheck::default());
        }
        for node in 0..setup.nodes {
            world.start(node);
        }

        let mut cluster = Self { world, setup, rng };
        cluster.wait_until_settled()?;

        // The number of shards of `causal` is not part of the configuration, so a request sets it.
        let request = CausalRequest::Reshard(cluster.setup.causal_shards);
        cluster.call_until_done(FIRST_NODE, &Request::Causal { request, timeout: None })?;
        cluster.wait_until_settled()?;
        Ok(cluster)
    }

    /// Discards this cluster, and founds one with another setup. A drill does so if the seed's setup does not suit it.
    pub(super) fn start_over_with(&mut self, setup: Setup) -> Verdict {
        self.start_over_with_release(setup, ClusterVersion::NEWEST)
    }

    /// Like [`Self::start_over_with`], with the release that supports versions up to `newest`.
    pub(super) fn start_over_with_release(
        &mut self,
        setup: Setup,
        newest: ClusterVersion,
    ) -> Verdict {
        *self = Self::found(setup, newest)?;
        Ok(())
    }

    /// Waits until all running nodes are ready members, and no data moves.
    pub(super) fn wait_until_settled(&mut self) -> Verdict {
        self.wait_until(LONGEST_WAIT, "the cluster is settled", |cluster| {
            cluster.views().all(|view| cluster.is_settled(&view))
        })
    }

    /// Whether a node is ready, reaches all running nodes, and sees no change under way.
    pub(super) fn is_settled(&self, view: &NodeView) -> bool {
        let running_count = self.running().len();
        let settings = &self.world.config().settings;
        let is_final = |layout: &Layout| {
            layout.members.len() == running_count
                && layout.is_settled()
                && layout.causal.is_settled()
        };
        let reached = view
            .peers
            .iter()
            .filter(|peer| peer.linked && peer.alive && peer.condition.takes_work());

        // A node is not among its own peers.
        let reaches_all = reached.count() + 1 == running_count;
        let has_settings =
            settings.iter().all(|(setting, value)| view.settings.get(*setting) == *value);
        let are_groups_stable =
            view.groups.iter().all(|group| group.leader.is_some() && !group.changing);
        let is_ready = view.not_ready.is_none();
        is_ready
            && view.layout.as_ref().is_some_and(is_final)
            && reaches_all
            && has_settings
            && are_groups_stable
    }

    /// Starts the spare machine, removes a member, and switches that one off.
    pub(super) fn replace_member(&mut self, old: u16) -> Verdict {
        let new = self.start_spare(old)?;
        self.wait_until_settled()?;

        let node = self.world.node_id(old);
        self.call_until_done(new, &AdminRequest::RemoveMember { node, force: false }.into())?;
        self.wait_until(LONGEST_WAIT, "the member is removed", |cluster| {
            cluster.is_removed(old, new)
        })?;
        self.act(Action::Crash { node: old })?;
        self.wait_until_settled()
    }

    /// Starts the spare machine, with the zone and the weight of the member `like`. Returns the index of its node.
    pub(super) fn start_spare(&mut self, like: u16) -> Verdict<u16> {
        // The spare has the first index after those of the founders.
        let node = self.setup.nodes;
        self.machine(node).placement = self.machine(like).placement.clone();
        self.act(Action::Restart { node })?;
        Ok(node)
    }

    /// Whether a node is no longer a member, in the layout of another one.
    pub(super) fn is_removed(&self, node: u16, observer: u16) -> bool {
        let layout = self.world.view(observer).and_then(|view| view.layout);
        layout.is_some_and(|layout| !layout.members.contains_key(&self.world.node_id(node)))
    }

    /// Starts the given nodes that are down, and waits for each to join. If they started together, they might found a
    /// cluster of their own.
    pub(super) fn join_one_by_one(&mut self, nodes: &[u16]) -> Verdict {
        for &node in nodes {
            if !self.world.is_up(node) {
                self.act(Action::Restart { node })?;
                self.wait_until(
                    self.millis(30_000).plus_latencies(100),
                    "a node has joined",
                    |cluster| cluster.world.view(node).is_some_and(|view| view.layout.is_some()),
                )?;
            }
        }
        self.wait_until_settled()
    }

    /// Lets anti-entropy run only once an hour, so that it repairs nothing during a drill.
    pub(super) fn suspend_anti_entropy(&mut self) -> Verdict {
        self.change_setting(Setting::AntiEntropyIntervalMs, 3_600_000)
    }

    /// Changes a setting, and waits until all running nodes have it.
    pub(super) fn change_setting(&mut self, setting: Setting, value: u64) -> Verdict {
        self.act(Action::Set { node: self.running()[0], changes: [(setting, value)].into() })?;
        self.wait_until(Micros::from_millis(30_000), "a setting has spread", |cluster| {
            cluster.live_nodes().all(|node| node.settings().get(setting) == value)
        })
    }
}

// Faults.
impl Cluster {
    /// Carries out an action. If the action is not possible, the drill fails.
    pub(super) fn act(&mut self, action: Action) -> Verdict {
        self.world.act(action).map_err(|error| error.to_string())
    }

    pub(super) fn crash_each(&mut self, nodes: &[u16]) -> Verdict {
        nodes.iter().try_for_each(|&node| self.act(Action::Crash { node }))
    }

    pub(super) fn start_each(&mut self, nodes: &[u16]) -> Verdict {
        nodes.iter().try_for_each(|&node| self.act(Action::Restart { node }))
    }

    pub(super) fn wipe_each(&mut self, nodes: &[u16]) -> Verdict {
        nodes.iter().try_for_each(|&node| self.act(Action::Wipe { node }))
    }

    /// Crashes a node and starts it again.
    pub(super) fn crash_and_restart(&mut self, node: u16) -> Verdict {
        self.act(Action::Crash { node })?;
        self.act(Action::Restart { node })
    }

    /// Gives both directions of a link their own latency and loss. With `None`, they use those of the network again.
    pub(super) fn configure_link(
        &mut self,
        one: u16,
        other: u16,
        config: Option<LinkConfig>,
    ) -> Verdict {
        self.act(Action::Link { from: one, to: other, own: config })?;
        self.act(Action::Link { from: other, to: one, own: config })
    }

    /// The network partition that separates one node from all others.
    pub(super) fn isolation_of(&self, node: u16) -> Action {
        // Each node gets the number of its side: 1 for this node, and 0 for all others.
        let groups = (0..self.world.nodes()).map(|other| u8::from(other == node)).collect();
        Action::Partition { groups }
    }

    /// Runs an offline tool, `work`, on the disk of a stopped node. `work` gets the disk and a random number.
    ///
    /// First, a power failure interrupts up to two attempts at random points. Then a final attempt must succeed.
    pub(super) fn with_power_failures<E: Display>(
        &mut self,
        node: u16,
        work: impl Fn(&mut MemoryDisk, u64) -> Result<(), E>,
    ) -> Verdict {
        for _ in 0..self.rng.below(3) {
            let disk = &mut self.world.testbed_mut().machines_mut()[usize::from(node)].disk;

            // A run on a copy of the disk counts the operations, so that the power can fail during one of them.
            let mut finished = disk.clone();
            let entropy = self.rng.any();
            work(&mut finished, entropy).map_err(|error| error.to_string())?;

            let operations_needed = finished.operations() - disk.operations();
            disk.fail_power_after(self.rng.below(operations_needed));
            // The power failure makes this attempt fail, so its error is expected.
            drop(work(disk, entropy));
            disk.crash(&mut self.rng);
        }

        let disk = &mut self.world.testbed_mut().machines_mut()[usize::from(node)].disk;
        work(disk, self.rng.any()).map_err(|error| error.to_string())?;
        // Work that is reported as complete must survive a further power failure.
        disk.crash(&mut self.rng);
        Ok(())
    }
}

// Letting simulated time pass.
impl Cluster {
    pub(super) fn run_for(&mut self, span: Micros) {
        self.run_until(self.world.now() + span);
    }

    pub(super) fn run_until(&mut self, until: Mono) {
        self.world.advance_to(until);
    }

    /// Runs until a condition holds, and fails if that takes longer than `limit`. `what` describes the condition.
    pub(super) fn wait_until(
        &mut self,
        limit: Micros,
        what: &str,
        holds: impl Fn(&Self) -> bool,
    ) -> Verdict {
        let start = self.world.now();
        while !holds(self) {
            let waited = self.world.now() - start;
            require!(waited < limit, "it is not true after {} ms that {what}", limit.as_millis());
            // The longer the wait, the rarer the looks, which saves real time.
            self.run_for(POLL_INTERVAL.max(Micros(waited.0 / 16)));
        }
        Ok(())
    }

    /// Begins a time span that is longer in a slow network, as in `cluster.millis(500).plus_latencies(4)`.
    pub(super) fn millis(&self, millis: u64) -> FixedTime {
        FixedTime { millis, latency_ms: self.setup.latency_ms }
    }

    /// The longest time that this many messages take, one after the other.
    pub(super) fn latencies(&self, count: u64) -> Micros {
        self.millis(0).plus_latencies(count)
    }
}

// Looking at the nodes.
impl Cluster {
    /// The indexes of the nodes that run.
    pub(super) fn running(&self) -> Vec<u16> {
        (0..self.world.nodes()).filter(|node| self.world.is_up(*node)).collect()
    }

    /// The `Node` of each machine that runs.
    pub(super) fn live_nodes(&self) -> impl Iterator<Item = &Node> {
        (0..self.world.nodes()).filter_map(|node| self.world.node(node))
    }

    /// A summary of the state of each running node.
    pub(super) fn views(&self) -> impl Iterator<Item = NodeView> {
        (0..self.world.nodes()).filter_map(|node| self.world.view(node))
    }

    pub(super) fn machine(&mut self, node: u16) -> &mut Machine {
        &mut self.world.testbed_mut().machines_mut()[usize::from(node)]
    }

    /// A random node among those that run.
    pub(super) fn any_node(&mut self) -> u16 {
        one_of(&self.running(), &mut self.rng)
    }

    pub(super) fn is_ready(&self, node: u16) -> bool {
        self.world.node(node).is_some_and(|node| node.readiness().is_ok())
    }

    /// Whether a node has found its data folder outdated, and has therefore set a copy of the files aside.
    pub(super) fn has_renewed_folder(&self, node: u16) -> bool {
        self.world.outdated_files(node).is_some()
    }

    /// The newest layout of any running node.
    pub(super) fn layout(&self) -> Verdict<Layout> {
        let layouts = self.views().filter_map(|view| view.layout);
        layouts.max_by_key(|layout| layout.at).ok_or_else(|| "no node has a layout".into())
    }

    /// The running node that leads a group in the highest term.
    pub(super) fn leader(&self, group: GroupId) -> Verdict<u16> {
        let term_as_leader = |node| {
            let view =
                self.world.view(node)?.groups.into_iter().find(|state| state.group == group)?;
            (view.leader == Some(view.me)).then_some((view.term, node))
        };
        let newest = self.running().into_iter().filter_map(term_as_leader).max();
        newest.map(|(_, node)| node).ok_or_else(|| format!("group {} has no leader", group.0))
    }

    /// The index of the node with this id. For an unknown id, this is an index that no node has.
    pub(super) fn index_of(&self, id: NodeId) -> u16 {
        (0..self.world.nodes()).find(|node| self.world.node_id(*node) == id).unwrap_or(u16::MAX)
    }
}
