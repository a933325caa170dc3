//! Gossip: how members find out who is alive.
//!
//! Once per interval, in a *round*, each member increments a counter, its *heartbeat*. It then sends the latest
//! heartbeats that it knows to a few others. A member whose heartbeat has not grown for the *allowed silence* is
//! *suspected*. When the heartbeat grows again, the member is *trusted* again (van Renesse et al., "A Gossip-Style
//! Failure Detection Service", 1998). Suspicion steers requests to other nodes. It never changes ownership.
//!
//! A heartbeat also states its member's *condition*, such as a full disk. These rules keep healthy nodes from being
//! suspected:
//!
//! - If the settings of two members allow different silences, the longer one counts.
//! - A node that was stalled itself does not hold that time against the others.
//! - A new member starts out as trusted.
//! - If the allowed silence is shortened, that applies only to silence that begins after the change.
//! - In a large cluster, heartbeats get extra time to spread.
//!
//! In a small cluster, the [`receivers`] of a round are random. In a large one, they are mostly fixed *partners*.
//!
//! Left out: indirect probes and adaptive thresholds.

mod partners;
mod receivers;

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use self::receivers::Receivers;
use crate::io::outbox::Outbox;
use crate::model::event::EventKind;
use crate::model::id::{BootCount, NodeId, Replica};
use crate::model::message::gossip::{Condition, Heartbeat};
use crate::model::ring::layout::Layout;
use crate::model::settings::{Setting, Settings};
use crate::model::time::{Micros, Mono};
use crate::model::timers::Timer;
use crate::primitives::pairs::Pairs;
use crate::primitives::rng::Rng;

/// The number of members that a node gossips to per interval.
const FAN_OUT: u64 = 3;

/// After this many intervals without news of a partner, a node also gossips to that partner's own partners.
const PARTNER_SILENCE_INTERVALS: u64 = 3;

/// What one node knows of the heartbeats of all members.
#[derive(Clone, Debug)]
pub struct Gossip {
    /// This node's own heartbeat.
    me: Heartbeat,
    rng: Rng,
    round_timer: Timer,
    last_round: Mono,
    /// The allowed silence in this node's settings, kept to notice when it becomes shorter.
    allowed_silence: Micros,
    peers: Pairs<NodeId, Peer>,
    receivers: Receivers,
}

/// What this node knows about another member.
#[derive(Clone, Debug)]
pub(super) struct Peer {
    pub(super) latest: Heartbeat,
    /// When the heartbeat last grew, or when the member became known.
    silent_since: Mono,
    /// The silence that the peer's own settings allow; zero until it has sent them.
    requested_silence: Micros,
    /// Whether the member is not suspected.
    pub(super) is_trusted: bool,
}

