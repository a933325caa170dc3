//! The lowest layer of the simulator: machines, a network and an event loop. It knows no clients or checks.
//!
//! The loop takes the next event from a queue, passes it to a node as an input, and queues whatever the node asks for.
//! Every effect takes at least one microsecond, so each point in time has a finite number of events. Syncs, background
//! jobs and prefetches take simulated time. The reads that a node does itself take none. Nodes are named by their
//! indices, counted from 0. All their inputs and outputs go into the *hash of the run*, which a replay must reproduce.
//!
//! The `World` above drives the loop, and learns what happens through a [`Listener`]. To act at a later time, it puts a
//! *reminder* into the queue: an event for which the testbed does nothing but tell its caller.
//!
//! A *link* between two nodes is *dormant* if it has closed its unused connection. The next message must then wait
//! until the sender has *dialled*, which means opened a new connection. A link can also fall silent without closing.
//! A node notices that through regular *silence checks*, which stand for the pings of a real server.
//!
//! "Event" has two meanings here. The queue holds `Scheduled` events, which drive the run. A node also *reports* events
//! about itself, which go to the listener and into the *trace*.

pub(crate) mod action;
pub(crate) mod arrangement;
pub mod clock;
pub(crate) mod config;
mod control;
pub(crate) mod durable_disk;
mod inspect;
pub mod machine;
pub(crate) mod network;
mod operation;
pub(crate) mod queue;
pub(crate) mod recent_log;
mod scheduled;
pub(crate) mod steps;

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use kv_core::io::{Input, Output};
use kv_core::model::error::{RequestError, Unknown};
use kv_core::model::event::{Event, EventKind};
use kv_core::model::id::{NodeId, RequestId};
use kv_core::model::message::{Envelope, Lane};
use kv_core::model::request::Reply;
use kv_core::model::time::{Micros, Mono};
use kv_core::node::{Halt, Node};
use kv_core::peers::links::{Parcel, connect_wait};
use kv_core::primitives::hash::{self, Rolling};

use crate::testbed::action::{Action, TimedAction};
use crate::testbed::config::{ActionRefused, SimConfig};
use crate::testbed::machine::Machine;
use crate::testbed::network::{Arrived, Network, Notice, Sent};
use crate::testbed::queue::{Queue, Ticket};
use crate::testbed::recent_log::RecentLog;
use crate::testbed::scheduled::Scheduled;

/// In some runs, all messages that are due within a period of this length arrive as one *batch*. That imitates a busy
/// link, which packs many messages into one WebSocket frame.
const BATCH_PERIOD: Micros = Micros::from_millis(2);

/// In debug builds, the node that handles every 61st event checks its invariants. The number is prime, so that a run in
/// which the nodes take turns does not always check the same ones.
const EVENTS_PER_INVARIANT_CHECK: u64 = 61;

/// How many of the latest events that nodes have reported are always kept.
const TRACE_KEPT: u64 = 10_000;

/// The most events that may wait for paused nodes. Each node has an equal share of this limit. Once the share
/// is used up, further requests of clients are dropped.
const WAITING_MAX: usize = 100_000;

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

/// Learns what nodes do, at the moment at which they do it. The layers above the testbed implement this.
pub(crate) trait Listener {
    /// A node has started, possibly on another disk.
    fn started(&mut self, node: u16, id: NodeId);

    /// A node hands a message to the network, which may still refuse or lose it.
    fn sent(&mut self, testbed: &Testbed, from: u16, to: u16, envelope: &Envelope);

    /// A node has answered a request.
    fn replied(
        &mut self,
        testbed: &mut Testbed,
        node: u16,
        id: RequestId,
        outcome: Result<Reply, RequestError>,
    );

    /// A node has reported an event.
    fn reported(&mut self, testbed: &mut Testbed, node: u16, event: &EventKind);

    /// A node has crashed or halted, so it answers none of its open requests.
    fn stopped(&mut self, testbed: &mut Testbed, node: u16, cause: &Unknown);

    /// A disk is about to go back in time, or to have its files set aside.
    fn loses_data(&mut self, testbed: &Testbed, node: u16);
}

