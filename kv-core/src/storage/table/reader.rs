//! Opens a table, and looks up keys in it.
//!
//! The file consists of blocks of sorted versions, and then a Bloom filter, an index of the blocks, the properties with
//! the removed ranges of keys, and a footer. Each of these but the footer is a *section* with its own checksum, and to
//! *unseal* a section is to verify and decompress it.
//!
//! Opening reads everything after the blocks, and keeps it in memory. A lookup asks the filter, finds its block in the
//! index, and reads only that block. The *manifest* is the store's list of its tables, with a `TableMeta` for each.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::super::bloom_filter::Filter;
use super::super::cache::Cache;
use super::super::memtable::Version;
use super::super::range_tombstones::Ranges;
use super::block::{Block, Search, Walk};
use super::index::{Index, Span};
use super::section::{self, checksum};
use super::{FOOTER, FORMAT, MAGIC, Properties, PropertiesSection, TableMeta};
pub use crate::model::error::Unreadable;
use crate::model::id::FileId;
use crate::primitives::codec;
use crate::storage::disk::{Disk, DiskError};

/// A table of the store. An unreadable table stays in the list, so that reads of its keys fail instead of
/// returning older values.
#[derive(Clone, Debug)]
pub(in super::super) struct Table {
    pub(in super::super) meta: TableMeta,
    /// What is kept in memory, or why it could not be read.
    parts: Result<Parts, Unreadable>,
}

/// The sections of a table that stay in memory.
#[derive(Clone, Debug)]
struct Parts {
    filter: Filter,
    index: Index,
    ranges: Ranges,
}

/// The bytes of a table behind its blocks: its filter, index, properties and footer. A background job reads them for
/// each new table, so that the node can open the table without waiting for the disk.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TableEnd {
    file: FileId,
    /// Where `bytes` begin in the file.
    offset: u64,
    bytes: Bytes,
}

impl TableEnd {
    /// Reads the end of a table. Returns `None` after any error: opening the table then reads the disk itself, and
    /// reports the error if it occurs again.
    pub(in super::super) fn read(
        &TableMeta { file, bytes, .. }: &TableMeta,
        disk: &dyn Disk,
    ) -> Option<Self> {
        let footer_span = Span { offset: bytes.checked_sub(FOOTER)?, length: FOOTER };
        let footer = read(file, footer_span, disk).ok()?;

        // The footer begins with the offset of the filter, which is the first section after the blocks.
        let offset = u64::from_le_bytes(*footer.first_chunk()?);
        let end_span = Span { offset, length: bytes.checked_sub(offset)? };
        let bytes = read(file, end_span, disk).ok()?;
        Some(Self { file, offset, bytes })
    }

    /// The bytes at a span of the file, if this `TableEnd` contains all of them.
    fn section(&self, Span { offset, length }: Span) -> Option<Bytes> {
        let start = usize::try_from(offset.checked_sub(self.offset)?).ok()?;
        // The bytes are copied. The index keeps its bytes, and a slice would keep the whole end in memory with them.
        self.bytes.get(start..)?.get(..usize::try_from(length).ok()?).map(Bytes::copy_from_slice)
    }
}

/// The last bytes of a table, which say where its other sections begin.
struct Footer {
    filter_at: u64,
    index_at: u64,
    properties_at: u64,
    /// The checksum of the footer. The manifest has it too, to recognize the table.
    checksum: u64,
}

impl Footer {
    /// Decodes the footer that was read at this offset of a file. Returns `None` if it is damaged.
    fn decode(file: FileId, offset: u64, bytes: &[u8]) -> Option<Self> {
        // The three offsets come first, with eight bytes each.
        const FORMAT_AT: usize = 24;
        const MAGIC_AT: usize = 28;
        const CHECKSUM_AT: usize = 36;

        let number = |at: usize| {
            bytes[at..].first_chunk().map_or(u64::MAX, |bytes| u64::from_le_bytes(*bytes))
        };
        let footer = Self {
            filter_at: number(0),
            index_at: number(8),
            properties_at: number(16),
            checksum: number(CHECKSUM_AT),
        };

        let is_intact = checksum(file, offset, &bytes[..CHECKSUM_AT]) == footer.checksum
            && bytes[FORMAT_AT..MAGIC_AT] == FORMAT.to_le_bytes()
            && bytes[MAGIC_AT..CHECKSUM_AT] == *MAGIC;
        let is_in_order =
            [footer.filter_at, footer.index_at, footer.properties_at, offset].is_sorted();
        (is_intact && is_in_order).then_some(footer)
    }
}

/// The result of a lookup in one table.
pub(in super::super) enum Found {
    /// The serial number of the newest version, and its value unless it is a removal.
    Version(u64, Option<Bytes>),
    /// The table has no such version, although its filter let the lookup through.
    FalsePositive,
    /// The filter ruled the key out.
    FilteredOut,
}

