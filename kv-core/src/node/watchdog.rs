//! The [`Watchdog`] of a node: it requests the syncs of the log, watches the disk, and tracks a planned stop. It sums
//! up what it sees as the node's *condition*, which heartbeats carry to the other members. Three cases stand out:
//!
//! - **A hung disk.** The disk is *stalled* while a sync or a read outlasts an election timeout. The node then steps
//!   aside: the others send it no requests, and it hands over its Raft groups and stands for no election. A node that
//!   writes nothing still syncs now and then, as a *probe* of its disk.
//! - **A planned stop.** The node steps aside in the same way. It also waits until each member has *released* it, by
//!   confirming that it expects no more answers. So no request ends with an unknown outcome.
//! - **A store that is behind** with its flushes and compactions. The node stays at work, but pauses between syncs,
//!   which slows writers down. It also asks the others to hold back new writes for a while.

use alloc::collections::BTreeSet;

use crate::cluster::Cluster;
use crate::io::outbox::Outbox;
use crate::model::error::Unknown;
use crate::model::event::EventKind;
use crate::model::id::{LogPosition, NodeId, PrefetchId};
use crate::model::message::gossip::Condition;
use crate::model::settings::{Setting, Settings};
use crate::model::time::{Micros, Mono};
use crate::model::timers::{self, Timer};
use crate::peers::Peers;
use crate::primitives::injected_bugs::{Bug, is_injected};
use crate::storage::Store;

/// How often a stopping node asks the members that have not released it.
const RELEASE_REQUEST_INTERVAL: Micros = Micros::from_millis(20);

/// How often a node whose disk hangs fails the replies that wait for a sync.
const GIVE_UP_INTERVAL: Micros = Micros::from_millis(200);

/// How often a sync is repeated that finds the disk full, even without the store's reserve.
pub(super) const FULL_SYNC_INTERVAL: Micros = Micros::from_millis(100);

/// For how long a node whose store is behind asks the others to hold back writes. After that, they go on without this
/// node, whose copies are repaired later.
const BEHIND_MAX: Micros = Micros::from_millis(5_000);

/// How long after its last sync an idle node probes its disk.
const PROBE_INTERVAL: Micros = Micros::from_millis(1_500);

/// The time between two probes while the members compare their sync times to find a slow disk.
const HURRIED_PROBE_INTERVAL: Micros = Micros::from_millis(100);

/// The longest pause between two syncs is the timeout of an election or a request, divided by this number.
const PAUSES_PER_TIMEOUT: u64 = 32;

/// Requests and times the syncs of a node, and knows what keeps the node from working as usual, if anything.
#[derive(Clone, Debug, Default)]
pub(super) struct Watchdog {
    phase: Phase,
    sync_state: SyncState,
    /// When the last sync was requested.
    sync_began: Mono,
    /// Whether a timer has fired since the node was opened. The first one shows that opening has ended.
    has_had_timer: bool,
    /// When a sync is due even without a write.
    probe_timer: Timer,
    /// When the pause between two syncs ends. Such a pause slows writers down.
    pause_timer: Timer,
    /// When the outstanding sync is repeated, because it has found the disk full.
    repeat_timer: Timer,
    /// Whether the disk is full.
    is_full: bool,
    /// Since when the store has been behind, if it is.
    behind_since: Option<Mono>,
    /// When the outstanding sync counts as hung.
    stall_timer: Timer,
    /// When the replies that wait for the outstanding sync are failed, with an unknown outcome.
    give_up_timer: Timer,
    /// When a stopping node asks others to release it.
    release_timer: Timer,
    /// The oldest outstanding read of a block.
    oldest_read: Option<PrefetchId>,
    /// When that read counts as hung. The timer stops once it is due, so a read without a running timer hangs.
    read_timer: Timer,
}

#[derive(Clone, Debug, Default)]
enum Phase {
    #[default]
    Running,
    /// The node is about to stop.
    Stopping { released_by: BTreeSet<NodeId> },
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum SyncState {
    #[default]
    Idle,
    Outstanding,
    /// Outstanding for longer than an election timeout.
    Stalled,
}

impl Watchdog {
    pub(super) fn is_stopping(&self) -> bool {
        matches!(self.phase, Phase::Stopping { .. })
    }

