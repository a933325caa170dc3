//! Follows one heartbeat as gossip spreads it through a simulated cluster, for the web page's diagram of gossip.
//!
//! The *news* is the next heartbeat that a chosen node, the *origin*, sends. A node has learned the news once its
//! gossip table has that heartbeat or a later one. [`News::follow`] runs after each simulated event, and records who
//! learned the news, from whom, and in which round. It reports that as a `Claim`, a statement such as "after 3 rounds,
//! 8 servers knew the news of n1".

use std::collections::BTreeMap;

use kv_core::model::message::Message;
use kv_core::model::message::gossip::{GossipMessage, Heartbeat};
use kv_core::model::settings::Setting;
use kv_core::model::time::{Micros, Mono};
use kv_sim::config::refuse;
use kv_sim::{ActionRefused, InFlight};

use super::cluster::Cluster;
use crate::claim::Claim;
use crate::words::name;

/// Behind a network partition, some nodes never learn the news. So it is followed for only this many rounds.
const ROUNDS_MAX: u64 = 16;

/// The next heartbeat of one node, on its way to all others.
#[derive(Clone)]
pub(crate) struct News {
    origin: u16,
    /// When the reader or the script asked for the news to be followed.
    requested: Mono,
    /// The length of a round: the time in which each node gossips once.
    interval: Micros,
    /// The first message with the news. `None` until the origin gossips next.
    first_message: Option<FirstMessage>,
    /// The simulator's number of the latest message that was looked at. Messages are numbered as they are sent.
    last_seen_number: u64,
    /// The messages that carry the news to nodes that do not know it yet.
    under_way: Vec<InFlight>,
    learned: BTreeMap<u16, Learned>,
    is_spreading: bool,
}

#[derive(Clone, Copy)]
struct FirstMessage {
    heartbeat: Heartbeat,
    sent: Mono,
}

/// How a node came to know the news.
#[derive(Clone, Copy)]
pub(crate) struct Learned {
    pub(crate) round: u64,
    /// The node that passed the news on. `None` for the origin.
    pub(crate) from: Option<u16>,
}

impl News {
    pub(crate) fn begin(cluster: &Cluster, origin: u16) -> Result<Self, ActionRefused> {
        let is_awake = cluster.nodes().contains(&origin) && cluster.is_awake(origin);
        let running = if is_awake { cluster.world.node(origin) } else { None };
        let Some(node) = running else {
            return refuse(format!("{} is not running, so it has no news", name(origin)));
        };

        Ok(Self {
            origin,
            requested: cluster.world.now(),
            interval: node.settings().span(Setting::GossipIntervalMs),
            first_message: None,
            last_seen_number: cluster.world.in_flight().map(|info| info.number).max().unwrap_or(0),
            under_way: Vec::new(),
            learned: BTreeMap::from([(origin, Learned { round: 0, from: None })]),
            is_spreading: true,
        })
    }

    pub(crate) fn is_spreading(&self) -> bool {
        self.is_spreading
    }

    pub(crate) fn learned(&self) -> &BTreeMap<u16, Learned> {
        &self.learned
    }

    pub(crate) fn under_way(&self) -> &[InFlight] {
        &self.under_way
    }

    /// The latest round in which a node has learned the news.
    pub(crate) fn rounds(&self) -> u64 {
        self.learned.values().map(|learned| learned.round).max().unwrap_or(0)
    }

    /// How far the news has come, once it has left its origin.
    pub(crate) fn claim(&self) -> Option<Claim> {
        Some(Claim::News {
            origin: self.origin,
            heartbeat: self.first_message?.heartbeat.version,
            informed: self.learned.len() as u64,
            rounds: self.rounds(),
        })
    }

    /// Looks at what has happened since the last call. Returns a claim when the news sets out, and when it stops.
    pub(crate) fn follow(&mut self, cluster: &Cluster) -> Option<Claim> {
        if !self.is_spreading {
            return None;
        }

        let was_waiting = self.first_message.is_none();
        self.note_arrivals(cluster);
        self.note_departures(cluster);

        if self.has_ended(cluster) {
            self.is_spreading = false;
            self.under_way.clear();
        }
        let has_just_set_out = was_waiting && self.first_message.is_some();
        if has_just_set_out || !self.is_spreading { self.claim() } else { None }
    }

    fn has_ended(&self, cluster: &Cluster) -> bool {
        if cluster.awake().all(|node| self.learned.contains_key(&node)) {
            return true;
        }

        // An origin without links never sends a first message, so the limit counts from `requested`.
        let limit = self.requested + Micros(ROUNDS_MAX * self.interval.0);
        let has_origin_stopped_early =
            self.first_message.is_none() && !cluster.is_awake(self.origin);
        has_origin_stopped_early || cluster.world.now() > limit
    }

    /// The round that a time belongs to, counted from 1 since the first message.
    fn round_at(&self, first: FirstMessage, time: Mono) -> u64 {
        (time - first.sent).0.div_ceil(self.interval.0).max(1)
    }

    /// Notes who has learned the news from the messages that have left the network.
    fn note_arrivals(&mut self, cluster: &Cluster) {
        let Some(first) = self.first_message else { return };
        let world = &cluster.world;
        let round = self.round_at(first, world.now());

        let has_left_network = |info: &mut InFlight| world.message(info.number).is_none();
        for info in self.under_way.extract_if(.., has_left_network) {
            // The message may have been lost, so only the receiver's own table counts.
            let knows = cluster.gossip_table(info.to).any(|row| {
                row.node == first.heartbeat.node && row.version >= first.heartbeat.version
            });
            if knows {
                self.learned.entry(info.to).or_insert(Learned { round, from: Some(info.from) });
            }
        }
        self.under_way.retain(|info| !self.learned.contains_key(&info.to));
    }

    /// Notes the newly sent messages that carry the news to a node that lacks it.
    fn note_departures(&mut self, cluster: &Cluster) {
        let origin = cluster.world.node_id(self.origin);

        for (info, message) in cluster.world.sent_after(self.last_seen_number) {
            self.last_seen_number = info.number;
            let Some(&heartbeat) = heartbeats(message).iter().find(|beat| beat.node == origin)
            else {
                continue;
            };

            if self.first_message.is_none() && info.from == self.origin {
                self.first_message = Some(FirstMessage { heartbeat, sent: info.sent });
            }

            // A heartbeat is later than another if it is from a later boot, or has a higher version in the same boot.
            let has_news = self.first_message.is_some_and(|first| {
                (heartbeat.boot, heartbeat.version)
                    >= (first.heartbeat.boot, first.heartbeat.version)
            });
            if has_news && !info.lost && !self.learned.contains_key(&info.to) {
                self.under_way.push(info.clone());
            }
        }
    }
}

fn heartbeats(message: &Message) -> &[Heartbeat] {
    match message {
        Message::Gossip(
            GossipMessage::Heartbeats { beats, .. } | GossipMessage::TimedHeartbeats { beats, .. },
        ) => beats,
        _ => &[],
    }
}
