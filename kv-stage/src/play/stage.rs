//! The [`Stage`] is a simulated cluster as a figure shows it: a few keys, a few named clients, and a pace that eyes can
//! follow. The script's player gives it commands, and calls [`Stage::advance`] for each frame of the animation.
//!
//! Simulated time slows down while a message about a shown key is under way. It stops while a request or an answer
//! travels between a client and its node, because that takes no time in the simulator.
//!
//! Most fields are observers from [`crate::run`], each of which follows one aspect of the cluster. This file plays
//! frames, [`act`] carries out commands, and [`observe`] updates the observers. All other code reads a [`RunState`].
//!
//! A stage may own a *twin*: a second stage that gets the same commands under other settings, for comparison.
//!
//! The *reader* is the person at the web page. A *challenge* is a puzzle, in which the reader makes *moves*, such as
//! crashing a node, until a goal is reached.

mod act;
mod observe;
mod store_upkeep;
mod temporary;
mod typed_commands;

use kv_core::model::time::{Micros, Mono};
use kv_sim::{ActionRefused, World};

use self::temporary::TemporaryChanges;
use crate::notice::Notice;
use crate::run::automatic_reads::Reason;
use crate::run::clients::Activity;
use crate::run::{
    AttackProgress, AutomaticReads, Calls, Checkers, Client, Clients, Cluster, Commits, Disks,
    Extra, Faults, Handling, Inventory, Loader, Members, Messages, Meter, News, Pace, Pins,
    Promises, Purposes, RunState, SliderDefinition, Story, Terminal,
};
use crate::script::condition::Conditions;
use crate::view::diagram::leases::Leases;
use crate::view::diagram::raft_log::Logs;
use crate::view::diagram::{self, Diagram, Focus};
use crate::view::twin::Twins;

/// Lets the simulator run as many events as are due.
const NO_EVENT_LIMIT: u64 = u64::MAX;

#[derive(Clone)]
pub(crate) struct Stage {
    cluster: Cluster,
    clients: Clients,
    /// Decides when a client reads by itself, to show the effect of what the reader has done.
    automatic_reads: AutomaticReads,
    /// The small applications that clients run by themselves, such as counting or holding a lock.
    purposes: Purposes,
    messages: Messages,
    /// The events of the script's current step, for the timeline and the sentence below the figure.
    story: Story,
    /// The measurements for the charts.
    meter: Meter,
    /// Which node has which key.
    inventory: Inventory,
    /// The command line of the playground.
    terminal: Terminal,
    /// The requests of an outside application. Their answers are called *notices*.
    calls: Calls,
    /// What the diagram of the Raft logs remembers.
    logs: Logs,
    /// What the diagram of a lock remembers.
    leases: Leases,
    /// Notices when Raft commits a value of a shown key.
    commits: Commits,
    /// What the crashed nodes have on their disks.
    disks: Disks,
    /// Notices when a write that a client saw confirmed is lost.
    promises: Promises,
    /// Follows the changes of members, such as a node that joins or leaves.
    members: Members,
    /// One heartbeat that is followed through the gossip.
    news: Option<News>,
    /// The checkers of consistency. They run only in challenges, or after a safeguard of the core was switched on or
    /// off.
    checkers: Option<Checkers>,
    /// Injects and ends the faults of clocks and disks.
    faults: Faults,
    /// Generates the keys with which the command `load` fills nodes.
    loader: Loader,
    /// How far the command `attack` has come in its search for a stale read.
    attacks: Option<AttackProgress>,
    /// The sliders that the reader has pinned to a value.
    pins: Pins,
    /// The changes that an experiment has made, and has yet to undo.
    temporary: TemporaryChanges,
    /// The number of the frame, and how much simulated time passes in it.
    pace: Pace,
    role: Role,
}

/// Whether a stage has a twin, or is one. A twin gets the same commands under other settings or rules.
#[derive(Clone)]
enum Role {
    Alone,
    Original(Box<Twin>),
    /// The clients of a twin only imitate those of the original.
    Twin,
}

#[derive(Clone)]
struct Twin {
    stage: Stage,
    /// The slider in which the twin differs; `None` if it differs in its rules.
    slider: Option<&'static SliderDefinition>,
}

impl Role {
    fn is_twin(&self) -> bool {
        matches!(self, Self::Twin)
    }
}

impl Stage {
    // Setting the stage up.

