//! The data folder of a node: its lock, its files and their names.
//!
//! While the folder is open, all its files are open, in one table that all threads share. So a file that one thread
//! removes is removed for all.
//!
//! Syncing a new file is not enough to make it durable: the folder, which has its name, must be synced too. So the
//! folder numbers its *creations*, and each file keeps its own number. Say that the last sync of the folder has covered
//! 7 creations. A sync of file 8 then syncs the folder too, and a sync of file 5 does not.
//!
//! The node must not wait for the device when its log needs a new file, a *segment*. So another thread prepares that
//! file under a temporary name ([`NextSegment`]). The node only takes it, and the file is renamed later. Creating a
//! file never waits for a lock that is held while the device works.

use std::collections::BTreeMap;
use std::fmt;
use std::fs::{self, File, OpenOptions, TryLockError};
use std::io::{self, ErrorKind};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError, RwLock};

use kv_core::model::id::{FileId, FileKind};
use kv_core::storage::disk::DiskError;
use rustix::io::Errno;

use super::file::{OpenFile, wait_for_device};
use super::next_segment::NextSegment;
use super::space::{allocate, is_hollow};
use crate::server::mutex::lock;

const LOCK_FILE: &str = "lock";

/// The permission bits of a file's group and of all other users.
const GROUP_AND_OTHERS: u32 = 0o077;

/// The creation number of all files that existed when the folder was opened.
const EXISTING: u64 = 1;

/// An open data folder, which no other process can change.
#[derive(Debug)]
pub(super) struct Folder {
    path: PathBuf,
    /// The folder itself, kept open because no descriptor may be free when a sync is due.
    handle: File,
    files: RwLock<BTreeMap<FileId, Arc<OpenFile>>>,
    /// How many files were created so far. The files that existed when the folder was opened count as one.
    creations: AtomicU64,
    /// How many of these creations are durable, or why the folder could not be synced.
    durable_creations: Mutex<Result<u64, DiskError>>,
    next_segment: Mutex<NextSegment>,
    /// The error that every later use of the folder returns, once [`Self::check_device`] has found the device broken.
    device_failure: OnceLock<DiskError>,
    /// The lock ends with the folder, or with the process. `None` in a copy that has no lock file.
    lock: Option<File>,
}

impl Folder {
    /// Opens a folder with all its files, creating it if necessary.
    pub(super) fn open(path: &Path) -> Result<Self, FolderError> {
        let unusable = |error| FolderError::Unusable { path: path.to_owned(), error };
        make_folder(path).map_err(unusable)?;
        keep_private(path).map_err(unusable)?;

        let lock = OpenOptions::new()
            .create(true)
            .truncate(false)
            .write(true)
            .open(path.join(LOCK_FILE))
            .map_err(unusable)?;
        check_lock(path, lock.try_lock())?;
        NextSegment::discard(path);

        let files =
            open_files(path, OpenOptions::new().read(true).write(true)).map_err(unusable)?;
        Self::of(path, files, Some(lock)).map_err(unusable)
    }

    /// Opens a folder for reading only. Meanwhile no node can open it, but other readers can.
    pub(super) fn open_to_read(path: &Path) -> Result<Self, FolderError> {
        let unusable = |error| FolderError::Unusable { path: path.to_owned(), error };
        let lock = match File::open(path.join(LOCK_FILE)) {
            Ok(lock) => {
                check_lock(path, lock.try_lock_shared())?;
                Some(lock)
            }
            Err(error) if is_absent(&error) => None,
            Err(error) => return Err(unusable(error)),
        };

        match open_files(path, OpenOptions::new().read(true)) {
            Ok(files) if files.is_empty() => Err(FolderError::NoData(path.to_owned())),
            Ok(files) => Self::of(path, files, lock).map_err(unusable),
            Err(error) if is_absent(&error) => Err(FolderError::NoData(path.to_owned())),
            Err(error) => Err(unusable(error)),
        }
    }

    fn of(
        path: &Path,
        files: BTreeMap<FileId, Arc<OpenFile>>,
        lock: Option<File>,
    ) -> io::Result<Self> {
        Ok(Self {
            path: path.to_owned(),
            handle: File::open(path)?,
            files: RwLock::new(files),
            creations: AtomicU64::new(EXISTING),
            // This is less than `EXISTING`, so the first sync of any file syncs the folder too. The previous process
            // may have ended before it did that.
            durable_creations: Mutex::new(Ok(0)),
            next_segment: Mutex::default(),
            device_failure: OnceLock::new(),
            lock,
        })
    }

