//! The follower role: storing entries, and asking the leader about reads.
//!
//! Only appending may cut the log, and only at the first entry that conflicts with the leader's log. A late
//! message with few entries therefore removes nothing.
//!
//! # Example
//!
//! `b/1` is the command `b`, from term 1. A new leader has the log `a/1 b/1 -/2`, and this follower has only `a/1`.
//! The leader first assumes that only its own empty entry is missing:
//!
//! ```text
//! the leader sends                            the follower answers       and then has
//! prev: index 2, term 1; entries: -/2         Missing, hint: index 1     a/1
//! prev: index 1, term 1; entries: b/1 -/2     UpTo(3)                    a/1 b/1 -/2
//! ```
//!
//! A follower with `a/1 b/1 c/1` accepts the first message. It has another term at index 3, so it cuts `c/1` off.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use super::core::{After, Core};
use super::{DropReason, RaftEvent, ReadError, ReadId};
use crate::model::id::{Index, Replica};
use crate::model::message::raft::{Appended, Entry, EntryId, RaftBody};
use crate::model::time::{Micros, Mono};
use crate::primitives::injected_bugs::{Bug, is_injected};
use crate::primitives::invariant;

/// A replica that neither leads nor wants to.
#[derive(Clone, Debug, Default)]
pub(super) struct Follower {
    /// Reads sent to the leader, by attempt, with the time at which they were sent.
    pending_reads: BTreeMap<u64, (ReadId, Mono)>,
    /// The last entry that is known to match the log of this term's leader.
    common: Index,
}

impl Follower {
    /// Handles entries from the leader of this term.
    pub(super) fn on_append(
        &mut self,
        core: &mut Core,
        from: Replica,
        prev: EntryId,
        entries: Vec<Entry>,
        commit: Index,
    ) {
        if !follows_on(core, prev, &entries) {
            core.event(RaftEvent::Dropped { from, reason: DropReason::ProtocolViolation });
            return;
        }
        let last = entries.last().map_or(prev, |entry| entry.id);
        if core.finds_conflict(prev, &entries) {
            return;
        }
        let outcome = if prev.index < core.commit && core.commit <= self.common {
            // This is a late message, from a leader that is known to have all committed entries.
            Appended::UpTo(core.commit)
        } else if prev.index < core.commit || core.log.matches(prev) {
            append_missing(core, entries);
            invariant!(last.index <= core.log.last().index, "a follower has what it acknowledges");
            self.common = self.common.max(last.index);
            core.commit_to(commit.min(last.index).max(core.commit));
            Appended::UpTo(last.index)
        } else {
            Appended::Missing { prev: prev.index, hint: core.log.may_agree(prev) }
        };
        core.send(from, After::Log, RaftBody::AppendReply(outcome));
    }

    /// Handles the commit index from the leader. It never exceeds what this log shares with the leader's
    /// log.
    pub(super) fn on_commit(&mut self, core: &mut Core, from: Replica, commit: Index) {
        if core.log.last().index < commit {
            // A replica that has left its group and returned has deleted its entries on purpose.
            let is_lost = core.former_last.index < commit;
            let reason =
                if is_lost { DropReason::EntriesLost } else { DropReason::ProtocolViolation };
            core.event(RaftEvent::Dropped { from, reason });
            return;
        }
        self.common = self.common.max(commit);
        core.commit_to(commit);
    }

    /// Asks the leader which entry must be applied before a client's read.
    pub(super) fn read(&mut self, core: &mut Core, now: Mono, id: ReadId) {
        let Some(leader) = core.leader else {
            core.out.reads.push_back((id, Err(ReadError::NoLeader)));
            return;
        };
        core.attempts += 1;
        let attempt = core.attempts;
        self.pending_reads.insert(attempt, (id, now));
        core.send(leader, After::State, RaftBody::Read { attempt });
    }

    /// Handles the leader's reply to a read.
    pub(super) fn on_read_reply(&mut self, core: &mut Core, now: Mono, attempt: u64, index: Index) {
        let Some((id, _)) = self.pending_reads.remove(&attempt) else { return };
        // A leader confirms reads only at an entry of its own term.
        let confirmed = EntryId { term: core.term, index };
        if checks_confirmed_entry() && core.finds_conflict(confirmed, &[]) {
            core.out.reads.push_back((id, Err(ReadError::NoLeader)));
            return;
        }
        core.await_applied(now, index, id);
        // The leader has committed up to `index`, so the entries that both logs share are committed too.
        core.commit_to(index.min(self.common));
    }

    /// Fails the reads that the leader has not answered in time.
    pub(super) fn give_up_old_reads(&mut self, core: &mut Core, now: Mono) {
        while let Some((_, (id, sent_at))) = self.pending_reads.first_key_value()
            && *sent_at + read_timeout(core) <= now
        {
            let id = *id;
            self.pending_reads.pop_first();
            core.out.reads.push_back((id, Err(ReadError::Unanswered)));
        }
    }

    /// Fails all reads that the leader has not answered.
    pub(super) fn give_up_reads(&mut self, core: &mut Core) {
        for (id, _) in core::mem::take(&mut self.pending_reads).into_values() {
            core.out.reads.push_back((id, Err(ReadError::Unanswered)));
        }
    }

    /// When the oldest of these reads fails.
    pub(super) fn next_read_deadline(&self, core: &Core) -> Option<Mono> {
        let (_, (_, sent_at)) = self.pending_reads.first_key_value()?;
        Some(*sent_at + read_timeout(core))
    }
}

/// An election takes two round trips, but a read up to three: to the leader, the round under way, and its own round.
fn read_timeout(core: &Core) -> Micros {
    Micros(core.limits.election_timeout.0.saturating_mul(3) / 2)
}

/// Whether these entries can follow `prev` in a log of this term.
fn follows_on(core: &Core, prev: EntryId, entries: &[Entry]) -> bool {
    let mut before = prev;
    prev.term <= core.term
        && entries.iter().all(|entry| {
            let follows = before.index.0.checked_add(1) == Some(entry.id.index.0)
                && before.term <= entry.id.term
                && entry.id.term <= core.term
                && entry.id.index.0 < INDEX_MAX
                && entry.payload.is_valid();
            before = entry.id;
            follows
        })
}

/// The limit for indexes in messages. No log ever gets this long, so a higher index is an error.
const INDEX_MAX: u64 = 1 << 60;

/// Appends the entries that the log lacks, and cuts the log at the first one that conflicts.
fn append_missing(core: &mut Core, entries: Vec<Entry>) {
    for entry in entries {
        if entry.id.index <= core.log.base().index || core.log.matches(entry.id) {
            if cuts_matching_entries() && core.commit < entry.id.index {
                core.cut(entry.id.index);
                core.push(entry);
            }
            continue;
        }
        if entry.id.index <= core.log.last().index {
            core.cut(entry.id.index);
        }
        core.push(entry);
    }
}

fn checks_confirmed_entry() -> bool {
    !is_injected(Bug::ReadBeforeFirstCommit)
}

fn cuts_matching_entries() -> bool {
    is_injected(Bug::MatchingSuffixCut)
}
