//! The requests and replies of the `causal` keyspace.
//!
//! A read or write carries the client's *context*, the set of writes that the client has seen. A replica serves the
//! request only once it has those writes, and the reply contains the context for the next request. The other requests
//! list keys, change the shards, or *pin* a shard: they hold its state of one instant for a backup.

use alloc::boxed::Box;
use alloc::vec::Vec;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::model::causality::{CausalContext, Version};
use crate::model::id::NodeId;
use crate::model::request::export::ExportCursor;
use crate::model::ring::sharding::ShardingChange;

/// A request for the `causal` keyspace.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CausalRequest {
    /// Reads or writes a key, on a replica that has everything in the context.
    Key {
        /// 1 to 1,024 arbitrary bytes. The key decides the partition.
        key: Bytes,
        /// What to do with it.
        access: Access,
        /// What the client has seen.
        context: CausalContext,
    },
    /// Lists some keys, regardless of any context.
    Scan(CausalScan),
    /// Divides the members that `causal` may use (its [view](crate::model::ring::sharding)) among this many shards. The
    /// request is answered when those members serve their new partitions.
    Reshard(u32),
    /// Changes the sharding in another way.
    Change(ShardingChange),
    /// Pins the state of a shard for a backup. Answered with [`CausalReply::Pinned`].
    Pin {
        /// The first partition to save.
        partition: u16,
        /// Which replicas must answer.
        coverage: super::Coverage,
    },
    /// Lists some keys, on a replica that has everything in the context. The client has then seen every key in the
    /// range of the page, as if it had read each one. Answered with [`CausalReply::PageAfter`].
    ScanAfter(CausalScan, CausalContext),
}

impl CausalRequest {
    /// The keys that the request lists, if it is a scan.
    #[must_use]
    pub fn scan(&self) -> Option<&CausalScan> {
        match self {
            Self::Scan(scan) | Self::ScanAfter(scan, _) => Some(scan),
            _ => None,
        }
    }
}

/// What a request does with a key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Access {
    /// Reads the key.
    Get,
    /// Writes this value.
    Put(Bytes),
    /// Deletes the key.
    Delete,
}

/// Asks for a page of keys, ordered by partition and then by key. A page never spans several shards.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CausalScan {
    /// Only keys with this prefix are listed.
    pub prefix: Bytes,
    /// Where the page begins.
    pub start: Cursor,
    /// The maximum number of keys. A page may have fewer, or none.
    pub limit: u32,
    /// Whether the values are wanted. Otherwise, they are empty.
    pub values: bool,
    /// Which replicas must answer.
    pub coverage: super::Coverage,
}

/// A position among the keys.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cursor {
    /// The partition. A scan lists all keys of one partition before it goes on to the next higher one.
    pub partition: u16,
    /// The key at which to begin in that partition.
    pub key: Bytes,
}

impl Cursor {
    /// The beginning of a partition.
    #[must_use]
    pub fn at(partition: u16) -> Self {
        Self { partition, key: Bytes::new() }
    }
}

/// The answer to a read, write or scan.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CausalReply {
    /// Answers a read or write.
    Key(Box<KeyReply>),
    /// Answers a scan.
    Page(CausalPage),
    /// Answers a request to pin a shard.
    Pinned {
        /// The cursor of the shard's first page. `None` if the shard is empty, or is skipped because it cannot be
        /// reached.
        cursor: Option<ExportCursor>,
        /// The first partition of the next shard, where the backup continues.
        end: u16,
    },
    /// Answers [`CausalRequest::ScanAfter`]. The new context also covers the writes and deletes that the page reflects.
    PageAfter(CausalPage, CausalContext),
}

/// The answer to a read or write of a key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyReply {
    /// The write that was read or made. `None` if the key was never written.
    pub version: Option<Version>,
    /// The context of the request together with that of the version, for the client's next request.
    pub context: CausalContext,
    /// Whether the key had a value before.
    pub existed: bool,
    /// The number of the key's shard.
    pub shard: u32,
    /// The replica that answered.
    pub replica: NodeId,
    /// Whether another replica has confirmed that it has the new write on its disk. Always false for a read.
    ///
    /// The encoding leaves this out. Between nodes, the kind of the message says it.
    #[serde(skip)]
    pub has_second_copy: bool,
}

impl KeyReply {
    /// On how many disks the write is known to be: 1 or 2.
    #[must_use]
    pub fn copies(&self) -> u8 {
        1 + u8::from(self.has_second_copy)
    }

    /// The value that was read or written.
    #[must_use]
    pub fn value(&self) -> Option<&Bytes> {
        self.version.as_ref()?.value.as_ref()
    }
}

/// The answer to a scan.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CausalPage {
    /// The keys with their values.
    pub records: Vec<(Bytes, Bytes)>,
    /// Where the next page begins. After the last page, its partition is beyond all others.
    pub next: Cursor,
}
