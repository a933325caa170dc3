//! All Raft groups of a node, with one write and one sync for all of them.
//!
//! A node has one replica, a [`Group`], for each of its shards, and one for the cluster's metadata. [`Groups`] is their
//! *owner*: it passes them their inputs, does their I/O, and queues their committed entries for the code that applies
//! them, the *state machines*.
//!
//! Each input *touches* only the groups that it is for. At the end of the turn, the changes of the touched groups go to
//! the node's log as one batch. Messages to the same node that wait for the same log position travel together. Idle
//! groups cost nothing: they wait in an ordered set of deadlines.
//!
//! # Driving a group
//!
//! A [`Group`] is a plain value. Its owner passes it messages, proposals and the time, and then ends the
//! turn:
//!
//! ```text
//! step, propose, read, change, transfer, tick      any number of times, then
//! settle                                           send the entries of this turn together
//! write ─▶ (owner's batch and log) ─▶ written      what must reach the disk, and its position in the log
//! next_message, next_read, next_event …            outputs; a message names the position to wait for
//! synced                                           the owner's log is durable up to a position
//! next_committed                                   entries for the state machine, each once and in order
//! ```
//!
//! A replica must not promise what a crash could undo. So each message or step waits until this much is durable:
//!
//! | message or step | durable on the sender |
//! | --- | --- |
//! | request for a vote | its term, its vote for itself, and its log |
//! | vote, or refusal of one | its term and vote |
//! | candidate counts its own vote | its term and vote |
//! | entries from a leader | none of them: the leader writes its disk while they travel |
//! | leader counts itself for a commit | the entries |
//! | acknowledgement of entries or of a snapshot | its term and its whole log |
//! | heartbeats, their replies, and reads | its term |
//! | entry given to the state machine | the entry |

mod deadlines;
mod frames;

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::vec::Vec;

use self::deadlines::Deadlines;
use self::frames::Frames;
use super::succession::Succession;
use super::{Group, Limits, OutgoingMessage, RaftEvent, ReadError, ReadId};
use crate::io::outbox::Outbox;
use crate::model::id::{GroupId, Index, LogPosition, NodeId, Replica};
use crate::model::message::raft::{Entry, RaftMessage};
use crate::model::time::{Micros, Mono};
use crate::model::timers::earliest;
use crate::primitives::invariant;
use crate::storage::disk::Disk;
use crate::storage::{Batch, Store, StoreError};

/// The Raft groups of a node.
#[derive(Clone, Debug, Default)]
pub struct Groups {
    groups: BTreeMap<GroupId, Group>,

    /// When each group must be called next.
    deadlines: Deadlines,

    /// The groups that this turn has touched.
    touched: BTreeSet<GroupId>,
    /// The groups that wait for a sync.
    unsynced: BTreeSet<GroupId>,
    /// The groups whose write failed, because the store was busy, full or broken. They write again at `retry_at`.
    failed_writes: BTreeSet<GroupId>,
    /// When to retry the failed writes, and the entries that a state machine could not apply ([`Self::put_back`]).
    retry_at: Option<Mono>,

    /// The entries that wait for their state machines.
    committed: BTreeMap<GroupId, VecDeque<Entry>>,
    /// The groups whose outputs were collected since the last call of [`Self::take_active`].
    active: BTreeSet<GroupId>,
    reads: VecDeque<FinishedRead>,
    events: VecDeque<(GroupId, RaftEvent)>,

    /// Whether the replicas on this node *abstain*: they vote, but do not stand for election. They do so while the
    /// node stops, or its disk hangs.
    abstain: bool,
}

/// A linearizable read that may now be served, or has failed.
#[derive(Clone, Copy, Debug)]
pub struct FinishedRead {
    /// The group in which the read was started.
    pub group: GroupId,
    /// The id that [`Group::read`] was given.
    pub id: ReadId,
    /// The index that it reads at, or why it failed.
    pub result: Result<Index, ReadError>,
}

