//! How a node gets into a cluster: by founding it, by being admitted, or by merging two clusters.
//!
//! A new node asks every node that it is linked to, again and again, until one of them answers with a
//! layout that contains it. [`super::founding`] decides who founds the cluster of a list of nodes, and
//! [`super::namesakes`] who may take the place of a member.
//!
//! A node that has lost data gives up its identity, and keeps the rest in a *renewed* folder. It joins like a new node,
//! but only the cluster of its *former* layout. A node that was *restored* from a backup founds a cluster alone.
//!
//! [`admission`] is the side of the member that is asked, and [`merging`] joins two clusters.

mod admission;
mod merging;

use alloc::boxed::Box;
use alloc::sync::Arc;

use super::founding::{Ballot, Listening};
use super::{Adoption, Cluster, change};
use crate::format::backup::Description;
use crate::io::Founding;
use crate::io::outbox::Outbox;
use crate::model::auth::Auth;
use crate::model::error::{Conflict, JoinConflict, RequestError};
use crate::model::event::EventKind;
use crate::model::id::{ClusterId, Epoch, Era, Generation, NodeId};
use crate::model::message::Hello;
use crate::model::message::cluster::{ClusterMessage, ClusterSize};
use crate::model::ring::layout::{Layout, Member};
use crate::model::ring::sharding::ShardingChange;
use crate::model::time::{Mono, Now};
use crate::peers::links::LINKED_WITHIN;

/// What a node needs from its backup to found a cluster like the saved one.
#[derive(Clone, Debug)]
struct Restored {
    auth: Arc<Auth>,
    has_causal_keys: bool,
}

/// The attempt of a cluster of one to join another.
#[derive(Clone, Copy, Debug)]
struct Merge {
    /// The member of the other cluster that this node asks.
    via: NodeId,
    until: Mono,
}

/// The progress of a node on its way into a cluster.
#[derive(Clone, Debug)]
pub(super) struct Joining {
    /// How this node finds its cluster: by founding one, alone or with listed nodes, or by joining one.
    pub(super) founding: Founding,
    /// Present if the node's store was loaded from a backup.
    restored: Option<Restored>,
    /// The last layout that the node knew, if its folder was renewed.
    pub(super) former_layout: Option<Box<Layout>>,
    /// When the node started.
    pub(super) started_at: Mono,
    /// A node that has answered and belongs to a cluster. There is thus a cluster to join, and none to found.
    pub(super) known_member: Option<NodeId>,
    /// Whether a member has refused a link because this node does not answer at its address.
    pub(super) is_unreached: bool,
    /// The progress in founding a cluster together with listed nodes.
    pub(super) ballot: Ballot,
    /// The wait for the members of an earlier cluster, after the start.
    pub(super) listening: Listening,
    /// Present while this node tries to leave its cluster of one for another cluster.
    merging: Option<Merge>,
    /// The last refusal, so that a repeated one is recorded only once.
    pub(super) refusal: Option<RequestError>,
}

impl Joining {
    pub(super) fn new(started_at: Mono, founding: &Founding, entropy: u64) -> Self {
        let listening = if *founding == Founding::First {
            Listening::begin(started_at, LINKED_WITHIN)
        } else {
            Listening::default()
        };
        Self {
            founding: founding.clone(),
            restored: None,
            former_layout: None,
            started_at,
            known_member: None,
            is_unreached: false,
            ballot: Ballot::new(founding, entropy),
            listening,
            merging: None,
            refusal: None,
        }
    }

    /// Whether the cluster that this node is about to be in is known to have data.
    pub(super) fn has_data(&self) -> bool {
        self.restored.is_some() || self.founding == Founding::Rejoin
    }

    pub(super) fn is_merging(&self) -> bool {
        self.merging.is_some()
    }

    pub(super) fn on_joined(&mut self) {
        self.former_layout = None;
        self.listening = Listening::default();
        self.merging = None;
        self.refusal = None;
    }
}

/// A node without a cluster: founding one, or asking to be admitted.
impl Cluster {
    /// Makes a node whose folder was renewed wait for the cluster of its former layout, however it was started.
    #[must_use]
    pub fn after_renewal(mut self, former_layout: Option<Layout>) -> Self {
        if let Some(former_layout) = former_layout {
            // A node that rejoins never founds a cluster, so it needs no random numbers for that.
            let entropy = 0;
            self.joining = Joining::new(self.joining.started_at, &Founding::Rejoin, entropy);
            self.joining.former_layout = Some(Box::new(former_layout));
        }
        self
    }

    /// Whether this node's folder was renewed, and its cluster has not admitted it since.
    #[must_use]
    pub fn waits_for_readmission(&self) -> bool {
        self.layout.is_none() && self.joining.founding == Founding::Rejoin
    }

    /// The layout that says whom this node should keep links to.
    #[must_use]
    pub fn layout_to_dial(&self) -> Option<&Layout> {
        self.layout_as_member().or(self.joining.former_layout.as_deref())
    }

    /// Makes this node found a cluster like that of the backup in its store, however it was started.
    pub fn restore(&mut self, description: &Description, has_causal_keys: bool) {
        self.partitions = description.partitions;
        self.shards = description.shards;
        self.joining.founding = Founding::Alone;
        self.joining.listening = Listening::default();
        self.joining.restored =
            Some(Restored { auth: Arc::new(description.auth.clone()), has_causal_keys });
    }

