//! Decides what the shell reads in the background, so that the node never waits for the device.
//!
//! *Work* is anything that reads the store, such as a request or a step of a repair. Work that lacks some bytes is put
//! aside until the shell has *prefetched* them. That is one *wait*, and the work keeps count of them in its `Waits`.
//!
//! - Work that knows its keys names them first ([`Store::prefetch`](super::Store::prefetch)). Their blocks go into the
//!   block cache. The work then asks again, because a filter may have been wrong or a compaction may have moved a key.
//! - Other work, such as a scan, is *attempted* ([`Store::attempt`](super::Store::attempt)) with a disk that fails
//!   instead of waiting. If it misses some bytes, its result is dropped, and it begins again later. The missed bytes
//!   and some that follow are *read ahead* into `Fetched`, which borrows its memory from the block cache.
//!
//! An attempt succeeds only if all that it reads is in memory at once. So work that keeps waiting takes ever smaller
//! *steps*, such as shorter pages of a scan. It reads the disk itself only if a prefetch fails, or if even its smallest
//! step needs several times the size of the cache. Prefetching never changes what a read returns.

use alloc::vec::Vec;

use bytes::Bytes;

use super::cache::Cache;
use super::disk::Disk;
use super::fetched::{Fetched, FileRange};
use super::options::StoreOptions;
use super::prefetches::{Prefetch, Prefetches};
use super::table::reader::unseal;
use crate::model::id::{FileId, PrefetchId};
use crate::model::time::Micros;

/// After this many waits, the steps of work are as small as they get, and the work no longer asks for the blocks of
/// named keys. Without a limit, keys whose blocks do not fit the cache together would never be looked up.
const WAITS_MAX: u8 = 32;

/// From this wait on, work that can be divided takes smaller steps.
const WAITS_BEFORE_SHRINKING: u8 = 4;

/// Work that has run out of memory halves its step this many times at once.
const HALVINGS_AFTER_OVERFLOW: u8 = 4;

/// All waiting work together may keep this many times the size of the cache in memory.
const ROOM_IN_CACHE_SIZES: u64 = 3;

/// How many blocks are read ahead for work that has waited never, once, or more often.
const BLOCKS_AHEAD: [u64; 3] = [4, 32, 256];

/// However small the blocks are, reading fewer bytes than this saves no time.
const AHEAD_MIN: u64 = 16 << 10;

/// How soon work that runs on a timer looks again whether its read has ended.
pub const RETRY_WHILE_READING: Micros = Micros::from_millis(2);

/// How one piece of work has waited for the disk so far.
#[derive(Clone, Copy, Debug, Default)]
pub struct Waits {
    /// How often the work has waited. This decides the size of its steps, so `shrink` raises it further.
    count: u8,
    /// The bytes that the attempts of the work have asked for.
    bytes: u64,
    /// The value of [`Prefetcher::total_bytes`] before the first of these `bytes` arrived.
    ///
    /// `Fetched` drops its oldest bytes first. So if this work has fetched 1 MiB, and other work then fetches 5 MiB,
    /// `Fetched` needs room for 6 MiB to keep the bytes of this work.
    total_bytes_before: u64,
    awaited: Option<PrefetchId>,
}

impl Waits {
    /// The read after which the work should be tried again. `None` unless it was put aside.
    #[must_use]
    pub fn awaited(self) -> Option<PrefetchId> {
        self.awaited
    }

    /// Whether the work has waited [`WAITS_MAX`] times, so that its steps cannot shrink any further.
    pub(super) fn are_used_up(self) -> bool {
        WAITS_MAX <= self.count
    }

    /// Whether the work has not waited yet.
    #[must_use]
    pub fn is_first_try(self) -> bool {
        self.count == 0
    }

    /// The size of the next step of this work, in the unit of `usual`. After the first few waits, each further one
    /// halves the step.
    #[must_use]
    pub fn step_size(self, usual: usize) -> usize {
        (usual >> self.count.saturating_sub(WAITS_BEFORE_SHRINKING)).max(1)
    }

    /// Notes that the work has kept a part of its result, so that its steps get their usual size again. One wait still
    /// counts. With none, the work would look new, and its reads would queue behind all others.
    pub fn note_progress(&mut self) {
        self.count = self.count.min(1);
        self.bytes = 0;
    }

    /// Begins again with a much smaller step, because the memory cannot keep all that the work has fetched.
    fn shrink(&mut self) {
        let count = self.count.max(WAITS_BEFORE_SHRINKING) + HALVINGS_AFTER_OVERFLOW;
        self.count = count.min(WAITS_MAX);
        self.bytes = 0;
    }

    pub(super) fn wait_for(&mut self, read: PrefetchId) {
        self.count = WAITS_MAX.min(self.count + 1);
        self.awaited = Some(read);
    }
}

/// Whether work is being attempted.
#[derive(Clone, Copy, Debug, Default)]
enum Attempt {
    #[default]
    None,
    /// An attempt runs, and has not named any key whose block it must wait for.
    Running,
    /// The attempt runs, but has waited so often that naming keys no longer fetches their blocks: the cache evidently
    /// cannot hold them all. Only the bytes that the attempt misses are fetched.
    RunningWithoutCache,
    /// The attempt has named keys, and must wait for this read of their blocks.
    Awaits(PrefetchId),
}

