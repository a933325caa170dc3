//! Changes of members and shards: they take a while, and may be refused long after they were requested.

use std::rc::Rc;

use kv_core::health::Diagnosis;
use kv_core::model::ring::layout::Layout;
use kv_core::model::settings::Setting;
use kv_core::node::metadata::METADATA;
use kv_sim::config::refuse;
use kv_sim::{Action, ActionRefused, World};

use super::{Stage, cause};
use crate::scene::{State, Tone};
use crate::words::{count, name, sentence};

#[derive(Clone, Debug, Default)]
pub(crate) struct Members {
    /// The layout before the latest change that was requested.
    pub(crate) before: Option<Rc<Layout>>,
    /// Whether that change has yet to be reported as complete.
    is_changing: bool,
    operator: u16,
    /// The number of copies that was requested, until it is in force or has been refused.
    pub(super) replicas: Option<u64>,
    /// The nodes to switch off once they have left, and have answered their last requests.
    leaving: Vec<u16>,
    /// How many errors of the operator have been told.
    errors: usize,
}

impl Members {
    /// Remembers the layout if an action is about to change it.
    pub(super) fn before(&mut self, world: &World, action: &Action) {
        let changes = match action {
            Action::Add | Action::Remove { .. } | Action::Reshard { .. } => true,
            Action::Set { changes, .. } => changes.iter().any(|(it, _)| *it == Setting::Replicas),
            _ => false,
        };
        if changes && world.check_action(action).is_ok() {
            (self.before, self.is_changing) = (world.layout().cloned().map(Rc::new), true);
        }
    }
}

impl Stage {
    /// Removes a member after it has handed its keys over, and then switches it off.
    pub(super) fn dismiss(&mut self, node: u16) -> Result<(), ActionRefused> {
        let Some(by) = self.best_operator(Some(node)) else {
            return refuse("no other node is running; start one first");
        };
        self.perform(Action::Remove { node, by, force: false })?;
        self.members.leaving.push(node);
        Ok(())
    }

    pub(super) fn reshard(&mut self, shards: u32) -> Result<(), ActionRefused> {
        self.perform(Action::Reshard { node: self.operator()?, shards })
    }

    /// The node that an operator talks to.
    pub(super) fn operator(&self) -> Result<u16, ActionRefused> {
        let node = self.members.operator;
        if self.state(node) == State::Up {
            Ok(node)
        } else {
            refuse("no node is running; start one first")
        }
    }

    /// What the member with the best view would tell an operator.
    pub(crate) fn diagnosis(&self) -> Option<Diagnosis> {
        self.world.diagnosis(self.best_operator(None)?)
    }

    /// The member that is awake and reaches the most others. Of equal ones, the present operator, which knows best.
    fn best_operator(&self, except: Option<u16>) -> Option<u16> {
        let is_member = |node: u16| self.world.node(node).is_some_and(|it| it.layout().is_some());
        let awake = self
            .nodes()
            .filter(|it| self.state(*it) == State::Up && is_member(*it) && Some(*it) != except);
        let cuts = |from: u16| self.nodes().filter(|to| self.world.is_cut(from, *to)).count();
        awake.min_by_key(|node| (cuts(*node), *node != self.members.operator))
    }

    pub(super) fn choose_operator(&mut self) {
        self.members.operator = self.best_operator(None).unwrap_or(self.members.operator);
    }

    /// Whether the node that an operator would ask reaches a majority of the metadata group.
    pub(super) fn can_change_members(&self) -> bool {
        let Ok(by) = self.operator() else { return false };
        let groups = self.nodes().filter_map(|node| self.world.node(node)?.raft_group(METADATA));
        let Some(group) = groups.max_by_key(|group| group.applied()) else { return false };
        let voters = &group.membership().voters;
        let indices = voters.iter().filter_map(|voter| self.world.index_of(voter.node));
        let reaches = |to: &u16| {
            self.state(*to) == State::Up
                && !self.world.is_cut(by, *to)
                && !self.world.is_cut(*to, by)
        };
        2 * indices.filter(reaches).count() > voters.len()
    }

    /// Whether the node that an operator would ask follows a running leader of the metadata group, if it is in that group.
    pub(super) fn operator_has_leader(&self) -> bool {
        let group = |node: u16| self.world.node(node)?.raft_group(METADATA);
        let Some(own) = group(self.members.operator) else { return true };
        let leader = own.leader().and_then(|it| group(self.world.index_of(it.node)?));
        leader.is_some_and(|leader| leader.leader() == own.leader())
    }

    /// Whether no data is moving between nodes.
    pub(super) fn is_settled(&self) -> bool {
        self.world.layout().is_some_and(|layout| {
            let is_member = |node| layout.members.contains_key(&self.world.node_id(node));
            let is_dismissed =
                |node| self.world.is_removed(node) || self.members.leaving.contains(&node);
            layout.is_settled()
                && layout.unsettled().is_none()
                && layout.causal.is_settled()
                && self
                    .nodes()
                    .filter(|node| self.world.is_up(*node))
                    .all(|it| is_member(it) != is_dismissed(it))
        })
    }

    pub(super) fn observe_members(&mut self) {
        if self.operator().is_err() {
            self.choose_operator();
        }
        let is_done = |node| self.world.is_removed(node) && !self.world.has_open_requests(node);
        let gone = self.members.leaving.extract_if(.., |node| is_done(*node));
        for node in gone.collect::<Vec<_>>() {
            // The reader may have switched it off already.
            drop(self.world.act(Action::Crash { node }));
            self.move_clients(node, self.best_operator(Some(node)).unwrap_or(node));
            let told = format!("{} handed its keys over, and left.", name(node));
            self.tell_plainly(Tone::Plain.word(format!("{} left", name(node))), told);
        }
        if let Some(error) =
            self.world.operator_errors().get(self.members.errors..).and_then(<[_]>::last)
        {
            let told = sentence(&format!("the change failed: {}", cause(error)));
            self.members.errors = self.world.operator_errors().len();
            self.members.replicas = None;
            self.members.leaving.retain(|node| {
                let member =
                    self.world.layout().and_then(|it| it.members.get(&self.world.node_id(*node)));
                member.is_none_or(|member| member.leaving)
            });
            self.tell_plainly(Tone::Failed.word("refused"), told);
        }
        if let Some(requested) = self.members.replicas {
            let operator = self.operator().ok().and_then(|node| self.world.node(node));
            self.members.replicas = operator.and_then(|it| {
                (it.settings().get(Setting::Replicas) != requested).then_some(requested)
            });
        }
        let has_changed =
            || self.members.before.as_deref().is_some_and(|it| self.has_moved_from(it));
        if self.members.is_changing && has_changed() && self.is_settled() {
            self.members.is_changing = false;
            let ring = self.ring();
            let told = format!(
                "The change is complete. {} of {} moved.",
                ring.moved_keys,
                count(ring.keys, "key")
            );
            self.mention(Tone::Plain.word("settled"), told.clone(), self.general_reason(&told));
        }
    }

    fn has_moved_from(&self, before: &Layout) -> bool {
        self.world.layout().is_some_and(|now| {
            now.ring_epoch != before.ring_epoch || now.causal.shards != before.causal.shards
        })
    }
}
