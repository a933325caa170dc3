//! A node: the state machines of all protocols, the store and the outbox, wired together.
//!
//! The protocols do not know each other. The node passes each of them what it needs to know from the
//! others, writes down what must be durable, and requests a sync whenever the log has grown. Everything
//! that is appended during one sync is covered by the next (group commit).
//!
//! The node owns the Raft groups and runs them together ([`groups`]). It applies the entries of the metadata
//! group itself ([`metadata`]), and lends the groups of the shards to [`Strong`].
//!
//! Left out: the decisions of the protocols.

mod admin;
mod adoption;
mod checks;
mod condition;
pub mod describe;
mod dispatch;
mod export;
mod groups;
mod inspect;
mod known_users;
mod links;
pub mod metadata;
mod opening;
mod queues;
mod readiness;
mod report;
mod status;
mod survey;
pub mod survivor;
mod upgrade;
mod view;

use alloc::collections::VecDeque;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::fmt;

use bytes::Bytes;
pub use opening::OpenError;
pub use queues::Queue;
pub use readiness::NotReady;
pub use view::{NodeView, PeerView};

pub use crate::cluster::{BadClaim, claims_place};

use crate::causal::{self, Causal};
use crate::checks::Checks;
use crate::cluster::Cluster;
use crate::collections::{Map, Set};
use crate::eventual::{Env, Eventual};
use crate::gossip::Gossip;
use crate::io::{Boot, Input, Output};
use crate::model::error::Unavailable;
use crate::model::event::{Cause, EventKind};
use crate::model::id::{Epoch, Index, JobId, LogPosition, NodeId, RequestId};
use crate::model::message::cluster::ClusterCommand;
use crate::model::message::eventual::EventualMessage;
use crate::model::message::gossip::GossipMessage;
use crate::model::message::raft::Manifest;
use crate::model::message::{CorrelationId, Hello, Message};
use crate::model::request::admin::AdminRequest;
use crate::model::request::eventual::EventualRequest;
use crate::model::request::{Request, Room};
use crate::model::ring::layout::Layout;
use crate::model::settings::{Setting, Settings};
use crate::model::status::NodeStatus;
use crate::model::time::{HybridClock, Micros, Mono, Now};
use crate::outbox::Outbox;
use crate::pins::Pins;
use crate::raft::groups::Groups;
use crate::rng::Rng;
use crate::storage::disk::{Disk, DiskError};
use crate::storage::{JobResult, Outcome, Store, Suspect};
use crate::strong::{self, Strong};
use crate::timers::{TimerTable, earliest};
use crate::witness::Witness;

/// How long after the last sync the node writes a marker that its whole log is durable.
const IDLE: Micros = Micros::from_millis(1_000);

/// The slot of the timer for [`IDLE`].
const IDLE_TIMER: usize = 0;

/// How long until a full disk is tried again.
const RETRY: Micros = Micros::from_millis(1_000);

/// The slot of the timer for [`RETRY`].
const RETRY_TIMER: usize = 1;

/// How often the next table is read through to find damage.
const SCRUB: Micros = Micros::from_millis(10_000);

/// The slot of the timer for [`SCRUB`].
const SCRUB_TIMER: usize = 2;

/// How often the leaders of Raft groups review who votes in them.
const REVIEW: Micros = Micros::from_millis(300);

/// The slot of the timer for [`REVIEW`].
const REVIEW_TIMER: usize = 3;

/// The slot of the timer after which an outstanding sync counts as hung.
const STALL_TIMER: usize = 4;

/// The slot of the timer at which a stopping node asks others to release it.
const STOP_TIMER: usize = 5;

/// The slot of the timer after which clients no longer wait for an outstanding sync.
const GIVE_UP_TIMER: usize = 6;

/// Why a node has stopped for good.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Halt {
    /// Its disk has failed. It may be started again on the same folder.
    Disk,
    /// Its release is too old for its cluster.
    TooOld,
    /// Its data folder lacks something that it has acknowledged or announced. The shell must set the files aside, and
    /// open the node on an empty disk with [`Founding::Rejoin`](crate::io::Founding::Rejoin).
    Outdated,
}

