//! The linearizable reads of the metadata group that confirm a node's users, and for how long they count.
//!
//! A read shows that nothing later was committed when it *began*, so its age counts from then, however late its
//! answer is. The age is measured by both clocks, because the monotonic one may stand still while a machine is suspended.

use alloc::collections::BTreeMap;

use crate::model::auth::AccessRules;
use crate::model::time::{Micros, Mono, Now};
use crate::primitives::injected_bugs::{Bug, is_injected};

/// How often the read is repeated while something waits for it.
const READ_AGAIN: Micros = Micros::from_millis(100);

/// How often it is repeated otherwise, at least.
const RENEW_AGAIN: Micros = Micros::from_millis(1_000);

/// How many confirmations are due within the rights delay. So an outage of three quarters of it goes unnoticed.
const RENEWALS: u64 = 4;

/// Of how many reads the beginning is remembered.
const STARTS_MAX: usize = 256;

/// The reads are numbered from 1.
#[derive(Clone, Debug, Default)]
pub(super) struct Confirmations {
    delay: Micros,
    /// Whether there are users, and the delay is limited.
    are_needed: bool,
    now: Now,
    begun: u64,
    succeeded: u64,
    /// When some of the unanswered reads began.
    starts: BTreeMap<u64, Now>,
    /// When the users were last known to be the latest.
    confirmed: Option<Now>,
    repeat_at: Mono,
    renew_at: Mono,
}

impl Confirmations {
    pub(super) fn new(delay: Micros) -> Self {
        Self { delay, ..Self::default() }
    }

    pub(super) fn set_time(&mut self, now: Now) {
        self.now = now;
    }

    pub(super) fn set_needed(&mut self, are_needed: bool) {
        self.are_needed = are_needed && self.delay != AccessRules::UNLIMITED;
    }

    /// Forgets what was confirmed, because the node is in another cluster now.
    pub(super) fn forget(&mut self) {
        self.starts.clear();
        self.confirmed = None;
    }

    pub(super) fn begun(&self) -> u64 {
        self.begun
    }

    pub(super) fn succeeded(&self) -> u64 {
        self.succeeded
    }

    /// Whether the users contain every change that is older than the delay.
    pub(super) fn are_recent(&self) -> bool {
        let Now { mono, wall } = self.now;
        let age = |then: Now| (mono - then.mono).max(Micros(wall.0.saturating_sub(then.wall.0)));
        !self.are_needed
            || self.confirmed.is_some_and(|then| age(then) < self.delay || never_ends())
    }

    /// Lets the next read for a waiting request begin at once.
    pub(super) fn hurry(&mut self) {
        self.repeat_at = self.now.mono;
    }

    /// When the next read is due.
    pub(super) fn due(&self, is_awaited: bool) -> Option<Mono> {
        match is_awaited || !self.are_recent() {
            true => Some(self.repeat_at.max(self.now.mono)),
            false => self.are_needed.then_some(self.renew_at),
        }
    }

    /// Returns the number of the read to begin now, if one is due.
    pub(super) fn begin(&mut self, is_awaited: bool) -> Option<u64> {
        let now = self.now.mono;
        self.due(is_awaited).filter(|due| *due <= now)?;
        self.repeat_at = now + READ_AGAIN;
        self.renew_at = now + RENEW_AGAIN.min(self.period());
        self.begun += 1;
        if self.starts.last_key_value().is_none_or(|(_, last)| last.mono + READ_AGAIN <= now) {
            self.starts.insert(self.begun, self.now);
        }
        if self.starts.len() > STARTS_MAX {
            self.starts.pop_first();
        }
        Some(self.begun)
    }

    pub(super) fn on_success(&mut self, read: u64) {
        self.succeeded = self.succeeded.max(read);
        let Some((_, start)) = self.starts.extract_if(..=read, |_, _| true).last() else { return };
        self.confirmed = Some(start);
        // All members renew at the same times of day, so that the group of a large cluster sleeps in between.
        let Micros(period) = self.period();
        self.renew_at = self.now.mono + Micros(period - self.now.wall.0 % period);
    }

    fn period(&self) -> Micros {
        Micros(self.delay.0 / RENEWALS).max(READ_AGAIN)
    }
}

fn never_ends() -> bool {
    is_injected(Bug::ConfirmationNeverEnds)
}