    /// Whether a sync or a read hangs.
    pub(super) fn is_stalled(&self) -> bool {
        let read_hangs = self.oldest_read.is_some() && self.read_timer.deadline().is_none();
        self.sync_state == SyncState::Stalled || read_hangs
    }

    pub(super) fn is_full(&self) -> bool {
        self.is_full
    }

    pub(super) fn begin_stop(&mut self, now: Mono) {
        if !self.is_stopping() && !skips_hand_over() {
            self.phase = Phase::Stopping { released_by: BTreeSet::new() };
            self.release_timer.set(now + RELEASE_REQUEST_INTERVAL);
        }
    }

    pub(super) fn on_released(&mut self, by: NodeId) {
        if let Phase::Stopping { released_by } = &mut self.phase {
            released_by.insert(by);
        }
    }

    /// The members that may still wait for an answer of this stopping node.
    pub(super) fn dependents(
        &self,
        cluster: &Cluster,
        peers: &Peers,
    ) -> impl Iterator<Item = NodeId> {
        let is_member = cluster.is_member();
        let me = cluster.hello().node;
        peers
            .reachable()
            .iter()
            .copied()
            .filter(move |node| is_member && *node != me && self.awaits_release(*node))
    }

    fn awaits_release(&self, by: NodeId) -> bool {
        matches!(&self.phase, Phase::Stopping { released_by } if !released_by.contains(&by))
    }

    /// Requests a sync and starts the timers that notice if it hangs. Does nothing while another sync is outstanding.
    pub(super) fn request_sync(
        &mut self,
        now: Mono,
        upto: LogPosition,
        settings: &Settings,
        out: &mut Outbox,
    ) {
        if self.sync_state == SyncState::Idle {
            self.sync_state = SyncState::Outstanding;
            self.sync_began = now;
            self.probe_timer.stop();
            out.sync(upto);

            let stalls_at = now + settings.span(Setting::ElectionTimeoutMs);
            let times_out_at = now + settings.span(Setting::RequestTimeoutMs);
            self.stall_timer.set(stalls_at);
            self.give_up_timer.set(stalls_at.max(times_out_at));
        }
    }

    /// Returns whether a sync is due now, for new writes or as a probe. If one is due later, sets a timer for it.
    ///
    /// Every write waits for a sync, so a pause between syncs slows down writers without refusing any. The pause grows
    /// with the [pressure](Store::pressure), and is zero without any.
    pub(super) fn schedule_sync(&mut self, now: Mono, store: &Store, settings: &Settings) -> bool {
        self.pause_timer.stop();
        // If the whole log is durable, only a probe can be due.
        if store.end() <= store.durable() {
            return self.probe_timer.take_due(now);
        }

        let timeout =
            settings.span(Setting::ElectionTimeoutMs).min(settings.span(Setting::RequestTimeoutMs));
        let longest_pause = timeout.0 / PAUSES_PER_TIMEOUT;
        let due = self.sync_began + Micros(longest_pause * store.pressure().percent / 100);
        if now < due {
            self.probe_timer.stop();
            self.pause_timer.set(due);
        }
        due <= now
    }

    /// Brings the next probe forward, if one is planned. The node calls this when it needs more sync times to compare
    /// with those of other members.
    pub(super) fn hurry_probe(&mut self) {
        if self.probe_timer.deadline().is_some() {
            self.probe_timer.set(self.sync_began + HURRIED_PROBE_INTERVAL);
        }
    }

    /// Plans to repeat the outstanding sync. It stays outstanding, so if it keeps failing, the disk counts as stalled.
    pub(super) fn repeat_sync_at(&mut self, at: Mono) {
        self.repeat_timer.set(at);
    }

    pub(super) fn repeat_sync_if_due(&mut self, now: Mono, upto: LogPosition, out: &mut Outbox) {
        if self.repeat_timer.take_due(now) {
            out.sync(upto);
        }
    }

