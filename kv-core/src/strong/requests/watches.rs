//! The table of open watches, from their arrival to their answer.
//!
//! A watch is one request for the next changes of some keys. A client follows a *stream* of changes by sending one
//! watch after another, so an answer without changes simply makes it ask again.
//!
//! Any replica that knows a leader can serve a watch. If there are no changes yet, the watch waits at that replica
//! until one of its keys changes or its time is up. A node without such a replica forwards the watch. A watch changes
//! nothing, so after any failure it is simply tried again. Each try, here or at another node, is an *attempt*.
//!
//! A replica that is cut off would let its watches wait in vain. So the node regularly sends a linearizable read, a
//! [*probe*](super::watch_sources), to each watched shard. The replica that has answered last is the shard's *source*,
//! and the watches move there. If no probe is answered for too long, the node is *out of touch*, and the watches fail.
//!
//! [`Operations`] is the table of reads and writes. It carries out the probes, and lends the watches its ids, its
//! choice of a node to ask, and its queue of outgoing messages.

mod probes;

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::task::Poll;

use super::forward::{Search, retry_pause};
use super::local::{can_read_applied, may_serve, on_read_fault, unavailable_error};
use super::operations::Operations;
use super::outgoing::may_overtake;
use super::reader::Reader;
use super::watch::{Place, Watch, no_changes};
use super::watch_sources::Sources;
use super::{Answer, Retry};
use crate::io::outbox::Outbox;
use crate::model::error::{RequestError, Unavailable};
use crate::model::id::{NodeId, RequestId, Revision, ShardId};
use crate::model::message::strong::{StrongMessage, StrongRefusal};
use crate::model::message::{CorrelationId, Lane};
use crate::model::request::strong::StrongReply;
use crate::model::time::{Micros, Mono};
use crate::model::timers::earliest;
use crate::primitives::invariant;
use crate::requests::{InFlight, Origin};
use crate::strong::Env;
use crate::strong::shard::Shards;
use crate::strong::shard::replica::ShardReplica;
use crate::strong::state::within_limit;

/// The maximum number of open watches on a node.
pub const WATCHES_MAX: usize = 1 << 17;

/// How many of the [`WATCHES_MAX`] places only streams that have already begun may use. A busy node thus refuses new
/// streams before it breaks existing ones.
const RESERVED_FOR_CONTINUING: usize = WATCHES_MAX / 8;

/// The longest time that a forwarded watch waits at the other node, which does not learn if the client disconnects.
const FORWARDED_WAIT_MAX: Micros = Micros::from_millis(10_000);

/// The open watches of this node, including those that other nodes have forwarded.
#[derive(Clone, Debug, Default)]
pub(crate) struct Watches {
    open: InFlight<Box<Watch>>,
    /// When each watch that pauses after a failed attempt is tried again.
    retries: BTreeSet<Retry>,
    /// Maps the id of each request that was sent to another node to the id of its watch.
    attempts: BTreeMap<CorrelationId, CorrelationId>,
    /// For each watched shard, its source and the state of its probes.
    sources: Sources,
}

// Starting a watch, and serving it from the replica on this node.
impl Watches {
    /// Begins a watch, unless too many are open or this node is out of touch with the shard.
    pub(super) fn start(
        &mut self,
        env: &mut Env<'_>,
        shards: &mut Shards,
        operations: &mut Operations,
        watch: Watch,
    ) -> Result<(), RequestError> {
        let begins_stream = watch.only_checks_revision();
        let reserved = if begins_stream { RESERVED_FOR_CONTINUING } else { 0 };
        if self.open.len() >= WATCHES_MAX - reserved {
            return Err(RequestError::Busy);
        }

        if watch.is_from_client() {
            // `admit` also makes the node probe the shard until the watch's deadline.
            let is_in_touch = self.sources.admit(env.now.mono, watch.shard, watch.deadline);
            if !is_in_touch {
                return Err(Unavailable::OutOfTouch.into());
            }
        }

        let id = operations.new_id();
        self.open.insert(id, Box::new(watch));
        self.route(env, shards, operations, id);
        Ok(())
    }

    /// Serves a watch here, or asks another node.
    pub(super) fn route(
        &mut self,
        env: &mut Env<'_>,
        shards: &mut Shards,
        operations: &mut Operations,
        id: CorrelationId,
    ) {
        let Some(watch) = self.open.get_mut(&id) else { return };
        let replica = match may_serve(env, watch.shard) {
            Ok(true) => shards.get(watch.shard),
            Ok(false) => None,
            // The replicas cannot agree on the state of the shard, so no other node could serve the watch either.
            Err(error) => return self.fail(env, operations, id, error),
        };

        // The first attempt goes to the source, if that is another node. `hint` is the node to ask next.
        let is_first_attempt = watch.tries == 0;
        if watch.is_from_client() && is_first_attempt {
            watch.hint = self.sources.node(watch.shard).filter(|node| *node != env.me.node);
            if watch.hint.is_some() {
                return self.forward(env, operations, id, None);
            }
        }

        // A replica without a leader receives no changes.
        let leader = replica.and_then(ShardReplica::leader);
        if leader.is_some() && replica.is_some_and(can_read_applied) {
            watch.place = Place::Here;
            self.read(env, shards, operations, id);
        } else {
            self.forward(env, operations, id, leader);
        }
    }

