//! Counts the memory of the messages that wait to be sent to another node: the *backlog* of their link.
//!
//! The core reads these counts to slow down writes, and to give up a link whose peer reads too slowly. The *weight* of
//! a message is its length plus a fixed overhead. *Copies* are messages that carry writes to other replicas. They are
//! also counted separately, because only slowing down the clients limits how many of them pile up.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;
use kv_core::peers::links;

/// The memory that a waiting message takes besides its bytes, here and in the core.
const MESSAGE_OVERHEAD_BYTES: u64 = 256;

/// The counters behind a [`links::Backlog`]. The driver adds to it, and the transport takes from it.
#[derive(Debug, Default)]
pub(crate) struct Backlog {
    /// The weight of all waiting messages.
    bytes: AtomicU64,
    /// The weight of the copies among them.
    copies_weight: AtomicU64,
    /// The bytes that were sent so far. This shows whether the link makes progress.
    sent: AtomicU64,
}

/// A frame that is ready to be sent.
pub(crate) struct Outgoing {
    pub(crate) bytes: Bytes,
    /// How many messages the frame has.
    pub(crate) messages: usize,
    /// The weight of the copies among these messages.
    pub(crate) copies_weight: u64,
}

impl Outgoing {
    /// A frame of one message.
    pub(crate) fn single(bytes: Bytes, is_copy: bool) -> Self {
        let copies_weight = if is_copy { weight_of(bytes.len(), 1) } else { 0 };
        Self { bytes, messages: 1, copies_weight }
    }
}

/// A frame in a backlog. It leaves the backlog when this is dropped.
#[derive(Debug)]
pub(crate) struct Queued {
    pub(crate) bytes: Bytes,
    weight: u64,
    copies_weight: u64,
    backlog: Arc<Backlog>,
}

/// The memory that waiting messages take, if they have this many bytes in all.
pub(crate) fn weight_of(bytes: usize, messages: usize) -> u64 {
    bytes as u64 + messages as u64 * MESSAGE_OVERHEAD_BYTES
}

impl Backlog {
    pub(crate) fn add(self: &Arc<Self>, frame: Outgoing) -> Queued {
        let Outgoing { bytes, messages, copies_weight } = frame;
        let weight = weight_of(bytes.len(), messages);
        self.bytes.fetch_add(weight, Relaxed);
        self.copies_weight.fetch_add(copies_weight, Relaxed);
        Queued { bytes, weight, copies_weight, backlog: Arc::clone(self) }
    }

    pub(crate) fn counts(&self) -> links::Backlog {
        links::Backlog {
            bytes: self.bytes.load(Relaxed),
            copies: self.copies_weight.load(Relaxed),
            sent: self.sent.load(Relaxed),
        }
    }
}

impl Queued {
    /// Records that some bytes of this frame are being sent.
    pub(crate) fn note_sent(&self, bytes: usize) {
        self.backlog.sent.fetch_add(bytes as u64, Relaxed);
    }
}

impl Drop for Queued {
    fn drop(&mut self) {
        self.backlog.bytes.fetch_sub(self.weight, Relaxed);
        self.backlog.copies_weight.fetch_sub(self.copies_weight, Relaxed);
    }
}
