//! Decides when a shell sends a request to its node again. It does so only if the earlier try has certainly changed
//! nothing.
//!
//! Each try is an *attempt*. An attempt first needs a *place* in a *window*, which limits how much work of one kind is
//! inside the node. It also has a *limit*: the size of the reply for which the shell has reserved memory. The shell
//! keeps one [`Attempts`] for each request, and asks it what to do after each answer:
//!
//! | the answer | the next attempt |
//! | --- | --- |
//! | busy | Soon, keeping its place. So a slow disk or link fills the window, and further requests are refused. |
//! | still busy after the allowed wait | After a pause, if it is a part of a range read or of a long list of keys. |
//! | the reply exceeds the limit | At once, with a larger limit. |
//! | the leader is handing over | After a pause, until the new one leads. |
//! | unavailable | After a pause, because links come back. [`RetryPolicy`] says for how long. |

use super::ticket::{gate_of, timeout_of};
use super::{Gate, Kind, Ticket};
use crate::model::error::{RequestError, Unavailable};
use crate::model::request::strong::{StrongReply, StrongRequest};
use crate::model::request::{Reply, ReplyLimit, Request};
use crate::model::time::{Micros, Mono};

/// The least limit of a reply that may contain values.
pub const REPLY_LIMIT_MIN: ReplyLimit = ReplyLimit(4 << 10);

/// The size from which a guessed limit counts as large.
///
/// A shell may *guess* the first limit from the size of an earlier reply (`Attempts::begin_with`). A large guess may
/// itself be the reason why a read is refused as busy, so such a read tries again with the least limit.
const LARGE_GUESS_BYTES: u32 = 64 << 10;

/// The most bytes to which `larger_limit` raises a limit as a precaution. The node may still ask for more.
const GENEROUS_LIMIT_MAX: u32 = 1_536 << 10;

/// The first pause before a request is offered again to a node that is busy.
const PAUSE_MIN: Micros = Micros::from_millis(2);

/// The longest such pause.
pub const PAUSE_MAX: Micros = Micros::from_millis(50);

/// The pause of [`Retry::After`].
const PAUSE_BETWEEN_ATTEMPTS: Micros = Micros::from_millis(100);

/// For how long a key of a long list is tried again after it was refused as busy.
const LONG_LIST_WAIT: Micros = Micros::from_millis(5_000);

/// For how long a part of a range read is tried again after it was refused as busy. Other range reads may be the
/// reason, and giving up would waste all earlier parts.
const RANGE_PART_WAIT: Micros = Micros::from_millis(10_000);

/// For how long a request to move a leadership is repeated, while the old leader hands over to the new one.
const HAND_OVER_WAIT: Micros = Micros::from_millis(5_000);

/// For how long a request is tried again while it is unavailable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RetryPolicy {
    /// The request is not repeated.
    None,
    /// The request is repeated within its timeout.
    Timeout,
    /// The client has asked for a list of keys, and this request is for one of them. It is repeated while the list has
    /// time left.
    List {
        /// When the time of the whole list ends.
        until: Mono,
        /// Whether the list is so long that it may itself make the node busy.
        is_long: bool,
    },
}

/// When the next attempt begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Retry {
    /// At once, with another [limit](Attempts::limit).
    Now,
    /// After this pause, or when a link comes up.
    After(Micros),
}

/// The state of a request across all its attempts, from its arrival to its last answer.
#[derive(Clone, Debug)]
pub struct Attempts {
    request: Request,
    /// Names the window in which each attempt needs a place. `None` if the request is not for keys.
    gate: Option<Gate>,
    retry_policy: RetryPolicy,
    /// The timeout of a request that sets none.
    default_timeout: Micros,
    /// The timeout with which this request has arrived.
    timeout: Micros,
    arrived_at: Mono,
    /// How large the reply to the current attempt may be.
    limit: ReplyLimit,
    /// Whether the current attempt is a read with a guessed limit of at least [`LARGE_GUESS_BYTES`].
    is_large_guess: bool,
    /// Whether the current attempt follows one whose reply has exceeded its limit.
    is_continued: bool,
    /// When the current attempt began. During the pause before the next attempt, the time at which that one begins.
    attempt_began: Mono,
    /// When the current attempt got its place, if it has one.
    admitted_at: Option<Mono>,
    /// How long the current attempt may wait for its place and for a busy node. This wait does not count towards the
    /// request's timeout.
    allowed_wait: Micros,
    next_busy_pause: Micros,
}

impl Attempts {
    /// Begins the first attempt. `default_timeout` is the request timeout in the settings.
    #[must_use]
    pub fn new(
        request: Request,
        retry_policy: RetryPolicy,
        default_timeout: Micros,
        now: Mono,
    ) -> Self {
        let gate = gate_of(&request);
        let timeout = timeout_of(&request);
        let limit = match gate {
            // The request is not for keys, so no memory is reserved for its reply.
            None => ReplyLimit::ANY,
            Some(gate) if gate.kind.returns_values() => REPLY_LIMIT_MIN,
            Some(_) => ReplyLimit(0),
        };

        Self {
            request,
            gate,
            retry_policy,
            default_timeout,
            timeout: timeout.unwrap_or(default_timeout),
            arrived_at: now,
            limit,
            is_large_guess: false,
            is_continued: false,
            attempt_began: now,
            admitted_at: None,
            allowed_wait: allowed_wait(timeout, default_timeout),
            next_busy_pause: PAUSE_MIN,
        }
    }