/// How long to wait before retrying a failed write, or an entry that could not be applied.
const RETRY_PAUSE: Micros = Micros::from_millis(300);

/// How long to wait before retrying a write for which the store was too busy.
const RETRY_PAUSE_IF_BUSY: Micros = Micros::from_millis(20);

// Inputs.
impl Groups {
    /// Adds a group, and replaces one with the same id.
    pub fn insert(&mut self, mut group: Group) {
        let id = group.id();
        group.abstain(self.abstain);
        if group.is_unsynced() {
            self.unsynced.insert(id);
        }
        self.groups.insert(id, group);
        self.touched.insert(id);
    }

    /// The group with this id.
    #[must_use]
    pub fn get(&self, id: GroupId) -> Option<&Group> {
        self.groups.get(&id)
    }

    /// The group with this id, for a change. Its outputs are collected at the end of the turn.
    pub fn touch(&mut self, id: GroupId) -> Option<&mut Group> {
        let found = self.groups.get_mut(&id)?;
        self.touched.insert(id);
        Some(found)
    }

    /// All groups, in the order of their ids.
    pub fn iter(&self) -> impl Iterator<Item = &Group> {
        self.groups.values()
    }

    /// Handles messages from a replica on another node. Returns how many were for groups that are not here.
    pub fn step(&mut self, now: Mono, from: Replica, messages: Vec<RaftMessage>) -> u64 {
        let mut unknown = 0;
        for message in messages {
            match self.touch(message.group) {
                Some(group) => group.step(now, from, message),
                None => unknown += 1,
            }
        }
        unknown
    }

    /// Lets the election timer of a group run out now.
    pub fn time_out(&mut self, now: Mono, id: GroupId) {
        if let Some(group) = self.touch(id) {
            group.time_out(now);
        }
    }

    /// Reports that a node may be down, to the groups that it leads. An idle group, whose leader sends heartbeats only
    /// rarely, then starts its election timer without waiting for the next heartbeat.
    pub fn doubt_leader(&mut self, now: Mono, node: NodeId) {
        self.tell_groups_led_by(node, |group| group.doubt_leader(now));
    }

    /// Reports that the process of a node has probably ended. The groups that it leads seek a new leader at once,
    /// whereas after [`Self::doubt_leader`] they wait for an election timeout.
    pub fn lose_leader(&mut self, now: Mono, node: NodeId) {
        self.tell_groups_led_by(node, |group| Succession::begin(group, now));
    }

    /// Calls `tell` for each group that a node leads.
    fn tell_groups_led_by(&mut self, node: NodeId, tell: impl Fn(&mut Group)) {
        for (id, group) in self.groups.iter_mut() {
            if group.leader().is_some_and(|leader| leader.node == node) {
                tell(group);
                self.touched.insert(*id);
            }
        }
    }

    /// Reports that a node can be reached again, so that groups without a leader need not wait for their timeouts.
    pub fn ask_again(&mut self, now: Mono, node: NodeId) {
        for (id, group) in self.groups.iter_mut().filter(|(_, group)| group.leader().is_none()) {
            group.ask_again(now, node);
            self.touched.insert(*id);
        }
    }

    /// Sets whether all replicas abstain from standing for election.
    pub fn abstain(&mut self, abstain: bool) {
        if self.abstain == abstain {
            return;
        }

        self.abstain = abstain;
        for (id, group) in self.groups.iter_mut() {
            group.abstain(abstain);
            self.touched.insert(*id);
        }
    }

    /// If the replicas abstain, hands each group that this node leads over to one of the `successors`.
    pub fn hand_over(&mut self, now: Mono, successors: &BTreeSet<NodeId>) {
        if !self.abstain {
            return;
        }

        for (id, group) in self.groups.iter_mut().filter(|(_, group)| !group.is_handing_over()) {
            if let Some(successor) = group.successor(|node| successors.contains(&node)) {
                group.hand_over(now, successor);
                self.touched.insert(*id);
            }
        }
    }

