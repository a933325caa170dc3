//! The `strong` keyspace: linearizable reads and writes, with one Raft log per shard.
//!
//! Each key belongs to a shard ([`Layout::shard_of`]), and each shard is replicated by its own Raft group.
//!
//! Any node accepts any request. It carries out the request itself, or asks one node that can
//! ([`forward`]). A write becomes an entry of the shard's log, and is answered once the entry is applied to
//! the shard's state ([`state`]). Any replica can answer a read, after it has applied everything that was
//! committed when the read arrived ([`reading`]). A watch waits until a matching key changes
//! ([`watching`]). If a client numbers its writes, each of them is carried out at most once ([`sessions`]).
//!
//! These modules connect the shards with their Raft groups:
//!
//! - [`shard`] passes writes and reads to the groups, and applies what they have committed.
//! - [`placement`] creates and removes the shards of this node, and changes who votes in their groups.
//! - [`ticks`] appends the entries that delete what has expired, and that remove history.
//! - [`leaders`] spreads the leaderships over the members.
//! - [`snapshot`] makes and installs snapshots, for replicas that lack entries.
//! - [`compaction`] shortens their logs.
//! - [`recovery`] replaces damaged state with a snapshot, and state that differs from that of the other replicas.
//! - [`era`] lets a shard go on after it has lost its majority.
//! - [`full_disk`] refuses writes and entries while there is no space for them.
//! - [`offline`] applies the log of a stopped node, for a backup.
//!
//! Requests that arrive in one turn of the shell are appended to a log together: they wait for a timer that
//! is due immediately, and that the shell therefore fires at the end of the turn.
//!
//! Each request ends in one of three ways: it was carried out, it changed nothing, or its outcome is
//! unknown.
//!
//! Left out: moving keys between shards, and writes across shards.

mod clock;
mod command;
mod commits;
mod compaction;
mod era;
mod feed;
mod forward;
mod full_disk;
mod leaders;
mod offline;
mod operation;
mod placement;
mod reading;
mod recovery;
mod sessions;
mod shard;
mod shard_sets;
mod snapshot;
mod state;
mod store_key;
mod ticks;
mod watching;

use alloc::boxed::Box;
use alloc::vec::Vec;

pub use self::command::writes_in;
pub use self::offline::Remains;
use self::operation::Operation;
pub use self::placement::{NewShard, limits};
use self::shard::ShardReplica;
use self::shard_sets::ShardSets;
pub use self::store_key::{data as data_key, describe_key, value_of};
use crate::checks::Checks;
use crate::collections::{Map, Set};
use crate::model::id::{
    BootCount, Incarnation, Index, LogPosition, NodeId, Replica, RequestId, Revision, ShardId,
};
use crate::model::message::CorrelationId;
use crate::model::message::strong::StrongMessage;
use crate::model::request::Room;
use crate::model::request::strong::StrongRequest;
use crate::model::ring::layout::Layout;
use crate::model::settings::Settings;
use crate::model::time::{Micros, Mono, Now};
use crate::outbox::Outbox;
use crate::pins::Pins;
use crate::raft::Promises;
use crate::raft::groups::Groups;
use crate::requests::{Origin, Requests};
use crate::rng::Rng;
use crate::storage::disk::Disk;
use crate::storage::{Batch, Store, Unreadable};
use crate::timers::earliest;

/// The parts of the node that the strong keyspace uses during a call.
pub struct Env<'a, D> {
    /// The time of the input.
    pub now: Now,
    /// This node with its data folder, as Raft groups identify it.
    pub me: Replica,
    /// The current layout. It may no longer contain this node, which then still hands over its shards.
    pub layout: &'a Layout,
    /// The current settings.
    pub settings: &'a Settings,
    /// The members that are not suspected, including this node.
    pub reachable: &'a Set<NodeId>,
    /// The other members whose disks are full.
    pub full: &'a Set<NodeId>,
    /// The other reachable members whose disks or links are behind.
    pub slow: &'a Set<NodeId>,
    /// Whether this node's disk hangs, so that its replicas apply nothing.
    pub stalled: bool,
    /// The Raft groups of this node: one for each shard, and that of the cluster's metadata.
    pub groups: &'a mut Groups,
    /// The checks of these groups, which decide whether a replica may serve.
    pub checks: &'a mut Checks,
    /// The node's random number generator.
    pub rng: &'a mut Rng,
    /// The states that are pinned for backups.
    pub pins: &'a mut Pins,
    /// The node's store.
    pub store: &'a mut Store,
    /// The disk of the store.
    pub disk: &'a mut D,
    /// Where outputs go.
    pub out: &'a mut Outbox,
}