impl Peer {
    /// After how long a silence the peer is suspected by a node that has this many peers.
    fn allowed_silence(&self, peers: usize, settings: &Settings) -> Micros {
        // A heartbeat reaches most members through others. Each doubling of the cluster adds about one hop: none up to
        // 7 peers, one from 8 on, two from 16 on.
        let extra_hops = (peers as u64 / (FAN_OUT + 1)).max(1).ilog2();
        let time_to_spread = u64::from(extra_hops) * settings.span(Setting::GossipIntervalMs).0;
        let allowed = settings.span(Setting::GossipAllowedMs).max(self.requested_silence);
        Micros(allowed.0.saturating_add(time_to_spread))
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

// The algorithm.
impl Gossip {
    /// Increments this node's heartbeat. Returns the members that it suspects from now on.
    pub(super) fn begin_round(
        &mut self,
        now: Mono,
        settings: &Settings,
        out: &mut Outbox,
    ) -> Vec<NodeId> {
        let interval = settings.span(Setting::GossipIntervalMs);
        self.discount_own_stall(now, interval);
        self.round_timer.set(now + interval);
        self.me.version += 1;

        let peers = self.peers.len();
        let mut suspected = Vec::new();
        for (node, peer) in self.peers.iter_mut() {
            let silent = now - peer.silent_since;
            if peer.is_trusted && silent > peer.allowed_silence(peers, settings) {
                peer.is_trusted = false;
                suspected.push(node);
                out.event(EventKind::Suspected { node, silent });
            }
        }
        suspected
    }

    /// The members to gossip to in this round. `linked` has the other members to which a link is up, in ascending
    /// order. In a large cluster, a partner counts as up only if it is `reachable` and its heartbeat has grown lately.
    pub(super) fn choose_receivers(
        &mut self,
        settings: &Settings,
        linked: &[NodeId],
        reachable: &BTreeSet<NodeId>,
    ) -> Vec<NodeId> {
        let interval = settings.span(Setting::GossipIntervalMs);
        let silence = Micros(PARTNER_SILENCE_INTERVALS * interval.0);
        let is_heard = |peer: &Peer| self.last_round - peer.silent_since <= silence;
        let is_up = |node| reachable.contains(&node) && self.peers.get(node).is_some_and(is_heard);
        self.receivers.choose(self.me, linked, is_up, &mut self.rng)
    }

    /// The latest heartbeats that this node knows, beginning with its own.
    pub(super) fn heartbeats(&self) -> Vec<Heartbeat> {
        let mut beats = Vec::with_capacity(1 + self.peers.len());
        beats.push(self.me);
        // Version 0 is a placeholder for a member of which no heartbeat has arrived yet.
        beats.extend(self.peers.values().map(|peer| peer.latest).filter(|beat| beat.version > 0));
        beats
    }

    /// Takes in the heartbeats that `from` has sent, and keeps the newer one of each member. `allowed_silence` is what
    /// the sender's settings allow. Returns whether a member is trusted again, or has another condition.
    pub(super) fn merge(
        &mut self,
        now: Mono,
        from: NodeId,
        allowed_silence: Micros,
        beats: &[Heartbeat],
        out: &mut Outbox,
    ) -> bool {
        let mut has_changed = false;
        // The heartbeats come in almost the order of `peers`, so each lookup first tries the place after the last one.
        let mut next_place = 0;
        for beat in beats {
            let Some(peer) = self.peers.get_next(beat.node, &mut next_place) else { continue };

            // `boot` counts the starts of a member, and `version` begins anew with each start, so `boot` decides first.
            // An *incarnation* identifies a data folder. Only heartbeats from the folder that the layout lists count.
            let is_newer = (beat.boot, beat.version) > (peer.latest.boot, peer.latest.version);
            if beat.incarnation != peer.latest.incarnation || !is_newer {
                continue;
            }

            has_changed |= peer.latest.condition != beat.condition;
            peer.latest = *beat;
            peer.silent_since = now;
            if !peer.is_trusted {
                peer.is_trusted = true;
                has_changed = true;
                out.event(EventKind::Trusted(beat.node));
            }
        }

        if let Some(peer) = self.peers.get_mut(from) {
            peer.requested_silence = allowed_silence;
        }
        self.receivers.on_heartbeats(self.me, from, beats);
        has_changed
    }

    /// Does not count the time in which this node was stalled as silence of the others. A round that is late by up to
    /// one interval is no stall.
    fn discount_own_stall(&mut self, now: Mono, interval: Micros) {
        // Rounds are one interval apart, and may be late by another.
        let stalled = (now - self.last_round).0.saturating_sub(2 * interval.0);
        if stalled > 0 {
            for (_, peer) in self.peers.iter_mut() {
                peer.silent_since = (peer.silent_since + Micros(stalled)).min(now);
            }
        }
        self.last_round = now;
    }
}

// Changes of members and settings.
impl Gossip {
    pub(super) fn new(Replica { node, incarnation }: Replica, boot: BootCount, rng: Rng) -> Self {
        Self {
            me: Heartbeat { node, incarnation, boot, version: 0, condition: Condition::Working },
            rng,
            round_timer: Timer::default(),
            last_round: Mono(0),
            allowed_silence: Micros(0),
            peers: Pairs::default(),
            receivers: Receivers::default(),
        }
    }

    /// Forgets the peers that a new layout lacks, and adds its new members as trusted. Also starts the rounds if they
    /// do not run yet.
    pub(super) fn adopt(&mut self, now: Mono, layout: &Layout, settings: &Settings) {
        let me = self.me.node;
        self.allowed_silence = settings.span(Setting::GossipAllowedMs);

        self.peers.retain(|node, peer| layout.is_member(node, peer.latest.incarnation));
        for (&node, member) in layout.members.iter().filter(|(node, _)| **node != me) {
            let latest = Heartbeat {
                node,
                incarnation: member.incarnation,
                boot: BootCount(0),
                version: 0,
                condition: Condition::Working,
            };
            self.peers.get_or_insert(
                node,
                Peer { latest, silent_since: now, requested_silence: Micros(0), is_trusted: true },
            );
        }
        self.receivers.adopt(layout, settings);

        if self.round_timer.deadline().is_none() {
            // The first round comes at a random time within one interval.
            self.last_round = now;
            let phase = self.rng.below(settings.span(Setting::GossipIntervalMs).0);
            self.round_timer.set(now + Micros(phase));
        }
    }

    pub(super) fn stop(&mut self) {
        self.round_timer.stop();
    }

    /// Applies a new allowed silence, and brings the next round forward if the interval has become shorter.
    pub(super) fn settings_changed(&mut self, now: Mono, settings: &Settings) {
        let allowed_silence = settings.span(Setting::GossipAllowedMs);
        let is_shorter = allowed_silence < self.allowed_silence;
        self.allowed_silence = allowed_silence;

        // A shorter limit applies only to silence that begins now.
        if is_shorter {
            for (_, peer) in self.peers.iter_mut().filter(|(_, peer)| peer.is_trusted) {
                peer.silent_since = now;
            }
        }

        let latest_next_round = now + settings.span(Setting::GossipIntervalMs);
        if self.round_timer.deadline().is_some_and(|deadline| deadline > latest_next_round) {
            self.round_timer.set(latest_next_round);
        }
    }

    /// Sets what this node's heartbeat says about it. Returns whether that is news.
    pub(super) fn set_condition(&mut self, condition: Condition) -> bool {
        let is_news = self.me.condition != condition;
        if is_news {
            self.me.condition = condition;
            // The others ignore a heartbeat whose version they already have, even if its condition differs.
            self.me.version += 1;
        }
        is_news
    }

    /// Sends this node's heartbeats to a member in the next rounds, even if it is no partner. Does nothing in a small
    /// cluster.
    pub(super) fn add_receiver(&mut self, node: NodeId) {
        self.receivers.add_uninformed(self.me, node);
    }
}

// What this node knows.
impl Gossip {
    /// Whether a member is not suspected. That does not imply that a link to it is up, or that it accepts work.
    #[must_use]
    pub fn is_trusted(&self, node: NodeId) -> bool {
        node == self.me.node || self.peers.get(node).is_some_and(|peer| peer.is_trusted)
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

    /// The gossip table, beginning with this node's own heartbeat.
    pub fn table(&self, now: Mono, settings: &Settings) -> impl Iterator<Item = HeartbeatView> {
        let row = move |(node, peer): (NodeId, &Peer)| HeartbeatView {
            node,
            version: peer.latest.version,
            silent: now - peer.silent_since,
            allowed: peer.allowed_silence(self.peers.len(), settings),
            alive: peer.is_trusted,
        };
        let own = HeartbeatView {
            node: self.me.node,
            version: self.me.version,
            silent: Micros(0),
            allowed: Micros(0),
            alive: true,
        };
        [own].into_iter().chain(self.peers.iter().map(row))
    }

    pub(crate) fn next_round(&self) -> Option<Mono> {
        self.round_timer.deadline()
    }

    pub(super) fn last_round(&self) -> Mono {
        self.last_round
    }

    pub(super) fn me(&self) -> NodeId {
        self.me.node
    }

    /// Whether a node is one of the other members.
    pub(super) fn is_other_member(&self, node: NodeId) -> bool {
        self.peers.contains(node)
    }

    /// The other members, in ascending order.
    pub(super) fn members(&self) -> impl Iterator<Item = (NodeId, &Peer)> {
        self.peers.iter()
    }
}
