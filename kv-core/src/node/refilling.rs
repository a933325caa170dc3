//! Tells whether this node is *refilling*: it has lost data, has joined its cluster again under a new identity
//! (*incarnation*), and is still getting back its copies of the data and its votes in the Raft groups.
//!
//! A refilling node is not ready for clients, unless all that it still lacks must come from members that are down. The
//! node brings its flag up to date at its start, and in each review.

use super::{METADATA, Node};
use crate::model::id::{NodeId, Replica};
use crate::model::message::raft::Membership;
use crate::model::ring::layout::Layout;
use crate::model::ring::moves::{Move, Stage};
use crate::raft::Group;
use crate::raft::groups::Groups;

/// Whether a node refills now. `Node::is_refilling` holds the previous result.
pub(super) fn is_refilling(node: &Node) -> bool {
    let me = node.cluster.hello().replica();
    let Some(layout) = node.cluster.layout_as_member() else { return false };
    let was_refilling = node.is_refilling;

    // Any new member lacks copies at first. So a missing copy only prolongs a refill, and does not begin one.
    layout.is_refilling(me.node)
        || node.groups.iter().any(|group| has_former_incarnation_as_voter(group, me))
        || (was_refilling && lacks_copy(me, layout, &node.groups))
}

/// Whether a refilling node can get no further until a member that is down returns. It then serves as well as any other
/// node, because its remaining partitions do not count yet.
pub(super) fn waits_only_for_absent_members(node: &Node) -> bool {
    let me = node.cluster.hello().replica();
    let Some(layout) = node.cluster.layout_as_member() else { return false };
    let is_down = |member: NodeId| member != me.node && !node.peers.gossip().is_trusted(member);
    // Before cluster version 5, no partition counts until the whole move has ended.
    let Some(Move { stage: Stage::ByPartition { partitions, .. }, .. }) = &layout.moving else {
        return false;
    };

    let mut lacking = partitions.keys().copied().filter(|partition| {
        layout.owners(*partition).contains(&me.node)
            && !layout.readers(*partition).contains(&me.node)
    });
    layout.members.keys().copied().any(is_down)
        && lacking.all(|partition| layout.senders(partition).any(is_down))
        && !node.groups.iter().any(|group| has_former_incarnation_as_voter(group, me))
        && !lacks_copy(me, layout, &node.groups)
}

fn has_former_incarnation_as_voter(group: &Group, me: Replica) -> bool {
    let Membership { voters, outgoing, .. } = group.membership();
    voters.iter().chain(outgoing).any(|voter| voter.node == me.node && *voter != me)
}

/// Whether the node has yet to get its copy of the metadata group, of a shard of `strong`, or of its part of `causal`.
fn lacks_copy(me: Replica, layout: &Layout, groups: &Groups) -> bool {
    let metadata = groups.get(METADATA).and_then(Group::committed_membership);
    let lacks_metadata = metadata.is_none_or(|membership| !membership.contains(me));
    let lacks_strong =
        layout.shards.iter().any(|shard| !shard.settled && shard.replicas.contains(&me.node));
    let lacks_causal =
        layout.causal.shard_of(me.node).is_some() && !layout.causal.progress.contains_key(&me.node);
    lacks_metadata || lacks_strong || lacks_causal
}
