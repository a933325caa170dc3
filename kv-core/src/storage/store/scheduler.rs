//! The background work of the store: its state, and the requests that add to it.
//!
//! The node takes jobs from `Store::next_job`, has the shell run them, and reports back to `Store::job_done`.
//!
//! ```text
//! frozen memtable ──── Flush ──▶ table ──┐
//!                                        ├─▶ edit ── Install ──▶ manifest ── Remove ──▶ files are gone
//! tables ─── Compact or Sweep ─▶ tables ─┘
//! ```
//!
//! A *sweep* rewrites a single table without its deleted data. An *edit* is a change to the manifest, and to *install*
//! it is to write both copies of the manifest, its *slots*. Until then, all data is read from where it was before.
//! Apart from these, *verify* jobs check the checksums of a file. At most one job of each kind runs at a time.
//! The *scrub* chooses the tables for those jobs, and `Store::reclaim` keeps track of the deleted data for sweeps.
//!
//! A compaction that cannot read a block records its keys as *suspect*: reads of them fail until they are repaired.
//! A job that finds the disk full gets the space of the *reserve*, a file that exists only to be removed then.

mod due_jobs;
mod job_results;
mod last_level;

use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;

pub use self::job_results::{Outcome, TableTotals};
use super::super::compaction::Compaction;
use super::super::manifest::{Edit, Manifest, Suspect};
use super::super::scrub::Scrub;
use super::super::sweep::Sweep;
use super::super::table::KeyRange;
use super::blocked_jobs::Shortages;
use super::{FlushState, Store};
use crate::model::id::{FileId, JobId, LogPosition};
use crate::primitives::invariant;
use crate::storage::disk::Disk;

/// The running jobs, and the edits that wait to be installed.
#[derive(Clone, Debug)]
pub(super) struct Work {
    /// The number of jobs that were started so far, which is also the id of the newest one.
    started_jobs: u64,
    running: BTreeMap<JobId, Running>,
    pending: VecDeque<Pending>,
    /// Whether a compaction or a sweep is in progress: from the moment it is chosen until the manifest lists its
    /// output. The two exclude each other.
    is_compacting: bool,
    /// Whether a merge has ended since a sweep last rewrote a table. Sweeps then go first, or a busy store would never
    /// get to them.
    sweeps_go_first: bool,
    /// Files that nothing refers to any more.
    garbage: Vec<FileId>,
    /// The number that the next table gets.
    next_table: u64,
    /// The generation of the newest manifest. Each install raises it.
    generation: u64,
    slots: Slots,
    search: Search,
    /// Chooses the tables to verify.
    scrub: Scrub,
    /// Which jobs must wait for disk space or other resources.
    pub(super) shortages: Shortages,
}

/// The two slots of the manifest.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Slots {
    Equal,
    /// An update was interrupted, or a slot is damaged, so the manifest must be written even without an edit. The field
    /// has the files that the newer slot does not list. The older slot may, so they stay until both slots are written.
    Different(Vec<FileId>),
}

/// What the next search for a compaction looks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Search {
    /// The last search found nothing, and no table was added since.
    Nothing,
    /// Levels that have grown too large.
    Usual,
    /// All data is to be merged into one level.
    Everything,
}

/// What the store must remember of a running job in order to apply its result.
#[derive(Clone, Debug)]
enum Running {
    Flush {
        has_value_tables: bool,
    },
    Compact(Compaction),
    Sweep(Sweep),
    /// The new manifest includes the first `edits` entries of `Work::pending`. The `garbage` is the files that can be
    /// removed once it is durable.
    Install {
        manifest: Manifest,
        edits: usize,
        garbage: Vec<FileId>,
    },
    Remove,
    Verify(FileId),
}

/// An edit that waits to be installed.
#[derive(Clone, Debug)]
struct Pending {
    edit: Edit,
    /// The log must be durable up to here before the edit is installed.
    awaited_position: LogPosition,
    /// Whether the edit ends a compaction or sweep.
    is_compaction: bool,
}

impl Store {
    /// Sets how many tables level 0 collects before they are merged.
    pub fn set_level_0_tables(&mut self, tables: u64) {
        self.options.level_0_tables = tables;
        self.work.search_again();
    }

    /// Whether writes or jobs wait for space or other resources.
    #[must_use]
    pub fn wants_retry(&self) -> bool {
        let has_shortage = self.work.shortages != Shortages::default();
        self.is_full() || has_shortage
    }

    /// Tries again whatever failed for lack of resources. Call this regularly while [`Self::wants_retry`]
    /// is true.
    pub fn retry(&mut self, disk: &mut dyn Disk) {
        self.work.shortages = Shortages::default();
        self.log.is_disk_full = false;
        if !self.has_reserve {
            // The store keeps the error if this fails.
            let _ = self.reserve(disk);
        }
    }

    /// Schedules the verification of the next table, in turn. Call this regularly, so that damage is found
    /// while other nodes still have a copy of the data.
    pub fn scrub(&mut self) {
        self.work.scrub.schedule_routine_check();
    }

    /// Schedules the verification of a table in which a read has met damage. The table may hold keys of other keyspaces
    /// and shards, whose repair must not wait for the routine check.
    pub fn scrub_first(&mut self, table: FileId) {
        self.work.scrub.report(table);
    }

    /// Whether no job is running, no memtable waits for its flush, and no edit waits to be installed.
    #[must_use]
    pub fn is_settled(&self) -> bool {
        let work = &self.work;
        work.running.is_empty() && work.pending.is_empty() && self.frozen.is_empty()
    }

