//! Keeps a connection with HTTP/2 alive when its client sends many small messages at once.
//!
//! The HTTP library closes a connection on which about 2,000 small frames are unread. But a client of etcd renews all
//! its leases at once, each in a frame of its own, and faster than the handler reads them.
//!
//! So the socket is read in *chunks* that are too short to hold as many frames. After each chunk, whatever a handler
//! has not read is moved out of the library into the *backlog* of its stream, a buffer in reserved memory. The handler
//! reads its backlog first, and then the rest of the body.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, Weak};
use std::task::{Context, Poll, Waker};

use axum::body::{Body, BodyDataStream};
use bytes::Bytes;
use futures_util::stream::Fuse;
use futures_util::{Stream, StreamExt};
use kv_core::cluster::health::NearLimit;

use crate::server::limits::{Reservation, Shortage};
use crate::server::mutex::lock;

/// How many bytes are read from the socket before the backlogs are filled.
///
/// A frame with a message of gRPC has at least 14 bytes, so a chunk has fewer than 1,500 such frames. That is below the
/// limit of the HTTP library.
const CHUNK_BYTES: usize = 20 << 10;

/// One backlog stops growing at the memory budget divided by this number. The rest stays in the HTTP library.
const BUDGET_DIVISOR: u64 = 256;

/// The most bytes that a handler gets at once. Every request may use this much without reserving memory.
const PIECE_BYTES: usize = 4 << 10;

/// The backlogs of all streams of a connection.
#[derive(Debug, Default)]
pub(super) struct Backlogs {
    streams: Mutex<Vec<Weak<Mutex<Backlog>>>>,
    /// How many bytes of the current chunk have been read.
    read_of_chunk: AtomicUsize,
}

/// What has arrived in one stream, and its handler has not read.
struct Backlog {
    bytes: VecDeque<u8>,
    /// The failure that has followed these bytes.
    error: Option<axum::Error>,
    /// The rest of the body, which is still in the HTTP library.
    rest: Fuse<BodyDataStream>,
    /// Wakes the handler that reads the stream.
    handler_waker: Waker,
    memory: Reservation,
}

/// The end from which the handler reads.
struct Reader(Arc<Mutex<Backlog>>);

impl Backlogs {
    /// Returns the same body, with a backlog.
    pub(super) fn add(&self, body: Body, memory: Reservation) -> Body {
        let backlog = Arc::new(Mutex::new(Backlog {
            bytes: VecDeque::new(),
            error: None,
            rest: body.into_data_stream().fuse(),
            handler_waker: Waker::noop().clone(),
            memory,
        }));
        lock(&self.streams).push(Arc::downgrade(&backlog));
        Body::from_stream(Reader(backlog))
    }

    /// How many more bytes may be read from the socket.
    pub(super) fn rest_of_chunk(&self) -> usize {
        CHUNK_BYTES.saturating_sub(self.read_of_chunk.load(Relaxed))
    }

    pub(super) fn note_read(&self, bytes: usize) {
        self.read_of_chunk.fetch_add(bytes, Relaxed);
    }

    /// Fills the backlogs, forgets those of streams that have ended, and allows a further chunk to be read.
    pub(super) fn begin_next_chunk(&self) {
        lock(&self.streams).retain(|stream| {
            let Some(backlog) = stream.upgrade() else { return false };
            lock(&backlog).fill();
            true
        });
        self.read_of_chunk.store(0, Relaxed);
    }
}

impl Backlog {
    /// Moves what has arrived from the HTTP library into the backlog.
    ///
    /// The library is polled with the handler's waker, so that further data still wakes the handler. The moved data
    /// needs no further wake-up: the library woke the handler when that data arrived.
    fn fill(&mut self) {
        let limits = self.memory.limits();
        let bytes_max = limits.budget.bytes() / BUDGET_DIVISOR;
        let context = &mut Context::from_waker(&self.handler_waker);

        while self.error.is_none() && (self.bytes.len() as u64) < bytes_max {
            if self.reserve_growth().is_err() {
                break;
            }
            match self.rest.poll_next_unpin(context) {
                Poll::Ready(Some(Ok(data))) => self.bytes.extend(&data[..]),
                Poll::Ready(Some(Err(error))) => self.error = Some(error),
                Poll::Ready(None) | Poll::Pending => break,
            }
        }

        // Let `kv status` warn before the backlog is full.
        if bytes_max / 2 < self.bytes.len() as u64 {
            limits.note_near(NearLimit::Streams);
        }
    }

    /// Reserves the memory that the backlog has grown by.
    fn reserve_growth(&self) -> Result<(), Shortage> {
        let missing = (self.bytes.capacity() as u64).saturating_sub(self.memory.bytes());
        self.memory.try_grow(missing)
    }
}

impl Stream for Reader {
    type Item = Result<Bytes, axum::Error>;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let Backlog { bytes, error, rest, handler_waker, memory } = &mut *lock(&self.0);
        handler_waker.clone_from(context.waker());

        if bytes.is_empty() {
            // The backlog is used up, so its memory goes back to the budget.
            bytes.shrink_to_fit();
            memory.resize(0);
            return match error.take() {
                Some(error) => Poll::Ready(Some(Err(error))),
                None => rest.poll_next_unpin(context),
            };
        }

        let length = bytes.len().min(PIECE_BYTES);
        let piece = bytes.drain(..length).collect();
        Poll::Ready(Some(Ok(piece)))
    }
}
