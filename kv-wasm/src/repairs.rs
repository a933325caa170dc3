//! What a node has yet to repair, for the inspector.

use kv_core::collections::Set;
use kv_core::eventual::ComparisonView;
use kv_core::node::NodeView;
use kv_core::text::of_bytes as text;
use kv_sim::World;
use serde::Serialize;
use tsify::Tsify;

use crate::inspect::live_writes;
use crate::lines::Names;

/// The most comparisons that are shown.
const COMPARISONS_SHOWN: usize = 4;
/// The most different keys of a comparison that are shown.
const KEYS_SHOWN: usize = 8;

/// How far the copies on a node are from those of the other owners. The node's hints are in the frame.
#[derive(Clone, Debug, Serialize, Tsify)]
pub struct RepairObject {
    /// The number of live keys that the node stores for other owners.
    pub unowned_keys: u64,
    /// The number of deleted keys that are still stored as tombstones.
    pub tombstones: u64,
    /// The number of pairs of a partition and another owner whose values differ.
    pub differences: u64,
    /// How long the oldest of these differences has existed, in microseconds.
    pub oldest_difference_us: Option<u64>,
    /// The first comparisons that have found a difference which still exists.
    pub comparisons: Vec<ComparisonObject>,
}

/// A comparison of the Merkle trees of a partition on two owners.
#[derive(Clone, Debug, Serialize, Tsify)]
pub struct ComparisonObject {
    /// The name of the other owner.
    pub peer: String,
    /// The partition.
    pub partition: u16,
    /// The number of buckets in each tree.
    pub buckets: u32,
    /// The numbers of the buckets that differ, in order.
    pub different_buckets: Vec<u32>,
    /// Whether a second comparison has confirmed this, so that the keys in these buckets are compared.
    pub confirmed: bool,
    /// The number of keys in these buckets.
    pub keys: u64,
    /// The first keys whose values differ.
    pub different_keys: Vec<String>,
}

impl RepairObject {
    /// What a node has yet to repair. `keys` contains all keys that may exist.
    pub(crate) fn of(world: &World, view: &NodeView, keys: &Set<Vec<u8>>, names: &Names) -> Self {
        let repairs = &view.repairs;
        let node = names.index(view.node);
        let describe = |view: &ComparisonView| comparison(world, node?, view, keys, names);
        let comparisons = repairs.comparisons.iter().filter_map(describe);
        Self {
            unowned_keys: repairs.unowned_keys,
            tombstones: repairs.tombstones,
            differences: repairs.differences,
            oldest_difference_us: repairs.oldest_difference.map(|age| age.0),
            comparisons: comparisons.take(COMPARISONS_SHOWN).collect(),
        }
    }
}

/// A comparison of a node with another owner. `None` if that one is down, or if their values have become
/// equal.
fn comparison(
    world: &World,
    node: u16,
    view: &ComparisonView,
    keys: &Set<Vec<u8>>,
    names: &Names,
) -> Option<ComparisonObject> {
    let peer = names.index(view.peer).filter(|peer| world.is_up(*peer))?;
    let partitions = world.config().partitions;
    let (mut count, mut different_keys) = (0, Vec::new());
    for key in keys.iter().filter(|key| view.contains(key, partitions)) {
        let (mine, theirs) = (live_writes(world, node, key), live_writes(world, peer, key));
        count += u64::from(!mine.is_empty() || !theirs.is_empty());
        if mine != theirs {
            different_keys.push(text(key));
        }
    }
    different_keys.truncate(KEYS_SHOWN);
    (!different_keys.is_empty()).then(|| ComparisonObject {
        peer: names.name(view.peer),
        partition: view.partition.0,
        buckets: view.buckets,
        different_buckets: view.different.clone(),
        confirmed: view.confirmed,
        keys: count,
        different_keys,
    })
}
