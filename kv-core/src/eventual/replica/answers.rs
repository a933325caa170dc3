//! What a replica answers to the coordinators that read, scan, store or watch its keys.
//!
//! - A *fetch* asks for the copy of one key ([`Replica::on_fetch`]).
//! - A scan asks for a range of keys. The answer is a *part*: as many objects as fit, and where to continue
//!   ([`Replica::on_scan`]).
//! - A store is confirmed once the log is durable up to the stored object ([`answer_store`]).
//! - A watch asks for changed keys. It is passed to the replica's *feed*, which lists them.
//!
//! Fetches and scans also return `seen`, the *partition clock*, which says which writes of the partition this replica
//! has seen. If it has seen a write but no longer has the value, the value was replaced or deleted. So the coordinator
//! learns of a delete even after its tombstone is gone.
//!
//! A *reply limit* is the size that a client's answer may have. Anything larger is refused.
//!
//! Each request names the sender's *epoch*, the number of its layout. If the owners have changed since, the replica
//! refuses the request, and sends its own layout along. Otherwise, a read and a write could use different owners, and
//! their quorums might not overlap.

use alloc::boxed::Box;
use core::task::Poll;

use bytes::Bytes;

use super::Replica;
use crate::eventual::Env;
use crate::eventual::objects::{
    Objects, OnDamage, UNDECODABLE, load, object_key, parse_object_key,
};
use crate::model::error::{ReadFault, RequestError};
use crate::model::id::{Epoch, LogPosition, NodeId, PartitionId};
use crate::model::limit::Limit;
use crate::model::message::CorrelationId;
use crate::model::message::cluster::ClusterMessage;
use crate::model::message::eventual::scan::{Position, ScanPart, ScanRange, Scanning};
use crate::model::message::eventual::{EventualMessage, Refusal};
use crate::model::request::eventual::watch::WatchRequest;
use crate::model::request::{RECORD_BYTES, ReplyLimit};
use crate::model::ring::layout::Layout;
use crate::model::version::{Clock, Object};
use crate::primitives::injected_bugs::{Bug, is_injected};
use crate::requests::{Answer, Origin};
use crate::storage::disk::Disk;
use crate::storage::{PASSED_MAX, Step, Store, Waits};

/// From this size on, a replica leaves out values that the coordinator has already. For smaller ones, that saves
/// little.
const OMITTED_VALUES_BYTES_MIN: Limit = Limit { usual: 64, lowest: 1 };

/// A part ends when it has as many objects with values as its request says, or else as many objects in all as that
/// limit, clamped to this range. So even a short page gets past many tombstones at once.
const PART_OBJECTS: core::ops::RangeInclusive<u32> = 100..=1_000;

/// A part ends when it has this many bytes, and so does the page that a client gets.
pub(crate) const PART_BYTES: usize = 1 << 20;

/// The node that has sent a request, with the correlation id and the epoch in it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Sender {
    pub(crate) from: NodeId,
    pub(crate) correlation: CorrelationId,
    pub(crate) epoch: Epoch,
}

impl Sender {
    /// Whether the sender has missed a change of the owners of a partition.
    pub(crate) fn has_outdated_owners(&self, replica: &Replica, partition: PartitionId) -> bool {
        self.epoch < replica.owner_changes.last_of(partition)
    }
}

/// The partitions that a scan reads on this node.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Partitions {
    /// The partitions that this node owns or, if the range has `unowned` set, those that it does not own.
    ByOwnership,
    /// All of them, for a client that lists what this node stores.
    All,
}

/// Which partitions a part of a scan may come from, and how far it may go.
#[derive(Clone, Copy)]
struct PartLimits<'a> {
    layout: &'a Layout,
    wanted: Partitions,
    /// How many removed keys the scan of the store may skip, before the part ends.
    scan_budget: usize,
    /// How many partitions the part may cover.
    partitions_max: usize,
}

impl<'a> PartLimits<'a> {
    /// Sets the limits for one attempt to read a part. An attempt that needs uncached blocks is dropped, and repeated
    /// once they have been fetched. `waits` counts these waits. After the first few, each further one halves the
    /// limits, until the part fits into memory.
    fn new(env: &Env<'a>, wanted: Partitions, waits: Waits) -> Self {
        Self {
            layout: env.layout,
            wanted,
            scan_budget: waits.step_size(env.settings.limit(PASSED_MAX)),
            partitions_max: waits.step_size(env.layout.ring.partitions().into()),
        }
    }
}

