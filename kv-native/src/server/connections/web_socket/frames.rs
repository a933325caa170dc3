//! Decodes what a client sends on a WebSocket (RFC 6455, section 5).
//!
//! A *message* consists of one or more *frames*, each with a header and a masked payload. Control frames, such as
//! pings, may come between them. The [`Decoder`] does not wait for a whole message. It returns each *piece* as it
//! arrives: a control frame, or as much of a message's payload as is there.
//!
//! The fuzzer compiles this file by itself, so it uses nothing else of this crate.

use std::io::Cursor;

use bytes::{Buf, BytesMut};
use tungstenite::protocol::frame::FrameHeader;
use tungstenite::protocol::frame::coding::{Control, Data, OpCode};

/// The longest payload of a ping, a pong or a close frame, in bytes.
const CONTROL_BYTES_MAX: u64 = 125;

/// Follows the frames of one socket. It keeps no payload, so its caller decides what may take memory.
#[derive(Debug, Default)]
pub(super) struct Decoder {
    /// The frame whose payload is arriving.
    frame: Option<Frame>,
    /// Whether a message has begun but its last frame has not, so that the next data frame must continue the message.
    is_in_message: bool,
}

#[derive(Debug)]
struct Frame {
    opcode: OpCode,
    /// Whether this is the last frame of its message.
    is_final: bool,
    /// The four bytes with which the client has scrambled the payload, by XOR. They are kept rotated so that the first
    /// one applies to the next byte of the payload.
    mask: [u8; 4],
    /// How many bytes of the payload are still to come.
    left: u64,
}

/// Something that has arrived.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Piece {
    Data(Part),
    Ping(BytesMut),
    Pong,
    Close,
}

/// A part of a text or binary message.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Part {
    pub(super) bytes: BytesMut,
    /// How many bytes of the current frame are still to come. Further frames may follow.
    pub(super) announced: u64,
    /// Whether this part ends the message.
    pub(super) is_last: bool,
}

/// The rule of the protocol that a client has broken. Nothing after it can be decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Violation(pub(super) &'static str);

impl Decoder {
    /// Takes the next piece from `input`; `None` if more bytes must arrive first.
    pub(super) fn next(&mut self, input: &mut BytesMut) -> Result<Option<Piece>, Violation> {
        if self.frame.is_none() {
            self.frame = self.begin_frame(input)?;
        }
        let Some(frame) = &mut self.frame else { return Ok(None) };

        // Data is passed on as it arrives. Other payloads are short, and are needed whole.
        let available = frame.left.min(input.len() as u64);
        let is_data = matches!(frame.opcode, OpCode::Data(_));
        let is_complete = available == frame.left;
        let has_partial_data = is_data && available > 0;
        if !is_complete && !has_partial_data {
            return Ok(None);
        }

        let mut bytes = input.split_to(available as usize);
        frame.unmask(&mut bytes);
        frame.left -= available;

        let piece = match frame.opcode {
            OpCode::Data(_) => {
                let is_last = frame.is_final && frame.left == 0;
                Piece::Data(Part { bytes, announced: frame.left, is_last })
            }
            OpCode::Control(Control::Ping) => Piece::Ping(bytes),
            OpCode::Control(Control::Pong) => Piece::Pong,
            OpCode::Control(Control::Close | Control::Reserved(_)) => Piece::Close,
        };
        if frame.left == 0 {
            self.frame = None;
        }
        Ok(Some(piece))
    }

    /// Takes the header of a frame from `input`, if all of it has arrived.
    fn begin_frame(&mut self, input: &mut BytesMut) -> Result<Option<Frame>, Violation> {
        let mut cursor = Cursor::new(&input[..]);
        let parsed = FrameHeader::parse(&mut cursor);
        let parsed = parsed.map_err(|_| Violation("a frame has an unknown opcode"))?;
        let Some((header, length)) = parsed else { return Ok(None) };
        let header_bytes = cursor.position() as usize;
        input.advance(header_bytes);

        let mask = header.mask.ok_or(Violation("a frame has no mask"))?;
        // Only extensions may set the three reserved bits.
        if header.rsv1 || header.rsv2 || header.rsv3 {
            return Err(Violation("a frame uses an extension"));
        }
        match header.opcode {
            OpCode::Control(_) => {
                if !header.is_final || length > CONTROL_BYTES_MAX {
                    return Err(Violation("a control frame is split or too long"));
                }
            }
            OpCode::Data(kind) => {
                // The first frame of a message says whether it is text or binary. All others must say `Continue`.
                let is_continuation = kind == Data::Continue;
                if is_continuation != self.is_in_message {
                    return Err(Violation("the frames of a message are out of order"));
                }
                self.is_in_message = !header.is_final;
            }
        }

        Ok(Some(Frame { opcode: header.opcode, is_final: header.is_final, mask, left: length }))
    }
}

impl Frame {
    fn unmask(&mut self, bytes: &mut [u8]) {
        for (index, byte) in bytes.iter_mut().enumerate() {
            *byte ^= self.mask[index % 4];
        }
        self.mask.rotate_left(bytes.len() % 4);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The masked "Hello" from section 5.7 of the RFC, after the byte with the opcode.
    const HELLO: &[u8] = b"\x85\x37\xfa\x21\x3d\x7f\x9f\x4d\x51\x58";

    #[test]
    fn a_message_and_a_ping_within_it_are_found_however_the_bytes_are_split() {
        // A text frame that is not final, a ping, and the final frame of the text.
        let bytes = [b"\x01", HELLO, b"\x89", HELLO, b"\x80", HELLO].concat();
        for size in 1..=bytes.len() {
            let mut decoder = Decoder::default();
            let mut input = BytesMut::new();
            let mut text = Vec::new();
            for chunk in bytes.chunks(size) {
                input.extend_from_slice(chunk);
                while let Some(piece) = decoder.next(&mut input).unwrap() {
                    match piece {
                        Piece::Data(part) => {
                            text.extend(part.bytes);
                            text.extend(part.is_last.then_some(b'.'));
                        }
                        other => assert_eq!(other, Piece::Ping("Hello".into())),
                    }
                }
            }
            assert_eq!(text, b"HelloHello.");
        }
    }

    #[test]
    fn frames_that_break_the_protocol_are_refused() {
        for (bytes, problem) in [
            (&b"\x81\x00"[..], "no mask"),
            (b"\x83\x80mask", "unknown opcode"),
            (b"\xc1\x80mask", "extension"),
            (b"\x09\x80mask", "split or too long"),
            (b"\x89\xfe\x01\x00mask", "split or too long"),
            (b"\x80\x80mask", "out of order"),
        ] {
            let Violation(text) = Decoder::default().next(&mut bytes.into()).unwrap_err();
            assert!(text.contains(problem), "{bytes:?}: {text}");
        }
    }
}
