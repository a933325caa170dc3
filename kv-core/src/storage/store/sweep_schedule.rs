//! Decides when the disk space of deleted data is reclaimed, and in which order.
//!
//! A compaction starts when a level has grown, but deletes hardly make a level grow. So the users of the store report
//! how many bytes they have made *dead*, by deleting or replacing them. Once that is enough, the store flushes its
//! memtable and starts a *pass* over all tables. Each gets a [*sweep*](crate::storage::sweep): a job that rewrites the
//! table without its dead data. The oldest table comes first, because a removal can only be dropped once the older
//! values that it hides are gone.
//!
//! An ordinary pass spares the tables that are mostly alive, because further writes will kill more of them. That does not
//! hold for data that the node has *handed over* to other nodes, often because it needs the space. Such data gets a pass
//! that spares almost nothing.
//!
//! A sweep needs little free space, so this is also how a full disk recovers. If even that space is lacking, the store
//! gives up its *reserve*, a file that holds some back for this case. The reserve also lends space to the log, so that
//! a full disk still accepts deletes.

use alloc::vec::Vec;

use super::super::compaction::Compaction;
use super::super::sweep::Sweep;
use super::super::table::TableMeta;
use super::{LEVEL_0_MAX, Store};
use crate::model::id::FileId;
use crate::primitives::injected_bugs::{Bug, is_injected};
use crate::storage::disk::Disk;

/// An ordinary pass leaves a table alone unless more than this percentage of it is dead. So it writes at most one and a
/// half bytes for each byte that it frees.
const DEAD_PERCENT: u64 = 40;

/// Like [`DEAD_PERCENT`], on a full disk, where space matters more than writes.
const DEAD_PERCENT_IF_FULL: u64 = 10;

/// Like [`DEAD_PERCENT`], after a hand-over. That pass is due once this percentage of all tables was handed over.
const DEAD_PERCENT_AFTER_HAND_OVER: u64 = 5;

/// The pass after a hand-over begins with a flush, so it waits for the size of a memtable divided by this.
const HAND_OVER_MEMTABLE_DIVISOR: u64 = 16;

/// A thorough pass rewrites every table that has any dead data.
const THOROUGH_DEAD_PERCENT: u64 = 0;

/// A pass looks into all tables, so it waits until one in this many of their bytes is dead.
const TABLE_BYTES_PER_DEAD_BYTE: u64 = 8;

/// How many tables beyond its limit level 0 may get from the flushes that free a full disk.
pub(super) const LEVEL_0_EXTRA: usize = 4;

/// What is known about dead data, and the progress of removing it.
#[derive(Clone, Debug, Default)]
pub(super) struct Reclaim {
    /// The bytes that have become dead since the last pass began.
    dead_bytes: u64,
    /// Whether a pass is due whatever `dead_bytes` says. That is so if an unknown amount of data is dead, as after the
    /// removal of a range or a restart, and if the last pass had to skip tables that may fit now.
    has_dead_range: bool,
    /// The bytes that were handed over since the last pass for such data. An ordinary pass does not reset them.
    handed_over_bytes: u64,
    /// Whether the last pass has spared tables that a pass on a full disk would rewrite.
    has_spared_tables: bool,
    /// Whether snapshots were held when the last pass began. The data that they keep alive needs another pass.
    has_spared_snapshots: bool,
    pass: Option<Pass>,
}

/// The progress of sweeping all tables once.
#[derive(Clone, Debug)]
struct Pass {
    /// The serial number of the newest change when the pass began. The sweeps wait until the changes up to there are in
    /// tables.
    began_at_serial: u64,
    /// The tables that are left, the oldest last. `None` until the first sweep.
    tables: Option<Vec<FileId>>,
    /// A table is left alone unless more than this percentage of it is dead.
    dead_percent: u64,
    /// Whether a sweep, or the flush before it, has found no room for its output.
    lacked_room: bool,
    /// Whether a sweep has freed some space.
    freed: bool,
}

impl Reclaim {
    /// The state of a store that has just been opened. It does not know what was deleted before, so if it has tables,
    /// a pass is due.
    pub(super) fn new(has_tables: bool) -> Self {
        Self { has_dead_range: has_tables, ..Self::default() }
    }

    pub(super) fn is_active(&self) -> bool {
        self.pass.is_some()
    }

    /// Whether the sweeps need the space of the reserve.
    pub(super) fn needs_reserve(&self) -> bool {
        self.pass.as_ref().is_some_and(|pass| pass.lacked_room)
    }

    /// Notes that a sweep has found no room. The table `to_retry`, if any, is the next to be swept.
    pub(super) fn on_full(&mut self, to_retry: Option<FileId>) {
        let Some(pass) = &mut self.pass else { return };

        pass.lacked_room = true;
        if let Some(table) = to_retry
            && let Some(tables) = &mut pass.tables
        {
            tables.push(table);
        }
    }

    /// Notes that a sweep has freed some space.
    pub(super) fn on_freed(&mut self) {
        if let Some(pass) = &mut self.pass {
            pass.freed = true;
        }
    }