    /// Reports that the keys from `start` up to but not including `end` were repaired: everything that was
    /// lost has been written again.
    pub fn mark_repaired(&mut self, start: &[u8], end: &[u8]) {
        let is_affected =
            |suspect: &Suspect| suspect.start.as_ref() < end && start < suspect.end.as_ref();
        if !self.tables.manifest.suspects.iter().any(is_affected) {
            return;
        }
        // A pending edit may record newer damage, which this repair has not covered. The keys then stay suspect.
        let has_pending_loss =
            self.work.pending.iter().any(|pending| !pending.edit.lost.is_empty());
        if has_pending_loss {
            return;
        }

        let repaired = Some(KeyRange { start: start.to_vec().into(), end: end.to_vec().into() });
        self.work.pending.push_back(Pending {
            edit: Edit { repaired, ..Edit::default() },
            awaited_position: self.log.end,
            is_compaction: false,
        });
    }

    /// Ends the suspicion of those keys from `start` up to but not including `end` that a removed range has hidden since
    /// the loss. Use this only for keys that need no repair once they are removed.
    pub fn forget_removed_suspects(&mut self, start: &[u8], end: &[u8]) {
        // A snapshot from before the removal must still fail to read these keys.
        if self.tables.manifest.suspects.is_empty() || !self.snapshots.is_empty() {
            return;
        }

        let pieces = self.removed_ranges().flat_map(|ranges| ranges.pieces());
        let removed: Vec<KeyRange> = pieces
            .filter(|piece| start <= piece.start && piece.end <= end)
            .map(|piece| KeyRange { start: piece.start.clone(), end: piece.end.clone() })
            .collect();
        for keys in removed {
            if !self.has_suspects(&keys.start, &keys.end) {
                self.mark_repaired(&keys.start, &keys.end);
            }
        }
    }

    /// Has the manifest record the number of the log's newest batch, once that batch is durable.
    ///
    /// Call this before the node stops. The next start can then notice if the end of the log has gone missing, which
    /// the log alone cannot show.
    pub fn record_end(&mut self) {
        let edit = Edit { durable_seq: Some(self.log.last_seq), ..Edit::default() };
        self.work.pending.push_back(Pending {
            edit,
            awaited_position: self.log.end,
            is_compaction: false,
        });
    }

    /// Whether the manifest still lacks what [`Self::record_end`] has asked for.
    #[must_use]
    pub fn is_recording_end(&self) -> bool {
        self.work.pending.iter().any(|pending| pending.edit.durable_seq.is_some())
    }

    /// Queues the edit that ends a compaction or sweep. Such an edit need not wait for the log. Until it is installed,
    /// the compaction still counts as in progress, so that no other one starts from the old list of tables.
    fn queue_compaction_edit(&mut self, edit: Edit) {
        self.work.is_compacting = true;
        self.work.pending.push_back(Pending {
            edit,
            awaited_position: LogPosition::START,
            is_compaction: true,
        });
    }

    /// Whether a log segment or table still belongs to the store.
    fn is_in_use(&self, file: FileId) -> bool {
        self.log.segments.contains_key(&file)
            || self.tables.manifest.tables().any(|(_, table)| table.file == file)
    }
}

impl Work {
    /// The state after opening, without running jobs.
    pub(super) fn new(manifest: &Manifest, slots_agree: bool, orphans: Vec<FileId>) -> Self {
        Self {
            started_jobs: 0,
            running: BTreeMap::new(),
            pending: VecDeque::new(),
            is_compacting: false,
            sweeps_go_first: false,
            garbage: Vec::new(),
            next_table: manifest.next_table,
            generation: manifest.generation,
            slots: if slots_agree { Slots::Equal } else { Slots::Different(orphans) },
            search: Search::Usual,
            scrub: Scrub::default(),
            shortages: Shortages::default(),
        }
    }

    /// Takes the file for one new table.
    fn new_table_file(&mut self) -> FileId {
        self.next_table += 1;
        FileId::table(self.next_table - 1)
    }

    pub(super) fn compact_everything(&mut self) {
        self.search = Search::Everything;
    }

    /// Notes that a compaction may have become due.
    pub(super) fn search_again(&mut self) {
        if self.search == Search::Nothing {
            self.search = Search::Usual;
        }
    }

    fn may_compact(&self) -> bool {
        self.search != Search::Nothing && !self.is_compacting && self.shortages.may_compact()
    }

    /// Whether files are being removed, or wait for that.
    pub(super) fn is_removing(&self) -> bool {
        !self.garbage.is_empty() || self.runs_removal()
    }

    fn runs_removal(&self) -> bool {
        self.running.values().any(|running| matches!(running, Running::Remove))
    }

    pub(super) fn running(&self) -> u64 {
        self.running.len() as u64
    }

    pub(super) fn check_invariants(&self, store: &Store) {
        let memtables = |state| store.frozen.iter().filter(|frozen| frozen.state == state).count();
        let flushes = self
            .running
            .values()
            .filter(|running| matches!(running, Running::Flush { .. }))
            .count();
        invariant!(flushes <= 1, "one flush runs at a time");
        invariant!(
            memtables(FlushState::Running) == flushes,
            "a memtable that is being flushed has a job"
        );
        invariant!(
            memtables(FlushState::Written)
                == self.pending.iter().filter(|pending| pending.edit.flushed.is_some()).count(),
            "a flushed memtable stays until the manifest lists its table"
        );

        let compactions = self
            .running
            .values()
            .filter(|running| matches!(running, Running::Compact(_) | Running::Sweep(_)));
        let edits = self.pending.iter().filter(|pending| pending.is_compaction);
        invariant!(
            compactions.count() + edits.count() == usize::from(self.is_compacting),
            "a compaction is the only one until the manifest lists its output"
        );
        invariant!(
            !self.garbage.iter().any(|file| store.is_in_use(*file)),
            "no file in use is removed"
        );
    }
}
