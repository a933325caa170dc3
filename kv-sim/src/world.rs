//! A whole simulation: a [`Testbed`], the [`Clients`] that use it, and a [`Monitor`] that watches it.
//!
//! The testbed has the nodes, their disks, the network and the queue of future events. It tells its *listeners*, the
//! clients and the monitor, what the nodes do. Whoever drives a [`World`] can do two things: let time pass, and carry
//! out an action, such as a request or a crash. The world records its actions, so the run can be replayed.
//!
//! # Example
//!
//! Messages take 5 ms, and syncs 2 ms. A client writes a key of `eventual` at n1, with a context and W = 2. An action
//! crashes n2 while its copy is not yet durable. Timers and gossip are left out.
//!
//! ```text
//! time    what happens                change to the queue of events
//! 0 ms    the request reaches n1      + 2 ms: n1's sync ends
//! 2 ms    n1's sync ends              + 7 ms: a copy reaches n2, and one reaches n3
//! 7 ms    a copy reaches n2           + 9 ms: n2's sync ends
//! 7 ms    a copy reaches n3           + 9 ms: n3's sync ends
//! 8 ms    action: n2 crashes          - n2's sync is withdrawn
//! 9 ms    n3's sync ends              + 14 ms: a confirmation reaches n1
//! 14 ms   n1 answers the client
//! ```
//!
//! The seed decides what is left of the record on n2's disk. Had n2 confirmed its copy at 7 ms, the monitor's check of
//! durability would have reported that, even in a run without the crash.
//!
//! # Invariants
//!
//! - **The configuration, with its seed, and the actions determine a run.** Events of the same time keep the order in
//!   which they were queued. `tests/parity.txt` pins the hashes of runs, both natively and in a browser.
//! - **A run is the same whether it is played event by event, in slices or at once.** An action takes effect after all
//!   events of its time. `kv-sim/tests/world.rs` checks that.
//! - **A random choice in one place uses up no numbers of another.** `RandomSource` gives separate generators to nodes,
//!   links and the *nemesis*, which chooses the faults.
//! - **Time always advances.** The testbed lets every effect take at least one microsecond.
//! - **Checking never changes a run.** The monitor gets only a shared reference to the testbed.

mod inspect;
mod perform;
mod refusals;

use core::ops::Deref;

use kv_core::io::Input;
use kv_core::model::error::Unknown;
use kv_core::model::event::EventKind;
use kv_core::model::id::{NodeId, RequestId};
use kv_core::model::message::Envelope;
use kv_core::model::time::{Mono, Wall};
use kv_core::primitives::injected_bugs::Bugs;
use kv_core::shell::admission::Client;

use crate::check::consistency::Violation;
use crate::check::monitor::Monitor;
use crate::clients::Clients;
use crate::clients::client::{ChosenRequest, ClientId};
use crate::clients::history::Exchange;
use crate::clients::operations::NewOperation;
use crate::clients::requests::{Outcome, Submission};
use crate::clients::timers::Due;
use crate::testbed::action::{Action, Choices, ClientOperation, Run, TimedAction};
use crate::testbed::config::{ActionRefused, SimConfig, refuse};
use crate::testbed::{Listener, Testbed, clock};

/// A simulated cluster at one point in time. Clone it to be able to return to that point.
///
/// Everything that can be read from its [`Testbed`] can be read from the world.
#[derive(Clone, Debug)]
pub struct World {
    testbed: Testbed,
    listeners: Listeners,
    /// The injected bugs. Their switches belong to the thread, so `Bugs::during` sets them whenever this world runs.
    bugs: Bugs,
}

/// The layers above the testbed. They are a struct of their own, so that they can be lent to it together.
#[derive(Clone, Debug)]
struct Listeners {
    clients: Clients,
    monitor: Monitor,
}

impl Deref for World {
    type Target = Testbed;

    fn deref(&self) -> &Testbed {
        &self.testbed
    }
}

impl World {
    /// Wall-clock time at the beginning of every run.
    pub const EPOCH: Wall = clock::EPOCH;

    // Creating a world.

    /// Creates a cluster whose nodes all start with empty disks and do not know each other yet.
    ///
    /// # Errors
    ///
    /// If [`SimConfig::check`] refuses the configuration.
    pub fn new(config: SimConfig) -> Result<Self, ActionRefused> {
        let founders = config.nodes;
        let mut world = Self::switched_off(config, founders)?;
        for node in 0..founders {
            world.start(node);
        }

        let workload = world.config().workload;
        world.listeners.clients.set_workload(&mut world.testbed, workload);
        Ok(world)
    }

    /// Creates the machines, but starts none of them. The first `founders` of them are to found the cluster.
    ///
    /// # Errors
    ///
    /// If the configuration is not valid.
    pub fn switched_off(config: SimConfig, founders: u16) -> Result<Self, ActionRefused> {
        let testbed = Testbed::new(config, founders)?;
        let clients = Clients::new(testbed.config());
        Ok(Self {
            testbed,
            bugs: Bugs::default(),
            listeners: Listeners { clients, monitor: Monitor::default() },
        })
    }

    // Letting time pass, and acting.

