//! Decides which versions a flush or compaction must keep.
//!
//! A *version* is one value or removal of a key. Its serial number says how new it is, and a snapshot is the serial
//! number up to which its reader sees changes. Versions must arrive by ascending key, and the newest of each key first.

use alloc::vec::Vec;

use super::super::memtable::Version;
use super::super::range_tombstones::Ranges;
use crate::storage::ANY_SERIAL;

/// Examines versions in order, and keeps those that the latest state or a snapshot shows.
pub(super) struct Retain {
    snapshots: Vec<u64>,
    ranges: Ranges,
    /// Whether no older versions of these keys exist outside the *inputs*, the tables or memtables being rewritten.
    is_deepest: bool,
    /// The key of the previous version.
    key: Vec<u8>,
    /// The stripe of the previous version. [`Self::keep`] explains stripes.
    stripe: Option<usize>,
}

impl Retain {
    /// `snapshots` must be ascending. `ranges` are the removed ranges of all inputs.
    pub(super) fn new(snapshots: Vec<u64>, ranges: Ranges, is_deepest: bool) -> Self {
        Self { snapshots, ranges, is_deepest, key: Vec::new(), stripe: None }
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

        if self.is_deepest && stripe == 0 {
            // All readers see this version or a newer one, and no older one exists. A removal is therefore
            // no longer needed, and the serial number of a value no longer matters.
            return version.value.is_some().then_some(Version { serial: 0, ..version });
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
        let mut retain = Retain::new(snapshots.to_vec(), Ranges::default(), is_deepest);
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
    fn removals_are_dropped_where_no_older_versions_exist() {
        let versions = [("a", 9, None), ("a", 2, Some("1")), ("b", 5, Some("2"))];
        assert_eq!(kept(&[], false, &versions), [(9, false), (5, true)]);
        assert_eq!(kept(&[], true, &versions), [(0, true)]);
        assert_eq!(kept(&[3], true, &versions), [(9, false), (0, true), (5, true)]);
    }
}
