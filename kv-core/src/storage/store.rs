//! The store: an ordered map of byte strings. This file has its state and its writes; submodules add reads and jobs.
//!
//! A batch is appended to the log and applied to the *active* memtable. A full memtable is *frozen*: it takes no more
//! changes, and a job writes it to a table. The manifest then lists the table, and the store drops that part of the
//! log. The store never waits: it hands out jobs ([`Store::next_job`]) and continues.
//!
//! - A *sequence number* (`seq`) counts the batches in the log. A *serial number* counts single changes.
//! - The log is a chain of files called *segments*.
//! - An *unlogged* batch skips the log, because it can be rebuilt from a Raft log, here called its *stream*. Such a
//!   batch may arrive in parts, and is *open* until the last one.
//! - The *reserve* is a file that only occupies space. On a full disk, the store removes it to make room for the writes
//!   and jobs that free more.

mod blocked_jobs;
mod disk_reserve;
mod empty_ranges;
mod offline;
mod opening;
mod orphan_files;
mod range_queries;
mod read;
mod scan;
mod scheduler;
mod sweep_schedule;
mod view;
mod write_stalls;

pub use disk_reserve::BorrowPurpose;
pub use scan::{Item, PASSED_MAX, Scan, Step};
pub use scheduler::{Outcome, TableTotals};
pub use view::{LevelView, Probe, StoreView, TableView};
pub use write_stalls::{LEVEL_0_MAX, MEMTABLES_HARD_LIMIT, Pressure};

use alloc::collections::{BTreeMap, VecDeque};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::cell::RefCell;

use bytes::Bytes;

use self::empty_ranges::EmptyRanges;
pub(crate) use self::opening::Opening;
use self::read::{Counts, Tables};
use self::scheduler::Work;
use self::sweep_schedule::Reclaim;
use super::ANY_SERIAL;
use super::batch::{Batch, Change, Key};
use super::cache::Cache;
use super::log_recovery::{OpenError, Recovery};
use super::log_writer::{Log, Serials, StoreError};
use super::manifest::{Flushed, Manifest};
use super::memtable::Memtable;
use super::options::StoreOptions;
use super::prefetcher::Prefetcher;
use super::value_tables::NewValues;
use crate::model::id::LogPosition;
use crate::primitives::invariant;
use crate::storage::disk::{Disk, DiskError};

/// All durable state of a node. Clones share memtables, tables and cached blocks until one of them changes.
#[derive(Clone, Debug)]
pub struct Store {
    options: StoreOptions,
    log: Log,
    /// The memtable that takes new changes.
    active: Arc<Memtable>,
    /// The large values in the active memtable.
    new_values: NewValues,
    /// The size at which the active memtable is frozen.
    active_bytes_max: u64,
    /// The size limit of the first memtable, and of each one after an early flush. See [`Self::stagger_flushes`].
    first_bytes_max: u64,
    /// Memtables that are being written to tables, oldest first.
    frozen: VecDeque<Frozen>,
    tables: Tables,
    /// The serial number of the newest change.
    serial: u64,
    /// For each stream of unlogged batches, the position that the active memtable has reached.
    stream_positions: BTreeMap<u64, u64>,
    /// The serial numbers of all snapshots that are still held, ascending. Snapshots at the same serial
    /// number each count.
    snapshots: Vec<u64>,
    /// Whether the last part of an unlogged batch is still to come.
    has_open_batch: bool,
    cache: Cache,
    /// Ranges of removed keys that scans can jump over. A scan adds to them although it only borrows the store.
    empty_ranges: RefCell<EmptyRanges>,
    /// Whether [`Self::attempt`] is running, through which the node reads without waiting for the disk. Only its scans
    /// use `empty_ranges`. Other scans may come from a test that only observes the store, and must not affect the run.
    is_in_attempt: bool,
    prefetcher: Prefetcher,
    counts: Counts,
    /// The state of the background jobs.
    work: Work,
    /// Whether the reserve file exists in full size. While it does not, the store refuses ordinary writes.
    has_reserve: bool,
    /// Whether the last sync of the log has found no room. The reserve then stays away until one succeeds.
    sync_lacks_space: bool,
    /// How many bytes of the space that the reserve has freed are lent to new segments of the log.
    borrowed: u64,
    /// The bytes that memtables have taken in since the reserve last existed. A flush needs that much room again.
    added_while_full: u64,
    /// The progress of freeing the space of deleted data.
    reclaim: Reclaim,
    failure: Option<DiskError>,
}