    /// Gives up the groups that this node leads, where a better node can take over. In the groups that it does not
    /// lead, it lets the others stand for election first. Call this regularly while the node works worse than others.
    /// Unlike a node that abstains, this one still leads if nobody else can.
    pub fn step_aside(&mut self, now: Mono, is_better: impl Fn(NodeId) -> bool) {
        for (id, group) in self.groups.iter_mut() {
            if let Some(successor) = group.successor(&is_better) {
                group.step_aside(now, successor);
                self.touched.insert(*id);
            } else if !group.is_leader() {
                group.stand_last(now);
            }
        }
    }

    /// The approximate size of all logs in memory, in bytes.
    #[must_use]
    pub fn log_bytes(&self) -> u64 {
        self.groups.values().map(|group| group.log().bytes()).sum()
    }

    /// Handles the timers that have expired.
    pub fn tick(&mut self, now: Mono) {
        while let Some(id) = self.deadlines.pop_due(now) {
            if let Some(group) = self.touch(id) {
                group.tick(now);
            }
        }

        // Touching the groups is enough to retry their writes: each writes its pending changes at the end of the turn.
        let is_retry_due = self.retry_at.take_if(|at| *at <= now).is_some();
        if is_retry_due {
            self.touched.append(&mut self.failed_writes);
        }
    }

    /// When [`Self::tick`] must be called next, if at all.
    #[must_use]
    pub fn next_deadline(&self) -> Option<Mono> {
        earliest(self.deadlines.earliest(), self.retry_at)
    }

    /// Reports that the node's log is durable up to `upto`.
    pub fn synced(&mut self, now: Mono, upto: LogPosition) {
        for id in core::mem::take(&mut self.unsynced) {
            invariant!(self.groups.contains_key(&id), "a removed group waits for no sync");
            let Some(group) = self.groups.get_mut(&id) else { continue };
            group.synced(now, upto);
            if group.is_unsynced() {
                self.unsynced.insert(id);
            }
            self.touched.insert(id);
        }
    }

    /// Replaces the timeouts and limits of every group.
    pub fn set_limits(&mut self, limits: impl Fn(GroupId) -> Limits) {
        for (id, group) in self.groups.iter_mut() {
            group.set_limits(limits(*id));
        }
    }

    /// Whether nothing is left to do: no group is touched or active, and no entry waits to be applied.
    #[must_use]
    pub fn is_idle(&self) -> bool {
        self.touched.is_empty() && self.active.is_empty() && self.committed.is_empty()
    }
}

// The end of a turn, and the outputs that it leaves for the state machines.
impl Groups {
    /// Ends the turn: writes the changes of the touched groups and sends their messages.
    pub fn settle(&mut self, now: Mono, store: &mut Store, disk: &mut dyn Disk, out: &mut Outbox) {
        while !self.touched.is_empty() {
            let touched = core::mem::take(&mut self.touched);
            invariant!(
                touched.iter().all(|id| self.groups.contains_key(id)),
                "a removed group is no longer touched"
            );
            self.write(now, &touched, store, disk);

            let mut frames = Frames::default();
            for id in touched {
                self.collect(id, &mut frames);
            }
            frames.send(out);
        }
    }

    /// Removes a group from memory.
    pub fn remove(&mut self, id: GroupId) {
        self.groups.remove(&id);
        self.committed.remove(&id);
        self.deadlines.set(id, None);

        for groups in
            [&mut self.touched, &mut self.unsynced, &mut self.failed_writes, &mut self.active]
        {
            groups.remove(&id);
        }
        self.reads.retain(|read| read.group != id);
        self.events.retain(|(of_group, _)| *of_group != id);
    }

    /// Returns the groups that were touched since the last call, and so may have work for their state machines.
    pub fn take_active(&mut self) -> BTreeSet<GroupId> {
        core::mem::take(&mut self.active)
    }

