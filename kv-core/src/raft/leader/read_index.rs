//! Linearizable reads without log writes (`ReadIndex`, in Ongaro's dissertation, 6.4).
//!
//! A leader may have been replaced without knowing, so it cannot simply read its state. A read waits for two things.
//! After the read has arrived, a quorum must confirm that the leader still leads. Then the replica that serves the read
//! must apply everything that was committed when the leader asked for that confirmation.
//!
//! The leader asks in *rounds*: it sends heartbeats with the number of the round, and the replies repeat that number. A
//! read that arrives during a round waits for the next one. Round numbers only grow, so a late reply cannot confirm a
//! later read. Followers serve reads too: they ask the leader, and are told which entry they must apply first.

use alloc::vec::Vec;

use super::{Leader, NextHeartbeat};
use crate::model::id::{Index, Replica};
use crate::model::message::raft::RaftBody;
use crate::model::time::Mono;
use crate::primitives::injected_bugs::{Bug, is_injected};
use crate::raft::core::{After, Core};
use crate::raft::{ReadError, ReadId, quorum};

/// The reads that wait until the leader has confirmed that it still leads.
#[derive(Clone, Debug, Default)]
pub(super) struct Reads {
    /// The number of the current round, or of the last one.
    number: u64,
    /// The reads in the current round.
    in_round: Vec<ReadInRound>,
    /// The reads that wait for the next round.
    waiting: Vec<ReadOrigin>,
}

/// A read that the current round confirms.
#[derive(Clone, Copy, Debug)]
struct ReadInRound {
    origin: ReadOrigin,
    /// The commit index at the start of the round.
    index: Index,
}

/// Where a read came from.
#[derive(Clone, Copy, Debug)]
enum ReadOrigin {
    /// This replica.
    Local(ReadId),
    /// Another replica. `attempt` is that replica's own number for the read, which the reply repeats.
    Remote { from: Replica, attempt: u64 },
}

/// The leader itself confirms every round.
const EVERY_ROUND: u64 = u64::MAX;

/// The maximum number of reads that wait for the next round.
const READS_MAX: usize = 100_000;

impl Reads {
    /// The number of the round that heartbeats carry.
    pub(super) fn round(&self) -> u64 {
        self.number
    }

    pub(super) fn is_in_progress(&self) -> bool {
        !self.in_round.is_empty()
    }
}

impl Leader {
    /// Adds a read of this replica.
    pub(in crate::raft) fn read(&mut self, core: &mut Core, id: ReadId) {
        if READS_MAX <= self.reads.waiting.len() {
            core.out.reads.push_back((id, Err(ReadError::Busy)));
        } else {
            self.reads.waiting.push(ReadOrigin::Local(id));
        }
    }

    /// Adds a read of another replica. If too many wait, it is dropped, and times out on that replica.
    pub(in crate::raft) fn on_read(&mut self, from: Replica, attempt: u64) {
        if self.reads.waiting.len() < READS_MAX {
            self.reads.waiting.push(ReadOrigin::Remote { from, attempt });
        }
    }

    /// Starts the next round, if reads wait and no round is in progress.
    pub(super) fn begin_reads(&mut self, core: &mut Core, now: Mono) {
        let is_due = !self.reads.waiting.is_empty() && !self.reads.is_in_progress();
        // The commit index of a new leader may be too low until it has committed an entry of its term.
        let knows_commit = self.knows_commit(core) || is_injected(Bug::ReadBeforeFirstCommit);
        if !is_due || !knows_commit {
            return;
        }

        // An idle group may be asleep, and then sends heartbeats only after long pauses.
        self.wake(core, now);
        self.reads.number += 1;
        let index = core.commit;
        let waiting = core::mem::take(&mut self.reads.waiting);
        self.reads.in_round =
            waiting.into_iter().map(|origin| ReadInRound { origin, index }).collect();

        // These extra heartbeats do not reset the heartbeat timer. That timer also detects lost entries, and steady
        // reads would keep it from ever firing.
        self.send_heartbeats(core, NextHeartbeat::Soon);

        // A sole voter is a quorum, and needs no reply.
        self.confirm_reads(core, now);
    }

    /// Finishes the round if a quorum has confirmed it, and starts the next one.
    pub(super) fn confirm_reads(&mut self, core: &mut Core, now: Mono) {
        if !self.reads.is_in_progress() {
            return;
        }

        // `quorum::reached` finds the latest round that a quorum has confirmed.
        let confirmed_round = |replica: Replica| {
            if replica == core.me {
                EVERY_ROUND
            } else {
                self.peers.get(&replica).map_or(0, |progress| progress.confirmed_round)
            }
        };
        if quorum::reached(core.membership(), confirmed_round) < self.reads.number {
            return;
        }

        for ReadInRound { origin, index } in core::mem::take(&mut self.reads.in_round) {
            match origin {
                ReadOrigin::Local(id) => core.await_applied(now, index, id),
                ReadOrigin::Remote { from, attempt } => {
                    core.send(from, After::Nothing, RaftBody::ReadReply { attempt, index });
                }
            }
        }
        self.begin_reads(core, now);
    }

    /// Fails the waiting reads, because this replica no longer leads. Other replicas give up their reads
    /// themselves.
    pub(in crate::raft) fn drop_reads(&mut self, core: &mut Core) {
        let in_round = self.reads.in_round.drain(..).map(|read| read.origin);
        for origin in in_round.chain(self.reads.waiting.drain(..)) {
            if let ReadOrigin::Local(id) = origin {
                core.out.reads.push_back((id, Err(ReadError::NoLeader)));
            }
        }
    }
}
