//! A simulated cluster and its event loop.
//!
//! The loop takes the next event from a queue, passes it to a node, and queues whatever the node asks for.
//! Every effect takes at least one microsecond, so each point in time has a finite number of events. An
//! action takes effect after all events of its time. A run is therefore the same whether it is played event
//! by event, in slices or at once.
//!
//! Reads of a disk take no simulated time. Syncs and background jobs do.

use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;

use kv_core::collections::{Map, Set};
use kv_core::format;
use kv_core::hash::{self, Rolling};
use kv_core::io::{Input, Output};
use kv_core::model::error::Unknown;
use kv_core::model::event::{Event, EventKind};
use kv_core::model::id::NodeId;
use kv_core::model::message::{Envelope, Hello, Lane, Message};
use kv_core::model::release::ClusterVersion;
use kv_core::model::request::Reply;
use kv_core::model::request::Request;
use kv_core::model::request::admin::AdminRequest;
use kv_core::model::time::{Micros, Mono, Wall};
use kv_core::model::version::Object;
use kv_core::node::{Halt, Node};
use kv_core::storage::Job;
use kv_core::storage::disk::memory::MemoryDisk;
use serde::Serialize;

use crate::action::{Action, TimedAction};
use crate::causal::DiskLoss;
use crate::checker::Violation;
use crate::clients::sessions::Sessions;
use crate::clients::workload::Generators;
use crate::clients::{Clients, OperationRecord, Purpose};
use crate::config::{ActionRefused, NetworkConfig, Run, SimConfig, Workload};
use crate::durability::{DurabilityChecker, Sender};
use crate::journal::Recorder;
use crate::machine::{Machine, State};
use crate::mixed::MixedClients;
use crate::network::{InFlight, Network};
use crate::queue::Queue;
use crate::recent_log::RecentLog;
use crate::scheduled::Scheduled;

/// An event that a node reported, numbered across all nodes.
#[derive(Clone, Debug)]
pub struct TraceEntry {
    /// The position of this event in the run, counted from 0.
    pub index: u64,
    /// The node that reported the event.
    pub node: u16,
    /// The simulated time. `event` carries the time of the node's own clocks.
    pub at: Mono,
    /// The event as the node reported it.
    pub event: Event,
}

/// A simulated cluster at one point in time. Clone it to be able to return to that point.
#[derive(Clone, Debug)]
pub struct World {
    config: SimConfig,
    pub(crate) now: Mono,
    steps: u64,
    hash: Rolling,
    pub(crate) queue: Queue<Scheduled>,
    pub(crate) machines: Vec<Machine>,
    /// The number of nodes that found the cluster. The others join it when they are started.
    founders: u16,
    pub(crate) indices: Map<NodeId, u16>,
    pub(crate) network: Network,
    pub(crate) clients: Clients,
    pub(crate) generators: Generators,
    pub(crate) sessions: Sessions,
    /// The mixed clients, once they have been started.
    pub(crate) mixed: Option<Box<MixedClients>>,
    trace: RecentLog<TraceEntry>,
    pub(crate) actions: Vec<TimedAction>,
    first_settings: FirstSettings,
    /// Nodes whose removal was confirmed and which have not been wiped since.
    pub(crate) removed: Set<u16>,
    /// Whether [`Action::Vary`] was carried out.
    pub(crate) is_varied: bool,
    /// Whether [`Action::WorstCrashes`] was carried out.
    pub(crate) has_worst_crashes: bool,
    pub(crate) disk_losses: Vec<Arc<DiskLoss>>,
    /// Checks what the nodes send, if [`Self::check_durability`] was called.
    durability: Option<DurabilityChecker>,
    /// The first message that was sent to a node whose release does not understand it.
    pub(crate) misunderstood: Option<(u16, &'static str)>,
    /// The first event with which a node said that replicas differ.
    pub(crate) alarm: Option<(u16, EventKind)>,
    /// Whether a node was given data that the others do not have, so that such an event is right.
    pub(crate) has_false_data: bool,
}

/// Progress of applying [`SimConfig::settings`]. They are sent as a request to the first node once it has
/// founded or joined a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum FirstSettings {
    Waiting,
    Asked,
    Done,
}

impl World {
    /// Wall-clock time at the beginning of every run: 2026-01-01 00:00 UTC.
    pub const EPOCH: Wall = Wall(1_767_225_600_000_000);
    /// The number of recent events that are always kept.
    const TRACE: u64 = 10_000;
    /// The delay before the first settings are tried again after a failure.
    const RETRY: Micros = Micros::from_millis(100);

