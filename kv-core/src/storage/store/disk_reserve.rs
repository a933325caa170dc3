//! The *reserve*: a file that holds back disk space, so that a full disk can still be emptied.
//!
//! Deleting needs space at first: the delete is logged, then flushed to a table, and only then can jobs rewrite the
//! tables without the deleted data. So when the disk is full, the store removes the reserve file, and refuses ordinary
//! writes until it can create the file again.
//!
//! Meanwhile, some writes may *borrow* that space for new files of the log, its *segments*. They get at most half. The
//! rest is left for the flush that must come before any space is reclaimed.
//!
//! For example, with a reserve of 64 MiB, any [`BorrowPurpose`] may borrow until 16 MiB are lent, and deletes may go on
//! until 32 MiB are. A flush frees the segments that deletes have used. At most 16 MiB then still count as lent, so
//! deletes can always continue after it.
//!
//! A copy-on-write file system needs free space even to overwrite a byte. There, a sync of the log or the repair at a
//! start may find the disk full, although no file grows. They get the space of the reserve, too.

use super::super::batch::Batch;
use super::super::log_writer::StoreError;
use super::sweep_schedule::LEVEL_0_EXTRA;
use super::write_stalls::{LEVEL_0_MAX, MEMTABLES_SOFT_LIMIT};
use super::{SMALL_SEGMENT_DIVISOR, Store};
use crate::model::id::{FileId, LogPosition};
use crate::storage::disk::{Disk, DiskError};

/// What the space of the reserve is borrowed for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BorrowPurpose {
    /// Writes that another node has already accepted, and that later deletes must wait for. They may borrow until a
    /// quarter of the reserve is lent.
    AcceptedWrites,
    /// Deletes, which may borrow until half of the reserve is lent. After a flush, they can borrow the second quarter
    /// again.
    Deletes,
}

impl Store {
    /// Like [`Self::apply`], for a batch that adds no values. A full disk accepts it, too.
    ///
    /// # Errors
    ///
    /// As for [`Self::apply`], but a full disk refuses it only if [`Self::borrow_space`] fails.
    pub fn apply_deletes(
        &mut self,
        batch: &Batch,
        disk: &mut dyn Disk,
    ) -> Result<LogPosition, StoreError> {
        match self.apply(batch, disk) {
            Err(StoreError::Full) => {
                self.borrow_space(batch.payload().len() as u64, BorrowPurpose::Deletes, disk)?;
                self.apply_always(batch, disk)
            }
            applied => applied,
        }
    }

    /// Makes room in the log for this many bytes, with the space of the reserve if necessary. Call this after
    /// [`Self::ensure_space`] has failed with [`StoreError::Full`].
    ///
    /// # Errors
    ///
    /// [`StoreError::Full`] if jobs are far behind, or the reserve can lend no more. Also if the disk fails.
    pub fn borrow_space(
        &mut self,
        bytes: u64,
        purpose: BorrowPurpose,
        disk: &mut dyn Disk,
    ) -> Result<(), StoreError> {
        // Level 0 may exceed its usual limit here, because the flushes that free a full disk add tables to it.
        let is_level_0_full = LEVEL_0_MAX + LEVEL_0_EXTRA <= self.tables.manifest.levels[0].len();
        if self.has_frozen_at_least(MEMTABLES_SOFT_LIMIT) || is_level_0_full {
            return Err(StoreError::Full);
        }

        let bytes = with_headers(bytes);
        if self.log.has_space(bytes) {
            return Ok(());
        }

        let segment_bytes =
            (self.options.segment_bytes / SMALL_SEGMENT_DIVISOR).max(bytes + HEADERS);
        let borrowed_max = match purpose {
            BorrowPurpose::AcceptedWrites => self.options.reserve_bytes / 4,
            BorrowPurpose::Deletes => self.options.reserve_bytes / 2,
        };
        let may_borrow = self.borrowed + segment_bytes <= borrowed_max;

        // First try to keep the reserve: a small segment may still fit beside it. Only then give up the reserve.
        let mut begun = Err(StoreError::Full);
        if self.has_reserve {
            begun = self.begin_segment(segment_bytes, disk);
        }
        if begun == Err(StoreError::Full) && may_borrow {
            self.use_reserve(disk);
            begun = self.begin_segment(segment_bytes, disk);
            if begun.is_ok() {
                self.borrowed += segment_bytes;
            }
        }
        self.note_append(begun)?;
        Ok(())
    }

