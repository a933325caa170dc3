//! Short histories of measurements, with one entry for each of the last 32 seconds.
//!
//! A node keeps them for its own disk and for each link, to find out whether it works much worse than other members.
//! [`Delays`] keeps the worst delay of each second, and [`Seconds`] only whether something has happened in it. Neither
//! reads a clock: the caller says when the next second begins.

use crate::model::message::gossip::Millis;

/// The delay that stands for a lost message, or a link that is congested or keeps breaking. A second with this delay is
/// *lossy*.
pub(super) const LOSS: Millis = Millis::MAX;

/// How many seconds are remembered. [`Seconds`] needs one bit for each.
const REMEMBERED_SECONDS: usize = u32::BITS as usize;

/// How many of the remembered seconds count as "lately".
const RECENT_SECONDS: usize = 10;

/// How many seconds count as the "latest": the current one, and two whole ones.
const LATEST_SECONDS: usize = 3;

/// In how many of the recent seconds a delay must occur to count as repeated.
pub(super) const REPEATS: usize = 3;

/// How many seconds one lost probe marks as lossy. Few messages are probes, so one stands for many lost messages.
const LOSSY_SECONDS_PER_LOSS: usize = 2;

/// The worst delay of each second, the current one first; 0 if none was measured.
#[derive(Clone, Debug, Default)]
pub(super) struct Delays([Millis; REMEMBERED_SECONDS]);

impl Delays {
    /// Notes a delay in the current second. It counts as at least 1, because 0 means that nothing was measured.
    pub(super) fn note(&mut self, delay: Millis) {
        let current = &mut self.0[0];
        *current = delay.max(1).max(*current);
    }

    /// Notes lost *probes*, the messages that measure a link. Each loss marks two more of the recent seconds as lossy,
    /// the latest first. So several losses in one second all count.
    pub(super) fn note_losses(&mut self, losses: u8) {
        let lossless = self.0[..RECENT_SECONDS].iter_mut().filter(|delay| **delay < LOSS);
        for delay in lossless.take(LOSSY_SECONDS_PER_LOSS * usize::from(losses)) {
            *delay = LOSS;
        }
    }

    pub(super) fn next_second(&mut self) {
        self.0.copy_within(..REMEMBERED_SECONDS - 1, 1);
        self.0[0] = 0;
    }

    /// The delay that was reached again and again lately: the third worst of the recent seconds.
    pub(super) fn repeated(&self) -> Millis {
        nth_worst::<REPEATS>(&self.0[..RECENT_SECONDS])
    }

    /// The worst delay of the latest seconds, even if it has occurred only once.
    pub(super) fn latest_worst(&self) -> Millis {
        nth_worst::<1>(&self.0[..LATEST_SECONDS])
    }

    /// How many seconds have been lossy lately.
    pub(super) fn lossy_seconds(&self) -> usize {
        self.0[..RECENT_SECONDS].iter().filter(|delay| **delay == LOSS).count()
    }

    /// Nearly the worst delay: the second worst of all remembered seconds.
    ///
    /// Two bad seconds among the last 32 raise this, while [`Self::repeated`] needs three among the last ten. So
    /// occasional delays show here sooner, and for longer.
    pub(super) fn ceiling(&self) -> Millis {
        nth_worst::<2>(&self.0)
    }
}

/// The `N`th worst of these delays, or 0 if fewer were measured.
fn nth_worst<const N: usize>(delays: &[Millis]) -> Millis {
    // The worst delays so far, in descending order. A new delay takes the place of the first smaller one, which then
    // moves on in the same way.
    let mut worst = [0; N];
    for mut delay in delays.iter().copied().filter(|delay| *delay > 0) {
        for kept in &mut worst {
            if *kept < delay {
                core::mem::swap(kept, &mut delay);
            }
        }
    }
    worst[N - 1]
}

/// The seconds in which something has happened, the current one in the lowest bit.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Seconds(u32);

impl Seconds {
    pub(super) fn note(&mut self) {
        self.0 |= 1;
    }

    pub(super) fn next_second(&mut self) {
        self.0 <<= 1;
    }

    pub(super) fn count(self) -> u32 {
        self.0.count_ones()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_delay_counts_once_it_repeats_and_is_forgotten_later() {
        let mut delays = Delays::default();
        let mut after = |seconds: &[Millis]| {
            for delay in seconds {
                delays.next_second();
                delays.note(*delay);
            }
            (delays.repeated(), delays.ceiling())
        };
        assert_eq!(after(&[2, 2, 900, 2]), (2, 2));
        assert_eq!(after(&[800]), (2, 800));
        assert_eq!(after(&[2, 700]), (700, 800));
        assert_eq!(after(&[2; RECENT_SECONDS]), (2, 800));
        assert_eq!(after(&[2; REMEMBERED_SECONDS]), (2, 2));
    }
}
