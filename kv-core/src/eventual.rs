//! The eventually consistent keyspace: Dynamo's quorums over dotted version vectors.
//!
//! The partition of a key determines its owners. A read asks them, waits for R answers, [merges](merge_copies) these
//! copies and repairs stale replicas. A write is coordinated by an owner, which names the write with a dot that is
//! never used again. That owner writes to its own log first, sends the merged object to the other owners, and waits
//! until W nodes have it on disk.
//!
//! # Example
//!
//! n1, n2 and n3 own `cart`, and R and W are 2. `milk@n1:1` is a value with its dot: the first write that n1 has
//! coordinated. In braces is the copy's clock: the writes that it has seen. The messages between n1 and n3 are late.
//!
//! ```text
//!          n1             n2                    n3
//! start    milk@n1:1      milk@n1:1             milk@n1:1
//!          {n1:1}         {n1:1}                {n1:1}
//!
//! step 1   eggs@n1:2      eggs@n1:2             unchanged
//!          {n1:2}         {n1:2}
//!
//! step 2   unchanged      eggs@n1:2 tea@n3:1    tea@n3:1
//!                         {n1:2, n3:1}          {n1:1, n3:1}
//! ```
//!
//! 1. A phone has read `milk`, and puts `eggs` at n1 with the context `{n1:1}`. That covers `milk`, which is replaced.
//! 2. A laptop has also read `milk`, and puts `tea` at n3. Neither write has seen the other, so n2 keeps both.
//!
//! Any two owners now hold both values between them. So a read returns `eggs` and `tea`, with the context
//! `{n1:2, n3:1}`, and a put with that context replaces both. If a late copy of `milk` arrives anywhere, it is
//! ignored, because every clock covers `n1:1`.
//!
//! # Invariants
//!
//! - **A dot names only one write.** `replica/dot_counters.rs` reserves counters on disk before anybody sees them.
//! - **An acknowledged write is on W disks,** or on those of all owners if there are fewer. Confirmations wait in the
//!   outbox, and `kv-sim/src/check/durability.rs` compares them with the disk.
//! - **A write replaces only values that its context covers, or that equal its own.** `Object::write` decides that,
//!   and `kv-sim/src/check/consistency/versions.rs` checks the answers. If the client has sent no context, the write
//!   covers what a read quorum and the coordinator hold.
//! - **Merging is commutative, associative and idempotent,** so owners that exchange their copies end up equal. A test
//!   in `model/version/tests.rs` checks this on random copies.
//!
//! # Parts
//!
//! The node calls [`Eventual`] with each input for this keyspace. `Eventual` only passes the input on to a part:
//!
//! - The [`replica`] is what this node holds. All other parts borrow it.
//! - The [`coordinator`] carries out reads and writes, and [`scan`] lists the keys of the whole keyspace.
//! - [`repair`] brings owners what they have missed or lost, and cleans up, in the background.
//! - [`partition_handoff`] sends objects to their new owners during a *move*, a change of the owners of partitions.
//!
//! An *object* is one node's copy of a key: its values and their clock. The *layout* says who the members are and
//! what each of them owns. Its number is the *epoch*.
//!
//! An operation has one of three outcomes: it succeeds, it fails without changing anything, or its
//! outcome is unknown. A write that does not reach W nodes in time is unknown: the copies that were made
//! remain, and later reads may find them.
//!
//! After DeCandia et al., "Dynamo" (2007), sections 4.4 to 4.7.

mod coordinator;
mod gathered_stores;
pub(crate) mod lookups;
mod merge_copies;
mod messages;
mod objects;
mod partition_handoff;
mod repair;
mod replica;
mod scan;
mod throttle;

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use self::coordinator::Coordinator;
use self::gathered_stores::Gathered;
use self::objects::decode;
use self::partition_handoff::HandOff;
use self::partition_handoff::receiving::ArrivingClocks;
use self::repair::Repairs;
use self::replica::Replica;
use self::replica::merkle::Tree;
use self::replica::partition_clock::clock_key;
use self::scan::Scans;
use crate::io::outbox::Outbox;
use crate::model::error::RequestError;
use crate::model::id::{
    BootCount, Epoch, FileId, Incarnation, NodeId, PartitionId, PrefetchId, RequestId,
};
use crate::model::message::CorrelationId;
use crate::model::message::eventual::EventualMessage;
use crate::model::request::ReplyLimit;
use crate::model::request::eventual::{EventualReply, EventualRequest};
use crate::model::ring::layout::Layout;
use crate::model::ring::moves::PhaseId;
use crate::model::settings::Settings;
use crate::model::time::{AgreedTime, ExpiryTime, HybridClock, Mono, Now, Stamp};
use crate::model::timers::earliest;
use crate::model::version::{Clock, Dot, Object};
use crate::peers;
use crate::peers::clock_jumps::ClockJumps;
use crate::peers::outdated_folders::UncheckedStart;
use crate::requests::{Forward, Origin, UnappliedWrite, Whose, Withdraw};
use crate::storage::Store;
use crate::storage::disk::Disk;

