//! Writes: to the coordinator's log first, then to the other owners, until W nodes have it on disk.
//!
//! The local copy counts as confirmed at once. This is safe because the answer depends on its log position,
//! so the outbox holds the answer until that is durable. The messages to the other owners depend on it,
//! too.
//!
//! A node that is no owner forwards the write, and so does one whose disk refuses it.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::mem;

use super::Steps;
use super::operation::{Call, Operation, Phase, Purpose, Read, State, find};
use super::plan::Plan;
use super::stand_ins::StandIns;
use super::write_quorum::{Write, reachable_quorums, skipped_replica};
use crate::eventual::replica::changes::Failure;
use crate::eventual::{Env, Outcome, deliver};
use crate::model::error::{RequestError, Unavailable};
use crate::model::id::{LogPosition, NodeId, PartitionId};
use crate::model::message::CorrelationId;
use crate::model::message::eventual::{EventualMessage, Refusal};
use crate::model::request::ReplyLimit;
use crate::model::request::eventual::{Basis, EventualReply, EventualRequest, KeyWrite};
use crate::model::version::Context;
use crate::peers::Size;
use crate::primitives::injected_bugs::{Bug, is_injected};
use crate::requests::{Origin, rules};

impl Steps<'_, '_> {
    /// Starts a write, or forwards its request if another node must coordinate it.
    pub(super) fn start_write(
        &mut self,
        correlation: CorrelationId,
        call: Call,
        writes: Vec<KeyWrite>,
        request: EventualRequest,
    ) {
        let partition = call.plan.partition;
        match other_coordinator(self.env, self.replica.id(), &call, &writes) {
            Err(cause) => {
                deliver(self.env, call.origin, Some(partition), call.after, Err(cause.into()))
            }
            Ok(Some(to)) if !rules::may_forward(self.env.peers, to, call.bytes) => {
                self.refuse(call.origin, RequestError::Busy)
            }
            Ok(Some(to)) => {
                forward(self.env, correlation, &call.plan, request, to);
                let state = State::Forwarded { writes, to, refused: Vec::new() };
                self.open.insert(correlation, Box::new(Operation { call, state }));
            }
            Ok(None) if must_wait(self.env, &call.plan, call.bytes) => {
                self.refuse(call.origin, RequestError::Busy)
            }
            Ok(None) if matches!(&writes[..], [write] if reads_first(write)) => {
                self.start_read(correlation, call, Purpose::Write(writes));
            }
            Ok(None) => self.start_draft(correlation, call, writes),
        }
    }

    /// Writes at once, or first reads all keys that have no context, in parallel.
    fn start_draft(&mut self, correlation: CorrelationId, call: Call, writes: Vec<KeyWrite>) {
        let options = call.plan.options(self.env.now.mono);
        let unread = writes.iter().enumerate().filter(|(_, write)| reads_first(write));
        let unread: Vec<_> = unread.map(|(number, write)| (number, write.key.clone())).collect();
        let state = State::Draft { writes, receipt: self.new_receipt() };
        self.open.insert(correlation, Box::new(Operation { call, state }));
        if unread.is_empty() {
            return self.begin_write(correlation, None);
        }
        for (write, key) in unread {
            let origin = Origin::Batch { correlation, write };
            self.start(origin, EventualRequest::Get { key, options }, None, ReplyLimit::ANY);
        }
    }

    /// Handles the result of one of these reads. After the last one, writes the batch.
    pub(super) fn on_context(&mut self, correlation: CorrelationId, write: usize, result: Outcome) {
        let Some((_, State::Draft { writes, .. })) = find(self.open, correlation) else {
            return;
        };
        match result {
            Ok(EventualReply::Read { context, .. }) => {
                writes[write].basis = Basis::Context(context);
                if !writes.iter().any(reads_first) {
                    self.begin_write(correlation, None);
                }
            }
            result => self.finish(correlation, result),
        }
    }

