//! Decides whether a scan can go on when it meets damage.
//!
//! Damage is an unreadable block, or *suspect* keys, which are known to have been in such a block. The scan fails
//! there, because keys may be missing. But nothing is missing if a range with all these keys has been removed since.

use bytes::Bytes;

use super::Scan;
use crate::storage::disk::Disk;
use crate::storage::merge::{Bounds, Direction};
use crate::storage::range_tombstones;
use crate::storage::table::reader::Unreadable;

impl Scan<'_> {
    /// Moves the merge past the block at which it has failed, and past any unreadable blocks that follow.
    pub(super) fn skip_unreadable(
        &mut self,
        disk: &dyn Disk,
        mut unreadable: Unreadable,
    ) -> Result<(), Unreadable> {
        loop {
            // This is no damage: the read would have to wait, or a resource is lacking.
            if unreadable.is_transient() {
                self.merge.give_up(disk);
                return Err(unreadable);
            }

            let table = self.store.open_tables().find(|table| table.meta.file == unreadable.file);
            let is_hidden = match (self.merge.skip(), table) {
                (Some(lost), Some(table)) => {
                    self.is_hidden_by_removals(&lost.start, &lost.end, table.meta.properties.newest)
                }
                _ => false,
            };
            if !is_hidden && !self.skips_damage {
                return Err(unreadable);
            }

            match self.merge.settle(disk) {
                Ok(()) => return Ok(()),
                Err(next_block) => unreadable = next_block,
            }
        }
    }

    /// Fails if the scan has reached suspect keys. A scan that `has_ended` has reached all keys within its bounds.
    pub(super) fn check_suspects(&self, has_ended: bool) -> Result<(), Unreadable> {
        if self.store.tables.manifest.suspects.is_empty() || self.skips_damage {
            return Ok(());
        }

        let Bounds { start, end } = &self.bounds;
        for suspect in &self.store.tables.manifest.suspects {
            let is_within_bounds =
                *start < suspect.end && end.as_ref().is_none_or(|end| suspect.start < *end);
            let is_reached = has_ended
                || match self.direction {
                    Direction::Forward => suspect.start.as_ref() <= &self.last_key[..],
                    Direction::Backward => &self.last_key[..] < suspect.end.as_ref(),
                };
            if is_within_bounds
                && is_reached
                && !self.is_hidden_by_removals(&suspect.start, &suspect.end, suspect.serial)
            {
                return Err(suspect.fault());
            }
        }
        Ok(())
    }

    /// Whether ranges that were removed after `serial` cover all keys from `start` up to but not including `end`. Only
    /// keys within the bounds of the scan matter.
    fn is_hidden_by_removals(&self, start: &Bytes, end: &Bytes, serial: u64) -> bool {
        let start = start.max(&self.bounds.start);
        let end = self.bounds.end.as_ref().map_or(end, |bound| bound.min(end));
        let removed = self.removed_ranges.iter().copied();
        range_tombstones::cover(removed, start, end, serial.saturating_add(1), self.upto)
    }
}
