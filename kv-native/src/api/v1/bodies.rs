//! The JSON bodies of `/v1`. Handlers and commands share these types, and `/openapi.json` is derived from them.
//!
//! Their names and comments appear in generated clients, so each name must be unique in the whole API.

pub(crate) mod auth;
pub(crate) mod causal;
pub(crate) mod cluster;
pub(crate) mod eventual;
pub(crate) mod import;
pub(crate) mod leases;
pub(crate) mod settings;
pub(crate) mod strong;
pub(crate) mod transaction;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::value::RawValue;
use utoipa::ToSchema;

use crate::api::http::query;

/// A key, percent-encoded as in a path.
#[derive(Clone, Debug, PartialEq, Eq, ToSchema)]
#[schema(value_type = String)]
pub(crate) struct EncodedKey(pub(crate) Bytes);

/// Bytes in standard base64.
#[derive(Clone, Debug, PartialEq, Eq, ToSchema)]
#[schema(value_type = String)]
pub(crate) struct Base64(pub(crate) Bytes);

/// A key that was deleted or has expired.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub(crate) struct DeletedKey {
    /// Always true.
    pub(crate) deleted: bool,
    pub(crate) key: EncodedKey,
}

impl DeletedKey {
    pub(crate) fn new(key: Bytes) -> Self {
        Self { deleted: true, key: EncodedKey(key) }
    }
}

impl Serialize for EncodedKey {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&query::encoded(&self.0))
    }
}

impl<'de> Deserialize<'de> for EncodedKey {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let key = query::decoded(&String::deserialize(deserializer)?);
        key.map(|key| Self(key.into())).ok_or_else(|| Error::custom("a key is not percent-encoded"))
    }
}

impl Serialize for Base64 {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut json = String::with_capacity(self.0.len().div_ceil(3) * 4 + 2);
        json.push('"');
        STANDARD.encode_string(&self.0, &mut json);
        json.push('"');

        // Base64 needs no escapes. A raw value saves the search for them, which is slower than the encoding.
        let raw = RawValue::from_string(json).map_err(serde::ser::Error::custom)?;
        raw.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Base64 {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let bytes = STANDARD.decode(String::deserialize(deserializer)?).map_err(Error::custom)?;
        Ok(Self(bytes.into()))
    }
}
