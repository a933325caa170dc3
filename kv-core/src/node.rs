//! A node: the state machines of all protocols, the store and the outbox, wired together.
//!
//! The protocols do not know each other. The node passes each of them what it needs to know from the
//! others, writes down what must be durable, and requests a sync whenever the log has grown. Everything
//! that is appended during one sync is covered by the next (group commit).
//!
//! The node owns the Raft groups and runs them together after each input, so that one batch and one sync serve them
//! all. It applies the entries of the [`metadata`] group itself, and lends the groups of the shards to [`Strong`].
//!
//! Left out: the decisions of the protocols, and which part gets a message or a request ([`dispatch`]).

mod access;
mod admin;
mod cold_inputs;
pub mod describe_entries;
mod dispatch;
mod early_requests;
mod halt;
mod health_report;
mod inputs;
mod inspect;
mod known_users;
mod layout_switch;
pub mod metadata;
pub mod offline_recovery;
mod opening;
mod queues;
mod readiness;
mod renewal;
mod settings;
mod status;
mod step_aside;
mod store_maintenance;
mod view;

use alloc::collections::BTreeSet;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::fmt;

use self::access::{Access, Call};
use self::admin::Admin;
use self::cold_inputs::ColdInputs;
use self::early_requests::EarlyRequests;
use self::known_users::KnownUsers;
use self::metadata::{METADATA, Metadata, Received};
use self::settings::SettingsInForce;
use self::step_aside::Condition;
use self::store_maintenance::Upkeep;
use crate::causal::{self, Causal};
use crate::cluster::{Adoption, Cluster};
use crate::eventual::{Env, Eventual};
use crate::format::keys::LAYOUT;
use crate::io::outbox::Outbox;
use crate::io::{Boot, Input, Output};
use crate::model::error::Unavailable;
use crate::model::event::{EventKind, raft};
use crate::model::id::{JobId, LogPosition};
use crate::model::message::cluster::ClusterCommand;
use crate::model::message::detour::Load;
use crate::model::message::gossip::Condition as Announced;
use crate::model::message::raft::EntryId;
use crate::model::release::ClusterVersion;
use crate::model::ring::layout::Layout;
use crate::model::settings::Setting;
use crate::model::time::{HybridClock, Micros, Mono, Now};
use crate::model::timers::earliest;
use crate::peers::detours::Detours;
use crate::peers::outdated_folders::{self, FolderChecks};
use crate::peers::{self, Peers};
use crate::raft::RaftEvent;
use crate::raft::consistency_checks::{self, Checks};
use crate::raft::groups::Groups;
use crate::storage::disk::{Disk, DiskError};
use crate::storage::pinned_snapshots::Pins;
use crate::storage::{Batch, JobResult, Outcome, Store};
use crate::strong::{self, Strong};
use crate::util::injected_bugs::{Bug, is_injected};
use crate::util::rng::Rng;

pub use halt::Halt;
pub use opening::OpenError;
pub use queues::Queue;
pub use readiness::NotReady;
pub use renewal::renew;
pub use view::{NodeView, PeerView};

pub use crate::cluster::{BadClaim, claims_place};

/// How often the leaders of Raft groups review who votes in them.
const REVIEW: Micros = Micros::from_millis(300);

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
    settings: SettingsInForce,
    detours: Detours,
    folder_checks: FolderChecks,
    early_requests: EarlyRequests,
    cold_inputs: ColdInputs,
    peers: Peers,
    cluster: Cluster,
    eventual: Eventual,
    strong: Strong,
    causal: Causal,
    groups: Groups,
    checks: Checks,
    metadata: Metadata,
    known_users: KnownUsers,
    access: Access,
    condition: Condition,
    upkeep: Upkeep,
    /// When the next [`REVIEW`] is due.
    review_at: Mono,
    started: Mono,
    /// The states of shards that backups are reading here.
    pins: Pins,
    admin: Admin,
    /// Where the logs of the shards ended when they were opened.
    opened_logs: Vec<EntryId>,
    /// Whether it has lost data, and still lacks copies or votes.
    is_refilling: bool,
    halted: Option<(Halt, String)>,
}

