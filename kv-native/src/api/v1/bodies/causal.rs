//! The bodies of `/v1/causal`.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::{Base64, EncodedKey};

/// A put or delete that one replica has on disk.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub(crate) struct CausalWritten {
    /// Identifies the write, as `ACTOR:COUNTER`.
    #[schema(required)]
    pub(crate) dot: Option<String>,
}

/// A page of a scan. It may be empty although more pages follow.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub(crate) struct CausalPage {
    /// The `cursor` of the next page; null on the last page.
    #[schema(required)]
    pub(crate) next: Option<String>,
    pub(crate) records: Vec<CausalRecord>,
}

/// A key with its value.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub(crate) struct CausalRecord {
    pub(crate) key: EncodedKey,
    /// Absent in a scan without values.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub(crate) value_base64: Option<Base64>,
}

/// How a request was carried out.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub(crate) struct CausalReceipt {
    /// The write that was read or made; null if there is none.
    #[schema(required)]
    pub(crate) dot: Option<String>,
    /// The name of the node that served the request.
    pub(crate) replica: String,
    pub(crate) shard: u32,
}
