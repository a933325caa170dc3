//! Gathers small messages for one peer into a shared frame, which is sent at the end of the driver's turn.
//!
//! A frame consists of a byte with the version of the encoding, and then the encoded messages.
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
    /// The memory of the messages that carry writes to other replicas, in bytes. The link's backlog counts these apart.
    copies_weight: u64,
}

impl Gathered {
    /// Adds a message. If it is larger than `bytes_max`, it is returned in a frame of its own instead.
    pub(crate) fn add(&mut self, envelope: &Envelope, bytes_max: usize) -> Option<Bytes> {
        if self.frame.is_empty() {
            self.frame.push(codec::WIRE_VERSION);
        }
        let start = self.frame.len();
        codec::encode_onto(envelope, &mut self.frame);
        let length = self.frame.len() - start;

        if bytes_max < length {
            // The size is known only now that the message is encoded. To avoid copying it, the large message keeps the
            // buffer, and the earlier ones, which are small, move to a new one. The byte before the large message is
            // overwritten with the version, and becomes the first byte of its frame.
            let earlier = self.frame[..start].to_vec();
            let mut buffer = replace(&mut self.frame, earlier);
            buffer[start - 1] = codec::WIRE_VERSION;
            return Some(Bytes::from(buffer).slice(start - 1..));
        }

        self.messages += 1;
        if envelope.message.is_copy() {
            self.copies_weight += weight_of(length, 1);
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
        let messages = take(&mut self.messages);
        let copies_weight = take(&mut self.copies_weight);
        // The bytes are copied out: the result then takes no more memory than the backlog counts, and the buffer stays
        // in the processor's cache.
        let frame = if messages > 0 {
            Some(Outgoing { bytes: Bytes::copy_from_slice(&self.frame), messages, copies_weight })
        } else {
            None
        };

        self.frame.clear();
        self.frame.shrink_to(2 * FULL_BYTES);
        frame
    }
}