    /// Ends the outstanding sync, and returns how long it has taken.
    pub(super) fn on_synced(&mut self, now: Mono, out: &mut Outbox) -> Micros {
        self.probe_timer.set(now + PROBE_INTERVAL);
        self.stall_timer.stop();
        self.give_up_timer.stop();
        self.change_and_report(out, |watchdog| watchdog.sync_state = SyncState::Idle);
        now - self.sync_began
    }

    /// Watches the oldest outstanding read. Its time counts from when it became the oldest.
    pub(super) fn watch_read(
        &mut self,
        now: Mono,
        read: Option<PrefetchId>,
        settings: &Settings,
        out: &mut Outbox,
    ) {
        if self.oldest_read != read {
            let stalls_at = now + settings.span(Setting::ElectionTimeoutMs);
            let timer = if read.is_some() { Timer::at(stalls_at) } else { Timer::default() };
            self.change_and_report(out, |watchdog| {
                watchdog.oldest_read = read;
                watchdog.read_timer = timer;
            });
        }
    }

    /// Makes a change, and records an event if the disk has thereby begun or ceased to count as stalled.
    fn change_and_report(&mut self, out: &mut Outbox, change: impl FnOnce(&mut Self)) {
        let was_stalled = self.is_stalled();
        change(self);
        match (was_stalled, self.is_stalled()) {
            (false, true) => out.event(EventKind::DiskStalled),
            (true, false) => out.event(EventKind::DiskResumed),
            _ => {}
        }
    }

    /// Notes whether the disk is full. Returns whether this is a change.
    pub(super) fn set_full(&mut self, is_full: bool, out: &mut Outbox) -> bool {
        let has_changed = self.is_full != is_full;
        self.is_full = is_full;
        if has_changed {
            out.event(if is_full { EventKind::DiskFull } else { EventKind::DiskFreed });
        }
        has_changed
    }

    pub(super) fn set_behind(&mut self, now: Mono, is_behind: bool) {
        self.behind_since = if is_behind { self.behind_since.or(Some(now)) } else { None };
    }

    pub(super) fn next_deadline(&self) -> Option<Mono> {
        timers::next(&[
            &self.stall_timer,
            &self.give_up_timer,
            &self.release_timer,
            &self.probe_timer,
            &self.read_timer,
            &self.pause_timer,
            &self.repeat_timer,
        ])
    }

    /// Finds out whether the disk hangs, and fails the replies that have waited too long for it.
    pub(super) fn on_timer(&mut self, now: Mono, out: &mut Outbox) {
        if !self.has_had_timer {
            self.has_had_timer = true;
            self.extend_deadlines_after_opening(now);
        }

        if self.stall_timer.take_due(now) {
            self.change_and_report(out, |watchdog| watchdog.sync_state = SyncState::Stalled);
        }
        // A timer that is due stops, and the read then counts as hung.
        self.change_and_report(out, |watchdog| {
            watchdog.read_timer.take_due(now);
        });

        if self.give_up_timer.take_due(now) {
            out.fail_held_replies(&Unknown::DiskStalled.into());
            self.give_up_timer.set(now + GIVE_UP_INTERVAL);
        }
        if self.is_stalled() {
            // A request may have a shorter timeout than `give_up_timer` allows. The outbox fails its reply in time.
            out.on_timer(now);
        }
    }

    /// Returns whether a stopping node should now ask its [dependents](Self::dependents) to release it. If so, restarts
    /// the timer for the next time.
    pub(super) fn take_release_request(&mut self, now: Mono) -> bool {
        let is_due = self.release_timer.take_due(now);
        if is_due {
            self.release_timer.set(now + RELEASE_REQUEST_INTERVAL);
        }
        is_due
    }

    /// Extends the deadlines of the first sync by the time that opening the node has taken. Those deadlines count from
    /// when opening began, but the disk gets the sync only when opening has ended.
    fn extend_deadlines_after_opening(&mut self, now: Mono) {
        for timer in [&mut self.stall_timer, &mut self.give_up_timer] {
            if let Some(deadline) = timer.deadline() {
                timer.set(deadline + (now - self.sync_began));
            }
        }
    }

