//! Sends a write to the other owners, counts their confirmations, and decides when the client gets its answer.
//!
//! A [`QuorumWrite`] begins when the write is in the coordinator's log. Usually it has one quorum: W of the owners.
//! At the end of a move, both W old and W new owners must confirm. In a sloppy quorum, *stand-ins* count for owners
//! that are down, and the client can then demand that at least PW of the confirmations come from real owners.
//!
//! An owner that is much slower than the others is *skipped*, unless the write turns out to need it. That owner gets
//! the write later, from a *hint*: a note that it has missed the key. The *receipt* lists who was asked and who has
//! confirmed, and goes to the client with the answer.

use alloc::boxed::Box;
use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use bytes::Bytes;

use super::ActiveCoordinator;
use super::operation::{Phase, QuorumCall, Read, State, call_and_state};
use super::plan::Plan;
use super::stand_ins::{Quorum, StandIns};
use crate::eventual::replica::changes::Written;
use crate::eventual::{Env, Outcome};
use crate::model::error::{RequestError, Unavailable, Unknown};
use crate::model::id::{Epoch, NodeId};
use crate::model::message::CorrelationId;
use crate::model::message::eventual::{EventualMessage, Refusal};
use crate::model::request::eventual::{EventualReply, Receipt};
use crate::model::settings::QuorumSize;
use crate::peers::View;
use crate::primitives::injected_bugs::{Bug, is_injected};
use crate::primitives::invariant;

/// A slow owner is skipped only if this many other nodes can store the write, even if W is smaller.
const COPIES_WITHOUT_SKIPPED: u64 = 2;

/// A write that waits for its quorums. Its receipt lists those who have confirmed.
#[derive(Clone, Debug)]
pub(super) struct QuorumWrite {
    /// The objects as the coordinator has stored them: one, or several for a batch.
    written: Written,

    /// The sets of owners that count, each with how many must confirm. With PW, each of these sets occurs a second
    /// time, without stand-ins.
    quorums: Vec<Quorum>,

    /// The slow owner that has not been asked, for as long as the write can do without it.
    skipped: Option<NodeId>,

    /// The nodes that could not store the write.
    refused: BTreeSet<NodeId>,
    receipt: Receipt,
}

impl QuorumWrite {
    /// Starts to count confirmations. The coordinator's own copy counts at once.
    pub(super) fn new(
        written: Written,
        quorums: Vec<Quorum>,
        skipped: Option<NodeId>,
        mut receipt: Receipt,
    ) -> Self {
        receipt.asked = [receipt.coordinator].into();
        receipt.acknowledged = [receipt.coordinator].into();
        Self { written, quorums, skipped, refused: BTreeSet::new(), receipt }
    }

    pub(super) fn keys(&self) -> impl Iterator<Item = &Bytes> {
        self.written.objects.iter().map(|(key, _)| key)
    }

    /// The owners that were asked and have not confirmed.
    pub(super) fn unconfirmed(&self) -> impl Iterator<Item = &NodeId> {
        let Receipt { asked, acknowledged, stand_ins, .. } = &self.receipt;
        asked.iter().filter(|node| !acknowledged.contains(node) && !stand_ins.contains(node))
    }

    /// Sends the objects to the owners and stand-ins that have not confirmed them, and for which `should_ask` is true.
    pub(super) fn ask(
        &mut self,
        env: &mut Env<'_>,
        correlation: CorrelationId,
        call: &QuorumCall,
        should_ask: impl Fn(NodeId) -> bool,
    ) {
        // All quorums that allow stand-ins have the same ones, and the first quorum does.
        let stand_ins = || self.quorums.iter().take(1).flat_map(|quorum| quorum.stand_ins.nodes());
        self.receipt.stand_ins = stand_ins().collect();

        for node in env.layout.writers(call.plan.partition).into_iter().chain(stand_ins()) {
            let receipt = &mut self.receipt;
            if receipt.acknowledged.contains(&node)
                || node == receipt.coordinator
                || !should_ask(node)
            {
                continue;
            }

            if !receipt.asked.contains(&node) {
                receipt.asked.push(node);
            }
            if self.skipped == Some(node) {
                self.skipped = None;
            }

            let message = self.message(correlation, env.layout.epoch);
            env.out.send(node, Some(call.plan.partition), call.depends_on, message);
        }
    }

