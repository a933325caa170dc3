//! Sends an HTTP answer so that a client which does not read cannot keep the server's memory.
//!
//! A request holds a *slot*, which is its place among the open requests of its client, and a reservation of memory.
//! [`send`] wraps the answer's body so that the request keeps both until the last byte has left.
//!
//! The body yields the answer in *frames*, which may be large. What the HTTP library has taken cannot be taken back, so
//! the library gets only small copies of a frame's bytes, the *slices*. If the client stops reading, the answer is
//! ended in two steps, each after [`READ_WAIT`]. First the body is dropped, with whatever produces it. Then, if the
//! library still holds a slice, the connection is closed.
//!
//! Times of the type `u64` are milliseconds on the coarse clock that all connections share, `all.now()`.

use std::pin::Pin;
use std::sync::{Arc, Mutex, Weak};
use std::task::{Context, Poll};

use axum::body::{Body, HttpBody};
use axum::http::HeaderValue;
use axum::http::header::CONTENT_LENGTH;
use axum::response::Response;
use bytes::{Buf, Bytes};
use http_body::{Frame, SizeHint};

use super::streams::{Lasting, UnsentRefusal};
use super::{ActiveRequest, Connection, READ_WAIT};
use crate::server::limits::{Cause, Permit, Reservation};
use crate::server::mutex::lock;

/// How many bytes the HTTP library gets at a time.
const SLICE_BYTES: usize = 32 << 10;

/// Makes a last frame, which tells a client that has not read for too long why its stream ends.
///
/// A handler attaches the notice to its response as an extension. Without a notice, or in the middle of a frame, the
/// answer just breaks off.
#[derive(Clone, Debug)]
pub(crate) struct TimeoutNotice(pub(crate) fn() -> Bytes);

/// What a request keeps until its answer has left. The fields whose names begin with `_` are only held: dropping them
/// frees the request's places.
pub(super) enum RequestGuards {
    /// `active` keeps the connection from counting as idle. Only a call that may stay open for any time has `_lasting`.
    Admitted { active: ActiveRequest, _slot: Permit, _lasting: Option<Lasting> },
    /// The request got no slot, and its answer says so.
    Refused(UnsentRefusal),
}

/// Watches an answer without keeping it alive. The connection has a list of these, whose deadlines a timer checks.
#[derive(Debug)]
pub(super) struct Sending {
    /// Gone once the HTTP library has dropped the body, or from the start if the response has none.
    answer: Weak<Mutex<Answer>>,
    /// Gone once the library has dropped the body and all slices.
    guards: Weak<RequestGuards>,
    /// When the body was found to be finished or dropped. From then on, only slices in the HTTP library are left.
    ended_at: Option<u64>,
}

/// What is left to send.
#[derive(Debug)]
struct Answer {
    /// `None` once the answer was ended early.
    body: Option<Body>,
    frame_rest: Bytes,
    reservation: Reservation,
    /// Since when the answer has waited for the client to read; `None` while the body has nothing to send.
    unread_since: Option<u64>,
    timeout_notice: Option<TimeoutNotice>,
}

/// The body that the HTTP library polls. It hands out the answer in [`Slice`]s.
struct AnswerBody {
    answer: Arc<Mutex<Answer>>,
    guards: Arc<RequestGuards>,
}

/// Bytes that the HTTP library has not sent yet. While they exist, their request counts as open.
struct Slice {
    bytes: Bytes,
    _guards: Arc<RequestGuards>,
}

/// Makes a response count towards the limits while it is sent.
pub(super) fn send(
    mut response: Response,
    reservation: Reservation,
    guards: Arc<RequestGuards>,
) -> Response {
    let answer = Arc::new(Mutex::new(Answer {
        body: Some(std::mem::take(response.body_mut())),
        frame_rest: Bytes::new(),
        reservation,
        unread_since: Some(guards.connection().all.now()),
        timeout_notice: response.extensions_mut().remove(),
    }));
    Sending::begin(Arc::downgrade(&answer), &guards);
    response.map(|_| Body::new(AnswerBody { answer, guards }))
}

