//! Carrying out a request on this node: whether its replica can, and how it answers a read.

use alloc::vec::Vec;
use core::task::Poll;

use super::operation::{Need, Operation, Phase};
use super::reader::Reader;
use super::{Answer, Operations};
use crate::model::error::{Conflict, ReadFault, RequestError, Unavailable};
use crate::model::event::EventKind;
use crate::model::id::{Index, LogPosition, NodeId, Revision, ShardId};
use crate::model::message::CorrelationId;
use crate::model::message::strong::StrongRefusal;
use crate::model::request::strong::{StrongReply, StrongRequest};
use crate::model::status::Agreement;
use crate::peers::Size;
use crate::raft::Group;
use crate::requests::{OpenRequest, Origin, rules};
use crate::strong::placement::lost_majority::is_outdated;
use crate::strong::prefetch::has_backlog;
use crate::strong::shard::Shards;
use crate::strong::shard::leader_balancing::transfer_leadership;
use crate::strong::shard::replica::ShardReplica;
use crate::strong::state::{WorkLimit, fitting};
use crate::strong::{Env, store_key};

/// How often a follower tries a large read itself. A change of leader takes a few attempts.
const LOCAL_TRIES: u32 = 6;

impl Operations {
    /// Carries out an operation here, asks another node, or waits.
    pub(super) fn route(&mut self, env: &mut Env<'_>, shards: &mut Shards, id: CorrelationId) {
        let Some(operation) = self.open.get_mut(&id) else { return };
        if operation.origin == Origin::Nobody && operation.is_unwritten() {
            self.forget(id); // Its client has left during an attempt that changed nothing.
            return;
        }
        let serves = match may_serve(env, operation.shard) {
            Ok(serves) => serves,
            Err(error) => return self.fail(env, id, error),
        };
        if self.sources.sends_away(operation, self.me) {
            return self.forward_to_another(env, id, None);
        }
        let replica = shards.get(operation.shard).filter(|_| serves);
        let need = operation.need();
        let tries_again = stays_here(env, operation);
        // A follower that is behind or full, or has just failed to read, leaves any other read to the leader.
        let keeps_up = need == Need::Fresh
            && (operation.hint.is_none() || tries_again)
            && follows_closely(env, operation.shard);
        match (need, replica) {
            (Need::Leader, Some(replica))
                if replica.leader() == Some(self.me)
                    && let StrongRequest::MoveLeader { shard, to } = operation.request =>
            {
                let result = move_leader(env, shard, to);
                self.finish(env, id, result);
            }
            (Need::Leader, Some(replica))
                if replica.leader() == Some(self.me)
                    && !operation.request.is_renewal()
                    && (must_wait(env, operation.shard) || has_backlog(env, replica)) =>
            {
                self.fail(env, id, RequestError::Busy);
            }
            (Need::Leader, Some(replica))
                if replica.leader() == Some(self.me) && !replica.awaits_snapshot() =>
            {
                self.queue_proposal(env, shards, id);
            }
            (Need::Fresh, Some(replica))
                if replica.leader().is_some_and(|leader| {
                    leader == self.me || (keeps_up && !replica.refuses_entries())
                }) && !replica.awaits_snapshot() =>
            {
                operation.phase = Phase::Here;
                shards.queue_read(operation.shard, id);
            }
            (Need::Follower, Some(replica)) if let Some(leader) = replica.leader() => {
                self.finish(env, id, Ok(StrongReply::Leader(leader)));
            }
            // A new replica has applied nothing yet, and one without a leader receives no changes.
            (Need::Replica, Some(replica))
                if !replica.awaits_snapshot()
                    && (replica.leader().is_some() || !operation.is_watch())
                    && replica.transfer.installed() == 0
                    && Index(0) < replica.state().applied() =>
            {
                operation.phase = Phase::Here;
                self.read(env, shards, id);
            }
            (_, Some(_)) if tries_again => self.retry_later(env, id),
            (_, replica) => {
                let leader = replica.and_then(ShardReplica::leader);
                self.forward_to_another(env, id, leader);
            }
        }
    }

