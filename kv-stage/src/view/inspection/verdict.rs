//! Predicts what the receiver will do with a Raft message that is under way, for the web page's inspector. The result
//! is a *verdict*: a word such as "Rejected", and a sentence that names the rule of Raft behind it.
//!
//! A copy of the simulated world runs until the message is due, and a copy of the receiver's replica then handles it.
//! So the outcome is that of the real core, even if the reader has switched a safeguard off. This file decides nothing:
//! it compares the replica before and after the message, and explains the difference.
//!
//! The sentences use the names of the Raft paper, such as `currentTerm` and `prevLogIndex`. A *pre-vote* is a trial
//! election, which a node must win before it raises its term.

use kv_core::model::id::Replica;
use kv_core::model::message::raft::{Appended, Entry, EntryId, RaftBody, RaftMessage};
use kv_core::model::time::Mono;
use kv_core::raft::{DropReason, Group, GroupView, RaftEvent, RaftRole};
use kv_sim::{Action, InFlight};

use crate::run::{Cluster, RunState};
use crate::scene::{State, Tone, Word};
use crate::words::{count, name, sentence};

/// The most events of the simulator that may come before the arrival.
const EVENTS_MAX: u32 = 50_000;

/// The outcome in a word, and a sentence on the rule.
type Verdict = (Word, String);

/// A copy of the receiver's replica that has handled a message.
struct Trial<'a> {
    cluster: &'a Cluster,
    message: &'a RaftMessage,
    sender: Replica,
    /// The names of the sender and the receiver.
    from: String,
    to: String,
    /// The receiver's replica before the message, and after it. Only their logs are read.
    before: Group,
    after: Group,
    /// The summaries of `before` and `after`, with their terms, roles, votes and commit indices.
    old: GroupView,
    new: GroupView,
    /// The receiver's answer. `None` if there is none, or if it may only be sent once the disk has been written.
    reply: Option<RaftBody>,
    events: Vec<RaftEvent>,
}

/// What becomes of a network message. `parts` are the Raft messages bundled in it, and the verdict is about the last
/// one. `None` if the message is delivered, but its effect is not known.
pub(super) fn of(run: &RunState<'_>, info: &InFlight, parts: &[&RaftMessage]) -> Option<Verdict> {
    if let Some(verdict) = undelivered(run.cluster, info) {
        return Some(verdict);
    }
    Trial::run(run, info, parts).map(|trial| trial.verdict())
}

/// Why the receiver does not get the message when it is due, if it does not.
fn undelivered(cluster: &Cluster, info: &InFlight) -> Option<Verdict> {
    let lost = |why: String| (Tone::Failed.word("Lost"), why);
    if info.lost {
        let is_cut = cluster.world.is_cut(info.from, info.to);
        let why = if is_cut { "The cable is cut." } else { "The network does not deliver it." };
        return Some(lost(why.into()));
    }

    let to = name(info.to);
    match cluster.state(info.to) {
        State::Up => None,
        State::Frozen => Some(plain("Waits", format!("{to} reads it when it wakes up."))),
        _ => Some(lost(format!("{to} is not running."))),
    }
}

/// The receiver's replica just before a message arrives, and the time on the receiver's clock.
fn at_arrival(run: &RunState<'_>, info: &InFlight, message: &RaftMessage) -> Option<(Group, Mono)> {
    let mut world = run.world.clone();
    // In a challenge, a message may have been stopped on its way. The copy lets it travel on.
    if let Some(after) = run.messages.gate.time_left(info.number) {
        world.act(Action::Reschedule { message: info.number, after }).ok()?;
    }

    // Run event by event. Several events may be due at the time of the arrival, and it is not known which of them
    // delivers the message. So copy the replica before each: the last copy is the one from just before the delivery.
    let arrives = world.message(info.number)?.arrives;
    let mut replica = None;
    for _ in 0..EVENTS_MAX {
        let due = world.next_due().filter(|due| *due <= arrives)?;
        if due == arrives {
            replica = world.node(info.to)?.inspect().raft_group(message.group).cloned();
        }

        let one_event = 1;
        world.run_until(due, one_event);
        let has_arrived = world.message(info.number).is_none();
        if has_arrived {
            let receiver_time = world.clocks(info.to)?.at(arrives).mono;
            return Some((replica?, receiver_time));
        }
    }
    None
}

