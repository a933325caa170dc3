//! Chooses the next compaction. This is a pure function of the manifest and the options.
//!
//! The level that is furthest above its target size gives up data: level 0 all its tables, and a deeper level the one
//! that is cheapest to merge. These are merged with the tables that they overlap in the next level. The inputs are
//! listed as *runs*. A run is a sequence of tables that do not overlap, so that it can be read like one large table.
//!
//! The last level gives up no data, but its small [value tables](crate::storage::value_tables) are joined.
//!
//! A *removal* is the record of a deleted key or range, which hides older versions. `covered` finds the tables that
//! such removals hide completely, and which therefore need no merge.

use alloc::vec::Vec;
use core::cmp::Reverse;

use super::super::manifest::{LAST_LEVEL, Manifest};
use super::super::options::StoreOptions;
use super::super::table::TableMeta;
use super::super::value_tables::small_neighbours;
use super::OlderVersions;
use crate::model::id::FileId;
use crate::primitives::invariant;

/// The next compaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in super::super) enum Pick {
    /// Merge these runs, newest first, into `level`. `older` says which of their keys a deeper level may have.
    Merge { runs: Vec<Vec<TableMeta>>, level: usize, older: OlderVersions },
    /// Move a table to the next level without rewriting it, because it overlaps nothing there.
    Move { table: TableMeta, level: usize },
}

impl Pick {
    /// The level that gets the result.
    pub(in super::super) fn level(&self) -> usize {
        match self {
            Self::Merge { level, .. } | Self::Move { level, .. } => *level,
        }
    }
}

/// Level 0 waits for more tables while level 1 has more than this many times its bytes.
const LEVEL_1_RATIO_MAX: u64 = 4;

/// Level 0 waits for at most this many times the tables at which it is usually merged.
const LEVEL_0_WAIT_FACTOR: u64 = 3;

/// The most tables for which level 0 waits. Beyond some more, the store begins to slow down its writers.
const LEVEL_0_WAIT_MAX: u64 = 12;

/// The size ratio between a level and the one above it.
const RATIO: u64 = 10;

/// The size that a level should not exceed, in bytes: `level_bytes` for level 1, and ten times more with each level.
pub(in super::super) fn level_target(level: usize, options: &StoreOptions) -> u64 {
    (1..level).fold(options.level_bytes, |bytes, _| bytes.saturating_mul(RATIO))
}

/// Chooses the next compaction, if one is due. With `everything`, all levels are merged into one.
pub(in super::super) fn pick(
    manifest: &Manifest,
    options: &StoreOptions,
    everything: bool,
) -> Option<Pick> {
    if everything {
        return pick_everything(manifest);
    }

    let Some(level) = most_oversized_level(manifest, options) else {
        let joined = small_neighbours(&manifest.levels[LAST_LEVEL], options)?;
        let older = OlderVersions::Within(Vec::new());
        return Some(Pick::Merge { runs: alloc::vec![joined], level: LAST_LEVEL, older });
    };
    if level == 0 {
        return Some(merge_with_next_level(manifest, level_0_runs(manifest), 1));
    }

    let table = cheapest(manifest, level)?.clone();
    // A table with removals must be merged, because only a merge can drop them.
    let has_removals = table.properties.removals > 0 || table.properties.ranges > 0;
    if !has_removals && overlapping(manifest, level + 1, &table).next().is_none() {
        return Some(Pick::Move { table, level: level + 1 });
    }
    Some(merge_with_next_level(manifest, alloc::vec![alloc::vec![table]], level + 1))
}

/// The level that exceeds its target by the greatest factor. Of two equal ones, the upper level wins.
///
/// Level 0 must not always come first: under a steady load, level 1 would grow without limit, and each compaction of
/// level 0 would rewrite all of it.
fn most_oversized_level(manifest: &Manifest, options: &StoreOptions) -> Option<usize> {
    invariant!(!manifest.levels.is_empty(), "a manifest without levels is refused when it is read");
    let [level_0, ..] = &manifest.levels[..] else { return None };

    // By how much a level exceeds its target: 500 for one and a half times the target. `None` if it is not due.
    let excess_in_thousandths = |level: usize| {
        // Level 0 is measured in tables, and the other levels in bytes.
        let (size, target) = if level == 0 {
            (level_0.len() as u64, options.level_0_tables)
        } else {
            (bytes(&manifest.levels[level]), level_target(level, options))
        };
        let is_due = if level == 0 { is_level_0_due(manifest, options) } else { target < size };
        if is_due { Some((size - target) * 1_000 / target.max(1)) } else { None }
    };

    // The last level is never due, because it has no level to give data to.
    let due_levels = (0..LAST_LEVEL).filter(|level| excess_in_thousandths(*level).is_some());
    due_levels.max_by_key(|level| (excess_in_thousandths(*level), Reverse(*level)))
}

