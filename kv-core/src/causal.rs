//! The causally consistent keyspace: no client sees an effect without its cause.
//!
//! One rule gives this guarantee, whatever the shards are and whoever knows them: a replica serves a request
//! only if it has everything in the request's context that concerns the key's partition ([`serve`]). Until
//! then, the request waits ([`forward`]). All else only makes sure that the wait ends:
//!
//! - A replica acknowledges a write once it is on its own disk, and sends it to the others of its shard. They
//!   apply it after what it depends on, and ask each other for what they lack ([`broadcast`]).
//! - A replica that is far behind, or begins a new generation, copies its partitions ([`copy`]).
//! - A node with a damaged table gives up all claims, and copies them, too ([`state`]).
//!
//! A complete scan waits for the writes of all replicas ([`barrier`]). A node knows how far it is behind ([`lag`]).
//! Contexts drop what every replica has ([`stable`]), and stores drop the deletes among it ([`tombstones`]).
//! Shards change through the metadata group ([`changes`]). Until somebody uses the keyspace, it has no shards,
//! no timers and no messages.
//!
//! After Ladin et al., "Providing High Availability Using Lazy Replication" (1992), and Lloyd et al., "Don't
//! Settle for Eventual" (2011).

mod barrier;
mod broadcast;
mod changes;
mod copy;
mod forward;
mod lag;
mod serve;
mod stable;
mod state;
pub mod stored;
mod tombstones;

use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::collections::{Map, Set};
use crate::format::causal::State;
use crate::model::causality::{Actor, Span};
use crate::model::id::{BootCount, Generation, Incarnation, LogPosition, NodeId, RequestId};
use crate::model::limit::Limit;
use crate::model::message::Message;
use crate::model::message::causal::{CausalMessage, Update};
use crate::model::request::Room;
use crate::model::request::causal::CausalRequest;
use crate::model::ring::layout::Layout;
use crate::model::ring::sharding::ShardingChange;
use crate::model::settings::{Setting, Settings};
use crate::model::time::{HybridClock, Micros, Mono, Now};
use crate::outbox::Outbox;
use crate::pins::Pins;
use crate::requests::{Origin, Requests};
use crate::storage::Store;
use crate::storage::disk::Disk;
use crate::timers::TimerTable;
use forward::Operation;

/// The maximum number of requests that wait on a node.
pub const OPERATIONS_MAX: usize = 10_000;

/// How many of these are reserved for changes of the sharding.
const CHANGES_MAX: usize = 100;

/// How often a node repeats its requests and checks deadlines while anything waits.
const BUSY_TICK: Micros = Micros::from_millis(100);

/// How often a replica otherwise asks another one what it has missed.
const IDLE_TICK: Micros = Micros::from_millis(500);

/// The slot of the timer for both ticks.
const TICK_TIMER: usize = 0;

/// The slot of the timer that ends a turn of the shell. The writes of one turn are broadcast together.
const TURN_TIMER: usize = 1;

/// The size after which a list of writes continues in another message, in bytes.
const MESSAGE_BYTES: Limit = Limit { usual: 512 << 10, lowest: 2 << 10 };

/// The parts of the node that the causal keyspace uses during a call.
pub struct Env<'a, D> {
    /// The time of the input.
    pub now: Now,
    /// The current layout. This node is a member of it.
    pub layout: &'a Layout,
    /// The settings in force.
    pub settings: &'a Settings,
    /// The members that are linked and not suspected, including this node.
    pub reachable: &'a Set<NodeId>,
    /// The reachable members that are behind with the writes that they get.
    pub slow: &'a Set<NodeId>,
    /// The members that take no new requests, but still answer the earlier ones.
    pub stopping: &'a Set<NodeId>,
    /// The random id of this start, until all members have checked the data folder. Dots may then be in use already.
    pub unchecked_start: Option<u64>,
    /// The node's store.
    pub store: &'a mut Store,
    /// The disk that the store writes to.
    pub disk: &'a mut D,
    /// The source of stamps for new writes.
    pub clock: &'a mut HybridClock,
    /// The states that are pinned for backups.
    pub pins: &'a mut Pins,
    /// Takes messages, replies and events.
    pub out: &'a mut Outbox,
}

