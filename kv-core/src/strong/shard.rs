//! A shard of the strong keyspace on this node: its state, the operations that wait for it, and how they
//! pass through its Raft group.
//!
//! Writes and reads gather during a turn of the shell. When the turn ends, [`Strong::submit`] appends the
//! writes to the shard's log and starts one round for all reads. [`Strong::process_results`] applies what
//! is committed, and answers the operations. The Raft groups of all shards share one write and one sync
//! ([`Groups`](crate::raft::groups::Groups)).

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use bytes::Bytes;

use super::clock::Clock;
use super::command::{Change, Command, WriteId};
use super::feed::Feed;
use super::full_disk::is_out_of_space;
use super::operation::{Operation, Phase};
use super::snapshot::Transfer;
use super::state::{NotApplied, State};
use super::watching::Watches;
use super::{Env, Strong};
use crate::collections::Map;
use crate::injected_bugs::{Bug, is_injected};
use crate::model::error::{Invalid, ReadFault, RequestError};
use crate::model::id::{Index, NodeId, ShardId, Term};
use crate::model::message::CorrelationId;
use crate::model::message::raft::{Entry, EntryId};
use crate::model::message::strong::StrongRefusal;
use crate::model::request::strong::{SessionSeq, StrongReply, StrongRequest};
use crate::model::time::{LogTime, Mono, Now};
use crate::raft::{Group, ProposeError, ReadId};
use crate::storage::Store;
use crate::storage::disk::Disk;
use crate::timers::earliest;

/// The approximate size of the writes that enter the logs in one turn. They are written as one batch.
const TURN_BYTES: u64 = 16 << 20;

/// The maximum number of read rounds in progress. Reads that arrive meanwhile share the next round.
const ROUNDS_MAX: usize = 4;

/// One replica of a shard.
#[derive(Clone, Debug)]
pub(super) struct ShardReplica {
    pub(super) state: State,
    /// The clock of the log, which also runs between entries.
    pub(super) clock: Clock,
    pub(super) feed: Feed,
    pub(super) transfer: Transfer,
    /// Whether a snapshot must replace the state, because part of it is missing or unreadable. Other
    /// replicas serve the shard until then.
    pub(super) awaits_snapshot: bool,
    /// Whether the latest entries were refused because the disk is full.
    pub(super) refuses_entries: bool,
    /// The leader, as far as this node knows.
    pub(super) leader: Option<NodeId>,
    /// The operations that wait to be proposed.
    pub(super) to_propose: VecDeque<CorrelationId>,
    /// The operations in the log, by index, with the term in which they were proposed.
    pub(super) proposed: Map<Index, (Term, CorrelationId)>,
    /// The reads that wait for the next round.
    pub(super) to_read: Vec<CorrelationId>,
    /// The rounds in progress.
    pub(super) rounds: Map<u64, Vec<CorrelationId>>,
    /// The confirmed rounds, each with the entry that must be applied first.
    pub(super) confirmed: VecDeque<(Index, Vec<CorrelationId>)>,
    /// The watches that wait for changes.
    pub(super) watches: Watches,
    /// The last entry in tables when a flush was last requested.
    pub(super) flush_requested_at: Option<Index>,
    /// The last commit index that was written to the store.
    pub(super) noted_commit: Index,
    /// Why the next committed entry cannot be applied, if that is because of the disk.
    pub(super) blocked_by: Option<ReadFault>,
    /// The index of a tick that is in the log and not applied yet.
    pub(super) tick_in_log: Option<Index>,
    /// Whether this replica leads, and a tick should remove history.
    pub(super) has_excess_history: bool,
    /// How many keys clients have changed since the last tick, while the next one was due.
    pub(super) changes_while_due: u32,
    /// The bytes that deletes and compacted history have freed since the log was last emptied. It may still hold their values.
    pub(super) freed: u64,
    /// Once the state up to this entry is in tables, the log is emptied.
    pub(super) empty_log_at: Option<Index>,
    /// When the leader last changed, or this node last offered the leadership to another.
    pub(super) leader_since: Mono,
}

