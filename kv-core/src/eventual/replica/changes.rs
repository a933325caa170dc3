//! All the ways in which a replica changes its *objects*, its copies of keys with their values and version vectors.
//!
//! - [`Replica::write`] adds a client's new value, on the node that coordinates the write.
//! - [`Replica::store_merged`] merges the objects that other nodes send.
//! - [`Replica::store_unexpired`] drops expired values, and [`Replica::replace_damaged`] overwrites an unreadable copy.
//! - [`Replica::write_with_clock`] changes objects together with the clock of their partition.
//!
//! Each collects its [`Changes`], and writes them in one log record. The Merkle trees and the feed of changed keys are
//! updated afterwards.
//!
//! A version vector has one *pair* of an actor and a counter for each coordinator. The *partition clock* is one more
//! vector, for writes that this node has seen across all keys of a partition. To keep an object's long vector short,
//! the stored copy is *pruned*: it drops pairs that the partition clock covers anyway. With the partition clock
//! `{n1:9}`, for example, `{n1:4, n2:7}` can be stored as `{n2:7}`. An object is *widened* to undo that, by merging the
//! partition clock into its vector.

use alloc::borrow::Cow;
use alloc::vec::Vec;

use bytes::Bytes;

use super::Replica;
use super::dot_counters::Counters;
use super::merkle::{Change, Summary};
use super::partition_clock::PartitionClocks;
use crate::eventual::Env;
use crate::eventual::objects::{load, object_key};
use crate::model::error::{Conflict, Invalid, RequestError, Unknown};
use crate::model::event::EventKind;
use crate::model::id::{Incarnation, LogPosition, PartitionId};
use crate::model::message::eventual::Refusal;
use crate::model::request::SIBLINGS_BYTES_MAX;
use crate::model::request::eventual::{Basis, KeyWrite};
use crate::model::settings::Setting;
use crate::model::time::Wall;
use crate::model::version::{Clock, Context, Dot, Object, Sibling};
use crate::primitives::hash;
use crate::storage::{Batch, StoreError};

/// The maximum number of bytes that may wait for a sync. Beyond that, writes are refused.
const UNSYNCED_BYTES_MAX: u64 = 128 << 20;

/// A rough size of an object's version data, in bytes. It serves only to reserve room in a batch.
const ESTIMATED_VERSIONS_BYTES: usize = 128;

/// Changes of objects that are written together.
#[derive(Debug, Default)]
pub(crate) struct Changes {
    pub(crate) batch: Batch,
    /// How each object changes, for the Merkle trees and the feed.
    summaries: Vec<Change>,
    /// Whether the changes only drop some values of a key. Like deletes, they are then allowed on a nearly full disk.
    only_removes: bool,
}

impl Changes {
    /// Stores an object. `before` summarizes the one that it replaces.
    pub(crate) fn put(
        &mut self,
        partition: PartitionId,
        key: &Bytes,
        before: Summary,
        object: &Object,
    ) {
        self.batch.reserve(key.len() + object.value_bytes() + ESTIMATED_VERSIONS_BYTES);
        self.batch.put_record(object_key(partition, key), object);
        let after = Summary::of(key, Some(object));
        self.summaries.push(Change { partition, key: key.clone(), before, after });
    }

    pub(crate) fn remove(&mut self, partition: PartitionId, key: &Bytes, object: &Object) {
        self.batch.remove(object_key(partition, key));
        let before = Summary::of(key, Some(object));
        let after = Summary::default();
        self.summaries.push(Change { partition, key: key.clone(), before, after });
    }

    /// By how many bytes the objects shrink.
    pub(crate) fn freed_bytes(&self) -> u64 {
        self.summaries.iter().map(Change::freed_bytes).sum()
    }
}

/// Why nothing was written.
pub(crate) struct Failure<E> {
    pub(crate) error: E,
    /// If a damaged copy is the cause: its key, which the caller should restore from the other owners.
    pub(crate) unreadable: Option<Bytes>,
}