    /// Creates a cluster whose nodes all start with empty disks and do not know each other yet.
    pub fn new(config: SimConfig) -> Result<Self, ActionRefused> {
        Self::create(config, false)
    }

    /// Like [`Self::new`], but also records a journal of every node. Recording does not change the run.
    #[cfg(feature = "journals")]
    pub fn recorded(config: SimConfig) -> Result<Self, ActionRefused> {
        Self::create(config, true)
    }

    fn create(config: SimConfig, recorded: bool) -> Result<Self, ActionRefused> {
        let founders = config.nodes;
        let mut world = Self::switched_off(config, founders, recorded)?;
        (0..founders).for_each(|node| world.start(node));
        world.generate(world.config.workload);
        Ok(world)
    }

    /// Creates the machines, but starts none of them.
    pub(crate) fn switched_off(
        config: SimConfig,
        founders: u16,
        recorded: bool,
    ) -> Result<Self, ActionRefused> {
        config.check()?;
        let machines: Vec<Machine> =
            (0..config.nodes).map(|index| Machine::new(index, &config, recorded)).collect();
        let mut indices = Map::new();
        indices.extend((0..).zip(&machines).map(|(index, machine)| (machine.id, index)));
        let first_settings =
            if config.settings.is_empty() { FirstSettings::Done } else { FirstSettings::Waiting };
        Ok(Self {
            now: Mono::default(),
            steps: 0,
            hash: Rolling::default(),
            queue: Queue::default(),
            indices,
            machines,
            founders,
            network: Network::new(config.seed, config.network),
            clients: Clients::new(),
            generators: Generators::new(config.seed, config.workload),
            sessions: Sessions::default(),
            mixed: None,
            trace: RecentLog::keeping(Self::TRACE),
            actions: Vec::new(),
            first_settings,
            removed: Set::new(),
            is_varied: false,
            has_worst_crashes: false,
            disk_losses: Vec::new(),
            durability: None,
            misunderstood: None,
            alarm: None,
            has_false_data: false,
            config,
        })
    }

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

    /// What a node stores under a key of the `eventual` keyspace, if it is running.
    #[must_use]
    pub fn object(&self, index: u16, key: &[u8]) -> Option<Object> {
        let machine = self.machines.get(usize::from(index))?;
        machine.disk.inspect(|disk| machine.node()?.object(key, disk))
    }

    /// Whether a running node cannot tell what it stores under a key because its disk is damaged there.
    #[must_use]
    pub fn is_lost(&self, index: u16, key: &[u8]) -> bool {
        let machine = self.machines.get(usize::from(index));
        machine.is_some_and(|machine| {
            machine.node().is_some_and(|node| machine.disk.inspect(|disk| node.is_lost(key, disk)))
        })
    }

    /// Whether a node is running.
    #[must_use]
    pub fn is_up(&self, index: u16) -> bool {
        self.node(index).is_some()
    }

    /// Whether a node's removal from the cluster was confirmed, so that it may be switched off.
    #[must_use]
    pub fn is_removed(&self, index: u16) -> bool {
        self.removed.contains(&index)
    }