    /// Answers a watch from the replica on this node, or lets it wait there if there are no changes yet.
    pub(super) fn read(
        &mut self,
        env: &mut Env<'_>,
        shards: &mut Shards,
        operations: &mut Operations,
        id: CorrelationId,
    ) {
        let Some(watch) = self.open.get_mut(&id) else { return };
        // `sources` must know if a watch waits elsewhere than at the source, so that the next probe moves it.
        self.sources.note_place(watch, env.me.node);
        let now = shards.now();
        let Some(replica) = shards.get_mut(watch.shard) else { return };

        let result = match Reader::poll(env, replica, now, &watch.request(), &mut watch.disk_waits)
        {
            Poll::Ready(Ok(result)) => result,
            Poll::Ready(Err(fault)) => {
                // Without an error for the client, another replica can answer instead.
                return match on_read_fault(env, shards, watch.shard, fault) {
                    Some(error) => self.fail(env, operations, id, error),
                    None => self.on_failed_attempt(env, shards, operations, id, None),
                };
            }
            Poll::Pending => {
                // The changes must first be read from the disk. The watch waits among the reads until then.
                let applied = replica.state().applied();
                return replica.reads.await_disk(watch.disk_waits, applied, id);
            }
        };

        // If nothing has changed up to the replica's current revision, wait there for a change.
        if watch.may_wait()
            && let Ok(StrongReply::Changes { changes, upto }) = &result
            && changes.is_empty()
            && replica.state().revision() <= *upto
        {
            // The replica wakes the watch when a key with its prefix changes.
            watch.seen_upto = Some(*upto);
            replica.watches.insert(&watch.keys.prefix(), id);
            return;
        }

        let result = result.and_then(|reply| within_limit(reply, watch.reply_limit));
        self.finish(env, operations, id, result.map_err(StrongRefusal::Error));
    }

    /// Records that a watch has seen everything up to `upto`.
    pub(super) fn advance(&mut self, id: CorrelationId, upto: Revision) {
        if let Some(watch) = self.open.get_mut(&id)
            && let Some(seen) = &mut watch.seen_upto
        {
            *seen = upto.max(*seen);
        }
    }

    /// Records that the watches which wait at a replica have seen everything that it has applied. Call this before the
    /// state of the replica is dropped, so that they can continue from there.
    pub(crate) fn save_positions(&mut self, shards: &Shards, shard: ShardId) {
        let Some(replica) = shards.get(shard) else { return };
        let revision = replica.state().revision();
        for id in replica.watches.correlations() {
            self.advance(id, revision);
        }
    }
}

// Asking another node, and trying again.
impl Watches {
    /// Sends a watch to another replica. `leader` is the leader as this node knows it.
    fn forward(
        &mut self,
        env: &mut Env<'_>,
        operations: &mut Operations,
        id: CorrelationId,
        leader: Option<NodeId>,
    ) {
        let Some(watch) = self.open.get_mut(&id) else { return };
        if !watch.is_from_client() {
            // A watch is forwarded only once.
            return self.finish(env, operations, id, Err(StrongRefusal::NotHere(leader)));
        }

        let search = Search {
            shard: watch.shard,
            tries: watch.tries,
            hint: watch.hint.take(),
            leader,
            is_repeatable: true,
        };
        let Some(to) = operations.choose_node(env, search) else {
            return self.retry_later(env, id);
        };

        let attempt = operations.new_id();
        self.sources.note_place(watch, to);
        watch.place = Place::Forwarded { to, attempt };
        self.attempts.insert(attempt, id);

        // Without changes, the other node answers only when its timeout is over. So it gets only half of the time that
        // is left, and its answer arrives in time even on a slow link.
        let time_left = watch.deadline - env.now.mono;
        let message = StrongMessage::Forward {
            correlation: attempt,
            request: Box::new(watch.request()),
            timeout: Micros(time_left.0 / 2).min(FORWARDED_WAIT_MAX),
            reply_limit: watch.reply_limit,
        };
        operations.outgoing.push(to, Lane::Bulk, message);
    }