    /// Runs the next simulator event and returns its time. If no event is due, time does not advance.
    pub fn step(&mut self) -> Mono {
        self.bugs.during(|| {
            // The testbed carries out all events but one kind: a *reminder* tells the world that a client wants to act.
            let is_reminder = self.testbed.run_next(&mut self.listeners);
            if is_reminder && let Some(submission) = self.wake_client() {
                self.ask(submission);
            }
        });
        self.now()
    }

    /// Runs all events up to a time, but at most `steps_max`. Returns whether it reached that time.
    pub fn run_until(&mut self, until: Mono, steps_max: u64) -> bool {
        let last_step = self.steps().saturating_add(steps_max);
        while self.next_due().is_some_and(|at| at <= until) {
            if self.steps() >= last_step {
                return false;
            }
            self.step();
        }
        self.testbed.skip_to(self.now().max(until));
        true
    }

    /// Runs all events up to a time, however many there are.
    pub fn advance_to(&mut self, until: Mono) {
        self.run_until(until, u64::MAX);
    }

    /// Carries out an action, after all events that are due at the current time. The action becomes part of
    /// the run.
    ///
    /// # Errors
    ///
    /// If [`Self::check_action`] refuses the action. The events that were due have still run.
    pub fn act(&mut self, action: Action) -> Result<(), ActionRefused> {
        self.advance_to(self.now());
        self.check_action(&action)?;
        self.testbed.note_action(action.clone());
        self.bugs.during(|| self.perform(action));
        Ok(())
    }

    // Replaying a recorded run.

    /// Replays a run. Compare the hash of the world with that of the run to see whether it took the same course; with
    /// another build of the core, it may take a different one.
    ///
    /// # Errors
    ///
    /// As for [`Self::new`] and [`Self::go_on_replaying`].
    pub fn replay(run: &Run) -> Result<Self, ActionRefused> {
        let mut world = Self::new(run.config.clone())?;
        world.go_on_replaying(run, u64::MAX)?;
        Ok(world)
    }

    /// Replays at most `steps_max` more events of the run with which this world began. Returns whether the run has
    /// ended.
    ///
    /// # Errors
    ///
    /// If an action is out of order or not possible at its time, or the run declares too few events.
    pub fn go_on_replaying(&mut self, run: &Run, steps_max: u64) -> Result<bool, ActionRefused> {
        // `run.steps` is the number of events that the recorded run had. The replay never runs more.
        let last_step = self.steps().saturating_add(steps_max).min(run.steps);
        // Returns whether the world has reached the time without going beyond `last_step`.
        let play_until = |world: &mut Self, time: Mono| {
            world.run_until(time, last_step.saturating_sub(world.steps()))
        };

        // The actions that this world has carried out so far tell where the replay continues.
        while let Some(TimedAction { at, action }) = run.actions.get(self.actions().len()) {
            if *at < self.now() || *at > run.until {
                return refuse("the actions of the run are not sorted by time");
            }

            let is_action_due = play_until(self, *at);
            if is_action_due {
                self.act(action.clone())?;
            } else if last_step < run.steps {
                // The `steps_max` events of this call are used up.
                return Ok(false);
            } else {
                return refuse("the run has more events before its actions than it declares");
            }
        }

        // A run can stop between two events of the same time. So it has also ended once all its events have run.
        let has_reached_end = play_until(self, run.until);
        let has_ended = has_reached_end || last_step == run.steps;
        if has_ended {
            self.testbed.skip_to(run.until);
        }
        Ok(has_ended)
    }

    // Options, and access to the parts.

    /// Forgets all but about the latest `keep` events of the trace, the record of past events. That makes a clone
    /// smaller, and does not change the run.
    pub fn shorten_trace(&mut self, keep: u64) {
        self.testbed.shorten_trace(keep);
    }

    /// The bugs that all nodes have.
    #[must_use]
    pub fn bugs(&self) -> Bugs {
        self.bugs
    }

    /// From now on, checks that nodes claim only what is durable on their disks. The check does not change
    /// the run, but slows it down.
    pub fn check_durability(&mut self) {
        self.listeners.monitor.check_durability(self.testbed.config().partitions);
    }

    /// The first violation that was found since [`Self::check_durability`] was called.
    #[must_use]
    pub fn durability_violation(&self) -> Option<&Violation> {
        self.monitor().durability_violation()
    }

    /// The machines and the network. No recording repeats what is changed through this.
    pub fn testbed_mut(&mut self) -> &mut Testbed {
        &mut self.testbed
    }

    /// The clients, with all that they have sent.
    pub fn clients(&self) -> &Clients {
        &self.listeners.clients
    }

    /// The clients. No recording repeats what is changed through this.
    pub fn clients_mut(&mut self) -> &mut Clients {
        &mut self.listeners.clients
    }

    /// What has watched the nodes during the run.
    pub fn monitor(&self) -> &Monitor {
        &self.listeners.monitor
    }

    /// The monitor, to tell it what to expect.
    pub fn monitor_mut(&mut self) -> &mut Monitor {
        &mut self.listeners.monitor
    }

