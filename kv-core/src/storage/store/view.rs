//! Statistics of the store, as plain data for status reports, metrics and the web page.
//!
//! `Store::view` describes the whole store. `Store::probe` shows what each table's Bloom filter says about one key.
//! Neither changes anything.

use alloc::vec::Vec;

use bytes::Bytes;

use super::super::bloom_filter;
use super::super::manifest::Suspect;
use super::super::table::reader::{Found, Table, Unreadable};
use super::Store;
use crate::model::id::{FileId, LogPosition};
use crate::model::status::{CacheStatus, FilterStatus, MemtableStatus, Quotient, WrittenBytes};
use crate::storage::ANY_SERIAL;
use crate::storage::disk::Disk;

/// Statistics of a store.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct StoreView {
    /// The number of versions of all keys, including removals and replaced versions.
    pub versions: u64,
    /// The size of all versions in bytes: the memory use of the memtables, and the keys and values in tables.
    pub bytes: u64,
    /// The segments of the log and their bytes, oldest first.
    pub segments: Vec<(FileId, u64)>,
    /// The end of the log.
    pub end: LogPosition,
    /// The position up to which the log is known to be durable.
    pub durable: LogPosition,
    /// The bytes in the log that are not known to be durable.
    pub unsynced_bytes: u64,
    /// Whether writes are refused for lack of space.
    pub full: bool,
    /// The active memtable, and the frozen ones.
    pub memtable: MemtableStatus,
    /// The levels of tables, starting with level 0.
    pub levels: Vec<LevelView>,
    /// The bytes in the block cache, its hits, and its misses.
    pub cache: CacheStatus,
    /// The bytes of filters and indexes in memory.
    pub index_bytes: u64,
    /// Lookups in tables since the store was opened.
    pub filter: FilterStatus,
    /// Bytes written since the store was opened.
    pub written: WrittenBytes,
    /// The number of running background jobs, such as flushes and compactions.
    pub jobs: u64,
    /// The number of snapshots that are held.
    pub snapshots: u64,
    /// The ranges of keys that may have lost changes to a damaged table, and are not repaired yet.
    pub suspects: Vec<Suspect>,
}

impl StoreView {
    /// The bytes of all log segments.
    #[must_use]
    pub fn log_bytes(&self) -> u64 {
        self.segments.iter().map(|(_, bytes)| bytes).sum()
    }

    /// The bytes of all tables.
    #[must_use]
    pub fn table_bytes(&self) -> u64 {
        self.levels.iter().map(LevelView::bytes).sum()
    }
}

impl LevelView {
    /// The bytes of all tables in this level.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.tables.iter().map(|table| table.bytes).sum()
    }
}

/// Statistics of a level.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LevelView {
    /// The tables: in level 0 the newest first, in other levels in order of their keys.
    pub tables: Vec<TableView>,
    /// The size that the level should not exceed, in bytes; 0 for level 0, which is limited by its number of
    /// tables.
    pub target_bytes: u64,
}

/// Statistics of a table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TableView {
    /// The file of the table.
    pub file: FileId,
    /// The length of the file.
    pub bytes: u64,
    /// The bytes of its keys and values, before compression.
    pub raw_bytes: u64,
    /// The number of versions, including removals.
    pub versions: u64,
    /// The number of removals among them.
    pub removals: u64,
    /// The number of removed ranges.
    pub ranges: u64,
    /// The first key.
    pub first: Bytes,
    /// The end of its keys, exclusive.
    pub end: Bytes,
    /// The bytes of its filter.
    pub filter_bytes: u64,
    /// Why the table cannot be read, if it cannot.
    pub fault: Option<Unreadable>,
}

/// What one table says about a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Probe {
    /// The file of the table.
    pub file: FileId,
    /// Whether the key lies in the table's range of keys.
    pub in_range: bool,
    /// The bits of the table's Bloom filter, the lowest bit of each byte first.
    pub bits: Bytes,
    /// The positions in `bits` that the key would set. The filter rules the key out if any of them is not set.
    pub positions: Vec<u64>,
    /// Whether the table has a version of the key.
    pub has_key: bool,
}

