//! Whether the users and roles in this node's layout may be relied on. The shell checks rights by them.
//!
//! | they are | if | needed for |
//! | --- | --- | --- |
//! | current | no member that this node can reach has a later layout | every request |
//! | confirmed | the metadata group had committed nothing later when the check began | tokens, and changes of the cluster |
//!
//! A node in touch with its cluster gets each layout at once, so its users stay current at no cost. It doubts them
//! after it has started, joined, been paused or been cut off. It then awaits the members: each sends its epoch when a
//! link comes up, and its layout if that is later. This needs no leader, so a cluster that starts as a whole serves
//! at once. A member that cannot be reached is not awaited, so a node that is alone serves by the users that it has.
//!
//! A linearizable read of the metadata group confirms the users, and ends any doubt. Reads are made only while a
//! check waits.
//!
//! Left out: leases. A node that is cut off keeps its last users for ordinary requests, however long that lasts.

#[cfg(test)]
mod tests;

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use crate::injected_bugs::{Bug, is_injected};
use crate::model::error::Unavailable;
use crate::model::id::{Epoch, NodeId, RequestId};
use crate::model::request::admin::Certainty;
use crate::model::time::{Micros, Mono};
use crate::raft::ReadId;

/// How long a member is awaited that is being dialled, or is about to send its layout.
const SLOW_WAIT: Micros = Micros::from_millis(7_000);

/// How long a message may take on a working link. A node that is late by more than this was paused.
const LINK_WAIT: Micros = Micros::from_millis(1_000);

/// How often the read is repeated while a check waits.
const READ_AGAIN: Micros = Micros::from_millis(100);

/// What a node knows about the age of its users, and the checks that wait for more.
#[derive(Clone, Debug, Default)]
pub(super) struct KnownUsers {
    /// The other members. Empty unless this node is a member.
    others: BTreeSet<NodeId>,
    /// The epoch of this node's layout.
    epoch: Epoch,
    /// The nodes that may have a later layout.
    awaited: BTreeMap<NodeId, Awaited>,
    /// Until when the messages that arrive may be old ones, which have piled up.
    backlog_until: Option<Mono>,
    /// A node that has handled no input by this time was paused.
    runs_until: Mono,
    reads: Reads,
    checks: BTreeMap<RequestId, Check>,
}

#[derive(Clone, Copy, Debug)]
struct Awaited {
    until: Mono,
    /// The later epoch that it has announced, if any.
    epoch: Option<Epoch>,
}

/// The reads of the metadata group, which are numbered from 1.
#[derive(Clone, Copy, Debug, Default)]
struct Reads {
    begun: u64,
    succeeded: u64,
    /// The last one that began before the current doubt.
    before_doubt: u64,
    next_at: Mono,
}

#[derive(Clone, Copy, Debug)]
struct Check {
    certainty: Certainty,
    /// The last read that began before the check.
    after_read: u64,
    deadline: Mono,
}

impl KnownUsers {
    /// Until when the users are current, unless an input changes that. `None` if they are in doubt.
    pub(super) fn current_until(&self) -> Option<Mono> {
        let until = if self.others.is_empty() { Mono(u64::MAX) } else { self.runs_until };
        self.is_current().then_some(until)
    }

    /// Takes in the first layout of a cluster, after a start or a join. Every member may have a later one.
    pub(super) fn begin(&mut self, now: Mono, epoch: Epoch, others: BTreeSet<NodeId>) {
        self.reads.before_doubt = self.reads.begun;
        self.awaited.clear();
        others.iter().for_each(|node| self.await_node(*node, now + SLOW_WAIT));
        (self.epoch, self.others) = (epoch, others);
    }

    /// Takes in a later layout of the same cluster.
    pub(super) fn adopt(&mut self, now: Mono, epoch: Epoch, others: BTreeSet<NodeId>) {
        if !self.is_current() {
            let added: Vec<NodeId> =
                others.iter().copied().filter(|node| !self.others.contains(node)).collect();
            added.into_iter().for_each(|node| self.await_node(node, now + SLOW_WAIT));
        }
        self.awaited.retain(|node, awaited| {
            others.contains(node) && awaited.epoch.is_none_or(|theirs| epoch < theirs)
        });
        self.backlog_until = self.backlog_until.filter(|_| !others.is_empty());
        (self.epoch, self.others) = (epoch, others);
    }

    /// Records that a timer of the node is due at this time.
    pub(super) fn expect_input(&mut self, at: Mono) {
        self.runs_until = at + LINK_WAIT;
    }

    /// Notices a pause. Call it before each input.
    pub(super) fn on_input(&mut self, now: Mono) {
        if now <= self.runs_until {
            return;
        }
        self.expect_input(now);
        self.reads.before_doubt = self.reads.begun;
        self.awaited.values_mut().for_each(|awaited| awaited.until = now + SLOW_WAIT);
        if self.others.iter().any(|node| !self.awaited.contains_key(node)) {
            self.expect_backlog(now);
        }
    }

    /// Records that a suspected member is heard again by a node that was cut off. Only a new link has no backlog.
    pub(super) fn on_return(&mut self, now: Mono, node: NodeId) {
        if self.others.contains(&node) && !self.awaited.contains_key(&node) {
            self.expect_backlog(now);
        }
    }

