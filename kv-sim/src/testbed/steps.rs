//! How long a node on a slow disk has waited for reads while it handled one input.

use alloc::vec::Vec;

use kv_core::io::Output;
use kv_core::model::event::EventKind;
use kv_core::model::time::Mono;
use kv_core::raft::RaftEvent;

/// A cache that is as large as a real one in relation to the steps of a simulated node, in bytes. With the usual one,
/// many steps need more than it holds, and may then wait.
pub(crate) const AMPLE_CACHE_BYTES: u64 = 4 << 20;

/// The most reads that one input may wait for. A node that opens a shard or is invited to a cluster makes a few.
const READS_MAX: u64 = 8;

/// The handling of one input.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Step {
    pub(crate) reads: u64,
    /// By the clock of the node.
    pub(crate) at: Mono,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Steps {
    /// Those with more than [`READS_MAX`].
    long: Vec<Step>,
    snapshots: usize,
}

impl Steps {
    pub(super) fn add(&mut self, step: Step) {
        self.long.extend(Some(step).filter(|step| READS_MAX < step.reads));
    }

    pub(super) fn note(&mut self, output: &Output) {
        if let Output::Event(event) = output
            && let EventKind::Raft { event: RaftEvent::Installed { .. }, .. } = event.kind
        {
            self.snapshots += 1;
        }
    }

    /// The longest step, if it is too long. Each snapshot excuses one: opening its state takes two reads of each table.
    pub(crate) fn too_long(&self) -> Option<Step> {
        self.long.iter().copied().max().filter(|_| self.snapshots < self.long.len())
    }
}