    /// The request, with the timeout of the current attempt.
    #[must_use]
    pub fn request(&self) -> &Request {
        &self.request
    }

    /// The window that the request must pass. `None` unless it is for keys; all other requests need no place.
    #[must_use]
    pub fn gate(&self) -> Option<Gate> {
        self.gate
    }

    /// How large the reply to the current attempt may be.
    #[must_use]
    pub fn limit(&self) -> ReplyLimit {
        self.limit
    }

    /// Gives the first attempt another limit, such as a [guess](super::Admission::guess) from the sizes of earlier
    /// replies.
    pub fn begin_with(&mut self, limit: ReplyLimit) {
        self.limit = limit;
        self.is_large_guess = self.kind() == Some(Kind::Read)
            && (LARGE_GUESS_BYTES..ReplyLimit::ANY.0).contains(&limit.0);
    }

    /// The ticket with which the current attempt asks for a place, if it needs one.
    #[must_use]
    pub fn ticket(&self) -> Option<Ticket> {
        // The ticket tells the window how many bytes to expect: those of the request, and those of a large reply. Every
        // read has a limit of at least `REPLY_LIMIT_MIN`, so only the part of the limit above that minimum counts.
        let large_reply_bytes = match self.limit {
            ReplyLimit::ANY => 0,
            limit => limit.0.saturating_sub(REPLY_LIMIT_MIN.0),
        };
        let bytes = self.request.bytes() + u64::from(large_reply_bytes);
        Some(Ticket {
            gate: self.gate?,
            wait: self.allowed_wait,
            bytes,
            default_timeout: self.default_timeout,
            is_continued: self.is_continued,
        })
    }

    /// Notes that the current attempt goes to the node.
    ///
    /// A window may [allow](super::Admission::wait) a wait that is up to half as long again as usual. The overtime is
    /// taken from the request's timeout, so the client gets its answer no later. For example, an attempt that may wait
    /// for 1 s and gets its place after 1.3 s loses 0.3 s of its timeout.
    pub fn on_admitted(&mut self, now: Mono) {
        let overtime_max = Micros(self.allowed_wait.0 / 2);
        // Subtracting a later time gives zero, so there is no overtime within the usual wait.
        let overtime = (now - (self.attempt_began + self.allowed_wait)).min(overtime_max);
        // The overtime is deducted only once for each attempt.
        if overtime.0 > 0 && self.admitted_at.is_none() {
            self.request.deduct(overtime, self.default_timeout);
        }
        self.admitted_at = Some(now);
    }

    /// How long the request may keep its place without an answer. This applies only if its timeout is longer than the
    /// default. A request that takes so long waits for something other than the node, such as a write in its causal
    /// context, and should not keep others out.
    #[must_use]
    pub fn keeps_place_for(&self) -> Option<Micros> {
        if self.gate.is_some() && self.timeout > self.default_timeout {
            Some(self.default_timeout)
        } else {
            None
        }
    }

    /// Returns the pause before the request is offered again to a node that is busy. The pause doubles with each call,
    /// up to `longest`. Returns `None` if the attempt has waited for too long, and has thus failed.
    pub fn pause_while_busy(&mut self, longest: Micros, now: Mono) -> Option<Micros> {
        let pause = self.next_busy_pause.min(longest).clamp(PAUSE_MIN, PAUSE_MAX);
        self.next_busy_pause = Micros(2 * pause.0);

        let has_time = now + pause <= self.attempt_began + self.allowed_wait;
        if has_time { Some(pause) } else { None }
    }

    /// Prepares another attempt after one has failed; `None` if the client gets this error.
    pub fn next(&mut self, error: &RequestError, now: Mono) -> Option<Retry> {
        // Reset what belongs to the attempt that has failed.
        let was_large_guess = core::mem::take(&mut self.is_large_guess);
        let admitted_at = self.admitted_at.take().unwrap_or(now);
        self.next_busy_pause = PAUSE_MIN;

        let growth = match self.kind() {
            Some(Kind::Scan) => Growth::Fourfold,
            Some(_) => Growth::AsNeeded,
            // The request needs no place, like that of a watch.
            None => Growth::Twofold,
        };

        // If another limit may help, the next attempt begins at once. Otherwise `retry_later` decides.
        let larger = larger_limit(self.limit, growth, error);
        self.is_continued = larger.is_some();
        self.limit = match larger {
            Some(limit) => limit,
            // The guess was the size of another request's reply, and must not get this request refused.
            None if was_large_guess && *error == RequestError::Busy => REPLY_LIMIT_MIN,
            None => return self.retry_later(error, now),
        };

        // The next attempt gets only what is left of the wait and of the timeout. The two are counted separately, so
        // the time in the queue never shortens the time that the node has for the request.
        let waited = admitted_at - self.attempt_began;
        self.allowed_wait = Micros(self.allowed_wait.0.saturating_sub(waited.0));
        self.request.deduct(now - admitted_at, self.default_timeout);
        self.attempt_began = now;
        Some(Retry::Now)
    }

