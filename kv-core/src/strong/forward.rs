//! Choosing the node that carries out a request.
//!
//! A node carries out a request itself if it can. Otherwise it asks one that can. A node that was asked
//! never forwards the request: it refuses, and names the leader if it knows it. The node with the client
//! then tries again while there is time, and only if the request cannot take effect twice.

use alloc::boxed::Box;
use alloc::vec::Vec;

use super::era::is_outdated;
use super::leaders::transfer_leadership;
use super::operation::{self, Need, Operation, Phase, unknown_outcome};
use super::shard::ShardReplica;
use super::{Env, OPERATIONS_MAX, Strong, WATCHES_MAX};
use crate::injected_bugs::{Bug, is_injected};
use crate::model::error::{Conflict, ReadFault, RequestError, Unavailable};
use crate::model::id::{Index, LogPosition, NodeId, ShardId};
use crate::model::message::strong::{StrongMessage, StrongRefusal};
use crate::model::message::{CorrelationId, Message};
use crate::model::request::strong::{StrongReply, StrongRequest};
use crate::model::request::{Reply, Room};
use crate::model::settings::Settings;
use crate::model::status::Agreement;
use crate::model::time::Micros;
use crate::outbox::Outbox;
use crate::raft::Group;
use crate::requests::Origin;
use crate::storage::disk::Disk;

/// The first pause between two attempts. It doubles after each failed attempt, up to four times.
const RETRY_PAUSE: Micros = Micros::from_millis(10);

/// How long to wait for another node's answer before a request is repeated. The wait doubles with each overdue
/// answer, but is limited to a quarter of the remaining time.
const ANSWER_WAIT: Micros = Micros::from_millis(500);

/// How long another node waits for changes. It does not learn when the client disconnects.
const WATCH_WAIT: Micros = Micros::from_millis(10_000);

/// After how many failed attempts a watch is given up: about ten seconds.
const WATCH_TRIES: u32 = 64;

/// The approximate size of values at which a message is sent without waiting for more.
const MESSAGE_BYTES: u64 = 256 << 10;

/// The approximate size of a request or answer without its values.
const MESSAGE_HEAD: u64 = 32;

impl Strong {
    pub(super) fn start<D: Disk>(
        &mut self,
        env: &mut Env<'_, D>,
        origin: Origin,
        request: StrongRequest,
        timeout: Option<Micros>,
        room: Room,
    ) {
        let operation = match Operation::new(env, origin, request, timeout, room) {
            Ok(operation) if self.has_capacity(&operation, env.settings) => operation,
            Ok(_) => {
                self.answer(env, origin, Err(StrongRefusal::Error(RequestError::Busy)));
                return;
            }
            Err(error) => {
                self.answer(env, origin, Err(StrongRefusal::Error(error)));
                return;
            }
        };
        let correlation = self.operations.new_correlation();
        self.watches += usize::from(operation.is_watch());
        self.operations.insert(correlation, Box::new(operation));
        self.route(env, correlation);
    }

    /// Whether another operation may be opened. Watches have their own limit, and the last eighth of it is
    /// reserved for those that continue. A new watch begins with a `limit` of 0.
    fn has_capacity(&self, operation: &Operation, settings: &Settings) -> bool {
        if let StrongRequest::Watch { limit, .. } = operation.request {
            let reserved = if limit == 0 { WATCHES_MAX / 8 } else { 0 };
            return self.watches < WATCHES_MAX - reserved;
        }
        self.operations() < OPERATIONS_MAX && self.operations.fits(operation.bytes, settings)
    }