    /// Starts a cluster from pairs such as `nodes=3`.
    pub(crate) fn new(pairs: &str) -> Result<Self, ActionRefused> {
        Ok(Self {
            cluster: Cluster::new(pairs)?,
            clients: Clients::default(),
            automatic_reads: AutomaticReads::default(),
            attacks: None,
            purposes: Purposes::default(),
            messages: Messages::default(),
            story: Story::default(),
            meter: Meter::default(),
            inventory: Inventory::default(),
            terminal: Terminal::default(),
            calls: Calls::default(),
            logs: Logs::default(),
            leases: Leases::default(),
            commits: Commits::default(),
            disks: Disks::default(),
            promises: Promises::default(),
            members: Members::default(),
            news: None,
            checkers: None,
            faults: Faults::default(),
            loader: Loader::default(),
            pins: Pins::default(),
            temporary: TemporaryChanges::default(),
            pace: Pace::REAL_TIME,
            role: Role::Alone,
        })
    }

    /// Replaces the cluster with a new one from `pairs`. Only the number of the frame and the pinned sliders stay.
    pub(crate) fn replace(&mut self, pairs: &str) -> Result<(), ActionRefused> {
        let frame = self.frame();
        let next = Self::new(pairs)?;
        *self = Self { pins: std::mem::take(&mut self.pins), ..next };
        self.pace.set_frame(frame);
        Ok(())
    }

    /// Starts a step of the script: the frames, the story and the measurements begin anew, while the cluster goes on.
    pub(crate) fn begin_step(&mut self) {
        self.pace.set_frame(0);
        self.messages.begin_step();
        self.story = Story::beginning(&self.cluster.world);
        self.attacks = None;
        self.meter.begin_step(&self.cluster);
        if let Role::Original(twin) = &mut self.role {
            twin.stage.begin_step();
        }
    }

    // What the player and the views read.

    /// Calls `read` with the state of the run. If an outside application uses the cluster, the measurements in that
    /// state include this very moment.
    ///
    /// The meter takes a sample only once a second, so it may lack the last writes of a short application. The extra
    /// sample is taken on copies, so that looking changes nothing.
    pub(crate) fn with_current_numbers<T>(&self, read: impl FnOnce(RunState<'_>) -> T) -> T {
        if !self.calls.has_begun() {
            return read(self.run_state());
        }

        let mut meter = self.meter.clone();
        let mut inventory = self.inventory.clone();
        let mut flow = self.messages.flow.clone();
        let sent = self.messages.counts().sent;
        meter.take_sample(&self.cluster, &mut inventory, &mut flow, self.frame(), sent);

        read(RunState { meter: &meter, inventory: &inventory, ..self.run_state() })
    }

    pub(crate) fn run_state(&self) -> RunState<'_> {
        RunState {
            cluster: &self.cluster,
            world: &self.cluster.world,
            clients: &self.clients,
            purposes: &self.purposes,
            messages: &self.messages,
            story: &self.story,
            commits: &self.commits,
            disks: &self.disks,
            promises: &self.promises,
            meter: &self.meter,
            inventory: &self.inventory,
            terminal: &self.terminal,
            members: &self.members,
            news: self.news.as_ref(),
            pace: &self.pace,
            pins: &self.pins,
            faults: &self.faults,
            loader: &self.loader,
            attacks: self.attacks,
            checkers: self.checkers.as_ref(),
        }
    }

    pub(crate) fn twins(&self) -> Option<Twins<'_>> {
        let Role::Original(twin) = &self.role else { return None };

