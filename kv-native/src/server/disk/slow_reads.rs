//! Notices when reads wait for the device, although the operating system could not say so beforehand.
//!
//! The node reads bytes itself only if the operating system has them in its cache, and leaves other reads to a pool of
//! threads. But only Linux can be asked what is cached, and not for every file system. So reads are also timed, and
//! while many are slow, no bytes count as cached. A single slow read proves nothing: its thread may only have lost the
//! processor.

use std::sync::atomic::AtomicU32;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

/// A read from the cache of the operating system takes less than this for every [`UNIT_BYTES`], rounded up.
const CACHED_READ_MAX: Duration = Duration::from_millis(1);
const UNIT_BYTES: u64 = 256 << 10;

/// What a slow read adds to the score. A fast read subtracts 1, so this many make up for a slow one.
const SLOW_READ_SCORE: u32 = 8;

/// The score from which on slow reads count as common.
const COMMON_SCORE: u32 = 3 * SLOW_READ_SCORE;

/// The highest score, so that it soon falls again once reads are fast.
const SCORE_MAX: u32 = 8 * SLOW_READ_SCORE;

/// A score that rises with each slow read, and falls with each fast one. Reads by background jobs do not count.
#[derive(Debug, Default)]
pub(super) struct SlowReads(AtomicU32);

impl SlowReads {
    /// Carries out a read of this many bytes, and notes how long it took.
    pub(super) fn measure<T>(&self, bytes: u64, read: impl FnOnce() -> T) -> T {
        let began = Instant::now();
        let result = read();

        let units = u32::try_from(1 + bytes / UNIT_BYTES).unwrap_or(u32::MAX);
        self.note(began.elapsed() / units);
        result
    }

    pub(super) fn are_common(&self) -> bool {
        COMMON_SCORE <= self.0.load(Relaxed)
    }

    fn note(&self, took: Duration) {
        let is_slow = CACHED_READ_MAX < took;
        let _ = self.0.fetch_update(Relaxed, Relaxed, |score| {
            if is_slow {
                Some(SCORE_MAX.min(score + SLOW_READ_SCORE))
            } else {
                score.checked_sub(1)
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_frequent_slow_reads_count() {
        let are_common_if_one_in = |count| {
            let reads = SlowReads::default();
            (0..1_000).for_each(|number| {
                reads.note(CACHED_READ_MAX * 5 * u32::from(number % count == 0));
            });
            reads.are_common()
        };
        assert_eq!([1, 5, 20].map(are_common_if_one_in), [true, true, false]);
    }
}
