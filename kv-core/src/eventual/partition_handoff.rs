//! The hand-off of partitions: when their owners change, every member sends its objects to the new owners.
//!
//! Such a change is a *move*. It has two stages: members copy their data, and then reads switch to the new owners. The
//! cluster goes on when each member reports its part of a stage as done. A [`HandOff`] is this node's part, and the
//! timer drives it. In the copying stage, it sends two things, one *batch* at a time:
//!
//! 1. Its objects, in the order of its store. The next batch follows when all receivers have the last one on disk.
//!    Repeated batches are harmless, because objects are merged. New writes go to old and new owners anyway.
//! 2. The [partition clocks](super::replica::partition_clock) that it had when the stage began, because a delete whose
//!    tombstone is gone exists only in those. Each clock comes with a list of this node's keys. Suppose that a stale
//!    member has sent a new owner a deleted value. The clock covers that value, but the list lacks it, so the new owner
//!    knows to remove it ([`arriving_clocks`]).
//!
//! What a member no longer owns is [removed later](super::repair::hinted_handoff). A member sends all objects of a
//! partition, even those that the new owner has already.

mod arriving_clocks;

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::task::Poll;

use bytes::Bytes;

pub(super) use self::arriving_clocks::ArrivingClocks;
use super::Env;
use super::objects::{Objects, OnDamage, object_key};
use super::replica::{Page, Replica};
use super::throttle::Throttle;
use crate::model::error::ReadFault;
use crate::model::event::EventKind;
use crate::model::id::{Epoch, LogPosition, NodeId, PartitionId};
use crate::model::limit::Limit;
use crate::model::message::CorrelationId;
use crate::model::message::cluster::ClusterMessage;
use crate::model::message::eventual::EventualMessage;
use crate::model::message::eventual::anti_entropy::{Covered, Versions};
use crate::model::ring::layout::{Layout, Stage};
use crate::model::settings::Setting;
use crate::model::time::{Micros, Mono};
use crate::model::version::{Clock, Object};
use crate::storage::disk::Disk;
use crate::storage::{Direction, PASSED_MAX, RETRY_WHILE_READING, Step, Waits};

/// The size at which a batch is full, in bytes.
const BATCH_BYTES: u64 = 256 << 10;

/// Objects that nobody gets still take time to read. This many of their bytes fill a batch as much as one sent byte.
const EXAMINED_PER_SENT_BYTE: u64 = 4;

/// The maximum number of objects to look at for one batch, so that other work is not held up.
const BATCH_OBJECTS: Limit = Limit { usual: 512, lowest: 8 };

/// How long a batch may stay unconfirmed before it is sent again. Each further [`BATCH_BYTES`] add as much time.
const RESEND_TIMEOUT: Micros = Micros::from_millis(1_000);

/// However large a batch is, it gets at most this many times [`RESEND_TIMEOUT`].
const RESEND_FACTOR_MAX: u64 = 60;

/// This node's part of one stage of a move.
#[derive(Clone, Debug)]
pub(super) struct HandOff {
    /// The number of the layout in which the stage began. It identifies the stage.
    stage_epoch: Epoch,
    /// Where to continue in the store, or `None` at its end.
    next_store_key: Option<Vec<u8>>,
    /// The clocks that remain to be sent after the objects.
    unsent_clocks: Vec<UnsentClock>,
    batch: Batch,
    /// Keeps the hand-off within the setting `move_bytes_per_second`.
    throttle: Throttle,
    /// The log must be durable up to here before the current batch leaves.
    depends_on: LogPosition,
    /// When to send the next batch, or the current one again.
    next_send_at: Mono,
    /// How many objects each new owner has confirmed so far.
    confirmed_objects: BTreeMap<NodeId, u64>,
    /// The disk read that the next batch waits for, if any.
    waits: Waits,
}

/// What is being sent now: some objects, or one clock.
#[derive(Clone, Debug, Default)]
struct Batch {
    correlation: CorrelationId,
    /// The message for each new owner that has not confirmed the batch.
    awaited: BTreeMap<NodeId, EventualMessage>,
    /// The size of the objects, in bytes.
    bytes: u64,
    /// Whether the batch is empty because a read has failed.
    read_failed: bool,
}

