//! Requests changes of members, causal shards and settings in a simulated cluster, and follows them to their end.
//!
//! The reader of the web page acts as the cluster's operator, and sends such changes to one node: the *operator's
//! node*. That is a member which is *awake* (running, and neither frozen nor halted) and has the fewest cut links. Its
//! *settings* include the number of copies of each key, which the code calls `replicas`.
//!
//! A change takes a while, and may be refused much later. So [`Members`] remembers what was requested. After each
//! frame, the caller asks `take_departed`, `take_failure` and `follow_change` what has become of it.

use std::rc::Rc;

use kv_core::cluster::health::Diagnosis;
use kv_core::model::ring::layout::Layout;
use kv_core::model::settings::{Setting, Settings};
use kv_core::node::metadata::METADATA;
use kv_sim::config::refuse;
use kv_sim::{Action, ActionRefused, World};

use super::cluster::{Cluster, SMALL_CLUSTER_MAX};
use crate::claim::Claim;

#[derive(Clone, Default)]
pub(crate) struct Members {
    /// The layout before the latest change that was requested.
    earlier_layout: Option<Rc<Layout>>,
    /// Whether that change has yet to be reported as complete.
    is_changing: bool,
    /// The operator's node.
    operator: u16,
    /// The settings of the operator's node when it was last seen awake.
    seen_settings: Option<Rc<Settings>>,
    /// The number of copies that was requested, until it is in force or has been refused.
    requested_replicas: Option<u64>,
    /// The number of causal shards that was requested, until it is in force or has been refused.
    requested_shards: Option<u32>,
    /// The nodes to switch off once they have left, and have answered their last requests.
    leaving: Vec<u16>,
    /// How many of the operator's errors have been reported to the reader.
    reported_errors: usize,
}

impl Members {
    // Requesting changes.

    /// Call this before an action. If the action will change the layout, this remembers the present one, and begins
    /// to follow the change.
    pub(crate) fn before_action(&mut self, world: &World, action: &Action) {
        let changes_layout = match action {
            Action::Add | Action::Remove { .. } | Action::Reshard { .. } => true,
            Action::Set { changes, .. } => {
                changes.iter().any(|(setting, _)| *setting == Setting::Replicas)
            }
            _ => false,
        };
        if changes_layout && world.check_action(action).is_ok() {
            self.earlier_layout = world.layout().cloned().map(Rc::new);
            self.is_changing = true;
        }
    }

    pub(crate) fn earlier_layout(&self) -> Option<&Layout> {
        self.earlier_layout.as_deref()
    }

    pub(crate) fn requested_replicas(&self) -> Option<u64> {
        self.requested_replicas
    }

    /// The number of causal shards, or the one that was requested.
    pub(crate) fn shards(&self, cluster: &Cluster) -> u32 {
        if let Some(requested) = self.requested_shards {
            return requested;
        }

        let present = cluster.layout().map_or(0, |layout| layout.causal.shards.len() as u32);
        // The causal keyspace has no shards until its first request, which creates one.
        present.max(1)
    }

    /// Divides the causal keyspace anew.
    pub(crate) fn reshard(
        &mut self,
        cluster: &mut Cluster,
        shards: u32,
    ) -> Result<(), ActionRefused> {
        let node = self.operator(cluster)?;
        let action = Action::Reshard { node, shards };

        self.before_action(&cluster.world, &action);
        cluster.world.act(action)?;
        self.requested_shards = Some(shards);
        Ok(())
    }

    /// Changes settings on the operator's node. So that they take effect at once, other nodes get the change directly
    /// too, but only [`SMALL_CLUSTER_MAX`] of them. The remaining nodes learn it by gossip.
    pub(crate) fn set(
        &mut self,
        cluster: &mut Cluster,
        changes: Vec<(Setting, u64)>,
    ) -> Result<(), ActionRefused> {
        let operator = self.operator(cluster)?;
        let action = Action::Set { node: operator, changes: changes.clone() };
        cluster.world.check_action(&action)?;

        // Only the operator's node is told to change the number of copies.
        let (replica_changes, changes_for_all): (Vec<_>, Vec<_>) =
            changes.into_iter().partition(|(setting, _)| *setting == Setting::Replicas);
        if let Some(&(_, number)) = replica_changes.last() {
            if !self.can_change_members(cluster) {
                return refuse("too few nodes can agree on a change; repair the cluster first");
            }
            self.requested_replicas = Some(number);
        }
        self.before_action(&cluster.world, &action);

        let other_nodes = if changes_for_all.is_empty() {
            Vec::new()
        } else {
            self.up_to_date_nodes(cluster, operator)
        };
        cluster.world.act(action)?;
        for node in other_nodes {
            // A node that refuses still learns the change by gossip.
            drop(cluster.world.act(Action::Set { node, changes: changes_for_all.clone() }));
        }
        Ok(())
    }

