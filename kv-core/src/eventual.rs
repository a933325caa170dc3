//! The eventually consistent keyspace: Dynamo's quorums over dotted version vectors.
//!
//! The partition of a key determines its owners. A read asks them, waits for R answers, merges these and
//! repairs stale replicas ([`read`]). A busy coordinator asks only R owners at first ([`hedging`]). A write is coordinated by an owner. It names the write
//! with a dot that is never used again ([`counters`]), writes to its own log first, sends the merged object to
//! the other owners, and waits until W nodes have it on disk ([`mod@write`]).
//!
//! Owners answer the coordinators' messages ([`replica`]). An owner that can no longer read a key gets
//! it back from the others ([`repair`]). When the owners change, members hand their objects
//! over to the new ones ([`handoff`]).
//!
//! What an owner has missed reaches it in three ways: coordinators remember the writes that it missed
//! ([`hints`]), reads repair stale replicas ([`read`]), and owners compare all of their keys in the background
//! ([`anti_entropy`]), with Merkle trees ([`merkle`]). They also learn which tombstones are no longer needed
//! ([`partition_clock`]).
//!
//! [`scan`] lists the keys of the whole keyspace. A [`batch`] writes several keys together, and the [`feed`]
//! tells watches what has changed. Values may have a lifetime ([`expiry`]).
//!
//! An operation has one of three outcomes: it succeeds, it fails without changing anything, or its
//! outcome is unknown. A write that does not reach W nodes in time is unknown: the copies that were made
//! remain, and later reads may find them.
//!
//! After DeCandia et al., "Dynamo" (2007), sections 4.4 to 4.7.

mod anti_entropy;
mod batch;
mod counters;
mod expiry;
mod feed;
mod handoff;
mod hedging;
mod hints;
mod merkle;
mod objects;
mod operation;
mod partition_clock;
mod read;
mod repair;
mod replica;
mod scan;
mod throttle;
mod tombstones;
mod unconfirmed;
mod write;

use alloc::boxed::Box;
use alloc::vec::Vec;

use bytes::Bytes;

use crate::collections::{Map, Set};
pub use crate::format::keys::OBJECTS;
use crate::injected_bugs::{Bug, is_injected};
use crate::model::error::{ReadFault, RequestError, Unavailable, Unknown};
use crate::model::id::{BootCount, Incarnation, LogPosition, NodeId, PartitionId, RequestId};
use crate::model::message::CorrelationId;
use crate::model::message::eventual::EventualMessage;
use crate::model::request::Room;
use crate::model::request::eventual::{EventualReply, EventualRequest};
use crate::model::ring::layout::Layout;
use crate::model::settings::Settings;
use crate::model::time::{AgreedTime, HybridClock, Micros, Mono, Now, Stamp};
use crate::model::version::{Clock, Dot, Object};
use crate::outbox::Outbox;
use crate::requests::{Origin, Requests};
use crate::storage::Store;
use crate::storage::disk::Disk;
use crate::timers::earliest;

pub use anti_entropy::{ComparisonView, RepairView, TreeView};
pub use counters::{Counters, parse_reservation, parse_reservation_key};
use operation::{Intent, Operation, Phase, StandIns};
pub use partition_clock::{PartitionClocks, parse_clock_key};
pub(crate) use read::values_of;

/// The maximum number of operations that a node coordinates at a time.
pub const OPERATIONS_MAX: usize = 10_000;

/// The maximum number of bytes that may wait for a sync. Beyond that, writes are refused.
const UNSYNCED_MAX: u64 = 128 << 20;

/// The parts of the node that the eventual keyspace uses during a call.
pub struct Env<'a, D> {
    /// The time of the input.
    pub now: Now,
    /// The wall time that the members agree on, for lifetimes.
    pub time: AgreedTime,
    /// The current layout. This node is a member of it.
    pub layout: &'a Layout,
    /// The settings in force.
    pub settings: &'a Settings,
    /// The stamp of the latest change to them.
    pub settings_stamp: Stamp,
    /// The members that are linked and not suspected, including this node.
    pub reachable: &'a Set<NodeId>,
    /// The reachable members that are behind with the writes that they get.
    pub slow: &'a Set<NodeId>,
    /// The random id of this start, until all members have checked the data folder. Dots may then be in use already.
    pub unchecked_start: Option<u64>,
    /// The node's store.
    pub store: &'a mut Store,
    /// The disk that the store writes to.
    pub disk: &'a mut D,
    /// The source of stamps for new writes.
    pub clock: &'a mut HybridClock,
    /// Takes messages, replies and events.
    pub out: &'a mut Outbox,
}

