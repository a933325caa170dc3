//! The `strong` keyspace: linearizable reads and writes, with one Raft log per shard.
//!
//! Each key belongs to a shard ([`Layout::shard_of`]), and each shard is replicated by its own Raft group.
//!
//! Any node accepts any request. It carries out the request itself, or asks one node that can
//! ([`requests`]). A write becomes an entry of the shard's log, and is answered once the entry is applied to
//! the shard's state ([`state`]). Any replica can answer a read, after it has applied everything that was
//! committed when the read arrived. A watch waits until a matching key changes.
//! If a client numbers its writes, each of them is carried out at most once ([`sessions`]).
//!
//! # Example
//!
//! A shard is at revision 7. Ann and Bob each put `ticket`, on the condition that it is absent. Ann's answer is lost,
//! so she repeats her write with the same number in her session.
//!
//! ```text
//! entry   command                       when applied                   revision
//! 20      ticket = Ann, if absent       stored                         8
//! 21      ticket = Bob, if absent       the condition fails            8
//! 22      Ann's write again             gets the answer of entry 20    8
//! ```
//!
//! # Invariants
//!
//! - **Replicas that have applied the same entries are equal.** [`state`] takes even the time from the log.
//!   `raft/consistency_checks.rs` compares running replicas.
//! - **A write changes all its keys at one revision, or none.** Its changes are collected first, and dropped if it is
//!   refused. `kv-sim/src/check/strong.rs` compares the answers with a model.
//! - **A read sees every write that was acknowledged before it began,** unless it asks for a stale or an earlier
//!   state. It waits for `Group::read`, and the simulator checks histories for linearizability.
//!
//! # Parts
//!
//! [`Strong`] only connects its parts:
//!
//! - [`requests`] owns the open reads, writes and watches, and their *attempts*: the single tries at carrying one out.
//! - [`shard`] owns the replicas on this node.
//! - [`placement`] creates and removes these replicas, and changes who votes in their groups. It also lets a shard
//!   go on after it has lost its majority.
//! - [`turn`] passes writes and reads to the groups, and [`apply`] takes what they have committed.
//! - [`prefetch`] names the blocks that reads and entries need, so that no other work waits for the disk.
//! - [`rebuild_replica`] replaces damaged state with a snapshot, and state that differs from that of the other
//!   replicas.
//! - [`full_disk`] refuses writes and entries while there is no space for them.
//! - [`replay_for_backup`] applies the log of a stopped node, for a backup.
//!
//! The node passes each input to a method of [`Strong`], together with an [`Env`] that lends it the store, the Raft
//! groups and the outbox. Afterwards, the node calls `submit`, which passes the queued work to the groups. It then lets
//! the groups write and send, and calls `process_results`, which applies what they have committed.
//!
//! Requests that arrive in one turn of the shell are appended to a log together. For that, they wait for a timer
//! that is due immediately. The shell looks at timers only after it has handled the queued inputs, so this timer marks
//! the end of the turn.
//!
//! Each request ends in one of three ways: it was carried out, it changed nothing, or its outcome is
//! unknown.
//!
//! Left out: moving keys between shards, and writes across shards.

mod apply;
mod command;
mod full_disk;
mod placement;
mod prefetch;
mod rebuild_replica;
mod replay_for_backup;
mod requests;
mod sessions;
mod shard;
mod state;
mod store_key;
mod turn;

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

pub use self::command::{Summary, summary_of, writes_in};
use self::full_disk::SpaceGuard;
use self::placement::Placement;
pub use self::placement::limits::limits;
pub use self::placement::{NewShard, create_shards};
pub use self::replay_for_backup::ReplayedShard;
use self::requests::Requests;
pub use self::requests::{OPERATIONS_MAX, WATCHES_MAX};
pub(crate) use self::shard::state_location::stream_of;
pub use self::shard::state_location::{digest, peek};
pub use self::shard::value_check::{ValueMismatch, check_large_values};
use self::shard::{Shards, state_location};
use self::store_key::{KIND_BYTES, PREFIX_BYTES};
pub use self::store_key::{ShownValue, data as data_key, describe_key, value_of};

use crate::io::outbox::Outbox;
use crate::model::id::{
    BootCount, GroupId, Incarnation, Index, LogPosition, NodeId, Replica, RequestId, ShardId,
};
use crate::model::message::cluster::ReplicaReport;
use crate::model::message::strong::StrongMessage;
use crate::model::request::ReplyLimit;
use crate::model::request::strong::StrongRequest;
use crate::model::ring::layout::Layout;
use crate::model::settings::Settings;
use crate::model::time::{Micros, Mono, Now};
use crate::peers;
use crate::primitives::rng::Rng;
use crate::raft::consistency_checks::Checks;
use crate::raft::groups::Groups;
use crate::raft::{Group, OpenError, Opened, RaftEvent};
use crate::requests::{Forward, Origin, UnappliedWrite, Whose, Withdraw};
use crate::storage::disk::Disk;
use crate::storage::pinned_snapshots::Pins;
use crate::storage::{Batch, Store, Unreadable};