impl Batch {
    fn is_confirmed(&self) -> bool {
        self.awaited.is_empty()
    }

    /// How long to wait after sending. If nobody has to confirm anything, the next batch follows at once, unless the
    /// objects could not be read.
    fn wait_after_sending(&self) -> Micros {
        if self.is_confirmed() && !self.read_failed {
            return Micros(0);
        }
        let factor = (1 + self.bytes / BATCH_BYTES).min(RESEND_FACTOR_MAX);
        Micros(RESEND_TIMEOUT.0 * factor)
    }
}

/// The clock that this node had of a partition when the stage began.
#[derive(Clone, Debug)]
struct UnsentClock {
    partition: PartitionId,
    seen: Clock,
    /// The first key of the partition that has not been listed with the clock yet.
    next_key: Bytes,
}

/// The next objects of a hand-off, as read from the store.
#[derive(Default)]
struct NextObjects {
    /// The objects to send to each new owner, with their keys.
    by_receiver: BTreeMap<NodeId, Vec<(Bytes, Object)>>,
    bytes: u64,
    /// The log position that the objects depend on.
    depends_on: LogPosition,
    /// Where to continue in the store, or `None` at its end.
    next: Option<Vec<u8>>,
}

impl NextObjects {
    /// Reads objects until the batch is full or a limit is reached, and sorts them by their receivers.
    ///
    /// `objects_left` limits the objects that are examined, and `scan_budget` the removed keys that are stepped over.
    fn read(
        mut objects: Objects<'_>,
        disk: &dyn Disk,
        mut objects_left: usize,
        mut scan_budget: usize,
        receivers: impl Fn(PartitionId) -> Vec<NodeId>,
    ) -> Result<Self, ReadFault> {
        let mut read = Self::default();
        let mut examined_bytes = 0;
        while let Some(step) = objects.step(disk, &mut scan_budget)? {
            let stored = match step {
                Step::Found(stored) => stored,
                Step::Paused(key) => {
                    // The scan has used up its budget on removed keys. A zero byte makes the next possible key.
                    let next = [key, &[0]].concat();
                    return Ok(Self { next: Some(next), ..read });
                }
            };

            let is_full = BATCH_BYTES <= read.bytes.max(examined_bytes / EXAMINED_PER_SENT_BYTE);
            if is_full || objects_left == 0 {
                let next = object_key(stored.partition, stored.key).into_vec();
                return Ok(Self { next: Some(next), ..read });
            }
            objects_left -= 1;
            examined_bytes += stored.encoded.len() as u64;

            let receivers = receivers(stored.partition);
            if receivers.is_empty() {
                continue;
            }

            let Some(object) = stored.decode()? else { continue };
            read.depends_on = read.depends_on.max(stored.at);
            for owner in receivers {
                read.bytes += stored.encoded.len() as u64;
                let entry = (Bytes::copy_from_slice(stored.key), object.clone());
                read.by_receiver.entry(owner).or_default().push(entry);
            }
        }
        Ok(read)
    }
}

impl HandOff {
    /// Starts, restarts or ends this node's part of a move, as the layout requires.
    pub(super) fn follow_layout(
        env: &Env<'_>,
        replica: &Replica,
        current: Option<Self>,
    ) -> Option<Self> {
        let moving = env.layout.moving.as_ref()?;
        if current.as_ref().is_some_and(|handoff| handoff.stage_epoch == moving.since) {
            return current;
        }

        // Only the copying stage sends anything. In the other stage, this node's part is done at once.
        let is_copying = moving.stage == Stage::Copy;
        let unsent_clocks = (0..env.layout.ring.partitions())
            .map(PartitionId)
            .filter(|partition| is_copying && has_clock(replica, *partition))
            .map(|partition| UnsentClock {
                partition,
                seen: replica.full_clock(partition),
                next_key: Bytes::new(),
            })
            .collect();
        Some(Self {
            unsent_clocks,
            batch: Batch::default(),
            throttle: Throttle::default(),
            stage_epoch: moving.since,
            next_store_key: is_copying.then(|| object_key(PartitionId(0), &[]).to_vec()),
            depends_on: LogPosition::START,
            next_send_at: env.now.mono,
            confirmed_objects: BTreeMap::new(),
            waits: Waits::default(),
        })
    }

