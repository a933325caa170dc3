//! One direction between two nodes. It decides whether and when each message arrives.
//!
//! The network keeps a [`Direction`] for each sender and receiver. It has two *lanes*, one for urgent messages and one
//! for bulk data, and the messages of a lane normally keep their order. It also carries *notices*, which tell the
//! receiver that a connection has opened or closed.
//!
//! Every message draws the same number of random values in the same order, whatever the settings are. So
//! changing one setting does not change the effects of the others: with more duplicates, the same messages are lost.

use kv_core::model::message::Lane;
use kv_core::model::time::{Micros, Mono};
use kv_core::primitives::rng::Rng;

use crate::testbed::config::{LinkConfig, NetworkConfig, SimConfig};

/// One direction between two nodes.
#[derive(Clone, Debug)]
pub(super) struct Direction {
    rng: Rng,
    /// The settings of this direction, if it has its own.
    pub(super) own_config: Option<LinkConfig>,
    /// When the last message of each lane arrives. The index is the `Lane` as a number.
    last_arrivals: [Mono; 2],
    /// When the last of the large messages arrives that others may overtake.
    last_large_arrival: Mono,
    /// The number of the connection that the latest notice has announced; `None` if it has announced that there is no
    /// connection. The notice may still be in flight.
    pub(super) announced_connection: Option<u64>,
}

/// Whether and when a message arrives.
#[derive(Clone, Copy, Debug)]
pub(super) struct Delivery {
    /// When the message arrives, or would arrive if it were not lost.
    pub(super) arrives: Mono,
    pub(super) lost: bool,
    /// When a duplicate arrives, if there is one.
    pub(super) duplicate: Option<Mono>,
}

impl Direction {
    pub(super) fn new(rng: Rng) -> Self {
        Self {
            rng,
            own_config: None,
            last_arrivals: [Mono::default(); 2],
            last_large_arrival: Mono::default(),
            announced_connection: None,
        }
    }

    /// When the last message or notice arrives, or has arrived.
    pub(super) fn last_arrival(&self) -> Mono {
        self.last_arrivals[0].max(self.last_arrivals[1]).max(self.last_large_arrival)
    }

    /// Forgets the messages in flight, so that later ones no longer wait for them.
    pub(super) fn forget_arrival_times(&mut self) {
        self.last_arrivals = Default::default();
        self.last_large_arrival = Mono::default();
    }

    /// Decides whether and when a message arrives that is sent now. Unless it is reordered, it arrives after
    /// earlier messages of its lane. A duplicate ignores the order.
    pub(super) fn draw_delivery(
        &mut self,
        now: Mono,
        config: &NetworkConfig,
        lane: Lane,
    ) -> Delivery {
        let link = self.own_config.unwrap_or_else(|| config.link());
        let latency = draw_latency(&mut self.rng, link, config);
        let lost = self.rng.chance(link.loss);
        let reordered = self.rng.chance(config.reordering);
        let duplicated = self.rng.chance(config.duplication);

        // Most messages have no duplicate, and computing its latency anyway would waste time. But the generator must
        // always advance by the same amount. So it skips the values, and a copy draws them if they are needed.
        let mut duplicate_rng = self.rng.clone();
        self.rng.skip(LATENCY_DRAWS);
        let duplicate = if duplicated && !lost {
            Some(now + draw_latency(&mut duplicate_rng, link, config))
        } else {
            None
        };

        // A reordered message neither waits for earlier ones nor holds up later ones.
        let arrives =
            if reordered { now + latency } else { self.append_to_lanes(now + latency, &[lane]) };
        Delivery { arrives, lost, duplicate }
    }

    /// Like [`Self::draw_delivery`], for a large message of the bulk lane that holds up no later one.
    pub(super) fn draw_delivery_of_large(&mut self, now: Mono, config: &NetworkConfig) -> Delivery {
        let before = self.last_arrivals;
        let delivery = self.draw_delivery(now, config, Lane::Bulk);
        self.last_arrivals = before;
        self.last_large_arrival = self.last_large_arrival.max(delivery.arrives);
        delivery
    }

    /// When a notice about the link arrives that is sent now: after all earlier messages and before all later
    /// ones.
    pub(super) fn schedule_notice(&mut self, now: Mono, config: &NetworkConfig) -> Mono {
        let link = self.own_config.unwrap_or_else(|| config.link());
        let latency = draw_latency(&mut self.rng, link, config);
        let earliest = self.last_large_arrival.max(now + latency);
        self.append_to_lanes(earliest, &[Lane::Urgent, Lane::Bulk])
    }

    /// Puts a message or a notice at the end of these lanes, and returns when it arrives. That is at `earliest`, unless
    /// it must wait for an earlier message of one of the lanes.
    fn append_to_lanes(&mut self, earliest: Mono, lanes: &[Lane]) -> Mono {
        let last = lanes.iter().map(|lane| self.last_arrivals[*lane as usize]).max();
        let at = earliest.max(last.unwrap_or_default());
        for lane in lanes {
            self.last_arrivals[*lane as usize] = at;
        }
        at
    }
}

/// How many random values [`draw_latency`] draws.
const LATENCY_DRAWS: u32 = 3;

/// Draws a latency in the range of the link. Some messages are *stragglers*, which take longer than that.
fn draw_latency(rng: &mut Rng, link: LinkConfig, config: &NetworkConfig) -> Micros {
    let normal = rng.between(link.latency_min.0, link.latency_max.0);
    let is_straggler = rng.chance(config.stragglers);
    // This is drawn even for a message that is no straggler, to keep the number of draws fixed.
    let longer = rng.between(normal, normal.saturating_mul(u64::from(config.straggle)));
    let latency = if is_straggler { longer.min(SimConfig::DELAY_MAX.0) } else { normal };
    // Every message takes some time, so that each point in time has a finite number of events.
    Micros(latency.max(1))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn drawing_a_latency_advances_the_generator_by_the_declared_number_of_values() {
        let network = NetworkConfig::default();
        let mut drawn = Rng::new(5);
        let mut skipped = Rng::new(5);
        draw_latency(&mut drawn, network.link(), &network);
        skipped.skip(LATENCY_DRAWS);
        assert_eq!(drawn.any(), skipped.any());
    }
}
