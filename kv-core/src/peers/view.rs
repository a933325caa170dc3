//! All that a keyspace knows about the other members. `Peers` derives it from links, heartbeats and measurements.
//!
//! | it asks | the answer is no if the member |
//! | --- | --- |
//! | [Can I reach it?](View::can_reach) | has no link, is suspected, is stopping, hears nobody, or its disk hangs |
//! | [Should I ask it first?](View::prefers) | has worked much worse than the others lately, or keeps getting lost |
//! | [Can it take this write now?](View::keeps_up) | is behind with its disk or its link |
//!
//! A write sends copies to other members, and those can pile up on a link. A link with a small backlog is *crowded*,
//! and holds back large writes. A link with a large backlog is *congested*, and holds back all writes. So does a member
//! whose disk is behind.
//!
//! If one member alone keeps holding back writes, it is the *straggler*. Writes may then skip it, and it is repaired
//! later. A member that should not be asked first is *impaired*.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use super::gossip::{Gossip, Peer};
use super::performance::Performance;
use crate::model::id::NodeId;
use crate::model::message::detour::Load;
use crate::model::message::gossip::Condition;

/// The size of the largest value that makes a [`Size::Small`] write.
const SMALL_BYTES_MAX: u64 = 1 << 10;

/// How much room a write needs on a link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Size {
    /// The write goes on even if a link is crowded.
    Small,
    /// The write waits while a link is [crowded](crate::io::Input::Crowded).
    Large,
}

impl Size {
    pub(crate) fn of(value_bytes: u64) -> Self {
        if value_bytes <= SMALL_BYTES_MAX { Self::Small } else { Self::Large }
    }
}

/// The other members, as the protocols of one node see them.
#[derive(Clone, Debug, Default)]
pub struct View {
    // What the links report.
    linked: BTreeSet<NodeId>,
    congested: BTreeSet<NodeId>,
    crowded: BTreeSet<NodeId>,

    // What follows from that, the heartbeats and the measurements.
    linked_members: Vec<NodeId>,
    reachable: BTreeSet<NodeId>,
    /// The members whose disks are full.
    full: BTreeSet<NodeId>,
    /// The members that are alive, and have announced that they are about to stop.
    stopping: BTreeSet<NodeId>,
    /// The reachable members whose disks or links are behind with the writes that they get.
    slow: BTreeSet<NodeId>,
    /// The one slow or crowded member that has held back writes for too long.
    straggler: Option<NodeId>,
    /// The members that say that they work much worse than the others, or whose links keep breaking.
    impaired: BTreeSet<NodeId>,
}

// Can I reach it?
impl View {
    /// The members that take requests from this node, including itself.
    #[must_use]
    pub fn reachable(&self) -> &BTreeSet<NodeId> {
        &self.reachable
    }

    pub(crate) fn can_reach(&self, node: NodeId) -> bool {
        self.reachable.contains(&node)
    }

    /// Whether an answer is still worth waiting for. A member that is stopping answers what it was asked before.
    pub(crate) fn may_answer(&self, node: NodeId) -> bool {
        self.can_reach(node) || self.stopping.contains(&node)
    }

    pub(crate) fn is_linked(&self, node: NodeId) -> bool {
        self.linked.contains(&node)
    }

    /// The members to which a link is up, in ascending order.
    pub(super) fn linked_members(&self) -> &[NodeId] {
        &self.linked_members
    }
}

// Whom should I ask first?
impl View {
    /// Whether a member should get requests and lead, where there is a choice.
    pub(crate) fn prefers(&self, node: NodeId) -> bool {
        !self.impaired.contains(&node)
    }

    /// Keeps the preferred candidates, if there are any.
    pub(crate) fn keep_preferred(&self, candidates: &mut Vec<NodeId>) {
        if candidates.iter().any(|node| self.prefers(*node)) {
            candidates.retain(|node| self.prefers(*node));
        }
    }

    /// The other members whose disks are full. They still read and delete.
    pub(crate) fn full(&self) -> &BTreeSet<NodeId> {
        &self.full
    }
}

// Must this write wait?
impl View {
    /// The members that cannot take a copy of such a write now. Usually there are none.
    pub(crate) fn holding_back(&self, size: Size) -> impl Iterator<Item = NodeId> {
        let crowded = if size == Size::Large { Some(&self.crowded) } else { None };
        self.slow.iter().chain(crowded.into_iter().flatten()).copied()
    }

    /// Whether both the link and the disk of a member can take such a write now.
    pub(crate) fn keeps_up(&self, node: NodeId, size: Size) -> bool {
        !self.slow.contains(&node) && self.link_has_room(node, size)
    }

