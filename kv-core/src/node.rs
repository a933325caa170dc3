//! A node: the state machines of all protocols, the store and the outbox, wired together.
//!
//! The protocols do not know each other. The node passes each of them what it needs to know from the
//! others, writes down what must be durable, and requests a sync whenever the log has grown. Everything
//! that is appended during one sync is covered by the next (group commit).
//!
//! [`Node::handle`] has two halves. It first passes the input to the part that it concerns. Then the node *settles*:
//! the parts react to each other until nothing changes, and the store starts its jobs. Periodic work without a timer
//! of its own is done in a *review*, a few times a second.
//!
//! A node that cannot go on safely, for example after a failed sync, *halts*: it refuses all requests from then on.
//!
//! # Example
//!
//! The only node of a cluster gets three writes to `eventual`. Its log is durable up to position 100.
//!
//! ```text
//! input                  log ends at   outputs                   replies held in the outbox
//! Request a              200           Sync { upto: 200 }        a
//! Request b              300                                     a, b
//! Request c              400                                     a, b, c
//! Synced { upto: 200 }   400           Reply a,                  b, c
//!                                      Sync { upto: 400 }
//! Synced { upto: 400 }   400           Reply b, Reply c
//! ```
//!
//! Three writes take two syncs. A power failure before the second one ends may lose `b` and `c`, but their clients
//! have no answer yet. A read that finds `b` in memory is held until position 300 too, so nobody has seen it.
//!
//! # Invariants
//!
//! - **No output leaves before what it depends on is durable.** The [`Outbox`] holds it.
//!   `kv-sim/src/check/durability.rs` compares the messages of `eventual` and Raft with their sender's disk.
//! - **At most one sync is outstanding.** [`Watchdog`] requests the next only when the last has ended.
//! - **After a failed sync, nothing more is acknowledged.** `Node::halt` drops all held outputs, and
//!   [`Node::handle`] refuses further requests.
//! - **The shell polls all outputs before the next input.** [`Node::handle`] asserts that in debug builds.
//! - **The same inputs and disk give the same outputs.** The crate is `no_std`, and its `clippy.toml` bans clocks,
//!   threads and hash maps. `tests/parity.txt` pins the hashes of whole runs.
//!
//! With debug assertions, the simulator also calls [`Inspector::check_invariants`] regularly.
//!
//! # Parts
//!
//! | file | connects |
//! | --- | --- |
//! | [`dispatch`] | requests to the [`keyspaces`] and to [`admin`] |
//! | [`messages`], [`links`] | the network to the protocols |
//! | [`raft_groups`], [`layout_switch`] | what Raft commits to everything else |
//! | [`wiring`] | each part to what it borrows |

mod admin;
pub mod describe_entries;
mod dispatch;
mod halt;
mod health_report;
mod inputs;
mod inspect;
mod keyspaces;
mod layout_switch;
mod links;
mod messages;
pub mod metadata;
pub mod offline_recovery;
mod open_error;
mod opening;
mod queues;
mod raft_groups;
mod readiness;
mod refilling;
mod renewal;
mod settings;
mod state;
mod status;
mod store_maintenance;
mod view;
mod wall_clock;
mod watchdog;
mod wiring;

use alloc::collections::BTreeSet;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

