//! A sweep: a background job that writes one table again without its *dead* versions, which no reader can see any more.
//!
//! A compaction needs room for the live data of all its inputs, which a full disk does not have. A sweep needs room
//! for at most one table, and none if the whole table is dead. The new table takes the place of the old one.
//!
//! A *version* is one value or removal of a key, and its serial number says how new it is. It is dead if a newer
//! change hides it from every reader, including all snapshots. A removal is also dead if nothing is left for it to
//! hide. The job reads the table twice: first to measure what is dead, and then, if that is enough, to copy the rest.
//!
//! A table may also hold *removed ranges*, each of which removes all keys in a range at once. A sweep keeps them all.

use alloc::sync::Arc;
use alloc::vec::Vec;

use serde::Serialize;

use super::bloom_filter;
use super::cache::Cache;
use super::job::JobResult;
use super::memtable::Version;
use super::merge::{Bounds, Direction, Merge, Source};
use super::options::TableForm;
use super::table::TableMeta;
use super::table::iterator::Extent;
use super::table::reader::{Found, Table, Unreadable};
use super::table::writer::TableWriter;
use crate::model::id::FileId;
use crate::storage::disk::{Disk, DiskError, JobDisk};

/// The size of the cache for the blocks of newer tables, in bytes. Neighbouring keys are in the same blocks.
const CACHE_BYTES: u64 = 4 << 20;

/// A sweep: the table, and everything that determines the result.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Sweep {
    pub(super) table: TableMeta,
    pub(super) level: u64,
    /// The tables that overlap it and hold newer versions.
    pub(super) newer: Vec<TableMeta>,
    /// The tables that overlap it and hold older versions. A removal is needed while one of them may have its key.
    pub(super) older: Vec<TableMeta>,
    /// The serial number of the oldest snapshot, or `ANY_SERIAL`. Every reader sees the changes up to here, so only
    /// these make older versions dead. If a key has the versions 9, 5 and 2, and a snapshot is at 7, then only 2 is
    /// dead: the snapshot still reads 5.
    pub(super) seen_by_all: u64,
    /// Whether all removals must stay, because the store has lost data to damage and is not repaired yet.
    pub(super) keeps_removals: bool,
    /// The table stays as it is unless more than this percentage of its bytes is dead.
    pub(super) dead_percent: u64,
    /// The file of the new table.
    pub(super) output: FileId,
    pub(super) form: TableForm,
}

/// How much of a table is still needed.
struct Measurement {
    /// For each version, in the order of the table, whether it is needed.
    needed: Vec<bool>,
    /// The bytes of the keys and values that are not needed.
    dead_bytes: u64,
}

/// Why a sweep has ended early.
enum Interrupted {
    /// A table is damaged. The sweep then changes nothing, because only a compaction can record what is lost.
    Unreadable,
    Disk(DiskError),
}

impl From<Unreadable> for Interrupted {
    fn from(_: Unreadable) -> Self {
        Self::Unreadable
    }
}

impl Sweep {
    /// Measures the table and perhaps writes it again, for [`super::Job::Sweep`].
    pub(super) fn run(&self, disk: &mut dyn JobDisk) -> Result<JobResult, DiskError> {
        let table = Arc::new(Table::open(self.table.clone(), &*disk));
        let Ok(Measurement { needed, dead_bytes }) = self.measure(&table, &*disk) else {
            // A damaged table ends the sweep without a change. Only a compaction can record what is lost.
            return Ok(JobResult::Kept);
        };
        if dead_bytes * 100 <= self.table.properties.raw_bytes * self.dead_percent {
            return Ok(JobResult::Kept);
        }

        let written = self.write(&table, &needed, disk);
        if written.is_err() {
            // If the file cannot be removed now, it is removed at the next start.
            let _ = disk.remove(self.output);
        }
        match written {
            Ok(table) => {
                Ok(JobResult::Compacted { tables: table.into_iter().collect(), lost: Vec::new() })
            }
            Err(Interrupted::Unreadable) => Ok(JobResult::Kept),
            Err(Interrupted::Disk(error)) => Err(error),
        }
    }

