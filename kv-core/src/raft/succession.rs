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
use super::core::Core;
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

impl Succession {
    /// Lets a follower forget its leader, whose process has probably ended, and wait for its turn.
    pub(super) fn begin(group: &mut Group, now: Mono) {
        let Some(leader) = group.core.leader.filter(|_| !group.is_leader()) else { return };
        group.follow(now, None);
        let may_lead = group.may_campaign() && group.core.retreat.yields_until() <= now;
        let core = &mut group.core;
        let (me, limits) = (core.me, core.limits);
        core.succession = Some(Self {
            term: core.term,
            until: now + limits.election_timeout,
            best: may_lead.then(|| (rank(core, me, core.log.last()), me)),
        });
        let is_earlier = |it: &&Replica| **it != leader && turn(core, **it) < turn(core, me);
        let turns = core.membership().voters.iter().filter(is_earlier).count() as u64;
        core.deadline = now + Micros(limits.heartbeat.0 / TURNS_PER_HEARTBEAT * turns);
    }

    /// Whether a replica knows a better successor than one that asks for a pre-vote. If not, it stops competing.
    pub(super) fn outranks(group: &mut Group, now: Mono, from: Replica, last: EntryId) -> bool {
        let core = &mut group.core;
        let lasts = |it: &Self| it.term == core.term && now < it.until && core.leader.is_none();
        let Some(succession) = core.succession.filter(lasts) else { return false };
        let rank = rank(core, from, last);
        match succession.best {
            Some((best, replica)) if rank < best => {
                // The sender may have refused this replica before it had its own hint.
                if replica == core.me {
                    core.deadline = now;
                }
                true
            }
            _ => {
                core.succession = Some(Self { best: Some((rank, from)), ..succession });
                group.follow(now, None);
                false
            }
        }
    }
}

fn rank(core: &Core, replica: Replica, last: EntryId) -> Rank {
    (last, Reverse(turn(core, replica)))
}

/// The order differs between groups, so that one node does not inherit all of them.
fn turn(core: &Core, replica: Replica) -> u64 {
    hash::of_value(&(core.group, replica.node))
}
