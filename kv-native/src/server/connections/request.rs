//! Wraps the body of an HTTP request, so that it is read only into reserved memory, and must arrive in time.
//!
//! *Room* is memory that was reserved for bytes which have not arrived yet. A body whose length is known gets its room
//! before its first byte is read, so uploads do not starve each other halfway. A body of gRPC gets room for a whole
//! message as soon as the length of that message has arrived.
//!
//! A client has a credit of time for pauses. Waiting for the client uses the credit up, and each `RATE_MIN` bytes earn
//! one second back. Once no credit is left, the body fails.
//!
//! If a handler drops a body unread, the rest is read and discarded. Otherwise, the client would see a broken pipe
//! instead of the answer.

use std::error::Error;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use axum::body::{Body, HttpBody};
use axum::http::Version;
use axum::http::header::{CONTENT_TYPE, EXPECT};
use axum::http::request::Parts;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::{FutureExt, StreamExt};
use http_body::{Frame, SizeHint};
use tokio::time::{Instant, Sleep, sleep, timeout};
use tonic::Status;

use super::{Connection, SEND_WAIT};
use crate::server::limits::{Cause, Claim, Reservation, Shortage, with_copies};

/// A body must arrive at least this fast, in bytes per second, apart from pauses.
pub(super) const RATE_MIN: u64 = 16 << 10;

/// The most room that a body of known length reserves before its first byte, in bytes. The rest of the body gets room
/// as it arrives, because a longer body is usually a list, whose handler frees memory as it proceeds.
const FIRST_ROOM_BYTES_MAX: u64 = 9 << 20;

/// The longest body of a caller who lacks a required token, in bytes. Any login fits.
const OUTSIDER_BYTES_MAX: u64 = 64 << 10;

/// How much of an unread body is drained, in bytes.
const DRAINED_BYTES_MAX: usize = 96 << 20;

/// The length of the prefix of a gRPC message: a flag, and four bytes of length.
const PREFIX_BYTES: u8 = 5;

/// A body that fails with a [`Status`] if there is no room for it or it is too slow. gRPC passes that on to its client.
pub(super) struct RequestBody {
    inner: Body,
    reservation: Reservation,
    connection: Arc<Connection>,
    /// Only a body of HTTP/1 may wait for room, and is drained. With HTTP/2, a waiting body would hold up the other
    /// requests on its connection, and a dropped body needs no draining.
    is_http_1: bool,
    /// The position in the stream of messages, if the body is gRPC.
    grpc: Option<GrpcMessages>,
    /// Whether more of the body is on its way, so that it must be drained if it is dropped. A client that sends
    /// `Expect: 100-continue` waits for permission, which the first poll gives.
    is_more_coming: bool,
    /// Whether the body has been polled.
    has_begun: bool,
    /// For how many more bytes there is room.
    room: u64,
    /// For how many more bytes room may still be reserved. Only callers who lack a required token have a limit.
    reservable_bytes: u64,
    memory_wait: Option<MemoryWait>,
    /// How much longer the client may pause.
    pause_left: Duration,
    /// When the current pause becomes too long; `None` while data arrives.
    deadline: Option<Pin<Box<Sleep>>>,
}

struct MemoryWait {
    growth: BoxFuture<'static, Result<(), Shortage>>,
    /// The frame that has arrived, and is passed on once there is room for it.
    frame: Option<Frame<Bytes>>,
}

/// Follows the messages of a gRPC body. Each begins with its length, and its decoder allocates that much at once.
#[derive(Default)]
struct GrpcMessages {
    /// The part of the next prefix that has arrived, as a big-endian number.
    prefix: u64,
    /// How many bytes of that prefix have arrived.
    prefix_bytes: u8,
    /// How many bytes of the current message are still to come.
    message_bytes_left: u64,
}

/// Why this process stopped reading the body of a request; `None` if the peer or the network failed.
pub(crate) fn status_of(error: &axum::Error) -> Option<&Status> {
    std::iter::successors(error.source(), |&error| error.source())
        .find_map(|error| error.downcast_ref())
}

impl RequestBody {
    pub(super) fn new(
        inner: Body,
        head: &Parts,
        claim: &Claim,
        reservation: &Reservation,
        connection: &Arc<Connection>,
    ) -> Self {
        reservation.set_receiving(true);
        Self {
            inner,
            reservation: reservation.clone(),
            connection: Arc::clone(connection),
            is_http_1: head.version < Version::HTTP_2,
            grpc: is_grpc(head).then(GrpcMessages::default),
            is_more_coming: !head.headers.contains_key(EXPECT),
            has_begun: false,
            room: 0,
            reservable_bytes: if claim.is_known { u64::MAX } else { OUTSIDER_BYTES_MAX },
            memory_wait: None,
            pause_left: SEND_WAIT.min(connection.all.limits.idle),
            deadline: None,
        }
    }

