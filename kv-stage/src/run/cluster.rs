//! The simulated cluster behind a figure on the web page, and queries about its nodes and links.
//!
//! [`Cluster`] combines the simulator's `World` with a `Setup`: what the figure's script has chosen to show. A figure
//! either follows a few *shown keys*, or shows the *whole* cluster with all its traffic. Nodes are given by their
//! indexes. A node is *awake* if it runs, and is neither frozen nor halted.
//!
//! The queries about the copies of keys are in `copies.rs`.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use kv_core::model::Keyspace;
use kv_core::model::id::{Incarnation, NodeId, PartitionId};
use kv_core::model::request::Request;
use kv_core::model::ring::layout::Layout;
use kv_core::model::settings::Setting;
use kv_core::model::time::Micros;
use kv_core::peers::gossip::HeartbeatView;
use kv_core::raft::GroupView;
use kv_sim::action::command::quoted;
use kv_sim::{Action, ActionRefused, SimConfig, TimedAction, World};

use super::objects::Objects;
use super::setup::{Extra, Setup};
use super::startup::Startup;
use crate::scene::State;
use crate::words::{name, pairs};

/// The most nodes whose links are all drawn.
pub(crate) const SMALL_CLUSTER_MAX: u16 = 9;

/// A simulated cluster, and what a script has chosen to show of it.
#[derive(Clone)]
pub(crate) struct Cluster {
    pub(crate) world: World,
    pub(crate) setup: Setup,
    /// How far the Raft logs had come when the cluster had started up. Diagrams hide these first entries. `None` until
    /// then.
    pub(crate) startup: Option<Startup>,
    /// A cache of what the nodes store under eventual keys.
    pub(super) objects: Objects,
    /// The layout when a node last went down. Queries fall back on this layout while no node runs.
    last_layout: Option<Rc<Layout>>,
    /// The nodes that have left the cluster. `World::is_removed` is not enough: it knows only the removals that were
    /// confirmed to the simulated operator, and a slow removal may finish without a confirmation.
    pub(super) departed: BTreeSet<u16>,
    /// The data folders that each node has lost or left behind, oldest first. Version vectors still name them.
    pub(super) former_disks: BTreeMap<u16, Vec<Incarnation>>,
}

impl Cluster {
    // Starting the cluster, and tracking its members.

    /// Starts a cluster from options such as `nodes=5 seed=2`.
    ///
    /// By default, all messages take equally long. With random latencies, one more message in a new release of the core
    /// would shift all later random numbers, and could change the outcome of a lesson.
    pub(crate) fn new(text: &str) -> Result<Self, ActionRefused> {
        let defaults = [("nodes", "3"), ("partitions", "8"), ("latency", "20ms")];
        let config = SimConfig::default().with_pairs(&defaults)?.with_pairs(&pairs(text)?)?;
        Ok(Self {
            world: World::new(config)?,
            setup: Setup::default(),
            startup: None,
            objects: Objects::default(),
            last_layout: None,
            departed: BTreeSet::new(),
            former_disks: BTreeMap::new(),
        })
    }

    /// Must be called before each action. Keeps the layout before a node goes down, because that node may be the last
    /// one that runs. Also forgets that a node has left when it is wiped, because it can then join again.
    pub(crate) fn before_action(&mut self, action: &Action) {
        if matches!(action, Action::Crash { .. } | Action::Kill { .. } | Action::Wipe { .. }) {
            self.last_layout = self.layout().cloned().map(Rc::new);
        }
        if let Action::Wipe { node } = action {
            self.departed.remove(node);
        }
        if let Action::Wipe { node } | Action::Remove { node, .. } = *action {
            self.note_former_disk(node);
        }
    }

    fn note_former_disk(&mut self, node: u16) {
        // The action has not been checked yet, so there may be no such node.
        if !self.nodes().contains(&node) {
            return;
        }
        let id = self.world.node_id(node);
        let Some(member) = self.layout().and_then(|layout| layout.members.get(&id)) else { return };

        let incarnation = member.incarnation;
        let disks = self.former_disks.entry(node).or_default();
        if !disks.contains(&incarnation) {
            disks.push(incarnation);
        }
    }

    /// Whether a node has handed its data over, and is no longer a member.
    pub(crate) fn is_removed(&self, node: u16) -> bool {
        self.world.is_removed(node) || self.departed.contains(&node)
    }

