//! Merkle trees: one hash for all live values of a partition, and one for each of its buckets.
//!
//! Two owners whose trees are equal hold the same values. If the trees differ, so do the hashes of the buckets
//! that contain the difference (DeCandia et al., "Dynamo", 2007, section 4.7).
//!
//! A tree has a fixed number of *leaves*, and each key belongs to one. A leaf is the exclusive or of the hashes of its
//! keys, so a write changes it without reading other keys. A *bucket* combines adjacent leaves when two owners compare,
//! so the number of buckets can change at any time.
//!
//! The hashes cover what a read shows: the *live* values, which are not deletes, and any concurrent deletes beside
//! them. A *tombstone*, an object without a live value, adds nothing to the hashes. So two owners agree even if only
//! one of them has removed the tombstone yet.
//!
//! A tree sees every change of its partition. So it also counts the live keys, and lists the tombstones and the keys
//! that expire, for the background work that cleans them up.
//!
//! The trees are only in memory. After a start, the replica builds them from the store, a few keys at a time.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::sync::Arc;
use alloc::vec;
use alloc::vec::Vec;

use bytes::Bytes;

use crate::model::id::PartitionId;
use crate::model::time::{ExpiryTime, Stamp, Wall};
use crate::model::version::{Dot, Object};
use crate::primitives::hash::{self, Rolling};
use crate::primitives::injected_bugs::{Bug, is_injected};
use crate::primitives::invariant;

/// The number of leaves of a tree, and the maximum number of buckets.
pub(crate) const LEAVES: usize = 1_024;

/// The maximum number of keys with a lifetime that a tree remembers.
const EXPIRING_MAX: usize = 10_000;

/// The maximum number of tombstones that a tree remembers by key.
const TOMBSTONES_MAX: usize = 10_000;

/// What a tree needs to know of an object. The default stands for no object.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Summary {
    /// The hash of the key and its live values; zero if there are none.
    values_hash: u64,
    /// The hash of the key and the deletes beside those values; zero if there are none.
    deletes_hash: u64,
    /// Whether there is an object without a live value.
    is_tombstone: bool,
    /// When the first of the values expires, if any does, and the stamp of that value.
    expires: Option<(Wall, Stamp)>,
    /// The size of the key and its values, in bytes.
    bytes: u64,
}

impl Summary {
    pub(crate) fn of(key: &[u8], object: Option<&Object>) -> Self {
        let Some(object) = object else { return Self::default() };
        Self {
            values_hash: hash_of(key, object.live()),
            deletes_hash: hash_of(key, object.concurrent_deletes()),
            is_tombstone: !object.is_live(),
            expires: object.first_end(),
            bytes: (key.len() + object.value_bytes()) as u64,
        }
    }

    fn has_value(self) -> bool {
        self.values_hash != 0
    }

    /// What the object adds to its leaf.
    fn hash(self) -> u64 {
        if is_injected(Bug::DeletesNotCompared) {
            self.values_hash
        } else {
            self.values_hash ^ self.deletes_hash
        }
    }
}

/// The hash of a key with the dots of some of its writes; zero if there are none. A dot names only one write, so the
/// value itself need not be hashed.
fn hash_of(key: &[u8], dots: impl Iterator<Item = Dot>) -> u64 {
    let mut dots = dots.peekable();
    if dots.peek().is_none() {
        return 0;
    }
    let mut hash = Rolling::default();
    hash.update(key);
    dots.for_each(|dot| hash.add_value(&dot));
    hash.value()
}

/// A change of one object.
#[derive(Clone, Debug)]
pub(super) struct Change {
    pub(super) partition: PartitionId,
    pub(super) key: Bytes,
    pub(super) before: Summary,
    pub(super) after: Summary,
}

impl Change {
    /// Whether a read would show the change.
    pub(super) fn is_visible(&self) -> bool {
        (self.before.values_hash, self.before.deletes_hash)
            != (self.after.values_hash, self.after.deletes_hash)
    }

    /// Whether the key has no value afterwards.
    pub(super) fn is_delete(&self) -> bool {
        !self.after.has_value()
    }