    /// Makes room for this many more bytes. If the memory is not free, a body of HTTP/1 still gets `Ok`, but has
    /// [`Self::memory_wait`] set, and must not be read until that wait has ended.
    fn make_room(&mut self, bytes: u64) -> Result<(), Status> {
        let Some(reservable_bytes) = self.reservable_bytes.checked_sub(bytes) else {
            self.reservation.count_refusal();
            return Err(Status::out_of_range(format!(
                "without a token, a body may have at most {OUTSIDER_BYTES_MAX} bytes; nothing was changed. Send less, or send a token"
            )));
        };
        self.reservable_bytes = reservable_bytes;
        self.room += bytes;

        // The process copies the bytes while it handles them, so they need a multiple of their size.
        let memory = with_copies(bytes);
        match self.reservation.try_grow(memory) {
            Ok(()) => Ok(()),
            Err(Shortage::Busy) if self.is_http_1 => {
                let reservation = self.reservation.clone();
                let growth = async move { reservation.grow(memory).await }.boxed();
                self.memory_wait = Some(MemoryWait { growth, frame: None });
                Ok(())
            }
            Err(shortage) => {
                self.reservation.count_refusal();
                Err(no_room(shortage))
            }
        }
    }

    /// Counts data that has arrived, and makes room for it if there is none yet.
    fn receive(&mut self, data: &[u8]) -> Result<(), Status> {
        let bytes = data.len() as u64;

        // The client loses the time for which it has paused, and earns time with each byte.
        if let Some(deadline) = self.deadline.take() {
            self.pause_left = deadline.deadline().saturating_duration_since(Instant::now());
        }
        let pause_max = SEND_WAIT.min(self.connection.all.limits.idle);
        if self.pause_left < pause_max {
            let earned = Duration::from_micros(bytes * 1_000_000 / RATE_MIN);
            self.pause_left = pause_max.min(self.pause_left + earned);
        }

        // A body of gRPC also needs room for the rest of the message that has begun.
        let announced = self.grpc.as_mut().map_or(0, |messages| messages.follow(data));
        let needed = bytes + announced;
        if self.room < needed {
            self.make_room(needed - self.room)?;
        }
        self.room -= bytes;
        Ok(())
    }

    /// Whether the body is a stream that has sent only whole messages so far. Its client may then pause for any time.
    fn is_between_messages(&self) -> bool {
        self.reservation.is_stream() && self.grpc.as_ref().is_some_and(GrpcMessages::are_complete)
    }

    /// Completes with the error for the client once it has paused for too long.
    fn poll_deadline(&mut self, context: &mut Context<'_>) -> Poll<Status> {
        let pause_left = self.pause_left;
        let deadline = self.deadline.get_or_insert_with(|| Box::pin(sleep(pause_left)));
        ready!(deadline.poll_unpin(context));

        // The client is too slow, so the rest of its body is not drained.
        self.is_more_coming = false;
        self.connection.all.limits.refusals.count(Cause::SlowUpload, self.reservation.client());
        Poll::Ready(Status::deadline_exceeded(format!(
            "the request body has paused for too long, or arrives with less than {} KiB per second; nothing was changed. Send the request again",
            RATE_MIN >> 10
        )))
    }

    /// Yields the next frame of the body, once there is room for it.
    fn poll_next(
        &mut self,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        if !self.has_begun {
            self.has_begun = true;
            if let Some(bytes) = self.inner.size_hint().exact() {
                self.make_room(bytes.min(FIRST_ROOM_BYTES_MAX)).map_err(axum::Error::new)?;
            }
        }

        loop {
            // Nothing more is read while the body waits for memory.
            if let Some(memory_wait) = &mut self.memory_wait {
                let reserved = ready!(memory_wait.growth.poll_unpin(context));
                let frame = memory_wait.frame.take();
                self.memory_wait = None;
                reserved.map_err(|shortage| axum::Error::new(no_room(shortage)))?;
                if let Some(frame) = frame {
                    return Poll::Ready(Some(Ok(frame)));
                }
            }

            self.is_more_coming = true;
            let frame = match Pin::new(&mut self.inner).poll_frame(context) {
                Poll::Ready(Some(Ok(frame))) => frame,
                Poll::Ready(end) => {
                    self.is_more_coming = false;
                    return Poll::Ready(end);
                }
                Poll::Pending if self.is_between_messages() => return Poll::Pending,
                Poll::Pending => {
                    let too_slow = ready!(self.poll_deadline(context));
                    return Poll::Ready(Some(Err(axum::Error::new(too_slow))));
                }
            };

            if let Some(data) = frame.data_ref() {
                self.receive(data).map_err(axum::Error::new)?;
            }
            match &mut self.memory_wait {
                Some(memory_wait) => memory_wait.frame = Some(frame),
                None => return Poll::Ready(Some(Ok(frame))),
            }
        }
    }
}

