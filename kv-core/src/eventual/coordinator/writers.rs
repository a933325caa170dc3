//! The writers of one write: which of them must confirm it, and whether enough have, or still can.

use alloc::boxed::Box;
use alloc::vec::Vec;

use bytes::Bytes;

use super::plan::{Plan, Quorums};
use super::quorum::{Group, StandIns};
use crate::collections::Set;
use crate::eventual::Env;
use crate::eventual::replica::changes::Written;
use crate::injected_bugs::{Bug, is_injected};
use crate::model::error::{RequestError, Unavailable, Unknown};
use crate::model::id::{Epoch, NodeId};
use crate::model::message::CorrelationId;
use crate::model::message::eventual::EventualMessage;
use crate::model::request::eventual::{EventualReply, Receipt};
use crate::model::settings::{Setting, Settings};

/// A write that waits for its quorums. Its receipt lists those who have confirmed.
#[derive(Clone, Debug)]
pub(super) struct Writers {
    written: Written,
    /// The owners and, while the partition moves, the old owners, each with how many must confirm.
    groups: Vec<Group>,
    refused: Set<NodeId>,
}

impl Writers {
    pub(super) fn new(written: Written, groups: Vec<Group>) -> Self {
        Self { written, groups, refused: Set::new() }
    }

    pub(super) fn keys(&self) -> impl Iterator<Item = &Bytes> {
        self.written.objects.iter().map(|(key, _)| key)
    }

    pub(super) fn stand_ins(&self) -> impl Iterator<Item = NodeId> {
        self.groups.iter().take(1).flat_map(|group| group.stand_ins.nodes())
    }

    pub(super) fn message(&self, correlation: CorrelationId, epoch: Epoch) -> EventualMessage {
        match &self.written.objects[..] {
            [(key, object)] => {
                let (key, object) = (key.clone(), object.clone());
                EventualMessage::Store { correlation, epoch, key, object }
            }
            objects => {
                EventualMessage::StoreBatch { correlation, epoch, objects: objects.to_vec() }
            }
        }
    }

    pub(super) fn refuse(&mut self, node: NodeId) {
        self.refused.insert(node);
    }

    /// Continues with the quorums of a new layout.
    pub(super) fn follow_layout(&mut self, env: &Env<'_>, plan: &Plan, receipt: &mut Receipt) {
        self.groups = groups(env, plan, plan.quorums);
        // A node that has confirmed may have lost its disk since, and been admitted with a new one.
        let (asked_in, members) = (receipt.epoch, &env.layout.members);
        receipt.acknowledged.retain(|node| members.get(node).is_none_or(|it| it.since <= asked_in));
        receipt.epoch = env.layout.epoch;
    }

    /// The answer, once the write has its quorums or can no longer get them.
    pub(super) fn outcome(&self, receipt: &Receipt) -> Option<Result<EventualReply, RequestError>> {
        if !self.groups.iter().all(|group| has_quorum(group, &receipt.acknowledged)) {
            let is_lost = |it: &Group| it.count(|node| !self.refused.contains(node)) < it.need;
            return self.groups.iter().any(is_lost).then(|| Err(Unknown::ReplicasRefused.into()));
        }
        let needed = self.groups.iter().map(|group| group.need).max().unwrap_or_default();
        let (_, first) = &self.written.objects[0];
        Some(Ok(EventualReply::Written {
            dot: self.written.dot,
            context: self.written.context.clone(),
            siblings: u32::try_from(first.siblings().count()).unwrap_or(u32::MAX),
            receipt: Box::new(Receipt { needed, ..receipt.clone() }),
        }))
    }
}

/// Counts the confirmation of a node, once.
pub(super) fn acknowledge(receipt: &mut Receipt, node: NodeId) {
    if !receipt.acknowledged.contains(&node) || is_injected(Bug::DuplicateReplyCounts) {
        receipt.acknowledged.push(node);
    }
}

fn has_quorum(group: &Group, confirmed: &[NodeId]) -> bool {
    let count = match is_injected(Bug::DuplicateReplyCounts) {
        true => confirmed.len() as u64,
        false => group.count(|node| confirmed.contains(node)),
    };
    count + u64::from(is_injected(Bug::QuorumOneTooSmall)) >= group.need
}

/// The groups of a new write. Refuses one that cannot reach its quorums, before anything has changed.
pub(super) fn reachable_groups(env: &Env<'_>, plan: &Plan) -> Result<Vec<Group>, RequestError> {
    let groups = groups(env, plan, pinned_quorums(plan, env.settings));
    for group in &groups {
        let reachable = group.count(|node| env.reachable.contains(node));
        if reachable < group.need {
            return Err(Unavailable::WriteQuorum {
                reachable: reachable as u32,
                replicas: group.nodes.len() as u32,
                needed: group.need as u32,
            }
            .into());
        }
    }
    Ok(groups)
}

fn pinned_quorums(plan: &Plan, settings: &Settings) -> Quorums {
    match is_injected(Bug::SettingsReadTwice) {
        true => Quorums { write: settings.get(Setting::WriteQuorum), ..plan.quorums },
        false => plan.quorums,
    }
}

/// The groups of nodes that must confirm a write, each with how many of them.
fn groups(env: &Env<'_>, plan: &Plan, quorums: Quorums) -> Vec<Group> {
    let partition = plan.partition;
    let owners = Some(env.layout.filled_owners(partition));
    let stand_ins = plan.stand_ins(env);
    let group = |nodes: Vec<NodeId>, need: u64, stand_ins| {
        let nodes = quorums.counted(nodes);
        Group { need: need.min(nodes.len() as u64), nodes, stand_ins }
    };
    let all = || [owners.clone(), env.layout.old_owners(partition)].into_iter().flatten();
    let mut groups: Vec<Group> =
        all().map(|nodes| group(nodes, quorums.write, stand_ins.clone())).collect();
    if quorums.owner_writes > 0 {
        groups.extend(all().map(|nodes| group(nodes, quorums.owner_writes, StandIns::default())));
    }
    groups
}
