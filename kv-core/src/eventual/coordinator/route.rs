//! The first step of a write: which node coordinates it, and whether that node must read first.
//!
//! A write is coordinated by an owner of its partition. With a sloppy quorum, a *stand-in* coordinates while all owners
//! are down. Any other node forwards the write, and so does an owner whose disk is full or damaged. Only the node that
//! the client has asked forwards: it also gets the result, and tries the next owner if a disk was the problem.
//!
//! A write's *context* names the values that it replaces. A write without one must first read those values. Any other
//! write starts as a *draft*, in `write.rs`.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::mem;

use super::operation::{Operation, Purpose, QuorumCall, State, call_and_state};
use super::plan::Plan;
use super::stand_ins::StandIns;
use super::write::reads_first;
use super::write_quorum::{is_optional_learner, owner_to_skip};
use super::{ActiveCoordinator, Timeout};
use crate::eventual::{Env, Outcome};
use crate::model::error::{RequestError, Unavailable};
use crate::model::id::{LogPosition, NodeId, PartitionId};
use crate::model::message::CorrelationId;
use crate::model::message::eventual::EventualMessage;
use crate::model::request::ReplyLimit;
use crate::model::request::eventual::{EventualRequest, KeyWrite};
use crate::peers::Size;
use crate::requests::{Origin, rules};

/// Where a write is coordinated.
enum Route {
    Here,
    At(NodeId),
    Nowhere(Unavailable),
}

impl ActiveCoordinator<'_, '_> {
    /// Starts a write, or forwards its request if another node must coordinate it.
    ///
    /// `writes` are the writes in `request`. The request itself is needed only for forwarding.
    pub(super) fn start_write(
        &mut self,
        correlation: CorrelationId,
        call: QuorumCall,
        writes: Vec<KeyWrite>,
        request: EventualRequest,
    ) {
        match choose_route(self.env, self.replica.id(), &call, &writes) {
            Route::Here => self.coordinate(correlation, call, writes),
            Route::At(to) => {
                if !rules::may_forward(self.env.peers, to, call.value_bytes) {
                    return self.refuse(call.origin, RequestError::Busy);
                }
                forward(self.env, correlation, &call.plan, request, to);
                let state = State::Forwarded { writes, to, refused: Vec::new() };
                self.open.insert(correlation, Box::new(Operation { call, state }));
            }
            Route::Nowhere(cause) => call.answer(self.env.out, Err(cause.into())),
        }
    }

    /// Starts a write that this node coordinates.
    fn coordinate(&mut self, correlation: CorrelationId, call: QuorumCall, writes: Vec<KeyWrite>) {
        if is_overloaded(self.env, &call.plan, call.value_bytes) {
            return self.refuse(call.origin, RequestError::Busy);
        }

        // A single write without a context begins as a read. A batch starts a separate read for each such key.
        if let [write] = &writes[..]
            && reads_first(write)
        {
            self.start_read(correlation, call, Purpose::Write(writes));
        } else {
            self.start_draft(correlation, call, writes);
        }
    }

    /// Ends a write with an error. But if a full or damaged disk is the cause, and the client has asked this node,
    /// forwards the write to another owner instead. `refused` lists the owners that have been tried.
    pub(super) fn forward_or_fail(
        &mut self,
        correlation: CorrelationId,
        error: RequestError,
        refused: Vec<NodeId>,
    ) {
        let Some((call, state)) = call_and_state(self.open, correlation) else { return };

        let may_forward = is_disk_error(&error)
            && matches!(call.origin, Origin::Client(_))
            && self.env.now.mono < call.plan.deadline;
        let next =
            other_reachable_owner(self.env, self.replica.id(), call.plan.partition, &refused);
        let to = match next {
            Some(to) if may_forward => to,
            _ => return self.finish(correlation, Err(error)),
        };

        // A batch can hold one write or many, so it stands for whichever request the client has sent.
        if let State::Draft { writes, .. } | State::Forwarded { writes, .. } = state {
            let options = call.plan.options(self.env.now.mono);
            let request = EventualRequest::Batch { writes: writes.clone(), options };
            forward(self.env, correlation, &call.plan, request, to);
            *state = State::Forwarded { writes: mem::take(writes), to, refused };
        }
    }

    /// Handles the answer to a write or a watch that this node has forwarded.
    pub(crate) fn on_forwarded(
        &mut self,
        from: NodeId,
        correlation: CorrelationId,
        result: Outcome,
    ) {
        let Some(operation) = self.open.get(&correlation) else {
            // No write has this id, so the answer is for a watch, or comes too late.
            return self.replica.feed.pass_on(self.env, correlation, result);
        };
        let State::Forwarded { to, refused, .. } = &operation.state else { return };
        // Say that n1 has refused the write, and n2 has it now. A duplicate of n1's refusal must not end the write.
        if *to != from {
            return;
        }

        match result {
            Ok(reply) => self.finish(correlation, Ok(reply)),
            Err(error) => {
                let refused = [refused.as_slice(), &[from]].concat();
                self.forward_or_fail(correlation, error, refused);
            }
        }
    }

