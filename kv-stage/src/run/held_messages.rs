//! Stops simulated messages halfway, so that in a challenge, a puzzle on the web page, the reader can deliver, hold or
//! drop each one.
//!
//! The simulator cannot stop a message. So the [`Gate`] postpones its arrival again and again, and remembers how much
//! of its way is left. Such a message is *stationary*. While the gate is *closed*, all messages stop. While it is open,
//! only those stay that the reader *holds*, and those behind them on the same link.
//!
//! The caller passes in only the messages that the page draws with a label. Heartbeats and other routine messages never
//! stop, or every move of the reader would be about them.

use kv_core::model::time::{Micros, Mono};
use kv_core::primitives::hash;
use kv_sim::{Action, ActionRefused, InFlight, SimConfig, World};

/// How far a message gets before it stops, in thousandths of its way.
const STOP_AT_PROGRESS: u64 = 380;

#[derive(Clone, Default)]
pub(crate) struct Gate {
    /// Whether all messages stop. Otherwise, only held messages and those behind them do.
    is_closed: bool,
    /// The messages that have ever stopped, oldest first. Released ones stay, so that none stops a second time.
    stopped: Vec<Stopped>,
}

#[derive(Clone)]
struct Stopped {
    /// The simulator numbers all messages in the order in which they are sent.
    number: u64,
    from: u16,
    to: u16,
    /// The hash of the message, by which a repetition is recognized.
    content_hash: u64,
    /// How long the whole way takes.
    latency: Micros,
    /// How long the rest of the way takes.
    time_left: Micros,
    status: Status,
}

#[derive(Clone, Copy, PartialEq)]
enum Status {
    /// The message goes on when the gate opens, unless it is behind a held one.
    Waiting,
    /// The reader holds the message, also while the gate is open.
    Held,
    /// The message was delivered or dropped.
    Released,
}

/// What the reader does with a message that has stopped.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Handling {
    Deliver,
    Hold,
    Drop,
}

/// Whether the page goes on drawing a message that the gate has looked at.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Visibility {
    Drawn,
    /// The message is lost, and the reader need not see it any more.
    Hidden,
}

impl Stopped {
    fn is_on_link_of(&self, info: &InFlight) -> bool {
        self.from == info.from && self.to == info.to
    }
}

impl Gate {
    /// How long a message takes, without the time for which it stops.
    pub(crate) fn latency(&self, info: &InFlight) -> Micros {
        match self.find(info.number) {
            Some(stopped) => stopped.latency,
            None => info.arrives - info.sent,
        }
    }

    /// How long the rest of its way will take, if a message is stationary.
    pub(crate) fn time_left(&self, number: u64) -> Option<Micros> {
        let stopped = self.stationary().find(|stopped| stopped.number == number)?;
        Some(stopped.time_left)
    }

    pub(crate) fn is_stationary(&self, number: u64) -> bool {
        self.stationary().any(|stopped| stopped.number == number)
    }

    pub(crate) fn is_held(&self, number: u64) -> bool {
        self.find(number).is_some_and(|stopped| stopped.status == Status::Held)
    }

    /// Whether a message is held, or is behind one that is.
    fn is_blocked(&self, info: &InFlight) -> bool {
        self.stationary().any(|stopped| {
            stopped.status == Status::Held
                && stopped.is_on_link_of(info)
                && stopped.number <= info.number
        })
    }

    fn stationary(&self) -> impl Iterator<Item = &Stopped> {
        self.stopped.iter().filter(|stopped| stopped.status != Status::Released)
    }

    fn find(&self, number: u64) -> Option<&Stopped> {
        self.stopped.iter().rfind(|stopped| stopped.number == number)
    }

    fn set_status(&mut self, number: u64, status: Status) {
        for stopped in &mut self.stopped {
            if stopped.number == number {
                stopped.status = status;
            }
        }
    }