/// A memtable that no longer changes.
#[derive(Clone, Debug)]
struct Frozen {
    memtable: Arc<Memtable>,
    /// The large values in the memtable.
    new_values: NewValues,
    /// What the manifest records once this memtable is in a table.
    flushed: Flushed,
    /// The log must be durable up to here before the manifest may refer to the table. Otherwise, a crash could
    /// leave changes in the store without earlier ones.
    end: LogPosition,
    state: FlushState,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum FlushState {
    Waiting,
    Running,
    Written,
}

/// A state of the store that stays readable until it is returned with [`Store::release`]. Until then, the
/// store keeps every version that it shows. Clones are meant for clones of the store. This is not the
/// snapshot that a Raft group sends to a replica.
///
/// The number is the serial number of the newest change that the snapshot shows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Snapshot(u64);

/// On a full disk, a new segment has the normal size divided by this.
const SMALL_SEGMENT_DIVISOR: u64 = 16;

// Opening and writing.
impl Store {
    /// Opens the store on a disk. An empty disk is an empty store. A record that a crash left half written is cut off
    /// and reported. Files that no longer belong to the store are removed, now or with the next update of the manifest.
    ///
    /// If the process that wrote the log was killed, the data that was read back may never have been
    /// synced. Nothing in the log therefore counts as durable until the first [`Self::synced`], and the
    /// first sync must cover all existing log files. Request it immediately, not with the first write:
    /// until then the manifest cannot be written, and writes may be refused because too many merges are due.
    ///
    /// # Errors
    ///
    /// If the disk fails, the manifest or the durable log is damaged, or a file has an unknown format. After any error
    /// but [`OpenError::Disk`], the disk is unchanged.
    pub fn open(options: StoreOptions, disk: &mut dyn Disk) -> Result<(Self, Recovery), OpenError> {
        Opening::read(options, &*disk)?.finish(disk)
    }

    /// Appends the batch to the log as one record, then applies it. Returns the position up to which the log must be
    /// durable before the batch is. An empty batch does nothing.
    ///
    /// # Errors
    ///
    /// If jobs are behind, or the disk fails or is full. Memory and log are then unchanged, but after
    /// [`StoreError::Failed`] the disk may contain part of the record.
    pub fn apply(&mut self, batch: &Batch, disk: &mut dyn Disk) -> Result<LogPosition, StoreError> {
        if batch.is_empty() {
            return Ok(self.log.end);
        }
        // Refuse the batch if the store has failed, its jobs are behind, or the disk is full.
        self.admit(disk)?;
        let at = self.append(batch, self.options.segment_bytes, disk)?;
        self.apply_to_memtable(batch);
        Ok(at)
    }

    /// Like [`Self::apply`], for batches that the node cannot do without. They are not refused because space is short
    /// or jobs are behind. On a full disk, they may use the reserve.
    ///
    /// # Errors
    ///
    /// If so many memtables are waiting that memory could run out ([`MEMTABLES_HARD_LIMIT`]), or the log cannot be
    /// written even with the reserve.
    pub fn apply_always(
        &mut self,
        batch: &Batch,
        disk: &mut dyn Disk,
    ) -> Result<LogPosition, StoreError> {
        if self.has_frozen_at_least(MEMTABLES_HARD_LIMIT) {
            return Err(self.overload_error());
        }
        self.apply_beyond_limit(batch, disk)
    }

    /// Like [`Self::apply_always`], however many memtables are waiting. This is for the first write of a starting node:
    /// replaying a long log may have exceeded the limit, and the node flushes nothing until it has started.
    pub(crate) fn apply_beyond_limit(
        &mut self,
        batch: &Batch,
        disk: &mut dyn Disk,
    ) -> Result<LogPosition, StoreError> {
        let mut at = self.append(batch, self.options.segment_bytes, disk);
        if at == Err(StoreError::Full) {
            self.use_reserve(disk);
            // The reserve has freed only a little space, so a new segment must be small.
            at = self.append(batch, self.options.segment_bytes / SMALL_SEGMENT_DIVISOR, disk);
        }

        let at = at?;
        self.apply_to_memtable(batch);
        Ok(at)
    }

    /// Makes sure that [`Self::apply_always`] can log this many bytes. Call it before promising something that must
    /// then be written.
    ///
    /// # Errors
    ///
    /// As for [`Self::apply`].
    pub fn ensure_space(&mut self, bytes: u64, disk: &mut dyn Disk) -> Result<(), StoreError> {
        self.admit(disk)?;
        let bytes = disk_reserve::with_headers(bytes);
        if self.log.has_space(bytes) {
            return Ok(());
        }

        let segment_bytes = self.options.segment_bytes.max(bytes + disk_reserve::HEADERS);
        let appended = self.begin_segment(segment_bytes, disk);
        self.note_append(appended)?;
        Ok(())
    }

