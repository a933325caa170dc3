//! Raft consensus: how replicas agree on one list of commands, although some crash and messages get lost.
//!
//! The list is the *log*. Each replica applies it in order to its own *state machine*, so all reach the same state.
//! Only the *leader* creates entries, and the *followers* copy them. Each election begins a new, numbered *term*. An
//! entry is named by its index and by the term in which it was created. A [`Group`] is one replica, without I/O.
//!
//! # Example
//!
//! **A write.** n1 leads term 1. It appends the command `b`, and sends it out. Once n1 and n2 have it on disk, it is
//! on a majority, and *committed*: n1 applies it and answers the client. Then n1 appends `c`, but is cut off.
//!
//! ```text
//! index            1    2    3
//! n1  leader      a/1  b/1  c/1        b/1 is the command b, from term 1
//! n2  follower    a/1  b/1
//! n3  follower    a/1
//! ```
//!
//! **An election.** The leader's heartbeats stop. Each follower waits for a random time, so that one usually acts
//! first, and then asks for votes as a *candidate*. Suppose that n3 is first. Its log ends before that of n2, so n2
//! refuses: as the leader, n3 would erase `b`. When n2 asks, n3 agrees. With its own vote, n2 has two of three, and
//! leads term 2. It appends an empty entry, and brings n3 up to date ([`follower`] shows the messages).
//!
//! ```text
//! index            1    2    3    4
//! n1  cut off     a/1  b/1  c/1
//! n2  leader      a/1  b/1  -/2  d/2   the empty entry, and a new write
//! n3  follower    a/1  b/1  -/2  d/2
//! ```
//!
//! **The old leader.** For a while, n1 may believe that it still leads. But it needs another replica to commit `c`
//! or to confirm a read, and both now reject term 1. When it hears from n2, it follows, and replaces `c/1` with
//! `-/2` and `d/2`. Losing `c` breaks no promise, because it was never acknowledged. `b` had to survive: it was on a
//! majority, and every majority of voters includes one of those replicas.
//!
//! # Invariants
//!
//! - **A term has at most one leader.** A candidate needs a majority ([`quorum`]), and `Core::enter` asserts that a
//!   replica votes only once per term.
//! - **If two logs have an entry with the same index and term, they are equal up to it.** A leader only appends, and
//!   a [`follower`] accepts entries only if it has the one before them.
//! - **A leader has all entries that were committed before its term.** Voters refuse older logs ([`election`]), and
//!   a leader counts copies only for entries of its own term ([`leader`] shows why).
//! - **No two replicas apply different entries at one index.** `Core::assert_safety` asserts that only committed
//!   entries are applied, and `Core::cut` that they are never replaced.
//! - **A crash undoes no vote and no acknowledgement.** These messages wait for the disk; [`groups`] has the rules.
//!   If the node's log is damaged, the store does not open, so the replica cannot vote.
//!
//! None of them depends on clocks. `kv-core/tests/raft/harness/observer.rs` checks them after every simulated step.
//!
//! # Parts
//!
//! `core` holds what all roles share; [`follower`], [`candidate`] and [`leader`] are the roles. [`groups`] drives all
//! groups of a node, and says in which order their methods must be called. This file has the entry points of a
//! [`Group`]: inputs such as `step`, `propose` and `tick`, and the `next_` methods that return its outputs.
//!
//! The code that drives a [`Group`], and stores and sends what it produces, is called its *owner* here. The *owner's
//! log* is the node's write-ahead log, in which the Raft log is stored. A replica is *stuck* while the owner cannot
//! write its changes. An idle group *sleeps*: its leader announces a long pause before the next heartbeat.
//!
//! The *membership* lists the replicas: *voters*, and *learners*, which store entries but have no vote. To bound its
//! log, a replica *compacts* it: it drops old entries. A follower that still needs those gets a *snapshot* instead,
//! which is a copy of the state machine, sent in *chunks*.
//!
//! After Ongaro and Ousterhout, "In Search of an Understandable Consensus Algorithm" (2014), and Ongaro's
//! dissertation. These optional parts are in use, with their sections in the dissertation:
//!
//! - *Pre-votes* (9.6): before a replica begins a new term, it asks whether it could win the election.
//! - Check-quorum: a leader steps down if it no longer hears from a majority.
//! - Reads without log writes (6.4).
//! - Joint consensus (4.3): while the membership changes, both the old and the new voters must give a majority.
//! - Snapshots in chunks that are identified by their hashes.
//!
//! Left out: leader leases, and snapshots from several sources at once.

