//! The memtable: recent changes, sorted in memory, until they are written to a table.
//!
//! A *version* is one value or removal of a key, with a serial number that says how new it is. Versions are sorted by
//! ascending key, and the newest of each key comes first. Removed ranges of keys are kept separately.
//!
//! The bytes of a version are appended to an *arena*, and never move. The order is kept in a tree of two levels: a list
//! of *leaves*, each a sorted list of small *slots*. A slot points into the arena, and contains the beginning of its
//! key, the *head*. Searches therefore rarely read a whole key, insertions move few bytes, and the memory can be freed
//! all at once. Clones share the arena and the leaves until one of them changes.
//!
//! A new version takes the slot of the previous version of its key, unless a snapshot still shows that one. A snapshot
//! at serial 100 shows version 90, so version 110 gets its own slot. But no snapshot shows 110, so 120 can replace it.
//! The bytes of the replaced version stay in the arena until the flush.

mod arena;
mod head;

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::cmp::Ordering;

use bytes::Bytes;
use serde::{Serialize, Serializer};

use self::arena::{Arena, Place};
use self::head::Head;
use super::batch::{Change, Changes};
use super::range_tombstones::Ranges;
use crate::primitives::invariant;

/// Versions of keys and removed ranges, in memory.
#[derive(Clone, Default)]
pub struct Memtable {
    arena: Arena,
    /// Sorted slots. No leaf is empty.
    leaves: Vec<Arc<Vec<Slot>>>,
    /// The first slot of each leaf. A search begins here, to find its leaf.
    firsts: Vec<Slot>,
    ranges: Ranges,
    /// The memory that the removed ranges use, in bytes.
    range_bytes: u64,
    /// The number of versions that have a slot.
    entries: u64,
    /// The number of versions in the arena, including those that have lost their slots.
    added: u64,
    /// The serial number of the first change, or 0 if there is none.
    oldest_serial: u64,
    /// The serial number of the last change, or 0 if there is none.
    newest_serial: u64,
}

/// A version of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Version<'a> {
    pub(super) key: &'a [u8],
    pub(super) serial: u64,
    /// `None` if the key was removed.
    pub(super) value: Option<&'a [u8]>,
}

/// A position between two versions, given by the leaf and slot of the next version.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Cursor {
    leaf: usize,
    slot: usize,
}

/// The entry of a version in a leaf.
#[derive(Clone, Copy, Debug)]
struct Slot {
    head: Head,
    place: Place,
}

/// The most slots in a leaf.
const LEAF_SLOTS: usize = 128;

/// The bytes that a version takes in addition to its key and value: its slot, and its header in the arena.
const OVERHEAD: u64 = 48;

/// Changing the memtable.
impl Memtable {
    /// Applies the changes of a batch. Each gets the next `serial`. `snapshots` are the serial numbers of all snapshots
    /// that are still held, ascending. `may_be_older` says whether another memtable or a table may have an older
    /// version of a key, which a removal would have to hide.
    pub(super) fn apply(
        &mut self,
        changes: Changes<'_>,
        serial: &mut u64,
        snapshots: &[u64],
        may_be_older: impl Fn(&[u8]) -> bool,
    ) {
        let newest_snapshot = snapshots.last().copied().unwrap_or(0);
        for change in changes {
            *serial += 1;
            match change {
                Change::Put { key, value } => {
                    self.insert(key, *serial, Some(value), newest_snapshot);
                }
                Change::Remove { key } => {
                    self.remove(key, *serial, newest_snapshot, || may_be_older(key));
                }
                Change::RemoveRange { start, end } => {
                    self.remove_range(start, end, *serial, snapshots);
                }
            }
        }
    }

    /// Adds a version of a key; without a value it is a removal. Each serial number must be greater than
    /// the one before. `newest_snapshot` is the serial number of the newest snapshot, or 0 if there is none.
    pub(super) fn insert(
        &mut self,
        key: &[u8],
        serial: u64,
        value: Option<&[u8]>,
        newest_snapshot: u64,
    ) {
        let place = self.arena.add(key, serial, value);
        self.add_slot(self.search(key, serial), key, serial, place, newest_snapshot);
    }