impl ShardReplica {
    pub(super) fn open(
        shard: ShardId,
        stream: u64,
        store: &Store,
        disk: &impl Disk,
        now: Mono,
    ) -> Result<Self, ReadFault> {
        Ok(Self::new(State::open(shard, stream, store, disk)?, now))
    }

    /// A shard whose state will arrive as a snapshot.
    pub(super) fn without_state(shard: ShardId, stream: u64, now: Mono) -> Self {
        Self { awaits_snapshot: true, ..Self::new(State::empty(shard, stream), now) }
    }

    fn new(state: State, now: Mono) -> Self {
        Self {
            clock: Clock::new(state.clock(), now),
            feed: Feed::starting_after(state.revision()),
            state,
            transfer: Transfer::default(),
            awaits_snapshot: false,
            refuses_entries: false,
            leader: None,
            to_propose: VecDeque::new(),
            proposed: Map::new(),
            to_read: Vec::new(),
            rounds: Map::new(),
            confirmed: VecDeque::new(),
            watches: Watches::default(),
            flush_requested_at: None,
            noted_commit: Index(0),
            blocked_by: None,
            tick_in_log: None,
            has_excess_history: false,
            changes_while_due: 0,
            freed: 0,
            empty_log_at: None,
            leader_since: now,
        }
    }

    /// Starts the clock when this replica becomes leader. It continues from the time that the log shows.
    pub(super) fn on_elected(&mut self, now: Mono) {
        self.clock = Clock::new(self.state.clock(), now);
    }

    /// The timestamp for a new entry.
    pub(super) fn stamp(&self, now: Now) -> LogTime {
        if is_injected(Bug::WallClockInLog) {
            return LogTime(now.wall.0).max(self.state.clock());
        }
        self.clock.at(now.mono)
    }

    /// Returns the reads for a new round, if one may start.
    pub(super) fn next_round(&mut self) -> Option<Vec<CorrelationId>> {
        let may_start = !self.to_read.is_empty() && self.rounds.len() < ROUNDS_MAX;
        may_start.then(|| core::mem::take(&mut self.to_read))
    }

    /// Returns the reads that can be answered from the applied entries.
    pub(super) fn take_answerable(&mut self) -> Vec<CorrelationId> {
        let applied = self.state.applied();
        let mut correlations = Vec::new();
        while let Some((_, round)) = self.confirmed.pop_front_if(|(index, _)| *index <= applied) {
            correlations.extend(round);
        }
        correlations
    }

    /// Removes and returns all waiting reads.
    pub(super) fn take_reads(&mut self) -> Vec<CorrelationId> {
        let rounds = core::mem::take(&mut self.rounds).into_values();
        let confirmed = core::mem::take(&mut self.confirmed).into_iter().map(|(_, round)| round);
        rounds.chain(confirmed).flatten().chain(self.to_read.drain(..)).collect()
    }

    /// Removes and returns all waiting operations, each with whether it may still take effect.
    pub(super) fn take_waiting(&mut self) -> Vec<(CorrelationId, bool)> {
        let mut idle = self.take_reads();
        idle.extend(self.to_propose.drain(..));
        idle.extend(self.watches.take_all());
        let idle = idle.into_iter().map(|correlation| (correlation, false));
        let proposed = core::mem::take(&mut self.proposed).into_values();
        idle.chain(proposed.map(|(_, correlation)| (correlation, true))).collect()
    }
}

/// A command for the log of a shard, with the operation that it belongs to.
struct Proposal {
    shard: ShardId,
    correlation: CorrelationId,
    command: Bytes,
}

/// Why a command was not appended to a log. Nothing changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum NotProposed {
    /// This node is not the leader. Contains the leader, if it is known.
    NotLeader(Option<NodeId>),
    /// The command is too long for a log.
    TooLarge,
    /// The disks are full.
    Full,
    /// The log cannot accept it now.
    Busy,
}