pub(crate) use self::merge_copies::record_of;
pub use self::objects::{object_key, parse_object_key};
pub use self::repair::view::{ComparisonView, RepairView, TreeView};
pub use self::replica::dot_counters::{Counters, parse_reservation, parse_reservation_key};
pub use self::replica::partition_clock::{PartitionClocks, parse_clock_key};
pub use crate::format::keys::OBJECTS;

/// The maximum number of operations that a node coordinates at a time.
pub const OPERATIONS_MAX: usize = 10_000;

/// The correlation id of a repair whose answer nobody waits for. Other requests to members have ids of their own, by
/// which their answers are recognized.
const UNAWAITED: CorrelationId = 0;

type Outcome = Result<EventualReply, RequestError>;

/// The parts of the node that the eventual keyspace uses during a call.
#[allow(missing_docs, reason = "the names of plain fields say what they are")]
pub struct Env<'a> {
    pub now: Now,
    /// The wall time that the members agree on, as a range from `earliest` to `latest`. It decides when values expire.
    pub time: AgreedTime,
    pub(crate) clock_jumps: &'a ClockJumps,
    /// The current layout. This node is a member of it.
    pub layout: &'a Layout,
    pub settings: &'a Settings,
    /// The stamp of the latest change to the settings.
    pub settings_stamp: Stamp,
    pub peers: &'a peers::View,
    /// `Some` until all members have checked that this node's data folder has not gone back in time, for example to an
    /// old snapshot of the disk. Until then, the next dots of this node may have been used before.
    pub unchecked: Option<UncheckedStart<'a>>,
    pub store: &'a mut Store,
    pub disk: &'a mut dyn Disk,
    /// The source of stamps for new writes.
    pub clock: &'a mut HybridClock,
    pub out: &'a mut Outbox,
}

impl<'a> Env<'a> {
    /// The time by which reads hide expired values.
    fn expiry_time(&self) -> ExpiryTime<'a> {
        self.clock_jumps.expiry_time(self.now, self.time.earliest)
    }

    /// The time up to which expired values may be removed for good. `None` while this node has yet to compare its wall
    /// clock with those of the other members, because its clock may be wrong.
    fn certain_time(&self) -> Option<ExpiryTime<'a>> {
        let is_certain = self.time.is_compared || self.layout.members.len() == 1;
        is_certain.then_some(self.expiry_time())
    }
}

/// The state machine of the eventual keyspace on one node.
#[derive(Clone, Debug)]
pub struct Eventual {
    replica: Replica,
    coordinator: Coordinator,
    scans: Scans,
    repairs: Repairs,
    /// The partitions that this node sends to their new owners.
    handoff: HandOff,
    /// The partition clocks that other members are handing over to this node. Such a clock records the writes that a
    /// node has seen in a whole partition, even those whose objects are gone.
    arriving_clocks: ArrivingClocks,
    /// Objects that have arrived together, and wait to be stored in one log record.
    gathered: Gathered,
}

/// The inputs from the node. `coordinator.with(..)` lends the coordinator the environment and the replica for one call.
/// The replica's `feed` is its list of recently changed keys, from which watches are answered. The coordinator's
/// `hints` are the writes that owners have missed, which the repairs deliver later.
impl Eventual {
    /// Creates the keyspace of a node that has just been opened, with the dot counters and partition clocks found in
    /// its data folder. `actor` is the name that the node puts into its dots, like `n1` in `n1:2`.
    #[must_use]
    pub fn new(
        me: NodeId,
        actor: Incarnation,
        boot: BootCount,
        counters: Counters,
        clocks: PartitionClocks,
    ) -> Self {
        Self {
            replica: Replica::new(me, actor, boot, counters, clocks),
            coordinator: Coordinator::default(),
            scans: Scans::default(),
            repairs: Repairs::default(),
            handoff: HandOff::default(),
            arriving_clocks: ArrivingClocks::default(),
            gathered: Gathered::default(),
        }
    }

