//! Terms and elections, and which role handles a message.
//!
//! A message with a later term ends the current one. A candidate or leader with an earlier term is told the
//! current one; other messages from earlier terms are ignored. A replica that was cut off cannot depose a
//! healthy leader: the leader and everybody who heard from it recently ignore requests for votes, unless
//! the leader itself ordered the election.

use super::candidate::{Candidate, Stage};
use super::core::{After, Core};
use super::follower::{Follower, may_vote};
use super::leader::{Leader, Leadership};
use super::quorum::Election;
use super::{DropReason, Group, RaftEvent, Role, snapshot};
use crate::injected_bugs::{Bug, is_injected};
use crate::model::id::{Replica, Term};
use crate::model::message::raft::{EntryId, RaftBody, RaftMessage};
use crate::model::time::{Micros, Mono};

/// How far the term of a message may be ahead of this replica's term. No series of elections gets this far
/// while a replica is away.
const TERM_LEAP_MAX: u64 = 1 << 32;

/// After how many election timeouts a removed replica asks again.
const REMOVED_PAUSE: u64 = 10;

impl Group {
    /// Returns why a message must be dropped unread, if so.
    pub(super) fn reason_to_drop(
        &self,
        from: Replica,
        message: &RaftMessage,
    ) -> Option<DropReason> {
        let Core { me, group, era, .. } = self.core;
        if (message.to, message.group, message.era) != (me.incarnation, group, era) {
            Some(DropReason::Misdirected)
        } else if self.core.term.0.saturating_add(TERM_LEAP_MAX) < message.term.0 {
            Some(DropReason::FutureTerm)
        } else if from == self.core.me {
            Some(DropReason::Impostor)
        } else if self.contradicts(from, message) {
            Some(DropReason::ProtocolViolation)
        } else {
            None
        }
    }

    /// Whether the message violates the protocol.
    fn contradicts(&self, from: Replica, message: &RaftMessage) -> bool {
        match &message.body {
            // A candidate has no entry of the term of its election.
            RaftBody::PreVote { last } | RaftBody::Vote { last, .. } => message.term <= last.term,
            // Only the leader of a term chooses its successor.
            RaftBody::TimeoutNow => {
                let leader = self.core.leader.filter(|_| message.term == self.core.term);
                leader.is_some_and(|leader| leader != from)
            }
            _ => false,
        }
    }

    /// Handles a message from an earlier term. Candidates and leaders are told the current term.
    pub(super) fn on_old_term(&mut self, from: Replica, body: &RaftBody) {
        match body {
            RaftBody::Vote { .. } => {
                self.core.send(from, After::State, RaftBody::VoteReply { granted: false });
            }
            RaftBody::Append { .. }
            | RaftBody::Heartbeat { .. }
            | RaftBody::Sleep { .. }
            | RaftBody::Commit { .. }
            | RaftBody::Offer(_)
            | RaftBody::Chunk { .. } => self.core.send(from, After::State, RaftBody::Stale),
            _ => {} // These are replies from a term that is over.
        }
    }

    /// Moves to a later term that another replica has started.
    pub(super) fn follow_term(&mut self, now: Mono, term: Term) {
        self.core.enter(term, None);
        self.follow(now, None);
    }

    /// Becomes a follower, of `leader` if it is known.
    pub(super) fn follow(&mut self, now: Mono, leader: Option<Replica>) {
        let follower = match &mut self.role {
            Role::Leader(leader) => {
                leader.drop_reads(&mut self.core);
                self.core.event(RaftEvent::SteppedDown { term: self.core.term });
                Follower::default()
            }
            Role::Candidate(_) => Follower::default(),
            Role::Follower(follower) => {
                follower.give_up_reads(&mut self.core);
                Follower::default()
            }
        };
        self.role = Role::Follower(follower);
        self.core.leader = leader;
        self.core.draw_deadline(now);
    }