    /// Like [`Self::keeps_up`], but only checks for a crowded link. A congested link and a slow disk do not count.
    pub(crate) fn link_has_room(&self, node: NodeId, size: Size) -> bool {
        size == Size::Small || !self.crowded.contains(&node)
    }

    /// The straggler, if `can_do_without` says that a write may leave it out. It is repaired later.
    pub(crate) fn skipped(&self, can_do_without: impl FnOnce(NodeId) -> bool) -> Option<NodeId> {
        self.straggler.filter(|node| can_do_without(*node))
    }
}

// How `Peers` keeps the view up to date.
impl View {
    pub(super) fn set_link(&mut self, node: NodeId, up: bool) {
        if up {
            self.linked.insert(node);
        } else {
            self.linked.remove(&node);
            self.congested.remove(&node);
            self.crowded.remove(&node);
        }
    }

    /// Records that a link has become crowded or congested, or no longer is.
    pub(super) fn set_load(&mut self, node: NodeId, load: Load, has_load: bool) {
        let nodes = match load {
            Load::Congested => &mut self.congested,
            Load::Crowded => &mut self.crowded,
        };
        if has_load {
            nodes.insert(node);
        } else {
            nodes.remove(&node);
        }
    }

    /// Derives the answers again, after a link or a heartbeat has changed.
    pub(super) fn refresh(&mut self, gossip: &Gossip, performance: &mut Performance) {
        let members_where = |condition: fn(&Peer) -> bool| {
            gossip.members().filter(move |(_, peer)| condition(peer)).map(|(node, _)| node)
        };
        let is_linked = |node: &NodeId| self.linked.contains(node);

        self.linked_members = gossip.members().map(|(node, _)| node).filter(is_linked).collect();
        self.full = members_where(|peer| peer.latest.condition == Condition::Full).collect();
        self.stopping =
            members_where(|peer| peer.is_trusted && peer.latest.condition == Condition::Stopping)
                .collect();
        self.reachable =
            members_where(|peer| peer.is_trusted && peer.latest.condition.takes_work())
                .filter(is_linked)
                .collect();

        let is_slow = |node: &NodeId| {
            self.congested.contains(node) || gossip.condition(*node) == Condition::Behind
        };
        self.slow = self.reachable.iter().copied().filter(is_slow).collect();
        // This node is added only now, so that it never counts as slow.
        self.reachable.insert(gossip.me());

        // An isolated member says that it hears nobody, so it is usually not asked. If this node reaches no majority
        // otherwise, asking is worth a try: the member may hear again by now.
        let members_with_me = gossip.members().count() + 1;
        let reaches_majority = members_with_me < 2 * self.reachable.len();
        if !reaches_majority {
            let isolated = members_where(|peer| {
                peer.is_trusted && peer.latest.condition == Condition::Isolated
            });
            self.reachable.extend(isolated.filter(is_linked));
        }

        self.refresh_preferences(gossip, performance);
    }

    /// Tells `performance` who holds back writes now, and then finds the straggler and the impaired members.
    pub(super) fn refresh_preferences(&mut self, gossip: &Gossip, performance: &mut Performance) {
        for &node in self.slow.union(&self.crowded) {
            // Heavy writing crowds all links. So a crowded link counts as a bad one only if its member is the
            // straggler, which means that the other members keep up.
            let is_crowded_alone =
                self.crowded.contains(&node) && performance.straggler() == Some(node);
            let is_link_at_fault = is_crowded_alone || self.congested.contains(&node);
            performance.note_held_back_writes(node, is_link_at_fault);
        }

        // Usually, a member becomes the straggler by holding back writes for some seconds. If the only slow member is
        // already known to be impaired, it becomes the straggler at once.
        let only_slow = if self.slow.len() == 1 { self.slow.first().copied() } else { None };
        let known_straggler = only_slow.filter(|node| self.impaired.contains(node));
        let measured_straggler =
            performance.straggler().filter(|node| !self.keeps_up(*node, Size::Large));
        self.straggler = measured_straggler.or(known_straggler);

        // A heartbeat has only one condition, so a more urgent one, such as `Full`, may hide that the member is
        // impaired. The member then counts as impaired if it did before, or if it is the straggler.
        let is_impaired = |node: NodeId, peer: &Peer| match peer.latest.condition {
            Condition::Impaired => true,
            Condition::Working => false,
            _ => self.impaired.contains(&node) || self.straggler == Some(node),
        };
        let self_reported =
            gossip.members().filter(|(node, peer)| is_impaired(*node, peer)).map(|(node, _)| node);
        self.impaired = self_reported.chain(performance.members_with_breaking_links()).collect();
    }
}
