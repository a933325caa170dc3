//! Writes: to the coordinator's log first, then to the other owners, until W nodes have it on disk.
//!
//! The local copy counts as confirmed at once. This is safe because the answer depends on its log position,
//! so the outbox holds the answer until that is durable. The messages to the other owners depend on it,
//! too.
//!
//! A node that is no owner forwards the write, and so does one whose disk refuses it.

use alloc::vec::Vec;

use super::Coordinator;
use super::operation::{Intent, Operation, Phase};
use super::plan::Plan;
use super::quorum::StandIns;
use super::writers::{Writers, acknowledge, reachable_groups};
use crate::eventual::Env;
use crate::eventual::replica::Replica;
use crate::eventual::replica::changes::Failure;
use crate::injected_bugs::{Bug, is_injected};
use crate::model::error::{RequestError, Unavailable};
use crate::model::id::{LogPosition, NodeId, PartitionId};
use crate::model::message::CorrelationId;
use crate::model::message::eventual::{EventualMessage, Refusal};
use crate::model::request::Room;
use crate::model::request::eventual::{Basis, EventualReply, EventualRequest};
use crate::model::time::Micros;
use crate::model::version::Context;
use crate::requests::Origin;

impl Coordinator {
    /// Writes to the local copy, then asks the other owners to store the result. `seen` is what a read
    /// quorum held, if one was asked first.
    pub(super) fn begin_write(
        &mut self,
        env: &mut Env<'_>,
        replica: &mut Replica,
        correlation: CorrelationId,
        seen: Option<Context>,
    ) {
        let Some(operation) = self.operations.get_mut(&correlation) else { return };
        let Plan { partition, limits, .. } = operation.plan;
        let groups = match reachable_groups(env, &operation.plan) {
            Ok(groups) => groups,
            Err(error) => return self.finish(env, replica, correlation, Err(error)),
        };
        let writes = operation.intent.writes();
        let (written, at) = match replica.write(env, partition, writes, seen, limits) {
            Ok(written) => written,
            Err(Failure { error, unreadable }) => {
                if let Some(key) = unreadable {
                    self.restore(env, replica, &key);
                }
                return self.pass_on_or_fail(env, replica, correlation, error, Vec::new());
            }
        };
        operation.after = operation.after.max(awaited_position(at));
        operation.receipt.acknowledged = alloc::vec![replica.id()];
        operation.receipt.asked = alloc::vec![replica.id()];
        for (key, _) in &written.objects {
            self.hints.remember_missed(env, partition, key);
        }
        operation.phase = Phase::Write(Writers::new(written, groups));
        operation.ask_writers(env, correlation, |_| true);
        self.check_write(env, replica, correlation);
    }

    /// Handles the answer of a replica that was asked to store an object.
    pub(crate) fn on_stored(
        &mut self,
        env: &mut Env<'_>,
        replica: &mut Replica,
        from: NodeId,
        correlation: CorrelationId,
        refused: Option<Refusal>,
    ) {
        if refused.is_none() {
            self.unconfirmed.confirm(correlation, from);
        }
        let Some(operation) = self.operations.get_mut(&correlation) else { return };
        match (&mut operation.phase, refused) {
            (Phase::Write(_), None) => {
                acknowledge(&mut operation.receipt, from);
                self.check_write(env, replica, correlation);
            }
            (Phase::Write(writers), Some(Refusal::Full | Refusal::Busy | Refusal::Unreadable)) => {
                writers.refuse(from);
                self.check_write(env, replica, correlation);
            }
            (Phase::Repair(repair), None) => {
                repair.confirm(from);
                self.check_repair(env, replica, correlation);
            }
            // A replica that refuses the epoch also sends its layout, and that leads to another attempt.
            _ => {}
        }
    }

    /// Answers a write that has its quorums, or can no longer get them.
    pub(super) fn check_write(
        &mut self,
        env: &mut Env<'_>,
        replica: &mut Replica,
        correlation: CorrelationId,
    ) {
        if let Some(operation) = self.operations.get(&correlation)
            && let Phase::Write(writers) = &operation.phase
            && let Some(result) = writers.outcome(&operation.receipt)
        {
            self.finish(env, replica, correlation, result);
        }
    }

    /// Reads all keys of a batch that have no context, in parallel.
    pub(super) fn read_contexts(
        &mut self,
        env: &mut Env<'_>,
        replica: &mut Replica,
        correlation: CorrelationId,
    ) {
        let Some(operation) = self.operations.get_mut(&correlation) else { return };
        operation.phase = Phase::Contexts;
        let options = operation.plan.options(env.now.mono);
        let writes = operation.intent.writes().iter().enumerate();
        let unread = writes.filter(|(_, write)| write.basis == Basis::ReadFirst);
        let keys: Vec<_> = unread.map(|(number, write)| (number, write.key.clone())).collect();
        for (write, key) in keys {
            let origin = Origin::Batch { correlation, write };
            self.start(
                env,
                replica,
                origin,
                EventualRequest::Get { key, options },
                None,
                Room::ANY,
            );
        }
    }

    /// Handles the result of one of these reads. After the last one, writes the batch.
    pub(super) fn on_context(
        &mut self,
        env: &mut Env<'_>,
        replica: &mut Replica,
        correlation: CorrelationId,
        write: usize,
        result: Result<EventualReply, RequestError>,
    ) {
        let Some(operation) = self.operations.get_mut(&correlation) else { return };
        match (&mut operation.intent, result) {
            (Intent::Write(writes), Ok(EventualReply::Read { context, .. })) => {
                writes[write].basis = Basis::Context(context);
                if !operation.intent.reads_first() {
                    self.begin_write(env, replica, correlation, None);
                }
            }
            (_, result) => self.finish(env, replica, correlation, result),
        }
    }

