//! The jumps of this node's own wall clock, so that they end no lifetime early where no majority can outvote them.
//!
//! A value of `eventual` stores the wall time at which it ends. If the clock then jumps ahead by an hour, that time comes
//! an hour too soon. The monotonic clock reveals the jump, but cannot tell whether the old or the new time is right. That
//! does not matter: each value goes on by the clock under which it was written, which its stamp shows. So a clock that
//! is corrected for good, and one that jumps away and back, both leave the older lifetimes as they were.
//!
//! The jumps are stored, because they must outlast a restart. A jump while the node is stopped cannot be told from the
//! time that has passed.

use alloc::vec::Vec;

use crate::format::node::{StoredJump, StoredJumps};
use crate::model::time::{ExpiryTime, FormerClock, HybridClock, Micros, Now, Wall};

/// A smaller difference between the two clocks is no jump, because they are not read at the same instant.
const JUMP_MIN: Micros = Micros::from_millis(1_000);

/// The most jumps that are kept separately.
const JUMPS_MAX: usize = 16;

/// With this many members, the other clocks outvote one that jumps.
const MEMBERS_THAT_OUTVOTE: usize = 3;

/// What the wall clock would show without its recent jumps.
#[derive(Clone, Debug, Default)]
pub(crate) struct ClockJumps {
    /// How far the wall clock has been ahead of the monotonic one since its last jump, in microseconds.
    offset: i64,
    /// The clock before each jump, oldest first.
    former: Vec<FormerClock>,
    has_unsaved_changes: bool,
}

impl ClockJumps {
    /// The jumps of a node that has just been opened.
    pub(crate) fn resume(stored: &StoredJumps, now: Now) -> Self {
        let mut former = Vec::new();
        for &StoredJump { until, lag } in &stored.0 {
            // A former clock shows at least the time at which it ended. If the lag says otherwise, the wall clock was
            // set back while the node was stopped.
            let lag_max = now.wall.0.saturating_sub(Micros::from_millis(until.millis()).0);
            former.push(FormerClock { until, lag: lag.0.min(lag_max).cast_signed() });
        }

        let mut jumps = Self { offset: offset_of(now), former, has_unsaved_changes: false };
        jumps.has_unsaved_changes = jumps.to_store() != *stored;
        jumps
    }

    /// Whether the wall clock has jumped since the last call of [`Self::note_jump`].
    pub(crate) fn has_jumped(&self, now: Now) -> bool {
        JUMP_MIN.0 < offset_of(now).abs_diff(self.offset)
    }

    /// Notes a jump, before any value is written by the new time.
    pub(crate) fn note_jump(&mut self, now: Now, members: usize, stamps: &mut HybridClock) {
        let jump = offset_of(now).saturating_sub(self.offset);
        let wall_without_jump = Wall(now.mono.0.saturating_add_signed(self.offset));
        self.offset = offset_of(now);

        if (1..MEMBERS_THAT_OUTVOTE).contains(&members) {
            self.former.push(FormerClock { until: stamps.tick(wall_without_jump), lag: 0 });
        }
        for clock in &mut self.former {
            clock.lag = clock.lag.saturating_add(jump);
            self.has_unsaved_changes = true;
        }

        // The two oldest clocks become the slower of them, so that their values end late rather than early.
        if JUMPS_MAX < self.former.len() {
            let oldest = self.former.remove(0);
            let next = &mut self.former[0];
            next.until = next.until.max(oldest.until);
            next.lag = next.lag.max(oldest.lag);
        }
    }

    /// The time by which values expire, if the members agree that it is at least `agreed`.
    pub(crate) fn expiry_time(&self, now: Now, agreed: Wall) -> ExpiryTime<'_> {
        ExpiryTime { agreed, own: now.wall, former: &self.former }
    }

    pub(crate) fn has_unsaved_changes(&self) -> bool {
        self.has_unsaved_changes
    }

    pub(crate) fn mark_saved(&mut self) {
        self.has_unsaved_changes = false;
    }

    /// The former clocks that are behind the present one. The others keep no value alive.
    pub(crate) fn to_store(&self) -> StoredJumps {
        let behind = self.former.iter().filter(|clock| clock.lag > 0);
        let stored = |clock: &FormerClock| StoredJump {
            until: clock.until,
            lag: Micros(clock.lag.cast_unsigned()),
        };
        StoredJumps(behind.map(stored).collect())
    }
}

fn offset_of(now: Now) -> i64 {
    now.wall.0.wrapping_sub(now.mono.0).cast_signed()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::time::{Mono, Stamp};
    use crate::primitives::rng::Rng;

    const SECOND: u64 = 1_000_000;

    #[test]
    fn no_sequence_of_jumps_makes_a_value_look_older_than_it_is() {
        for seed in 0..200 {
            let mut rng = Rng::new(seed);
            let mut now = Now { mono: Mono(0), wall: Wall(1_700_000_000 * SECOND) };
            let mut jumps = ClockJumps::resume(&StoredJumps::default(), now);
            let mut stamps = HybridClock::default();
            let mut writes: Vec<(Stamp, Now)> = Vec::new();

            for round in 0..40 {
                writes.push((stamps.tick(now.wall), now));
                let pause = rng.below(100) * SECOND;
                now = Now { mono: now.mono + Micros(pause), wall: Wall(now.wall.0 + pause) };
                assert!(!jumps.has_jumped(now));

                let jump = rng.between(2, 100_000) * SECOND;
                now.wall.0 = if rng.below(2) == 0 { now.wall.0 + jump } else { now.wall.0 - jump };
                assert!(jumps.has_jumped(now));
                jumps.note_jump(now, 1, &mut stamps);

                for (stamp, then) in &writes {
                    let by_its_clock = Wall(then.wall.0 + (now.mono - then.mono).0);
                    let judged = jumps.expiry_time(now, now.wall).for_value(*stamp);
                    assert!(judged <= by_its_clock, "seed {seed}");
                    if round < JUMPS_MAX {
                        assert_eq!(judged, by_its_clock.min(now.wall), "seed {seed}");
                    }
                }
            }
            assert_eq!(jumps.former.len(), JUMPS_MAX);
        }
    }
}
