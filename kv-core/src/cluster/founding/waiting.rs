//! Explains to operators what a node without a cluster waits for, and what to do if that lasts.
//!
//! The node may wait for a cluster to admit it, for the node to which it has *promised* the founding, or for a majority
//! of the listed founders to be running. A *renewed* node has lost some data, and waits with its last layout until its
//! cluster admits it again.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use super::RenewedNode;
use crate::cluster::{Cluster, Promise};
use crate::io::outbox::Outbox;
use crate::model::event::EventKind;
use crate::model::id::NodeId;
use crate::model::message::Hello;
use crate::model::time::{Micros, Mono};

/// How long a node waits for its cluster before it records an event that says for whom.
const REPORT_AFTER: Micros = Micros::from_millis(1_000);

impl Cluster {
    /// Records an event that says for whom this node waits: once it has waited for a while, and whenever
    /// that changes.
    pub(in crate::cluster) fn report_waiting(&mut self, now: Mono, out: &mut Outbox) {
        let reason = self.waits_for();
        let is_news = self.joining.ballot.last_reported_wait != reason;
        if self.joining.started_at + REPORT_AFTER <= now && is_news {
            self.joining.ballot.last_reported_wait.clone_from(&reason);
            out.event(EventKind::Waiting { reason });
        }
    }

    /// Whom a node without a cluster waits for, and what to do if it waits for too long.
    #[must_use]
    pub fn waits_for(&self) -> String {
        let ballot = &self.joining.ballot;
        if let Some(reason) = &self.joining.refusal {
            return format!("it was refused: {reason}");
        }
        if self.joining.is_unreached {
            return format!(
                "it states the address of a member, but the others do not reach it at {}: if it is that \
                 member, check --listen and the network; otherwise correct --name and --advertise",
                self.me.address
            );
        }

        if let Some(reason) = self.waits_for_after_renewal() {
            return reason;
        }
        if let Some(member) = self.known_member() {
            let member = self.name_of(member);
            return format!(
                "it is waiting for {member}'s cluster to admit it; most of that cluster's voters \
                 must be running"
            );
        }

        if let Some(Promise { founder, .. }) = ballot.promise {
            let name = self.name_of(founder);
            if self.linked.contains_key(&founder) {
                return format!("it is waiting for {name}, which is founding the cluster");
            }
            return format!(
                "it is waiting for {name}, which may have founded the cluster but cannot be \
                 reached: start {name}, with an empty data folder if the original is lost"
            );
        }

        self.waits_for_other_nodes()
    }

    /// What a node waits for if it knows of no cluster and has promised nothing.
    fn waits_for_other_nodes(&self) -> String {
        let ballot = &self.joining.ballot;
        let without_cluster = self.listed_without_cluster();
        let names_of = |nodes: &mut dyn Iterator<Item = NodeId>| {
            nodes.map(|node| self.name_of(node)).collect::<Vec<_>>().join(", ")
        };

        if self.means_to_be_alone() {
            return String::from(
                "it is about to found one, unless the members of an earlier cluster call it first",
            );
        }
        if ballot.nodes.is_empty() && self.linked.is_empty() {
            return String::from(
                "it is waiting for the nodes given by --join or --cluster, none of which can be \
                 reached: start them, or correct the option",
            );
        }
        if ballot.nodes.is_empty() {
            return format!(
                "it is waiting for a cluster to join, but {} cannot offer one: start the members \
                 of the cluster, or wait for the node that restores a backup. Only if there is \
                 no cluster yet, start one node with neither --join nor --restore",
                names_of(&mut self.linked.keys().copied())
            );
        }
        if without_cluster.len() >= ballot.majority() {
            return String::from("the listed nodes are about to found the cluster");
        }

        let mut missing = ballot.listed_ids().filter(|node| !without_cluster.contains(node));
        format!(
            "it is waiting for {}: {} of the {} listed nodes must be running to found the cluster \
             (now running, including this one: {})",
            names_of(&mut missing),
            ballot.majority(),
            ballot.nodes.len(),
            without_cluster.len()
        )
    }

    /// What a node waits for if it is renewed, or reaches only renewed nodes. `None` otherwise.
    fn waits_for_after_renewal(&self) -> Option<String> {
        // If a recovery is needed, it should use the renewed node with the latest layout.
        let me_if_renewed = self
            .joining
            .former_layout
            .as_ref()
            .map(|layout| RenewedNode { epoch: layout.epoch, node: self.me.node });
        let best_to_recover = me_if_renewed.max(self.joining.ballot.latest_renewed);
        let is_member =
            |peer: &&Hello| peer.cluster.is_some() || self.joining.known_member == Some(peer.node);
        let member = self.linked.values().find(is_member);

        let cause = if self.waits_for_readmission() {
            "its data folder was outdated, so it waits for its cluster to admit it again"
        } else if best_to_recover.is_some() && member.is_none() {
            "the members that it reaches have outdated folders"
        } else {
            return None;
        };

        Some(match (member, best_to_recover) {
            (Some(member), _) => {
                format!("{cause}. If this lasts, run kv status at {}", self.name_of(member.node))
            }
            (None, Some(best_to_recover)) => format!(
                "{cause}. Start all other members. If they all wait too, stop {}, run kv recover DIR on its data folder, and start it again",
                self.name_of(best_to_recover.node)
            ),
            (None, None) => format!("{cause}. Start all other members"),
        })
    }

    pub(super) fn name_of(&self, node: NodeId) -> String {
        let listed = self.joining.ballot.nodes.iter().find(|listed| listed.id == node);
        let hello = self.linked.values().chain([&self.me]).find(|hello| hello.node == node);
        match listed.map(|listed| &listed.name).or_else(|| hello.map(|hello| &hello.name)) {
            Some(name) => crate::primitives::text::line(name),
            None => format!("{node}"),
        }
    }
}
