//! Splits large messages into parts, so that other messages can be sent between them.
//!
//! A message of up to [`PART_BYTES`] travels as it is. A larger one travels in parts, each with a first byte that
//! no whole message has. It names the queue of the message, and says whether this part is the last.

use bytes::{Bytes, BytesMut};
use tokio::sync::mpsc;

use super::ConnectionError;
use crate::server::link::{FRAME_BYTES_MAX, PART_BYTES};

/// The bits of a part's first byte. The lowest one is the number of the queue.
const PART: u8 = 0b1000_0000;
const LAST: u8 = 0b10;
const QUEUE: u8 = 0b1;

/// Takes messages from a queue, and returns them part by part.
pub(super) struct Splitter {
    number: u8,
    queue: mpsc::Receiver<Bytes>,
    /// What remains of the current message.
    rest: Bytes,
}

impl Splitter {
    /// The splitters for both queues of a link that carry values.
    pub(super) fn pair([first, second]: [mpsc::Receiver<Bytes>; 2]) -> [Self; 2] {
        [(0, first), (1, second)].map(|(number, queue)| Self { number, queue, rest: Bytes::new() })
    }

    /// The next frame, with the number of bytes of its message that it carries. `None` if the queue is closed.
    /// Cancelling this loses nothing.
    pub(super) async fn next(&mut self) -> Option<(Bytes, usize)> {
        if self.rest.is_empty() {
            let message = self.queue.recv().await?;
            let bytes = message.len();
            if bytes <= PART_BYTES {
                return Some((message, bytes));
            }
            self.rest = message;
        }
        let part = self.rest.split_to(self.rest.len().min(PART_BYTES));
        let mut first = PART | self.number;
        if self.rest.is_empty() {
            first |= LAST;
            // This frees the message.
            self.rest = Bytes::new();
        }
        Some(([&[first], &part[..]].concat().into(), part.len()))
    }
}

/// Puts the parts of messages together again.
#[derive(Default)]
pub(super) struct Joiner([BytesMut; 2]);

impl Joiner {
    /// Adds a frame. Returns the message that it completes, if any.
    pub(super) fn add(&mut self, frame: Bytes) -> Result<Option<Bytes>, ConnectionError> {
        let Some((first, part)) =
            frame.split_first().filter(|(first, _)| **first & !(LAST | QUEUE) == PART)
        else {
            return Ok(Some(frame));
        };
        let message = &mut self.0[usize::from(first & QUEUE)];
        if message.len() + part.len() > FRAME_BYTES_MAX {
            let reason = format!("it sent a message of more than {FRAME_BYTES_MAX} bytes");
            return Err(ConnectionError::Protocol(reason));
        }
        message.extend_from_slice(part);
        Ok((first & LAST != 0).then(|| std::mem::take(message).freeze()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn messages_of_one_queue_overtake_a_large_message_of_the_other() {
        let [(to_bulk, bulk), (to_large, large)] = [0, 1].map(|_| mpsc::channel(4));
        let messages = [10, PART_BYTES + 1, 3 * PART_BYTES]
            .map(|length| (0..length).map(|byte| (byte % 101) as u8).collect::<Bytes>());
        to_large.try_send(messages[2].clone()).unwrap();
        to_bulk.try_send(messages[0].clone()).unwrap();
        to_bulk.try_send(messages[1].clone()).unwrap();
        let (mut queues, mut joiner, mut arrived) =
            (Splitter::pair([bulk, large]), Joiner::default(), Vec::new());
        for queue in [1, 0, 0, 1, 0, 1] {
            let (frame, _) = queues[queue].next().await.unwrap();
            assert!(frame.len() <= PART_BYTES + 1);
            arrived.extend(joiner.add(frame).unwrap());
        }
        assert!(arrived == messages);
    }

    #[test]
    fn a_message_that_never_ends_is_refused() {
        let (part, mut joiner) = (Bytes::from(vec![PART; 8 << 20]), Joiner::default());
        assert!((0..10).any(|_| joiner.add(part.clone()).is_err()));
    }
}
