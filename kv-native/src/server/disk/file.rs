//! An open file of a node, which several threads read, write and sync.
//!
//! Most files are written directly. A *segment*, which is one of the files of the log, has three additions:
//!
//! - Consecutive writes go into a buffer, so the node does not wait for a system call. The thread that next syncs or
//!   reads the file writes the buffer out. The store limits how much is not synced, and so bounds the buffer. Only
//!   bytes within the length that the file was created with are buffered. Their disk space is reserved, but a
//!   copy-on-write file system may refuse them all the same. They then stay in memory until a later sync has room.
//! - Writes are counted, so that a sync can wait briefly for more, and cover them too ([`OpenFile::await_writes`]).
//! - A small sync first writes zeros ahead of the log's end. The next syncs then only cover bytes that replace earlier
//!   ones, which is cheaper, because the file system has no metadata to record.
//!
//! The buffer has two locks. `pending` is held only while memory is copied, and `writing` while the file is written. So
//! an append does not wait for the thread that writes to the file.

use std::collections::VecDeque;
use std::fs::{File, Metadata};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Condvar, Mutex, OnceLock, PoisonError};
use std::time::{Duration, SystemTime};
use std::{io, mem, thread};

use kv_core::storage::disk::DiskError;

use super::folder::{disk_error, is_exhausted, is_full};
use crate::server::mutex::lock;

/// The buffer consists of pieces of up to this many bytes, so that it grows without moving, and shrinks while it is
/// written.
const PIECE_BYTES: usize = 256 << 10;

/// How many bytes ahead of the end of a log zeros are written.
const ZEROS_AHEAD: u64 = 256 * 1_024;

/// The largest sync, in bytes, for which zeros are written ahead. For larger ones, the zeros would be more bytes than
/// the metadata that they save.
const SMALL_SYNC_BYTES: u64 = 8 * 1_024;

/// How often a read or write is retried while memory is short.
const RETRIES: u32 = 10;

/// The pause before each retry.
const RETRY_PAUSE: Duration = Duration::from_millis(10);

/// What a buffer is filled with before a read.
static ZEROS: [u8; 4_096] = [0; 4_096];

/// An open file, shared by all handles.
#[derive(Debug)]
pub(super) struct OpenFile {
    file: File,
    /// The length in bytes.
    length: AtomicU64,
    /// The folder counts the files that it creates, and this is the count after this file. It tells the folder whether
    /// its last sync has made the file's existence durable.
    pub(super) creation: u64,
    /// Whether anything was written since the last sync began.
    dirty: AtomicBool,
    /// For a segment, the offset up to which the file is known to be durable. Always 0 for other files.
    durable: AtomicU64,
    /// The first failure. After it, the content of the device is unknown.
    failed: OnceLock<DiskError>,
    /// The write buffer, which only a log segment has.
    buffer: Option<Buffer>,
}

/// The write buffer of a log segment.
#[derive(Debug)]
struct Buffer {
    pending: Mutex<Pending>,
    writing: Mutex<Writing>,
    /// Notified when the awaited number of writes is reached.
    awaited_reached: Condvar,
}

/// Consecutive bytes that still have to be written to the file.
#[derive(Debug, Default)]
struct Pending {
    /// Where in the file the bytes begin.
    offset: u64,
    /// The full pieces.
    full: Vec<Vec<u8>>,
    /// The piece that is being filled. It is empty only if there are no bytes.
    last: Vec<u8>,
    /// The number of writes since the file was opened.
    writes: u64,
    /// Where the latest write ended.
    end: u64,
    /// The number of writes that a sync waits for; 0 if none waits.
    awaited: u64,
}

/// How far a log segment has been written to its file.
#[derive(Debug, Default)]
struct Writing {
    /// The piece that is swapped with [`Pending::last`], so that both keep their memory. It is empty while no thread
    /// writes to the file.
    spare: Vec<u8>,
    /// The pieces that have left [`Pending`], oldest first. They outlast a flush only if the disk is full.
    waiting: VecDeque<Piece>,
    /// The end of the written records.
    end: u64,
    /// The end of the zeros ahead of the records.
    zeros_end: u64,
    /// The number of bytes written since the last sync.
    unsynced: u64,
}