    /// Tests whether the device can still read. If not, every later use of the folder fails, so that the node halts.
    ///
    /// The test reads the two manifests, which are small files that every store has. If one of them is just being
    /// written, its read may come from the cache and prove nothing. So both are read, and one failure is enough.
    pub(super) fn check_device(&self) {
        let read = |manifest| self.file(manifest)?.read_from_device();
        for manifest in FileId::MANIFEST_SLOTS {
            if let Err(DiskError::Io(reason)) = read(manifest) {
                self.device_failure
                    .get_or_init(|| DiskError::Io(format!("reads keep failing: {reason}")));
            }
        }
    }

    fn check_usable(&self) -> Result<(), DiskError> {
        match self.device_failure.get() {
            Some(error) => Err(error.clone()),
            None => Ok(()),
        }
    }

    /// An open file; an error if there is none with this id.
    pub(super) fn file(&self, file: FileId) -> Result<Arc<OpenFile>, DiskError> {
        self.check_usable()?;
        let files = self.files.read().unwrap_or_else(PoisonError::into_inner);
        files.get(&file).map(Arc::clone).ok_or(DiskError::NotFound)
    }

    /// The ids of all files, in ascending order.
    pub(super) fn list(&self) -> Vec<FileId> {
        self.files.read().unwrap_or_else(PoisonError::into_inner).keys().copied().collect()
    }

    /// The segments of the log up to `upto`. The other files are not even cloned for a moment, because whoever drops
    /// the last reference to a removed file must wait until its space is freed.
    pub(super) fn segments_up_to(&self, upto: FileId) -> Vec<Arc<OpenFile>> {
        let files = self.files.read().unwrap_or_else(PoisonError::into_inner);
        files
            .range(..=upto)
            .filter(|(id, _)| is_segment(**id))
            .map(|(_, file)| Arc::clone(file))
            .collect()
    }

    /// Creates a file of `length` zeros, and reserves their space on the device. After an error, the file does not
    /// exist.
    pub(super) fn create(&self, file: FileId, length: u64) -> Result<(), DiskError> {
        self.check_usable()?;
        let path = self.path_of(file);
        if self.file(file).is_ok() {
            return Err(DiskError::Exists);
        }

        // A segment uses the prepared file, unless another thread has the lock and may be waiting for the device. The
        // lock is held until the creation is counted. So a sync of the folder that sees the new count also sees that
        // the prepared file was taken, and renames it.
        if is_segment(file)
            && let Ok(mut next) = self.next_segment.try_lock()
            && let Some(prepared) = next.take(&path, length)
        {
            self.add(file, prepared, length);
            return Ok(());
        }

        let created = OpenOptions::new()
            .read(true)
            .write(true)
            .create_new(true)
            .open(&path)
            .map_err(disk_error)?;
        if let Err(error) = allocate(&created, file.kind(), length) {
            // The first error is the one to report, even if the unused file cannot be removed.
            drop(fs::remove_file(&path));
            return Err(disk_error(error));
        }
        self.add(file, created, length);
        Ok(())
    }

    /// Counts the creation of a file, and puts the file into the table.
    fn add(&self, file: FileId, created: File, length: u64) {
        let creation = self.creations.fetch_add(1, Ordering::AcqRel) + 1;
        let opened = Arc::new(OpenFile::created(created, length, creation, is_segment(file)));
        self.files.write().unwrap_or_else(PoisonError::into_inner).insert(file, opened);
    }

    /// Prepares the file for the next segment, if the log has passed the middle of the current one. `offset` is how far
    /// the log has come in that segment.
    pub(super) fn prepare_next_segment(&self, offset: u64) {
        lock(&self.next_segment).prepare(&self.path, offset);
    }

    /// Gives the prepared file its real name, if it was taken for a segment and still has the temporary one.
    fn rename_prepared_segment(&self) -> io::Result<()> {
        lock(&self.next_segment).rename(&self.path)
    }

    /// Removes the name of a file. Its space is freed when the returned handle and all others are dropped.
    pub(super) fn remove(&self, file: FileId) -> Result<Option<Arc<OpenFile>>, DiskError> {
        self.check_usable()?;
        if is_segment(file) {
            // The segment may still have its temporary name.
            self.rename_prepared_segment().map_err(disk_error)?;
        }

        // The file leaves the table first. Otherwise, `is_missing` could find it there without a name on the disk.
        let files = || self.files.write().unwrap_or_else(PoisonError::into_inner);
        let removed = files().remove(&file);

        // The lock is not held here, because removing a large file takes long.
        let Err(error) = fs::remove_file(self.path_of(file)) else { return Ok(removed) };

        // A file that still exists returns to the table.
        if !is_absent(&error)
            && let Some(open) = removed
        {
            files().insert(file, open);
        }
        Err(disk_error(error))
    }

