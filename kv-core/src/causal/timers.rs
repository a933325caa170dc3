//! The two timers of the causal keyspace.
//!
//! The *tick* checks deadlines, and repeats whatever has not succeeded yet. The other timer fires at the end of the
//! current *turn*, when the shell has passed in all waiting inputs. The writes of one turn are then broadcast together.

use crate::model::time::{Micros, Mono};
use crate::model::timers::earliest;

/// How often a node repeats its requests and checks deadlines while anything waits.
pub(super) const BUSY_TICK: Micros = Micros::from_millis(100);

/// How often a replica otherwise asks another one what it has missed.
pub(super) const IDLE_TICK: Micros = Micros::from_millis(500);

/// When each timer is due. A deadline only ever moves closer, until it is taken.
#[derive(Clone, Debug, Default)]
pub(super) struct Timers {
    tick_at: Option<Mono>,
    turn_end_at: Option<Mono>,
}

impl Timers {
    pub(super) fn tick_soon(&mut self, now: Mono) {
        self.tick_at = earliest(self.tick_at, Some(now + BUSY_TICK));
    }

    pub(super) fn tick_later(&mut self, now: Mono) {
        self.tick_at = earliest(self.tick_at, Some(now + IDLE_TICK));
    }

    /// Asks for a call at the end of the current turn.
    pub(super) fn wake_after_turn(&mut self, now: Mono) {
        self.turn_end_at = earliest(self.turn_end_at, Some(now));
    }

    /// Whether a tick is due. If so, its timer is cleared.
    pub(super) fn take_due_tick(&mut self, now: Mono) -> bool {
        self.tick_at.take_if(|due| *due <= now).is_some()
    }

    /// Whether the end of a turn is due. If so, its timer is cleared.
    pub(super) fn take_due_turn_end(&mut self, now: Mono) -> bool {
        self.turn_end_at.take_if(|due| *due <= now).is_some()
    }

    pub(super) fn next_deadline(&self) -> Option<Mono> {
        earliest(self.tick_at, self.turn_end_at)
    }
}
