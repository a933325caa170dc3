//! The status of a node's storage engine, as part of `/v1/status`. Counters start at zero when the store is opened.
//!
//! The engine is a log-structured merge tree. A change goes to the *log* and to the *memtable*, a sorted map in memory.
//! A full memtable is *frozen*, and then flushed to a *table*, an immutable sorted file. Compaction merges tables into
//! deeper *levels*. Each table has a Bloom *filter*, which rules out most keys that the table lacks. Every write of a
//! key adds a *version*, and a delete adds a version that is a *removal*.
//!
//! The comments of the types and fields also appear in the description of the API.

use alloc::string::String;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use super::Quotient;
#[cfg(feature = "openapi")]
use super::schema_prelude::*;

/// The state of a storage engine.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "typescript", derive(tsify::Tsify))]
pub struct StorageStatus {
    /// The number of versions of keys, including removals, replaced versions and the node's own records.
    pub entries: u64,
    /// The size of those entries: the memory use of the memtables, and the keys and values in tables.
    pub bytes: u64,
    /// Whether writes are refused for lack of space.
    pub full: bool,
    /// The segments of the log, oldest first.
    pub segments: Vec<SegmentStatus>,
    /// The size of all segments.
    pub log_bytes: u64,
    /// Where the log ends.
    pub log_end: LogOffset,
    /// How far the log is known to be durable.
    pub log_durable: LogOffset,
    /// The bytes after that position.
    pub unsynced_bytes: u64,
    /// The changes that are not in a table yet.
    pub memtable: MemtableStatus,
    /// The levels of tables, starting with level 0.
    pub levels: Vec<LevelStatus>,
    /// The size of all tables.
    pub table_bytes: u64,
    /// The size of the filters and indexes in memory.
    pub index_bytes: u64,
    /// How well the filters of the tables work.
    pub filter: FilterStatus,
    /// How well the block cache works.
    pub cache: CacheStatus,
    /// How much the store has written.
    pub written: WrittenBytes,
    /// Bytes written to the log and to tables per byte in batches, once there was a batch.
    pub write_amplification: Option<Quotient>,
    /// Bytes of all tables per byte of the deepest level in use and of the value tables, once there is a table.
    pub space_amplification: Option<Quotient>,
    /// The number of running jobs, such as flushes and compactions.
    pub jobs: u64,
    /// The number of open snapshots.
    pub snapshots: u64,
    /// The ranges of keys that may have lost a change to damage.
    pub suspects: Vec<SuspectStatus>,
}

/// A file of the write-ahead log.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "typescript", derive(tsify::Tsify))]
pub struct SegmentStatus {
    /// Later segments have greater numbers.
    pub number: u64,
    /// The bytes written to it.
    pub bytes: u64,
}

/// A position in the write-ahead log.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "typescript", derive(tsify::Tsify))]
pub struct LogOffset {
    /// The number of the segment.
    pub segment: u64,
    /// The offset in that segment, in bytes.
    pub offset: u64,
}

/// The active memtable, and the frozen ones.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "typescript", derive(tsify::Tsify))]
pub struct MemtableStatus {
    /// The number of versions in the active memtable.
    pub versions: u64,
    /// The memory use of the active memtable.
    pub bytes: u64,
    /// The size at which it is frozen.
    pub limit_bytes: u64,
    /// The number of frozen memtables, which wait to be written to tables.
    pub waiting: u64,
    /// The memory use of the frozen memtables.
    pub waiting_bytes: u64,
}

/// A level of tables.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "typescript", derive(tsify::Tsify))]
pub struct LevelStatus {
    /// The size of all its tables.
    pub bytes: u64,
    /// The size at which it is compacted; 0 for level 0, whose limit is a number of tables.
    pub target_bytes: u64,
    /// The tables of the level: newest first in level 0, ordered by key in the others.
    pub tables: Vec<TableStatus>,
}

/// A sorted table.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "typescript", derive(tsify::Tsify))]
pub struct TableStatus {
    /// Later tables have greater numbers.
    pub number: u64,
    /// The name of its file in the data folder.
    pub file: String,
    /// The length of that file.
    pub bytes: u64,
    /// The size of its keys and values before compression.
    pub raw_bytes: u64,
    /// The number of versions, including removals.
    pub versions: u64,
    /// The number of removals among them.
    pub removals: u64,
    /// The number of removed ranges.
    pub ranges: u64,
    /// The size of its filter.
    pub filter_bytes: u64,
    /// A description of its first key.
    pub first: String,
    /// A description of its last key.
    pub last: String,
    /// Why it cannot be read, if it cannot.
    pub fault: Option<String>,
}

/// Lookups of keys in tables, by result.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "typescript", derive(tsify::Tsify))]
pub struct FilterStatus {
    /// Lookups that a filter avoided.
    pub spared: u64,
    /// Lookups that a filter let through although the key was absent.
    pub false_positives: u64,
    /// Lookups that found a version.
    pub found: u64,
    /// False positives per lookup of an absent key, once there was such a lookup.
    pub false_positive_rate: Option<Quotient>,
}

/// The block cache.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "typescript", derive(tsify::Tsify))]
pub struct CacheStatus {
    /// The size of the cached blocks.
    pub bytes: u64,
    /// Lookups that found their block.
    pub hits: u64,
    /// Lookups that had to read the disk.
    pub misses: u64,
    /// Hits per lookup, once there was a lookup.
    pub hit_rate: Option<Quotient>,
}

/// What a store was asked to write, and what it wrote to disk.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "typescript", derive(tsify::Tsify))]
pub struct WrittenBytes {
    /// Bytes in the batches that it was given.
    pub user_bytes: u64,
    /// Bytes appended to the log.
    pub log_bytes: u64,
    /// Bytes written to tables by flushes and compactions.
    pub table_bytes: u64,
}

/// A range of keys that may have lost a change to damage.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "typescript", derive(tsify::Tsify))]
pub struct SuspectStatus {
    /// A description of its first key.
    pub first: String,
    /// A description of its last key.
    pub last: String,
    /// The name of the damaged file.
    pub file: String,
    /// Where the damage is in that file, in bytes.
    pub offset: u64,
}