    pub(super) fn path_of(&self, file: FileId) -> PathBuf {
        self.path.join(file.name())
    }

    /// Whether a file is in use, but somebody else has deleted, moved or replaced it.
    pub(super) fn is_missing(&self, file: FileId) -> bool {
        let Ok(open) = self.file(file) else { return false };
        // A new segment needs its real name before it can be looked for. If it exists but cannot be renamed, it is not
        // missing. Its sync then fails, which stops the node.
        let renamed = self.rename_prepared_segment();
        let cannot_be_renamed = renamed.is_err_and(|error| !is_absent(&error));
        if cannot_be_renamed && is_segment(file) {
            return false;
        }

        let is_gone = match fs::metadata(self.path_of(file)) {
            Ok(found) => open.is_replaced_by(&found),
            Err(error) => is_absent(&error),
        };
        // The node itself may have removed the file meanwhile.
        is_gone && self.file(file).is_ok_and(|still| Arc::ptr_eq(&open, &still))
    }

    /// Makes a file durable: its content and its existence. Returns up to where a log is durable
    /// ([`OpenFile::sync`]).
    pub(super) fn sync(&self, file: &OpenFile) -> Result<u64, DiskError> {
        self.check_usable()?;
        let end = file.sync()?;

        // The folder needs a sync only if no earlier one has covered the creation of this file.
        let mut durable_creations = lock(&self.durable_creations);
        if durable_creations.clone()? < file.creation {
            // A failure is stored, too, so that all later syncs fail.
            *durable_creations = self.sync_creations().map_err(disk_error);
            durable_creations.clone()?;
        }
        Ok(end)
    }

    /// Syncs the folder itself. Returns how many creations are then durable.
    fn sync_creations(&self) -> io::Result<u64> {
        // Read the count first. A file that is created during the sync may not be covered by it.
        let creations = self.creations.load(Ordering::Acquire);
        self.rename_prepared_segment()?;
        wait_for_device(&self.handle, File::sync_all)?;
        Ok(creations)
    }
}

impl Drop for Folder {
    fn drop(&mut self) {
        // Closing the file is not enough to release the lock. A child process that is just being started has a copy of
        // the descriptor until it runs its own program, and that copy would keep the lock.
        if let Some(lock) = &self.lock {
            let _ = lock.unlock();
        }
    }
}

fn check_lock(path: &Path, attempt: Result<(), TryLockError>) -> Result<(), FolderError> {
    attempt.map_err(|error| match error {
        TryLockError::WouldBlock => FolderError::InUse(path.to_owned()),
        TryLockError::Error(error) => FolderError::Unusable { path: path.to_owned(), error },
    })
}

/// Whether the file, or the folder it should be in, does not exist.
fn is_absent(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory)
}

/// Opens all files of the node in a folder, and ignores others.
fn open_files(folder: &Path, options: &OpenOptions) -> io::Result<BTreeMap<FileId, Arc<OpenFile>>> {
    let mut files = BTreeMap::new();
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        let Some(id) = id_of(&entry.file_name().to_string_lossy()) else { continue };
        // Opening anything but a regular file may block forever.
        if entry.file_type().is_ok_and(|kind| kind.is_file()) {
            let file = options.open(entry.path())?;
            // A reserve that takes no space is useless. It counts as empty, so that the store creates it again.
            let opened = if id == FileId::RESERVE && is_hollow(&file.metadata()?) {
                OpenFile::created(file, 0, EXISTING, false)
            } else {
                OpenFile::existing(file, EXISTING, is_segment(id))?
            };
            files.insert(id, Arc::new(opened));
        }
    }
    Ok(files)
}

fn is_segment(file: FileId) -> bool {
    file.kind() == Some(FileKind::Log)
}

/// The file with this name; `None` if no file of a node has it.
pub(super) fn id_of(name: &str) -> Option<FileId> {
    let (stem, ending) = name.split_once('.').unwrap_or((name, ""));
    let number = || stem.parse().ok().filter(|number| *number < FileId::NUMBERS);
    let file = match (stem, ending) {
        ("0", "root") => FileId::MANIFEST_SLOTS[0],
        ("1", "root") => FileId::MANIFEST_SLOTS[1],
        ("reserve", "") => FileId::RESERVE,
        (_, "log") => FileId::log(number()?),
        (_, "sst") => FileId::table(number()?),
        _ => return None,
    };

    // This rejects other spellings of a number, such as one with a plus sign.
    if file.name() == name { Some(file) } else { None }
}

