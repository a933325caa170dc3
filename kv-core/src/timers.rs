//! A fixed table of timers, with one slot for each purpose that a machine has.
//!
//! A machine lists its timers in an enum, or numbers them, and keeps a table of that size. Setting a slot again
//! moves its deadline. The next deadline is found by a scan, and nothing is allocated. Left out: timers of single
//! requests, which are kept with the request.

use core::marker::PhantomData;

use crate::model::time::Mono;

/// A table of `N` timers, all of them stopped at first. An `S` names one of them.
#[derive(Clone, Debug)]
pub(crate) struct TimerTable<const N: usize, S = usize>([Option<Mono>; N], PhantomData<S>);

impl<const N: usize, S> Default for TimerTable<N, S> {
    fn default() -> Self {
        Self([None; N], PhantomData)
    }
}

impl<const N: usize, S: Copy + Into<usize>> TimerTable<N, S> {
    /// Sets the deadline of a timer. A slot that does not exist is ignored.
    pub(crate) fn set(&mut self, slot: S, deadline: Mono) {
        if let Some(timer) = self.0.get_mut(slot.into()) {
            *timer = Some(deadline);
        }
    }

    /// Sets the deadline of a timer, unless it already has an earlier one.
    pub(crate) fn set_by(&mut self, slot: S, deadline: Mono) {
        if let Some(timer) = self.0.get_mut(slot.into()) {
            *timer = earliest(*timer, Some(deadline));
        }
    }

    /// Stops a timer.
    pub(crate) fn stop(&mut self, slot: S) {
        if let Some(timer) = self.0.get_mut(slot.into()) {
            *timer = None;
        }
    }

    /// Whether the timer is running, due or not.
    #[must_use]
    pub(crate) fn is_set(&self, slot: S) -> bool {
        self.0.get(slot.into()).is_some_and(Option::is_some)
    }

    /// Stops the timer if it is due. Returns whether it was.
    pub(crate) fn take_due(&mut self, slot: S, now: Mono) -> bool {
        let is_due =
            self.0.get(slot.into()).copied().flatten().is_some_and(|deadline| deadline <= now);
        if is_due {
            self.stop(slot);
        }
        is_due
    }

    /// The earliest deadline of all running timers.
    #[must_use]
    pub(crate) fn next(&self) -> Option<Mono> {
        self.0.iter().copied().fold(None, earliest)
    }
}

/// The earlier of two deadlines, or the only one.
#[must_use]
pub(crate) fn earliest<T: Ord>(one: Option<T>, other: Option<T>) -> Option<T> {
    match (one, other) {
        (Some(one), Some(other)) => Some(one.min(other)),
        (deadline, None) | (None, deadline) => deadline,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_timer_that_has_expired_is_returned_once() {
        let mut table = TimerTable::<2>::default();
        table.set(0, Mono(10));
        table.set(1, Mono(5));
        assert_eq!(table.next(), Some(Mono(5)));
        assert!(table.take_due(1, Mono(5)));
        assert!(!table.take_due(1, Mono(6)));
        assert!(!table.take_due(0, Mono(9)));
        assert_eq!(table.next(), Some(Mono(10)));
    }
}