    /// The id of a node, running or not. Returns the default id if there is no such node.
    #[must_use]
    pub fn node_id(&self, index: u16) -> NodeId {
        self.machines.get(usize::from(index)).map_or_else(NodeId::default, |machine| machine.id)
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

    /// The journals of a node, one for each start, oldest first. Empty unless the world is recorded.
    #[must_use]
    pub fn journals(&self, index: u16) -> &[Recorder] {
        self.machines.get(usize::from(index)).map_or(&[], Machine::journals)
    }

    /// Whether a cut or a partition stops messages from one node to another.
    #[must_use]
    pub fn is_cut(&self, from: u16, to: u16) -> bool {
        self.network.is_cut(from, to)
    }

    /// The current settings of the network.
    #[must_use]
    pub fn network(&self) -> NetworkConfig {
        self.network.config
    }

    /// The current workload of the generated clients.
    #[must_use]
    pub fn workload(&self) -> Workload {
        self.generators.workload()
    }

    /// Estimates how much memory a clone takes, in multiples of what one node takes.
    #[must_use]
    pub fn weight(&self) -> usize {
        /// The number of messages that take as much memory as a node.
        const MESSAGES: usize = 200;
        /// The number of Raft log entries that take as much memory as a node.
        const ENTRIES: usize = 1_000;
        let waiting = self.machines.iter().map(|machine| machine.waiting.len()).sum::<usize>();
        let entries =
            self.machines.iter().filter_map(Machine::node).map(Node::log_entries).sum::<u64>();
        self.machines.len()
            + (self.network.weight() + waiting) / MESSAGES
            + entries as usize / ENTRIES
    }

    /// All messages under way. A lost message stays listed until it would have arrived.
    pub fn in_flight(&self) -> impl Iterator<Item = &InFlight> {
        self.network.in_flight()
    }

    /// The messages under way whose numbers are above this one, with their contents.
    pub fn sent_after(&self, number: u64) -> impl Iterator<Item = (&InFlight, &Message)> {
        self.network.sent_after(number)
    }

    /// The message with this number, if it is under way.
    #[must_use]
    pub fn message(&self, number: u64) -> Option<&InFlight> {
        self.network.message(number)
    }

    /// The latest operations of all clients, at least 1,000 of them, in the order of their numbers.
    pub fn operations(&self) -> impl Iterator<Item = &OperationRecord> {
        self.clients.since(0)
    }

    /// The operations from this number on, as far as they are still kept.
    pub fn operations_since(&self, number: u64) -> impl Iterator<Item = &OperationRecord> {
        self.clients.since(number)
    }

    /// The events from this index on, as far as they are still kept. The latest 10,000 always are.
    pub fn trace_since(&self, index: u64) -> impl Iterator<Item = &TraceEntry> {
        self.trace.since(index)
    }

    /// The number of events so far, which is the index of the next one.
    #[must_use]
    pub fn trace_len(&self) -> u64 {
        self.trace.end()
    }

    /// Every action done to the world, in order.
    #[must_use]
    pub fn actions(&self) -> &[TimedAction] {
        &self.actions
    }

    /// The run so far, as a share link stores it.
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

    /// Runs the next simulator event and returns its time. If no event is due, time does not advance.
    pub fn step(&mut self) -> Mono {
        if let Some((at, event)) = self.queue.take() {
            self.now = at;
            self.steps += 1;
            self.handle_event(event);
        }
        self.now
    }

    /// Runs all events up to a time, but at most `steps_max`. Returns whether it reached that time.
    pub fn run_until(&mut self, until: Mono, steps_max: u64) -> bool {
        let last = self.steps.saturating_add(steps_max);
        while self.queue.next().is_some_and(|at| at <= until) {
            if self.steps >= last {
                return false;
            }
            self.step();
        }
        self.now = self.now.max(until);
        true
    }

    /// From now on, checks that nodes claim only what is durable on their disks. The check does not change
    /// the run, but slows it down.
    pub fn check_durability(&mut self) {
        self.durability = Some(DurabilityChecker::new(self.config.partitions));
    }

    /// The first violation that was found since [`Self::check_durability`] was called.
    #[must_use]
    pub fn durability_violation(&self) -> Option<&Violation> {
        self.durability.as_ref()?.violation()
    }

    /// When the next simulator event is due, if there is one.
    #[must_use]
    pub fn next_due(&self) -> Option<Mono> {
        self.queue.next()
    }

    /// Carries out an action, after all events that are due at the current time. The action becomes part of
    /// the run.
    pub fn act(&mut self, action: Action) -> Result<(), ActionRefused> {
        self.run_until(self.now, u64::MAX);
        self.check_action(&action)?;
        self.actions.push(TimedAction { at: self.now, action: action.clone() });
        self.perform(action);
        Ok(())
    }

    pub(crate) fn handle_event(&mut self, event: Scheduled) {
        let Some(event) = self.hold(event) else { return };
        match event {
            Scheduled::Arrival { number, .. } => {
                if let Some((to, envelope, hash)) = self.network.arrive(number) {
                    self.handle_input(to, Input::Message(envelope), hash);
                }
            }
            Scheduled::Notice(notice) => {
                let (went_down, came_up) = self.network.take_notice(&notice);
                for (link, up) in [(went_down, false), (came_up, true)] {
                    if let Some(link) = link {
                        let peer = Hello::clone(&link.hello);
                        self.deliver(notice.to, Input::Link { peer, up });
                    }
                }
            }
            Scheduled::Synced { node, upto } => {
                let Some(machine) = self.machines.get_mut(usize::from(node)) else { return };
                let result = machine.disk.sync_log(upto);
                self.deliver(node, Input::Synced { upto, result });
            }
            Scheduled::Job { node, id, job } => {
                let Some(machine) = self.machines.get_mut(usize::from(node)) else { return };
                let result = job.run(&mut machine.disk);
                self.deliver(node, Input::JobDone { id, result });
            }
            Scheduled::Timer { node } => {
                if let Some(machine) = self.machines.get_mut(usize::from(node)) {
                    machine.timer = None;
                }
                self.deliver(node, Input::Timer);
            }
            Scheduled::Client { node, input } => self.deliver(node, *input),
            Scheduled::GiveUp { request } => self.give_up(request),
            Scheduled::Begin { client } => self.begin(client),
            Scheduled::BeginMixed { client } => self.begin_mixed(client),
            Scheduled::Renew { node } => self.renew(node),
            Scheduled::FirstSettings => self.set_first_settings(),
        }
    }

    /// Passes an input to a node, if it is running, and carries out the node's outputs.
    pub(crate) fn deliver(&mut self, index: u16, input: Input) {
        let hash = hash::of_value(&input);
        self.handle_input(index, input, hash);
    }

    /// Like [`Self::deliver`], for an input whose hash is already known. A message is hashed only once, when
    /// it is sent.
    fn handle_input(&mut self, index: u16, input: Input, hash: u64) {
        let truth = self.now;
        let Some(machine) = self.machines.get_mut(usize::from(index)) else { return };
        let now = machine.clocks.at(truth);
        if machine.node().is_none() {
            return;
        }
        self.hash.take(&(truth, index, hash));
        machine.handle(now, input);
        self.drain(index);
    }

    fn drain(&mut self, index: u16) {
        let mut unsent = Vec::new();
        while let Some(output) = self.machines.get_mut(usize::from(index)).and_then(Machine::poll) {
            let hash = hash::of_value(&output);
            self.hash.take(&hash);
            unsent.extend(self.carry_out(index, output, hash));
        }
        if let Some(machine) = self.machines.get(usize::from(index)) {
            self.hash.take(&machine.disk.written());
            if let Some(cause) = machine.node().and_then(Node::halt_cause) {
                if cause == Halt::Outdated {
                    self.queue.enter(self.now + Micros(1), Scheduled::Renew { node: index });
                }
                // A halted node's process ends, so its clients see their connections close.
                self.lose_requests(index, &Unknown::Halted);
            }
        }
        self.set_timer(index);
        for envelope in unsent {
            self.connect(index);
            self.deliver(index, Input::Unsent(envelope));
        }
    }

    /// Returns the message if it could not be sent.
    fn carry_out(&mut self, index: u16, output: Output, hash: u64) -> Option<Box<Envelope>> {
        match output {
            Output::Send { lane, envelope } => return self.send(index, lane, envelope, hash),
            Output::Reply { id, result, .. } => {
                if let Ok(Reply::Eventual(reply)) = &result {
                    self.check_claim(index, |checker, from, clients| {
                        if let Some(key) = clients.key_of(id) {
                            checker.replied(key, reply, from);
                        }
                    });
                }
                self.answered(id, result);
            }
            Output::Sync { upto } => {
                self.queue.enter(self.after_disk(index), Scheduled::Synced { node: index, upto });
            }
            Output::Job { id, job } => {
                self.queue.enter(self.after_disk(index), Scheduled::Job { node: index, id, job });
            }
            Output::Event(event) => self.record(index, event),
        }
        None
    }

    fn send(
        &mut self,
        from: u16,
        lane: Lane,
        envelope: Box<Envelope>,
        hash: u64,
    ) -> Option<Box<Envelope>> {
        let to = *self.indices.get(&envelope.to)?;
        self.check_claim(from, |checker, from, _| checker.sent(to, &envelope, from));
        let newest = self.machines[usize::from(to)].release.newest;
        if newest < ClusterVersion::NEWEST && newest < format::version_of(&envelope.message) {
            self.misunderstood.get_or_insert_with(|| (to, envelope.message.name()));
        }
        if self.network.fails_to_wake(from, to) {
            return Some(envelope);
        }
        if self.network.close_if_full(self.now, (from, to), lane) {
            self.connect(from);
        }
        for (number, at) in self.network.send(self.now, (from, to), lane, envelope, hash) {
            self.queue.enter(at, Scheduled::Arrival { to, number });
        }
        None
    }

    /// Checks something that a node sends, if durability is being checked.
    fn check_claim(
        &mut self,
        node: u16,
        check: impl FnOnce(&mut DurabilityChecker, Sender<'_>, &Clients),
    ) {
        if let (Some(checker), Some(machine)) =
            (&mut self.durability, self.machines.get(usize::from(node)))
        {
            check(checker, Sender { now: self.now, node, machine }, &self.clients);
        }
    }

    fn record(&mut self, node: u16, event: Event) {
        self.note_alarm(node, &event.kind);
        if matches!(event.kind, EventKind::CausalDamaged) {
            self.note_disk_loss(node);
        }
        let joined = matches!(event.kind, EventKind::Founded(_) | EventKind::Joined(_));
        if node == 0 && joined && self.first_settings == FirstSettings::Waiting {
            self.first_settings = FirstSettings::Asked;
            self.queue.enter(self.now + Micros(1), Scheduled::FirstSettings);
        }
        let at = self.now;
        self.trace.push(TraceEntry { index: self.trace.end(), node, at, event });
    }

    /// Sets the timer of a node to its next deadline.
    pub(crate) fn set_timer(&mut self, index: u16) {
        let soonest = self.now + Micros(1);
        let Some(machine) = self.machines.get_mut(usize::from(index)) else { return };
        let deadline = machine.node().and_then(Node::next_deadline);
        let deadline = deadline.map(|at| machine.clocks.truth(at).max(soonest));
        if machine.timer.map(|ticket| ticket.at()) == deadline {
            return;
        }
        if let Some(ticket) = machine.timer.take() {
            self.queue.withdraw(ticket);
        }
        machine.timer = deadline.map(|at| self.queue.enter(at, Scheduled::Timer { node: index }));
    }

    /// Adds something to the hash that is not an input of a node.
    pub(crate) fn mark(&mut self, what: &impl Serialize) {
        self.hash.take(what);
    }

    /// When a sync or job of a node ends that begins now.
    fn after_disk(&self, node: u16) -> Mono {
        let machine = self.machines.get(usize::from(node));
        let delay = machine.map_or(self.config.sync, |machine| machine.disk_delay);
        self.now + delay.max(Micros(1))
    }

    pub(crate) fn start(&mut self, node: u16) {
        let listed = self.machines.iter().take(usize::from(self.founders.max(node + 1)));
        let names = listed.map(|machine| machine.name().into()).collect();
        let now = self.now;
        self.mark(&(now, node, "start"));
        if let Some(machine) = self.machines.get_mut(usize::from(node))
            && machine.start(&self.config, names, machine.clocks.at(now))
        {
            return self.renew(node);
        }
        let id = self.node_id(node);
        if let Some(checker) = &mut self.durability {
            checker.started(node, id);
        }
        self.drain(node);
        self.connect(node);
    }

    pub(crate) fn crash(&mut self, node: u16) {
        self.mark(&(self.now, node, "crash"));
        let job = |event: &Scheduled| match event {
            Scheduled::Job { node: on, job, .. } if *on == node => Some(Job::clone(job)),
            _ => None,
        };
        let mut jobs: Vec<Job> = self.queue.entries().filter_map(job).collect();
        jobs.extend(self.abandon(node).iter().filter_map(job));
        if let Some(machine) = self.machines.get_mut(usize::from(node)) {
            if self.has_worst_crashes {
                machine.disk = machine.disk.durable();
                jobs.clear();
            }
            machine.crash(jobs.iter());
        }
        self.queue.withdraw_all(|event| event.is_lost_in_crash(node));
        for other in (0..self.nodes()).filter(|other| *other != node) {
            self.network.abandon_if_dormant(self.now, node, other);
        }
        self.network.forget(node);
        self.lose_requests(node, &Unknown::Crashed);
        self.connect(node);
    }

    /// Opens and closes the links of a node to match which nodes run and which links are cut.
    pub(crate) fn connect(&mut self, node: u16) {
        for other in (0..self.nodes()).filter(|other| *other != node) {
            let machines = &self.machines;
            let hello = |index: u16| {
                machines
                    .get(usize::from(index))
                    .and_then(Machine::node)
                    .map(|node| Arc::new(node.hello()))
            };
            let runs = [self.is_up(node), self.is_up(other)];
            let awake = !self.is_paused(node) && !self.is_paused(other);
            for (at, notice) in self.network.connect(self.now, (node, other), runs, hello, awake) {
                self.queue.enter(at, Scheduled::Notice(notice));
            }
        }
    }

    fn set_first_settings(&mut self) {
        if self.is_up(0) {
            let changes = self.config.settings.clone();
            self.ask(0, Purpose::FirstSettings, Request::Admin(AdminRequest::Set { changes }));
        } else {
            self.retry_first_settings();
        }
    }

    pub(crate) fn first_settings_ended(&mut self, done: bool) {
        self.first_settings = FirstSettings::Done;
        if !done {
            self.retry_first_settings();
        }
    }

    fn retry_first_settings(&mut self) {
        self.first_settings = FirstSettings::Asked;
        self.queue.enter(self.now + Self::RETRY, Scheduled::FirstSettings);
    }
}