/// Whether level 0 has enough tables for a merge.
///
/// That merge rewrites all of level 1. If the tables are small because their large values went to the last level,
/// level 0 waits for some more, so that level 1 is rewritten less often.
fn is_level_0_due(manifest: &Manifest, options: &StoreOptions) -> bool {
    let tables = manifest.levels[0].len() as u64;
    let tables_max =
        LEVEL_0_WAIT_FACTOR.saturating_mul(options.level_0_tables).min(LEVEL_0_WAIT_MAX);
    let is_small = LEVEL_1_RATIO_MAX * bytes(&manifest.levels[0]) < bytes(&manifest.levels[1]);
    let has_value_tables = !manifest.levels[LAST_LEVEL].is_empty();
    let waits = has_value_tables && is_small && tables < tables_max;
    options.level_0_tables <= tables && !waits
}

/// The tables of level 0 may overlap, so each of them is a run of its own.
fn level_0_runs(manifest: &Manifest) -> Vec<Vec<TableMeta>> {
    manifest.levels[0].iter().map(|table| alloc::vec![table.clone()]).collect()
}

/// Merges all tables into the deepest level in use, unless they are all there already.
fn pick_everything(manifest: &Manifest) -> Option<Pick> {
    // The result of a merge never goes to level 0, even if no other level is in use.
    let deepest = manifest.levels.iter().rposition(|level| !level.is_empty())?.max(1);
    if manifest.levels[..deepest].iter().all(Vec::is_empty) {
        return None;
    }

    let mut runs = level_0_runs(manifest);
    runs.extend(manifest.levels[1..].iter().filter(|level| !level.is_empty()).cloned());
    Some(Pick::Merge { runs, level: deepest, older: OlderVersions::Within(Vec::new()) })
}

/// The table that overlaps the fewest bytes of the next level, relative to its own size.
fn cheapest(manifest: &Manifest, level: usize) -> Option<&TableMeta> {
    let cost = |table: &&TableMeta| {
        let overlap: u64 = overlapping(manifest, level + 1, table).map(|table| table.bytes).sum();
        let overlap_in_thousandths = u128::from(overlap) * 1_000 / u128::from(table.bytes.max(1));
        // The file number breaks ties.
        (overlap_in_thousandths, table.file)
    };
    manifest.levels[level].iter().min_by_key(cost)
}

/// The merge of `runs` into `level`. It includes all tables of that level between the first and the last key of the
/// runs, because a new table may span that whole range, and must not overlap an old one.
fn merge_with_next_level(manifest: &Manifest, mut runs: Vec<Vec<TableMeta>>, level: usize) -> Pick {
    let spans = || runs.iter().flatten().map(|table| &table.properties);
    let first = spans().map(|span| span.first.clone()).min().unwrap_or_default();
    let end = spans().map(|span| span.end.clone()).max().unwrap_or_default();

    let within = |table: &&TableMeta| table.properties.overlaps(&first, &end);
    let next: Vec<TableMeta> =
        manifest.levels.get(level).into_iter().flatten().filter(within).cloned().collect();

    // A removal can be dropped only if no deeper table may have an older version of its key. The tables in `next` may
    // reach beyond the runs, so widen the range to include them before looking deeper.
    let first = next.first().map_or(&first, |table| (&first).min(&table.properties.first));
    let end = next.last().map_or(&end, |table| (&end).max(&table.properties.end));
    let deeper = manifest.levels.get(level + 1..).unwrap_or_default();
    let below = deeper.iter().flatten().filter(|table| table.properties.overlaps(first, end));
    let older = OlderVersions::in_tables(below);

    if !next.is_empty() {
        runs.push(next);
    }
    Pick::Merge { runs, level, older }
}

/// The tables of `level` whose ranges of keys overlap that of `table`.
fn overlapping<'a>(
    manifest: &'a Manifest,
    level: usize,
    table: &TableMeta,
) -> impl Iterator<Item = &'a TableMeta> + use<'a> {
    let first = table.properties.first.clone();
    let end = table.properties.end.clone();
    let tables = manifest.levels.get(level).map(Vec::as_slice).unwrap_or_default();
    tables.iter().filter(move |other| other.properties.overlaps(&first, &end))
}

fn bytes(tables: &[TableMeta]) -> u64 {
    tables.iter().map(|table| table.bytes).sum()
}