/// The strong keyspace on one node.
#[derive(Clone, Debug)]
pub struct Strong {
    me: NodeId,
    replicas: Map<ShardId, ShardReplica>,
    operations: Requests<Box<Operation>>,
    /// How many of the operations are watches.
    watches: usize,
    /// When each waiting operation is tried again.
    retries: Set<(Mono, CorrelationId)>,
    /// The requests sent to other nodes, each with the operation that it is for.
    attempts: Map<CorrelationId, CorrelationId>,
    last_round: u64,
    /// The messages to send at the end of the turn.
    outgoing: Map<NodeId, Vec<StrongMessage>>,
    shards: ShardSets,
    /// For the shards that this node has left, what their replicas had promised.
    promises: Map<ShardId, Promises>,
    /// Whether the leaders of shards must review who votes in their groups.
    review_due: bool,
    /// When the next tick is due.
    tick_at: Option<Mono>,
    /// The time of the last input.
    now: Mono,
    /// Whether something waits for the end of the turn, so that a timer is due immediately.
    has_turn_timer: bool,
    /// Whether that timer has fired, so that everything that has gathered in this turn can proceed.
    turn_ended: bool,
}

/// The maximum number of open operations on a node, not counting watches.
pub const OPERATIONS_MAX: usize = 20_000;

/// The maximum number of open watches on a node.
pub const WATCHES_MAX: usize = 1 << 17;

impl Strong {
    /// Creates the state of a node that was just opened. It holds no shards yet.
    #[must_use]
    pub fn new(me: NodeId, incarnation: Incarnation, boot: BootCount, now: Mono) -> Self {
        Self {
            me,
            replicas: Map::new(),
            operations: Requests::new(incarnation, boot),
            watches: 0,
            retries: Set::new(),
            attempts: Map::new(),
            last_round: 0,
            outgoing: Map::new(),
            shards: ShardSets::default(),
            promises: Map::new(),
            review_due: false,
            tick_at: None,
            now,
            has_turn_timer: false,
            turn_ended: false,
        }
    }

    /// Adds the removal of a shard's state from the store to a batch.
    fn remove(shard: ShardId, batch: &mut Batch) {
        let (start, end) = Self::range(shard);
        batch.remove_range(start, end);
    }

    /// About how many bytes the state of a shard takes in tables.
    fn bytes_in_tables(shard: ShardId, store: &Store) -> u64 {
        let (start, end) = Self::range(shard);
        store.table_bytes_in(&start, &end)
    }

    /// The range of store keys that contains the state of a shard. The end is exclusive.
    #[must_use]
    pub fn range(shard: ShardId) -> ([u8; 5], [u8; 6]) {
        (store_key::prefix(shard), store_key::end(shard))
    }

