//! Splits large messages between nodes into parts, so that a heartbeat need not wait until megabytes have been sent.
//!
//! The sender has three queues for each link: for urgent messages, for bulk messages that stay in order, and for large
//! ones whose order does not matter. Each queue has a [`Splitter`]. Parts from different queues may alternate, and the
//! receiver's [`Joiner`] sorts them out again.
//!
//! A message of up to [`PART_BYTES`] travels as it is. A larger one travels in parts, each with a first byte that no
//! whole message has. That byte names the queue of the message, and says whether this part is the last. For example,
//! the parts from queue 2 begin with `0b1000_0010`, and the last one with `0b1000_0110`.

use bytes::{Bytes, BytesMut};
use tokio::sync::mpsc;

use super::ConnectionError;
use crate::server::link::{MESSAGE_BYTES_MAX, PART_BYTES, Queued};

/// The bit of a first byte that marks a frame as a part.
const PART_BIT: u8 = 0b1000_0000;

/// The bit that marks the last part of a message.
const LAST_BIT: u8 = 0b100;

/// The bits with the number of the queue.
const QUEUE_BITS: u8 = 0b11;

/// Whether a frame with this first byte is a part.
fn marks_part(first_byte: u8) -> bool {
    first_byte & !(LAST_BIT | QUEUE_BITS) == PART_BIT
}

/// Takes messages from a queue, and returns them part by part.
pub(super) struct Splitter {
    /// The number of the queue, which goes into the first byte of each part.
    number: u8,
    queue: mpsc::UnboundedReceiver<Queued>,
    /// What remains of the current message.
    rest: Option<Queued>,
}

impl Splitter {
    /// The splitters for the queues of a link.
    pub(super) fn of(queues: [mpsc::UnboundedReceiver<Queued>; 3]) -> [Self; 3] {
        let [urgent, bulk, large] = queues;
        let splitter = |number, queue| Self { number, queue, rest: None };
        [splitter(0, urgent), splitter(1, bulk), splitter(2, large)]
    }

    /// The next frame; `None` if the queue is closed. Dropping the future loses nothing, so it is safe in a `select!`.
    pub(super) async fn next(&mut self) -> Option<Bytes> {
        let mut message = match self.rest.take() {
            Some(rest) => rest,
            None => {
                let mut message = self.queue.recv().await?;
                if message.bytes.len() <= PART_BYTES {
                    message.note_sent(message.bytes.len());
                    return Some(std::mem::take(&mut message.bytes));
                }
                message
            }
        };

        let part = message.bytes.split_to(message.bytes.len().min(PART_BYTES));
        message.note_sent(part.len());

        let mut first_byte = PART_BIT | self.number;
        if message.bytes.is_empty() {
            first_byte |= LAST_BIT;
        } else {
            self.rest = Some(message);
        }
        Some([&[first_byte], &part[..]].concat().into())
    }
}

/// Puts the parts of messages together again. It has one incomplete message for each queue.
#[derive(Default)]
pub(super) struct Joiner([BytesMut; QUEUE_BITS as usize + 1]);

impl Joiner {
    /// Adds a frame. Returns the message that it completes, if any.
    pub(super) fn add(&mut self, frame: Bytes) -> Result<Option<Bytes>, ConnectionError> {
        let (first_byte, part) = match frame.split_first() {
            Some((&first_byte, part)) if marks_part(first_byte) => (first_byte, part),
            // The frame is a whole message.
            _ => return Ok(Some(frame)),
        };

        let message = &mut self.0[usize::from(first_byte & QUEUE_BITS)];
        if message.len() + part.len() > MESSAGE_BYTES_MAX {
            let reason = format!("it sent a message of more than {MESSAGE_BYTES_MAX} bytes");
            return Err(ConnectionError::Protocol(reason));
        }
        message.extend_from_slice(part);

        let is_last = first_byte & LAST_BIT != 0;
        if is_last { Ok(Some(std::mem::take(message).freeze())) } else { Ok(None) }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::server::link::{Backlog, Outgoing};

    #[tokio::test]
    async fn messages_of_one_queue_overtake_a_large_message_of_the_other() {
        let (to_bulk, bulk) = mpsc::unbounded_channel();
        let (to_large, large) = mpsc::unbounded_channel();
        let (_, unused) = mpsc::unbounded_channel();
        let messages = [10, PART_BYTES + 1, 3 * PART_BYTES]
            .map(|length| (0..length).map(|byte| (byte % 101) as u8).collect::<Bytes>());
        let backlog = Arc::new(Backlog::default());
        let [whole, in_two_parts, in_three_parts] = &messages;
        for (queue, message) in
            [(&to_large, in_three_parts), (&to_bulk, whole), (&to_bulk, in_two_parts)]
        {
            let is_copy = false;
            queue.send(backlog.add(Outgoing::single(message.clone(), is_copy))).unwrap();
        }
        let mut queues = Splitter::of([bulk, large, unused]);
        let mut joiner = Joiner::default();
        let mut arrived = Vec::new();
        let from_bulk = 0;
        let from_large = 1;
        for queue in [from_large, from_bulk, from_bulk, from_large, from_bulk, from_large] {
            let frame = queues[queue].next().await.unwrap();
            assert!(frame.len() <= PART_BYTES + 1);
            arrived.extend(joiner.add(frame).unwrap());
        }
        assert!(arrived == messages && backlog.counts().bytes == 0);
    }

    #[test]
    fn a_message_that_never_ends_is_refused() {
        let part = Bytes::from(vec![PART_BIT; 8 << 20]);
        let mut joiner = Joiner::default();
        assert!((0..10).any(|_| joiner.add(part.clone()).is_err()));
    }
}
