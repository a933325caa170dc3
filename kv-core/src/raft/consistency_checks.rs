//! Checks: the replicas of each Raft group compare their logs and their states while they run.
//!
//! Raft assumes that equal entries give equal states. A bug, bad memory or a disk that loses data breaks that, and no
//! checksum notices. So from time to time, the leader begins a *check* ([`rounds`]):
//!
//! 1. The leader names an entry, and a *part* of the state: a few megabytes of keys.
//! 2. When a replica has applied exactly that entry, it computes hashes, or *digests*, of the part and of its latest
//!    entries ([`digest`]).
//! 3. The leader compares the digests ([`compare_digests`]), and sends each replica a *verdict*.
//!
//! A verdict may stop the replica ([`stopped_replicas`]):
//!
//! | a replica | stops until |
//! | --- | --- |
//! | has another state than the majority | a snapshot has replaced that state |
//! | has other committed entries | an operator removes it, because it may have the only copy of acknowledged writes |
//! | is *disputed*: no majority of its group agrees | a majority agrees, or an operator chooses one to *trust* |
//!
//! A stopped replica serves no request and sends no snapshot. Unless its entries differ, it still votes and stores
//! entries. Checks add nothing to a log, so they do not wake a group that sleeps.
//!
//! This file handles the messages, and [`tasks`] does a replica's work for a check. The state belongs to the code
//! that applies the entries. That code asks [`Checks::wanted_at`] which entry a check waits for, and calls
//! [`Checks::digest_range`] or [`Checks::digest_value`] right after applying it. It also rebuilds the replicas that
//! [`Checks::differing`] lists.

mod compare_digests;
mod digest;
mod rounds;
mod stopped_replicas;
mod tasks;

use alloc::boxed::Box;
use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use bytes::Bytes;

use self::digest::{Hashing, PartDigest};
use self::rounds::{Addressed, PART_BYTES, Rounds};
use self::stopped_replicas::Stops;
use self::tasks::{AnsweredCheck, Hashed, Stage, Task, Tasks};
use crate::format::check::{StopReason, StoppedReplica};
use crate::io::outbox::Outbox;
use crate::model::event::EventKind;
use crate::model::event::check::CheckEvent;
use crate::model::id::{Era, GroupId, Index, LogPosition, NodeId, Replica};
use crate::model::message::Message;
use crate::model::message::check::{Check, CheckBody, CheckMessage, Digests, Verdict};
use crate::model::settings::Settings;
use crate::model::status::Agreement;
use crate::model::time::Mono;
use crate::raft::groups::Groups;
use crate::raft::{Group, OpenError};
use crate::storage::disk::Disk;
use crate::storage::{Batch, Store};

/// The parts of the node that the checks use during a call.
#[allow(missing_docs, reason = "the other fields are described by their types")]
pub struct Env<'a> {
    pub now: Mono,
    /// This node with its data folder.
    pub me: Replica,
    pub settings: &'a Settings,
    /// The members that are not suspected, including this node.
    pub reachable: &'a BTreeSet<NodeId>,
    pub groups: &'a mut Groups,
    pub store: &'a mut Store,
    pub disk: &'a mut dyn Disk,
    pub out: &'a mut Outbox,
}

/// The checks of all Raft groups of a node.
#[derive(Clone, Debug)]
pub struct Checks {
    /// The checks that this node leads.
    rounds: Rounds,
    /// The replicas on this node that must not serve.
    stops: Stops,
    /// The work that the replicas on this node do for checks.
    tasks: Tasks,
    /// The replicas that were just read from the disk or rebuilt. Each of them will ask its leader for a check.
    unchecked: BTreeSet<GroupId>,
}

/// The stopped replicas: reading them from the store, looking them up, and letting them go on.
impl Checks {
    /// Creates the checks of a node. Their ids follow `last_id`, which must differ for each start.
    #[must_use]
    pub fn new(last_id: u64) -> Self {
        Self {
            rounds: Rounds::new(last_id),
            stops: Stops::default(),
            tasks: Tasks::new(),
            unchecked: BTreeSet::new(),
        }
    }

