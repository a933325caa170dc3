//! The comparisons of Merkle trees that the inspector shows. Only a simulation can name the keys that differ,
//! because that takes the copies of both nodes.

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

/// A comparison of the Merkle trees of a partition on two owners.
#[derive(Clone, Debug, Serialize, Tsify)]
pub struct ComparisonObject {
    /// The name of the other owner.
    pub peer: String,
    /// The partition whose copies were compared.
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

/// The first comparisons of a node whose differences still exist. `keys` contains all keys that may exist.
pub(crate) fn comparisons(
    world: &World,
    view: &NodeView,
    keys: &Set<Vec<u8>>,
    names: &Names,
) -> Vec<ComparisonObject> {
    let node = names.index(view.node);
    let describe = |view: &ComparisonView| comparison(world, node?, view, keys, names);
    view.repairs.comparisons.iter().filter_map(describe).take(COMPARISONS_SHOWN).collect()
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
