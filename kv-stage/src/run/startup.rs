//! Notes how far the Raft logs had come when a simulated cluster finished starting up.
//!
//! The entries up to there only set the cluster up, so the web page's diagram of the Raft logs hides them.

use kv_core::model::id::{GroupId, Index};
use kv_sim::World;

/// The start-up ends once the cluster is ready, or once something is done to it.
#[derive(Clone)]
pub(crate) struct Startup {
    /// The commit index of each replica at that time.
    commits: Vec<ReplicaCommit>,
}

#[derive(Clone)]
struct ReplicaCommit {
    group: GroupId,
    index: Index,
}

impl Startup {
    pub(crate) fn ending_now(world: &World) -> Self {
        let commits = (0..world.nodes())
            .filter_map(|node| world.view(node))
            .flat_map(|view| view.groups)
            .map(|replica| ReplicaCommit { group: replica.group, index: replica.commit })
            .collect();
        Self { commits }
    }

    /// The last entry of a Raft log that belongs to the start-up. 0 if the group did not exist then.
    pub(crate) fn last_entry(&self, group: GroupId) -> u64 {
        let of_group = self.commits.iter().filter(|commit| commit.group == group);
        of_group.map(|commit| commit.index.0).max().unwrap_or(0)
    }
}
