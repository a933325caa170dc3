//! Chooses the next background job of the store. Each `*_job` method returns `None` if no job of its kind is due.
//!
//! A *flush* writes a frozen memtable to a table. A *compaction* merges tables, and a *sweep* rewrites a single one
//! without its deleted data. Each of them ends with an *edit*, a change to the manifest. To *install* edits is to write
//! both copies of the manifest, its *slots*. The *scrub* chooses tables whose checksums a job then verifies.
//!
//! Keys are *suspect* if they were in a block that a compaction could not read.

use alloc::collections::BTreeSet;
use alloc::sync::Arc;
use alloc::vec::Vec;

use super::{Running, Search, Slots};
use crate::model::id::{FileId, JobId};
use crate::storage::compaction::{
    self, Compaction, Flush, OlderVersions, Pick, SMALLEST_TABLE_DIVISOR, TableNumbers,
};
use crate::storage::job::Job;
use crate::storage::manifest::{AddedTable, Edit, LAST_LEVEL};
use crate::storage::range_tombstones::Ranges;
use crate::storage::store::{FlushState, Store};
use crate::storage::table::TableMeta;
use crate::storage::value_tables::ValueTable;

/// A job that is due.
struct DueJob {
    job: Job,
    running: Running,
}

impl Store {
    /// Returns the next job, if one is due. After every event, call this until it returns `None`. Several
    /// jobs may run at the same time; report the end of each with [`Self::job_done`].
    pub fn next_job(&mut self) -> Option<(JobId, Job)> {
        if self.failure.is_some() || !self.work.shortages.may_start_jobs() || self.has_no_work() {
            return None;
        }

        // The most urgent kind of job comes first.
        let DueJob { job, running } = self
            .install_job()
            .or_else(|| self.flush_job())
            .or_else(|| self.removal_job())
            .or_else(|| self.rewriting_job())
            .or_else(|| self.verification_job())?;

        self.work.started_jobs += 1;
        let id = JobId(self.work.started_jobs);
        self.work.running.insert(id, running);
        Some((id, job))
    }

    /// A cheap check that no job can be due, which is the case after almost every input.
    fn has_no_work(&self) -> bool {
        let work = &self.work;
        let may_install = !work.pending.is_empty() || work.slots != Slots::Equal;
        let may_verify = !self.log.segments_to_verify.is_empty() || work.scrub.is_due();
        let may_remove = !work.garbage.is_empty();
        let may_rewrite = work.may_compact() || self.reclaim.is_active();
        !(may_install || may_verify || may_remove || may_rewrite) && self.frozen.is_empty()
    }

    /// Writes a new manifest with all edits whose part of the log is durable.
    fn install_job(&mut self) -> Option<DueJob> {
        let work = &mut self.work;
        let installing = |running: &Running| matches!(running, Running::Install { .. });
        let durable = self.log.durable;
        let edits =
            work.pending.iter().take_while(|pending| pending.awaited_position <= durable).count();
        let has_changes = edits > 0 || work.slots != Slots::Equal;
        if !has_changes || !work.shortages.may_install() || work.running.values().any(installing) {
            return None;
        }

        let mut manifest = self.tables.manifest.clone();
        let mut garbage = match &work.slots {
            Slots::Equal => Vec::new(),
            Slots::Different(orphans) => orphans.clone(),
        };
        for pending in work.pending.iter().take(edits) {
            manifest.apply(pending.edit.clone(), &mut garbage);
        }

        work.generation += 1;
        manifest.generation = work.generation;
        manifest.next_table = work.next_table;

        // The job also reads the filters and indexes of the new tables, so that opening them need not wait.
        let known: BTreeSet<FileId> =
            self.tables.manifest.tables().map(|(_, table)| table.file).collect();
        let added = manifest
            .tables()
            .map(|(_, table)| table)
            .filter(|table| !known.contains(&table.file))
            .cloned()
            .collect();
        let job = Job::Install { manifest: manifest.encode(), added };
        Some(DueJob { job, running: Running::Install { manifest, edits, garbage } })
    }

    fn flush_job(&mut self) -> Option<DueJob> {
        let is_flushing = self.frozen.iter().any(|frozen| frozen.state == FlushState::Running);
        if is_flushing || !self.work.shortages.may_flush() {
            return None;
        }

        let index = self.frozen.iter().position(|frozen| frozen.state == FlushState::Waiting)?;
        self.frozen[index].state = FlushState::Running;
        let table = self.work.new_table_file();

        let mut value_tables = Vec::new();
        for keys in self.frozen[index].new_values.worth_a_table(&self.options) {
            if self.is_free_in_last_level(&keys) {
                value_tables.push(ValueTable { file: self.work.new_table_file(), keys });
            }
        }

        let flush = Flush {
            memtable: Arc::clone(&self.frozen[index].memtable),
            table,
            form: self.options.form(0),
            value_tables,
            value_form: self.options.form(LAST_LEVEL as u64),
            snapshots: self.snapshots.clone(),
        };
        let running = Running::Flush { has_value_tables: flush.has_value_tables() };
        Some(DueJob { job: Job::Flush(flush), running })
    }

    fn removal_job(&mut self) -> Option<DueJob> {
        if self.work.garbage.is_empty() || self.work.runs_removal() {
            return None;
        }
        let files = core::mem::take(&mut self.work.garbage);
        Some(DueJob { job: Job::Remove { files }, running: Running::Remove })
    }

    /// Starts a compaction or a sweep. Only one of them runs at a time, so they take turns if both are due.
    fn rewriting_job(&mut self) -> Option<DueJob> {
        if self.work.sweeps_go_first && self.reclaim.is_active() {
            // A sweep waits until the inputs of the last merge are removed. No compaction may overtake it meanwhile.
            if self.work.is_removing() {
                return None;
            }
            return self.sweep_job().or_else(|| self.compaction_job());
        }
        self.compaction_job().or_else(|| self.sweep_job())
    }