    /// The groups that have entries for their state machines.
    pub fn ids_with_committed(&self) -> impl Iterator<Item = GroupId> + '_ {
        self.committed.keys().copied()
    }

    /// Returns the next entry for the state machine of a group.
    pub fn next_committed(&mut self, id: GroupId) -> Option<Entry> {
        let entries = self.committed.get_mut(&id)?;
        let entry = entries.pop_front();
        if entries.is_empty() {
            self.committed.remove(&id);
        }
        entry
    }

    /// Lets the store drop the entries of a group up to `upto`, so that they need never be written to a table. `batch`
    /// must be the one that applies the entry `upto`. The removal is added to it only now and then.
    pub fn trim_stored_log(&mut self, id: GroupId, upto: Index, batch: &mut Batch) {
        if let Some(group) = self.groups.get_mut(&id) {
            super::stored_log::trim(&mut group.core, upto, batch);
        }
    }

    /// How many entries a group has handed out that its state machine has yet to apply.
    #[must_use]
    pub fn unapplied(&self, id: GroupId) -> u64 {
        self.committed.get(&id).map_or(0, |entries| entries.len() as u64)
    }

    /// The entries of a group that its state machine has yet to apply, in order.
    pub fn committed(&self, id: GroupId) -> impl DoubleEndedIterator<Item = &Entry> {
        self.committed.get(&id).into_iter().flatten()
    }

    /// Puts back an entry that the state machine could not apply. It is returned again, and a timer ensures
    /// another attempt.
    pub fn put_back(&mut self, now: Mono, id: GroupId, entry: Entry) {
        self.committed.entry(id).or_default().push_front(entry);
        self.retry_at.get_or_insert(now + RETRY_PAUSE);
    }

    /// Drops the entries that still wait to be applied, because a received snapshot covers them.
    pub fn drop_unapplied(&mut self, id: GroupId) {
        self.committed.remove(&id);
    }

    /// Requests a snapshot for a group whose state machine cannot read its state. See
    /// [`Group::request_snapshot`]. The snapshot covers the entries that still wait to be applied.
    pub fn request_snapshot(&mut self, id: GroupId) {
        self.committed.remove(&id);
        if let Some(group) = self.touch(id) {
            group.request_snapshot();
        }
    }

    /// Returns the next finished read of any group.
    pub fn next_read(&mut self) -> Option<FinishedRead> {
        self.reads.pop_front()
    }

    /// Like [`Self::next_read`], for one group.
    pub fn next_read_of(&mut self, id: GroupId) -> Option<(ReadId, Result<Index, ReadError>)> {
        let at = self.reads.iter().position(|read| read.group == id)?;
        self.reads.remove(at).map(|read| (read.id, read.result))
    }

    /// Returns the next event of any group.
    pub fn next_event(&mut self) -> Option<(GroupId, RaftEvent)> {
        self.events.pop_front()
    }
}

// The steps of `settle`.
impl Groups {
    /// Writes the changes of the touched groups as one batch.
    fn write(
        &mut self,
        now: Mono,
        touched: &BTreeSet<GroupId>,
        store: &mut Store,
        disk: &mut dyn Disk,
    ) {
        let mut batch = Batch::default();
        let mut writers = Vec::new();
        for id in touched {
            let Some(group) = self.groups.get_mut(id) else { continue };
            group.settle(now);
            let has_changes = group.write(&mut batch);
            if has_changes {
                writers.push(*id);
            }
        }
        if writers.is_empty() {
            return;
        }

        // `apply_always` may use the disk space that is held in reserve. Without terms and votes, a full disk would
        // prevent all elections.
        let written = store.apply_always(&batch, disk);

        for id in writers {
            let Some(group) = self.groups.get_mut(&id) else { continue };
            match written {
                Ok(at) => {
                    group.written(at);
                    self.unsynced.insert(id);
                }
                Err(StoreError::Busy) => {
                    // The store will catch up soon, so a leader stays in office. After `group.refused`, it does not.
                    group.postponed();
                    self.retry_write(id, now + RETRY_PAUSE_IF_BUSY);
                }
                Err(StoreError::Full | StoreError::Failed(_)) => {
                    group.refused(now);
                    self.retry_write(id, now + RETRY_PAUSE);
                }
            }
        }
    }

