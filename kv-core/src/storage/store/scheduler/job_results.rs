//! Applies the results of the store's background jobs.
//!
//! A *flush* writes a frozen memtable to a table. A *compaction* merges tables, and a *sweep* rewrites a single one
//! without its deleted data. Each of them ends with an *edit*, a change to the manifest. To *install* edits is to write
//! both copies of the manifest, its *slots*. The *scrub* chooses tables whose checksums a job then verifies.
//!
//! Keys are *suspect* if they were in a block that a compaction could not read.
//! A job that finds the disk full gets the space of the *reserve*, a file that exists only to be removed then.

use alloc::vec::Vec;

use super::{Pending, Running, Slots};
use crate::model::id::{FileId, JobId, LogPosition};
use crate::primitives::invariant;
use crate::storage::compaction::{Compaction, FlushedTables};
use crate::storage::disk::{Disk, DiskError};
use crate::storage::job::JobResult;
use crate::storage::manifest::{AddedTable, Edit, LAST_LEVEL, Replacement, Suspect};
use crate::storage::store::blocked_jobs::Space;
use crate::storage::store::{FlushState, Frozen, Store};
use crate::storage::sweep::Sweep;
use crate::storage::table::TableMeta;

/// How many tables a job has read or written, and their size.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TableTotals {
    /// The number of tables.
    pub tables: u64,
    /// The bytes of all of them.
    pub bytes: u64,
}

impl TableTotals {
    fn of<'a>(tables: impl IntoIterator<Item = &'a TableMeta>) -> Self {
        let mut totals = Self::default();
        for table in tables {
            totals.tables += 1;
            totals.bytes += table.bytes;
        }
        totals
    }
}

/// The result of a job, as far as it is of interest outside the store.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "the names of plain fields say what they are")]
pub enum Outcome {
    /// A memtable was written to a table.
    Flushed {
        /// The size of the table and its value tables; 0 if there was nothing to write.
        bytes: u64,
    },
    /// Tables were merged.
    Compacted {
        /// The level that the new tables belong to.
        level: u64,
        /// The tables that were read.
        read: TableTotals,
        /// The tables that were written.
        written: TableTotals,
        /// The key ranges that may have lost changes, because a block could not be read.
        lost: Vec<Suspect>,
    },
    /// A file was read completely, or up to the first damage.
    Verified {
        file: FileId,
        /// The number of valid records or blocks.
        records: u64,
        /// The offset of the first damage, if any.
        damaged_at: Option<u64>,
    },
    /// A file could not be verified because of an error.
    Unverified { file: FileId },
}

impl Store {
    /// Reports the result of a job.
    pub fn job_done(
        &mut self,
        id: JobId,
        result: Result<JobResult, DiskError>,
        disk: &mut dyn Disk,
    ) -> Option<Outcome> {
        match (self.work.running.remove(&id)?, result) {
            (Running::Flush { .. }, Ok(JobResult::Flushed(tables))) => {
                Some(self.on_flushed(*tables))
            }
            (Running::Compact(compaction), Ok(JobResult::Compacted { tables, lost })) => {
                Some(self.on_compacted(&compaction, tables, lost))
            }
            (Running::Sweep(sweep), result @ (Ok(_) | Err(DiskError::Full))) => {
                self.on_swept(&sweep, result, disk)
            }
            (Running::Install { manifest, edits, garbage }, Ok(JobResult::Installed(ends))) => {
                // `ends` has the filters and indexes of the new tables, which the job has read.
                self.tables = self.tables.replaced(manifest, &ends, &*disk);
                self.on_installed(edits, garbage);
                None
            }
            (running, Err(DiskError::Exhausted(_))) => {
                self.prepare_to_repeat(&running);
                self.work.shortages.on_exhausted();
                None
            }
            // The file is no longer needed, and may have been removed while it was read.
            (Running::Verify(file), _) if !self.is_in_use(file) => None,
            (Running::Verify(file), Ok(JobResult::Verified { records, damaged_at })) => {
                // Reads report tables in which they meet damage (`scrub_first`). The scrub ignores further reports of
                // a table that has proved damaged. An intact one may be reported again.
                if damaged_at.is_none() {
                    self.work.scrub.allow_new_report(file);
                }
                Some(Outcome::Verified { file, records, damaged_at })
            }
            (Running::Verify(file), Err(_)) => {
                self.work.scrub.allow_new_report(file);
                Some(Outcome::Unverified { file })
            }
            // Files that could not be removed are removed at the next start.
            (Running::Remove, _) => None,
            // A compaction does not get the reserve, because it may need far more space than that.
            (running @ Running::Compact(_), Err(DiskError::Full)) => {
                self.prepare_to_repeat(&running);
                self.work.shortages.on_compaction_full();
                None
            }
            (running, Err(DiskError::Full)) => {
                self.prepare_to_repeat(&running);
                self.release_reserve(&running, disk);
                None
            }
            (_, Err(error)) => {
                self.fail(error);
                None
            }
            // No job returns the result of another kind of job.
            (_, Ok(_)) => None,
        }
    }

