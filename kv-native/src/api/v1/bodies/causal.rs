//! The bodies of `/v1/causal`.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::import::Imported;
use super::{Base64, EncodedKey};

/// A put or delete that is on disk.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub(crate) struct CausalWritten {
    /// On how many disks the write is known to be: 2, or 1 if no other replica has confirmed it.
    #[serde(default = "one_copy")]
    #[schema(required, minimum = 1, maximum = 2)]
    pub(crate) copies: u8,
    /// How many there usually are: 2, or 1 if the shard has one replica or writes do not wait for a second disk.
    #[serde(default = "one_copy")]
    #[schema(required, minimum = 1, maximum = 2)]
    pub(crate) copies_wanted: u8,
    /// Identifies the write, as `ACTOR:COUNTER`.
    #[schema(required)]
    pub(crate) dot: Option<String>,
}

/// A node of 0.5.0 answers from one disk, and does not say so.
fn one_copy() -> u8 {
    1
}

/// What became of an import into `causal`.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct CausalImported {
    /// The fewest disks that any of the writes is known to be on. Absent if nothing was written.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub(crate) copies: Option<u8>,
    /// How many there usually are. Absent if nothing was written.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub(crate) copies_wanted: Option<u8>,
    #[serde(flatten)]
    pub(crate) imported: Imported,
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
    /// After a write: on how many disks it is known to be.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub(crate) copies: Option<u8>,
    /// The write that was read or made; null if there is none.
    #[schema(required)]
    pub(crate) dot: Option<String>,
    /// The name of the node that served the request.
    pub(crate) replica: String,
    pub(crate) shard: u32,
}
