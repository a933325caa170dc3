//! The wait at the start of a member, until it knows whether it may use its data folder.
//!
//! The folder may be a copy of one that another process uses. Only the other members can tell, and they then refuse
//! the link. Writes that the node had acknowledged until then would be lost, so the requests of clients wait.

use alloc::collections::BTreeSet;

use crate::model::id::NodeId;
use crate::model::time::{Micros, Mono};

/// The longest wait: a dial may take three seconds, and the other node needs as long to give up on an old process.
const WAIT_MAX: Micros = Micros::from_millis(7_000);

/// The members whose first dial has no result yet.
#[derive(Clone, Debug)]
pub struct FirstDials {
    open: BTreeSet<NodeId>,
    until: Mono,
}

impl FirstDials {
    /// Begins the wait.
    pub fn to(now: Mono, members: impl Iterator<Item = NodeId>) -> Self {
        Self { open: members.collect(), until: now + WAIT_MAX }
    }

    /// Whether clients may be served.
    #[must_use]
    pub fn have_ended(&self, now: Mono) -> bool {
        self.open.is_empty() || self.until <= now
    }

    /// Records that a member cannot be reached.
    pub fn failed(&mut self, member: NodeId) {
        self.open.remove(&member);
    }

    /// Ends the wait, because a member has accepted this process, or because the node stops.
    pub fn end(&mut self) {
        self.open.clear();
    }
}
