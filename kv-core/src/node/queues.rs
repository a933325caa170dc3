//! The queues of a node and their limits: every queue that load or faults can fill has one.

use super::Node;
use crate::raft::Group;
use crate::{causal, eventual, storage, strong};

/// A queue in a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Queue {
    /// A description of its content.
    pub name: &'static str,
    /// Its current length.
    pub length: usize,
    /// Its maximum length.
    pub limit: usize,
    /// Whether it becomes empty once there are no more requests.
    pub drains: bool,
}

/// No more outputs than this wait for one sync. Nothing enforces it: each operation has only a few.
const HELD_MAX: usize = 10_000;

#[cfg_attr(all(doc, not(internals)), doc(hidden))]
impl Node {
    /// The number of Raft log entries that the node has in memory.
    #[must_use]
    pub fn log_entries(&self) -> u64 {
        let logs = self.groups.iter().map(Group::log);
        logs.map(|log| log.last().index.0 - log.base().index.0).sum()
    }

    /// All queues of the node.
    #[must_use]
    pub fn queues(&self) -> [Queue; 7] {
        let queue = |name, length, limit, drains| Queue { name, length, limit, drains };
        let [frozen, level_0] = self.store.waiting_for_jobs();
        [
            queue("operations", self.eventual.operations(), eventual::OPERATIONS_MAX, true),
            queue("strong operations", self.strong.operations(), strong::OPERATIONS_MAX, true),
            queue("causal operations", self.causal.operations(), causal::OPERATIONS_MAX, true),
            queue("watches", self.strong.watches(), strong::WATCHES_MAX, true),
            queue("outputs waiting for a sync", self.out.held() as usize, HELD_MAX, true),
            queue("memtables to be flushed", frozen, storage::MEMTABLES_HARD_LIMIT + 1, false),
            // Each memtable that is still to be flushed becomes another table.
            queue(
                "tables to be merged",
                level_0,
                storage::LEVEL_0_MAX + storage::MEMTABLES_HARD_LIMIT + 1,
                false,
            ),
        ]
    }
}