    /// Like [`Self::insert`], but *shares* the value: the memtable refers to the caller's bytes instead of a copy.
    pub(super) fn insert_shared(
        &mut self,
        key: &[u8],
        serial: u64,
        value: Bytes,
        newest_snapshot: u64,
    ) {
        let place = self.arena.add_shared(key, serial, value);
        self.add_slot(self.search(key, serial), key, serial, place, newest_snapshot);
    }

    /// Removes a key. If its only version anywhere is in this memtable, that version is dropped, and no removal is
    /// added.
    fn remove(
        &mut self,
        key: &[u8],
        serial: u64,
        newest_snapshot: u64,
        may_be_older: impl FnOnce() -> bool,
    ) {
        let insertion_point = self.search(key, serial);
        let previous_version = self.normalize(insertion_point);
        let is_only_version = self.is_replaceable(previous_version, key, newest_snapshot)
            && self.at(self.next(previous_version)).is_none_or(|older| older.key != key);
        if !is_only_version || may_be_older() {
            let place = self.arena.add(key, serial, None);
            self.add_slot(insertion_point, key, serial, place, newest_snapshot);
            return;
        }

        // Nothing is left for a removal to hide, so just take the slot out.
        self.note_serial(serial);
        self.remove_slot(previous_version);
    }

    fn remove_slot(&mut self, Cursor { leaf, slot }: Cursor) {
        self.entries -= 1;
        let slots = Arc::make_mut(&mut self.leaves[leaf]);
        slots.remove(slot);
        if let Some(first) = slots.first() {
            self.firsts[leaf] = *first;
        } else {
            self.leaves.remove(leaf);
            self.firsts.remove(leaf);
        }
    }

    /// Whether the version after a position has this key, and is newer than every snapshot, so that none shows it.
    fn is_replaceable(&self, cursor: Cursor, key: &[u8], newest_snapshot: u64) -> bool {
        let slot = self.leaves.get(cursor.leaf).and_then(|slots| slots.get(cursor.slot));
        let Some(slot) = slot else { return false };
        if slot.head != Head::of(key) {
            return false;
        }

        let (other_key, serial) = self.arena.key(slot.place);
        other_key == key && newest_snapshot < serial
    }

    /// Gives a slot to a version that is in the arena at `place`. `insertion_point` comes from [`Self::search`].
    fn add_slot(
        &mut self,
        insertion_point: Cursor,
        key: &[u8],
        serial: u64,
        place: Place,
        newest_snapshot: u64,
    ) {
        self.note_serial(serial);
        self.added += 1;
        let slot = Slot { head: Head::of(key), place };

        let next = self.normalize(insertion_point);
        if self.is_replaceable(next, key, newest_snapshot) {
            let slots = Arc::make_mut(&mut self.leaves[next.leaf]);
            slots[next.slot] = slot;
            self.firsts[next.leaf] = slots[0];
        } else {
            self.insert_slot(insertion_point, slot);
        }
    }

    /// Inserts a slot into its leaf, and splits the leaf if it is full.
    fn insert_slot(&mut self, Cursor { leaf, slot: at }: Cursor, slot: Slot) {
        self.entries += 1;
        if self.leaves.is_empty() {
            self.leaves.push(Arc::default());
            self.firsts.push(slot);
        }

        let is_last_leaf = leaf + 1 == self.leaves.len();
        invariant!(leaf < self.leaves.len(), "a search ends in a leaf");
        let Some(slots) = self.leaves.get_mut(leaf).map(Arc::make_mut) else { return };

        if slots.len() < LEAF_SLOTS {
            slots.insert(at, slot);
            if at == 0 {
                self.firsts[leaf] = slot;
            }
        } else if is_last_leaf && at == slots.len() {
            // The slot begins a new leaf, without a split. So keys in ascending order fill their leaves completely.
            self.add_leaf(leaf + 1, alloc::vec![slot]);
        } else {
            let mut right = slots.split_off(LEAF_SLOTS / 2);
            if at < LEAF_SLOTS / 2 {
                slots.insert(at, slot);
            } else {
                right.insert(at - LEAF_SLOTS / 2, slot);
            }
            self.firsts[leaf] = slots[0];
            self.add_leaf(leaf + 1, right);
        }
    }

