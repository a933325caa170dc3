//! The files of a node, in a folder of the file system. This is the server's implementation of the core's [`Disk`].
//!
//! The store has three kinds of files: the *segments* of its log, its *tables* of sorted keys, and two *manifests*,
//! which say which of the others are in use. A *job* is slow work, such as writing a table, on a thread of its own.
//!
//! [`FileDisk`] is a handle for one thread. The node's thread uses it as a `Disk`, which cannot sync. A job uses it as
//! a [`JobDisk`], which can. [`LogSync`] makes the log durable on its own thread, so that the node never waits. All
//! handles share the open files ([`folder`]), and the log has a write buffer ([`mod@file`]). A lock keeps other
//! processes out.
//!
//! Left out: a read cache (the store has one, and so does the operating system), and direct I/O.

mod copy;
mod deleted_files;
mod file;
mod folder;
mod next_segment;
mod outdated;
mod probes;
mod slow_reads;
mod space;

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use kv_core::model::id::{FileId, LogPosition};
use kv_core::storage::disk::{Disk, DiskError, JobDisk};

pub(crate) use self::copy::save_copy;
use deleted_files::FileCheck;
use file::OpenFile;
use folder::Folder;
pub use folder::FolderError;
pub(crate) use folder::{make_folder, sync_folder};
pub(crate) use outdated::OutdatedFiles;
use probes::Probes;
use slow_reads::SlowReads;

/// The files of one node.
#[derive(Debug)]
pub struct FileDisk {
    folder: Arc<Folder>,
    /// Whether this handle syncs a growing file after each `SYNC_STEP_BYTES`, and frees a removed one piece by piece.
    /// Only the handles of jobs do.
    works_in_steps: bool,
    /// Notices whether the recent reads have waited for the device.
    slow_reads: Arc<SlowReads>,
}

/// A job syncs its file after each step of this many bytes, as with `bytes_per_sync` in `RocksDB`. So a sync of the log
/// never has to wait until the device has written a whole table.
const SYNC_STEP_BYTES: u64 = 1 << 20;

/// A job frees a removed file in steps of this many bytes. Some file systems tell the device about freed blocks at
/// once, and a sync of the log would have to wait for all of them.
const FREE_STEP_BYTES: u64 = 4 << 20;

impl FileDisk {
    /// Opens a data folder, creating it if necessary, and keeps every other process out.
    ///
    /// The process that wrote the files may have been killed before a sync. So the log counts as not durable until it
    /// is synced. The manifests are synced at once, because they decide which files are removed.
    ///
    /// # Errors
    ///
    /// If another process uses the folder, or it cannot be created, read or synced.
    pub fn open(path: &Path) -> Result<Self, FolderError> {
        let folder = Arc::new(Folder::open(path)?);
        for manifest in FileId::MANIFEST_SLOTS {
            // A new folder has no manifests yet.
            let Ok(file) = folder.file(manifest) else { continue };
            rewrite_and_sync(&folder, &file).map_err(|error| FolderError::Unusable {
                path: path.to_owned(),
                error: io::Error::other(error),
            })?;
        }
        Ok(Self::of(folder))
    }

    fn of(folder: Arc<Folder>) -> Self {
        Self { folder, works_in_steps: false, slow_reads: Arc::default() }
    }

    /// Opens a data folder for reading. Nothing in it is changed, and no node can open it meanwhile.
    ///
    /// # Errors
    ///
    /// If the folder is missing, unreadable or in use, or has no files of a node.
    pub fn open_to_read(path: &Path) -> Result<impl Disk + Send + use<>, FolderError> {
        Ok(Self::of(Arc::new(Folder::open_to_read(path)?)))
    }

    /// Another handle to the same files.
    #[must_use]
    pub fn another(&self) -> Self {
        Self::of(Arc::clone(&self.folder))
    }

    /// Another handle, for jobs. It gives its work to the device in small steps, between which the log can be synced.
    #[must_use]
    pub fn for_jobs(&self) -> Self {
        Self { works_in_steps: true, ..self.another() }
    }

    /// Another handle, for prefetches: reads that other threads do for the node because the bytes are not cached.
    ///
    /// The two handles share their record of slow reads. So while prefetches are often slow, `self` reports no bytes as
    /// cached, and the node keeps leaving its reads to other threads.
    pub(crate) fn for_prefetches(&self) -> Self {
        Self { slow_reads: Arc::clone(&self.slow_reads), ..self.another() }
    }

