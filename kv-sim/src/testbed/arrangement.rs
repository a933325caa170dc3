//! Gives a simulated cluster the layout of a real one.
//!
//! Who owns what depends on the names of the members and on their history, so the same members are not enough. The
//! simulator stops all nodes, and writes the layout into the folder of the first, as a recovery does. No data moves
//! with it, so this must happen before any is written.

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
    /// The node that claims each partition of `eventual`.
    pub ring: Vec<u16>,
    /// The replicas of each shard of `strong`.
    pub strong: Vec<Vec<u16>>,
    /// The replicas of each shard of `causal`. If there are none, that keyspace stays as it is.
    pub causal: Vec<Vec<u16>>,
}

impl Arrangement {
    /// The layout with this arrangement, if it fits the cluster.
    pub(super) fn applied_to(&self, mut layout: Layout, ids: &[NodeId]) -> Option<Layout> {
        let id = |node: &u16| ids.get(usize::from(*node)).copied();
        let sets = |lists: &[Vec<u16>]| -> Option<Vec<BTreeSet<NodeId>>> {
            lists.iter().map(|it| it.iter().map(id).collect()).collect()
        };
        let sizes =
            [self.placements.len(), layout.members.len(), self.ring.len(), self.strong.len()];
        if sizes != [ids.len(), ids.len(), layout.ring.partitions().into(), layout.shards.len()]
            || !layout.is_settled()
        {
            return None;
        }
        let placements: BTreeMap<NodeId, Placement> =
            ids.iter().copied().zip(self.placements.clone()).collect();
        for (node, placement) in &placements {
            let is_plain =
                placement.zone.chars().all(|it| it.is_alphanumeric() || "-_.".contains(it));
            layout
                .members
                .get_mut(node)
                .filter(|_| is_plain && placement.check().is_ok())?
                .placement = placement.clone();
        }
        layout.epoch = Epoch(layout.epoch.0 + 1);
        layout.ring =
            Ring::with_claimants(self.ring.iter().map(id).collect::<Option<_>>()?, &placements);
        for (shard, replicas) in layout.shards.iter_mut().zip(sets(&self.strong)?) {
            (shard.replicas, shard.since, shard.settled) = (replicas, layout.epoch, false);
        }
        if !self.causal.is_empty() {
            layout.causal =
                layout.sharding_after(&ShardingChange::Assign(sets(&self.causal)?)).ok()?;
        }
        Some(layout)
    }
}
