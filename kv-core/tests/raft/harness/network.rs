//! The network between hosts: messages in flight, lost links, delays and duplicates.

use std::collections::{BTreeMap, BTreeSet};

use kv_core::model::id::Replica;
use kv_core::model::message::raft::RaftMessage;
use kv_core::model::time::Micros;
use kv_core::primitives::rng::{Ratio, Rng};

/// A message in flight.
#[derive(Clone, Debug)]
pub(crate) struct Envelope {
    pub(crate) from: Replica,
    pub(crate) to: Replica,
    pub(crate) message: RaftMessage,
}

/// When a message arrives, and a number that orders messages of the same moment.
pub(crate) type Arrival = (u64, u64);

/// The longest delay of a repeated message. Elections are faster.
pub(crate) const REPEAT_DELAY_MAX: Micros = Micros::from_millis(3_000);

/// All links, with their faults.
#[derive(Clone, Debug)]
pub(crate) struct Network {
    pub(crate) in_flight: BTreeMap<Arrival, Envelope>,
    /// The minimum and maximum delay of a message. Messages may overtake each other.
    pub(crate) delay: (Micros, Micros),
    /// How many messages in a thousand are lost, arrive twice, or take at least ten times as long.
    pub(crate) lost: u32,
    pub(crate) duplicated: u32,
    pub(crate) late: u32,
    /// How many messages in a thousand arrive once more, up to [`REPEAT_DELAY_MAX`] later.
    pub(crate) repeated: u32,
    /// Blocked links, as sender and receiver.
    blocked: BTreeSet<(u64, u64)>,
    sent: u64,
    rng: Rng,
}

impl Network {
    /// A network without faults or delays.
    pub(crate) fn new(seed: u64) -> Self {
        Self {
            in_flight: BTreeMap::new(),
            delay: (Micros(0), Micros(0)),
            lost: 0,
            duplicated: 0,
            late: 0,
            repeated: 0,
            blocked: BTreeSet::new(),
            sent: 0,
            rng: Rng::stream(seed, 1 << 32),
        }
    }

    /// Drops every message that is sent on this link from now on. Messages in flight still arrive.
    pub(crate) fn block(&mut self, from: u64, to: u64) {
        self.blocked.insert((from, to));
    }

    /// Blocks a link. The messages that are in flight on it are lost with a probability of one half.
    pub(crate) fn cut(&mut self, from: u64, to: u64) {
        self.block(from, to);
        if self.rng.below(2) == 0 {
            self.in_flight
                .retain(|_, envelope| (envelope.from.node.0, envelope.to.node.0) != (from, to));
        }
    }

    /// Unblocks all links.
    pub(crate) fn reconnect(&mut self) {
        self.blocked.clear();
    }

    /// Unblocks all links, and ends losses, delays and duplicates. Messages in flight keep their delays.
    pub(crate) fn heal(&mut self) {
        self.reconnect();
        (self.lost, self.duplicated, self.late, self.repeated) = (0, 0, 0, 0);
    }

    /// Sends a message, which the network may lose, delay or duplicate.
    pub(crate) fn send(&mut self, now: u64, envelope: Envelope) {
        let open = !self.blocked.contains(&(envelope.from.node.0, envelope.to.node.0));
        let copies = 1 + u64::from(self.rng.chance(Ratio::per_mille(self.duplicated)));
        for _ in 0..copies {
            let (least, most) = self.delay;
            let mut delay = self.rng.between(least.0, most.0);
            if self.rng.chance(Ratio::per_mille(self.late)) {
                delay = delay * 10 + self.rng.below(600_000);
            }
            let lost = self.rng.chance(Ratio::per_mille(self.lost));
            if !lost && open {
                self.arrive_at(now + delay, envelope.clone());
            }
        }
        if self.rng.chance(Ratio::per_mille(self.repeated)) && open {
            let delay = self.rng.below(REPEAT_DELAY_MAX.0);
            self.arrive_at(now + delay, envelope);
        }
    }

    /// Removes the matching messages from the network and returns them.
    pub(crate) fn take(&mut self, which: impl Fn(&Envelope) -> bool) -> Vec<Envelope> {
        self.in_flight
            .extract_if(.., |_, envelope| which(envelope))
            .map(|(_, envelope)| envelope)
            .collect()
    }

    /// Schedules a message to arrive at a moment.
    pub(crate) fn arrive_at(&mut self, at: u64, envelope: Envelope) {
        self.sent += 1;
        self.in_flight.insert((at, self.sent), envelope);
    }
}
