//! When the background repairs of the eventual keyspace run.
//!
//! Once in each interval, a *round* looks for work. Short *steps* then do that work, with pauses in between, so that
//! clients are not held up. `repair.rs` asks this schedule on each timer whether a round or a step is due.

use crate::model::time::{Micros, Mono};
use crate::model::timers::earliest;

/// How long the node rests between two steps of background work.
const PAUSE: Micros = Micros::from_millis(5);

/// The times of the next round and the next step.
#[derive(Clone, Debug, Default)]
pub(super) struct Schedule {
    /// `None` if this node is not a member.
    round_at: Option<Mono>,
    /// `None` if there is no work.
    step_at: Option<Mono>,
}

impl Schedule {
    pub(super) fn next_deadline(&self) -> Option<Mono> {
        earliest(self.round_at, self.step_at)
    }

    /// Plans the first round, unless the rounds have begun.
    pub(super) fn start_rounds(&mut self, at: Mono) {
        self.round_at.get_or_insert(at);
    }

    pub(super) fn have_rounds_begun(&self) -> bool {
        self.round_at.is_some()
    }

    /// Lets the next round begin no later than `at`. Does nothing before the rounds have been started.
    pub(super) fn begin_round_by(&mut self, at: Mono) {
        self.round_at = self.round_at.map(|planned| planned.min(at));
    }

    /// Whether a round is due. If so, plans the next one.
    pub(super) fn take_due_round(&mut self, now: Mono, interval: Micros) -> bool {
        let is_due = self.round_at.is_some_and(|at| at <= now);
        if is_due {
            self.round_at = Some(now + interval);
        }

        // The interval is a setting. If an operator has shortened it, the new one applies at once.
        self.begin_round_by(now + interval);
        is_due
    }

    /// Plans a step after a pause, unless one is planned already.
    pub(super) fn plan_step(&mut self, now: Mono) {
        self.step_at.get_or_insert(now + PAUSE);
    }

    /// Whether a step is due. If so, it is no longer planned.
    pub(super) fn take_due_step(&mut self, now: Mono) -> bool {
        self.step_at.take_if(|at| *at <= now).is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rounds_follow_a_shorter_interval_at_once() {
        let mut schedule = Schedule::default();
        schedule.begin_round_by(Mono(0));
        assert!(!schedule.have_rounds_begun());
        schedule.start_rounds(Mono(1_000));
        assert!(!schedule.take_due_round(Mono(5), Micros(10)));
        assert!(schedule.take_due_round(Mono(15), Micros(10)));
        assert_eq!(schedule.next_deadline(), Some(Mono(25)));
    }
}