    pub(super) fn next_deadline(&self) -> Option<Mono> {
        // The timer is needed until this node's part is done.
        (!self.is_done()).then_some(self.next_send_at)
    }

    pub(super) fn is_done(&self) -> bool {
        self.next_store_key.is_none() && self.unsent_clocks.is_empty() && self.batch.is_confirmed()
    }

    /// The epoch in which the stage began, once this node has done its part.
    pub(super) fn stage_done(&self) -> Option<Epoch> {
        self.is_done().then_some(self.stage_epoch)
    }

    /// Sends the next batch, or the current one again if it has stayed unconfirmed for too long.
    pub(super) fn on_timer(&mut self, env: &mut Env<'_>, replica: &mut Replica) {
        let is_due = self.next_deadline().is_some_and(|at| at <= env.now.mono);
        if !is_due {
            return;
        }

        let rate = env.settings.get(Setting::MoveBytesPerSecond);
        if let Some(wait) = self.throttle.time_to_wait(env.now.mono, rate) {
            self.next_send_at = env.now.mono + wait;
            return;
        }

        // The last batch is confirmed, so prepare the next one: objects while there are any, and then clocks.
        if self.batch.is_confirmed() {
            self.batch = Batch { correlation: replica.new_correlation(), ..Batch::default() };
            // `prepare_objects` sets the next key again, unless it has reached the end of the store.
            match self.next_store_key.take() {
                Some(next_store_key) => self.prepare_objects(env, replica, next_store_key),
                None => self.prepare_clock(env, replica),
            }

            // The batch cannot be prepared until a read of the disk has ended.
            if self.waits.awaited().is_some() {
                self.next_send_at = env.now.mono + RETRY_WHILE_READING;
                return;
            }
        }

        self.send_batch(env);
    }

    /// Records that a new owner has the current batch on disk.
    pub(super) fn on_handed_off(
        &mut self,
        env: &mut Env<'_>,
        from: NodeId,
        correlation: CorrelationId,
    ) {
        if self.batch.correlation != correlation {
            return;
        }

        if let Some(EventualMessage::HandOff { objects, .. }) = self.batch.awaited.remove(&from) {
            *self.confirmed_objects.entry(from).or_default() += objects.len() as u64;
        }
        if self.batch.is_confirmed() {
            self.next_send_at = env.now.mono;
        }

        if self.is_done() {
            for (to, objects) in core::mem::take(&mut self.confirmed_objects) {
                env.out.event(EventKind::HandedOff { to, objects });
            }
        }
    }

    /// Fills the current batch with the objects from `next_store_key` on, for the new owners that may lack them.
    fn prepare_objects(&mut self, env: &mut Env<'_>, replica: &Replica, next_store_key: Vec<u8>) {
        // `step_size` lowers each limit if this batch has had to wait for the disk many times.
        let objects_max = self.waits.step_size(env.settings.limit(BATCH_OBJECTS));
        let scan_budget = self.waits.step_size(env.settings.limit(PASSED_MAX));
        // Stop exactly after the last partition. A damaged range of the store may reach further, and since nothing
        // repairs keys outside the partitions, a scan that went there would fail for ever.
        let end = object_key(PartitionId(env.layout.ring.partitions()), &[]);

        let read = env.store.attempt(&mut self.waits, &*env.disk, |store, disk| {
            let scan = store.scan(&next_store_key, Some(&end), Direction::Forward);
            let objects = Objects::new(scan, OnDamage::Fail);
            let receivers_of = |partition| receivers(env.layout, replica.id(), partition);
            NextObjects::read(objects, disk, objects_max, scan_budget, receivers_of)
        });
        let NextObjects { by_receiver, bytes, depends_on, next } = match read {
            Poll::Ready(Ok(read)) => read,
            Poll::Pending => {
                self.next_store_key = Some(next_store_key);
                return;
            }
            Poll::Ready(Err(damage)) => {
                // Objects may be missing from here on. The hand-off continues when they can be read again.
                env.out.read_fault(&damage);
                self.next_store_key = Some(next_store_key);
                self.batch.read_failed = true;
                return;
            }
        };

        self.throttle.record(bytes, env.now.mono, env.settings.get(Setting::MoveBytesPerSecond));
        self.batch.bytes = bytes;
        self.depends_on = self.depends_on.max(depends_on);
        self.next_store_key = next;

        for (owner, objects) in by_receiver {
            let message = EventualMessage::HandOff {
                correlation: self.batch.correlation,
                epoch: self.stage_epoch,
                objects,
            };
            self.batch.awaited.insert(owner, message);
        }
    }