impl<E> From<E> for Failure<E> {
    fn from(error: E) -> Self {
        Self { error, unreadable: None }
    }
}

/// Which writes of a partition a replica may no longer hold.
///
/// Either way, the replica must discard its partition clock. A write that the clock covers, but that the replica does
/// not hold, counts as deleted. So with the old clock, the lost writes would look deleted.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Loss {
    /// The replica still has all writes that it has coordinated itself.
    WritesOfOthers,
    /// The replica may have lost its own writes, too, so it also continues as a new actor.
    AnyWrites,
}

/// What happens to the clock of a partition when some changes are written.
pub(crate) struct ClockChange {
    /// If set, the old clock is discarded.
    pub(crate) loss: Option<Loss>,
    /// If set, this is the clock from now on.
    pub(crate) new_clock: Option<Clock>,
}

impl ClockChange {
    pub(crate) fn set(clock: Clock) -> Self {
        Self { loss: None, new_clock: Some(clock) }
    }

    pub(crate) fn discard(loss: Loss) -> Self {
        Self { loss: Some(loss), new_clock: None }
    }
}

/// How large the objects of a write may become.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ObjectLimits {
    /// The number of pairs from which on a version vector is pruned.
    pub(crate) clock_threshold: u64,
    pub(crate) siblings_max: u64,
}

/// A write that is in the log of its coordinator.
#[derive(Clone, Debug)]
pub(crate) struct Written {
    /// The keys with their new objects. There is at least one.
    pub(crate) objects: Vec<(Bytes, Object)>,
    /// The name of the write: its actor and counter.
    pub(crate) dot: Dot,
    /// What the client has seen once the write has succeeded.
    pub(crate) context: Context,
}

/// A write while its keys are added one by one. Nothing of it is in the log yet.
struct Draft {
    partition: PartitionId,
    dot: Dot,
    limits: ObjectLimits,
    changes: Changes,
    /// The keys so far, with their new objects before pruning.
    objects: Vec<(Bytes, Object)>,
    /// The context for the reply, which is that of the first key.
    reply_context: Option<Context>,
    /// The events to record if the write succeeds.
    pruning_events: Vec<EventKind>,
}

/// What merging an object into this node's copy has done.
enum Merge {
    /// The merged copy was added to the changes.
    Changed,
    /// The object has nothing new. The copy or partition clock which shows that is at this log position.
    AlreadyKnown(LogPosition),
}

impl Replica {
    /// Writes new values under one dot, in one log record. There are several `writes` only for a batch.
    ///
    /// `read_contexts` has what a quorum was found to hold, for each write whose client has sent no context, in order.
    pub(crate) fn write(
        &mut self,
        env: &mut Env<'_>,
        partition: PartitionId,
        writes: &[KeyWrite],
        mut read_contexts: impl Iterator<Item = Context>,
        limits: ObjectLimits,
    ) -> Result<(Written, LogPosition), Failure<RequestError>> {
        if env.store.unsynced_bytes() > UNSYNCED_BYTES_MAX {
            return Err(RequestError::Busy.into());
        }

        let mut changes = Changes::default();
        let dot = self.next_dot(env, partition, &mut changes.batch);
        let mut draft = Draft {
            partition,
            dot,
            limits,
            changes,
            objects: Vec::new(),
            reply_context: None,
            pruning_events: Vec::new(),
        };
        for write in writes {
            let context = match &write.basis {
                Basis::Context(context) => context.clone(),
                Basis::ReadFirst => read_contexts.next().expect("the coordinator has read the key"),
            };
            self.check_context(partition, dot.actor, &write.key, &context)?;
            self.add_key(env, &mut draft, write, context)?;
        }

        let Draft { changes, objects, reply_context, pruning_events, .. } = draft;
        let at = self.apply(env, &changes).map_err(error_for_client)?;
        // Only now that the record is in the log does the dot's counter count as used.
        self.counters.confirm(partition, dot.counter, at);

        for (key, _) in &objects {
            // A restore fetches a damaged key from the other owners. Cancel it: their answers would lack this write.
            self.restores.cancel(key);
            env.out.event(EventKind::Stored { partition, key: hash::of(key), dot });
        }
        for event in pruning_events {
            env.out.event(event);
        }

        // A write has at least one key, which has set the context.
        let context = reply_context.unwrap_or_default();
        Ok((Written { objects, dot, context }, at))
    }

