//! Limits the average rate of background traffic, as a leaky bucket.
//!
//! Sent bytes fill the bucket, and it drains at the allowed rate. Messages are never held back. Instead, the next step
//! of a repair or a hand-off waits until the bucket is empty. The rate is an argument of each call, so a changed
//! setting applies at once.

use crate::model::time::{Micros, Mono};

/// The longest wait. The caller then calls `Throttle::time_to_wait` again, and so notices a rate that has been raised.
const WAIT_MAX: Micros = Micros(MICROS_PER_SECOND);

const MICROS_PER_SECOND: u64 = 1_000_000;

/// The recent traffic of one kind of work.
#[derive(Clone, Debug, Default)]
pub(super) struct Throttle {
    /// The bytes that had not drained at `measured_at`.
    backlog_bytes: u64,
    measured_at: Mono,
}

impl Throttle {
    /// Records traffic.
    pub(super) fn record(&mut self, bytes: u64, now: Mono, bytes_per_second: u64) {
        self.backlog_bytes = self.backlog_at(now, bytes_per_second) + bytes;
        self.measured_at = now;
    }

    /// How long the background work must wait before it calls this again, or `None` if it may continue now.
    pub(super) fn time_to_wait(&self, now: Mono, bytes_per_second: u64) -> Option<Micros> {
        let micros = self.backlog_at(now, bytes_per_second).saturating_mul(MICROS_PER_SECOND)
            / bytes_per_second.max(1);
        if micros == 0 {
            return None;
        }
        Some(Micros(micros).min(WAIT_MAX))
    }

    /// The bytes that are still in the bucket.
    fn backlog_at(&self, now: Mono, bytes_per_second: u64) -> u64 {
        let drained =
            (now - self.measured_at).0.saturating_mul(bytes_per_second) / MICROS_PER_SECOND;
        self.backlog_bytes.saturating_sub(drained)
    }
}