/// Bytes that belong at an offset of the file.
#[derive(Debug)]
struct Piece {
    offset: u64,
    bytes: Vec<u8>,
}

/// How a read has ended that may use only the cache of the operating system.
#[derive(Clone, Copy, PartialEq, Eq)]
#[cfg_attr(not(target_os = "linux"), expect(dead_code, reason = "only Linux can tell"))]
enum FromCache {
    Filled,
    WouldWait,
    /// The operating system or the file system has no such reads.
    CannotTell,
}

impl OpenFile {
    /// A file that existed before. It is unknown which parts of it are durable, and where its data ends.
    pub(super) fn existing(file: File, creation: u64, is_segment: bool) -> io::Result<Self> {
        let length = file.metadata()?.len();
        // Any byte may belong to a record. Taking the file's end as the end of the records keeps `write_zeros_ahead`
        // from overwriting one.
        let writing = Writing { end: length, zeros_end: length, ..Writing::default() };
        Ok(Self::new(file, length, creation, is_segment.then_some(writing)))
    }

    /// A new file of `length` bytes, to which nothing was written yet.
    pub(super) fn created(file: File, length: u64, creation: u64, is_segment: bool) -> Self {
        Self::new(file, length, creation, is_segment.then(Writing::default))
    }

    fn new(file: File, length: u64, creation: u64, writing: Option<Writing>) -> Self {
        let buffer = |writing| Buffer {
            pending: Mutex::default(),
            writing: Mutex::new(writing),
            awaited_reached: Condvar::new(),
        };
        Self {
            file,
            length: AtomicU64::new(length),
            creation,
            dirty: AtomicBool::new(true),
            durable: AtomicU64::new(0),
            failed: OnceLock::new(),
            buffer: writing.map(buffer),
        }
    }

    /// The length in bytes.
    pub(super) fn len(&self) -> u64 {
        self.length.load(Ordering::Acquire)
    }

    /// Whether the file's name now belongs to another file, whose metadata is `found`. False if that cannot be told.
    pub(super) fn is_replaced_by(&self, found: &Metadata) -> bool {
        self.file.metadata().is_ok_and(|own| own.ino() != found.ino())
    }

    /// Writes bytes at an offset.
    pub(super) fn write(&self, offset: u64, bytes: &[u8]) -> Result<(), DiskError> {
        if bytes.is_empty() {
            return Ok(());
        }
        let end = offset.checked_add(bytes.len() as u64).ok_or(DiskError::OutOfBounds)?;

        let is_buffered = match &self.buffer {
            Some(buffer) if end <= self.len() => buffer.add(offset, bytes),
            _ => false,
        };
        let written = if is_buffered { Ok(()) } else { self.write_through(offset, bytes) };
        self.dirty.store(true, Ordering::Release);
        written
    }

    /// Reads exactly `length` bytes.
    pub(super) fn read(&self, offset: u64, length: u64) -> Result<Vec<u8>, DiskError> {
        self.read_into(offset, length, Vec::new())
    }

    /// Like [`Self::read`], into an empty buffer.
    pub(super) fn read_into(
        &self,
        offset: u64,
        length: u64,
        bytes: Vec<u8>,
    ) -> Result<Vec<u8>, DiskError> {
        let bytes = self.prepare_read(offset, length, bytes)?;
        let Some(buffer) = &self.buffer else { return self.fill(bytes, offset) };

        let mut writing = lock(&buffer.writing);
        match self.flush_buffer_locked(buffer, &mut writing) {
            Ok(_) => {
                drop(writing);
                self.fill(bytes, offset)
            }
            Err(DiskError::Full) => {
                let mut bytes = self.fill(bytes, offset)?;
                for piece in &writing.waiting {
                    piece.copy_into(&mut bytes, offset);
                }
                Ok(bytes)
            }
            Err(error) => Err(error),
        }
    }

