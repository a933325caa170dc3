//! The monotonic clock and the wall clock of a node, read once per input.
//!
//! The monotonic clock goes on while the machine is suspended. Otherwise, the node would take each suspend for a jump of
//! the wall clock, and lifetimes would stand still meanwhile.

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use kv_core::model::time::{Micros, Mono, Now, Wall};
use rustix::time::{ClockId, clock_gettime};

/// The clock that never jumps, and that counts the time of a suspend, which [`Instant`] does not.
#[cfg(target_os = "linux")]
const STEADY_CLOCK: ClockId = ClockId::Boottime;
#[cfg(not(target_os = "linux"))]
const STEADY_CLOCK: ClockId = ClockId::Monotonic;

/// Reads the clocks of the machine. The monotonic clock starts at zero when this value is created.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SystemClock {
    origin: Mono,
}

impl SystemClock {
    /// Starts the monotonic clock at zero.
    pub(crate) fn new() -> Self {
        Self { origin: steady_time() }
    }

    /// Both clocks at this moment.
    pub(crate) fn now(&self) -> Now {
        Now { mono: self.mono(), wall: Self::wall() }
    }

    /// The wall clock alone. A time before 1970 reads as 1970. The timestamps of writes still advance then, because
    /// they also contain a counter.
    pub(crate) fn wall() -> Wall {
        let since_1970 = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        Wall(micros(since_1970).0)
    }

    /// The monotonic clock alone.
    pub(crate) fn mono(&self) -> Mono {
        Mono((steady_time() - self.origin).0)
    }

    /// The moment of a deadline, for the timers of the runtime.
    pub(crate) fn instant(&self, deadline: Mono) -> Instant {
        let mono = self.mono();
        let now = Instant::now();
        // A deadline that has passed must stay in the past, or the runtime would wait for its next tick.
        let overdue = duration(mono - deadline);
        now.checked_sub(overdue).unwrap_or(now) + duration(deadline - mono)
    }
}

fn steady_time() -> Mono {
    let time = clock_gettime(STEADY_CLOCK);
    Mono(time.tv_sec as u64 * 1_000_000 + time.tv_nsec as u64 / 1_000)
}

pub(crate) fn micros(duration: Duration) -> Micros {
    Micros(u64::try_from(duration.as_micros()).unwrap_or(u64::MAX))
}

pub(crate) fn duration(micros: Micros) -> Duration {
    Duration::from_micros(micros.0)
}