    /// The latest layout, even if no node runs.
    pub(crate) fn layout(&self) -> Option<&Layout> {
        self.world.layout().or(self.last_layout.as_deref())
    }

    /// Notes the end of the start-up: the first time that all nodes are ready, or that something is done to the
    /// cluster.
    pub(crate) fn note_end_of_startup(&mut self) {
        if self.startup.is_some() {
            return;
        }

        if !self.world.actions().is_empty() || self.nodes().all(|node| self.is_ready(node)) {
            self.startup = Some(Startup::ending_now(&self.world));
        }
    }

    // What the figure shows.

    /// Whether the whole cluster is shown, as in the playground, and not only what concerns a few keys.
    pub(crate) fn is_whole(&self) -> bool {
        self.has(Extra::WholeCluster)
    }

    /// The first key that is shown; empty if none is.
    pub(crate) fn key(&self) -> &[u8] {
        self.setup.keys.first().map_or(&[], String::as_bytes)
    }

    pub(crate) fn shows_key(&self, key: &[u8]) -> bool {
        self.setup.keys.iter().any(|shown| shown.as_bytes() == key)
    }

    pub(crate) fn has(&self, extra: Extra) -> bool {
        self.setup.extras.contains(&extra)
    }

    /// Whether the shown key is in constant use, by background traffic or by clients that run an application. The
    /// messages about that key then never end, so the page does not slow time down for them.
    pub(crate) fn is_shown_key_busy(&self) -> bool {
        // Background traffic uses the keys k1, k2, and so on.
        let is_generated =
            matches!(self.key(), [b'k', digits @ ..] if digits.iter().all(u8::is_ascii_digit));
        let has_background_traffic = self.world.workload().per_second > 0;
        self.setup.has_running_jobs || (has_background_traffic && is_generated)
    }

    // The nodes and their states.

    pub(crate) fn nodes(&self) -> std::ops::Range<u16> {
        0..self.world.nodes()
    }

    pub(crate) fn name_of(&self, id: NodeId) -> String {
        self.world.index_of(id).map_or_else(|| "another node".into(), name)
    }

    /// The indices of these nodes, ascending.
    pub(crate) fn indices(&self, ids: &[NodeId]) -> Vec<u16> {
        let mut indices: Vec<u16> = ids.iter().filter_map(|id| self.world.index_of(*id)).collect();
        indices.sort_unstable();
        indices
    }

    pub(crate) fn state(&self, node: u16) -> State {
        if self.is_removed(node) {
            return State::Removed;
        }

        match self.world.node(node) {
            // The node has failed to start from its disk.
            None if self.world.failure(node).is_some() => State::Halted,
            None => State::Down,
            Some(running) if running.halted().is_some() => State::Halted,
            Some(_) if self.world.is_paused(node) => State::Frozen,
            Some(_) => State::Up,
        }
    }

    /// Whether a node runs, and is neither frozen nor halted.
    pub(crate) fn is_awake(&self, node: u16) -> bool {
        self.state(node) == State::Up
    }

    pub(crate) fn awake(&self) -> impl Iterator<Item = u16> {
        self.nodes().filter(|node| self.is_awake(*node))
    }

    /// Whether a node runs, and its disk certainly has all that it has written. Once a sync of the node was made to
    /// fail, that is never certain again.
    pub(crate) fn is_synced(&self, node: u16) -> bool {
        let Some(running) = self.world.node(node) else { return false };
        let store = running.store();
        let fails_sync = |timed: &TimedAction| timed.action == Action::FailSync { node };
        store.durable() == store.end() && !self.world.actions().iter().any(fails_sync)
    }

    /// How much simulated time is left on a node's election timer. The deadline is a time on the node's own clock,
    /// which may drift, so it is first converted to simulated time.
    pub(crate) fn time_left(&self, node: u16, group: &GroupView) -> Option<Micros> {
        let deadline = self.world.clocks(node)?.simulated_time_of(group.deadline?);
        Some(Micros(deadline.0.saturating_sub(self.world.now().0)))
    }

    // Gossip: which nodes are suspected of being down.

    /// Which members a node takes to be alive, with one row for each member. Empty if the node does not run.
    pub(crate) fn gossip_table(&self, node: u16) -> impl Iterator<Item = HeartbeatView> {
        let running = self.world.node(node).zip(self.world.clocks(node));
        running.into_iter().flat_map(|(running, clocks)| {
            running.inspect().gossip_table(clocks.at(self.world.now()).mono)
        })
    }

