//! Loans: on a full disk, some writes may use a part of the reserve, so that deletes can free the disk.
//!
//! The rest of the reserve is left for the flush that must come before any space is reclaimed.

use super::super::batch::Batch;
use super::super::log_writer::StoreError;
use super::sweep_schedule::LEVEL_0_EXTRA;
use super::write_stalls::{LEVEL_0_MAX, MEMTABLES_SOFT_LIMIT};
use super::{SMALL_SEGMENT, Store};
use crate::model::id::LogPosition;
use crate::storage::disk::Disk;

/// What space is borrowed for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Loan {
    /// Writes that another node has accepted, and that later deletes must wait for. They get a quarter of the
    /// reserve.
    ForAcceptedWrites,
    /// Deletes. They get another quarter, which every flush renews.
    ForDeletes,
}

impl Store {
    /// Like [`Self::apply`], for a batch that adds no values. A full disk accepts it, too.
    pub fn apply_deletes(
        &mut self,
        batch: &Batch,
        disk: &mut dyn Disk,
    ) -> Result<LogPosition, StoreError> {
        match self.apply(batch, disk) {
            Err(StoreError::Full) => {
                self.borrow_space(batch.payload().len() as u64, Loan::ForDeletes, disk)?;
                self.apply_always(batch, disk)
            }
            applied => applied,
        }
    }

    /// Like [`Self::ensure_space`], after that has failed with [`StoreError::Full`].
    pub fn borrow_space(
        &mut self,
        bytes: u64,
        loan: Loan,
        disk: &mut dyn Disk,
    ) -> Result<(), StoreError> {
        if self.has_waiting(MEMTABLES_SOFT_LIMIT)
            || LEVEL_0_MAX + LEVEL_0_EXTRA <= self.tables.root.levels[0].len()
        {
            return Err(StoreError::Full);
        }
        let bytes = with_headers(bytes);
        if self.log.has_space(bytes) {
            return Ok(());
        }
        let segment_bytes = (self.options.segment_bytes / SMALL_SEGMENT).max(bytes + HEADERS);
        let quarters = if loan == Loan::ForDeletes { 2 } else { 1 };
        let may_borrow = self.borrowed + segment_bytes <= quarters * self.options.reserve_bytes / 4;
        let serials = (self.serial + 1, self.serial);
        let mut begun = Err(StoreError::Full);
        if self.reserved {
            begun = self.log.begin_next(serials, segment_bytes, disk);
        }
        if begun == Err(StoreError::Full) && may_borrow {
            self.use_reserve(disk);
            begun = self.log.begin_next(serials, segment_bytes, disk);
            self.borrowed += if begun.is_ok() { segment_bytes } else { 0 };
        }
        self.note_append(begun).map(drop)
    }

    /// Whether a full disk could still flush its memtables if they took in this many bytes more. A loan accounts only
    /// for the log, but nothing is reclaimed until all that it holds is in tables, too.
    #[must_use]
    pub fn has_room_to_flush(&self, bytes: u64) -> bool {
        self.added_while_full + bytes <= self.options.reserve_bytes / 4
    }

    /// Whether deletes may borrow another segment before the next flush.
    pub(super) fn can_lend_for_deletes(&self) -> bool {
        self.borrowed + self.options.segment_bytes / SMALL_SEGMENT <= self.options.reserve_bytes / 2
    }

    /// Renews the share of deletes, because a flush has freed the log segments that they used.
    pub(super) fn repay(&mut self) {
        self.borrowed = self.borrowed.min(self.options.reserve_bytes / 4);
    }
}

/// Room for the headers of a record or a segment, in bytes.
pub(super) const HEADERS: u64 = 4_096;

/// The room that this many bytes take in the log, at most.
pub(super) fn with_headers(bytes: u64) -> u64 {
    bytes + bytes / 16 + HEADERS
}