impl Table {
    /// Opens a table that the manifest lists.
    pub(in super::super) fn open(meta: TableMeta, disk: &dyn Disk) -> Self {
        Self::open_with(meta, &[], disk)
    }

    /// Like [`Self::open`], but without reading the disk if the end of the table is among `ends`, and intact.
    pub(in super::super) fn open_with(meta: TableMeta, ends: &[TableEnd], disk: &dyn Disk) -> Self {
        if let Some(end) = ends.iter().find(|end| end.file == meta.file)
            && let Ok((_, parts)) = Self::read_parts(meta.file, Some(&meta), Some(end), disk)
        {
            return Self { meta, parts: Ok(parts) };
        }

        let parts = Self::read_parts(meta.file, Some(&meta), None, disk).map(|(_, parts)| parts);
        Self { meta, parts }
    }

    /// Opens a file that should be a table, without information from the manifest.
    pub(in super::super) fn open_file(file: FileId, disk: &dyn Disk) -> Result<Self, Unreadable> {
        let (meta, parts) = Self::read_parts(file, None, None, disk)?;
        Ok(Self { meta, parts: Ok(parts) })
    }

    /// Why the table cannot be read, if it cannot.
    pub(in super::super) fn fault(&self) -> Option<&Unreadable> {
        self.parts.as_ref().err()
    }

    /// The removed ranges of the table.
    pub(in super::super) fn ranges(&self) -> Result<&Ranges, Unreadable> {
        self.parts().map(|parts| &parts.ranges)
    }

    pub(in super::super) fn index(&self) -> Result<&Index, Unreadable> {
        self.parts().map(|parts| &parts.index)
    }

    pub(in super::super) fn filter(&self) -> Option<&Filter> {
        self.parts.as_ref().ok().map(|parts| &parts.filter)
    }

    /// The memory that the filter takes, in bytes.
    pub(in super::super) fn filter_bytes(&self) -> u64 {
        self.parts.as_ref().map_or(0, |parts| parts.filter.bytes())
    }

    /// The memory that the index takes, in bytes.
    pub(in super::super) fn index_bytes(&self) -> u64 {
        self.parts.as_ref().map_or(0, |parts| parts.index.bytes())
    }

    /// Whether the table may have a version of a key, judging by its filter. An unreadable table may have any key in
    /// its range. `hash` is the hash of the key.
    pub(in super::super) fn may_contain(&self, key: &[u8], hash: u64) -> bool {
        let passes = |parts: &Parts| parts.filter.may_contain(hash);
        self.meta.properties.spans(key) && self.parts.as_ref().ok().is_none_or(passes)
    }

    /// The block in which [`Self::find`] begins to look for a key, unless the filter rules that out.
    pub(in super::super) fn block_of(&self, key: &[u8], hash: u64) -> Option<Span> {
        let parts = self.parts.as_ref().ok().filter(|parts| parts.filter.may_contain(hash))?;
        parts.index.span(parts.index.seek(key))
    }

    /// Finds the newest version of a key whose serial number is at most `upto`. `hash` is the hash of the key.
    pub(in super::super) fn find(
        &self,
        key: &[u8],
        hash: u64,
        upto: u64,
        mut cache: Option<&mut Cache>,
        disk: &dyn Disk,
    ) -> Result<Found, Unreadable> {
        let parts = self.parts()?;
        if !parts.filter.may_contain(hash) {
            return Ok(Found::FilteredOut);
        }

        let mut number = parts.index.seek(key);
        while let Some(span) = parts.index.span(number) {
            let block = self.block(span, cache.as_deref_mut(), disk)?;
            match block.find(key, upto) {
                Search::Found(serial, value) => return Ok(Found::Version(serial, value)),
                Search::Absent => break,
                // The block has ended without an answer. Its *separator* in the index is an upper bound for its keys.
                // If the separator equals `key`, older versions of the key may follow in the next block.
                Search::Later if parts.index.separator(number) == key => number += 1,
                Search::Later => break,
            }
        }
        Ok(Found::FalsePositive)
    }