    /// Asks the skipped owner after all, if the others have refused or can no longer be reached.
    fn ask_skipped_if_needed(
        &mut self,
        env: &mut Env<'_>,
        correlation: CorrelationId,
        call: &QuorumCall,
    ) {
        if let Some(skipped) = self.skipped
            && !self.can_get_quorums(env.peers)
        {
            self.ask(env, correlation, call, |node| node == skipped);
        }
    }

    /// Whether the nodes that have confirmed, and those that were asked and may still do so, are enough.
    fn can_get_quorums(&self, peers: &View) -> bool {
        let Receipt { asked, acknowledged, .. } = &self.receipt;
        let may_confirm = |node: &NodeId| {
            asked.contains(node) && !self.refused.contains(node) && peers.may_answer(*node)
        };
        self.would_have_quorums(|node| acknowledged.contains(node) || may_confirm(node))
    }

    /// Whether all quorums would be met by the confirmations of the nodes for which `confirms` is true.
    fn would_have_quorums(&self, confirms: impl Fn(&NodeId) -> bool) -> bool {
        self.quorums.iter().all(|quorum| quorum.need <= quorum.count(&confirms))
    }

    fn message(&self, correlation: CorrelationId, epoch: Epoch) -> EventualMessage {
        match &self.written.objects[..] {
            [(key, object)] => EventualMessage::Store {
                correlation,
                epoch,
                key: key.clone(),
                object: object.clone(),
            },
            objects => {
                EventualMessage::StoreBatch { correlation, epoch, objects: objects.to_vec() }
            }
        }
    }

    /// Counts the confirmation of a node, once.
    fn note_confirmed(&mut self, node: NodeId) {
        if !self.receipt.acknowledged.contains(&node) {
            self.receipt.acknowledged.push(node);
        }
    }

    fn note_refused(&mut self, node: NodeId) {
        self.refused.insert(node);
    }

    /// Continues with the quorums of a new layout, in which the partition may have other owners.
    pub(super) fn follow_layout(&mut self, env: &Env<'_>, plan: &Plan) {
        self.quorums = required_quorums(env, plan);

        // A node that has confirmed may have lost its disk since, and been admitted with a new one. Its confirmation
        // then no longer counts. An epoch is the number of a layout, and `since` is the epoch of the admission.
        let receipt = &mut self.receipt;
        let asked_in = receipt.epoch;
        let was_admitted_since = |node: &NodeId| {
            env.layout.members.get(node).is_some_and(|member| asked_in < member.since)
        };
        receipt.acknowledged.retain(|node| !was_admitted_since(node));
        receipt.epoch = env.layout.epoch;
    }

    /// The error after a timeout. The outcome is unknown, because the copies that were made remain.
    pub(super) fn timeout_error(&self, plan: &Plan) -> RequestError {
        if is_injected(Bug::UnknownReportedAsFailed) {
            return Unavailable::TooFewAnswers.into();
        }
        let confirmed = self.receipt.acknowledged.len() as u32;
        Unknown::WriteTimeout { confirmed, needed: plan.sizes.write as u32 }.into()
    }

    /// The answer, once the write has its quorums or can no longer get them.
    fn outcome(&self, peers: &View) -> Option<Outcome> {
        let has_quorums =
            self.quorums.iter().all(|quorum| is_met(quorum, &self.receipt.acknowledged));
        if !has_quorums {
            // A write that nobody has refused waits for lost links, because they often return at once.
            if self.refused.is_empty() || self.can_get_quorums(peers) {
                return None;
            }
            return Some(Err(Unknown::ReplicasRefused.into()));
        }

        let needed = self.quorums.iter().map(|quorum| quorum.need).max().unwrap_or_default();
        // A batch reports the siblings of its first key.
        let (_, first_object) = &self.written.objects[0];
        Some(Ok(EventualReply::Written {
            dot: self.written.dot,
            context: self.written.context.clone(),
            siblings: u32::try_from(first_object.siblings().count()).unwrap_or(u32::MAX),
            receipt: Box::new(Receipt { needed, ..self.receipt.clone() }),
        }))
    }

    pub(super) fn check_invariants(&self) {
        let Receipt { asked, acknowledged, .. } = &self.receipt;
        let is_awaited = |node: &NodeId| asked.contains(node) && !self.refused.contains(node);
        invariant!(
            self.would_have_quorums(|node| acknowledged.contains(node) || is_awaited(node)),
            "a write waits only for replicas that it has asked"
        );
    }
}