    /// Applies a batch without logging it. `stream` identifies another durable log from which the batch can be rebuilt,
    /// and `position` is how far the state now covers that log. After a crash, the store contains exactly the batches
    /// of the stream up to [`Self::flushed_position`]. The changes may be shown immediately, because the other log
    /// guarantees them.
    ///
    /// # Errors
    ///
    /// Only if [`MEMTABLES_HARD_LIMIT`] memtables are waiting, because the other log's entries must be applied. Nothing
    /// has changed then.
    pub fn apply_unlogged(
        &mut self,
        batch: &Batch,
        stream: u64,
        position: u64,
    ) -> Result<(), StoreError> {
        self.apply_unlogged_part(batch, Vec::new())?;
        self.stream_positions.insert(stream, position);
        self.has_open_batch = false;

        if self.is_memtable_full() {
            self.freeze();
        }
        Ok(())
    }

    /// Applies a part of an unlogged batch other than the last. Reads see it at once. No other write may come before
    /// [`Self::apply_unlogged`] has brought the last part.
    ///
    /// `shared` are further puts, whose values the memtable refers to instead of copying them.
    ///
    /// # Errors
    ///
    /// As for [`Self::apply_unlogged`]. Only the first part can be refused.
    pub fn apply_unlogged_part(
        &mut self,
        part: &Batch,
        shared: Vec<(Key, Bytes)>,
    ) -> Result<(), StoreError> {
        // No memtable is frozen while a batch is open, so if the first part passes this check, the others do too.
        if MEMTABLES_HARD_LIMIT <= self.frozen.len() {
            return Err(self.overload_error());
        }

        self.has_open_batch = true;
        self.insert(part);
        for change in part.changes() {
            if let Change::Put { key, value } = change {
                self.new_values.on_put(key, value);
            }
        }

        let newest_snapshot = self.snapshots.last().copied().unwrap_or(0);
        for (key, value) in shared {
            self.empty_ranges.get_mut().on_put(&key);
            self.new_values.on_put(&key, &value);
            self.serial += 1;
            self.count_added(key.len() + value.len());
            let active = Arc::make_mut(&mut self.active);
            active.insert_shared(&key, self.serial, value, newest_snapshot);
        }
        Ok(())
    }
}

// Flushes and snapshots.
impl Store {
    /// Whether the memtable is due to be flushed, so that an open batch should end.
    #[must_use]
    pub fn is_memtable_full(&self) -> bool {
        self.active_bytes_max <= self.active.bytes()
    }

    /// Makes the first memtable smaller by an amount that depends on the node's `rank` among the members. Replicas get
    /// the same writes, so they would otherwise all flush and compact at the same moment, and a quorum could not hide
    /// that.
    pub fn stagger_flushes(&mut self, rank: u64) {
        // Multiples of the golden ratio spread any run of numbers evenly (Knuth, TAOCP 6.4). The constant is 2^64
        // divided by that ratio, and the shift keeps the top 8 bits of the product.
        let fraction_of_256 = rank.wrapping_mul(0x9E37_79B9_7F4A_7C15) >> 56;
        let usual_bytes = self.options.memtable_bytes;
        let greatest_reduction = usual_bytes * 3 / 4;
        let first = usual_bytes - greatest_reduction * fraction_of_256 / 256;

        // The node calls this for each new list of members. With an unchanged rank, no further memtable shrinks.
        if self.first_bytes_max != first {
            self.first_bytes_max = first;
            self.active_bytes_max = first;
        }
    }

    /// The position in another log up to which its changes are in tables and survive a crash. Later entries
    /// must be applied again after opening; earlier ones may be deleted from that log.
    #[must_use]
    pub fn flushed_position(&self, stream: u64) -> Option<u64> {
        self.tables.manifest.stream_positions.get(&stream).copied()
    }

    /// Schedules a flush of the memtable, however small it is.
    pub fn flush(&mut self) {
        // Even an empty memtable is flushed if a stream has advanced, so that the manifest records its position.
        if !self.active.is_empty() || !self.stream_positions.is_empty() {
            self.freeze();
        }
    }

    /// Schedules jobs that merge all data into one level.
    pub fn compact_everything(&mut self) {
        self.flush();
        self.work.compact_everything();
    }

