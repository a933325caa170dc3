//! The wall clocks of other members, so that one wrong clock cannot make keys expire too early or too late.
//!
//! Every heartbeat message carries its sender's time. A node keeps that time as an *offset* from its own monotonic
//! clock, which never jumps. So it can tell at any moment what each other clock shows, and notices at once if its own
//! wall clock jumps. It trusts its own clock while that is close to the median of all, and uses the median otherwise.
//!
//! A delayed message makes its sender's clock look slow. So half of the link's round trip is added to a time that is
//! behind, and of the recent offsets of each clock, the greatest counts. Old offsets must stop counting, or a clock
//! that was set back would look fast for ever.

use alloc::vec::Vec;

use crate::model::id::NodeId;
use crate::model::time::{AgreedTime, Micros, Mono, Now, Wall};
use crate::primitives::injected_bugs::{Bug, is_injected};
use crate::primitives::pairs::Pairs;

/// How far a clock may be from the median and still count as right.
const TOLERANCE: Micros = Micros::from_millis(1_000);

/// Readings are grouped in periods of this length. Those of the last two periods with any reading count.
const PERIOD: Micros = Micros::from_millis(5_000);

/// After this long without a reading, a clock is forgotten.
const FORGOTTEN_AFTER: Micros = Micros::from_millis(60_000);

/// What a node knows about the clocks of others.
#[derive(Clone, Debug, Default)]
pub(super) struct Clocks {
    readings: Pairs<NodeId, Readings>,
    /// The offset that counts for each clock, ascending.
    offsets: Vec<i128>,
}

/// How far another member's wall clock was ahead of this node's monotonic clock, in microseconds.
#[derive(Clone, Copy, Debug)]
struct Readings {
    /// When the current period began.
    since: Mono,
    /// The greatest offset in the current period, and that in the period before.
    current: i128,
    previous: i128,
}

impl Clocks {
    /// Notes the time in a message that has just arrived, over a link with this round trip.
    pub(super) fn note(&mut self, now: Now, node: NodeId, sent: Wall, round_trip: Micros) {
        // The way back may be the slow one. So the latency can explain why a clock seems behind, but never puts it
        // ahead of this node's, which could end lifetimes early.
        let behind = now.wall.0.saturating_sub(sent.0);
        let wall = sent.0 + behind.min(round_trip.0 / 2);

        let now = now.mono;
        let offset = i128::from(wall) - i128::from(now.0);
        let new_period = Readings { since: now, current: offset, previous: offset };
        let readings = self.readings.get_or_insert(node, new_period);
        if PERIOD <= now - readings.since {
            *readings = Readings { previous: readings.current, ..new_period };
        }
        readings.current = readings.current.max(offset);

        self.readings.retain(|_, readings| now - readings.since < FORGOTTEN_AFTER);
        self.offsets.clear();
        self.offsets
            .extend(self.readings.values().map(|readings| readings.current.max(readings.previous)));
        self.offsets.sort_unstable();
    }

    /// Forgets the clocks of nodes that are no longer members. The next message updates `offsets`, so they are cleared
    /// here only if no clock is left.
    pub(super) fn retain(&mut self, is_member: impl Fn(NodeId) -> bool) {
        self.readings.retain(|node, _| is_member(node));
        if self.readings.is_empty() {
            self.offsets.clear();
        }
    }

    /// The lower and the upper median of all clocks, including this node's. They differ only for an even number of
    /// clocks.
    pub(super) fn agreed(&self, now: Now) -> AgreedTime {
        // There are `others + 1` clocks, and ranks count from 0. Three clocks give the rank 1 twice, four give 1 and 2.
        let others = self.offsets.len();
        AgreedTime {
            earliest: self.time_at_rank(now, others / 2),
            latest: self.time_at_rank(now, others.div_ceil(2)),
            is_compared: others > 0,
        }
    }