    /// Carries out an operation here, asks another node, or waits.
    pub(super) fn route<D: Disk>(&mut self, env: &mut Env<'_, D>, correlation: CorrelationId) {
        let Some(operation) = self.operations.get_mut(&correlation) else { return };
        let serves = match may_serve(env, operation.shard) {
            Ok(serves) => serves,
            Err(error) => return self.finish(env, correlation, Err(StrongRefusal::Error(error))),
        };
        let replica = self.replicas.get_mut(&operation.shard).filter(|_| serves);
        let need = match operation.need() {
            Need::Fresh if is_injected(Bug::ReadUnconfirmed) => Need::Replica,
            need => need,
        };
        // A follower that is behind, or has just failed to read, leaves a read to the leader.
        let keeps_up = need == Need::Fresh
            && !env.stalled
            && operation.hint.is_none()
            && env.groups.unapplied(operation.shard.group()) == 0
            && env.groups.get(operation.shard.group()).is_some_and(Group::is_caught_up);
        match (need, replica) {
            (Need::Leader, Some(replica))
                if replica.leader == Some(self.me)
                    && let StrongRequest::MoveLeader { shard, to } = operation.request =>
            {
                let result =
                    match to == self.me || transfer_leadership(env, shard, |node| node == to) {
                        true => Ok(StrongReply::Leader(self.me)),
                        false => Err(StrongRefusal::Error(Conflict::NotVoter.into())),
                    };
                self.finish(env, correlation, result);
            }
            (Need::Leader, Some(replica))
                if replica.leader == Some(self.me) && must_wait(env, operation.shard) =>
            {
                self.finish(env, correlation, Err(StrongRefusal::Error(RequestError::Busy)));
            }
            (Need::Leader, Some(replica))
                if replica.leader == Some(self.me) && !replica.awaits_snapshot =>
            {
                self.queue_proposal(env, correlation);
            }
            (Need::Fresh, Some(replica))
                if replica.leader.is_some_and(|leader| {
                    leader == self.me || (keeps_up && !replica.refuses_entries)
                }) && !replica.awaits_snapshot =>
            {
                operation.phase = Phase::Here;
                replica.to_read.push(correlation);
                self.shards.gathered.insert(operation.shard);
                self.has_turn_timer = true;
            }
            (Need::Follower, Some(ShardReplica { leader: Some(leader), .. })) => {
                let reply = StrongReply::Leader(*leader);
                self.finish(env, correlation, Ok(reply));
            }
            // A new replica has applied nothing yet, and one without a leader receives no changes.
            (Need::Replica, Some(replica))
                if !replica.awaits_snapshot
                    && (replica.leader.is_some() || !operation.is_watch())
                    && !replica.transfer.is_partly_installed()
                    && Index(0) < replica.state.applied() =>
            {
                operation.phase = Phase::Here;
                self.read(env, correlation);
            }
            (_, replica) => {
                let leader = replica.and_then(|replica| replica.leader);
                self.forward_to_another(env, correlation, leader);
            }
        }
    }

    /// Lets a write wait for the end of the turn, on the leader of its shard.
    fn queue_proposal<D: Disk>(&mut self, env: &mut Env<'_, D>, correlation: CorrelationId) {
        let Some(operation) = self.operations.get_mut(&correlation) else { return };
        let Some(replica) = self.replicas.get_mut(&operation.shard) else { return };
        if let StrongRequest::Transact { transaction, .. } = &operation.request
            && let mut view = replica.state.view(replica.state.clock(), env.store, &*env.disk)
            && let Err(error) = view.check_effort(transaction)
        {
            return self.finish(env, correlation, Err(StrongRefusal::Error(error.into())));
        }
        operation.phase = Phase::Here;
        replica.to_propose.push_back(correlation);
        self.shards.gathered.insert(operation.shard);
        self.has_turn_timer = true;
    }

    fn forward_to_another<D: Disk>(
        &mut self,
        env: &mut Env<'_, D>,
        correlation: CorrelationId,
        leader: Option<NodeId>,
    ) {
        let Some(operation) = self.operations.get_mut(&correlation) else { return };
        if let Origin::Peer(..) = operation.origin {
            let refusal = StrongRefusal::NotHere(leader);
            self.finish(env, correlation, Err(refusal));
            return;
        }
        let is_available = |node: &NodeId| *node != self.me && env.reachable.contains(node);
        // A replica that was removed is never told of the next leader, and a leader that is removed steps down.
        // In these cases, every other attempt goes to another replica.
        let stays = |node| env.layout.holders(operation.shard).any(|holder| holder == node);
        let leader = leader
            .filter(|leader| operation.tries.is_multiple_of(2) || stays(self.me) && stays(*leader));
        let preferred = operation.hint.take().or(leader);
        let mut holders: Vec<NodeId> =
            env.layout.holders(operation.shard).filter(is_available).collect();
        if !holders.iter().all(|node| env.layout.is_newcomer(*node)) {
            holders.retain(|node| !env.layout.is_newcomer(*node));
        }
        let other = holders.get(operation.tries as usize % holders.len().max(1)).copied();
        // Try other replicas only if no leader is known.
        let other = other.filter(|_| leader.is_none());
        let Some(to) = preferred.filter(is_available).or(other) else {
            self.retry_later(env, correlation);
            return;
        };
        self.forward(env, correlation, to);
    }

