//! Gossip: how members find out who is alive, and agree on settings.
//!
//! Once per interval, each member increments its own heartbeat and sends the latest heartbeats that it
//! knows to a few random others. A node whose heartbeat has not grown for the *non-renewal allowed time*
//! is suspected, until it grows again (van Renesse et al., "A Gossip-Style Failure Detection Service",
//! 1998). Suspicion steers requests to other nodes. It never changes ownership.
//!
//! These rules keep healthy nodes from being suspected. Heartbeats carry the sender's interval and
//! allowed time, and the more generous allowance counts. A node that was stalled itself does not hold
//! that time against the others. A new member starts out as trusted. A shorter allowed time applies only to
//! silence that begins after the change. In a large cluster, heartbeats get extra time to spread.
//!
//! In a large cluster, the [`receivers`] are mostly fixed instead of random.
//!
//! A heartbeat also carries its member's [`Condition`]. One that is stopping, hears nobody, or whose disk hangs
//! does not count as reachable. Each message carries its sender's time, from which nodes learn the [`clocks`] of others.
//! It also measures the link, and lets the receiver compare its [`performance`] with that of the sender.
//!
//! If a heartbeat shows that two nodes have different settings, they exchange their whole settings
//! documents. Left out: indirect probes and adaptive thresholds.

mod clocks;
mod delays;
mod partners;
mod performance;
mod receivers;
mod round_trips;

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use self::clocks::Clocks;
use self::performance::Performance;
use self::receivers::Receivers;
use crate::io::outbox::Outbox;
use crate::model::event::EventKind;
use crate::model::id::{BootCount, Epoch, Incarnation, LogPosition, NodeId};
use crate::model::message::gossip::{Condition, GossipMessage, Heartbeat, Timing};
use crate::model::release::ClusterVersion;
use crate::model::ring::layout::Layout;
use crate::model::settings::{Setting, Settings, SettingsDocument};
use crate::model::time::{AgreedTime, Micros, Mono, Now, Wall};
use crate::model::timers::Timer;
use crate::util::collections::pairs::Pairs;
use crate::util::injected_bugs::{Bug, is_injected};
use crate::util::rng::Rng;

/// The number of members that a node gossips to per interval.
const FAN_OUT: u64 = 3;

/// After this many intervals without news of a partner, a node gossips around it.
const PARTNER_SILENCE: u64 = 3;

/// The gossip machine of one node.
#[derive(Clone, Debug)]
pub struct Gossip {
    me: Heartbeat,
    rng: Rng,
    heartbeat_timer: Timer,
    last_heartbeat: Mono,
    /// The allowed time, to notice when it becomes shorter.
    allowed: Micros,
    peers: Pairs<NodeId, Peer>,
    linked: BTreeSet<NodeId>,
    /// The members to which a link is up, in ascending order.
    others: Vec<NodeId>,
    reachable: BTreeSet<NodeId>,
    /// The other members whose disks are full.
    full: BTreeSet<NodeId>,
    stopping: BTreeSet<NodeId>,
    /// The members whose links carry less than is written to them.
    congested: BTreeSet<NodeId>,
    crowded: BTreeSet<NodeId>,
    slow: BTreeSet<NodeId>,
    straggler: Option<NodeId>,
    impaired: BTreeSet<NodeId>,
    performance: Performance,
    /// Whether the version of the cluster lets heartbeats carry measurements.
    is_timed: bool,
    clocks: Clocks,
    clock_error_ms: Option<i64>,
    receivers: Receivers,
    document: SettingsDocument,
    document_at: LogPosition,
}

/// What this node knows about another member.
#[derive(Clone, Debug)]
struct Peer {
    latest: Heartbeat,
    /// When the heartbeat last grew, or when the member became known.
    renewed: Mono,
    /// The silence that the peer's own settings allow; zero until it has sent them.
    allowed: Micros,
    alive: bool,
}

impl Peer {
    /// After how long a silence it is suspected by a node that has this many peers.
    fn allowed_silence(&self, peers: usize, settings: &Settings) -> Micros {
        // A heartbeat reaches most members through others. Each doubling of the cluster adds about one hop.
        let hops = (peers as u64 / (FAN_OUT + 1)).max(1).ilog2();
        let spreading = u64::from(hops) * settings.span(Setting::GossipIntervalMs).0;
        Micros(
            settings.span(Setting::GossipAllowedMs).max(self.allowed).0.saturating_add(spreading),
        )
    }
}

