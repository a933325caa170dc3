//! Stops messages on their cables, so that the player of a challenge can deliver, hold or drop each one.
//!
//! Only messages with a word stop. Heartbeats and other routine messages pass, or every move would be about them.

use kv_core::hash;
use kv_core::model::time::Micros;
use kv_sim::{Action, ActionRefused, InFlight, SimConfig};

use super::Stage;
use crate::scene::{Tone, Word};
use crate::words::name;

/// How far a message gets before it stops, in thousandths.
const STOP: u64 = 380;

#[derive(Clone, Debug, Default)]
pub(crate) struct Gate {
    /// Whether all messages stop. Otherwise, only those behind a held one do.
    pub(crate) is_closed: bool,
    /// The messages that have ever stopped, oldest first.
    stopped: Vec<Stopped>,
}

#[derive(Clone, Debug)]
struct Stopped {
    number: u64,
    link: (u16, u16),
    /// The hash of what it says.
    content: u64,
    /// How long its whole way takes, and the rest of it.
    latency: Micros,
    left: Micros,
    status: Status,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Status {
    Waiting,
    Held,
    Released,
}

impl Gate {
    /// How long a message takes, without the time for which it stops.
    pub(super) fn latency(&self, info: &InFlight) -> Micros {
        self.find(info.number).map_or_else(|| info.arrives - info.sent, |it| it.latency)
    }

    /// How long the rest of its way will take, if a message is standing.
    pub(super) fn left(&self, number: u64) -> Option<Micros> {
        self.standing().find(|it| it.number == number).map(|it| it.left)
    }

    pub(crate) fn is_held(&self, number: u64) -> bool {
        self.find(number).is_some_and(|it| it.status == Status::Held)
    }

    /// The sender and the receiver of a message, if it has ever stopped.
    pub(crate) fn link(&self, number: u64) -> Option<(u16, u16)> {
        self.find(number).map(|it| it.link)
    }

    /// Whether a message is held, or is behind one that is.
    fn is_blocked(&self, info: &InFlight) -> bool {
        self.standing().any(|it| {
            it.status == Status::Held && it.link == (info.from, info.to) && it.number <= info.number
        })
    }

    fn standing(&self) -> impl Iterator<Item = &Stopped> {
        self.stopped.iter().filter(|it| it.status != Status::Released)
    }

    fn find(&self, number: u64) -> Option<&Stopped> {
        self.stopped.iter().rfind(|it| it.number == number)
    }

    fn set(&mut self, number: u64, status: Status) {
        self.stopped.iter_mut().filter(|it| it.number == number).for_each(|it| it.status = status);
    }
}

impl Stage {
    /// The messages that wait for the player, oldest first.
    pub(crate) fn standing_messages(&self) -> impl Iterator<Item = &(InFlight, Word)> {
        let gate = &self.messages.gate;
        self.messages.under_way.iter().filter(|(info, _)| gate.left(info.number).is_some())
    }

    pub(crate) fn deliver_message(&mut self, number: u64) -> Result<(), ActionRefused> {
        self.tell_of_message(number, "delivered");
        self.release(number)
    }

    pub(crate) fn hold_message(&mut self, number: u64) {
        self.tell_of_message(number, "held");
        self.messages.gate.set(number, Status::Held);
    }

    pub(crate) fn drop_message(&mut self, number: u64) -> Result<(), ActionRefused> {
        self.tell_of_message(number, "dropped");
        self.discard(number)
    }

    /// Stops the messages that have reached the gate, and lets those go that no longer have to wait.
    pub(crate) fn operate_gate(&mut self) -> Result<(), ActionRefused> {
        let now = self.world.now();
        let under_way = self.messages.under_way.iter().map(|(info, _)| info.clone());
        let movable = under_way.filter(|it| it.arrives > now && it.kind != "heartbeats");
        for info in movable.collect::<Vec<_>>() {
            let (gate, number) = (&self.messages.gate, info.number);
            let must_wait = gate.is_closed || gate.is_blocked(&info);
            let is_doomed = !self.world.is_up(info.from) || !self.world.is_up(info.to);
            match gate.find(number).map(|it| it.status) {
                None if must_wait && !info.lost && !is_doomed => self.stop(&info)?,
                None | Some(Status::Released) => {}
                Some(_) if info.lost => self.forget_message(number),
                Some(_) if is_doomed => self.discard(number)?,
                Some(_) if !must_wait => self.release(number)?,
                Some(_) if info.arrives - now < Micros(SimConfig::DELAY_MAX.0 / 2) => {
                    self.postpone(number)?;
                }
                Some(_) => {}
            }
        }
        self.observe();
        Ok(())
    }

    /// Stops a message once it has come far enough. A repetition of one that is standing is left out.
    fn stop(&mut self, info: &InFlight) -> Result<(), ActionRefused> {
        let Some((_, message)) = self.world.sent_after(info.number - 1).next() else {
            return Ok(());
        };
        let (number, link, content) = (info.number, (info.from, info.to), hash::of_value(message));
        let (latency, left) = (info.arrives - info.sent, info.arrives - self.world.now());
        if self.messages.gate.standing().any(|it| (it.link, it.content) == (link, content)) {
            self.forget_message(number);
            return self.world.act(Action::Lose { message: number });
        }
        if self.messages.progress(info, self.world.now()) < STOP {
            return Ok(());
        }
        let stopped = Stopped { number, link, content, latency, left, status: Status::Waiting };
        self.messages.gate.stopped.push(stopped);
        self.postpone(number)
    }

    fn postpone(&mut self, message: u64) -> Result<(), ActionRefused> {
        self.world.act(Action::Reschedule { message, after: SimConfig::DELAY_MAX })
    }

    fn release(&mut self, message: u64) -> Result<(), ActionRefused> {
        let after = self.messages.gate.left(message).unwrap_or_default();
        self.messages.gate.set(message, Status::Released);
        self.world.act(Action::Reschedule { message, after })?;
        self.observe();
        Ok(())
    }

    fn discard(&mut self, message: u64) -> Result<(), ActionRefused> {
        self.release(message)?;
        self.world.act(Action::Lose { message })
    }

    fn forget_message(&mut self, number: u64) {
        self.messages.gate.set(number, Status::Released);
        self.messages.under_way.retain(|(info, _)| info.number != number);
    }

    fn tell_of_message(&mut self, number: u64, participle: &str) {
        let Some((info, word)) = self.standing_messages().find(|it| it.0.number == number) else {
            return;
        };
        let (from, to) = (name(info.from), name(info.to));
        let sentence = format!("“{}” from {from} to {to} was {participle}.", word.text);
        self.tell_plainly(Tone::Plain.word(participle), sentence);
    }
}
