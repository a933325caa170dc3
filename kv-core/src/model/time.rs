//! Time as the core sees it: two clocks that are passed in, and stamps made from one of them.
//!
//! The core never reads a clock. Each input comes with a [`Now`], which has two readings:
//!
//! - `mono` never goes backwards, and drives all timers.
//! - `wall` is civil time, which may jump. A [`HybridClock`] turns it into strictly increasing [`Stamp`]s (Kulkarni et
//!   al., "Logical Physical Clocks", 2014).
//!
//! Durations that replicas must agree on are measured in [`LogTime`], which no wall clock can change.
//!
//! Left out: time zones, calendars and the formatting of times.

use core::fmt;
use core::ops::{Add, Sub};
use core::str::FromStr;

use serde::{Deserialize, Serialize};

/// A duration in microseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Micros(pub u64);

impl Micros {
    /// The duration of this many milliseconds.
    #[must_use]
    pub const fn from_millis(millis: u64) -> Self {
        Self(millis.saturating_mul(1_000))
    }

    /// The duration in whole milliseconds, rounded down.
    #[must_use]
    pub const fn as_millis(self) -> u64 {
        self.0 / 1_000
    }
}

/// In the largest unit that gives a whole number: `1500us`, `250ms` or `2s`.
impl fmt::Display for Micros {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            micros if !micros.is_multiple_of(1_000) => write!(f, "{micros}us"),
            micros if !micros.is_multiple_of(1_000_000) => write!(f, "{}ms", micros / 1_000),
            micros => write!(f, "{}s", micros / 1_000_000),
        }
    }
}

/// A text that is not a duration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct InvalidDuration;

impl fmt::Display for InvalidDuration {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a duration is a number followed by us, ms, s or h, such as 250ms or 1.5s")
    }
}

impl core::error::Error for InvalidDuration {}

/// A whole number of `us`, `ms` or `h`, or a number of `s` with up to six decimals.
impl FromStr for Micros {
    type Err = InvalidDuration;

    fn from_str(text: &str) -> Result<Self, InvalidDuration> {
        const SECOND: u64 = 1_000_000;

        // The order matters: "us" and "ms" also end with "s".
        let units = [("us", 1), ("ms", 1_000), ("s", SECOND), ("h", 3_600 * SECOND)];
        let (suffix, unit) =
            units.into_iter().find(|(suffix, _)| text.ends_with(suffix)).ok_or(InvalidDuration)?;
        let count = &text[..text.len() - suffix.len()];

        // Only seconds may have decimals. In any other count, the dot stays and fails to parse.
        let (integer, decimals) = match count.split_once('.') {
            Some((integer, decimals)) if unit == SECOND && decimals.len() <= 6 => {
                (integer, decimals)
            }
            _ => (count, ""),
        };

        let number = |text: &str| text.parse::<u64>().map_err(|_| InvalidDuration);
        // Padded with zeros to six digits, the decimals are microseconds: the `25` of `1.25s` becomes 250000.
        let fraction = number(&alloc::format!("{decimals:0<6}"))?;
        let whole = number(integer)?.saturating_mul(unit);
        Ok(Self(whole.saturating_add(fraction)))
    }
}

/// A reading of the monotonic clock, in microseconds since an origin that the shell chooses. Readings
/// are comparable only until the node is opened again.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Mono(pub u64);

impl Mono {
    /// A deadline that has always passed.
    pub(crate) const AT_ONCE: Self = Self(0);

    /// A deadline that never comes.
    pub(crate) const NEVER: Self = Self(u64::MAX);
}

impl Add<Micros> for Mono {
    type Output = Self;

    fn add(self, span: Micros) -> Self {
        Self(self.0.saturating_add(span.0))
    }
}

impl Sub for Mono {
    type Output = Micros;

    /// The time from `earlier` to `self`, or zero if `earlier` is later.
    fn sub(self, earlier: Self) -> Micros {
        Micros(self.0.saturating_sub(earlier.0))
    }
}

/// A civil time, in microseconds since 1970-01-01 00:00 UTC.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Wall(pub u64);

/// The wall-clock time that a node can rely on, given its own clock and those of others. `earliest` and `latest`
/// differ only if the clocks disagree and no majority decides.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AgreedTime {
    /// The earliest that the time can be. A lifetime that has ended by this time is certainly over.
    pub earliest: Wall,
    /// The latest that the time can be. A lifetime that is counted from this time is certainly long enough.
    pub latest: Wall,
    /// Whether the node has heard the time from another member. Until then, both readings are its own clock.
    pub is_compared: bool,
}

/// A node's wall clock as it ran before a jump.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FormerClock {
    /// The values that were written before the jump have stamps up to this one.
    pub until: Stamp,
    /// How far this clock is behind the present one, in microseconds.
    pub lag: i64,
}

/// The time by which values expire. A value that was written before the node's clock jumped goes by the former clock.
#[derive(Clone, Copy, Debug)]
pub struct ExpiryTime<'a> {
    /// The earliest that the time can be, by the clocks of the members.
    pub agreed: Wall,
    /// What the node's own clock shows.
    pub own: Wall,
    /// The clock before each jump, oldest first.
    pub former: &'a [FormerClock],
}