/// The machine of the eventual keyspace on one node.
#[derive(Clone, Debug)]
pub struct Eventual {
    me: NodeId,
    actor: Incarnation,
    counters: Counters,
    operations: Requests<Box<Operation>>,
    hedging: hedging::Hedging,
    /// The keys that this node cannot read and is restoring from other replicas.
    restoring: Map<Bytes, repair::key::Restoring>,
    handoff: Option<handoff::HandOff>,
    hints: hints::Hints,
    unconfirmed: unconfirmed::Unconfirmed,
    trees: merkle::Trees,
    clocks: PartitionClocks,
    comparisons: anti_entropy::Comparisons,
    scans: Requests<scan::Scan>,
    recoveries: repair::partition::Recoveries,
    feed: feed::Feed,
    /// The bytes that hinted handoff and anti-entropy have sent and received.
    repair_bytes: u64,
    repair_throttle: throttle::Throttle,
}

impl Eventual {
    /// Creates the machine of a node that has just been opened, with the counters and clocks found in its data
    /// folder.
    #[must_use]
    pub fn new(
        me: NodeId,
        actor: Incarnation,
        boot: BootCount,
        counters: Counters,
        clocks: PartitionClocks,
    ) -> Self {
        Self {
            me,
            actor,
            counters,
            operations: Requests::new(actor, boot),
            hedging: hedging::Hedging::default(),
            restoring: Map::new(),
            handoff: None,
            hints: hints::Hints::default(),
            unconfirmed: unconfirmed::Unconfirmed::default(),
            trees: merkle::Trees::new(0),
            clocks,
            comparisons: anti_entropy::Comparisons::default(),
            scans: Requests::default(),
            recoveries: repair::partition::Recoveries::default(),
            feed: feed::Feed::new(actor, boot),
            repair_bytes: 0,
            repair_throttle: throttle::Throttle::default(),
        }
    }

    /// The number of client requests that wait for an answer.
    #[must_use]
    pub fn open_requests(&self) -> u64 {
        (self.operations.clients() + self.scans.len()) as u64
    }

    /// The number of operations in progress, including those that are answered and may still repair
    /// replicas.
    #[must_use]
    pub fn operations(&self) -> usize {
        self.operations.len()
    }

    /// Whether a request that this node has forwarded waits for the answer of a member.
    #[must_use]
    pub fn awaits(&self, node: NodeId) -> bool {
        self.operations
            .iter()
            .any(|(_, it)| matches!(it.phase, Phase::Forward { to, .. } if to == node))
    }

    /// Starts a client's read, write, scan or watch.
    pub fn on_request<D: Disk>(
        &mut self,
        env: &mut Env<'_, D>,
        id: RequestId,
        request: EventualRequest,
        room: Room,
    ) {
        match request {
            EventualRequest::Scan(request) => self.scan(env, id, request, room),
            request => self.start(env, Origin::Client(id), request, None, room),
        }
    }

    /// Forgets a client that no longer waits. A write that has begun continues.
    pub fn cancel(&mut self, id: RequestId) {
        self.operations.detach(id);
        self.scans.cancel(id);
        self.feed.cancel(id);
    }

