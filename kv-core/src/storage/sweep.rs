//! A sweep: one table is written again without the versions that newer tables hide.
//!
//! A compaction needs room for the live data of all its inputs, which a full disk does not have. A sweep needs room
//! for at most one table, and none if the whole table is dead. The new table takes the place of the old one.

use alloc::sync::Arc;
use alloc::vec::Vec;

use bytes::Bytes;
use serde::Serialize;

use super::bloom_filter;
use super::cache::Cache;
use super::job::JobResult;
use super::memtable::Version;
use super::merge::{Bounds, Direction, Merge, Source};
use super::options::TableForm;
use super::table::TableMeta;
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
    /// Every reader sees the changes up to this serial number. Only these hide older versions.
    pub(super) seen_by_all: u64,
    /// Whether removals must stay, because they may hide versions that were lost.
    pub(super) keeps_removals: bool,
    /// The table stays as it is unless more than this percentage of its bytes is dead.
    pub(super) dead_percent: u64,
    pub(super) output: FileId,
    pub(super) form: TableForm,
}

/// Why a sweep has ended early.
enum Interrupted {
    /// Damage is left to compactions, which can record what is lost.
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
        let Ok((needed, dead_bytes)) = self.measure(&table, &*disk) else {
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

    /// Decides for each version of the table whether it is needed. Also returns the bytes of those that are not.
    fn measure(&self, table: &Arc<Table>, disk: &dyn Disk) -> Result<(Vec<bool>, u64), Unreadable> {
        let open = |tables: &[TableMeta]| -> Vec<Table> {
            tables.iter().map(|meta| Table::open(meta.clone(), disk)).collect()
        };
        let drops_removals = !self.keeps_removals && self.table.properties.removals > 0;
        let (newer, older) =
            (open(&self.newer), open(if drops_removals { &self.older } else { &[] }));
        let (mut needed, mut dead_bytes) = (Vec::new(), 0);
        let mut cache = Cache::new(CACHE_BYTES);
        // The key of the last version that all readers see. It hides the next ones with the same key.
        let mut settled: Option<Vec<u8>> = None;
        let mut versions = versions_of(table);
        versions.settle(disk)?;
        while let Some(Version { key, serial, value }) = versions.current() {
            let hash = bloom_filter::hash(key);
            let mut is_dead = settled.as_deref() == Some(key)
                || serial < table.ranges()?.covering(key, self.seen_by_all);
            for other in newer.iter().filter(|other| other.meta.properties.spans(key)) {
                is_dead = is_dead
                    || other.ranges()?.covering(key, self.seen_by_all) > 0
                    || matches!(
                        other.find(key, hash, self.seen_by_all, Some(&mut cache), disk)?,
                        Found::Version(..)
                    );
            }
            if serial <= self.seen_by_all {
                settled = Some(key.to_vec());
                is_dead |= drops_removals
                    && value.is_none()
                    && !older.iter().any(|other| other.may_contain(key, hash));
            }
            if is_dead {
                dead_bytes += (key.len() + value.map_or(0, <[u8]>::len)) as u64;
            }
            needed.push(!is_dead);
            versions.step(disk)?;
        }
        Ok((needed, dead_bytes))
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
        let count = needed.iter().rposition(|is_needed| *is_needed).map_or(0, |last| last + 1);
        for is_needed in &needed[..count] {
            if let Some(version) = versions.current().filter(|_| *is_needed) {
                writer.add(version, disk).map_err(Interrupted::Disk)?;
            }
            versions.step(&*disk)?;
        }
        writer.finish(table.ranges()?.clone(), disk).map_err(Interrupted::Disk)
    }
}

fn versions_of(table: &Arc<Table>) -> Merge {
    let bounds = Bounds { start: Bytes::new(), end: None };
    let tables = Arc::new(alloc::vec![Arc::clone(table)]);
    Merge::new(
        alloc::vec![Source::level(tables, &bounds, Direction::Forward, true)],
        Direction::Forward,
    )
}
