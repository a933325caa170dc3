//! The messages of one turn that share a frame.
//!
//! The `eventual` keyspace sends a message for each key. A frame of its own would cost each of them a place in two
//! queues, a timer and several allocations.

use std::mem::{replace, take};

use bytes::Bytes;
use kv_core::model::message::Envelope;
use kv_core::primitives::codec;

use super::{FRAME_MESSAGES_MAX, Outgoing, weight_of};

/// A frame of this many bytes takes no further messages.
const FULL_BYTES: usize = 12 << 10;

/// A frame that is being filled.
#[derive(Debug, Default)]
pub(crate) struct Gathered {
    frame: Vec<u8>,
    messages: usize,
    /// As in [`Outgoing`].
    copies: u64,
}

impl Gathered {
    /// Adds a message. One that is larger than `most` bytes is returned in a frame of its own instead.
    pub(crate) fn add(&mut self, envelope: &Envelope, most: usize) -> Option<Bytes> {
        if self.frame.is_empty() {
            self.frame.push(codec::WIRE_VERSION);
        }
        let start = self.frame.len();
        codec::encode_onto(envelope, &mut self.frame);
        if most < self.frame.len() - start {
            // The earlier messages are small, so they are the ones to copy.
            let earlier = self.frame[..start].to_vec();
            self.frame[start - 1] = codec::WIRE_VERSION;
            return Some(Bytes::from(replace(&mut self.frame, earlier)).slice(start - 1..));
        }
        self.messages += 1;
        if envelope.message.is_copy() {
            self.copies += weight_of(self.frame.len() - start, 1);
        }
        None
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.messages == 0
    }

    pub(crate) fn is_full(&self) -> bool {
        FRAME_MESSAGES_MAX <= self.messages || FULL_BYTES <= self.frame.len()
    }

    /// Takes the frame. `None` if it has no message.
    pub(crate) fn take(&mut self) -> Option<Outgoing> {
        let (messages, copies) = (take(&mut self.messages), take(&mut self.copies));
        // A copy takes no more memory than the backlog counts, and the buffer stays in the processor's cache.
        let frame = (messages > 0).then(|| Outgoing {
            bytes: Bytes::copy_from_slice(&self.frame),
            messages,
            copies,
        });
        self.frame.clear();
        self.frame.shrink_to(2 * FULL_BYTES);
        frame
    }
}