    /// Adds the new object of one key to a write.
    fn add_key(
        &mut self,
        env: &mut Env<'_>,
        draft: &mut Draft,
        write: &KeyWrite,
        mut context: Context,
    ) -> Result<(), Failure<RequestError>> {
        let Draft { partition, dot, limits, .. } = *draft;
        let key = write.key.clone();
        let found = match load(env, partition, &key) {
            Ok(found) => found.map(|(object, _)| object),
            Err(fault) => return Err(Failure { error: fault.into(), unreadable: Some(key) }),
        };
        let before = Summary::of(&key, found.as_ref());
        let mut object = without_expired(env, found.unwrap_or_default());

        // Merging can leave a key with more siblings than allowed. It still takes writes that add no sibling.
        let siblings_max = limits.siblings_max.max(object.siblings().count() as u64);

        // The stored copy may have been pruned. The other owners must learn all that it has replaced, so widen it.
        let has_unseen_sibling = object.siblings().any(|(sibling, _)| !context.covers(sibling));
        let may_lack_pairs = has_unseen_sibling || object.reaches(limits.clock_threshold);
        if may_lack_pairs && let Some(partition_clock) = self.stored_clock(partition) {
            object = object.widened(partition_clock);
        }

        // A write without a context also replaces what has arrived here since its read, as a later read would have
        // found that. So such writes leave at most one value for each coordinator, however many run at once.
        let replaces_all = write.basis == Basis::ReadFirst;
        if has_unseen_sibling && replaces_all {
            context.include(object.clock());
        }
        let keeps_unseen_sibling = has_unseen_sibling && !replaces_all;

        add_value(env, &mut object, write, &context, dot)?;
        self.put_pruned(env, draft, &key, before, &object);

        // The reply has the new context of the first key. That is the object's clock, unless the clock covers
        // siblings that the client has not seen: the client's next write would then replace those unseen.
        draft.reply_context.get_or_insert_with(|| {
            if keeps_unseen_sibling {
                context.after_write(&key, dot)
            } else {
                Context::of(&key, object.clock().clone())
            }
        });
        draft.objects.push((key, object));
        Ok(check_sibling_limits(&draft.objects, siblings_max)?)
    }

    /// Adds the copy to store. Only that copy is pruned: another owner's clock may not cover the same pairs.
    fn put_pruned(
        &mut self,
        env: &Env<'_>,
        draft: &mut Draft,
        key: &Bytes,
        before: Summary,
        object: &Object,
    ) {
        let Draft { partition, limits, .. } = *draft;
        let stored = self.pruned(env, partition, object, limits.clock_threshold);
        let dropped_pairs = object.clock().pairs() - stored.clock().pairs();
        if dropped_pairs > 0 {
            let event = EventKind::ClockPruned { key: hash::of(key), pairs: dropped_pairs };
            draft.pruning_events.push(event);
        }
        // If the vector is still too long, the partition clock lacks its pairs. Note them for the next *census*,
        // the background work that extends that clock.
        if stored.reaches(limits.clock_threshold) {
            self.note_uncovered(partition, &stored);
        }
        draft.changes.put(partition, key, before, &stored);
    }