    /// Starts a client's read, write, scan or watch.
    pub fn on_request(
        &mut self,
        env: &mut Env<'_>,
        id: RequestId,
        request: EventualRequest,
        reply_limit: ReplyLimit,
    ) {
        let Self { replica, coordinator, scans, .. } = self;
        match request {
            EventualRequest::Scan(request) => scans.start(env, replica, id, request, reply_limit),
            request => {
                coordinator.with(env, replica).start(Origin::Client(id), request, reply_limit)
            }
        }
    }

    /// Forgets a client that no longer waits. A write that has begun continues.
    pub fn cancel(&mut self, id: RequestId) {
        self.coordinator.cancel(id);
        self.scans.cancel(id);
        self.replica.feed.cancel(id);
    }

    /// Continues the operations, the scans and the recovery of a damaged partition that have waited for this disk read.
    pub fn on_prefetched(&mut self, env: &mut Env<'_>, read: PrefetchId) {
        self.coordinator.with(env, &mut self.replica).on_prefetched(read);
        self.scans.on_prefetched(env, &mut self.replica, read);
        self.repairs.recoveries.on_prefetched(env, &mut self.replica, read);
    }

    /// Ends the requests that were forwarded over a lost link. Their outcome is unknown.
    pub fn on_link_down(&mut self, env: &mut Env<'_>, peer: NodeId) {
        self.replica.feed.on_link_down(env, peer);
        self.coordinator.with(env, &mut self.replica).on_link_down(peer);
    }

    /// Starts a write again if the message that forwarded it never left.
    pub fn on_unsent(&mut self, env: &mut Env<'_>, peer: NodeId, message: EventualMessage) {
        self.coordinator.with(env, &mut self.replica).on_unsent(peer, message);
    }

    /// Repeats to a peer what may have been lost with its previous link.
    pub fn on_link_up(&mut self, env: &mut Env<'_>, peer: NodeId) {
        self.coordinator.with(env, &mut self.replica).on_link_up(peer);
        self.scans.ask_again(env, peer);
        self.repairs.on_link_up(env, &mut self.replica, peer);
        self.handoff.on_link_up(env.now.mono, peer);
    }

    /// Ends all operations, because this node is no longer a member.
    pub fn leave(&mut self, out: &mut Outbox) {
        self.coordinator.leave(out);
        self.scans.leave(out);
        self.replica.leave(out);
        self.repairs = Repairs::default();
        self.handoff = HandOff::default();
    }

    /// Continues open operations under a new layout, and begins this node's part of a move.
    pub fn on_layout(&mut self, env: &mut Env<'_>) {
        let Self { replica, coordinator, scans, repairs, handoff, .. } = self;
        replica.owner_changes.follow_layout(env.layout);
        coordinator.with(env, replica).follow_layout();
        scans.follow_layout(env, replica);
        replica.follow_layout(env.layout);
        repairs.follow_layout(env, replica, &mut coordinator.hints);
        handoff.follow_layout(env, replica);
    }

    /// When [`Self::on_timer`] is due.
    #[must_use]
    pub fn next_deadline(&self) -> Option<Mono> {
        let requests = earliest(self.coordinator.next_deadline(), self.scans.next_deadline());
        let background = earliest(self.repairs.next_deadline(), self.handoff.next_deadline());
        earliest(earliest(requests, self.replica.feed.next_deadline()), background)
    }

    /// Ends operations that have timed out, and continues the work in the background.
    pub fn on_timer(&mut self, env: &mut Env<'_>) {
        let Self { replica, coordinator, scans, repairs, handoff, .. } = self;
        coordinator.with(env, replica).on_timer();
        scans.on_timer(env, replica);
        replica.feed.answer_due_requests(env);
        handoff.on_timer(env, replica);

        let being_sent: Vec<PartitionId> = handoff.being_sent().collect();
        repairs.on_timer(env, replica, coordinator, &being_sent);
    }