/// A part of a scan while it is being read, with what it has used of its limits.
struct PartReader<'a> {
    range: &'a ScanRange,
    on_damage: OnDamage,
    part: ScanPart,
    /// The log position that must be durable before the part leaves the node.
    depends_on: LogPosition,
    bytes: usize,
    /// How many of the objects are not tombstones.
    live_objects: u32,
    /// How many more removed keys may be skipped.
    scan_budget: usize,
}

impl PartReader<'_> {
    fn add_clock(&mut self, partition: PartitionId, seen: Clock, seen_at: LogPosition) {
        // If damaged objects are left out, the clock must not be sent. The receiver would find their writes in the
        // clock but not in the part, and conclude that they were deleted.
        if !seen.is_empty() && self.on_damage == OnDamage::Fail {
            self.part.seen.push((partition, seen));
            self.depends_on = self.depends_on.max(seen_at);
        }
    }

    /// Adds the objects of a partition. If a limit is reached, returns where the next part begins.
    fn add_objects(
        &mut self,
        store: &Store,
        disk: &dyn Disk,
        partition: PartitionId,
    ) -> Result<Option<Position>, ReadFault> {
        let range = self.range;
        let first_key: &[u8] =
            if partition == range.start.partition { &range.start.key } else { &[] };
        let prefix = object_key(partition, &range.prefix);
        let start = object_key(partition, first_key);
        let mut objects = Objects::new(store.scan_prefix(&prefix, &start), self.on_damage);

        while let Some(step) = objects.step(disk, &mut self.scan_budget)? {
            let stored = match step {
                Step::Found(stored) => stored,
                Step::Paused(last_skipped) => {
                    // The scan has used up its budget on removed keys. A zero byte makes the next possible key.
                    let (_, key) = parse_object_key(last_skipped).ok_or(UNDECODABLE)?;
                    return Ok(Some(Position { partition, key: [key, &[0]].concat().into() }));
                }
            };

            let position = Position { partition, key: Bytes::copy_from_slice(stored.key) };
            if self.is_full() {
                return Ok(Some(position));
            }

            // `decode` gives `None` for a damaged object that `on_damage` allows to skip.
            let Some(object) = stored.decode()? else { continue };
            let object = if range.values { object } else { object.with_empty_values() };
            self.bytes += stored.encoded.len();
            self.live_objects += u32::from(object.is_live());
            self.depends_on = self.depends_on.max(stored.at);
            self.part.objects.push((position, object));
        }
        Ok(None)
    }

    fn is_full(&self) -> bool {
        let objects_max = self.range.limit.clamp(*PART_OBJECTS.start(), *PART_OBJECTS.end());
        let has_enough_values = self.live_objects >= self.range.limit.max(1);
        has_enough_values
            || self.part.objects.len() >= objects_max as usize
            || self.bytes >= PART_BYTES
    }

    /// Ends the part. `next` is where the following one begins, unless the range is complete.
    fn finish(self, next: Option<Position>) -> (ScanPart, LogPosition) {
        (ScanPart { next, ..self.part }, self.depends_on)
    }
}

impl Replica {
    /// Sends the copy of a key to a coordinator. If the copy cannot be read, nothing is sent.
    ///
    /// Without `reply_limit`, the coordinator wants only versions, and no values. `digest` is a hash of the
    /// coordinator's own copy. If this node's copy is equal, the answer only says so.
    pub(crate) fn on_fetch(
        &mut self,
        env: &mut Env<'_>,
        sender: Sender,
        key: &Bytes,
        reply_limit: Option<ReplyLimit>,
        digest: Option<u64>,
    ) -> Result<(), ReadFault> {
        let Sender { from, correlation, .. } = sender;
        let partition = env.layout.ring.partition_of(key);
        if sender.has_outdated_owners(self, partition) {
            send_layout(env, from);
            self.refuse_fetch(env, sender, key, Refusal::StaleEpoch);
            return Ok(());
        }

        let (seen, seen_at) = self.clock_for_reads(partition);
        let found = load(env, partition, key)?;

        let nothing = Object::default();
        let held = found.as_ref().map_or(&nothing, |(object, _)| object);
        let wants_values = reply_limit.is_some();
        let may_repair_sender = wants_values
            && !held.has_values_of(digest)
            && env.layout.owners(partition).contains(&from);
        if may_repair_sender {
            // A key that repairs another owner goes into the feed of changed keys, so that watches cannot miss it.
            self.feed.push_repaired(env, key, held);
        }

        // The answer shows the object and the clock, so it leaves only when both are durable. `at` and `seen_at` are
        // their positions in the log.
        let (object, after) = match found {
            Some((object, at)) if digest.is_some_and(|digest| may_omit(env, &object, digest)) => {
                let message = EventualMessage::FetchedEqual { correlation, seen };
                env.out.send(from, Some(partition), at.max(seen_at), message);
                return Ok(());
            }
            Some((object, at)) => {
                (fit_to_reply_limit(object, reply_limit).map(Some), at.max(seen_at))
            }
            None => (Ok(None), seen_at),
        };
        let message = EventualMessage::Fetched { correlation, object, seen };
        env.out.send(from, Some(partition), after, message);
        Ok(())
    }

