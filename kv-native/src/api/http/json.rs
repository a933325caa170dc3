//! JSON helpers for the APIs whose values are themselves JSON, such as `/items` and `/key-value-store`.
//!
//! `Fields` parses a body in two stages, so that a handler can tell a malformed body from a missing field.
//! `StoredValue` puts a value into a response exactly as it was written.

use std::borrow::Cow;
use std::collections::BTreeMap;

use serde::de::value::MapDeserializer;
use serde::{Deserialize, Serialize};
use serde_json::Result;
use serde_json::value::RawValue;

/// The fields of a JSON object. If a name occurs twice, its last value counts.
#[derive(Default)]
pub(crate) struct Fields<'a>(BTreeMap<String, &'a RawValue>);

impl<'a> Fields<'a> {
    /// Fails unless the body is an object. A derived parser would also accept a list.
    pub(crate) fn parse(body: &'a [u8]) -> Result<Self> {
        serde_json::from_slice(body).map(Self)
    }

    /// Fails if a field of `T` is missing or has the wrong type.
    pub(crate) fn to<T: Deserialize<'a>>(&self) -> Result<T> {
        let fields = self.0.iter().map(|(name, value)| (name.as_str(), *value));
        T::deserialize(MapDeserializer::new(fields))
    }
}

/// Parses a body that must be an object with the fields of `T`.
pub(crate) fn object<'a, T: Deserialize<'a>>(body: &'a [u8]) -> Option<T> {
    Fields::parse(body).ok()?.to().ok()
}

/// A stored value inside a JSON response.
#[derive(Serialize)]
#[serde(untagged)]
pub(crate) enum StoredValue<'a> {
    /// A value that is JSON. It keeps its exact text, such as all digits of a number.
    Json(&'a RawValue),
    /// Any other bytes, which other APIs may have stored.
    Text(Cow<'a, str>),
}

impl<'a> StoredValue<'a> {
    /// Bytes that are not JSON become a string, in which invalid UTF-8 is replaced.
    pub(crate) fn new(bytes: &'a [u8]) -> Self {
        match serde_json::from_slice(bytes) {
            Ok(json) => Self::Json(json),
            Err(_) => Self::Text(String::from_utf8_lossy(bytes)),
        }
    }
}