/// The machine of the causal keyspace on one node.
#[derive(Clone, Debug, Default)]
pub struct Causal {
    me: NodeId,
    /// What this node writes as. `None` if it is in no shard, or not ready.
    actor: Option<Actor>,
    /// Whether the state has been read, is intact, and belongs to the current generation.
    ready: bool,
    state: State,
    /// The log position of the state. Nothing that depends on it leaves before it is durable.
    state_at: LogPosition,
    /// The log position from which on the progress of this replica may be reported.
    progress_at: LogPosition,
    operations: Requests<Operation>,
    changes: Map<RequestId, changes::Pending>,
    proposals: Vec<ShardingChange>,
    /// The latest writes of each replica of the shard.
    backlogs: Map<Actor, broadcast::Backlog>,
    /// The writes of this turn.
    unsent: Vec<Arc<Update>>,
    /// The replica that was last asked what this one has missed.
    asked: NodeId,
    /// The members from which this node is copying.
    copies: Map<NodeId, copy::Copying>,
    stability: stable::Stability,
    tombstones: tombstones::Tombstones,
    lag: lag::Lag,
    timers: TimerTable<2>,
}

impl Causal {
    /// Creates the machine of a node that has just been opened.
    #[must_use]
    pub fn new(me: NodeId, incarnation: Incarnation, boot: BootCount) -> Self {
        Self { me, operations: Requests::new(incarnation, boot), ..Self::default() }
    }

    /// Starts a client's request.
    pub fn on_request<D: Disk>(
        &mut self,
        env: &mut Env<'_, D>,
        id: RequestId,
        request: CausalRequest,
        timeout: Option<Micros>,
        room: Room,
    ) {
        let timeout = timeout.unwrap_or_else(|| env.settings.span(Setting::RequestTimeoutMs));
        match request {
            CausalRequest::Reshard(count) => self.reshard(env, id, count, timeout),
            CausalRequest::Change(change) => self.request_change(env, id, change, timeout),
            request => self.start(env, Origin::Client(id), request, timeout, room),
        }
    }

    /// Handles a message from a member.
    pub fn on_message<D: Disk>(
        &mut self,
        env: &mut Env<'_, D>,
        from: NodeId,
        message: CausalMessage,
    ) {
        let current = Some(self.state.generation).filter(|_| self.ready);
        match message {
            CausalMessage::Forward { correlation, request, timeout, room } => {
                if let Some(origin) =
                    self.operations.accept_forwarded(env.layout, from, correlation)
                {
                    self.start(env, origin, *request, timeout, room);
                }
            }
            CausalMessage::Answer { correlation, result } => {
                self.on_answer(env, from, correlation, result)
            }
            CausalMessage::Updates(updates) => self.on_updates(env, updates),
            CausalMessage::Have(generation, seen) if Some(generation) == current => {
                self.stability.note_durable(from, seen.at(self.span().start));
                self.note_report(env, from, &seen);
                self.on_have(env, from, *seen);
            }
            CausalMessage::Behind => self.copy_from(env, from),
            CausalMessage::Copy { correlation, generation, start, seen }
                if Some(generation) == current =>
            {
                self.on_copy(env, from, correlation, &start, &seen);
            }
            CausalMessage::Page { correlation, updates, next, seen } => {
                self.on_page(env, (from, correlation), &updates, next, *seen);
            }
            CausalMessage::Stable(generation, writes) if Some(generation) == current => {
                self.stability.note_stable(&writes);
            }
            CausalMessage::AskLatest { correlation, generation }
                if Some(generation) == current
                    || generation.max(env.layout.causal.generation) == Generation(0) =>
            {
                let seen = Box::new(self.state.seen.clone());
                send(env.out, from, self.state_at, CausalMessage::Latest { correlation, seen });
            }
            CausalMessage::Latest { correlation, seen } => {
                self.on_latest(env, from, correlation, &seen)
            }
            // The sender tries again, and by then both may be in the same generation.
            CausalMessage::Have(..)
            | CausalMessage::Copy { .. }
            | CausalMessage::Stable(..)
            | CausalMessage::AskLatest { .. } => {}
        }
    }

