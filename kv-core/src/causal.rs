//! The causally consistent keyspace: no client sees an effect without its cause.
//!
//! One rule gives this guarantee, whatever the shards are and whoever knows them: a replica serves a request
//! only if it has everything in the request's context that concerns the key's partition ([`replica`]). Until
//! then, the request waits ([`wait_or_forward`]).
//!
//! # Example
//!
//! n1 and n2 replicate the shard of `photo`, and n3 and n4 that of `album`. `n1:1` is the first write that n1 has
//! taken. Its broadcast to n2 is late.
//!
//! ```text
//! client  request      at   context sent    result                     context returned
//! Ann     put photo    n1   {}              stored as n1:1             {n1:1}
//! Ann     put album    n3   {n1:1}          stored as n3:1             {n1:1, n3:1}
//! Bob     get album    n3   {}              Ann's album                {n1:1, n3:1}
//! Bob     get photo    n2   {n1:1, n3:1}    waits, as n2 lacks n1:1
//!                                           then Ann's photo           {n1:1, n3:1}
//! ```
//!
//! n3 does not wait for `n1:1`, which belongs to another shard. It stores that dependency with the album, and so Bob
//! gets it. Without his context, n2 would have told him at once that there is no photo.
//!
//! # Invariants
//!
//! - **No answer is older than the request's context.** `Replica::access` checks that before it reads.
//! - **A replica's writes are numbered without gaps, and it reports only what it has stored.** [`state`] writes the
//!   counters in the same batch as the values, and answers wait until that batch is durable.
//! - **A write outranks all that it depends on.** `Replica::new_version` gives it a later stamp.
//! - **Replicas with the same writes hold the same values.** `Claims::merge` keeps the highest rank of each key,
//!   whatever the order of arrival.
//!
//! `kv-sim/src/check/consistency/causal.rs` checks the answers without looking at contexts, and
//! `kv-sim/src/check/causal.rs` checks that replicas agree in the end.
//!
//! # Terms
//!
//! A *dot*, such as `n1:1`, names a write by its *actor*, the replica that took it, and by that actor's counter. A
//! *context* has the latest dot of each actor that a client depends on.
//!
//! A *generation* is the period between two changes of the shards or the members. Each has new counters, and begins
//! with the replicas copying their partitions. It is *settled* once all have finished. A node's *claims* are its stored
//! record of which writes it has, and which partitions it serves. A write is *held* while what it depends on has yet to
//! arrive.
//!
//! A replica that *copies* its partitions fetches their contents from other nodes, in *pages*. A *stamp* is the time of
//! a write, by which the writes of one key are ranked. The *tick* is the periodic timer, which repeats what has failed.
//!
//! # Parts
//!
//! Most of the code only makes sure that a wait ends:
//!
//! - A replica sends a write to the others of its shard once it is on its own disk. They apply it after what it depends
//!   on ([`broadcast`]), and ask each other for what they lack ([`inquiries`]).
//! - Writers pause for a replica whose disk cannot keep up with them ([`delivery`]).
//! - A replica that is far behind, or begins a new generation, copies its partitions ([`partition_transfer`]).
//! - A node with a damaged table no longer knows what it has, so it copies its partitions, too ([`state`]).
//!
//! The other parts each have one task:
//!
//! - The answer to a write waits for a second disk, if there is one ([`second_disk`]).
//! - A complete scan waits for the writes of all replicas ([`scan_barrier`]).
//! - A node knows how far it is behind ([`lag`]).
//! - Once every replica has a write, contexts leave it out ([`stable_writes`]). If that write is a delete, the stores
//!   drop it, too ([`tombstones`]).
//! - Shards change through the metadata group ([`reshard_proposals`]).
//!
//! Until somebody uses the keyspace, it has no shards, no timers and no messages.
//!
//! The node calls [`Causal`] with each input for this keyspace, and `Causal` passes it on: the [`Router`] has the
//! requests that wait, the [`Replica`] has the data, and the [`Proposer`] has the changes of the shards.
//!
//! After Ladin et al., "Providing High Availability Using Lazy Replication" (1992), and Lloyd et al., "Don't
//! Settle for Eventual" (2011).

