//! Decides whether a link keeps up with its *backlog*, the messages that wait to be sent on it.
//!
//! A write sends *copies* to other replicas, and these can pile up. `Links` watches each link with a large backlog
//! through a [`Congestion`], and tells the node when one of the first two states begins or ends:
//!
//! - *Crowded*: some copies wait (`crowding.rs` decides how many). Large writes wait for the link.
//! - *Congested*: many copies wait. All writes wait for the link, so that its backlog stays small.
//! - *Stuck*: the link sends nothing, because its peer has stopped reading. Writes do not wait for such a link. It is
//!   closed once the backlogs take too much memory, because a link that stays up must not drop messages.

use crate::model::time::{Micros, Mono};

/// The time over which the speed of a link is measured.
pub(super) const PERIOD: Micros = Micros::from_millis(100);

/// A link is stuck if it has sent nothing of a large backlog for this long.
const STUCK_AFTER: Micros = Micros::from_millis(500);

/// What the shell has counted on a connection, in bytes.
#[derive(Clone, Copy, Debug, Default)]
pub struct Backlog {
    /// The memory of the messages that wait.
    pub bytes: u64,
    /// The memory of the [copies of writes](crate::model::message::Message::is_copy) among those messages.
    pub copies: u64,
    /// The running total of the bytes that were sent. Any change shows that the link is not stuck.
    pub sent: u64,
}

/// How many bytes may wait on links.
#[derive(Clone, Copy, Debug)]
pub struct BacklogLimits {
    /// A backlog of up to this size is no concern. Any other is *large*, and is watched.
    pub small: u64,
    /// The share of the memory budget for all backlogs together. Beyond it, stuck links are closed.
    pub shared: u64,
    /// The limit for the backlog of one link that still sends. Beyond it, even that link is closed. The protocols limit
    /// what they have in flight, and so stay far below this limit.
    pub moving: u64,
}

impl BacklogLimits {
    /// The limits for a share of the memory budget.
    #[must_use]
    pub fn of_share(shared: u64) -> Self {
        Self { small: 1 << 20, shared, moving: shared.max(256 << 20) }
    }

    pub(super) fn is_large(self, backlog: Backlog) -> bool {
        backlog.bytes > self.small
    }
}

/// Watches a link while its backlog is large.
#[derive(Clone, Debug)]
pub(super) struct Congestion {
    backlog: Backlog,
    /// When the link was last seen to send.
    last_sent_at: Mono,
    /// When the current [`PERIOD`] began.
    period_start: Mono,
    /// The bytes that had been sent by then.
    sent_before_period: u64,
    /// The bytes that were sent in the previous period.
    sent_in_last_period: u64,
    /// Whether the node was last told that the link is congested.
    is_congested: bool,
    /// Whether the node was last told that the link is crowded.
    is_crowded: bool,
}

impl Congestion {
    pub(super) fn new(now: Mono, backlog: Backlog) -> Self {
        Self {
            backlog,
            last_sent_at: now,
            period_start: now,
            sent_before_period: backlog.sent,
            sent_in_last_period: 0,
            is_congested: false,
            is_crowded: false,
        }
    }

    pub(super) fn bytes(&self) -> u64 {
        self.backlog.bytes
    }

    /// Takes in the current backlog.
    pub(super) fn observe(&mut self, now: Mono, backlog: Backlog) {
        if self.backlog.sent != backlog.sent {
            self.last_sent_at = now;
        }
        self.backlog = backlog;

        let age = now - self.period_start;
        if PERIOD <= age {
            // The period may have lasted longer than `PERIOD`, so its bytes are scaled to that length.
            self.sent_in_last_period = self.sent_in_period().saturating_mul(PERIOD.0) / age.0;
            self.period_start = now;
            self.sent_before_period = backlog.sent;
        }
    }

    /// Decides whether the link is congested. Returns the new state if it has changed. `watched_links` is the number of
    /// links with a large backlog, including this one.
    pub(super) fn update_congested(
        &mut self,
        now: Mono,
        limits: BacklogLimits,
        watched_links: u64,
    ) -> Option<bool> {
        // The link is congested if the waiting copies exceed either of two limits. By speed, they may take the size of
        // a small backlog, plus what the link sends in one period. By memory, half of the memory for backlogs is
        // divided equally among the watched links.
        let sent_per_period = self.sent_in_last_period.max(self.sent_in_period());
        let limit_by_speed = limits.small + sent_per_period;
        let limit_by_memory = limits.shared / 2 / watched_links;

        let is_congested = limits.is_large(self.backlog)
            && self.backlog.copies > limit_by_speed.min(limit_by_memory)
            && !self.is_stuck(now);
        set_and_return_change(&mut self.is_congested, is_congested)
    }

    /// Decides whether the link is crowded. Returns the new state if it has changed.
    pub(super) fn update_crowded(&mut self, now: Mono, has_many_copies: bool) -> Option<bool> {
        let is_crowded = has_many_copies && !self.is_stuck(now);
        set_and_return_change(&mut self.is_crowded, is_crowded)
    }

    /// Whether the link must be closed to free memory. `all_bytes` is the size of all large backlogs together.
    pub(super) fn is_overfull(&self, now: Mono, limits: BacklogLimits, all_bytes: u64) -> bool {
        if self.is_stuck(now) {
            all_bytes > limits.shared
        } else {
            self.backlog.bytes > limits.moving
        }
    }

    fn sent_in_period(&self) -> u64 {
        self.backlog.sent.saturating_sub(self.sent_before_period)
    }

    fn is_stuck(&self, now: Mono) -> bool {
        self.last_sent_at + STUCK_AFTER < now
    }
}

/// Sets a flag. Returns its new value if that is a change.
fn set_and_return_change(flag: &mut bool, value: bool) -> Option<bool> {
    if *flag == value {
        return None;
    }
    *flag = value;
    Some(value)
}