    /// Stops the replicas that were stopped before the node was opened.
    ///
    /// # Errors
    ///
    /// If the records of stopped replicas cannot be read or decoded.
    pub fn open(
        &mut self,
        now: Mono,
        groups: &mut Groups,
        store: &Store,
        disk: &dyn Disk,
    ) -> Result<(), OpenError> {
        self.unchecked = groups.iter().map(Group::id).collect();
        self.stops = Stops::read(store, disk)?;
        self.stops.forget_old(now, groups);

        // Raft itself does not store that a replica has a conflict.
        for (group, reason) in self.stops.iter() {
            if let Some(replica) = groups.touch(group)
                && let StopReason::Conflicts { at } = reason
            {
                replica.stop_for_conflict(now, *at);
            }
        }
        Ok(())
    }

    /// Whether this node's replica of a group agrees with the others, as far as the checks know.
    #[must_use]
    pub fn agreement(&self, group: GroupId) -> Agreement {
        self.stops.agreement(group)
    }

    /// Whether a replica on this node must not serve requests or send snapshots.
    #[must_use]
    pub fn is_stopped(&self, group: GroupId) -> bool {
        self.stops.reason(group).is_some()
    }

    /// Returns the groups whose replicas have stopped since the last call.
    pub fn take_stopped(&mut self) -> BTreeSet<GroupId> {
        self.stops.take_new()
    }

    /// The groups whose state must be replaced by a snapshot. Report that with [`Self::on_replaced`].
    pub fn differing(&self) -> impl Iterator<Item = GroupId> {
        let differs = |(_, reason): &(_, &StopReason)| matches!(reason, StopReason::Differs { .. });
        self.stops.iter().filter(differs).map(|(group, _)| group)
    }

    /// Chooses the next leader for a group whose leader, on this node, must be rebuilt: only a follower can receive a
    /// snapshot. If possible, the choice is a replica that is known to have the right state.
    #[must_use]
    pub fn successor(&self, replica: &Group, reachable: &BTreeSet<NodeId>) -> Option<Replica> {
        if let Some(StopReason::Differs { source }) = self.stops.reason(replica.id())
            && reachable.contains(source)
            && let Some(right) = replica.successor(|node| node == *source)
        {
            return Some(right);
        }

        // Otherwise, it is one of the reachable voters that have most of the log.
        let most_advanced = replica.successor(|node| reachable.contains(&node))?;
        let most_matched = replica.matched(most_advanced);
        let me = replica.me();
        let is_suitable = |voter: &Replica| {
            *voter != me
                && reachable.contains(&voter.node)
                && replica.matched(*voter) == most_matched
        };

        // These voters may be damaged too. So each leader takes the next voter after itself, and wraps around to the
        // first one at the end. That way the leadership reaches an intact replica, instead of going back and forth
        // between two damaged ones.
        let suitable = replica.membership().voters.iter().copied().filter(is_suitable);
        suitable.min_by_key(|voter| {
            let needs_wrapping = *voter < me; // `false` sorts first.
            (needs_wrapping, *voter)
        })
    }

    /// Reports that a snapshot has replaced the whole state of a replica.
    pub fn on_replaced(&mut self, now: Mono, group: GroupId, out: &mut Outbox) {
        if self.agreement(group) == Agreement::Differs {
            self.stops.resume_rebuilt(now, group);
            self.unchecked.insert(group);
            out.event(EventKind::Check { group, event: CheckEvent::Rebuilt });
        }
    }

    /// Reports that Raft has stopped a replica, because its committed entries up to `at` differ from those of others.
    pub fn on_conflict(&mut self, replica: &Group, at: Index) {
        self.stops.stop(replica, StopReason::Conflicts { at });
    }

    /// Carries out an operator's choice: a group in which no majority agrees goes on with this node's state.
    ///
    /// Returns false if the group is not in such a dispute, or if this replica has no vote. Without a vote, it could
    /// never lead, and so never send its state to the others.
    pub fn trust(&mut self, group: GroupId, groups: &Groups, out: &mut Outbox) -> bool {
        let is_voter =
            groups.get(group).is_some_and(|replica| replica.membership().is_voter(replica.me()));
        if !is_voter || self.agreement(group) != Agreement::Disputed {
            return false;
        }

        self.stops.set_trusted(group, true);
        out.event(EventKind::Check { group, event: CheckEvent::Trusted });
        true
    }

    /// Forgets that a replica was stopped, in the batch that removes the replica.
    pub fn forget(&mut self, group: GroupId, batch: &mut Batch) {
        if self.is_stopped(group) {
            self.stops.resume(group);
            batch.remove(StoppedReplica::key(group));
        }
    }