/// Decides what is read for waiting work, and keeps the results.
#[derive(Clone, Debug)]
pub(crate) struct Prefetcher {
    block_bytes: u64,
    cache_bytes: u64,
    /// The reads that are queued or running.
    reads: Prefetches,
    /// The bytes that were read ahead for attempts.
    fetched: Fetched,
    /// All bytes that were ever read ahead.
    total_bytes: u64,
    attempt: Attempt,
    /// The block of the latest read, if it was unreadable or too large for the cache. `ask_for_blocks` skips it, or
    /// else work would fetch it again and again.
    uncacheable: Option<Prefetch>,
    /// Whether `fetched` may shrink to its usual size: an attempt has succeeded, and none has missed anything since.
    may_trim: bool,
}

/// The reads of the shell, and the blocks of named keys.
impl Prefetcher {
    pub(super) fn new(&StoreOptions { block_bytes, cache_bytes, .. }: &StoreOptions) -> Self {
        Self {
            block_bytes,
            cache_bytes,
            reads: Prefetches::new(cache_bytes / 4),
            fetched: Fetched::default(),
            total_bytes: 0,
            attempt: Attempt::None,
            uncacheable: None,
            may_trim: false,
        }
    }

    /// Whether it helps to prefetch for work that is not due yet. It does not while so many reads are open that their
    /// blocks would push each other out of the cache.
    pub(crate) fn has_room(&self) -> bool {
        self.reads.has_room()
    }

    /// The read that has been running longest.
    pub(crate) fn oldest(&self) -> Option<PrefetchId> {
        self.reads.oldest()
    }

    /// Returns the next read for the shell. Once no read is running and no work needs more, this also shrinks `fetched`
    /// and gives the memory back to the cache.
    ///
    /// Shrinking must not happen as soon as one attempt succeeds, because other work may be waiting for the same bytes.
    /// By the time the node calls `start`, it has tried all such work again.
    pub(super) fn start(&mut self, cache: &mut Cache) -> Option<(PrefetchId, Prefetch)> {
        let next = self.reads.start();
        if self.may_trim && self.reads.oldest().is_none() {
            self.may_trim = false;
            self.fetched.lower_limit_to(self.usual_bytes());
            // `lend` sets how much of its memory the cache leaves to `fetched`, so a smaller number gives memory back.
            cache.lend(self.fetched.bytes());
        }
        next
    }

    /// Takes in the result of a read: a block goes into the cache, and bytes read ahead go into `fetched`. `bytes` is
    /// `None` if the read has failed.
    pub(super) fn end(&mut self, id: PrefetchId, bytes: Option<&Bytes>, cache: &mut Cache) {
        let Some(read) = self.reads.end(id) else { return };
        let Prefetch { file, offset, length, is_block } = read;

        if is_block {
            if let Some(block) = bytes.and_then(|section| unseal(file, offset, section)) {
                cache.add_early(file, offset, block);
            }
            let is_cached = cache.peek(file, offset).is_some();
            self.uncacheable = if is_cached { None } else { Some(read) };
        } else {
            let range = FileRange { file, start: offset, end: offset + length };
            self.fetched.add(range, bytes.cloned());
            self.total_bytes += length;
            cache.lend(self.fetched.bytes());
        }
    }

    /// Drops what was read ahead of these files.
    pub(super) fn forget(&mut self, is_gone: impl Fn(&FileId) -> bool, cache: &mut Cache) {
        self.fetched.forget(is_gone);
        cache.lend(self.fetched.bytes());
    }

    /// Whether the read that the work has asked for is still queued or running. If not, removes it from `waits`.
    pub(super) fn still_awaits(&self, waits: &mut Waits) -> bool {
        waits.awaited = waits.awaited.filter(|read| self.reads.is_open(*read));
        waits.awaited.is_some()
    }

    /// Asks for blocks, and returns the last read. Skips blocks that the cache would not take. Stops when so many are
    /// asked for that they could push each other out of the cache; the rest is left for the next call.
    pub(super) fn ask_for_blocks(
        &mut self,
        blocks: impl Iterator<Item = Prefetch>,
    ) -> Option<PrefetchId> {
        let mut last = None;
        let mut bytes = 0;
        for block in blocks {
            let is_cacheable =
                block.length <= self.cache_bytes / 2 && Some(block) != self.uncacheable;
            if !is_cacheable {
                continue;
            }

            let read = self.reads.ask(block);
            last = last.max(Some(read));
            bytes += block.length;
            if self.usual_bytes() < bytes {
                break;
            }
        }

        // If an attempt has named these keys, `end_attempt` must put it aside.
        if self.expects_lookups()
            && let Some(read) = last
        {
            self.attempt = Attempt::Awaits(read);
        }
        last
    }
}

/// Attempts, and reading ahead for them.
impl Prefetcher {
    /// Whether work is running with a disk that never waits.
    pub(crate) fn is_attempting(&self) -> bool {
        !matches!(self.attempt, Attempt::None)
    }