    /// Like [`Self::read`], but returns `None` if the operating system says that it would have to wait for the device.
    pub(super) fn read_if_cached(
        &self,
        offset: u64,
        length: u64,
    ) -> Option<Result<Vec<u8>, DiskError>> {
        // The bytes of a segment may still be in its buffer.
        if self.buffer.is_some() {
            return Some(self.read(offset, length));
        }

        let mut bytes = match self.prepare_read(offset, length, Vec::new()) {
            Ok(bytes) => bytes,
            Err(error) => return Some(Err(error)),
        };
        match self.fill_from_cache(&mut bytes, offset) {
            FromCache::Filled => Some(Ok(bytes)),
            FromCache::WouldWait => None,
            FromCache::CannotTell => Some(self.fill(bytes, offset)),
        }
    }

    /// Checks that a range can be read, and gives an empty buffer its length.
    fn prepare_read(
        &self,
        offset: u64,
        length: u64,
        mut bytes: Vec<u8>,
    ) -> Result<Vec<u8>, DiskError> {
        if offset.checked_add(length).is_none_or(|end| end > self.len()) {
            return Err(DiskError::OutOfBounds);
        }

        let length = usize::try_from(length).map_err(|_| DiskError::OutOfBounds)?;
        bytes.reserve_exact(length);
        // This loop does what `resize` would. Without optimization, as in `cargo xtask play`, `resize` takes many times
        // as long as the read.
        while bytes.len() < length {
            bytes.extend_from_slice(&ZEROS[..ZEROS.len().min(length - bytes.len())]);
        }
        Ok(bytes)
    }

    fn fill(&self, mut bytes: Vec<u8>, offset: u64) -> Result<Vec<u8>, DiskError> {
        with_retries(|| self.file.read_exact_at(&mut bytes, offset)).map_err(disk_error)?;
        Ok(bytes)
    }

    /// Tests whether the device can read, by reading the first byte. On Linux, the operating system is first asked to
    /// forget what it has cached of the file, so that the read reaches the device.
    pub(super) fn read_from_device(&self) -> Result<(), DiskError> {
        #[cfg(target_os = "linux")]
        let _ = rustix::fs::fadvise(&self.file, 0, None, rustix::fs::Advice::DontNeed);
        self.read(0, 1).map(drop)
    }

    /// Whether the operating system has all of these bytes in its cache. True if it cannot tell.
    pub(super) fn is_cached(&self, offset: u64, length: u64) -> bool {
        let mut buffer = [0; 16 << 10];
        let end = offset.saturating_add(length).min(self.len());
        for at in (offset..end).step_by(buffer.len()) {
            let wanted = (end - at).min(buffer.len() as u64) as usize;
            if self.fill_from_cache(&mut buffer[..wanted], at) == FromCache::WouldWait {
                return false;
            }
        }
        true
    }

    #[cfg(target_os = "linux")]
    fn fill_from_cache(&self, buffer: &mut [u8], offset: u64) -> FromCache {
        use rustix::io::{Errno, ReadWriteFlags, preadv2};

        let wanted = buffer.len();
        let buffers = &mut [io::IoSliceMut::new(buffer)];
        // With `NOWAIT`, a read returns only cached bytes, and fails with `AGAIN` if there are none.
        match preadv2(&self.file, buffers, offset, ReadWriteFlags::NOWAIT) {
            Ok(bytes) if bytes == wanted => FromCache::Filled,
            Ok(_) | Err(Errno::AGAIN) => FromCache::WouldWait,
            Err(_) => FromCache::CannotTell,
        }
    }

    #[cfg(not(target_os = "linux"))]
    fn fill_from_cache(&self, _: &mut [u8], _: u64) -> FromCache {
        FromCache::CannotTell
    }

    /// Shortens the file.
    pub(super) fn truncate(&self, length: u64) -> Result<(), DiskError> {
        if length > self.len() {
            return Err(DiskError::OutOfBounds);
        }

        self.flush_buffer()?;
        self.dirty.store(true, Ordering::Release);
        self.file.set_len(length).map_err(disk_error)?;
        self.length.store(length, Ordering::Release);
        Ok(())
    }

