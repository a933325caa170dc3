//! Looks up single keys.
//!
//! A lookup tries the memtables and then the tables, from the newest to the oldest, and stops at the first version of
//! its key. Each change has a *serial number*, and a lookup ignores those after `upto`: a snapshot's number, or
//! `ANY_SERIAL` for the current state. A memtable or table may also have removed a whole range that contains the key.
//! Keys are *suspect* if a damaged block may have held a newer version, and their lookups fail.

mod without_waiting;

use alloc::collections::{BTreeMap, VecDeque};
use alloc::sync::Arc;
use alloc::vec::Vec;

use bytes::Bytes;

use super::super::bloom_filter;
use super::super::cache::Cache;
use super::super::manifest::{Manifest, Suspect};
use super::super::memtable::Memtable;
use super::super::table::reader::{Found, Table, TableEnd, Unreadable};
use super::{Frozen, Snapshot, Store};
use crate::model::id::{FileId, LogPosition};
use crate::storage::ANY_SERIAL;
use crate::storage::disk::Disk;

/// The open tables of a manifest.
#[derive(Clone, Debug)]
pub(super) struct Tables {
    pub(super) manifest: Manifest,
    /// The tables of each level, in the same order as in the manifest.
    pub(super) levels: Vec<Arc<Vec<Arc<Table>>>>,
    /// The memory that a compaction or scan of level 0 may take, in bytes: one block of each table.
    pub(super) level_0_blocks: u64,
}

/// Counters since the store was opened.
#[derive(Clone, Debug, Default)]
pub(super) struct Counts {
    /// Bytes of the batches that were applied.
    pub(super) user_bytes: u64,
    /// Bytes of tables that jobs wrote.
    pub(super) table_bytes: u64,
    /// Lookups in a table that its filter avoided.
    pub(super) filtered: u64,
    /// Lookups that a filter let through although the key was absent.
    pub(super) false_positives: u64,
    /// Lookups that found a version.
    pub(super) found: u64,
}

/// The newest value of a key that a reader sees.
struct Seen<'a> {
    serial: u64,
    value: Value<'a>,
}

/// The parts of a store that hold versions. They are borrowed apart from the cache and the counters, which a lookup
/// changes.
#[derive(Clone, Copy)]
struct Layers<'a> {
    active: &'a Memtable,
    frozen: &'a VecDeque<Frozen>,
    tables: &'a Tables,
}

/// A value, either borrowed from a memtable, or shared with one or with a block.
enum Value<'a> {
    Borrowed(&'a [u8]),
    Shared(Bytes),
}

impl Value<'_> {
    fn bytes(&self) -> &[u8] {
        match self {
            Self::Borrowed(bytes) => bytes,
            Self::Shared(bytes) => bytes,
        }
    }

    fn into_shared(self) -> Bytes {
        match self {
            Self::Borrowed(bytes) => Bytes::copy_from_slice(bytes),
            Self::Shared(bytes) => bytes,
        }
    }
}

impl Store {
    /// Returns the value of a key, and the position up to which the log must be durable before the value
    /// may be shown: [`LogPosition::START`] if it is durable already.
    ///
    /// # Errors
    ///
    /// If a table that may hold the key cannot be read, or the key may have lost a change to damage.
    pub fn get(
        &mut self,
        key: &[u8],
        disk: &dyn Disk,
    ) -> Result<Option<(Bytes, LogPosition)>, Unreadable> {
        self.read(key, ANY_SERIAL, disk, |value| value.into_shared())
    }

    /// Like [`Self::get`], but passes the value to `make` without copying it, and returns the result.
    ///
    /// # Errors
    ///
    /// As for [`Self::get`].
    pub fn get_with<R>(
        &mut self,
        key: &[u8],
        disk: &dyn Disk,
        make: impl FnOnce(&[u8]) -> R,
    ) -> Result<Option<(R, LogPosition)>, Unreadable> {
        self.read(key, ANY_SERIAL, disk, |value| make(value.bytes()))
    }

    /// Returns the value of a key as of a snapshot.
    ///
    /// # Errors
    ///
    /// As for [`Self::get`].
    pub fn get_at(
        &mut self,
        snapshot: &Snapshot,
        key: &[u8],
        disk: &dyn Disk,
    ) -> Result<Option<(Bytes, LogPosition)>, Unreadable> {
        self.read(key, snapshot.0, disk, |value| value.into_shared())
    }

    /// Returns the value of a key without changing the counters or the cache.
    ///
    /// # Errors
    ///
    /// As for [`Self::get`].
    pub fn peek(&self, key: &[u8], disk: &dyn Disk) -> Result<Option<Bytes>, Unreadable> {
        let Self { active, frozen, tables, .. } = self;
        let layers = Layers { active, frozen, tables };
        let seen = layers.look_up(key, ANY_SERIAL, None, &mut Counts::default(), disk)?;
        Ok(seen.map(|seen| seen.value.into_shared()))
    }