/// The tables below level 0 that can be dropped unread. `cover` gets a table and its level, and says whether newer
/// removals of ranges hide all its content.
pub(in super::super) fn covered(
    manifest: &Manifest,
    cover: impl Fn(usize, &TableMeta) -> bool,
) -> Vec<FileId> {
    let deeper = manifest.tables().filter(|(level, _)| *level > 0);
    deeper.filter(|(level, table)| cover(*level, table)).map(|(_, table)| table.file).collect()
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::super::super::table::Properties;
    use super::*;

    fn table(number: u64, first: &str, end: &str, bytes: u64) -> TableMeta {
        let properties = Properties {
            first: Bytes::copy_from_slice(first.as_bytes()),
            end: Bytes::copy_from_slice(end.as_bytes()),
            ..Properties::default()
        };
        TableMeta { file: FileId::table(number), bytes, checksum: 0, properties }
    }

    fn files(pick: Option<Pick>) -> (Vec<Vec<u64>>, usize, bool) {
        match pick {
            Some(Pick::Merge { runs, level, older }) => {
                let is_deepest = older == OlderVersions::Within(Vec::new());
                let run =
                    |run: &Vec<TableMeta>| run.iter().map(|table| table.file.number()).collect();
                (runs.iter().map(run).collect(), level, is_deepest)
            }
            other => panic!("{other:?} is not a merge"),
        }
    }

    fn options() -> StoreOptions {
        StoreOptions { level_bytes: 100, ..StoreOptions::SIMULATED }
    }

    #[test]
    fn four_tables_of_level_0_are_merged_with_overlapping_tables() {
        let mut manifest = Manifest::empty();
        manifest.levels[0] = (1..4).map(|number| table(number, "c", "f", 10)).collect();
        manifest.levels[1] = alloc::vec![table(5, "a", "c", 10), table(6, "c", "d", 10)];
        assert_eq!(pick(&manifest, &options(), false), None, "three tables are not enough");
        manifest.levels[0].push(table(4, "e", "h", 10));
        let merged = alloc::vec![
            alloc::vec![1],
            alloc::vec![2],
            alloc::vec![3],
            alloc::vec![4],
            alloc::vec![6]
        ];
        assert_eq!(files(pick(&manifest, &options(), false)), (merged.clone(), 1, true));
        manifest.levels[3] = alloc::vec![table(7, "g", "z", 10)];
        assert_eq!(files(pick(&manifest, &options(), false)), (merged, 1, false));
    }

    #[test]
    fn a_level_that_is_too_large_moves_the_table_that_overlaps_least() {
        let mut manifest = Manifest::empty();
        manifest.levels[1] = alloc::vec![table(1, "a", "c", 60), table(2, "c", "e", 60)];
        manifest.levels[2] = alloc::vec![table(3, "a", "d", 50), table(4, "d", "d5", 10)];
        let merged = alloc::vec![alloc::vec![1], alloc::vec![3]];
        assert_eq!(files(pick(&manifest, &options(), false)), (merged, 2, true));
        manifest.levels[2].clear();
        let moved = Pick::Move { table: table(1, "a", "c", 60), level: 2 };
        assert_eq!(pick(&manifest, &options(), false), Some(moved));
        manifest.levels[1][0].properties.removals = 1;
        let merged = alloc::vec![alloc::vec![1]];
        assert_eq!(
            files(pick(&manifest, &options(), false)),
            (merged, 2, true),
            "the merge drops its removal"
        );
    }

    #[test]
    fn level_0_waits_while_level_1_is_further_above_its_target() {
        let mut manifest = Manifest::empty();
        manifest.levels[0] = (1..=8).map(|number| table(number, "a", "z", 10)).collect();
        manifest.levels[1] = alloc::vec![table(9, "a", "z", 200)];
        let (_, level, _) = files(pick(&manifest, &options(), false));
        assert_eq!(level, 1);
        manifest.levels[1][0].bytes = 210;
        let moved = Pick::Move { table: manifest.levels[1][0].clone(), level: 2 };
        assert_eq!(pick(&manifest, &options(), false), Some(moved));
    }

    #[test]
    fn small_tables_in_level_0_wait_for_more_of_their_kind() {
        let is_due = |tables: u64, bytes: u64| {
            let mut manifest = Manifest::empty();
            manifest.levels[0] =
                (1..=tables).map(|number| table(number, "a", "z", bytes)).collect();
            manifest.levels[1] = alloc::vec![table(99, "a", "z", 100)];
            manifest.levels[LAST_LEVEL] = alloc::vec![table(100, "y", "z", 100)];
            pick(&manifest, &options(), false).is_some()
        };
        assert!(is_due(4, 7) && !is_due(4, 6), "a quarter of level 1 is enough");
        assert!(is_due(12, 1) && !is_due(11, 1), "twelve tables are enough");
    }

    #[test]
    fn everything_goes_to_the_deepest_level_in_use() {
        let mut manifest = Manifest::empty();
        assert_eq!(pick(&manifest, &options(), true), None);
        manifest.levels[0] = alloc::vec![table(2, "a", "c", 1), table(1, "a", "c", 1)];
        manifest.levels[2] = alloc::vec![table(3, "a", "d", 1)];
        let merged = alloc::vec![alloc::vec![2], alloc::vec![1], alloc::vec![3]];
        assert_eq!(files(pick(&manifest, &options(), true)), (merged, 2, true));
        manifest.levels[0].clear();
        assert_eq!(pick(&manifest, &options(), true), None);
    }
}