    /// Names the next write in a partition. If that needs a new reservation of counters, adds it to `batch`.
    fn next_dot(&self, env: &Env<'_>, partition: PartitionId, batch: &mut Batch) -> Dot {
        // `unchecked` is set while some member has yet to confirm that this node's data folder is up to date.
        let Some(unchecked) = env.unchecked else {
            let actor = self.counters.actor(partition, self.incarnation);
            let no_floor = 0;
            return Dot { actor, counter: self.counters.next(partition, no_floor, batch) };
        };

        // The data folder may have gone back in time, so the usual actor's next counter may be in use. Write as a
        // provisional actor, named after the members that have checked the folder so far (`dot_counters.rs`).
        let witnesses = unchecked.hash_of_witnesses(env.layout, &env.layout.writers(partition));
        let actor = self.counters.provisional_actor(partition, self.incarnation, witnesses);
        // The stored counters may have gone back too, so the wall time gives a lower limit for the counter.
        let floor = Counters::floor_at(env.now.wall);
        Dot { actor, counter: self.counters.next(partition, floor, batch) }
    }

    /// An object as this node stores it: without the oldest pairs beyond the threshold, if the stored clock of the
    /// partition covers them.
    fn pruned<'a>(
        &self,
        env: &Env<'_>,
        partition: PartitionId,
        object: &'a Object,
        threshold: u64,
    ) -> Cow<'a, Object> {
        // Nothing is pruned during a move: a new owner compares its objects with this node's vectors before it has the
        // partition clock that would explain the missing pairs.
        if !object.reaches(threshold) || env.layout.is_moving(partition) {
            return Cow::Borrowed(object);
        }

        let mut pruned = object.clone();
        if let Some(partition_clock) = self.stored_clock(partition) {
            pruned.prune(threshold, partition_clock);
        }
        Cow::Owned(pruned)
    }

    /// Refuses a context that was not made for the key of its write.
    fn check_context(
        &self,
        partition: PartitionId,
        actor: Incarnation,
        key: &[u8],
        context: &Context,
    ) -> Result<(), RequestError> {
        // A context that claims counters which were never used would make later writes look seen.
        // This node can check only the counters of its own actor.
        let last_used = self.counters.used(partition);
        let is_possible = |dot: Dot| dot.actor != actor || dot.counter <= last_used;
        if !context.latest().all(is_possible) || !context.is_of(key) {
            return Err(Invalid::ForeignContext.into());
        }
        Ok(())
    }

    /// Merges objects into the local copies, all or none. Returns the log position that the copies depend on.
    pub(crate) fn store_merged(
        &mut self,
        env: &mut Env<'_>,
        objects: &[(Bytes, Object)],
    ) -> Result<LogPosition, Failure<Refusal>> {
        let mut changes = Changes::default();
        let mut known_at = LogPosition::START;
        for (key, object) in objects {
            match self.merge_into(env, key, object, &mut changes) {
                Ok(Merge::Changed) => {}
                Ok(Merge::AlreadyKnown(at)) => known_at = known_at.max(at),
                Err(error) => return Err(Failure { error, unreadable: Some(key.clone()) }),
            }
        }
        if changes.batch.is_empty() {
            return Ok(known_at);
        }

        // The new record is at the end of the log, so its position covers `known_at` too.
        let written_at = self.apply_or_refuse(env, &changes)?;
        for (key, _) in objects {
            self.restores.cancel(key);
        }
        Ok(written_at)
    }

    /// Merges an object into this node's copy, and adds the result to `changes` if it differs.
    fn merge_into(
        &self,
        env: &mut Env<'_>,
        key: &Bytes,
        object: &Object,
        changes: &mut Changes,
    ) -> Result<Merge, Refusal> {
        let partition = env.layout.ring.partition_of(key);
        // An unreadable copy must not be replaced: it may contain writes that no other replica has.
        let mine = load(env, partition, key).map_err(|_| Refusal::Unreadable)?;
        let held = mine.as_ref().map(|(object, _)| object);
        let before = Summary::of(key, held);

        // A value that the partition clock covers, but that this node does not hold, has been replaced or deleted.
        let (partition_clock, clock_at) = self.clock_for_reads(partition);
        let object = object.without_replaced(held, &partition_clock);
        let merged = match mine {
            Some((mut mine, at)) => {
                let has_changed = mine.merge(&object);
                if !has_changed {
                    return Ok(Merge::AlreadyKnown(at));
                }
                Cow::Owned(mine)
            }
            // The node holds nothing, the object has no value, and the partition clock covers all its writes. Storing
            // the object would only add a needless tombstone.
            None if !partition_clock.is_empty() && object.is_obsolete(&partition_clock) => {
                return Ok(Merge::AlreadyKnown(clock_at));
            }
            None => object,
        };

        // Later writes of this node must get later stamps than the values that it stores.
        let newest = merged.siblings().max_by_key(|(dot, sibling)| (sibling.stamp, *dot));
        if let Some((dot, sibling)) = newest {
            env.clock.follow(sibling.stamp, env.now.wall);
            env.out.event(EventKind::Stored { partition, key: hash::of(key), dot });
        }

        let threshold = env.settings.get(Setting::ClockThreshold);
        changes.put(partition, key, before, &self.pruned(env, partition, &merged, threshold));
        Ok(Merge::Changed)
    }

    /// Stores what is left of an object after some of its values have expired.
    pub(crate) fn store_unexpired(
        &mut self,
        env: &mut Env<'_>,
        partition: PartitionId,
        key: &Bytes,
        stored: &Object,
        rest: &Object,
    ) -> Result<LogPosition, Refusal> {
        let mut changes = Changes { only_removes: true, ..Changes::default() };
        changes.put(partition, key, Summary::of(key, Some(stored)), rest);
        self.apply_or_refuse(env, &changes)
    }

    /// Writes an object in place of one that cannot be read. The default object stands for an absent key.
    ///
    /// The unreadable copy may have contained writes that nobody else has. So this node discards its partition clock,
    /// and continues as a new actor.
    pub(crate) fn replace_damaged(
        &mut self,
        env: &mut Env<'_>,
        partition: PartitionId,
        key: &Bytes,
        object: &Object,
    ) -> Result<LogPosition, Refusal> {
        let mut changes = Changes::default();
        let store_key = object_key(partition, key);
        let is_absent = *object == Object::default();
        if is_absent {
            // A removal is written as well, because a key that cannot be read is not known to be absent.
            changes.batch.remove(store_key);
        } else {
            changes.batch.put_record(store_key, object);
        }

        env.out.event(EventKind::Repaired { replica: self.me, key: hash::of(key) });
        let clock_change = ClockChange::discard(Loss::AnyWrites);
        let at = self.write_with_clock(env, changes, partition, clock_change)?;
        self.feed.push(env, key);
        // The hash of the damaged copy is unknown, so it cannot be taken out of the Merkle tree. Build the tree anew.
        self.trees.rebuild(partition);
        Ok(at)
    }

    /// Writes changes of objects and a change of their partition's clock in one log record, so that a crash keeps both
    /// or neither.
    pub(crate) fn write_with_clock(
        &mut self,
        env: &mut Env<'_>,
        mut changes: Changes,
        partition: PartitionId,
        ClockChange { loss, new_clock }: ClockChange,
    ) -> Result<LogPosition, Refusal> {
        if loss.is_some() {
            PartitionClocks::remove(partition, &mut changes.batch);
        }
        if loss == Some(Loss::AnyWrites) {
            self.counters.renew(partition, env.now.wall, &mut changes.batch);
        }
        if let Some(clock) = &new_clock {
            PartitionClocks::put(partition, clock, &mut changes.batch);
        }

        let at = self.apply_or_refuse(env, &changes)?;

        // The state in memory follows only once the record is in the log.
        if loss.is_some() {
            self.clocks.forget(partition);
            // A census compares this count to notice that objects were lost while it waited for answers.
            self.loss_count += 1;
        }
        if loss == Some(Loss::AnyWrites) {
            self.counters.confirm_renewal(partition, env.now.wall);
        }
        if let Some(clock) = new_clock {
            self.clocks.confirm(partition, clock, at);
        }
        Ok(at)
    }

    /// Like [`Self::apply`], with the errors that a replica sends to another node.
    fn apply_or_refuse(
        &mut self,
        env: &mut Env<'_>,
        changes: &Changes,
    ) -> Result<LogPosition, Refusal> {
        if env.store.unsynced_bytes() > UNSYNCED_BYTES_MAX {
            return Err(Refusal::Busy);
        }
        self.apply(env, changes).map_err(|error| match error {
            StoreError::Busy => Refusal::Busy,
            // After a failed write the node halts, so this answer never leaves.
            StoreError::Full | StoreError::Failed(_) => Refusal::Full,
        })
    }

    /// Writes objects to the store, and updates the Merkle trees and the feed.
    fn apply(&mut self, env: &mut Env<'_>, changes: &Changes) -> Result<LogPosition, StoreError> {
        // Unlike `apply`, `apply_deletes` is allowed on a nearly full disk.
        let at = if changes.only_removes || changes.summaries.iter().all(Change::is_delete) {
            env.store.apply_deletes(&changes.batch, env.disk)?
        } else {
            env.store.apply(&changes.batch, env.disk)?
        };

        for change in &changes.summaries {
            // The store compacts its tables once enough bytes are dead.
            env.store.note_dead(change.freed_bytes());
            self.trees.change(change);
            if change.is_visible() {
                self.feed.push(env, &change.key);
            }
        }
        Ok(at)
    }
}

