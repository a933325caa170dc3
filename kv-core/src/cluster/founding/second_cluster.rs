//! Notices that the nodes of one list of founders are in two clusters, and which of these is the older one.
//!
//! If a majority of the list has lost its disks while the others are silent, it founds a second cluster by mistake. The
//! evidence comes later, from the *hello* with which a peer opens a link, and from the layouts that peers send. It is
//! noted in the `Ballot`, this node's record of the founding. A node that knows of an older cluster serves no keys.
//!
//! A *renewed* node has lost some data, and waits with its last layout until its cluster admits it again.

use alloc::string::String;

use super::RenewedNode;
use crate::cluster::Cluster;
use crate::model::id::{BootCount, NodeId};
use crate::model::message::Hello;
use crate::model::ring::layout::{Layout, Member};
use crate::model::time::{Micros, Mono};

/// For this long after its first start, a node also believes a peer outside its list that shows an older cluster. The
/// members of such a cluster dial the node at once, so a short time is enough.
const NEW_NODE_PERIOD: Micros = Micros::from_millis(60_000);

impl Cluster {
    /// Notes whether a listed node is in a cluster. Its hello says so even if it cannot send anything else, for example
    /// because its disk hangs.
    pub fn on_hello(&mut self, peer: &Hello) {
        let ballot = &mut self.joining.ballot;

        // The peer may have restarted with another folder, so what its earlier layouts have shown no longer holds.
        ballot.in_other_cluster.remove(&peer.node);
        ballot.latest_renewed.take_if(|renewed| renewed.node == peer.node);
        let has_no_other_cluster = peer.cluster.is_none() || peer.cluster == self.me.cluster;
        if ballot.node_of_older_cluster == Some(peer.node) && has_no_other_cluster {
            ballot.node_of_older_cluster = None;
        }

        // The first listed node normally founds the cluster. If it is in another one, and this new cluster was founded
        // without it, then its cluster is taken to be the older one.
        if let Some((mine, theirs)) = self.layout.as_ref().zip(peer.cluster)
            && ballot.marks_new_cluster()
            && mine.cluster != theirs
            && ballot.is_first(peer.node)
            && !mine.members.contains_key(&peer.node)
        {
            ballot.node_of_older_cluster = Some(peer.node);
        }

        if peer.cluster.is_some() && ballot.is_listed(peer.node) {
            ballot.in_cluster.insert(peer.node);
        } else {
            ballot.in_cluster.remove(&peer.node);
        }
    }

    /// Whether a peer should be in this node's cluster, by its layout or its list of founders, but is in another.
    ///
    /// A node that has just been admitted stays in its old cluster until it hears of that. So a member counts only once
    /// it is no longer trusted.
    #[must_use]
    pub fn is_in_other_cluster(&self, peer: &Hello, is_trusted: bool) -> bool {
        let Some(mine) = self.layout_as_member() else { return false };
        let ballot = &self.joining.ballot;

        let has_other_cluster = peer.cluster.is_some_and(|theirs| theirs != mine.cluster);
        let is_just_admitted = is_trusted && mine.is_member(peer.node, peer.incarnation);
        let belongs_here = mine.members.contains_key(&peer.node)
            || ballot.in_other_cluster.contains(&peer.node)
            || ballot.is_listed(peer.node);
        has_other_cluster && !is_just_admitted && belongs_here
    }

    /// Takes in a layout that is not meant to be adopted, but only shows which cluster its sender has. That cluster may
    /// turn out to be older than this node's. Returns false, and does nothing, if the layout is meant to be adopted.
    pub fn note_other_cluster(
        &mut self,
        now: Mono,
        from: NodeId,
        theirs: &Layout,
        has_eventual_keys: impl FnOnce() -> bool,
    ) -> bool {
        let me = &self.me;

        // A layout of this node's cluster, or one that lists this node, is meant to be adopted, unless a renewed node
        // has sent it to show that there is a cluster. Such a layout lists its sender as `GIVEN_UP`.
        let is_from_renewed = theirs.is_member(from, Member::GIVEN_UP);
        let concerns_this_node =
            me.cluster == Some(theirs.cluster) || theirs.is_member(me.node, me.incarnation);
        if concerns_this_node {
            return is_from_renewed;
        }

        if let Some(mine) = &self.layout {
            let is_older = self.is_older_cluster(now, mine, from, theirs, has_eventual_keys);
            self.joining.ballot.in_other_cluster.insert(from);
            if is_older {
                self.joining.ballot.node_of_older_cluster = Some(from);
            }
        } else if is_from_renewed {
            let latest = &mut self.joining.ballot.latest_renewed;
            *latest = (*latest).max(Some(RenewedNode { epoch: theirs.epoch, node: from }));
        }
        true
    }

    /// Whether the cluster with the layout `theirs`, which `sender` has sent, is older than this node's.
    fn is_older_cluster(
        &self,
        now: Mono,
        mine: &Layout,
        sender: NodeId,
        theirs: &Layout,
        has_eventual_keys: impl FnOnce() -> bool,
    ) -> bool {
        // An older cluster would list this node, with a data folder that is gone.
        if !theirs.members.contains_key(&self.me.node) {
            return false;
        }
        let ballot = &self.joining.ballot;
        let is_sender_listed = ballot.is_listed(sender);

        // The first sign: this node's cluster is new, and was founded without the sender.
        let is_new_node = self.me.boot == BootCount(1)
            && now < self.joining.started_at + NEW_NODE_PERIOD
            && !self.joining.has_data();
        let may_be_second = (ballot.marks_new_cluster() && is_sender_listed)
            || (is_new_node && ballot.saw_empty_majority);
        if may_be_second && !mine.members.contains_key(&sender) {
            return true;
        }

        // The second sign: this node's cluster is empty. That decides if each cluster has the other's members. This
        // node can tell that its cluster is empty only if it would have a copy of every key.
        let has_all_keys =
            mine.members.len() as u64 <= mine.replicas && mine.causal.shards.len() < 2;
        is_sender_listed && has_all_keys && !self.holds_keys && !has_eventual_keys()
    }

    /// The name of a node that has an older cluster, beside which this node's was founded.
    #[must_use]
    pub fn older_cluster(&self) -> Option<String> {
        self.joining.ballot.node_of_older_cluster.map(|node| self.name_of(node))
    }
}