    /// Starts the next compaction. Dropping or moving a table needs no merge, but only a new manifest.
    fn compaction_job(&mut self) -> Option<DueJob> {
        if !self.work.may_compact() {
            return None;
        }

        let covered = self.fully_removed_tables();
        if !covered.is_empty() {
            self.queue_compaction_edit(Edit { remove: covered, ..Edit::default() });
            return self.install_job();
        }

        // All memtables must be in tables first, or they would not be merged.
        let merges_everything = self.work.search == Search::Everything && self.frozen.is_empty();
        match compaction::pick(&self.tables.manifest, &self.options, merges_everything) {
            None => {
                // A request to merge everything stays open while it waits for flushes.
                if merges_everything || self.work.search == Search::Usual {
                    self.work.search = Search::Nothing;
                }
                None
            }
            // The search stays open, and is repeated once the flush has ended.
            Some(pick) if pick.level() == LAST_LEVEL && self.work.is_flushing_into_last_level() => {
                None
            }
            Some(Pick::Move { table, level }) => {
                let remove = alloc::vec![table.file];
                let add = alloc::vec![AddedTable { level: level as u64, table }];
                self.queue_compaction_edit(Edit { remove, add, ..Edit::default() });
                self.install_job()
            }
            Some(Pick::Merge { runs, level, older }) => {
                Some(self.merge_job(runs, level, older, merges_everything))
            }
        }
    }

    /// Prepares the merge of `runs` into `level`. A run is a sequence of tables that do not overlap. `older` says
    /// which of their keys a deeper level may have.
    fn merge_job(
        &mut self,
        runs: Vec<Vec<TableMeta>>,
        level: usize,
        older: OlderVersions,
        merges_everything: bool,
    ) -> DueJob {
        let manifest = &self.tables.manifest;
        let input_bytes: u64 = runs.iter().flatten().map(|table| table.bytes).sum();
        // The job cannot ask for file numbers, so it gets enough for the case that all its tables are the smallest.
        let most_tables =
            SMALLEST_TABLE_DIVISOR * input_bytes / self.options.table_bytes.max(1) + 2;
        // A new table may end early where a table of the next level begins. Those keys are the `boundaries`.
        let next_level = manifest.levels.get(level + 1).into_iter().flatten();
        // If everything is merged, the output is compressed like the last level.
        let form_level = if merges_everything { LAST_LEVEL } else { level };

        let compaction = Compaction {
            runs,
            level: level as u64,
            // The merge must keep the removals and serial numbers of suspect keys. Reads need both to tell whether
            // a suspect key has changed since the loss.
            older: older.and_in(&manifest.suspects),
            numbers: TableNumbers { first: self.work.next_table, count: most_tables },
            table_bytes: self.options.table_bytes,
            boundaries: next_level.map(|table| table.properties.first.clone()).collect(),
            form: self.options.form(form_level as u64),
            snapshots: self.snapshots.clone(),
        };
        self.work.next_table += most_tables;
        self.work.is_compacting = true;
        DueJob { job: Job::Compact(compaction.clone()), running: Running::Compact(compaction) }
    }

    fn sweep_job(&mut self) -> Option<DueJob> {
        // The files of the last sweep must be gone first, because the next one may need their space.
        if self.work.is_compacting || !self.work.shortages.may_install() || self.work.is_removing()
        {
            return None;
        }

        let sweep = self.next_sweep(FileId::table(self.work.next_table))?;
        self.work.next_table += 1;
        self.work.is_compacting = true;
        Some(DueJob { job: Job::Sweep(sweep.clone()), running: Running::Sweep(sweep) })
    }

    /// The tables whose keys have all been removed since, by the removal of a range in a higher level.
    fn fully_removed_tables(&self) -> Vec<FileId> {
        // A snapshot from before the removal may still read such a table.
        if !self.snapshots.is_empty() {
            return Vec::new();
        }

        let with_ranges: Vec<_> = self
            .tables
            .levels
            .iter()
            .enumerate()
            .flat_map(|(level, tables)| tables.iter().map(move |table| (level, table)))
            .filter(|(_, table)| table.meta.properties.ranges > 0)
            .collect();
        if with_ranges.is_empty() {
            return Vec::new();
        }

        compaction::covered(&self.tables.manifest, |level, table| {
            let properties = &table.properties;
            let removes_table = |ranges: &Ranges| {
                // `newest` is the highest serial number in the table, and the removals must be later than that.
                ranges.cover(&properties.first, &properties.end, properties.newest + 1)
            };
            with_ranges.iter().any(|(other_level, other)| {
                *other_level < level && other.ranges().is_ok_and(removes_table)
            })
        })
    }

    /// Verifies a finished file of the log once it is durable, or else a table that is due.
    fn verification_job(&mut self) -> Option<DueJob> {
        if self.work.running.values().any(|running| matches!(running, Running::Verify(_))) {
            return None;
        }

        let durable = self.log.durable;
        if let Some(end) = self.log.segments_to_verify.pop_front_if(|end| *end <= durable) {
            let job = Job::VerifySegment { segment: end.segment, length: end.offset };
            return Some(DueJob { job, running: Running::Verify(end.segment) });
        }

        if !self.work.scrub.is_due() {
            return None;
        }
        let tables = || self.tables.manifest.tables().map(|(_, table)| table);
        let file = self.work.scrub.take_next(&tables().map(|table| table.file).collect())?;
        let table = tables().find(|table| table.file == file)?.clone();
        Some(DueJob { job: Job::VerifyTable { table }, running: Running::Verify(file) })
    }
}
