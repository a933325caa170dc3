//! The wait at the start of a member, until it knows whether it may use its data folder.
//!
//! The folder may be a copy of one that another process uses. Only the other members can tell, and they then refuse
//! the link. Writes that the node had acknowledged until then would be lost, so the requests of clients wait.

use std::collections::BTreeSet;
use std::time::Duration;

use kv_core::model::id::NodeId;
use tokio::time::Instant;

/// The longest wait: a dial may take three seconds, and the other node needs as long to give up on an old process.
const WAIT_MAX: Duration = Duration::from_secs(7);

/// The members whose first dial has no result yet.
pub(super) struct FirstDials {
    open: BTreeSet<NodeId>,
    until: Instant,
}

impl FirstDials {
    pub(super) fn to(members: impl Iterator<Item = NodeId>) -> Self {
        Self { open: members.collect(), until: Instant::now() + WAIT_MAX }
    }

    /// Whether clients may be served.
    pub(super) fn have_ended(&self) -> bool {
        self.open.is_empty() || self.until <= Instant::now()
    }

    /// Records that a member cannot be reached.
    pub(super) fn failed(&mut self, member: NodeId) {
        self.open.remove(&member);
    }

    /// Ends the wait, because a member has accepted this process, or because the node stops.
    pub(super) fn end(&mut self) {
        self.open.clear();
    }
}