    /// Shortens a removed file to nothing, by this many bytes at a time. Freeing it all at once could hold up a sync of
    /// the log. A file that still has another name, a hard link, stays as it is.
    pub(super) fn free_in_steps(self, bytes: u64) {
        let has_no_name = self.file.metadata().is_ok_and(|metadata| metadata.nlink() == 0);
        if !has_no_name {
            return;
        }

        for step in (0..self.len().div_ceil(bytes)).rev() {
            if self.file.set_len(step * bytes).is_err() {
                // Closing the file frees the rest.
                return;
            }
        }
    }

    /// Makes durable what was written before this call. For a segment, returns the offset up to which it is durable;
    /// that is 0 until something was written since it was opened.
    ///
    /// After an error, the state of the file is unknown, because the operating system may have dropped what it could
    /// not write. So every later call fails as well. The exception is [`DiskError::Full`], which has lost nothing.
    pub(super) fn sync(&self) -> Result<u64, DiskError> {
        // The flag is cleared first, so a write that arrives during this sync sets it again for the next one.
        let was_dirty = self.dirty.swap(false, Ordering::AcqRel);
        if was_dirty {
            let end =
                self.flush_buffer().inspect_err(|_| self.dirty.store(true, Ordering::Release))?;
            self.write_zeros_ahead().map_err(|error| self.record_failure(error))?;
            wait_for_device(&self.file, File::sync_data)
                .map_err(|error| self.record_failure(error))?;
            self.durable.fetch_max(end, Ordering::AcqRel);
        }

        let durable = self.durable.load(Ordering::Acquire);
        match self.failed.get() {
            Some(error) => Err(error.clone()),
            None => Ok(durable),
        }
    }

    /// Whether there is nothing to sync.
    pub(super) fn is_clean(&self) -> bool {
        !self.dirty.load(Ordering::Acquire)
    }

    /// Tests whether the device can write, by changing the file's time and syncing that. On a file system with a
    /// journal, this writes about 16 KiB.
    pub(super) fn probe_with_write(&self) -> Result<(), DiskError> {
        // Only the owner may set the time. For others, the sync still flushes the cache of the device.
        let _ = self.file.set_modified(SystemTime::now());
        wait_for_device(&self.file, File::sync_all).map_err(|error| self.record_failure(error))
    }

    /// Tests whether the device responds, without writing a byte. The empty write waits if the file system is frozen,
    /// and the sync makes the device flush its cache.
    pub(super) fn probe_without_write(&self) -> Result<(), DiskError> {
        // A failure would lose nothing, and the next real write reports its own.
        let _ = self.file.write_at(&[], 0);
        wait_for_device(&self.file, File::sync_data).map_err(|error| self.record_failure(error))
    }

    /// The number of writes to the log since it was opened.
    pub(super) fn writes(&self) -> u64 {
        self.buffer.as_ref().map_or(0, |buffer| lock(&buffer.pending).writes)
    }

    /// Waits until the log has had this many writes, but no longer than `at_most`.
    pub(super) fn await_writes(&self, writes: u64, at_most: Duration) {
        let Some(buffer) = &self.buffer else { return };
        let mut pending = lock(&buffer.pending);
        pending.awaited = writes;

        let has_too_few = |pending: &mut Pending| pending.writes < writes;
        let (mut pending, _) = buffer
            .awaited_reached
            .wait_timeout_while(pending, at_most, has_too_few)
            .unwrap_or_else(PoisonError::into_inner);
        pending.awaited = 0;
    }

    /// Writes the buffer to the file. Returns the offset at which the latest write ended, or 0 without a buffer.
    fn flush_buffer(&self) -> Result<u64, DiskError> {
        let Some(buffer) = &self.buffer else { return Ok(0) };
        self.flush_buffer_locked(buffer, &mut lock(&buffer.writing))
    }