    /// Removes all keys from `start` up to but not including `end`.
    pub(super) fn remove_range(
        &mut self,
        start: &[u8],
        end: &[u8],
        serial: u64,
        snapshots: &[u64],
    ) {
        self.note_serial(serial);

        let start = Bytes::copy_from_slice(start);
        let end = Bytes::copy_from_slice(end);
        let (bytes_before, bytes_after) = self.ranges.add(&start, &end, serial, snapshots);
        self.range_bytes = self.range_bytes + bytes_after - bytes_before;
    }

    /// Records the serial number of a new change.
    fn note_serial(&mut self, serial: u64) {
        assert!(self.newest_serial < serial, "serial numbers only increase");
        self.newest_serial = serial;
        if self.oldest_serial == 0 {
            self.oldest_serial = serial;
        }
    }

    fn add_leaf(&mut self, at: usize, slots: Vec<Slot>) {
        self.firsts.insert(at, slots[0]);
        let mut leaf = slots;
        leaf.reserve_exact(LEAF_SLOTS - leaf.len());
        self.leaves.insert(at, Arc::new(leaf));
    }
}

/// Reading and searching.
impl Memtable {
    /// Returns the newest version of the key whose serial number is at most `upto`.
    pub(super) fn get(&self, key: &[u8], upto: u64) -> Option<Version<'_>> {
        self.find(key, upto).map(|(version, _)| version)
    }

    /// Like [`Self::get`], and also returns the value as `Bytes` if it came from [`Self::insert_shared`].
    pub(super) fn find(&self, key: &[u8], upto: u64) -> Option<(Version<'_>, Option<&Bytes>)> {
        let Cursor { leaf, slot } = self.seek(key, upto);
        // Comparing the head first saves a cache miss in the arena if the key is absent.
        let slot = self.leaves.get(leaf)?.get(slot).filter(|slot| slot.head == Head::of(key))?;
        let version = self.arena.get(slot.place);
        if version.key == key { Some((version, self.arena.shared(slot.place))) } else { None }
    }

    /// Returns the position before the newest version of `key` whose serial number is at most `upto`. If there
    /// is none, this is the position before the next greater key.
    pub(super) fn seek(&self, key: &[u8], upto: u64) -> Cursor {
        self.normalize(self.search(key, upto))
    }

    /// The position after all versions.
    pub(super) fn end(&self) -> Cursor {
        Cursor { leaf: self.leaves.len(), slot: 0 }
    }

    /// The version after this position.
    pub(super) fn at(&self, cursor: Cursor) -> Option<Version<'_>> {
        let slot = self.leaves.get(cursor.leaf)?.get(cursor.slot)?;
        Some(self.arena.get(slot.place))
    }

    pub(super) fn next(&self, cursor: Cursor) -> Cursor {
        self.normalize(Cursor { slot: cursor.slot + 1, ..cursor })
    }

    /// The previous position, or `None` at the first.
    pub(super) fn previous(&self, cursor: Cursor) -> Option<Cursor> {
        if let Some(slot) = cursor.slot.checked_sub(1) {
            return Some(Cursor { slot, ..cursor });
        }
        let leaf = cursor.leaf.checked_sub(1)?;
        Some(Cursor { leaf, slot: self.leaves.get(leaf)?.len().checked_sub(1)? })
    }

    pub(super) fn ranges(&self) -> &Ranges {
        &self.ranges
    }

    /// The number of versions.
    pub(super) fn entries(&self) -> u64 {
        self.entries
    }

    /// The memory use in bytes. It is computed so that it is the same on every machine.
    pub(super) fn bytes(&self) -> u64 {
        self.arena.bytes() + self.added * OVERHEAD + self.range_bytes
    }

    pub(super) fn is_empty(&self) -> bool {
        self.newest_serial == 0
    }

    /// The position at which the version belongs. It may be after the last slot of a leaf.
    fn search(&self, key: &[u8], serial: u64) -> Cursor {
        let head = Head::of(key);
        let is_newest = self.newest_serial <= serial;
        let is_before = |slot: &Slot| match slot.head.cmp(&head) {
            // Equal, complete heads mean the same key. Only a newer version of it would come first, and none is newer
            // than `serial`. So the arena need not be read.
            Ordering::Equal if is_newest && head.is_complete() => false,
            Ordering::Equal => {
                let (other_key, other_serial) = self.arena.key(slot.place);
                let newest_first = serial.cmp(&other_serial);
                other_key.cmp(key).then(newest_first) == Ordering::Less
            }
            ordering => ordering == Ordering::Less,
        };

        // The version belongs in the last leaf that begins before it, or else in the first leaf.
        let leaf = self.firsts.partition_point(is_before).saturating_sub(1);
        let slot = self.leaves.get(leaf).map_or(0, |slots| count_before(slots, is_before));
        Cursor { leaf, slot }
    }

    /// Converts a position after the last slot of a leaf to the one before the first slot of the next.
    fn normalize(&self, cursor: Cursor) -> Cursor {
        match self.leaves.get(cursor.leaf) {
            Some(slots) if slots.len() <= cursor.slot => Cursor { leaf: cursor.leaf + 1, slot: 0 },
            _ => cursor,
        }
    }

    /// This memtable must hold the changes with serial numbers greater than `after`, up to and including `upto`.
    pub(super) fn check_invariants(&self, after: u64, upto: u64) {
        invariant!(
            self.is_empty() || (after < self.oldest_serial && self.newest_serial == upto),
            "a memtable has the changes since the one before it"
        );
        invariant!(
            self.leaves.iter().all(|leaf| (1..=LEAF_SLOTS).contains(&leaf.len())),
            "no leaf is empty or too large"
        );
        invariant!(
            self.entries == self.leaves.iter().map(|leaf| leaf.len() as u64).sum::<u64>(),
            "each version has one slot"
        );
        invariant!(
            self.leaves
                .iter()
                .map(|leaf| leaf[0].head)
                .eq(self.firsts.iter().map(|slot| slot.head)),
            "the index has the first slot of each leaf"
        );
        invariant!(
            self.leaves.is_sorted_by(|a, b| a[a.len() - 1].head <= b[0].head),
            "leaves are in the order of their keys"
        );
    }
}

