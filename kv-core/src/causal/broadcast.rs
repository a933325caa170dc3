//! Causal broadcast within a shard, and the repair of lost messages.
//!
//! A replica holds a write back until it has applied the previous one of the same actor, and everything that the
//! write depends on. Nobody acknowledges a broadcast. Instead, each replica tells the others in turn what it has,
//! and they send what it lacks, whoever wrote it.
//!
//! If too many writes are held back, as during a long copy, the oldest are stored early, like those of the copy.
//! Dropping them would make another copy necessary, during which the same could happen again.

use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::ops::Range;

use super::{Causal, Env, IDLE_TICK, MESSAGE_BYTES, TURN_TIMER, send};
use crate::collections::Map;
use crate::format::causal::State;
use crate::injected_bugs::{Bug, is_injected};
use crate::model::causality::{CausalDot, Seen, partition_of};
use crate::model::error::RequestError;
use crate::model::id::{LogPosition, NodeId};
use crate::model::memory;
use crate::model::message::causal::{CausalMessage, Update};
use crate::model::time::{Micros, Mono, Now};
use crate::storage::disk::Disk;

/// A repair is large if its size times this exceeds that of a full message.
const LARGE_PER_MESSAGE: u64 = 16;

/// The longest pause before a large repair is repeated.
const REPAIR_PAUSE_MAX: Micros = Micros::from_millis(4_000);

/// The latest writes of one actor, by counter: those that are held back, and applied ones that others may lack.
#[derive(Clone, Debug, Default)]
pub(super) struct Backlog {
    updates: Map<u64, Arc<Update>>,
    bytes: u64,
    /// The first and last counter of consecutive writes that were stored early.
    early: Option<(u64, u64)>,
    /// The last large repair of each other replica.
    repairs: Map<NodeId, Repair>,
}

/// What a replica has last said that it lacks of one actor, and what it was sent then.
#[derive(Clone, Copy, Debug)]
struct Repair {
    /// The counter of the first write that it lacked.
    lacked: u64,
    /// The counter after those that were sent.
    sent_until: u64,
    /// Since when it has lacked that write.
    since: Mono,
    /// When the same writes may be sent again.
    due: Mono,
}

impl Backlog {
    /// Whether to send a large repair with these counters. On a slow link, a replica also lacks what is still under way
    /// to it. Sending that again would fill the link.
    fn is_repair_due(&mut self, peer: NodeId, counters: Range<u64>, now: Mono) -> bool {
        let first =
            Repair { lacked: counters.start, sent_until: counters.start, since: now, due: now };
        let repair = self.repairs.entry(peer).or_insert(first);
        let is_stuck = core::mem::replace(&mut repair.lacked, counters.start) == counters.start;
        if is_stuck && now < repair.due {
            return false;
        }
        // The next message gets twice as long as the last one has taken.
        repair.due = now + Micros(2 * (now - repair.since).0).clamp(IDLE_TICK, REPAIR_PAUSE_MAX);
        if !is_stuck {
            repair.since = now;
        }
        let is_due = is_stuck || repair.sent_until == counters.start;
        if is_due {
            repair.sent_until = counters.end;
        }
        is_due
    }

    fn note_early(&mut self, counter: u64) {
        self.early = Some(match self.early {
            Some((first, last)) if counter <= last.saturating_add(1) => (first, last.max(counter)),
            _ => (counter, counter),
        });
    }
}

impl Causal {
    /// The number of writes that have arrived before what they depend on.
    #[must_use]
    pub fn held(&self) -> usize {
        let held = |(actor, backlog): (&_, &Backlog)| {
            backlog.updates.range(self.state.next(*actor).counter..).count()
        };
        self.backlogs.iter().map(held).sum()
    }

    pub(super) fn send_after_turn(&mut self, now: Now, update: Arc<Update>) {
        self.remember(Arc::clone(&update));
        self.unsent.push(update);
        self.timers.set_by(TURN_TIMER, now.mono);
    }

    pub(super) fn broadcast<D: Disk>(&mut self, env: &mut Env<'_, D>) {
        let unsent = core::mem::take(&mut self.unsent);
        let mut unsent = unsent.iter();
        while unsent.len() > 0 {
            let message = CausalMessage::Updates(next_message(env, &mut unsent));
            for peer in self.peers(env, self.span().start) {
                send(env.out, peer, self.state_at, message.clone());
            }
        }
        self.trim_backlogs(env);
    }

    pub(super) fn on_updates<D: Disk>(&mut self, env: &mut Env<'_, D>, updates: Vec<Arc<Update>>) {
        let Some(me) = self.actor else { return };
        for update in updates {
            // Writes of other generations arrive with a copy.
            let actor = update.version.dot.actor;
            let is_peer = (actor.generation, actor.span) == (me.generation, me.span) && actor != me;
            if is_peer && me.span.contains(partition_of(&update.key)) {
                self.remember(update);
            }
        }
        self.apply_held(env);
        self.trim_backlogs(env);
        self.resume(env);
        if self.held() > 0 {
            self.tick_soon(env.now);
        }
    }

    /// Applies all writes whose dependencies have arrived. If that fails, they are still held, and the next tick tries
    /// again.
    pub(super) fn apply_held<D: Disk>(&mut self, env: &mut Env<'_, D>) {
        loop {
            let (updates, state) = self.deliverable(env.store.memtable_bytes());
            if state == self.state {
                return;
            }
            match self.merge(env, &updates, state) {
                Ok(()) => {}
                Err(RequestError::Full) => return self.store_deletes_early(env),
                Err(_) => return,
            }
        }
    }