impl Strong {
    /// Passes the writes and reads that have gathered to the Raft groups of their shards. They are written
    /// and sent when the groups settle.
    pub fn submit<D: Disk>(&mut self, env: &mut Env<'_, D>) {
        self.now = env.now.mono;
        let mut bytes = 0;
        for Proposal { shard, correlation, command } in self.next_proposals(env) {
            let result = self.propose(env, shard, command, &mut bytes);
            self.on_proposed(env, correlation, result);
        }
        if self.tick_at.take_if(|at| *at <= env.now.mono).is_some() {
            self.propose_ticks(env);
        }
        self.start_rounds(env);
    }

    /// Handles what the Raft groups have decided: who leads, what is committed, and what may be read.
    pub fn process_results<D: Disk>(&mut self, env: &mut Env<'_, D>) {
        self.now = env.now.mono;
        self.follow_checks(env);
        let mut active = self.shards.transferring.clone();
        active.extend(env.groups.take_active().into_iter().filter_map(ShardId::of_group));
        for shard in active {
            let leader = env.groups.get(shard.group()).and_then(Group::leader);
            self.set_leader(env, shard, leader.map(|leader| leader.node));
            self.install_snapshot(env, shard);
            self.compact_log(env, shard);
            self.send_snapshot(env, shard);
        }
        self.apply_committed(env);
        self.digest_idle_shards(env);
        while let Some((group, ReadId(round), result)) = env.groups.next_read() {
            if let Some(shard) = ShardId::of_group(group) {
                self.on_round(env, shard, round, result.ok());
            }
        }
        self.recover_damaged(env);
        if core::mem::take(&mut self.turn_ended) {
            self.send_messages(env.out);
        }
        // The deadline never moves back. Otherwise, other inputs could postpone it forever.
        self.tick_at = self.next_tick(env.now).and_then(|at| earliest(self.tick_at, Some(at)));
    }

    /// Appends a command to the log of a shard that this node leads. `pending` is the size of the commands
    /// of this turn so far.
    fn propose<D: Disk>(
        &mut self,
        env: &mut Env<'_, D>,
        shard: ShardId,
        command: Bytes,
        pending: &mut u64,
    ) -> Result<EntryId, NotProposed> {
        let space = self.check_space(env, shard, &command, pending);
        let group = env.groups.touch(shard.group()).ok_or(NotProposed::Busy)?;
        space?;
        // A leader that has lost its vote steps down next, and would never learn the outcome.
        if !group.membership().is_voter(group.me()) {
            return Err(NotProposed::Busy);
        }
        group.propose(env.now.mono, command).map_err(|error| match error {
            ProposeError::NotLeader(leader) => {
                NotProposed::NotLeader(leader.map(|leader| leader.node))
            }
            ProposeError::TooLarge => NotProposed::TooLarge,
            ProposeError::Busy | ProposeError::Stuck => NotProposed::Busy,
        })
    }

    /// Returns the commands to append to the logs in this turn.
    fn next_proposals<D>(&mut self, env: &Env<'_, D>) -> Vec<Proposal> {
        let mut proposals = Vec::new();
        if !self.turn_ended {
            return proposals;
        }
        let mut bytes = 0;
        for shard in &self.shards.gathered {
            let Some(replica) = self.replicas.get_mut(shard) else { continue };
            let (stamp, keeps_history) = (replica.stamp(env.now), !is_out_of_space(env, *shard));
            while bytes < TURN_BYTES
                && let Some(correlation) = replica.to_propose.pop_front()
            {
                let Some(operation) = self.operations.get(&correlation) else { continue };
                bytes += operation.bytes;
                let Some(change) = change_of(operation) else { continue };
                let command = Command { stamp, keeps_history, change }.encode();
                proposals.push(Proposal { shard: *shard, correlation, command });
            }
        }
        proposals
    }