mod candidate;
mod compaction;
pub mod consistency_checks;
mod core;
mod diverged_log;
mod election;
mod errors;
mod follower;
mod forced_recovery;
pub mod groups;
mod leader;
mod leadership_transfer;
mod limits;
pub mod log;
mod persist;
mod progress;
mod promises;
mod quorum;
mod snapshot;
mod snapshot_calls;
mod step;
mod stored_log;
mod succession;
mod view;

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::sync::Arc;

use bytes::Bytes;

use self::candidate::{Candidate, ElectionCause, VoteKind};
use self::core::{After, Core, Outgoing, Unwritten};
pub use self::errors::{ChangeError, ProposeError, ReadError, TransferError};
use self::follower::Follower;
pub use self::forced_recovery::{Received, is_quorum};
use self::leader::{Leader, Leadership};
use self::leadership_transfer::StepAsideAttempt;
pub use self::limits::Limits;
use self::log::Log;
pub use self::persist::{OpenError, Opened, PersistedState, describe_key, group_of_key};
use self::stored_log::StoredLog;
pub use self::view::{GroupView, PeerView};
pub use crate::format::raft::Promises;
pub use crate::model::event::raft::{DropReason, RaftEvent};
use crate::model::id::{Era, GroupId, Index, LogPosition, NodeId, Replica, Term};
use crate::model::message::raft::{Entry, EntryId, Membership, Payload, RaftBody, RaftMessage};
use crate::model::replication_lag::CatchUp;
pub use crate::model::status::RaftRole;
use crate::model::time::Mono;
use crate::model::timers::earliest;
use crate::primitives::injected_bugs::{Bug, is_injected};
use crate::primitives::invariant;
use crate::primitives::rng::Rng;

/// Identifies a read. The caller chooses the number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ReadId(pub u64);

/// A message that is ready to be sent.
#[derive(Clone, Debug)]
pub struct OutgoingMessage {
    /// The receiver.
    pub to: Replica,
    /// The position up to which the owner's log must be durable before the message leaves.
    pub after: LogPosition,
    /// What is sent.
    pub message: RaftMessage,
}

/// One replica of a Raft group.
#[derive(Clone, Debug)]
pub struct Group {
    core: Core,
    role: Role,
}

#[derive(Clone, Debug)]
enum Role {
    Follower(Follower),
    Candidate(Candidate),
    Leader(Box<Leader>),
}

// Opening a replica.
impl Group {
    /// Opens a replica from what its disk holds.
    ///
    /// What was read back may never have been synced, so nothing counts as durable until [`Self::synced`] reports the
    /// position at which the store was opened. `seed` must differ each time a replica is opened.
    #[must_use]
    pub fn open(opened: Opened, limits: Limits, seed: u64, now: Mono) -> Self {
        let mut rng = Rng::stream(seed, opened.group.0);
        // Reads are numbered from a random start, so that a late reply cannot match a read from before a restart. The
        // start is in the lower half of the range, so that the numbers never wrap around.
        let last_read_attempt = rng.any() >> 1;

        let mut core = Core {
            group: opened.group,
            era: opened.era,
            me: opened.me,
            limits,
            rng,
            term: opened.term,
            vote: opened.vote,
            // The log's base, its last compacted entry, was certainly applied. `resume_at` may report a later one.
            commit: opened.log.base().index,
            applied: opened.log.base().index,
            compacted: Index(0),
            log: opened.log,
            former_last: opened.former_last,
            leader: None,
            last_contact: now,
            deadline: now,
            reads: VecDeque::new(),
            last_read_attempt,
            incoming: opened.incoming,
            has_installed_chunks: opened.installed.is_some(),
            awaits_snapshot: false,
            unwritten: Unwritten::default(),
            stored: StoredLog::default(),
            stuck: false,
            has_conflict: false,
            abstains: false,
            step_aside: StepAsideAttempt::default(),
            succession: None,
            leader_commit: Index(0),
            catch_up: CatchUp::default(),
            state_at: opened.at,
            log_at: opened.at,
            durable: LogPosition::START,
            out: Outgoing::default(),
        };

        // A sole voter need not wait for the timeout, because no other replica can lead.
        core.restart_election_timer(now);
        if core.membership().is_sole_voter(core.me) {
            core.deadline = now;
        }

        // Some work may be left: a snapshot to install, a new replica to write, or old chunks to remove.
        core.out.installed = opened.installed;
        core.unwritten.base = opened.is_new;
        // A new replica may begin in a later term than 0, which must then be stored too.
        core.unwritten.state = opened.is_new && Term(0) < core.term;
        core.unwritten.remove_chunks = opened.has_old_chunks;

        Self { core, role: Role::Follower(Follower::default()) }
    }

