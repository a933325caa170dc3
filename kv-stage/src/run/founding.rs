//! Where the founding of the cluster ends. Logs fold away what came before.

use kv_core::model::id::{GroupId, Index};
use kv_sim::World;

/// A cluster is founded once it is ready, or once something is done to it.
#[derive(Clone)]
pub(crate) struct Founding {
    /// The commit index of each replica at that time.
    commits: Vec<(GroupId, Index)>,
}

impl Founding {
    pub(crate) fn ending_now(world: &World) -> Self {
        let groups =
            (0..world.nodes()).filter_map(|node| world.view(node)).flat_map(|it| it.groups);
        Self { commits: groups.map(|it| (it.group, it.commit)).collect() }
    }

    /// The last entry of a Raft log that belongs to the founding.
    pub(crate) fn last_entry(&self, group: GroupId) -> u64 {
        self.commits.iter().filter(|it| it.0 == group).map(|it| it.1.0).max().unwrap_or(0)
    }
}
