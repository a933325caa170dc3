//! Merging two clusters: one of them gives up its layout, and its only member joins the other.
//!
//! A merge begins when an operator asks n1 to add n2. n1 sends `Invite`. If n2 is the one to give up its cluster, it
//! answers with `Join`. Otherwise, n2 sends an `Invite` back, and n1 answers with `Join`.
//!
//! Two clusters merge only if one of them has a single member, which joins the other. It brings its keys of `eventual`
//! along. Keys of `strong` or `causal` would be lost, so a node that has any (`holds_keys`) is refused. If both
//! clusters have a single member, the one without users joins, or else the one with the greater cluster id.
//!
//! A cluster with users never joins another. While authentication is on, a cluster merges only with a node that one of
//! its own members was asked to add. Otherwise, anybody could start a node, write keys to it, and bring them in.

use super::Merge;
use crate::cluster::{CHANGE_TIMEOUT, Cluster, PendingChange};
use crate::io::outbox::Outbox;
use crate::model::error::{Conflict, JoinConflict, RequestError, Unavailable};
use crate::model::id::{ClusterId, NodeId, RequestId};
use crate::model::message::cluster::{ClusterMessage, ClusterSize};
use crate::model::time::Now;

impl Cluster {
    /// Handles an invitation to merge this node's cluster with that of another node, which has the id `their_cluster`.
    pub fn on_invite(
        &mut self,
        now: Now,
        from: NodeId,
        their_cluster: Option<ClusterId>,
        their_size: ClusterSize,
        out: &mut Outbox,
    ) {
        self.joining.listening.forget_caller(from);
        let own_size = self.size();
        if let Some(conflict) = self.reason_to_decline(own_size, their_cluster, their_size) {
            let reason = RequestError::from(conflict);
            let message = ClusterMessage::JoinRefused(reason.clone());
            out.send_without_sync(from, message);
            // The client may have sent its request to either node.
            self.refuse_merges(from, &reason, out);
        } else if their_cluster
            .is_some_and(|their_cluster| self.yields_to(own_size, their_cluster, their_size))
        {
            self.joining.merging = Some(Merge { via: from, until: now.mono + CHANGE_TIMEOUT });
            if self.layout.is_none() {
                self.joining.known_member = Some(from);
            }
            self.ask_to_join(from, out);
            self.update_retry_timer(now.mono);
        } else {
            // The other node is the one to join, so the invitation goes back.
            out.send_after(from, self.layout_at, ClusterMessage::Invite { size: own_size });
        }
    }

    /// Why this node's cluster cannot merge with the one that has invited it, if there is a reason.
    fn reason_to_decline(
        &self,
        own_size: ClusterSize,
        their_cluster: Option<ClusterId>,
        their_size: ClusterSize,
    ) -> Option<JoinConflict> {
        let their_cluster = match their_cluster {
            Some(cluster) if their_size.members > 0 => cluster,
            _ => return Some(JoinConflict::InviterWithoutCluster),
        };
        if self.layout.is_some() && own_size.partitions != their_size.partitions {
            return Some(JoinConflict::Partitions {
                newcomer: own_size.partitions,
                cluster: their_size.partitions,
            });
        }
        if own_size.members > 1 && their_size.members > 1 {
            return Some(JoinConflict::SeveralMembers);
        }

        if self.yields_to(own_size, their_cluster, their_size) {
            if own_size.has_users && self.me.cluster != Some(their_cluster) {
                return Some(JoinConflict::HasUsers);
            }
            if own_size.holds_keys {
                return Some(JoinConflict::HoldsKeys);
            }
        }
        None
    }

    /// Refuses the requests of clients to merge with the cluster of another node.
    pub(super) fn refuse_merges(&mut self, other: NodeId, reason: &RequestError, out: &mut Outbox) {
        for id in self.pending.take(&PendingChange::Merge(other)) {
            out.refuse(id, reason.clone());
        }
    }

    /// Whether this node's cluster joins the other one, and not the other way round.
    fn yields_to(
        &self,
        own_size: ClusterSize,
        their_cluster: ClusterId,
        their_size: ClusterSize,
    ) -> bool {
        match (own_size.members, their_size.members) {
            // This node has no cluster to give up.
            (0, _) => true,
            // Of two single nodes, the one without users joins, or else the one with the greater cluster id.
            (1, 1) if own_size.has_users != their_size.has_users => their_size.has_users,
            (1, 1) => self.me.cluster.is_some_and(|own| their_cluster < own),
            (1, _) => true,
            _ => false,
        }
    }

    /// Handles a client's request to merge with the cluster of a peer, by inviting that peer.
    pub(in crate::cluster) fn request_merge(
        &mut self,
        now: Now,
        id: RequestId,
        peer: NodeId,
        out: &mut Outbox,
    ) {
        let Some(layout) = self.layout_as_member() else {
            let was_removed = self.layout.is_some();
            return out.refuse(
                id,
                if was_removed { Unavailable::Removed } else { Unavailable::NotMember },
            );
        };
        let Some(hello) = self.linked.get(&peer) else {
            return out.refuse(id, Unavailable::PeerUnreachable);
        };
        if layout.is_member(peer, hello.incarnation) {
            return out.refuse(id, Conflict::AlreadyMember);
        }

        let invite = ClusterMessage::Invite { size: self.size() };
        out.send_after(peer, self.layout_at, invite);
        self.pending.insert(now.mono, id, PendingChange::Merge(peer));
        self.update_retry_timer(now.mono);
    }

    /// Asks again to join the other cluster, or gives up if the time is over.
    pub(in crate::cluster) fn repeat_merge(&mut self, now: Now, out: &mut Outbox) {
        match self.joining.merging {
            Some(merge) if merge.until <= now.mono => self.joining.merging = None,
            Some(merge) => self.ask_to_join(merge.via, out),
            None => {}
        }
    }
}
