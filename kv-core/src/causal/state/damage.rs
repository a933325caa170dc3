//! Damaged tables. A node that cannot read one no longer knows what it has. It gives up all claims, rewrites what it
//! can still read, and takes no further part in the generation. In the next one, it copies its partitions like a new
//! replica.

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::task::Poll;

use super::{Claims, Role};
use crate::causal::stored::Source;
use crate::causal::{Env, stored};
use crate::format::causal::State;
use crate::model::causality::{PARTITIONS, partition_of};
use crate::model::error::{ReadFault, RequestError};
use crate::model::event::EventKind;
use crate::model::id::{NodeId, PrefetchId};
use crate::model::message::causal::Update;
use crate::model::request::causal::Cursor;
use crate::model::ring::layout::Layout;
use crate::storage::{Batch, Waits};

impl Claims {
    /// Reads from the store. Only what fails twice counts as damage.
    pub(crate) fn read<T>(
        &mut self,
        env: &mut Env<'_>,
        read: impl Fn(&mut Env<'_>) -> Result<T, ReadFault>,
    ) -> Result<T, RequestError> {
        read(env).or_else(|_| read(env)).map_err(|fault| self.on_fault(env, fault))
    }

    /// Like [`Self::read`], but does not wait for the disk. If it is pending, call it again with the same `waits`.
    pub(crate) fn attempt<T>(
        &mut self,
        env: &mut Env<'_>,
        waits: &mut Waits,
        read: impl Fn(&Source<'_>) -> Result<T, ReadFault>,
    ) -> Poll<Result<T, RequestError>> {
        let (settings, so_far) = (env.settings, *waits);
        let first = env.store.attempt(waits, &*env.disk, |store, disk| {
            read(&Source { settings, store, disk, waits: so_far })
        });
        first.map(|first| {
            first.or_else(|_| read(&Source::blocking(env))).map_err(|it| self.on_fault(env, it))
        })
    }

    fn on_fault(&mut self, env: &mut Env<'_>, fault: ReadFault) -> RequestError {
        env.out.read_fault(&fault);
        if fault.is_damage() {
            self.on_damage(env);
        }
        fault.into()
    }

    /// A replica that reaches no other one serves what it can still read, and reports the rest as damaged.
    pub(crate) fn on_damage(&mut self, env: &mut Env<'_>) {
        if self.actor().is_none_or(|actor| !self.peers(env, actor.span.start).is_empty()) {
            self.give_up(env);
        }
    }

    /// Whether the claims were given up since the last [`Self::stop`].
    pub(crate) fn are_given_up(&self) -> bool {
        self.role == Role::Damaged
    }

    pub(super) fn give_up(&mut self, env: &mut Env<'_>) {
        self.role = Role::Damaged;
        self.state = State {
            admission: self.state.admission,
            cleaned: env.layout.causal.settled,
            damaged: env.layout.causal.generation,
            salvage: Some(Cursor::default()),
            ..State::default()
        };
        env.out.event(EventKind::CausalDamaged);
    }

    /// After damage, replaces the next page by what can be read of it. Returns whether it did.
    pub(crate) fn salvage(&mut self, env: &mut Env<'_>) -> bool {
        let Some(start) = &self.state.salvage else { return false };
        let (me, layout, settings, waits) = (self.me, env.layout, env.settings, self.salvage_waits);
        let intact = env.store.attempt(&mut self.salvage_waits, &*env.disk, |store, disk| {
            worth_saving(&Source { settings, store, disk, waits }, (me, layout), start, false)
        });
        let Poll::Ready(intact) = intact else { return false };
        let readable = |_| worth_saving(&Source::blocking(env), (me, layout), start, true);
        let Ok((updates, next)) = intact.or_else(readable) else { return false };
        let [first, end] = [start, &next].map(|at| stored::key_at(at.partition, &at.key));
        let mut batch = Batch::default();
        batch.remove_range(&first, &end);
        updates.iter().for_each(|update| stored::put(update, &mut batch));
        let salvage = Some(next).filter(|next| next.partition < PARTITIONS);
        let is_done = self.commit(env, batch, State { salvage, ..self.state.clone() }).is_ok();
        if is_done {
            env.store.mark_repaired(&first, &end);
        }
        is_done
    }

    /// Whether the next page to salvage waits for this read.
    pub(crate) fn salvage_awaits(&self, read: PrefetchId) -> bool {
        self.salvage_waits.awaited() == Some(read)
    }
}

/// Reads a page, and returns the writes that stay after damage, with the place to continue. A write does not stay if
/// other replicas may have deleted it and removed the tombstone.
fn worth_saving(
    source: &Source<'_>,
    (me, layout): (NodeId, &Layout),
    start: &Cursor,
    skips_damage: bool,
) -> Result<(Vec<Arc<Update>>, Cursor), ReadFault> {
    let sharding = &layout.causal;
    let (updates, next) = stored::page(source, start, PARTITIONS, skips_damage, &|update| {
        sharding.settled <= update.version.dot.actor.generation
            || sharding.settled_span(me).contains(partition_of(&update.key))
    })?;
    let mut saved = Vec::new();
    for update in updates {
        let is_only_copy = sharding.replicas(partition_of(&update.key)).all(|node| node == me);
        // A lookup fails if a newer write of the key may be in a damaged block.
        let look_up = || source.store.peek(&stored::version_key(&update.key), source.disk);
        let stays = is_only_copy
            || match look_up().or_else(|_| look_up()) {
                Err(fault) if fault.is_transient() || !skips_damage => return Err(fault.into()),
                found => matches!(found, Ok(Some(_))),
            };
        saved.extend(stays.then_some(update));
    }
    Ok((saved, next))
}