    /// Sets how far the state machine had applied the log when it was opened. These entries are committed,
    /// and [`Self::next_committed`] continues after them.
    pub fn resume_at(&mut self, applied: Index) {
        let applied = applied.min(self.core.log.last().index);
        self.core.log.mark_durable(applied);
        self.core.commit = self.core.commit.max(applied);
        self.core.applied = self.core.applied.max(applied);
    }

    /// Sets an index that was known to be committed before this replica was opened.
    pub fn resume_commit(&mut self, commit: Index) {
        self.core.commit_to(commit.min(self.core.log.last().index));
    }
}

// Inputs: messages, requests and the time.
impl Group {
    /// Handles a message from another replica.
    pub fn step(&mut self, now: Mono, from: Replica, message: RaftMessage) {
        if self.ignores(&message) {
            return;
        }

        if let Some(reason) = self.reason_to_drop(from, &message) {
            self.core.event(RaftEvent::Dropped { from, reason });
            return;
        }

        // These messages never change the term of this replica. A pre-vote and its grant name a term that has not begun
        // yet. A refused pre-vote carries the real term of its sender, so it takes the usual path below.
        let RaftMessage { term, body, .. } = message;
        match body {
            RaftBody::PreVote { last } => return self.on_pre_vote(now, from, term, last),
            RaftBody::PreVoteReply { granted: true } => {
                return self.on_pre_vote_granted(now, from, term);
            }
            RaftBody::Removed => return self.on_removed(now),
            _ => {}
        }

        // A message from an earlier term is out of date, and one from a later term ends the current term.
        if term < self.core.term {
            self.on_old_term(from, &body);
            return;
        }

        if self.core.term < term {
            // A replica that was cut off must not depose a healthy leader, unless that leader ordered the election.
            let is_unprompted_vote = matches!(body, RaftBody::Vote { transfer: false, .. });
            if is_unprompted_vote
                && self.has_live_leader(now)
                && !is_injected(Bug::LeaderUnprotected)
            {
                let reason = DropReason::LeaderIsThere;
                self.core.event(RaftEvent::Dropped { from, reason });
                return;
            }
            self.follow_term(now, term);
        }

        self.on_current_term(now, from, body);
        // The message may have decided the pre-vote or the election of a candidate.
        self.act_on_votes(now);
    }

    /// Whether this replica is in no state to handle a message.
    fn ignores(&self, message: &RaftMessage) -> bool {
        // This replica's committed entries differ from those of the others, so it takes no further part.
        if self.core.has_conflict {
            return true;
        }

        // A stuck replica cannot write what a reply would promise, so it ignores messages, and the sender will retry.
        // The exception is a follower's request for a read, which is never repeated. A leader accepts it even now.
        let is_read_for_leader = self.is_leader()
            && message.term == self.core.term
            && matches!(message.body, RaftBody::Read { .. });
        self.core.stuck && !is_read_for_leader
    }