    pub(super) fn forward(
        &mut self,
        env: &mut Env<'_>,
        replica: &mut Replica,
        correlation: CorrelationId,
        request: EventualRequest,
    ) {
        let Some(operation) = self.operations.get_mut(&correlation) else { return };
        if let Origin::Peer(..) = operation.origin {
            return self.finish(env, replica, correlation, Err(Unavailable::NotOwner.into()));
        }
        let target = other_reachable_owner(env, replica.id(), operation.plan.partition, &[])
            .or_else(|| {
                let stand_in = StandIns::choose(env, operation.plan.partition).nodes().next();
                stand_in.filter(|_| operation.allows_stand_in_as_coordinator())
            });
        match target {
            Some(to) => operation.forward(env, correlation, request, to, Vec::new()),
            None => self.finish(env, replica, correlation, Err(Unavailable::NoOwner.into())),
        }
    }

    /// Ends a write with an error. But if a full or damaged disk is the cause, the node that the client has asked
    /// forwards the write to an owner that has not `refused` it yet.
    fn pass_on_or_fail(
        &mut self,
        env: &mut Env<'_>,
        replica: &mut Replica,
        correlation: CorrelationId,
        error: RequestError,
        refused: Vec<NodeId>,
    ) {
        let Some(operation) = self.operations.get_mut(&correlation) else { return };
        let is_disk = matches!(
            error,
            RequestError::Full
                | RequestError::Unavailable(Unavailable::Unreadable(_) | Unavailable::Undecodable)
        );
        let may_forward = is_disk
            && matches!(operation.origin, Origin::Client(_))
            && env.now.mono < operation.plan.deadline;
        let next = other_reachable_owner(env, replica.id(), operation.plan.partition, &refused);
        let Some(to) = next.filter(|_| may_forward) else {
            return self.finish(env, replica, correlation, Err(error));
        };
        let (writes, options) =
            (operation.intent.writes().to_vec(), operation.plan.options(env.now.mono));
        operation.forward(
            env,
            correlation,
            EventualRequest::Batch { writes, options },
            to,
            refused,
        );
    }

    pub(crate) fn on_forward(
        &mut self,
        env: &mut Env<'_>,
        replica: &mut Replica,
        from: NodeId,
        correlation: CorrelationId,
        request: EventualRequest,
        timeout: Micros,
    ) {
        if let Some(origin) = self.operations.accept_forwarded(env.layout, from, correlation) {
            self.start(env, replica, origin, request, Some(timeout), Room::ANY);
        }
    }

    pub(crate) fn on_forwarded(
        &mut self,
        env: &mut Env<'_>,
        replica: &mut Replica,
        from: NodeId,
        correlation: CorrelationId,
        result: Result<EventualReply, RequestError>,
    ) {
        let Some(operation) = self.operations.get(&correlation) else {
            return replica.feed_mut().pass_on(env, correlation, result);
        };
        let Phase::Forward { to, refused } = &operation.phase else { return };
        match result {
            // A repeated refusal says nothing about the owner that has the write now.
            _ if *to != from => {}
            Err(error) => {
                let refused = [refused, &[from][..]].concat();
                self.pass_on_or_fail(env, replica, correlation, error, refused);
            }
            reply => self.finish(env, replica, correlation, reply),
        }
    }

    /// Starts a write again if the message that forwarded it never left.
    pub(crate) fn on_unsent(
        &mut self,
        env: &mut Env<'_>,
        replica: &mut Replica,
        peer: NodeId,
        message: EventualMessage,
    ) {
        let EventualMessage::Forward { correlation, request, .. } = message else { return };
        let operation = self.operations.get(&correlation);
        if operation.is_some_and(|it| it.is_forwarded_to(peer))
            && let Some(operation) = self.operations.remove(&correlation)
        {
            let time_left = operation.plan.deadline - env.now.mono;
            self.start(env, replica, operation.origin, *request, Some(time_left), Room::ANY);
        }
    }
}

/// Whether this node may coordinate a write: it is an owner, or it stands in while all owners are down.
pub(super) fn may_coordinate(env: &Env<'_>, me: NodeId, operation: &Operation) -> bool {
    let partition = operation.plan.partition;
    // A former owner has handed over its clock already, so nobody would learn of its later writes.
    let is_leaving = env.layout.moving.is_some()
        && matches!(operation.origin, Origin::Client(_))
        && !env.layout.owners(partition).contains(&me)
        && other_reachable_owner(env, me, partition, &[]).is_some();
    env.layout.writers(partition).contains(&me) && !is_leaving
        || operation.allows_stand_in_as_coordinator()
            && other_reachable_owner(env, me, partition, &[]).is_none()
            && StandIns::choose(env, partition).contains(me)
}

/// An owner of a partition that can be reached, other than this node and those in `except`.
fn other_reachable_owner(
    env: &Env<'_>,
    me: NodeId,
    partition: PartitionId,
    except: &[NodeId],
) -> Option<NodeId> {
    let owners = env.layout.owners(partition);
    let is_available =
        |owner: &&NodeId| **owner != me && !except.contains(owner) && env.reachable.contains(owner);
    owners.iter().filter(is_available).min_by_key(|owner| env.layout.is_newcomer(**owner)).copied()
}

/// Whether a new write must wait, because this node or another owner is behind with the earlier ones.
pub(super) fn must_wait(env: &Env<'_>, partition: PartitionId) -> bool {
    env.store.is_behind()
        || !env.slow.is_empty()
            && env.layout.writers(partition).iter().any(|owner| env.slow.contains(owner))
}

/// How far the log must be durable before a write at this position leaves the node.
fn awaited_position(at: LogPosition) -> LogPosition {
    if is_injected(Bug::WriteSentUnsynced) { LogPosition::START } else { at }
}
