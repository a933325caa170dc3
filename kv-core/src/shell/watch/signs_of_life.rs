//! Decides when a watch gives its client a *sign of life*: an event without changes, which says that nothing was
//! missed.
//!
//! The watch must confirm that first, with a *round* of requests to the shards or members that it follows. The watch
//! makes those requests itself. This file only says when a round begins, and whether it was fast enough to give a sign.

use super::Env;
use crate::model::settings::Setting;
use crate::model::time::{Micros, Mono};

/// The usual time between two signs.
const INTERVAL: Micros = Micros::from_millis(10_000);

/// The longest time between two signs, where rounds are expensive. `kv watch` leaves a node that is silent for 30
/// seconds.
const INTERVAL_MAX: Micros = Micros::from_millis(25_000);

/// How soon the next round begins if the watch asks to [hurry](SignsOfLife::hurry).
const HURRIED_DELAY: Micros = Micros::from_millis(1_000);

/// The schedule of the rounds of one watch.
#[derive(Clone, Copy, Debug)]
pub(super) struct SignsOfLife {
    /// When the next round begins, once no other is under way.
    next_round_at: Mono,
    /// When the current round began, if one is under way.
    round_began: Option<Mono>,
    interval: Micros,
}

impl SignsOfLife {
    pub(super) fn new(now: Mono) -> Self {
        Self::every(now, INTERVAL)
    }

    pub(super) fn every(now: Mono, interval: Micros) -> Self {
        let interval = interval.min(INTERVAL_MAX);
        Self { next_round_at: now + interval, round_began: None, interval }
    }

    pub(super) fn next_deadline(&self) -> Option<Mono> {
        if self.is_in_round() { None } else { Some(self.next_round_at) }
    }

    pub(super) fn is_round_due(&self, now: Mono) -> bool {
        self.next_deadline().is_some_and(|at| at <= now)
    }

    pub(super) fn begin_round(&mut self, now: Mono) {
        self.round_began = Some(now);
        self.next_round_at = now + self.interval;
    }

    pub(super) fn is_in_round(&self) -> bool {
        self.round_began.is_some()
    }

    /// Ends the round, and returns whether a sign may be given. A round that took long says nothing about the present.
    pub(super) fn end_round(&mut self, env: &Env<'_>) -> bool {
        let limit = env.settings.span(Setting::RequestTimeoutMs);
        let is_recent = self.round_began.take().is_some_and(|began| env.now - began <= limit);
        if !is_recent {
            // The node may be overloaded, so the next round must not follow at once. But the client has already waited
            // a whole interval for a sign, so the pause is only half of one.
            self.next_round_at = env.now + Micros(self.interval.0 / 2);
        }
        is_recent
    }

    /// Lets the next round begin soon. A watch calls this after changes, because its client needs the new position,
    /// which comes with the next sign.
    pub(super) fn hurry(&mut self, now: Mono) {
        self.next_round_at = self.next_round_at.min(now + HURRIED_DELAY);
    }
}