    /// Lets the outputs of a compaction take the place of its inputs, if the pass had yet to visit one of these.
    pub(super) fn on_compacted(&mut self, compaction: &Compaction, outputs: &[TableMeta]) {
        if let Some(Pass { tables: Some(left), .. }) = &mut self.pass
            && compaction.inputs().any(|input| left.contains(&input.file))
        {
            left.extend(outputs.iter().map(|output| output.file));
        }
    }
}

impl Store {
    /// Reports that a batch has deleted this many bytes, or has replaced them by shorter values.
    pub fn note_dead(&mut self, bytes: u64) {
        self.reclaim.dead_bytes = self.reclaim.dead_bytes.saturating_add(bytes);
    }

    /// Reports that a batch removes a range of keys that may be large.
    pub fn note_dead_range(&mut self) {
        self.reclaim.has_dead_range = true;
    }

    /// Reports that this many dead bytes belong to other nodes now.
    pub fn note_handed_over(&mut self, bytes: u64) {
        self.reclaim.handed_over_bytes = self.reclaim.handed_over_bytes.saturating_add(bytes);
    }

    /// Reports that a batch removes a range of keys that belong to other nodes now.
    pub fn note_handed_over_range(&mut self) {
        self.note_dead_range();
        // The size is unknown, so it counts as large.
        self.note_handed_over(u64::MAX);
    }

    fn table_bytes(&self) -> u64 {
        self.tables.manifest.tables().map(|(_, table)| table.bytes).sum()
    }

    /// Whether enough data was handed over for a pass, and no snapshot would keep it alive.
    fn is_pass_after_hand_over_due(&self) -> bool {
        let bytes = self.reclaim.handed_over_bytes;
        self.options.memtable_bytes / HAND_OVER_MEMTABLE_DIVISOR <= bytes
            && self.table_bytes() / 100 * DEAD_PERCENT_AFTER_HAND_OVER <= bytes
            && self.snapshots.is_empty()
    }

    /// Whether this many dead bytes justify a flush and a pass over all tables.
    #[must_use]
    pub fn is_worth_reclaiming(&self, dead_bytes: u64) -> bool {
        // A pass begins with a flush. To keep that from writing tiny tables, wait for a quarter of a memtable.
        let is_worth_a_flush = self.options.memtable_bytes / 4 <= dead_bytes;
        is_worth_a_flush
            && (self.is_full() || self.table_bytes() / TABLE_BYTES_PER_DEAD_BYTE <= dead_bytes)
    }

    /// Starts to reclaim space if enough data is dead, or if any is and the disk is full. Call this every few
    /// seconds.
    pub fn reclaim_if_due(&mut self) {
        let Reclaim { dead_bytes, has_dead_range, has_spared_tables, has_spared_snapshots, .. } =
            self.reclaim;

        // On a full disk, any dead data justifies a pass. But each pass flushes one more table to level 0, and a full
        // disk may be unable to compact that level. So once the level is half full, the store lets deletes pile up, and
        // one flush covers many. It waits until they have used up the log space that they may borrow from the reserve.
        let is_level_0_half_full = LEVEL_0_MAX / 2 <= self.tables.manifest.levels[0].len();
        let collects_deletes = is_level_0_half_full && self.can_lend_for_deletes();
        let is_urgent =
            (dead_bytes > 0 || has_spared_tables) && self.is_full() && !collects_deletes;

        // A snapshot may keep a dead range alive, so the pass for that waits for its release, unless the disk is full.
        // Counted dead bytes cannot wait, because a backup may take hours, and overwrites go on meanwhile.
        let can_free_range = has_dead_range && (self.snapshots.is_empty() || self.is_full());
        let can_free_spared = has_spared_snapshots && self.snapshots.is_empty() && !self.is_full();
        let follows_hand_over = !self.is_full() && self.is_pass_after_hand_over_due();
        let is_due = can_free_range
            || can_free_spared
            || follows_hand_over
            || self.is_worth_reclaiming(dead_bytes)
            || is_urgent;

        if is_due && !self.reclaim.is_active() && reclaims_by_itself() {
            let dead_percent = if follows_hand_over {
                DEAD_PERCENT_AFTER_HAND_OVER
            } else if !self.is_full() {
                DEAD_PERCENT
            } else if is_level_0_half_full {
                // Level 0 has room for only a few more passes, so each frees all that it can.
                THOROUGH_DEAD_PERCENT
            } else {
                DEAD_PERCENT_IF_FULL
            };
            self.begin_pass(dead_percent);
        }
    }

    /// Starts to reclaim the space of all dead data. Unlike [`Self::compact_everything`], this needs little free
    /// space.
    pub fn reclaim_everything(&mut self) {
        self.begin_pass(THOROUGH_DEAD_PERCENT);
    }

