//! How a leader that should not lead any more passes the leadership on (Ongaro's dissertation, 3.10).
//!
//! In a *transfer*, the leader accepts no more proposals, waits until its successor has the whole log, and tells it to
//! stand for election. The node asks for a transfer in two cases:
//!
//! - The replica must not lead at all, for example because its node is stopping. It [hands over](Group::hand_over). On
//!   such a node, replicas also *abstain*: they never stand for election.
//! - The replica works worse than another, for example because its disk is slow. It [steps aside](Group::step_aside).
//!   If the transfer fails, it *resigns*: it becomes a follower anyway. But it leads again if nobody else can.
//!
//! A replica that has stepped aside may be elected again. It then *rests*: it keeps the leadership for a while, so that
//! the group does not change its leader all the time.

use super::core::After;
use super::{Group, Role};
use crate::model::id::{NodeId, Replica, Term};
use crate::model::message::raft::RaftBody;
use crate::model::time::Mono;

/// For how many election timeouts after a transfer a replica does not step aside again.
const REST_AFTER_TRANSFER_TIMEOUTS: u64 = 3;

/// For how many election timeouts after resigning a replica does not step aside again.
const REST_AFTER_RESIGNING_TIMEOUTS: u64 = 60;

/// For how many election timeouts a replica that works badly lets the others stand first in a term without a leader.
const HEAD_START_TIMEOUTS: u64 = 3;

/// The same for a leader that has resigned. Its last messages may arrive late, and make the others refuse each other
/// once. So each of them gets two attempts.
const HEAD_START_AFTER_RESIGNING_TIMEOUTS: u64 = 5;

/// The last attempt of a replica to [step aside](Group::step_aside). [`Group::stand_last`] also uses its `yields_until`
/// to delay a follower.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct StepAsideAttempt {
    /// The term in which the replica started a transfer.
    term: Term,
    /// If the replica is elected again, it stays the leader until this time.
    rests_until: Mono,
    /// The replica does not stand for election before this time.
    yields_until: Mono,
    /// The last term in which the replica had no leader, and gave the others a head start.
    yielded_in: Term,
}

impl StepAsideAttempt {
    /// The time before which the replica does not stand, even if a vote for another one has restarted its timer.
    pub(super) fn yields_until(self) -> Mono {
        self.yields_until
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
        if !self.is_leader() {
            return None;
        }

        let others = self
            .membership()
            .voters
            .iter()
            .filter(|voter| **voter != self.me() && is_suitable(voter.node));
        others.max_by_key(|voter| self.matched(**voter)).copied()
    }

    /// Starts to transfer the leadership. Cancels a membership change that has not changed any vote yet, because such a
    /// change would block the transfer.
    ///
    /// If the transfer cannot start, or fails, the caller must try again.
    pub fn hand_over(&mut self, now: Mono, to: Replica) {
        if let Role::Leader(leader) = &mut self.role {
            leader.cancel_change(&mut self.core);
            let _ = leader.transfer(&mut self.core, now, to);
        }
    }

    /// Gives up the leadership, because another voter would do better. Call this until it has worked.
    ///
    /// A transfer needs the whole log to reach the successor, which a bad link may prevent. If the transfer fails, the
    /// leader resigns. Unlike a replica that abstains, it can be elected again if no other replica wins.
    pub fn step_aside(&mut self, now: Mono, to: Replica) {
        // During a transfer, the successor is only told again to stand for election, in case that message was lost.
        if let Role::Leader(leader) = &mut self.role {
            leader.repeat_prompt(&mut self.core);
        }
        if self.is_handing_over() || !self.could_take_over(to) {
            return;
        }

        // If this replica still leads the term of its last attempt, that transfer has failed.
        let term = self.core.term;
        if self.core.step_aside.term == term {
            self.resign(now, to);
            return;
        }

        let is_rested = self.core.step_aside.rests_until <= now;
        if is_rested && self.transfer(now, to).is_ok() {
            let rests_until = now + self.core.election_timeouts(REST_AFTER_TRANSFER_TIMEOUTS);
            // `yields_until: now` means no delay. Only a leader that resigns lets the others stand first.
            self.core.step_aside =
                StepAsideAttempt { term, rests_until, yields_until: now, ..self.core.step_aside };
        }
    }

    /// Becomes a follower, although the successor has not confirmed that it has the whole log.
    fn resign(&mut self, now: Mono, successor: Replica) {
        // `TimeoutNow` tells the successor to stand for election at once. It may have all entries although its
        // confirmation has not arrived. If it lacks some, the worst outcome is that it loses the election.
        self.core.send(successor, After::Nothing, RaftBody::TimeoutNow);
        self.become_follower(now, None);

        self.core.step_aside.yields_until =
            now + self.core.election_timeouts(HEAD_START_AFTER_RESIGNING_TIMEOUTS);
        self.core.step_aside.rests_until =
            now + self.core.election_timeouts(REST_AFTER_RESIGNING_TIMEOUTS);
    }

    /// Makes a follower that works badly the last to stand for election if the leader falls silent. It waits for two
    /// election timeouts, and the random timers of the others are all shorter than that.
    ///
    /// The follower also waits if it has just lost the leadership, or if the others have split their votes. This wait
    /// occurs only once in each term, so the follower still leads if nobody else can.
    pub(super) fn stand_last(&mut self, now: Mono) {
        let mut after_others = self.core.last_contact + self.core.election_timeouts(2);

        let has_no_leader = matches!(self.role, Role::Follower(_)) && self.core.leader.is_none();
        if has_no_leader && self.core.step_aside.yielded_in < self.core.term {
            self.core.step_aside.yielded_in = self.core.term;
            after_others = after_others.max(now + self.core.election_timeouts(HEAD_START_TIMEOUTS));
        }

        let attempt = &mut self.core.step_aside;
        attempt.yields_until = attempt.yields_until.max(after_others);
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
            self.core.commit <= progress.matched && !progress.awaits_snapshot()
        })
    }
}
