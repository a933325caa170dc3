//! Simulated clusters for the benchmark.

use kv_core::model::time::{Micros, Mono};
use kv_sim::{SimConfig, Workload, World};

/// The simulated time that a cluster gets to start before the measurement.
const WARM_UP: Micros = Micros::from_millis(20_000);

/// A complete cluster under load.
pub struct Cluster(World);

impl Cluster {
    /// Starts a cluster with this number of nodes. Its clients begin `per_second` operations per second.
    #[must_use]
    pub fn new(nodes: u16, per_second: u32) -> Option<Self> {
        let workload = Workload { clients: 16, per_second, keys: 100, ..Workload::default() };
        let mut world = World::new(SimConfig { nodes, workload, ..SimConfig::default() }).ok()?;
        world.run_until(Mono::default() + WARM_UP, u64::MAX);
        Some(Self(world))
    }

    /// Continues for `millis` milliseconds of simulated time. Returns the number of events.
    pub fn run(&mut self, millis: u64) -> u64 {
        let before = self.0.steps();
        self.0.run_until(self.0.now() + Micros::from_millis(millis), u64::MAX);
        self.0.steps() - before
    }
}