    /// Handles the answer of the node to which a watch was forwarded.
    pub(super) fn on_answer(
        &mut self,
        env: &mut Env<'_>,
        shards: &mut Shards,
        operations: &mut Operations,
        from: NodeId,
        id: CorrelationId,
        answer: Answer,
    ) {
        let Some(watch) = self.open.get(&id) else { return };
        if watch.forwarded_to() != Some(from) {
            // The watch no longer waits at the sender.
            return;
        }

        match answer {
            Err(StrongRefusal::NotHere(hint)) => {
                self.on_failed_attempt(env, shards, operations, id, hint);
            }
            // The outcome at the other node is unknown. A watch changes nothing, so it can safely be repeated.
            Err(StrongRefusal::Error(RequestError::Unknown(_))) => {
                self.on_failed_attempt(env, shards, operations, id, None);
            }
            answer => self.finish(env, operations, id, answer),
        }
    }

    /// Handles a failed attempt. `hint` is the node to ask next.
    pub(super) fn on_failed_attempt(
        &mut self,
        env: &mut Env<'_>,
        shards: &mut Shards,
        operations: &mut Operations,
        id: CorrelationId,
        hint: Option<NodeId>,
    ) {
        let Some(watch) = self.open.get_mut(&id) else { return };
        watch.hint = hint.filter(|node| *node != env.me.node);
        if let Place::Forwarded { attempt, .. } = watch.place {
            self.attempts.remove(&attempt);
        }
        watch.place = Place::Here;

        if !watch.is_from_client() {
            self.finish(env, operations, id, Err(StrongRefusal::NotHere(hint)));
        } else if hint.is_some() && watch.tries.is_multiple_of(2) {
            // Only every other hint is followed at once, or wrong hints could cause a busy loop.
            watch.tries += 1;
            self.route(env, shards, operations, id);
        } else {
            self.retry_later(env, id);
        }
    }

    fn retry_later(&mut self, env: &Env<'_>, id: CorrelationId) {
        let Some(watch) = self.open.get_mut(&id) else { return };
        let at = env.now.mono + retry_pause(watch.tries);
        watch.tries = watch.tries.saturating_add(1);
        watch.place = Place::Pausing { until: at };
        self.retries.insert(Retry { at, id });
    }

    /// Handles a retry that is due. The watch may have gone on in the meantime.
    pub(super) fn retry(
        &mut self,
        env: &mut Env<'_>,
        shards: &mut Shards,
        operations: &mut Operations,
        retry: Retry,
    ) {
        self.retries.remove(&retry);
        if let Some(watch) = self.open.get(&retry.id)
            && let Place::Pausing { until } = watch.place
            && until <= env.now.mono
        {
            self.route(env, shards, operations, retry.id);
        }
    }

    /// Ends the watches that wait at `peer`, because messages now take a new path to it: a direct link has replaced a
    /// detour through other nodes. Their clients ask again.
    ///
    /// An answer with changes may still be on the old path. A later answer without changes could overtake it on the new
    /// path, and the stream would conclude that it has missed nothing.
    pub(crate) fn on_new_path(
        &mut self,
        env: &mut Env<'_>,
        operations: &mut Operations,
        peer: NodeId,
    ) {
        for id in self.forwarded_to(|node| node == peer) {
            self.end_forwarded(env, operations, id);
        }
    }
}

// Ending a watch.
impl Watches {
    /// Ends the watch with the earliest deadline, if that has passed.
    pub(super) fn expire_next(
        &mut self,
        env: &mut Env<'_>,
        shards: &mut Shards,
        operations: &mut Operations,
    ) {
        let Some(id) = self.open.pop_expired(env.now.mono) else { return };
        let Some(watch) = self.open.get(&id) else { return };

        // Here, the watch has simply seen no change. Another node should have answered long before the deadline, and a
        // watch that pauses has found no replica, so both count as failures.
        if watch.place == Place::Here {
            self.end_here(env, shards, operations, id);
        } else {
            let error = unavailable_error(env, shards, watch.shard);
            self.fail(env, operations, id, error);
        }
    }

    /// Answers a watch that waits on this node, without changes.
    fn end_here(
        &mut self,
        env: &mut Env<'_>,
        shards: &mut Shards,
        operations: &mut Operations,
        id: CorrelationId,
    ) {
        let Some(watch) = self.open.get(&id) else { return };
        let Some(replica) = shards.get_mut(watch.shard) else { return };
        replica.watches.remove(&watch.keys.prefix(), id);

        // A watch that waits for the disk has not read the latest changes, so it stays at `seen`. Any other watch would
        // have been woken by a change of its keys, so it has seen everything up to the replica's revision.
        let seen = watch.seen_upto.unwrap_or_default();
        let awaits_disk = watch.disk_waits.awaited().is_some();
        let upto = if awaits_disk { seen } else { replica.state().revision().max(seen) };
        self.finish(env, operations, id, Ok(no_changes(upto)));
    }