    /// Continues the log in a new file, or *segment*, and schedules a flush that frees the current one. Does nothing
    /// on a full disk.
    pub fn end_segment(&mut self, disk: &mut dyn Disk) {
        if !self.has_reserve || self.is_full() || self.failure.is_some() {
            return;
        }

        let begun = self.begin_segment(self.options.segment_bytes, disk);
        // After an error, the log continues in the current segment, or the store has failed for good.
        if self.note_append(begun).is_ok() && self.frozen.is_empty() {
            // Freezing sets the memtable aside to be flushed. Even an empty one must be, because only a flush releases
            // segments.
            self.freeze();
        }
    }

    /// Whether space is being reclaimed, or files wait to be removed.
    #[must_use]
    pub fn is_reclaiming(&self) -> bool {
        self.reclaim.is_active() || self.work.is_removing()
    }

    /// Whether no space can be reclaimed until somebody else frees some, because not even a manifest fits.
    #[must_use]
    pub fn is_too_full_to_reclaim(&self) -> bool {
        !self.work.shortages.may_install() && self.work.running() == 0
    }

    /// Starts a pass that rewrites the tables of which more than `dead_percent` is dead.
    fn begin_pass(&mut self, dead_percent: u64) {
        // A sweep sees only the removals that are in tables, so the memtable is flushed first. If `frozen` memtables
        // already wait for their flush, only a thorough pass on a disk with free space adds one more.
        let level_0_has_room =
            self.tables.manifest.levels[0].len() + self.frozen.len() < LEVEL_0_MAX + LEVEL_0_EXTRA;
        let may_queue_flush = dead_percent == THOROUGH_DEAD_PERCENT && !self.is_full();
        if level_0_has_room && (self.frozen.is_empty() || may_queue_flush) {
            self.flush();
        }

        // If the active memtable was not flushed, this pass cannot see its removals. The dead data then stays on record
        // for another pass.
        let dead_bytes = if self.active.is_empty() { 0 } else { self.reclaim.dead_bytes };
        let has_dead_range = self.reclaim.has_dead_range && !self.active.is_empty();
        let frees_handed_over = dead_percent <= DEAD_PERCENT_AFTER_HAND_OVER
            && self.active.is_empty()
            && self.snapshots.is_empty();
        let handed_over_bytes = if frees_handed_over { 0 } else { self.reclaim.handed_over_bytes };
        let pass = Pass {
            began_at_serial: self.serial,
            tables: None,
            dead_percent,
            lacked_room: false,
            freed: false,
        };
        self.reclaim = Reclaim {
            dead_bytes,
            has_dead_range,
            handed_over_bytes,
            has_spared_tables: dead_percent > DEAD_PERCENT_IF_FULL,
            has_spared_snapshots: !self.snapshots.is_empty(),
            pass: Some(pass),
        };
    }

    /// Takes the next sweep of the pass, which will write the file `output`. Returns `None` while the pass waits for
    /// its flush. Ends the pass if no table is left.
    pub(super) fn next_sweep(&mut self, output: FileId) -> Option<Sweep> {
        let pass = self.reclaim.pass.as_mut()?;
        let awaits_flush =
            self.frozen.front().is_some_and(|frozen| frozen.flushed.serial <= pass.began_at_serial);
        if awaits_flush {
            if self.work.shortages.may_flush() {
                return None;
            }
            // The flush has no room. Sweep without it: the removals that are already in tables may free enough.
            pass.lacked_room = true;
        }

        // The first sweep fixes the list of tables. The manifest has the newest first, so `pop` takes the oldest.
        let manifest = &self.tables.manifest;
        let left = pass
            .tables
            .get_or_insert_with(|| manifest.tables().map(|(_, table)| table.file).collect());
        // A table that is gone was merged into others.
        while let Some(file) = left.pop() {
            let Some((level, table)) = manifest.tables().find(|(_, table)| table.file == file)
            else {
                continue;
            };

            // The sweep needs the tables that overlap this one. The manifest lists newer tables first, so those before
            // this table are newer, and the rest are older.
            let span = &table.properties;
            let overlaps = |other: &&TableMeta| other.properties.overlaps(&span.first, &span.end);
            let mut others = manifest.tables().map(|(_, other)| other);
            let newer = others
                .by_ref()
                .take_while(|other| other.file != file)
                .filter(overlaps)
                .cloned()
                .collect();
            let older = others.filter(overlaps).cloned().collect();

            return Some(Sweep {
                newer,
                older,
                table: table.clone(),
                level: level as u64,
                snapshots: self.snapshots.clone(),
                // A suspect is a range of keys that may have lost changes to a damaged table, and is not repaired yet.
                keeps_removals: !manifest.suspects.is_empty(),
                dead_percent: pass.dead_percent,
                may_estimate: [DEAD_PERCENT, DEAD_PERCENT_AFTER_HAND_OVER]
                    .contains(&pass.dead_percent),
                output,
                form: self.options.form(level as u64),
            });
        }

        // The tables that found no room may fit now. `has_dead_range` makes another pass due, whatever else is dead.
        if pass.lacked_room && pass.freed {
            self.reclaim.has_dead_range = true;
        }
        self.reclaim.pass = None;
        None
    }
}

/// Always true, except in a test that injects the bug of never reclaiming.
fn reclaims_by_itself() -> bool {
    !is_injected(Bug::DeadDataKept)
}