        Some(Twins {
            original: self.run_state(),
            twin: twin.stage.run_state(),
            slider: twin.slider,
        })
    }

    pub(crate) fn conditions(&self) -> Conditions<'_> {
        Conditions::new(self.run_state(), self.twins())
    }

    pub(crate) fn world(&self) -> &World {
        &self.cluster.world
    }

    pub(crate) fn take_notices(&mut self) -> Vec<Notice> {
        self.calls.take_notices()
    }

    /// Whether simulated time stands still, because a message travels between a client and its node.
    pub(crate) fn is_time_stopped(&self) -> bool {
        self.clients.have_travelling_message()
    }

    pub(crate) fn diagram(&self, focus: &Focus) -> Diagram {
        diagram::draw(&self.run_state(), &self.logs, &self.leases, focus)
    }

    pub(crate) fn twin_diagram(&self, focus: &Focus) -> Option<Diagram> {
        let Role::Original(twin) = &self.role else { return None };
        Some(twin.stage.diagram(focus))
    }

    pub(crate) fn frame(&self) -> u32 {
        self.pace.frame()
    }

    // Adjustments that the player makes.

    /// Saves memory by dropping most of the simulator's events, also in the twin. The story has read them already.
    pub(crate) fn shorten_trace(&mut self) {
        /// How many of the latest events stay.
        const EVENTS_KEPT: u64 = 500;

        self.cluster.world.shorten_trace(EVENTS_KEPT);
        if let Role::Original(twin) = &mut self.role {
            twin.stage.shorten_trace();
        }
    }

    pub(crate) fn set_attack_progress(&mut self, attacks: Option<AttackProgress>) {
        self.attacks = attacks;
    }

    /// Lets the generated clients use the keyspace that is shown, also in the twin.
    pub(crate) fn steer_traffic(&mut self) -> Result<(), ActionRefused> {
        self.cluster.steer_traffic()?;
        match &mut self.role {
            Role::Original(twin) => twin.stage.steer_traffic(),
            Role::Alone | Role::Twin => Ok(()),
        }
    }

    /// Prepares the stage for a challenge, which has checkers and no twin. Its clients keep asking their node even
    /// while that is down.
    pub(crate) fn begin_challenge(&mut self) {
        self.checkers = Some(Checkers::for_challenge());
        self.role = Role::Alone;
        self.cluster.setup.clients_never_fail_over = true;
    }

    /// Prepares a copy of the stage on which `attack` tries faults unseen. A twin would slow the trial down, and
    /// automatic reads would disturb it.
    pub(crate) fn begin_trial(&mut self) {
        self.role = Role::Alone;
        self.stop_automatic_reads();
    }

    // Playing frames.

    /// Counts one more frame, without letting simulated time pass.
    pub(crate) fn count_frame(&mut self) {
        self.pace.set_frame(self.frame() + 1);
    }

    /// Plays one frame.
    pub(crate) fn advance(&mut self) {
        let no_limit = None;
        self.advance_up_to(no_limit);
    }

    /// Plays one frame. Simulated time does not pass beyond `limit`.
    pub(crate) fn advance_up_to(&mut self, limit: Option<Mono>) {
        // The answers to an outside application last for one frame, so the old ones are dropped. Otherwise they would
        // pile up in a replay, where no application takes them.
        self.calls.take_notices();

        self.count_frame();
        if self.is_time_stopped() {
            self.move_client_messages();
            self.observe();
        } else {
            // The pace is the simulated time per frame. It moves towards what the messages on screen need, or towards
            // `quiet_pace` if there are none.
            self.pace.adapt(self.messages.pace(&self.cluster), self.cluster.setup.quiet_pace);
            let end = self.world().now() + self.pace.current();
            self.run_frame_until(limit.map_or(end, |limit| limit.min(end)));
        }
        self.end_frame();
    }

    /// How far simulated time can get in the next frame. This repeats the sum of `advance_up_to` on a copy of the pace.
    pub(crate) fn end_of_next_frame(&self) -> Mono {
        if self.is_time_stopped() {
            return self.world().now();
        }

        let mut pace = self.pace.clone();
        pace.adapt(self.messages.pace(&self.cluster), self.cluster.setup.quiet_pace);
        self.world().now() + pace.current()
    }

    /// Lets time pass at once, however much happens.
    pub(crate) fn skip(&mut self, span: Micros) {
        self.run_until(self.world().now() + span);
        self.end_frame();
    }

    /// Lets time pass until `end`, and observes each event on the way.
    fn run_until(&mut self, end: Mono) {
        while let Some(due) = self.next_due()
            && due <= end
        {
            self.cluster.world.run_until(due, NO_EVENT_LIMIT);
            self.observe();
        }
        self.cluster.world.run_until(end, NO_EVENT_LIMIT);
    }

    /// Like [`Self::run_until`], but stops at an event that the reader must see, such as a new message. That message
    /// could otherwise be sent and delivered within one frame.
    fn run_frame_until(&mut self, end: Mono) {
        while let Some(due) = self.next_due()
            && due <= end
        {
            self.cluster.world.run_until(due, NO_EVENT_LIMIT);
            let has_something_to_show = self.observe();
            if has_something_to_show {
                return;
            }
        }
        self.cluster.world.run_until(end, NO_EVENT_LIMIT);
    }

    /// When the simulator, or an application that a client runs, acts next.
    fn next_due(&self) -> Option<Mono> {
        self.world().next_due().into_iter().chain(self.purposes.next_due()).min()
    }

    // Automatic reads: one client, the *asker*, reads the shown key by itself, to show what has changed.

    /// Lets the asker read soon, after a command of the reader. If that command was a request, `sender` is its client.
    /// No read follows a request of the asker itself, so that the answer to that request stays on screen.
    pub(crate) fn prompt_read(&mut self, sender: Option<&str>) {
        let asker = self
            .automatic_reads
            .client(&self.clients)
            .map(|index| self.clients[index].name.as_str());
        let is_own_request = sender == asker;
        if is_own_request {
            self.automatic_reads.stop();
        } else {
            self.automatic_reads.prompt();
        }
        self.cluster.setup.has_reader_acted = true;
    }

    /// Keeps the asker from reading until the reader's next command.
    pub(crate) fn stop_automatic_reads(&mut self) {
        self.automatic_reads.stop();
    }

    pub(crate) fn automatic_reads(&self) -> &AutomaticReads {
        &self.automatic_reads
    }

    /// Lets the asker read when all is quiet, if [`AutomaticReads`] sees a reason for that.
    pub(crate) fn read_automatically(&mut self) {
        if !self.automatic_reads.is_active() {
            return;
        }

        // Where heartbeats are drawn, the stage never becomes quiet. There, only the clients need to be idle.
        let is_idle_but_for_heartbeats =
            self.cluster.has(Extra::Heartbeats) && !self.clients.iter().any(Client::is_busy);
        let is_quiet = is_idle_but_for_heartbeats || self.run_state().is_quiet();
        if !is_quiet {
            return;
        }

        // The asker cannot read while it runs an application. The quiet frames are counted even then.
        let asker = self
            .automatic_reads
            .client(&self.clients)
            .filter(|index| self.purposes.is_idle(*index));
        let client = asker.map(|index| &self.clients[index]);
        let Some(reason) = self.automatic_reads.count_quiet_frame(&self.cluster, client) else {
            return;
        };
        let Some(index) = asker else { return };

        let is_repeating = reason == Reason::Repetition;
        let has_begun_read = self.clients.read_unprompted(&self.cluster, index, is_repeating);
        // A read that only repeats the previous one is sent at once, instead of travelling across the stage.
        if has_begun_read && is_repeating {
            self.send(index);
            self.observe();
        }
    }

    // The way between a client and its node.

    /// Moves requests and answers on by one frame, and delivers those that arrive.
    fn move_client_messages(&mut self) {
        // A request that travels to a dead node is redirected.
        self.clients.leave_dead_nodes(&self.cluster);
        for index in 0..self.clients.len() {
            match self.clients.count_frame(index) {
                Some(Activity::Receiving(answer)) => {
                    self.clients.receive(index, &answer);
                    self.tell(Some(answer.claim.clone()));
                }
                Some(Activity::Sending) => self.send(index),
                _ => {}
            }
        }
    }

    /// Hands the request of a client to its node, also in the twin.
    fn send(&mut self, index: usize) {
        if let Role::Original(twin) = &mut self.role {
            let has_copied_request =
                twin.stage.clients.imitate(&twin.stage.cluster, &self.clients[index]);
            if has_copied_request {
                twin.stage.send(index);
                twin.stage.observe();
            }
        }
        self.clients.send(index, &mut self.cluster.world);
    }

    // The *gate*, which some challenges close between moves, so that the reader can deliver or drop each message.

    /// Decides whether messages stop on their way.
    pub(crate) fn set_gate_closed(&mut self, is_closed: bool) {
        self.messages.gate.set_closed(is_closed);
    }

    /// Delivers, holds or drops a message that has stopped.
    pub(crate) fn handle(&mut self, message: u64, handling: Handling) -> Result<(), ActionRefused> {
        self.messages.gate.handle(&mut self.cluster.world, message, handling)
    }

    /// Stops the messages that must wait, and lets the others go on.
    pub(crate) fn operate_gate(&mut self) -> Result<(), ActionRefused> {
        self.messages.operate_gate(&mut self.cluster.world)?;
        self.observe();
        Ok(())
    }
}
