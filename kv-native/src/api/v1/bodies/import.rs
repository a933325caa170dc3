//! The bodies of `/v1/KEYSPACE/import`.

use std::num::NonZeroU64;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::{Base64, EncodedKey};
use crate::api::http::error::ErrorBody;

/// Writes of any keys. Each succeeds or fails on its own.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Import {
    /// At most 1,024. Those of one key must follow each other, and are carried out in this order.
    pub(crate) operations: Vec<ImportOperation>,
}

/// One write of an import.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(tag = "action", rename_all = "lowercase", deny_unknown_fields)]
pub(crate) enum ImportOperation {
    /// Replaces the values of the key.
    #[schema(title = "ImportPut")]
    Put {
        key: EncodedKey,
        value_base64: Base64,
        /// The lifetime; unlimited if absent. Not in `causal`.
        #[schema(value_type = Option<u64>, minimum = 1)]
        ttl_ms: Option<NonZeroU64>,
        /// Replace nothing, but add a sibling. Only in `eventual`.
        #[serde(default)]
        sibling: bool,
    },
    /// Deletes the key.
    #[schema(title = "ImportDelete")]
    Delete {
        key: EncodedKey,
        /// Remove nothing, but stand beside the values as a concurrent delete. Only in `eventual`.
        #[serde(default)]
        sibling: bool,
    },
}

/// What became of an import.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct Imported {
    /// For each key that has failed, its first `operation` that was not confirmed. Its later ones were not tried. All
    /// other writes are durable.
    pub(crate) failures: Vec<ErrorBody>,
}
