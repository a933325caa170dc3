//! Tables: immutable files of sorted versions, each with a Bloom filter and an index. This file describes their format.
//!
//! A *version* is one value or removal of a key. Every part of the file except the footer is stored as a *section*:
//!
//! ```text
//! blocks of versions | filter | index | properties | footer
//! section  = payload | compression: 0 for none, 1 for LZ4, u8 | checksum u64
//! footer   = offsets of the filter, the index and the properties, u64 each | format u32 | magic |
//!            checksum u64
//! ```
//!
//! Each checksum is the xxh3 hash of the bytes before it. Its seed depends on the file and the offset, so
//! data in the wrong place is never accepted. For each block, the index contains the length of its section
//! and a separator: a key that is not less than any key in the block, and not greater than any key after it. The
//! properties summarize the table and include its *removed ranges*, each of which hides all older versions in it.
//!
//! A table covers the keys from `first` up to but not including `end`. Its removed ranges also lie within these bounds.
//! The filter and index of an open table stay in memory. They take about 1.5 % of the size of its data.

pub(super) mod block;
mod compression;
pub(super) mod index;
pub(super) mod iterator;
pub(super) mod reader;
pub(super) mod section;
pub(super) mod writer;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::range_tombstones::Ranges;
use crate::model::id::FileId;

/// The entry of a table in the manifest.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TableMeta {
    /// The file of the table.
    pub file: FileId,
    /// The length of the file.
    pub bytes: u64,
    /// The checksum of the footer. It identifies the table, so no other file is accepted in its place.
    pub checksum: u64,
    /// A summary of its content.
    pub properties: Properties,
}

/// A summary of the content of a table.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Properties {
    /// The number of versions, including removals.
    pub versions: u64,
    /// The number of removals among them.
    pub removals: u64,
    /// The number of removed ranges.
    pub ranges: u64,
    /// The bytes of all keys and values, before compression.
    pub raw_bytes: u64,
    /// The smallest key, or the start of the first removed range if that is smaller.
    pub first: Bytes,
    /// The end of its keys and removed ranges, exclusive.
    pub end: Bytes,
    /// The highest serial number in the table. The store gives each change the next serial number.
    pub newest: u64,
}

/// The keys from `start` up to but not including `end`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(super) struct KeyRange {
    pub(super) start: Bytes,
    pub(super) end: Bytes,
}

/// The version of the format that this release writes, and the only one that it reads.
const FORMAT: u32 = 1;

const MAGIC: &[u8; 8] = b"kv table";

/// The size of the footer in bytes: 24 for the offsets, 4 for the format, 8 for the magic and 8 for the checksum.
const FOOTER: u64 = 44;

/// The content of the properties section.
#[derive(Serialize, Deserialize)]
struct PropertiesSection {
    properties: Properties,
    ranges: Ranges,
}

impl Properties {
    /// Whether the key is in the range that the table covers.
    #[must_use]
    pub fn spans(&self, key: &[u8]) -> bool {
        self.first.as_ref() <= key && key < self.end.as_ref()
    }

    /// Whether the table covers any of the keys from `first` up to but not including `end`.
    #[must_use]
    pub fn overlaps(&self, first: &[u8], end: &[u8]) -> bool {
        self.first.as_ref() < end && first < self.end.as_ref()
    }
}

impl KeyRange {
    pub(super) fn contains(&self, key: &[u8]) -> bool {
        self.start.as_ref() <= key && key < self.end.as_ref()
    }
}

/// The smallest key that is greater than this one.
pub(super) fn successor(key: &[u8]) -> Bytes {
    Bytes::from([key, &[0]].concat())
}