impl Store {
    /// The current statistics of the store.
    #[must_use]
    pub fn view(&self) -> StoreView {
        // A frozen memtable takes no more writes, and waits to be flushed to a table.
        let frozen = || self.frozen.iter().map(|frozen| frozen.memtable.as_ref());
        let levels: Vec<_> = (0..self.tables.levels.len()).map(|level| self.level(level)).collect();
        let tables = || levels.iter().flat_map(|level| &level.tables);
        let memtable = MemtableStatus {
            versions: self.active.entries(),
            bytes: self.active.bytes(),
            limit_bytes: self.options.memtable_bytes,
            waiting: self.frozen.len() as u64,
            waiting_bytes: frozen().map(|memtable| memtable.bytes()).sum(),
        };
        // A lookup is *spared* if a Bloom filter rules the key out, so that the table need not be read. It is a false
        // positive if the filter lets a key pass that the table lacks. Together, these are the lookups of absent keys.
        let spared = self.counts.filtered;
        let false_positives = self.counts.false_positives;
        let frozen_entries: u64 = frozen().map(|memtable| memtable.entries()).sum();
        let open_tables = self.open_tables();

        StoreView {
            versions: memtable.versions
                + frozen_entries
                + tables().map(|table| table.versions).sum::<u64>(),
            bytes: memtable.bytes
                + memtable.waiting_bytes
                + tables().map(|table| table.raw_bytes).sum::<u64>(),
            segments: self
                .log
                .segments
                .iter()
                .map(|(file, segment)| (*file, segment.bytes))
                .collect(),
            end: self.end(),
            durable: self.durable(),
            unsynced_bytes: self.unsynced_bytes(),
            full: self.is_full(),
            memtable,
            cache: self.cache.status(),
            index_bytes: open_tables.map(|table| table.filter_bytes() + table.index_bytes()).sum(),
            filter: FilterStatus {
                spared,
                false_positives,
                found: self.counts.found,
                false_positive_rate: Quotient::of(false_positives, spared + false_positives),
            },
            written: WrittenBytes {
                user_bytes: self.counts.user_bytes,
                log_bytes: self.log.appended_bytes,
                table_bytes: self.counts.table_bytes,
            },
            jobs: self.work.running(),
            snapshots: self.snapshots.len() as u64,
            suspects: self.tables.manifest.suspects.clone(),
            levels,
        }
    }

    /// Whether a memtable has a version of a key.
    #[must_use]
    pub fn is_in_memory(&self, key: &[u8]) -> bool {
        self.active.get(key, ANY_SERIAL).is_some()
            || self.frozen.iter().any(|frozen| frozen.memtable.get(key, ANY_SERIAL).is_some())
    }

    /// Looks for a key in every readable table, without changing the counters or the cache.
    #[must_use]
    pub fn probe(&self, key: &[u8], disk: &dyn Disk) -> Vec<Probe> {
        let hash = bloom_filter::hash(key);
        let tables = self.tables.levels.iter().flat_map(|level| level.iter());
        let probes = tables.filter_map(|table| {
            let (bits, positions) = table.filter()?.probe(hash);
            let found = table.find(key, hash, ANY_SERIAL, None, disk);
            Some(Probe {
                file: table.meta.file,
                in_range: table.meta.properties.spans(key),
                bits,
                positions,
                has_key: matches!(found, Ok(Found::Version(..))),
            })
        });
        probes.collect()
    }

    fn level(&self, level: usize) -> LevelView {
        let target_bytes = match level {
            0 => 0,
            _ => super::super::compaction::level_target(level, &self.options),
        };
        let tables = self.tables.levels[level].iter().map(|table| TableView::of(table));
        LevelView { tables: tables.collect(), target_bytes }
    }
}

impl TableView {
    pub(in super::super) fn of(table: &Table) -> Self {
        let properties = &table.meta.properties;
        Self {
            file: table.meta.file,
            bytes: table.meta.bytes,
            raw_bytes: properties.raw_bytes,
            versions: properties.versions,
            removals: properties.removals,
            ranges: properties.ranges,
            first: properties.first.clone(),
            end: properties.end.clone(),
            filter_bytes: table.filter_bytes(),
            fault: table.fault().cloned(),
        }
    }
}
