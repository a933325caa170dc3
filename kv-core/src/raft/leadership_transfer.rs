//! Handing over: a leader that should not lead any more chooses its successor (Ongaro's dissertation, 3.10).

use super::core::{After, Core};
use super::progress::Flow;
use super::{Group, Role};
use crate::model::id::{NodeId, Replica, Term};
use crate::model::message::raft::RaftBody;
use crate::model::time::{Micros, Mono};

/// For how many election timeouts a leader stays if it is chosen again after a transfer, and after it has resigned.
const REST_AFTER_TRANSFER: u64 = 3;
const REST_AFTER_RESIGNING: u64 = 60;

/// For how many election timeouts a leader that has resigned lets the others stand first.
const HEAD_START: u64 = 3;

/// The last attempt of a replica to [retreat](Group::retreat).
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Retreat {
    term: Term,
    rests_until: Mono,
    yields_until: Mono,
}

impl Retreat {
    /// The replica does not stand before this time, even if a vote for another one has restarted its timer.
    pub(super) fn yields_until(self) -> Mono {
        self.yields_until
    }

    /// Lets the others stand first if the leader falls silent. Their timers run for less than two election timeouts.
    pub(super) fn stand_last(Core { retreat, last_contact, limits, .. }: &mut Core) {
        let last = *last_contact + Micros(limits.election_timeout.0.saturating_mul(2));
        retreat.yields_until = retreat.yields_until.max(last);
    }
}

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

    /// Gives up the leadership, because another voter would do better. Call this until it has worked.
    ///
    /// A transfer needs the whole log to reach the successor, which a bad link may prevent. If it fails, the leader
    /// resigns. Unlike one that abstains, it still leads if nobody else can.
    pub fn retreat(&mut self, now: Mono, to: Replica) {
        if let Role::Leader(leader) = &mut self.role {
            leader.repeat_prompt(&mut self.core);
        }
        if self.is_handing_over() || !self.could_take_over(to) {
            return;
        }
        let (term, timeout) = (self.core.term, self.core.limits.election_timeout);
        let after = |timeouts: u64| now + Micros(timeout.0.saturating_mul(timeouts));
        if self.core.retreat.term == term {
            // The entries may have arrived although their confirmation has not. If not, it only loses the election.
            self.core.send(to, After::Nothing, RaftBody::TimeoutNow);
            self.follow(now, None);
            self.core.retreat.yields_until = after(HEAD_START);
            self.core.retreat.rests_until = after(REST_AFTER_RESIGNING);
        } else if self.core.retreat.rests_until <= now && self.transfer(now, to).is_ok() {
            self.core.retreat =
                Retreat { term, rests_until: after(REST_AFTER_TRANSFER), yields_until: now };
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
