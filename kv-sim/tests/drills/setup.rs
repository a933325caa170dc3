//! The size of a drill's cluster and the speed of its network, which follow from the seed.

use kv_core::model::settings::{Setting, Settings};
use kv_core::model::time::Micros;

use kv_sim::clients::mixed::one_of;
use kv_sim::config::{NetworkConfig, RandomSource, SimConfig};

/// What the seed has chosen. The network loses nothing and no other clients send requests, so a drill can demand
/// progress.
#[derive(Clone, Debug)]
pub(super) struct Setup {
    pub(super) seed: u64,

    /// The number of nodes that found the cluster. One more machine, the *spare*, is off until a drill starts it.
    pub(super) nodes: u16,

    /// Whether the nodes are in three zones.
    pub(super) zoned: bool,

    /// Whether the nodes have different weights.
    pub(super) weighted: bool,

    pub(super) partitions: u16,

    /// The number of shards of `strong`.
    pub(super) shards: u32,

    pub(super) causal_shards: u32,

    /// The longest time that a message takes, in milliseconds.
    pub(super) latency_ms: u64,
}

impl Setup {
    pub(super) fn of(seed: u64) -> Self {
        let rng = &mut RandomSource::Drill.generator(seed);
        // A choice that is listed twice is twice as likely. With 13 nodes, gossip works as in large clusters.
        let nodes: u16 = one_of(&[3, 3, 4, 5, 5, 6, 7, 13], rng);
        Self {
            seed,
            nodes,
            zoned: one_of(&[false, true, true], rng),
            weighted: one_of(&[false, false, true], rng),
            partitions: 16,
            shards: one_of(&[1, 2, 5], rng),
            causal_shards: one_of(&[1, nodes / 3, nodes / 2], rng).into(),
            latency_ms: one_of(&[1, 1, 5, 40, 150, 300], rng),
        }
    }

    /// The same setup with three nodes, each of which has all keys.
    pub(super) fn with_three_nodes(&self) -> Self {
        Self { nodes: 3, causal_shards: 1, ..self.clone() }
    }

    /// The same setup with at most this latency.
    pub(super) fn with_max_latency_ms(&self, millis: u64) -> Self {
        Self { latency_ms: self.latency_ms.min(millis), ..self.clone() }
    }

    pub(super) fn config(&self) -> SimConfig {
        let latency = Micros::from_millis(self.latency_ms);
        // Progress is promised only if the round trips fit in the timeouts, so a slow network raises them.
        let at_least_latencies = |setting, latencies: u64| {
            (setting, Settings::default().get(setting).max(latencies * self.latency_ms))
        };
        SimConfig {
            seed: self.seed,
            // The extra machine is the spare.
            nodes: self.nodes + 1,
            partitions: self.partitions,
            shards: self.shards,
            network: NetworkConfig {
                latency_min: Micros(latency.0 * 3 / 4),
                latency_max: latency,
                ..NetworkConfig::default()
            },
            settings: [
                at_least_latencies(Setting::RequestTimeoutMs, 16),
                at_least_latencies(Setting::ElectionTimeoutMs, 5),
            ]
            .into(),
            ..SimConfig::default()
        }
    }
}