use self::admin::Admin;
use self::keyspaces::Keyspaces;
use self::metadata::{METADATA, Metadata};
use self::settings::SettingsInForce;
use self::store_maintenance::StoreMaintenance;
use self::watchdog::Watchdog;
use crate::cluster::Cluster;
use crate::io::outbox::Outbox;
use crate::io::{Boot, Input, Output};
use crate::model::error::Unavailable;
use crate::model::event::EventKind;
use crate::model::id::{JobId, LogPosition};
use crate::model::message::cluster::ClusterCommand;
use crate::model::message::detour::Load;
use crate::model::message::gossip::Condition;
use crate::model::message::raft::EntryId;
use crate::model::ring::layout::Layout;
use crate::model::settings::{Setting, Settings};
use crate::model::time::{HybridClock, Micros, Mono, Now};
use crate::model::timers::earliest;
use crate::peers::Peers;
use crate::peers::clock_jumps::ClockJumps;
use crate::peers::detours::Detours;
use crate::peers::outdated_folders::FolderChecks;
use crate::primitives::injected_bugs::{Bug, is_injected};
use crate::primitives::rng::Rng;
use crate::raft::Group;
use crate::raft::consistency_checks::Checks;
use crate::raft::groups::Groups;
use crate::requests::{ClientCall, Requests, Work};
use crate::storage::disk::{Disk, DiskError};
use crate::storage::pinned_snapshots::Pins;
use crate::storage::{JobResult, Outcome, Store};
use crate::strong::Strong;

use halt::Halted;

pub use halt::Halt;
pub use inspect::Inspector;
pub use open_error::OpenError;
pub use opening::check_release;
pub use queues::Queue;
pub use readiness::NotReady;
pub use renewal::renew;
pub use view::{NodeView, PeerView};

pub use crate::cluster::{BadClaim, claims_place};

/// How often a node does its review. Among other things, the leaders of Raft groups then check who votes in them.
const REVIEW_INTERVAL: Micros = Micros::from_millis(300);

/// The interval for the members of a large cluster that lead no group.
const FOLLOWER_REVIEW_INTERVAL: Micros = Micros(10 * REVIEW_INTERVAL.0);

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
    clock_jumps: ClockJumps,
    rng: Rng,
    settings: SettingsInForce,
    /// The paths through other members that replace failed links.
    detours: Detours,
    /// Finds out on each new link whether the data folder at either end has lost durable data.
    folder_checks: FolderChecks,
    /// The requests that have not begun, and the checks of their callers' rights.
    requests: Requests,
    /// Gossip, and what it tells about the other members.
    peers: Peers,
    /// The layout, and the changes of it that are under way.
    cluster: Cluster,
    keyspaces: Keyspaces,
    /// This node's replicas of the metadata group and of the shards of `strong`.
    groups: Groups,
    /// Compares those replicas with the ones on other nodes.
    replica_checks: Checks,
    metadata: Metadata,
    /// Requests syncs, notices a disk that hangs, and tracks a planned stop.
    watchdog: Watchdog,
    maintenance: StoreMaintenance,
    /// When the next review is due.
    review_at: Mono,
    started: Mono,
    /// The snapshots of the store that backups are reading here.
    pins: Pins,
    admin: Admin,
    /// Where the Raft logs of the shards ended at the start. If the data folder turns out to be *outdated*, which means
    /// that it has lost durable data, this tells whether the node has added entries since.
    log_ends_at_start: Vec<EntryId>,
    /// Whether this node has lost data, and still lacks copies or votes.
    is_refilling: bool,
    halted: Option<Halted>,
}