    /// The other nodes that are awake, and have the same settings as the operator's node.
    ///
    /// A node that has missed an earlier change is left out, and learns both changes by gossip. Such a node may just
    /// have started. If it got the new change directly, it might apply it so late that it overwrites a later change.
    fn up_to_date_nodes(&self, cluster: &Cluster, operator: u16) -> Vec<u16> {
        let current = self.settings(cluster);
        let settings_of = |node| cluster.world.node(node).map(|running| running.settings());
        cluster
            .awake()
            .filter(|node| *node != operator && settings_of(*node) == current)
            .take(SMALL_CLUSTER_MAX.into())
            .collect()
    }

    /// Notes that a node was asked to leave. Such a node is *dismissed*, and runs on until `take_departed` returns it.
    pub(crate) fn dismiss(&mut self, node: u16) {
        self.leaving.push(node);
    }

    // The operator's node.

    /// The node that an operator talks to.
    pub(crate) fn operator(&self, cluster: &Cluster) -> Result<u16, ActionRefused> {
        let node = self.operator;
        if cluster.is_awake(node) {
            Ok(node)
        } else {
            refuse("no node is running; start one first")
        }
    }

    /// The settings of the operator's node, if it is awake.
    pub(super) fn settings<'a>(&self, cluster: &'a Cluster) -> Option<&'a Settings> {
        let node = self.operator(cluster).ok()?;
        Some(cluster.world.node(node)?.settings())
    }

    /// The settings of the operator's node or, while no node is awake, the last ones that were seen.
    pub(super) fn latest_settings<'a>(&'a self, cluster: &'a Cluster) -> Option<&'a Settings> {
        self.settings(cluster).or(self.seen_settings.as_deref())
    }

    /// The name of the member that `best_operator` chooses, and that member's report on the health of the cluster.
    pub(crate) fn diagnosis(&self, cluster: &Cluster) -> Option<(String, Box<Diagnosis>)> {
        let node = self.best_operator(cluster)?;
        Some((crate::words::name(node), cluster.world.diagnosis(node)?.into()))
    }

    /// The member that is awake and has the fewest cut links. In a tie, the current operator's node wins.
    fn best_operator(&self, cluster: &Cluster) -> Option<u16> {
        self.best_operator_among(cluster, |_| true)
    }

    /// Like `best_operator`, but never chooses the node that is `leaving`.
    pub(crate) fn best_operator_except(&self, cluster: &Cluster, leaving: u16) -> Option<u16> {
        self.best_operator_among(cluster, |node| node != leaving)
    }

    fn best_operator_among(
        &self,
        cluster: &Cluster,
        is_eligible: impl Fn(u16) -> bool,
    ) -> Option<u16> {
        let is_member =
            |node: u16| cluster.world.node(node).is_some_and(|running| running.layout().is_some());
        let awake = cluster.awake().filter(|node| is_member(*node) && is_eligible(*node));
        let cuts = |from: u16| cluster.nodes().filter(|to| cluster.world.is_cut(from, *to)).count();
        awake.min_by_key(|node| (cuts(*node), *node != self.operator))
    }

    /// Makes the best member the operator's node, and keeps a copy of its settings for times when no node is awake.
    pub(crate) fn choose_operator(&mut self, cluster: &Cluster) {
        self.operator = self.best_operator(cluster).unwrap_or(self.operator);

        if let Some(settings) = self.settings(cluster)
            && self.seen_settings.as_deref() != Some(settings)
        {
            self.seen_settings = Some(Rc::new(settings.clone()));
        }
    }

    /// Whether the operator's node reaches a majority of the metadata group, which must agree on any change of layout.
    pub(crate) fn can_change_members(&self, cluster: &Cluster) -> bool {
        let Ok(operator) = self.operator(cluster) else { return false };

        // The replica that has applied most knows the latest voters.
        let groups = cluster
            .nodes()
            .filter_map(|node| cluster.world.node(node)?.inspect().raft_group(METADATA));
        let Some(group) = groups.max_by_key(|group| group.applied()) else { return false };

        let voters = &group.membership().voters;
        let indices = voters.iter().filter_map(|voter| cluster.world.index_of(voter.node));
        let reaches = |to: &u16| {
            cluster.is_awake(*to)
                && !cluster.world.is_cut(operator, *to)
                && !cluster.world.is_cut(*to, operator)
        };
        2 * indices.filter(reaches).count() > voters.len()
    }

    /// Whether the operator's node follows a running leader of the metadata group. True if it is not in that group.
    pub(crate) fn operator_has_leader(&self, cluster: &Cluster) -> bool {
        let group = |node: u16| cluster.world.node(node)?.inspect().raft_group(METADATA);
        let Some(operators_group) = group(self.operator) else { return true };
        let Some(leader) = operators_group.leader() else { return false };

        // The supposed leader must run, and must still believe that it leads.
        let leaders_group = cluster.world.index_of(leader.node).and_then(group);
        leaders_group.is_some_and(|theirs| theirs.leader() == operators_group.leader())
    }

    // Following a change to its end.

    /// Whether no data is moving between nodes, and no running node has yet to join or to leave.
    pub(crate) fn is_settled(&self, cluster: &Cluster) -> bool {
        let Some(layout) = cluster.world.layout() else { return false };
        let is_moving_data = !layout.is_settled()
            || layout.first_unsettled_shard().is_some()
            || !layout.causal.is_settled();
        if is_moving_data {
            return false;
        }

        // Each running node must have joined or, if it was dismissed, have left.
        let is_member = |node| layout.members.contains_key(&cluster.world.node_id(node));
        let is_dismissed = |node| cluster.is_removed(node) || self.leaving.contains(&node);
        let mut running = cluster.nodes().filter(|node| cluster.world.is_up(*node));
        running.all(|node| if is_dismissed(node) { !is_member(node) } else { is_member(node) })
    }

    /// Whether copies are moving, or are about to.
    pub(crate) fn is_busy(&self, cluster: &Cluster) -> bool {
        self.requested_replicas.is_some()
            || self.requested_shards.is_some()
            || !self.is_settled(cluster)
    }

    /// Returns the dismissed nodes that can now be switched off, and marks them as departed in the cluster.
    pub(crate) fn take_departed(&mut self, cluster: &mut Cluster) -> Vec<u16> {
        let world = &cluster.world;
        let is_done = |node: &mut u16| has_left(world, *node) && !world.has_open_requests(*node);
        let gone: Vec<u16> = self.leaving.extract_if(.., is_done).collect();

        cluster.departed.extend(&gone);
        gone
    }

    /// If a request of the operator has failed since the last call, forgets the requested changes. Returns the latest
    /// error as a `Claim`, a statement that the page prints.
    pub(crate) fn take_failure(&mut self, world: &World) -> Option<Claim> {
        let new_errors = world.operator_errors().get(self.reported_errors..)?;
        let error = new_errors.last()?;
        self.reported_errors = world.operator_errors().len();
        self.requested_replicas = None;
        self.requested_shards = None;

        // If a removal was refused, the layout still has the node as a member that is not leaving. Such a node must
        // not be switched off, so it is taken off the list.
        self.leaving.retain(|node| {
            let member =
                world.layout().and_then(|layout| layout.members.get(&world.node_id(*node)));
            member.is_none_or(|member| member.leaving)
        });
        Some(Claim::ChangeFailed(error.clone()))
    }

    /// Follows the latest change. Returns true once, when it is complete.
    pub(crate) fn follow_change(&mut self, cluster: &Cluster) -> bool {
        if let Some(requested) = self.requested_replicas {
            let settings = self.settings(cluster);
            let is_pending =
                settings.is_some_and(|settings| settings.get(Setting::Replicas) != requested);
            if !is_pending {
                self.requested_replicas = None;
            }
        }

        if let Some(requested) = self.requested_shards
            && let Some(layout) = cluster.layout()
            && layout.causal.shards.len() == requested as usize
        {
            self.requested_shards = None;
        }

        // The cluster is also settled before the change has begun, so the layout must differ as well.
        let has_changed =
            || self.earlier_layout().is_some_and(|before| has_moved_from(cluster, before));
        let is_complete = self.is_changing && has_changed() && self.is_settled(cluster);
        if is_complete {
            self.is_changing = false;
        }
        is_complete
    }
}

/// Whether the ring or the causal shards differ from those of an earlier layout.
fn has_moved_from(cluster: &Cluster, before: &Layout) -> bool {
    cluster.world.layout().is_some_and(|now| {
        now.ring_epoch != before.ring_epoch || now.causal.shards != before.causal.shards
    })
}

/// Whether a node is no longer a member, and its data has reached the others.
fn has_left(world: &World, node: u16) -> bool {
    if world.is_removed(node) {
        return true;
    }

    let Some(layout) = world.layout() else { return false };
    let is_member = layout.members.contains_key(&world.node_id(node));
    !is_member && layout.is_settled() && layout.causal.is_settled()
}
