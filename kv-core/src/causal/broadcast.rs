//! Causal broadcast: the replicas of a shard send each other their writes, and apply them in causal order.
//!
//! Each replica writes as an *actor*, and numbers its writes. A receiver *holds* a write until it has applied the
//! previous one of the same actor, and everything that the write depends on ([`Broadcast::deliverable`]). It keeps the
//! latest writes of each actor in memory, both held and applied ones, in that actor's *backlog*.
//!
//! No broadcast is repeated. Instead, each replica [tells others](super::inquiries) what it has. They answer with a
//! *repair*: the writes from their backlogs that it lacks, whoever wrote them ([`Broadcast::on_have`]). If the backlogs
//! do not reach back far enough, the replica must copy its partitions instead.
//!
//! If too many writes are held, as during a long copy, the oldest are stored *early*, before what they depend on
//! ([`Broadcast::trim`]). That is safe, because a client that reads one then waits for its causes. Dropping them would
//! make another copy necessary, during which the same could happen again.
//!
//! A *generation* lasts until the shards or the members change. In the next one, each replica is a new actor. A *span*
//! is the range of partitions of a shard. `Claims` holds this replica's `State`, which says what it has applied.

use alloc::collections::btree_map::{BTreeMap, Values};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::ops::{Range, RangeInclusive};

use super::state::Claims;
use super::timers::IDLE_TICK;
use super::{Env, MESSAGE_BYTES, send};
use crate::format::causal::State;
use crate::model::causality::{Actor, CausalDot, Seen, Version, partition_of};
use crate::model::id::{LogPosition, NodeId};
use crate::model::message::causal::{CausalMessage, Update};
use crate::model::settings::Setting;
use crate::model::time::{Micros, Mono};
use crate::peers::Size;
use crate::primitives::invariant;

/// A repair is *small* if it takes at most 1/16 of the largest message. Any other repair is *large*.
const SMALL_REPAIRS_PER_MESSAGE: u64 = 16;

/// The longest pause before a large repair is repeated.
const REPAIR_PAUSE_MAX: Micros = Micros::from_millis(4_000);

/// Senders pause once held writes take more than 1/8 of the backlogs' memory.
///
/// The rest is for the writes that arrive before the senders learn that they must pause. With 1/4, the backlogs still
/// overflow in the benchmark `causal --slow-reads`, and replicas must copy their partitions.
const HELD_MEMORY_DIVISOR: u64 = 8;

/// The writes that a replica keeps in memory. It says which ones to store, but never uses the store itself.
#[derive(Clone, Debug, Default)]
pub(super) struct Broadcast {
    /// The latest writes of each replica of the shard.
    backlogs: BTreeMap<Actor, Backlog>,

    /// This replica's writes of the current turn, which have not been broadcast yet.
    unsent: Vec<Arc<Update>>,
}

/// Writes that can be applied in this order, and the state after them.
pub(super) struct Deliverable {
    pub(super) updates: Vec<Arc<Update>>,
    pub(super) state: State,
}

/// The latest writes of one actor, by counter: those that are held back, and applied ones that others may lack.
#[derive(Clone, Debug, Default)]
struct Backlog {
    updates: BTreeMap<u64, Arc<Update>>,
    bytes: u64,

    /// The counters of the latest consecutive writes that were stored early. They have left `updates`, so only this
    /// range tells `deliverable` that it can step over them.
    stored_early: Option<RangeInclusive<u64>>,

    /// The counter of the first write in the last message that has brought any.
    last_received: Option<u64>,

    /// The last large repair of each other replica.
    repairs: BTreeMap<NodeId, RepairProgress>,
}

/// What another replica has last reported that it lacks of one actor, and what it was sent then.
#[derive(Clone, Copy, Debug)]
struct RepairProgress {
    /// The counter of the first write that the replica lacked.
    first_lacked: u64,

    /// The counter after the last write that was sent.
    sent_until: u64,

