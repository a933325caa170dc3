//! The bodies of `/v1/eventual`.
//!
//! Concurrent writes leave several values under one key, its *siblings*. A *dot* names one write. The *coordinator* is
//! the node that carries a request out, and asks the replicas.
//!
//! The doc comments of the types with `ToSchema` appear in `/openapi.json`. There, `schema(required)` marks an optional
//! field that is always sent, as null if need be. `schema(nullable = false)` marks one that is left out instead.

use std::num::NonZeroU64;

use kv_core::model::request::eventual::{ReadValue, Record};
use kv_core::model::version::Dot;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::{Base64, DeletedKey, EncodedKey};

/// A put or delete that a write quorum has on disk.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub(crate) struct EventualWritten {
    /// Identifies the write, as `ACTOR:COUNTER`.
    pub(crate) dot: String,
    /// How many values the key now has on the coordinator.
    pub(crate) siblings: u32,
}

/// One of several values of a key.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub(crate) struct Sibling {
    /// Identifies the write, as `ACTOR:COUNTER`.
    pub(crate) dot: String,
    /// When it was written, in milliseconds since 1970.
    pub(crate) stamp_ms: u64,
    /// The remaining lifetime; null if it is unlimited.
    #[schema(required)]
    pub(crate) ttl_ms: Option<u64>,
    pub(crate) value_base64: Base64,
}

/// A page of a scan, ordered by partition and then by key. It may be empty although more pages follow.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub(crate) struct EventualPage {
    /// The `cursor` of the next page; null on the last page.
    #[schema(required)]
    pub(crate) next: Option<String>,
    pub(crate) records: Vec<EventualRecord>,
}

/// A key with either one value or siblings; with neither in a scan without values.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub(crate) struct EventualRecord {
    pub(crate) key: EncodedKey,
    /// The remaining lifetime of the value that lives longest; absent if it is unlimited.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub(crate) ttl_ms: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub(crate) value_base64: Option<Base64>,
    /// The values that concurrent writes have left, newest first.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub(crate) siblings: Option<Vec<Sibling>>,
    /// Whether the owners still know that a client deleted the key without seeing these values.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) concurrent_delete: bool,
}

/// Operations that take effect together or not at all.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct EventualBatch {
    /// At most one for each key.
    pub(crate) operations: Vec<EventualOperation>,
}

/// One operation of a batch. Keys are percent-encoded, as in a path.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(tag = "action", rename_all = "lowercase", deny_unknown_fields)]
pub(crate) enum EventualOperation {
    /// Stores either `value`, which is text, or `value_base64`.
    #[schema(title = "EventualPut")]
    Put {
        key: String,
        value: Option<String>,
        value_base64: Option<String>,
        /// The lifetime; unlimited if absent.
        #[schema(value_type = Option<u64>, minimum = 1)]
        ttl_ms: Option<NonZeroU64>,
        /// The `KV-Context` of an earlier response for this key.
        context: Option<String>,
    },
    /// Deletes the key.
    #[schema(title = "EventualDelete")]
    Delete {
        key: String,
        /// The `KV-Context` of an earlier response for this key.
        context: Option<String>,
    },
}

/// A batch that a write quorum has on disk.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub(crate) struct EventualBatchWritten {
    /// Identifies the write, as `ACTOR:COUNTER`.
    pub(crate) dot: String,
}

/// How a request was carried out. Nodes are given by name.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub(crate) struct EventualReceipt {
    pub(crate) coordinator: String,
    /// The partition of the key, as in `/v1/ring`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub(crate) partition: Option<u16>,
    /// The replicas that were sent the request.
    pub(crate) asked: Vec<String>,
    /// The replicas that responded before the client got its response.
    pub(crate) acknowledged: Vec<String>,
    /// The replicas that have the write on disk; empty for a read.
    pub(crate) fsynced: Vec<String>,
    /// The size of the quorum.
    pub(crate) needed: u64,
    /// The nodes that stood in for owners.
    pub(crate) stand_ins: Vec<String>,
    /// The outdated replicas that were sent the current values.
    pub(crate) repaired: Vec<String>,
    /// The writes that were read or made.
    pub(crate) dots: Vec<String>,
    pub(crate) ring_epoch: u64,
    pub(crate) settings_version: u64,
}

impl EventualRecord {
    /// A record of a scan without values.
    pub(crate) fn only_key(mut record: Record) -> Self {
        record.values.clear();
        Self::new(record)
    }

    pub(crate) fn new(record: Record) -> Self {
        let Record { key, values, has_concurrent_delete } = record;

        // The key lives as long as its longest-lived value. If any value has no lifetime, the key has none either.
        let all_expire = values.iter().all(|value| value.ttl.is_some());
        let longest_ttl =
            if all_expire { values.iter().filter_map(|value| value.ttl).max() } else { None };
        let only_value = match &values[..] {
            [one] => Some(Base64(one.value.clone())),
            _ => None,
        };

        Self {
            key: EncodedKey(key),
            ttl_ms: longest_ttl.map(|ttl| ttl.as_millis()),
            value_base64: only_value,
            siblings: (values.len() > 1).then(|| values.iter().map(Into::into).collect()),
            concurrent_delete: has_concurrent_delete,
        }
    }
}

/// An event of a watch: the current state of a key that has changed.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(untagged)]
pub(crate) enum EventualEvent {
    Deleted(DeletedKey),
    Stored(EventualRecord),
}

impl EventualEvent {
    pub(crate) fn new(record: Record) -> Self {
        if record.values.is_empty() {
            Self::Deleted(DeletedKey::new(record.key))
        } else {
            Self::Stored(EventualRecord::new(record))
        }
    }
}

impl From<&ReadValue> for Sibling {
    fn from(value: &ReadValue) -> Self {
        Self {
            dot: dot_text(value.dot),
            stamp_ms: value.stamp.millis(),
            ttl_ms: value.ttl.map(|ttl| ttl.as_millis()),
            value_base64: Base64(value.value.clone()),
        }
    }
}

/// A dot as `ACTOR:COUNTER`.
pub(crate) fn dot_text(dot: Dot) -> String {
    format!("{}:{}", dot.actor, dot.counter)
}