    /// Takes the next step of a node without a cluster: founds one, or asks others to admit it.
    ///
    /// Returns the first layout if it founds one. `entropy` then becomes the cluster's id, and `replicas` the number of
    /// copies that it keeps of each key.
    pub fn seek_membership(
        &mut self,
        now: Now,
        entropy: u64,
        replicas: u64,
        out: &mut Outbox,
    ) -> Option<Adoption> {
        if self.layout.is_some() {
            return None; // It was removed from its cluster. An operator decides what happens to its data.
        }

        if self.seek_to_found(now.mono, out) {
            let layout = self.first_layout(entropy, replicas);
            out.event(EventKind::Founded(layout.cluster));
            return Some(Adoption::entering_cluster(layout));
        }

        if self.means_to_be_alone() {
            return None; // It is still listening.
        }
        for &node in self.linked.keys() {
            self.ask_to_join(node, out);
        }
        self.report_waiting(now.mono, out);
        None
    }

    /// The layout with which this node founds a cluster. `entropy` becomes the cluster's id.
    fn first_layout(&self, entropy: u64, replicas: u64) -> Layout {
        let member = Member {
            name: self.me.name.clone(),
            incarnation: self.me.incarnation,
            address: self.me.address.clone(),
            since: Epoch(1),
            leaving: false,
            placement: self.me.placement.clone(),
            release: self.me.release.clone(),
        };
        let cluster = ClusterId(entropy.max(1));
        let mut layout =
            change::found(cluster, self.me.node, member, self.partitions, replicas, self.shards);
        layout.causal.context_key = self.context_key.clone();

        if let Some(restored) = &self.joining.restored {
            // A restore is a recovery: an operator has chosen this cluster, in place of what is left of another.
            layout.eras.push(Era(layout.epoch.0));
            layout.auth = Arc::clone(&restored.auth);
            if restored.has_causal_keys {
                // The writes of `causal` are grouped into *generations*, and new replicas copy those of all ended ones.
                // Restored writes belong to generation 1, so that one must end. Ending generation 0 begins it first.
                for generation in [Generation(0), Generation::FIRST] {
                    let sharding =
                        layout.sharding_after(&ShardingChange::EndGeneration(generation));
                    layout.causal = sharding.expect("a generation can always end");
                }
            }
        }
        layout
    }
}

/// Asking for admission, and being refused.
impl Cluster {
    /// Whether a peer that has dialled this node may have a link yet.
    ///
    /// A new node that was told where to join accepts a member of a cluster only after it has a link to that cluster.
    /// For example, cluster A may still dial this address because a former member had it. The new node, told to join
    /// B, asks every linked node for admission, so a link to A could make it join the wrong cluster.
    #[must_use]
    pub fn takes_call_from(&self, peer: &Hello) -> bool {
        let waits_to_join = self.layout.is_none() && self.joining.founding == Founding::Join;
        let has_reached_their_cluster =
            || self.linked.values().any(|hello| hello.cluster == peer.cluster);
        !waits_to_join || peer.cluster.is_none() || has_reached_their_cluster()
    }

    /// Remembers that a member has refused a link, because this node did not answer at the address that it states.
    pub fn note_unreached(&mut self) {
        self.joining.is_unreached = true;
    }

    /// Whether this node is in no cluster, and was refused because a member has its name.
    #[must_use]
    pub fn is_namesake(&self) -> bool {
        self.layout.is_none()
            && matches!(
                self.joining.refusal,
                Some(RequestError::Conflict(Conflict::Join(JoinConflict::NameTaken { .. })))
            )
    }

    /// Handles a refusal to admit this node. `their_cluster` is the cluster of the node that has refused.
    pub fn on_join_refused(
        &mut self,
        from: NodeId,
        their_cluster: Option<ClusterId>,
        reason: RequestError,
        out: &mut Outbox,
    ) {
        if their_cluster.is_some() {
            self.joining.known_member = Some(from);
        }
        if reason.is_retryable() {
            return; // The retry timer asks again.
        }
        if self.joining.merging.is_some_and(|merge| merge.via == from) {
            self.joining.merging = None;
        }

        self.refuse_merges(from, &reason, out);
        if self.joining.refusal.as_ref() != Some(&reason) {
            self.joining.refusal = Some(reason.clone());
            out.event(EventKind::JoinRefused { by: from, reason });
        }
    }

    /// Asks a linked node to admit this one. A node with a renewed folder asks no member of a foreign cluster.
    pub(super) fn ask_to_join(&self, node: NodeId, out: &mut Outbox) {
        let their_cluster = self.linked.get(&node).and_then(|peer| peer.cluster);
        if let Some(former_layout) = &self.joining.former_layout
            && their_cluster != Some(former_layout.cluster)
        {
            // The peer is in no cluster, or in a foreign one. The former layout shows it that this node's cluster
            // exists, so that nodes with empty folders do not found another.
            out.send_without_sync(node, ClusterMessage::Adopt(former_layout.clone()));
            let is_in_foreign_cluster = their_cluster.is_some();
            if is_in_foreign_cluster {
                return;
            }
        }

        let join = ClusterMessage::Join { who: self.me.clone(), size: self.size() };
        out.send_without_sync(node, join);
    }

    /// What another node needs to know of this node's cluster to decide on a join or a merge.
    pub(super) fn size(&self) -> ClusterSize {
        let members = self.layout_as_member().map_or(0, |layout| layout.members.len() as u64);
        // A node that was removed still has the keys that its users protected.
        let has_users = self.layout.as_ref().is_some_and(|layout| !layout.auth.users.is_empty());
        ClusterSize { members, partitions: self.partitions, holds_keys: self.holds_keys, has_users }
    }
}
