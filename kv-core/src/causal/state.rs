//! What a node claims to have, and how that stays true: across restarts, generations and damaged tables.
//!
//! The state is written in the same batch as the writes that it describes. A node that cannot read a table no
//! longer knows what it has. It gives up all claims, rewrites what it can still read, and takes no further part
//! in the generation. In the next one, it copies its partitions like a new replica.
//!
//! Once a generation has settled, its replicas may remove tombstones. An older copy elsewhere would then bring deleted
//! values back. So a node removes the partitions that it has lost before it lets anybody copy from it again.

use alloc::sync::Arc;
use alloc::vec::Vec;

use super::lag::Lag;
use super::stable::Stability;
use super::stored;
use super::{Causal, Env, State, TURN_TIMER, copy};
use crate::collections::Map;
use crate::format;
use crate::format::keys::CAUSAL;
use crate::injected_bugs::{Bug, is_injected};
use crate::model::causality::{Actor, CausalDot, PARTITIONS, Span, Version, partition_of};
use crate::model::error::{ReadFault, RequestError};
use crate::model::event::EventKind;
use crate::model::id::{ClusterId, Epoch, FileId, Generation, LogPosition};
use crate::model::message::causal::Update;
use crate::model::request::causal::Cursor;
use crate::storage::disk::{Disk, DiskError};
use crate::storage::{Batch, StoreError, Unreadable};

/// The maximum number of bytes that may wait for a sync. Beyond that, writes are refused.
const UNSYNCED_MAX: u64 = 128 << 20;

impl State {
    /// The first write of a replica of the node's shard that the node lacks.
    pub(super) fn next(&self, actor: Actor) -> CausalDot {
        self.seen.at(actor.span.start).next(actor)
    }
}

impl Causal {
    /// Enters the generation of the layout. If that is not possible yet, the next tick tries again.
    pub(super) fn follow_layout<D: Disk>(&mut self, env: &mut Env<'_, D>) {
        let layout = env.layout;
        let generation = layout.causal.generation;
        let admission = layout.members.get(&self.me).map(|me| (layout.cluster, me.since));
        if self.ready && (self.state.admission, self.state.generation) == (admission, generation) {
            return;
        }
        self.stop();
        if layout.causal.shards.is_empty() || !self.open(env, admission) {
            return;
        }
        if generation <= self.state.damaged || self.state.salvage.is_some() || !self.clean(env) {
            return;
        }
        (self.ready, self.actor) = (true, layout.causal.actor(self.me));
        let span = self.span();
        self.lag.was_restarted = self.state.generation == generation;
        self.state.generation = generation;
        self.state.serving = self.state.serving.intersection(span);
        if generation != Generation::FIRST && self.state.seen.floor(span) < generation {
            for &member in layout.members.keys() {
                if member != self.me {
                    self.copy_from(env, member);
                }
            }
        }
        self.continue_copies(env);
    }

    /// Stops taking part in the current generation.
    pub(super) fn stop(&mut self) {
        (self.ready, self.actor) = (false, None);
        self.backlogs.clear();
        self.unsent.clear();
        self.copies.clear();
        self.stability = Stability::default();
        self.tombstones.reports = None;
        self.lag = Lag::default();
    }

    /// Makes sure that the state has been read, and belongs to this admission. Returns whether it does.
    fn open<D: Disk>(
        &mut self,
        env: &mut Env<'_, D>,
        admission: Option<(ClusterId, Epoch)>,
    ) -> bool {
        let empty = State { admission, cleaned: Generation::FIRST, ..State::default() };
        if self.state.admission.is_none() {
            (self.state_at, self.progress_at) = (env.store.end(), env.store.end());
            let mut read = || env.store.get_with(CAUSAL, &*env.disk, format::decode);
            match read().or_else(|_| read()) {
                Ok(Some((Ok(state), _))) => self.state = state,
                Ok(None) => self.state = empty.clone(),
                Err(fault) if is_transient(&fault) => return false,
                Ok(Some((Err(_), _))) | Err(_) => {
                    self.state = empty.clone();
                    self.give_up_claims(env);
                }
            }
        }
        // While this node was no member, the others have raised their floors without its writes.
        self.state.admission == admission
            || self.commit(env, remove_all_but(Span::default()), empty).is_ok()
    }