    /// Handles a message from a member.
    pub fn on_message<D: Disk>(
        &mut self,
        env: &mut Env<'_, D>,
        from: NodeId,
        message: EventualMessage,
    ) {
        match message {
            EventualMessage::Store { correlation, epoch, key, object } => {
                self.on_store(env, from, correlation, epoch, &[(key, object)]);
            }
            EventualMessage::StoreBatch { correlation, epoch, objects } => {
                self.on_store(env, from, correlation, epoch, &objects);
            }
            EventualMessage::Stored { correlation, refused } => {
                self.on_stored(env, from, correlation, refused)
            }
            EventualMessage::Fetch { correlation, epoch, key, room, digest } => {
                self.on_fetch(env, from, correlation, epoch, &key, (room, digest))
            }
            EventualMessage::Fetched { correlation, object, seen } => {
                self.on_fetched(env, from, correlation, object, seen);
            }
            EventualMessage::FetchedEqual { correlation, seen } => {
                self.on_fetched_equal(env, from, correlation, seen);
            }
            EventualMessage::Forward { correlation, request, timeout, .. } => {
                self.on_forward(env, from, correlation, *request, timeout);
            }
            EventualMessage::Forwarded { correlation, result } => {
                self.on_forwarded(env, from, correlation, result.map(|reply| *reply));
            }
            EventualMessage::HandOff { correlation, epoch, objects } => {
                self.on_hand_off(env, from, correlation, epoch, &objects);
            }
            EventualMessage::HandOffClock { epoch, versions } => {
                self.on_clock(env, from, epoch, versions)
            }
            EventualMessage::HandedOff { correlation } => {
                self.on_handed_off(env, from, correlation)
            }
            EventualMessage::AntiEntropy(message) => self.on_anti_entropy(env, from, message),
            EventualMessage::Scanning(message) => self.on_scanning(env, from, message),
        }
    }

    /// Ends the requests that were forwarded over a lost link. Their outcome is unknown.
    pub fn on_link_down<D: Disk>(&mut self, env: &mut Env<'_, D>, peer: NodeId) {
        self.hints.interrupt();
        self.feed.on_link_down(env, peer);
        self.give_up_copies(env, peer);
        self.hedge_without(env, peer);
        let forwarded = self
            .operations
            .select(|it| matches!(it.phase, Phase::Forward { to, .. } if to == peer));
        for correlation in forwarded {
            self.finish(env, correlation, Err(Unknown::LinkLost.into()));
        }
    }

    /// Starts a write again if the message that forwarded it never left.
    pub fn on_unsent<D: Disk>(
        &mut self,
        env: &mut Env<'_, D>,
        peer: NodeId,
        message: EventualMessage,
    ) {
        let EventualMessage::Forward { correlation, request, .. } = message else { return };
        let operation = self.operations.get(&correlation);
        if operation.is_some_and(|it| matches!(it.phase, Phase::Forward { to, .. } if to == peer))
            && let Some(operation) = self.operations.remove(&correlation)
        {
            self.start(
                env,
                operation.origin,
                *request,
                Some(operation.deadline - env.now.mono),
                Room::ANY,
            );
        }
    }

    /// Repeats to a peer what may have been lost with its previous link.
    pub fn on_link_up<D: Disk>(&mut self, env: &mut Env<'_, D>, peer: NodeId) {
        for correlation in self.operations.select(|operation| !operation.answered) {
            self.repeat_requests(env, correlation, peer);
        }
        self.repeat_scans(env, peer);
        self.repeat_recovery(env, |owner| *owner == peer);
        self.comparisons.prefer(peer, env.now.mono + anti_entropy::CONFIRMATION);
    }

    /// Ends all operations, because this node is no longer a member.
    pub fn leave(&mut self, out: &mut Outbox) {
        for operation in self.operations.take_all() {
            if let (Origin::Client(id), false) = (operation.origin, operation.answered) {
                out.reply(id, operation.after, Err(operation.removal_error()));
            }
        }
        self.end_scans(out);
        self.feed.end_watches(out);
        self.restoring.clear();
        self.hedging = hedging::Hedging::default();
        self.handoff = None;
        self.hints = hints::Hints::default();
        self.unconfirmed = unconfirmed::Unconfirmed::default();
        self.trees = merkle::Trees::new(0);
        self.comparisons = anti_entropy::Comparisons::default();
        self.recoveries = repair::partition::Recoveries::default();
    }

    /// Continues open operations under a new layout, and begins this node's part of a move.
    pub fn on_layout<D: Disk>(&mut self, env: &mut Env<'_, D>) {
        for correlation in self.operations.select(|_| true) {
            self.follow_layout(env, correlation);
        }
        self.hedging.follow_layout(env.layout);
        self.follow_layout_in_scans(env);
        self.repeat_recovery(env, |_| true);
        self.follow_move(env);
        self.follow_layout_in_comparisons(env);
        self.follow_layout_in_hints(env);
    }

