//! Gives a simulated cluster the layout of a real one.
//!
//! A *layout* says which member owns which keys. It depends on the names of the members and on the order of past
//! changes, so starting the same number of nodes is not enough. An [`Arrangement`] describes the real layout, and names
//! nodes by their indices. To apply it, the testbed stops all nodes and writes the new layout into the folder of the
//! first, as a recovery from a lost majority does. No data moves with the layout, so this must happen before any is
//! written.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use kv_core::model::id::{Epoch, NodeId};
use kv_core::model::ring::layout::Layout;
use kv_core::model::ring::sharding::ShardingChange;
use kv_core::model::ring::{Placement, Ring};
use serde::{Deserialize, Serialize};

/// Where the nodes are, and what each of them stores.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Arrangement {
    /// The weight and the zone of each node.
    pub placements: Vec<Placement>,
    /// The first owner of each partition of `eventual`. The other owners follow from the ring.
    pub ring: Vec<u16>,
    /// The replicas of each shard of `strong`.
    pub strong: Vec<Vec<u16>>,
    /// The replicas of each shard of `causal`. If there are none, that keyspace stays as it is.
    pub causal: Vec<Vec<u16>>,
}

impl Arrangement {
    /// The layout with this arrangement. `ids` has the id of each node. Returns `None` if the arrangement does not fit
    /// the cluster, or if the cluster is still carrying out an earlier change.
    pub(super) fn applied_to(&self, mut layout: Layout, ids: &[NodeId]) -> Option<Layout> {
        if !self.has_sizes_of(&layout, ids.len()) || !layout.is_settled() {
            return None;
        }

        let placements: BTreeMap<NodeId, Placement> =
            ids.iter().copied().zip(self.placements.clone()).collect();
        for (node, placement) in &placements {
            if !is_valid(placement) {
                return None;
            }
            layout.members.get_mut(node)?.placement = placement.clone();
        }

        layout.epoch = Epoch(layout.epoch.0 + 1);
        layout.ring = Ring::with_claimants(ids_of(&self.ring, ids)?, &placements);

        // Each shard of `strong` gets its replicas as a change that its Raft group has yet to carry out.
        for (shard, replicas) in layout.shards.iter_mut().zip(replica_sets(&self.strong, ids)?) {
            shard.replicas = replicas;
            shard.since = layout.epoch;
            shard.settled = false;
        }

        if !self.causal.is_empty() {
            let change = ShardingChange::Assign(replica_sets(&self.causal, ids)?);
            layout.causal = layout.sharding_after(&change).ok()?;
        }
        Some(layout)
    }

    /// Whether all nodes are members, and the arrangement has an entry for each node, partition and shard of `strong`.
    fn has_sizes_of(&self, layout: &Layout, nodes: usize) -> bool {
        layout.members.len() == nodes
            && self.placements.len() == nodes
            && self.ring.len() == usize::from(layout.ring.partitions())
            && self.strong.len() == layout.shards.len()
    }
}

/// Whether a member may have this placement, and its zone can be written in the command `arrange`.
fn is_valid(placement: &Placement) -> bool {
    let is_plain = |char: char| char.is_alphanumeric() || "-_.".contains(char);
    placement.zone.chars().all(is_plain) && placement.check().is_ok()
}

/// Translates the indices of nodes into their ids; `None` if an index is out of range.
fn ids_of<Collection: FromIterator<NodeId>>(nodes: &[u16], ids: &[NodeId]) -> Option<Collection> {
    nodes.iter().map(|node| ids.get(usize::from(*node)).copied()).collect()
}

/// Like [`ids_of`], for the replicas of each shard.
fn replica_sets(shards: &[Vec<u16>], ids: &[NodeId]) -> Option<Vec<BTreeSet<NodeId>>> {
    shards.iter().map(|replicas| ids_of(replicas, ids)).collect()
}