    /// Writes the buffer to the file, under the lock. If the disk is full, the rest waits for the next call. Any other
    /// error is a failure of the device, because the bytes were accepted before.
    fn flush_buffer_locked(
        &self,
        buffer: &Buffer,
        writing: &mut Writing,
    ) -> Result<u64, DiskError> {
        // Take the bytes out, so that appends can go on during the write.
        let mut pending = lock(&buffer.pending);
        let mut offset = pending.offset;
        let end = pending.end;
        let full = mem::take(&mut pending.full);
        mem::swap(&mut pending.last, &mut writing.spare);
        drop(pending);

        for bytes in full {
            let piece = Piece { offset, bytes };
            offset += piece.bytes.len() as u64;
            writing.waiting.push_back(piece);
        }
        if !writing.spare.is_empty() {
            let bytes = mem::take(&mut writing.spare);
            writing.waiting.push_back(Piece { offset, bytes });
        }

        while let Some(mut piece) = writing.waiting.pop_front() {
            match with_retries(|| self.file.write_all_at(&piece.bytes, piece.offset)) {
                Ok(()) => writing.note_write(piece.offset, piece.bytes.len() as u64),
                Err(error) if is_full(&error) => {
                    writing.waiting.push_front(piece);
                    return Err(DiskError::Full);
                }
                Err(error) => return Err(self.record_failure(error)),
            }
            // The memory of the last piece is used again, and that of the others is freed.
            piece.bytes.clear();
            writing.spare = piece.bytes;
        }
        Ok(end)
    }

    /// Writes to the file at once.
    fn write_through(&self, offset: u64, bytes: &[u8]) -> Result<(), DiskError> {
        let end = offset + bytes.len() as u64;
        let Some(buffer) = &self.buffer else {
            let written = self.write_unbuffered(offset, bytes);
            self.update_length(end, written.is_ok())?;
            return written;
        };

        // The lock is held to the end. Otherwise a sync could write its zeros over these bytes.
        let mut writing = lock(&buffer.writing);
        // The buffer holds earlier writes, possibly to the same place.
        self.flush_buffer_locked(buffer, &mut writing)?;

        let written = self.write_unbuffered(offset, bytes);
        self.update_length(end, written.is_ok())?;
        writing.note_write(offset, bytes.len() as u64);
        if written.is_ok() {
            buffer.count_write(&mut lock(&buffer.pending), end);
        }
        written
    }

    fn write_unbuffered(&self, offset: u64, bytes: &[u8]) -> Result<(), DiskError> {
        with_retries(|| self.file.write_all_at(bytes, offset)).map_err(disk_error)
    }

    /// Updates the length after a write that was to end at `end`. If it has failed, a part may have been written.
    fn update_length(&self, end: u64, has_succeeded: bool) -> Result<(), DiskError> {
        let length =
            if has_succeeded { end } else { self.file.metadata().map_err(disk_error)?.len() };
        self.length.fetch_max(length, Ordering::AcqRel);
        Ok(())
    }

    /// Writes zeros ahead of the end, if there are none left and the sync is a small one. Each sync calls this, so it
    /// also resets the count of unsynced bytes.
    fn write_zeros_ahead(&self) -> io::Result<()> {
        let Some(buffer) = &self.buffer else { return Ok(()) };
        let mut writing = lock(&buffer.writing);
        let unsynced = mem::take(&mut writing.unsynced);
        let end = writing.end.saturating_add(ZEROS_AHEAD).min(self.len());

        let has_zeros_left = writing.end < writing.zeros_end;
        if unsynced <= SMALL_SYNC_BYTES && !has_zeros_left && writing.end < end {
            let zeros = vec![0; (end - writing.end) as usize];
            match with_retries(|| self.file.write_all_at(&zeros, writing.end)) {
                // The zeros only save time, so a full disk does without them.
                Err(error) if !is_full(&error) => return Err(error),
                _ => writing.zeros_end = end,
            }
        }
        Ok(())
    }

    /// Records a failure of the device. Returns the first one.
    fn record_failure(&self, error: io::Error) -> DiskError {
        self.failed.get_or_init(|| DiskError::Io(error.to_string())).clone()
    }
}