    pub(super) fn forward<D>(&mut self, env: &Env<'_, D>, correlation: CorrelationId, to: NodeId) {
        // Each attempt has its own id, because the receiver drops a request whose id it has seen before.
        let attempt = self.operations.new_correlation();
        let Some(operation) = self.operations.get_mut(&correlation) else { return };
        let left = operation.deadline - env.now.mono;
        let wait = Micros((ANSWER_WAIT.0 << operation.overdue.len().min(8)).min(left.0 / 4));
        let may_retry = operation.is_repeatable() && !operation.is_watch();
        let retry_at = may_retry.then_some(env.now.mono + wait);
        operation.phase = Phase::Forwarded(to, attempt, retry_at);
        self.attempts.insert(attempt, correlation);
        if let Some(at) = retry_at {
            self.retries.insert((at, correlation));
        }
        let (request, room) = (Box::new(operation.request.clone()), operation.room);
        // Leave time for the answer that nothing has changed, even on a slow link.
        let watch_timeout = Micros(left.0 / 2).min(WATCH_WAIT);
        let timeout = if operation.is_watch() { watch_timeout } else { left };
        self.queue_message(
            to,
            StrongMessage::Forward { correlation: attempt, request, timeout, room },
        );
    }

    /// Tries again after a pause. A watch has a long timeout, so it gives up earlier and its client can
    /// choose another node.
    fn retry_later<D: Disk>(&mut self, env: &mut Env<'_, D>, correlation: CorrelationId) {
        let Some(operation) = self.operations.get_mut(&correlation) else { return };
        if operation.is_watch() && WATCH_TRIES <= operation.tries {
            let error = operation.timeout_error();
            self.finish(env, correlation, Err(StrongRefusal::Error(error)));
            return;
        }
        let at = env.now.mono + Micros(RETRY_PAUSE.0 << operation.tries.min(4));
        operation.tries = operation.tries.saturating_add(1);
        operation.phase = Phase::Waiting(at);
        self.retries.insert((at, correlation));
    }

    /// Continues after a pause, or after another node has not answered in time.
    pub(super) fn try_again<D: Disk>(&mut self, env: &mut Env<'_, D>, correlation: CorrelationId) {
        let now = env.now.mono;
        match self.operations.get(&correlation).map(|operation| operation.phase) {
            Some(Phase::Waiting(at)) if at <= now => self.route(env, correlation),
            Some(Phase::Forwarded(_, attempt, Some(at))) if at <= now => {
                self.on_failed_attempt(env, correlation, true, None);
                if let Some(operation) = self.operations.get_mut(&correlation)
                    && !is_injected(Bug::LateAnswerIgnored)
                {
                    operation.overdue.push(attempt);
                    self.attempts.insert(attempt, correlation);
                }
            }
            _ => {}
        }
    }

    /// Retries the operations that wait for a leader of this shard.
    pub(super) fn retry_waiting<D: Disk>(&mut self, env: &mut Env<'_, D>, shard: ShardId) {
        let waiting = self.operations.select(|operation| {
            operation.shard == shard && matches!(operation.phase, Phase::Waiting(_))
        });
        for correlation in waiting {
            self.route(env, correlation);
        }
    }

    /// Refuses the requests of clients that wait for another attempt, and cannot have taken effect.
    pub fn recall<D: Disk>(&mut self, env: &mut Env<'_, D>) {
        let waiting = self.operations.select(|operation| {
            matches!((operation.origin, operation.phase), (Origin::Client(_), Phase::Waiting(_)))
                && !operation.in_doubt
        });
        for correlation in waiting {
            let refusal = StrongRefusal::Error(Unavailable::UsersOutdated.into());
            self.finish(env, correlation, Err(refusal));
        }
    }

    /// Handles a failed attempt. If `is_unknown` is set, it may still take effect. `hint` is the node to
    /// ask next.
    pub(super) fn on_failed_attempt<D: Disk>(
        &mut self,
        env: &mut Env<'_, D>,
        correlation: CorrelationId,
        is_unknown: bool,
        hint: Option<NodeId>,
    ) {
        let Some(operation) = self.operations.get_mut(&correlation) else { return };
        operation.hint = hint.filter(|node| *node != self.me);
        operation.in_doubt |= is_unknown;
        if let Phase::Forwarded(_, attempt, _) = operation.phase {
            self.attempts.remove(&attempt);
        }
        operation.phase = Phase::Here;
        let is_repeatable = operation.is_repeatable();
        match operation.origin {
            _ if is_unknown && !is_repeatable => {
                self.finish(env, correlation, Err(StrongRefusal::Error(unknown_outcome())));
            }
            Origin::Peer(..) => {
                let refusal = match is_unknown {
                    true if operation.may_take_effect() => StrongRefusal::Error(unknown_outcome()),
                    _ => StrongRefusal::NotHere(hint),
                };
                self.finish(env, correlation, Err(refusal));
            }
            // Ask a newly named leader at once, but only after every other failure. Wrong hints could
            // otherwise cause a busy loop.
            _ if hint.is_some() && operation.tries.is_multiple_of(2) => {
                operation.tries += 1;
                self.route(env, correlation);
            }
            _ => self.retry_later(env, correlation),
        }
    }