/// A row of a node's gossip table.
#[derive(Clone, Copy, Debug)]
pub struct HeartbeatView {
    /// The member that the row is about.
    pub node: NodeId,
    /// The highest heartbeat of the member that has arrived.
    pub version: u64,
    /// How long ago it arrived.
    pub silent: Micros,
    /// After how long a silence the member is suspected.
    pub allowed: Micros,
    /// Whether the member is trusted.
    pub alive: bool,
}

/// What a heartbeat message contains besides the heartbeats.
#[derive(Clone, Copy, Debug)]
pub struct Digest {
    /// The sender's gossip interval.
    pub interval: Micros,
    /// The sender's non-renewal allowed time.
    pub allowed: Micros,
    /// The digest of the sender's settings document.
    pub settings: u64,
    /// The time of the sender's wall clock.
    pub wall: Wall,
}

impl Gossip {
    /// Creates the machine of a node that has just been opened. It is silent until [`Self::adopt`] names
    /// members.
    #[must_use]
    pub fn new(
        node: NodeId,
        incarnation: Incarnation,
        boot: BootCount,
        document: SettingsDocument,
        rng: Rng,
    ) -> Self {
        Self {
            me: Heartbeat { node, incarnation, boot, version: 0, condition: Condition::Working },
            rng,
            heartbeat_timer: Timer::default(),
            last_heartbeat: Mono(0),
            allowed: Micros(0),
            peers: Pairs::default(),
            linked: BTreeSet::new(),
            others: Vec::new(),
            reachable: BTreeSet::new(),
            full: BTreeSet::new(),
            stopping: BTreeSet::new(),
            congested: BTreeSet::new(),
            crowded: BTreeSet::new(),
            slow: BTreeSet::new(),
            straggler: None,
            impaired: BTreeSet::new(),
            performance: Performance::default(),
            is_timed: false,
            clocks: Clocks::default(),
            clock_error_ms: None,
            receivers: Receivers::default(),
            document,
            document_at: LogPosition::START,
        }
    }

    /// Takes over the members of a new layout. New members are trusted, and removed ones forgotten.
    pub fn adopt(&mut self, now: Now, layout: &Layout, settings: &Settings) {
        let me = self.me.node;
        self.allowed = settings.span(Setting::GossipAllowedMs);
        self.peers.retain(|node, peer| layout.is_member(node, peer.latest.incarnation));
        for (&node, member) in layout.members.iter().filter(|(node, _)| **node != me) {
            let (incarnation, boot) = (member.incarnation, BootCount(0));
            let latest =
                Heartbeat { node, incarnation, boot, version: 0, condition: Condition::Working };
            let (renewed, allowed) = (now.mono, Micros(0));
            self.peers.get_or_insert(node, Peer { latest, renewed, allowed, alive: true });
        }
        self.clocks.retain(|node| layout.members.contains_key(&node));
        self.performance.retain(|node| layout.members.contains_key(&node));
        self.is_timed = ClusterVersion::CROSS_CHECKS <= layout.version;
        self.receivers.adopt(layout, settings);
        if self.heartbeat_timer.deadline().is_none() {
            self.last_heartbeat = now.mono;
            let phase = self.rng.below(settings.span(Setting::GossipIntervalMs).0);
            self.heartbeat_timer.set(now.mono + Micros(phase));
        }
        self.refresh_reachable();
    }

    /// Stops the heartbeats of a node that is no longer a member, until [`Self::adopt`] starts them again.
    pub fn stop(&mut self) {
        self.heartbeat_timer.stop();
    }

    /// Records that a link came up or went down.
    pub fn link(&mut self, node: NodeId, up: bool) {
        if up {
            self.linked.insert(node);
        } else {
            self.linked.remove(&node);
            self.performance.note_break(node);
            self.congested.remove(&node);
            self.crowded.remove(&node);
        }
        self.refresh_reachable();
    }

    /// Records that a link has become congested, or no longer is.
    pub fn set_congested(&mut self, node: NodeId, congested: bool) {
        if congested {
            self.congested.insert(node);
        } else {
            self.congested.remove(&node);
        }
        self.refresh_reachable();
    }