    // Inputs for nodes. A `Submission` is a client's request, together with its node and its purpose.

    /// Starts a node, without an action in the recording.
    pub fn start(&mut self, node: u16) {
        self.testbed.start(node, &mut self.listeners);
    }

    /// Passes an input to a running node at once. Unlike a client's request, it does not wait while the node is paused.
    pub fn deliver(&mut self, node: u16, input: Input) {
        self.testbed.deliver(node, input, &mut self.listeners);
    }

    /// Sends a request to a running node.
    pub fn ask(&mut self, submission: Submission) {
        self.ask_as(None, submission);
    }

    /// Like [`Self::ask`], for a client that the node can tell from others.
    pub fn ask_as(&mut self, client: Option<Client>, submission: Submission) {
        let node = submission.node;
        // The clients note the request as open, so that they can match its answer, and turn it into an input.
        if let Some(input) = self.listeners.clients.open(&mut self.testbed, submission, client) {
            self.testbed.tell(node, input, &mut self.listeners);
        }
    }

    /// Lets the client act whose reminder is due. Returns what it wants to send.
    fn wake_client(&mut self) -> Option<Submission> {
        let testbed = &mut self.testbed;
        let clients = &mut self.listeners.clients;
        match clients.take_due()? {
            // A client's pause is over. It chooses its next request, and the node to send it to.
            Due::Next(id) => match clients.choose_request(testbed, id)? {
                // A read or write of one key.
                (node, ChosenRequest::Operation(operation)) => {
                    // Only generated clients have a number, under which their sessions and contexts are kept.
                    let client =
                        if let ClientId::Generated(index) = id { Some(index) } else { None };
                    self.prepare_operation(client, Some(id), node, operation, &Choices::default())
                }
                // A request that tests the rights of a user.
                (node, ChosenRequest::OfUser(attempt, request)) => {
                    Some(Submission::of_user(testbed, node, Some(id), attempt, request))
                }
                // Any other request, such as a scan. The history keeps it with its answer, as an *exchange*.
                (node, ChosenRequest::Other(kind, request)) => {
                    let exchange = Exchange::new(kind, node, request, testbed.now());
                    Some(clients.exchange(Some(id), exchange))
                }
            },
            // A request has waited, for example before a retry, and may now go to its node.
            Due::StageEnds(id) => {
                let (node, input) = clients.end_stage(testbed, id)?;
                testbed.tell(node, input, &mut self.listeners);
                None
            }
            // The settings of the run's configuration are applied through a request to the first node.
            Due::FirstSettings => clients.first_settings(testbed),
            // The client stops waiting, although the request may still be carried out.
            Due::GiveUp(id) => {
                let node = clients.close(testbed, id, Err(Unknown::NoAnswer.into()))?;
                testbed.tell(node, Input::Cancel { id }, &mut self.listeners);
                None
            }
        }
    }

    /// Records an operation, and returns the request that the caller must send. Returns `None` if the node is down, so
    /// that the operation has already failed.
    ///
    /// `client` is the number under which sessions and contexts are kept, and `waiter` is the simulated client that
    /// gets the answer. If a client of `strong` still lacks a session, this also sends the request that opens one.
    fn prepare_operation(
        &mut self,
        client: Option<u16>,
        waiter: Option<ClientId>,
        node: u16,
        operation: ClientOperation,
        choices: &Choices,
    ) -> Option<Submission> {
        let mut session = None;
        if let Some(client) = client
            && operation.is_strong()
        {
            let clients = &mut self.listeners.clients;
            // Until its sessions are open, the client's writes go without one. So this operation does not wait.
            session = clients.next_in_session(&self.testbed, client);
            if let Some(opening) = clients.open_session(&self.testbed, client, node) {
                self.ask(opening);
            }
        }

        let new = NewOperation { client, node, operation, choices, session };
        self.listeners.clients.operate(&mut self.testbed, waiter, new)
    }
}

impl Listener for Listeners {
    fn started(&mut self, node: u16, id: NodeId) {
        self.monitor.started(node, id);
    }

    fn sent(&mut self, testbed: &Testbed, from: u16, to: u16, envelope: &Envelope) {
        self.monitor.sent(testbed, from, to, envelope);
    }

    fn replied(&mut self, testbed: &mut Testbed, node: u16, id: RequestId, outcome: Outcome) {
        self.monitor.replied(testbed, node, &outcome, || self.clients.key_of(id));
        if let Some(purpose) = self.clients.purpose(id) {
            self.monitor.check_access(testbed, node, purpose, &outcome);
        }
        self.clients.answered(testbed, id, outcome);
    }

    fn reported(&mut self, testbed: &mut Testbed, node: u16, event: &EventKind) {
        self.monitor.note_layout(testbed, node, event);
        self.monitor.note_alarm(node, event);
        self.clients.note_event(testbed, node, event);
    }

    fn stopped(&mut self, testbed: &mut Testbed, node: u16, cause: &Unknown) {
        self.clients.lose_requests(testbed, node, cause);
    }

    fn loses_data(&mut self, testbed: &Testbed, node: u16) {
        self.clients.note_disk_loss(testbed, node);
    }
}