/// The parts of the node that the strong keyspace uses during a call.
#[allow(missing_docs, reason = "the other fields are described by their types")]
pub struct Env<'a> {
    pub now: Now,
    /// This node with its data folder, as Raft groups identify it.
    pub me: Replica,
    /// The current layout. It may no longer contain this node, which then still hands over its shards.
    pub layout: &'a Layout,
    pub settings: &'a Settings,
    pub peers: &'a peers::View,
    /// Whether this node's disk hangs, so that its replicas apply nothing.
    pub stalled: bool,
    /// The Raft groups of this node: one for each shard, and that of the cluster's metadata.
    pub groups: &'a mut Groups,
    /// The comparisons of these groups' replicas with those on other nodes, which decide whether a replica may serve.
    pub checks: &'a mut Checks,
    pub rng: &'a mut Rng,
    /// The states that are pinned for backups.
    pub pins: &'a mut Pins,
    pub store: &'a mut Store,
    pub disk: &'a mut dyn Disk,
    pub out: &'a mut Outbox,
}

/// The strong keyspace on one node.
#[derive(Clone, Debug)]
pub struct Strong {
    requests: Requests,
    shards: Shards,
    placement: Placement,
    space: SpaceGuard,
    /// Set when the timer for the end of the turn fires, so that the queued reads, writes and messages proceed.
    /// `process_results` clears it.
    turn_ended: bool,
}

// Inputs.
impl Strong {
    /// Creates the state of a node that was just opened. It holds no shards yet.
    #[must_use]
    pub fn new(me: NodeId, incarnation: Incarnation, boot: BootCount, now: Mono) -> Self {
        Self {
            requests: Requests::new(me, incarnation, boot),
            shards: Shards::new(now),
            placement: Placement::default(),
            space: SpaceGuard::default(),
            turn_ended: false,
        }
    }

    /// Handles a client's request.
    pub fn on_request(
        &mut self,
        env: &mut Env<'_>,
        id: RequestId,
        request: StrongRequest,
        timeout: Option<Micros>,
        reply_limit: ReplyLimit,
    ) {
        // `shards` keeps the time of the latest input, for the methods that get no `Env`.
        self.shards.set_now(env.now.mono);
        self.requests.start(
            env,
            &mut self.shards,
            Origin::Client(id),
            request,
            timeout,
            reply_limit,
        );
    }

    /// Handles requests and answers from another member.
    pub fn on_messages(&mut self, env: &mut Env<'_>, from: NodeId, messages: Vec<StrongMessage>) {
        self.shards.set_now(env.now.mono);
        self.requests.on_messages(env, &mut self.shards, from, messages);
    }

    /// Retries the requests in a message to `peer` that could not be sent.
    pub fn on_unsent(&mut self, env: &mut Env<'_>, peer: NodeId, messages: &[StrongMessage]) {
        self.shards.set_now(env.now.mono);
        self.requests.on_unsent(env, &mut self.shards, peer, messages);
    }

    /// Handles a lost link. The requests sent over it have an unknown outcome.
    pub fn on_link_down(&mut self, env: &mut Env<'_>, peer: NodeId) {
        self.shards.set_now(env.now.mono);
        self.requests.fail_attempts(env, &mut self.shards, |node| node == peer);
    }

    /// Handles a direct link to `peer` that replaces a detour through other members. Messages on the detour still
    /// arrive, but newer ones may overtake them.
    pub fn on_new_path(&mut self, env: &mut Env<'_>, peer: NodeId) {
        self.requests.watches.on_new_path(env, &mut self.requests.operations, peer);
    }

    /// Handles a new layout. Nodes that are no longer members will not answer, and this one may get new shards.
    pub fn on_layout(&mut self, env: &mut Env<'_>) {
        self.shards.set_now(env.now.mono);
        let members = &env.layout.members;
        self.requests.fail_attempts(env, &mut self.shards, |node| !members.contains_key(&node));
        self.placement.follow_layout(env, &mut self.shards, &mut self.requests);
    }

    /// Handles a client that no longer waits. A write that has begun continues.
    pub fn cancel(&mut self, id: RequestId) {
        self.requests.cancel(&mut self.shards, id);
    }

    /// Ends all operations, because this node is no longer a member.
    pub fn leave(&mut self, out: &mut Outbox) {
        self.requests.leave(out);
    }

    /// Does the periodic work, such as creating and deleting replicas, and repeats what has failed before. Call this
    /// about once a second.
    pub fn review(&mut self, env: &mut Env<'_>) {
        self.placement.request_review();
        self.placement.follow_layout(env, &mut self.shards, &mut self.requests);
        self.placement.leave_shards(env, &mut self.shards, &mut self.requests);
        self.shards.review(env);
        // Forget the reads that have ended while they waited for the disk, which may hang.
        self.shards.forget_ended(|id| self.requests.is_open(id));
    }
}