    /// Records that a link has become crowded, or no longer is.
    pub fn set_crowded(&mut self, node: NodeId, crowded: bool) {
        if crowded {
            self.crowded.insert(node);
        } else {
            self.crowded.remove(&node);
        }
        self.refresh_impaired();
    }

    /// The nodes whose links have no room for large writes.
    #[must_use]
    pub fn crowded(&self) -> &BTreeSet<NodeId> {
        &self.crowded
    }

    /// The other reachable members whose disks or links are behind with the writes that they get.
    #[must_use]
    pub fn slow(&self) -> &BTreeSet<NodeId> {
        &self.slow
    }

    /// The one slow or crowded member for which writes no longer wait, if they can do without it.
    #[must_use]
    pub fn straggler(&self) -> Option<NodeId> {
        self.straggler
    }

    /// The other members that have worked badly lately. Where there is a choice, they neither lead nor get requests.
    #[must_use]
    pub fn impaired(&self) -> &BTreeSet<NodeId> {
        &self.impaired
    }

    /// Whether this node has worked much worse than the others lately.
    #[must_use]
    pub fn is_impaired(&self) -> bool {
        self.performance.is_impaired()
    }

    pub(crate) fn performance(&self) -> &Performance {
        &self.performance
    }

    /// Whether a member would be a better leader than an impaired one.
    #[must_use]
    pub fn works_well(&self, node: NodeId) -> bool {
        self.reachable.contains(&node) && self.condition(node) == Condition::Working
    }

    /// The round trips to the members with which this node exchanges heartbeats.
    pub fn round_trips(&self) -> impl Iterator<Item = (NodeId, Micros)> {
        self.performance.round_trips(self.last_heartbeat)
    }

    /// Records how long a sync has taken.
    pub fn note_sync(&mut self, took: Micros) {
        self.performance.note_own_delay(took);
    }

    /// Records that the store cannot write its tables, however fast its syncs are.
    pub fn note_blocked_store(&mut self) {
        self.performance.note_own_lapse();
    }

    /// Takes in the measurements that came with the heartbeats of a member.
    pub fn on_timing(&mut self, now: Mono, from: NodeId, timing: Timing) {
        self.performance.on_timing(now, from, timing);
    }

    /// The members that are linked, are not suspected and take work. It always includes this node.
    #[must_use]
    pub fn reachable(&self) -> &BTreeSet<NodeId> {
        &self.reachable
    }

    /// Whether a member is not suspected. It may have no link yet, or take no work.
    #[must_use]
    pub fn is_trusted(&self, node: NodeId) -> bool {
        node == self.me.node || self.peers.get(node).is_some_and(|peer| peer.alive)
    }

    /// Whether this node has links, but suspects all other members.
    #[must_use]
    pub fn is_isolated(&self) -> bool {
        self.reachable.len() == 1
            && !self.others.is_empty()
            && !self.peers.values().any(|peer| peer.alive)
    }

    /// The other members that are stopping, but still answer what they were asked before.
    #[must_use]
    pub fn stopping(&self) -> &BTreeSet<NodeId> {
        &self.stopping
    }

    /// The other members that have said that their disks are full.
    #[must_use]
    pub fn full(&self) -> &BTreeSet<NodeId> {
        &self.full
    }

    /// What a member has last said about itself.
    #[must_use]
    pub fn condition(&self, node: NodeId) -> Condition {
        let beat = if node == self.me.node {
            Some(&self.me)
        } else {
            self.peers.get(node).map(|peer| &peer.latest)
        };
        beat.map(|beat| beat.condition).unwrap_or_default()
    }

    /// Sets the condition of this node, and tells the others at once if it has changed.
    pub fn set_condition(
        &mut self,
        now: Now,
        condition: Condition,
        epoch: Epoch,
        settings: &Settings,
        out: &mut Outbox,
    ) {
        if core::mem::replace(&mut self.me.condition, condition) != condition {
            self.me.version += 1;
            for node in self.others.clone() {
                self.send_heartbeats(now, node, epoch, settings, out);
            }
        }
    }

    /// The time by which lifetimes begin and end.
    #[must_use]
    pub fn agreed_time(&self, now: Now) -> AgreedTime {
        self.clocks.agreed(now)
    }