    /// Tells a coordinator why it gets no copy of a key.
    pub(crate) fn refuse_fetch(
        &self,
        env: &mut Env<'_>,
        Sender { from, correlation, .. }: Sender,
        key: &Bytes,
        refusal: Refusal,
    ) {
        let partition = env.layout.ring.partition_of(key);
        let (seen, _) = self.clock_for_reads(partition);
        let message = EventualMessage::Fetched { correlation, object: Err(refusal), seen };
        env.out.send(from, Some(partition), LogPosition::START, message);
    }

    /// Starts a watch, unless too many are waiting.
    pub(crate) fn watch(&mut self, env: &mut Env<'_>, origin: Origin, request: WatchRequest) {
        if !self.feed.has_room_for_request() {
            return Answer::Eventual(Err(RequestError::Busy)).send(env.out, origin);
        }
        let correlation = self.new_correlation();
        self.feed.start_request(env, self.me, correlation, origin, request);
    }

    /// Sends another node what this one holds in a range. Sends nothing yet if that must wait for the disk.
    pub(crate) fn on_scan(
        &self,
        env: &mut Env<'_>,
        sender: Sender,
        range: &ScanRange,
        waits: &mut Waits,
    ) {
        let Sender { from, correlation, .. } = sender;
        let part = if sender.epoch < self.owner_changes.last() {
            send_layout(env, from);
            Err(Refusal::StaleEpoch)
        } else {
            let polled = self.poll_part(env, range, Partitions::ByOwnership, waits);
            let Poll::Ready(part) = polled else { return };
            part.or_else(|damage| {
                env.out.read_fault(&damage);
                self.salvage_part(env, range)
            })
        };

        // The answer leaves once the log is durable up to `after`, so that no crash can undo what it shows.
        let after = part.as_ref().map_or(LogPosition::START, |(_, at)| *at);
        let part = part.and_then(|(part, _)| fit_part(part, range.reply_limit));
        let message = EventualMessage::Scanning(Scanning::Scanned { correlation, part });
        env.out.send(from, None, after, message);
    }

    /// *Salvages* a range: reads it without its damaged objects. Only the recovery of a damaged partition allows that,
    /// because it prefers some objects to none. Any other scan is refused.
    fn salvage_part(
        &self,
        env: &Env<'_>,
        range: &ScanRange,
    ) -> Result<(ScanPart, LogPosition), Refusal> {
        if !range.salvages {
            return Err(Refusal::Unreadable);
        }
        let limits = PartLimits::new(env, Partitions::ByOwnership, Waits::default());
        self.read_part(limits, env.store, &*env.disk, range, OnDamage::Skip)
            .map_err(|_| Refusal::Unreadable)
    }

    /// What this node holds in a range, and the log position that must be durable before that leaves the node. Returns
    /// `Pending` if the read must wait for the disk.
    pub(crate) fn poll_part(
        &self,
        env: &mut Env<'_>,
        range: &ScanRange,
        wanted: Partitions,
        waits: &mut Waits,
    ) -> Poll<Result<(ScanPart, LogPosition), ReadFault>> {
        let limits = PartLimits::new(env, wanted, *waits);
        env.store.attempt(waits, &*env.disk, |store, disk| {
            self.read_part(limits, store, disk, range, OnDamage::Fail)
        })
    }

