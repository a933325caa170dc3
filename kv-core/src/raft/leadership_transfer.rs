//! Handing over: a leader that should not lead any more chooses its successor (Ongaro's dissertation, 3.10).

use super::progress::Flow;
use super::{Group, Role};
use crate::model::id::{NodeId, Replica};
use crate::model::time::Mono;

impl Group {
    /// Sets whether this replica abstains: it then follows and votes, but does not stand for election.
    pub fn abstain(&mut self, abstains: bool) {
        self.core.abstains = abstains;
    }

    /// The best successor of this leader among the voters on suitable nodes: the one with most of the log.
    /// `None` if there is none, or if this replica does not lead.
    #[must_use]
    pub fn successor(&self, is_suitable: impl Fn(NodeId) -> bool) -> Option<Replica> {
        let others = self.membership().voters.iter().filter(|voter| **voter != self.me());
        let others = others.filter(|voter| self.is_leader() && is_suitable(voter.node));
        others.max_by_key(|voter| self.matched(**voter)).copied()
    }

    /// Starts to transfer the leadership, even if that ends a membership change in which no vote has changed yet.
    /// If the transfer cannot start, or fails, the caller must try again.
    pub fn hand_over(&mut self, now: Mono, to: Replica) {
        if let Role::Leader(leader) = &mut self.role {
            leader.cancel_change(&mut self.core);
            let _ = leader.transfer(&mut self.core, now, to);
        }
    }

    /// Whether this replica leads, and is transferring its leadership.
    #[must_use]
    pub fn is_handing_over(&self) -> bool {
        matches!(&self.role, Role::Leader(leader) if leader.is_leaving())
    }

    /// Whether another replica could take over from this leader at once, because it has all committed entries.
    #[must_use]
    pub fn could_take_over(&self, replica: Replica) -> bool {
        let Role::Leader(leader) = &self.role else { return false };
        leader.peers.get(&replica).is_some_and(|progress| {
            self.core.commit <= progress.matched && !matches!(progress.flow, Flow::Snapshot(_))
        })
    }
}