    /// Looks after the stored data, once in each tick.
    pub(super) fn maintain<D: Disk>(&mut self, env: &mut Env<'_, D>) {
        let (start, end) = stored::range();
        if self.ready && env.store.has_suspects(&start, &end) {
            self.on_damage(env);
        }
        self.salvage(env);
        self.follow_layout(env);
        if self.ready {
            self.clean(env);
        }
    }

    /// Removes the partitions that this node did not have in the latest settled generation. Returns whether they are
    /// gone. If not, the next tick tries again.
    fn clean<D: Disk>(&mut self, env: &mut Env<'_, D>) -> bool {
        let settled = env.layout.causal.settled;
        if settled <= self.state.cleaned {
            return true;
        }
        let kept = env.layout.causal.settled_span(self.me);
        let serving = self.state.serving.intersection(kept);
        let mut state = State { cleaned: settled, serving, ..self.state.clone() };
        state.seen.keep_only(kept);
        let is_done = self.commit_with_reserve(env, remove_all_but(kept), state, true).is_ok();
        if is_done {
            env.store.note_dead_range();
        }
        is_done
    }

    /// Stores those writes that outrank what their keys hold, together with a new state.
    pub(super) fn merge<D: Disk>(
        &mut self,
        env: &mut Env<'_, D>,
        updates: &[Arc<Update>],
        state: State,
    ) -> Result<(), RequestError> {
        let (mut batch, mut ranks, mut freed) = (Batch::default(), Map::new(), 0);
        let mut stored = Vec::new();
        for update in updates {
            // It may have been replaced by a delete whose tombstone is gone.
            if self.state.seen.covers(&update.key, update.version.dot) {
                continue;
            }
            let summary = |version: &Version| (version.rank(), value_bytes(version));
            let held = match ranks.get(&update.key) {
                Some(held) => Some(*held),
                None => self.load(env, &update.key)?.0.as_ref().map(summary),
            };
            let (rank, bytes) = summary(&update.version);
            if held.map(|(rank, _)| rank) < Some(rank) || is_injected(Bug::ArbitrationByArrival) {
                ranks.insert(&update.key, (rank, bytes));
                freed += held.map_or(0, |(_, before)| before.saturating_sub(bytes));
                stored::put(update, &mut batch);
                stored.push(update);
            }
        }
        let only_deletes = stored.iter().all(|update| update.version.value.is_none());
        self.commit_with_reserve(env, batch, state, only_deletes)?;
        env.store.note_dead(freed);
        stored.into_iter().for_each(|update| self.tombstones.note(update, env.settings));
        Ok(())
    }

    /// Writes a batch together with a new state. After an error, nothing has changed.
    pub(super) fn commit<D: Disk>(
        &mut self,
        env: &mut Env<'_, D>,
        batch: Batch,
        state: State,
    ) -> Result<(), RequestError> {
        self.commit_with_reserve(env, batch, state, false)
    }

    /// Like [`Self::commit`]. If the batch adds no values, a full disk accepts it, too.
    pub(super) fn commit_with_reserve<D: Disk>(
        &mut self,
        env: &mut Env<'_, D>,
        mut batch: Batch,
        state: State,
        adds_no_values: bool,
    ) -> Result<(), RequestError> {
        if batch.is_empty() && state == self.state {
            return Ok(());
        }
        if env.store.unsynced_bytes() > UNSYNCED_MAX {
            return Err(RequestError::Busy);
        }
        batch.put_record(CAUSAL, &state);
        let applied = match adds_no_values {
            true => env.store.apply_deletes(&batch, env.disk),
            false => env.store.apply(&batch, env.disk),
        };
        self.state_at = applied.map_err(|error| match error {
            StoreError::Busy => RequestError::Busy,
            // After a failed write the node halts, so this answer never leaves.
            StoreError::Full | StoreError::Failed(_) => RequestError::Full,
        })?;
        self.state = state;
        Ok(())
    }

    /// The write that is stored under a key, and the log position that it depends on.
    pub(super) fn load<D: Disk>(
        &mut self,
        env: &mut Env<'_, D>,
        key: &[u8],
    ) -> Result<(Option<Version>, LogPosition), RequestError> {
        let key = stored::version_key(key);
        self.read(env, |env| match env.store.get_with(&key, &*env.disk, stored::decode)? {
            Some((version, at)) => Ok((Some(version?), at)),
            None => Ok((None, LogPosition::START)),
        })
    }