// Opening, adding and removing shards.
impl Strong {
    /// Opens the shards that are in the store, and returns their Raft groups. `start` turns the stored part of each
    /// group into a running one.
    ///
    /// # Errors
    ///
    /// If the records that are needed to open a shard cannot be read or decoded.
    pub fn open(
        &mut self,
        me: Replica,
        store: &mut Store,
        disk: &dyn Disk,
        start: impl FnMut(Opened) -> Group,
    ) -> Result<Vec<Group>, OpenError> {
        self.placement.open(&mut self.shards, me, store, disk, start)
    }

    /// Adds the shards from [`create_shards`], once their batch is written. `at` is the log position after that batch.
    pub fn insert_shards(&mut self, env: &mut Env<'_>, shards: Vec<NewShard>, at: LogPosition) {
        placement::insert_shards(env, &mut self.shards, shards, at);
    }

    /// Removes all shards, because this node joins or founds another cluster. The caller writes the batch.
    pub fn forget_shards(&mut self, env: &mut Env<'_>, batch: &mut Batch) {
        self.shards.set_now(env.now.mono);
        self.placement.forget_shards(env, &mut self.shards, &mut self.requests, batch);
    }

    /// Whether [`Self::submit`] has to check that the members which the layout assigns to each shard are its voters.
    #[must_use]
    pub fn wants_review(&self) -> bool {
        self.placement.wants_review()
    }

    /// Notes an event of a Raft group that concerns who votes in it.
    pub fn on_raft_event(&mut self, group: GroupId, event: RaftEvent) {
        self.placement.on_raft_event(group, event);
    }
}

// What the node can ask.
impl Strong {
    /// Describes the replicas on this node, so that another node can find out which shards have lost their majority.
    pub fn report_replicas(&self, groups: &Groups) -> Vec<ReplicaReport> {
        placement::lost_majority::report_replicas(groups, &self.shards)
    }

    /// Whether a read or write waits for the answer of a node.
    #[must_use]
    pub fn awaits(&self, node: NodeId) -> bool {
        self.requests.operations.awaits(node)
    }

    /// The range of store keys that contains the state of a shard. The end is exclusive.
    #[must_use]
    pub fn range(shard: ShardId) -> ([u8; PREFIX_BYTES], [u8; KIND_BYTES]) {
        state_location::range(shard)
    }

    /// The shards on this node.
    pub fn shards(&self) -> impl Iterator<Item = ShardId> + '_ {
        self.shards.ids()
    }

    /// The shards whose state is damaged, until a snapshot replaces it.
    #[must_use]
    pub fn damaged(&self) -> &BTreeSet<ShardId> {
        self.shards.damage.shards()
    }

    /// How many operations are open, including those for other nodes, but not watches.
    #[must_use]
    pub fn operations(&self) -> usize {
        self.requests.operations.len()
    }

    /// How many watches are open, including those for other nodes.
    #[must_use]
    pub fn watches(&self) -> usize {
        self.requests.watches.len()
    }

    /// How many requests of this node's clients are open.
    #[must_use]
    pub fn open_requests(&self) -> u64 {
        self.requests.clients() as u64
    }

    /// The last entry of a shard that is applied here. `None` if this node does not hold the shard.
    #[must_use]
    pub fn applied(&self, shard: ShardId) -> Option<Index> {
        self.shards.get(shard).map(|replica| replica.state().applied())
    }

    /// How many revisions of a shard can be read here. `None` if this node does not hold the shard.
    #[must_use]
    pub fn revisions_kept(&self, shard: ShardId) -> Option<u64> {
        self.shards.get(shard).map(|replica| replica.state().revisions_kept())
    }

    /// Whether the store contains a key of any shard.
    ///
    /// # Errors
    ///
    /// If the data of a shard cannot be read.
    pub fn has_keys(&self, store: &Store, disk: &dyn Disk) -> Result<bool, Unreadable> {
        for shard in self.shards() {
            let data = store_key::kind(shard, store_key::DATA);
            if store.scan_prefix(&data, &data).next(disk)?.is_some() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    pub(crate) fn check_invariants(&self, groups: &Groups) {
        self.shards.check_invariants(groups);
        self.requests.check_invariants();
    }
}

// Through this trait, the node takes back waiting writes that have had no effect here, so that they can begin again.
impl Withdraw for Strong {
    fn withdraw(&mut self, whose: Whose) -> Vec<UnappliedWrite> {
        self.requests.operations.withdraw(whose)
    }

    fn find_write(&self, id: RequestId) -> Option<(UnappliedWrite, Option<Forward>)> {
        self.requests.operations.find_write(id)
    }
}
