//! The faults and the damage that a simulation or a test can inject into a `MemoryDisk`.
//!
//! A fault makes operations fail: the next one, some at random, or all from now on. A *misread* instead succeeds, but
//! returns bytes from the wrong place. Damage changes the files themselves, and survives a crash.

use alloc::collections::BTreeSet;
use core::cell::Cell;

use serde::{Deserialize, Serialize};

use super::MemoryDisk;
use super::content::Content;
use super::file::{File, SECTOR};
use crate::model::id::{FileId, FileKind};
use crate::primitives::rng::{Ratio, Rng};
use crate::storage::disk::DiskError;

/// The message with which the read of an unreadable sector fails.
pub const READ_ERROR: &str = "the device could not read";

/// What can be wrong with a sector.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum BadSector {
    /// Every read of it fails.
    Unreadable,
    /// The sector is empty, because the device has lost its writes.
    Zeros,
    /// The sector holds the bytes of a neighbour, because a write went to the wrong place.
    Misplaced,
}

/// The faults of a disk.
#[derive(Clone, Debug, Default)]
pub(super) struct Faults {
    /// The most bytes that all files together may have; `None` for no limit.
    pub(super) capacity: Option<u64>,
    /// Whether replacing bytes needs free space for a copy of them.
    pub(super) copies_on_write: bool,
    /// The number of operations until the power fails; `None` for never.
    pub(super) operations_until_power_loss: Option<u64>,
    /// Whether creating a file fails, as if the process had run out of file descriptors.
    pub(super) exhausted: bool,
    pub(super) fails_next_sync: bool,
    pub(super) fails_next_write: bool,
    pub(super) misreads_next_table: Cell<bool>,
    pub(super) fails_next_table_read: Cell<bool>,
    /// Which reads fail at random, if any do.
    failing_reads: Cell<Option<FailingReads>>,
    /// Whether the device has failed the test in `Disk::check_device`. It is then *given up*: everything fails until
    /// a restart.
    pub(super) is_given_up: Cell<bool>,
    /// Whether no byte counts as cached.
    pub(super) slow_reads: bool,
    /// Whether any bit was ever flipped, or a table has lost bytes.
    is_damaged: bool,
    /// Sectors that cannot be read, by file and sector number.
    pub(super) unreadable: BTreeSet<(FileId, u64)>,
}

/// A share of all reads that fail, and the seed that decides about the next read.
#[derive(Clone, Copy, Debug)]
struct FailingReads {
    share: Ratio,
    seed: u64,
}

impl Faults {
    /// Draws whether the next read fails at random.
    pub(super) fn draw_read_failure(&self) -> bool {
        let Some(FailingReads { share, seed }) = self.failing_reads.get() else { return false };

        let mut rng = Rng::new(seed);
        self.failing_reads.set(Some(FailingReads { share, seed: rng.any() }));
        rng.chance(share)
    }

    /// Cancels the faults that wait for the next sync, write or read.
    pub(super) fn cancel_pending(&mut self) {
        self.fails_next_sync = false;
        self.fails_next_write = false;
        self.misreads_next_table.set(false);
        self.fails_next_table_read.set(false);
    }
}

impl MemoryDisk {
    /// Lets the power fail after this many operations. From then on, everything fails until
    /// [`Self::crash`].
    pub fn fail_power_after(&mut self, operations: u64) {
        self.faults.operations_until_power_loss = Some(operations);
    }

    /// Limits the total size of all files, or removes the limit. Existing files may already exceed it.
    pub fn limit(&mut self, capacity: Option<u64>) {
        self.faults.capacity = capacity;
    }

    /// From now on, the disk replaces bytes like btrfs or ZFS: it needs free space for the new ones before it releases
    /// the old ones. The log is buffered, so for its files, only the sync finds out.
    pub fn copy_on_write(&mut self) {
        self.faults.copies_on_write = true;
    }

    /// The limit on the total size of all files, if there is one.
    #[must_use]
    pub fn capacity(&self) -> Option<u64> {
        self.faults.capacity
    }

    /// The total size of all files, in bytes.
    #[must_use]
    pub fn used(&self) -> u64 {
        self.used
    }

    /// Flips a bit of a file, including its durable copy.
    ///
    /// # Errors
    ///
    /// If the file does not exist, or is too short.
    pub fn flip(&mut self, file: FileId, offset: u64, bit: u8) -> Result<(), DiskError> {
        let file = self.files.get_mut(&file).ok_or(DiskError::NotFound)?;
        if offset >= file.now().len() {
            return Err(DiskError::OutOfBounds);
        }

        file.flip(offset, bit);
        self.durable_version.files += 1;
        self.faults.is_damaged = true;
        Ok(())
    }