    /// Decides for each version of the table whether it is needed.
    fn measure(&self, table: &Arc<Table>, disk: &dyn Disk) -> Result<Measurement, Unreadable> {
        let open = |tables: &[TableMeta]| -> Vec<Table> {
            tables.iter().map(|meta| Table::open(meta.clone(), disk)).collect()
        };
        let drops_removals = !self.keeps_removals && self.table.properties.removals > 0;
        let newer = open(&self.newer);
        let older = if drops_removals { open(&self.older) } else { Vec::new() };
        let mut cache = Cache::new(CACHE_BYTES);

        let mut needed = Vec::new();
        let mut dead_bytes = 0;
        // The versions of a key come newest first. Once all readers see one of them, it hides the rest of that key's
        // versions. `hidden_key` is the latest key for which that has happened.
        let mut hidden_key: Option<Vec<u8>> = None;
        let mut versions = versions_of(table);
        versions.settle(disk)?;
        while let Some(Version { key, serial, value }) = versions.current() {
            let hash = bloom_filter::hash(key);
            // A version may be hidden by the one before it, by a range that this table removes, or by a newer table.
            let is_hidden = hidden_key.as_deref() == Some(key)
                || table.ranges()?.hides(key, serial, self.seen_by_all)
                || self.is_hidden_by(&newer, key, hash, &mut cache, disk)?;

            let is_seen_by_all = serial <= self.seen_by_all;
            if is_seen_by_all {
                hidden_key = Some(key.to_vec());
            }
            // A removal must stay while an older table may have its key, or the old value would come back.
            let is_useless_removal = is_seen_by_all
                && drops_removals
                && value.is_none()
                && !older.iter().any(|other| other.may_contain(key, hash));

            let is_dead = is_hidden || is_useless_removal;
            if is_dead {
                dead_bytes += (key.len() + value.map_or(0, <[u8]>::len)) as u64;
            }
            needed.push(!is_dead);
            versions.step(disk)?;
        }
        Ok(Measurement { needed, dead_bytes })
    }

    /// Whether one of the `newer` tables has a change of this key that every reader sees.
    fn is_hidden_by(
        &self,
        newer: &[Table],
        key: &[u8],
        hash: u64,
        cache: &mut Cache,
        disk: &dyn Disk,
    ) -> Result<bool, Unreadable> {
        for table in newer.iter().filter(|table| table.meta.properties.spans(key)) {
            let is_in_removed_range =
                table.ranges()?.newest_removal(key, self.seen_by_all).is_some();
            if is_in_removed_range {
                return Ok(true);
            }
            if let Found::Version(..) =
                table.find(key, hash, self.seen_by_all, Some(cache), disk)?
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Writes the needed versions and all removed ranges. Returns `None` if there are neither.
    fn write(
        &self,
        table: &Arc<Table>,
        needed: &[bool],
        disk: &mut dyn JobDisk,
    ) -> Result<Option<TableMeta>, Interrupted> {
        let mut writer =
            TableWriter::create(self.output, self.form, disk).map_err(Interrupted::Disk)?;
        let mut versions = versions_of(table);
        versions.settle(&*disk)?;

        // The versions after the last needed one are not even read.
        let count = needed.iter().rposition(|is_needed| *is_needed).map_or(0, |last| last + 1);
        for is_needed in &needed[..count] {
            if *is_needed && let Some(version) = versions.current() {
                writer.add(version, disk).map_err(Interrupted::Disk)?;
            }
            versions.step(&*disk)?;
        }
        writer.finish(table.ranges()?.clone(), disk).map_err(Interrupted::Disk)
    }
}

/// A cursor over all versions of a table. `Merge::settle` moves it to the first one.
fn versions_of(table: &Arc<Table>) -> Merge {
    let tables = Arc::new(alloc::vec![Arc::clone(table)]);
    let source = Source::level(tables, &Bounds::ALL, Direction::Forward, Extent::Whole);
    Merge::new(alloc::vec![source], Direction::Forward)
}
