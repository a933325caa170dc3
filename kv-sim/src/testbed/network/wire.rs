//! One end of a simulated connection. With limited bandwidth, the messages of its bulk lane wait for each other.

use alloc::collections::VecDeque;

use kv_core::model::time::{Micros, Mono};
use kv_core::peers::links::{Backlog, Wire};

/// The messages that have not left completely.
#[derive(Clone, Debug, Default)]
pub(crate) struct SimWire {
    queue: VecDeque<Waiting>,
    /// Counts whole messages.
    backlog: Backlog,
}

#[derive(Clone, Copy, Debug)]
struct Waiting {
    begins: Mono,
    ends: Mono,
    bytes: u64,
    copies: u64,
}

impl SimWire {
    /// Queues a message. Returns when its last byte has left.
    pub(super) fn add(&mut self, now: Mono, bytes: u64, is_copy: bool, per_second: u64) -> Mono {
        let begins = self.queue.back().map_or(now, |last| last.ends.max(now));
        let ends = begins + Micros(bytes * 1_000_000 / per_second);
        let copies = if is_copy { bytes } else { 0 };
        self.backlog.bytes += bytes;
        self.backlog.copies += copies;
        self.queue.push_back(Waiting { begins, ends, bytes, copies });
        ends
    }
}

/// Only the backlog matters. Two simulated processes never share a name, so none is challenged with a ping, and the
/// network chooses which links are dormant.
impl Wire for SimWire {
    fn backlog(&mut self, now: Mono) -> Backlog {
        while let Some(&Waiting { bytes, copies, .. }) =
            self.queue.front().filter(|it| it.ends <= now)
        {
            self.queue.pop_front();
            self.backlog.bytes -= bytes;
            self.backlog.copies -= copies;
            self.backlog.sent += bytes;
        }
        let part = |it: &Waiting| it.bytes * (now - it.begins).0 / (it.ends - it.begins).0.max(1);
        Backlog { sent: self.backlog.sent + self.queue.front().map_or(0, part), ..self.backlog }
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