    /// Handles a message of the current term.
    pub(super) fn on_current(&mut self, now: Mono, from: Replica, body: RaftBody) {
        match body {
            RaftBody::Vote { last, .. } => self.on_vote_request(now, from, last),
            RaftBody::VoteReply { granted } => {
                if let Role::Candidate(candidate) = &mut self.role
                    && candidate.stage == Stage::Election
                {
                    candidate.on_vote(from, granted);
                }
            }
            RaftBody::Append { .. }
            | RaftBody::Heartbeat { .. }
            | RaftBody::Sleep { .. }
            | RaftBody::Commit { .. }
            | RaftBody::Offer(_)
            | RaftBody::Chunk { .. } => self.on_leader(now, from, body),
            RaftBody::AppendReply(outcome) => {
                if let Role::Leader(leader) = &mut self.role
                    && leader.on_appended(&mut self.core, now, from, outcome)
                        == Leadership::StepsDown
                {
                    self.follow(now, None);
                }
            }
            RaftBody::HeartbeatReply { read } => {
                if let Role::Leader(leader) = &mut self.role {
                    leader.on_heartbeat_reply(&mut self.core, now, from, read);
                }
            }
            RaftBody::Have { snapshot, next } => {
                if let Role::Leader(leader) = &mut self.role {
                    leader.on_have(&mut self.core, now, from, (snapshot, next));
                }
            }
            RaftBody::Read { attempt } => {
                if let Role::Leader(leader) = &mut self.role {
                    leader.on_read(from, attempt);
                }
            }
            RaftBody::ReadReply { attempt, index } => {
                if let Role::Follower(follower) = &mut self.role
                    && self.core.leader == Some(from)
                {
                    follower.on_read_reply(&mut self.core, now, attempt, index);
                }
            }
            RaftBody::StateLost { applied } => {
                if let Role::Leader(leader) = &mut self.role {
                    leader.on_state_lost(&mut self.core, now, from, applied);
                }
            }
            RaftBody::TimeoutNow => {
                if !self.is_leader() && self.may_campaign() {
                    self.start_election(now, true);
                }
            }
            // These were handled before, or only report a term.
            RaftBody::PreVote { .. }
            | RaftBody::PreVoteReply { .. }
            | RaftBody::Removed
            | RaftBody::Stale => {}
        }
    }

    /// Handles a message that only the leader of this term sends.
    pub(super) fn on_leader(&mut self, now: Mono, from: Replica, body: RaftBody) {
        if self.is_leader() || self.core.leader.is_some_and(|leader| leader != from) {
            // A term has only one leader, so this message cannot be genuine.
            let reason = DropReason::ProtocolViolation;
            self.core.event(RaftEvent::Dropped { from, reason });
            return;
        }
        if self.core.leader.is_none() {
            self.follow(now, Some(from));
            self.core.event(RaftEvent::Follows { leader: from, term: self.core.term });
        }
        let sleeps = matches!(body, RaftBody::Sleep { .. });
        self.core.last_contact = if sleeps { now + self.core.sleep_pause() } else { now };
        self.core.draw_deadline(self.core.last_contact);
        let Role::Follower(follower) = &mut self.role else { return };
        let core = &mut self.core;
        match body {
            RaftBody::Append { prev, entries, commit } => {
                follower.on_append(core, from, prev, entries, commit);
            }
            RaftBody::Heartbeat { commit, leader_commit, read }
            | RaftBody::Sleep { commit, leader_commit, read } => {
                follower.on_commit(core, from, commit);
                core.note_leader_commit(now, leader_commit);
                core.send(from, After::State, RaftBody::HeartbeatReply { read });
                if core.awaits_snapshot {
                    let applied = core.applied;
                    core.send(from, After::State, RaftBody::StateLost { applied });
                }
            }
            RaftBody::Commit { commit } => follower.on_commit(core, from, commit),
            RaftBody::Offer(manifest) => {
                snapshot::on_offer(core, from, *manifest);
            }
            RaftBody::Chunk { snapshot, number, bytes } => {
                snapshot::on_chunk(core, from, (snapshot, number), bytes);
            }
            _ => {}
        }
    }

    pub(super) fn on_vote_request(&mut self, now: Mono, from: Replica, last: EntryId) {
        let granted = !self.is_leader() && may_vote(&self.core, from, self.core.term, last);
        if granted && self.core.vote.is_none() {
            self.core.enter(self.core.term, Some(from));
        }
        if granted {
            self.core.draw_deadline(now);
        }
        self.core.send(from, After::State, RaftBody::VoteReply { granted });
    }

