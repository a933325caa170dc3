//! Readiness: whether this node should get clients.
//!
//! Readiness is about this node alone. If other members are down, some keys may be unavailable, but no node would
//! serve them better. A load balancer that dropped all nodes would turn a partial outage into a total one.
//!
//! [`check`] goes through the reasons in [`NotReady`], and returns the first that applies. One of them is that the node
//! is *refilling*: it has lost data, has joined its cluster again under a new identity (*incarnation*), and is still
//! getting back its copies of the data and its votes in the Raft groups.

use alloc::boxed::Box;
use alloc::format;

use thiserror::Error;

use super::{Node, NodeView, refilling};
use crate::cluster::Cluster;
use crate::model::error::Code;
use crate::model::id::{GroupId, NodeId, ShardId};
use crate::model::ring::layout::Layout;
use crate::model::settings::Setting;
use crate::model::time::Micros;
use crate::peers::Peers;
use crate::raft::Group;
use crate::raft::groups::Groups;

/// Why a node is not ready.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[allow(missing_docs, reason = "each message describes its variant and the fields")]
pub enum NotReady {
    #[error("this node is not a member of a cluster yet; {waits_for}")]
    Joining { waits_for: Box<str> },
    #[error("this node is being removed from its cluster; use another node")]
    Leaving,
    #[error(
        "this node was removed from its cluster; use another node. To join again, start this one with an empty data folder and --join"
    )]
    Removed,
    #[error("this node is stopping; use another node")]
    Stopping,
    #[error(
        "the disk of this node does not finish its reads or writes; check the disk, and use another node"
    )]
    DiskStalled,
    #[error(
        "this node reaches only {reached} of {members} members, including itself; check the network and the other nodes"
    )]
    Disconnected { reached: usize, members: usize },
    #[error("this node reaches too few members, and links are refused: {reason}")]
    Refused { reason: Box<str> },
    #[error("the nodes are in two clusters; keep all data folders, and see kv status")]
    TwoClusters,
    #[error(
        "this node has lost data, and does not have its copies and votes back yet; if this lasts, see kv status"
    )]
    Refilling,
    #[error(
        "a round trip from this node to {to} takes nearly as long as a request may; check the network, and use another node"
    )]
    TooFar { to: Box<str> },
    #[error("this node is catching up with the metadata group; try again shortly")]
    MetadataBehind,
    #[error("this node is catching up with shard {} of the strong keyspace; try again shortly", .0.0)]
    ShardBehind(ShardId),
    #[error("this node is catching up with its shard of the causal keyspace; try again shortly")]
    CausalBehind,
    #[error("this node has other data in Raft group {} than the other replicas; see kv status", .0.0)]
    ReplicaDiffers(GroupId),
    #[error(
        "the metadata group has not confirmed the users of this node lately; check the link to its leader"
    )]
    UsersUnconfirmed,
}

impl NotReady {
    /// The stable name of the cause.
    #[must_use]
    pub fn code(&self) -> Code {
        match self {
            Self::Joining { .. } | Self::Leaving | Self::Removed => Code::NotMember,
            Self::Stopping | Self::DiskStalled => Code::NodeStopped,
            Self::Disconnected { .. }
            | Self::Refused { .. }
            | Self::TwoClusters
            | Self::TooFar { .. } => Code::NoQuorum,
            Self::Refilling | Self::MetadataBehind | Self::ShardBehind(_) | Self::CausalBehind => {
                Code::CatchingUp
            }
            Self::UsersUnconfirmed => Code::NoLeader,
            Self::ReplicaDiffers(_) => Code::DataUnreadable,
        }
    }
}

impl NodeView {
    /// Makes the reason more precise if the node is not ready for lack of links.
    ///
    /// `refusal` says why a peer refuses links. Only the server knows that, because the core opens no connections.
    pub fn explain_missing_links(&mut self, refusal: &str) {
        let reason = crate::primitives::text::line(refusal);
        if let Some(waits_for) = &mut self.waits_for {
            *waits_for = format!("links are refused: {reason}. Meanwhile, {waits_for}");
            self.not_ready = Some(NotReady::Joining { waits_for: waits_for.as_str().into() });
        } else if let Some(NotReady::Disconnected { .. }) = self.not_ready {
            self.not_ready = Some(NotReady::Refused { reason: reason.into() });
        }
    }
}

/// Finds the first reason why a node is not ready.
pub(super) fn check(node: &Node) -> Result<(), NotReady> {
    let layout = check_membership(&node.cluster)?;
    check_condition(node)?;
    check_links(node, layout)?;
    if node.is_refilling && !refilling::waits_only_for_absent_members(node) {
        return Err(NotReady::Refilling);
    }
    if let Some(member) = too_far_member(node, layout) {
        return Err(NotReady::TooFar { to: layout.name_of(member).into() });
    }
    check_replicas(node, layout)
}