    /// When [`Self::on_timer`] is due.
    #[must_use]
    pub fn next_deadline(&self) -> Option<Mono> {
        let operation = earliest(self.operations.next_deadline(), self.hedging.next_deadline());
        let handoff = self.handoff.as_ref().and_then(handoff::HandOff::next_deadline);
        let background = earliest(self.comparisons.next_deadline(), self.hints.next_deadline());
        let background = earliest(background, self.recoveries.next_deadline());
        let background = earliest(background, self.unconfirmed.next_deadline());
        let background = earliest(background, self.feed.next_deadline());
        earliest(earliest(operation, handoff), earliest(background, self.next_scan_deadline()))
    }

    /// Ends operations that have timed out, and continues the work in the background.
    pub fn on_timer<D: Disk>(&mut self, env: &mut Env<'_, D>) {
        while let Some(correlation) = self.operations.pop_expired(env.now.mono) {
            self.expire(env, correlation);
        }
        self.hedge(env);
        self.continue_scans(env);
        self.feed.answer_watches(env);
        self.repeat_handoff(env);
        self.expire_copies(env);
        self.compare(env);
    }

    /// Loads what this node stores under a key, with the log position that it depends on. If it cannot
    /// be read, this records an event and returns an error.
    fn load<D: Disk>(
        env: &mut Env<'_, D>,
        partition: PartitionId,
        key: &[u8],
    ) -> Result<Option<(Object, LogPosition)>, ReadFault> {
        let found: Result<_, ReadFault> =
            match env.store.get_with(&object_key(partition, key), &*env.disk, decode) {
                Ok(found) => found.map(|(object, at)| Ok((object?, at))).transpose(),
                Err(fault) => Err(fault.into()),
            };
        found.inspect_err(|fault| env.out.event(fault.into()))
    }

    /// Reads what a node stores under a key, for an observer. Damage is not recorded.
    #[must_use]
    pub fn peek(
        store: &Store,
        disk: &impl Disk,
        partition: PartitionId,
        key: &[u8],
    ) -> Option<Object> {
        decode(&store.peek(&object_key(partition, key), disk).ok()??).ok()
    }

    /// Whether a node stores a write, or knows that it was replaced. For checkers.
    #[must_use]
    pub fn has_seen(
        store: &Store,
        disk: &impl Disk,
        (partition, key): (PartitionId, &[u8]),
        dot: Dot,
    ) -> bool {
        let clock = store.peek(&partition_clock::clock_key(partition), disk).ok().flatten();
        let seen = clock.and_then(|bytes| crate::format::decode::<Clock>(&bytes).ok());
        let object = Self::peek(store, disk, partition, key);
        seen.is_some_and(|seen| seen.covers(dot)) || object.is_some_and(|object| object.knows(dot))
    }

    fn on_forward<D: Disk>(
        &mut self,
        env: &mut Env<'_, D>,
        from: NodeId,
        correlation: CorrelationId,
        request: EventualRequest,
        timeout: Micros,
    ) {
        if let Some(origin) = self.operations.accept_forwarded(env.layout, from, correlation) {
            self.start(env, origin, request, Some(timeout), Room::ANY);
        }
    }

    fn on_forwarded<D: Disk>(
        &mut self,
        env: &mut Env<'_, D>,
        from: NodeId,
        correlation: CorrelationId,
        result: Result<EventualReply, RequestError>,
    ) {
        let Some(operation) = self.operations.get(&correlation) else {
            return self.feed.pass_on(env, correlation, result);
        };
        let Phase::Forward { to, refused } = &operation.phase else { return };
        match result {
            // A repeated refusal says nothing about the owner that has the write now.
            _ if *to != from => {}
            Err(error) => {
                let refused = [refused, &[from][..]].concat();
                self.pass_on_or_fail(env, correlation, error, refused);
            }
            reply => self.finish(env, correlation, reply),
        }
    }