    /// Records a new link within the cluster. `was_in_touch` says that layouts have reached this node without it.
    pub(super) fn on_link_up(&mut self, now: Mono, node: NodeId, was_in_touch: bool) {
        if !(self.others.is_empty() || was_in_touch && self.is_current()) {
            self.await_node(node, now + LINK_WAIT);
        }
    }

    /// Records a lost link. If it was closed during a pause, it will be back soon.
    pub(super) fn on_link_down(&mut self, now: Mono, node: NodeId) {
        if self.backlog_until.is_some() && self.others.contains(&node) {
            self.await_node(node, now + SLOW_WAIT);
        }
    }

    /// Records that a node cannot be reached, or knows nothing of this cluster.
    pub(super) fn give_up(&mut self, node: NodeId) {
        self.awaited.remove(&node);
    }

    /// Takes in the epoch that a node of this cluster has announced.
    pub(super) fn on_epoch(&mut self, now: Mono, node: NodeId, epoch: Epoch) {
        if epoch <= self.epoch {
            self.awaited.remove(&node);
        } else if !self.is_current() {
            self.awaited.insert(node, Awaited { until: now + SLOW_WAIT, epoch: Some(epoch) });
        }
    }

    /// Records that a node has sent its layout, and that this node has nothing more to learn about users from that.
    pub(super) fn on_layout(&mut self, node: NodeId, epoch: Epoch) {
        if self.awaited.get(&node).is_some_and(|awaited| awaited.epoch <= Some(epoch)) {
            self.awaited.remove(&node);
        }
    }

    /// Begins a check. `timeout` is how long the metadata group may take to confirm the users.
    pub(super) fn check(
        &mut self,
        now: Mono,
        id: RequestId,
        certainty: Certainty,
        timeout: Micros,
    ) {
        let deadline = match certainty {
            Certainty::Current => now + SLOW_WAIT + LINK_WAIT,
            Certainty::Confirmed => now + timeout,
        };
        if certainty == Certainty::Confirmed || self.checks.is_empty() {
            self.reads.next_at = now;
        }
        let check = Check { certainty, after_read: self.reads.begun, deadline };
        self.checks.insert(id, check);
    }

    pub(super) fn cancel(&mut self, id: RequestId) {
        self.checks.remove(&id);
    }

    /// The read of the metadata group to begin now, if any.
    pub(super) fn next_read(&mut self, now: Mono) -> Option<ReadId> {
        if now < self.reads.next_at || self.checks.values().all(|check| self.passes(check)) {
            return None;
        }
        self.reads.next_at = now + READ_AGAIN;
        self.reads.begun += 1;
        Some(ReadId(self.reads.begun))
    }

    /// Records that the layout contains everything that was committed when this read began.
    pub(super) fn on_read(&mut self, ReadId(read): ReadId) {
        self.reads.succeeded = self.reads.succeeded.max(read);
        if self.reads.before_doubt < read {
            self.awaited.clear();
            self.backlog_until = None;
        }
    }

    /// Ends the waits that are over, and returns the checks that have an answer.
    pub(super) fn take_answers(&mut self, now: Mono) -> Vec<(RequestId, Result<(), Unavailable>)> {
        if !self.is_current() {
            self.awaited.retain(|_, awaited| now < awaited.until);
            self.backlog_until.take_if(|until| *until <= now);
        }
        if self.checks.is_empty() {
            return Vec::new();
        }
        let answer = |(id, check): (&RequestId, &Check)| match check.certainty {
            _ if self.passes(check) => Some((*id, Ok(()))),
            _ if now < check.deadline => None,
            Certainty::Current => Some((*id, Err(Unavailable::UsersOutdated))),
            Certainty::Confirmed => Some((*id, Err(Unavailable::UsersUnconfirmed))),
        };
        let answers: Vec<_> = self.checks.iter().filter_map(answer).collect();
        answers.iter().for_each(|(id, _)| self.cancel(*id));
        answers
    }

    /// When [`Self::next_read`] and [`Self::take_answers`] are due.
    pub(super) fn next_deadline(&self) -> Option<Mono> {
        (!self.checks.is_empty()).then_some(self.reads.next_at)
    }

    fn is_current(&self) -> bool {
        self.awaited.is_empty() && self.backlog_until.is_none() || is_injected(Bug::OldUsersTrusted)
    }

    /// A layout without users needs a read too: the cluster may have got its first ones since.
    fn passes(&self, check: &Check) -> bool {
        self.is_current()
            && (check.certainty == Certainty::Current || check.after_read < self.reads.succeeded)
    }

    fn expect_backlog(&mut self, now: Mono) {
        self.doubt();
        self.backlog_until = Some(now + LINK_WAIT);
    }

    fn await_node(&mut self, node: NodeId, until: Mono) {
        self.doubt();
        let awaited = self.awaited.entry(node).or_insert(Awaited { until, epoch: None });
        awaited.until = awaited.until.max(until);
    }

    /// Keeps earlier reads from ending a doubt that begins now.
    fn doubt(&mut self) {
        if self.is_current() {
            self.reads.before_doubt = self.reads.begun;
        }
    }
}