    /// Appends a command to the log of the leader. The command is committed when [`Self::next_committed`]
    /// returns an entry with this id. If it returns a different entry with the same index, the command is
    /// lost.
    ///
    /// # Errors
    ///
    /// If this replica is not the leader, or is stuck or busy, or the command is too large. Nothing is appended then.
    pub fn propose(&mut self, now: Mono, command: Bytes) -> Result<EntryId, ProposeError> {
        let Role::Leader(leader) = &mut self.role else {
            return Err(ProposeError::NotLeader(self.core.leader));
        };

        let bytes = command.len() as u64;
        if self.core.limits.command_bytes_max < bytes {
            return Err(ProposeError::TooLarge);
        }
        if self.core.stuck {
            return Err(ProposeError::Stuck);
        }
        if leader.is_leaving() || !leader.has_capacity(&self.core, bytes) {
            return Err(ProposeError::Busy);
        }

        let index = leader.append(&mut self.core, now, Payload::Command(command));
        Ok(EntryId { term: self.core.term, index })
    }

    /// Starts a linearizable read. When [`Self::next_read`] returns `id` with an index, the state machine
    /// has applied every write that was acknowledged before this call.
    pub fn read(&mut self, now: Mono, id: ReadId) {
        match &mut self.role {
            Role::Leader(leader) => leader.read(&mut self.core, id),
            Role::Follower(follower) => follower.read(&mut self.core, now, id),
            Role::Candidate(_) => self.core.out.reads.push_back((id, Err(ReadError::NoLeader))),
        }
    }

    /// Starts to change the membership to these voters and learners, on the leader. [`RaftEvent::Changed`]
    /// reports the end of the change.
    ///
    /// # Errors
    ///
    /// If this replica is not the leader, has committed nothing in its term, or is busy with a change or transfer; or
    /// if there is no voter, or a voter is also a learner.
    pub fn change(
        &mut self,
        now: Mono,
        voters: BTreeSet<Replica>,
        learners: BTreeSet<Replica>,
    ) -> Result<(), ChangeError> {
        let Role::Leader(leader) = &mut self.role else {
            return Err(ChangeError::NotLeader(self.core.leader));
        };
        leader.change(&mut self.core, now, voters, learners)
    }

    /// Starts to transfer leadership to another voter, on the leader.
    ///
    /// # Errors
    ///
    /// If this replica is not the leader, `to` is not a voter, or a change or another transfer is in progress.
    pub fn transfer(&mut self, now: Mono, to: Replica) -> Result<(), TransferError> {
        let Role::Leader(leader) = &mut self.role else {
            return Err(TransferError::NotLeader(self.core.leader));
        };
        leader.transfer(&mut self.core, now, to)
    }

    /// Starts an election at once, without waiting for the election timeout and without a pre-vote.
    pub fn campaign(&mut self, now: Mono) {
        if !self.is_leader() && self.may_campaign() {
            self.start_election(now, ElectionCause::OwnInitiative);
            self.act_on_votes(now);
        }
    }

    /// Reports that the leader may be down. If the group sleeps, the election timeout begins now instead of
    /// after the pause.
    pub fn doubt_leader(&mut self, now: Mono) {
        // When a group goes to sleep, its followers move `last_contact` ahead by the announced pause.
        let is_sleeping = now < self.core.last_contact;
        if is_sleeping {
            self.core.last_contact = now;
            self.core.restart_election_timer(now);
        }
    }

    /// Lets the election timer run out, as if no leader had been heard for that long. A leader has no such timer.
    pub fn time_out(&mut self, now: Mono) {
        if self.is_leader() {
            return;
        }

        self.core.last_contact = self.core.one_timeout_before(now);
        self.core.deadline = now;
        self.tick(now);
    }

    /// Handles the timers that have expired.
    pub fn tick(&mut self, now: Mono) {
        self.core.give_up_waiting_reads(now);

        match &mut self.role {
            Role::Leader(leader) => {
                if leader.tick(&mut self.core, now) == Leadership::StepsDown {
                    self.become_follower(now, None);
                }
            }
            Role::Follower(follower) => {
                follower.give_up_old_reads(&mut self.core, now);
                self.tick_election(now);
            }
            Role::Candidate(_) => self.tick_election(now),
        }

        self.act_on_votes(now);
    }