impl GrpcMessages {
    /// Whether all messages that have begun have also ended.
    fn are_complete(&self) -> bool {
        self.message_bytes_left == 0 && self.prefix_bytes == 0
    }

    /// Follows the messages through the next piece of the body. Returns how many bytes of the last message are still to
    /// come.
    fn follow(&mut self, mut data: &[u8]) -> u64 {
        loop {
            // Skip what belongs to the current message.
            let skipped = self.message_bytes_left.min(data.len() as u64);
            self.message_bytes_left -= skipped;
            let [byte, rest @ ..] = &data[skipped as usize..] else {
                return self.message_bytes_left;
            };
            data = rest;

            // The byte after it belongs to the prefix of the next message.
            self.prefix = self.prefix << 8 | u64::from(*byte);
            self.prefix_bytes += 1;
            if self.prefix_bytes == PREFIX_BYTES {
                // The last four bytes of the prefix are the length.
                self.message_bytes_left = self.prefix & u64::from(u32::MAX);
                self.prefix = 0;
                self.prefix_bytes = 0;
            }
        }
    }
}

/// Whether a request is a call of gRPC. The content type alone does not say so, because other paths take bodies of any
/// type. So the path must also have the form `/package.Service/Method`.
fn is_grpc(head: &Parts) -> bool {
    let Some(content_type) = head.headers.get(CONTENT_TYPE) else { return false };
    content_type.as_bytes().starts_with(b"application/grpc")
        && head.uri.path().split('/').nth(1).is_some_and(|service| service.contains('.'))
}

fn no_room(shortage: Shortage) -> Status {
    match shortage {
        Shortage::Busy => Status::unavailable(shortage.message()),
        Shortage::TooLarge => Status::out_of_range(shortage.message()),
    }
}

impl HttpBody for RequestBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        self.get_mut().poll_next(context)
    }

    fn is_end_stream(&self) -> bool {
        self.memory_wait.is_none() && self.inner.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.inner.size_hint()
    }
}

impl Drop for RequestBody {
    fn drop(&mut self) {
        self.reservation.set_receiving(false);
        if self.is_http_1 && self.is_more_coming && !self.inner.is_end_stream() {
            tokio::spawn(drain(std::mem::take(&mut self.inner), Arc::clone(&self.connection)));
        }
    }
}

/// Reads and discards the rest of a body, up to about `DRAINED_BYTES_MAX` bytes.
///
/// After each [`SEND_WAIT`], the draining stops if the connection is idle. A connection is idle once its answer has
/// been sent, and may then also be closed to make room for another.
async fn drain(rest: Body, connection: Arc<Connection>) {
    let mut draining = pin!(async {
        let mut rest = rest.into_data_stream();
        let mut bytes = 0;
        while let Some(data) = rest.next().await
            && bytes < DRAINED_BYTES_MAX
        {
            let Ok(data) = data else {
                // The client has left. The HTTP library would not notice, so the connection's task is told.
                connection.abandoned.notify_one();
                return;
            };
            bytes += data.len();
        }
        connection.note_use();
    });

    loop {
        let has_ended = timeout(SEND_WAIT, &mut draining).await.is_ok();
        if has_ended || connection.activity.is_idle() {
            break;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_length_of_each_grpc_message_is_found_however_the_body_is_split() {
        let body = b"\0\0\0\0\x02ab\x01\0\x40\0\0abc";
        for size in 1..=body.len() {
            let mut messages = GrpcMessages::default();
            let message_bytes_left = body.chunks(size).map(|data| messages.follow(data)).last();
            assert_eq!(message_bytes_left, Some((4 << 20) - 3));
        }
    }
}
