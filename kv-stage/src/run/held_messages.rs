//! Stops messages on their cables, so that the player of a challenge can deliver, hold or drop each one.
//!
//! Only messages with a word stop. Heartbeats and other routine messages pass, or every move would be about them.

use kv_core::model::time::{Micros, Mono};
use kv_core::primitives::hash;
use kv_sim::{Action, ActionRefused, InFlight, SimConfig, World};

/// How far a message gets before it stops, in thousandths.
const STOP: u64 = 380;

#[derive(Clone, Default)]
pub(crate) struct Gate {
    /// Whether all messages stop. Otherwise, only those behind a held one do.
    is_closed: bool,
    /// The messages that have ever stopped, oldest first.
    stopped: Vec<Stopped>,
}

#[derive(Clone)]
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

#[derive(Clone, Copy, PartialEq)]
enum Status {
    Waiting,
    Held,
    Released,
}

/// What the player does with a message that has stopped.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Handling {
    Deliver,
    Hold,
    Drop,
}

impl Gate {
    /// How long a message takes, without the time for which it stops.
    pub(crate) fn latency(&self, info: &InFlight) -> Micros {
        self.find(info.number).map_or_else(|| info.arrives - info.sent, |it| it.latency)
    }

    /// How long the rest of its way will take, if a message is stationary.
    pub(crate) fn left(&self, number: u64) -> Option<Micros> {
        self.stationary().find(|it| it.number == number).map(|it| it.left)
    }

    pub(crate) fn is_held(&self, number: u64) -> bool {
        self.find(number).is_some_and(|it| it.status == Status::Held)
    }

    /// Whether a message is held, or is behind one that is.
    fn is_blocked(&self, info: &InFlight) -> bool {
        self.stationary().any(|it| {
            it.status == Status::Held && it.link == (info.from, info.to) && it.number <= info.number
        })
    }

    fn stationary(&self) -> impl Iterator<Item = &Stopped> {
        self.stopped.iter().filter(|it| it.status != Status::Released)
    }

    fn find(&self, number: u64) -> Option<&Stopped> {
        self.stopped.iter().rfind(|it| it.number == number)
    }

    fn set(&mut self, number: u64, status: Status) {
        self.stopped.iter_mut().filter(|it| it.number == number).for_each(|it| it.status = status);
    }

    /// How far a message has come, in thousandths.
    pub(crate) fn progress(&self, info: &InFlight, now: Mono) -> u64 {
        let left = self.left(info.number).unwrap_or_else(|| info.arrives - now);
        let latency = self.latency(info).0.max(1);
        latency.saturating_sub(left.0) * 1_000 / latency
    }

    pub(crate) fn set_closed(&mut self, is_closed: bool) {
        self.is_closed = is_closed;
    }

    pub(crate) fn handle(
        &mut self,
        world: &mut World,
        message: u64,
        handling: Handling,
    ) -> Result<(), ActionRefused> {
        if handling == Handling::Hold {
            self.set(message, Status::Held);
            return Ok(());
        }
        let after = self.left(message).unwrap_or_default();
        self.set(message, Status::Released);
        world.act(Action::Reschedule { message, after })?;
        if handling == Handling::Drop { world.act(Action::Lose { message }) } else { Ok(()) }
    }

    /// Stops a message that is under way, or lets it go on. Returns whether it is still worth showing.
    pub(super) fn check(
        &mut self,
        world: &mut World,
        info: &InFlight,
    ) -> Result<bool, ActionRefused> {
        let must_wait = self.is_closed || self.is_blocked(info);
        let is_doomed = !world.is_up(info.from) || !world.is_up(info.to);
        let arrives_soon = info.arrives - world.now() < Micros(SimConfig::DELAY_MAX.0 / 2);
        match self.find(info.number).map(|it| it.status) {
            None if must_wait && !info.lost && !is_doomed => return self.stop(world, info),
            None | Some(Status::Released) => {}
            Some(_) if info.lost => {
                self.set(info.number, Status::Released);
                return Ok(false);
            }
            Some(_) if is_doomed => self.handle(world, info.number, Handling::Drop)?,
            Some(_) if !must_wait => self.handle(world, info.number, Handling::Deliver)?,
            Some(_) if arrives_soon => postpone(world, info.number)?,
            Some(_) => {}
        }
        Ok(true)
    }

    /// Stops a message once it has come far enough. A repetition of one that is stationary is left out.
    fn stop(&mut self, world: &mut World, info: &InFlight) -> Result<bool, ActionRefused> {
        let Some((_, message)) = world.sent_after(info.number - 1).next() else { return Ok(true) };
        let (number, link, content) = (info.number, (info.from, info.to), hash::of_value(message));
        let (latency, left) = (info.arrives - info.sent, info.arrives - world.now());
        if self.stationary().any(|it| (it.link, it.content) == (link, content)) {
            return world.act(Action::Lose { message: number }).map(|()| false);
        }
        if self.progress(info, world.now()) >= STOP {
            let stopped = Stopped { number, link, content, latency, left, status: Status::Waiting };
            self.stopped.push(stopped);
            postpone(world, number)?;
        }
        Ok(true)
    }
}

/// Keeps a message that is stationary from arriving.
fn postpone(world: &mut World, message: u64) -> Result<(), ActionRefused> {
    world.act(Action::Reschedule { message, after: SimConfig::DELAY_MAX })
}