/// The machines and the network of a simulated cluster. Its public methods only read.
#[derive(Clone, Debug)]
pub struct Testbed {
    config: SimConfig,
    now: Mono,
    /// The number of events from the queue that have been run.
    steps: u64,
    /// The hash of the run so far ([`Self::hash`]).
    hash: Rolling,
    queue: Queue<Scheduled>,
    machines: Vec<Machine>,
    /// How many nodes create the cluster together. The others join it when they are started.
    founders: u16,
    /// The index of each node in `machines`.
    indices: BTreeMap<NodeId, u16>,
    network: Network,
    /// The latest events that nodes have reported.
    trace: RecentLog<TraceEntry>,
    /// All actions so far, such as faults, with their times. A replay repeats them.
    actions: Vec<TimedAction>,
    /// Whether [`Action::Vary`] has given the nodes random zones, weights and limits.
    is_varied: bool,
    /// Whether messages arrive in batches, every [`BATCH_PERIOD`].
    batches_messages: bool,
    /// Whether a crash loses all writes that were not synced, and not only a random part of them.
    has_worst_crashes: bool,
    /// Whether known bugs were ever switched on. Nodes then no longer check their invariants, because what a bug has
    /// broken may outlast it.
    had_bugs: bool,
    /// The budget that [`Action::Memory`] has given to each node.
    memory_mib: Option<u32>,
}

impl Testbed {
    /// Creates the machines, but starts none of them.
    pub(crate) fn new(config: SimConfig, founders: u16) -> Result<Self, ActionRefused> {
        config.check()?;

        let machines: Vec<Machine> =
            (0..config.nodes).map(|index| Machine::new(index, &config)).collect();
        let mut indices = BTreeMap::new();
        let mut network = Network::new(config.seed, config.network);
        for (index, machine) in (0..).zip(&machines) {
            indices.insert(machine.id, index);
            network.add(machine.id);
        }

        Ok(Self {
            now: Mono::default(),
            steps: 0,
            hash: Rolling::default(),
            queue: Queue::default(),
            indices,
            machines,
            founders,
            network,
            trace: RecentLog::keeping(TRACE_KEPT),
            actions: Vec::new(),
            is_varied: false,
            batches_messages: false,
            has_worst_crashes: false,
            had_bugs: false,
            memory_mib: None,
            config,
        })
    }

    // The event loop.

    /// Runs the next event. Returns whether it is a reminder, on which the caller must act.
    pub(crate) fn run_next(&mut self, listener: &mut dyn Listener) -> bool {
        let Some((at, event)) = self.queue.take_next() else { return false };
        self.now = at;
        self.steps += 1;
        let is_reminder = matches!(event, Scheduled::Reminder);
        self.handle_event(event, listener);
        is_reminder
    }

    /// Sets the time without running any event.
    pub(crate) fn skip_to(&mut self, now: Mono) {
        self.now = now;
    }

    /// Reserves a place in the order of events for something that a higher layer does.
    pub(crate) fn remind(&mut self, at: Mono) -> Ticket {
        self.queue.enter(at, Scheduled::Reminder)
    }

    /// Cancels a [reminder](Self::remind).
    pub(crate) fn withdraw(&mut self, reminder: Ticket) {
        self.queue.withdraw(reminder);
    }

    /// Records an action, so that a replay can repeat it. The caller carries it out.
    pub(crate) fn note_action(&mut self, action: Action) {
        self.had_bugs |= matches!(action, Action::Bugs(_));
        self.actions.push(TimedAction { at: self.now, action });
    }

    /// Carries out an event that is due, unless its node is paused.
    fn handle_event(&mut self, event: Scheduled, listener: &mut dyn Listener) {
        let Some(event) = self.hold_if_paused(event) else { return };
        match event {
            Scheduled::Arrival { to, number } if self.batches_messages => {
                self.receive_batch(to, number, listener);
            }
            Scheduled::Arrival { number, .. } => {
                if let Some(Arrived { to, envelope, hash }) = self.network.arrive(number) {
                    self.handle_input(to, Input::Message(envelope), hash, listener);
                }
            }
            Scheduled::Notice(notice) => self.receive_notice(notice, listener),
            Scheduled::DialTimeout { node, other } => {
                self.network.time_out_dial(node, other);
                self.deliver_link_changes(node, listener);
            }
            Scheduled::AddressCheck { node } => self.check_address(node),
            Scheduled::SilenceCheck { from, to } => self.check_silence(from, to, listener),
            Scheduled::Synced { node, upto } => {
                let result = self.machine_mut(node).disk.sync_log(upto);
                self.deliver(node, Input::Synced { upto, result }, listener);
            }
            Scheduled::Job { node, id, job } => {
                let result = job.run(&mut self.machine_mut(node).disk);
                self.deliver(node, Input::JobDone { id, result }, listener);
            }
            Scheduled::Prefetch { node, id, read } => {
                let bytes = read.run(&self.machine_mut(node).disk);
                self.deliver(node, Input::Prefetched { id, bytes }, listener);
            }
            Scheduled::Timer { node } => {
                self.machine_mut(node).timer = None;
                self.deliver(node, Input::Timer, listener);
            }
            Scheduled::Client { node, input } => self.deliver(node, *input, listener),
            Scheduled::Renew { node } => self.renew(node, listener),
            Scheduled::Reminder => {}
        }
    }

