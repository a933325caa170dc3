//! When a member may be removed. Without force, it must be reachable to hand over what it holds, and no shard may be
//! left without a majority of reachable replicas.

use alloc::collections::BTreeSet;

use crate::cluster::{PendingChange, change};
use crate::model::error::Conflict;
use crate::model::id::{NodeId, ShardId};
use crate::model::message::cluster::ClusterCommand;
use crate::model::ring::layout::{Layout, Shard};
use crate::node::NodeView;

/// The change that removes a member. An unknown node gets a placeholder, and proposing the change then fails.
///
/// The change names the member's present *incarnation*, which identifies its data folder. So if the node joins again
/// with a new folder, the change counts as done, and does not remove the new member.
pub(super) fn change(layout: Option<&Layout>, node: NodeId, force: bool) -> PendingChange {
    let member = layout.and_then(|layout| layout.members.get(&node));
    let incarnation = member.map(|member| member.incarnation).unwrap_or_default();
    PendingChange::Remove { node, incarnation, force }
}

/// Why a member cannot be removed without force, if there is a reason.
pub(super) fn obstacle(
    layout: &Layout,
    reachable: &BTreeSet<NodeId>,
    node: NodeId,
) -> Option<Conflict> {
    let member = layout.members.get(&node)?;
    if member.leaving {
        return None; // The removal has already begun. A repeated request waits for its end.
    }
    if !reachable.contains(&node) {
        return Some(Conflict::CannotHandOver { member: member.name.as_str().into() });
    }
    let shard = first_shard_without_majority(layout, reachable, node)?;
    Some(Conflict::NeededForMajority { member: member.name.as_str().into(), shard })
}

impl NodeView {
    /// Why this node would refuse to remove a member without force, if there is a reason.
    #[must_use]
    pub fn obstacle_to_removal(&self, node: NodeId) -> Option<Conflict> {
        obstacle(self.layout.as_ref()?, &self.reachable(), node)
    }
}

/// The first shard that has no majority of reachable replicas, either now or after the removal. A shard needs the
/// first majority to move off the leaving member, and the second to go on serving.
fn first_shard_without_majority(
    layout: &Layout,
    reachable: &BTreeSet<NodeId>,
    leaving: NodeId,
) -> Option<ShardId> {
    let removal = ClusterCommand::RemoveMember { node: leaving, force: false };
    // A removal that is invalid, or changes nothing, is dealt with when it is proposed.
    let Ok(Some(after)) = change::apply(layout, &removal) else { return None };
    let has_majority = |shard: &Shard| {
        let up = shard.replicas.iter().filter(|node| reachable.contains(node)).count();
        up > shard.replicas.len() / 2
    };
    let mut pairs = layout.shards.iter().zip(&after.shards);
    let stuck = pairs.position(|(before, after)| !has_majority(before) || !has_majority(after))?;
    u32::try_from(stuck).ok().map(ShardId)
}
