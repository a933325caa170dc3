//! Damaged tables. A node that cannot read one no longer knows what it has. It gives up all claims, rewrites what it
//! can still read, and takes no further part in the generation. In the next one, it copies its partitions like a new
//! replica.

use core::task::Poll;

use super::{Claims, Role};
use crate::causal::stored::Source;
use crate::causal::{Env, stored};
use crate::format::causal::State;
use crate::model::causality::{PARTITIONS, partition_of};
use crate::model::error::{ReadFault, RequestError};
use crate::model::event::EventKind;
use crate::model::message::causal::Update;
use crate::model::request::causal::Cursor;
use crate::storage::{Batch, Unreadable, Waits};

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
        env.out.event((&fault).into());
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
        let Ok((updates, next)) =
            stored::page(&Source::blocking(env), start, PARTITIONS, true, &|_| true)
        else {
            return false;
        };
        let [first, end] = [start, &next].map(|at| stored::key_at(at.partition, &at.key));
        let mut batch = Batch::default();
        batch.remove_range(&first, &end);
        for update in &updates {
            match self.is_worth_saving(env, update) {
                Ok(true) => stored::put(update, &mut batch),
                Ok(false) => {}
                Err(_) => return false,
            }
        }
        let salvage = Some(next).filter(|next| next.partition < PARTITIONS);
        let is_done = self.commit(env, batch, State { salvage, ..self.state.clone() }).is_ok();
        if is_done {
            env.store.mark_repaired(&first, &end);
        }
        is_done
    }

    /// Whether a readable write stays after damage. It does not if other replicas may have deleted it and removed the
    /// tombstone. Fails if that cannot be decided for lack of resources.
    fn is_worth_saving(&self, env: &Env<'_>, update: &Update) -> Result<bool, Unreadable> {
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
            Err(fault) if fault.is_transient() => Err(fault),
            found => Ok(matches!(found, Ok(Some(_)))),
        }
    }
}
