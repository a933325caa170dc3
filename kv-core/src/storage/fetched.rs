//! The parts of tables that were read in the background for scans, and a disk that never waits.
//!
//! A node must not wait for the device, so a scan runs on the `NonBlocking` disk. That disk serves a read from
//! `Fetched`, or from the real disk if the operating system has the bytes in memory. Otherwise the read fails, and is
//! noted as *missed*. The store then has the missed bytes prefetched into `Fetched`, and runs the scan again.
//!
//! `Fetched` is kept apart from the block cache, so that a long scan does not push out the blocks of hot keys. Tables
//! never change, so nothing here can become stale.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::string::String;
use alloc::vec::Vec;
use core::cell::{Cell, RefCell};

use bytes::Bytes;

use super::disk::{Disk, DiskError};
use crate::model::id::FileId;

/// The prefetched parts of files, up to a limit in bytes. The oldest parts make way for new ones.
#[derive(Clone, Debug, Default)]
pub(super) struct Fetched {
    /// The parts, by the position of their first byte.
    parts: BTreeMap<FilePosition, Part>,
    /// The keys of `parts`, oldest first.
    order: VecDeque<FilePosition>,
    bytes: u64,
    bytes_max: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct FilePosition {
    file: FileId,
    offset: u64,
}

#[derive(Clone, Debug)]
struct Part {
    /// The offset in the file at which the part ends, exclusive.
    end: u64,
    /// `None` if the prefetch has failed. A read within this part then goes to the real disk, to learn the reason.
    bytes: Option<Bytes>,
}

/// What the prefetched parts have of a range.
enum Lookup {
    Found(Vec<u8>),
    /// The prefetch of some of these bytes has failed.
    Failed,
    /// The byte at this offset is the first one that is missing.
    MissingFrom(u64),
}

impl Fetched {
    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Raises the limit to at least this many bytes.
    pub(super) fn raise_limit_to(&mut self, bytes: u64) {
        self.bytes_max = self.bytes_max.max(bytes);
    }

    /// Lowers the limit to at most this many bytes.
    pub(super) fn lower_limit_to(&mut self, bytes: u64) {
        self.bytes_max = self.bytes_max.min(bytes);
        self.make_room(0);
    }

    /// Adds the result of a read, even if it alone exceeds the limit.
    pub(super) fn add(&mut self, FileRange { file, start, end }: FileRange, bytes: Option<Bytes>) {
        self.make_room(end - start);

        let position = FilePosition { file, offset: start };
        match self.parts.insert(position, Part { end, bytes }) {
            Some(replaced) => self.bytes -= replaced.end - start,
            None => self.order.push_back(position),
        }
        self.bytes += end - start;
    }

    /// Drops the parts of these files.
    pub(super) fn forget(&mut self, is_gone: impl Fn(&FileId) -> bool) {
        self.order.retain(|start| !is_gone(&start.file));
        self.parts.retain(|start, _| !is_gone(&start.file));
        self.bytes = self.parts.iter().map(|(start, part)| part.end - start.offset).sum();
    }

    /// Drops the oldest parts until `bytes` more fit within the limit, or no part is left.
    fn make_room(&mut self, bytes: u64) {
        while self.bytes_max < self.bytes + bytes
            && let Some(oldest) = self.order.pop_front()
        {
            if let Some(part) = self.parts.remove(&oldest) {
                self.bytes -= part.end - oldest.offset;
            }
        }
    }

    /// Joins a range from the parts that contain it.
    fn look_up(&self, FileRange { file, start, end }: FileRange) -> Lookup {
        let mut pieces = Vec::new();
        let mut at = start;
        while at < end {
            // Find the last part of the file that begins at or before `at`. It must also reach beyond `at`.
            let up_to_here = FilePosition { file, offset: 0 }..=FilePosition { file, offset: at };
            let nearest = self.parts.range(up_to_here).next_back();
            let Some((part_start, part)) = nearest.filter(|(_, part)| at < part.end) else {
                return Lookup::MissingFrom(at);
            };

            let upto = end.min(part.end);
            let within = (at - part_start.offset) as usize..(upto - part_start.offset) as usize;
            let Some(piece) = part.bytes.as_ref().and_then(|bytes| bytes.get(within)) else {
                return Lookup::Failed;
            };
            pieces.push(piece);
            at = upto;
        }
        Lookup::Found(pieces.concat())
    }
}

/// The bytes of a file from `start` up to but not including `end`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct FileRange {
    pub(super) file: FileId,
    pub(super) start: u64,
    pub(super) end: u64,
}

/// A disk whose reads fail instead of waiting for the device. It notes what they have missed.
pub(super) struct NonBlocking<'a> {
    disk: &'a dyn Disk,
    fetched: &'a Fetched,
    missed: RefCell<Vec<Miss>>,
    has_used_fetched: Cell<bool>,
}

/// A read that would have had to wait.
struct Miss {
    /// Where the read began.
    offset: u64,
    /// The part of the read that was not at hand.
    range: FileRange,
}

impl<'a> NonBlocking<'a> {
    pub(super) fn new(disk: &'a dyn Disk, fetched: &'a Fetched) -> Self {
        Self { disk, fetched, missed: RefCell::default(), has_used_fetched: Cell::new(false) }
    }

    /// Whether any read was served from prefetched bytes. If the scan has failed, those bytes may be to blame.
    pub(super) fn has_used_fetched(&self) -> bool {
        self.has_used_fetched.get()
    }

