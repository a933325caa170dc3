//! A simulated cluster as the page shows it: a few keys, a few named clients, and a pace that eyes can follow.
//!
//! Time slows down while a message that matters is under way, and stands still while a request or an answer
//! travels between a client and its node, which takes no simulated time.
//!
//! The state is in the [`crate::parts`], which the stage calls in order: this file plays frames, [`act`] carries out
//! commands, and [`observe`] tells what has happened. Everything else reads a [`Sight`].

mod act;
mod observe;

use kv_core::model::time::{Micros, Mono};
use kv_sim::{Action, ActionRefused, SimConfig, World};

use crate::condition::Conditions;
use crate::diagram::log::Logs;
use crate::parts::checkers::Checkers;
use crate::parts::clients::{Activity, Clients};
use crate::parts::cluster::Cluster;
use crate::parts::faults;
use crate::parts::gate::Handling;
use crate::parts::knobs::{Knob, Pin};
use crate::parts::members::Members;
use crate::parts::messages::Messages;
use crate::parts::meter::Meter;
use crate::parts::pace::Pace;
use crate::parts::story::Story;
use crate::scene::{Offer, Tone};
use crate::sight::Sight;
use crate::twin::Twins;
use crate::words::name;

#[derive(Clone, Debug)]
pub(crate) struct Stage {
    cluster: Cluster,
    clients: Clients,
    messages: Messages,
    story: Story,
    meter: Meter,
    logs: Logs,
    members: Members,
    /// Only challenges have them.
    checkers: Option<Checkers>,
    twin: Option<Box<Twin>>,
    /// Whether it is itself a twin, whose story nobody reads.
    is_twin: bool,
    /// The sliders that the reader holds in place. Commands do not move them.
    pins: Vec<Pin>,
    /// The button that provokes the latest fault, until it is pressed.
    provocation: Option<Offer>,
    /// How many keys `load` has tried.
    loaded: u32,
    /// The number of frames since the step began.
    frame: u32,
    pace: Pace,
}

#[derive(Clone, Debug)]
struct Twin {
    stage: Stage,
    knob: &'static Knob,
    /// What is measured in both clusters.
    quantity: Option<String>,
}

impl Twin {
    /// Plays up to the frame and the time of the original.
    fn follow(&mut self, frame: u32, now: Mono) {
        self.stage.frame = frame;
        self.stage.move_client_messages();
        self.stage.run_until(now, false);
        self.stage.end_frame();
    }
}

impl Stage {
    /// Starts a cluster from pairs such as `nodes=3`.
    pub(crate) fn new(pairs: &str) -> Result<Self, ActionRefused> {
        Ok(Self {
            cluster: Cluster::new(pairs)?,
            clients: Clients::default(),
            messages: Messages::default(),
            story: Story::default(),
            meter: Meter::default(),
            logs: Logs::default(),
            members: Members::default(),
            checkers: None,
            twin: None,
            is_twin: false,
            pins: Vec::new(),
            provocation: None,
            loaded: 0,
            frame: 0,
            pace: Pace::REAL_TIME,
        })
    }

    /// Starts another cluster in this frame, with the same sliders held.
    pub(crate) fn replace(&mut self, pairs: &str) -> Result<(), ActionRefused> {
        let pins = std::mem::take(&mut self.pins);
        *self = Self { frame: self.frame, pins, ..Self::new(pairs)? };
        Ok(())
    }