/// Like [`send`], for a response of HTTP/2 without a body.
///
/// Without a body, there is no slice to keep the request open. So the value of `Content-Length` is made a slice: the
/// HTTP library drops it, and `guards` with it, once the headers have left.
pub(super) fn send_head(mut response: Response, guards: Arc<RequestGuards>) -> Response {
    Sending::begin(Weak::new(), &guards);

    let length = response.headers().get(CONTENT_LENGTH).map_or(&b"0"[..], HeaderValue::as_bytes);
    let holder =
        Bytes::from_owner(Slice { bytes: Bytes::copy_from_slice(length), _guards: guards });
    let value = HeaderValue::from_maybe_shared(holder).expect("it was a valid value before");
    response.headers_mut().insert(CONTENT_LENGTH, value);
    response
}

impl RequestGuards {
    fn connection(&self) -> &Connection {
        match self {
            Self::Admitted { active, .. } => &active.0,
            Self::Refused(refusal) => refusal.connection(),
        }
    }
}

impl Sending {
    fn begin(answer: Weak<Mutex<Answer>>, guards: &Arc<RequestGuards>) {
        let sending = Self { answer, guards: Arc::downgrade(guards), ended_at: None };
        lock(&guards.connection().activity.answers).push(sending);
    }

    /// Ends an answer that is not read, and later closes its connection. Returns false once everything has left, so
    /// that the answer need not be watched any more.
    pub(super) fn keep_deadlines(&mut self) -> bool {
        let Some(guards) = self.guards.upgrade() else { return false };
        let Connection { all, activity, address, .. } = guards.connection();
        let is_overdue = |since| all.is_overdue(since, READ_WAIT);

        let answer = self.answer.upgrade();
        let has_ended = answer.as_ref().is_none_or(|answer| {
            let mut answer = lock(answer);
            answer.end_if_unread(is_overdue);
            answer.body.is_none()
        });
        if has_ended && self.ended_at.is_none() {
            self.ended_at = Some(all.now());
        }

        if self.ended_at.is_some_and(is_overdue) {
            let was_open = activity.close();
            // If the answer still exists, `end_if_unread` has ended it, and has counted the slow client already.
            if was_open && answer.is_none() {
                all.limits.refusals.count(Cause::SlowDownload, address);
            }
        }
        true
    }
}

impl Answer {
    /// Ends the answer if the client has left it unread since a time that `is_overdue`.
    fn end_if_unread(&mut self, is_overdue: impl Fn(u64) -> bool) {
        let has_ended = self.body.is_none();
        if !self.unread_since.is_some_and(is_overdue) || has_ended {
            return;
        }
        self.body = None;

        // A notice in the middle of a frame would corrupt the stream.
        if !self.frame_rest.is_empty() {
            self.timeout_notice = None;
        }
        self.frame_rest = Bytes::new();

        self.reservation.resize(0);
        let refusals = &self.reservation.limits().refusals;
        refusals.count(Cause::SlowDownload, self.reservation.client());
    }

    /// A copy of the next slice of the body.
    fn poll_next(
        &mut self,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        if self.frame_rest.is_empty() {
            let Some(body) = &mut self.body else { return Poll::Ready(Some(self.last_frame())) };
            match Pin::new(body).poll_frame(context) {
                Poll::Ready(Some(Ok(frame))) if frame.is_data() => {
                    self.frame_rest = frame.into_data().unwrap_or_default();
                }
                other => return other,
            }
            // The values from which the frame was encoded are gone now, so only the frame still needs memory.
            self.reservation.resize(self.frame_rest.len() as u64);
        }

        let length = self.frame_rest.len().min(SLICE_BYTES);
        let slice = Bytes::copy_from_slice(&self.frame_rest[..length]);
        self.frame_rest.advance(slice.len());
        if self.frame_rest.is_empty() {
            // An empty rest would still keep the frame's memory.
            self.frame_rest = Bytes::new();
            self.reservation.resize(0);
        }
        Poll::Ready(Some(Ok(Frame::data(slice))))
    }