    /// Takes the disk back to `image`, an earlier clone of it: `only` one file, or else all. Files that did not exist
    /// then are removed. The result is durable.
    pub fn revert(&mut self, only: Option<FileId>, image: &Self) {
        let all: BTreeSet<FileId> = self.files.keys().chain(image.files.keys()).copied().collect();
        let was_damaged = self.faults.is_damaged || image.faults.is_damaged;
        for file in all.into_iter().filter(|file| only.is_none_or(|only| only == *file)) {
            self.replace(file, image.files.get(&file).map(|file| file.now().clone()));
        }

        // `replace` counts every replaced table as damage. But if all files go back together, they fit each other.
        if only.is_none() {
            self.faults.is_damaged = was_damaged;
        }
    }

    /// Durably loses the bytes of a file from an offset on. With `zeros`, they become zeros; otherwise, the file ends
    /// there.
    pub fn lose_end(&mut self, file: FileId, offset: u64, zeros: bool) {
        let Some(mut content) = self.files.get(&file).map(|file| file.now().clone()) else {
            return;
        };

        let length = content.len();
        content.truncate(offset.min(length));
        if zeros {
            content.grow(length);
        }
        self.replace(file, Some(content));
    }

    /// Durably damages the sector at this offset of a file, if there is one.
    pub fn spoil(&mut self, file: FileId, offset: u64, how: BadSector) {
        let Some(mut content) = self.files.get(&file).map(|file| file.now().clone()) else {
            return;
        };
        if content.len() <= offset {
            return;
        }

        let start = offset / SECTOR * SECTOR;
        let length = SECTOR.min(content.len() - start);
        let zeros = alloc::vec![0; length as usize];
        match how {
            BadSector::Unreadable => self.fail_reads(file, offset),
            BadSector::Zeros => content.write_at(start, &zeros),
            BadSector::Misplaced => {
                // The neighbour is the sector before this one. For the first sector, it is the second.
                let neighbour = content.read_at(start.abs_diff(SECTOR), length);
                content.write_at(start, &neighbour.unwrap_or(zeros));
            }
        }
        self.replace(file, Some(content));
    }

    /// Durably replaces the content of a file. Without content, the file is removed.
    pub(super) fn replace(&mut self, id: FileId, content: Option<Content>) {
        self.files.remove(&id);
        self.removed.remove(&id);
        if let Some(content) = content {
            self.files.insert(id, File::after_crash(content));
        }

        self.used = self.files.values().map(|file| file.now().len()).sum();
        self.durable_version.files += 1;
        if id.kind() == Some(FileKind::Table) {
            self.faults.is_damaged = true;
        }
    }

    /// Whether any bit of this disk was ever flipped, or a table has lost bytes.
    #[must_use]
    pub fn is_damaged(&self) -> bool {
        self.faults.is_damaged
    }

    /// From now on, creating a file fails, as if the process had run out of file descriptors.
    pub fn exhaust(&mut self) {
        self.faults.exhausted = true;
    }

    /// Lets the next sync fail. Its writes never become durable, even if later syncs succeed, because
    /// operating systems mark pages clean that they failed to write.
    pub fn fail_next_sync(&mut self) {
        self.faults.fails_next_sync = true;
    }

    /// Lets the next write fail after half of its bytes.
    pub fn fail_next_write(&mut self) {
        self.faults.fails_next_write = true;
    }

    /// Makes the sector at this offset of a file unreadable until the file is removed.
    pub fn fail_reads(&mut self, file: FileId, offset: u64) {
        self.faults.unreadable.insert((file, offset / SECTOR));
    }

    /// Lets the next read of a table return bytes from the wrong place. If possible, they come from another
    /// table, where the surrounding bytes look valid too. Later reads are correct again.
    pub fn misread_next_table(&mut self) {
        self.faults.misreads_next_table.set(true);
    }

    /// Lets the next read of a table fail, as when a network volume hiccups. Later reads succeed.
    pub fn fail_next_read(&mut self) {
        self.faults.fails_next_table_read.set(true);
    }

    /// Lets a share of all reads fail at random. The files stay intact.
    pub fn fail_share_of_reads(&mut self, share: Ratio, seed: u64) {
        self.faults.failing_reads.set(Some(FailingReads { share, seed }));
    }

    /// Runs `read` for an observer, such as a check. A pending misread is meant for the node, so `read` does not get
    /// it.
    pub fn inspect<T>(&self, read: impl FnOnce(&Self) -> T) -> T {
        let pending = self.faults.misreads_next_table.take();
        let result = read(self);
        self.faults.misreads_next_table.set(pending);
        result
    }

    /// Whether creating a file fails.
    #[must_use]
    pub fn is_exhausted(&self) -> bool {
        self.faults.exhausted
    }

    /// Whether the next sync fails.
    #[must_use]
    pub fn will_fail_sync(&self) -> bool {
        self.faults.fails_next_sync
    }

    /// Whether the next read of a table returns bytes from the wrong place.
    #[must_use]
    pub fn will_misread(&self) -> bool {
        self.faults.misreads_next_table.get()
    }

    /// Removes all limits on bytes and files, and cancels a pending failure of a sync, a write or a read.
    pub fn clear_faults(&mut self) {
        self.faults.capacity = None;
        self.faults.exhausted = false;
        self.faults.cancel_pending();
    }
}
