//! What the store can tell about a range of keys without the disk.
//!
//! Each change has a *serial number* that says how new it is. The removal of a range hides all older versions of its
//! keys, so reads need neither the tables that hold them, nor the versions that damage has destroyed. Keys are
//! *suspect* if they are known to have been in an unreadable block.

use alloc::vec::Vec;

use super::Store;
use crate::model::id::FileId;
use crate::storage::ANY_SERIAL;
use crate::storage::range_tombstones::{self, Ranges};

impl Store {
    /// Whether reads of the keys from `start` up to but not including `end` may need this table. They do not if the
    /// table has no keys there, or if ranges that were removed later cover all of those keys.
    #[must_use]
    pub fn uses_file(&self, file: FileId, start: &[u8], end: &[u8]) -> bool {
        let Some(table) = self.open_tables().find(|table| table.meta.file == file) else {
            return false;
        };

        let properties = &table.meta.properties;
        let from = start.max(&properties.first);
        let to = end.min(&properties.end);
        properties.overlaps(start, end) && !self.is_removed_since(from, to, properties.newest + 1)
    }

    /// About how many bytes the keys from `start` up to but not including `end` take in tables. Reads no blocks.
    #[must_use]
    pub fn table_bytes_in(&self, start: &[u8], end: &[u8]) -> u64 {
        let indexes = self.open_tables().filter_map(|table| table.index().ok());
        indexes.map(|index| index.offset_of(end).saturating_sub(index.offset_of(start))).sum()
    }

    /// Whether changes of the keys from `start` up to but not including `end` may be lost: some of the keys
    /// are suspect, and newer removals do not hide them.
    #[must_use]
    pub fn has_suspects(&self, start: &[u8], end: &[u8]) -> bool {
        self.tables.manifest.suspects.iter().any(|suspect| {
            let from = start.max(&suspect.start);
            let to = end.min(&suspect.end);
            from < to && !self.is_removed_since(from, to, suspect.serial.saturating_add(1))
        })
    }

    /// Whether ranges that were removed at `serial` or later cover all keys from `start` up to but not including `end`.
    fn is_removed_since(&self, start: &[u8], end: &[u8], serial: u64) -> bool {
        let removed: Vec<&Ranges> = self.removed_ranges().collect();
        range_tombstones::cover(removed, start, end, serial, ANY_SERIAL)
    }
}