    /// Reports that a sync of the log has failed for lack of space, and must be repeated. Returns whether the store has
    /// made room for it.
    pub fn make_room_for_sync(&mut self, disk: &mut dyn Disk) -> bool {
        let had_reserve = self.has_reserve;
        self.sync_lacks_space = true;
        self.use_reserve(disk);
        had_reserve
    }

    /// Whether a full disk could still flush its memtables if they took in this many bytes more. Each logged byte needs
    /// room a second time, in a table, before the log can be freed. A quarter of the reserve is meant for that.
    #[must_use]
    pub fn has_room_to_flush(&self, bytes: u64) -> bool {
        self.added_while_full + bytes <= self.options.reserve_bytes / 4
    }

    /// Creates the reserve file if it is missing, unless flushes or jobs that reclaim space may need the room. A full
    /// disk is no error here: `has_reserve` tells whether the file exists afterwards.
    pub(super) fn reserve(&mut self, disk: &mut dyn Disk) -> Result<(), StoreError> {
        // The file counts only if it has its full size, because a crash may have left a shorter one.
        let found = disk.len(FileId::RESERVE).unwrap_or(0);
        if self.options.reserve_bytes <= found {
            self.on_reserve_restored();
            return Ok(());
        }

        self.has_reserve = false;
        // Frozen memtables wait for a flush, which needs the room.
        if !self.frozen.is_empty() || self.reclaim.needs_reserve() || self.sync_lacks_space {
            return Ok(());
        }

        match disk.remove(FileId::RESERVE) {
            Ok(()) | Err(DiskError::NotFound) => {}
            Err(error) => return Err(self.fail(error)),
        }
        match disk.create(FileId::RESERVE, self.options.reserve_bytes) {
            Ok(()) => self.on_reserve_restored(),
            Err(DiskError::Full) => {}
            Err(DiskError::Exhausted(_)) => {
                self.work.shortages.on_exhausted();
                return Err(StoreError::Busy);
            }
            Err(error) => return Err(self.fail(error)),
        }
        Ok(())
    }

    /// Notes that the reserve file exists again. Jobs that lacked space may now start, because they can use its space.
    fn on_reserve_restored(&mut self) {
        self.has_reserve = true;
        self.borrowed = 0;
        self.added_while_full = 0;
        self.work.shortages.on_reserve();
    }

    /// Removes the reserve file, so that the log can use its space.
    pub(super) fn use_reserve(&mut self, disk: &mut dyn Disk) {
        if core::mem::take(&mut self.has_reserve) {
            // If this fails, there is no more space than before, and the next append reports that.
            let _ = disk.remove(FileId::RESERVE);
        }
    }

    /// Whether deletes may borrow another segment before the next flush.
    pub(super) fn can_lend_for_deletes(&self) -> bool {
        self.borrowed + self.options.segment_bytes / SMALL_SEGMENT_DIVISOR
            <= self.options.reserve_bytes / 2
    }

    /// Renews the share of deletes, because a flush has freed the log segments that they used.
    pub(super) fn renew_share_of_deletes(&mut self) {
        self.borrowed = self.borrowed.min(self.options.reserve_bytes / 4);
    }
}

/// Room for the headers of a record or a segment, in bytes.
pub(super) const HEADERS: u64 = 4_096;

/// The most room that this many bytes take in the log. The log is divided into blocks with a header each, and a
/// sixteenth amply covers those headers.
pub(super) fn with_headers(bytes: u64) -> u64 {
    bytes + bytes / 16 + HEADERS
}