mod broadcast;
mod delivery;
mod inquiries;
mod lag;
pub(crate) mod lookups;
mod pacing;
mod partition_transfer;
mod replica;
mod reshard_proposals;
mod scan_barrier;
mod second_disk;
mod stable_writes;
mod state;
pub mod stored;
mod timers;
mod tombstones;
mod wait_or_forward;

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use crate::io::outbox::Outbox;
use crate::model::causality::{Actor, Seen};
use crate::model::id::{
    BootCount, FileId, Generation, Incarnation, LogPosition, NodeId, PrefetchId, RequestId,
};
use crate::model::limit::Limit;
use crate::model::message::causal::CausalMessage;
use crate::model::message::correlation_base;
use crate::model::message::{Hello, Message};
use crate::model::request::causal::{CausalReply, CausalRequest};
use crate::model::request::{Reply, ReplyLimit};
use crate::model::ring::layout::Layout;
use crate::model::ring::sharding::ShardingChange;
use crate::model::settings::Settings;
use crate::model::time::{HybridClock, Micros, Mono, Now};
use crate::model::timers::earliest;
use crate::peers;
use crate::requests::{Forward, Origin, UnappliedWrite, Whose, Withdraw, rules};
use crate::storage::disk::Disk;
use crate::storage::pinned_snapshots::Pins;
use crate::storage::{Store, Waits};
use partition_transfer::{Page, PageId, PageRequest};
use replica::Replica;
use reshard_proposals::Proposer;
use wait_or_forward::{NewOperation, Router};

/// The maximum number of requests that wait on a node.
pub const OPERATIONS_MAX: usize = 10_000;

/// How many of the `OPERATIONS_MAX` requests are reserved for changes of the sharding.
const CHANGES_MAX: usize = 100;

/// The generation of a keyspace that has no shards yet.
const BEFORE_FIRST_USE: Generation = Generation(0);

/// The size after which a list of writes continues in another message, in bytes.
const MESSAGE_BYTES: Limit = Limit { usual: 512 << 10, lowest: 2 << 10 };

/// The parts of the node that the causal keyspace uses during a call.
#[allow(missing_docs, reason = "the names of plain fields say what they are")]
pub struct Env<'a> {
    pub now: Now,

    /// The current layout. This node is a member of it.
    pub layout: &'a Layout,

    pub settings: &'a Settings,
    pub peers: &'a peers::View,

    /// The first message of each node that has a link to this one. It names that node's data folder.
    pub linked: &'a BTreeMap<NodeId, Hello>,

    /// A random id of this start of the node, or `None` once all members have checked its data folder.
    ///
    /// A folder that was restored from an old copy has forgotten its latest writes. Until the check rules that out, the
    /// next dots of this node may have been used before.
    pub unchecked_start: Option<u64>,

    pub store: &'a mut Store,
    pub disk: &'a mut dyn Disk,

    /// The source of stamps for new writes.
    pub clock: &'a mut HybridClock,

    /// The snapshots of the store that backups are reading.
    pub pins: &'a mut Pins,
    pub out: &'a mut Outbox,
}

/// The causal keyspace on one node.
#[derive(Clone, Debug, Default)]
pub struct Causal {
    replica: Replica,
    router: Router,
    proposer: Proposer,
}

/// Requests, messages and timers.
impl Causal {
    /// Creates the keyspace of a node that has just been opened.
    #[must_use]
    pub fn new(me: NodeId, incarnation: Incarnation, boot: BootCount) -> Self {
        Self { replica: Replica::new(me, correlation_base(incarnation, boot)), ..Self::default() }
    }

