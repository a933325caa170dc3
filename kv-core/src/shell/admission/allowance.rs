//! The *allowance*: how many bytes of values one client may have under way in a window of admission control.
//!
//! A *window* limits how much of one kind of work a node takes on. A request is *open*, and its bytes are under way,
//! until it ends.
//!
//! No fixed amount suits every link. Too many bytes queue up on a narrow link until requests time out, and too few
//! leave a link with a long round trip idle. So the allowance adapts, and aims at a *target* time for each request.
//!
//! Each request is a measurement, from [`Allowance::begin`] to [`Allowance::end`]. If 1 MiB was under way and the
//! request took twice the target time, then half a MiB would have met the target. Windows that share a link see the
//! same delay, so together they keep to the target as well (after FAST TCP, by Wei, Jin, Low and Hegde, 2006).
//!
//! Requests use several links. Those on fast links end soon and are replaced, so the whole allowance ends up on the
//! slowest one. That link alone must therefore carry it in time.

use alloc::collections::BTreeSet;

use crate::model::time::{Micros, Mono};
use crate::primitives::injected_bugs::{Bug, is_injected};

/// The greatest allowance, in bytes.
pub(super) const BYTES_MAX: u64 = 2 << 20;

/// The least allowance, in bytes. A slow request does not shrink the allowance if at most this much was under way.
const BYTES_MIN: u64 = 32 << 10;

/// The allowance before anything is known, in bytes for each millisecond of the request timeout.
const FIRST_GUESS_BYTES_PER_MS: u64 = 128;

/// The largest factor by which one round trip raises the allowance. A link may let a short burst pass much faster than
/// a long one.
const GROWTH_FACTOR: u64 = 4;

/// A request has used a faster link than an older one that is still open, if it began later by more than the target
/// time divided by this, plus a round trip.
const OVERTAKING_DIVISOR: u64 = 8;

/// A request of up to this many bytes is *small*: its time hardly depends on the bandwidth.
const SMALL_BYTES: u64 = 4 << 10;

/// The number of bytes that a client may have under way, with the measurements from which it is adjusted.
#[derive(Clone, Debug)]
pub(super) struct Allowance {
    /// The current allowance.
    allowed_bytes: u64,
    /// The bytes of the open requests.
    open_bytes: u64,
    /// The bytes of all requests that have succeeded, except for those that have used a faster link than others.
    finished_bytes: u64,
    /// How long a request takes if it does not wait for others. `None` until a request has succeeded.
    fastest: Option<Micros>,
    /// After a slow request, the allowance does not grow before this time. Otherwise, fast requests on other links
    /// would raise it again while the queue of one link still grows.
    no_growth_until: Mono,
    /// The open requests that are not small, oldest first.
    large_requests: BTreeSet<RequestStart>,
    last_request_number: u64,
}

/// When a request began. The number tells apart requests that began at the same time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct RequestStart {
    at: Mono,
    number: u64,
}

/// A request's own bytes, and the state of the [`Allowance`] when it began.
#[derive(Clone, Copy, Debug)]
pub(super) struct Measurement {
    start: RequestStart,
    request_bytes: u64,
    /// The allowance at that time.
    allowed_bytes: u64,
    /// The bytes of the open requests, including this one.
    open_bytes: u64,
    /// The [`Allowance::finished_bytes`] at that time.
    finished_bytes: u64,
}

impl Allowance {
    pub(super) fn new(timeout: Micros) -> Self {
        Self {
            allowed_bytes: first_guess(timeout),
            open_bytes: 0,
            finished_bytes: 0,
            fastest: None,
            no_growth_until: Mono(0),
            large_requests: BTreeSet::new(),
            last_request_number: 0,
        }
    }

    /// Whether the allowance is still the first guess, and may be too low. The window then lets queued requests wait
    /// longer. A guess that equals `BYTES_MIN` or `BYTES_MAX` does not count.
    pub(super) fn is_guess(&self, timeout: Micros) -> bool {
        self.allowed_bytes == first_guess(timeout)
            && BYTES_MIN < self.allowed_bytes
            && self.allowed_bytes < BYTES_MAX
    }

    pub(super) fn bytes(&self) -> u64 {
        if is_injected(Bug::WindowIgnoresLink) { BYTES_MAX } else { self.allowed_bytes }
    }

    /// Begins to measure a request.
    pub(super) fn begin(&mut self, request_bytes: u64, now: Mono) -> Measurement {
        self.open_bytes += request_bytes;
        self.last_request_number += 1;

        let start = RequestStart { at: now, number: self.last_request_number };
        if request_bytes > SMALL_BYTES {
            self.large_requests.insert(start);
        }

        Measurement {
            start,
            request_bytes,
            allowed_bytes: self.allowed_bytes,
            open_bytes: self.open_bytes,
            finished_bytes: self.finished_bytes,
        }
    }