    /// When [`Self::tick`] must be called next, if at all.
    #[must_use]
    pub fn next_deadline(&self) -> Option<Mono> {
        let role_deadline = match &self.role {
            Role::Leader(leader) => Some(leader.next_deadline()),
            Role::Candidate(_) => self.election_deadline(),
            Role::Follower(follower) => {
                earliest(self.election_deadline(), follower.next_read_deadline(&self.core))
            }
        };
        earliest(role_deadline, self.core.next_read_deadline())
    }

    /// Ends a *turn*, in which the owner has passed in several inputs. A leader now sends the entries and reads that
    /// the turn has gathered.
    pub fn settle(&mut self, now: Mono) {
        if let Role::Leader(leader) = &mut self.role {
            // Waiting until now lets one message carry the entries of many proposals.
            leader.send_all(&mut self.core, now);
        }

        self.core.assert_safety();
    }
}

// What the owner reports about its disk.
impl Group {
    /// Reports that the owner's log is durable up to `upto`.
    pub fn synced(&mut self, now: Mono, upto: LogPosition) {
        self.core.durable = self.core.durable.max(upto);
        self.core.log.synced(upto);

        // The sync may complete a quorum: for the entries of a leader, or for the votes of a candidate.
        if let Role::Leader(leader) = &mut self.role
            && leader.advance_commit(&mut self.core, now) == Leadership::StepsDown
        {
            self.become_follower(now, None);
        }

        self.act_on_votes(now);
    }

    /// Reports that the owner's disk refused a write. A leader steps down, because it cannot store entries.
    /// The changes stay pending, and the owner retries.
    pub fn refused(&mut self, now: Mono) {
        self.postponed();
        if self.is_leader() {
            self.become_follower(now, None);
        }
    }

    /// Reports that a write must wait, because the owner's store is busy.
    ///
    /// The replica ignores messages until the owner's retry succeeds. Unlike after `refused`, a leader stays in office.
    /// The leader steps down only if the wait is so long that it hears from no quorum for an election timeout.
    pub fn postponed(&mut self) {
        self.core.stuck = true;
    }
}

// Outputs.
impl Group {
    /// Returns the next entry for the state machine. The entry is committed and durable here, and is
    /// returned only once.
    pub fn next_committed(&mut self) -> Option<Entry> {
        // A received snapshot waits in `out.installed` until the state machine takes it. Entries continue after it.
        let lacks_snapshot = self.core.awaits_snapshot || self.core.out.installed.is_some();
        if lacks_snapshot || self.core.last_applicable() <= self.core.applied {
            return None;
        }

        invariant!(
            self.core.log.base().index <= self.core.applied,
            "the next entry is not compacted"
        );
        let entry = self.core.log.get(self.core.applied.next())?.clone();
        self.core.applied = entry.id.index;
        self.core.stored.on_applied(entry.bytes());

        self.core.release_reads();
        Some(entry)
    }

    /// Returns the next message to send.
    pub fn next_message(&mut self) -> Option<OutgoingMessage> {
        let has_unwritten = !self.core.unwritten.is_empty();
        // A message says what must be durable before it leaves: nothing, the term and vote (`State`), or the whole log.
        let after = match self.core.out.messages.front()?.after {
            After::Nothing => LogPosition::START,
            // The message depends on changes that are not written yet, so their position is unknown.
            After::State | After::Log if has_unwritten => return None,
            After::State => self.core.state_at,
            After::Log => self.core.log_at,
        };

        let queued = self.core.out.messages.pop_front()?;
        Some(OutgoingMessage { to: queued.to, after, message: queued.message })
    }

    /// Returns the next finished read: the index that it reads at, or why it failed.
    pub fn next_read(&mut self) -> Option<(ReadId, Result<Index, ReadError>)> {
        if self.core.out.installed.is_some() {
            return None; // The state machine must first take the received snapshot, which the read may depend on.
        }
        self.core.out.reads.pop_front()
    }

    /// Returns the next event.
    pub fn next_event(&mut self) -> Option<RaftEvent> {
        self.core.out.events.pop_front()
    }
}

// The state of the replica, and its limits.
impl Group {
    /// The last entry that was given to the state machine.
    #[must_use]
    pub fn applied(&self) -> Index {
        self.core.applied
    }

