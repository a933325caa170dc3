//! The messages with which a node collects a page of the `eventual` keyspace from other members.
//!
//! The *coordinator* of a scan asks each replica for a range of keys, and merges the answers. Replicas return
//! *objects*: the values of a key with their version vector. The recovery of a damaged partition uses the same
//! messages.

use alloc::vec::Vec;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::Refusal;
use crate::model::id::{Epoch, PartitionId};
use crate::model::message::CorrelationId;
use crate::model::request::ReplyLimit;
use crate::model::version::{Clock, Object};

/// A message about a scan.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[allow(missing_docs, reason = "the names of plain fields say what they are")]
pub enum Scanning {
    /// Coordinator to replica: return what you hold in this range.
    Scan {
        correlation: CorrelationId,
        /// The version of the sender's layout. A replica with a later one refuses.
        epoch: Epoch,
        range: ScanRange,
    },
    /// Replica to coordinator: what I hold there. Everything in it is durable.
    Scanned {
        correlation: CorrelationId,
        /// The objects, or why the replica refused.
        part: Result<ScanPart, Refusal>,
    },
}

/// A place in the keyspace. Keys are ordered by partition, and then by key.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Position {
    /// Scans go through the partitions in ascending order, so this counts before the key.
    pub partition: PartitionId,
    /// The key. Empty at the start of the partition.
    pub key: Bytes,
}

/// Which objects a scan wants from a node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScanRange {
    /// Where the range begins.
    pub start: Position,
    /// The first partition after the range.
    pub end: u16,
    /// Only keys with this prefix belong to the range.
    pub prefix: Bytes,
    /// The maximum number of objects to return, apart from tombstones.
    pub limit: u32,
    /// Whether the values are wanted, too.
    pub values: bool,
    /// Whether a node with damaged data returns what it can still read. Otherwise, it refuses to answer. Only the
    /// recovery of a damaged partition sets this.
    pub salvages: bool,
    /// Whether to return the partitions that the node does not own, instead of those that it owns. A node may hold keys
    /// of such a partition because it has stood in for an owner.
    pub unowned: bool,
    /// How large the answer may be, if that is limited.
    pub reply_limit: Option<ReplyLimit>,
}

/// What a node holds in a [`ScanRange`], from its start on.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScanPart {
    /// The objects in the order of their positions, including tombstones.
    pub objects: Vec<(Position, Object)>,
    /// For some partitions, all writes that the node has seen there. A seen write that is not among the objects was
    /// replaced or deleted. Partitions are left out where the objects alone say enough.
    pub seen: Vec<(PartitionId, Clock)>,
    /// Where the node stopped because of a limit. `None` if it has returned everything.
    pub next: Option<Position>,
}
