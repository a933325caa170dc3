//! What a node shows of its repairs: what other owners have missed, and where their copies differ.

use alloc::vec::Vec;

use super::KnownDifference;
use crate::collections::Set;
use crate::eventual::Eventual;
use crate::eventual::merkle::{Tree, bucket_of};
use crate::model::id::{NodeId, PartitionId};
use crate::model::ring;
use crate::model::ring::layout::Layout;
use crate::model::time::{Micros, Mono};

/// The maximum number of comparisons in a view.
const COMPARISONS_MAX: usize = 16;

/// What one node stores of the `eventual` keyspace, and how far its copies are from those of other owners.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RepairView {
    /// How many writes wait for each owner that has missed some, in the order of ids.
    pub missed: Vec<(NodeId, u64)>,
    /// The number of live keys in the partitions that this node owns.
    pub owned_keys: u64,
    /// The number of these partitions. After a start, it grows as the node reads them again.
    pub owned_partitions: u64,
    /// The number of live keys that this node stores for other owners.
    pub unowned_keys: u64,
    /// The number of live keys here that have fewer reachable copies than owners.
    pub under_replicated_keys: u64,
    /// The bytes that hinted handoff and anti-entropy have sent and received since the node started.
    pub traffic_bytes: u64,
    /// The number of deleted keys that are still stored as tombstones.
    pub tombstones: u64,
    /// The number of pairs of a partition and another owner whose values differ.
    pub differences: u64,
    /// How long the oldest of these differences has existed.
    pub oldest_difference: Option<Micros>,
    /// The first of these differences, in the order of owners and partitions.
    pub comparisons: Vec<ComparisonView>,
}

/// What a node knows about a partition of which another owner holds different values.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ComparisonView {
    /// The other owner.
    pub peer: NodeId,
    /// The partition whose copies were compared.
    pub partition: PartitionId,
    /// The number of buckets in each of the two Merkle trees.
    pub buckets: u32,
    /// The numbers of the buckets that differ, ascending.
    pub different: Vec<u32>,
    /// Whether a second comparison has confirmed this, so that the keys in these buckets are compared.
    pub confirmed: bool,
}

/// The Merkle tree of a partition on one node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TreeView {
    /// The hash of the whole partition.
    pub root: u64,
    /// The hash of each bucket. That of an empty one is 0.
    pub buckets: Vec<u64>,
}

impl TreeView {
    /// The bucket of a key in trees with this number of buckets. The ring has `partitions` partitions.
    #[must_use]
    pub fn bucket_of(key: &[u8], partitions: u16, buckets: usize) -> usize {
        bucket_of(key, partitions, buckets)
    }
}

impl RepairView {
    /// The number of writes that wait for owners that have missed them.
    #[must_use]
    pub fn missed_writes(&self) -> u64 {
        self.missed.iter().map(|(_, writes)| writes).sum()
    }
}

impl ComparisonView {
    /// Whether a key is in one of the buckets that differ. The ring has `partitions` partitions.
    #[must_use]
    pub fn contains(&self, key: &[u8], partitions: u16) -> bool {
        let bucket = bucket_of(key, partitions, self.buckets as usize) as u32;
        ring::partition_of(key, partitions) == self.partition.0
            && self.different.binary_search(&bucket).is_ok()
    }
}

impl Eventual {
    /// The Merkle tree of a partition, with this number of buckets. `None` until it has been built.
    #[must_use]
    pub fn tree(&self, partition: PartitionId, buckets: usize) -> Option<TreeView> {
        let tree = self.trees.get(partition)?;
        Some(TreeView { root: tree.root(), buckets: tree.buckets(buckets) })
    }

    /// The number of live keys in a partition.
    #[must_use]
    pub fn live_keys(&self, partition: PartitionId) -> u64 {
        self.trees.get(partition).map_or(0, Tree::live)
    }

    /// How many writes wait for each owner that has missed some.
    #[must_use]
    pub fn missed_writes(&self) -> Vec<(NodeId, u64)> {
        self.hints.missed_writes()
    }

    /// Describes what this node has yet to repair.
    #[must_use]
    pub fn repairs(&self, layout: &Layout, reachable: &Set<NodeId>, now: Mono) -> RepairView {
        let is_owner = |partition| layout.writers(partition).contains(&self.me);
        let (owned, unowned): (Vec<_>, Vec<_>) =
            self.trees.iter().partition(|(partition, _)| is_owner(*partition));
        let keys = |trees: &[(PartitionId, &Tree)]| trees.iter().map(|(_, tree)| tree.live()).sum();
        let differences = &self.comparisons.differences;
        let oldest = differences.values().map(|difference| difference.since).min();
        let lacks_copy = |(partition, tree): &&(PartitionId, &Tree)| {
            let copies = || {
                layout.readers(*partition).iter().filter(|node| reachable.contains(*node)).count()
            };
            tree.live() > 0 && copies() < layout.owners(*partition).len()
        };
        RepairView {
            under_replicated_keys: owned
                .iter()
                .filter(lacks_copy)
                .map(|(_, tree)| tree.live())
                .sum(),
            traffic_bytes: self.repair_bytes,
            missed: self.hints.missed_writes(),
            owned_keys: keys(&owned),
            owned_partitions: owned.len() as u64,
            unowned_keys: keys(&unowned),
            tombstones: self.trees.iter().map(|(_, tree)| tree.tombstones().len() as u64).sum(),
            differences: differences.len() as u64,
            oldest_difference: oldest.map(|since| now - since),
            comparisons: differences.iter().take(COMPARISONS_MAX).map(comparison).collect(),
        }
    }
}

fn comparison(
    (&(peer, partition), difference): (&(NodeId, PartitionId), &KnownDifference),
) -> ComparisonView {
    ComparisonView {
        peer,
        partition,
        buckets: difference.buckets as u32,
        different: difference.numbers.clone(),
        confirmed: difference.confirmed,
    }
}