    /// Whether this replica applies entries about as fast as the leader commits them. False after a start, until
    /// it has heard from a leader.
    #[must_use]
    pub fn is_caught_up(&self) -> bool {
        let core = &self.core;
        core.catch_up.is_done() && !core.awaits_snapshot && core.out.installed.is_none()
    }

    /// The size of the entries that this replica has sent to a node as the leader, and that are not yet confirmed.
    pub(crate) fn bytes_in_flight(&self, to: NodeId) -> u64 {
        if let Role::Leader(leader) = &self.role { leader.bytes_in_flight(to) } else { 0 }
    }

    /// This replica.
    #[must_use]
    pub fn me(&self) -> Replica {
        self.core.me
    }

    /// Replaces the timeouts and limits.
    pub fn set_limits(&mut self, limits: Limits) {
        self.core.limits = limits;
        // Compaction skips what it has already dealt with. Under the new limits it may remove more, so it starts over.
        self.core.compacted = Index(0);
    }

    /// Whether something that was written may not be durable yet.
    #[must_use]
    pub fn is_unsynced(&self) -> bool {
        self.core.durable < self.core.log_at
    }

    /// Whether this replica is the leader, as far as it knows.
    #[must_use]
    pub fn is_leader(&self) -> bool {
        matches!(self.role, Role::Leader(_))
    }

    /// Whether this replica waits for votes. A pre-vote does not count, because the others may still have a leader
    /// then.
    #[must_use]
    pub fn stands_for_election(&self) -> bool {
        matches!(&self.role, Role::Candidate(candidate) if candidate.kind == VoteKind::Election)
    }

    /// The leader, as far as this replica knows.
    #[must_use]
    pub fn leader(&self) -> Option<Replica> {
        self.core.leader
    }

    /// The current term of this replica.
    #[must_use]
    pub fn term(&self) -> Term {
        self.core.term
    }

    /// The era that this replica belongs to. A new era begins when the group is recovered from a lost majority.
    #[must_use]
    pub fn era(&self) -> Era {
        self.core.era
    }

    /// The id of the Raft group.
    #[must_use]
    pub fn id(&self) -> GroupId {
        self.core.group
    }

    /// The last entry that another replica is known to have on disk. Only the leader knows this; other
    /// replicas return 0.
    #[must_use]
    pub fn matched(&self, replica: Replica) -> Index {
        match &self.role {
            Role::Leader(leader) => leader.matched(replica),
            _ => Index(0),
        }
    }

    /// The current membership, which may not be committed yet.
    #[must_use]
    pub fn membership(&self) -> &Membership {
        self.core.membership()
    }

    /// The current membership, if this replica knows that it is committed.
    #[must_use]
    pub fn committed_membership(&self) -> Option<&Arc<Membership>> {
        self.core.is_membership_committed().then_some(self.core.log.membership())
    }

    /// The Raft log.
    #[must_use]
    pub fn log(&self) -> &Log {
        &self.core.log
    }

    /// The term, the vote and the last entry, which the owner must store before it removes this replica.
    ///
    /// The owner may create the replica again later. If the new one had forgotten these, it could help to elect a
    /// leader that lacks committed entries.
    #[must_use]
    pub fn promises(&self) -> Promises {
        let core = &self.core;
        Promises {
            era: core.era,
            term: core.term,
            vote: core.vote,
            // `former_last` is the last entry of a log that this replica deleted when it left the group before.
            last: core.log.last().max(core.former_last),
        }
    }

    /// How often each kind of event has happened, by [`RaftEvent::name`].
    #[must_use]
    pub fn counters(&self) -> &BTreeMap<&'static str, u64> {
        &self.core.out.counters
    }

    /// Panics if this replica contradicts itself. Checks nothing without debug assertions.
    pub fn check_invariants(&self) {
        let core = &self.core;
        core.check_invariants();
        invariant!(
            self.is_leader() == (core.leader == Some(core.me)),
            "a replica names itself as the leader exactly while it leads"
        );
        match &self.role {
            Role::Leader(leader) => leader.check_invariants(core),
            Role::Candidate(_) => invariant!(core.leader.is_none(), "a candidate knows no leader"),
            Role::Follower(_) => {}
        }
    }
}