/// Counts the slots at the start of a leaf for which `before` holds. A leaf is rarely in the processor's cache.
/// Steps of a fixed size let the processor load slots in parallel, whereas a binary search waits for each.
fn count_before(slots: &[Slot], before: impl Fn(&Slot) -> bool) -> usize {
    const STEP: usize = 8;
    let skipped = STEP * slots.chunks_exact(STEP).take_while(|run| before(&run[STEP - 1])).count();
    skipped + slots[skipped..].iter().take_while(|slot| before(slot)).count()
}

/// In traces, a memtable is represented by its statistics.
impl Serialize for Memtable {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        (self.entries, self.bytes(), self.oldest_serial, self.newest_serial).serialize(serializer)
    }
}

/// Jobs contain memtables and must be comparable. Only the statistics are compared, not the content.
impl PartialEq for Memtable {
    fn eq(&self, other: &Self) -> bool {
        let all =
            |table: &Self| (table.entries, table.bytes(), table.oldest_serial, table.newest_serial);
        all(self) == all(other)
    }
}

impl Eq for Memtable {}

impl core::fmt::Debug for Memtable {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        let entries = self.entries;
        let bytes = self.bytes();
        write!(f, "Memtable({entries} versions, {bytes} bytes, up to {})", self.newest_serial)
    }
}

#[cfg(test)]
mod tests {
    use alloc::collections::BTreeMap;

    use super::*;
    use crate::primitives::rng::Rng;

    type Model = BTreeMap<(Vec<u8>, core::cmp::Reverse<u64>), Option<Vec<u8>>>;