    pub(super) fn on_answer<D: Disk>(
        &mut self,
        env: &mut Env<'_, D>,
        from: NodeId,
        correlation: CorrelationId,
        result: Result<StrongReply, StrongRefusal>,
    ) {
        let attempt = correlation;
        let Some(&correlation) = self.attempts.get(&attempt) else { return };
        let Some(operation) = self.operations.get_mut(&correlation) else { return };
        if operation.overdue.contains(&attempt) {
            return self.on_late_answer(env, correlation, result);
        }
        if !matches!(operation.phase, Phase::Forwarded(to, ..) if to == from) {
            return;
        }
        match result {
            Err(StrongRefusal::NotHere(hint)) => {
                self.on_failed_attempt(env, correlation, false, hint)
            }
            Err(StrongRefusal::Error(RequestError::Unknown(_))) => {
                self.on_failed_attempt(env, correlation, true, None);
            }
            result => self.finish(env, correlation, result),
        }
    }

    /// Handles the answer to an attempt that has been repeated since. On slow links, every answer is late.
    fn on_late_answer<D: Disk>(
        &mut self,
        env: &mut Env<'_, D>,
        correlation: CorrelationId,
        result: Result<StrongReply, StrongRefusal>,
    ) {
        match (result, self.operations.get_mut(&correlation)) {
            (Ok(reply), _) => self.finish(env, correlation, Ok(reply)),
            (Err(StrongRefusal::Error(error)), Some(operation)) if operation.is_final(&error) => {
                self.finish(env, correlation, Err(StrongRefusal::Error(error)));
            }
            (Err(StrongRefusal::NotHere(Some(leader))), Some(operation)) if leader != self.me => {
                operation.hint = Some(leader);
            }
            (Err(_), _) => {}
        }
    }

    /// Whether a read or write waits for the answer of a node.
    #[must_use]
    pub fn awaits(&self, node: NodeId) -> bool {
        self.operations.iter().any(|(_, operation)| {
            !operation.is_watch()
                && matches!(operation.phase, Phase::Forwarded(to, ..) if to == node)
        })
    }

    /// Tries again with the requests in a message that never left.
    pub fn on_unsent<D: Disk>(
        &mut self,
        env: &mut Env<'_, D>,
        peer: NodeId,
        messages: &[StrongMessage],
    ) {
        self.now = env.now.mono;
        for message in messages {
            if let StrongMessage::Forward { correlation, .. } = message {
                self.on_answer(env, peer, *correlation, Err(StrongRefusal::NotHere(None)));
            }
        }
    }

    /// Handles a lost link. The requests sent over it have an unknown outcome.
    pub fn on_link_down<D: Disk>(&mut self, env: &mut Env<'_, D>, peer: NodeId) {
        self.fail_attempts(env, |node| node == peer);
    }

    /// Handles a new layout. Nodes that are no longer members will not answer.
    pub fn on_layout<D: Disk>(&mut self, env: &mut Env<'_, D>) {
        let layout = env.layout;
        self.fail_attempts(env, |node| !layout.members.contains_key(&node));
    }

    /// Fails all requests to the lost nodes, with an unknown outcome.
    fn fail_attempts<D: Disk>(&mut self, env: &mut Env<'_, D>, is_lost: impl Fn(NodeId) -> bool) {
        self.now = env.now.mono;
        let attempts = self
            .operations
            .select(|operation| matches!(operation.phase, Phase::Forwarded(to, ..) if is_lost(to)));
        for correlation in attempts {
            self.on_failed_attempt(env, correlation, true, None);
        }
    }

    pub(super) fn expire<D: Disk>(&mut self, env: &mut Env<'_, D>, correlation: CorrelationId) {
        let Some(operation) = self.operations.get(&correlation) else { return };
        if operation.is_watch() && operation.phase == Phase::Here {
            self.end_watch(env, correlation);
            return;
        }
        let blocked_by = self.replicas.get(&operation.shard).and_then(|it| it.blocked_by.clone());
        let error = match (operation.timeout_error(), blocked_by) {
            (RequestError::Unavailable(_), Some(ReadFault::Unreadable(fault)))
                if env.layout.holders(operation.shard).count() == 1 =>
            {
                Unavailable::OnlyCopyUnreadable(fault.into()).into()
            }
            (error, _) => error,
        };
        self.finish(env, correlation, Err(StrongRefusal::Error(error)));
    }

