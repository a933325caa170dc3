//! A sweep: a background job that writes one table again without its *dead* versions, which no reader can see any more.
//!
//! A compaction needs room for the live data of all its inputs, which a full disk does not have. A sweep needs room
//! for at most one table, and none if the whole table is dead. The new table takes the place of the old one.
//!
//! A *version* is one value or removal of a key, and its serial number says how new it is. It is dead if a newer
//! change hides it from every reader that could see it, including snapshots. A removal is also dead if nothing is left for it to
//! hide. The job reads the table twice: first to measure what is dead, and then, if that is enough, to copy the rest.
//! Most tables of a pass have too little dead data. So the job first *estimates* that from a few blocks, and often stops.
//!
//! A table may also hold *removed ranges*, each of which removes all keys in a range at once. A sweep keeps them all.

use alloc::borrow::ToOwned;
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
use crate::storage::ANY_SERIAL;
use crate::storage::disk::{Disk, DiskError, JobDisk};

/// The size of the cache for the blocks of newer tables, in bytes. Neighbouring keys are in the same blocks.
const CACHE_BYTES: u64 = 4 << 20;

/// How many blocks an estimate reads.
const SAMPLED_BLOCKS: u64 = 64;

/// A sweep stops after its estimate if that is more than this many percentage points too low, or if it is less than half
/// of what is needed.
const ESTIMATE_MARGIN_PERCENT: u64 = 10;

/// A sweep: the table, and everything that determines the result.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Sweep {
    pub(super) table: TableMeta,
    pub(super) level: u64,
    /// The tables that overlap it and hold newer versions.
    pub(super) newer: Vec<TableMeta>,
    /// The tables that overlap it and hold older versions. A removal is needed while one of them may have its key.
    pub(super) older: Vec<TableMeta>,
    /// The serial numbers of all snapshots that are still held, ascending. If a key has the versions 9, 8, 5 and 2, and
    /// a snapshot is at 7, then 8 and 2 are dead. The snapshot still reads 5.
    pub(super) snapshots: Vec<u64>,
    /// Whether all removals must stay, because the store has lost data to damage and is not repaired yet.
    pub(super) keeps_removals: bool,
    /// The table stays as it is unless more than this percentage of its bytes is dead.
    pub(super) dead_percent: u64,
    /// Whether an estimate may end the sweep. It can be wrong, so that a table waits for the next pass.
    pub(super) may_estimate: bool,
    /// The file of the new table.
    pub(super) output: FileId,
    pub(super) form: TableForm,
}

