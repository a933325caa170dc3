//! The [`Replica`]: this node's copies of keys, called *objects*, and what it keeps in memory about them.
//!
//! Coordinators, scans and repairs all borrow the replica, and it calls none of them. Every change of an object goes
//! through [`changes`], so that the following always agree with the store:
//!
//! - The [`merkle`] trees, with which owners compare partitions. This file builds them by reading the store.
//! - The [`partition_clock`]s, which say which writes this node has *seen*. A write that it has seen but does not hold
//!   was replaced or deleted. The *stored* clock has what the node has learned from other owners.
//!   [`Replica::full_clock`] adds the node's own writes.
//! - The [`dot_counters`], which name this node's writes, and the [`watch_feed`], which lists the changed keys.
//!
//! The replica also [`answers`] the reads of other nodes, and keeps two things that several parts share: the
//! [damaged keys](damaged_keys) that are being restored, and the limit on [`repair_traffic`].

pub(super) mod answers;
pub(super) mod changes;
pub(super) mod damaged_keys;
pub(super) mod dot_counters;
pub(super) mod merkle;
mod owner_changes;
pub(super) mod partition_clock;
mod repair_traffic;
pub(super) mod watch_feed;

use alloc::collections::BTreeMap;
use core::task::Poll;

use bytes::Bytes;

use self::changes::{Changes, ClockChange};
use self::damaged_keys::Restores;
use self::dot_counters::Counters;
use self::merkle::{Trees, bucket_of};
use self::owner_changes::OwnerChanges;
use self::partition_clock::PartitionClocks;
use self::repair_traffic::Traffic;
use self::watch_feed::Feed;
use super::Env;
use super::objects::{Objects, OnDamage, StoreRange, object_key, range_of};
use crate::io::outbox::Outbox;
use crate::model::error::ReadFault;
use crate::model::id::{BootCount, FileId, Incarnation, LogPosition, NodeId, PartitionId};
use crate::model::limit::Limit;
use crate::model::message::CorrelationId;
use crate::model::message::correlation_base;
use crate::model::message::eventual::anti_entropy::Covered;
use crate::model::ring::layout::Layout;
use crate::model::time::Stamp;
use crate::model::version::{Clock, Dot, Object};
use crate::storage::{Store, Waits};

/// The maximum number of objects to examine in one *step*. Long work, such as building a tree, is divided into steps,
/// so that the node can handle other inputs in between.
pub(super) const OBJECTS_PER_STEP: Limit = Limit { usual: 512, lowest: 4 };

/// The bytes that a step may read for each object that it may examine. With larger objects, the step ends early.
const BYTES_PER_OBJECT: usize = 2 << 10;

/// The first objects of a range.
pub(super) struct Page {
    pub(super) objects: BTreeMap<Bytes, Object>,
    /// The first key that was not examined, if the range has more.
    pub(super) next: Option<Bytes>,
}

/// What this node keeps in memory about its copies.
#[derive(Clone, Debug)]
pub(super) struct Replica {
    me: NodeId,
    /// The identity of the data folder. The actor in this node's dots is derived from it.
    incarnation: Incarnation,
    counters: Counters,
    clocks: PartitionClocks,
    /// The writes that the clock of their partition does not cover yet, so that a tombstone or a long version vector
    /// must stay. The census (`repair/census.rs`) asks all members about them.
    uncovered: BTreeMap<PartitionId, Clock>,
    /// How often this node has lost objects since its start.
    loss_count: u64,
    trees: Trees,
    /// The disk reads that the building of trees waits for.
    build_waits: Waits,
    pub(super) owner_changes: OwnerChanges,
    pub(super) feed: Feed,
    pub(super) restores: Restores,
    pub(super) traffic: Traffic,
    last_correlation: CorrelationId,
}