    /// Asks a replica whether this one has been removed. Pre-votes reach only the voters in this replica's log, and all
    /// of those may have left the group, too.
    pub fn ask_whether_removed(&mut self, other: Replica) {
        let body = RaftBody::PreVote { last: self.core.log.last() };
        self.core.send_in(self.core.term.next(), other, After::Nothing, body);
    }

    /// Answers whether this replica would vote for `from`.
    pub(super) fn on_pre_vote(&mut self, now: Mono, from: Replica, term: Term, last: EntryId) {
        let (at, membership) = self.core.log.membership();
        let is_removed = !membership.contains(from) && at <= self.core.commit;
        let has_leader = self.is_leader() || self.core.follows_a_leader(now);
        if is_removed && has_leader {
            self.core.send(from, After::State, RaftBody::Removed);
            return;
        }
        if let Role::Leader(leader) = &mut self.role {
            leader.wake(&self.core, now); // The sender misses its heartbeats.
        }
        let granted =
            !has_leader && self.core.term <= term && may_vote(&self.core, from, term, last);
        let reply_in = if granted { term } else { self.core.term };
        let body = RaftBody::PreVoteReply { granted };
        self.core.send_in(reply_in, from, After::State, body);
    }

    /// Handles a granted pre-vote.
    pub(super) fn on_pre_vote_granted(&mut self, now: Mono, from: Replica, term: Term) {
        if let Role::Candidate(candidate) = &mut self.role
            && candidate.stage == Stage::PreVote
            && candidate.term(&self.core) == term
        {
            candidate.on_vote(from, true);
        }
        self.settle_role(now);
    }

    /// Handles the message that this replica is no longer a member. The message may be out of date, so the
    /// replica keeps asking, but rarely.
    pub(super) fn on_removed(&mut self, now: Mono) {
        if matches!(self.role, Role::Candidate(_)) {
            self.follow(now, None);
            let pause = self.core.limits.election_timeout.0.saturating_mul(REMOVED_PAUSE);
            self.core.deadline = now + Micros(pause);
            self.core.event(RaftEvent::Removed);
        }
    }

    pub(super) fn may_campaign(&self) -> bool {
        self.core.may_lead()
            && self.core.former_last <= self.core.log.last()
            && !self.core.stuck
            && !self.core.has_conflict
            && !self.core.abstains
    }

    pub(super) fn tick_election(&mut self, now: Mono) {
        if now < self.core.deadline {
            return;
        }
        self.core.draw_deadline(now);
        if !self.may_campaign() {
            return;
        }
        if skips_pre_vote() {
            self.start_election(now, false);
            return;
        }
        self.leave_follower();
        self.core.leader = None;
        self.core.event(RaftEvent::Asked { term: self.core.term.next() });
        self.role = Role::Candidate(Candidate::start_pre_vote(&mut self.core));
    }

    pub(super) fn start_election(&mut self, now: Mono, transfer: bool) {
        self.leave_follower();
        self.core.leader = None;
        self.core.draw_deadline(now);
        let candidate = Candidate::start_election(&mut self.core, transfer);
        self.core.event(RaftEvent::Stood { term: self.core.term });
        self.role = Role::Candidate(candidate);
    }

    pub(super) fn leave_follower(&mut self) {
        if let Role::Follower(follower) = &mut self.role {
            follower.give_up_reads(&mut self.core);
        }
    }

    /// Acts on the result of a pre-vote or an election.
    pub(super) fn settle_role(&mut self, now: Mono) {
        while let Role::Candidate(candidate) = &mut self.role {
            match (candidate.election(&self.core), candidate.stage) {
                (Election::Open, _) => return,
                (Election::Lost, _) => self.follow(now, None),
                (Election::Won, Stage::PreVote) => self.start_election(now, false),
                (Election::Won, Stage::Election) => {
                    self.core.event(RaftEvent::Elected { term: self.core.term });
                    self.core.leader = Some(self.core.me);
                    self.core.catch_up.finish();
                    let leader = Leader::elected(&mut self.core, now);
                    self.role = Role::Leader(alloc::boxed::Box::new(leader));
                }
            }
        }
    }
}

fn skips_pre_vote() -> bool {
    is_injected(Bug::PreVoteSkipped)
}