    /// By how many bytes the object has shrunk.
    pub(super) fn freed_bytes(&self) -> u64 {
        self.before.bytes.saturating_sub(self.after.bytes)
    }
}

/// The leaves and the root of a tree.
#[derive(Clone, Debug, Default)]
struct Hashes {
    /// Empty until the first change. Clones of a tree share the leaves until one of them changes.
    leaves: Arc<Vec<u64>>,
    root: u64,
}

impl Hashes {
    /// Replaces the hash of one key. Exclusive or undoes itself, so `before ^ after` takes the old hash out and puts
    /// the new one in.
    fn replace(&mut self, leaf: usize, before: u64, after: u64) {
        let difference = before ^ after;
        if difference != 0 {
            let leaves = Arc::make_mut(&mut self.leaves);
            leaves.resize(LEAVES, 0);
            leaves[leaf] ^= difference;
            self.root ^= difference;
        }
    }
}

/// The tree of one partition.
#[derive(Clone, Debug, Default)]
pub(crate) struct Tree {
    hashes: Hashes,
    /// The keys of tombstones that are still stored.
    tombstones: BTreeSet<Bytes>,
    /// Whether there were too many tombstones to remember all of them.
    has_unlisted_tombstones: bool,
    /// The number of keys with a live value.
    live_keys: u64,
    /// The keys with values that expire, by the time when the first one does, each with the stamp of that value.
    expiring: BTreeMap<(Wall, Bytes), Stamp>,
    /// The earliest time at which a key expires that `expiring` had to leave out, because there were too many.
    first_unlisted_expiry: Option<Wall>,
}

impl Tree {
    /// The hash of the whole partition.
    pub(crate) fn root(&self) -> u64 {
        self.hashes.root
    }

    /// The keys of tombstones that are still stored, up to a limit.
    pub(crate) fn tombstones(&self) -> &BTreeSet<Bytes> {
        &self.tombstones
    }

    /// Whether there are more tombstones than [`Self::tombstones`] lists.
    pub(crate) fn has_unlisted_tombstones(&self) -> bool {
        self.has_unlisted_tombstones
    }

    /// Whether the tree should be built again to find the tombstones that did not fit into `tombstones`. That pays off
    /// only once the list is less than half full.
    pub(crate) fn needs_rebuild_for_tombstones(&self) -> bool {
        self.has_unlisted_tombstones && self.tombstones.len() < TOMBSTONES_MAX / 2
    }

    /// Whether the tree must be built again to find expired values: no key in `expiring` has expired, but one that did
    /// not fit into that list has.
    pub(crate) fn needs_rebuild_for_expiry(&self, now: Wall) -> bool {
        self.first_unlisted_expiry.is_some_and(|end| end <= now)
            && self.expiring.keys().next().is_none_or(|(end, _)| now < *end)
    }

    /// Whether the node stores nothing of the partition.
    pub(crate) fn is_empty(&self) -> bool {
        self.live_keys == 0 && self.tombstones.is_empty() && !self.has_unlisted_tombstones
    }

    pub(crate) fn live_keys(&self) -> u64 {
        self.live_keys
    }

    /// The hashes of `count` buckets. `count` is a power of two, at most [`LEAVES`].
    pub(crate) fn buckets(&self, count: usize) -> Vec<u64> {
        debug_assert!(is_valid_bucket_count(count));
        let mut buckets = vec![0; count];
        for (leaf, hash) in self.hashes.leaves.iter().enumerate() {
            // Adjacent leaves share a bucket: with 4 buckets, leaves 0 to 255 make the first.
            buckets[leaf * count / LEAVES] ^= hash;
        }
        invariant!(
            buckets.iter().fold(0, |all, hash| all ^ hash) == self.root(),
            "the buckets add up to the root"
        );
        buckets
    }

    /// The numbers of the buckets that differ from those of another tree, ascending. `theirs` has the hashes of a valid
    /// number of buckets.
    pub(crate) fn differing_buckets(&self, theirs: &[u64]) -> Vec<u32> {
        let mine = self.buckets(theirs.len());
        let numbered = (0..).zip(mine.iter().zip(theirs));
        numbered.filter(|(_, (mine, theirs))| mine != theirs).map(|(number, _)| number).collect()
    }