    /// Starts a client's request.
    pub fn on_request(
        &mut self,
        env: &mut Env<'_>,
        id: RequestId,
        request: CausalRequest,
        timeout: Option<Micros>,
        reply_limit: ReplyLimit,
    ) {
        let timeout = rules::timeout(timeout, env.settings);

        // Requests that change the shards go to the metadata group. All others go to a replica.
        let change = match request {
            CausalRequest::Reshard(count) => {
                reshard_proposals::change_for_shard_count(env, count as usize)
            }
            CausalRequest::Change(change) => Ok(change),
            request => {
                let operation =
                    NewOperation { origin: Origin::Client(id), request, timeout, reply_limit };
                return self.start(env, operation);
            }
        };

        match change.and_then(|change| self.proposer.request(env, id, change, timeout)) {
            // The tick repeats the proposal until the layout contains it.
            Ok(()) => self.replica.timers.tick_soon(env.now.mono),
            Err(error) => env.out.reply(id, LogPosition::START, Err(error)),
        }
    }

    /// Starts a read, write or scan. If the keyspace is unused so far, the first read or write proposes to create
    /// shards.
    fn start(&mut self, env: &mut Env<'_>, operation: NewOperation) {
        let needs_first_shards = self.router.start(env, &mut self.replica, operation);
        if needs_first_shards {
            self.proposer.start_keyspace();
        }
    }

    /// Handles a message from a member. If that needs data from the disk, nothing is done, and `waits`
    /// [names the read](Waits::awaited). The caller must then pass the message again once the read has ended.
    pub fn on_message(
        &mut self,
        env: &mut Env<'_>,
        from: NodeId,
        message: CausalMessage,
        waits: &mut Waits,
    ) {
        let Self { replica, router, .. } = self;
        let claims = replica.claims();
        let is_current =
            |generation| claims.takes_part() && generation == claims.state().generation;
        let is_unused_for_both = |generation| {
            generation == BEFORE_FIRST_USE && env.layout.causal.generation == BEFORE_FIRST_USE
        };

        match message {
            CausalMessage::Forward { correlation, request, timeout, reply_limit } => {
                let origin = Origin::Peer(from, correlation);
                let timeout = rules::timeout(Some(timeout), env.settings);
                self.start(env, NewOperation { origin, request: *request, timeout, reply_limit });
            }
            CausalMessage::Answer { correlation, result } => {
                router.on_answer(env, from, correlation, result)
            }
            CausalMessage::WrittenTwice { correlation, mut reply } => {
                reply.has_second_copy = true;
                let result = Ok(Reply::Causal(CausalReply::Key(reply)));
                router.on_answer(env, from, correlation, Some(Box::new(result)));
            }
            // Another replica confirms writes of this one, which may be of an earlier generation.
            CausalMessage::Stored(seen) => router.on_stored(env, &seen),
            // Another replica sends new writes.
            CausalMessage::Updates(updates) if claims.is_replica() => {
                replica.on_updates(env, updates, waits);
                router.resume(env, replica);
                // A held write lacks what it depends on. The next tick asks the other replicas for that.
                let has_held_writes = replica.held().next().is_some();
                if has_held_writes {
                    replica.timers.tick_soon(env.now.mono);
                }
            }
            // Another replica reports what it has, and wants what it lacks.
            CausalMessage::Have(generation, seen) if is_current(generation) => {
                replica.on_have(env, from, *seen);
            }
            // This replica lacks writes that the sender no longer has in memory, so it copies its partitions instead.
            CausalMessage::Behind => replica.copy_from(env, from),
            // Another replica asks for a page of this node's writes, from `start` on.
            CausalMessage::Copy { correlation, generation, start, seen }
                if is_current(generation) =>
            {
                let request = PageRequest { start, seen: *seen, keys_outside: None };
                replica.on_copy(env, PageId { peer: from, correlation }, &request, waits);
            }
            CausalMessage::CopyWithKeys { correlation, generation, start, seen, served }
                if is_current(generation) =>
            {
                let request = PageRequest { start, seen: *seen, keys_outside: Some(served) };
                replica.on_copy(env, PageId { peer: from, correlation }, &request, waits);
            }
            // The answers to this node's own requests for pages.
            CausalMessage::Page { correlation, updates, next, seen } => {
                let page = Page { updates, omitted: Vec::new(), next };
                self.on_page(env, PageId { peer: from, correlation }, page, &seen, waits);
            }
            CausalMessage::PageWithKeys { correlation, updates, omitted, next, seen } => {
                let page = Page { updates, omitted, next };
                self.on_page(env, PageId { peer: from, correlation }, page, &seen, waits);
            }
            // The sender names the writes that every replica has.
            CausalMessage::Stable(generation, writes) if is_current(generation) => {
                replica.on_stable(&writes);
            }
            // A complete scan asks which writes this node has.
            CausalMessage::AskLatest { correlation, generation }
                if is_current(generation) || is_unused_for_both(generation) =>
            {
                let seen = Box::new(claims.state().seen.clone());
                send(env.out, from, claims.state_at(), CausalMessage::Latest { correlation, seen });
            }
            CausalMessage::Latest { correlation, seen } => {
                router.on_latest(env, replica, from, correlation, &seen)
            }
            // These are for another generation. The sender tries again, and by then both may be in the same one.
            CausalMessage::Updates(_)
            | CausalMessage::Have(..)
            | CausalMessage::Copy { .. }
            | CausalMessage::CopyWithKeys { .. }
            | CausalMessage::Stable(..)
            | CausalMessage::AskLatest { .. } => {}
        }
    }

