//! The bodies of the causal API.

use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use utoipa::ToSchema;

use crate::api::http::json::StoredValue;
use crate::server::config::ShardFormat;

/// What a request depends on.
#[derive(Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub(super) struct Dependencies {
    /// From an earlier response. If it is empty or absent, the request depends on nothing.
    pub(super) causal_metadata: Option<String>,
}

/// The value to store, and what it depends on.
#[derive(Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub(super) struct NewValue<'a> {
    /// Any JSON, including null.
    #[serde(borrow)]
    #[schema(value_type = Value)]
    pub(super) value: &'a RawValue,
    /// From an earlier response. If it is empty or absent, the value depends on nothing.
    pub(super) causal_metadata: Option<String>,
}

/// The result of a read or write.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub(super) struct KeyResult<'a> {
    /// Covers this write, and all that the request's metadata did. Send it with the next request.
    #[schema(required)]
    pub(super) causal_metadata: Option<String>,
    /// True after a read or delete.
    #[serde(rename = "doesExist")]
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub(super) does_exist: Option<bool>,
    pub(super) message: &'static str,
    /// After a put: whether the key had a value.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub(super) replaced: Option<bool>,
    pub(super) shard_id: String,
    /// Identifies the write.
    #[schema(required)]
    pub(super) version: Option<String>,
    /// After a read: any JSON. Other bytes are shown as a string.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Value)]
    pub(super) value: Option<StoredValue<'a>>,
}

/// A node.
#[derive(Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub(super) struct SocketAddress {
    /// `HOST:PORT`.
    pub(super) socket_address: String,
}

/// How many shards to form. Each needs two nodes.
#[derive(Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub(super) struct ShardCount {
    #[schema(minimum = 1)]
    pub(super) shard_count: u64,
}

/// A fixed sentence about a change to the shards or the view.
#[derive(Serialize, ToSchema)]
pub(super) struct ChangeMessage {
    pub(super) message: &'static str,
}

/// All shards.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub(super) struct ShardIds {
    pub(super) message: &'static str,
    pub(super) shard_ids: Identifiers,
}

/// The shard of a node.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub(super) struct NodeShard {
    pub(super) message: &'static str,
    pub(super) shard_id: String,
}

/// The nodes of a shard.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub(super) struct ShardMembers {
    pub(super) message: &'static str,
    pub(super) shard_id_members: Identifiers,
}

/// The number of keys in a shard.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub(super) struct KeyCount {
    pub(super) message: &'static str,
    pub(super) shard_id_key_count: usize,
}

/// The nodes that are up.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub(super) struct View {
    pub(super) message: &'static str,
    pub(super) view: Identifiers,
}

/// A string with commas, or a list with `SHARD_FORMAT=json`.
#[derive(Serialize, ToSchema)]
#[serde(untagged)]
pub(super) enum Identifiers {
    Joined(String),
    List(Vec<String>),
}

impl Identifiers {
    pub(super) fn new(format: ShardFormat, items: impl Iterator<Item = String>) -> Self {
        match format {
            ShardFormat::Text => Self::Joined(items.collect::<Vec<_>>().join(",")),
            ShardFormat::Json => Self::List(items.collect()),
        }
    }
}