    /// The keys with a value that has expired by now.
    pub(crate) fn expired(&self, now: ExpiryTime<'_>) -> impl Iterator<Item = &Bytes> {
        self.expiring
            .iter()
            .take_while(move |((end, _), _)| *end <= now.agreed)
            .filter(move |((end, _), stamp)| *end <= now.for_value(**stamp))
            .map(|((_, key), _)| key)
    }

    /// Applies the change of one key.
    fn change(&mut self, leaf: usize, key: &Bytes, before: Summary, after: Summary) {
        if let Some((end, _)) = before.expires {
            self.expiring.remove(&(end, key.clone()));
        }
        if let Some((end, stamp)) = after.expires {
            self.note_expiring(end, stamp, key);
        }

        self.hashes.replace(leaf, before.hash(), after.hash());
        if after.has_value() {
            self.live_keys += 1;
        }
        if before.has_value() {
            self.live_keys = self.live_keys.saturating_sub(1);
        }

        if !after.is_tombstone {
            self.tombstones.remove(key);
        } else if self.tombstones.len() < TOMBSTONES_MAX {
            self.tombstones.insert(key.clone());
        } else {
            self.has_unlisted_tombstones = true;
        }
    }

    /// Remembers when a key expires. If there are too many such keys, forgets the one that expires last.
    fn note_expiring(&mut self, end: Wall, stamp: Stamp, key: &Bytes) {
        self.expiring.insert((end, key.clone()), stamp);
        if self.expiring.len() > EXPIRING_MAX
            && let Some(((last_end, _), _)) = self.expiring.pop_last()
        {
            self.first_unlisted_expiry =
                Some(self.first_unlisted_expiry.map_or(last_end, |end| end.min(last_end)));
        }
    }
}

/// Whether a tree can have this number of buckets.
pub(crate) fn is_valid_bucket_count(buckets: usize) -> bool {
    buckets.is_power_of_two() && buckets <= LEAVES
}

/// The bucket of a key, if the ring has `partitions` partitions and each tree has `buckets` buckets.
pub(crate) fn bucket_of(key: &[u8], partitions: u16, buckets: usize) -> usize {
    leaf_of(key, partitions) * buckets / LEAVES
}

/// The leaf of a key: the bits of its hash after those that choose the partition. With 8 partitions, the top 3 bits
/// choose the partition, and the next 10 the leaf.
fn leaf_of(key: &[u8], partitions: u16) -> usize {
    let partition_bits = partitions.max(1).ilog2();
    let leaf_bits = LEAVES.ilog2();
    let remaining = hash::of(key) << partition_bits;
    (remaining >> (u64::BITS - leaf_bits)) as usize
}

/// The trees of one node.
#[derive(Clone, Debug)]
pub(crate) struct Trees {
    partitions: u16,
    built: BTreeMap<PartitionId, Tree>,
    /// The partitions whose trees must be built, or built again.
    to_build: BTreeSet<PartitionId>,
    building: Option<Building>,
}

/// A tree that is being built.
#[derive(Clone, Debug)]
pub(super) struct Building {
    pub(super) partition: PartitionId,
    /// All keys before this one are in the tree.
    pub(super) next: Bytes,
    tree: Tree,
}

impl Trees {
    /// The trees of a node that is no member, and so has no layout to say how many partitions there are.
    pub(super) fn without_partitions() -> Self {
        Self::new(0)
    }

    /// The trees of a node that has just been opened. All of them must be built.
    pub(super) fn new(partitions: u16) -> Self {
        let to_build = (0..partitions).map(PartitionId).collect();
        Self { partitions, built: BTreeMap::new(), to_build, building: None }
    }

    pub(crate) fn partitions(&self) -> u16 {
        self.partitions
    }

    /// The tree of a partition, if it has been built.
    pub(crate) fn get(&self, partition: PartitionId) -> Option<&Tree> {
        self.built.get(&partition)
    }

