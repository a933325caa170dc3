//! The disk of a node: a synchronous trait that has no sync.
//!
//! Files have ids, not names. Writes may be buffered, and reads see them at once. Waiting for the device
//! would hold up the node, so it asks the shell for a sync ([`Output::Sync`](crate::io::Output::Sync))
//! and hears of the result later ([`Input::Synced`](crate::io::Input::Synced)). Such a sync covers log
//! files only: their bytes up to a position, and that they exist.
//!
//! All other files are written by *jobs*: flushes, compactions and other work that the shell runs in the background.
//! Jobs may wait, so their disk has a sync ([`JobDisk`]).
//!
//! Left out: renaming, which nothing needs.

pub mod memory;

use alloc::vec::Vec;

pub use crate::model::error::DiskError;
use crate::model::id::FileId;

/// The files of one node.
pub trait Disk {
    /// Creates a file of `bytes` zeros and reserves the space for them on the device, so that
    /// writing within them never fails for lack of it. A copy-on-write file system cannot promise that. There, a sync
    /// of the log may report [`DiskError::Full`] if it has lost nothing, and the node then makes room and repeats it.
    ///
    /// # Errors
    ///
    /// [`DiskError::Exists`] if the file exists, [`DiskError::Full`] if there is no space, and [`DiskError::Exhausted`]
    /// if no file can be opened now. The last two leave no file behind.
    fn create(&mut self, file: FileId, bytes: u64) -> Result<(), DiskError>;

    /// Appends bytes to a file.
    ///
    /// # Errors
    ///
    /// If the file does not exist, or the disk fails or is full. Some of the bytes may have been appended.
    fn append(&mut self, file: FileId, bytes: &[u8]) -> Result<(), DiskError>;

    /// Replaces bytes at an offset, and extends the file if needed.
    ///
    /// # Errors
    ///
    /// If the file does not exist, or the disk fails or is full. Some of the bytes may have been replaced.
    fn write_at(&mut self, file: FileId, offset: u64, bytes: &[u8]) -> Result<(), DiskError>;

    /// Reads exactly `length` bytes at an offset.
    ///
    /// # Errors
    ///
    /// [`DiskError::OutOfBounds`] if there are fewer. Also if the file does not exist, or the disk fails.
    fn read_at(&self, file: FileId, offset: u64, length: u64) -> Result<Vec<u8>, DiskError>;

    /// Whether [`Self::read_at`] would return these bytes without waiting for the device. If not, the node can ask the
    /// shell for them ([`Output::Prefetch`](crate::io::Output::Prefetch)). A wrong answer only costs time.
    fn is_cached(&self, file: FileId, offset: u64, length: u64) -> bool;

    /// Reads bytes if they [are cached](Self::is_cached). A disk that finds that out by reading can do both at once.
    fn read_if_cached(
        &self,
        file: FileId,
        offset: u64,
        length: u64,
    ) -> Option<Result<Vec<u8>, DiskError>> {
        self.is_cached(file, offset, length).then(|| self.read_at(file, offset, length))
    }

    /// Tests whether the device can still be read, bypassing all caches. Nothing is returned: if the test fails, all
    /// later reads, writes and syncs must fail until the disk is opened again. The node then halts and changes nothing.
    fn check_device(&self);

    /// The length of a file in bytes.
    ///
    /// # Errors
    ///
    /// If the file does not exist, or the disk fails.
    fn len(&self, file: FileId) -> Result<u64, DiskError>;

    /// Truncates a file to `length` bytes.
    ///
    /// # Errors
    ///
    /// If the file does not exist or is shorter than that, or the disk fails.
    fn truncate(&mut self, file: FileId, length: u64) -> Result<(), DiskError>;

    /// Removes a file. A crash may bring it back.
    ///
    /// # Errors
    ///
    /// If the file does not exist, or the disk fails.
    fn remove(&mut self, file: FileId) -> Result<(), DiskError>;

    /// Lists all files in ascending order.
    ///
    /// # Errors
    ///
    /// If the disk fails.
    fn list(&self) -> Result<Vec<FileId>, DiskError>;
}

/// The disk of a job: the same files, with a sync that waits for the device.
pub trait JobDisk: Disk {
    /// Makes a file durable: that it exists, and all that was written to it. The first sync of a file also makes
    /// earlier removals durable.
    ///
    /// # Errors
    ///
    /// If the file does not exist, or the disk fails. The content of the file is then unknown, and a second attempt
    /// would prove nothing even if it succeeded.
    fn sync(&mut self, file: FileId) -> Result<(), DiskError>;
}