impl ExpiryTime<'_> {
    /// The time for the value with this stamp. It is never later than `agreed`.
    #[must_use]
    pub fn for_value(self, stamp: Stamp) -> Wall {
        match self.former.iter().find(|clock| stamp <= clock.until) {
            Some(clock) => self.agreed.min(Wall(self.own.0.saturating_sub_signed(clock.lag))),
            None => self.agreed,
        }
    }

    /// The same clocks, this long ago.
    #[must_use]
    pub fn before(self, span: Micros) -> Self {
        let earlier = |time: Wall| Wall(time.0.saturating_sub(span.0));
        Self { agreed: earlier(self.agreed), own: earlier(self.own), ..self }
    }
}

/// A reading of the clock of a Raft log, in microseconds. It measures durations, not civil time: the
/// leader advances it as its own monotonic clock runs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct LogTime(pub u64);

impl Add<Micros> for LogTime {
    type Output = Self;

    fn add(self, span: Micros) -> Self {
        Self(self.0.saturating_add(span.0))
    }
}

impl Sub for LogTime {
    type Output = Micros;

    /// The time from `earlier` to `self`, or zero if `earlier` is later.
    fn sub(self, earlier: Self) -> Micros {
        Micros(self.0.saturating_sub(earlier.0))
    }
}

/// The readings of both clocks at the moment of an input.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Now {
    /// For timers and timeouts.
    pub mono: Mono,
    /// For what needs civil time, such as stamps and the expiry of values. It may jump in either direction.
    pub wall: Wall,
}

/// A hybrid logical timestamp: milliseconds of civil time in the upper 48 bits, and a counter in the lower 16.
///
/// The counter orders the stamps that are made within one millisecond, or while the wall clock is behind.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Stamp(pub u64);

impl Stamp {
    /// The number of low bits that hold the counter.
    const COUNTER_BITS: u32 = 16;

    /// Whether a real clock may have made this stamp, which means that it is less than a century ahead of `now`.
    ///
    /// The bound is generous, so that a receiver whose clock was never set still accepts real stamps. With a fixed
    /// bound, a write with the highest allowed stamp would win for ever, because no write could have a greater one.
    /// This bound moves with time, so a greater stamp is soon allowed.
    #[must_use]
    pub fn is_plausible(self, now: Wall) -> bool {
        const CENTURY: Micros = Micros::from_millis(100 * 365 * 24 * 3_600 * 1_000);
        self <= Self::at(Wall(now.0.saturating_add(CENTURY.0)))
    }

    /// The civil time of the stamp, in milliseconds since 1970-01-01 00:00 UTC.
    #[must_use]
    pub const fn millis(self) -> u64 {
        self.0 >> Self::COUNTER_BITS
    }

    /// The smallest stamp that is greater than this one.
    #[must_use]
    pub const fn next(self) -> Self {
        Self(self.0.saturating_add(1))
    }

    /// The first stamp of a civil time.
    #[must_use]
    pub const fn at(wall: Wall) -> Self {
        Self((wall.0 / 1_000) << Self::COUNTER_BITS)
    }
}

/// Makes stamps that only grow, even when the wall clock jumps back.
#[derive(Clone, Debug, Default)]
pub struct HybridClock {
    last: Stamp,
}

impl HybridClock {
    /// How far a stamp from another node may be ahead of the local wall clock.
    pub const DRIFT_MAX: Micros = Micros::from_millis(500);

    /// Makes a stamp greater than all that were made or followed before.
    pub fn tick(&mut self, wall: Wall) -> Stamp {
        let next = self.last.0.saturating_add(1).max(Stamp::at(wall).0);
        self.last = Stamp(next);
        self.last
    }

    /// Follows a stamp from another node, so that later local stamps are greater. A stamp that is further
    /// ahead than [`Self::DRIFT_MAX`] is ignored, so that one broken clock cannot drag the others along.
    pub fn follow(&mut self, remote: Stamp, wall: Wall) {
        if remote <= Stamp::at(Wall(wall.0.saturating_add(Self::DRIFT_MAX.0))) {
            self.last = self.last.max(remote);
        }
    }
}

#[cfg(test)]
mod tests {
    use alloc::string::ToString;

    use super::*;
    use crate::primitives::rng::Rng;

    #[test]
    fn stamps_grow_while_the_wall_clock_jumps_back() {
        let mut clock = HybridClock::default();
        let first = clock.tick(Wall(5_000_000));
        let second = clock.tick(Wall(1_000_000));
        assert!(second > first);
        assert_eq!(second.millis(), 5_000);
    }

    #[test]
    fn a_stamp_too_far_in_the_future_is_ignored() {
        let mut clock = HybridClock::default();
        let wall = Wall(1_000_000);
        clock.follow(Stamp::at(Wall(10_000_000)), wall);
        assert_eq!(clock.tick(wall).millis(), 1_000);
        clock.follow(Stamp::at(Wall(1_400_000)), wall);
        assert_eq!(clock.tick(wall).millis(), 1_400);
    }

    #[test]
    fn durations_survive_formatting_and_parsing() {
        let mut rng = Rng::new(8);
        for _ in 0..1_000 {
            let limit = 10_u64.pow(rng.below(10) as u32);
            let micros = Micros(rng.below(limit) * [1, 1_000, 1_000_000][rng.below(3) as usize]);
            assert_eq!(micros.to_string().parse(), Ok(micros));
        }
        assert_eq!("1.25s".parse(), Ok(Micros(1_250_000)));
        assert_eq!("2h".parse(), Ok(Micros(7_200_000_000)));
        for invalid in ["5", "ms", "1.5ms", "-1s", "1.0000001s"] {
            assert_eq!(invalid.parse::<Micros>(), Err(InvalidDuration), "{invalid}");
        }
    }
}