    /// The counter of the last write that this node had when the report came.
    last_known: u64,

    /// Since when the replica has lacked the write `first_lacked`.
    lacked_since: Mono,

    /// When the same writes may be sent again.
    repeat_at: Mono,
}

impl Backlog {
    /// Records that a replica lacks the writes with these counters, and decides whether to send them now.
    ///
    /// On a slow link, a replica also lacks what is still on its way to it. Sending that again would fill the link.
    fn admit_large_repair(&mut self, env: &Env<'_>, peer: NodeId, counters: Range<u64>) -> bool {
        // A replica's first report gets an entry that counts as stuck and due, so a link with room is used at once.
        let now = env.now.mono;
        let first_lacked = counters.start;
        let first_repair = RepairProgress {
            first_lacked,
            sent_until: first_lacked,
            last_known: 0,
            lacked_since: now,
            repeat_at: now,
        };
        let is_first_report = !self.repairs.contains_key(&peer);
        let repair = self.repairs.entry(peer).or_insert(first_repair);

        // The exception is the last broadcast, which may have reached the replica while its report was on the way.
        let lacks_only_last = self.last_received.is_some_and(|counter| counter <= first_lacked);
        if is_first_report && lacks_only_last {
            return false;
        }

        // A replica is far behind if a whole repair does not bring it up to what was here at its previous report. Once
        // it has all that was sent, a pause would only leave the link idle, and clients could write faster than that.
        let is_far_behind = counters.end <= repair.last_known;
        repair.last_known = self.updates.last_key_value().map_or(0, |(counter, _)| *counter);
        let has_room = env.peers.link_has_room(peer, Size::Large);
        let must_hurry = is_far_behind && has_room && repair.sent_until <= first_lacked;

        // A replica is stuck if it lacks the same write as in its last report. The message may be lost, or only slow.
        let is_stuck = repair.first_lacked == first_lacked;
        repair.first_lacked = first_lacked;
        if is_stuck && now < repair.repeat_at && !must_hurry {
            return false;
        }

        // Before the next repetition, wait twice as long as the replica has waited for its last missing write.
        let waited = now - repair.lacked_since;
        repair.repeat_at = now + Micros(2 * waited.0).clamp(IDLE_TICK, REPAIR_PAUSE_MAX);
        if !is_stuck {
            repair.lacked_since = now;
        }

        let may_send = if has_room {
            // A replica that has advanced, but not to the end of the last repair, is probably still receiving writes.
            let has_all_that_was_sent = repair.sent_until == first_lacked;
            is_stuck || has_all_that_was_sent || must_hurry
        } else {
            // On a full link, a write may be on its way for much of the request timeout. Only after that is it lost.
            env.settings.span(Setting::RequestTimeoutMs) < now - repair.lacked_since
        };

        if may_send {
            repair.sent_until = counters.end;
        }
        may_send
    }

    /// Estimates the size of the writes from this counter on, without visiting them.
    fn bytes_from(&self, first: u64) -> u64 {
        let Some((last, _)) = self.updates.last_key_value() else { return 0 };
        let all = self.updates.len() as u64;
        let count = last.saturating_add(1).saturating_sub(first).min(all);
        let average_bytes = self.bytes / all;
        average_bytes * count
    }

    /// Records that a write was stored early. It extends the latest such range, or begins a new one.
    fn note_early(&mut self, counter: u64) {
        let counters = match &self.stored_early {
            Some(early) if counter <= early.end().saturating_add(1) => {
                *early.start()..=counter.max(*early.end())
            }
            _ => counter..=counter,
        };
        self.stored_early = Some(counters);
    }
}

impl Broadcast {
    /// Forgets all writes, at the end of a generation.
    pub(super) fn clear(&mut self) {
        self.backlogs.clear();
        self.unsent.clear();
    }

