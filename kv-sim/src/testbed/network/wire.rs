//! The sending end of a simulated connection, which takes the place of a server's socket.
//!
//! With limited bandwidth, messages with bulk data leave one after the other. This file computes when each has left,
//! and how many bytes still wait. The core reads that *backlog* through the trait [`Wire`], to slow clients down or to
//! close a stuck link. Only sizes and times are kept here. The network holds the messages themselves.
//!
//! As on a server, a large message lets later ones pass if their order does not matter.

use alloc::collections::VecDeque;

use kv_core::model::time::{Micros, Mono};
use kv_core::peers::links::{Backlog, Wire};

/// The messages that have not left completely.
#[derive(Clone, Debug, Default)]
pub(crate) struct SimWire {
    /// The messages that keep their order.
    ordered: VecDeque<Waiting>,
    /// The large messages that others overtake.
    large: VecDeque<Waiting>,
    /// When the link has had the time to send all of them.
    busy_until: Mono,
    /// The totals, in which a message counts as waiting until its last byte has left.
    backlog: Backlog,
}

/// What a wire must know about a message.
#[derive(Clone, Copy, Debug)]
pub(super) struct Outgoing {
    pub(super) bytes: u64,
    /// Whether the message is a copy of a write. A client may get its answer before the copies arrive, and then send
    /// more. So copies can pile up.
    pub(super) is_copy: bool,
    /// Whether the message is large, and no later one builds on it.
    pub(super) can_be_overtaken: bool,
}

/// A message in a queue.
#[derive(Clone, Copy, Debug)]
struct Waiting {
    /// When the first byte leaves.
    begins: Mono,
    /// When the last byte has left.
    ends: Mono,
    bytes: u64,
    /// The same as `bytes` if the message is a copy of a write for a replica, and 0 otherwise. The core counts such
    /// bytes separately, because only back pressure keeps them from piling up.
    copies: u64,
}

impl Waiting {
    /// How many bytes have left by this time, which must be before the end.
    fn bytes_sent_by(&self, now: Mono) -> u64 {
        let elapsed = now - self.begins;
        let duration = self.ends - self.begins;
        self.bytes * elapsed.0 / duration.0.max(1)
    }
}

impl SimWire {
    /// Queues a message on a connection that sends `per_second` bytes in a second. Returns when its last byte has left.
    pub(super) fn add(&mut self, now: Mono, message: Outgoing, per_second: u64) -> Mono {
        let Outgoing { bytes, is_copy, can_be_overtaken } = message;
        let duration = Micros(bytes * 1_000_000 / per_second);

        // The large messages that wait already keep their times. The next one makes up for those that overtake them.
        let all_end = self.busy_until.max(now);
        self.busy_until = all_end + duration;
        let begins = if can_be_overtaken {
            all_end
        } else {
            self.ordered.back().map_or(now, |last| last.ends.max(now))
        };

        let ends = begins + duration;
        let copies = if is_copy { bytes } else { 0 };
        self.backlog.bytes += bytes;
        self.backlog.copies += copies;

        let queue = if can_be_overtaken { &mut self.large } else { &mut self.ordered };
        queue.push_back(Waiting { begins, ends, bytes, copies });
        ends
    }
}

/// Only `backlog` matters in a simulation, and the other methods do nothing. A server pings through its wire to find
/// out which of two processes with the same name is alive, but simulated processes never share a name. A server also
/// asks its wire whether a connection is unused, but here the network decides that.
impl Wire for SimWire {
    fn backlog(&mut self, now: Mono) -> Backlog {
        let mut partly_sent = 0;
        for queue in [&mut self.ordered, &mut self.large] {
            while let Some(sent) = queue.pop_front_if(|first| first.ends <= now) {
                self.backlog.bytes -= sent.bytes;
                self.backlog.copies -= sent.copies;
                self.backlog.sent += sent.bytes;
            }
            partly_sent += queue.front().map_or(0, |first| first.bytes_sent_by(now));
        }

        Backlog { sent: self.backlog.sent + partly_sent, ..self.backlog }
    }

    fn ping(&mut self) -> u64 {
        0
    }

    fn answered(&self) -> u64 {
        0
    }

    fn take_received(&mut self) -> bool {
        false
    }

    fn close_as_unused(self) {}
}