    /// Stores a page of a copy. Requests that wait for the copy continue after its last page.
    fn on_page(
        &mut self,
        env: &mut Env<'_>,
        id: PageId,
        page: Page,
        seen: &Seen,
        waits: &mut Waits,
    ) {
        let has_copy_ended = self.replica.on_page(env, id, page, seen, waits);
        if has_copy_ended {
            self.router.resume(env, &mut self.replica);
        }
    }

    /// Continues the scans and held writes that have waited for a read from the disk.
    pub fn on_prefetched(&mut self, env: &mut Env<'_>, read: PrefetchId) {
        let has_applied_writes = self.replica.on_prefetched(env, read);
        if has_applied_writes {
            self.router.resume(env, &mut self.replica);
        }
        self.router.on_prefetched(env, &mut self.replica, read);
    }

    /// Whether a message shows that another replica has a write of this node which this node lacks. This node's data
    /// folder is then an old copy, and the node would give the dot of that write to a new one.
    #[must_use]
    pub fn proves_loss(&self, message: &CausalMessage) -> bool {
        let claims = self.replica.claims();
        let CausalMessage::Have(generation, seen) = message else { return false };
        let Some(me) = claims.actor() else { return false };

        // The counter of this node's next write: by its own records, and by the writes that the sender has seen.
        let next_here = || claims.state().next_dot(me).counter;
        let next_there = || seen.at(me.span.start).next(me).counter;
        *generation == me.generation && next_here() < next_there()
    }

    /// Continues under a new layout. It may have other shards, or only say how far the replicas have got with copying.
    pub fn on_layout(&mut self, env: &mut Env<'_>) {
        self.replica.follow_layout(env);
        self.proposer.answer_finished(env);
        self.router.resume(env, &mut self.replica);
        if !env.layout.causal.shards.is_empty() {
            self.replica.timers.tick_soon(env.now.mono);
        }
    }

    /// When [`Self::on_timer`] is due.
    #[must_use]
    pub fn next_deadline(&self) -> Option<Mono> {
        earliest(self.replica.timers.next_deadline(), self.router.next_deadline())
    }

    /// Broadcasts the writes that have collected during this turn of the shell. If the tick is due, also repeats what
    /// has not succeeded yet.
    pub fn on_timer(&mut self, env: &mut Env<'_>) {
        let now = env.now.mono;

        let has_turn_ended = self.replica.timers.take_due_turn_end(now);
        if has_turn_ended {
            self.replica.end_turn(env);
        }

        self.router.answer_overdue_writes(env);

        let is_tick_due = self.replica.timers.take_due_tick(now);
        if is_tick_due {
            self.tick(env);
        }
    }

