//! The queue of reads that the shell carries out in the background, so that the node need not wait for the disk.
//!
//! A read fetches either one block for lookups, or a longer range for a scan. However many callers ask for the same
//! read, it happens once.
//!
//! Reads start in the order in which they were asked for, with one exception. A scan needs several reads, and keeps
//! their bytes in memory until it ends. So a *new* scan does not begin while a scan that has *begun* has a read in the
//! queue. Otherwise, many scans would push each other's bytes out of memory, and none would end. A new scan may ask for
//! a part of each table at once. It has begun as soon as the first of these reads starts, and the others then follow.

use alloc::collections::BTreeMap;

use bytes::Bytes;
use serde::Serialize;

use super::disk::Disk;
use super::table::index::Span;
use crate::model::id::{FileId, PrefetchId};

/// The most reads that the shell has at a time.
const RUNNING_MAX: usize = 64;

/// The most reads that are running or queued.
const OPEN_MAX: usize = 16_384;

/// A read of a part of a table, for the shell to carry out on another thread.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct Prefetch {
    pub(super) file: FileId,
    pub(super) offset: u64,
    pub(super) length: u64,
    /// Whether this is one block for the cache, rather than a range for a scan.
    pub(super) is_block: bool,
}

impl Prefetch {
    pub(super) fn of_block(file: FileId, Span { offset, length }: Span) -> Self {
        Self { file, offset, length, is_block: true }
    }

    /// The file, the offset and the length, for a shell that brings its own buffer instead of calling [`Self::run`].
    #[must_use]
    pub fn range(self) -> (FileId, u64, u64) {
        (self.file, self.offset, self.length)
    }

    /// Reads the bytes. Returns `None` after any error. The work that needs the bytes then reads them itself, and
    /// reports the error if it occurs again.
    #[must_use]
    pub fn run(self, disk: &dyn Disk) -> Option<Bytes> {
        disk.read_at(self.file, self.offset, self.length).ok().map(Bytes::from)
    }
}

/// All open reads. A read is *open* from when it is asked for until it has ended.
#[derive(Clone, Debug, Default)]
pub(super) struct Prefetches {
    /// No further read starts while the running ones have more bytes than this.
    bytes_max: u64,
    /// The id of each open read. Ids ascend, so the three maps below list their reads from the oldest to the newest.
    ids: BTreeMap<Prefetch, PrefetchId>,
    /// The waiting reads of blocks, and those of scans that have begun.
    queued: BTreeMap<PrefetchId, Prefetch>,
    /// How many of the reads in `queued` are for scans.
    queued_for_scans: usize,
    /// The waiting reads of new scans.
    new_scans: BTreeMap<PrefetchId, ReadOfNewScan>,
    /// The reads that the shell is carrying out.
    running: BTreeMap<PrefetchId, Prefetch>,
    /// The total length of all open reads.
    open_bytes: u64,
    /// The part of `open_bytes` that is for scans that have begun.
    scan_bytes: u64,
    /// The total length of the reads in `running`.
    running_bytes: u64,
    /// The id of the newest read.
    last: PrefetchId,
}

/// A read that waits for its scan to begin.
#[derive(Clone, Copy, Debug)]
struct ReadOfNewScan {
    read: Prefetch,
    /// Identifies the scan: the id of the newest read before those of the scan.
    asked_after: PrefetchId,
}

impl Prefetches {
    pub(super) fn new(bytes_max: u64) -> Self {
        Self { bytes_max, ..Self::default() }
    }

    /// Queues a read for a lookup, or for a scan that has begun, unless the read is open already.
    ///
    /// Returns the id of the read, for which the caller waits before it tries again. If the queue is full, nothing is
    /// added, and the caller gets the id of the newest read to wait for instead.
    pub(super) fn ask(&mut self, read: Prefetch) -> PrefetchId {
        // Every read enters `new_scans` first, and moves to `queued` here. So a read that a new scan had asked for
        // earlier moves too, and no longer has to wait for the scans that have begun.
        let id = self.open(ReadOfNewScan { read, asked_after: self.last });
        self.move_to_queue(id);
        id
    }

    /// Like [`Self::ask`], for the reads with which a scan begins. Returns the newest of their ids.
    pub(super) fn ask_for_new_scan(&mut self, reads: &[Prefetch]) -> Option<PrefetchId> {
        let asked_after = self.last;
        reads.iter().map(|&read| self.open(ReadOfNewScan { read, asked_after })).max()
    }

    /// Adds a read to `new_scans`, unless it is open already or too many others are. Returns the id to wait for.
    fn open(&mut self, new: ReadOfNewScan) -> PrefetchId {
        if let Some(id) = self.ids.get(&new.read) {
            return *id;
        }

        if self.ids.len() < OPEN_MAX {
            self.last.0 += 1;
            self.ids.insert(new.read, self.last);
            self.new_scans.insert(self.last, new);
            self.open_bytes += new.read.length;
        }
        self.last
    }