    /// Starts an operation, or forwards it if it is a write that another node must coordinate.
    /// A `timeout` replaces that of the request: the client of a forwarded one has already waited.
    fn start<D: Disk>(
        &mut self,
        env: &mut Env<'_, D>,
        origin: Origin,
        request: EventualRequest,
        timeout: Option<Micros>,
        room: Room,
    ) {
        if let EventualRequest::Watch(request) = request {
            return self.watch(env, origin, request);
        }
        let operation = match Operation::new(env, self.me, origin, &request, timeout, room) {
            Ok(operation) if self.has_capacity(&operation, env.settings) => Box::new(operation),
            Ok(_) => return self.refuse(env, origin, RequestError::Busy),
            Err(error) => return self.refuse(env, origin, error),
        };
        let correlation = self.operations.new_correlation();
        let writes = operation.intent.writes();
        let forwards = !writes.is_empty() && !self.may_coordinate(env, &operation);
        if !writes.is_empty() && !forwards && must_wait(env, operation.partition) {
            return self.refuse(env, origin, RequestError::Busy);
        }
        let is_batch = writes.len() > 1;
        let reads_first = operation.intent.reads_first();
        self.operations.insert(correlation, operation);
        if forwards {
            self.forward(env, correlation, request);
        } else if !reads_first {
            self.begin_write(env, correlation, None);
        } else if is_batch {
            self.read_contexts(env, correlation);
        } else {
            self.begin_read(env, correlation);
        }
    }

    /// Answers a request that was not started.
    fn refuse<D: Disk>(&mut self, env: &mut Env<'_, D>, origin: Origin, error: RequestError) {
        match origin {
            Origin::Batch { correlation, .. } => self.finish(env, correlation, Err(error)),
            _ => operation::deliver(env, origin, None, LogPosition::START, Err(error)),
        }
    }

    /// Whether this node may coordinate a write: it is an owner, or it stands in while all owners are down.
    fn may_coordinate<D>(&self, env: &Env<'_, D>, operation: &Operation) -> bool {
        let partition = operation.partition;
        // A former owner has handed over its clock already, so nobody would learn of its later writes.
        let is_leaving = env.layout.moving.is_some()
            && matches!(operation.origin, Origin::Client(_))
            && !env.layout.owners(partition).contains(&self.me)
            && self.other_reachable_owner(env, partition, &[]).is_some();
        env.layout.writers(partition).contains(&self.me) && !is_leaving
            || operation.allows_stand_in_as_coordinator()
                && self.other_reachable_owner(env, partition, &[]).is_none()
                && StandIns::choose(env, partition).contains(self.me)
    }

    /// Whether another operation may start.
    fn has_capacity(&self, operation: &Operation, settings: &Settings) -> bool {
        self.operations.len() < OPERATIONS_MAX && self.operations.fits(operation.bytes(), settings)
    }

    /// An owner of a partition that can be reached, other than this node and those in `except`.
    fn other_reachable_owner<D>(
        &self,
        env: &Env<'_, D>,
        partition: PartitionId,
        except: &[NodeId],
    ) -> Option<NodeId> {
        let owners = env.layout.owners(partition);
        let is_available = |owner: &&NodeId| {
            **owner != self.me && !except.contains(owner) && env.reachable.contains(owner)
        };
        owners
            .iter()
            .filter(is_available)
            .min_by_key(|owner| env.layout.is_newcomer(**owner))
            .copied()
    }

    fn forward<D: Disk>(
        &mut self,
        env: &mut Env<'_, D>,
        correlation: CorrelationId,
        request: EventualRequest,
    ) {
        let Some(operation) = self.operations.get(&correlation) else { return };
        if let Origin::Peer(..) = operation.origin {
            return self.finish(env, correlation, Err(Unavailable::NotOwner.into()));
        }
        let target = self.other_reachable_owner(env, operation.partition, &[]).or_else(|| {
            let stand_in = StandIns::choose(env, operation.partition).nodes().next();
            stand_in.filter(|_| operation.allows_stand_in_as_coordinator())
        });
        match target {
            Some(to) => self.forward_to(env, correlation, request, to, Vec::new()),
            None => self.finish(env, correlation, Err(Unavailable::NoOwner.into())),
        }
    }

    fn forward_to<D: Disk>(
        &mut self,
        env: &mut Env<'_, D>,
        correlation: CorrelationId,
        request: EventualRequest,
        to: NodeId,
        refused: Vec<NodeId>,
    ) {
        let Some(operation) = self.operations.get_mut(&correlation) else { return };
        operation.phase = Phase::Forward { to, refused };
        let timeout = operation.deadline - env.now.mono;
        let partition = operation.partition;
        let epoch = env.layout.epoch;
        let message =
            EventualMessage::Forward { correlation, epoch, request: Box::new(request), timeout };
        env.out.send(to, Some(partition), LogPosition::START, message);
    }