    /// Lets a write wait for the end of the turn, on the leader of its shard.
    fn queue_proposal(&mut self, env: &mut Env<'_>, shards: &mut Shards, id: CorrelationId) {
        let Some(operation) = self.open.get_mut(&id) else { return };
        let Some(replica) = shards.get_mut(operation.shard) else { return };
        operation.phase = Phase::Here;
        if let StrongRequest::Transact { transaction, .. } = &operation.request {
            let state = replica.state();
            let checked = env.store.attempt(&mut operation.waits, &*env.disk, |store, disk| {
                let mut view = state.view(state.clock(), store, disk);
                view.work_limit = WorkLimit::of(env.settings);
                Ok::<_, ReadFault>((view.check_work_limit(transaction, true), view.work_limit))
            });
            if matches!(checked, Poll::Ready(Ok((_, work_limit))) if work_limit.is_near_limit()) {
                env.out.event(EventKind::LargeTransaction);
            }
            match checked {
                Poll::Pending => return replica.reads.await_disk(operation.waits, Index(0), id),
                Poll::Ready(Ok((Err(error), _))) => return self.fail(env, id, error.into()),
                Poll::Ready(_) => {}
            }
        }
        shards.queue_write(operation.shard, id);
    }

    /// Leaves a read to the leader from now on, however large it is.
    pub(crate) fn end_local_tries(&mut self, id: CorrelationId) {
        if let Some(operation) = self.open.get_mut(&id) {
            operation.tries = operation.tries.max(LOCAL_TRIES);
        }
    }

    /// Answers an operation from the applied entries. A watch without changes continues to wait. A write, which has only
    /// waited for the disk to check its work limit, begins again.
    pub(crate) fn read(&mut self, env: &mut Env<'_>, shards: &mut Shards, id: CorrelationId) {
        if self.open.get(&id).is_some_and(|operation| operation.need() == Need::Leader) {
            return self.route(env, shards, id);
        }
        self.on_served(env, shards, id, self.me);
        let Some(operation) = self.open.get_mut(&id) else { return };
        self.sources.note_place(operation, self.me);
        let now = shards.now();
        let Some(replica) = shards.get_mut(operation.shard) else { return };
        if let StrongRequest::Pin { shard, .. } = operation.request {
            // Applied entries are already durable.
            let cursor = env.pins.pin(now, store_key::saved(shard), LogPosition::START, env.store);
            return self.finish(env, id, Ok(StrongReply::Pinned(cursor)));
        }
        if let StrongRequest::ChangesOf { from, .. } = operation.request
            && !replica.reads.admit_part(now)
        {
            let later = StrongReply::ChangesOf { changes: Vec::new(), next: Some(from) };
            return self.finish(env, id, Ok(later));
        }
        let reply = Reader::poll(env, (replica, now), &operation.request, &mut operation.waits);
        let Poll::Ready(reply) = reply else {
            let applied = replica.state().applied();
            return replica.reads.await_disk(operation.waits, applied, id);
        };
        if let (
            StrongRequest::Watch { keys, after: Some(after), limit: 1.., waits: true, .. },
            Ok(Ok(StrongReply::Changes { changes, upto })),
        ) = (&mut operation.request, &reply)
            && changes.is_empty()
            && replica.state().revision() <= *upto
        {
            *after = *upto;
            replica.watches.insert(&keys.prefix(), id);
            return;
        }
        let shard = operation.shard;
        let reply = match reply {
            Ok(reply) => reply.and_then(|reply| fitting(reply, operation.reply_limit)),
            Err(fault) => {
                env.out.read_fault(&fault);
                if env.layout.holders(shard).count() > 1 {
                    // Another replica answers, and this one will get a snapshot.
                    shards.damage.note(shard, fault);
                    self.on_failed_attempt(env, shards, id, false, None);
                    return;
                }
                Err(match fault {
                    ReadFault::Unreadable(fault) => {
                        Unavailable::OnlyCopyUnreadable(fault.into()).into()
                    }
                    ReadFault::Undecodable(_) => fault.into(),
                })
            }
        };
        self.finish(env, id, reply.map_err(StrongRefusal::Error));
    }

