//! Causal broadcast within a shard, and the repair of lost messages.
//!
//! A replica holds a write back until it has applied the previous one of the same actor, and everything that the
//! write depends on. Nobody acknowledges a broadcast. Instead, each replica tells the others in turn what it has,
//! and they send what it lacks, whoever wrote it.

use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;

use super::{Causal, Env, MESSAGE_BYTES, TURN_TIMER, send};
use crate::collections::Map;
use crate::model::causality::{Seen, partition_of};
use crate::model::id::{LogPosition, NodeId};
use crate::model::message::causal::{CausalMessage, Update};
use crate::model::time::Now;
use crate::storage::disk::Disk;

/// The size of all backlogs of a node together, in bytes.
const BACKLOG_BYTES: u64 = 16 << 20;

/// The latest writes of one actor, by counter: those that are held back, and applied ones that others may lack.
#[derive(Clone, Debug, Default)]
pub(super) struct Backlog {
    updates: Map<u64, Arc<Update>>,
    bytes: u64,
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

    pub(super) fn broadcast<D>(&mut self, env: &mut Env<'_, D>) {
        let unsent = core::mem::take(&mut self.unsent);
        let mut unsent = unsent.iter();
        while let Some(message) = next_message(&mut unsent) {
            for peer in self.peers(env, self.span().start) {
                send(env.out, peer, self.state_at, message.clone());
            }
        }
        self.trim_backlogs();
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
        self.trim_backlogs();
        self.resume(env);
        if self.held() > 0 {
            self.tick_soon(env.now);
        }
    }

    /// Applies all writes whose dependencies have arrived.
    pub(super) fn apply_held<D: Disk>(&mut self, env: &mut Env<'_, D>) {
        let (mut state, mut applied) = (self.state.clone(), Vec::new());
        loop {
            let before = applied.len();
            for (actor, backlog) in &self.backlogs {
                while let Some(update) = backlog.updates.get(&state.next(*actor).counter)
                    && is_deliverable(update, &state.seen)
                {
                    state.seen.add(update.version.dot);
                    applied.push(Arc::clone(update));
                }
            }
            if applied.len() == before {
                break;
            }
        }
        if !applied.is_empty() {
            // If this fails, the writes are still held, and the next tick tries again.
            let _ = self.merge(env, &applied, state);
        }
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

    pub(super) fn on_have<D>(&self, env: &mut Env<'_, D>, from: NodeId, mut theirs: Seen) {
        let span = self.span();
        for last in self.state.seen.at(span.start).latest() {
            let first = theirs.at(span.start).next(last.actor).counter;
            if let Some(Backlog { updates, .. }) = self.backlogs.get(&last.actor)
                && updates.contains_key(&first)
                && let Some(message) = next_message(&mut updates.range(first..).map(|(_, it)| it))
            {
                send(env.out, from, self.state_at, message);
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

    fn trim_backlogs(&mut self) {
        let share = BACKLOG_BYTES / self.backlogs.len().max(1) as u64;
        for backlog in self.backlogs.values_mut() {
            while backlog.bytes > share
                && let Some((_, oldest)) = backlog.updates.pop_first()
            {
                backlog.bytes -= oldest.bytes();
            }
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
fn next_message(updates: &mut dyn Iterator<Item = &Arc<Update>>) -> Option<CausalMessage> {
    let (mut taken, mut bytes) = (Vec::new(), 0);
    while bytes < MESSAGE_BYTES
        && let Some(update) = updates.next()
    {
        bytes += update.bytes();
        taken.push(Arc::clone(update));
    }
    (!taken.is_empty()).then_some(CausalMessage::Updates(taken))
}
