//! Counts nodes towards a quorum. In a sloppy one, a stand-in counts for an owner that is down.

use alloc::vec::Vec;

use crate::eventual::Env;
use crate::model::id::{NodeId, PartitionId};
use crate::primitives::injected_bugs::{Bug, is_injected};

/// Nodes of which a certain number must confirm.
#[derive(Clone, Debug, Default)]
pub(super) struct Quorum {
    pub(super) nodes: Vec<NodeId>,
    pub(super) need: u64,
    /// Those that may confirm in place of others.
    pub(super) stand_ins: StandIns,
}

impl Quorum {
    pub(super) fn count(&self, among: impl Fn(&NodeId) -> bool) -> u64 {
        self.stand_ins.count(&self.nodes, among)
    }

    /// Like [`Self::count`], without the stand-ins.
    pub(super) fn count_owners(&self, among: impl Fn(&NodeId) -> bool) -> u64 {
        StandIns::default().count(&self.nodes, among)
    }
}

/// Owners that are down, each with the node that stands in for it. Nobody stands in for two.
#[derive(Clone, Debug, Default)]
pub(super) struct StandIns(Vec<(NodeId, NodeId)>);

impl StandIns {
    /// Chooses the next members on the ring that can be reached.
    pub(super) fn choose(env: &Env<'_>, partition: PartitionId) -> Self {
        let owners = env.layout.writers(partition);
        let is_free =
            |node: &NodeId| env.peers.reachable().contains(node) && !owners.contains(node);
        let all = env.layout.ring.preference_list(partition, u64::MAX);
        let mut free = all
            .into_iter()
            .filter(is_free)
            .flat_map(|node| core::iter::repeat_n(node, owners_per_stand_in()));
        let down = owners.iter().filter(|owner| !env.peers.reachable().contains(owner));
        let stand_in = |owner: &NodeId| Some((*owner, free.next()?));
        Self(down.map_while(stand_in).collect())
    }

    /// How many of these nodes are among others, themselves or through the node that stands in for them.
    fn count(&self, nodes: &[NodeId], among: impl Fn(&NodeId) -> bool) -> u64 {
        let stand_in = |owner: &NodeId| self.0.iter().find(|(down, _)| down == owner);
        let counts =
            |node: &&NodeId| among(node) || stand_in(node).is_some_and(|(_, other)| among(other));
        nodes.iter().filter(counts).count() as u64
    }

    /// Whether this node stands in for an owner.
    pub(super) fn contains(&self, node: NodeId) -> bool {
        self.nodes().any(|stand_in| stand_in == node)
    }

    /// All nodes that stand in for an owner.
    pub(super) fn nodes(&self) -> impl Iterator<Item = NodeId> {
        self.0.iter().map(|(_, stand_in)| *stand_in)
    }
}

fn owners_per_stand_in() -> usize {
    if is_injected(Bug::StandInCountsTwice) { 2 } else { 1 }
}