impl Replica {
    pub(super) fn new(
        me: NodeId,
        incarnation: Incarnation,
        boot: BootCount,
        counters: Counters,
        clocks: PartitionClocks,
    ) -> Self {
        Self {
            me,
            incarnation,
            counters,
            clocks,
            uncovered: BTreeMap::new(),
            loss_count: 0,
            trees: Trees::without_partitions(),
            build_waits: Waits::default(),
            owner_changes: OwnerChanges::default(),
            feed: Feed::new(incarnation, boot),
            restores: Restores::default(),
            traffic: Traffic::default(),
            last_correlation: correlation_base(incarnation, boot),
        }
    }

    pub(super) fn id(&self) -> NodeId {
        self.me
    }

    pub(super) fn trees(&self) -> &Trees {
        &self.trees
    }

    /// Returns an unused correlation id. Coordinators, scans and repairs share this counter, because an answer such as
    /// the page of a scan could be for more than one of them, and only its id tells which.
    pub(super) fn new_correlation(&mut self) -> CorrelationId {
        self.last_correlation += 1;
        self.last_correlation
    }

    /// Begins to build the Merkle trees, once a layout says how many partitions there are.
    pub(super) fn follow_layout(&mut self, layout: &Layout) {
        if self.trees.partitions() != layout.ring.partitions() {
            self.trees = Trees::new(layout.ring.partitions());
        }
    }

    /// Ends all watches and restores, and drops the trees, because this node is no longer a member.
    pub(super) fn leave(&mut self, out: &mut Outbox) {
        self.feed.fail_all_requests(out);
        self.restores = Restores::default();
        self.trees = Trees::without_partitions();
    }
}

// The partition clocks.
impl Replica {
    /// The stored clock of a partition. It may lack the latest writes of this node.
    pub(super) fn stored_clock(&self, partition: PartitionId) -> Option<&Clock> {
        self.clocks.get(partition).map(|(clock, _)| clock)
    }

    /// Whether the stored clock of a partition covers all of these writes.
    pub(super) fn stored_clock_includes(&self, partition: PartitionId, writes: &Clock) -> bool {
        self.stored_clock(partition).is_some_and(|clock| clock.includes(writes))
    }

    /// Notes the writes that an object names, for the next census. Once the clock of the partition covers those writes,
    /// the object's version vector can shrink, or its tombstone can go.
    pub(super) fn note_uncovered(&mut self, partition: PartitionId, object: &Object) {
        self.uncovered.entry(partition).or_default().merge(&object.named_writes());
    }

    /// Returns and forgets what was [noted](Self::note_uncovered) since the last call.
    pub(super) fn take_uncovered(&mut self) -> BTreeMap<PartitionId, Clock> {
        core::mem::take(&mut self.uncovered)
    }

    /// Takes the writes that this node has yet to make out of `writes`. Only a false context from a client can name
    /// them. If a partition clock covered them, they would count as deleted as soon as they are made.
    pub(super) fn limit_to_used_counters(&self, partition: PartitionId, writes: &mut Clock) {
        let used = self.counters.used(partition);
        for (actor, _) in writes.clone().entries() {
            if self.counters.is_own(partition, self.incarnation, actor) {
                writes.limit(actor, used);
            }
        }
    }

    /// How often this node has lost objects since its start. If the number changes, an earlier result of `full_clock`
    /// may cover writes that the node has lost.
    pub(super) fn loss_count(&self) -> u64 {
        self.loss_count
    }

    /// The full clock of a partition: the stored clock, and this node's own writes.
    pub(super) fn full_clock(&self, partition: PartitionId) -> Clock {
        let mut clock = self.stored_clock(partition).cloned().unwrap_or_default();

        // The counter is 0 if this node has written nothing here, or until `claim_own_writes` has found it safe.
        let counter = self.counters.claimed(partition);
        if counter > 0 {
            let actor = self.counters.actor(partition, self.incarnation);
            clock.advance(Dot { actor, counter }, Stamp::default());
        }
        clock
    }

    /// Like [`Self::full_clock`], for objects that are sent to the owners. A node that is no owner leaves out its own
    /// writes. The owners' clocks could never learn of those, so tombstones that name them would stay forever.
    pub(super) fn clock_for_owners(&self, layout: &Layout, partition: PartitionId) -> Clock {
        // The writers are the owners, and during a move also the previous owners.
        if layout.writers(partition).contains(&self.me) {
            self.full_clock(partition)
        } else {
            self.stored_clock(partition).cloned().unwrap_or_default()
        }
    }