/// Drops the expired values. No read shows them, so they must not count against the limits of a write.
fn without_expired(env: &Env<'_>, mut object: Object) -> Object {
    if let Some(now) = env.certain_time() {
        object.drop_expired(now);
    }
    object
}

fn error_for_client(error: StoreError) -> RequestError {
    match error {
        StoreError::Full => RequestError::Full,
        StoreError::Busy => RequestError::Busy,
        StoreError::Failed(error) => Unknown::Disk(error.into()).into(),
    }
}

/// Adds the value of a write to an object, in place of what the context covers.
fn add_value(
    env: &mut Env<'_>,
    object: &mut Object,
    write: &KeyWrite,
    context: &Context,
    dot: Dot,
) -> Result<(), RequestError> {
    // The dot is new, so the object should not know it. If it does, the context of an earlier write has claimed this
    // dot before it was used, and the new value would look already replaced.
    if object.knows(dot) {
        return Err(Conflict::ContextAhead.into());
    }
    let stamp = env.clock.tick(env.now.wall);
    // Nodes know the time only within bounds. Counting from the latest possible time keeps a lifetime from being short.
    let expires = write.ttl.map(|ttl| Wall(env.time.latest.0.saturating_add(ttl.0)));
    object.write(context, dot, Sibling { stamp, value: write.value.clone(), expires });
    Ok(())
}

/// Checks the objects of a write after each one is added. The one added last may have at most `max` siblings. And if
/// any object has several siblings, all values together must stay within a limit on their size.
fn check_sibling_limits(objects: &[(Bytes, Object)], max: u64) -> Result<(), RequestError> {
    let siblings_of = |(_, object): &(Bytes, Object)| object.siblings().count() as u64;
    let most_siblings = objects.iter().map(siblings_of).max().unwrap_or_default();
    let last_siblings = objects.last().map_or(0, siblings_of);
    let bytes: usize = objects.iter().map(|(_, object)| object.value_bytes()).sum();

    let are_too_many = last_siblings > max;
    let are_too_large = most_siblings > 1 && bytes > SIBLINGS_BYTES_MAX;
    if are_too_many || are_too_large {
        return Err(Conflict::TooManySiblings { siblings: most_siblings }.into());
    }
    Ok(())
}