    /// Reads again each partition that has objects in a damaged file. A partition that cannot be read is recovered.
    pub fn check_file(&mut self, file: FileId, store: &Store) {
        self.replica.check_file(file, store);
    }
}

/// Reports on the state of the keyspace.
impl Eventual {
    /// The epoch in which the current stage of a move began, once this node has done its part of that stage.
    #[must_use]
    pub fn stage_done(&self) -> Option<Epoch> {
        self.handoff.stage_done()
    }

    /// Takes the moving partitions that this node has sent to all their receivers since the last call.
    pub fn take_sent_partitions(&mut self) -> Vec<PhaseId> {
        self.handoff.take_sent()
    }

    /// Whether this node is in the middle of sending a partition.
    #[must_use]
    pub fn is_sending(&self) -> bool {
        self.handoff.being_sent().next().is_some()
    }

    /// The number of client requests that wait for an answer.
    #[must_use]
    pub fn open_requests(&self) -> u64 {
        (self.coordinator.waiting_clients() + self.scans.len()) as u64
    }

    /// The number of operations in progress, including those that are answered and may still repair
    /// replicas.
    #[must_use]
    pub fn operations(&self) -> usize {
        self.coordinator.operations()
    }

    /// Whether a request that this node has forwarded waits for the answer of a member.
    #[must_use]
    pub fn awaits(&self, node: NodeId) -> bool {
        self.coordinator.awaits(node)
    }

    /// Describes what this node has yet to repair.
    #[must_use]
    pub fn repairs(&self, layout: &Layout, reachable: &BTreeSet<NodeId>, now: Mono) -> RepairView {
        self.repairs.view(&self.replica, &self.coordinator.hints, layout, reachable, now)
    }

    /// The Merkle tree of a partition, with this number of buckets. `None` until it has been built.
    #[must_use]
    pub fn tree(&self, partition: PartitionId, buckets: usize) -> Option<TreeView> {
        let tree = self.replica.trees().get(partition)?;
        Some(TreeView { root: tree.root(), buckets: tree.buckets(buckets) })
    }

    /// The number of live keys in a partition.
    #[must_use]
    pub fn live_keys(&self, partition: PartitionId) -> u64 {
        self.replica.trees().get(partition).map_or(0, Tree::live_keys)
    }

    /// How many writes wait for each owner that has missed some.
    #[must_use]
    pub fn missed_writes(&self) -> Vec<(NodeId, u64)> {
        self.coordinator.hints.missed_writes()
    }

    /// Reads what a node stores under a key, for an observer. Damage is not recorded.
    #[must_use]
    pub fn peek(
        store: &Store,
        disk: &dyn Disk,
        partition: PartitionId,
        key: &[u8],
    ) -> Option<Object> {
        let bytes = store.peek(&object_key(partition, key), disk).ok().flatten()?;
        decode(&bytes).ok()
    }

    /// Whether a node stores a write, or knows that it was replaced. For checkers.
    #[must_use]
    pub fn has_seen(
        store: &Store,
        disk: &dyn Disk,
        partition: PartitionId,
        key: &[u8],
        dot: Dot,
    ) -> bool {
        // The object may be gone, if its tombstone was removed. Then only the partition's clock still covers the dot.
        let clock = store.peek(&clock_key(partition), disk).ok().flatten();
        let clock = clock.and_then(|bytes| crate::format::decode::<Clock>(&bytes).ok());
        let object = Self::peek(store, disk, partition, key);
        clock.is_some_and(|clock| clock.covers(dot))
            || object.is_some_and(|object| object.knows(dot))
    }

    pub(crate) fn check_invariants(&self) {
        self.replica.check_invariants();
        self.coordinator.check_invariants();
    }
}

// Through this trait, the node takes back waiting writes that have had no effect here, so that they can begin again.
impl Withdraw for Eventual {
    fn withdraw(&mut self, whose: Whose) -> Vec<UnappliedWrite> {
        self.coordinator.withdraw(whose)
    }

    fn find_write(&self, id: RequestId) -> Option<(UnappliedWrite, Option<Forward>)> {
        self.coordinator.find_write(id)
    }
}