    /// Keeps an event back if its node is paused, and returns `None`. Otherwise, returns the event to be carried out.
    fn hold_if_paused(&mut self, event: Scheduled) -> Option<Scheduled> {
        let waiting_per_node = WAITING_MAX / self.machines.len().max(1);
        let machine = event.node().and_then(|node| self.machines.get_mut(usize::from(node)));
        let Some(machine) = machine.filter(|machine| machine.is_paused) else {
            // The node is not paused, or the event belongs to no node.
            return Some(event);
        };

        match event {
            // The timer is set again when the node resumes.
            Scheduled::Timer { .. } => machine.timer = None,
            // A paused node cannot check whether it still hears another one, so the check is put off.
            Scheduled::SilenceCheck { from, to } => self.schedule_silence_check(from, to),
            // The request is dropped. Its client gets no answer and gives up.
            Scheduled::Client { .. } if machine.waiting.len() >= waiting_per_node => {}
            event => machine.waiting.push(event),
        }
        None
    }

    // Passing inputs to nodes, from the outermost function to the innermost.

    /// Passes an input from a client to its node at once. If the node is paused, the input waits until it resumes.
    pub(crate) fn tell(&mut self, node: u16, input: Input, listener: &mut dyn Listener) {
        if self.is_paused(node) {
            self.handle_event(Scheduled::Client { node, input: Box::new(input) }, listener);
        } else {
            self.deliver(node, input, listener);
        }
    }

    /// Like [`Self::tell`], at a later time.
    pub(crate) fn tell_at(&mut self, at: Mono, node: u16, input: Input) {
        self.queue.enter(at, Scheduled::Client { node, input: Box::new(input) });
    }

    /// Tells a node that one of its links has come up or gone down.
    fn receive_notice(&mut self, notice: Notice, listener: &mut dyn Listener) {
        let node = notice.to;
        let other = notice.from;

        // The messages that have waited for a dormant link to wake can leave now.
        for held in self.network.apply_notice(self.now, notice) {
            if let Parcel::Message(lane, envelope) = held {
                let hash = hash::of_value(&envelope);
                self.transmit(node, other, lane, envelope, hash);
            }
        }

        // A machine whose process was killed still runs, and refuses the next dial at once.
        if self.machines[usize::from(other)].is_killed {
            let peer = self.network.id_of(other);
            self.network.links_of(node).on_dial_refused(peer);
        }
        self.deliver_link_changes(node, listener);
    }

    /// Passes several messages to a node at once: the one with the number `first`, and all others that are due there
    /// now. The network gives each message in flight a number, and keeps its content until it arrives.
    fn receive_batch(&mut self, node: u16, first: u64, listener: &mut dyn Listener) {
        let number_of = |event: &Scheduled| match *event {
            Scheduled::Arrival { to, number } if to == node => Some(number),
            _ => None,
        };
        let other_arrivals = self.queue.take_due(self.now, |event| number_of(event).is_some());
        let numbers = [first].into_iter().chain(other_arrivals.iter().filter_map(number_of));

        let envelopes: Vec<_> = numbers
            .filter_map(|number| self.network.arrive(number))
            .map(|arrived| arrived.envelope)
            .collect();
        for input in Input::of_messages(envelopes) {
            self.deliver(node, input, listener);
        }
    }

    /// Passes an input to a node, if it is running, and carries out the node's outputs.
    pub(crate) fn deliver(&mut self, index: u16, input: Input, listener: &mut dyn Listener) {
        let hash = hash::of_value(&input);
        self.handle_input(index, input, hash, listener);
    }

    /// Like [`Self::deliver`], for an input whose hash is already known. A message is hashed only once, when
    /// it is sent.
    fn handle_input(&mut self, index: u16, input: Input, hash: u64, listener: &mut dyn Listener) {
        self.deliver_link_changes(index, listener);
        self.step(index, input, hash, listener);
        // The messages that the node has just sent may have changed its links, for example by filling a queue.
        self.deliver_link_changes(index, listener);
    }

    /// Tells a node what has happened to its links.
    fn deliver_link_changes(&mut self, index: u16, listener: &mut dyn Listener) {
        while let Some(input) = self.network.next_link_input(self.now, index) {
            let hash = hash::of_value(&input);
            self.step(index, input, hash, listener);
        }
    }