    /// All trees that have been built.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (PartitionId, &Tree)> {
        self.built.iter().map(|(partition, tree)| (*partition, tree))
    }

    /// Applies a change that has been written to the store.
    pub(super) fn change(&mut self, change: &Change) {
        let Change { partition, key, before, after } = change;
        let leaf = leaf_of(key, self.partitions);
        if let Some(tree) = self.built.get_mut(partition) {
            tree.change(leaf, key, *before, *after);
        }

        // A tree that is being built needs the change only if it has read the key already. Otherwise, it will read the
        // new object from the store.
        if let Some(building) = &mut self.building
            && building.partition == *partition
            && *key < building.next
        {
            building.tree.change(leaf, key, *before, *after);
        }
    }

    /// Discards the tree of a partition and queues it to be built again, because it may no longer show what is stored.
    pub(super) fn rebuild(&mut self, partition: PartitionId) {
        self.built.remove(&partition);
        if self.building.as_ref().is_some_and(|building| building.partition == partition) {
            self.building = None;
        }
        self.to_build.insert(partition);
    }

    /// Queues the trees that are missing, because their partitions could not be read.
    pub(super) fn retry_unreadable(&mut self) {
        let building = self.building.as_ref().map(|building| building.partition);
        let is_missing = |partition: &PartitionId| {
            !self.built.contains_key(partition) && building != Some(*partition)
        };
        self.to_build.extend((0..self.partitions).map(PartitionId).filter(is_missing));
    }

    /// Whether any tree must be built.
    pub(crate) fn are_due(&self) -> bool {
        self.building.is_some() || !self.to_build.is_empty()
    }

    /// Takes out the tree to build next. Hand it back with [`Self::pause_building`] or [`Self::finish_building`], or
    /// drop it if its partition cannot be read.
    pub(super) fn next_to_build(&mut self) -> Option<Building> {
        self.building.take().or_else(|| {
            let partition = self.to_build.pop_first()?;
            Some(Building { partition, next: Bytes::new(), tree: Tree::default() })
        })
    }

    /// Keeps an unfinished tree, to continue later at the key `next`.
    pub(super) fn pause_building(&mut self, next: Bytes, building: Building) {
        self.building = Some(Building { next, ..building });
    }

    /// Uses a complete tree from now on.
    pub(super) fn finish_building(&mut self, building: Building) {
        invariant!(!self.built.contains_key(&building.partition), "only a missing tree is built");
        self.built.insert(building.partition, building.tree);
    }

    pub(super) fn check_invariants(&self) {
        let building = self.building.as_ref().map(|building| &building.partition);
        invariant!(
            !self
                .to_build
                .iter()
                .chain(building)
                .any(|partition| self.built.contains_key(partition)),
            "no tree is in use while it must be built"
        );
        for tree in self.built.values() {
            invariant!(
                tree.live_keys > 0 || tree.root() == 0,
                "only keys with live values count for the hash of a tree"
            );
            invariant!(tree.expiring.len() as u64 <= tree.live_keys, "only live values expire");
            invariant!(
                tree.tombstones.len() <= TOMBSTONES_MAX && tree.expiring.len() <= EXPIRING_MAX,
                "a tree remembers a limited number of keys"
            );
        }
    }
}