    /// The next writes that can be applied, about `room` bytes at most, and the state after them.
    fn deliverable(&self, room: u64) -> (Vec<Arc<Update>>, State) {
        let (mut state, mut updates, mut bytes) = (self.state.clone(), Vec::new(), 0);
        loop {
            let before = updates.len();
            for (actor, backlog) in &self.backlogs {
                if let Some((first, last)) = backlog.early
                    && first <= state.next(*actor).counter
                {
                    state.seen.add(CausalDot { actor: *actor, counter: last });
                }
                while bytes < room
                    && let Some(update) = backlog.updates.get(&state.next(*actor).counter)
                    && is_deliverable(update, &state.seen)
                {
                    state.seen.add(update.version.dot);
                    bytes += update.bytes();
                    updates.push(Arc::clone(update));
                }
            }
            if updates.len() == before {
                return (updates, state);
            }
        }
    }

    /// Stores the deletes that wait behind writes for which the disk has no room, because they make that room.
    fn store_deletes_early<D: Disk>(&mut self, env: &mut Env<'_, D>) {
        let held = self.backlogs.iter().flat_map(|(actor, backlog)| {
            backlog.updates.range(self.state.next(*actor).counter..).map(|(_, update)| update)
        });
        let deletes: Vec<_> = held.filter(|it| it.version.value.is_none()).cloned().collect();
        let _ = self.merge(env, &deletes, self.state.clone());
    }

    /// Asks the next replica in turn for what this one lacks.
    pub(super) fn ask_for_missing<D>(&mut self, env: &mut Env<'_, D>) {
        let Some(actor) = self.actor else { return };
        let peers = self.peers(env, actor.span.start);
        if let Some(&peer) = peers.iter().find(|peer| **peer > self.asked).or_else(|| peers.first())
        {
            self.asked = peer;
            let have = CausalMessage::Have(actor.generation, Box::new(self.state.seen.clone()));
            send(env.out, peer, self.state_at, have);
        }
    }

    pub(super) fn on_have<D>(&mut self, env: &mut Env<'_, D>, from: NodeId, mut theirs: Seen) {
        let span = self.span();
        for last in self.state.seen.at(span.start).latest() {
            let first = theirs.at(span.start).next(last.actor).counter;
            if let Some(backlog) = self.backlogs.get_mut(&last.actor)
                && backlog.updates.contains_key(&first)
            {
                let updates =
                    next_message(env, &mut backlog.updates.range(first..).map(|(_, it)| it));
                let bytes: u64 = updates.iter().map(|update| update.bytes()).sum();
                let counters = first..first.saturating_add(updates.len() as u64);
                if bytes * LARGE_PER_MESSAGE <= env.settings.limit(MESSAGE_BYTES) as u64
                    || backlog.is_repair_due(from, counters, env.now.mono)
                {
                    send(env.out, from, self.state_at, CausalMessage::Updates(updates));
                }
                theirs.add(last);
            }
        }
        if !theirs.includes(&self.state.seen, span) {
            send(env.out, from, LogPosition::START, CausalMessage::Behind);
        }
    }

    fn remember(&mut self, update: Arc<Update>) {
        let dot = update.version.dot;
        let backlog = self.backlogs.entry(dot.actor).or_default();
        backlog.bytes += update.bytes();
        backlog.bytes -= backlog.updates.insert(dot.counter, update).map_or(0, |same| same.bytes());
    }

    fn trim_backlogs<D: Disk>(&mut self, env: &mut Env<'_, D>) {
        let share = (env.settings.share(memory::BACKLOGS) / self.backlogs.len().max(1)) as u64;
        let mut early = Vec::new();
        for (actor, backlog) in self.backlogs.iter_mut() {
            while backlog.bytes > share
                && let Some((counter, oldest)) = backlog.updates.pop_first()
            {
                backlog.bytes -= oldest.bytes();
                if self.state.next(*actor).counter <= counter
                    && !is_injected(Bug::HeldWritesDropped)
                {
                    backlog.note_early(counter);
                    early.push(oldest);
                }
            }
        }
        if !early.is_empty() && self.merge(env, &early, self.state.clone()).is_err() {
            self.backlogs.values_mut().for_each(|backlog| backlog.early = None);
        }
    }
}

/// Whether a replica has everything that the next write of an actor depends on.
fn is_deliverable(Update { key, version }: &Update, seen: &Seen) -> bool {
    let partition = partition_of(key);
    let mut after = seen.at(partition).clone();
    after.add(version.dot);
    after.includes(&version.context.writes, partition) && !seen.at(partition).covers(version.dot)
}

/// Takes as many writes as belong in one message.
fn next_message<D>(
    env: &Env<'_, D>,
    updates: &mut dyn Iterator<Item = &Arc<Update>>,
) -> Vec<Arc<Update>> {
    let (mut taken, mut bytes) = (Vec::new(), 0);
    while bytes < env.settings.limit(MESSAGE_BYTES) as u64
        && let Some(update) = updates.next()
    {
        bytes += update.bytes();
        taken.push(Arc::clone(update));
    }
    taken
}