    /// The writes that have arrived before what they depend on.
    pub(super) fn held(&self, state: &State) -> impl Iterator<Item = &Arc<Update>> {
        self.backlogs.iter().flat_map(|(actor, backlog)| {
            backlog.updates.range(state.next_dot(*actor).counter..).map(|(_, update)| update)
        })
    }

    /// The first held write of each actor. The later ones wait behind it.
    pub(super) fn first_held(&self, state: &State) -> impl Iterator<Item = &Version> {
        self.backlogs.iter().filter_map(|(actor, backlog)| {
            let (_, update) = backlog.updates.range(state.next_dot(*actor).counter..).next()?;
            Some(&update.version)
        })
    }

    /// Whether the held writes take so much of `bytes_max`, the memory of all backlogs, that their senders must pause.
    pub(super) fn holds_too_much(&self, state: &State, bytes_max: usize) -> bool {
        let held = self
            .backlogs
            .iter()
            .map(|(actor, backlog)| backlog.bytes_from(state.next_dot(*actor).counter));

        // Each backlog may keep only an equal share of the memory. With many actors, pause at two thirds of one share.
        let divisor = HELD_MEMORY_DIVISOR.max(self.backlogs.len() as u64 * 3 / 2);
        bytes_max as u64 / divisor < held.sum()
    }

    /// Queues a write of this replica. It is broadcast with all others of the shell's current turn.
    pub(super) fn send_after_turn(&mut self, update: Arc<Update>) {
        self.add_to_backlog(Arc::clone(&update));
        self.unsent.push(update);
    }

    /// Sends the writes of this turn to the other replicas. A much slower replica is skipped, and asks for them later.
    pub(super) fn end_turn(&mut self, env: &mut Env<'_>, claims: &Claims) {
        let unsent = core::mem::take(&mut self.unsent);
        let mut unsent = unsent.iter();
        while unsent.len() > 0 {
            let message = CausalMessage::Updates(take_updates_for_message(env, &mut unsent));
            let peers = claims.shard_peers(env);
            let skipped = claims.skipped_replica(env);
            for peer in peers.into_iter().filter(|peer| Some(*peer) != skipped) {
                send(env.out, peer, claims.state_at(), message.clone());
            }
        }
    }

    /// Adds received writes to the backlogs, if they are from the other replicas of the shard.
    pub(super) fn receive(&mut self, me: Actor, updates: Vec<Arc<Update>>) {
        let first_dot = updates.first().map(|update| update.version.dot);
        for update in updates {
            // Writes of other generations are ignored here, because they arrive with a copy.
            let actor = update.version.dot.actor;
            let is_peer = are_in_same_shard_and_generation(actor, me) && actor != me;
            if is_peer && me.span.contains(partition_of(&update.key)) {
                self.add_to_backlog(update);
            }
        }

        if let Some(CausalDot { actor, counter }) = first_dot
            && let Some(backlog) = self.backlogs.get_mut(&actor)
        {
            backlog.last_received = Some(counter);
        }
    }

    /// The next writes that can be applied, at most `count_max`. The last one may exceed `bytes_max`.
    ///
    /// If `upto` is given, only writes that it covers are taken. A caller may have to wait for the disk before it can
    /// store the result, and then calls again. With `upto`, it leaves out the writes that have arrived meanwhile, which
    /// could make it wait again.
    pub(super) fn deliverable(
        &self,
        state: &State,
        upto: Option<&Seen>,
        count_max: usize,
        bytes_max: u64,
    ) -> Deliverable {
        let mut state = state.clone();
        let mut updates = Vec::new();
        let mut bytes = 0;

        // A write of one actor may release those of another, so repeat until nothing more is found.
        loop {
            let before = updates.len();
            for (actor, backlog) in &self.backlogs {
                // Writes that were stored early count as applied once all earlier ones are. If 5 to 7 were stored
                // early, applying 4 advances the state to 7.
                if let Some(early) = &backlog.stored_early
                    && *early.start() <= state.next_dot(*actor).counter
                {
                    state.seen.add(CausalDot { actor: *actor, counter: *early.end() });
                }

                while updates.len() < count_max
                    && bytes < bytes_max
                    && let Some(update) = backlog.updates.get(&state.next_dot(*actor).counter)
                    && upto.is_none_or(|upto| upto.covers(&update.key, update.version.dot))
                    && is_deliverable(update, &state.seen)
                {
                    state.seen.add(update.version.dot);
                    bytes += update.bytes();
                    updates.push(Arc::clone(update));
                }
            }
            if updates.len() == before {
                return Deliverable { updates, state };
            }
        }
    }