    /// Keeps the current state of the store readable.
    pub fn snapshot(&mut self) -> Snapshot {
        assert!(!self.has_open_batch, "a snapshot has all of a batch or nothing");
        self.snapshots.push(self.serial);
        Snapshot(self.serial)
    }

    /// Gives a snapshot back. The store may then drop the versions that only this snapshot needed.
    pub fn release(&mut self, snapshot: Snapshot) {
        if let Ok(at) = self.snapshots.binary_search(&snapshot.0) {
            self.snapshots.remove(at);
            // The versions that only this snapshot needed may now be worth a compaction.
            self.work.search_again();
        }
    }
}

// The durability of the log, and the state of the store.
impl Store {
    /// The end of the log.
    #[must_use]
    pub fn end(&self) -> LogPosition {
        self.log.end
    }

    /// The position up to which the log is known to be durable.
    #[must_use]
    pub fn durable(&self) -> LogPosition {
        self.log.durable
    }

    /// The sequence number of the newest batch.
    #[must_use]
    pub fn last_seq(&self) -> u64 {
        self.log.last_seq
    }

    /// The sequence number of the newest batch that contains changes.
    #[must_use]
    pub fn last_change_seq(&self) -> u64 {
        self.log.last_change_seq
    }

    /// The sequence number of the newest batch that is known to be durable.
    #[must_use]
    pub fn durable_seq(&self) -> u64 {
        self.log.durable_seq
    }

    /// The bytes in the log that are not known to be durable.
    #[must_use]
    pub fn unsynced_bytes(&self) -> u64 {
        self.log.unsynced_bytes
    }

    /// Reports that the log is durable up to this position.
    pub fn synced(&mut self, upto: LogPosition) {
        self.log.synced(upto);
        self.sync_lacks_space = false;
    }

    /// If the whole log is durable but no record says so yet, appends a record that does. It needs a sync like any
    /// other record. Call this when the node is idle: afterwards, recovery cannot mistake damage to the log for an
    /// interrupted write.
    ///
    /// # Errors
    ///
    /// If the disk fails or is full, or no file can be opened now.
    pub fn mark_durable(&mut self, disk: &mut dyn Disk) -> Result<Option<LogPosition>, StoreError> {
        if !self.log.needs_marker() {
            return Ok(None);
        }
        self.append(&Batch::default(), self.options.segment_bytes, disk).map(Some)
    }

    /// The error after which the disk can no longer be trusted. The node must stop.
    #[must_use]
    pub fn failure(&self) -> Option<&DiskError> {
        self.failure.as_ref()
    }

    /// The size at which a memtable is flushed. A much larger batch could leave a full disk unable to flush it.
    #[must_use]
    pub fn memtable_bytes(&self) -> u64 {
        self.options.memtable_bytes
    }
}

// The steps of opening and writing.
impl Store {
    /// A store made of what was read from a disk: a memtable with its newest serial number, on top of a manifest.
    fn new(
        options: StoreOptions,
        manifest: Manifest,
        log: Log,
        work: Work,
        memtable: Memtable,
        serial: u64,
        disk: &dyn Disk,
    ) -> Self {
        let has_tables = manifest.tables().next().is_some();
        Self {
            options,
            log,
            active: Arc::new(memtable),
            new_values: NewValues::default(),
            active_bytes_max: options.memtable_bytes,
            first_bytes_max: options.memtable_bytes,
            frozen: VecDeque::new(),
            work,
            reclaim: Reclaim::new(has_tables),
            tables: Tables::open(manifest, disk),
            serial,
            stream_positions: BTreeMap::new(),
            snapshots: Vec::new(),
            has_open_batch: false,
            cache: Cache::new(options.cache_bytes),
            empty_ranges: RefCell::new(EmptyRanges::new(&options)),
            is_in_attempt: false,
            prefetcher: Prefetcher::new(&options),
            counts: Counts::default(),
            has_reserve: true,
            sync_lacks_space: false,
            borrowed: 0,
            added_while_full: 0,
            failure: None,
        }
    }

    fn append(
        &mut self,
        batch: &Batch,
        segment_bytes: u64,
        disk: &mut dyn Disk,
    ) -> Result<LogPosition, StoreError> {
        invariant!(!self.has_open_batch, "nothing is logged between the parts of a batch");
        let serials = Serials::after(self.serial, batch.len());
        let appended = self.log.append(batch, serials, segment_bytes, disk);
        self.note_append(appended)
    }

