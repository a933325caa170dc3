//! What a node shows of itself: plain, read-only data, made on demand.
//!
//! Shells and checkers read a view. It contains the layout with the secrets of users, so it is not
//! serializable: what leaves the process is [`NodeView::status`].

use alloc::string::String;
use alloc::vec::Vec;

use super::{Node, NotReady};
use crate::causal;
use crate::collections::{Map, Set};
use crate::eventual::RepairView;
use crate::model::causality::Version;
use crate::model::id::{BootCount, GroupId, Incarnation, NodeId};
use crate::model::message::gossip::Condition;
use crate::model::ring::layout::Layout;
use crate::model::settings::{Settings, SettingsDocument};
use crate::model::status::Agreement;
use crate::model::time::{Micros, Mono};
use crate::raft::{Group, GroupView};
use crate::storage::StoreView;
use crate::storage::disk::Disk;

/// The current state of a node.
#[derive(Clone, Debug)]
pub struct NodeView {
    /// Derived from the node's name, so it stays the same when the disk is replaced.
    pub node: NodeId,
    /// The name that the node was started with, unique in its cluster.
    pub name: String,
    /// The address at which other nodes reach it.
    pub address: String,
    /// The identity of its data folder.
    pub incarnation: Incarnation,
    /// How often its data folder has been opened.
    pub boot: BootCount,
    /// The layout that it knows, or `None` if it has never been in a cluster.
    pub layout: Option<Layout>,
    /// The other members, as this node sees them.
    pub peers: Vec<PeerView>,
    /// The view of the causal keyspace ([`Layout::view`]).
    pub causal_view: Vec<NodeId>,
    /// The values of all settings in force here.
    pub settings: Settings,
    /// Who chose these settings, and when.
    pub choices: SettingsDocument,
    /// Its store: how many entries, where the log ends, how much of it is durable.
    pub storage: StoreView,
    /// How far its copies are from those of the other owners.
    pub repairs: RepairView,
    /// The number of open client requests.
    pub requests_open: u64,
    /// The number of outputs waiting for a sync.
    pub outputs_held: u64,
    /// How often each kind of event has happened since the node was opened.
    pub counters: Map<&'static str, u64>,
    /// Its Raft groups.
    pub groups: Vec<GroupView>,
    /// Those in which its replica does not agree with the others, or did not recently.
    pub disagreements: Map<GroupId, Agreement>,
    /// Whom it waits for, while it is in no cluster.
    pub waits_for: Option<String>,
    /// Why it has halted, if it has.
    pub halted: Option<String>,
    /// Why it is not ready, if it is not.
    pub not_ready: Option<NotReady>,
    /// By how many milliseconds its wall clock is ahead of the others, if it is wrong.
    pub clock_error_ms: Option<i64>,
    /// How many causal writes it lacked when it last heard from another replica of its shard.
    pub causal_lag: u64,
}

/// Another member, as this node sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerView {
    /// The member's id.
    pub node: NodeId,
    /// Whether a link to it is up.
    pub linked: bool,
    /// Whether it is trusted, and not suspected. This never changes who owns what.
    pub alive: bool,
    /// How long ago its heartbeat last grew, or `None` if it never did.
    pub silent: Option<Micros>,
    /// What it has last said about itself.
    pub condition: Condition,
}

impl NodeView {
    /// The members that take requests from this node, including itself.
    #[must_use]
    pub fn reachable(&self) -> Set<NodeId> {
        let peers = self
            .peers
            .iter()
            .filter(|peer| peer.linked && peer.alive && peer.condition.takes_work());
        peers.map(|peer| peer.node).chain([self.node]).collect()
    }
}

#[cfg_attr(all(doc, not(internals)), doc(hidden))]
impl Node {
    /// Returns the current state of the node.
    #[must_use]
    pub fn view(&self, now: Mono) -> NodeView {
        let hello = self.cluster.hello();
        let group_view = |group: &Group| {
            let mut view = group.view();
            view.applied.0 = view.applied.0.saturating_sub(self.groups.unapplied(group.id()));
            view
        };
        NodeView {
            node: hello.node,
            disagreements: self
                .groups
                .iter()
                .map(|group| (group.id(), self.checks.agreement(group.id())))
                .filter(|(_, agreement)| *agreement != Agreement::Agrees)
                .collect(),
            name: hello.name.clone(),
            address: hello.address.clone(),
            incarnation: hello.incarnation,
            boot: hello.boot,
            layout: self.cluster.layout().cloned(),
            peers: self
                .gossip
                .peers(now)
                .map(|(node, linked, alive, silent)| PeerView {
                    node,
                    linked,
                    alive,
                    silent,
                    condition: self.gossip.condition(node),
                })
                .collect(),
            causal_view: self
                .cluster
                .layout()
                .map(|layout| layout.view(self.gossip.reachable()))
                .unwrap_or_default(),
            settings: self.settings.clone(),
            choices: self.gossip.document().clone(),
            storage: self.store.view(),
            repairs: self
                .cluster
                .membership()
                .map(|layout| self.eventual.repairs(layout, self.gossip.reachable(), now))
                .unwrap_or_default(),
            requests_open: self.eventual.open_requests()
                + self.strong.open_requests()
                + self.causal.operations() as u64,
            outputs_held: self.out.held(),
            counters: self.out.counters(),
            groups: self.groups.iter().map(group_view).collect(),
            waits_for: self.cluster.layout().is_none().then(|| self.cluster.waits_for()),
            halted: self.halted().map(Into::into),
            not_ready: self.readiness().err(),
            clock_error_ms: self.gossip.clock_error_ms(),
            causal_lag: self.causal.lag(),
        }
    }

    /// The write that this node stores under a key of the causal keyspace.
    #[must_use]
    pub fn causal_version(&self, key: &[u8], disk: &impl Disk) -> Option<Version> {
        causal::stored::peek(&self.store, disk, key)
    }

    /// The number of causal writes that this node holds back until it has what they depend on.
    #[must_use]
    pub fn causal_held(&self) -> usize {
        self.causal.held()
    }
}