    pub(super) fn into_missed(self) -> Vec<FileRange> {
        self.missed.into_inner().into_iter().map(|miss| miss.range).collect()
    }
}

/// The error of a read that would have to wait.
///
/// `Exhausted` otherwise means a lack of resources. The store never takes that for damage, so it repairs nothing.
pub(super) const WOULD_WAIT: DiskError = DiskError::Exhausted(String::new());

impl Disk for NonBlocking<'_> {
    fn read_at(&self, file: FileId, offset: u64, length: u64) -> Result<Vec<u8>, DiskError> {
        // When a long read fails, a scan asks again at the same offset for a single block. The scan needs only that
        // block to go on, so the miss of the long read is forgotten.
        self.missed.borrow_mut().pop_if(|miss| miss.range.file == file && miss.offset == offset);

        let range = FileRange { file, start: offset, end: offset.saturating_add(length) };
        match self.fetched.look_up(range) {
            Lookup::Found(bytes) => {
                self.has_used_fetched.set(true);
                Ok(bytes)
            }
            Lookup::MissingFrom(start) => {
                if let Some(result) = self.disk.read_if_cached(file, offset, length) {
                    return result;
                }
                self.missed.borrow_mut().push(Miss { offset, range: FileRange { start, ..range } });
                Err(WOULD_WAIT)
            }
            // Only the disk can say why the prefetch has failed.
            Lookup::Failed => self.disk.read_at(file, offset, length),
        }
    }

    fn is_cached(&self, file: FileId, offset: u64, length: u64) -> bool {
        self.disk.is_cached(file, offset, length)
    }

    fn check_device(&self) {
        self.disk.check_device();
    }

    fn len(&self, file: FileId) -> Result<u64, DiskError> {
        self.disk.len(file)
    }

    fn list(&self) -> Result<Vec<FileId>, DiskError> {
        self.disk.list()
    }

    fn create(&mut self, _: FileId, _: u64) -> Result<(), DiskError> {
        unreachable!("{ONLY_READ}")
    }

    fn append(&mut self, _: FileId, _: &[u8]) -> Result<(), DiskError> {
        unreachable!("{ONLY_READ}")
    }

    fn write_at(&mut self, _: FileId, _: u64, _: &[u8]) -> Result<(), DiskError> {
        unreachable!("{ONLY_READ}")
    }

    fn truncate(&mut self, _: FileId, _: u64) -> Result<(), DiskError> {
        unreachable!("{ONLY_READ}")
    }

    fn remove(&mut self, _: FileId) -> Result<(), DiskError> {
        unreachable!("{ONLY_READ}")
    }
}

const ONLY_READ: &str = "this disk is never lent mutably";

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::disk::memory::MemoryDisk;

    const FILE: FileId = FileId::table(1);

    fn slow_disk() -> MemoryDisk {
        let mut disk = MemoryDisk::default();
        disk.create(FILE, 0).unwrap();
        disk.append(FILE, b"0123456789").unwrap();
        disk.set_slow_reads(true);
        disk
    }

    fn range(start: u64, end: u64) -> FileRange {
        FileRange { file: FILE, start, end }
    }

    fn fetched(parts: &[(u64, &'static str)], bytes_max: u64) -> Fetched {
        let mut fetched = Fetched::default();
        fetched.raise_limit_to(bytes_max);
        for (start, text) in parts {
            fetched.add(range(*start, start + text.len() as u64), Some((*text).into()));
        }
        fetched
    }

    #[test]
    fn a_read_is_joined_from_neighbouring_parts() {
        let disk = slow_disk();
        let fetched = fetched(&[(3, "3456"), (0, "0123")], 100);
        assert_eq!(NonBlocking::new(&disk, &fetched).read_at(FILE, 1, 5), Ok(b"12345".into()));
        assert_eq!(disk.reads(), 0);
    }

    #[test]
    fn only_what_the_shortest_read_lacks_is_missed() {
        let disk = slow_disk();
        let fetched = fetched(&[(0, "0123")], 100);
        let disk = NonBlocking::new(&disk, &fetched);
        assert_eq!(disk.read_at(FILE, 0, 10), Err(WOULD_WAIT));
        assert_eq!(disk.read_at(FILE, 0, 2), Ok(b"01".into()));
        assert_eq!(disk.read_at(FILE, 2, 8), Err(WOULD_WAIT));
        assert_eq!(disk.read_at(FILE, 2, 4), Err(WOULD_WAIT));
        assert_eq!(disk.into_missed(), [range(4, 6)]);
    }

    #[test]
    fn the_oldest_part_makes_way() {
        let disk = slow_disk();
        let fetched = fetched(&[(0, "01"), (2, "23"), (4, "45")], 4);
        assert_eq!(fetched.bytes(), 4);
        let disk = NonBlocking::new(&disk, &fetched);
        assert_eq!(disk.read_at(FILE, 0, 2), Err(WOULD_WAIT));
        assert_eq!(disk.read_at(FILE, 2, 4), Ok(b"2345".into()));
    }

    #[test]
    fn after_a_failed_prefetch_the_disk_itself_is_asked() {
        let disk = slow_disk();
        let mut fetched = Fetched::default();
        fetched.add(range(0, 10), None);
        assert_eq!(NonBlocking::new(&disk, &fetched).read_at(FILE, 2, 2), Ok(b"23".into()));
    }
}