    /// Answers a replica that has reported the writes `theirs`. Sends it what it lacks, or tells it to copy its
    /// partitions if the backlogs do not have all of that.
    pub(super) fn on_have(
        &mut self,
        env: &mut Env<'_>,
        claims: &Claims,
        from: NodeId,
        mut theirs: Seen,
    ) {
        let span = claims.span();
        // `last` is the latest write that this replica has of each actor.
        for last in claims.shard_writes().latest() {
            let first_lacked = theirs.at(span.start).next(last.actor).counter;
            let Some(backlog) = self.backlogs.get_mut(&last.actor) else { continue };
            if !backlog.updates.contains_key(&first_lacked) {
                // The replica lacks nothing of this actor, or the backlog does not reach back far enough.
                continue;
            }

            let mut lacked = backlog.updates.range(first_lacked..).map(|(_, update)| update);
            let updates = take_updates_for_message(env, &mut lacked);
            let counters = first_lacked..first_lacked.saturating_add(updates.len() as u64);
            let bytes: u64 = updates.iter().map(|update| update.bytes()).sum();

            // A small repair is sent at once if the replica has room for it. Any other may have to wait.
            let message_bytes = env.settings.limit(MESSAGE_BYTES) as u64;
            let is_small = bytes * SMALL_REPAIRS_PER_MESSAGE <= message_bytes;
            let is_cheap = is_small && env.peers.keeps_up(from, Size::Large);
            let may_send = is_cheap || backlog.admit_large_repair(env, from, counters);
            if may_send {
                send(env.out, from, claims.state_at(), CausalMessage::Updates(updates));
            }

            // The backlog can supply this actor's writes, now or later. Treat the replica as if it had them already, so
            // that the check below finds only what no backlog can supply.
            theirs.add(last);
        }

        // `Behind` tells the replica to copy its partitions.
        if !theirs.includes(&claims.state().seen, span) {
            send(env.out, from, LogPosition::START, CausalMessage::Behind);
        }
    }

    fn add_to_backlog(&mut self, update: Arc<Update>) {
        let dot = update.version.dot;
        let backlog = self.backlogs.entry(dot.actor).or_default();
        backlog.bytes += update.bytes();
        if let Some(duplicate) = backlog.updates.insert(dot.counter, update) {
            backlog.bytes -= duplicate.bytes();
        }
    }