/// What the shell calls.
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
        if let Some(Halted { reason, .. }) = &self.halted {
            if let Input::Request { id, .. } = input {
                self.out.refuse(id, Unavailable::Halted { reason: reason.as_str().into() });
            }
            return;
        }

        wall_clock::notice_jump(self, now, disk);

        // If the process was paused, users or their permissions may have changed meanwhile. `on_input` notices such a
        // pause, and `follow_users_status` then withdraws from the keyspaces the work whose rights must be checked
        // again. Both come before the input, so that no keyspace goes on with a request that is no longer allowed.
        self.requests.users_mut().on_input(now);
        self.requests.follow_users_status(now, &mut self.keyspaces, &mut self.out);

        // The most frequent inputs, such as heartbeats, do not affect Raft. Settling can then skip the Raft groups.
        let concerns_groups = inputs::concerns_groups(&input);
        match input {
            Input::Message(envelope) => self.on_message(now, *envelope, disk),
            Input::Frame(frame) => self.on_frame(now, frame, disk),
            Input::Request { id, caller, request, reply_limit } => {
                let operation = inputs::operation_of(&request);
                self.out.event(EventKind::Requested { request: id, operation });
                self.submit_work(
                    now,
                    Work::Call(ClientCall { id, caller, request, reply_limit }),
                    disk,
                );
            }
            Input::Cancel { id } => {
                self.requests.cancel(id, &mut self.keyspaces, &mut self.out);
                self.keyspaces.forget_client(id);
                self.with_admin(now, disk, |admin, env| admin.forget_client(env, id));
            }
            Input::Link { peer, up } => {
                self.with_detours(|detours, env| detours.on_link(env, peer, up))
            }
            Input::Congested { peer, congested } => self.with_detours(|detours, env| {
                detours.on_load(env, peer, Load::Congested, congested)
            }),
            Input::Crowded { peer, crowded } => {
                self.with_detours(|detours, env| detours.on_load(env, peer, Load::Crowded, crowded))
            }
            Input::Synced { upto, result } => self.on_synced(now, upto, result, disk),
            Input::JobDone { id, result } => self.on_job_done(now, id, result, disk),
            Input::Prefetched { id, bytes } => {
                self.store.prefetched(id, bytes.as_ref());
                self.with_keyspaces(now, disk, |keyspaces, env| keyspaces.on_prefetched(env, id));
                self.requests.on_prefetched(id);
            }
            Input::Timer => self.on_timer(now, disk),
            Input::ElectionTimeout(group) => self.groups.time_out(now.mono, group),
            Input::Stopping => self.watchdog.begin_stop(now.mono),
            // The shell could not send a message, so the link is down, and the keyspace may ask another node.
            Input::Unsent(envelope) => {
                let is_up = false;
                self.peers.link(envelope.to, is_up);
                self.with_keyspaces(now, disk, |keyspaces, env| {
                    keyspaces.on_unsent(env, envelope.to, envelope.message)
                });
            }
            // A failed dial says nothing about a peer that has a link.
            Input::Unreachable { peer } | Input::DialRefused { peer }
                if self.cluster.linked().contains_key(&peer) => {}
            // Nothing listens there, so the peer's process has probably ended.
            Input::DialRefused { peer } => self.groups.lose_leader(now.mono, peer),
            // Requests may be waiting for this peer to say whether it knows of newer users. It will not answer.
            Input::Unreachable { peer } => self.requests.users_mut().stop_awaiting(peer),
        }

        // Inputs about links only queue their changes in `detours`. This passes them on to the other parts.
        self.pass_on_link_changes(now, disk);
        if self.halted.is_none() {
            self.settle(now, concerns_groups, disk);
        }
    }

    /// Returns the next output, or `None` when all are out. The shell may carry it out at once. A message for a member
    /// to which the link has failed is diverted through another member.
    pub fn poll(&mut self) -> Option<Output> {
        self.requests.poll(&mut self.out).map(|output| self.detours.divert(output))
    }

    /// When [`Input::Timer`] is due.
    #[must_use]
    pub fn next_deadline(&self) -> Option<Mono> {
        if self.halted.is_some() {
            return None;
        }

        // Replies that wait for a sync need a timer only while the disk hangs. They then fail at their deadlines.
        let held_outputs = if self.watchdog.is_stalled() { self.out.next_deadline() } else { None };
        let deadlines = [
            self.folder_checks.next_deadline(),
            self.peers.gossip().next_round(),
            self.cluster.next_deadline(),
            self.keyspaces.next_deadline(&self.cluster),
            self.groups.next_deadline(),
            self.requests.next_deadline(),
            self.replica_checks.next_deadline(),
            self.watchdog.next_deadline(),
            held_outputs,
            self.maintenance.next_deadline(),
            Some(self.review_at),
        ];
        deadlines.into_iter().fold(None, earliest)
    }

    /// Records where the log ends. If that end is lost later, the node can tell the loss from a write that a crash has
    /// cut short.
    ///
    /// For a clean stop, call this when nothing is outstanding, and go on until [`Self::has_recorded_stop`].
    pub fn prepare_stop(&mut self, now: Now, disk: &mut dyn Disk) {
        if self.halted.is_none() {
            wall_clock::notice_jump(self, now, disk);
            self.with_folder_checks(now, |folder_checks, env| folder_checks.save(env, disk));
            self.store.record_end();
            let concerns_groups = false;
            self.settle(now, concerns_groups, disk);
        }
    }
}