    /// By how many milliseconds this node's wall clock was ahead of the others at the last heartbeat, if it was
    /// wrong. Negative if it was behind.
    #[must_use]
    pub fn clock_error_ms(&self) -> Option<i64> {
        self.clock_error_ms
    }

    /// Every other member: whether it is linked, whether it is trusted, and how long ago its heartbeat
    /// last grew.
    pub fn peers(&self, now: Mono) -> impl Iterator<Item = (NodeId, bool, bool, Option<Micros>)> {
        self.peers.iter().map(move |(node, peer)| {
            let is_known = peer.latest.version > 0;
            let silent = is_known.then(|| now - peer.renewed);
            (node, self.linked.contains(&node), peer.alive, silent)
        })
    }

    /// The gossip table, beginning with this node's own heartbeat.
    pub fn table(&self, now: Mono, settings: &Settings) -> impl Iterator<Item = HeartbeatView> {
        let row = move |(node, peer): (NodeId, &Peer)| HeartbeatView {
            node,
            version: peer.latest.version,
            silent: now - peer.renewed,
            allowed: peer.allowed_silence(self.peers.len(), settings),
            alive: peer.alive,
        };
        let (Heartbeat { node, version, .. }, none) = (self.me, Micros(0));
        let own = HeartbeatView { node, version, silent: none, allowed: none, alive: true };
        [own].into_iter().chain(self.peers.iter().map(row))
    }

    /// When [`Self::on_timer`] is due.
    #[must_use]
    pub fn next_deadline(&self) -> Option<Mono> {
        self.heartbeat_timer.deadline()
    }

    /// Sends heartbeats if they are due, and suspects members that have been silent for too long.
    pub fn on_timer(&mut self, now: Now, epoch: Epoch, settings: &Settings, out: &mut Outbox) {
        let Some(due) = self.heartbeat_timer.deadline().filter(|due| *due <= now.mono) else {
            return;
        };
        self.performance.note_own_delay(now.mono - due);
        let interval = settings.span(Setting::GossipIntervalMs);
        self.discount_own_stall(now.mono, interval);
        self.heartbeat_timer.set(now.mono + interval);
        self.me.version += 1;
        self.suspect_silent_members(now.mono, settings, out);
        self.check_clock(now, out);
        self.review_performance(now.mono, out);
        for node in self.choose_receivers(now.mono, interval) {
            self.send_heartbeats(now, node, epoch, settings, out);
        }
    }

    fn review_performance(&mut self, now: Mono, out: &mut Outbox) {
        let was_impaired = self.is_impaired();
        let says_so = |peer: &Peer| peer.latest.condition == Condition::Impaired;
        self.performance.review(now, |node| self.peers.get(node).is_some_and(says_so));
        if was_impaired != self.is_impaired() {
            out.event(if was_impaired { EventKind::Unimpaired } else { EventKind::Impaired });
        }
        self.refresh_impaired();
    }

    fn refresh_impaired(&mut self) {
        for &node in self.slow.union(&self.crowded) {
            // Any bulk load crowds links. That counts against one only if the others keep up.
            let is_narrow =
                self.crowded.contains(&node) && self.performance.straggler() == Some(node);
            self.performance.note_hold(node, is_narrow || self.congested.contains(&node));
        }
        let holds = |node: &NodeId| self.slow.contains(node) || self.crowded.contains(node);
        // One that is known to be impaired need not hold back writes for a while to show that again.
        let known =
            self.slow.first().filter(|it| self.slow.len() == 1 && self.impaired.contains(it));
        self.straggler = self
            .performance
            .straggler()
            .filter(holds)
            .or_else(|| known.copied().filter(|_| performance::outruns_stragglers()));
        // A heartbeat has only one condition, so a more urgent one may hide this one.
        let says_so = |(node, peer): &(NodeId, &Peer)| match peer.latest.condition {
            Condition::Impaired => true,
            Condition::Working => false,
            _ => self.impaired.contains(node) || self.straggler == Some(*node),
        };
        let announced = self.peers.iter().filter(says_so).map(|(node, _)| node);
        self.impaired = announced.chain(self.performance.unsteady()).collect();
    }