impl Building {
    pub(super) fn add(&mut self, key: &Bytes, partitions: u16, object: &Object) {
        // The key is new to this tree, so it changes from "no object".
        let after = Summary::of(key, Some(object));
        self.tree.change(leaf_of(key, partitions), key, Summary::default(), after);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::id::Incarnation;
    use crate::model::version::{Context, Sibling};
    use crate::primitives::rng::Rng;

    const PARTITIONS: u16 = 8;

    fn key(number: u64) -> Bytes {
        Bytes::from(alloc::format!("key {number}"))
    }

    fn build(objects: &BTreeMap<Bytes, Object>, partition: PartitionId) -> Tree {
        let mut building = Building { partition, next: Bytes::new(), tree: Tree::default() };
        for (key, object) in objects {
            if crate::model::ring::partition_of(key, PARTITIONS) == partition.0 {
                building.add(key, PARTITIONS, object);
            }
        }
        building.tree
    }

    /// Random writes and deletes, while the trees are being built.
    #[test]
    fn a_tree_that_follows_each_write_equals_one_built_from_all_objects() {
        let mut rng = Rng::new(3);
        let mut trees = Trees::new(PARTITIONS);
        let mut objects: BTreeMap<Bytes, Object> = BTreeMap::new();
        for counter in 1..4_000 {
            let key = key(rng.below(300));
            let partition = PartitionId(crate::model::ring::partition_of(&key, PARTITIONS));
            let before = Summary::of(&key, objects.get(&key));
            let object = objects.entry(key.clone()).or_default();
            let value = (rng.below(3) > 0).then(|| Bytes::from_static(b"v"));
            let seen = match rng.below(4) {
                0 => Context::default(),
                _ => Context::of(&key, object.clock().clone()),
            };
            let dot = Dot { actor: Incarnation(1), counter };
            object.write(&seen, dot, Sibling { stamp: Stamp(counter), value, expires: None });
            let after = Summary::of(&key, Some(object));
            trees.change(&Change { partition, key, before, after });
            if counter % 20 == 0
                && let Some(mut building) = trees.next_to_build()
            {
                let in_partition = |key: &Bytes| {
                    crate::model::ring::partition_of(key, PARTITIONS) == building.partition.0
                };
                let rest = objects.range::<Bytes, _>(building.next.clone()..);
                let rest: Vec<_> = rest.filter(|(key, _)| in_partition(key)).take(8).collect();
                // Add 7 keys in each step. The eighth, if there is one, is where the next step begins.
                for (key, object) in rest.iter().take(7) {
                    building.add(key, PARTITIONS, object);
                }
                match rest.get(7) {
                    Some((next, _)) => trees.pause_building((*next).clone(), building),
                    None => trees.finish_building(building),
                }
            }
        }
        assert!(!trees.are_due());
        for (partition, tree) in trees.iter() {
            let expected = build(&objects, partition);
            assert_eq!(tree.root(), expected.root());
            assert_eq!(tree.live_keys(), expected.live_keys());
            assert_eq!(tree.tombstones(), expected.tombstones());
            for buckets in [1, 16, 256, LEAVES] {
                assert_eq!(tree.buckets(buckets), expected.buckets(buckets));
            }
        }
    }

    #[test]
    fn a_delete_beside_a_value_changes_the_tree() {
        let partition = PartitionId(crate::model::ring::partition_of(&key(0), PARTITIONS));
        let mut object = Object::default();
        let trees = [(1, Some(Bytes::from_static(b"v"))), (2, None)].map(|(counter, value)| {
            let sibling = Sibling { stamp: Stamp(1), value, expires: None };
            object.write(&Context::default(), Dot { actor: Incarnation(1), counter }, sibling);
            build(&[(key(0), object.clone())].into(), partition)
        });
        assert_ne!(trees[0].root(), trees[1].root());
        assert_ne!(trees[0].buckets(16), trees[1].buckets(16));
    }

    #[test]
    fn for_any_number_of_buckets_exactly_the_one_with_the_difference_differs() {
        let value = |counter| {
            let mut object = Object::default();
            let value = Some(Bytes::from_static(b"v"));
            let sibling = Sibling { stamp: Stamp(1), value, expires: None };
            object.write(&Context::default(), Dot { actor: Incarnation(1), counter }, sibling);
            object
        };
        let mut objects: BTreeMap<Bytes, Object> =
            (0..500).map(|at| (key(at), value(at))).collect();
        let changed = key(77);
        let partition = PartitionId(crate::model::ring::partition_of(&changed, PARTITIONS));
        let before = build(&objects, partition);
        objects.insert(changed.clone(), value(1_000));
        let after = build(&objects, partition);
        for buckets in [1, 2, 16, 128, LEAVES] {
            let before = before.buckets(buckets);
            let after = after.buckets(buckets);
            let differ: Vec<usize> = (0..buckets).filter(|at| before[*at] != after[*at]).collect();
            assert_eq!(differ, [bucket_of(&changed, PARTITIONS, buckets)]);
        }
    }
}
