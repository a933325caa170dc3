//! Admission control: which requests a node gets, in which order, and which of them are sent to it again.
//!
//! A request that times out inside a node has an unknown outcome, whereas one that is refused at the door has changed
//! nothing. So a node takes on only a limited amount of each kind of work. That limit is a *window*, and a [`Gate`]
//! names a window. For example, writes of `strong` are one kind of work. Each admitted write holds a *place*, its share
//! of the window, until it ends.
//!
//! A shell takes each request through these steps:
//!
//! 1. It creates the [`Attempts`] of the request, which decide whether to try it again. It also reserves memory for the
//!    reply.
//! 2. It asks the [`Admission`] for a [`Place`], with a [`Ticket`] that describes the request. Clients share the places
//!    fairly, by the rules of a [`Pool`].
//! 3. It sends the request to the node, and repeats that [while the node is busy](Attempts::pause_while_busy).
//! 4. It gives up the place, and begins again if there is a [next attempt](Attempts::next).
//!
//! Nothing here blocks. For a request that must wait, the shell leaves a *waiter* in a queue: any value by which it can
//! wake the request, such as a channel. The shell gets the waiter back when the request may go on.

mod allowance;
mod attempts;
mod pool;
mod ticket;
mod watch_attempts;
mod window;

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

pub use attempts::{Attempts, PAUSE_MAX, REPLY_LIMIT_MIN, Retry, RetryPolicy};
pub use pool::{Client, Decision, Demand, Pool};
pub use ticket::{Gate, Kind, Ticket};
pub use watch_attempts::WatchAttempts;
pub use window::Place;
use window::Window;

use crate::model::request::ReplyLimit;
use crate::model::time::{Micros, Mono};

/// The windows of a node, one for each [`Gate`]. `W` is the type of the shell's waiters.
#[derive(Clone, Debug)]
pub struct Admission<W> {
    windows: BTreeMap<Gate, Window<W>>,
}

impl<W> Default for Admission<W> {
    fn default() -> Self {
        Self { windows: BTreeMap::new() }
    }
}

impl<W> Admission<W> {
    /// Guesses how much memory to reserve for the next reply at a gate: an eighth more than it expects.
    /// Returns `None` unless that exceeds [`REPLY_LIMIT_MIN`].
    #[must_use]
    pub fn guess(&self, gate: Gate) -> Option<ReplyLimit> {
        let expected_bytes = self.windows.get(&gate)?.expected_reply_bytes();
        let limit = u32::try_from(expected_bytes / 8 * 9).ok()?;
        if limit > REPLY_LIMIT_MIN.0 { Some(ReplyLimit(limit)) } else { None }
    }

    /// Asks for a place. `waiter` is called only if the request is queued. The shell must [withdraw](Self::withdraw) a
    /// request that is still queued after the time that [`Self::wait`] returns.
    pub fn enter(
        &mut self,
        client: &Client,
        ticket: Ticket,
        now: Mono,
        waiter: impl FnOnce() -> W,
    ) -> Decision<Place> {
        let window = self
            .windows
            .entry(ticket.gate)
            .or_insert_with(|| Window::new(ticket.default_timeout, now));
        window.enter(client, ticket, now, waiter)
    }

    /// How long a request that has just been queued may wait.
    #[must_use]
    pub fn wait(&self, ticket: &Ticket) -> Micros {
        self.windows.get(&ticket.gate).map_or(ticket.wait, |window| window.allowed_wait(ticket))
    }

    /// Removes the request whose waiter passes `is_withdrawn` from its client's queue. That may unblock others, so this
    /// returns the waiters that are admitted now, with their places.
    #[must_use]
    pub fn withdraw(
        &mut self,
        gate: Gate,
        client: &Client,
        now: Mono,
        is_withdrawn: impl Fn(&W) -> bool,
    ) -> Vec<(W, Place)> {
        match self.windows.get_mut(&gate) {
            Some(window) => window.withdraw(client, now, is_withdrawn),
            None => Vec::new(),
        }
    }

    /// Gives up a place. `reply_bytes` is the size of the reply if the request has succeeded. Returns the waiters that
    /// are admitted now, with their places.
    #[must_use]
    pub fn leave(&mut self, place: &Place, reply_bytes: Option<u64>, now: Mono) -> Vec<(W, Place)> {
        match self.windows.get_mut(&place.gate()) {
            Some(window) => window.leave(place, reply_bytes, now),
            None => Vec::new(),
        }
    }

    /// The longest pause before a request is offered again to a busy node. The more places its client holds, the longer
    /// the pause, so that this client does not crowd out the others.
    #[must_use]
    pub fn longest_pause(&self, place: &Place) -> Micros {
        self.windows.get(&place.gate()).map_or(PAUSE_MAX, |window| window.longest_pause(place))
    }
}
