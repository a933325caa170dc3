//! The encoding of values for the wire, the disk and recordings.
//!
//! The format is that of the crate `postcard`: compact, and without field names. A *frame* is what travels between
//! nodes: a version byte, followed by one or more encoded values.
//!
//! This is the only place where untrusted input becomes values. Decoding never panics and never reads
//! past the end. Bytes that are left over after a value are an error.

use alloc::vec::Vec;
use core::fmt;

use postcard::ser_flavors::{Flavor, Size};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// Encodes a value. Equal values give equal bytes on every platform.
#[must_use]
pub fn encode<T: Serialize + ?Sized>(value: &T) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(256);
    encode_onto(value, &mut bytes);
    bytes
}

/// Appends the encoding of a value to `bytes`.
pub fn encode_onto<T: Serialize + ?Sized>(value: &T, bytes: &mut Vec<u8>) {
    // This fails only for sequences of unknown length, and the core has none.
    let _ = postcard::serialize_with_flavor(value, AppendTo(bytes));
}

/// The length of the encoding of a value, in bytes.
pub(crate) fn length_of<T: Serialize + ?Sized>(value: &T) -> usize {
    postcard::serialize_with_flavor(value, Size::default()).unwrap_or_default()
}

/// Lets postcard write to the end of an existing vector.
struct AppendTo<'a>(&'a mut Vec<u8>);

impl Flavor for AppendTo<'_> {
    type Output = ();

    fn try_push(&mut self, byte: u8) -> postcard::Result<()> {
        self.0.push(byte);
        Ok(())
    }

    fn try_extend(&mut self, bytes: &[u8]) -> postcard::Result<()> {
        // A vector that grows for a large value would fit it exactly. The next small field would then make the vector
        // grow again, and copy that value. So reserve a little more, for the fields that follow.
        if self.0.capacity() - self.0.len() < bytes.len() {
            self.0.reserve(bytes.len() + bytes.len() / 256);
        }
        self.0.extend_from_slice(bytes);
        Ok(())
    }

    fn finalize(self) -> postcard::Result<()> {
        Ok(())
    }
}

/// Decodes a value that takes up all of the bytes.
///
/// # Errors
///
/// If the bytes end early, are malformed, or go on after the value.
pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, DecodeError> {
    decode_borrowed(bytes)
}

/// Like [`decode`], for a value that may borrow from the bytes.
///
/// # Errors
///
/// As for [`decode`].
pub fn decode_borrowed<'a, T: Deserialize<'a>>(mut bytes: &'a [u8]) -> Result<T, DecodeError> {
    let value = take(&mut bytes)?;
    if bytes.is_empty() { Ok(value) } else { Err(DecodeError::Trailing(bytes.len() as u64)) }
}

/// Decodes the value at the start of the bytes, and moves past it.
fn take<'a, T: Deserialize<'a>>(bytes: &mut &'a [u8]) -> Result<T, DecodeError> {
    let (value, rest) = postcard::take_from_bytes(bytes).map_err(|error| match error {
        postcard::Error::DeserializeUnexpectedEnd => DecodeError::Short,
        _ => DecodeError::Malformed,
    })?;
    *bytes = rest;
    Ok(value)
}

/// Encodes a value that travels between nodes: the version, then the value.
#[must_use]
pub fn encode_frame<T: Serialize>(value: &T) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(256);
    bytes.push(WIRE_VERSION);
    encode_onto(value, &mut bytes);
    bytes
}

/// Decodes a value encoded by [`encode_frame`].
///
/// # Errors
///
/// [`DecodeError::Version`] if the frame has another wire version. Otherwise, as for [`decode`].
pub fn decode_frame<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, DecodeError> {
    decode(after_version(bytes)?)
}

/// Decodes a frame to which [`encode_onto`] may have added further values. It may have up to `most` values in all.
///
/// # Errors
///
/// As for [`decode_frame`], and if there are too many values.
pub fn decode_frame_of_many<T: DeserializeOwned>(
    bytes: &[u8],
    most: usize,
) -> Result<Vec<T>, DecodeError> {
    let mut rest = after_version(bytes)?;
    let mut values = Vec::new();
    while values.len() < most {
        values.push(take(&mut rest)?);
        if rest.is_empty() {
            return Ok(values);
        }
    }
    Err(DecodeError::Trailing(rest.len() as u64))
}

/// Checks the version byte of a frame, and returns the bytes after it.
fn after_version(frame: &[u8]) -> Result<&[u8], DecodeError> {
    match frame {
        [] => Err(DecodeError::Short),
        [WIRE_VERSION, rest @ ..] => Ok(rest),
        [version, ..] => Err(DecodeError::Version(*version)),
    }
}

/// The first byte of each frame.
///
/// The number does not change. Instead, all members agree on a *cluster version*, which says which messages a node may
/// send.
pub const WIRE_VERSION: u8 = 10;

/// Why bytes could not be decoded. The sender is at fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DecodeError {
    /// The bytes end before the value does.
    Short,
    /// This many bytes are left over after the value.
    Trailing(u64),
    /// The bytes do not represent a value of the type.
    Malformed,
    /// The frame has this version, and not [`WIRE_VERSION`].
    Version(u8),
}

impl fmt::Display for DecodeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Short => f.write_str("the data ends too early"),
            Self::Trailing(count) => write!(f, "{count} unexpected bytes follow the data"),
            Self::Malformed => f.write_str("the data is malformed"),
            Self::Version(version) => write!(
                f,
                "protocol version {version} is not supported, only version {WIRE_VERSION}"
            ),
        }
    }
}

impl core::error::Error for DecodeError {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_frame_decodes_to_the_encoded_value() {
        let frame = encode_frame(&(7_u64, "seven"));
        assert_eq!(decode_frame::<(u64, alloc::string::String)>(&frame), Ok((7, "seven".into())));
    }

    #[test]
    fn invalid_frames_are_rejected_with_a_reason() {
        let many =
            |bytes: &[u8]| decode_frame_of_many::<u64>(&[&[WIRE_VERSION], bytes].concat(), 2);
        assert_eq!(many(&[7, 8]), Ok(Vec::from([7, 8])));
        assert_eq!(many(&[7, 8, 9]), Err(DecodeError::Trailing(1)));
        assert_eq!(
            [many(&[]), many(&[7, 0x80])],
            [Err(DecodeError::Short), Err(DecodeError::Short)]
        );
        assert_eq!(decode_frame::<u64>(&[]), Err(DecodeError::Short));
        assert_eq!(decode_frame::<u64>(&[99, 1]), Err(DecodeError::Version(99)));
        assert_eq!(decode_frame::<u64>(&[WIRE_VERSION, 1, 1]), Err(DecodeError::Trailing(1)));
        assert_eq!(decode::<bool>(&[2]), Err(DecodeError::Malformed));
    }
}