    /// Like [`Self::full_clock`], for the answer to a read, with the log position that must be durable before that
    /// answer leaves. Empty if the partition has no stored clock: then no tombstone was removed, and the objects say
    /// enough.
    pub(super) fn clock_for_reads(&self, partition: PartitionId) -> (Clock, LogPosition) {
        match self.clocks.get(partition) {
            Some((_, at)) => {
                (self.full_clock(partition), at.max(self.counters.position(partition)))
            }
            None => (Clock::default(), LogPosition::START),
        }
    }

    /// Whether an object names a write that this node has coordinated.
    pub(super) fn has_written(&self, partition: PartitionId, object: &Object) -> bool {
        object
            .clock()
            .entries()
            .any(|(actor, _)| self.counters.is_own(partition, self.incarnation, actor))
    }

    /// Records that another owner has the same Merkle root. Both hold the same values, so this node adds `theirs`, the
    /// clock of that owner, to its own.
    pub(super) fn note_equal_root(
        &mut self,
        env: &mut Env<'_>,
        partition: PartitionId,
        owner: NodeId,
        theirs: &Clock,
    ) {
        self.counters.note_equal_root(partition, owner);
        self.learn_clock(env, partition, theirs);
    }

    /// Lets [`Self::full_clock`] include this node's own writes, in the partitions where that has become safe.
    ///
    /// After a start, the node may have lost writes of its own. If its clock covered such a write, the other owners
    /// would conclude that the write was replaced, and drop their copies. So the node waits until it has held the same
    /// values as each other owner of the partition, which shows that it lacks none of those copies.
    pub(super) fn claim_own_writes(&mut self, env: &mut Env<'_>) {
        // Until all members have checked the data folder, it may be an old one, whose layout lacks some owners.
        if env.unchecked.is_some() {
            return;
        }

        let me = self.me;
        let layout = env.layout;
        let others =
            |partition| layout.writers(partition).into_iter().filter(move |owner| *owner != me);
        self.counters.claim(others);
    }

    /// Adds writes to the stored clock of a partition, because a census has shown that this node has seen them.
    pub(super) fn add_to_stored_clock(
        &mut self,
        env: &mut Env<'_>,
        partition: PartitionId,
        writes: &Clock,
    ) {
        if self.stored_clock_includes(partition, writes) {
            return;
        }

        let mut clock = self.full_clock(partition);
        clock.merge(writes);
        // If the disk is full, a later census does this.
        let _ = self.write_with_clock(env, Changes::default(), partition, ClockChange::set(clock));
    }

    /// Adds another owner's clock to the stored clock of a partition.
    fn learn_clock(&mut self, env: &mut Env<'_>, partition: PartitionId, theirs: &Clock) {
        let mut clock = self.full_clock(partition);
        let has_learned = clock.merge(theirs);
        if has_learned {
            // If the disk is full, the node learns this later.
            let clock_change = ClockChange::set(clock);
            let _ = self.write_with_clock(env, Changes::default(), partition, clock_change);
        }
    }
}