    /// The condition that this node states in its heartbeats: the first one that applies.
    ///
    /// The caller supplies the two conditions that follow from the other members. The node is *isolated* if it suspects
    /// all of them although it has links, and *impaired* if it has lately worked much worse than they have.
    pub(super) fn condition(&self, now: Mono, is_isolated: bool, is_impaired: bool) -> Condition {
        match self.behind_since {
            _ if self.is_stopping() => Condition::Stopping,
            _ if self.is_stalled() => Condition::Stalled,
            _ if is_isolated => Condition::Isolated,
            _ if self.is_full => Condition::Full,
            Some(since) if now < since + BEHIND_MAX => Condition::Behind,
            _ if is_impaired => Condition::Impaired,
            _ => Condition::Working,
        }
    }
}

/// Whether the known bug is injected by which a node stops without stepping aside.
pub(super) fn skips_hand_over() -> bool {
    is_injected(Bug::StopWithoutHandOver)
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::*;
    use crate::model::id::Incarnation;
    use crate::model::time::Now;
    use crate::storage::disk::memory::MemoryDisk;
    use crate::storage::{Batch, StoreOptions};

    #[test]
    fn a_disk_counts_as_hung_until_its_sync_ends() {
        let out = &mut Outbox::new(NodeId(1), Incarnation(1), Now::default());
        let mut watchdog = Watchdog::default();
        watchdog.request_sync(Mono(0), LogPosition::START, &Settings::default(), out);
        watchdog.on_timer(Mono(0), out);
        let late = watchdog.next_deadline().unwrap();
        watchdog.on_timer(late, out);
        assert_eq!(watchdog.condition(late, false, false), Condition::Stalled);
        watchdog.on_synced(late, out);
        assert_eq!(watchdog.condition(late, false, false), Condition::Working);
    }

    #[test]
    fn the_pause_between_syncs_grows_with_the_tables_that_wait() {
        let mut disk = MemoryDisk::default();
        let settings = Settings::default();
        let (mut store, _) = Store::open(StoreOptions::SIMULATED, &mut disk).unwrap();
        let mut batch = Batch::default();
        let mut pauses = Vec::new();
        batch.put("k", [0; 100]);
        store.set_level_0_tables(u64::MAX);
        while !store.pressure().is_behind {
            store.flush();
            while let Some((id, job)) = store.next_job() {
                store.job_done(id, job.run(&mut disk), &mut disk);
                store.synced(store.end());
            }
            store.apply(&batch, &mut disk).unwrap();
            let mut watchdog = Watchdog::default();
            let is_due = watchdog.schedule_sync(Mono(0), &store, &settings);
            let due = watchdog.next_deadline().unwrap_or_default();
            assert!(is_due == (due == Mono(0)) && watchdog.schedule_sync(due, &store, &settings));
            pauses.push(due.0 / 1_000);
        }
        // There is no pause for the first 21 tables. Then it grows to 31 ms, which is 1/32 of a timeout of one second.
        let (calm, pressed) = pauses.split_at(21);
        assert_eq!(calm, [0; 21]);
        assert_eq!(pressed, [2, 4, 6, 8, 10, 13, 15, 17, 20, 22, 24, 26, 28, 31]);
    }

    #[test]
    fn the_time_that_opening_takes_does_not_count_as_a_hung_sync() {
        let mut watchdog = Watchdog::default();
        let settings = Settings::default();
        let out = &mut Outbox::new(NodeId(1), Incarnation(1), Now::default());
        watchdog.request_sync(Mono(0), LogPosition::START, &settings, out);
        let opened = Mono(0) + Micros::from_millis(60_000);
        watchdog.on_timer(opened, out);
        assert!(!watchdog.is_stalled());
        watchdog.on_timer(opened + settings.span(Setting::ElectionTimeoutMs), out);
        assert!(watchdog.is_stalled());
    }
}
