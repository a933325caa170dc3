//! Finds the nodes that store a key of any keyspace.

use alloc::vec::Vec;

use kv_core::model::id::NodeId;
use kv_core::model::ring::layout::Layout;
use kv_core::model::{Keyspace, causality};

use crate::World;

impl World {
    /// The latest layout that a running node knows.
    #[must_use]
    pub fn layout(&self) -> Option<&Layout> {
        let layouts = (0..self.nodes()).filter_map(|node| self.node(node)?.layout());
        layouts.max_by_key(|layout| layout.epoch)
    }

    /// The nodes that should store a key in that layout, in the order of their indices.
    #[must_use]
    pub fn replicas(&self, keyspace: Keyspace, key: &[u8]) -> Vec<u16> {
        let Some(layout) = self.layout() else { return Vec::new() };
        let ids: Vec<NodeId> = match (keyspace, layout.shard_of(key)) {
            (Keyspace::Eventual, _) => layout.owners(layout.ring.partition_of(key)),
            (Keyspace::Strong, Some(shard)) => layout.holders(shard).collect(),
            (Keyspace::Strong, None) => Vec::new(),
            (Keyspace::Causal, _) => layout.causal.replicas(causality::partition_of(key)).collect(),
        };
        (0..self.nodes()).filter(|node| ids.contains(&self.node_id(*node))).collect()
    }
}