    /// Handles the result of appending a command to the log of its shard.
    fn on_proposed<D: Disk>(
        &mut self,
        env: &mut Env<'_, D>,
        correlation: CorrelationId,
        result: Result<EntryId, NotProposed>,
    ) {
        let Some(operation) = self.operations.get_mut(&correlation) else { return };
        let shard = operation.shard;
        match result {
            Ok(entry) => {
                operation.phase = Phase::InLog;
                if let Some(replica) = self.replicas.get_mut(&shard) {
                    replica.proposed.insert(entry.index, (entry.term, correlation));
                }
            }
            Err(NotProposed::TooLarge) => {
                let error = Invalid::EntrySize.into();
                self.finish(env, correlation, Err(StrongRefusal::Error(error)));
            }
            Err(NotProposed::Full) => {
                self.finish(env, correlation, Err(StrongRefusal::Error(RequestError::Full)));
            }
            Err(NotProposed::NotLeader(leader)) => {
                self.on_failed_attempt(env, correlation, false, leader)
            }
            Err(NotProposed::Busy) => self.on_failed_attempt(env, correlation, false, None),
        }
    }

    /// Starts a read round for each shard with waiting reads.
    fn start_rounds<D>(&mut self, env: &mut Env<'_, D>) {
        if !self.turn_ended {
            return;
        }
        for shard in core::mem::take(&mut self.shards.gathered) {
            let Some(replica) = self.replicas.get_mut(&shard) else { continue };
            if let Some(correlations) = replica.next_round() {
                self.last_round += 1;
                replica.rounds.insert(self.last_round, correlations);
                if let Some(group) = env.groups.touch(shard.group()) {
                    group.read(env.now.mono, ReadId(self.last_round));
                }
            }
            // The next turn takes the writes that did not fit into this one.
            self.has_turn_timer |= !replica.to_propose.is_empty();
            if !replica.to_read.is_empty() || !replica.to_propose.is_empty() {
                self.shards.gathered.insert(shard);
            }
        }
    }

    /// Handles the result of a round: the entry that must be applied first, or `None` if the leader did not
    /// confirm it.
    fn on_round<D: Disk>(
        &mut self,
        env: &mut Env<'_, D>,
        shard: ShardId,
        round: u64,
        result: Option<Index>,
    ) {
        let Some(replica) = self.replicas.get_mut(&shard) else { return };
        let Some(correlations) = replica.rounds.remove(&round) else { return };
        if !replica.to_read.is_empty() {
            self.shards.gathered.insert(shard);
            self.has_turn_timer = true;
        }
        match result {
            Some(index) => {
                replica.confirmed.push_back((index, correlations));
                for correlation in replica.take_answerable() {
                    self.read(env, correlation);
                }
            }
            None => {
                let leader = replica.leader;
                for correlation in correlations {
                    self.on_failed_attempt(env, correlation, false, leader);
                }
            }
        }
    }

    /// Applies the committed entries of all shards.
    fn apply_committed<D: Disk>(&mut self, env: &mut Env<'_, D>) {
        let waiting = env.groups.with_committed().filter_map(ShardId::of_group);
        for shard in waiting.collect::<Vec<_>>() {
            while let Some(entry) = env.groups.next_committed(shard.group()) {
                self.digest_if_wanted(env, shard, entry.id.index.previous());
                let Err(error) = self.apply(env, shard, &entry) else { continue };
                env.groups.put_back(env.now.mono, shard.group(), entry);
                if let NotApplied::Unreadable(fault) = error {
                    if !self.shards.damaged.contains(&shard) {
                        env.out.event((&fault).into());
                    }
                    self.mark_if_corrupt(shard, &fault);
                    if let Some(replica) = self.replicas.get_mut(&shard) {
                        replica.blocked_by = Some(fault);
                    }
                }
                break;
            }
        }
    }