    /// Lets a group repeat a failed write, at this time or earlier.
    fn retry_write(&mut self, id: GroupId, at: Mono) {
        self.failed_writes.insert(id);
        self.retry_at = earliest(self.retry_at, Some(at));
    }

    /// Collects the outputs of a group.
    fn collect(&mut self, id: GroupId, frames: &mut Frames) {
        let Some(group) = self.groups.get_mut(&id) else { return };
        self.active.insert(id);

        let me = group.me();
        while let Some(OutgoingMessage { to, after, message }) = group.next_message() {
            // After this node has lost its disk, its former replica may still be a member. That replica no longer
            // exists, so messages to it are dropped.
            if to.node != me.node {
                frames.add(to.node, after, message);
            }
        }

        while let Some(entry) = group.next_committed() {
            self.committed.entry(id).or_default().push_back(entry);
        }
        while let Some((read, result)) = group.next_read() {
            self.reads.push_back(FinishedRead { group: id, id: read, result });
        }
        while let Some(event) = group.next_event() {
            self.events.push_back((id, event));
        }

        self.deadlines.set(id, group.next_deadline());
    }

    pub(crate) fn check_invariants(&self) {
        for (id, group) in &self.groups {
            group.check_invariants();
            invariant!(
                !group.is_unsynced() || self.unsynced.contains(id),
                "a group that waits for a sync will learn of it"
            );
            invariant!(
                !group.core.stuck || self.failed_writes.contains(id) || self.touched.contains(id),
                "a group whose write has failed will write again"
            );
        }

        invariant!(self.failed_writes.is_empty() || self.retry_at.is_some(), "a retry has a timer");
        let listed = [&self.touched, &self.unsynced, &self.failed_writes, &self.active];
        invariant!(
            listed
                .into_iter()
                .flatten()
                .chain(self.committed.keys())
                .all(|id| self.groups.contains_key(id)),
            "a removed group leaves no work behind"
        );
        self.deadlines.check_invariants();
        invariant!(
            self.committed.values().all(|entries| !entries.is_empty()),
            "only groups with committed entries wait for their state machines"
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::io::Output;
    use crate::model::id::Incarnation;
    use crate::model::message::raft::Membership;
    use crate::model::time::{Now, Wall};
    use crate::raft::Opened;
    use crate::storage::StoreOptions;
    use crate::storage::disk::memory::MemoryDisk;

    #[test]
    fn a_node_sends_no_messages_to_its_own_earlier_data_folder() {
        let mut disk = MemoryDisk::default();
        let (mut store, _) = Store::open(StoreOptions::SIMULATED, &mut disk).unwrap();
        let replica = |node, incarnation| Replica {
            node: NodeId(node),
            incarnation: Incarnation(incarnation),
        };
        let me = replica(1, 2);
        let lost = replica(1, 1);
        let other = replica(2, 3);
        let now = Now { mono: Mono(0), wall: Wall(0) };
        let mut out = Outbox::new(me.node, me.incarnation, now);
        let voters = Membership::of([me, lost, other]);
        let opened = Opened::new(GroupId(1), me, voters, store.end());
        let mut groups = Groups::default();
        groups.insert(Group::open(opened, Limits::default(), 7, now.mono));
        groups.touch(GroupId(1)).unwrap().campaign(now.mono);
        groups.settle(now.mono, &mut store, &mut disk, &mut out);
        let end = store.end();
        disk.sync_log(end).unwrap();
        store.synced(end);
        groups.synced(now.mono, end);
        groups.settle(now.mono, &mut store, &mut disk, &mut out);
        out.release(end);
        let sent: Vec<NodeId> = core::iter::from_fn(|| out.poll())
            .filter_map(|output| match output {
                Output::Send { envelope, .. } => Some(envelope.to),
                _ => None,
            })
            .collect();
        assert_eq!(sent, [other.node]);
    }
}