    /// Passes one input to a node if it is running, adds that to the hash of the run, and carries out the outputs.
    fn step(&mut self, index: u16, input: Input, hash: u64, listener: &mut dyn Listener) {
        let Some(machine) = self.machines.get_mut(usize::from(index)) else { return };
        if machine.node().is_none() {
            return;
        }

        self.hash.add_value(&(self.now, index, hash));
        let own_time = machine.clocks.at(self.now);
        machine.handle(own_time, input);

        // Checking the invariants is slow, so only debug builds do it, and only now and then.
        if cfg!(debug_assertions)
            && self.steps.is_multiple_of(EVENTS_PER_INVARIANT_CHECK)
            && !self.had_bugs
            && let Some(node) = machine.node()
        {
            node.inspect().check_invariants();
        }
        self.process_outputs(index, listener);
    }

    // Carrying out the outputs of nodes.

    /// Carries out all outputs of a node. Then notices if the node has halted, and sets its timer.
    fn process_outputs(&mut self, index: u16, listener: &mut dyn Listener) {
        while let Some(output) = self.machines.get_mut(usize::from(index)).and_then(Machine::poll) {
            let hash = hash::of_value(&output);
            self.hash.add_value(&hash);
            self.carry_out(index, output, hash, listener);
        }

        if let Some(machine) = self.machines.get(usize::from(index)) {
            // What the node has written to its disk is part of the run, too.
            self.hash.add_value(&machine.disk.written());
        }

        self.stop_if_halted(index, listener);
        self.set_timer(index);
    }

    /// Imitates a server, whose process ends when its node halts.
    fn stop_if_halted(&mut self, index: u16, listener: &mut dyn Listener) {
        let Some(cause) = self.node(index).and_then(Node::halt_cause) else { return };

        // The node's folder lacks something that it has acknowledged. `Renew` starts it again with a new identity.
        if matches!(cause, Halt::Outdated { .. }) {
            self.queue.enter(self.now + Micros(1), Scheduled::Renew { node: index });
        }
        // The node's clients see their connections close.
        listener.stopped(self, index, &Unknown::Halted);
    }

    /// Turns an output of a node into a later event, or passes it to the listener.
    fn carry_out(&mut self, index: u16, output: Output, hash: u64, listener: &mut dyn Listener) {
        match output {
            Output::Send { lane, envelope } => self.send(index, lane, envelope, hash, listener),
            Output::Reply { id, result, .. } => listener.replied(self, index, id, result),
            Output::Sync { upto } => {
                self.queue.enter(self.disk_done_at(index), Scheduled::Synced { node: index, upto });
            }
            Output::Job { id, job } => {
                self.queue.enter(self.disk_done_at(index), Scheduled::Job { node: index, id, job });
            }
            Output::Prefetch { id, read } => {
                let done = Scheduled::Prefetch { node: index, id, read };
                self.queue.enter(self.disk_done_at(index), done);
            }
            Output::Event(event) => self.record_event(index, event, listener),
        }
    }

    /// Sends a message. On a dormant link, the message waits until a dial has woken the link.
    fn send(
        &mut self,
        from: u16,
        lane: Lane,
        envelope: Box<Envelope>,
        hash: u64,
        listener: &mut dyn Listener,
    ) {
        // A message for a node that this run does not have is dropped.
        let Some(&to) = self.indices.get(&envelope.to) else { return };
        listener.sent(self, from, to, &envelope);

        let peer = self.network.id_of(to);
        let links = self.network.links_of(from);
        if !links.is_dormant(peer) {
            self.transmit(from, to, lane, envelope, hash);
            return;
        }

        // Only the first message that waits causes a dial. A link is "unneeded" until something waits for it.
        let is_first_to_wait = links.is_unneeded(peer);
        links.hold(self.now, peer, Parcel::Message(lane, envelope));
        if is_first_to_wait {
            self.wake_link(from, to);
        }
    }

    /// Dials the other end of a dormant link, and schedules the time at which that dial is given up.
    fn wake_link(&mut self, from: u16, to: u16) {
        self.update_links(from);
        // While it waits for an answer, the dialling node checks whether it hears the other one.
        self.begin_silence_checks(to, from);

        let timeout = self.node(from).map(|node| connect_wait(node.settings())).unwrap_or_default();
        self.queue.enter(self.now + timeout, Scheduled::DialTimeout { node: from, other: to });
    }

