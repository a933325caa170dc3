//! Replacing a leader whose process has ended, without waiting for the election timeout.
//!
//! A closed link and a refused dial are a hint that the leader is gone. A follower then forgets it, and soon asks for
//! pre-votes. Voters without such a hint still follow the leader, and refuse. So a false hint deposes nobody unless a
//! majority has it, and safety never depends on hints.
//!
//! The voters get their hints at almost the same time, so random timeouts would not keep them from splitting the vote.
//! They take turns instead, and each grants a pre-vote only to the best successor that it knows. If that fails, the
//! usual timers follow.

use core::cmp::Reverse;

use super::Group;
use crate::model::id::{Replica, Term};
use crate::model::message::raft::EntryId;
use crate::model::time::{Micros, Mono};
use crate::primitives::hash;

/// How many voters get their turn within one heartbeat.
const TURNS_PER_HEARTBEAT: u64 = 10;

/// The higher, the better a successor: by its log, and then by its turn.
type Rank = (EntryId, Reverse<u64>);

/// The time after a hint.
#[derive(Clone, Copy, Debug)]
pub(super) struct Succession {
    /// The term of the leader that is gone.
    term: Term,
    until: Mono,
    /// The best one that has asked, or this replica if it may lead.
    best: Option<(Rank, Replica)>,
}

impl Group {
    /// Reports that the process of the leader has probably ended.
    pub fn lose_leader(&mut self, now: Mono) {
        let Some(leader) = self.core.leader.filter(|_| !self.is_leader()) else { return };
        self.follow(now, None);
        let (me, limits) = (self.core.me, self.core.limits);
        let may_lead = self.may_campaign() && self.core.retreat.yields_until() <= now;
        self.core.succession = Some(Succession {
            term: self.core.term,
            until: now + limits.election_timeout,
            best: may_lead.then(|| (self.rank(me, self.core.log.last()), me)),
        });
        let is_earlier = |it: &&Replica| **it != leader && self.turn(**it) < self.turn(me);
        let turns = self.membership().voters.iter().filter(is_earlier).count() as u64;
        self.core.deadline = now + Micros(limits.heartbeat.0 / TURNS_PER_HEARTBEAT * turns);
    }

    /// Whether a better successor is known than one that asks for a pre-vote. If not, this replica stops competing.
    pub(super) fn knows_better_successor(
        &mut self,
        now: Mono,
        from: Replica,
        last: EntryId,
    ) -> bool {
        let core = &self.core;
        let lasts =
            |it: &Succession| it.term == core.term && now < it.until && core.leader.is_none();
        let Some(succession) = core.succession.filter(lasts) else { return false };
        let rank = self.rank(from, last);
        match succession.best {
            Some((best, replica)) if rank < best => {
                // The sender may have refused this replica before it had its own hint.
                if replica == self.core.me {
                    self.core.deadline = now;
                }
                true
            }
            _ => {
                self.core.succession = Some(Succession { best: Some((rank, from)), ..succession });
                self.follow(now, None);
                false
            }
        }
    }

    fn rank(&self, replica: Replica, last: EntryId) -> Rank {
        (last, Reverse(self.turn(replica)))
    }

    /// The order differs between groups, so that one node does not inherit all of them.
    fn turn(&self, replica: Replica) -> u64 {
        hash::of_value(&(self.core.group, replica.node))
    }
}