    /// Ends the stops that no longer apply, such as those from before a recovery. Call this a few times a second.
    pub fn forget_old(&mut self, now: Mono, groups: &Groups) {
        self.stops.forget_old(now, groups);
        self.unchecked.retain(|group| groups.get(*group).is_some());
    }
}

/// A replica's task: waiting for the entry, hashing the part, and answering.
impl Checks {
    /// The groups with a check that waits for an entry to be applied.
    pub fn waiting(&self) -> impl Iterator<Item = GroupId> {
        self.tasks.groups().filter(|group| self.wanted_at(*group).is_some())
    }

    /// The entry after which a check wants the digest of a group's state.
    #[must_use]
    pub fn wanted_at(&self, group: GroupId) -> Option<Index> {
        self.tasks.wanted_at(group)
    }

    /// Begins the digest of a state that consists of the store's keys from `start` up to but not including `end`.
    pub fn digest_range(&mut self, replica: &Group, start: &[u8], end: &[u8], store: &mut Store) {
        self.tasks.on_wanted_entry_applied(replica, |check| {
            Stage::Hashing(Hashing::begin(check, start, end, store))
        });
    }

    /// Sets the digest of a small state, which the caller has hashed as a whole. `None` if this replica does not have
    /// the state after the wanted entry.
    pub fn digest_value(&mut self, replica: &Group, digest: Option<u64>) {
        // The digest covers the whole state, so no key is left at which a next part would begin.
        let part = digest.map(|digest| PartDigest { digest, next: Bytes::new() });
        self.tasks.on_wanted_entry_applied(replica, |_| Stage::Hashed(part));
    }

    /// When [`Self::on_timer`] must be called next, if at all.
    #[must_use]
    pub fn next_deadline(&self) -> Option<Mono> {
        self.tasks.next_deadline()
    }

    /// Hashes one step of the oldest check that has work, and answers if that was the last one.
    pub fn on_timer(&mut self, env: &mut Env<'_>) {
        if let Some(hashed) = self.tasks.step(env.now, env.settings, env.store, &*env.disk) {
            self.answer(env, hashed);
        }
    }

    /// Sends the digests of a task to its leader.
    fn answer(&mut self, env: &mut Env<'_>, Hashed { group, part }: Hashed) {
        let is_trusted = self.stops.is_trusted(group);
        let Some(task) = self.tasks.mark_answered(group, is_trusted, env.store) else { return };

        let id = task.check.id;
        let digests = part.as_ref().map(|part| Digests {
            state: part.digest,
            log: task.log_digest,
            is_trusted,
        });

        // The leader's own part decides where the next check begins.
        let to = task.leader;
        if to == env.me.node
            && let Some(part) = part
        {
            self.rounds.set_next_part(id, part.next);
        }

        let message =
            CheckMessage { group, era: task.era, body: CheckBody::Answer { id, digests } };
        self.send(env, [Addressed { to, message }].into());
    }
}

/// The messages between leaders and replicas.
impl Checks {
    /// Begins and ends checks, and asks for those that this node needs. Call this a few times a second, but only in a
    /// cluster whose version has checks.
    pub fn review(&mut self, env: &mut Env<'_>) {
        self.stops.write(env.store, env.disk);

        self.tasks.drop_overdue(env.now, env.store);

        let verdicts = self.rounds.end_if_over(env.now, env.settings);
        self.send(env, verdicts);

        let requests = self.take_requests(env.groups);
        self.send(env, requests);

        let asks = self.rounds.begin(env.now, env.groups, env.reachable, env.settings);
        self.send(env, asks);
    }

    /// The messages with which the replicas on this node ask their leaders for a check.
    fn take_requests(&mut self, groups: &Groups) -> Vec<Addressed> {
        // Without a first key, the leader chooses the part to compare.
        let request = |group: GroupId, first_key| {
            let replica = groups.get(group)?;
            let message = CheckMessage {
                group,
                era: replica.era(),
                body: CheckBody::Request { from: first_key },
            };
            Some(Addressed { to: replica.leader()?.node, message })
        };

        // A disputed replica asks again and again, because its leader may be new, or a verdict may have been lost.
        let disputed = self.stops.iter().filter_map(|(group, reason)| match reason {
            StopReason::Disputed { from } => request(group, Some(from.clone())),
            StopReason::Differs { .. } | StopReason::Conflicts { .. } => None,
        });
        let mut requests: Vec<_> = disputed.collect();

        // An unchecked replica asks once, as soon as it has caught up and knows its leader.
        self.unchecked.retain(|group| {
            let is_caught_up = groups.get(*group).is_some_and(Group::is_caught_up);
            if is_caught_up && let Some(request) = request(*group, None) {
                requests.push(request);
                return false;
            }
            true
        });
        requests
    }