/// Handling single inputs.
impl Node {
    /// Begins a request or a message, unless [`Requests`] refuses it or makes it wait.
    fn submit_work(&mut self, now: Now, work: Work, disk: &mut dyn Disk) {
        if let Some(ready) =
            self.with_requests(now, disk, |requests, env| requests.submit(env, work))
        {
            self.begin_work(now, ready, disk);
        }
    }

    fn on_synced(
        &mut self,
        now: Now,
        upto: LogPosition,
        result: Result<(), DiskError>,
        disk: &mut dyn Disk,
    ) {
        if result == Err(DiskError::Full) {
            let has_made_room = self.store.make_room_for_sync(disk);
            let pause = if has_made_room { Micros(0) } else { watchdog::FULL_SYNC_INTERVAL };
            self.watchdog.repeat_sync_at(now.mono + pause);
            return;
        }
        if let Err(error) = result
            && !is_injected(Bug::SyncErrorIgnored)
        {
            self.halt(Halt::Disk, error.to_string());
            return;
        }

        let sync_time = self.watchdog.on_synced(now.mono, &mut self.out);
        self.peers.note_sync(sync_time);
        self.store.synced(upto);
        // Messages tell how much of the log is durable, so that their receivers can notice if this node loses it.
        self.out.announce(self.folder_checks.record().announced(&self.store));
        self.out.release(upto);
        self.groups.synced(now.mono, upto);
        self.maintenance.on_synced(now.mono);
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
            self.with_keyspaces(now, disk, |keyspaces, env| keyspaces.on_damaged_file(env, file));
        }
        store_maintenance::report(outcome, &mut self.out);
    }

    fn on_timer(&mut self, now: Now, disk: &mut dyn Disk) {
        self.watchdog.on_timer(now.mono, &mut self.out);
        self.watchdog.repeat_sync_if_due(now.mono, self.store.end(), &mut self.out);
        self.ask_for_release_if_due(now);

        self.with_folder_checks(now, |folder_checks, env| folder_checks.on_timer(env, disk));
        let has_halted = halt::if_folder_is_bad(self, now);
        if has_halted {
            return;
        }

        // A store that cannot open files does no work, which counts like a slow disk.
        if self.store.lacks_files() {
            self.peers.note_blocked_store();
        }
        if self.cluster.is_member() {
            self.with_peers(now, Peers::on_timer);
        }

        // Both values matter only if this node founds a cluster now.
        let entropy = self.rng.any();
        let replicas = self.settings.get(Setting::Replicas);
        if let Some(adoption) = self.cluster.on_timer(now, entropy, replicas, &mut self.out) {
            layout_switch::adopt(self, now, adoption, disk);
        }

        // Withdraw the writes whose rights must be checked again before they are applied. A write that could not be
        // withdrawn earlier, because it was under way, may have come back without an effect.
        self.requests.withdraw_writes(now.mono, &mut self.keyspaces, &mut self.out);
        self.with_keyspaces(now, disk, Keyspaces::on_timer);
        if self.review_at <= now.mono {
            self.review(now, disk);
        }
        self.with_replica_checks(now, disk, Checks::on_timer);
        self.groups.tick(now.mono);
        self.maintenance.on_timer(now.mono, &mut self.store, disk);
    }

    /// While this node is about to stop, its heartbeats ask the members that depend on it to *release* it: to confirm
    /// that they await no more answers from it.
    fn ask_for_release_if_due(&mut self, now: Now) {
        let is_due = self.watchdog.take_release_request(now.mono);
        if !is_due {
            return;
        }

        let dependents: BTreeSet<_> =
            self.watchdog.dependents(&self.cluster, &self.peers).collect();
        for node in dependents {
            self.with_peers(now, |peers, env| peers.send_heartbeats(env, node));
        }
    }

    /// Does the periodic work that has no timer of its own, such as reviewing who votes in the Raft groups.
    fn review(&mut self, now: Now, disk: &mut dyn Disk) {
        self.metadata.request_review();
        wall_clock::save_jumps(self, disk);
        self.with_strong(now, disk, Strong::review);
        metadata::transfer_to_first_listed(now.mono, &mut self.groups, &self.cluster);
        // A node that works much worse than the others hands the groups that it leads to better nodes.
        if self.peers.performance().is_impaired() {
            self.groups.step_aside(now.mono, |node| self.peers.works_well(node));
        }

        self.with_admin(now, disk, Admin::review);
        self.cluster.remind_unadmitted(&mut self.out);
        self.is_refilling = refilling::is_refilling(self);
        self.replica_checks.forget_old(now.mono, &self.groups);
        self.with_replica_checks(now, disk, Checks::review);

        self.review_at = now.mono + review_interval(&self.cluster, &self.groups, &self.settings);
        // The timer brings an input at `review_at`. If none comes until much later, the process was paused.
        self.requests.users_mut().expect_input(self.review_at);
    }

    /// Brings a rare review forward, because it may now have work: to lead a group, or to leave one.
    fn review_soon(&mut self, now: Now) {
        self.review_at = self.review_at.min(now.mono + REVIEW_INTERVAL);
    }
}