    /// Like [`Disk::read_at`], into an empty buffer. Also notes in `slow_reads` whether the read was slow.
    pub(crate) fn read_into(
        &self,
        file: FileId,
        offset: u64,
        length: u64,
        buffer: Vec<u8>,
    ) -> Result<Vec<u8>, DiskError> {
        let file = self.folder.file(file)?;
        self.slow_reads.measure(length, || file.read_into(offset, length, buffer))
    }

    /// A handle with which to check whether somebody has deleted files of the node.
    pub(crate) fn file_check(&self) -> FileCheck {
        FileCheck::new(Arc::clone(&self.folder))
    }

    /// A handle that makes this folder's log durable.
    #[must_use]
    pub fn log_sync(&self) -> LogSync {
        LogSync { folder: Arc::clone(&self.folder), previous: None, probes: Probes::default() }
    }
}

/// Makes a manifest durable.
///
/// The manifest is written again first. If a sync failed in an earlier process, the operating system may have marked
/// the bytes as written although they never reached the device. A sync alone would then skip them.
fn rewrite_and_sync(folder: &Folder, manifest: &OpenFile) -> Result<(), DiskError> {
    // The store decides what to do about a manifest that cannot be read.
    if let Ok(bytes) = manifest.read(0, manifest.len()) {
        match manifest.write(0, &bytes) {
            // Only a copy-on-write file system needs space for this, and it keeps no bytes that it has failed to write.
            Ok(()) | Err(DiskError::Full) => {}
            Err(error) => return Err(error),
        }
    }
    folder.sync(manifest)?;
    Ok(())
}

impl Disk for FileDisk {
    fn create(&mut self, file: FileId, room: u64) -> Result<(), DiskError> {
        self.folder.create(file, room)
    }

    fn append(&mut self, file: FileId, bytes: &[u8]) -> Result<(), DiskError> {
        let file = self.folder.file(file)?;
        let before = file.len();
        file.write(before, bytes)?;

        let has_completed_step = before / SYNC_STEP_BYTES < file.len() / SYNC_STEP_BYTES;
        if self.works_in_steps && has_completed_step {
            file.sync()?;
        }
        Ok(())
    }

    fn write_at(&mut self, file: FileId, offset: u64, bytes: &[u8]) -> Result<(), DiskError> {
        self.folder.file(file)?.write(offset, bytes)
    }

    fn read_at(&self, file: FileId, offset: u64, length: u64) -> Result<Vec<u8>, DiskError> {
        self.read_into(file, offset, length, Vec::new())
    }

    fn is_cached(&self, file: FileId, offset: u64, length: u64) -> bool {
        if self.slow_reads.are_common() {
            return false;
        }
        match self.folder.file(file) {
            Ok(file) => file.is_cached(offset, length),
            // A read of a missing file fails at once, so it need not wait for the device.
            Err(_) => true,
        }
    }

    fn read_if_cached(
        &self,
        file: FileId,
        offset: u64,
        length: u64,
    ) -> Option<Result<Vec<u8>, DiskError>> {
        if self.slow_reads.are_common() {
            return None;
        }
        match self.folder.file(file) {
            Ok(file) => self.slow_reads.measure(length, || file.read_if_cached(offset, length)),
            Err(error) => Some(Err(error)),
        }
    }

    fn check_device(&self) {
        self.folder.check_device();
    }

    fn len(&self, file: FileId) -> Result<u64, DiskError> {
        Ok(self.folder.file(file)?.len())
    }

    fn truncate(&mut self, file: FileId, length: u64) -> Result<(), DiskError> {
        self.folder.file(file)?.truncate(length)
    }

    fn remove(&mut self, file: FileId) -> Result<(), DiskError> {
        // The file loses its name at once. Its space can be freed in steps only if no other thread still has it open,
        // which `into_inner` checks.
        let removed = self.folder.remove(file)?.and_then(Arc::into_inner);
        if self.works_in_steps
            && let Some(file) = removed
        {
            file.free_in_steps(FREE_STEP_BYTES);
        }
        Ok(())
    }

    fn list(&self) -> Result<Vec<FileId>, DiskError> {
        Ok(self.folder.list())
    }
}

impl JobDisk for FileDisk {
    fn sync(&mut self, file: FileId) -> Result<(), DiskError> {
        let file = self.folder.file(file)?;
        self.folder.sync(&file)?;
        Ok(())
    }
}