    /// Reports when this node's clock becomes wrong, or right again.
    fn check_clock(&mut self, now: Now, out: &mut Outbox) {
        let error = self.clocks.error_ms(now);
        match (core::mem::replace(&mut self.clock_error_ms, error), error) {
            (None, Some(ahead_ms)) => out.event(EventKind::ClockWrong { ahead_ms }),
            (Some(_), None) => out.event(EventKind::ClockRight),
            _ => {}
        }
    }

    /// The members to gossip to in this round.
    fn choose_receivers(&mut self, now: Mono, interval: Micros) -> Vec<NodeId> {
        self.performance.faster_disks().iter().for_each(|it| self.receivers.inform(self.me, *it));
        let is_heard = |peer: &Peer| (now - peer.renewed).0 <= PARTNER_SILENCE * interval.0;
        let is_up =
            |node| self.reachable.contains(&node) && self.peers.get(node).is_some_and(is_heard);
        self.receivers.choose(self.me, &self.others, is_up, &mut self.rng)
    }

    /// Sends the latest heartbeats to one node now.
    pub fn send_heartbeats(
        &mut self,
        now: Now,
        node: NodeId,
        epoch: Epoch,
        settings: &Settings,
        out: &mut Outbox,
    ) {
        let mut beats = Vec::with_capacity(1 + self.peers.len());
        beats.push(self.me);
        beats.extend(self.peers.values().map(|peer| peer.latest).filter(|beat| beat.version > 0));
        let interval = settings.span(Setting::GossipIntervalMs);
        let allowed = settings.span(Setting::GossipAllowedMs);
        let (settings, wall) = (self.document.digest(), now.wall);
        let message = if self.is_timed && self.peers.contains(node) {
            let timing = self.performance.timing(now.mono, node).into();
            GossipMessage::TimedHeartbeats {
                beats,
                epoch,
                interval,
                allowed,
                settings,
                wall,
                timing,
            }
        } else {
            GossipMessage::Heartbeats { beats, epoch, interval, allowed, settings, wall }
        };
        out.send(node, None, self.document_at, message);
    }

    /// Takes in the heartbeats that a member knows.
    pub fn on_heartbeats(
        &mut self,
        now: Now,
        from: NodeId,
        beats: &[Heartbeat],
        digest: Digest,
        out: &mut Outbox,
    ) {
        let (mut has_changed, mut hint) = (false, 0);
        for beat in beats {
            let Some(peer) = self.peers.get_next(beat.node, &mut hint) else { continue };
            let is_newer = (beat.boot, beat.version) > (peer.latest.boot, peer.latest.version);
            if beat.incarnation != peer.latest.incarnation || !is_newer {
                continue;
            }
            has_changed |= peer.latest.condition != beat.condition;
            peer.latest = *beat;
            peer.renewed = now.mono;
            if !peer.alive {
                peer.alive = true;
                has_changed = true;
                out.event(EventKind::Trusted(beat.node));
            }
        }
        if let Some(peer) = self.peers.get_mut(from) {
            peer.allowed = digest.allowed.max(Micros(2 * digest.interval.0.min(u64::MAX / 2)));
            self.clocks.note(now.mono, from, digest.wall);
        }
        if has_changed {
            self.refresh_reachable();
        }
        self.receivers.on_heartbeats(self.me, from, beats);
        if digest.settings != self.document.digest() {
            self.send_settings(from, true, out);
        }
    }

    /// Merges the settings of another member. Returns whether the document changed; the caller then
    /// makes it durable and calls [`Self::document_written`].
    pub fn on_settings(
        &mut self,
        now: Now,
        from: NodeId,
        theirs: &SettingsDocument,
        answer: bool,
        out: &mut Outbox,
    ) -> bool {
        let changed = self.document.merge(theirs, self.agreed_time(now).latest);
        for &setting in &changed {
            if let Some(choice) = self.document.choice(setting) {
                let (value, author) = (choice.value, choice.author);
                out.event(EventKind::SettingChanged { setting, value, author });
            }
        }
        if answer && self.document != *theirs {
            self.send_settings(from, false, out);
        }
        !changed.is_empty()
    }

    /// The settings that were chosen in the cluster, as far as this node knows.
    #[must_use]
    pub fn document(&self) -> &SettingsDocument {
        &self.document
    }