    /// Ends the measurement of a request. The allowance shrinks if the request was too slow, and may grow otherwise.
    pub(super) fn end(
        &mut self,
        request: Measurement,
        has_succeeded: bool,
        timeout: Micros,
        now: Mono,
    ) {
        // At least a microsecond, because it is used as a divisor.
        let took = (now - request.start.at).max(Micros(1));
        self.open_bytes -= request.request_bytes;
        self.large_requests.remove(&request.start);
        if has_succeeded {
            self.update_fastest(&request, took);
        }

        let target = self.target(timeout);
        if has_succeeded && !self.has_used_faster_link(&request, target) {
            self.finished_bytes += request.request_bytes;
        }

        let was_slow_with_many_bytes = took > target && request.open_bytes > BYTES_MIN;
        if was_slow_with_many_bytes {
            self.shrink(&request, took, target, now);
        } else if has_succeeded && self.no_growth_until <= now {
            self.grow(&request, took, target, now);
        }
    }

    /// Whether a request that has just ended has overtaken a large one that began much earlier.
    fn has_used_faster_link(&self, request: &Measurement, target: Micros) -> bool {
        // A request that is forwarded needs one more round trip, even if no link is full.
        let round_trip = self.fastest.unwrap_or_default();
        let head_start_max = Micros(target.0 / OVERTAKING_DIVISOR + round_trip.0);
        self.large_requests
            .first()
            .is_some_and(|oldest| oldest.at + head_start_max < request.start.at)
    }

    /// Lowers the allowance to the bytes with which a slow request would have met the target. Growth then pauses for as
    /// long as the request was late.
    fn shrink(&mut self, request: &Measurement, took: Micros, target: Micros, now: Mono) {
        let bytes_within_target = request.scale_to_target(request.open_bytes, took, target);
        self.allowed_bytes = self.allowed_bytes.min(bytes_within_target).max(BYTES_MIN);

        let lateness = Micros(took.0 - target.0);
        self.no_growth_until = self.no_growth_until.max(now + lateness);
    }

    /// Raises the allowance to the bytes that would finish within the target time, at the rate at which bytes have
    /// finished during this request.
    fn grow(&mut self, request: &Measurement, took: Micros, target: Micros, now: Mono) {
        let finished_meanwhile = self.finished_bytes - request.finished_bytes;

        // The request may have used a faster link than older large requests that are still open. So if the oldest of
        // them has been open for longer than this request took, the rate is computed with that longer time.
        let longest_time =
            self.large_requests.first().map_or(took, |oldest| took.max(now - oldest.at));
        let bytes_within_target = request.scale_to_target(finished_meanwhile, longest_time, target);

        // A small request may have overtaken the large ones, so the growth is limited by the request's own size. If
        // requests that fill the whole allowance each add this much, it grows by `GROWTH_FACTOR` in one round trip.
        let bytes_max = self.allowed_bytes + request.request_bytes * (GROWTH_FACTOR - 1);
        self.allowed_bytes = bytes_within_target.clamp(self.allowed_bytes, bytes_max);
    }

    fn update_fastest(&mut self, request: &Measurement, took: Micros) {
        // A small request that was alone measures the bare round trip. Its time counts even if it is slower than the
        // fastest so far, because round trips can get longer.
        let is_round_trip =
            request.open_bytes == request.request_bytes && request.request_bytes <= SMALL_BYTES;
        if is_round_trip || self.fastest.is_none_or(|fastest| took <= fastest) {
            self.fastest = Some(took);
        }
    }

    /// How long a request should take: 2.5 times the fastest, but between a quarter and a half of the timeout.
    ///
    /// The factor must be at least 2. Suppose that one large value takes 1 s on a narrow link, and two take 2 s. With a
    /// target below 2 s, the allowance could never grow from one such value to two.
    fn target(&self, timeout: Micros) -> Micros {
        let fastest = self.fastest.unwrap_or_default();
        Micros((fastest.0 / 2 * 5).clamp(timeout.0 / 4, timeout.0 / 2))
    }
}

impl Measurement {
    /// How many bytes would take the `target` time, given that `bytes` have taken the time `took`. Bytes beyond the
    /// allowance at the start of the request do not count, and the result is at most [`GROWTH_FACTOR`] times `bytes`.
    fn scale_to_target(&self, bytes: u64, took: Micros, target: Micros) -> u64 {
        let scaled = bytes.min(self.allowed_bytes) * target.0 / took.0;
        scaled.min(bytes * GROWTH_FACTOR).min(BYTES_MAX)
    }
}

/// The allowance before anything has been measured.
fn first_guess(timeout: Micros) -> u64 {
    (FIRST_GUESS_BYTES_PER_MS * timeout.as_millis()).clamp(BYTES_MIN, BYTES_MAX)
}
