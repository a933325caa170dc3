//! Decides when a flush may write [value tables](crate::storage::value_tables) into the last level.
//!
//! The tables of that level must not overlap. Flushes and compactions run side by side, and each is planned against the
//! manifest of its own start. So while one of them is about to add tables to the last level, the other must not.

use alloc::vec::Vec;

use super::{Running, Work};
use crate::storage::manifest::LAST_LEVEL;
use crate::storage::store::Store;
use crate::storage::table::{KeyRange, TableMeta};

impl Store {
    /// Whether a flush may put the new values of these keys into the last level.
    pub(super) fn is_free_in_last_level(&self, keys: &KeyRange) -> bool {
        let KeyRange { start, end } = keys;
        let is_in_the_way = |table: &TableMeta| table.properties.overlaps(start, end);

        let is_occupied = self.tables.manifest.levels[LAST_LEVEL].iter().any(is_in_the_way)
            || self.work.pending_in_last_level().any(is_in_the_way)
            || self.work.is_merging_into_last_level(keys);
        !is_occupied && !self.may_have_removed(keys) && !self.has_suspects(start, end)
    }

    /// Whether a removed range may cover some of these keys. It would hide the values below it, however new they are.
    fn may_have_removed(&self, KeyRange { start, end }: &KeyRange) -> bool {
        let mut tables = self.tables.levels.iter().flat_map(|level| level.iter());
        let has_unknown_ranges = tables
            .any(|table| table.ranges().is_err() && table.meta.properties.overlaps(start, end));
        has_unknown_ranges || self.removed_ranges().any(|ranges| ranges.overlaps(start, end))
    }
}

impl Work {
    /// Whether a flush has value tables that the manifest does not list yet.
    pub(super) fn is_flushing_into_last_level(&self) -> bool {
        let writes_value_tables =
            |running: &Running| matches!(running, Running::Flush { has_value_tables: true });
        self.running.values().any(writes_value_tables)
            || self.pending_in_last_level().next().is_some()
    }

    /// The tables that are written, and wait to be added to the last level.
    fn pending_in_last_level(&self) -> impl Iterator<Item = &TableMeta> {
        let added = self.pending.iter().flat_map(|pending| &pending.edit.add);
        added.filter(|added| added.level == LAST_LEVEL as u64).map(|added| &added.table)
    }

    /// Whether a running compaction may write a table for the last level that spans some of these keys.
    fn is_merging_into_last_level(&self, keys: &KeyRange) -> bool {
        self.running.values().any(|running| {
            let Running::Compact(compaction) = running else { return false };
            let inputs: Vec<_> = compaction.inputs().map(|table| &table.properties).collect();

            // A new table may span the gaps between the inputs, too.
            compaction.level == LAST_LEVEL as u64
                && inputs.iter().any(|input| input.first < keys.end)
                && inputs.iter().any(|input| keys.start < input.end)
        })
    }
}