    /// Puts a message on its link, and schedules its arrival.
    fn transmit(&mut self, from: u16, to: u16, lane: Lane, envelope: Box<Envelope>, hash: u64) {
        // A connection whose queue has overflowed is closed, and the sender opens a new one.
        let has_overflowed = self.network.close_if_full(self.now, from, to, lane);
        if has_overflowed {
            self.update_links(from);
        }

        // The network may duplicate the message, or drop it for lack of room.
        let copies = self.network.send(self.now, from, to, lane, envelope, hash);
        for Sent { number, arrives } in copies {
            let at = if self.batches_messages {
                Mono(arrives.0.next_multiple_of(BATCH_PERIOD.0))
            } else {
                arrives
            };
            self.queue.enter(at, Scheduled::Arrival { to, number });
        }
    }

    /// Passes an event of a node to the listener, and adds it to the trace.
    fn record_event(&mut self, node: u16, event: Event, listener: &mut dyn Listener) {
        listener.reported(self, node, &event.kind);
        let at = self.now;
        self.trace.push(TraceEntry { index: self.trace.end(), node, at, event });
    }

    /// Sets the timer of a node to its next deadline.
    fn set_timer(&mut self, index: u16) {
        let soonest = self.now + Micros(1);
        let Some(machine) = self.machines.get_mut(usize::from(index)) else { return };
        let by_own_clock = machine.node().and_then(Node::next_deadline);
        // The node's clock may differ from the simulated time, by which the queue is ordered.
        let deadline = by_own_clock.map(|at| machine.clocks.simulated_time_of(at).max(soonest));
        let is_already_set = machine.timer.map(Ticket::at) == deadline;
        if is_already_set {
            return;
        }

        if let Some(ticket) = machine.timer.take() {
            self.queue.withdraw(ticket);
        }
        machine.timer = deadline.map(|at| self.queue.enter(at, Scheduled::Timer { node: index }));
    }

    /// The time at which a sync, job or prefetch of a node ends if it begins now.
    fn disk_done_at(&self, node: u16) -> Mono {
        let machine = self.machines.get(usize::from(node));
        let delay = machine.map_or(self.config.sync, |machine| machine.disk_delay);
        self.now + delay.max(Micros(1))
    }
}

#[cfg(test)]
mod tests {
    use kv_core::model::settings::Setting;

    use super::*;
    use crate::Outcome;
    use crate::{Workload, World};

    /// Notes which nodes have become members.
    struct Members(Vec<u16>);

    impl Listener for Members {
        fn reported(&mut self, _: &mut Testbed, node: u16, event: &EventKind) {
            if matches!(event, EventKind::Founded(_) | EventKind::Joined(_)) {
                self.0.push(node);
            }
        }

        fn started(&mut self, _: u16, _: NodeId) {}
        fn sent(&mut self, _: &Testbed, _: u16, _: u16, _: &Envelope) {}
        fn replied(&mut self, _: &mut Testbed, _: u16, _: RequestId, _: Outcome) {}
        fn stopped(&mut self, _: &mut Testbed, _: u16, _: &Unknown) {}
        fn loses_data(&mut self, _: &Testbed, _: u16) {}
    }

    #[test]
    fn nodes_form_a_cluster_without_any_client() {
        let config = SimConfig { nodes: 3, ..SimConfig::default() };
        let mut testbed = Testbed::new(config, 3).unwrap();
        let mut members = Members(Vec::new());
        (0..3).for_each(|node| testbed.start(node, &mut members));
        testbed.remind(Mono(5_000_000));
        while !testbed.run_next(&mut members) {}
        assert_eq!(testbed.now(), Mono(5_000_000));
        assert!((0..3).all(|node| members.0.contains(&node)));
    }

    #[test]
    #[ignore = "slow"]
    fn only_a_limited_number_of_clients_wait_for_a_paused_node() {
        let workload = Workload { clients: 1_000, per_second: 10_000, ..Workload::default() };
        // The clients soon give up and send new requests.
        let settings = [(Setting::RequestTimeoutMs, 100)].into();
        let config = SimConfig { nodes: 5, workload, settings, ..SimConfig::default() };
        let mut world = World::new(config).unwrap();
        world.run_until(Mono(2_000_000), u64::MAX);
        for node in 0..5 {
            world.act(Action::Pause { node }).unwrap();
        }
        world.run_until(Mono(20_000_000), u64::MAX);
        let waiting = world.machines.iter().map(|machine| machine.waiting.len());
        assert_eq!(waiting.collect::<Vec<_>>(), [WAITING_MAX / 5; 5]);
        for node in 0..5 {
            world.act(Action::Resume { node }).unwrap();
        }
        world.run_until(Mono(23_000_000), u64::MAX);
        let mut last = world.operations().filter(|record| record.called > Mono(22_500_000));
        assert!(
            last.any(|record| matches!(record.outcome, Some((_, Ok(_))))),
            "no request succeeds after the nodes have resumed"
        );
    }
}