    /// Writes to the local copy, then asks the other owners to store the result. `seen` is what a read
    /// quorum held, if one was asked first.
    pub(super) fn begin_write(&mut self, correlation: CorrelationId, seen: Option<Context>) {
        let Some((call, state)) = find(self.open, correlation) else { return };
        let State::Draft { writes, receipt } = state else { return };
        let Plan { partition, limits, .. } = call.plan;
        let quorums = match reachable_quorums(self.env, &call.plan) {
            Ok(quorums) => quorums,
            Err(error) => return self.finish(correlation, Err(error)),
        };
        let (written, at) = match self.replica.write(self.env, partition, writes, seen, limits) {
            Ok(written) => written,
            Err(Failure { error, unreadable }) => {
                if let Some(key) = unreadable {
                    self.restore(&key);
                }
                return self.pass_on_or_fail(correlation, error, Vec::new());
            }
        };
        call.after = call.after.max(awaited_position(at));
        let skipped = skipped_replica(self.env, &call.plan);
        for (key, _) in &written.objects {
            self.hints.remember_missed(self.env, partition, key);
            if let Some(owner) = skipped {
                self.hints.remember(self.env, owner, partition, core::slice::from_ref(key));
            }
        }
        let mut write = Write::new(written, quorums, mem::take(receipt));
        write.ask(self.env, correlation, call, |node| Some(node) != skipped);
        *state = State::Write(write);
        self.check_write(correlation);
    }

    /// Handles the answer of a replica that was asked to store an object.
    pub(crate) fn on_stored(
        &mut self,
        from: NodeId,
        correlation: CorrelationId,
        refused: Option<Refusal>,
    ) {
        if refused.is_none() {
            self.unconfirmed.confirm(correlation, from);
        }
        let Some((_, state)) = find(self.open, correlation) else { return };
        match (state, refused) {
            (State::Write(write), None) => {
                write.acknowledge(from);
                self.check_write(correlation);
            }
            (State::Write(write), Some(Refusal::Full | Refusal::Busy | Refusal::Unreadable)) => {
                write.refuse(from);
                self.check_write(correlation);
            }
            (State::Read(Read { phase: Phase::Repairing(repair), .. }), None) => {
                repair.confirm(from);
                self.check_repair(correlation);
            }
            // A replica that refuses the epoch also sends its layout, and that leads to another attempt.
            _ => {}
        }
    }

    /// Answers a write that has its quorums, or can no longer get them.
    pub(super) fn check_write(&mut self, correlation: CorrelationId) {
        if let Some((_, State::Write(write))) = find(self.open, correlation)
            && let Some(result) = write.outcome()
        {
            self.finish(correlation, result);
        }
    }

    /// Ends a write with an error. But if a full or damaged disk is the cause, the node that the client has asked
    /// forwards the write to an owner that has not `refused` it yet.
    fn pass_on_or_fail(
        &mut self,
        correlation: CorrelationId,
        error: RequestError,
        refused: Vec<NodeId>,
    ) {
        let Some((call, state)) = find(self.open, correlation) else { return };
        let is_disk = matches!(
            error,
            RequestError::Full
                | RequestError::Unavailable(Unavailable::Unreadable(_) | Unavailable::Undecodable)
        );
        let may_forward = is_disk
            && matches!(call.origin, Origin::Client(_))
            && self.env.now.mono < call.plan.deadline;
        let next =
            other_reachable_owner(self.env, self.replica.id(), call.plan.partition, &refused);
        let Some(to) = next.filter(|_| may_forward) else {
            return self.finish(correlation, Err(error));
        };
        if let State::Draft { writes, .. } | State::Forwarded { writes, .. } = state {
            let options = call.plan.options(self.env.now.mono);
            let request = EventualRequest::Batch { writes: writes.clone(), options };
            forward(self.env, correlation, &call.plan, request, to);
            *state = State::Forwarded { writes: mem::take(writes), to, refused };
        }
    }

