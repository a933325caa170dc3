//! What a node shows of itself: plain, read-only data, made on demand.
//!
//! Shells and checkers read a view. It contains the layout with the secrets of users, so it is not
//! serializable: what leaves the process is [`NodeView::status`].

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;

use super::{Node, NotReady};
use crate::eventual::RepairView;
use crate::model::id::{BootCount, GroupId, Incarnation, NodeId};
use crate::model::message::gossip::Condition;
use crate::model::ring::layout::Layout;
use crate::model::settings::{Settings, SettingsDocument};
use crate::model::status::Agreement;
use crate::model::time::{Micros, Mono};
use crate::peers::gossip::HeartbeatView;
use crate::raft::{Group, GroupView};
use crate::storage::StoreView;

/// The current state of a node.
#[derive(Clone, Debug)]
pub struct NodeView {
    /// The node's id. It is derived from its name, so it stays the same when the disk is replaced.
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
    /// The members over which resharding would spread the shards of `causal` ([`Layout::view`]).
    pub causal_view: Vec<NodeId>,
    /// The values of all settings in force here.
    pub settings: Settings,
    /// Who chose these settings, and when.
    pub choices: SettingsDocument,
    /// The state of the store: how many entries, where the log ends, how much of it is durable.
    pub storage: StoreView,
    /// How far its copies are from those of the other owners.
    pub repairs: RepairView,
    /// The number of open client requests.
    pub requests_open: u64,
    /// The number of outputs waiting for a sync.
    pub outputs_held: u64,
    /// How often each kind of event has happened since the node was opened.
    pub counters: BTreeMap<&'static str, u64>,
    /// The Raft groups of which the node has a replica.
    pub groups: Vec<GroupView>,
    /// The groups in which the node's replica does not agree with the others, or did not recently.
    pub disagreements: BTreeMap<GroupId, Agreement>,
    /// What the node waits for, in words, while it is in no cluster.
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
    /// Whether a direct link to the member is up.
    pub linked: bool,
    /// The members through which it is reached instead, if there are any.
    pub detour: Vec<NodeId>,
    /// Whether this node believes that the member runs, and does not suspect it. A suspicion never moves any keys.
    pub alive: bool,
    /// How long ago the member's heartbeat, a counter that gossip spreads, last grew. `None` if it never did.
    pub silent: Option<Micros>,
    /// What it has last said about itself.
    pub condition: Condition,
}

impl PeerView {
    /// Whether the member is not suspected, and a link or a detour leads to it.
    #[must_use]
    pub fn is_reached(&self) -> bool {
        self.alive && (self.linked || !self.detour.is_empty())
    }
}

impl NodeView {
    pub(super) fn of(node: &Node, now: Mono) -> Self {
        let Node { cluster, detours, peers, groups, .. } = node;
        let super::Keyspaces { eventual, strong, causal } = &node.keyspaces;
        let hello = cluster.hello();
        let reachable = peers.reachable();

        // Raft counts an entry as applied once it has handed the entry to the state machine. The view subtracts the
        // entries that the state machine has not carried out yet.
        let group_view = |group: &Group| {
            let mut view = group.view();
            view.applied.0 = view.applied.0.saturating_sub(groups.unapplied(group.id()));
            view
        };
        // The first row of the gossip table is this node's own.
        let others = peers.gossip().table(now, &node.settings).skip(1).map(|row| {
            let HeartbeatView { node, alive, .. } = row;
            let has_had_heartbeat = row.version > 0;
            let silent = has_had_heartbeat.then_some(row.silent);
            let condition = peers.gossip().condition(node);

            // `is_linked` is also true for a member that only a detour reaches. The view tells the two cases apart.
            let has_path = peers.view().is_linked(node);
            let detour = if has_path { detours.between(node).to_vec() } else { Vec::new() };
            let linked = has_path && detour.is_empty();
            PeerView { node, linked, detour, alive, silent, condition }
        });
        let agreements =
            groups.iter().map(|group| (group.id(), node.replica_checks.agreement(group.id())));
        let repairs =
            cluster.layout_as_member().map(|layout| eventual.repairs(layout, reachable, now));

        Self {
            node: hello.node,
            name: hello.name.clone(),
            address: hello.address.clone(),
            incarnation: hello.incarnation,
            boot: hello.boot,
            layout: cluster.layout().cloned(),
            peers: others.collect(),
            causal_view: cluster.layout().map(|layout| layout.view(reachable)).unwrap_or_default(),
            settings: Settings::clone(&node.settings),
            choices: peers.settings().document().clone(),
            storage: node.store.view(),
            repairs: repairs.unwrap_or_default(),
            requests_open: eventual.open_requests()
                + strong.open_requests()
                + causal.operations() as u64,
            outputs_held: node.out.held(),
            counters: node.out.counters(),
            groups: groups.iter().map(group_view).collect(),
            disagreements: agreements
                .filter(|(_, agreement)| *agreement != Agreement::Agrees)
                .collect(),
            waits_for: cluster.layout().is_none().then(|| cluster.waits_for()),
            halted: node.halted().map(Into::into),
            not_ready: node.readiness().err(),
            clock_error_ms: peers.clock_error_ms(),
            causal_lag: causal.lag(),
        }
    }

    /// The members that take requests from this node, including itself.
    #[must_use]
    pub fn reachable(&self) -> BTreeSet<NodeId> {
        let peers =
            self.peers.iter().filter(|peer| peer.is_reached() && peer.condition.takes_work());
        peers.map(|peer| peer.node).chain([self.node]).collect()
    }
}
