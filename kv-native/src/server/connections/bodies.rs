//! The bodies of requests and answers: each counts towards the limits.
//!
//! A body counts by what has arrived, not by its announced length. Its share is released when the request
//! is answered, or when the last byte of the answer was passed to the operating system. An answer that
//! reports the outcome of a write is never refused.

use std::error::Error;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use axum::body::{Body, HttpBody};
use axum::extract::Request;
use axum::http::Method;
use axum::response::Response;
use bytes::Bytes;
use http_body::{Frame, SizeHint};
use tokio::time::{Sleep, sleep};
use tonic::Status;

use super::{ActiveRequest, Connections, Peer};
use crate::server::link::LINK;

/// The first bytes of each body do not count towards the limit. They are about as many as a connection
/// takes anyway. So small values are served even while large ones use up all memory.
const UNCOUNTED: u64 = 16 << 10;

/// Lets a request through if the limits allow it. Otherwise, `refuse` makes an answer from the reason.
pub(crate) async fn admit<F: Future<Output = Response>>(
    peer: &Peer,
    request: Request,
    refuse: impl Fn(String) -> Response,
    next: impl FnOnce(Request) -> F,
) -> Response {
    let all = Arc::clone(&peer.connection.all);
    let refused = |message: String| {
        all.refused.fetch_add(1, Ordering::Relaxed);
        refuse(message)
    };
    let Some(active) = peer.connection.begin(request.uri().path() == LINK) else {
        let most = all.busy_max();
        return refused(format!(
            "{most} connections have an open request, and this node allows no more (--max-connections); nothing was changed. Try again shortly or ask another node"
        ));
    };
    let only_reads = matches!(*request.method(), Method::GET | Method::HEAD);
    let memory = Arc::new(BodyMemory::new(&all));
    let request = request.map(|body| match body.is_end_stream() {
        true => body,
        false => Body::new(RequestBody::new(body, &memory)),
    });
    let response = next(request).await;
    drop(memory);
    let size = response.body().size_hint();
    if size.exact().is_some_and(|bytes| bytes <= UNCOUNTED) {
        return response;
    }
    if only_reads && !all.has_room(size.lower()) {
        return refused(no_room(&all));
    }
    response.map(|inner| Body::new(AnswerBody { inner, active: Arc::new(active) }))
}

/// Why this node stopped reading the body of a request; `None` if the peer or the network failed.
pub(crate) fn status_of(error: &axum::Error) -> Option<&Status> {
    let mut source = error.source();
    while let Some(error) = source {
        if let Some(status) = error.downcast_ref() {
            return Some(status);
        }
        source = error.source();
    }
    None
}

fn no_room(all: &Connections) -> String {
    format!(
        "the bodies of other requests are using all of the {} MiB that this node has for them (--body-memory); nothing was changed. Try again shortly or ask another node",
        all.limits.body_bytes >> 20
    )
}

impl Connections {
    fn has_room(&self, bytes: u64) -> bool {
        let taken = self.body_bytes.load(Ordering::Relaxed);
        taken.saturating_add(bytes) <= self.limits.body_bytes
    }
}

/// The memory that a body takes, released when this is dropped.
struct BodyMemory {
    all: Arc<Connections>,
    bytes: AtomicU64,
}

impl BodyMemory {
    fn new(all: &Arc<Connections>) -> Self {
        Self { all: Arc::clone(all), bytes: AtomicU64::new(0) }
    }

    fn add(&self, bytes: u64) {
        self.all.body_bytes.fetch_add(bytes, Ordering::Relaxed);
        self.bytes.fetch_add(bytes, Ordering::Relaxed);
    }

    fn release(&self) {
        self.all.body_bytes.fetch_sub(self.bytes.swap(0, Ordering::Relaxed), Ordering::Relaxed);
    }
}

impl Drop for BodyMemory {
    fn drop(&mut self) {
        self.release();
    }
}

/// The body of a request. If there is no room for it or nothing more arrives, it fails with a [`Status`],
/// which gRPC passes on to its client. A reader that continues after that must discard the rest.
struct RequestBody {
    inner: Body,
    memory: Arc<BodyMemory>,
    seen: u64,
    refused: bool,
    /// When the body fails, unless more of it arrives before then.
    stalled: Option<Pin<Box<Sleep>>>,
}

impl RequestBody {
    fn new(inner: Body, memory: &Arc<BodyMemory>) -> Self {
        Self { inner, memory: Arc::clone(memory), seen: 0, refused: false, stalled: None }
    }

    /// Counts bytes that have arrived, if there is room for them.
    fn count(&mut self, bytes: u64) -> Result<(), Status> {
        self.seen = self.seen.saturating_add(bytes);
        if self.refused || self.seen <= UNCOUNTED {
            return Ok(());
        }
        if self.memory.all.has_room(bytes) {
            self.memory.add(bytes);
            return Ok(());
        }
        self.refused = true;
        self.memory.release();
        self.memory.all.refused.fetch_add(1, Ordering::Relaxed);
        Err(Status::resource_exhausted(no_room(&self.memory.all)))
    }
}

fn stalled(most: Duration) -> Status {
    Status::deadline_exceeded(format!(
        "the request body has stalled for {most:?} (--idle-timeout); nothing was changed. Send the request again"
    ))
}

impl HttpBody for RequestBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let Poll::Ready(frame) = Pin::new(&mut self.inner).poll_frame(context) else {
            let most = self.memory.all.limits.idle;
            let wait = self.stalled.get_or_insert_with(|| Box::pin(sleep(most)));
            ready!(wait.as_mut().poll(context));
            self.stalled = None;
            return Poll::Ready(Some(Err(axum::Error::new(stalled(most)))));
        };
        self.stalled = None;
        if let Some(Ok(frame)) = &frame
            && let Some(data) = frame.data_ref()
            && let Err(status) = self.count(data.len() as u64)
        {
            return Poll::Ready(Some(Err(axum::Error::new(status))));
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.inner.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.inner.size_hint()
    }
}

/// The body of an answer.
struct AnswerBody {
    inner: Body,
    active: Arc<ActiveRequest>,
}

/// A part of an answer that is still being sent.
struct AnswerPart {
    bytes: Bytes,
    _memory: BodyMemory,
    _active: Arc<ActiveRequest>,
}

impl AsRef<[u8]> for AnswerPart {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl AnswerBody {
    fn counted(&self, bytes: Bytes) -> Bytes {
        let length = bytes.len() as u64;
        if length <= UNCOUNTED {
            return bytes;
        }
        let memory = BodyMemory::new(&self.active.0.all);
        memory.add(length);
        let _active = Arc::clone(&self.active);
        Bytes::from_owner(AnswerPart { bytes, _memory: memory, _active })
    }
}

impl HttpBody for AnswerBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let frame = ready!(Pin::new(&mut self.inner).poll_frame(context));
        Poll::Ready(
            frame.map(|frame| frame.map(|frame| frame.map_data(|bytes| self.counted(bytes)))),
        )
    }

    fn is_end_stream(&self) -> bool {
        self.inner.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.inner.size_hint()
    }
}