    /// Reads the objects in a range, partition by partition, until the range ends or a limit is reached.
    fn read_part(
        &self,
        PartLimits { layout, wanted, scan_budget, partitions_max }: PartLimits<'_>,
        store: &Store,
        disk: &dyn Disk,
        range: &ScanRange,
        on_damage: OnDamage,
    ) -> Result<(ScanPart, LogPosition), ReadFault> {
        let mut reader = PartReader {
            range,
            on_damage,
            part: ScanPart::default(),
            depends_on: LogPosition::START,
            bytes: 0,
            live_objects: 0,
            scan_budget,
        };

        let partitions = range.start.partition.0..range.end.min(layout.ring.partitions());
        for (partitions_passed, partition) in partitions.map(PartitionId).enumerate() {
            if partitions_passed == partitions_max {
                return Ok(reader.finish(Some(Position { partition, key: Bytes::new() })));
            }

            // During a move, both old and new owners count as owners, because the sender may read from either.
            let is_owner = || layout.writers(partition).contains(&self.me);
            let is_wanted = match wanted {
                Partitions::All => true,
                Partitions::ByOwnership if range.unowned => !is_owner(),
                Partitions::ByOwnership => is_owner(),
            };
            if !is_wanted {
                continue;
            }

            let (seen, seen_at) = self.clock_for_reads(partition);
            reader.add_clock(partition, seen, seen_at);
            if let Some(next) = reader.add_objects(store, disk, partition)? {
                return Ok(reader.finish(Some(next)));
            }
        }
        Ok(reader.finish(None))
    }
}

/// Confirms objects once they are durable, or refuses them.
pub(crate) fn answer_store(
    env: &mut Env<'_>,
    Sender { from, correlation, .. }: Sender,
    partition: Option<PartitionId>,
    stored: Result<LogPosition, Refusal>,
) {
    let refused = stored.err();
    let after = stored.map_or(LogPosition::START, confirmed_after);
    env.out.send(from, partition, after, EventualMessage::Stored { correlation, refused });
}

/// Whether the answer to a fetch may omit the object: the coordinator's `digest` shows that it has an equal copy, and
/// the values are large enough for the saving to matter.
fn may_omit(env: &Env<'_>, object: &Object, digest: u64) -> bool {
    env.settings.limit(OMITTED_VALUES_BYTES_MIN) <= object.value_bytes()
        && object.digest() == digest
}

/// An object as a reader wants it: with values that fit the reply limit, or without them.
pub(crate) fn fit_to_reply_limit(
    object: Object,
    reply_limit: Option<ReplyLimit>,
) -> Result<Object, Refusal> {
    match reply_limit {
        None => Ok(object.with_empty_values()),
        Some(reply_limit) => {
            check_reply_limit(reply_limit, object.value_bytes() as u64)?;
            Ok(object)
        }
    }
}

/// Refuses to send a part that does not fit the reply limit.
fn fit_part(part: ScanPart, reply_limit: Option<ReplyLimit>) -> Result<ScanPart, Refusal> {
    if let Some(reply_limit) = reply_limit {
        check_reply_limit(reply_limit, reply_bytes_of(&part))?;
    }
    Ok(part)
}

/// How many bytes of a reply limit a part takes.
pub(crate) fn reply_bytes_of(part: &ScanPart) -> u64 {
    part.objects
        .iter()
        .map(|(position, object)| (position.key.len() + object.value_bytes()) as u64 + RECORD_BYTES)
        .sum()
}

fn check_reply_limit(reply_limit: ReplyLimit, bytes: u64) -> Result<(), Refusal> {
    reply_limit
        .check(bytes)
        .map_err(|_| Refusal::ReplyTooLarge(u32::try_from(bytes).unwrap_or(u32::MAX)))
}

/// Sends this node's layout to a node that has an older one.
pub(crate) fn send_layout(env: &mut Env<'_>, to: NodeId) {
    let layout = Box::new(env.layout.clone());
    env.out.send(to, None, LogPosition::START, ClusterMessage::Adopt(layout));
}

/// The log position that must be durable before an object is confirmed.
pub(crate) fn confirmed_after(stored_at: LogPosition) -> LogPosition {
    if is_injected(Bug::AcknowledgeBeforeSync) { LogPosition::START } else { stored_at }
}