// Reading ranges, and building the Merkle trees.
impl Replica {
    /// Reads the objects of a partition that are in the range of keys, and in the Merkle buckets, that `covered` names.
    /// Examines at most `limit` objects, or fewer if they are large.
    ///
    /// Returns `Pending` if the read must wait for the disk, and `Ready(None)` if an object is damaged.
    pub(super) fn read_range(
        &self,
        env: &mut Env<'_>,
        partition: PartitionId,
        covered: &Covered,
        limit: usize,
        waits: &mut Waits,
    ) -> Poll<Option<Page>> {
        let prefix = object_key(partition, b"");
        let start = object_key(partition, &covered.start);
        // `attempt` does not wait for the disk. If a block is not in memory, it asks for that block, notes the read in
        // `waits`, and returns `Pending`. The caller then repeats the whole call later.
        let page = env.store.attempt(waits, &*env.disk, |store, disk| {
            let mut scan = Objects::new(store.scan_prefix(&prefix, &start), OnDamage::Fail);
            let mut objects = BTreeMap::new();
            let mut examined = 0;
            let mut bytes = 0;

            while let Some(stored) = scan.next(disk)? {
                let key = stored.key;
                if covered.end.as_ref().is_some_and(|end| end.as_ref() <= key) {
                    break;
                }
                let is_step_used_up = examined == limit || limit * BYTES_PER_OBJECT <= bytes;
                if is_step_used_up {
                    return Ok(Page { objects, next: Some(Bytes::copy_from_slice(key)) });
                }
                examined += 1;
                bytes += stored.encoded.len();

                let bucket = bucket_of(key, self.trees.partitions(), covered.buckets as usize);
                let is_covered = covered.numbers.binary_search(&(bucket as u32)).is_ok();
                if is_covered && let Some(object) = stored.decode()? {
                    objects.insert(Bytes::copy_from_slice(key), object);
                }
            }
            Ok::<_, ReadFault>(Page { objects, next: None })
        });
        page.map(Result::ok)
    }

    /// Builds the missing Merkle trees a little further. Calls `on_damage` for each partition that cannot be read.
    pub(super) fn build_trees(
        &mut self,
        env: &mut Env<'_>,
        on_damage: &mut dyn FnMut(PartitionId),
    ) {
        let partitions = self.trees.partitions();
        let mut objects_left = env.settings.limit(OBJECTS_PER_STEP);
        while objects_left > 0
            && let Some(mut building) = self.trees.next_to_build()
        {
            let partition = building.partition;
            let start = building.next.clone();
            let covered = Covered::all_from(start);

            // `read_range` borrows all of `self`, so it gets a copy of the waits.
            let mut waits = self.build_waits;
            // A step that keeps having to wait for the disk examines fewer objects.
            let limit = waits.step_size(objects_left);
            let page = self.read_range(env, partition, &covered, limit, &mut waits);
            self.build_waits = waits;

            let Poll::Ready(page) = page else {
                // The read waits for the disk, so a later step continues at the same key.
                return self.trees.pause_building(covered.start, building);
            };
            // A partition that cannot be read gets no tree until it has been recovered.
            let Some(Page { objects, next }) = page else {
                on_damage(partition);
                continue;
            };

            for (key, object) in &objects {
                building.add(key, partitions, object);
            }
            objects_left -= objects.len();
            match next {
                Some(next) => return self.trees.pause_building(next, building),
                None => self.trees.finish_building(building),
            }
        }
    }

    /// Discards the tree of a partition. [`Self::build_trees`] then reads the partition again, and finds any damage.
    pub(super) fn rebuild_tree(&mut self, partition: PartitionId) {
        self.trees.rebuild(partition);
    }

    /// Schedules the partitions that have objects in a damaged file to be read again.
    pub(super) fn check_file(&mut self, file: FileId, store: &Store) {
        for partition in (0..self.trees.partitions()).map(PartitionId) {
            let StoreRange { start, end } = range_of(partition, &[], None);
            if store.uses_file(file, &start, &end) {
                // If the partition cannot be read, it is then recovered.
                self.trees.rebuild(partition);
            }
        }
    }

    /// Schedules the partitions that may be damaged to be read again: those that have no tree because they were
    /// unreadable, and those with *suspects*, which are ranges of keys that the store has lost to a damaged table.
    pub(super) fn recheck_damaged_partitions(&mut self, store: &mut Store) {
        self.trees.retry_unreadable();
        for partition in (0..self.trees.partitions()).map(PartitionId) {
            let StoreRange { start, end } = range_of(partition, &[], None);
            if store.has_suspects(&start, &end) {
                self.trees.rebuild(partition);
            } else if self.trees.get(partition).is_some() {
                // The whole partition is readable, so the store can forget any damage that it has recorded there.
                store.mark_repaired(&start, &end);
            }
        }
    }

    pub(super) fn check_invariants(&self) {
        self.counters.check_invariants();
        self.trees.check_invariants();
        self.feed.check_invariants();
    }
}