    /// Repeats what has not succeeded yet, ends the waits that took too long, and plans the next tick.
    fn tick(&mut self, env: &mut Env<'_>) {
        let now = env.now.mono;
        let sharding = &env.layout.causal;

        self.replica.tick(env);
        self.router.expire(env, &mut self.replica);
        self.router.resume(env, &mut self.replica);
        self.proposer.answer_finished(env);
        self.proposer.repeat_proposals(env, self.replica.claims(), self.router.needs_shards());

        // Tick often while anything waits, rarely while the keyspace is idle, and not at all while it is unused.
        if self.operations() > 0 || self.held() > 0 || !sharding.is_settled() {
            self.replica.timers.tick_soon(now);
        } else if !sharding.shards.is_empty() {
            self.replica.timers.tick_later(now);
        }
    }

    /// Chooses another replica for a request if the message that forwarded it never left.
    pub fn on_unsent(&mut self, env: &mut Env<'_>, peer: NodeId, message: &CausalMessage) {
        if let CausalMessage::Forward { correlation, .. } = message {
            let not_taken = None;
            self.router.on_answer(env, peer, *correlation, not_taken);
            self.router.resume(env, &mut self.replica);
        }
    }

    /// Stops waiting for the answers of a replica, because the link to it was lost.
    pub fn on_link_down(&mut self, env: &mut Env<'_>, peer: NodeId) {
        self.router.on_link_down(env, &mut self.replica, peer);
    }

    /// Handles damage that a check in the background has found in a table.
    pub fn on_damaged_file(&mut self, env: &mut Env<'_>, file: FileId) {
        let (start, end) = stored::whole_range();
        if self.replica.claims().takes_part() && env.store.uses_file(file, &start, &end) {
            self.replica.on_damage(env);
        }
    }

    /// Takes the changes that the node should propose to the metadata group. They are repeated if they fail.
    pub fn take_proposals(&mut self) -> Vec<ShardingChange> {
        self.proposer.take_proposals()
    }

    /// Forgets a client that no longer waits.
    pub fn cancel(&mut self, id: RequestId) {
        self.router.cancel(id);
        self.proposer.cancel(id);
    }

    /// Ends all requests, because this node is no longer a member.
    pub fn leave(&mut self, out: &mut Outbox) {
        self.router.give_up_all(out);
        self.proposer.give_up_all(out);
        self.replica.leave();
    }
}

/// Reports on the state of the keyspace.
impl Causal {
    /// The number of requests that wait.
    #[must_use]
    pub fn operations(&self) -> usize {
        self.router.len() + self.proposer.len()
    }

    /// Whether a request that this node has forwarded waits for the answer of a member.
    #[must_use]
    pub fn awaits(&self, node: NodeId) -> bool {
        self.router.awaits(node)
    }

    /// Whether other replicas' writes arrive faster than this node's disk can read the values that they replace.
    #[must_use]
    pub fn is_disk_behind(&self) -> bool {
        self.replica.is_disk_behind()
    }

    /// The number of writes that have arrived before what they depend on.
    #[must_use]
    pub fn held(&self) -> usize {
        self.replica.held().count()
    }

    /// The number of writes that another replica has reported and this one lacks.
    #[must_use]
    pub fn lag(&self) -> u64 {
        self.replica.lag().lacked_writes(self.replica.claims())
    }

    /// Whether this replica does not keep up with another one that is up.
    #[must_use]
    pub fn is_behind(&self, layout: &Layout, is_up: impl Fn(NodeId) -> bool) -> bool {
        self.replica.lag().is_behind(self.replica.claims(), layout, is_up)
    }

    pub(crate) fn check_invariants(&self) {
        self.replica.check_invariants();
        self.router.check_invariants();
    }
}

impl Withdraw for Causal {
    fn withdraw(&mut self, whose: Whose) -> Vec<UnappliedWrite> {
        self.router.withdraw(whose)
    }

    fn find_write(&self, id: RequestId) -> Option<(UnappliedWrite, Option<Forward>)> {
        self.router.find_write(id)
    }
}

/// The member that writes as an actor of the current generation.
fn author_of(env: &Env<'_>, actor: Actor) -> Option<NodeId> {
    env.layout.causal.replicas(actor.span.start).nth(actor.usual().replica.into())
}

/// Sends a message once the log is durable up to `after`.
fn send(out: &mut Outbox, to: NodeId, after: LogPosition, message: CausalMessage) {
    out.send_unordered(to, after, Message::Causal(message));
}