    /// Handles a message from a member, which may be this node.
    pub fn on_message(
        &mut self,
        env: &mut Env<'_>,
        sender: Replica,
        CheckMessage { group, era, body }: CheckMessage,
    ) {
        // The era changes when a group is recovered from a lost majority. Replicas of different eras compare nothing.
        let has_replica = env.groups.get(group).is_some_and(|replica| replica.era() == era);
        match body {
            CheckBody::Ask(check) => {
                let has_allowed_size = check.bytes <= PART_BYTES.usual;
                let can_take_part =
                    has_replica && !self.agreement(group).is_wrong() && has_allowed_size;
                if can_take_part {
                    self.begin_task(env, sender, group, era, check);
                } else {
                    let body = CheckBody::Answer { id: check.id, digests: None };
                    let message = CheckMessage { group, era, body };
                    self.send(env, [Addressed { to: sender.node, message }].into());
                }
            }
            // Only an `Ask` is answered without a replica, so that the leader need not wait for this node.
            _ if !has_replica => {}
            CheckBody::Request { from: first_key } => {
                self.rounds.on_request(env.now, group, first_key);
            }
            CheckBody::Answer { id, digests } => {
                self.rounds.on_answer(sender, id, digests);
                let verdicts = self.rounds.end_if_over(env.now, env.settings);
                self.send(env, verdicts);
            }
            CheckBody::Verdict { id, verdict } => {
                if let Some(answered) = self.tasks.take_answered(group, sender.node, id) {
                    self.on_verdict(env, group, answered, verdict);
                    self.stops.write(env.store, env.disk);
                }
            }
        }
    }

    /// Takes on a check that a leader has asked for. It replaces an earlier task of the group.
    fn begin_task(
        &mut self,
        env: &mut Env<'_>,
        leader: Replica,
        group: GroupId,
        era: Era,
        check: Check,
    ) {
        if leader != env.me {
            // Note how far the leader's checks have come, in case this node leads the group later.
            self.rounds.note_foreign_check(env.now, group, &check, env.settings);
        }

        self.tasks.begin(group, Task::new(leader.node, era, check, env.now), env.store);
    }

    /// Stops or resumes a replica, as its leader has decided.
    fn on_verdict(
        &mut self,
        env: &mut Env<'_>,
        group: GroupId,
        AnsweredCheck { check, as_trusted }: AnsweredCheck,
        verdict: Verdict,
    ) {
        // No verdict helps a replica whose state or entries are already known to differ. A disputed one goes on below.
        if self.agreement(group).is_wrong() {
            return;
        }
        let Some(replica) = env.groups.get(group) else { return };

        let at = check.at;
        let disputed = StopReason::Disputed { from: check.from };
        let event = match verdict {
            // A dispute ends only when the replicas agree on the very part that they had disagreed on.
            Verdict::Agrees if self.stops.reason(group) == Some(&disputed) => {
                self.stops.resume(group);
                Some(CheckEvent::Resumed)
            }
            Verdict::Agrees => Some(CheckEvent::Passed),
            Verdict::StateDiffers { source } => {
                self.stops.stop(replica, StopReason::Differs { source });
                Some(CheckEvent::Differs { at })
            }
            Verdict::NoMajority => {
                if as_trusted {
                    // Another replica was chosen too, so the operator must choose again.
                    self.stops.set_trusted(group, false);
                }
                let is_news = self.stops.stop(replica, disputed);
                is_news.then_some(CheckEvent::Disputed { at })
            }
            Verdict::LogDiffers => {
                // Raft reports the conflict as an event, which comes back here through `on_conflict`.
                if let Some(replica) = env.groups.touch(group) {
                    replica.stop_for_conflict(env.now, at);
                }
                None
            }
        };

        if let Some(event) = event {
            env.out.event(EventKind::Check { group, event });
        }
    }

    /// Sends messages. Those for this node are handled at once.
    fn send(&mut self, env: &mut Env<'_>, messages: Vec<Addressed>) {
        for Addressed { to, message } in messages {
            if to == env.me.node {
                self.on_message(env, env.me, message);
            } else {
                env.out.send_unordered(to, LogPosition::START, Message::Check(Box::new(message)));
            }
        }
    }
}