    /// The end of an answer that was not read in time: its notice, or else an error that breaks it off.
    fn last_frame(&mut self) -> Result<Frame<Bytes>, axum::Error> {
        let Some(TimeoutNotice(text)) = self.timeout_notice.take() else {
            return Err(axum::Error::new("the client did not read"));
        };
        // With an empty body, the next poll ends the stream cleanly.
        self.body = Some(Body::empty());
        Ok(Frame::data(text()))
    }
}

impl HttpBody for AnswerBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let mut answer = lock(&self.answer);
        let polled = answer.poll_next(context);
        // The library polls again only when it has room, so the client's time to read starts with each slice. If the
        // body has nothing ready, the client is not to blame for the wait.
        answer.unread_since =
            if polled.is_ready() { Some(self.guards.connection().all.now()) } else { None };

        let with_guards =
            |bytes| Bytes::from_owner(Slice { bytes, _guards: Arc::clone(&self.guards) });
        polled.map_ok(|frame| frame.map_data(with_guards))
    }

    fn is_end_stream(&self) -> bool {
        let answer = lock(&self.answer);
        answer.frame_rest.is_empty() && answer.body.as_ref().is_some_and(Body::is_end_stream)
    }

    fn size_hint(&self) -> SizeHint {
        let answer = lock(&self.answer);
        match answer.body.as_ref().and_then(|body| body.size_hint().exact()) {
            Some(bytes) => SizeHint::with_exact(bytes + answer.frame_rest.len() as u64),
            None => SizeHint::new(),
        }
    }
}

impl AsRef<[u8]> for Slice {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

#[cfg(test)]
mod tests {
    use std::task::Waker;
    use std::time::Duration;

    use futures_util::stream;

    use super::*;
    use crate::server::limits::{Budget, Limits, Program};

    /// The frames of an endless stream whose client reads one slice, pauses for too long, and then reads on.
    fn after_a_long_pause(frame_bytes: usize) -> Vec<Result<Bytes, String>> {
        let limits = Limits::new(Budget { mib: 256, program: Program::Node }, 8, 0, Duration::MAX);
        let frames = stream::repeat(Ok::<_, std::fmt::Error>(Bytes::from(vec![0; frame_bytes])));
        let mut answer = Answer {
            body: Some(Body::from_stream(frames)),
            frame_rest: Bytes::new(),
            reservation: Reservation::own(&limits),
            unread_since: Some(1),
            timeout_notice: Some(TimeoutNotice(|| "goodbye".into())),
        };
        let context = &mut Context::from_waker(Waker::noop());
        assert!(answer.poll_next(context).is_ready());
        answer.end_if_unread(|_| true);
        assert_eq!((limits.reserved_bytes(), limits.refusals.counts()["slow_download"]), (0, 1));
        let next = || match answer.poll_next(context) {
            Poll::Ready(frame) => frame,
            Poll::Pending => panic!("the answer has ended"),
        };
        let data = |frame: Result<Frame<Bytes>, axum::Error>| {
            Ok(frame.map_err(|error| error.to_string())?.into_data().unwrap())
        };
        let mut frames: Vec<_> = std::iter::from_fn(next).take(2).map(data).collect();
        frames.dedup();
        frames
    }

    #[test]
    fn an_unread_stream_ends_with_its_farewell_unless_a_frame_is_incomplete() {
        assert_eq!(after_a_long_pause(100), [Ok("goodbye".into())]);
        assert_eq!(after_a_long_pause(1 << 20), [Err("the client did not read".into())]);
    }
}