    /// Moves a read to `queued`, if it is in `new_scans`.
    fn move_to_queue(&mut self, id: PrefetchId) {
        let Some(ReadOfNewScan { read, .. }) = self.new_scans.remove(&id) else { return };

        self.queued.insert(id, read);
        if !read.is_block {
            self.queued_for_scans += 1;
            self.scan_bytes += read.length;
        }
    }

    /// Whether there is room to read ahead. Beyond `bytes_max`, the blocks of the open reads would push each other out
    /// of the cache.
    pub(super) fn has_room(&self) -> bool {
        self.open_bytes < self.bytes_max && self.ids.len() < OPEN_MAX
    }

    /// The bytes of the open reads that are for scans that have begun.
    pub(super) fn scan_bytes(&self) -> u64 {
        self.scan_bytes
    }

    /// Whether a read is queued or running.
    pub(super) fn is_open(&self, id: PrefetchId) -> bool {
        self.running.contains_key(&id)
            || self.queued.contains_key(&id)
            || self.new_scans.contains_key(&id)
    }

    /// Starts the next read, if there is one and the limits allow it.
    pub(super) fn start(&mut self) -> Option<(PrefetchId, Prefetch)> {
        if RUNNING_MAX <= self.running.len() || self.bytes_max < self.running_bytes {
            return None;
        }

        let (id, read) = self.take_next()?;
        self.running.insert(id, read);
        self.running_bytes += read.length;
        Some((id, read))
    }

    /// Takes the oldest waiting read, but none of a new scan while a scan that has begun is waiting.
    fn take_next(&mut self) -> Option<(PrefetchId, Prefetch)> {
        let first_queued = self.queued.keys().next();
        let is_older = |new_scan| first_queued.is_none_or(|queued| new_scan < queued);
        if self.queued_for_scans == 0 && self.new_scans.keys().next().is_some_and(is_older) {
            self.begin_oldest_scan();
        }

        let (id, read) = self.queued.pop_first()?;
        if !read.is_block {
            self.queued_for_scans -= 1;
        }
        Some((id, read))
    }

    /// Moves all reads of the oldest new scan to `queued`.
    fn begin_oldest_scan(&mut self) {
        let oldest_scan = self.new_scans.values().next().map(|new| new.asked_after);
        while let Some((&id, new)) = self.new_scans.first_key_value()
            && Some(new.asked_after) == oldest_scan
        {
            self.move_to_queue(id);
        }
    }

    /// Ends a read, and returns it. `None` if no such read is running.
    pub(super) fn end(&mut self, id: PrefetchId) -> Option<Prefetch> {
        let read = self.running.remove(&id)?;
        self.ids.remove(&read);
        self.running_bytes -= read.length;
        self.open_bytes -= read.length;
        if !read.is_block {
            self.scan_bytes -= read.length;
        }
        Some(read)
    }

    /// The read that has been running longest.
    pub(super) fn oldest(&self) -> Option<PrefetchId> {
        self.running.keys().next().copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(offset: u64) -> Prefetch {
        Prefetch { file: FileId(1), offset, length: 100, is_block: true }
    }

    #[test]
    fn a_block_is_read_once_for_all_who_need_it() {
        let mut reads = Prefetches::new(1_000);
        let id = reads.ask(read(0));
        assert_eq!(reads.start(), Some((id, read(0))));
        assert_eq!((reads.ask(read(0)), reads.start()), (id, None));
        assert_eq!((reads.end(id), reads.end(id)), (Some(read(0)), None));
        assert_ne!(reads.ask(read(0)), id);
    }

    #[test]
    fn running_reads_are_limited_by_their_number_and_their_bytes() {
        for (bytes_max, most) in [(0, 1), (250, 3), (u64::MAX, RUNNING_MAX)] {
            let mut reads = Prefetches::new(bytes_max);
            (0..100).for_each(|offset| _ = reads.ask(read(offset)));
            assert_eq!(core::iter::from_fn(|| reads.start()).count(), most);
            reads.end(reads.oldest().unwrap());
            assert_eq!(core::iter::from_fn(|| reads.start()).count(), 1);
        }
    }

    #[test]
    fn a_new_scan_waits_for_those_that_have_begun_only_once() {
        let part = |offset| Prefetch { is_block: false, ..read(offset) };
        let mut reads = Prefetches::new(u64::MAX);
        let next_offset = |reads: &mut Prefetches| reads.start().unwrap().1.offset;

        reads.ask_for_new_scan(&[part(1), part(2)]);
        reads.ask_for_new_scan(&[part(3)]);
        reads.ask(part(10));
        assert_eq!(next_offset(&mut reads), 10);
        assert_eq!(next_offset(&mut reads), 1);

        // The first scan has now begun, so a later read overtakes only the second.
        reads.ask(part(11));
        assert_eq!([(); 3].map(|()| next_offset(&mut reads)), [2, 11, 3]);
    }

    #[test]
    fn a_full_queue_names_its_last_read() {
        let mut reads = Prefetches::new(u64::MAX);
        let last = (0..OPEN_MAX as u64).map(|offset| reads.ask(read(offset))).max();
        assert_eq!(Some(reads.ask(read(u64::MAX))), last);
        assert!(!reads.has_room());
    }
}