impl Buffer {
    /// Buffers a write. Returns false, and does nothing, if its bytes do not follow those in the buffer.
    fn add(&self, offset: u64, bytes: &[u8]) -> bool {
        let mut pending = lock(&self.pending);
        if pending.last.is_empty() {
            pending.offset = offset;
        } else if pending.end != offset {
            return false;
        }

        for part in bytes.chunks(PIECE_BYTES) {
            if PIECE_BYTES < pending.last.len() + part.len() {
                let full = mem::take(&mut pending.last);
                pending.full.push(full);
            }
            pending.last.extend_from_slice(part);
        }
        self.count_write(&mut pending, offset + bytes.len() as u64);
        true
    }

    /// Counts a write that ended at `end`.
    fn count_write(&self, pending: &mut Pending, end: u64) {
        pending.writes += 1;
        pending.end = end;
        // A sync may be waiting in `await_writes` for exactly this number of writes.
        if pending.awaited == pending.writes {
            self.awaited_reached.notify_one();
        }
    }
}

impl Piece {
    /// Copies this piece into `bytes`, which were read at `offset`, as far as the two overlap.
    fn copy_into(&self, bytes: &mut [u8], offset: u64) {
        let start = self.offset.max(offset);
        let from = self.bytes.iter().skip((start - self.offset) as usize);
        let to = bytes.iter_mut().skip((start - offset) as usize);
        for (to, from) in to.zip(from) {
            *to = *from;
        }
    }
}

impl Writing {
    fn note_write(&mut self, offset: u64, bytes: u64) {
        self.unsynced += bytes;
        // An empty buffer has no meaningful offset.
        if bytes > 0 {
            self.end = self.end.max(offset + bytes);
        }
    }
}

/// Repeats a read or write while memory is short, but at most [`RETRIES`] times. A sync is never retried,
/// because a second one may succeed although the first has lost data.
fn with_retries(mut attempt: impl FnMut() -> io::Result<()>) -> io::Result<()> {
    for _ in 0..RETRIES {
        match attempt() {
            Err(error) if is_exhausted(&error) => thread::sleep(RETRY_PAUSE),
            done => return done,
        }
    }
    attempt()
}

/// Waits until a file or folder is on the device. On macOS, that takes `F_FULLFSYNC`, which the standard
/// library uses for both kinds of sync.
pub(super) fn wait_for_device(file: &File, sync: fn(&File) -> io::Result<()>) -> io::Result<()> {
    #[cfg(test)]
    super::tests::waiting_for(file);
    sync(file)
}

// Other systems lack the devices that this test uses.
#[cfg(target_os = "linux")]
#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn after_a_failed_sync_every_later_one_fails_too() {
        for is_segment in [false, true] {
            // This device cannot be synced.
            let device = File::options().write(true).open("/dev/null").unwrap();
            let file = OpenFile::created(device, 100, 1, is_segment);
            file.write(0, b"record").unwrap();
            let failed = file.sync();
            assert!(matches!(failed, Err(DiskError::Io(_))), "{failed:?}");
            assert_eq!(file.sync(), failed);
        }
    }

    #[test]
    fn writes_that_a_full_disk_refuses_stay_readable_and_reach_it_later() {
        // This device reads as zeros, and has no room for any write.
        let device = File::options().read(true).write(true).open("/dev/full").unwrap();
        let all = Vec::from_iter((0..3 * PIECE_BYTES).map(|at| (at % 251) as u8));
        let length = all.len() as u64;
        let mut file = OpenFile::created(device, length, 1, true);

        for part in [0..10, 10..2 * PIECE_BYTES, 2 * PIECE_BYTES..all.len()] {
            file.write(part.start as u64, &all[part.clone()]).unwrap();
            assert_eq!([file.sync(), file.sync()], [Err(DiskError::Full), Err(DiskError::Full)]);
            assert!(file.read(5, part.end as u64 - 6).unwrap() == all[5..part.end - 1]);
        }

        file.file = tempfile::tempfile().unwrap();
        assert_eq!(file.sync(), Ok(length));
        let mut stored = vec![0; all.len()];
        file.file.read_exact_at(&mut stored, 0).unwrap();
        assert!(stored == all);
    }
}