    /// The shards on this node.
    pub fn shards(&self) -> impl Iterator<Item = ShardId> + '_ {
        self.replicas.keys().copied()
    }

    /// The last entry of a shard that is applied here. `None` if this node does not hold the shard.
    #[must_use]
    pub fn applied(&self, shard: ShardId) -> Option<Index> {
        self.replicas.get(&shard).map(|replica| replica.state.applied())
    }

    /// How many revisions of a shard can be read here. `None` if this node does not hold the shard.
    #[must_use]
    pub fn revisions_kept(&self, shard: ShardId) -> Option<u64> {
        self.replicas.get(&shard).map(|replica| replica.state.revisions_kept())
    }

    /// The shards whose state is damaged, until a snapshot replaces it.
    #[must_use]
    pub fn damaged(&self) -> &Set<ShardId> {
        &self.shards.damaged
    }

    /// How many client sessions a shard remembers. `None` if this node does not hold the shard.
    #[must_use]
    pub fn sessions(&self, shard: ShardId) -> Option<u64> {
        self.replicas.get(&shard).map(|replica| replica.state.sessions() as u64)
    }

    /// How many requests of this node's clients are open.
    #[must_use]
    pub fn open_requests(&self) -> u64 {
        self.operations.clients() as u64
    }

    /// How many operations are open, including those for other nodes, but not watches.
    #[must_use]
    pub fn operations(&self) -> usize {
        self.operations.len() - self.watches
    }

    /// How many watches are open, including those for other nodes.
    #[must_use]
    pub fn watches(&self) -> usize {
        self.watches
    }

    /// Whether the store contains a key of any shard.
    pub fn has_keys(&self, store: &Store, disk: &impl Disk) -> Result<bool, Unreadable> {
        for shard in self.replicas.keys() {
            let data = store_key::kind(*shard, store_key::DATA);
            if store.scan_prefix(&data, &data).next(disk)?.is_some() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// The revision and the value under a key in the local state of a shard, which may be behind.
    pub fn peek(
        shard: ShardId,
        key: &[u8],
        store: &Store,
        disk: &impl Disk,
    ) -> Option<(Revision, Vec<u8>)> {
        let bytes = store.peek(&store_key::data(shard, key), disk).ok()??;
        store_key::Stored::decode(&bytes)
            .ok()
            .map(|stored| (stored.revision, stored.value.to_vec()))
    }

    /// A digest of a shard's state. It is equal on all replicas that have applied the same entries. It
    /// reads the whole state, so only tests and checkers use it.
    pub fn digest(shard: ShardId, store: &Store, disk: &impl Disk) -> Result<u64, Unreadable> {
        let mut rolling = crate::hash::Rolling::default();
        let (start, end) = (store_key::prefix(shard), store_key::end(shard));
        let mut scan = store.scan(&start, Some(&end), crate::storage::Direction::Forward);
        while let Some(item) = scan.next(disk)? {
            rolling.update(item.key);
            rolling.update(item.value);
        }
        Ok(rolling.value())
    }

    /// Handles a client's request.
    pub fn on_request<D: Disk>(
        &mut self,
        env: &mut Env<'_, D>,
        id: RequestId,
        request: StrongRequest,
        timeout: Option<Micros>,
        room: Room,
    ) {
        self.now = env.now.mono;
        self.start(env, Origin::Client(id), request, timeout, room);
    }

    /// Handles requests and answers from another member.
    pub fn on_messages<D: Disk>(
        &mut self,
        env: &mut Env<'_, D>,
        from: NodeId,
        messages: Vec<StrongMessage>,
    ) {
        self.now = env.now.mono;
        for message in messages {
            match message {
                StrongMessage::Forward { correlation, request, timeout, room } => {
                    if let Some(origin) =
                        self.operations.accept_forwarded(env.layout, from, correlation)
                    {
                        self.start(env, origin, *request, Some(timeout), room);
                    }
                }
                StrongMessage::Answer { correlation, result } => {
                    self.on_answer(env, from, correlation, result.map(|reply| *reply));
                }
            }
        }
    }

    /// Handles a client that no longer waits. A write that has begun continues.
    pub fn cancel(&mut self, id: RequestId) {
        let Some(correlation) = self.operations.detach(id) else { return };
        let Some(operation) = self.operations.get(&correlation) else { return };
        if let StrongRequest::Watch { shard, keys, .. } = &operation.request {
            if let Some(replica) = self.replicas.get_mut(shard) {
                replica.watches.remove(&keys.prefix(), correlation);
            }
            self.forget(correlation);
        }
    }

    /// Ends all operations, because this node is no longer a member.
    pub fn leave(&mut self, out: &mut Outbox) {
        for operation in self.operations.take_all() {
            if let Origin::Client(id) = operation.origin {
                out.reply(id, LogPosition::START, Err(operation.removal_error()));
            }
        }
        self.watches = 0;
        self.retries.clear();
        self.attempts.clear();
        self.outgoing.clear();
    }

    /// When [`Self::on_timer`] must be called next, if at all.
    #[must_use]
    pub fn next_deadline(&self) -> Option<Mono> {
        if self.has_turn_timer {
            return Some(self.now);
        }
        let retry = self.retries.first().map(|(at, _)| *at);
        let waiting = earliest(self.operations.next_deadline(), retry);
        earliest(waiting, earliest(self.next_step(), self.tick_at))
    }

    /// Handles the timers that have expired: operations time out or are tried again, and those that have
    /// gathered proceed.
    pub fn on_timer<D: Disk>(&mut self, env: &mut Env<'_, D>) {
        self.now = env.now.mono;
        self.turn_ended |= core::mem::take(&mut self.has_turn_timer);
        let now = env.now.mono;
        while let Some(&(at, correlation)) = self.retries.first()
            && at <= now
        {
            self.retries.pop_first();
            self.try_again(env, correlation);
        }
        while let Some(correlation) = self.operations.pop_expired(now) {
            self.expire(env, correlation);
        }
        self.make_snapshots(env.settings, env.store, &*env.disk);
    }
}