impl Node {
    /// Opens a node on its disk, and formats an empty one.
    ///
    /// # Errors
    ///
    /// If `boot` is invalid, the disk fails, or the folder is damaged, outdated, partly restored, or of another node or
    /// an unsupported version. The message says what to do.
    pub fn open(boot: Boot, now: Now, disk: &mut dyn Disk) -> Result<Self, OpenError> {
        opening::open(&boot, now, disk)
    }

    /// Handles one input. The outputs of the previous one must have been polled.
    pub fn handle(&mut self, now: Now, input: Input, disk: &mut dyn Disk) {
        debug_assert!(self.out.is_drained(), "the outputs of the previous input have been polled");
        self.out.begin(now, inputs::cause_of(&input));
        if let Some((_, reason)) = &self.halted {
            if let Input::Request { id, .. } = input {
                self.out.refuse(id, Unavailable::Halted { reason: reason.as_str().into() });
            }
            return;
        }
        self.known_users.on_input(now);
        self.update_access(now);
        let concerns_groups = inputs::concerns_groups(&input);
        match input {
            Input::Message(envelope) => self.on_message(now, *envelope, disk),
            Input::Frame(frame) => self.on_frame(now, frame, disk),
            Input::Request { id, caller, request, reply_limit } => {
                self.on_request(now, Call { id, caller, request, reply_limit }, disk)
            }
            Input::Cancel { id } => self.on_cancel(now, id),
            Input::Link { peer, up } => self.with_detours(|it, env| it.on_link(env, peer, up)),
            Input::Congested { peer, congested } => {
                self.with_detours(|it, env| it.on_load(env, peer, Load::Congested, congested))
            }
            Input::Crowded { peer, crowded } => {
                self.with_detours(|it, env| it.on_load(env, peer, Load::Crowded, crowded))
            }
            Input::Synced { upto, result } => self.on_synced(now, upto, result),
            Input::JobDone { id, result } => self.on_job_done(now, id, result, disk),
            Input::Prefetched { id, bytes } => self.on_prefetched(now, id, bytes.as_ref(), disk),
            Input::Timer => self.on_timer(now, disk),
            Input::ElectionTimeout(group) => self.groups.time_out(now.mono, group),
            Input::Stopping => self.condition.begin_stop(now.mono),
            Input::Unsent(envelope) => self.on_unsent(now, *envelope, disk),
            Input::Unreachable { peer } if self.cluster.linked().contains_key(&peer) => {}
            Input::Unreachable { peer } => self.known_users.give_up(peer),
        }
        self.follow_detours(now, disk);
        if self.halted.is_none() {
            self.continue_after_checks(now, disk);
            self.settle(now, concerns_groups, disk);
        }
    }

    /// Returns the next output, or `None` when all are out. The shell may carry it out at once.
    pub fn poll(&mut self) -> Option<Output> {
        self.access.poll(&mut self.out).map(|output| self.detours.divert(output))
    }

    /// When [`Input::Timer`] is due.
    #[must_use]
    pub fn next_deadline(&self) -> Option<Mono> {
        if self.halted.is_some() {
            return None;
        }
        let deadlines = [
            self.folder_checks.next_deadline(),
            self.peers.gossip().next_round(),
            self.cluster.next_deadline(),
            self.eventual.next_deadline(),
            self.cluster.layout().and_then(|_| self.strong.next_deadline()),
            self.causal.next_deadline(),
            self.groups.next_deadline(),
            self.known_users.next_deadline(self.access.is_waiting()),
            self.checks.next_deadline(),
            self.condition.next_deadline(),
            self.out.next_deadline().filter(|_| self.condition.is_stalled()),
            self.upkeep.next_deadline(),
            self.cold_inputs.next_deadline(),
            Some(self.review_at),
        ];
        deadlines.into_iter().fold(None, earliest)
    }

    /// Records where the log ends, so that a later loss of its end cannot be mistaken for a torn write. For a clean
    /// stop, call this when nothing is outstanding, and go on until [`Self::has_recorded_stop`].
    pub fn prepare_stop(&mut self, now: Now, disk: &mut dyn Disk) {
        if self.halted.is_none() {
            self.with_folder_checks(now, |folder_checks, env| folder_checks.save(env, disk));
            self.store.record_end();
            self.settle(now, false, disk);
        }
    }