    fn filled(rng: &mut Rng, count: u64) -> (Memtable, Model) {
        let mut table = Memtable::default();
        let mut model = Model::new();
        for serial in 1..=count {
            // A few keys of many lengths, some of which share their whole head.
            let length = rng.below(29) as usize;
            let same = rng.below(2) as usize * 20;
            let letter = |at| if at < same { b'b' } else { rng.below(2) as u8 };
            let key: Vec<u8> = (0..length).map(letter).collect();
            let value =
                (rng.below(4) > 0).then(|| alloc::vec![serial as u8; rng.below(9) as usize]);
            // With a snapshot just before each change, every version keeps its slot.
            let newest_snapshot = serial - 1;
            table.insert(&key, serial, value.as_deref(), newest_snapshot);
            model.insert((key, core::cmp::Reverse(serial)), value);
        }
        (table, model)
    }

    #[test]
    fn versions_are_sorted_in_both_directions() {
        let (table, model) = filled(&mut Rng::new(1), 5_000);
        let mut cursor = table.seek(b"", u64::MAX);
        for ((key, serial), value) in &model {
            let version = table.at(cursor).expect("the model has as many versions");
            assert_eq!((version.key, version.serial), (&key[..], serial.0));
            assert_eq!(version.value, value.as_deref());
            cursor = table.next(cursor);
        }
        assert_eq!((table.at(cursor), cursor), (None, table.end()));
        for (key, serial) in model.keys().rev() {
            cursor = table.previous(cursor).expect("the model has as many versions");
            let version = table.at(cursor).map(|version| (version.key, version.serial));
            assert_eq!(version, Some((&key[..], serial.0)));
        }
        assert_eq!(table.previous(cursor), None);
    }

    #[test]
    fn a_key_is_found_at_any_serial() {
        let mut rng = Rng::new(2);
        let (table, model) = filled(&mut rng, 3_000);
        let keys: Vec<_> = model.keys().map(|(key, _)| key.clone()).collect();
        for key in keys {
            let upto = rng.below(3_100);
            let from = (key.clone(), core::cmp::Reverse(upto));
            let expected = model.range(from..).next().filter(|((found, _), _)| *found == key);
            let found = table.get(&key, upto);
            assert_eq!(
                found.map(|version| (version.serial, version.value)),
                expected.map(|((_, serial), value)| (serial.0, value.as_deref()))
            );
        }
    }

    #[test]
    fn only_versions_that_somebody_can_see_keep_their_slots() {
        let mut table = Memtable::default();
        for serial in 1..=500 {
            let newest_snapshot = if serial <= 100 { 0 } else { 100 };
            table.insert(b"hot", serial, Some(b"value"), newest_snapshot);
        }
        let serials = [100, 500].map(|upto| table.get(b"hot", upto).map(|version| version.serial));
        assert_eq!((table.entries(), serials), (2, [Some(100), Some(500)]));
        for (serial, key, is_older) in [(501, b"new", false), (503, b"old", true)] {
            table.insert(key, serial, Some(b"value"), 100);
            table.remove(key, serial + 1, 100, || is_older);
        }
        table.remove(b"hot", 505, 100, || false);
        let found =
            [b"new", b"old", b"hot"].map(|key| table.get(key, 505).map(|version| version.value));
        assert_eq!(found, [None, Some(None), Some(None)]);
        table.check_invariants(0, 505);
    }

    #[test]
    fn ascending_keys_fill_their_leaves_and_clones_are_independent() {
        let mut table = Memtable::default();
        for number in 0..1_000_u64 {
            table.insert(&number.to_be_bytes(), number + 1, Some(b"value"), 0);
        }
        assert_eq!(table.leaves.len(), 1_000_usize.div_ceil(LEAF_SLOTS));
        let before = table.clone();
        table.insert(&5_u64.to_be_bytes(), 2_000, None, 1_000);
        assert_eq!(before.entries() + 1, table.entries());
        let old = before.get(&5_u64.to_be_bytes(), u64::MAX);
        assert_eq!(old.and_then(|version| version.value), Some(&b"value"[..]));
    }
}
