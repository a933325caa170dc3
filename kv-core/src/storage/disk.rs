//! The disk of a node: a synchronous trait that has no sync.
//!
//! Files have ids, not names. Writes may be buffered, and reads see them at once. Waiting for the device
//! would hold up the node, so it asks the shell for a sync ([`Output::Sync`](crate::io::Output::Sync))
//! and hears of the result later ([`Input::Synced`](crate::io::Input::Synced)). Such a sync covers log
//! files only: their bytes up to a position, and that they exist.
//!
//! All other files are written by jobs. Jobs may wait, so their disk has a sync ([`JobDisk`]).
//!
//! Left out: renaming, which nothing needs.

pub mod memory;

use alloc::vec::Vec;

pub use crate::model::error::DiskError;
use crate::model::id::FileId;

/// The files of one node.
pub trait Disk {
    /// Creates a file of `bytes` zeros and reserves the space for them on the device, so that
    /// writing within them never fails for lack of it.
    ///
    /// Fails with [`DiskError::Exists`] if the file exists, with [`DiskError::Full`] if there is no space,
    /// and with [`DiskError::Exhausted`] if no file can be opened now. The last two leave no file behind.
    fn create(&mut self, file: FileId, bytes: u64) -> Result<(), DiskError>;

    /// Appends bytes to a file. If this fails, some of them may have been appended.
    fn append(&mut self, file: FileId, bytes: &[u8]) -> Result<(), DiskError>;

    /// Replaces bytes at an offset, and extends the file if needed. If this fails, some of them may have
    /// been replaced.
    fn write_at(&mut self, file: FileId, offset: u64, bytes: &[u8]) -> Result<(), DiskError>;

    /// Reads exactly `length` bytes at an offset. If there are fewer, fails with
    /// [`DiskError::OutOfBounds`].
    fn read_at(&self, file: FileId, offset: u64, length: u64) -> Result<Vec<u8>, DiskError>;

    /// Whether [`Self::read_at`] would return these bytes without waiting for the device. If not, the node can ask the
    /// shell for them ([`Output::Prefetch`](crate::io::Output::Prefetch)). A wrong answer only costs time.
    fn is_cached(&self, file: FileId, offset: u64, length: u64) -> bool;

    /// Tries whether the device can read anything, bypassing all caches. If not, all later reads, writes and syncs must
    /// fail until the disk is opened again, so that the node halts and changes nothing.
    fn check_device(&self);

    /// The length of a file in bytes.
    fn len(&self, file: FileId) -> Result<u64, DiskError>;

    /// Truncates a file to `length` bytes.
    fn truncate(&mut self, file: FileId, length: u64) -> Result<(), DiskError>;

    /// Removes a file. A crash may bring it back.
    fn remove(&mut self, file: FileId) -> Result<(), DiskError>;

    /// Lists all files in ascending order.
    fn list(&self) -> Result<Vec<FileId>, DiskError>;
}

/// The disk of a job: the same files, with a sync that waits for the device.
pub trait JobDisk: Disk {
    /// Makes a file durable: that it exists, and all that was written to it. After an error, the content
    /// of the file is unknown, and a second attempt would prove nothing even if it succeeded.
    fn sync(&mut self, file: FileId) -> Result<(), DiskError>;
}