/// One node of a cluster, as a state machine. A clone continues independently of the original.
///
/// The code around it is its *shell*. After [`Self::open`] and after each call of [`Self::handle`], the shell
/// calls [`Self::poll`] until nothing is left, and carries out each [`Output`]. Then it waits for the next
/// [`Input`], but no longer than until [`Self::next_deadline`].
#[derive(Clone, Debug)]
pub struct Node {
    store: Store,
    out: Outbox,
    clock: HybridClock,
    rng: Rng,
    settings: Settings,
    witness: Witness,
    /// The requests that wait until data folders have been checked.
    early_requests: VecDeque<(RequestId, Request, Room)>,
    gossip: Gossip,
    cluster: Cluster,
    eventual: Eventual,
    strong: Strong,
    causal: Causal,
    groups: Groups,
    checks: Checks,
    /// The latest snapshot of the metadata group, for replicas that lack entries.
    metadata_snapshot: Option<(Manifest, Bytes)>,
    /// Whether the leader of the metadata group must review who votes in it.
    voters_due: bool,
    known_users: known_users::KnownUsers,
    timers: TimerTable<7>,
    sync_outstanding: bool,
    full: bool,
    /// Whether the outstanding sync has taken longer than an election timeout.
    stalled: bool,
    /// Since when the store has been behind, if it is.
    behind_since: Option<Mono>,
    /// Once the node is stopping, the members that no longer need it.
    released_by: Option<Set<NodeId>>,
    /// The entry or snapshot of the metadata group that was last reported as undecodable.
    undecodable_at: Option<Index>,
    /// The requests that wait until the store has reclaimed its space.
    compactions: Set<RequestId>,
    /// The states of shards that backups are reading here.
    pins: Pins,
    /// The pages that clients have requested from other members.
    exports: Map<CorrelationId, export::Waiting>,
    /// The searches for shards that have lost their majority.
    surveys: Map<CorrelationId, survey::Survey>,
    /// The last id of a request that the node itself has sent. The ids of different starts are far apart.
    correlation: CorrelationId,
    halted: Option<(Halt, String)>,
}

impl Node {
    /// Opens a node on its disk, and formats an empty one. After an error the node cannot serve
    /// anything; the message says what to do.
    pub fn open(boot: Boot, now: Now, disk: &mut impl Disk) -> Result<Self, OpenError> {
        opening::open(&boot, now, disk)
    }

    /// Handles one input. The outputs of the previous one must have been polled.
    pub fn handle(&mut self, now: Now, input: Input, disk: &mut impl Disk) {
        debug_assert!(self.out.is_drained(), "the outputs of the previous input have been polled");
        self.out.begin(now, cause_of(&input));
        if self.halted.is_some() {
            self.refuse(input);
            return;
        }
        self.known_users.on_input(now.mono);
        let concerns_groups = concerns_groups(&input);
        match input {
            Input::Message(envelope) => self.on_message(now, *envelope, disk),
            Input::Request { id, request, room } if self.witness.holds_up(&request) => {
                self.early_requests.push_back((id, *request, room));
            }
            Input::Request { id, request, room } => self.on_request(now, id, *request, room, disk),
            Input::Cancel { id } => self.on_cancel(id),
            Input::Link { peer, up } => self.on_link(now, peer, up, disk),
            Input::Congested { peer, congested } => self.gossip.set_congested(peer, congested),
            Input::Synced { upto, result } => self.on_synced(now, upto, result),
            Input::JobDone { id, result } => self.on_job_done(now, id, result, disk),
            Input::Timer => self.on_timer(now, disk),
            Input::Stopping => self.begin_stop(now),
            Input::Unsent(envelope) => self.on_unsent(now, *envelope, disk),
            Input::Unreachable { peer } if self.cluster.linked().contains_key(&peer) => {}
            Input::Unreachable { peer } => self.known_users.give_up(peer),
            Input::Recall => self.recall(now, disk),
        }
        if self.halted.is_none() {
            self.continue_after_checks(now, disk);
            self.settle(now, concerns_groups, disk);
        }
    }

    /// Returns the next output, or `None` when all are out. The shell may carry it out at once.
    pub fn poll(&mut self) -> Option<Output> {
        self.out.poll()
    }