    /// Applies the result of a sweep. The only error that gets here is a full disk.
    fn on_swept(
        &mut self,
        sweep: &Sweep,
        result: Result<JobResult, DiskError>,
        disk: &mut dyn Disk,
    ) -> Option<Outcome> {
        self.work.is_compacting = false;
        if result.is_err() {
            // If the reserve still exists, its space lets the sweep try again at once.
            let table_to_retry = self.has_reserve.then_some(sweep.table.file);
            self.reclaim.on_full(table_to_retry);
            self.use_reserve(disk);
        }
        // A sweep that has rewritten its table reports `Compacted`. Any other result leaves the table as it is.
        let Ok(JobResult::Compacted { mut tables, .. }) = result else { return None };

        // A sweep writes at most one table.
        let new = tables.pop();
        let written = TableTotals::of(&new);
        self.counts.table_bytes += written.bytes;
        self.reclaim.on_freed();
        self.work.sweeps_go_first = false;

        let old = sweep.table.file;
        let replace = new.map(|new| Replacement { old, new });
        self.queue_compaction_edit(Edit { remove: alloc::vec![old], replace, ..Edit::default() });
        let read = TableTotals::of([&sweep.table]);
        Some(Outcome::Compacted { level: sweep.level, read, written, lost: Vec::new() })
    }

    fn on_flushed(&mut self, FlushedTables { table, value_tables }: FlushedTables) -> Outcome {
        let bytes = TableTotals::of(table.iter().chain(&value_tables)).bytes;
        self.counts.table_bytes += bytes;

        // One edit adds all tables, so a crash never leaves records without their values.
        let mut add = Vec::from_iter(table.map(|table| AddedTable { level: 0, table }));
        for table in value_tables {
            add.push(AddedTable { level: LAST_LEVEL as u64, table });
        }

        invariant!(
            self.frozen.iter().any(|frozen| frozen.state == FlushState::Running),
            "a memtable stays while it is being flushed"
        );
        let running = |frozen: &&mut Frozen| frozen.state == FlushState::Running;
        if let Some(frozen) = self.frozen.iter_mut().find(running) {
            frozen.state = FlushState::Written;
            self.work.pending.push_back(Pending {
                edit: Edit { add, flushed: Some(frozen.flushed.clone()), ..Edit::default() },
                awaited_position: frozen.end,
                is_compaction: false,
            });
        }
        Outcome::Flushed { bytes }
    }

    fn on_compacted(
        &mut self,
        compaction: &Compaction,
        tables: Vec<TableMeta>,
        lost: Vec<Suspect>,
    ) -> Outcome {
        let read = TableTotals::of(compaction.inputs());
        let written = TableTotals::of(&tables);
        self.counts.table_bytes += written.bytes;
        self.reclaim.on_compacted(compaction, &tables);
        self.work.sweeps_go_first = true;

        self.queue_compaction_edit(Edit {
            remove: compaction.inputs().map(|table| table.file).collect(),
            add: tables
                .into_iter()
                .map(|table| AddedTable { level: compaction.level, table })
                .collect(),
            lost: lost.clone(),
            ..Edit::default()
        });
        Outcome::Compacted { level: compaction.level, read, written, lost }
    }

    /// Lets go of what a new manifest has replaced, after both of its slots have become durable.
    fn on_installed(&mut self, edits: usize, garbage: Vec<FileId>) {
        let mut installed = self.work.pending.iter().take(edits);
        let has_installed_flush = installed.any(|pending| pending.edit.flushed.is_some());
        if has_installed_flush {
            // On a full disk, deletes borrow log space from the reserve. The flush has freed that space again.
            self.renew_share_of_deletes();
        }

        for pending in self.work.pending.drain(..edits) {
            invariant!(
                pending.awaited_position <= self.log.durable,
                "the manifest never gets ahead of the durable log"
            );
            if pending.edit.flushed.is_some() {
                invariant!(
                    self.frozen.front().is_some_and(|oldest| oldest.state == FlushState::Written),
                    "memtables are flushed in order"
                );
                self.frozen.pop_front();
            }
            if pending.is_compaction {
                self.work.is_compacting = false;
            }
        }

        if !self.tables.manifest.suspects.is_empty() {
            // A damaged block may have held a removal, whose key then reappears. So a range that scans remember as
            // empty may no longer be.
            self.empty_ranges.get_mut().clear();
        }

        self.work.slots = Slots::Equal;
        self.work.search_again();

        self.prefetcher.forget(|file| garbage.contains(file), &mut self.cache);
        self.work.garbage.extend(garbage);
        // The segments before the new start of the log are completely in tables.
        let flushed_segments = self.log.release(self.tables.manifest.log_start.segment);
        self.work.garbage.extend(flushed_segments);
    }

    /// Resets the state of a job that could not finish for lack of resources, so that it starts again.
    fn prepare_to_repeat(&mut self, running: &Running) {
        match running {
            Running::Flush { .. } => {
                let is_flushing = |frozen: &&mut Frozen| frozen.state == FlushState::Running;
                if let Some(frozen) = self.frozen.iter_mut().find(is_flushing) {
                    frozen.state = FlushState::Waiting;
                }
            }
            Running::Compact(_) | Running::Sweep(_) => self.work.is_compacting = false,
            // A table waits for its next turn. A segment of the log is verified only once, so it must not miss that.
            Running::Verify(file) => {
                if let Some(segment) = self.log.segments.get(file) {
                    let end = LogPosition { segment: *file, offset: segment.bytes };
                    self.log.segments_to_verify.push_front(end);
                }
            }
            Running::Install { .. } | Running::Remove => {}
        }
    }

    /// Removes the reserve, so that a job that found the disk full can try again. If the reserve is gone already, jobs
    /// of that kind must wait.
    fn release_reserve(&mut self, failed: &Running, disk: &mut dyn Disk) {
        let released = self.has_reserve && disk.remove(FileId::RESERVE).is_ok();
        self.has_reserve = false;
        if !released {
            self.work.shortages.on_full(match failed {
                Running::Install { .. } => Space::NoneForManifest,
                _ => Space::NoneForTables,
            });
        }
    }
}