    /// Answers an operation and removes it.
    pub(super) fn finish<D: Disk>(
        &mut self,
        env: &mut Env<'_, D>,
        correlation: CorrelationId,
        result: Result<StrongReply, StrongRefusal>,
    ) {
        let Some(operation) = self.operations.get(&correlation) else { return };
        let in_doubt = operation.in_doubt && operation.has_effect();
        // An error of the last attempt says nothing about earlier ones that may have taken effect.
        let result = result.map_err(|refusal| match refusal {
            StrongRefusal::Error(error) if in_doubt && !operation.is_final(&error) => {
                StrongRefusal::Error(unknown_outcome())
            }
            refusal => refusal,
        });
        let origin = operation.origin;
        self.forget(correlation);
        self.answer(env, origin, result);
    }

    pub(super) fn forget(&mut self, correlation: CorrelationId) {
        let Some(operation) = self.operations.remove(&correlation) else { return };
        self.watches -= usize::from(operation.is_watch());
        for attempt in &operation.overdue {
            self.attempts.remove(attempt);
        }
        if let Phase::Forwarded(_, attempt, _) = operation.phase {
            self.attempts.remove(&attempt);
        }
        if let Phase::Waiting(at) | Phase::Forwarded(.., Some(at)) = operation.phase {
            self.retries.remove(&(at, correlation));
        }
    }

    fn answer<D>(
        &mut self,
        env: &mut Env<'_, D>,
        origin: Origin,
        result: Result<StrongReply, StrongRefusal>,
    ) {
        match origin {
            Origin::Batch { .. } | Origin::Nobody => {}
            Origin::Client(id) => {
                let result = result.map(Reply::Strong).map_err(|refusal| match refusal {
                    StrongRefusal::Error(error) => error,
                    StrongRefusal::NotHere(_) => RequestError::Busy,
                });
                // Applied entries are already durable, so the answer need not wait for a sync.
                env.out.reply(id, LogPosition::START, result);
            }
            Origin::Peer(node, correlation) => {
                self.queue_message(
                    node,
                    StrongMessage::Answer { correlation, result: result.map(Box::new) },
                );
            }
        }
    }

    /// Queues a message for the end of the turn.
    fn queue_message(&mut self, to: NodeId, message: StrongMessage) {
        self.outgoing.entry(to).or_default().push(message);
        self.has_turn_timer = true;
    }

    /// Sends the queued messages. Those to the same node travel together.
    pub(super) fn send_messages(&mut self, out: &mut Outbox) {
        for (to, messages) in core::mem::take(&mut self.outgoing) {
            let (mut batch, mut bytes) = (Vec::new(), 0);
            for message in messages {
                bytes += bytes_of(&message);
                batch.push(message);
                if MESSAGE_BYTES <= bytes {
                    let full = core::mem::take(&mut batch);
                    out.send_unordered(to, LogPosition::START, Message::Strong(full));
                    bytes = 0;
                }
            }
            if !batch.is_empty() {
                out.send_unordered(to, LogPosition::START, Message::Strong(batch));
            }
        }
    }
}

/// Whether a replica on this node may serve a shard. An error means that no other replica may either.
fn may_serve<D>(env: &Env<'_, D>, shard: ShardId) -> Result<bool, RequestError> {
    let group = shard.group();
    match env.checks.agreement(group) {
        _ if is_outdated(env, shard) => Ok(false),
        Agreement::Disputed => Err(Unavailable::Disputed { group }.into()),
        agreement => Ok(!agreement.is_wrong()),
    }
}

/// The approximate size of a request or an answer.
fn bytes_of(message: &StrongMessage) -> u64 {
    MESSAGE_HEAD
        + match message {
            StrongMessage::Forward { request, .. } => operation::bytes_of(request),
            StrongMessage::Answer { result, .. } => {
                result.as_ref().map_or(0, |reply| reply.bytes())
            }
        }
}

/// Whether the leader must refuse a new write, because it or every majority is behind with the earlier ones. If it
/// accepted the write, that might time out with an unknown outcome.
fn must_wait<D>(env: &Env<'_, D>, shard: ShardId) -> bool {
    let holders = || env.layout.holders(shard);
    let is_ready = |node: &NodeId| env.reachable.contains(node) && !env.slow.contains(node);
    let needs_slow = !env.slow.is_empty()
        && holders().any(|node| env.slow.contains(&node))
        && 2 * holders().filter(is_ready).count() <= holders().count();
    (env.store.is_behind() || needs_slow) && !env.stalled
}