    /// Starts a write again if the message that forwarded it never left, unless its client has stopped waiting.
    pub(crate) fn on_unsent(&mut self, peer: NodeId, message: EventualMessage) {
        let EventualMessage::Forward { correlation, request, .. } = message else { return };
        if !self.open.get(&correlation).is_some_and(|operation| operation.is_forwarded_to(peer)) {
            return;
        }

        let Some(operation) = self.open.remove(&correlation) else { return };
        let is_client_waiting = operation.call.origin != Origin::Nobody;
        if is_client_waiting {
            let time_left = operation.call.plan.deadline - self.env.now.mono;
            self.start_with_timeout(
                operation.call.origin,
                *request,
                Timeout::Remaining(time_left),
                ReplyLimit::ANY,
            );
        }
    }
}

/// Decides which node coordinates a write.
fn choose_route(env: &Env<'_>, me: NodeId, call: &QuorumCall, writes: &[KeyWrite]) -> Route {
    let partition = call.plan.partition;
    let other_owner = || other_reachable_owner(env, me, partition, &[]);

    // While a partition moves, both its old and its new owners get its writes, but only one set should coordinate them.
    // A learner may lack the values that a write replaces. And at the end of the move, an old owner may have handed
    // over its *partition clock*, its record of the writes that it has seen, so no new owner's clock would cover later
    // ones.
    let should_forward = env.layout.is_moving(partition)
        && matches!(call.origin, Origin::Client(_))
        && !env.layout.serving_owners(partition).contains(&me)
        && other_owner().is_some();
    if env.layout.writers(partition).contains(&me) && !should_forward {
        return Route::Here;
    }

    // A stand-in coordinates only while all owners are down. Even then, it cannot take a delete without a context,
    // because only an owner knows which values there are to remove.
    let has_delete_without_context =
        writes.iter().any(|write| write.value.is_none() && reads_first(write));
    let owner = other_owner();
    let may_use_stand_in = owner.is_none() && !has_delete_without_context;
    let stand_ins = if may_use_stand_in { call.plan.stand_ins(env) } else { StandIns::default() };
    if stand_ins.contains(me) {
        return Route::Here;
    }

    // A write that another node has forwarded is never forwarded again.
    if let Origin::Peer(..) = call.origin {
        return Route::Nowhere(Unavailable::NotOwner);
    }
    match owner.or_else(|| stand_ins.nodes().next()) {
        Some(node) => Route::At(node),
        None => Route::Nowhere(Unavailable::NoOwner),
    }
}

/// Whether the disk of one node is the cause of an error, so that another owner may succeed.
fn is_disk_error(error: &RequestError) -> bool {
    matches!(
        error,
        RequestError::Full
            | RequestError::Unavailable(Unavailable::Unreadable(_) | Unavailable::Undecodable)
    )
}

/// Sends a client's request to the node that is to coordinate it.
fn forward(
    env: &mut Env<'_>,
    correlation: CorrelationId,
    plan: &Plan,
    request: EventualRequest,
    to: NodeId,
) {
    let epoch = env.layout.epoch;
    let timeout = rules::forwarded_timeout(plan.deadline - env.now.mono);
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
    let owners = env.layout.serving_owners(partition);
    let is_available = |owner: &&NodeId| {
        **owner != me && !except.contains(owner) && env.peers.reachable().contains(owner)
    };

    // Avoid an owner that has only just joined, and may not know that yet. Then avoid one that is known to work badly.
    // The lowest rank wins, and `false` sorts first.
    let rank = |owner: &&NodeId| (env.layout.is_newcomer(**owner), !env.peers.prefers(**owner));
    owners.iter().filter(is_available).min_by_key(rank).copied()
}

/// Whether a new write must be refused as busy, because this node or another owner is behind with the earlier ones.
fn is_overloaded(env: &Env<'_>, plan: &Plan, bytes: u64) -> bool {
    // Only the owners that will get the write count. A much slower one is skipped: the write is kept for it as a
    // *hint*, and delivered later.
    rules::must_wait(env.store, env.peers, Size::of(bytes), |node| {
        env.layout.writers(plan.partition).contains(&node)
            && owner_to_skip(env, plan) != Some(node)
            && !is_optional_learner(env, plan, node)
    })
}