    /// When [`Input::Timer`] is due.
    #[must_use]
    pub fn next_deadline(&self) -> Option<Mono> {
        if self.halted.is_some() {
            return None;
        }
        let deadlines = [
            self.witness.next_deadline(),
            self.gossip.next_deadline(),
            self.cluster.next_deadline(),
            self.eventual.next_deadline(),
            self.strong.next_deadline(),
            self.causal.next_deadline(),
            self.groups.next_deadline(),
            self.known_users.next_deadline(),
            self.checks.next_deadline(),
            self.timers.next(),
        ];
        deadlines.into_iter().fold(None, earliest)
    }

    /// What this node sends first on every link.
    #[must_use]
    pub fn hello(&self) -> Hello {
        self.cluster.hello().clone()
    }

    /// The other members and their addresses. The shell should keep a link to each of them.
    #[must_use]
    pub fn addresses(&self) -> Vec<(NodeId, String)> {
        let me = self.cluster.hello().node;
        let members = self.cluster.membership().into_iter().flat_map(|layout| &layout.members);
        members
            .filter(|(node, _)| **node != me)
            .map(|(node, member)| (*node, member.address.clone()))
            .collect()
    }

    /// The epoch of the current layout, or zero without one. It grows whenever [`Self::addresses`] may
    /// have changed.
    #[must_use]
    pub fn epoch(&self) -> Epoch {
        self.cluster.layout().map_or(Epoch(0), |layout| layout.epoch)
    }

    /// What the node knows of itself and its cluster. It contains no secrets.
    #[must_use]
    pub fn status(&self, now: Mono) -> NodeStatus {
        self.view(now).status()
    }

    /// Why the node has halted, if it has. The shell should then end the process.
    #[must_use]
    pub fn halted(&self) -> Option<&str> {
        self.halted.as_ref().map(|(_, reason)| reason.as_str())
    }

    /// The kind of that reason.
    #[must_use]
    pub fn halt_cause(&self) -> Option<Halt> {
        self.halted.as_ref().map(|(cause, _)| *cause)
    }

    /// Records where the log ends, so that a later loss of its end cannot be mistaken for a torn write. For a clean
    /// stop, call this when nothing is outstanding, and go on until [`Self::has_recorded_stop`].
    pub fn prepare_stop(&mut self, now: Now, disk: &mut impl Disk) {
        if self.halted.is_none() {
            self.with_witness(now, |witness, env| witness.save(env, disk));
            self.store.record_end();
            self.settle(now, false, disk);
        }
    }

    /// Whether what [`Self::prepare_stop`] has begun is durable.
    #[must_use]
    pub fn has_recorded_stop(&self) -> bool {
        !self.store.is_recording_end()
    }