    /// Answers a watch that waits at another node, without changes.
    ///
    /// Two kinds of watch stay open, because only a replica can answer them: one that asks for the current
    /// revision, and one that only checks its starting revision.
    fn end_forwarded(&mut self, env: &mut Env<'_>, operations: &mut Operations, id: CorrelationId) {
        if let Some(watch) = self.open.get(&id)
            && let Some(seen) = watch.seen_upto
            && !watch.only_checks_revision()
        {
            self.finish(env, operations, id, Ok(no_changes(seen)));
        }
    }

    /// Drops the watch of a client that no longer waits.
    pub(super) fn cancel(&mut self, shards: &mut Shards, request: RequestId) {
        if let Some(id) = self.open.detach(request) {
            self.remove_from_replica(shards, id);
            self.remove_from_table(id);
        }
    }

    /// Tells the client of a watch that this node is no longer a member.
    pub(super) fn refuse_as_removed(&self, out: &mut Outbox, id: CorrelationId) {
        if let Some(watch) = self.open.get(&id)
            && let Origin::Client(request) = watch.origin
        {
            out.refuse(request, RequestError::from(Unavailable::Removed));
        }
    }

    fn fail(
        &mut self,
        env: &mut Env<'_>,
        operations: &mut Operations,
        id: CorrelationId,
        error: RequestError,
    ) {
        self.finish(env, operations, id, Err(StrongRefusal::Error(error)));
    }

    /// Answers a watch and removes it.
    fn finish(
        &mut self,
        env: &mut Env<'_>,
        operations: &mut Operations,
        id: CorrelationId,
        answer: Answer,
    ) {
        let Some(watch) = self.remove_from_table(id) else { return };

        // On the urgent lane, a small answer to another node may overtake earlier messages. The answer to a watch
        // that asks for the current revision must not do so, because the stream that gets it concludes that no earlier
        // changes are still on their way.
        let lane = match watch.origin {
            Origin::Peer(to, _)
                if watch.seen_upto.is_some() && may_overtake(env, watch.shard, to, &answer) =>
            {
                Lane::Urgent
            }
            _ => Lane::Bulk,
        };
        operations.outgoing.answer(env.out, watch.origin, lane, answer);
    }

    /// Takes a watch out of the list of those that the replica on this node wakes.
    fn remove_from_replica(&self, shards: &mut Shards, id: CorrelationId) {
        if let Some(watch) = self.open.get(&id)
            && let Some(replica) = shards.get_mut(watch.shard)
        {
            replica.watches.remove(&watch.keys.prefix(), id);
        }
    }

    /// Removes a watch from the table, together with its attempt or its retry.
    fn remove_from_table(&mut self, id: CorrelationId) -> Option<Box<Watch>> {
        let watch = self.open.remove(&id)?;
        match watch.place {
            Place::Forwarded { attempt, .. } => {
                self.attempts.remove(&attempt);
            }
            Place::Pausing { until } => {
                self.retries.remove(&Retry { at: until, id });
            }
            Place::Here => {}
        }
        Some(watch)
    }
}

// Looking into the table.
impl Watches {
    pub(crate) fn len(&self) -> usize {
        self.open.len()
    }

    /// How many of the watches are from this node's clients.
    pub(super) fn clients(&self) -> usize {
        self.open.clients()
    }

    pub(super) fn contains(&self, id: CorrelationId) -> bool {
        self.open.get(&id).is_some()
    }

    pub(super) fn ids(&self) -> Vec<CorrelationId> {
        self.open.select(|_| true)
    }

    /// The watch for which an attempt was sent to another node, if any.
    pub(super) fn of_attempt(&self, attempt: CorrelationId) -> Option<CorrelationId> {
        self.attempts.get(&attempt).copied()
    }

    /// The watches that wait at one of the matching nodes.
    pub(super) fn forwarded_to(&self, matches: impl Fn(NodeId) -> bool) -> Vec<CorrelationId> {
        self.open.select(|watch| watch.forwarded_to().is_some_and(&matches))
    }

    /// The watches of a shard that pause between two attempts.
    pub(super) fn pausing(&self, shard: ShardId) -> Vec<CorrelationId> {
        self.open
            .select(|watch| watch.shard == shard && matches!(watch.place, Place::Pausing { .. }))
    }

    pub(super) fn next_retry(&self) -> Option<Retry> {
        self.retries.first().copied()
    }

    pub(super) fn next_to_expire(&self) -> Option<(Mono, CorrelationId)> {
        self.open.next_to_expire()
    }

    pub(super) fn next_deadline(&self) -> Option<Mono> {
        let retry_at = self.next_retry().map(|retry| retry.at);
        earliest(earliest(self.open.next_deadline(), retry_at), self.sources.next_deadline())
    }

    pub(super) fn check_invariants(&self) {
        self.open.check_invariants();
        invariant!(
            self.attempts.values().all(|id| self.contains(*id)),
            "attempts end with their watch"
        );
    }
}