    /// Drops the oldest writes of each backlog that exceeds its share of `bytes_max`. Returns those of them that have
    /// not been applied, which the caller must store early.
    ///
    /// Before such a write is dropped, `must_wait` is called with the writes of its backlog, oldest first. If it
    /// returns true, the caller cannot store the write yet, and that backlog stays as it is.
    pub(super) fn trim(
        &mut self,
        state: &State,
        bytes_max: usize,
        mut must_wait: impl FnMut(Values<'_, u64, Arc<Update>>) -> bool,
    ) -> Vec<Arc<Update>> {
        let share = (bytes_max / self.backlogs.len().max(1)) as u64;
        let mut early = Vec::new();

        for backlog in self.backlogs.values_mut() {
            while backlog.bytes > share
                && let Some((&counter, oldest)) = backlog.updates.first_key_value()
            {
                let oldest_bytes = oldest.bytes();
                if must_store_early(oldest.version.dot, state) {
                    if must_wait(backlog.updates.values()) {
                        break;
                    }
                    early.push(Arc::clone(oldest));
                    backlog.note_early(counter);
                }
                backlog.bytes -= oldest_bytes;
                backlog.updates.pop_first();
            }
        }
        early
    }

    /// Forgets which writes were stored early. Call this if the writes that [`Self::trim`] returned could not be
    /// stored.
    pub(super) fn forget_early(&mut self) {
        for backlog in self.backlogs.values_mut() {
            backlog.stored_early = None;
        }
    }

    pub(super) fn check_invariants(&self, me: Option<Actor>) {
        for (&actor, Backlog { updates, bytes, .. }) in &self.backlogs {
            invariant!(
                me.is_some_and(|me| are_in_same_shard_and_generation(me, actor)),
                "a replica keeps only writes of its shard and generation in memory"
            );
            invariant!(
                updates
                    .iter()
                    .all(|(&counter, update)| update.version.dot == CausalDot { actor, counter }),
                "each write is kept under its dot"
            );
            invariant!(
                *bytes == updates.values().map(|update| update.bytes()).sum::<u64>(),
                "the size of a backlog is that of its writes"
            );
        }
    }
}

/// Whether a write that leaves its backlog must be stored, because it has not been applied.
fn must_store_early(dot: CausalDot, state: &State) -> bool {
    state.next_dot(dot.actor).counter <= dot.counter
}

fn are_in_same_shard_and_generation(one: Actor, other: Actor) -> bool {
    one.generation == other.generation && one.span == other.span
}

/// Whether a replica has everything that the next write of an actor depends on.
fn is_deliverable(Update { key, version }: &Update, seen: &Seen) -> bool {
    let partition = partition_of(key);
    // The context of a write names the write itself, so count that one as seen.
    let mut after = seen.at(partition).clone();
    after.add(version.dot);
    after.includes(&version.context.writes, partition) && !seen.at(partition).covers(version.dot)
}

/// Takes as many writes as belong in one message.
fn take_updates_for_message(
    env: &Env<'_>,
    updates: &mut dyn Iterator<Item = &Arc<Update>>,
) -> Vec<Arc<Update>> {
    let mut taken = Vec::new();
    let mut bytes = 0;
    while bytes < env.settings.limit(MESSAGE_BYTES) as u64
        && let Some(update) = updates.next()
    {
        bytes += update.bytes();
        taken.push(Arc::clone(update));
    }
    taken
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::causality::{CausalContext, Span, Version};
    use crate::model::id::Generation;

    const ME: Actor = Actor { generation: Generation::FIRST, span: Span::ALL, replica: 0 };

    fn write(counter: u64) -> Arc<Update> {
        let dot = CausalDot { actor: Actor { replica: 1, ..ME }, counter };
        let version = Version { dot, context: CausalContext::default(), value: None };
        Arc::new(Update { key: "key".into(), version })
    }

    #[test]
    fn a_write_is_held_until_the_one_before_it_arrives() {
        let mut broadcast = Broadcast::default();
        let state = State::default();
        broadcast.receive(ME, [write(2)].into());
        assert_eq!(broadcast.deliverable(&state, None, 9, u64::MAX).updates, []);
        broadcast.receive(ME, [write(1)].into());
        assert_eq!(broadcast.deliverable(&state, None, 9, u64::MAX).updates, [write(1), write(2)]);
    }

    #[test]
    fn held_writes_that_do_not_fit_are_stored_early() {
        let mut broadcast = Broadcast::default();
        let mut state = State::default();
        broadcast.receive(ME, [write(1), write(3)].into());
        state.seen.add(write(1).version.dot);
        assert_eq!(broadcast.trim(&state, 0, |_| true), []);
        assert_eq!(broadcast.trim(&state, 0, |_| false), [write(3)]);
    }
}
