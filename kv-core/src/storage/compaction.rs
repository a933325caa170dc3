//! Flush and compaction: background jobs that write the content of a memtable, or of several tables, to new tables.
//!
//! Compaction is leveled, as in LevelDB (the idea is from O'Neil et al., "The Log-Structured Merge-Tree",
//! 1996). Level 0 contains flushed memtables, which may overlap. The tables of each deeper level do not
//! overlap, and each level may be ten times as large as the one above. [`pick()`] chooses the next compaction.
//!
//! Both jobs read *versions*, the values and removals of keys, in order (`Merge`). They keep the newest version of each
//! key, and the newest that each snapshot shows (`Retain`), and cut the result into tables (`Outputs`). A removal is
//! kept until it reaches the deepest level that has its key, because then it has nothing left to hide.
//!
//! Each version has a *serial number*, which is higher for later writes. A *snapshot* is a reader's frozen view of the
//! store: it shows the versions up to its own serial number.
//!
//! A new table preferably ends at a *boundary*, where a table of the next level begins. A later compaction then
//! rewrites no table for the sake of a few keys (as with `level_compaction_dynamic_file_size` in `RocksDB`).
//!
//! A block that cannot be read is never skipped silently. Its keys are reported as *suspect*, and reads of them fail.

mod flush;
mod outputs;
mod picker;
mod retention;

pub use flush::{Flush, FlushedTables};
pub(super) use picker::{Pick, covered, level_target, pick};
pub(super) use retention::OlderVersions;

use alloc::sync::Arc;
use alloc::vec::Vec;

use bytes::Bytes;
use serde::Serialize;

use self::outputs::Outputs;
use self::retention::Retain;
use super::job::JobResult;
use super::manifest::Suspect;
use super::merge::{Bounds, Direction, KeyRange, Merge, Source};
use super::options::TableForm;
use super::range_tombstones::{Ranges, cover};
use super::table::TableMeta;
use super::table::iterator::Extent;
use super::table::reader::{Table, Unreadable};
use crate::storage::ANY_SERIAL;
use crate::storage::disk::{DiskError, JobDisk};

/// A table may end early at a boundary, but only once it has reached its usual size divided by this.
pub(super) const SMALLEST_TABLE_DIVISOR: u64 = 4;

/// A compaction: the tables to merge, and everything that determines the result.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Compaction {
    /// The inputs, newest first. A *run* is a list of tables that do not overlap, in order of their keys.
    pub(super) runs: Vec<Vec<TableMeta>>,
    /// The level that the new tables belong to.
    pub(super) level: u64,
    /// Where older versions may exist outside the inputs. Only there must removals stay.
    pub(super) older: OlderVersions,
    /// The file numbers that are reserved for the new tables.
    pub(super) numbers: TableNumbers,
    /// The size in bytes at which the next table begins.
    pub(super) table_bytes: u64,
    /// The first keys of the tables of the next level, ascending. A table may end early at one of these.
    pub(super) boundaries: Vec<Bytes>,
    pub(super) form: TableForm,
    /// The serial numbers of all snapshots that are still held, ascending.
    pub(super) snapshots: Vec<u64>,
}

/// Consecutive file numbers for new tables.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub(super) struct TableNumbers {
    pub(super) first: u64,
    pub(super) count: u64,
}

impl Compaction {
    pub(super) fn inputs(&self) -> impl Iterator<Item = &TableMeta> {
        self.runs.iter().flatten()
    }