/// Decides which versions of the table are dead. It must get them in the order of the table.
struct Examiner<'a> {
    sweep: &'a Sweep,
    table: &'a Table,
    newer: Vec<Table>,
    /// The older tables. `None` if all removals stay anyway, or there are none.
    older: Option<Vec<Table>>,
    cache: Cache,
    /// The key of the previous version. The versions of a key come newest first.
    previous_key: Vec<u8>,
    /// The serial number of the previous version, if there was one.
    previous_serial: Option<u64>,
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
        // A damaged table ends the sweep without a change. Only a compaction can record what is lost.
        let Ok(Some(needed)) = self.needed_versions(&table, &*disk) else {
            return Ok(JobResult::Kept);
        };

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

    /// For each version, in the order of the table, whether it is needed. `None` if too little of the table is dead.
    fn needed_versions(
        &self,
        table: &Arc<Table>,
        disk: &dyn Disk,
    ) -> Result<Option<Vec<bool>>, Unreadable> {
        let mut examiner = Examiner::new(self, table, disk);
        let is_worth_estimating = table.index()?.len() as u64 > 2 * SAMPLED_BLOCKS;
        let margin = ESTIMATE_MARGIN_PERCENT.min(self.dead_percent / 2);
        if self.may_estimate
            && is_worth_estimating
            && examiner.estimate_dead_percent(disk)? + margin < self.dead_percent
        {
            return Ok(None);
        }

        let mut needed = Vec::new();
        let mut dead_bytes = 0;
        let mut versions = versions_of(table);
        versions.settle(disk)?;
        while let Some(version) = versions.current() {
            let is_dead = examiner.is_dead(version, disk)?;
            if is_dead {
                dead_bytes += raw_bytes(version);
            }
            needed.push(!is_dead);
            versions.step(disk)?;
        }

        let is_enough = dead_bytes * 100 > self.table.properties.raw_bytes * self.dead_percent;
        Ok(is_enough.then_some(needed))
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

impl<'a> Examiner<'a> {
    fn new(sweep: &'a Sweep, table: &'a Table, disk: &dyn Disk) -> Self {
        let open = |tables: &[TableMeta]| -> Vec<Table> {
            tables.iter().map(|meta| Table::open(meta.clone(), disk)).collect()
        };
        let drops_removals = !sweep.keeps_removals && sweep.table.properties.removals > 0;
        Self {
            sweep,
            table,
            newer: open(&sweep.newer),
            older: drops_removals.then(|| open(&sweep.older)),
            cache: Cache::new(CACHE_BYTES),
            previous_key: Vec::new(),
            previous_serial: None,
        }
    }

    /// Estimates how much of the table is dead, from blocks at equal distances in its file.
    fn estimate_dead_percent(&mut self, disk: &dyn Disk) -> Result<u64, Unreadable> {
        let table = self.table;
        let distance = table.index()?.blocks_end() / SAMPLED_BLOCKS;

        let mut sum_of_percentages = 0;
        for sample in 0..SAMPLED_BLOCKS {
            let mut bytes = 0;
            let mut dead_bytes = 0;
            table.visit_block_at(sample * distance + distance / 2, disk, |version| {
                bytes += raw_bytes(version);
                if self.is_dead(version, disk)? {
                    dead_bytes += raw_bytes(version);
                }
                Ok(())
            })?;
            sum_of_percentages += 100 * dead_bytes / bytes.max(1);

            // The next block does not continue this one. It may even be the same, if the block is large.
            self.previous_serial = None;
        }
        Ok(sum_of_percentages / SAMPLED_BLOCKS)
    }

    fn is_dead(&mut self, version: Version<'_>, disk: &dyn Disk) -> Result<bool, Unreadable> {
        let Version { key, serial, value } = version;
        let hash = bloom_filter::hash(key);

        // Find the oldest reader that can see this version. What hides the version from that reader hides it from all.
        let snapshots = &self.sweep.snapshots;
        let older_snapshots = snapshots.partition_point(|snapshot| *snapshot < serial);
        let read_at = snapshots.get(older_snapshots).copied().unwrap_or(ANY_SERIAL);
        let is_seen_by_all = older_snapshots == 0;

        // A version may be hidden by the one before it, by a range that this table removes, or by a newer table.
        let is_replaced =
            self.previous_key == key && self.previous_serial.is_some_and(|newer| newer <= read_at);
        let is_hidden = is_replaced
            || self.table.ranges()?.hides(key, serial, read_at)
            || self.is_changed_in_newer_table(key, hash, read_at, disk)?;

        key.clone_into(&mut self.previous_key);
        self.previous_serial = Some(serial);

        // A removal must stay while an older table may have its key, or the old value would come back.
        let lack_key = |tables: &[Table]| !tables.iter().any(|table| table.may_contain(key, hash));
        let is_useless_removal =
            is_seen_by_all && value.is_none() && self.older.as_deref().is_some_and(lack_key);
        Ok(is_hidden || is_useless_removal)
    }

    /// Whether one of the newer tables has a change of this key that a reader at `read_at` sees.
    fn is_changed_in_newer_table(
        &mut self,
        key: &[u8],
        hash: u64,
        read_at: u64,
        disk: &dyn Disk,
    ) -> Result<bool, Unreadable> {
        for table in self.newer.iter().filter(|table| table.meta.properties.spans(key)) {
            if table.ranges()?.newest_removal(key, read_at).is_some() {
                return Ok(true);
            }
            let found = table.find(key, hash, read_at, Some(&mut self.cache), disk)?;
            if let Found::Version(..) = found {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

/// The bytes of a version's key and value.
fn raw_bytes(version: Version<'_>) -> u64 {
    (version.key.len() + version.value.map_or(0, <[u8]>::len)) as u64
}

/// A cursor over all versions of a table. `Merge::settle` moves it to the first one.
fn versions_of(table: &Arc<Table>) -> Merge {
    let tables = Arc::new(alloc::vec![Arc::clone(table)]);
    let source = Source::level(tables, &Bounds::ALL, Direction::Forward, Extent::Whole);
    Merge::new(alloc::vec![source], Direction::Forward)
}