/// Creates a folder and its parents. Each new one is durable when this returns.
pub(crate) fn make_folder(path: &Path) -> io::Result<()> {
    if path.is_dir() {
        return Ok(());
    }

    let parent = match path.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => parent,
        _ => Path::new("."),
    };
    make_folder(parent)?;

    if let Err(error) = fs::create_dir(path) {
        // Another process may have created it meanwhile.
        let exists = error.kind() == ErrorKind::AlreadyExists && path.is_dir();
        if !exists {
            return Err(error);
        }
    }
    sync_folder(parent)
}

/// Keeps other users of the machine out of a folder, even if an earlier release let them in.
fn keep_private(path: &Path) -> io::Result<()> {
    let mut permissions = fs::metadata(path)?.permissions();
    if permissions.mode() & GROUP_AND_OTHERS == 0 {
        return Ok(());
    }

    permissions.set_mode(permissions.mode() & !GROUP_AND_OTHERS);
    match fs::set_permissions(path, permissions) {
        // Only the owner of the folder can change this, but the process can still use the folder.
        Err(error) if error.kind() == ErrorKind::PermissionDenied => Ok(()),
        result => result,
    }
}

/// Makes the existence of the files in a folder durable.
pub(crate) fn sync_folder(path: &Path) -> io::Result<()> {
    wait_for_device(&File::open(path)?, File::sync_all)
}

/// Translates an error of the operating system for the node.
pub(super) fn disk_error(error: io::Error) -> DiskError {
    if is_exhausted(&error) {
        return DiskError::Exhausted(error.to_string());
    }
    match error.kind() {
        _ if is_full(&error) => DiskError::Full,
        ErrorKind::NotFound => DiskError::NotFound,
        ErrorKind::AlreadyExists => DiskError::Exists,
        ErrorKind::UnexpectedEof => DiskError::OutOfBounds,
        _ => DiskError::Io(error.to_string()),
    }
}

pub(super) fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded)
}

/// Whether the process or the machine has run out of file descriptors or memory. That may be temporary, and
/// says nothing about the device.
pub(super) fn is_exhausted(error: &io::Error) -> bool {
    let number = Errno::from_io_error(error);
    matches!(
        number,
        Some(Errno::MFILE | Errno::NFILE | Errno::NOMEM | Errno::AGAIN | Errno::NOBUFS)
    )
}

/// Why a data folder cannot be used. Nothing in it was changed.
#[derive(Debug)]
pub enum FolderError {
    /// Another process is using the folder.
    InUse(PathBuf),
    /// The folder contains no files of a node.
    NoData(PathBuf),
    /// The operating system reports an error.
    Unusable {
        /// The path of the folder.
        path: PathBuf,
        /// The error of the operating system.
        error: io::Error,
    },
}

impl fmt::Display for FolderError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::InUse(path) => write!(
                f,
                "the data folder {} is in use by another kv process; stop that process, or choose another folder",
                path.display()
            ),
            Self::NoData(path) => write!(
                f,
                "{} is not a data folder: it contains no node files; specify the folder that kv node uses (--data)",
                path.display()
            ),
            Self::Unusable { path, error } if error.kind() == ErrorKind::PermissionDenied => {
                write!(
                    f,
                    "the data folder {0} cannot be used: {error}; kv runs as user {1}, so make it writable with chown -R {1} {0}, or choose another with --data DIR",
                    path.display(),
                    rustix::process::geteuid().as_raw()
                )
            }
            Self::Unusable { path, error } => write!(
                f,
                "the data folder {} cannot be used: {error}; make it writable, or choose another with --data DIR",
                path.display()
            ),
        }
    }
}

impl std::error::Error for FolderError {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_names_are_parsed_strictly() {
        let files = [
            (FileId::log(1), "0000000000000001.log"),
            (FileId::table(FileId::NUMBERS - 1), "0281474976710655.sst"),
            (FileId::MANIFEST_SLOTS[0], "0.root"),
            (FileId::MANIFEST_SLOTS[1], "1.root"),
            (FileId::RESERVE, "reserve"),
        ];
        for (file, name) in files {
            assert_eq!((file.name().as_str(), id_of(name)), (name, Some(file)));
        }
        let foreign =
            ["1.log", "+000000000000001.log", "0281474976710656.sst", "2.root", "reserve."];
        for name in foreign.into_iter().chain(["", "lock", "notes.log", "9999999999999999.log"]) {
            assert_eq!(id_of(name), None, "{name}");
        }
    }
}
