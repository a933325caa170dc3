//! What follows from the keyspace that is shown: the requests of the generated clients.

use kv_core::model::Keyspace;
use kv_core::primitives::rng::Ratio;
use kv_sim::{Action, ActionRefused, Workload};

use super::cluster::Cluster;

impl Cluster {
    /// Lets the generated clients use the keyspace that is shown, unless they have been told so before.
    pub(crate) fn steer_traffic(&mut self) -> Result<(), ActionRefused> {
        let (old, new, usual) = (self.setup.traffic, self.setup.keyspace, self.world.workload());
        if old == new {
            return Ok(());
        }
        let share = |keyspace| Ratio::per_mille(if new == keyspace { 1_000 } else { 0 });
        // A share of writes that the reader has chosen stays.
        let per_mille =
            1_000 * u64::from(usual.writes.numerator) / u64::from(usual.writes.denominator);
        let is_usual = per_mille == u64::from(writes_per_mille(old));
        let writes = if is_usual { Ratio::per_mille(writes_per_mille(new)) } else { usual.writes };
        let workload = Workload { strong: share(Keyspace::Strong), writes, ..usual };
        self.world.act(Action::Workload(workload))?;
        self.world.act(Action::CausalShare(share(Keyspace::Causal)))?;
        self.setup.traffic = new;
        Ok(())
    }
}

/// How many requests write. Each strong write is an entry of the Raft log, which must grow slowly enough to be read.
fn writes_per_mille(keyspace: Keyspace) -> u32 {
    if keyspace == Keyspace::Strong { 100 } else { 500 }
}