    /// Runs the machine of the eventual keyspace with what it needs. Does nothing unless this node is a
    /// member.
    fn with_eventual<R>(
        &mut self,
        now: Now,
        disk: &mut dyn Disk,
        run: impl FnOnce(&mut Eventual, &mut Env<'_>) -> R,
    ) -> Option<R> {
        let layout = self.cluster.membership()?;
        let mut env = Env {
            now,
            layout,
            settings: &self.settings,
            settings_stamp: self.peers.settings().document().latest(),
            time: self.peers.agreed_time(now),
            peers: self.peers.view(),
            unchecked_start: self.folder_checks.unchecked_start(layout),
            store: &mut self.store,
            disk,
            clock: &mut self.clock,
            out: &mut self.out,
        };
        Some(run(&mut self.eventual, &mut env))
    }

    /// Runs the machine of the causal keyspace with what it needs. Does nothing unless this node is a member.
    fn with_causal(
        &mut self,
        now: Now,
        disk: &mut dyn Disk,
        run: impl FnOnce(&mut Causal, &mut causal::Env<'_>),
    ) {
        let Some(layout) = self.cluster.membership() else { return };
        let mut env = causal::Env {
            now,
            linked: self.cluster.linked(),
            layout,
            settings: &self.settings,
            peers: self.peers.view(),
            unchecked_start: self.folder_checks.unchecked_start(layout),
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
    fn with_strong<R>(
        &mut self,
        now: Now,
        disk: &mut dyn Disk,
        run: impl FnOnce(&mut Strong, &mut strong::Env<'_>) -> R,
    ) -> Option<R> {
        self.with_strong_in(now, None, disk, run)
    }

    /// Like [`Self::with_strong`], in the layout of a cluster that this node is about to join or found.
    fn with_strong_in<R>(
        &mut self,
        now: Now,
        layout: Option<&Layout>,
        disk: &mut dyn Disk,
        run: impl FnOnce(&mut Strong, &mut strong::Env<'_>) -> R,
    ) -> Option<R> {
        let me = self.replica();
        let mut env = strong::Env {
            now,
            me,
            layout: layout.or_else(|| self.cluster.layout())?,
            settings: &self.settings,
            peers: self.peers.view(),
            stalled: self.condition.is_stalled(),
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

    /// Runs the checks with what they need. Does nothing unless the version of the cluster has them.
    fn with_checks(
        &mut self,
        now: Now,
        disk: &mut dyn Disk,
        run: impl FnOnce(&mut Checks, &mut consistency_checks::Env<'_>),
    ) {
        if self.cluster.layout().is_none_or(|it| it.version < ClusterVersion::CROSS_CHECKS) {
            return;
        }
        let (now, me, reachable) = (now.mono, self.replica(), self.peers.reachable());
        let Self { checks, settings, groups, store, out, .. } = self;
        run(
            checks,
            &mut consistency_checks::Env { now, me, settings, reachable, groups, store, disk, out },
        );
    }

    /// Runs the machine that checks folders with what it needs.
    fn with_folder_checks<R>(
        &mut self,
        now: Now,
        run: impl FnOnce(&mut FolderChecks, &mut outdated_folders::Env<'_>) -> R,
    ) -> R {
        let Self { folder_checks, cluster, store, out, .. } = self;
        let (me, layout) = (cluster.hello(), cluster.layout());
        run(folder_checks, &mut outdated_folders::Env { now: now.mono, me, layout, store, out })
    }

    fn with_peers(&mut self, now: Now, run: impl FnOnce(&mut Peers, &mut peers::Env<'_>)) {
        let Self { peers, cluster, settings, out, .. } = self;
        run(peers, &mut peers::Env { now, epoch: cluster.epoch(), settings, out });
    }

    fn with_settings<R>(
        &mut self,
        now: Now,
        run: impl FnOnce(&mut SettingsInForce, &mut settings::Env<'_>) -> R,
    ) -> R {
        let Self { settings, cluster, peers, groups, store, out, .. } = self;
        run(settings, &mut settings::Env { now, cluster, peers, groups, store, out })
    }

    fn with_metadata<R>(
        &mut self,
        now: Now,
        run: impl FnOnce(&mut Metadata, &mut metadata::Env<'_>) -> R,
    ) -> R {
        let (now, reachable) = (now.mono, self.peers.reachable());
        let Self { metadata, settings, cluster, groups, checks, store, out, .. } = self;
        run(
            metadata,
            &mut metadata::Env { now, settings, reachable, cluster, groups, checks, store, out },
        )
    }

    fn with_admin<R>(
        &mut self,
        now: Now,
        disk: &mut dyn Disk,
        run: impl FnOnce(&mut Admin, &mut admin::Env<'_>) -> R,
    ) -> R {
        let mut env = admin::Env {
            now,
            settings: &mut self.settings,
            cluster: &mut self.cluster,
            peers: &mut self.peers,
            groups: &mut self.groups,
            checks: &mut self.checks,
            upkeep: &mut self.upkeep,
            pins: &mut self.pins,
            store: &mut self.store,
            out: &mut self.out,
            strong: &self.strong,
            disk,
        };
        run(&mut self.admin, &mut env)
    }

    fn on_synced(&mut self, now: Now, upto: LogPosition, result: Result<(), DiskError>) {
        if let Some(error) = result.err().filter(|_| !is_injected(Bug::SyncErrorIgnored)) {
            self.halt_with(Halt::Disk, &error);
            return;
        }
        self.peers.note_sync(self.condition.on_synced(now.mono, &mut self.out));
        self.store.synced(upto);
        self.out.announce(self.folder_checks.record().announced(&self.store));
        self.out.release(upto);
        self.groups.synced(now.mono, upto);
        self.upkeep.on_synced(now.mono);
    }

    fn on_job_done(
        &mut self,
        now: Now,
        id: JobId,
        result: Result<JobResult, DiskError>,
        disk: &mut dyn Disk,
    ) {
        let Some(outcome) = self.store.job_done(id, result, disk) else { return };
        if let Outcome::Verified { file, damaged_at: Some(_), .. } = outcome {
            self.strong.mark_damaged_file(file, &self.store);
            self.eventual.check_file(file, &self.store);
            self.with_causal(now, disk, |causal, env| causal.on_damaged_file(env, file));
        }
        store_maintenance::report(outcome, &mut self.out);
    }

    fn on_timer(&mut self, now: Now, disk: &mut dyn Disk) {
        if self.condition.on_timer(now.mono, &mut self.out) {
            for node in self.dependents().collect::<BTreeSet<_>>() {
                self.with_peers(now, |it, env| it.send_heartbeats(env, node));
            }
        }
        self.with_folder_checks(now, |folder_checks, env| folder_checks.on_timer(env, disk));
        if halt::follow_verdict(self, now) {
            return;
        }
        if self.store.lacks_files() {
            self.peers.note_blocked_store();
        }
        if self.cluster.membership().is_some() {
            self.with_peers(now, Peers::on_timer);
        }
        let entropy = self.rng.any();
        let replicas = self.settings.get(Setting::Replicas);
        if let Some(adoption) = self.cluster.on_timer(now, entropy, replicas, &mut self.out) {
            layout_switch::adopt(self, now, adoption, disk);
        }
        self.cold_inputs.on_timer(now.mono, &mut self.out);
        self.with_eventual(now, disk, Eventual::on_timer);
        self.with_strong(now, disk, Strong::on_timer);
        self.with_causal(now, disk, Causal::on_timer);
        if self.review_at <= now.mono {
            self.metadata.request_review();
            self.with_strong(now, disk, Strong::review);
            metadata::transfer_to_first_listed(now.mono, &mut self.groups, &self.cluster);
            if self.peers.performance().is_impaired() {
                self.groups.retreat(now.mono, |node| self.peers.works_well(node));
            }
            self.with_admin(now, disk, Admin::review);
            self.cluster.remind_unadmitted(&mut self.out);
            self.is_refilling = readiness::is_refilling(self);
            self.checks.forget_old(now.mono, &self.groups);
            self.with_checks(now, disk, Checks::review);
            self.set_review_timer(now.mono + self.review_interval());
        }
        self.with_checks(now, disk, Checks::on_timer);
        self.groups.tick(now.mono);
        self.upkeep.on_timer(now.mono, &mut self.store, disk);
    }

    /// Sets the time of the next review. A node that misses it by far was paused.
    fn set_review_timer(&mut self, at: Mono) {
        self.review_at = at;
        self.known_users.expect_input(at);
    }

    /// Finishes the handling of an input: advances moves and Raft groups, starts jobs, and requests a sync.
    fn settle(&mut self, now: Now, mut concerns_groups: bool, disk: &mut dyn Disk) {
        self.announce_condition(now);
        self.known_users.expire(now.mono);
        loop {
            concerns_groups |= self.continue_with_users(now, disk);
            let standing = self.known_users.standing();
            for change in self.causal.take_proposals() {
                // A refused proposal is repeated.
                let _ = self.cluster.propose(ClusterCommand::Sharding(change), &mut self.out);
            }
            // The end of this stage ends the refill of all keyspaces.
            let is_refilled =
                |layout: &Layout| !layout.awaits_causal_refill(self.cluster.hello().node);
            if let Some(since) = self.eventual.stage_done()
                && self.cluster.layout().is_some_and(is_refilled)
            {
                self.cluster.on_stage_done(now, since, &mut self.out);
                concerns_groups = true;
            }
            let is_idle = !concerns_groups && self.groups_are_idle();
            if (is_idle || !self.settle_groups(now, disk))
                && standing == self.known_users.standing()
            {
                break;
            }
        }
        if self.condition.set_full(self.store.is_full(), &mut self.out) {
            self.announce_condition(now);
        }
        self.upkeep.settle(now.mono, &mut self.store, &mut self.out);
        self.condition.set_read(
            now.mono,
            self.store.oldest_prefetch(),
            &self.settings,
            &mut self.out,
        );
        if self.peers.performance().needs_samples(now.mono) {
            self.condition.hurry_probe();
        }
        if let Some(failure) = self.store.failure().cloned() {
            self.halt_with(Halt::Disk, &failure);
        } else if self.condition.wants_sync(now.mono, &self.store) && self.halted.is_none() {
            self.condition.sync(now.mono, self.store.end(), &self.settings, &mut self.out);
        }
    }

    /// Tells the other members and the Raft groups if the condition has changed.
    fn announce_condition(&mut self, now: Now) {
        self.condition.set_behind(now.mono, self.store.is_behind());
        let (is_isolated, is_impaired) =
            (self.peers.is_isolated(), self.peers.performance().is_impaired());
        let condition = self.condition.announced(now.mono, is_isolated, is_impaired);
        // An isolated node cannot win an election anyway, and must be free to try as soon as it hears others.
        self.groups.abstain(matches!(condition, Announced::Stopping | Announced::Stalled));
        self.with_peers(now, |it, env| it.set_condition(env, condition));
    }

    /// Lets the Raft groups act on the latest input. Returns whether the cluster may have changed.
    fn settle_groups(&mut self, now: Now, disk: &mut dyn Disk) -> bool {
        self.groups.hand_over(now.mono, self.peers.reachable());
        self.with_metadata(now, Metadata::submit);
        let settled = self.with_strong(now, disk, Strong::submit);
        for (shard, since) in settled.into_iter().flatten() {
            self.cluster.on_shard_settled(now, shard, since, &mut self.out);
        }
        self.groups.settle(now.mono, &mut self.store, disk, &mut self.out);
        self.report_group_events();
        let installed = self.install_metadata(now, disk);
        let applied = self.apply_metadata(now, disk);
        metadata::finish_reads(&mut self.groups, |read| self.known_users.on_read(read));
        self.with_metadata(now, |_, env| metadata::check(env));
        self.with_strong(now, disk, Strong::process_results);
        installed || applied
    }

    fn report_group_events(&mut self) {
        while let Some((group, event)) = self.groups.next_event() {
            self.out.event(EventKind::Raft { group, event });
            self.strong.on_raft_event(group, event);
            if let RaftEvent::Dropped { from, reason: raft::DropReason::EntriesLost } = event {
                halt::as_outdated(self, from.node, false);
            }
            if let RaftEvent::Conflict { at } = event
                && let Some(group) = self.groups.get(group).filter(|group| group.has_conflict())
            {
                // It may have the only copy of acknowledged writes, so it stays until an operator has saved them.
                self.checks.on_conflict(group, at);
            }
            if let RaftEvent::Elected { .. } | RaftEvent::Changed { .. } | RaftEvent::ChangeFailed =
                event
            {
                self.metadata.request_review();
            }
        }
        let Some(group) = self.groups.get(METADATA) else { return };
        self.cluster.set_leader(group.leader().map(|leader| leader.node));
        if let Some(electorate) = group.settled_membership() {
            self.cluster.set_electorate(electorate, &mut self.out);
        }
    }

    /// Switches to the layout after all committed entries. Returns whether anything was applied.
    fn apply_metadata(&mut self, now: Now, disk: &mut dyn Disk) -> bool {
        let (entries, after) = self.with_metadata(now, Metadata::take_committed);
        let Some(layout) = after else { return !entries.is_empty() };
        let adopted = self.adopt_committed(now, layout, disk);
        if !adopted {
            for entry in entries.into_iter().rev() {
                self.groups.put_back(now.mono, METADATA, entry);
            }
        }
        adopted
    }

    /// Installs a received snapshot. Returns whether there was one.
    fn install_metadata(&mut self, now: Now, disk: &mut dyn Disk) -> bool {
        let is_installed = match self.with_metadata(now, |it, env| it.received(env, disk)) {
            Some(Received::Correction(layout)) => {
                let adopted =
                    layout_switch::adopt(self, now, Adoption { layout, switched: false }, disk);
                if adopted {
                    self.checks.on_replaced(now.mono, METADATA, &mut self.out);
                }
                adopted
            }
            Some(Received::Newer(layout)) => self.adopt_committed(now, layout, disk),
            Some(Received::Covered) => true,
            None => false,
        };
        if is_installed && let Some(group) = self.groups.touch(METADATA) {
            group.installed();
            group.forget_chunks();
        }
        is_installed
    }

    /// Switches to a committed layout, or stores it if it only adds a report. Returns false if the disk is
    /// full.
    fn adopt_committed(&mut self, now: Now, layout: Layout, disk: &mut dyn Disk) -> bool {
        if self.epoch() < layout.epoch {
            return layout_switch::adopt(self, now, Adoption { layout, switched: false }, disk);
        }
        let mut batch = Batch::default();
        batch.put_record(LAYOUT, &layout);
        let written = self.store.apply_always(&batch, disk);
        if let Ok(at) = written {
            self.cluster.layout_updated(layout, at, &mut self.out);
            self.with_causal(now, disk, Causal::on_layout);
        }
        written.is_ok()
    }

    /// Takes note of the users and members of a new layout, which may be the first since a start or a join.
    fn note_users(&mut self, now: Now, is_first: bool) {
        let Some(layout) = self.cluster.layout() else { return };
        let me = self.cluster.hello().node;
        let members = self.cluster.membership().into_iter().flat_map(|it| it.members.keys());
        let others = members.copied().filter(|node| *node != me).collect();
        match is_first {
            true => self.known_users.begin(now.mono, layout.epoch, others),
            false => self.known_users.adopt(now.mono, layout.epoch, others),
        }
        let checks_rights = self.cluster.membership().is_some_and(|it| it.auth.enabled);
        self.known_users.set_checks_rights(now, checks_rights);
        self.access.set_users(&layout.auth);
        self.update_access(now);
    }

    /// Stops for good. The event says why.
    fn halt(&mut self, cause: Halt, reason: String, event: EventKind) {
        if self.halted.is_none() {
            self.out.drop_held();
            self.out.event(event);
            self.early_requests.on_halt(&reason, &mut self.out);
            self.cold_inputs.give_up_all(&mut self.out);
            self.access.on_halt(&reason, &mut self.out);
            self.halted = Some((cause, reason));
        }
    }

    fn halt_with(&mut self, cause: Halt, error: &dyn fmt::Display) {
        self.halt(cause, error.to_string(), EventKind::Halted { reason: error.to_string() });
    }
}