    pub(crate) fn sight(&self) -> Sight<'_> {
        let Self { cluster, clients, messages, story, meter, members, pace, .. } = self;
        let (world, checkers) = (&cluster.world, self.checkers.as_ref());
        Sight { cluster, world, clients, messages, story, meter, members, pace, checkers }
    }

    pub(crate) fn twins(&self) -> Option<Twins<'_>> {
        let Twin { stage, knob, quantity } = self.twin.as_deref()?;
        let quantity = quantity.as_deref();
        Some(Twins { original: self.sight(), twin: stage.sight(), knob, quantity })
    }

    pub(crate) fn conditions(&self) -> Conditions<'_> {
        Conditions::new(self.sight(), self.twins())
    }

    pub(crate) fn world(&self) -> &World {
        &self.cluster.world
    }

    pub(crate) fn cluster(&self) -> &Cluster {
        &self.cluster
    }

    pub(crate) fn clients(&self) -> &Clients {
        &self.clients
    }

    pub(crate) fn story(&self) -> &Story {
        &self.story
    }

    /// Whether simulated time stands still.
    pub(crate) fn is_held(&self) -> bool {
        self.clients.have_message()
    }

    pub(crate) fn logs(&self) -> &Logs {
        &self.logs
    }

    pub(crate) fn pins(&self) -> &[Pin] {
        &self.pins
    }

    pub(crate) fn frame(&self) -> u32 {
        self.frame
    }

    /// What the reader could try next. Provoking the latest fault comes first.
    pub(crate) fn offer(&self) -> Option<Offer> {
        self.provocation.clone().or_else(|| faults::offer(&self.cluster))
    }

    /// Leaves the cluster to the reader.
    pub(crate) fn take_over(&mut self) -> Result<(), ActionRefused> {
        self.pins.clear();
        self.story.forget_headline();
        self.clients.stop_repeating();
        self.cluster.setup.take_over();
        self.complete_cast()
    }

    pub(crate) fn begin_contest(&mut self) {
        (self.checkers, self.twin) = (Some(Checkers::default()), None);
        self.cluster.setup.clients_stay = true;
    }

    /// Leaves out what would disturb or slow down an attack that nobody watches.
    pub(crate) fn begin_trial(&mut self) {
        self.twin = None;
        self.clients.stop_repeating();
    }

    /// Counts a frame in which no time passes.
    pub(crate) fn stand_still(&mut self) {
        self.frame += 1;
    }

    /// Forgets what has happened so far.
    pub(crate) fn begin_step(&mut self) {
        self.frame = 0;
        self.messages.begin_step();
        self.story.begin_step(&self.cluster.world);
        self.meter = Meter::beginning(self.world().now());
        if let Some(twin) = &mut self.twin {
            twin.stage.begin_step();
        }
    }

    /// Plays one frame, but not beyond `limit`.
    pub(crate) fn advance(&mut self, limit: Option<Mono>) {
        self.frame += 1;
        if self.is_held() {
            self.move_client_messages();
            self.observe();
        } else {
            self.pace.adapt(self.messages.pace(&self.cluster), self.cluster.setup.quiet_pace);
            let end = self.world().now() + self.pace.current();
            // The frame ends early if something appears, which would otherwise be over before it is seen.
            self.run_until(limit.map_or(end, |limit| limit.min(end)), true);
        }
        self.end_frame();
    }

    /// Lets time pass at once, however much happens.
    pub(crate) fn skip(&mut self, span: Micros) {
        self.run_until(self.world().now() + span, false);
        self.end_frame();
    }

    fn run_until(&mut self, end: Mono, ends_early: bool) {
        while let Some(due) = self.world().next_due().filter(|due| *due <= end) {
            self.cluster.world.run_until(due, u64::MAX);
            if self.observe() && ends_early {
                return;
            }
        }
        self.cluster.world.run_until(end, u64::MAX);
    }

    pub(crate) fn repeat_requests(&mut self) {
        self.clients.repeat_requests(&self.cluster, self.frame);
    }

    /// Moves requests and answers on by one frame, and delivers those that arrive.
    fn move_client_messages(&mut self) {
        self.clients.leave_dead_nodes(&self.cluster);
        for index in 0..self.clients.len() {
            match self.clients.tick(index) {
                Some(Activity::Receiving(answer)) => self.receive(index, &answer),
                Some(Activity::Sending) => self.send(index),
                _ => {}
            }
        }
    }

    fn send(&mut self, index: usize) {
        if let Some(Twin { stage, .. }) = self.twin.as_deref_mut()
            && stage.clients.imitate(&stage.cluster, &self.clients[index])
        {
            stage.send(index);
            stage.observe();
        }
        self.clients.send(index, &mut self.cluster.world);
    }

    pub(crate) fn set_gate_closed(&mut self, is_closed: bool) {
        self.messages.gate.set_closed(is_closed);
    }

    pub(crate) fn deliver_message(&mut self, number: u64) -> Result<(), ActionRefused> {
        self.tell_of_message(number, "delivered");
        self.release(number)
    }

    pub(crate) fn hold_message(&mut self, number: u64) {
        self.tell_of_message(number, "held");
        self.messages.gate.hold(number);
    }

    pub(crate) fn drop_message(&mut self, number: u64) -> Result<(), ActionRefused> {
        self.tell_of_message(number, "dropped");
        self.discard(number)
    }

    /// Stops the messages that have reached the gate, and lets those go that no longer have to wait.
    pub(crate) fn operate_gate(&mut self) -> Result<(), ActionRefused> {
        let now = self.world().now();
        let under_way = self.messages.under_way().iter().map(|(info, _)| info.clone());
        let movable = under_way.filter(|it| it.arrives > now && it.kind != "heartbeats");
        for info in movable.collect::<Vec<_>>() {
            let (message, world) = (info.number, &mut self.cluster.world);
            match self.messages.gate.check(&info, world) {
                None => {}
                Some(Handling::Postpone) => {
                    world.act(Action::Reschedule { message, after: SimConfig::DELAY_MAX })?;
                }
                Some(Handling::Release) => self.release(message)?,
                Some(Handling::Discard) => self.discard(message)?,
                Some(Handling::Forget) => self.messages.forget(message),
                Some(Handling::LeaveOut) => {
                    self.messages.forget(message);
                    world.act(Action::Lose { message })?;
                }
            }
        }
        self.observe();
        Ok(())
    }

    fn release(&mut self, message: u64) -> Result<(), ActionRefused> {
        let after = self.messages.gate.release(message);
        self.cluster.world.act(Action::Reschedule { message, after })?;
        self.observe();
        Ok(())
    }

    fn discard(&mut self, message: u64) -> Result<(), ActionRefused> {
        self.release(message)?;
        self.cluster.world.act(Action::Lose { message })
    }

    fn tell_of_message(&mut self, number: u64, participle: &str) {
        let Some((info, word)) = self.messages.standing().find(|it| it.0.number == number) else {
            return;
        };
        let (from, to) = (name(info.from), name(info.to));
        let sentence = format!("“{}” from {from} to {to} was {participle}.", word.text);
        self.tell_plainly(Tone::Plain.word(participle), sentence);
    }
}
