//! How much was done lately.

use std::time::{Duration, Instant};

/// Sums up amounts over the current period and the one before.
#[derive(Debug)]
pub(crate) struct Rate {
    began: Instant,
    current: u64,
    previous: u64,
}

impl Rate {
    pub(crate) fn new(now: Instant) -> Self {
        Self { began: now, current: 0, previous: 0 }
    }

    /// Adds an amount, and returns the greater of the two sums.
    pub(crate) fn add(&mut self, amount: u64, now: Instant, period: Duration) -> u64 {
        let age = now.saturating_duration_since(self.began);
        if period <= age {
            let previous = if age < 2 * period { self.current } else { 0 };
            *self = Self { began: now, current: 0, previous };
        }
        self.current += amount;
        self.current.max(self.previous)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_amount_counts_for_two_periods_at_most() {
        let (start, period) = (Instant::now(), Duration::from_millis(100));
        let mut rate = Rate::new(start);
        let added = [(5, 0), (5, 50), (1, 100), (1, 150), (0, 200), (0, 900)];
        let sums =
            added.map(|(amount, ms)| rate.add(amount, start + Duration::from_millis(ms), period));
        assert_eq!(sums, [5, 10, 10, 10, 2, 0]);
    }
}
