//! Notices that a node's name is in two clusters, and which of these is the older one.
//!
//! If the first node, or a majority of a list of founders, has lost its disks while the others are silent, it founds a
//! second cluster by mistake. The evidence comes later, from the *hello* with which a peer opens a link, and from the
//! layouts that peers send. It is noted in the `Ballot`, this node's record of the founding. A node that knows of an
//! older cluster serves no keys. If it is alone and empty, it *returns* to that cluster, like a member with a new disk.
//!
//! A *renewed* node has lost some data, and waits with its last layout until its cluster admits it again.

use alloc::boxed::Box;
use alloc::string::String;

use super::RenewedNode;
use crate::cluster::{Cluster, claims_place};
use crate::io::outbox::Outbox;
use crate::model::id::{BootCount, NodeId};
use crate::model::message::Hello;
use crate::model::message::cluster::{ClusterMessage, ClusterSize};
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
        if has_no_other_cluster {
            ballot.in_older_cluster.remove(&peer.node);
        } else {
            self.joining.listening.add_caller(peer.node);
        }

        // The first listed node normally founds the cluster. If it is in another one, and this new cluster was founded
        // without it, then its cluster is taken to be the older one.
        if let Some((mine, theirs)) = self.layout.as_ref().zip(peer.cluster)
            && ballot.marks_new_cluster()
            && mine.cluster != theirs
            && ballot.is_first(peer.node)
            && !mine.members.contains_key(&peer.node)
        {
            ballot.in_older_cluster.insert(peer.node);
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
        has_eventual_keys: impl Fn() -> bool,
    ) -> bool {
        self.joining.listening.forget_caller(from);
        let me = &self.me;

        // A layout of this node's cluster, or one that lists this node, is meant to be adopted, unless a renewed node
        // has sent it to show that there is a cluster. Such a layout lists its sender as `GIVEN_UP`.
        let is_from_renewed = theirs.is_member(from, Member::GIVEN_UP);
        let concerns_this_node =
            me.cluster == Some(theirs.cluster) || theirs.is_member(me.node, me.incarnation);
        if concerns_this_node {
            return is_from_renewed;
        }

        if self.layout.is_some() {
            self.compare_clusters(now, from, theirs, has_eventual_keys);
        } else if is_from_renewed {
            let latest = &mut self.joining.ballot.latest_renewed;
            *latest = (*latest).max(Some(RenewedNode { epoch: theirs.epoch, node: from }));
        } else if claims_place(theirs, me) {
            self.joining.known_member = Some(from);
        }
        true
    }

    /// Notes whether the cluster with the layout `theirs`, which `sender` has sent, is older than this node's.
    fn compare_clusters(
        &mut self,
        now: Mono,
        sender: NodeId,
        theirs: &Layout,
        has_eventual_keys: impl Fn() -> bool,
    ) {
        let mine = self.layout.as_ref().expect("only a node with a cluster compares it");
        self.joining.ballot.in_other_cluster.insert(sender);

        // An older cluster would list this node, with a data folder that is gone.
        if !theirs.members.contains_key(&self.me.node) {
            self.joining.ballot.in_older_cluster.remove(&sender);
            return;
        }

        let is_empty = || !self.holds_keys && !has_eventual_keys();
        let is_older = self.was_founded_without(now, mine, sender, theirs)
            || (self.can_tell_that_cluster_is_empty(mine, sender) && is_empty());
        if is_older {
            let is_alone = self.is_member && mine.members.len() == 1;
            let may_return = is_alone && mine.auth.users.is_empty() && is_empty();
            self.joining.ballot.may_return = may_return;
            self.joining.ballot.in_older_cluster.insert(sender);
            self.update_retry_timer(now);
        }
    }

    /// The first sign of an older cluster: it lists this node, and this node's cluster has not heard of `sender`.
    fn was_founded_without(
        &self,
        now: Mono,
        mine: &Layout,
        sender: NodeId,
        theirs: &Layout,
    ) -> bool {
        if mine.members.contains_key(&sender) {
            return false;
        }
        let ballot = &self.joining.ballot;

        let is_new_node = self.me.boot == BootCount(1)
            && now < self.joining.started_at + NEW_NODE_PERIOD
            && !self.joining.has_data();
        let is_new_cluster = (ballot.marks_new_cluster() && ballot.is_listed(sender))
            || (is_new_node && ballot.saw_empty_majority);

        // After a restore or a recovery, an operator has chosen this cluster. A lost machine that is switched on again
        // must not stop it, unless so many are that they could serve clients of their own.
        let was_chosen = !mine.eras.is_empty();
        let running = theirs.members.keys().filter(|node| ballot.in_other_cluster.contains(node));
        let has_majority = theirs.members.len() < 2 * running.count();
        let has_taken_place = claims_place(theirs, &self.me) && (!was_chosen || has_majority);

        is_new_cluster || has_taken_place
    }

    /// The second sign is that this node's cluster is empty. That decides if each cluster has the other's members. This
    /// node can tell only if it would have a copy of every key.
    fn can_tell_that_cluster_is_empty(&self, mine: &Layout, sender: NodeId) -> bool {
        let has_all_keys =
            mine.members.len() as u64 <= mine.replicas && mine.causal.shards.len() < 2;
        self.joining.ballot.is_listed(sender) && has_all_keys
    }

    /// The name of a node that has an older cluster, beside which this node's was founded.
    #[must_use]
    pub fn older_cluster(&self) -> Option<String> {
        self.joining.ballot.in_older_cluster.first().map(|node| self.name_of(*node))
    }
}

// The ways out of a second cluster.
impl Cluster {
    pub(in crate::cluster) fn wants_to_return(&self) -> bool {
        let ballot = &self.joining.ballot;
        ballot.may_return && !ballot.in_older_cluster.is_empty()
    }

    /// Asks the older cluster to admit this node, if that loses nothing.
    pub(in crate::cluster) fn ask_to_return(&self, out: &mut Outbox) {
        if !self.wants_to_return() {
            return;
        }

        // This is no merge, which an administrator would have to allow: the node brings nothing along.
        let size = ClusterSize { members: 0, ..self.size() };
        for &node in &self.joining.ballot.in_older_cluster {
            if self.linked.contains_key(&node) {
                out.send_without_sync(node, ClusterMessage::Join { who: self.me.clone(), size });
            }
        }
    }

    /// Sends a new layout to the linked nodes whose names it drops, and that have a cluster of their own. Those nodes
    /// may serve it from then on.
    pub(in crate::cluster) fn release_claimants(&self, next: &Layout, out: &mut Outbox) {
        let Some(known) = &self.layout else { return };
        for peer in self.linked.values() {
            let is_dropped =
                known.members.contains_key(&peer.node) && !next.members.contains_key(&peer.node);
            if is_dropped && claims_place(known, peer) {
                let message = ClusterMessage::Adopt(Box::new(next.clone()));
                out.send_after(peer.node, self.layout_at, message);
            }
        }
    }
}
