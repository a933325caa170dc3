//! Decides which versions a flush or compaction must keep.
//!
//! A *version* is one value or removal of a key. Its serial number says how new it is, and a snapshot is the serial
//! number up to which its reader sees changes. Versions must arrive by ascending key, and the newest of each key first.

use alloc::vec::Vec;

use serde::Serialize;

use super::super::memtable::Version;
use super::super::range_tombstones::Ranges;
use crate::storage::table::{KeyRange, TableMeta};
use crate::storage::{ANY_SERIAL, Suspect};

/// Where older versions may exist outside the *inputs*, the tables or memtables that are being rewritten.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(in super::super) enum OlderVersions {
    Anywhere,
    /// Only in these ranges, which are sorted and do not overlap.
    Within(Vec<KeyRange>),
}

impl OlderVersions {
    /// The keys that these tables span.
    pub(in super::super) fn in_tables<'a>(tables: impl IntoIterator<Item = &'a TableMeta>) -> Self {
        let span_of = |table: &TableMeta| KeyRange {
            start: table.properties.first.clone(),
            end: table.properties.end.clone(),
        };
        Self::in_ranges(tables.into_iter().map(span_of).collect())
    }

    /// Adds the keys whose versions may have been lost.
    pub(in super::super) fn and_in(self, suspects: &[Suspect]) -> Self {
        let Self::Within(mut ranges) = self else { return self };
        for Suspect { start, end, .. } in suspects {
            ranges.push(KeyRange { start: start.clone(), end: end.clone() });
        }
        Self::in_ranges(ranges)
    }

    /// Sorts any ranges, and joins those that overlap.
    fn in_ranges(mut ranges: Vec<KeyRange>) -> Self {
        ranges.sort_by(|one, other| one.start.cmp(&other.start));

        let mut joined: Vec<KeyRange> = Vec::new();
        for range in ranges {
            match joined.last_mut() {
                Some(last) if range.start <= last.end => last.end = range.end.max(last.end.clone()),
                _ => joined.push(range),
            }
        }
        Self::Within(joined)
    }

    /// Whether any key from `start` up to but not including `end` may have an older version.
    pub(super) fn may_be_in(&self, start: &[u8], end: &[u8]) -> bool {
        let Self::Within(ranges) = self else { return true };
        first_ending_after(ranges, start).is_some_and(|range| range.start.as_ref() < end)
    }

    fn may_have(&self, key: &[u8]) -> bool {
        let Self::Within(ranges) = self else { return true };
        first_ending_after(ranges, key).is_some_and(|range| range.contains(key))
    }

    fn are_none(&self) -> bool {
        matches!(self, Self::Within(ranges) if ranges.is_empty())
    }
}

fn first_ending_after<'a>(ranges: &'a [KeyRange], key: &[u8]) -> Option<&'a KeyRange> {
    ranges.get(ranges.partition_point(|range| range.end.as_ref() <= key))
}

/// Examines versions in order, and keeps those that the latest state or a snapshot shows.
pub(super) struct Retain {
    snapshots: Vec<u64>,
    ranges: Ranges,
    older: OlderVersions,
    /// The key of the previous version.
    key: Vec<u8>,
    /// The stripe of the previous version. [`Self::keep`] explains stripes.
    stripe: Option<usize>,
}

impl Retain {
    /// `snapshots` must be ascending. `ranges` are the removed ranges of all inputs.
    pub(super) fn new(snapshots: Vec<u64>, ranges: Ranges, older: OlderVersions) -> Self {
        Self { snapshots, ranges, older, key: Vec::new(), stripe: None }
    }

    /// Returns the version in the form in which it must be kept, or `None` if it can be dropped.
    pub(super) fn keep<'a>(&mut self, version: Version<'a>) -> Option<Version<'a>> {
        // Snapshots divide the serial numbers into stripes: snapshots at 10 and 20 give the stripes up to 10, from 11
        // to 20, and from 21 on. A reader sees a stripe completely or not at all. So of the versions of a key within
        // one stripe, only the newest can ever be read.
        let stripe = self.snapshots.partition_point(|snapshot| *snapshot < version.serial);
        if self.key == version.key {
            if self.stripe == Some(stripe) {
                return None;
            }
        } else {
            self.key.clear();
            self.key.extend_from_slice(version.key);
        }
        self.stripe = Some(stripe);

        // The oldest reader that sees this version is the snapshot that ends its stripe, or else the latest state. If a
        // removed range hides the version from that reader, it also hides it from all later ones.
        let read_at = self.snapshots.get(stripe).copied().unwrap_or(ANY_SERIAL);
        if !self.ranges.is_empty() && self.ranges.hides(version.key, version.serial, read_at) {
            // The removed range itself is kept as long as it is needed.
            return None;
        }

        let is_seen_by_all = stripe == 0;
        if is_seen_by_all && version.value.is_none() && !self.older.may_have(version.key) {
            // The removal has nothing left to hide.
            return None;
        }
        if is_seen_by_all && self.older.are_none() {
            // No older version or removed range remains, so the serial number no longer matters.
            return Some(Version { serial: 0, ..version });
        }
        Some(version)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn kept(
        snapshots: &[u64],
        is_deepest: bool,
        versions: &[(&str, u64, Option<&str>)],
    ) -> Vec<(u64, bool)> {
        let older =
            if is_deepest { OlderVersions::Within(Vec::new()) } else { OlderVersions::Anywhere };
        let mut retain = Retain::new(snapshots.to_vec(), Ranges::default(), older);
        versions
            .iter()
            .filter_map(|(key, serial, value)| {
                let value = value.map(str::as_bytes);
                retain.keep(Version { key: key.as_bytes(), serial: *serial, value })
            })
            .map(|version| (version.serial, version.value.is_some()))
            .collect()
    }

    #[test]
    fn the_newest_version_and_those_of_snapshots_are_kept() {
        let versions =
            [("a", 9, Some("4")), ("a", 7, Some("3")), ("a", 4, None), ("a", 2, Some("1"))];
        assert_eq!(kept(&[], false, &versions), [(9, true)]);
        assert_eq!(kept(&[8], false, &versions), [(9, true), (7, true)]);
        assert_eq!(kept(&[3, 4, 5], false, &versions), [(9, true), (4, false), (2, true)]);
        assert_eq!(kept(&[20], false, &versions), [(9, true)]);
    }

    #[test]
    fn a_removal_stays_only_above_a_table_that_spans_its_key() {
        let below = KeyRange { start: "b".into(), end: "d".into() };
        let older = OlderVersions::Within([below].into());
        let mut retain = Retain::new(Vec::new(), Ranges::default(), older);

        let mut is_kept =
            |key: &[u8]| retain.keep(Version { key, serial: 5, value: None }).is_some();
        assert_eq!([b"a", b"b", b"c", b"d"].map(|key| is_kept(key)), [false, true, true, false]);
    }

    #[test]
    fn removals_are_dropped_where_no_older_versions_exist() {
        let versions = [("a", 9, None), ("a", 2, Some("1")), ("b", 5, Some("2"))];
        assert_eq!(kept(&[], false, &versions), [(9, false), (5, true)]);
        assert_eq!(kept(&[], true, &versions), [(0, true)]);
        assert_eq!(kept(&[3], true, &versions), [(9, false), (0, true), (5, true)]);
    }
}