    /// Whether an attempt is running that may wait for the blocks of keys that it names.
    pub(super) fn expects_lookups(&self) -> bool {
        matches!(self.attempt, Attempt::Running | Attempt::Awaits(_))
    }

    /// Lends what was read ahead to an attempt.
    pub(super) fn begin_attempt(&mut self, waits: Waits) -> Fetched {
        self.attempt =
            if waits.are_used_up() { Attempt::RunningWithoutCache } else { Attempt::Running };
        core::mem::take(&mut self.fetched)
    }

    /// Takes back what [`Self::begin_attempt`] has lent, and asks for what the attempt has missed. Returns true if it
    /// has missed nothing. Otherwise, `waits` names the read to wait for. If `waits` names none, even the smallest step
    /// does not fit into memory, and the work must read the disk itself.
    pub(super) fn end_attempt(
        &mut self,
        fetched: Fetched,
        missed: &[FileRange],
        waits: &mut Waits,
        disk: &dyn Disk,
    ) -> bool {
        self.fetched = fetched;
        // `take` ends the attempt in any case, by leaving `Attempt::None`.
        if let Attempt::Awaits(read) = core::mem::take(&mut self.attempt) {
            // Fetch only the blocks of the named keys for now. They may be all that the attempt lacks.
            waits.wait_for(read);
            self.may_trim = false;
            return false;
        }

        self.may_trim = missed.is_empty() && self.reads.oldest().is_none();
        if !missed.is_empty() {
            self.read_ahead(missed, waits, disk);
        }
        missed.is_empty()
    }

    /// Asks for the ranges that work has missed, and for what it may need next. Asks for nothing if the memory could
    /// not hold all the bytes of this work, because its attempts would then never succeed.
    ///
    /// Other work may push out what this work has fetched, and jobs may replace its tables. It then asks again. Each
    /// wait counts towards its limit, so it cannot wait for ever.
    fn read_ahead(&mut self, missed: &[FileRange], waits: &mut Waits, disk: &dyn Disk) {
        let room = ROOM_IN_CACHE_SIZES * self.cache_bytes;
        let is_first_try = waits.is_first_try();
        let has_just_begun = waits.count <= 1 || waits.bytes == 0;
        if has_just_begun {
            // What others have fetched before the first read of this work does not count against its room.
            waits.total_bytes_before = self.total_bytes.saturating_sub(waits.bytes);
        }

        // If the memory does not suffice, start over with a smaller step.
        let mut reads = self.plan_reads(missed, *waits, disk);
        if room < self.needed_bytes(&reads, *waits) && !waits.are_used_up() {
            waits.shrink();
            waits.total_bytes_before = self.total_bytes;
            reads = self.plan_reads(missed, *waits, disk);
        }
        // Only this work's own bytes count here. If even they do not fit, waiting cannot help.
        let fits_by_itself = waits.bytes + bytes_of(&reads) <= room;
        if !fits_by_itself {
            return;
        }

        let needed = self.needed_bytes(&reads, *waits);
        self.fetched.raise_limit_to((self.usual_bytes() + needed).min(room));
        waits.bytes += bytes_of(&reads).max(AHEAD_MIN);

        // The reads of new work queue behind those of work that has already begun.
        let last = if is_first_try {
            self.reads.ask_for_new_scan(&reads)
        } else {
            reads.into_iter().map(|read| self.reads.ask(read)).max()
        };
        if let Some(last) = last {
            waits.wait_for(last);
        }
    }

    /// The memory that `fetched` needs so that none of this work's bytes are dropped: room for `reads`, and for all
    /// that any work has fetched or is fetching since this one began.
    fn needed_bytes(&self, reads: &[Prefetch], waits: Waits) -> u64 {
        let of_everybody = self.total_bytes - waits.total_bytes_before + self.reads.scan_bytes();
        of_everybody.max(waits.bytes) + bytes_of(reads)
    }

    /// The missed ranges, each extended by what the work may need next.
    fn plan_reads(&self, missed: &[FileRange], waits: Waits, disk: &dyn Disk) -> Vec<Prefetch> {
        let blocks = BLOCKS_AHEAD[usize::from(waits.count).min(BLOCKS_AHEAD.len() - 1)];
        // A scan reads several tables at once, so each of them gets only a part of the memory.
        let planned = (blocks * self.block_bytes).min(self.usual_bytes() / 8);
        // Work that has already needed much is likely to need more.
        let ahead = planned.max(waits.bytes / 3).max(AHEAD_MIN).min(self.usual_bytes());

        let extend = |&FileRange { file, start, end }: &FileRange| {
            let file_end = disk.len(file).unwrap_or(0);
            let end = end.max((start + ahead).min(file_end));
            Prefetch { file, offset: start, length: end - start, is_block: false }
        };
        missed.iter().map(extend).collect()
    }

    /// How much of the cache is usually spent on what was read ahead.
    fn usual_bytes(&self) -> u64 {
        self.cache_bytes / 4
    }
}

fn bytes_of(reads: &[Prefetch]) -> u64 {
    reads.iter().map(|read| read.length).sum()
}