/// Settling, which follows each input, and halting.
impl Node {
    /// Finishes the handling of an input: advances moves and Raft groups, starts jobs, and requests a sync.
    /// Without `concerns_groups`, the Raft groups are skipped unless they have work of their own.
    fn settle(&mut self, now: Now, concerns_groups: bool, disk: &mut dyn Disk) {
        self.announce_condition(now);
        self.requests.users_mut().expire(now.mono);
        self.settle_protocols(now, concerns_groups, disk);
        self.settle_store(now);
    }

    /// Lets the protocols react to each other, until neither the Raft groups nor the status of the users change.
    fn settle_protocols(&mut self, now: Now, mut concerns_groups: bool, disk: &mut dyn Disk) {
        loop {
            concerns_groups |= self.resume_waiting_work(now, disk);
            let users_status = self.requests.users().status();

            for change in self.keyspaces.causal.take_proposals() {
                // A refused proposal is repeated.
                let _ = self.cluster.propose(ClusterCommand::Sharding(change), &mut self.out);
            }

            self.advance_move(now);
            concerns_groups |= self.report_stage_done(now);

            let must_settle_groups = concerns_groups || self.groups_have_work();
            let groups_changed = must_settle_groups && self.settle_groups(now, disk);
            if !groups_changed && users_status == self.requests.users().status() {
                break;
            }
        }
    }

    /// Reports the partitions that this node has sent. As the leader, also lets partitions begin another phase.
    fn advance_move(&mut self, now: Now) {
        let eventual = &mut self.keyspaces.eventual;
        let sent = eventual.take_sent_partitions();
        if !sent.is_empty() {
            self.cluster.on_partitions_sent(now, sent, eventual.is_sending(), &mut self.out);
        }

        self.cluster.review_move(now.mono, &self.peers, self.store.is_full(), &mut self.out);
    }