    pub(crate) fn on_forwarded(
        &mut self,
        from: NodeId,
        correlation: CorrelationId,
        result: Outcome,
    ) {
        let Some(operation) = self.open.get(&correlation) else {
            return self.replica.feed.pass_on(self.env, correlation, result);
        };
        let State::Forwarded { to, refused, .. } = &operation.state else { return };
        match result {
            // A repeated refusal says nothing about the owner that has the write now.
            _ if *to != from => {}
            Err(error) => {
                let refused = [refused, &[from][..]].concat();
                self.pass_on_or_fail(correlation, error, refused);
            }
            reply => self.finish(correlation, reply),
        }
    }

    /// Starts a write again if the message that forwarded it never left.
    pub(crate) fn on_unsent(&mut self, peer: NodeId, message: EventualMessage) {
        let EventualMessage::Forward { correlation, request, .. } = message else { return };
        if self.open.get(&correlation).is_some_and(|it| it.is_forwarded_to(peer))
            && let Some(operation) = self.open.remove(&correlation)
            && operation.call.origin != Origin::Nobody
        {
            let time_left = operation.call.plan.deadline - self.env.now.mono;
            self.start(operation.call.origin, *request, Some(time_left), ReplyLimit::ANY);
        }
    }
}

fn reads_first(write: &KeyWrite) -> bool {
    write.basis == Basis::ReadFirst
}

/// The node that must coordinate a write. `None` if this one may: it is an owner, or stands in while all are down.
fn other_coordinator(
    env: &Env<'_>,
    me: NodeId,
    call: &Call,
    writes: &[KeyWrite],
) -> Result<Option<NodeId>, Unavailable> {
    let partition = call.plan.partition;
    let other_owner = || other_reachable_owner(env, me, partition, &[]);
    // A former owner has handed over its clock already, so nobody would learn of its later writes.
    let is_leaving = env.layout.moving.is_some()
        && matches!(call.origin, Origin::Client(_))
        && !env.layout.owners(partition).contains(&me)
        && other_owner().is_some();
    if env.layout.writers(partition).contains(&me) && !is_leaving {
        return Ok(None);
    }
    // A stand-in cannot find out what a delete without a context must remove.
    let needs_owner = writes.iter().any(|write| write.value.is_none() && reads_first(write));
    let owner = other_owner();
    let stand_ins =
        if owner.is_some() || needs_owner { StandIns::default() } else { call.plan.stand_ins(env) };
    match call.origin {
        _ if stand_ins.contains(me) => Ok(None),
        Origin::Peer(..) => Err(Unavailable::NotOwner),
        _ => owner.or_else(|| stand_ins.nodes().next()).map(Some).ok_or(Unavailable::NoOwner),
    }
}

fn forward(
    env: &mut Env<'_>,
    correlation: CorrelationId,
    plan: &Plan,
    request: EventualRequest,
    to: NodeId,
) {
    let (epoch, timeout) =
        (env.layout.epoch, rules::forwarded_timeout(plan.deadline - env.now.mono));
    let message =
        EventualMessage::Forward { correlation, epoch, request: Box::new(request), timeout };
    env.out.send(to, Some(plan.partition), LogPosition::START, message);
}

/// An owner of a partition that can be reached, other than this node and those in `except`.
fn other_reachable_owner(
    env: &Env<'_>,
    me: NodeId,
    partition: PartitionId,
    except: &[NodeId],
) -> Option<NodeId> {
    let owners = env.layout.owners(partition);
    let is_available = |owner: &&NodeId| {
        **owner != me && !except.contains(owner) && env.peers.reachable().contains(owner)
    };
    let rank = |owner: &&NodeId| (env.layout.is_newcomer(**owner), !env.peers.prefers(**owner));
    owners.iter().filter(is_available).min_by_key(rank).copied()
}

/// Whether a new write must wait, because this node or another owner is behind with the earlier ones.
fn must_wait(env: &Env<'_>, plan: &Plan, bytes: u64) -> bool {
    rules::must_wait(env.store, env.peers, Size::of(bytes), |node| {
        env.layout.writers(plan.partition).contains(&node)
            && skipped_replica(env, plan) != Some(node)
    })
}

/// How far the log must be durable before a write at this position leaves the node.
fn awaited_position(at: LogPosition) -> LogPosition {
    if is_injected(Bug::WriteSentUnsynced) { LogPosition::START } else { at }
}
