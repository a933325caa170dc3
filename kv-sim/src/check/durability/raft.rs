//! Checks the durability that the replicas of a Raft group promise each other. [`kv_core::raft::groups`] lists the
//! promises.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;

use kv_core::model::id::{GroupId, Index, NodeId, Replica, Term};
use kv_core::model::message::Envelope;
use kv_core::model::message::raft::{Appended, EntryId, RaftBody, RaftMessage};
use kv_core::raft::{GroupView, PersistedState};

use crate::testbed::durable_disk::Image;

/// The entries that replicas were sent. A replica that confirms an index claims that its log equals the
/// sender's up to there.
#[derive(Clone, Debug, Default)]
pub(super) struct Sent {
    /// The term of the last entry in a message, by the receiving replica, the group, the leader's term and
    /// the index of the entry.
    entries: BTreeMap<(Replica, GroupId, Term, Index), Term>,
    /// The latest term that each replica was found to have on disk since it started.
    terms: BTreeMap<(NodeId, GroupId), Term>,
}

/// The most entries to remember. At this limit all are forgotten, and later confirmations are checked less
/// strictly.
const SENT_MAX: usize = 4_096;

impl Sent {
    /// Forgets what a node has proven before it started again.
    pub(super) fn started(&mut self, node: NodeId) {
        self.terms.retain(|(other, _), _| *other != node);
    }

    /// Records messages. Returns whether they claim more than a term that is known to be durable. Reading the disk for
    /// each heartbeat would take most of a run's time.
    pub(super) fn note(&mut self, envelope: &Envelope, messages: &[RaftMessage]) -> bool {
        messages.iter().for_each(|message| self.remember_entries(envelope, message));
        messages.iter().any(|RaftMessage { group, term, body, .. }| {
            matches!(
                body,
                RaftBody::Vote { .. } | RaftBody::VoteReply { .. } | RaftBody::AppendReply(_)
            ) || self.terms.get(&(envelope.from, *group)) < Some(term)
        })
    }

    /// Finds a message whose claim is not durable on its sender's disk, and describes it.
    pub(super) fn unproven_claim(
        &mut self,
        envelope: &Envelope,
        messages: &[RaftMessage],
        view: impl Fn(GroupId) -> Option<GroupView>,
        image: &Image,
    ) -> Option<String> {
        let sender = Replica { node: envelope.from, incarnation: envelope.incarnation };
        messages.iter().find_map(|message| {
            let Some(stored) = image.group(message.group) else {
                return Some(String::from(
                    "sends a Raft message that depends on its unreadable store",
                ));
            };
            let receiver = Replica { node: envelope.to, incarnation: message.to };
            let state = stored.state();
            self.terms.insert((sender.node, message.group), state.0);
            if self.is_durable(message, (sender, receiver), state, &stored)
                || is_obsolete(message, sender, &stored, &view)
                || view(message.group).is_some_and(|view| asks_for_other_history(message, &view))
            {
                return None;
            }
            let (kind, term) = (message.body.name(), message.term.0);
            Some(format!("sends a {kind} message in term {term} of group {}", message.group.0))
        })
    }

    fn remember_entries(&mut self, envelope: &Envelope, message: &RaftMessage) {
        let RaftBody::Append { prev, entries, .. } = &message.body else { return };
        if self.entries.len() >= SENT_MAX {
            self.entries.clear();
        }
        let receiver = Replica { node: envelope.to, incarnation: message.to };
        let last = entries.last().map_or(*prev, |entry| entry.id);
        self.entries.insert((receiver, message.group, message.term, last.index), last.term);
    }

    fn is_durable(
        &self,
        message: &RaftMessage,
        (sender, receiver): (Replica, Replica),
        (durable, vote): (Term, Option<Replica>),
        stored: &PersistedState<'_>,
    ) -> bool {
        let RaftMessage { group, term, body, .. } = message;
        let voted = |candidate| *term < durable || (*term == durable && vote == Some(candidate));
        match body {
            // These messages promise nothing, and their term is not the sender's own.
            RaftBody::PreVote { .. } | RaftBody::PreVoteReply { granted: true } => true,
            RaftBody::Vote { last, .. } => {
                voted(sender) && (*term < durable || stored.has_entry(*last))
            }
            RaftBody::VoteReply { granted: true } => voted(receiver),
            RaftBody::AppendReply(Appended::UpTo(index)) => {
                let is_stored = || match self.entries.get(&(sender, *group, *term, *index)) {
                    Some(&term) => stored.has_entry(EntryId { term, index: *index }),
                    None => stored.reaches(*index),
                };
                *term < durable || (*term == durable && is_stored())
            }
            _ => *term <= durable,
        }
    }
}

/// A replica whose history must be replaced asks for a snapshot in the leader's term, which it has not entered itself.
/// These answers confirm no entry, read or vote.
fn asks_for_other_history(message: &RaftMessage, sender: &GroupView) -> bool {
    sender.term < message.term
        && matches!(
            message.body,
            RaftBody::AppendReply(Appended::Missing { .. })
                | RaftBody::HeartbeatReply { read: 0 }
                | RaftBody::Have { .. }
        )
}

/// Whether the claim no longer matters: the sender no longer has a replica of the group, or asks for votes in
/// a term that it has left, or whose leader it already follows. A leader may have replaced the entries that the
/// message refers to.
fn is_obsolete(
    message: &RaftMessage,
    sender: Replica,
    stored: &PersistedState<'_>,
    view: impl Fn(GroupId) -> Option<GroupView>,
) -> bool {
    let Some(view) = view(message.group) else { return !stored.exists() };
    let asks_for_votes = matches!(message.body, RaftBody::Vote { .. });
    let follows = view.term == message.term && view.leader.is_some_and(|leader| leader != sender);
    let has_lost = follows || message.term < view.term;
    asks_for_votes && has_lost && stored.state() == (message.term, Some(sender))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_vote_request_that_a_slow_sync_delays_beyond_its_term_claims_no_entry() {
        let world = crate::check::durability::tests::world();
        let (image, view) = (Image::of(world.disk(0).unwrap()), &world.view(0).unwrap().groups[0]);
        let (GroupView { group, term, me, last, .. }, (era, to)) =
            (view.clone(), Default::default());
        let body = RaftBody::Vote { last, transfer: false };
        let (vote, stored) =
            (RaftMessage { group, era, to, term, body }, image.group(group).unwrap());
        let view_in = |term| move |_| Some(GroupView { term, leader: None, ..view.clone() });
        assert!(!is_obsolete(&vote, me, &stored, view_in(term)));
        assert!(is_obsolete(&vote, me, &stored, view_in(Term(term.0 + 1))));
    }
}