/// Makes a folder's log durable, and waits for the device to do so.
///
/// Clients that wait for each write tend to form two groups: one writes while the writes of the other are being
/// synced, so each sync covers only half of what it could. To merge the groups, a sync first waits for the clients
/// that the last sync has released. If that sync covered 10 writes, this one waits for 10 new writes, but at most for
/// an eighth of the time that the last sync took. A single writer is never delayed: its next write is the one awaited.
#[derive(Debug)]
pub struct LogSync {
    folder: Arc<Folder>,
    previous: Option<PreviousSync>,
    /// Tests the device when a sync has nothing to write.
    probes: Probes,
}

/// What the next sync learns from the previous one.
#[derive(Debug)]
struct PreviousSync {
    segment: FileId,
    /// The number of writes to the segment when the sync began.
    writes_at_start: u64,
    /// How many of those writes no earlier sync had covered.
    covered: u64,
    /// The number of writes when the sync ended.
    writes_at_end: u64,
    took: Duration,
}

impl LogSync {
    /// The longest time that a sync waits for further writes.
    const WAIT_MAX: Duration = Duration::from_millis(1);

    /// Prepares the file of the next segment, if the log has come this far and will soon need it.
    pub fn prepare_next_segment(&self, end: LogPosition) {
        self.folder.prepare_next_segment(end.offset);
    }