    /// Replaces the document, after a change on this node or after joining another cluster. The caller
    /// makes it durable and calls [`Self::document_written`].
    pub fn replace_document(&mut self, document: SettingsDocument) {
        self.document = document;
    }

    /// Records that the document is in the log, up to this position. Others are told once that is durable.
    pub fn document_written(&mut self, at: LogPosition) {
        self.document_at = at;
    }

    /// Applies a shorter interval at once, not only after the next heartbeat.
    pub fn settings_changed(&mut self, now: Now, settings: &Settings) {
        let allowed = settings.span(Setting::GossipAllowedMs);
        if allowed < core::mem::replace(&mut self.allowed, allowed) {
            for (_, peer) in self.peers.iter_mut().filter(|(_, peer)| peer.alive) {
                peer.renewed = now.mono;
            }
        }
        let soonest = now.mono + settings.span(Setting::GossipIntervalMs);
        if self.heartbeat_timer.deadline().is_some_and(|deadline| deadline > soonest) {
            self.heartbeat_timer.set(soonest);
        }
    }

    /// Sends the settings to all linked members, because they were changed here.
    pub fn spread_settings(&self, out: &mut Outbox) {
        for &node in &self.others {
            self.send_settings(node, false, out);
        }
    }

    /// Sends the settings to one node. If `answer` is set, it replies with its own where they differ.
    pub fn send_settings(&self, node: NodeId, answer: bool, out: &mut Outbox) {
        let document = self.document.clone();
        out.send(node, None, self.document_at, GossipMessage::SettingsAre { document, answer });
    }

    /// Does not count the time in which this node was stalled as silence of the others.
    fn discount_own_stall(&mut self, now: Mono, interval: Micros) {
        let late = (now - self.last_heartbeat).0.saturating_sub(2 * interval.0);
        if late > 0 {
            for (_, peer) in self.peers.iter_mut() {
                peer.renewed = (peer.renewed + Micros(late)).min(now);
            }
        }
        self.last_heartbeat = now;
    }

    fn is_slow(&self, node: NodeId) -> bool {
        (self.congested.contains(&node) || self.condition(node) == Condition::Behind)
            && !is_injected(Bug::SlowReplicaIgnored)
    }

    fn suspect_silent_members(&mut self, now: Mono, settings: &Settings, out: &mut Outbox) {
        let (peers, mut has_changed) = (self.peers.len(), false);
        for (node, peer) in self.peers.iter_mut() {
            let silent = now - peer.renewed;
            if peer.alive && silent > peer.allowed_silence(peers, settings) {
                peer.alive = false;
                self.performance.note_break(node);
                has_changed = true;
                out.event(EventKind::Suspected { node, silent });
            }
        }
        if has_changed {
            self.refresh_reachable();
        }
    }

    fn refresh_reachable(&mut self) {
        self.others.clear();
        self.others.extend(self.peers.keys().filter(|node| self.linked.contains(node)));
        let takes_work = |peer: &Peer| peer.alive && peer.latest.condition.takes_work();
        let is_reachable = |node: &NodeId| self.peers.get(*node).is_some_and(takes_work);
        let full = self.peers.iter().filter(|(_, peer)| peer.latest.condition == Condition::Full);
        self.full = full.map(|(node, _)| node).collect();
        let is_stopping = |peer: &Peer| peer.alive && peer.latest.condition == Condition::Stopping;
        self.stopping =
            self.peers.iter().filter(|(_, peer)| is_stopping(peer)).map(|(node, _)| node).collect();
        self.reachable.clear();
        self.reachable.extend(self.others.iter().copied().filter(is_reachable));
        self.slow = self.reachable.iter().copied().filter(|node| self.is_slow(*node)).collect();
        self.refresh_impaired();
        self.reachable.insert(self.me.node);
        // Without a majority, a member that may have begun to hear again is better than none.
        if 2 * self.reachable.len() <= self.peers.len() + 1 {
            let is_isolated =
                |peer: &Peer| peer.alive && peer.latest.condition == Condition::Isolated;
            let isolated =
                self.others.iter().filter(|node| self.peers.get(**node).is_some_and(is_isolated));
            self.reachable.extend(isolated.copied());
        }
    }
}
