//! What a node of the causal keyspace does if it cannot read one of its tables.
//!
//! The node's *claims* say which writes it has, and other replicas rely on them. After damage, it no longer knows what
//! it has. So it gives up all claims, and takes no further part in the current *generation*, the period since the
//! shards last changed. It then *salvages* its store: page by page, it overwrites each range of keys with what it can
//! still read there. In the next generation, which it asks for, it copies its partitions like a new replica.
//!
//! Any read may find damage, so the reads of the keyspace go through [`Claims::read_with_retry`] or
//! [`Claims::attempt`].

use alloc::vec::Vec;
use core::task::Poll;

use super::{Claims, Role};
use crate::causal::partition_transfer::Page;
use crate::causal::stored::{OnDamage, Reader, Wanted};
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
    /// Reads from the store, and tries once more after a failure. If the second try finds damage, this calls
    /// [`Self::on_damage`], so a read may give up all claims.
    pub(crate) fn read_with_retry<T>(
        &mut self,
        env: &mut Env<'_>,
        read: impl Fn(&mut Env<'_>) -> Result<T, ReadFault>,
    ) -> Result<T, RequestError> {
        read(env).or_else(|_| read(env)).map_err(|fault| self.on_fault(env, fault))
    }

    /// Like [`Self::read_with_retry`], but does not wait for the disk. If the result is pending, call it again with the
    /// same `waits`, which records the disk read that the attempt waits for.
    pub(crate) fn attempt<T>(
        &mut self,
        env: &mut Env<'_>,
        waits: &mut Waits,
        read: impl Fn(&Reader<'_>) -> Result<T, ReadFault>,
    ) -> Poll<Result<T, RequestError>> {
        let settings = env.settings;
        let waits_so_far = *waits;
        let first_try = env.store.attempt(waits, &*env.disk, |store, disk| {
            read(&Reader { settings, store, disk, waits: waits_so_far })
        });
        let Poll::Ready(first_try) = first_try else { return Poll::Pending };

        // The second try, after a failure, does wait for the disk.
        let result = first_try.or_else(|_| read(&Reader::blocking(env)));
        Poll::Ready(result.map_err(|fault| self.on_fault(env, fault)))
    }

    /// Reports a read that has failed twice, and returns the error for the client.
    fn on_fault(&mut self, env: &mut Env<'_>, fault: ReadFault) -> RequestError {
        env.out.read_fault(&fault);
        if fault.is_damage() {
            self.on_damage(env);
        }
        fault.into()
    }

    /// Gives up all claims, unless this is a replica that reaches no other replica of its shard, and so has nobody to
    /// copy from. Such a replica serves what it can still read, and reports the rest as damaged.
    pub(crate) fn on_damage(&mut self, env: &mut Env<'_>) {
        let is_alone = self.is_replica() && self.shard_peers(env).is_empty();
        if !is_alone {
            self.give_up(env);
        }
    }

    /// Whether the claims are given up. That lasts until [`Self::stop`] ends the node's part in this generation.
    pub(crate) fn are_given_up(&self) -> bool {
        self.role == Role::Damaged
    }

    /// Claims nothing from now on, and starts to salvage the store from its first key.
    pub(super) fn give_up(&mut self, env: &mut Env<'_>) {
        self.role = Role::Damaged;
        // The defaults claim no writes and no partitions. `admission` stays: it names the membership of this node for
        // which the state is valid. `cleaned` is the last generation in which the node removed the partitions of other
        // shards. The salvage does that for the settled generation, the last one that all replicas have finished
        // copying (see `read_page_to_keep`).
        self.state = State {
            admission: self.state.admission,
            cleaned: env.layout.causal.settled,
            damaged: env.layout.causal.generation,
            salvage: Some(Cursor::default()),
            ..State::default()
        };
        env.out.event(EventKind::CausalDamaged);
    }

    /// If the store is being salvaged, replaces the next page by what can be read of it. Returns whether it did.
    pub(crate) fn salvage(&mut self, env: &mut Env<'_>) -> bool {
        let Some(start) = &self.state.salvage else { return false };
        let me = self.me;
        let layout = env.layout;
        let settings = env.settings;
        let waits = self.salvage_waits;

        // Most pages are intact. If this one is not, read it again, and skip the damaged blocks.
        let intact = env.store.attempt(&mut self.salvage_waits, &*env.disk, |store, disk| {
            let reader = Reader { settings, store, disk, waits };
            read_page_to_keep(&reader, me, layout, start, OnDamage::Fail)
        });
        let Poll::Ready(intact) = intact else { return false };
        let page = intact.or_else(|_| {
            read_page_to_keep(&Reader::blocking(env), me, layout, start, OnDamage::Skip)
        });
        let Ok(Page { updates, next, .. }) = page else { return false };

        // Replace the whole range of the page by the writes that stay.
        let first = stored::key_at(start.partition, &start.key);
        let end = stored::key_at(next.partition, &next.key);
        let mut batch = Batch::default();
        batch.remove_range(&first, &end);
        for update in &updates {
            stored::put(update, &mut batch);
        }

        let salvage = if next.partition < PARTITIONS { Some(next) } else { None };
        let is_stored = self.commit(env, batch, State { salvage, ..self.state.clone() }).is_ok();
        if is_stored {
            env.store.mark_repaired(&first, &end);
        }
        is_stored
    }

    /// Whether the next page to salvage waits for this read.
    pub(crate) fn salvage_awaits(&self, read: PrefetchId) -> bool {
        self.salvage_waits.awaited() == Some(read)
    }
}

/// Reads a page, and returns the writes that are safe to keep.
fn read_page_to_keep(
    reader: &Reader<'_>,
    me: NodeId,
    layout: &Layout,
    start: &Cursor,
    on_damage: OnDamage,
) -> Result<Page, ReadFault> {
    let sharding = &layout.causal;

    // Drop the old writes of partitions that this node has given away. Their new replicas may have deleted such a key
    // and removed the tombstone, so the write would bring the value back.
    //
    // `settled` is the last generation that all replicas have finished copying. A write stays if it was made in that
    // generation or later, or if this node had its partition in that generation.
    let page = stored::read_page(reader, start, PARTITIONS, on_damage, &|update| {
        let is_recent = sharding.settled <= update.version.dot.actor.generation;
        let stays = is_recent || sharding.settled_span(me).contains(partition_of(&update.key));
        if stays { Wanted::Whole } else { Wanted::Nothing }
    })?;

    // A damaged block may hide a newer write of a key, and the older write must not take its place. So drop each write
    // that is not certainly the newest, unless there is no other replica to copy the key from.
    let mut kept = Vec::new();
    for update in page.updates {
        let is_only_copy = sharding.replicas(partition_of(&update.key)).all(|node| node == me);
        if is_only_copy || is_newest(reader, &update, on_damage)? {
            kept.push(update);
        }
    }
    Ok(Page { updates: kept, ..page })
}

/// Whether a write is certainly the newest of its key. A lookup of the key fails if a newer one may be in a damaged
/// block.
fn is_newest(reader: &Reader<'_>, update: &Update, on_damage: OnDamage) -> Result<bool, ReadFault> {
    let look_up = || reader.store.peek(&stored::version_key(&update.key), reader.disk);
    // As in `Claims::read_with_retry`, only a lookup that fails twice counts.
    match look_up().or_else(|_| look_up()) {
        Ok(found) => Ok(found.is_some()),
        Err(fault) if fault.is_transient() || on_damage == OnDamage::Fail => Err(fault.into()),
        Err(_) => Ok(false),
    }
}