    /// Makes the log durable up to `upto`. Returns up to where the log is durable, which may be further.
    ///
    /// # Errors
    ///
    /// If the disk fails. It is then unknown what is durable, so every later call fails as well. After
    /// [`DiskError::Full`], nothing is lost, and a later call may succeed.
    pub fn sync(&mut self, upto: LogPosition) -> Result<LogPosition, DiskError> {
        let segments = self.folder.segments_up_to(upto.segment);
        let Ok(newest) = self.folder.file(upto.segment) else {
            // There is no such segment, so there are no further writes to wait for.
            for segment in &segments {
                self.folder.sync(segment)?;
            }
            return Ok(upto);
        };
        self.probes.before_sync(&self.folder, &newest, Instant::now())?;

        // Give the clients of the previous sync a moment to write again: one write is expected for each that it
        // covered.
        let previous = self.previous.take().filter(|previous| previous.segment == upto.segment);
        if let Some(previous) = &previous {
            let expected_writes = previous.writes_at_end + previous.covered;
            let wait = (previous.took / 8).min(Self::WAIT_MAX);
            newest.await_writes(expected_writes, wait);
        }

        let began = Instant::now();
        let writes_at_start = newest.writes();
        let mut durable_end = 0;
        for segment in &segments {
            // The newest segment comes last, so after the loop this is the durable end of that segment.
            durable_end = self.folder.sync(segment)?;
        }

        self.previous = Some(PreviousSync {
            segment: upto.segment,
            writes_at_start,
            // The counter of a new segment starts at zero.
            covered: writes_at_start
                .saturating_sub(previous.map_or(0, |previous| previous.writes_at_start)),
            writes_at_end: newest.writes(),
            took: began.elapsed(),
        });
        Ok(LogPosition { offset: upto.offset.max(durable_end), ..upto })
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;
    use std::collections::BTreeSet;
    use std::fs;
    use std::os::unix::fs::MetadataExt as _;
    use std::path::PathBuf;
    use std::sync::atomic::{AtomicU64, Ordering};

    use super::*;

    const LOG: FileId = FileId::log(1);
    const ROOM: u64 = 1 << 20;

    fn disk() -> (tempfile::TempDir, PathBuf, FileDisk) {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("a/b");
        let disk = FileDisk::open(&path).unwrap();
        (folder, path, disk)
    }

    fn upto(segment: FileId) -> LogPosition {
        LogPosition { segment, offset: ROOM }
    }

    /// The content of the log as another program sees it.
    fn seen_by_others(path: &Path) -> Vec<u8> {
        fs::read(path.join("0000000000000001.log")).unwrap()
    }

    /// A byte of the log as another program sees it.
    fn byte_seen_by_others(path: &Path, offset: u64) -> u8 {
        use std::os::unix::fs::FileExt;
        let mut byte = [0];
        let file = fs::File::open(path.join("0000000000000001.log")).unwrap();
        file.read_exact_at(&mut byte, offset).unwrap();
        byte[0]
    }

    thread_local! {
        /// The files for which this thread has waited for the device, by inode number.
        static WAITED: RefCell<BTreeSet<u64>> = const { RefCell::new(BTreeSet::new()) };
    }

    pub(super) fn waiting_for(file: &fs::File) {
        let inode = file.metadata().unwrap().ino();
        WAITED.with_borrow_mut(|waited| waited.insert(inode));
    }

    /// Asserts that the device was waited for on behalf of exactly these files and folders since the last
    /// call.
    #[track_caller]
    fn assert_waited_for(paths: &[&Path]) {
        let inodes = paths.iter().map(|path| fs::metadata(path).unwrap().ino()).collect();
        assert_eq!(WAITED.take(), inodes, "{paths:?}");
    }

    #[test]
    fn a_read_of_cached_bytes_ends_like_any_other() {
        let (_parent, _path, mut disk) = disk();
        let table = FileId::table(1);
        disk.create(table, 0).unwrap();
        disk.append(table, b"cached").unwrap();

        assert_eq!(disk.read_if_cached(table, 1, 4), Some(Ok(b"ache".to_vec())));
        assert_eq!(disk.read_if_cached(table, 1, 6), Some(Err(DiskError::OutOfBounds)));
        let missing = FileId::table(2);
        assert_eq!(disk.read_if_cached(missing, 0, 1), Some(disk.read_at(missing, 0, 1)));
    }

    #[test]
    fn a_job_syncs_in_steps() {
        let (_parent, path, disk) = disk();
        let mut disk = disk.for_jobs();
        let table = FileId::table(1);
        disk.create(table, 0).unwrap();
        WAITED.take();
        disk.append(table, &vec![0; SYNC_STEP_BYTES as usize - 1]).unwrap();
        assert_waited_for(&[]);
        disk.append(table, b"more").unwrap();
        assert_waited_for(&[&path.join(table.name())]);
    }

    #[test]
    fn a_job_frees_a_removed_file_unless_it_has_another_name() {
        let (parent, path, disk) = disk();
        let mut disk = disk.for_jobs();
        let table = FileId::table(1);
        let link = parent.path().join("link");
        for (is_linked, left) in [(false, 0), (true, 2 * FREE_STEP_BYTES)] {
            disk.create(table, 2 * FREE_STEP_BYTES).unwrap();
            let open = fs::File::open(path.join(table.name())).unwrap();
            if is_linked {
                fs::hard_link(path.join(table.name()), &link).unwrap();
            }
            disk.remove(table).unwrap();
            assert_eq!(open.metadata().unwrap().len(), left);
        }
    }

    /// A crash of the machine cannot be tested here, so this checks which files are synced.
    #[test]
    fn a_sync_covers_the_changed_files_and_the_folder_of_new_ones() {
        let (parent, path, mut disk) = disk();
        let path_of = |file: FileId| path.join(file.name());
        assert_waited_for(&[parent.path(), &parent.path().join("a")]);
        let mut sync = disk.log_sync();
        let second = FileId::log(2);
        let table = FileId::table(1);
        let manifest = FileId::MANIFEST_SLOTS[0];
        for log in [LOG, second] {
            disk.create(log, ROOM).unwrap();
            disk.write_at(log, 0, b"record").unwrap();
        }
        assert_waited_for(&[]);
        sync.sync(upto(second)).unwrap();
        assert_waited_for(&[&path_of(LOG), &path_of(second), &path]);
        // The newest segment is synced even without a change, so that an idle node notices a hung disk.
        sync.sync(upto(second)).unwrap();
        assert_waited_for(&[&path_of(second)]);
        for record in 0..3 {
            disk.write_at(LOG, 6 + record * 6, b"record").unwrap();
            sync.sync(upto(second)).unwrap();
            assert_waited_for(&[&path_of(LOG), &path_of(second)]);
        }
        for file in [table, manifest] {
            disk.create(file, 0).unwrap();
            disk.sync(file).unwrap();
            assert_waited_for(&[&path_of(file), &path]);
            disk.append(file, b"more").unwrap();
            disk.sync(file).unwrap();
            assert_waited_for(&[&path_of(file)]);
        }
        // The process that wrote the files may have been killed before a sync.
        drop((disk, sync));
        let mut disk = FileDisk::open(&path).unwrap();
        assert_waited_for(&[&path_of(manifest), &path]);
        disk.log_sync().sync(upto(second)).unwrap();
        assert_waited_for(&[&path_of(LOG), &path_of(second)]);
        disk.sync(table).unwrap();
        assert_waited_for(&[&path_of(table)]);
    }

    #[test]
    fn files_survive_a_restart_and_are_listed_in_order() {
        let (_folder, path, mut disk) = disk();
        let ten = FileId::table(10);
        let two = FileId::table(2);
        for file in [FileId::RESERVE, FileId::MANIFEST_SLOTS[1], ten, two, LOG] {
            disk.create(file, 0).unwrap();
            assert_eq!(disk.create(file, 0), Err(DiskError::Exists));
        }
        fs::write(path.join("notes.log"), "not a file of the node").unwrap();
        let all = Ok(vec![LOG, two, ten, FileId::MANIFEST_SLOTS[1], FileId::RESERVE]);
        assert_eq!(disk.list(), all);

        disk.append(two, b"hello ").unwrap();
        disk.append(two, b"world").unwrap();
        disk.write_at(two, 0, b"H").unwrap();
        assert_eq!(disk.another().read_at(two, 0, 11), Ok(b"Hello world".to_vec()));
        disk.truncate(two, 5).unwrap();
        disk.append(two, b"!").unwrap();
        drop(disk);
        let disk = FileDisk::open(&path).unwrap();
        assert_eq!(disk.list(), all);
        assert_eq!(disk.read_at(two, 4, 2), Ok(b"o!".to_vec()));
        assert_eq!(disk.len(two), Ok(6));
    }

    #[test]
    fn access_beyond_the_end_or_to_a_missing_file_is_an_error() {
        let (_folder, _path, mut disk) = disk();
        disk.create(LOG, 0).unwrap();
        disk.append(LOG, b"abc").unwrap();
        assert_eq!(disk.read_at(LOG, 1, 3), Err(DiskError::OutOfBounds));
        assert_eq!(disk.read_at(LOG, u64::MAX, 2), Err(DiskError::OutOfBounds));
        assert_eq!(disk.truncate(LOG, 4), Err(DiskError::OutOfBounds));
        let mut job = disk.another();
        job.remove(LOG).unwrap();
        assert_eq!(disk.len(LOG), Err(DiskError::NotFound), "removed for every handle");
        assert_eq!(job.remove(LOG), Err(DiskError::NotFound));
        assert_eq!(job.sync(LOG), Err(DiskError::NotFound));
    }

    #[test]
    fn a_file_is_created_with_its_space_reserved_or_not_at_all() {
        let (_folder, path, mut disk) = disk();
        disk.create(LOG, ROOM).unwrap();
        assert_eq!(disk.len(LOG), Ok(ROOM));
        assert_eq!(disk.read_at(LOG, ROOM - 3, 3), Ok(vec![0; 3]));
        let blocks = fs::metadata(path.join("0000000000000001.log")).unwrap().blocks();
        assert!(blocks * 512 >= ROOM, "{blocks} blocks are not enough");

        let error = disk.create(FileId::table(1), 1 << 45).unwrap_err();
        assert!(matches!(error, DiskError::Full | DiskError::Io(_)), "{error}");
        assert_eq!(disk.list(), Ok(vec![LOG]));
        disk.create(FileId::table(1), 0).unwrap();
    }

    #[test]
    fn a_prepared_segment_gets_its_name_from_the_first_sync() {
        let (_folder, path, mut disk) = disk();
        let mut sync = disk.log_sync();
        let bytes = kv_core::storage::StoreOptions::SERVER.segment_bytes;
        let prepared = path.join("next.log");
        for (segment, is_synced) in [(LOG, true), (FileId::log(2), false)] {
            sync.prepare_next_segment(LogPosition { segment, offset: 0 });
            assert!(!prepared.exists(), "an idle node needs none");
            sync.prepare_next_segment(LogPosition { segment, offset: bytes });
            disk.create(segment, bytes).unwrap();
            disk.write_at(segment, 0, b"record").unwrap();
            assert_eq!(disk.create(segment, bytes), Err(DiskError::Exists));
            assert!(prepared.exists() && !path.join(segment.name()).exists());
            if is_synced {
                WAITED.take();
                sync.sync(upto(segment)).unwrap();
                assert_waited_for(&[&path.join(segment.name()), &path]);
            }
        }
        drop((disk, sync));
        let disk = FileDisk::open(&path).unwrap();
        assert_eq!((disk.list(), prepared.exists()), (Ok(vec![LOG]), false));
        assert_eq!(disk.read_at(LOG, 0, 6), Ok(b"record".to_vec()));
    }

    #[test]
    fn log_writes_are_buffered_until_a_read_or_a_sync() {
        let (_folder, path, mut disk) = disk();
        disk.create(LOG, ROOM).unwrap();
        let mut sync = disk.log_sync();
        let mut model = vec![0; ROOM as usize];
        let mut put = |disk: &mut FileDisk, offset: usize, bytes: &[u8]| {
            disk.write_at(LOG, offset as u64, bytes).unwrap();
            model[offset..offset + bytes.len()].copy_from_slice(bytes);
            model.clone()
        };
        put(&mut disk, 0, b"one ");
        let written = put(&mut disk, 4, b"two");
        assert!(seen_by_others(&path) != written, "the bytes are still in memory");
        assert_eq!(disk.read_at(LOG, 0, 7), Ok(b"one two".to_vec()));
        assert!(seen_by_others(&path) == written);

        let written = put(&mut disk, 7, b" three");
        assert!(seen_by_others(&path) != written);
        sync.sync(upto(LOG)).unwrap();
        assert!(seen_by_others(&path) == written);

        put(&mut disk, 13, &[4; 60_000]);
        let written = put(&mut disk, 60_013, &[5; 60_000]);
        assert!(seen_by_others(&path) != written, "the node's own thread writes nothing");
        put(&mut disk, 120_013, &[6; 10]);
        let written = put(&mut disk, 120_015, b"elsewhere");
        assert!(seen_by_others(&path) == written, "a write elsewhere flushes the buffer first");
        let written = put(&mut disk, 300_000, &[7; 200_000]);
        disk.append(LOG, b"beyond the room").unwrap();
        assert!(seen_by_others(&path).ends_with(b"beyond the room"));
        assert!(disk.read_at(LOG, 0, ROOM) == Ok(written));
    }

    #[test]
    fn large_log_writes_are_left_to_the_thread_that_syncs() {
        let (_folder, path, mut disk) = disk();
        let all = Vec::from_iter((0..3 * ROOM).map(|at| (at % 251) as u8));
        disk.create(LOG, 3 * ROOM).unwrap();
        for part in [0..10, 10..2_000_000, 2_000_000..2_000_010, 2_000_010..all.len()] {
            disk.write_at(LOG, part.start as u64, &all[part]).unwrap();
        }
        assert!(seen_by_others(&path) == vec![0; all.len()]);
        assert_eq!(disk.log_sync().sync(upto(LOG)).unwrap().offset, 3 * ROOM);
        assert!(seen_by_others(&path) == all);
    }

    #[test]
    fn zeros_written_ahead_do_not_change_what_is_read() {
        let (_folder, path, mut disk) = disk();
        disk.create(LOG, ROOM).unwrap();
        let mut sync = disk.log_sync();
        let mut model = vec![0; ROOM as usize];
        let mut end = 0;
        while end + 5_000 <= model.len() {
            let record = vec![(end % 251) as u8 + 1; 1 + end * 7 % 5_000];
            disk.write_at(LOG, end as u64, &record).unwrap();
            model[end..end + record.len()].copy_from_slice(&record);
            end += record.len();
            if end % 3 == 0 {
                sync.sync(upto(LOG)).unwrap();
                assert!(seen_by_others(&path) == model, "at {end}");
            }
        }
        disk.truncate(LOG, 1_000).unwrap();
        disk.write_at(LOG, 2_000, b"x").unwrap();
        sync.sync(upto(LOG)).unwrap();
        model.truncate(1_000);
        model.resize(2_000, 0);
        model.push(b'x');
        assert!(seen_by_others(&path) == model);
    }

    #[test]
    fn writes_are_readable_at_once_during_a_sync() {
        let (_folder, _path, mut disk) = disk();
        disk.create(LOG, ROOM).unwrap();
        let reader = disk.another();
        let mut sync = disk.log_sync();
        let all = 100_000;
        let written = AtomicU64::new(0);
        std::thread::scope(|scope| {
            scope.spawn(|| {
                while written.load(Ordering::Acquire) < all {
                    sync.sync(upto(LOG)).unwrap();
                }
            });
            scope.spawn(|| {
                let mut count = 0;
                while count < all {
                    count = written.load(Ordering::Acquire);
                    let read = reader.read_at(LOG, 0, count * 8).unwrap();
                    for (number, record) in (0_u64..).zip(read.chunks(8)) {
                        assert_eq!(record, (!number).to_le_bytes());
                    }
                }
            });
            for number in 0..all {
                disk.write_at(LOG, number * 8, &(!number).to_le_bytes()).unwrap();
                written.store(number + 1, Ordering::Release);
            }
        });
    }

    #[test]
    fn a_sync_never_reports_more_than_is_durable() {
        let (_folder, path, mut disk) = disk();
        disk.create(LOG, ROOM).unwrap();
        let mut sync = disk.log_sync();
        assert_eq!(sync.sync(LogPosition { segment: LOG, offset: 5 }).unwrap().offset, 5);
        let all = 20_000;
        let written = AtomicU64::new(0);
        std::thread::scope(|scope| {
            scope.spawn(|| {
                let mut durable = 0;
                while durable < all * 8 {
                    let before = written.load(Ordering::Acquire) * 8;
                    let asked = LogPosition { segment: LOG, offset: before };
                    durable = sync.sync(asked).unwrap().offset;
                    assert!(before <= durable && durable.is_multiple_of(8));
                    let content = seen_by_others(&path);
                    for (number, record) in (0_u64..).zip(content[..durable as usize].chunks(8)) {
                        assert_eq!(record, (!number).to_le_bytes());
                    }
                }
            });
            for number in 0..all {
                disk.write_at(LOG, number * 8, &(!number).to_le_bytes()).unwrap();
                written.store(number + 1, Ordering::Release);
            }
        });
        // The end of another segment says nothing about one that does not exist.
        let beyond = LogPosition { segment: FileId::log(9), offset: 1 };
        assert_eq!(sync.sync(beyond), Ok(beyond));
        // The durable end of what was written before the folder was opened is unknown.
        drop((disk, sync));
        let mut sync = FileDisk::open(&path).unwrap().log_sync();
        assert_eq!(sync.sync(LogPosition { segment: LOG, offset: 3 }).unwrap().offset, 3);
    }

    #[test]
    fn zeros_written_ahead_never_overwrite_concurrent_writes() {
        let (_folder, path, mut disk) = disk();
        let room = 1 << 25;
        disk.create(LOG, room).unwrap();
        let mut sync = disk.log_sync();
        let mut end = 0;
        std::thread::scope(|scope| {
            let written = Arc::new(());
            let writes = Arc::downgrade(&written);
            scope.spawn(move || {
                while writes.strong_count() > 0 {
                    sync.sync(upto(LOG)).unwrap();
                }
            });
            // After a small record the next sync writes zeros.
            while end + 200_040 <= room {
                disk.write_at(LOG, end, &[7; 40]).unwrap();
                while byte_seen_by_others(&path, end) != 7 {}
                disk.write_at(LOG, end + 40, &[7; 200_000]).unwrap();
                end += 200_040;
            }
            drop(written);
        });
        let all = disk.read_at(LOG, 0, end).unwrap();
        assert_eq!(all.iter().position(|byte| *byte != 7), None);
    }

    #[test]
    fn a_folder_is_opened_by_one_process_and_errors_say_why() {
        let (_folder, path, disk) = disk();
        let error = FileDisk::open(&path).unwrap_err().to_string();
        assert!(error.contains("in use by another kv process"), "{error}");
        let error = FileDisk::open_to_read(&path).map(drop).unwrap_err().to_string();
        assert!(error.contains("in use by another kv process"), "{error}");
        drop(disk);
        let mut disk = FileDisk::open(&path).unwrap();
        let table = FileId::table(1);
        disk.create(LOG, 3).unwrap();
        disk.create(table, 3).unwrap();
        drop(disk);

        let readers =
            [FileDisk::open_to_read(&path).unwrap(), FileDisk::open_to_read(&path).unwrap()];
        assert_eq!(readers.map(|mut reader| reader.write_at(table, 0, b"x").is_err()), [true; 2]);
        let missing = path.join("missing");
        for folder in [&missing, path.parent().unwrap(), &path.join("0000000000000001.log")] {
            let error = FileDisk::open_to_read(folder).map(drop).unwrap_err().to_string();
            assert!(error.contains("is not a data folder"), "{error}");
        }
        assert!(!missing.exists());

        let file = path.join("file");
        fs::write(&file, "").unwrap();
        let error = FileDisk::open(&file.join("data")).unwrap_err().to_string();
        assert!(error.contains("cannot be used"), "{error}");
    }
}