    /// Whether a message shows a write of this node that it no longer has. It would use that dot again.
    #[must_use]
    pub fn proves_loss(&self, message: &CausalMessage) -> bool {
        let (CausalMessage::Have(generation, seen), Some(me)) = (message, self.actor) else {
            return false;
        };
        *generation == me.generation
            && self.state.next(me).counter < seen.at(me.span.start).next(me).counter
    }

    /// Continues under a new layout, or one with new reports.
    pub fn on_layout<D: Disk>(&mut self, env: &mut Env<'_, D>) {
        self.follow_layout(env);
        self.answer_changes(env);
        self.resume(env);
        if !env.layout.causal.shards.is_empty() {
            self.tick_soon(env.now);
        }
    }

    /// When [`Self::on_timer`] is due.
    #[must_use]
    pub fn next_deadline(&self) -> Option<Mono> {
        self.timers.next()
    }

    /// Broadcasts the writes of this turn, and repeats what has not succeeded yet.
    pub fn on_timer<D: Disk>(&mut self, env: &mut Env<'_, D>) {
        if self.timers.take_due(TURN_TIMER, env.now.mono) {
            self.broadcast(env);
            self.salvage(env);
        }
        if !self.timers.take_due(TICK_TIMER, env.now.mono) {
            return;
        }
        self.maintain(env);
        self.continue_copies(env);
        self.apply_held(env);
        self.ask_for_missing(env);
        self.advance_stability(env);
        let _ = self.remove_tombstones(env);
        self.expire(env);
        self.resume(env);
        self.answer_changes(env);
        self.repeat_proposals(env);
        if self.operations() > 0 || self.held() > 0 || !env.layout.causal.is_settled() {
            self.tick_soon(env.now);
        } else if !env.layout.causal.shards.is_empty() {
            self.timers.set_by(TICK_TIMER, env.now.mono + IDLE_TICK);
        }
    }

    /// Takes the changes that the node should propose to the metadata group. They are repeated if they fail.
    pub fn take_proposals(&mut self) -> Vec<ShardingChange> {
        core::mem::take(&mut self.proposals)
    }

    /// Forgets a client that no longer waits.
    pub fn cancel(&mut self, id: RequestId) {
        self.operations.cancel(id);
        self.changes.remove(&id);
    }

    /// Ends all requests, because this node is no longer a member.
    pub fn leave(&mut self, out: &mut Outbox) {
        for operation in self.operations.take_all() {
            operation.give_up(out);
        }
        for id in core::mem::take(&mut self.changes).into_keys() {
            out.reply(id, LogPosition::START, Err(changes::unconfirmed()));
        }
        self.stop();
        self.timers = TimerTable::default();
    }

    /// The number of requests that wait.
    #[must_use]
    pub fn operations(&self) -> usize {
        self.operations.len() + self.changes.len()
    }

    /// The partitions of this node's shard.
    fn span(&self) -> Span {
        self.actor.map(|actor| actor.span).unwrap_or_default()
    }

    /// The other replicas of a partition that can be reached.
    fn peers<D>(&self, env: &Env<'_, D>, partition: u16) -> Vec<NodeId> {
        let replicas = env.layout.causal.replicas(partition);
        replicas.filter(|node| *node != self.me && env.reachable.contains(node)).collect()
    }

    fn tick_soon(&mut self, now: Now) {
        self.timers.set_by(TICK_TIMER, now.mono + BUSY_TICK);
    }
}

/// Sends a message once the log is durable up to `after`.
fn send(out: &mut Outbox, to: NodeId, after: LogPosition, message: CausalMessage) {
    out.send_unordered(to, after, Message::Causal(message));
}