    /// How far a message has come, in thousandths.
    pub(crate) fn progress(&self, info: &InFlight, now: Mono) -> u64 {
        let left = self.time_left(info.number).unwrap_or_else(|| info.arrives - now);
        let latency = self.latency(info).0.max(1);
        latency.saturating_sub(left.0) * 1_000 / latency
    }

    pub(crate) fn set_closed(&mut self, is_closed: bool) {
        self.is_closed = is_closed;
    }

    /// Delivers, holds or drops the message with this number.
    pub(crate) fn handle(
        &mut self,
        world: &mut World,
        message: u64,
        handling: Handling,
    ) -> Result<(), ActionRefused> {
        if handling == Handling::Hold {
            self.set_status(message, Status::Held);
            return Ok(());
        }

        // Undo the postponement: the message gets back the time that it had left when it stopped.
        // A message that has not stopped arrives at once.
        let after = self.time_left(message).unwrap_or_default();
        self.set_status(message, Status::Released);
        world.act(Action::Reschedule { message, after })?;
        if handling == Handling::Drop {
            world.act(Action::Lose { message })?;
        }
        Ok(())
    }

    /// Stops a message that is under way, keeps it stationary, or lets it go on.
    pub(super) fn stop_or_release(
        &mut self,
        world: &mut World,
        info: &InFlight,
    ) -> Result<Visibility, ActionRefused> {
        let must_wait = self.is_closed || self.is_blocked(info);
        let is_either_node_down = !world.is_up(info.from) || !world.is_up(info.to);
        // One postponement lasts for `DELAY_MAX`, and is renewed when half of that has passed.
        let needs_postponing = info.arrives - world.now() < Micros(SimConfig::DELAY_MAX.0 / 2);

        let Some(stopped) = self.find(info.number) else {
            // The message has never stopped.
            if must_wait && !info.lost && !is_either_node_down {
                return self.stop(world, info);
            }
            return Ok(Visibility::Drawn);
        };
        if stopped.status == Status::Released {
            return Ok(Visibility::Drawn);
        }

        // The message is stationary.
        if info.lost {
            self.set_status(info.number, Status::Released);
            return Ok(Visibility::Hidden);
        }
        if is_either_node_down {
            self.handle(world, info.number, Handling::Drop)?;
        } else if !must_wait {
            self.handle(world, info.number, Handling::Deliver)?;
        } else if needs_postponing {
            postpone(world, info.number)?;
        }
        Ok(Visibility::Drawn)
    }

    /// Stops a message once it has come far enough. A message that repeats a stationary one is dropped and hidden
    /// instead, or a sender's retries would pile up at the gate.
    fn stop(&mut self, world: &mut World, info: &InFlight) -> Result<Visibility, ActionRefused> {
        // `info` lacks the content of the message. Only `sent_after` has it, and lists the messages after a number.
        let Some((_, message)) = world.sent_after(info.number - 1).next() else {
            return Ok(Visibility::Drawn);
        };
        let content_hash = hash::of_value(message);

        let is_repetition = self
            .stationary()
            .any(|stopped| stopped.is_on_link_of(info) && stopped.content_hash == content_hash);
        if is_repetition {
            world.act(Action::Lose { message: info.number })?;
            return Ok(Visibility::Hidden);
        }

        if self.progress(info, world.now()) >= STOP_AT_PROGRESS {
            self.stopped.push(Stopped {
                number: info.number,
                from: info.from,
                to: info.to,
                content_hash,
                latency: info.arrives - info.sent,
                time_left: info.arrives - world.now(),
                status: Status::Waiting,
            });
            postpone(world, info.number)?;
        }
        Ok(Visibility::Drawn)
    }
}

/// Keeps a message that is stationary from arriving.
fn postpone(world: &mut World, message: u64) -> Result<(), ActionRefused> {
    world.act(Action::Reschedule { message, after: SimConfig::DELAY_MAX })
}
