//! How long a node on a slow disk has waited for reads while it handled one input.

use kv_core::model::time::Mono;

/// A cache that is as large as a real one in relation to the steps of a simulated node, in bytes. With the usual one,
/// many steps need more than it holds, and may then wait.
pub(crate) const AMPLE_CACHE_BYTES: u64 = 4 << 20;

/// The most reads that one input may wait for. A node that is invited to a cluster makes a few.
const READS_MAX: u64 = 8;

/// The handling of one input.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Step {
    pub(crate) reads: u64,
    /// By the clock of the node.
    pub(crate) at: Mono,
}

impl Step {
    pub(crate) fn is_too_long(self) -> bool {
        READS_MAX < self.reads
    }
}