/// Returns the layout, if this node is a member that stays.
fn check_membership(cluster: &Cluster) -> Result<&Layout, NotReady> {
    let Some(layout) = cluster.layout_as_member() else {
        let was_removed = cluster.layout().is_some();
        if was_removed {
            return Err(NotReady::Removed);
        }
        return Err(NotReady::Joining { waits_for: cluster.waits_for().into() });
    };

    // Requests that are open when the removal ends will fail, so clients must go elsewhere before that.
    if layout.leaving().any(|member| member == cluster.hello().node) {
        return Err(NotReady::Leaving);
    }
    Ok(layout)
}

/// Checks that the node goes on running, and that its disk works.
fn check_condition(node: &Node) -> Result<(), NotReady> {
    if node.watchdog.is_stopping() || node.halted.is_some() {
        return Err(NotReady::Stopping);
    }
    if node.watchdog.is_stalled() {
        return Err(NotReady::DiskStalled);
    }
    Ok(())
}

/// Checks that the node is in the right cluster, and reaches enough of its members.
fn check_links(node: &Node, layout: &Layout) -> Result<(), NotReady> {
    let Node { cluster, peers, .. } = node;
    let was_founded_by_mistake = cluster.older_cluster().is_some();
    if was_founded_by_mistake {
        return Err(NotReady::TwoClusters);
    }

    let reached = peers.reachable().len();
    let members = layout.members.len();
    // Exactly half of the members is enough: if the cluster splits in the middle, no other node reaches more.
    let reaches_under_half = 2 * reached < members;
    if reaches_under_half {
        if cluster.linked().values().any(|peer| node.inspect().is_in_other_cluster(peer)) {
            return Err(NotReady::TwoClusters);
        }
        return Err(NotReady::Disconnected { reached, members });
    }
    Ok(())
}

/// Checks that the node's copies of the data and of the users are right and up to date.
fn check_replicas(node: &Node, layout: &Layout) -> Result<(), NotReady> {
    let Node { peers, groups, replica_checks, keyspaces, .. } = node;

    // The replicas of a Raft group regularly compare hashes of their data. This finds one that has come out wrong.
    if let Some(group) = groups.iter().find(|group| replica_checks.agreement(group.id()).is_wrong())
    {
        return Err(NotReady::ReplicaDiffers(group.id()));
    }
    if let Some(group) = groups.iter().find(|group| is_behind(group, groups, peers)) {
        // The only group that is no shard is the metadata group.
        return Err(
            ShardId::of_group(group.id()).map_or(NotReady::MetadataBehind, NotReady::ShardBehind)
        );
    }
    if keyspaces.causal.is_behind(layout, |member| peers.gossip().is_trusted(member)) {
        return Err(NotReady::CausalBehind);
    }
    // With authentication on, a node that cannot confirm its copy of the users stops serving keys.
    if !node.requests.users().status().is_recent {
        return Err(NotReady::UsersUnconfirmed);
    }
    Ok(())
}

/// A member that this node needs, and whose link is up but too slow for a request, while other nodes do better.
/// A link is too slow if a round trip takes over three quarters of the request timeout.
fn too_far_member(node: &Node, layout: &Layout) -> Option<NodeId> {
    let Node { peers, groups, settings, .. } = node;
    let limit = Micros(settings.span(Setting::RequestTimeoutMs).0 / 4 * 3);
    let far_members =
        || peers.round_trips().filter(|(_, took)| limit < *took).map(|(member, _)| member);
    let first_far = far_members().next()?;

    let is_near = |member: &&NodeId| far_members().all(|far| far != **member);
    let most_are_far = 2 * peers.reachable().iter().filter(is_near).count() < layout.members.len();
    if most_are_far {
        // Clients gain by going elsewhere only if the trouble is this node's own. The node then seems *impaired*: it
        // performs worse than the other members say they do.
        return peers.performance().seems_impaired().then_some(first_far);
    }

    // The near members are enough, except where a far one leads a Raft group. A leader that is itself impaired does not
    // count: it is about to hand over, and no other node serves better until then.
    let leads =
        |member| groups.iter().filter_map(Group::leader).any(|leader| leader.node == member);
    let will_keep_leading = |member| peers.view().prefers(member);
    far_members().find(|member| leads(*member) && will_keep_leading(*member))
}

/// Whether a group counts on this node's replica, and the replica lags although it could catch up. A replica
/// without a vote does not count: the nodes of a growing cluster may all be copying some shard.
pub(super) fn is_behind(group: &Group, groups: &Groups, peers: &Peers) -> bool {
    let voters = &group.membership().voters;
    // A replica can catch up only if its group has a leader, or enough voters to elect one. After a start, the links
    // come up one by one, so a voter counts as up until it is suspected.
    let up = voters.iter().filter(|voter| peers.gossip().is_trusted(voter.node));
    let may_have_leader = group.leader().is_some() || 2 * up.count() > voters.len();
    let has_unapplied_entries = !group.is_leader() && groups.unapplied(group.id()) > 0;
    let lags = !group.is_caught_up() || has_unapplied_entries;
    lags && voters.contains(&group.me()) && may_have_leader
}