    /// The nodes that at least one awake node suspects of being down.
    pub(crate) fn suspects(&self) -> Vec<u16> {
        self.suspicions().into_keys().collect()
    }

    /// Each suspected node, with the nodes that suspect it.
    pub(crate) fn suspicions(&self) -> BTreeMap<u16, Vec<u16>> {
        let mut suspicions: BTreeMap<u16, Vec<u16>> = BTreeMap::new();
        for observer in self.awake() {
            for row in self.gossip_table(observer) {
                if !row.alive
                    && let Some(suspect) = self.world.index_of(row.node)
                {
                    suspicions.entry(suspect).or_default().push(observer);
                }
            }
        }
        suspicions
    }

    /// What each awake node thinks of each member: the rows of all their gossip tables.
    pub(crate) fn all_gossip_rows(&self) -> impl Iterator<Item = HeartbeatView> {
        self.awake().flat_map(|node| self.gossip_table(node))
    }

    // The links between nodes.

    /// The directions of links that are cut, each as its sender and its receiver.
    pub(crate) fn cuts(&self) -> Vec<(u16, u16)> {
        self.links().filter(|(from, to)| self.world.is_cut(*from, *to)).collect()
    }

    /// All pairs of a sender and a receiver, including those of a node with itself.
    pub(crate) fn links(&self) -> impl Iterator<Item = (u16, u16)> {
        self.nodes().flat_map(|from| self.nodes().map(move |to| (from, to)))
    }

    // Other queries for scripts and figures.

    /// Whether a node knows all members, their settings and their leaders, and no data is moving.
    pub(crate) fn is_ready(&self, node: u16) -> bool {
        // A node that does not run has no view. If it has left the cluster, nobody needs to wait for it.
        let Some(view) = self.world.view(node) else { return self.is_removed(node) };

        let members = self.nodes().filter(|node| !self.is_removed(*node)).count();
        let has_final_layout = view.layout.is_some_and(|layout| {
            layout.members.len() == members
                && layout.replicas == view.settings.get(Setting::Replicas)
                && layout.is_settled()
                && layout.first_unsettled_shard().is_none()
        });
        if !has_final_layout {
            return false;
        }

        // The node must have learned the initial settings. After any change of a setting, the node may rightly have
        // other values, so the comparison is waived.
        let initial = &self.world.config().settings;
        let is_change = |timed: &TimedAction| matches!(timed.action, Action::Set { .. });
        let has_settings =
            initial.iter().all(|(setting, value)| view.settings.get(*setting) == *value)
                || self.world.actions().iter().any(is_change);

        let trusts_all = view.peers.iter().all(|peer| peer.alive);
        let knows_leaders =
            view.groups.iter().all(|group| group.leader.is_some() && !group.changing);
        has_settings && trusts_all && knows_leaders
    }

    /// The number of live eventual keys that a node stores in a partition.
    pub(crate) fn keys_in(&self, node: u16, partition: PartitionId) -> u64 {
        self.world.node(node).map_or(0, |node| node.inspect().live_keys(partition))
    }

    /// The simulator's command for a request in the keyspace that is shown, such as `strong_get n1 cart`. `verb` is
    /// `get`, `put` or `delete`.
    pub(crate) fn request_command(&self, verb: &str, node: u16, key: &[u8]) -> String {
        let prefix = match self.setup.keyspace {
            Keyspace::Eventual => "",
            Keyspace::Causal => "causal_",
            Keyspace::Strong => "strong_",
        };
        format!("{prefix}{verb} {} {}", name(node), quoted(key))
    }
}

/// Sends any request to a node. Returns the number under which the simulator will keep the answer.
pub(crate) fn send(world: &mut World, node: u16, request: Request) -> Result<usize, ActionRefused> {
    // `act` does not return the request's number, so `next_ask` must predict it. But `act` first runs the events that
    // are due, and these may use up numbers. Run them now, so that the prediction is right.
    let no_event_limit = u64::MAX;
    world.run_until(world.now(), no_event_limit);
    let number = world.next_ask();

    world.act(Action::Ask { node, request: Box::new(request) })?;
    Ok(number)
}
