//! Typed keys and values, and how the `eventual` keyspace stores them.
//!
//! In the pairs API, each key or value is an *element*, such as `{"encoding": "binary", "data": "0101"}`.
//!
//! | element | as a key | as a value |
//! | --- | --- | --- |
//! | a string | its text | its text as a JSON string, as `/items` stores it |
//! | binary, written with the digits 0 and 1 | the byte 0xFF, which no text contains, then the digits | the element itself, in JSON |
//!
//! So the same data with another encoding is another key. A value that was written through another part of
//! the API is shown as a string, or as binary if it is not text.

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::json;

/// The first byte of a binary key.
const BINARY_KEY: u8 = 0xff;

/// A key or a value: data, and what kind of data it is.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Element {
    /// `string`, or `binary` for data written with the digits 0 and 1. Any other name fails only this element.
    #[schema(value_type = String)]
    encoding: Encoding,
    data: String,
}

/// The kind of data in an element.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(from = "String", rename_all = "lowercase")]
pub(crate) enum Encoding {
    /// Text.
    String,
    /// The digits 0 and 1.
    Binary,
    /// Any other name. Such an element fails, but the rest of its list does not.
    #[serde(untagged)]
    Unknown(String),
}

impl From<String> for Encoding {
    fn from(name: String) -> Self {
        match name.as_str() {
            "string" => Self::String,
            "binary" => Self::Binary,
            _ => Self::Unknown(name),
        }
    }
}

/// A key with its value.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Pair {
    /// The same data in another encoding is another key.
    pub(crate) key: Element,
    /// The value's encoding may differ from that of the key.
    pub(crate) value: Element,
    /// In a listing, if concurrent writes have left several values: all of them, newest first. `/set` ignores it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) siblings: Vec<Element>,
}

/// What a read shows of a key that has a value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Values {
    pub(crate) newest: Element,
    /// All values, newest first, if there are several. Otherwise empty.
    pub(crate) siblings: Vec<Element>,
}

impl Values {
    /// Shows the stored values of a key, of which the newest comes first. `None` if there are none.
    pub(crate) fn of<'a>(stored: impl Iterator<Item = &'a Bytes>) -> Option<Self> {
        let mut all: Vec<Element> = stored.map(|value| Element::of_value(value)).collect();
        if all.len() > 1 {
            return Some(Self { newest: all[0].clone(), siblings: all });
        }
        Some(Self { newest: all.pop()?, siblings: Vec::new() })
    }

    /// Stands for the values of a key if only its presence matters.
    pub(crate) fn present() -> Self {
        Self { newest: Element::string(String::new()), siblings: Vec::new() }
    }

    pub(crate) fn with_key(self, key: Element) -> Pair {
        Pair { key, value: self.newest, siblings: self.siblings }
    }
}

impl Element {
    /// An element with this encoding, which may be unknown.
    pub(crate) fn new(encoding: Encoding, data: String) -> Self {
        Self { encoding, data }
    }

    /// An element with the encoding `string`.
    pub(crate) fn string(data: String) -> Self {
        Self::new(Encoding::String, data)
    }

    /// Why the element is not valid, if it is not.
    pub(crate) fn why_invalid(&self) -> Option<String> {
        match &self.encoding {
            Encoding::String => None,
            Encoding::Binary if self.data.bytes().all(|digit| matches!(digit, b'0' | b'1')) => None,
            Encoding::Binary => Some("binary data may contain only the digits 0 and 1".into()),
            Encoding::Unknown(other) => {
                Some(format!("there is no encoding {other:?}; the encodings are string and binary"))
            }
        }
    }

    /// The key that this element names.
    pub(crate) fn to_key(&self) -> Bytes {
        match &self.encoding {
            Encoding::Binary => [&[BINARY_KEY][..], self.data.as_bytes()].concat().into(),
            _ => Bytes::copy_from_slice(self.data.as_bytes()),
        }
    }

    /// The element that names a key. There is none for keys that are neither text nor written as binary.
    pub(crate) fn of_key(key: &[u8]) -> Option<Self> {
        let (encoding, data) = match key.split_first() {
            Some((&BINARY_KEY, digits)) => (Encoding::Binary, digits),
            _ => (Encoding::String, key),
        };
        let element = Self::new(encoding, std::str::from_utf8(data).ok()?.to_owned());
        element.why_invalid().is_none().then_some(element)
    }

    /// The bytes that are stored for a value.
    pub(crate) fn to_value(&self) -> Bytes {
        let stored = match &self.encoding {
            Encoding::Binary => json(self),
            _ => json(&self.data),
        };
        stored.into()
    }

    /// The element that shows a stored value.
    pub(crate) fn of_value(stored: &[u8]) -> Self {
        let Ok(text) = std::str::from_utf8(stored) else {
            // Another API has stored bytes that are not text. Each byte is shown as eight digits.
            return Self::new(
                Encoding::Binary,
                stored.iter().map(|byte| format!("{byte:08b}")).collect(),
            );
        };

        // A string is stored in JSON's quotes. Looking for the quote first saves time: the parser would read all of a
        // long number before it says that this is no string.
        if text.trim_start().starts_with('"')
            && let Ok(string) = serde_json::from_str(text)
        {
            return Self::string(string);
        }

        // A binary value is stored as the element itself.
        if text.starts_with('{')
            && let Ok(element) = serde_json::from_str::<Self>(text)
            && element.encoding == Encoding::Binary
            && element.why_invalid().is_none()
        {
            return element;
        }

        // Another API has stored this text, so it is shown as it is.
        Self::string(text.to_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn binary(data: &str) -> Element {
        Element::new(Encoding::Binary, data.into())
    }

    fn string(data: &str) -> Element {
        Element::string(data.into())
    }

    #[test]
    fn typed_keys_and_values_keep_their_type_and_data() {
        for element in [
            string("0101"),
            binary("0101"),
            string(""),
            binary(""),
            string("\"ü\n\\"),
            string("{}"),
        ] {
            assert_eq!(Element::of_key(&element.to_key()), Some(element.clone()));
            assert_eq!(Element::of_value(&element.to_value()), element);
        }
        assert_ne!(string("0101").to_key(), binary("0101").to_key());
    }

    #[test]
    fn values_of_other_apis_are_shown_as_strings_or_binary() {
        for (stored, shown) in [
            (&b"\"bar\""[..], string("bar")),
            (b"bar", string("bar")),
            (b"[1, 2.0]", string("[1, 2.0]")),
            (b"[\"binary\", \"1\"]", string("[\"binary\", \"1\"]")),
            (b"", string("")),
            (
                b"{\"encoding\":\"binary\",\"data\":\"2\"}",
                string("{\"encoding\":\"binary\",\"data\":\"2\"}"),
            ),
            (b"\xff\x05", binary("1111111100000101")),
        ] {
            assert_eq!(Element::of_value(stored), shown);
        }
        assert_eq!(Element::of_key(b"\xff12"), None);
        assert_eq!(Element::of_key(b"a\xff"), None);
    }

    #[test]
    fn unknown_encodings_and_wrong_digits_are_faults() {
        assert_eq!(binary("0110").why_invalid(), None);
        assert!(binary("0120").why_invalid().is_some_and(|reason| reason.contains("0 and 1")));
        let reason = Element::new(Encoding::Unknown("base64".into()), "AA==".into()).why_invalid();
        assert!(reason.is_some_and(|reason| reason.contains("\"base64\"")));
    }
}
