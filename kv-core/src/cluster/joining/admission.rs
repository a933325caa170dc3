//! How a member answers a node that asks to be admitted: it refuses the node, or proposes to add it to the layout.
//!
//! The node may be new, may be a member that returns with a new data folder, or may bring its own cluster of one along,
//! in a *merge*. A *namesake* has the name of a member, but is another node. It is refused, and remembered so that the
//! operator can be told.

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;

use crate::cluster::{BadClaim, Cluster, PendingChange, claims_place};
use crate::io::outbox::Outbox;
use crate::model::error::{JoinConflict, RequestError, Unavailable};
use crate::model::id::{NodeId, Replica};
use crate::model::message::Hello;
use crate::model::message::cluster::{ClusterCommand, ClusterMessage, ClusterSize};
use crate::model::time::Mono;

impl Cluster {
    /// Handles the request of a node to be admitted: refuses it, or proposes to add the node. The node asks again until
    /// it gets a layout that contains it. `size` describes the cluster that the asking node is in now.
    pub fn on_join(
        &mut self,
        now: Mono,
        who: &Hello,
        size: ClusterSize,
        reachable: &BTreeSet<NodeId>,
        out: &mut Outbox,
    ) {
        let refuse = |reason: RequestError, out: &mut Outbox| {
            out.send_without_sync(who.node, ClusterMessage::JoinRefused(reason));
        };

        let Some(layout) = self.layout_as_member() else {
            return refuse(Unavailable::NotMember.into(), out);
        };
        if layout.is_member(who.node, who.incarnation) {
            // The node was admitted, but has not learned of that. The layout leaves once it is durable, at `layout_at`.
            let layout = Box::new(layout.clone());
            out.send_after(who.node, self.layout_at, ClusterMessage::Adopt(layout));
            return;
        }

        if self.older_cluster().is_some() {
            return; // This cluster was founded by mistake, and must not grow.
        }
        let linked_incarnation = self.linked.get(&who.node).map(|hello| hello.incarnation);
        if reachable.contains(&who.node) && linked_incarnation != Some(who.incarnation) {
            return; // The request is from an earlier folder of that node. An answer would reach the present one.
        }

        let is_namesake =
            self.namesakes.is_namesake(layout, who.node, who.incarnation, &who.address);
        if is_namesake {
            // Without a leader, the layout may be old, and an operator may have removed the member since.
            let reason = if self.has_leader() {
                JoinConflict::NameTaken { name: who.name.as_str().into() }.into()
            } else {
                Unavailable::NoMetadataLeader.into()
            };
            self.note_namesake(now, who);
            return refuse(reason, out);
        }
        if let Some(reason) = self.reason_to_refuse(who, size) {
            return refuse(reason.into(), out);
        }
        if self.joining.is_merging() {
            return refuse(Unavailable::Merging.into(), out);
        }

        let command = ClusterCommand::AddMember {
            name: who.name.clone(),
            incarnation: who.incarnation,
            address: who.address.clone(),
            placement: who.placement.clone(),
            release: who.release.clone(),
        };
        if let Err(error) = self.propose(command, out) {
            refuse(error, out);
        }
    }

    /// Sends the layout to each linked node that has a member's address, but a new data folder and no cluster.
    ///
    /// A hello only shows how a node was when the link came up. The node may have founded a cluster of its own since,
    /// and must then learn that this one exists.
    pub fn remind_unadmitted(&self, out: &mut Outbox) {
        let Some(layout) = self.layout_as_member() else { return };
        let awaits_admission = |peer: &&Hello| peer.cluster.is_none() && claims_place(layout, peer);
        for peer in self.linked.values().filter(awaits_admission) {
            let message = ClusterMessage::Adopt(Box::new(layout.clone()));
            out.send_after(peer.node, self.layout_at, message);
        }
    }

    /// Remembers that a node was refused because a member has its name.
    pub fn note_namesake(&mut self, now: Mono, who: &Hello) {
        if let Some(layout) = &self.layout {
            self.namesakes.refuse_for_good(now, layout, who);
        }
    }

    /// Checks a node that claims to be a member with a new data folder. The shell has dialled the member's address, and
    /// `at_address` is the node that has answered there.
    ///
    /// # Errors
    ///
    /// If it claims the place of a member, but is not the node `at_address`. The failed claim is remembered.
    pub fn check_claim(
        &mut self,
        now: Mono,
        who: &Hello,
        at_address: Option<Replica>,
    ) -> Result<(), BadClaim> {
        match &self.layout {
            Some(layout) => self.namesakes.check_claim(now, layout, who, at_address),
            None => Ok(()),
        }
    }

    /// The names of the members whose namesakes were refused lately, each with the address of the latest one.
    #[must_use]
    pub fn namesakes(&self, now: Mono) -> BTreeMap<String, String> {
        self.layout_as_member()
            .map(|layout| self.namesakes.recently_refused(now, layout))
            .unwrap_or_default()
    }

    /// Why a node cannot be admitted as it is, if there is a reason. `size` describes the cluster that it is in now.
    fn reason_to_refuse(&self, who: &Hello, size: ClusterSize) -> Option<JoinConflict> {
        let layout = self.layout_as_member()?;
        // A node without a cluster reports zero members.
        let is_merge = size.members > 0;
        if size.members > 1 {
            return Some(JoinConflict::SeveralMembers);
        }
        // A node that was removed from this very cluster may return with its users.
        if size.has_users && who.cluster != Some(layout.cluster) {
            return Some(JoinConflict::HasUsers);
        }
        if is_merge && size.holds_keys {
            return Some(JoinConflict::HoldsKeys);
        }
        let is_invited = self.pending.contains(&PendingChange::Merge(who.node));
        if is_merge && layout.auth.enabled && !is_invited {
            return Some(JoinConflict::NotInvited);
        }
        if who.cluster.is_some() && size.partitions != self.partitions {
            return Some(JoinConflict::Partitions {
                newcomer: size.partitions,
                cluster: self.partitions,
            });
        }
        None
    }
}