    /// Runs the machine of the eventual keyspace with what it needs. Does nothing unless this node is a
    /// member.
    fn with_eventual<D: Disk, R>(
        &mut self,
        now: Now,
        disk: &mut D,
        run: impl FnOnce(&mut Eventual, &mut Env<'_, D>) -> R,
    ) -> Option<R> {
        let layout = self.cluster.membership()?;
        let mut env = Env {
            now,
            layout,
            settings: &self.settings,
            settings_stamp: self.gossip.document().latest(),
            time: self.gossip.agreed_time(now),
            reachable: self.gossip.reachable(),
            slow: self.gossip.slow(),
            unchecked_start: self.witness.unchecked_start(layout),
            store: &mut self.store,
            disk,
            clock: &mut self.clock,
            out: &mut self.out,
        };
        Some(run(&mut self.eventual, &mut env))
    }

    /// Runs the machine of the causal keyspace with what it needs. Does nothing unless this node is a member.
    fn with_causal<D: Disk>(
        &mut self,
        now: Now,
        disk: &mut D,
        run: impl FnOnce(&mut Causal, &mut causal::Env<'_, D>),
    ) {
        let Some(layout) = self.cluster.membership() else { return };
        let mut env = causal::Env {
            now,
            stopping: self.gossip.stopping(),
            layout,
            settings: &self.settings,
            reachable: self.gossip.reachable(),
            slow: self.gossip.slow(),
            unchecked_start: self.witness.unchecked_start(layout),
            store: &mut self.store,
            disk,
            clock: &mut self.clock,
            pins: &mut self.pins,
            out: &mut self.out,
        };
        run(&mut self.causal, &mut env);
    }

    /// Runs the machine of the strong keyspace with what it needs. Does nothing if this node was never in a
    /// cluster. A node that was removed still runs it, to hand its shards on.
    fn with_strong<D: Disk, R>(
        &mut self,
        now: Now,
        disk: &mut D,
        run: impl FnOnce(&mut Strong, &mut strong::Env<'_, D>) -> R,
    ) -> Option<R> {
        self.with_strong_in(now, None, disk, run)
    }

    /// Like [`Self::with_strong`], in the layout of a cluster that this node is about to join or found.
    fn with_strong_in<D: Disk, R>(
        &mut self,
        now: Now,
        layout: Option<&Layout>,
        disk: &mut D,
        run: impl FnOnce(&mut Strong, &mut strong::Env<'_, D>) -> R,
    ) -> Option<R> {
        let me = self.replica();
        let mut env = strong::Env {
            now,
            me,
            layout: layout.or_else(|| self.cluster.layout())?,
            settings: &self.settings,
            reachable: self.gossip.reachable(),
            full: self.gossip.full(),
            slow: self.gossip.slow(),
            stalled: self.stalled,
            groups: &mut self.groups,
            checks: &mut self.checks,
            rng: &mut self.rng,
            pins: &mut self.pins,
            store: &mut self.store,
            disk,
            out: &mut self.out,
        };
        Some(run(&mut self.strong, &mut env))
    }

    fn on_synced(&mut self, now: Now, upto: LogPosition, result: Result<(), DiskError>) {
        self.sync_outstanding = false;
        if let Err(error) = result {
            self.halt_with(Halt::Disk, &error);
            return;
        }
        self.end_stall();
        self.store.synced(upto);
        self.out.announce(self.witness.record().announced(&self.store));
        self.out.release(upto);
        self.groups.synced(now.mono, upto);
        self.timers.set(IDLE_TIMER, now.mono + IDLE);
    }

    fn on_job_done(
        &mut self,
        now: Now,
        id: JobId,
        result: Result<JobResult, DiskError>,
        disk: &mut impl Disk,
    ) {
        let Some(outcome) = self.store.job_done(id, result, disk) else { return };
        let kind = match outcome {
            Outcome::Flushed { bytes } => EventKind::Flushed { bytes },
            Outcome::Compacted { level, read, written, lost } => {
                for suspect in lost {
                    let Suspect { file, offset, .. } = suspect;
                    self.out.event(EventKind::Unreadable { file, offset });
                }
                EventKind::Compacted { level, read: read.1, written: written.1 }
            }
            Outcome::Verified { file, records, damaged_at: None } => {
                EventKind::FileVerified { file, records }
            }
            Outcome::Verified { file, damaged_at, .. } => {
                self.strong.mark_damaged_file(file, &self.store);
                self.eventual.check_file(file, &self.store);
                self.with_causal(now, disk, |causal, env| causal.on_damaged_file(env, file));
                EventKind::FileDamaged { file, offset: damaged_at }
            }
            Outcome::Unverified { file } => EventKind::FileDamaged { file, offset: None },
        };
        self.out.event(kind);
    }

    fn on_timer(&mut self, now: Now, disk: &mut impl Disk) {
        self.on_condition_timers(now);
        self.with_witness(now, |witness, env| witness.on_timer(env, disk));
        if self.cluster.membership().is_some() {
            let epoch = self.epoch();
            self.gossip.on_timer(now, epoch, &self.settings, &mut self.out);
        }
        let entropy = self.rng.any();
        let replicas = self.settings.get(Setting::Replicas);
        if let Some(adoption) = self.cluster.on_timer(now, entropy, replicas, &mut self.out) {
            self.adopt(now, adoption, disk);
        }
        self.with_eventual(now, disk, |eventual, env| eventual.on_timer(env));
        self.with_strong(now, disk, |strong, env| strong.on_timer(env));
        self.with_causal(now, disk, |causal, env| causal.on_timer(env));
        if self.timers.take_due(REVIEW_TIMER, now.mono) {
            self.voters_due = true;
            self.strong.request_review();
            self.with_strong(now, disk, |strong, env| strong.review(env));
            self.transfer_to_first_listed(now);
            self.review_exports(now);
            self.review_surveys(now, disk);
            self.checks.forget_old(now.mono, &self.groups);
            self.with_checks(now, disk, |checks, env| checks.review(env));
            self.set_review_timer(now.mono + self.review_interval());
        }
        self.with_checks(now, disk, |checks, env| checks.on_timer(env));
        self.groups.tick(now.mono);
        if self.timers.take_due(SCRUB_TIMER, now.mono) {
            self.store.scrub();
            self.store.reclaim_if_due();
            self.timers.set(SCRUB_TIMER, now.mono + SCRUB);
        }
        if self.timers.take_due(RETRY_TIMER, now.mono) {
            self.store.retry(disk);
            self.store.reclaim_if_due();
        }
        if self.timers.take_due(IDLE_TIMER, now.mono) {
            // If the disk is full, nothing is lost. The next write leads to another attempt.
            let _ = self.store.mark_durable(disk);
        }
    }

    fn refresh_settings(&mut self, now: Now) {
        let default = self.settings.get(Setting::Replicas);
        let replicas = self.cluster.layout().map_or(default, |layout| layout.replicas);
        self.settings = self.gossip.document().values(replicas).scaled(self.settings.scale());
        self.store.set_level_0_tables(self.settings.get(Setting::CompactionTables));
        self.gossip.settings_changed(now, &self.settings);
        let settings = &self.settings;
        let layout = self.cluster.layout();
        self.groups.set_limits(|group| match group {
            metadata::METADATA => metadata::limits(settings, layout),
            _ => strong::limits(settings, layout),
        });
    }

    /// Finishes the handling of an input: advances moves and Raft groups, starts jobs, and requests a sync.
    fn settle(&mut self, now: Now, mut concerns_groups: bool, disk: &mut impl Disk) {
        self.announce_condition(now);
        self.confirm_users(now);
        loop {
            for change in self.causal.take_proposals() {
                // A refused proposal is repeated.
                let _ = self.cluster.propose(ClusterCommand::Sharding(change), &mut self.out);
            }
            if let Some(since) = self.eventual.stage_done() {
                self.cluster.on_stage_done(now, since, &mut self.out);
                concerns_groups = true;
            }
            if !concerns_groups && self.groups_are_idle() || !self.settle_groups(now, disk) {
                break;
            }
        }
        if self.store.is_full() != self.full {
            self.full = self.store.is_full();
            let kind = if self.full { EventKind::DiskFull } else { EventKind::DiskFreed };
            self.out.event(kind);
            self.announce_condition(now);
        }
        if self.store.wants_retry() && !self.timers.is_set(RETRY_TIMER) {
            self.timers.set(RETRY_TIMER, now.mono + RETRY);
        }
        while let Some((id, job)) = self.store.next_job() {
            self.out.job(id, job);
        }
        self.answer_compactions();
        self.answer_user_checks(now);
        if let Some(failure) = self.store.failure().cloned() {
            self.halt_with(Halt::Disk, &failure);
        } else if self.request_sync() {
            self.watch_sync(now);
        }
    }

    /// Requests a sync if one is needed and none is outstanding. Returns whether it did.
    fn request_sync(&mut self) -> bool {
        let end = self.store.end();
        let is_due = !self.sync_outstanding && end > self.store.durable() && self.halted.is_none();
        if is_due {
            self.sync_outstanding = true;
            self.out.sync(end);
        }
        is_due
    }

    /// Stops for good. The event says why.
    fn halt(&mut self, cause: Halt, reason: String, event: EventKind) {
        if self.halted.is_none() {
            self.out.drop_held();
            self.out.event(event);
            for (id, ..) in core::mem::take(&mut self.early_requests) {
                let error = Unavailable::Halted { reason: reason.as_str().into() };
                self.out.reply(id, LogPosition::START, Err(error.into()));
            }
            self.halted = Some((cause, reason));
        }
    }

    fn halt_with(&mut self, cause: Halt, error: &dyn fmt::Display) {
        self.halt(cause, error.to_string(), EventKind::Halted { reason: error.to_string() });
    }

    /// Halts because a message of another node has proved that the data folder is outdated.
    fn halt_as_outdated(&mut self, by: NodeId) {
        let (event, layout) = (EventKind::Outdated { by }, self.cluster.layout());
        let name = |node: NodeId| match self.witness.peer(node) {
            Some(peer) => crate::text::line(&peer.name),
            None => layout.map_or_else(|| node.to_string(), |it| it.name_of(node)),
        };
        self.halt(Halt::Outdated, event.describe(name), event);
    }

    /// A halted node refuses requests and ignores all other inputs.
    fn refuse(&mut self, input: Input) {
        if let Input::Request { id, .. } = input {
            let reason = self.halted().unwrap_or_default().into();
            self.out.reply(id, LogPosition::START, Err(Unavailable::Halted { reason }.into()));
        }
    }

    /// Refuses the requests that have not begun, so that the shell checks their rights again.
    fn recall(&mut self, now: Now, disk: &mut impl Disk) {
        self.early_requests.retain(|(id, request, _)| {
            let stays = matches!(request, Request::Admin(AdminRequest::CheckUsers(_)));
            if !stays {
                self.out.reply(*id, LogPosition::START, Err(Unavailable::UsersOutdated.into()));
            }
            stays
        });
        self.with_strong(now, disk, |strong, env| strong.recall(env));
    }

    fn on_cancel(&mut self, id: RequestId) {
        self.early_requests.retain(|(early, ..)| *early != id);
        self.cluster.forget_change(id);
        self.strong.cancel(id);
        self.causal.cancel(id);
        self.eventual.cancel(id);
        self.compactions.remove(&id);
        self.known_users.cancel(id);
        self.surveys.retain(|_, survey| !survey.is_for(id));
    }

    fn on_request(
        &mut self,
        now: Now,
        id: RequestId,
        request: Request,
        room: Room,
        disk: &mut impl Disk,
    ) {
        let operation = admin::operation_of(&request);
        self.out.event(EventKind::Requested { request: id, operation });
        if let Some(error) = self.reason_to_refuse(&request) {
            self.out.reply(id, LogPosition::START, Err(error));
            return;
        }
        match request {
            Request::Eventual(request) => {
                self.with_eventual(now, disk, |eventual, env| {
                    eventual.on_request(env, id, request, room);
                });
            }
            Request::Admin(request) => self.on_admin_request(now, id, request, disk),
            Request::Export(cursor) => self.export(now, id, cursor, room, &*disk),
            Request::Causal { request, timeout } => {
                self.with_causal(now, disk, |causal, env| {
                    causal.on_request(env, id, request, timeout, room);
                });
            }
            Request::Strong { request, timeout } => {
                self.with_strong(now, disk, |strong, env| {
                    strong.on_request(env, id, request, timeout, room);
                });
            }
        }
    }
}

/// Whether the Raft groups must be looked at after this input, even if they have no work of their own.
fn concerns_groups(input: &Input) -> bool {
    match input {
        Input::Message(envelope) => !matches!(
            envelope.message,
            Message::Eventual(
                EventualMessage::Store { .. }
                    | EventualMessage::Stored { .. }
                    | EventualMessage::Fetch { .. }
                    | EventualMessage::Fetched { .. }
                    | EventualMessage::FetchedEqual { .. }
                    | EventualMessage::Forward { .. }
                    | EventualMessage::Forwarded { .. }
            ) | Message::Gossip(GossipMessage::Heartbeats { .. })
                | Message::Causal(_)
        ),
        Input::Request { request, .. } => !matches!(
            **request,
            Request::Eventual(
                EventualRequest::Get { .. }
                    | EventualRequest::Put { .. }
                    | EventualRequest::Delete { .. }
            ) | Request::Causal { .. }
        ),
        Input::Synced { .. } => false,
        _ => true,
    }
}

fn cause_of(input: &Input) -> Cause {
    match input {
        Input::Message(envelope) => Cause::Message { from: envelope.from, id: envelope.id },
        Input::Request { id, .. } | Input::Cancel { id } => Cause::Request(*id),
        Input::Link { peer, .. } => Cause::Link(peer.node),
        Input::Congested { peer, .. } | Input::Unreachable { peer } => Cause::Link(*peer),
        Input::Unsent(envelope) => Cause::Link(envelope.to),
        Input::Synced { upto, .. } => Cause::Synced(*upto),
        Input::JobDone { id, .. } => Cause::Job(*id),
        Input::Timer | Input::Stopping | Input::Recall => Cause::Timer,
    }
}
