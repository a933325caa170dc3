//! Bytes in JSON and in paths, as proto3 encodes them. They are written in the standard base64 alphabet
//! with padding, and read in that or the URL-safe one, with or without padding.

use base64::engine::general_purpose::STANDARD;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use base64::{Engine, alphabet};
use bytes::Bytes;
use serde::de::Error;
use serde::{Deserialize, Deserializer, Serializer};

const PADDING_OPTIONAL: GeneralPurpose = GeneralPurpose::new(
    &alphabet::STANDARD,
    GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent),
);

/// Decodes base64. The error says what is wrong with the text.
pub(super) fn decode(text: &[u8]) -> Result<Bytes, String> {
    let to_standard_alphabet = |byte: &u8| match byte {
        b'-' => b'+',
        b'_' => b'/',
        byte => *byte,
    };
    let text: Vec<u8> = text.iter().map(to_standard_alphabet).collect();
    let decoded = PADDING_OPTIONAL.decode(text);
    decoded.map(Bytes::from).map_err(|error| format!("invalid base64: {error}"))
}

/// Writes bytes as base64.
pub(super) fn serialize<S: Serializer>(bytes: &[u8], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(&STANDARD.encode(bytes))
}

/// Reads bytes from base64; null means no bytes.
pub(super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Bytes, D::Error> {
    let text = Option::<String>::deserialize(deserializer)?.unwrap_or_default();
    decode(text.as_bytes()).map_err(D::Error::custom)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_alphabets_are_accepted_with_or_without_padding() {
        for text in ["+/8=", "+/8", "-_8=", "-_8", "-/8"] {
            assert_eq!(decode(text.as_bytes()).unwrap(), &b"\xfb\xff"[..], "{text}");
        }
        assert_eq!(decode(b"").unwrap(), &b""[..]);
    }

    #[test]
    fn invalid_base64_is_rejected() {
        for text in ["a", "ab!=", "Zm9v=", "Zm9vYg===", "Zm 9v", "Zh==", "=", "\u{e4}"] {
            assert!(decode(text.as_bytes()).unwrap_err().contains("base64"), "{text}");
        }
    }
}