    /// Applies the next committed entry of a shard, and answers the client that asked for it. After an
    /// error nothing has changed, and the same entry must be applied again.
    fn apply<D: Disk>(
        &mut self,
        env: &mut Env<'_, D>,
        shard: ShardId,
        entry: &Entry,
    ) -> Result<(), NotApplied> {
        let Some(replica) = self.replicas.get_mut(&shard) else { return Ok(()) };
        if entry.id.index <= replica.state.applied() {
            return Ok(()); // A snapshot already covers it.
        }
        let (before, resumed_at) = (replica.state.revision(), replica.state.resumed_at());
        let applied = replica.state.apply(entry, env.store, &*env.disk)?;
        let is_leader = replica.leader == Some(self.me);
        replica.clock.follow(replica.state.clock(), env.now.mono, is_leader);
        let watches = replica.watches.take(&applied.changes);
        replica.tick_in_log.take_if(|index| *index <= entry.id.index);
        replica.freed += applied.freed;
        replica.count_changes(&applied);
        replica.blocked_by = None;
        let proposal = replica.proposed.remove(&entry.id.index);
        let mut answerable = replica.take_answerable();
        if replica.state.resumed_at() != resumed_at {
            // Watches may have seen changes that are lost, so none may continue.
            replica.feed = Feed::starting_after(replica.state.revision());
            answerable.extend(replica.watches.take_all());
        }
        self.review_ticks(env, shard);
        self.add_to_feed(shard, applied.changes, env.settings);
        if let Some((term, correlation)) = proposal {
            self.answer_proposer(env, correlation, term == entry.id.term, applied.answer);
        }
        for correlation in answerable {
            self.read(env, correlation);
        }
        self.answer_watches(env, watches, before);
        Ok(())
    }

    /// Answers the operation that proposed an entry. If another entry took its index, the operation is
    /// tried again.
    fn answer_proposer<D: Disk>(
        &mut self,
        env: &mut Env<'_, D>,
        correlation: CorrelationId,
        is_same: bool,
        answer: Option<Result<StrongReply, RequestError>>,
    ) {
        match answer.filter(|_| is_same || is_injected(Bug::IndexReuseAcknowledged)) {
            Some(answer) => self.finish(env, correlation, answer.map_err(StrongRefusal::Error)),
            // Another entry is committed at this index, so this one never can be.
            None => self.on_failed_attempt(env, correlation, false, None),
        }
    }

    /// Sets the leader of a shard, as far as this node knows. Operations that wait for a leader are tried
    /// again.
    fn set_leader<D: Disk>(
        &mut self,
        env: &mut Env<'_, D>,
        shard: ShardId,
        leader: Option<NodeId>,
    ) {
        let Some(replica) = self.replicas.get_mut(&shard) else { return };
        if replica.leader == leader {
            return;
        }
        replica.leader = leader;
        replica.leader_since = env.now.mono;
        replica.tick_in_log = None;
        if leader == Some(self.me) {
            replica.on_elected(env.now.mono);
        }
        if leader.is_some() {
            self.retry_waiting(env, shard);
        }
    }
}

/// The change that an operation makes to its shard. `None` if it only reads.
fn change_of(Operation { request, shard, room, .. }: &Operation) -> Option<Change> {
    let id_of = |id: &SessionSeq| WriteId {
        session: id.session.0.get(shard.0 as usize).copied().unwrap_or_default(),
        seq: id.seq,
        acknowledged: id.acknowledged,
    };
    Some(match request.clone() {
        StrongRequest::Write { operations, session } => {
            Change::Write { operations, id: session.as_ref().map(id_of) }
        }
        StrongRequest::Transact { transaction, scope, session, .. } => {
            Change::Transact { transaction, scope, room: *room, id: session.as_ref().map(id_of) }
        }
        StrongRequest::OpenSession { .. } => Change::OpenSession,
        StrongRequest::Lease { id, action, scope } => Change::Lease { id, action, scope },
        StrongRequest::Compact { revision, .. } => Change::Compact(revision),
        StrongRequest::Advance { revision, .. } => Change::Advance(revision),
        StrongRequest::Get { .. }
        | StrongRequest::Scan { .. }
        | StrongRequest::Range { .. }
        | StrongRequest::Watch { .. }
        | StrongRequest::Leases { .. }
        | StrongRequest::Leader { .. }
        | StrongRequest::Pin { .. }
        | StrongRequest::MoveLeader { .. } => return None,
    })
}