    /// Prepares another attempt if a reply says that the work has only begun; `None` if the client gets this reply.
    /// This applies only to a request for a new leader, which is repeated until the reply names that leader.
    pub fn next_after(&mut self, reply: &Reply, now: Mono) -> Option<Retry> {
        let Request::Strong { request: StrongRequest::MoveLeader { to, .. }, .. } = self.request
        else {
            return None;
        };

        self.attempt_began = now + PAUSE_BETWEEN_ATTEMPTS;
        let has_moved = *reply == Reply::Strong(StrongReply::Leader(to));
        let may_ask_again =
            self.retry_policy != RetryPolicy::None && now < self.arrived_at + HAND_OVER_WAIT;
        if !has_moved && may_ask_again { Some(Retry::After(PAUSE_BETWEEN_ATTEMPTS)) } else { None }
    }

    /// Prepares an attempt after a pause, if the error and the retry policy allow one.
    fn retry_later(&mut self, error: &RequestError, now: Mono) -> Option<Retry> {
        self.attempt_began = now + PAUSE_BETWEEN_ATTEMPTS;

        let may_retry = match (error, self.retry_policy) {
            // `next` has found no larger limit, so waiting does not help either.
            (RequestError::Unavailable(Unavailable::ReplyTooLarge { .. }), _) => false,
            (RequestError::Unavailable(_), RetryPolicy::Timeout) => {
                let time_left = self.shorten_timeout();
                // With less time left, a write might begin but not end in time.
                time_left > PAUSE_BETWEEN_ATTEMPTS
            }
            (RequestError::Unavailable(_), RetryPolicy::List { until, .. }) => now < until,
            (RequestError::Busy, RetryPolicy::List { is_long, .. }) => {
                is_long && now < self.arrived_at + LONG_LIST_WAIT
            }
            (RequestError::Busy, RetryPolicy::Timeout) => {
                self.is_part_of_range() && now < self.arrived_at + RANGE_PART_WAIT
            }
            _ => false,
        };

        // Unlike an attempt that begins at once, one after a pause gets a whole new wait.
        self.allowed_wait = allowed_wait(timeout_of(&self.request), self.default_timeout);
        if may_retry { Some(Retry::After(PAUSE_BETWEEN_ATTEMPTS)) } else { None }
    }

    /// Sets the request's timeout to the time that is left when the next attempt begins, and returns that time.
    ///
    /// Some kinds of request have no field for a timeout. Those stay as they are, and the default timeout is assumed.
    fn shorten_timeout(&mut self) -> Micros {
        let Some(timeout) = self.request.timeout_mut() else {
            return self.arrived_at + self.default_timeout - self.attempt_began;
        };
        let time_left = self.arrived_at + self.timeout - self.attempt_began;
        *timeout = Some(time_left);
        time_left
    }

    /// Whether the request reads a part of a range of `strong` that has more than one key.
    fn is_part_of_range(&self) -> bool {
        matches!(self.request, Request::Strong { request: StrongRequest::Range { .. }, .. })
            && self.kind() == Some(Kind::Scan)
    }

    fn kind(&self) -> Option<Kind> {
        self.gate.map(|gate| gate.kind)
    }
}

/// How long an attempt may wait: half of its timeout, but no more than half of the default one.
fn allowed_wait(timeout: Option<Micros>, default_timeout: Micros) -> Micros {
    let shorter = timeout.unwrap_or(default_timeout).min(default_timeout);
    Micros(shorter.0 / 2)
}

/// By how much a limit grows if it was too low. A page of a scan or the changes for a watch may have grown by the next
/// attempt, so these get room to spare.
#[derive(Clone, Copy)]
pub(super) enum Growth {
    AsNeeded,
    Twofold,
    Fourfold,
}

/// The limit for the next attempt, if the error says that `limit` was too low.
pub(super) fn larger_limit(
    limit: ReplyLimit,
    growth: Growth,
    error: &RequestError,
) -> Option<ReplyLimit> {
    let RequestError::Unavailable(Unavailable::ReplyTooLarge { bytes }) = *error else {
        return None;
    };
    if bytes <= limit.0 {
        return None;
    }

    let factor = match growth {
        Growth::AsNeeded => 1,
        Growth::Twofold => 2,
        Growth::Fourfold => 4,
    };
    let grown = limit.0.saturating_mul(factor).clamp(REPLY_LIMIT_MIN.0, GENEROUS_LIMIT_MAX);
    Some(ReplyLimit(bytes.max(grown)))
}
