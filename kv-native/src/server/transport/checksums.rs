//! Checksums for the frames of a link without TLS, where only the weak checksum of TCP would notice changed bytes.
//!
//! The node that dials asks for them with the header [`CHECKSUM`] in its WebSocket handshake, and the other repeats that
//! header to agree. A node of 0.5.0 does neither, so its links have none.
//!
//! Each binary frame then ends with a CRC-32 of its bytes. The sum starts from the number of the frame, so a frame that
//! is lost or repeated is noticed too. A wrong sum closes the connection, and the nodes dial again.

use axum::http::{HeaderMap, HeaderName, HeaderValue};
use bytes::Bytes;
use crc32fast::Hasher;

use super::{ConnectionError, ReceivedFrame, SentFrame};

/// The header that names the checksum of a link's frames.
const CHECKSUM: HeaderName = HeaderName::from_static("kv-link-checksum");

/// The only value of [`CHECKSUM`].
const CRC_32: HeaderValue = HeaderValue::from_static("crc32");

/// The length of a checksum.
pub(super) const CHECKSUM_BYTES: usize = 4;

/// The checksums of one direction of a connection. Each direction has its own copy.
#[derive(Clone)]
pub(super) struct Checksums {
    are_agreed: bool,
    /// How many binary frames have passed. It wraps around.
    frames: u32,
}

impl Checksums {
    /// Asks for checksums in the headers of a handshake, or agrees to them in those of its answer.
    pub(super) fn announce(headers: &mut HeaderMap) {
        headers.insert(CHECKSUM, CRC_32);
    }

    /// The checksums of a connection whose peer has sent these headers.
    pub(super) fn announced_in(headers: &HeaderMap) -> Self {
        Self { are_agreed: headers.get(CHECKSUM) == Some(&CRC_32), frames: 0 }
    }

    pub(super) fn are_agreed(&self) -> bool {
        self.are_agreed
    }

    /// Appends its checksum to the next frame that is sent.
    pub(super) fn append(&mut self, frame: SentFrame) -> SentFrame {
        match frame {
            SentFrame::Binary(bytes) if self.are_agreed => {
                let checksum = self.of_next(&bytes);
                SentFrame::Binary([&bytes[..], &checksum].concat().into())
            }
            other => other,
        }
    }

    /// Verifies and removes the checksum of the next frame that has arrived.
    pub(super) fn verify(
        &mut self,
        frame: ReceivedFrame,
    ) -> Result<ReceivedFrame, ConnectionError> {
        match frame {
            ReceivedFrame::Binary(mut bytes) if self.are_agreed => {
                let (content, checksum) =
                    bytes.split_last_chunk().ok_or(ConnectionError::Damaged)?;
                if self.of_next(content) != *checksum {
                    return Err(ConnectionError::Damaged);
                }
                bytes.truncate(bytes.len() - CHECKSUM_BYTES);
                Ok(ReceivedFrame::Binary(bytes))
            }
            other => Ok(other),
        }
    }

    fn of_next(&mut self, content: &[u8]) -> [u8; CHECKSUM_BYTES] {
        self.frames = self.frames.wrapping_add(1);
        let mut hasher = Hasher::new_with_initial(self.frames);
        hasher.update(content);
        hasher.finalize().to_le_bytes()
    }
}

/// The payload of a ping: its number, and a checksum. Every peer just returns it, so this needs no agreement.
pub(super) fn ping_payload(number: u64) -> Bytes {
    let number = number.to_be_bytes();
    [&number[..], &crc32fast::hash(&number).to_le_bytes()].concat().into()
}

/// The frame for a pong with this payload. Its number is 0 if it is damaged, or answers no ping of this node.
pub(super) fn pong(payload: &[u8]) -> ReceivedFrame {
    let number = payload.first_chunk().map_or(0, |number| u64::from_be_bytes(*number));
    let is_intact = ping_payload(number) == payload;
    ReceivedFrame::Pong(if is_intact { number } else { 0 })
}

#[cfg(test)]
mod tests {
    use kv_core::primitives::rng::Rng;

    use super::*;

    fn agreed() -> Checksums {
        let mut headers = HeaderMap::new();
        Checksums::announce(&mut headers);
        Checksums::announced_in(&headers)
    }

    fn send(sender: &mut Checksums, content: &[u8]) -> Vec<u8> {
        match sender.append(SentFrame::Binary(Bytes::copy_from_slice(content))) {
            SentFrame::Binary(bytes) => bytes.into(),
            _ => panic!("the frame has changed its kind"),
        }
    }

    fn receive(receiver: &mut Checksums, frame: &[u8]) -> Option<Vec<u8>> {
        match receiver.verify(ReceivedFrame::Binary(Bytes::copy_from_slice(frame))) {
            Ok(ReceivedFrame::Binary(bytes)) => Some(bytes.into()),
            _ => None,
        }
    }

    #[test]
    fn a_changed_shortened_lost_or_repeated_frame_is_noticed() {
        let mut rng = Rng::new(14);
        let mut sender = agreed();
        let mut receiver = agreed();
        for _ in 0..1_000 {
            let content: Vec<u8> = (0..rng.below(300)).map(|_| rng.below(256) as u8).collect();
            let frame = send(&mut sender, &content);

            let at = rng.below(frame.len() as u64) as usize;
            let mut changed = frame.clone();
            changed[at] ^= 1 << rng.below(8);
            let following = send(&mut sender.clone(), &content);
            for damaged in [&changed, &frame[..at], &following] {
                assert_eq!(receive(&mut receiver.clone(), damaged), None);
            }

            assert_eq!(receive(&mut receiver, &frame), Some(content));
            assert_eq!(receive(&mut receiver.clone(), &frame), None);
        }
    }

    #[test]
    fn frames_stay_as_they_are_without_an_agreement() {
        let mut none = Checksums::announced_in(&HeaderMap::new());
        assert_eq!(send(&mut none, b"hello"), b"hello");
        assert_eq!(receive(&mut none, b"hello").unwrap(), b"hello");
    }

    #[test]
    fn a_damaged_pong_answers_no_ping() {
        let payload = ping_payload(7).to_vec();
        assert!(matches!(pong(&payload), ReceivedFrame::Pong(7)));
        for at in 0..payload.len() {
            let mut changed = payload.clone();
            changed[at] ^= 1;
            assert!(matches!(pong(&changed), ReceivedFrame::Pong(0)));
            assert!(matches!(pong(&payload[..at]), ReceivedFrame::Pong(0)));
        }
    }
}