    /// Fills the current batch with the next partition clock, and the next page of that partition's keys.
    fn prepare_clock(&mut self, env: &mut Env<'_>, replica: &Replica) {
        let Some(UnsentClock { partition, seen, next_key }) = self.unsent_clocks.pop() else {
            return;
        };
        let receivers = receivers(env.layout, replica.id(), partition);
        // A node that loses objects discards its clock, so the present clock may not include the one from the start of
        // the stage. That one must not be sent then: the lost objects would look deleted.
        if receivers.is_empty() || !replica.full_clock(partition).includes(&seen) {
            return;
        }

        let covered = Covered::all_from(next_key);
        let limit = self.waits.step_size(env.settings.limit(BATCH_OBJECTS));
        let page = replica.read_range(env, partition, &covered, limit, &mut self.waits);
        let read_failed = matches!(page, Poll::Ready(None));
        let Poll::Ready(Some(Page { objects, next: end })) = page else {
            // The read waits for the disk, or has failed. Either way, it is tried again.
            self.unsent_clocks.push(UnsentClock { partition, seen, next_key: covered.start });
            self.batch.read_failed = read_failed;
            return;
        };

        // If the partition has more keys, the same clock is sent again with the next page.
        if let Some(next_key) = end.clone() {
            self.unsent_clocks.push(UnsentClock { partition, seen: seen.clone(), next_key });
        }

        // The list may show any write so far, so the whole log must be durable before it leaves.
        self.depends_on = env.store.end();
        // An outline is the versions of an object, without its values.
        let objects = objects.into_iter().map(|(key, object)| (key, object.outline())).collect();
        let covers = Some(Covered { end, ..covered });
        let versions =
            Versions { correlation: self.batch.correlation, partition, seen, objects, covers };
        let message = EventualMessage::HandOffClock { epoch: self.stage_epoch, versions };
        self.batch.awaited.extend(receivers.into_iter().map(|owner| (owner, message.clone())));
    }

    /// Sends the current batch to the owners that have not confirmed it, and plans the next attempt.
    fn send_batch(&mut self, env: &mut Env<'_>) {
        self.next_send_at = env.now.mono + self.batch.wait_after_sending();

        for (&node, message) in &self.batch.awaited {
            if !self.confirmed_objects.contains_key(&node) {
                // The node has confirmed nothing yet. It accepts nothing until it knows of the move, so send the
                // layout.
                let layout = ClusterMessage::Adopt(Box::new(env.layout.clone()));
                env.out.send(node, None, LogPosition::START, layout);
            }
            env.out.send(node, None, self.depends_on, message.clone());
        }
    }
}

/// Whether there is a clock to hand over. A clock with only this node's own writes counts, too: without it, the new
/// owners could never remove the tombstones that name those writes.
fn has_clock(replica: &Replica, partition: PartitionId) -> bool {
    !replica.full_clock(partition).is_empty()
}

/// The nodes that get this node's copy of a partition: all other owners, or nobody if nothing changes for the
/// partition.
fn receivers(layout: &Layout, me: NodeId, partition: PartitionId) -> Vec<NodeId> {
    let mut owners = layout.owners(partition);

    // Nothing changes if the partition keeps its owners, this node is one of them, and the partition is complete.
    // It is incomplete if most of its owners are gone, or have lost their data and are being filled again.
    let is_in_place = layout.old_owners(partition).is_none()
        && owners.contains(&me)
        && !layout.may_lack_keys(partition);
    if is_in_place {
        return Vec::new();
    }
    owners.retain(|owner| *owner != me);
    owners
}

/// Whether the stage of a move that began in this epoch is still in progress. The callers take the epoch from a message
/// of a hand-off, which is only sent in the copying stage, so the kind of stage needs no check.
pub(super) fn is_copying_since(layout: &Layout, epoch: Epoch) -> bool {
    layout.moving.as_ref().is_some_and(|moving| moving.since == epoch)
}