    /// Reports it if this node has done its part of the current stage of a move of partitions. Returns whether it has.
    fn report_stage_done(&mut self, now: Now) -> bool {
        let Some(since) = self.keyspaces.eventual.stage_done() else { return false };

        // A move also *refills* a node that has lost data, and that node counts as complete once the move ends. So it
        // holds back its report until it has the keys of `causal` too.
        let is_causal_refilled =
            |layout: &Layout| !layout.awaits_causal_refill(self.cluster.hello().node);
        if !self.cluster.layout().is_some_and(is_causal_refilled) {
            return false;
        }

        self.cluster.on_stage_done(now, since, &mut self.out);
        true
    }

    fn groups_have_work(&self) -> bool {
        !self.groups.is_idle()
            || self.cluster.has_proposals()
            || self.metadata.wants_review()
            || self.keyspaces.strong.wants_review()
    }

    /// Starts the jobs of the store, and requests a sync. Halts if the store has failed.
    fn settle_store(&mut self, now: Now) {
        let fullness_changed = self.watchdog.set_full(self.store.is_full(), &mut self.out);
        if fullness_changed {
            self.announce_condition(now);
        }
        self.maintenance.settle(now.mono, &mut self.store, &mut self.out);
        // A read that takes too long shows that the disk hangs, just as a sync does.
        self.watchdog.watch_read(
            now.mono,
            self.store.prefetcher().oldest(),
            &self.settings,
            &mut self.out,
        );

        // Members compare their sync times to find a slow disk, so an idle node may have to sync just for that.
        if self.peers.performance().needs_samples(now.mono) {
            self.watchdog.hurry_probe();
        }

        if let Some(failure) = self.store.failure().cloned() {
            self.halt(Halt::Disk, failure.to_string());
            return;
        }

        let is_sync_due = self.watchdog.schedule_sync(now.mono, &self.store, &self.settings);
        if is_sync_due && self.halted.is_none() {
            self.watchdog.request_sync(now.mono, self.store.end(), &self.settings, &mut self.out);
        }
    }

    /// Tells the other members and the Raft groups if this node's condition has changed, for example because its disk
    /// hangs or is full.
    fn announce_condition(&mut self, now: Now) {
        let is_behind = self.store.pressure().is_behind || self.keyspaces.causal.is_disk_behind();
        self.watchdog.set_behind(now.mono, is_behind);
        let is_isolated = self.peers.is_isolated();
        let is_impaired = self.peers.performance().is_impaired();
        let condition = self.watchdog.condition(now.mono, is_isolated, is_impaired);

        // A node that is stopping, or whose disk hangs, must not become a leader. An isolated node need not abstain: it
        // cannot win an election anyway, and must be free to try as soon as it hears others.
        let is_unfit_to_lead = matches!(condition, Condition::Stopping | Condition::Stalled);
        self.groups.abstain(is_unfit_to_lead);
        self.with_peers(now, |peers, env| peers.set_condition(env, condition));
    }

    /// Stops for good.
    fn halt(&mut self, cause: Halt, reason: String) {
        let event = EventKind::Halted { reason: reason.clone() };
        self.halt_with_event(cause, reason, event);
    }

    /// Like [`Self::halt`], but records `event` instead of `EventKind::Halted`.
    fn halt_with_event(&mut self, cause: Halt, reason: String, event: EventKind) {
        if self.halted.is_none() {
            self.out.drop_held();
            self.out.event(event);
            let refusal = Unavailable::Halted { reason: reason.as_str().into() };
            self.requests.refuse_all(&refusal, &mut self.out);
            self.halted = Some(Halted { cause, reason });
        }
    }
}

/// The time until the next review. Only leaders need frequent reviews, so in a large cluster the other members do
/// them less often.
fn review_interval(cluster: &Cluster, groups: &Groups, settings: &Settings) -> Micros {
    let is_large = cluster.layout().is_some_and(|layout| layout.is_large(settings));
    let leads = || groups.iter().any(Group::is_leader);
    if is_large && !leads() { FOLLOWER_REVIEW_INTERVAL } else { REVIEW_INTERVAL }
}