    /// The time of the clock at place `rank`, if all clocks, including this node's, are sorted from the earliest. If
    /// this node's own clock is close enough to that time, the result is its own time instead.
    fn time_at_rank(&self, now: Now, rank: usize) -> Wall {
        let time_of_other = |index: usize| {
            let wall = self.offsets.get(index)? + i128::from(now.mono.0);
            Some(Wall(wall.clamp(0, u64::MAX.into()) as u64))
        };

        // `offsets` lacks this node's clock, but clamping finds the time without sorting it in. Say that the others
        // show 100 and 200, and the rank is 1. If this node shows 150, that is the result. If it shows 50, the order is
        // 50, 100, 200, and the result is 100. If it shows 900, the result is 200.
        let below = rank.checked_sub(1).and_then(time_of_other).unwrap_or(Wall(0));
        let above = time_of_other(rank).unwrap_or(Wall(u64::MAX));
        let time = now.wall.clamp(below, above);
        if is_close_to_median(now.wall, time) { now.wall } else { time }
    }

    /// By how many milliseconds this node's clock is ahead of most others, if it is wrong; negative if it is behind. If
    /// only one other clock is known, and differs, that is reported too, although either may be the wrong one.
    pub(super) fn error_ms(&self, now: Now) -> Option<i64> {
        let AgreedTime { earliest, latest, .. } = self.agreed(now);
        let is_outvoted = now.wall < earliest || latest < now.wall;

        // `agreed` has replaced a median that is close to this node's time by that time. The error is then measured
        // from the other median.
        let reference = if earliest == now.wall { latest } else { earliest };
        let differs_from_only_other = self.offsets.len() == 1 && reference != now.wall;
        if !is_outvoted && !differs_from_only_other {
            return None;
        }

        let ahead_micros = i128::from(now.wall.0) - i128::from(reference.0);
        Some((ahead_micros / 1_000) as i64)
    }
}

fn is_close_to_median(own: Wall, median: Wall) -> bool {
    median.0.abs_diff(own.0) <= TOLERANCE.0 || is_injected(Bug::OwnClockTrusted)
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: u64 = 1_000_000;

    /// The earliest and the latest time, and the error, if the clocks show these seconds.
    fn check(own: u64, others: &[u64]) -> (u64, u64, Option<i64>) {
        let mut clocks = Clocks::default();
        let now = Now { mono: Mono(5), wall: Wall(own * SECOND) };
        for (node, wall) in (0..).zip(others) {
            clocks.note(now, NodeId(node), Wall(wall * SECOND), Micros(0));
        }
        let AgreedTime { earliest, latest, .. } = clocks.agreed(now);
        (earliest.0 / SECOND, latest.0 / SECOND, clocks.error_ms(now))
    }

    #[test]
    fn the_majority_decides_and_a_tie_keeps_both_times() {
        assert_eq!(check(100, &[]), (100, 100, None));
        assert_eq!(check(101, &[100, 100]), (101, 101, None));
        assert_eq!(check(900, &[100, 100]), (100, 100, Some(800_000)));
        assert_eq!(check(40, &[100, 100, 100]), (100, 100, Some(-60_000)));
        assert_eq!(check(100, &[100, 900]), (100, 100, None));
        assert_eq!(check(100, &[1, 100, 100]), (100, 100, None));
        assert_eq!(check(100, &[900]), (100, 900, Some(-800_000)));
    }

    #[test]
    fn a_slow_link_explains_only_its_own_latency() {
        let now = Now { mono: Mono(5), wall: Wall(100 * SECOND) };
        let error_ms = |sent_second: u64, round_trip_seconds: u64| {
            let mut clocks = Clocks::default();
            let round_trip = Micros(round_trip_seconds * SECOND);
            for node in [NodeId(1), NodeId(2)] {
                clocks.note(now, node, Wall(sent_second * SECOND), round_trip);
            }
            clocks.error_ms(now)
        };

        assert_eq!(error_ms(98, 0), Some(2_000));
        assert_eq!(error_ms(98, 4), None);
        assert_eq!(error_ms(90, 4), Some(8_000));
        // Here, only the other direction is slow.
        assert_eq!(error_ms(100, 4), None);
    }

    #[test]
    fn messages_that_waited_for_a_paused_node_do_not_make_its_clock_look_wrong() {
        let mut clocks = Clocks::default();
        for (arrival, sent) in [(0, 100), (30, 101), (30, 102)] {
            let now = Now { mono: Mono(arrival * SECOND), wall: Wall((100 + arrival) * SECOND) };
            for node in [NodeId(1), NodeId(2)] {
                clocks.note(now, node, Wall(sent * SECOND), Micros(0));
            }
        }
        let now = Now { mono: Mono(30 * SECOND), wall: Wall(130 * SECOND) };
        assert_eq!(clocks.error_ms(now), None);
    }
}
