//! Copying partitions, page by page. Afterwards, a replica has everything that the source had at the first page.
//! Its writes are visible earlier. That is safe, because their contexts make a reader wait for their causes.
//!
//! In a new generation, each replica copies from *all* members, and these answer only once they are in that
//! generation themselves. By then, they take no more writes in earlier ones. So after the last copy, the replica
//! has every earlier write that still exists, and raises its floor. This also ends the wait for writes that were
//! lost with a disk.
//!
//! A member that is down delays only that. The replica serves once it has copied from those that it can reach.

use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;

use super::{BUSY_TICK, Causal, Env, MESSAGE_BYTES, send, stored};
use crate::model::causality::Seen;
use crate::model::error::ReadFault;
use crate::model::id::{LogPosition, NodeId};
use crate::model::limit::Limit;
use crate::model::message::CorrelationId;
use crate::model::message::causal::{CausalMessage, Update};
use crate::model::request::causal::Cursor;
use crate::model::time::{Micros, Mono};
use crate::storage::Batch;
use crate::storage::disk::Disk;

/// The pause before a request is repeated grows by one tick each time, up to this many.
const PAUSE_TICKS_MAX: u64 = 8;

/// The most ticks by which the pauses grow on a slow link.
const PATIENCE_MAX: u64 = 100;

/// How many bytes are read for one page at most. A replica that lacks little needs few round trips.
pub(super) const EXAMINED_BYTES: Limit = Limit { usual: 8 << 20, lowest: 8 << 10 };

/// A copy from one member.
#[derive(Clone, Debug, Default)]
pub(super) struct Copying {
    /// Names the current page.
    correlation: CorrelationId,
    start: Cursor,
    /// What the source had at the first page.
    theirs: Option<Seen>,
    attempts: u64,
    /// By how many ticks the pauses are longer, because pages have arrived twice.
    patience: u64,
    /// When to ask for the current page again.
    due: Mono,
}

impl Causal {
    /// Begins to copy this node's partitions from a member, unless it already does.
    pub(super) fn copy_from<D>(&mut self, env: &mut Env<'_, D>, source: NodeId) {
        if self.actor.is_some() && !self.copies.contains_key(&source) {
            self.begin_page(env, source, Cursor::at(self.span().start), None);
        }
    }

    /// Whether this node is in the middle of copying several pages from a member.
    pub(super) fn is_far_behind(&self, source: NodeId) -> bool {
        self.copies.get(&source).is_some_and(|copying| copying.theirs.is_some())
    }

    fn begin_page<D>(
        &mut self,
        env: &mut Env<'_, D>,
        source: NodeId,
        start: Cursor,
        theirs: Option<Seen>,
    ) {
        let correlation = self.operations.new_correlation();
        let patience = self.copies.get(&source).map_or(0, |copying| copying.patience);
        self.copies
            .insert(source, Copying { correlation, start, theirs, patience, ..Copying::default() });
        self.ask_for_pages(env);
    }

    fn ask_for_pages<D>(&mut self, env: &mut Env<'_, D>) {
        for (source, copying) in self.copies.iter_mut() {
            if copying.due <= env.now.mono && env.reachable.contains(source) {
                copying.attempts = PAUSE_TICKS_MAX.min(copying.attempts + 1);
                copying.due =
                    env.now.mono + Micros(BUSY_TICK.0 * (copying.attempts + copying.patience));
                let request = CausalMessage::Copy {
                    correlation: copying.correlation,
                    generation: self.state.generation,
                    start: copying.start.clone(),
                    seen: Box::new(self.state.seen.clone()),
                };
                send(env.out, *source, LogPosition::START, request);
            }
        }
    }

    pub(super) fn on_copy<D: Disk>(
        &mut self,
        env: &mut Env<'_, D>,
        from: NodeId,
        correlation: CorrelationId,
        start: &Cursor,
        theirs: &Seen,
    ) {
        let Some(actor) = env.layout.causal.actor(from) else { return };
        let lacks = |update: &Update| !theirs.covers(&update.key, update.version.dot);
        let page = self.read(env, |env| page(env, start, actor.span.end, false, &lacks));
        if let Ok((updates, next)) = page {
            let seen = Box::new(self.state.seen.clone());
            send(
                env.out,
                from,
                self.state_at,
                CausalMessage::Page { correlation, updates, next, seen },
            );
        }
    }

    pub(super) fn on_page<D: Disk>(
        &mut self,
        env: &mut Env<'_, D>,
        (from, correlation): (NodeId, CorrelationId),
        updates: &[Arc<Update>],
        next: Cursor,
        seen: Seen,
    ) {
        let Some(copying) = self.copies.get_mut(&from) else { return };
        if copying.correlation != correlation {
            // A request was repeated too early. The current page waits behind this one.
            copying.patience = PATIENCE_MAX.min(copying.patience + 2);
            copying.due = env.now.mono + Micros(BUSY_TICK.0 * (1 + copying.patience));
            return;
        }
        let theirs = copying.theirs.clone().unwrap_or(seen);
        let is_last = !self.span().contains(next.partition);
        let mut state = self.state.clone();
        if is_last {
            state.seen.merge(&theirs, self.span());
        }
        if self.merge(env, updates, state).is_err() {
            return; // The page is asked for again.
        }
        if !is_last {
            return self.begin_page(env, from, next, Some(theirs));
        }
        self.copies.remove(&from);
        self.progress_at = self.state_at;
        self.continue_copies(env);
        self.apply_held(env);
        self.resume(env);
    }

    /// Repeats unanswered requests, and draws the conclusions from the copies that have ended.
    pub(super) fn continue_copies<D: Disk>(&mut self, env: &mut Env<'_, D>) {
        let Some(actor) = self.actor else { return };
        self.ask_for_pages(env);
        let mut state = self.state.clone();
        if self.copies.is_empty() {
            state.seen.raise(actor.generation, actor.span);
        }
        // A lower floor means that none of the sources was a replica of some partition.
        let has_all_partitions = env.layout.causal.settled <= state.seen.floor(actor.span);
        if has_all_partitions && !self.copies.keys().any(|source| env.reachable.contains(source)) {
            state.serving = actor.span;
        }
        if state != self.state && self.commit(env, Batch::default(), state).is_ok() {
            self.progress_at = self.state_at;
        }
    }
}

/// Reads the wanted writes from `start` on, as many as belong in one message. Also returns where to continue.
pub(super) fn page<D: Disk>(
    env: &Env<'_, D>,
    start: &Cursor,
    end: u16,
    skips_damage: bool,
    is_wanted: &dyn Fn(&Update) -> bool,
) -> Result<(Vec<Arc<Update>>, Cursor), ReadFault> {
    let (mut updates, mut bytes, mut examined) = (Vec::new(), 0, 0);
    let next = stored::walk(env, start, end, skips_damage, &mut |update| {
        examined += update.bytes();
        if is_wanted(&update) {
            bytes += update.bytes();
            updates.push(Arc::new(update));
        }
        bytes < env.settings.limit(MESSAGE_BYTES) as u64
            && examined < env.settings.limit(EXAMINED_BYTES) as u64
    })?;
    Ok((updates, next))
}