    /// Continues an operation under a new layout. A read starts again with the current readers. A write
    /// is sent to the current writers that have not confirmed it.
    fn follow_layout<D: Disk>(&mut self, env: &mut Env<'_, D>, correlation: CorrelationId) {
        let Some(operation) = self.operations.get(&correlation) else { return };
        match operation.phase {
            Phase::Read | Phase::Repair(_) if !operation.answered => {
                let Some(operation) = self.operations.remove(&correlation) else { return };
                let before = correlation;
                let correlation = self.operations.new_correlation();
                if let Some(restoring) = self.restoring.get_mut(&operation.key)
                    && restoring.correlation == before
                {
                    restoring.correlation = correlation;
                }
                self.operations.insert(correlation, operation);
                self.begin_read(env, correlation);
            }
            Phase::Write(_) => self.resend_write(env, correlation),
            Phase::Read | Phase::Repair(_) | Phase::Forward { .. } | Phase::Contexts => {}
        }
    }

    /// Answers an operation and forgets it, unless late answers may still reveal stale replicas.
    fn finish<D: Disk>(
        &mut self,
        env: &mut Env<'_, D>,
        correlation: CorrelationId,
        result: Result<EventualReply, RequestError>,
    ) {
        let Some(operation) = self.operations.get_mut(&correlation) else { return };
        let for_batch = match operation.origin {
            Origin::Batch { correlation, write } => Some((correlation, write, result.clone())),
            _ => None,
        };
        operation.answer(env, result);
        self.unconfirmed.track(env, correlation, operation, &mut self.hints);
        let awaits_readers = operation.awaits_readers(env.reachable);
        if !awaits_readers {
            self.forget(correlation);
        } else if let Origin::Client(id) = operation.origin {
            self.operations.detach(id);
        }
        if let Some((batch, write, result)) = for_batch {
            self.on_context(env, batch, write, result);
        }
    }

    fn forget(&mut self, correlation: CorrelationId) {
        if let Some(operation) = self.operations.remove(&correlation)
            && matches!(operation.intent, Intent::Restore)
            && self.restoring.get(&operation.key).is_some_and(|it| it.correlation == correlation)
        {
            self.restoring.remove(&operation.key);
        }
    }

    fn expire<D: Disk>(&mut self, env: &mut Env<'_, D>, correlation: CorrelationId) {
        let Some(operation) = self.operations.get(&correlation) else { return };
        if operation.answered {
            self.repair_late_answers(env, correlation);
            if is_injected(Bug::AnsweredNeverRemoved) {
                return;
            }
        } else {
            let error = operation.timeout_error();
            self.finish(env, correlation, Err(error));
        }
        self.forget(correlation);
    }
}

/// Whether a new write must wait, because this node or another owner is behind with the earlier ones.
fn must_wait<D>(env: &Env<'_, D>, partition: PartitionId) -> bool {
    env.store.is_behind()
        || !env.slow.is_empty()
            && env.layout.writers(partition).iter().any(|owner| env.slow.contains(owner))
}

fn decode(bytes: &[u8]) -> Result<Object, ReadFault> {
    crate::format::decode(bytes).map_err(|_| UNDECODABLE)
}

const UNDECODABLE: ReadFault = ReadFault::Undecodable("an object of the eventual keyspace");

/// The key of an object in the store. It begins with the partition, so all objects of a partition are
/// adjacent.
#[must_use]
pub fn object_key(partition: PartitionId, key: &[u8]) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(3 + key.len());
    bytes.push(OBJECTS[0]);
    bytes.extend_from_slice(&partition.0.to_be_bytes());
    bytes.extend_from_slice(key);
    bytes
}

/// Splits the key of an object in the store into its partition and the client's key.
#[must_use]
pub fn parse_object_key(bytes: &[u8]) -> Option<(PartitionId, &[u8])> {
    match bytes {
        [first, high, low, key @ ..] if [*first] == *OBJECTS => {
            Some((PartitionId(u16::from_be_bytes([*high, *low])), key))
        }
        _ => None,
    }
}