    /// Visits the versions of the block that contains the byte at this offset of the file, if there is such a block.
    pub(in super::super) fn visit_block_at(
        &self,
        offset: u64,
        disk: &dyn Disk,
        mut visit: impl FnMut(Version<'_>) -> Result<(), Unreadable>,
    ) -> Result<(), Unreadable> {
        let Some(span) = self.index()?.span_at(offset) else { return Ok(()) };

        let mut walk = Walk::new(self.block(span, None, disk)?);
        while walk.step() {
            visit(Version { key: walk.key(), serial: walk.serial(), value: walk.value() })?;
        }
        Ok(())
    }

    /// Verifies every block, and returns their number.
    pub(in super::super) fn verify(&self, disk: &dyn Disk) -> Result<u64, Unreadable> {
        let parts = self.parts()?;
        for number in 0..parts.index.len() {
            if let Some(span) = parts.index.span(number) {
                self.block(span, None, disk)?;
            }
        }
        Ok(parts.index.len() as u64)
    }

    /// Decodes the section of a block.
    pub(super) fn unseal(&self, offset: u64, section: &Bytes) -> Result<Block, Unreadable> {
        unseal(self.meta.file, offset, section).ok_or_else(|| self.damaged(offset))
    }

    /// The error for damage at this offset. `error` is `None`, because the disk itself has reported no failure.
    pub(super) fn damaged(&self, offset: u64) -> Unreadable {
        Unreadable { file: self.meta.file, offset, error: None }
    }

    fn block(
        &self,
        span: Span,
        cache: Option<&mut Cache>,
        disk: &dyn Disk,
    ) -> Result<Block, Unreadable> {
        let file = self.meta.file;
        let read = || {
            let section = read(file, span, disk)?;
            self.unseal(span.offset, &section)
        };
        match cache {
            Some(cache) => cache.block(file, span.offset, read),
            None => read(),
        }
    }

    fn parts(&self) -> Result<&Parts, Unreadable> {
        self.parts.as_ref().map_err(Clone::clone)
    }

    /// Reads everything but the blocks.
    ///
    /// `expected` is the table's entry in the manifest. Sections that `end` contains are not read from the disk again.
    fn read_parts(
        file: FileId,
        expected: Option<&TableMeta>,
        end: Option<&TableEnd>,
        disk: &dyn Disk,
    ) -> Result<(TableMeta, Parts), Unreadable> {
        let damaged = |offset| Unreadable { file, offset, error: None };
        let bytes = match expected {
            Some(meta) => meta.bytes,
            None => disk.len(file).map_err(|error| failed(file, 0, error))?,
        };
        let read_span = |span| match end.and_then(|end| end.section(span)) {
            Some(bytes) => Ok(bytes),
            None => read(file, span, disk),
        };

        let footer_at = bytes.checked_sub(FOOTER).ok_or_else(|| damaged(0))?;
        let footer_bytes = read_span(Span { offset: footer_at, length: FOOTER })?;
        let Footer { filter_at, index_at, properties_at, checksum } =
            Footer::decode(file, footer_at, &footer_bytes).ok_or_else(|| damaged(footer_at))?;
        // An intact file with another checksum is not the table that the manifest lists.
        if expected.is_some_and(|meta| meta.checksum != checksum) {
            return Err(damaged(footer_at));
        }

        let read_section = |offset: u64, end: u64| {
            let section = read_span(Span { offset, length: end - offset })?;
            section::open(file, offset, &section).ok_or_else(|| damaged(offset))
        };
        let filter_bytes = read_section(filter_at, index_at)?;
        let index_bytes = read_section(index_at, properties_at)?;
        let properties_bytes = read_section(properties_at, footer_at)?;

        let PropertiesSection { properties, ranges } =
            codec::decode(&properties_bytes).map_err(|_| damaged(properties_at))?;
        let filter = Filter::decode(&filter_bytes).ok_or_else(|| damaged(filter_at))?;
        // The blocks end where the filter begins, so the index may not point beyond `filter_at`.
        let index = Index::decode(index_bytes, filter_at).ok_or_else(|| damaged(index_at))?;
        if !ranges.is_valid() || !is_valid(&properties) {
            return Err(damaged(properties_at));
        }

        let meta = TableMeta { file, bytes, checksum, properties };
        Ok((meta, Parts { filter, index, ranges }))
    }
}

/// Decodes the section of a block. Returns `None` if it is damaged.
pub(in super::super) fn unseal(file: FileId, offset: u64, section: &Bytes) -> Option<Block> {
    section::open(file, offset, section).and_then(Block::decode)
}

fn is_valid(properties: &Properties) -> bool {
    properties.first <= properties.end
}

/// Reads a section, and tries again if the device fails.
///
/// A failed read counts as damage, and a repair discards those bytes. So a read must fail several times before it
/// counts. Between the attempts, `check_device` halts the node if the disk cannot read anything at all. Without that
/// check, an outage of all nodes' disks would look like damage everywhere, and repairs would discard every copy.
pub(super) fn read(file: FileId, span: Span, disk: &dyn Disk) -> Result<Bytes, Unreadable> {
    /// Random failures, at whatever rate, look like a bad sector for fewer than one read in 30,000.
    const RETRIES: u32 = 5;

    let attempt = || disk.read_at(file, span.offset, span.length);
    let mut result = attempt();
    for _ in 0..RETRIES {
        if !matches!(result, Err(DiskError::Io(_))) {
            break;
        }
        disk.check_device();
        result = attempt();
    }
    result.map(Bytes::from).map_err(|error| failed(file, span.offset, error))
}

/// Converts an error of the disk. A file that is missing or too short counts as damaged.
pub(super) fn failed(file: FileId, offset: u64, error: DiskError) -> Unreadable {
    let error = match error {
        DiskError::NotFound | DiskError::OutOfBounds => None,
        error => Some(error),
    };
    Unreadable { file, offset, error }
}
