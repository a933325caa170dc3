//! Counts the nodes that have answered towards a read or write quorum.
//!
//! In a strict quorum, only owners count. In a *sloppy* one, each owner that is down gets a *stand-in*: the next member
//! on the ring that is no owner and can be reached. The answer of a stand-in counts in place of its owner's.

use alloc::vec::Vec;

use crate::eventual::Env;
use crate::model::id::{NodeId, PartitionId};
use crate::model::ring::quorums::Need;
use crate::primitives::injected_bugs::{Bug, is_injected};

/// The owners of a partition, of which `need` must answer.
#[derive(Clone, Debug, Default)]
pub(super) struct Quorum {
    pub(super) nodes: Vec<NodeId>,
    pub(super) need: u64,

    /// The nodes that may confirm in place of those that are down.
    pub(super) stand_ins: StandIns,
}

impl Quorum {
    pub(super) fn new(need: Need<NodeId>, stand_ins: StandIns) -> Self {
        Self { nodes: need.members, need: need.answers, stand_ins }
    }

    /// How many owners have confirmed, in person or through a stand-in.
    pub(super) fn count(&self, has_confirmed: impl Fn(&NodeId) -> bool) -> u64 {
        self.stand_ins.count(&self.nodes, has_confirmed)
    }

    /// Like [`Self::count`], without the stand-ins.
    pub(super) fn count_owners(&self, has_confirmed: impl Fn(&NodeId) -> bool) -> u64 {
        StandIns::default().count(&self.nodes, has_confirmed)
    }
}

/// Owners that are down, each with the node that stands in for it. Nobody stands in for two.
#[derive(Clone, Debug, Default)]
pub(super) struct StandIns(Vec<StandIn>);

#[derive(Clone, Copy, Debug)]
struct StandIn {
    owner: NodeId,
    node: NodeId,
}

impl StandIns {
    /// Chooses the next members on the ring that can be reached.
    pub(super) fn choose(env: &Env<'_>, partition: PartitionId) -> Self {
        let owners = env.layout.writers(partition);
        let can_stand_in =
            |node: &NodeId| env.peers.reachable().contains(node) && !owners.contains(node);
        // Without a limit, the list has all members, in the order in which the partition prefers them.
        let members = env.layout.ring.preference_list(partition, u64::MAX);
        let candidates = members
            .into_iter()
            .filter(can_stand_in)
            .flat_map(|node| core::iter::repeat_n(node, owners_per_stand_in()));

        // If the candidates run out, the remaining owners get no stand-in.
        let counted = env.layout.writers_without_learners(partition);
        let down = counted.iter().filter(|owner| !env.peers.reachable().contains(owner));
        Self(down.zip(candidates).map(|(&owner, node)| StandIn { owner, node }).collect())
    }

    /// How many of these owners have confirmed, either in person or through their stand-in.
    fn count(&self, owners: &[NodeId], has_confirmed: impl Fn(&NodeId) -> bool) -> u64 {
        let is_represented = |owner: &NodeId| {
            has_confirmed(owner)
                || self.standing_in_for(*owner).is_some_and(|node| has_confirmed(&node))
        };
        owners.iter().filter(|owner| is_represented(owner)).count() as u64
    }

    /// The node that stands in for an owner, if any.
    fn standing_in_for(&self, owner: NodeId) -> Option<NodeId> {
        let stand_in = self.0.iter().find(|stand_in| stand_in.owner == owner)?;
        Some(stand_in.node)
    }

    /// Whether this node stands in for an owner.
    pub(super) fn contains(&self, node: NodeId) -> bool {
        self.nodes().any(|stand_in| stand_in == node)
    }

    /// All nodes that stand in for an owner.
    pub(super) fn nodes(&self) -> impl Iterator<Item = NodeId> {
        self.0.iter().map(|stand_in| stand_in.node)
    }
}

/// Always 1, unless the injected bug lets one node count for two owners.
fn owners_per_stand_in() -> usize {
    if is_injected(Bug::StandInCountsTwice) { 2 } else { 1 }
}