fn plain(word: &str, sentence: String) -> Verdict {
    (Tone::Plain.word(word), sentence)
}

fn accepted(word: &str, sentence: String) -> Verdict {
    (Tone::New.word(word), sentence)
}

fn rejected(sentence: String) -> Verdict {
    (Tone::Failed.word("Rejected"), sentence)
}

impl<'a> Trial<'a> {
    /// Lets a copy of the receiver's replica handle the last of the `parts` of a message.
    fn run(run: &RunState<'a>, info: &InFlight, parts: &[&'a RaftMessage]) -> Option<Self> {
        let cluster = run.cluster;
        let (&message, earlier) = parts.split_last()?;
        let (mut before, now) = at_arrival(run, info, message)?;

        // A sender that has crashed since then is looked up among the members of the group.
        let sender_id = cluster.world.node_id(info.from);
        let sender = match cluster.world.node(info.from) {
            Some(running) => running.hello().replica(),
            None => before.membership().replicas().find(|replica| replica.node == sender_id)?,
        };

        // The earlier parts come first. Their outputs are dropped, so that only those of the last part are left.
        for &part in earlier {
            before.step(now, sender, part.clone());
        }
        while before.next_message().is_some() || before.next_event().is_some() {}

        let mut after = before.clone();
        after.step(now, sender, message.clone());
        let reply = after.next_message().map(|reply| reply.message.body);
        let events = std::iter::from_fn(|| after.next_event()).collect();

        Some(Self {
            cluster,
            message,
            sender,
            from: name(info.from),
            to: name(info.to),
            old: before.view(),
            new: after.view(),
            before,
            after,
            reply,
            events,
        })
    }

    /// The verdict on the message. It begins with the change of term, if the message has caused one.
    fn verdict(&self) -> Verdict {
        let Self { old, new, to, message, .. } = self;
        let (word, rule) = self.verdict_if_dropped().unwrap_or_else(|| self.verdict_by_kind());

        // A node that wins a pre-vote raises its term by itself, and becomes a candidate. It has not adopted that term
        // from the message, even if the numbers are equal.
        let has_adopted_term =
            new.term > old.term && new.term == message.term && new.role != RaftRole::Candidate;
        if !has_adopted_term {
            return (word, rule);
        }

        let role = if old.role == new.role { "" } else { " as a follower" };
        (word, format!("The term is later, so {to} moves on to term {}{role}. {rule}", new.term.0))
    }

    /// The verdict if the receiver has dropped the message or found its term outdated; otherwise `None`.
    fn verdict_if_dropped(&self) -> Option<Verdict> {
        let Self { old, new, to, message, .. } = self;
        let ignored = |why| Some((Tone::Failed.word("Ignored"), why));

        for event in &self.events {
            match event {
                RaftEvent::Dropped { reason: DropReason::LeaderIsThere, .. } => {
                    return ignored(format!("{}, so no election is needed.", self.leadership()));
                }
                RaftEvent::Dropped { reason: DropReason::Misdirected, .. } => {
                    return ignored(format!("It is meant for an earlier replica on {to}."));
                }
                RaftEvent::Dropped { .. } => {
                    return ignored(format!("It contradicts what {to} knows of this term."));
                }
                RaftEvent::Conflict { .. } => {
                    return ignored(format!("{to} has committed other entries, and stops."));
                }
                _ => {}
            }
        }

        // Two messages of an earlier term still have an effect: `Removed`, and one that changes what the receiver knows
        // of its peers. Neither is reported as rejected.
        let term = message.term.0;
        let current = old.term.0;
        let has_effect = old.peers != new.peers || message.body == RaftBody::Removed;
        let is_outdated = term < current && !has_effect;
        if !is_outdated {
            return None;
        }
        Some(rejected(format!("Its term {term} is over: the currentTerm of {to} is {current}.")))
    }

    /// The verdict on a message that the receiver has acted on.
    fn verdict_by_kind(&self) -> Verdict {
        let Self { new, from, to, message, .. } = self;
        // A member of the group always reacts to a request: it answers, or its state changes. So a receiver that does
        // neither takes no part in the group.
        let is_silent = self.reply.is_none() && self.old == *new;

        match &message.body {
            RaftBody::PreVote { .. } | RaftBody::Vote { .. } | RaftBody::Append { .. }
                if is_silent =>
            {
                plain("Ignored", format!("{to} takes no part in the group at present."))
            }
            RaftBody::PreVote { last } => {
                let is_granted = self.reply == Some(RaftBody::PreVoteReply { granted: true });
                self.on_vote_request(*last, is_granted)
            }
            RaftBody::Vote { last, .. } => {
                let is_granted = match self.reply {
                    Some(RaftBody::VoteReply { granted }) => granted,
                    // The reply waits until the vote is on disk.
                    _ => new.vote == Some(self.sender),
                };
                self.on_vote_request(*last, is_granted)
            }
            RaftBody::PreVoteReply { granted } | RaftBody::VoteReply { granted } => {
                self.on_vote_reply(*granted)
            }
            RaftBody::Append { prev, entries, .. } => self.on_append(*prev, entries),
            RaftBody::AppendReply(outcome) => self.on_append_reply(*outcome),
            RaftBody::Heartbeat { .. } | RaftBody::Sleep { .. } | RaftBody::Commit { .. }
                if new.leader == Some(self.sender) =>
            {
                let timer = format!("{from} leads this term, so {to} restarts its election timer.");
                accepted("Accepted", timer + &self.commit_sentence())
            }
            RaftBody::HeartbeatReply { .. } if new.role == RaftRole::Leader => {
                accepted("Accepted", format!("{to} learns that {from} still follows it."))
            }
            _ => plain(
                "Delivered",
                format!("{to} is then a {}.{}", new.role.name(), self.commit_sentence()),
            ),
        }
    }

    /// The verdict on a request for a vote or a pre-vote, from a candidate whose log ends with `last`.
    fn on_vote_request(&self, last: EntryId, is_granted: bool) -> Verdict {
        let Self { new, from, to, message, .. } = self;
        let why_it_may_vote = match message.body {
            RaftBody::PreVote { .. } => format!("{to} no longer counts on a leader"),
            _ => format!("{to} has voted for nobody else in term {}", message.term.0),
        };

        match (is_granted, self.reason_to_refuse(last)) {
            (true, None) => accepted(
                "Granted",
                format!(
                    "{why_it_may_vote}, and the log of {from} is at least as up to date as its own."
                ),
            ),
            // Only with a safeguard switched off does a node vote although Raft forbids it. `Tone::Old`, the colour of
            // a stale value, marks the harm.
            (true, Some(reason)) => (Tone::Old.word("Granted"), format!("Yet {reason}.")),
            (false, Some(reason)) => rejected(sentence(&reason)),
            (false, None) if new.leader.is_some() => rejected(format!("{}.", self.leadership())),
            (false, None) => rejected(format!("{to} does not find the log of {from} new enough.")),
        }
    }

    /// Why Raft forbids a vote for the sender: the receiver has voted for another, or has a newer log.
    fn reason_to_refuse(&self, last: EntryId) -> Option<String> {
        let Self { old, to, message, .. } = self;

        if let Some(vote) = old.vote
            && old.term == message.term
            && vote != self.sender
        {
            let rival =
                if vote == old.me { "itself".into() } else { self.cluster.name_of(vote.node) };
            return Some(format!("{to} has voted for {rival} in term {}", message.term.0));
        }

        // Ids of entries compare by term first, and then by index, as Raft's rule demands.
        if old.last > last {
            let term = old.last.term.0;
            let index = old.last.index.0;
            return Some(format!(
                "the log of {to} is more up to date: it ends in term {term}, at index {index}"
            ));
        }
        None
    }

    /// The verdict on the answer to a request for a vote or a pre-vote.
    fn on_vote_reply(&self, is_granted: bool) -> Verdict {
        let Self { old, new, to, message, .. } = self;
        let (asking_role, noun) = match message.body {
            RaftBody::PreVoteReply { .. } => (RaftRole::PreCandidate, "pre-vote"),
            _ => (RaftRole::Candidate, "vote"),
        };
        if old.role != asking_role {
            return plain("Ignored", format!("{to} is not asking for {noun}s any more."));
        }

        let voters = old.membership.voters.len();
        let term = new.term.0;
        let votes_so_far =
            |votes: usize| format!("{to} then has {} of {voters}", count(votes as u64, noun));
        // A change of role clears the votes, so the count that has won is taken from the old state.
        let with_this_vote = votes_so_far(old.votes.len() + 1);

        match new.role {
            RaftRole::Leader => {
                accepted("Counted", format!("{with_this_vote}, and leads term {term}."))
            }
            // A pre-candidate has won its pre-vote.
            RaftRole::Candidate if asking_role == RaftRole::PreCandidate => accepted(
                "Counted",
                format!("{with_this_vote}, and starts an election in term {term}."),
            ),
            RaftRole::Follower => plain("Noted", format!("{to} gives up this attempt.")),
            _ if new.votes.len() > old.votes.len() => accepted(
                "Counted",
                format!("{}, and waits for more.", votes_so_far(new.votes.len())),
            ),
            _ if is_granted => plain("Ignored", format!("It adds no {noun} to this attempt.")),
            _ => plain(
                "Noted",
                format!("A refusal adds nothing, and {to} remains a {}.", asking_role.name()),
            ),
        }
    }

    /// The verdict on `entries` that follow the entry `prev`.
    fn on_append(&self, prev: EntryId, entries: &[Entry]) -> Verdict {
        let to = &self.to;
        let log = self.before.log();
        let index = prev.index.0;

        // `reply` is `None` if it waits for the disk. The entries were then accepted if the last one is in the log, or
        // in the snapshot that ends at `base`.
        let last = entries.last().map_or(prev, |entry| entry.id);
        let is_accepted = match self.reply {
            Some(RaftBody::AppendReply(outcome)) => matches!(outcome, Appended::UpTo(_)),
            _ => last.index <= self.new.base.index || self.after.log().matches(last),
        };

        // First say how the consistency check went, and then what changes in the log.
        let fact = match log.term(prev.index) {
            Some(term) if term == prev.term => {
                format!("{to} has an entry of prevLogTerm {} at prevLogIndex {index}", term.0)
            }
            Some(term) => format!(
                "The entry of {to} at prevLogIndex {index} is of term {}, not {}",
                term.0, prev.term.0
            ),
            None if prev.index < self.old.base.index => {
                format!("The snapshot of {to} covers prevLogIndex {index}")
            }
            None => format!("{to} has no entry at prevLogIndex {index}"),
        };
        if !is_accepted {
            return rejected(format!("{fact}."));
        }

        let mut added = entries
            .iter()
            .filter(|entry| !log.matches(entry.id) && self.after.log().matches(entry.id));
        let change = match added.next().map(|first| first.id.index) {
            None => "It needs no entry from this message.".into(),
            Some(first) if first <= self.old.last.index => {
                // The log had an entry at that index already.
                format!("It replaces its conflicting entries, from index {} on.", first.0)
            }
            Some(_) => format!("It appends up to index {}.", last.index.0),
        };
        accepted("Accepted", format!("{fact}. {change}{}", self.commit_sentence()))
    }

    /// The verdict on a follower's answer to an append.
    fn on_append_reply(&self, outcome: Appended) -> Verdict {
        let Self { old, new, from, to, .. } = self;
        let peer = match new.peers.iter().find(|peer| peer.replica == self.sender) {
            Some(peer) if new.role == RaftRole::Leader => peer,
            _ => return plain("Ignored", format!("{to} does not lead {from} any more.")),
        };
        if let Appended::Missing { .. } = outcome {
            return plain("Noted", format!("The nextIndex of {from} is then {}.", peer.next.0));
        }

        let matched = format!("The matchIndex of {from} is then {}.", peer.matched.0);
        // A leader commits only entries of its own term by counting their copies.
        let is_of_earlier_term =
            self.after.log().term(peer.matched).is_some_and(|term| term < new.term);
        let consequence = if new.commit > old.commit {
            self.commit_sentence()
        } else if peer.matched <= new.commit {
            " That entry is already committed.".into()
        } else if is_of_earlier_term {
            format!(" {to} does not commit that entry of an earlier term.")
        } else {
            " Too few have that entry on disk to commit it.".into()
        };
        accepted("Accepted", matched + &consequence)
    }

    /// A space and a sentence on the commit index, if that rises; otherwise nothing.
    fn commit_sentence(&self) -> String {
        if self.new.commit > self.old.commit {
            format!(" The commitIndex of {} rises to {}.", self.to, self.new.commit.0)
        } else {
            String::new()
        }
    }

    /// A clause that says whom the receiver takes for the leader.
    fn leadership(&self) -> String {
        match self.old.leader {
            Some(leader) if leader != self.old.me => {
                format!("{} still follows {}", self.to, self.cluster.name_of(leader.node))
            }
            _ => format!("{} is the leader", self.to),
        }
    }
}