    /// Reads from the store. Only what fails twice counts as damage.
    pub(super) fn read<D, T>(
        &mut self,
        env: &mut Env<'_, D>,
        read: impl Fn(&mut Env<'_, D>) -> Result<T, ReadFault>,
    ) -> Result<T, RequestError> {
        read(env).or_else(|_| read(env)).map_err(|fault| {
            env.out.event((&fault).into());
            if !matches!(&fault, ReadFault::Unreadable(fault) if is_transient(fault)) {
                self.on_damage(env);
            }
            fault.into()
        })
    }

    /// Handles damage that a check in the background has found in a table.
    pub fn on_damaged_file<D>(&mut self, env: &mut Env<'_, D>, file: FileId) {
        let (start, end) = stored::range();
        if self.ready && env.store.uses_file(file, &start, &end) {
            self.on_damage(env);
        }
    }

    /// A replica that reaches no other one serves what it can still read, and reports the rest as damaged.
    fn on_damage<D>(&mut self, env: &mut Env<'_, D>) {
        if self.actor.is_none_or(|actor| !self.peers(env, actor.span.start).is_empty()) {
            self.give_up_claims(env);
        }
    }

    fn give_up_claims<D>(&mut self, env: &mut Env<'_, D>) {
        self.stop();
        self.state = State {
            admission: self.state.admission,
            cleaned: env.layout.causal.settled,
            damaged: env.layout.causal.generation,
            salvage: Some(Cursor::default()),
            ..State::default()
        };
        env.out.event(EventKind::CausalDamaged);
        self.tick_soon(env.now);
    }

    /// After damage, replaces the next page by what can be read of it.
    pub(super) fn salvage<D: Disk>(&mut self, env: &mut Env<'_, D>) {
        let Some(start) = &self.state.salvage else { return };
        let Ok((updates, next)) = copy::page(env, start, PARTITIONS, true, &|_| true) else {
            return;
        };
        let [first, end] = [start, &next].map(|at| stored::key_at(at.partition, &at.key));
        let mut batch = Batch::default();
        batch.remove_range(&first, &end);
        for update in &updates {
            match self.is_worth_saving(env, update) {
                Ok(true) => stored::put(update, &mut batch),
                Ok(false) => {}
                Err(_) => return,
            }
        }
        let salvage = Some(next).filter(|next| next.partition < PARTITIONS);
        if self.commit(env, batch, State { salvage, ..self.state.clone() }).is_ok() {
            env.store.mark_repaired(&first, &end);
            self.timers.set_by(TURN_TIMER, env.now.mono);
        }
    }

    /// Whether a readable write stays after damage. It does not if other replicas may have deleted it and removed the
    /// tombstone. Fails if that cannot be decided for lack of resources.
    fn is_worth_saving<D: Disk>(
        &self,
        env: &Env<'_, D>,
        update: &Update,
    ) -> Result<bool, Unreadable> {
        let sharding = &env.layout.causal;
        let (partition, generation) =
            (partition_of(&update.key), update.version.dot.actor.generation);
        if generation < sharding.settled && !sharding.settled_span(self.me).contains(partition) {
            return Ok(false);
        }
        if sharding.replicas(partition).all(|node| node == self.me) {
            return Ok(true);
        }
        // A lookup fails if a newer write of the key may be in a damaged block.
        let look_up = || env.store.peek(&stored::version_key(&update.key), &*env.disk);
        match look_up().or_else(|_| look_up()) {
            Err(fault) if is_transient(&fault) => Err(fault),
            found => Ok(matches!(found, Ok(Some(_)))),
        }
    }
}

/// The size of the value of a write, in bytes.
pub(super) fn value_bytes(version: &Version) -> u64 {
    version.value.as_ref().map_or(0, |value| value.len() as u64)
}

fn remove_all_but(span: Span) -> Batch {
    let ((start, end), mut batch) = (stored::range(), Batch::default());
    batch.remove_range(start, stored::key_at(span.start, &[]));
    batch.remove_range(stored::key_at(span.end, &[]), end);
    batch
}

/// Whether a read failed only for lack of resources, such as file descriptors.
fn is_transient(fault: &Unreadable) -> bool {
    matches!(fault.error, Some(DiskError::Exhausted(_)))
}
