//! JSON helpers for the APIs whose values are themselves JSON, such as `/items` and `/key-value-store`.
//!
//! `Fields` parses a body in two stages, so that a handler can tell a malformed body from a missing field.
//! `StoredValue` puts a value into a response exactly as it was written. `Shape` protects the parsers of all APIs.

mod shape;

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt;

use serde::de::value::MapDeserializer;
use serde::de::{Error, MapAccess, Unexpected, Visitor};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Result;
use serde_json::value::RawValue;

pub(crate) use self::shape::{Shape, check_strings};

/// The most fields of a body with different names. Each takes far more memory than its text.
const FIELDS_MAX: usize = 1_024;

/// The fields of a JSON object. If a name occurs twice, its last value counts.
#[derive(Default)]
pub(crate) struct Fields<'a>(BTreeMap<String, &'a RawValue>);

impl<'a> Fields<'a> {
    /// Fails unless the body is an object. A derived parser would also accept a list.
    pub(crate) fn parse(body: &'a [u8]) -> Result<Self> {
        serde_json::from_slice(body)
    }

    /// Fails if a field of `T` is missing or has the wrong type.
    pub(crate) fn to<T: Deserialize<'a>>(&self) -> Result<T> {
        let fields = self.0.iter().map(|(name, value)| (name.as_str(), *value));
        T::deserialize(MapDeserializer::new(fields))
    }
}

impl<'de> Deserialize<'de> for Fields<'de> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> std::result::Result<Self, D::Error> {
        deserializer.deserialize_any(Self::default())
    }
}

impl<'de> Visitor<'de> for Fields<'de> {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    // The usual error would quote the whole string.
    fn visit_str<E: Error>(self, _: &str) -> std::result::Result<Self, E> {
        Err(E::invalid_type(Unexpected::Other("string"), &self))
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut map: A) -> std::result::Result<Self, A::Error> {
        while let Some((name, value)) = map.next_entry()? {
            self.0.insert(name, value);
            if self.0.len() > FIELDS_MAX {
                return Err(Error::custom(format!("it has more than {FIELDS_MAX} fields")));
            }
        }
        Ok(self)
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