    /// Records that all waiting watches have seen everything up to the last applied entry, before the state
    /// of their shard is dropped. They continue from there.
    pub(crate) fn save_watch_positions(&mut self, shards: &Shards, shard: ShardId) {
        let Some(replica) = shards.get(shard) else { return };
        let revision = replica.state().revision();
        for id in replica.watches.correlations() {
            self.set_watch_position(id, revision);
        }
    }

    /// Records that a watch has seen everything up to `upto`.
    pub(super) fn set_watch_position(&mut self, id: CorrelationId, upto: Revision) {
        let operation = self.open.get_mut(&id);
        if let Some(StrongRequest::Watch { after: Some(after), .. }) =
            operation.map(|operation| &mut operation.request)
        {
            *after = upto.max(*after);
        }
    }

    /// Ends a watch that has timed out without a change.
    pub(super) fn end_watch(&mut self, env: &mut Env<'_>, shards: &mut Shards, id: CorrelationId) {
        let Some(operation) = self.open.get(&id) else { return };
        let StrongRequest::Watch { keys, after, .. } = &operation.request else { return };
        let Some(replica) = shards.get_mut(operation.shard) else { return };
        replica.watches.remove(&keys.prefix(), id);
        let upto = match operation.waits.awaited() {
            // It has not read the changes since then.
            Some(_) => after.unwrap_or_default(),
            None => replica.state().revision().max(after.unwrap_or_default()),
        };
        self.finish(env, id, Ok(StrongReply::Changes { changes: Vec::new(), upto }));
    }
}

/// Begins to hand over a shard that this node leads.
fn move_leader(env: &mut Env<'_>, shard: ShardId, to: NodeId) -> Answer {
    match to == env.me.node || transfer_leadership(env, shard, |node| node == to) {
        true => Ok(StrongReply::Leader(env.me.node)),
        false => Err(StrongRefusal::Error(Conflict::NotVoter.into())),
    }
}

/// Whether a replica on this node may serve a shard. An error means that no other replica may either.
fn may_serve(env: &Env<'_>, shard: ShardId) -> Result<bool, RequestError> {
    let group = shard.group();
    match env.checks.agreement(group) {
        _ if is_outdated(env, shard) => Ok(false),
        Agreement::Disputed => Err(Unavailable::Disputed { group }.into()),
        agreement => Ok(!agreement.is_wrong()),
    }
}

/// Whether the replica on this node can be expected to apply the next entries without delay.
fn follows_closely(env: &Env<'_>, shard: ShardId) -> bool {
    !env.stalled
        && !env.store.is_full()
        && env.groups.unapplied(shard.group()) == 0
        && env.groups.get(shard.group()).is_some_and(Group::is_caught_up)
}

/// Whether the leader must refuse a new write, because it or every majority is behind with the earlier ones. If it
/// accepted the write, that might time out with an unknown outcome.
fn must_wait(env: &Env<'_>, shard: ShardId) -> bool {
    let holders = || env.layout.holders(shard);
    // Raft limits the bytes on a link itself, so every write counts as small.
    let is_ready =
        |node: &NodeId| env.peers.can_reach(*node) && env.peers.keeps_up(*node, Size::Small);
    let needs = |node| {
        holders().any(|it| it == node)
            && 2 * holders().filter(is_ready).count() <= holders().count()
    };
    rules::must_wait(env.store, env.peers, Size::Small, needs) && !env.stalled
}

/// Whether a read waits for the replica on this node instead of going to another one. A node admits as many large reads
/// as its replica can serve. Passed on all at once, they would fill the link.
fn stays_here(env: &Env<'_>, operation: &Operation) -> bool {
    operation.need() == Need::Fresh
        && !env.stalled
        && matches!(operation.origin, Origin::Client(_))
        && operation.expects_large_answer()
        && operation.tries < LOCAL_TRIES
}