    /// Looks up a key as of the serial number `upto`, and converts its value with `make`.
    fn read<R>(
        &mut self,
        key: &[u8],
        upto: u64,
        disk: &dyn Disk,
        make: impl FnOnce(Value<'_>) -> R,
    ) -> Result<Option<(R, LogPosition)>, Unreadable> {
        let Self { active, frozen, tables, cache, counts, log, .. } = self;
        let layers = Layers { active, frozen, tables };
        let seen = layers.look_up(key, upto, Some(cache), counts, disk)?;
        Ok(seen.map(|seen| (make(seen.value), log.position_to_await(seen.serial))))
    }
}

impl<'a> Layers<'a> {
    /// Finds the value of a key as of the serial number `upto`. Returns `None` if the key is absent.
    fn look_up(
        self,
        key: &[u8],
        upto: u64,
        cache: Option<&mut Cache>,
        counts: &mut Counts,
        disk: &dyn Disk,
    ) -> Result<Option<Seen<'a>>, Unreadable> {
        let frozen = self.frozen.iter().rev().map(|frozen| frozen.memtable.as_ref());
        for memtable in core::iter::once(self.active).chain(frozen) {
            let range_removal = memtable.ranges().newest_removal(key, upto);
            // `shared` is set if the memtable refers to the value instead of holding a copy.
            if let Some((version, shared)) = memtable.find(key, upto) {
                if range_removal.is_some_and(|removal| version.serial <= removal) {
                    return Ok(None);
                }
                let value = match shared {
                    Some(shared) => Some(Value::Shared(shared.clone())),
                    None => version.value.map(Value::Borrowed),
                };
                return Ok(value.map(|value| Seen { serial: version.serial, value }));
            }
            if range_removal.is_some() {
                // Any version in an older memtable or in a table was written before the removal.
                return Ok(None);
            }
        }

        self.tables.look_up(key, upto, cache, counts, disk)
    }
}

impl Tables {
    /// Opens the tables that a manifest names.
    pub(super) fn open(manifest: Manifest, disk: &dyn Disk) -> Self {
        let empty = Self { manifest: Manifest::empty(), levels: Vec::new(), level_0_blocks: 0 };
        empty.replaced(manifest, &[], disk)
    }

    /// Opens the tables of another manifest, and reuses those that are already open. `ends` are the filters and indexes
    /// of new tables, as far as a job has already read them.
    pub(super) fn replaced(&self, manifest: Manifest, ends: &[TableEnd], disk: &dyn Disk) -> Self {
        let mut open: BTreeMap<FileId, &Arc<Table>> = BTreeMap::new();
        for table in self.levels.iter().flat_map(|level| level.iter()) {
            open.insert(table.meta.file, table);
        }

        let levels = manifest.levels.iter().map(|level| {
            let tables = level.iter().map(|meta| match open.get(&meta.file) {
                Some(table) => Arc::clone(table),
                None => Arc::new(Table::open_with(meta.clone(), ends, disk)),
            });
            Arc::new(tables.collect())
        });
        let levels: Vec<Arc<Vec<Arc<Table>>>> = levels.collect();

        let indexes = levels[0].iter().flat_map(|table| table.index());
        let level_0_blocks = indexes.map(|index| index.largest_block).sum();
        Self { manifest, levels, level_0_blocks }
    }

    /// The tables whose span contains the key, from the newest to the oldest.
    fn spanning<'a>(&'a self, key: &'a [u8]) -> impl Iterator<Item = &'a Arc<Table>> {
        // The tables of level 0 overlap, so all are candidates. A deeper level is sorted, and has at most one.
        let level_0 = self.levels.first().map(|level| level.as_slice()).unwrap_or_default();
        let deeper = self.levels.iter().skip(1).filter_map(move |level| {
            level.get(level.partition_point(|table| table.meta.properties.end <= key))
        });
        level_0.iter().chain(deeper).filter(move |table| table.meta.properties.spans(key))
    }

    /// Whether a table may have a version of the key, or may have lost one. Does not read the disk.
    ///
    /// If any keys are suspect, this is true for all keys.
    pub(super) fn may_contain(&self, key: &[u8]) -> bool {
        let hash = bloom_filter::hash(key);
        !self.manifest.suspects.is_empty()
            || self.spanning(key).any(|table| table.may_contain(key, hash))
    }

    /// Continues a lookup that the memtables could not answer.
    fn look_up(
        &self,
        key: &[u8],
        upto: u64,
        mut cache: Option<&mut Cache>,
        counts: &mut Counts,
        disk: &dyn Disk,
    ) -> Result<Option<Seen<'static>>, Unreadable> {
        let hash = bloom_filter::hash(key);
        for table in self.spanning(key) {
            let range_removal = table.ranges()?.newest_removal(key, upto);
            match table.find(key, hash, upto, cache.as_deref_mut(), disk)? {
                Found::Version(serial, value) => {
                    counts.found += 1;
                    self.check_suspects(key, serial)?;
                    if range_removal.is_some_and(|removal| serial < removal) {
                        return Ok(None);
                    }
                    return Ok(value.map(|value| Seen { serial, value: Value::Shared(value) }));
                }
                Found::FalsePositive => counts.false_positives += 1,
                Found::FilteredOut => counts.filtered += 1,
            }
            if let Some(removal) = range_removal {
                self.check_suspects(key, removal)?;
                return Ok(None);
            }
        }

        // No version was found, so any lost one would count.
        self.check_suspects(key, 0)?;
        Ok(None)
    }

    /// Fails if a version newer than `serial` may have been lost.
    fn check_suspects(&self, key: &[u8], serial: u64) -> Result<(), Unreadable> {
        let suspect = self.manifest.suspects.iter().find(|suspect| {
            suspect.start.as_ref() <= key && key < suspect.end.as_ref() && serial <= suspect.serial
        });
        match suspect {
            Some(suspect) => Err(suspect.fault()),
            None => Ok(()),
        }
    }
}

impl Suspect {
    /// The error for reads of these keys.
    pub(super) fn fault(&self) -> Unreadable {
        Unreadable { file: self.file, offset: self.offset, error: None }
    }
}
