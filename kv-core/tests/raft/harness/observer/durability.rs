//! Promises are durable: what a message promises is on the sender's disk before the message leaves.
//!
//! To check this, the disk is opened as it would be after a power failure at this moment.

use kv_core::model::id::{GroupId, Index, Replica, Term};
use kv_core::model::message::raft::{Appended, EntryId, RaftBody, RaftMessage};
use kv_core::raft::log::Log;
use kv_core::raft::{GroupView, Opened};

use super::{CheckResult, Observer};
use crate::raft::harness::host::Host;

impl Observer {
    /// A host sends a message.
    pub(crate) fn on_send(
        &mut self,
        hosts: &mut [Host],
        number: u64,
        to: Replica,
        message: &RaftMessage,
    ) -> CheckResult {
        if message.body == RaftBody::TimeoutNow {
            check_successor(hosts, number, to, message.group)?;
        }
        let host = &mut hosts[number as usize - 1];
        let me = host.replica();
        let RaftMessage { group, term, body, .. } = message;
        let confirmed = match body {
            RaftBody::AppendReply(Appended::UpTo(index)) => host.entry_in(*term, *group, *index),
            _ => None,
        };
        let durable = DurableState::of(host, *group);
        let fulfilled = durable.is_damaged
            || match body {
                // Pre-votes promise nothing, and their term is not the sender's own.
                RaftBody::PreVote { .. } | RaftBody::PreVoteReply { granted: true } => true,
                RaftBody::Vote { last, .. } => {
                    self.check_vote(me, *group, *term, me)?;
                    durable.voted(*term, me) && (*term < durable.term || durable.has(*last))
                }
                RaftBody::VoteReply { granted: true } => {
                    self.check_vote(me, *group, *term, to)?;
                    durable.voted(*term, to)
                }
                RaftBody::AppendReply(Appended::UpTo(index)) => {
                    let same = confirmed.is_none_or(|id| durable.has(id));
                    *term < durable.term
                        || (*term == durable.term && durable.reaches(*index) && same)
                }
                _ => *term <= durable.term,
            };
        if fulfilled {
            return Ok(());
        }
        let log = durable.image.map(|image| (image.log().base(), image.log().last()));
        let log = log.map(|(base, last)| format!("{base}..{last}"));
        Err(format!(
            "sent before it was on disk: {message:?}; the disk has {:?} and {log:?}",
            durable.term
        ))
    }

    /// A replica votes only once in a term.
    fn check_vote(
        &mut self,
        me: Replica,
        group: GroupId,
        term: Term,
        candidate: Replica,
    ) -> CheckResult {
        let vote = *self.votes.entry((me, group, term)).or_insert(candidate);
        if vote != candidate {
            return Err(format!("voted twice in {term:?}: for {vote:?} and for {candidate:?}"));
        }
        Ok(())
    }
}

/// The successor of a leader has everything on disk that the leader has. If the leader was removed and has
/// stepped down, the successor has at least everything committed.
fn check_successor(hosts: &mut [Host], number: u64, to: Replica, group: GroupId) -> CheckResult {
    let process = hosts[number as usize - 1].process.as_ref();
    let Some(member) = process.and_then(|process| process.members.get(&group)) else {
        return Ok(());
    };
    let view = member.group.view();
    let index = if member.group.is_leader() { view.last.index } else { view.commit };
    let term = member.group.log().term(index).unwrap_or_default();
    let successor = &mut hosts[to.node.0 as usize - 1];
    if successor.replica() == to && !DurableState::of(successor, group).has(EntryId { term, index })
    {
        return Err(format!("{to:?} is told to lead, but lacks {index:?}"));
    }
    Ok(())
}

/// The vote of a new leader for itself is on its disk.
pub(super) fn check_elected(host: &mut Host, view: &GroupView) -> CheckResult {
    let durable = DurableState::of(host, view.group);
    if durable.is_damaged {
        return Ok(());
    }
    if view.membership.is_voter(view.me) && !durable.voted(view.term, view.me) {
        return Err(format!("leads in {:?}, but its own vote is not on disk", view.term));
    }
    Ok(())
}

/// Whatever a leader counts as confirmed is on the disk of the replica that confirmed it.
pub(super) fn check_matched(hosts: &mut [Host], view: &GroupView, log: &Log) -> CheckResult {
    for peer in &view.peers {
        let host = &mut hosts[peer.replica.node.0 as usize - 1];
        let Some(term) = log.term(peer.matched) else { continue };
        if host.replica() != peer.replica {
            continue; // Its disk was lost.
        }
        let durable = DurableState::of(host, view.group);
        // A replica in a later term may have replaced the entry since.
        let id = EntryId { term, index: peer.matched };
        if durable.term <= view.term && !durable.has(id) {
            return Err(format!(
                "counts {id} as stored on {:?}, which does not have it",
                peer.replica
            ));
        }
    }
    Ok(())
}

/// The state of a group that would survive a power failure now.
struct DurableState<'a> {
    image: Option<&'a Opened>,
    term: Term,
    /// Whether the disk is damaged, so that nobody can tell what it contained.
    is_damaged: bool,
}

impl<'a> DurableState<'a> {
    fn of(host: &'a mut Host, group: GroupId) -> Self {
        let durable = host.durable(group);
        let is_damaged = durable.is_err();
        let image = durable.ok().flatten();
        Self { image, term: image.map_or(Term(0), |image| image.state().0), is_damaged }
    }

    fn voted(&self, term: Term, candidate: Replica) -> bool {
        let vote = self.image.and_then(|image| image.state().1);
        term < self.term || (term == self.term && vote == Some(candidate))
    }

    fn has(&self, id: EntryId) -> bool {
        match self.image {
            _ if self.is_damaged => true,
            Some(image) => id.index <= image.log().base().index || image.log().matches(id),
            None => id.index == Index(0),
        }
    }

    fn reaches(&self, index: Index) -> bool {
        self.image.map_or(Index(0), |image| image.log().last().index) >= index
    }
}