impl ActiveCoordinator<'_, '_> {
    /// Handles the answer of an owner or a stand-in that was asked to store an object, for a write or a read repair.
    pub(crate) fn on_stored(
        &mut self,
        from: NodeId,
        correlation: CorrelationId,
        refused: Option<Refusal>,
    ) {
        // Even after the client has its answer, the coordinator tracks the owners that have yet to confirm the write.
        if refused.is_none() {
            self.unconfirmed.confirm(correlation, from);
        }

        let Some((_, state)) = call_and_state(self.open, correlation) else { return };
        match (state, refused) {
            (State::Write(write), None) => {
                write.note_confirmed(from);
                self.answer_write_if_decided(correlation);
            }
            (State::Write(write), Some(Refusal::Full | Refusal::Busy | Refusal::Unreadable)) => {
                write.note_refused(from);
                self.answer_write_if_decided(correlation);
            }
            (State::Read(Read { phase: Phase::Repairing(repair), .. }), None) => {
                repair.confirm(from);
                self.answer_if_repaired(correlation);
            }
            // The remaining refusal says that the node has a newer layout. The node also sends that layout, and the
            // write is then sent again.
            _ => {}
        }
    }

    /// Answers a write that has its quorums, or can no longer get them.
    pub(super) fn answer_write_if_decided(&mut self, correlation: CorrelationId) {
        let Some((call, State::Write(write))) = call_and_state(self.open, correlation) else {
            return;
        };
        write.ask_skipped_if_needed(self.env, correlation, call);
        if let Some(result) = write.outcome(self.env.peers) {
            self.finish(correlation, result);
        }
    }
}

/// Whether enough nodes of a quorum have confirmed.
fn is_met(quorum: &Quorum, confirmed: &[NodeId]) -> bool {
    let count = quorum.count(|node| confirmed.contains(node));
    // This is 0, unless the simulator injects a bug to test its own checks.
    let miscounted = u64::from(is_injected(Bug::QuorumOneTooSmall));
    count + miscounted >= quorum.need
}

/// The quorums of a new write. Refuses the write, before anything has changed, if too few nodes are reachable.
pub(super) fn reachable_quorums(env: &Env<'_>, plan: &Plan) -> Result<Vec<Quorum>, RequestError> {
    let quorums = required_quorums(env, plan);
    for quorum in &quorums {
        let reachable = quorum.count(|node| env.peers.reachable().contains(node));
        if reachable < quorum.need {
            let cause = Unavailable::WriteQuorum {
                reachable: reachable as u32,
                replicas: quorum.nodes.len() as u32,
                needed: quorum.need as u32,
            };
            return Err(cause.into());
        }
    }
    Ok(quorums)
}

/// The owner that a write leaves out because it is much slower than the others, if the write can do without it.
pub(super) fn owner_to_skip(env: &Env<'_>, plan: &Plan) -> Option<NodeId> {
    // `skipped` returns the member that is much slower than the others, if there is one and the closure agrees.
    env.peers.skipped(|slow| {
        let can_store = |node: &NodeId| {
            let has_full_disk = env.peers.full().contains(node);
            *node != slow && env.peers.can_reach(*node) && !has_full_disk
        };
        let is_met_without =
            |quorum: &Quorum| quorum.need.max(COPIES_WITHOUT_SKIPPED) <= quorum.count(can_store);
        env.layout.writers(plan.partition).contains(&slow)
            && required_quorums(env, plan).iter().all(is_met_without)
    })
}

/// The sets of nodes that must confirm a write, each with how many of them must.
fn required_quorums(env: &Env<'_>, plan: &Plan) -> Vec<Quorum> {
    let sizes = plan.sizes;
    let stand_ins = plan.stand_ins(env);

    // W nodes of each set must confirm, or their stand-ins.
    let needs = plan.counted_owners(env).for_write(sizes.write_rule);
    let mut quorums: Vec<Quorum> =
        needs.each().map(|need| Quorum::new(need, stand_ins.clone())).collect();

    // If the request sets PW, that many of each set must confirm themselves.
    if sizes.owner_writes > 0 {
        let needs = plan.counted_owners(env).for_write(QuorumSize::Chosen(sizes.owner_writes));
        quorums.extend(needs.each().map(|need| Quorum::new(need, StandIns::default())));
    }
    quorums
}

/// Whether a node is a learner of the partition that this write can do without. If it is slow, it is left out, and gets
/// the write later with the rest of the partition.
pub(super) fn is_optional_learner(env: &Env<'_>, plan: &Plan, node: NodeId) -> bool {
    env.layout.is_learner(node, plan.partition)
        && !required_quorums(env, plan).iter().any(|quorum| quorum.nodes.contains(&node))
}
