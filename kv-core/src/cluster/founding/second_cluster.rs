//! Notices that the nodes of one list of founders are in two clusters, and which of these is the older one.
//!
//! If a majority of the list has lost its disks while the others are silent, it founds a second cluster by mistake. The
//! evidence comes later, from the *hello* with which a peer opens a link, and from the layouts that peers send. It is
//! noted in the `Ballot`, this node's record of the founding. A node that knows of an older cluster serves no keys.
//!
//! A *survivor* is a node that has lost some data, and waits with its last layout until its cluster admits it again.

use alloc::string::String;

use super::Survivor;
use crate::cluster::Cluster;
use crate::model::id::{BootCount, NodeId};
use crate::model::message::Hello;
use crate::model::ring::layout::{Layout, Member};
use crate::model::time::{Micros, Mono};

/// For this long after its first start, a node also believes a peer outside its list that shows an older cluster. The
/// members of such a cluster dial the node at once, so a short time is enough.
const NEW_FOR: Micros = Micros::from_millis(60_000);

impl Cluster {
    /// Notes whether a listed node is in a cluster. Its hello says so even if it cannot send anything else, for example
    /// because its disk hangs.
    pub fn on_hello(&mut self, peer: &Hello) {
        let ballot = &mut self.joining.ballot;

        // The peer may have restarted with another folder, so what its earlier layouts have shown no longer holds.
        ballot.elsewhere.remove(&peer.node);
        ballot.best_survivor.take_if(|survivor| survivor.node == peer.node);
        let has_no_other_cluster = peer.cluster.is_none() || peer.cluster == self.me.cluster;
        if ballot.older == Some(peer.node) && has_no_other_cluster {
            ballot.older = None;
        }

        // The first listed node normally founds the cluster. If it is in another one, and this new cluster was founded
        // without it, then its cluster is taken to be the older one.
        if let Some((mine, theirs)) = self.layout.as_ref().zip(peer.cluster)
            && ballot.marks_new_cluster()
            && mine.cluster != theirs
            && ballot.is_first(peer.node)
            && !mine.members.contains_key(&peer.node)
        {
            ballot.older = Some(peer.node);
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
        let Some(mine) = self.membership() else { return false };
        let ballot = &self.joining.ballot;

        let has_other_cluster = peer.cluster.is_some_and(|theirs| theirs != mine.cluster);
        let is_just_admitted = is_trusted && mine.is_member(peer.node, peer.incarnation);
        let belongs_here = mine.members.contains_key(&peer.node)
            || ballot.elsewhere.contains(&peer.node)
            || ballot.is_listed(peer.node);
        has_other_cluster && !is_just_admitted && belongs_here
    }

    /// Takes in a layout that is not meant to be adopted, but only shows which cluster its sender has. That cluster may
    /// turn out to be older than this node's. Returns false, and does nothing, if the layout is meant to be adopted.
    ///
    /// `has_objects` says whether this node stores any key of `eventual`.
    pub fn note_other_cluster(
        &mut self,
        now: Mono,
        from: NodeId,
        theirs: &Layout,
        has_objects: impl FnOnce() -> bool,
    ) -> bool {
        let is_new_node = self.me.boot == BootCount(1)
            && now < self.joining.opened + NEW_FOR
            && !self.joining.has_data();
        let me = &self.me;
        let ballot = &mut self.joining.ballot;

        // A layout of this node's cluster, or one that lists this node, is meant to be adopted, unless a survivor has
        // sent it to show that there is a cluster. A survivor's layout lists the survivor itself as `GIVEN_UP`.
        let is_from_survivor = theirs.is_member(from, Member::GIVEN_UP);
        let concerns_this_node =
            me.cluster == Some(theirs.cluster) || theirs.is_member(me.node, me.incarnation);
        if concerns_this_node {
            return is_from_survivor;
        }

        let is_listed = ballot.is_listed(from);
        if let Some(mine) = &self.layout {
            ballot.elsewhere.insert(from);

            // The other cluster can be the older one only if it lists this node, with a data folder that is gone.
            let had_this_node = theirs.members.contains_key(&me.node);
            // The first sign that it is older: this cluster is new, and was founded without the sender.
            let may_be_second = (ballot.marks_new_cluster() && is_listed)
                || (is_new_node && ballot.saw_empty_majority);
            let was_founded_without_sender = may_be_second && !mine.members.contains_key(&from);
            // The second sign: this cluster is empty. That decides if each cluster has the other's members. This node
            // can tell that its cluster is empty only if it would have a copy of every key.
            let has_all_keys =
                mine.members.len() as u64 <= mine.replicas && mine.causal.shards.len() < 2;
            let is_empty = || is_listed && has_all_keys && !self.holds_keys && !has_objects();

            if had_this_node && (was_founded_without_sender || is_empty()) {
                ballot.older = Some(from);
            }
        } else if is_from_survivor {
            let survivor = Survivor { epoch: theirs.epoch, node: from };
            ballot.best_survivor = ballot.best_survivor.max(Some(survivor));
        }
        true
    }

    /// The name of a node that has an older cluster, beside which this node's was founded.
    #[must_use]
    pub fn older_cluster(&self) -> Option<String> {
        self.joining.ballot.older.map(|node| self.name_of(node))
    }
}