    /// Continues the log in a new segment. Pass the result to [`Self::note_append`].
    fn begin_segment(
        &mut self,
        segment_bytes: u64,
        disk: &mut dyn Disk,
    ) -> Result<LogPosition, StoreError> {
        self.log.begin_next(Serials::after(self.serial, 0), segment_bytes, disk)
    }

    /// Passes on the result of an append, and remembers a failed disk or a lack of file descriptors.
    fn note_append(
        &mut self,
        appended: Result<LogPosition, StoreError>,
    ) -> Result<LogPosition, StoreError> {
        match &appended {
            Ok(_) | Err(StoreError::Full) => {}
            // From the log, `Busy` means that no file can be opened now.
            Err(StoreError::Busy) => self.work.shortages.on_exhausted(),
            Err(StoreError::Failed(failure)) => self.failure = Some(failure.clone()),
        }
        appended
    }

    /// Applies a batch to the memtable, and freezes the memtable if it is full.
    fn apply_to_memtable(&mut self, batch: &Batch) {
        self.insert(batch);
        if self.is_memtable_full() {
            self.freeze();
        }
    }

    /// Adds the changes of a batch to the active memtable.
    fn insert(&mut self, batch: &Batch) {
        let Self { active, frozen, tables, serial, snapshots, empty_ranges, .. } = self;
        // The memtable asks this for a removal: without an older version to hide, it need not keep the removal.
        let may_be_older = |key: &[u8]| {
            frozen.iter().any(|frozen| frozen.memtable.get(key, ANY_SERIAL).is_some())
                || tables.may_contain(key)
        };
        Arc::make_mut(active).apply(batch.changes(), serial, snapshots, may_be_older);

        // A range that gets a key is no longer empty.
        let empty_ranges = empty_ranges.get_mut();
        if !empty_ranges.is_empty() {
            for change in batch.changes() {
                if let Change::Put { key, .. } = change {
                    empty_ranges.on_put(key);
                }
            }
        }

        self.count_added(batch.payload().len());
    }

    fn count_added(&mut self, bytes: usize) {
        self.counts.user_bytes += bytes as u64;
        if !self.has_reserve {
            self.added_while_full += bytes as u64;
        }
    }

    /// Replaces the active memtable by an empty one, and lets it wait for its flush.
    fn freeze(&mut self) {
        assert!(!self.has_open_batch, "a table has all of a batch or nothing");
        let flushed = Flushed {
            log_start: self.log.last_segment().unwrap_or(self.tables.manifest.log_start),
            seq: self.log.last_seq,
            serial: self.serial,
            stream_positions: core::mem::take(&mut self.stream_positions),
        };

        // A flush before the memtable is full usually happens on all replicas at once, which puts them in step again.
        // So the next memtable gets the smaller limit from `stagger_flushes`.
        self.active_bytes_max = if self.is_memtable_full() {
            self.options.memtable_bytes
        } else {
            self.first_bytes_max
        };

        let memtable = core::mem::take(&mut self.active);
        self.frozen.push_back(Frozen {
            memtable,
            new_values: core::mem::take(&mut self.new_values),
            flushed,
            end: self.log.end,
            state: FlushState::Waiting,
        });
    }

    /// Marks the store as failed for good. The first error is kept.
    fn fail(&mut self, error: DiskError) -> StoreError {
        self.failure.get_or_insert_with(|| error.clone());
        StoreError::Failed(error)
    }

    /// Panics if the store contradicts itself. Checks nothing without debug assertions.
    #[doc(hidden)]
    pub fn check_invariants(&self) {
        if !cfg!(debug_assertions) || self.failure.is_some() {
            return;
        }

        let manifest = &self.tables.manifest;
        manifest.check_invariants();
        self.log.check_invariants();
        self.cache.check_invariants();
        self.work.check_invariants(self);

        let mut serial = manifest.serial;
        for frozen in &self.frozen {
            frozen.memtable.check_invariants(serial, frozen.flushed.serial);
            serial = frozen.flushed.serial;
        }
        self.active.check_invariants(serial, self.serial);

        for (open, listed) in self.tables.levels.iter().zip(&manifest.levels) {
            invariant!(
                open.iter().map(|table| table.meta.file).eq(listed.iter().map(|table| table.file)),
                "the open tables are those that the manifest lists"
            );
        }
        invariant!(
            manifest.flushed_seq <= self.log.durable_seq,
            "tables have only durable batches"
        );
        invariant!(!self.has_open_batch, "a batch ends in the turn in which it begins");
        invariant!(
            self.snapshots.iter().chain([&self.serial]).is_sorted(),
            "snapshots are in order, and none is ahead of the store"
        );
    }
}
