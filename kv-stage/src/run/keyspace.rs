//! Directs the background traffic of a simulated cluster to the keyspace that the web page shows.

use kv_core::model::Keyspace;
use kv_core::primitives::rng::Ratio;
use kv_sim::{Action, ActionRefused, Workload};

use super::cluster::Cluster;

/// Each strong write is an entry of the Raft log on the page, which must grow slowly enough to be read.
const STRONG_WRITES_PER_MILLE: u32 = 100;
const OTHER_WRITES_PER_MILLE: u32 = 500;

impl Cluster {
    /// Lets the background traffic use the keyspace that is shown. Does nothing if it was directed there before.
    pub(crate) fn steer_traffic(&mut self) -> Result<(), ActionRefused> {
        let old = self.setup.traffic;
        let new = self.setup.keyspace;
        if old == new {
            return Ok(());
        }

        // Each keyspace has its default share of writes, but a share that the reader has chosen stays.
        let before = self.world.workload();
        let per_mille =
            1_000 * u64::from(before.writes.numerator) / u64::from(before.writes.denominator);
        let is_default = per_mille == u64::from(default_writes_per_mille(old));
        let writes = if is_default {
            Ratio::per_mille(default_writes_per_mille(new))
        } else {
            before.writes
        };

        let all_or_nothing = |keyspace| Ratio::per_mille(if new == keyspace { 1_000 } else { 0 });
        let workload = Workload { strong: all_or_nothing(Keyspace::Strong), writes, ..before };
        self.world.act(Action::Workload(workload))?;
        self.world.act(Action::CausalShare(all_or_nothing(Keyspace::Causal)))?;
        self.setup.traffic = new;
        Ok(())
    }
}

/// The default share of requests that write.
fn default_writes_per_mille(keyspace: Keyspace) -> u32 {
    if keyspace == Keyspace::Strong { STRONG_WRITES_PER_MILLE } else { OTHER_WRITES_PER_MILLE }
}