    /// Merges the tables, for [`super::Job::Compact`].
    pub(super) fn run(&self, disk: &mut dyn JobDisk) -> Result<JobResult, DiskError> {
        // The ranges of keys that any of the inputs has removed.
        let mut ranges = Ranges::default();
        let mut sources = Vec::new();
        for run in &self.runs {
            let open = |meta: &TableMeta| Arc::new(Table::open(meta.clone(), &*disk));
            let tables: Arc<Vec<_>> = Arc::new(run.iter().map(open).collect());
            for table in tables.iter() {
                // If a table cannot be read, the merge reports it later.
                if let Ok(removed) = table.ranges() {
                    ranges.add_all(removed, &self.snapshots);
                }
            }
            sources.push(Source::level(tables, &Bounds::ALL, Direction::Forward, Extent::Whole));
        }

        // A removed range that all readers see can go, unless it hides something outside the inputs.
        let mut kept_ranges = ranges.clone();
        kept_ranges
            .drop_upto(self.seen_by_all(), |piece| self.older.may_be_in(&piece.start, &piece.end));
        let mut outputs = Outputs::new(self.form, self.numbers, self.table_bytes, kept_ranges);
        outputs.boundaries.extend(self.boundaries.iter().cloned());

        let retain = Retain::new(self.snapshots.clone(), ranges.clone(), self.older.clone());
        let mut merge = Merge::new(sources, Direction::Forward);
        match self.write_kept_versions(&mut merge, retain, &ranges, &mut outputs, disk) {
            // The merge may have dropped removals and reset serial numbers. But reads need both to tell
            // whether a suspect key has changed since the loss. So the merge is repeated, and keeps them.
            Ok(lost) if self.older != OlderVersions::Anywhere && !lost.is_empty() => {
                for table in &outputs.finished {
                    disk.remove(table.file)?;
                }
                Self { older: OlderVersions::Anywhere, ..self.clone() }.run(disk)
            }
            Ok(lost) => Ok(JobResult::Compacted { tables: outputs.finished, lost }),
            Err(error) => {
                outputs.remove_files(self.numbers.first, disk);
                Err(error)
            }
        }
    }

    /// The serial number up to which every reader sees the changes: that of the oldest snapshot, if there is one.
    fn seen_by_all(&self) -> u64 {
        self.snapshots.first().copied().unwrap_or(ANY_SERIAL)
    }

    /// Writes the versions that must be kept to `outputs`. Returns the keys that were lost in unreadable blocks.
    fn write_kept_versions(
        &self,
        merge: &mut Merge,
        mut retain: Retain,
        removed: &Ranges,
        outputs: &mut Outputs,
        disk: &mut dyn JobDisk,
    ) -> Result<Vec<Suspect>, DiskError> {
        // An unreadable block is no loss if its keys were removed anyway. The removed ranges must cover all its keys,
        // be newer than everything in its table, and be visible to all readers.
        let is_hidden = |lost: &Suspect| {
            let newer = lost.serial.saturating_add(1);
            cover([removed], &lost.start, &lost.end, newer, self.seen_by_all())
        };

        let mut lost = Vec::new();
        // `settle` moves the merge to its first version, or to the first after a skipped block.
        let mut moved = merge.settle(&*disk);
        loop {
            while let Err(unreadable) = moved {
                let suspect = self.skip_unreadable(merge, unreadable)?;
                if !is_hidden(&suspect) {
                    add_suspect(&mut lost, suspect);
                }
                moved = merge.settle(&*disk);
            }

            let Some(version) = merge.current() else { break };
            if let Some(kept) = retain.keep(version) {
                outputs.add(kept, disk)?;
            }
            moved = merge.step(&*disk);
        }

        outputs.finish(disk)?;
        Ok(lost)
    }

    /// Skips a block that cannot be read, and returns the keys that become suspect.
    fn skip_unreadable(
        &self,
        merge: &mut Merge,
        unreadable: Unreadable,
    ) -> Result<Suspect, DiskError> {
        let Unreadable { file, offset, error } = unreadable;
        if let Some(shortage @ DiskError::Exhausted(_)) = error {
            // The process lacks file descriptors, which says nothing about the block. The job fails instead.
            return Err(shortage);
        }

        let table = self.inputs().find(|table| table.file == file);
        match (merge.skip(), table) {
            (Some(KeyRange { start, end }), Some(table)) => {
                Ok(Suspect { start, end, serial: table.properties.newest, file, offset })
            }
            _ => Err(error.unwrap_or(DiskError::NotFound)),
        }
    }
}

/// Adds a range of suspect keys, or extends the last one of the same table if they are adjacent.
fn add_suspect(lost: &mut Vec<Suspect>, suspect: Suspect) {
    let last = lost.iter_mut().rfind(|last| last.file == suspect.file);
    match last.filter(|last| suspect.start <= last.end) {
        Some(last) => last.end = suspect.end,
        None => lost.push(suspect),
    }
}
