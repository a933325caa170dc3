//! A key with its values, in one form for gets, scans, watches and transactions.
//!
//! Nodes send a record in two ways. A get of a single value has the value as its body, and the rest in headers. All
//! else is JSON, including *siblings*: the several values that concurrent writes to `eventual` leave under one key.
//! [`Record`] is read from both. [`Update`] is what an application returns to change a record.

use std::iter;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use percent_encoding::percent_decode_str;
use serde::Deserialize;

use crate::http::{CONTEXT, Response, StatusCode};
use crate::{Error, ErrorKind, Result};

/// A key with its values.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(try_from = "Json")]
pub struct Record {
    /// The whole key, with any prefix.
    pub key: Bytes,
    /// Empty if the key is absent or deleted. Several, newest first, if concurrent writes to `eventual` have left
    /// siblings.
    pub values: Vec<Bytes>,
    /// For each value, how much longer it lives. `None` if it never expires, or expires with its lease.
    pub lifetimes: Vec<Option<Duration>>,
    /// In `eventual`: whether a client has deleted the key without having seen these values, so that they have
    /// survived. The owners may forget such a delete later.
    pub concurrent_delete: bool,
    /// In `strong`: the revision of the last write.
    pub revision: Option<u64>,
    /// In `strong`: the revision that created the key.
    pub created: Option<u64>,
    /// In `strong`: how often the key was written since its creation.
    pub version: Option<u64>,
    /// In `strong`: the id of the lease with which the key ends.
    pub lease: Option<String>,
    /// After a get in `eventual` or `causal`: what the client has seen.
    pub context: Option<String>,
}

/// What the function of an update does to its key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Update<V> {
    /// Stores this value.
    Put(V),
    /// Deletes the key. If a function never returns `Put`, the compiler cannot infer `V`: write
    /// `Update::<&[u8]>::Delete`.
    Delete,
}

impl<V> Update<V> {
    pub(crate) fn into_value(self) -> Option<V> {
        match self {
            Self::Put(value) => Some(value),
            Self::Delete => None,
        }
    }
}

impl Record {
    /// Whether the key has any value.
    #[must_use]
    pub fn exists(&self) -> bool {
        !self.values.is_empty()
    }

    /// The value, or `None` if the key is absent. Siblings that differ are a conflict with the code `siblings`.
    pub fn value(&self) -> Result<Option<&Bytes>> {
        let newest = self.values.first();
        if self.values.iter().any(|value| Some(value) != newest) {
            let message = format!(
                "concurrent writes have left {} values under the key {}; read them all from `values`, or merge them with `update`",
                self.values.len(),
                self.key.escape_ascii()
            );
            return Err(Error::new(ErrorKind::Conflict, "siblings", message));
        }
        Ok(newest)
    }

    /// The longest remaining lifetime of the values. `None` if there are no values, or if one has no lifetime.
    #[must_use]
    pub fn lifetime(&self) -> Option<Duration> {
        let mut longest = None;
        for lifetime in &self.lifetimes {
            if lifetime.is_none() {
                return None;
            }
            longest = longest.max(*lifetime);
        }
        longest
    }

    /// The record in the response to a get of `key`, which has found values or none.
    pub fn of_response(key: &[u8], response: &Response) -> Result<Self> {
        let text = |name: &str| response.header(name).map(str::to_owned);
        // An `etag` has quotes around its number.
        let number = |name: &str| response.header(name)?.trim_matches('"').parse().ok();

        let mut record = match response.status {
            StatusCode::NOT_FOUND => Self::default(),
            // Siblings come as JSON, with the status 300.
            StatusCode::MULTIPLE_CHOICES => response.parse()?,
            _ => Self {
                values: vec![response.body.clone()],
                lifetimes: vec![number("kv-ttl").map(lifetime_of)],
                concurrent_delete: text("kv-concurrent-delete").is_some(),
                revision: number("etag"),
                created: number("kv-created"),
                version: number("kv-version"),
                lease: text("kv-lease"),
                ..Self::default()
            },
        };

        record.key = Bytes::copy_from_slice(key);
        record.context = text(CONTEXT.as_str());
        Ok(record)
    }
}

/// A record or a sibling, as a node writes it.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Json {
    key: String,
    value_base64: Option<String>,
    ttl_ms: Option<u64>,
    siblings: Vec<Self>,
    concurrent_delete: bool,
    revision: Option<u64>,
    created: Option<u64>,
    version: Option<u64>,
    lease: Option<String>,
}

impl TryFrom<Json> for Record {
    type Error = base64::DecodeError;

    fn try_from(json: Json) -> std::result::Result<Self, Self::Error> {
        // A single value is in the record itself, and several are in its siblings.
        let mut values = Vec::new();
        let mut lifetimes = Vec::new();
        for part in iter::once(&json).chain(&json.siblings) {
            if let Some(value) = &part.value_base64 {
                values.push(Bytes::from(STANDARD.decode(value)?));
                lifetimes.push(part.ttl_ms.map(lifetime_of));
            }
        }

        Ok(Self {
            // JSON cannot hold arbitrary bytes, so the key is percent-encoded.
            key: percent_decode_str(&json.key).collect(),
            values,
            lifetimes,
            concurrent_delete: json.concurrent_delete,
            revision: json.revision,
            created: json.created,
            version: json.version,
            lease: json.lease,
            context: None,
        })
    }
}

/// A lifetime in milliseconds. It is rounded up, because nodes refuse zero.
pub(crate) fn millis(span: Duration) -> u64 {
    u64::try_from(span.as_nanos().div_ceil(1_000_000)).unwrap_or(u64::MAX)
}

/// A lifetime that a node has reported. It is never zero, which a put would refuse.
fn lifetime_of(ttl_ms: u64) -> Duration {
    Duration::from_millis(ttl_ms.max(1))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn every_form_of_a_record_gives_its_values() {
        let siblings = json!([{ "value_base64": "YQ==" }, { "value_base64": "Yg==", "ttl_ms": 5 }]);
        for (json, values) in [
            (json!({ "value_base64": "YQ==" }), &["a"][..]),
            (json!({ "siblings": siblings }), &["a", "b"]),
            (json!({ "deleted": true }), &[]),
        ] {
            let record = Record::deserialize(&json).unwrap();
            assert!(record.values == values && record.lifetimes.len() == values.len(), "{json}");
        }
        assert_eq!(Record::deserialize(json!({ "key": "a%2F%FF" })).unwrap().key, b"a/\xff"[..]);
    }
}
