//! The writes that wait on the leader of a shard: first for the end of the turn, then for the commit of their entries.
//!
//! This file knows a write only by its id. During a turn of the shell, the write is *queued*. When the turn ends,
//! `next_proposals` encodes the queued writes of all shards as commands. The caller *proposes* each to its Raft group,
//! which appends it to the log. The caller then reports the new entry with `on_appended`.
//!
//! A later leader may overwrite that entry. So when an entry is committed at the same index, its term tells whether it
//! is the write or another one.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;

use bytes::Bytes;

use super::Shards;
use crate::model::id::{Index, NodeId, ShardId, Term};
use crate::model::message::CorrelationId;
use crate::model::message::raft::EntryId;
use crate::model::request::strong::Condition;
use crate::model::settings::Settings;
use crate::primitives::invariant;
use crate::strong::Env;
use crate::strong::command::{
    Change, Command, CommandLimits, SMALL_VALUE_BYTES_MAX, first_portion,
};
use crate::strong::full_disk::is_out_of_space;
use crate::strong::state::WorkLimit;

/// The approximate size of the writes that enter the logs in one turn. They are written as one batch.
const TURN_BYTES: u64 = 16 << 20;

/// The waiting writes of one shard.
#[derive(Clone, Debug, Default)]
pub(crate) struct Proposals {
    /// The writes that wait for the end of the turn.
    queued: VecDeque<CorrelationId>,
    /// The writes that wait for their commit, by the index of their entry, and with the term in which they were
    /// proposed.
    in_log: BTreeMap<Index, (Term, CorrelationId)>,
}

/// Why a command was not appended to a log. Nothing changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NotProposed {
    /// This node is not the leader. Contains the leader, if it is known.
    NotLeader(Option<NodeId>),
    /// The command is too long for a log.
    TooLarge,
    /// The disks are full.
    Full,
    /// The log cannot accept the command now.
    Busy,
}

/// A command for the log of a shard, with the operation that it belongs to.
pub(crate) struct Proposal {
    pub(crate) shard: ShardId,
    pub(crate) correlation: CorrelationId,
    pub(crate) command: Bytes,
}

impl Shards {
    /// Queues a write, and adds its shard to `gathered`, the shards that have work for the end of the turn.
    pub(crate) fn queue_write(&mut self, shard: ShardId, correlation: CorrelationId) {
        let Some(replica) = self.replicas.get_mut(&shard) else { return };
        replica.proposals.push(correlation);
        self.gather(shard);
    }

    /// Takes queued writes up to `TURN_BYTES`, and returns their commands. `change_of` gives the change that a write
    /// makes and its size, or `None` if the write has ended meanwhile.
    pub(crate) fn next_proposals(
        &mut self,
        env: &Env<'_>,
        change_of: impl Fn(CorrelationId) -> Option<(Change, u64)>,
    ) -> Vec<Proposal> {
        let mut proposals = Vec::new();
        let mut bytes = 0;
        for shard in &self.gathered {
            invariant!(self.replicas.contains_key(shard), "a removed shard has no queued work");
            let Some(replica) = self.replicas.get_mut(shard) else { continue };
            let stamp = replica.stamp(env.now);
            // On full disks, a delete must free space, so it keeps no copy of the old values.
            let keeps_history = !is_out_of_space(env, *shard);

            while bytes < TURN_BYTES
                && let Some(correlation) = replica.proposals.pop()
            {
                let Some((change, size)) = change_of(correlation) else { continue };
                bytes += size;

                // The command carries the leader's limits, so all replicas apply it alike, whatever their settings.
                // `first_portion` is how much of a large delete the command does by itself.
                let limits = CommandLimits {
                    portion: first_portion(env),
                    work_limit: work_limit_for(&change, env.settings),
                    small_bytes_max: env.settings.limit(SMALL_VALUE_BYTES_MAX) as u32,
                };
                let command = Command { stamp, keeps_history, change }.encode_for_client(limits);
                proposals.push(Proposal { shard: *shard, correlation, command });
            }
        }
        proposals
    }
}

/// How many keys a change may involve, by the setting `transaction_keys_max`. A low setting must not refuse plain puts
/// and deletes, so a write without conditions gets at least the default limit.
fn work_limit_for(change: &Change, settings: &Settings) -> WorkLimit {
    let limit = WorkLimit::of(settings);
    if let Change::Write { operations, .. } = change
        && operations.iter().all(|operation| operation.condition == Condition::Any)
    {
        return limit.at_least_usual();
    }
    limit
}

impl Proposals {
    fn push(&mut self, correlation: CorrelationId) {
        self.queued.push_back(correlation);
    }

    fn pop(&mut self) -> Option<CorrelationId> {
        self.queued.pop_front()
    }

    pub(super) fn has_queued(&self) -> bool {
        !self.queued.is_empty()
    }

    pub(crate) fn on_appended(&mut self, entry: EntryId, correlation: CorrelationId) {
        self.in_log.insert(entry.index, (entry.term, correlation));
    }

    /// Removes the write that was appended at the index of a committed entry. Returns its id, and whether the committed
    /// entry is that write.
    pub(super) fn take_at(&mut self, entry: EntryId) -> Option<(CorrelationId, bool)> {
        let (term, correlation) = self.in_log.remove(&entry.index)?;
        Some((correlation, term == entry.term))
    }

    /// Removes the writes in the log up to and including an index, once a snapshot has replaced their entries. Their
    /// outcome is then unknown.
    pub(crate) fn take_upto(&mut self, upto: Index) -> impl Iterator<Item = CorrelationId> + use<> {
        let later = self.in_log.split_off(&upto.next());
        core::mem::replace(&mut self.in_log, later).into_values().map(|(_, write)| write)
    }

    /// Removes all writes: those that are queued, and those in the log.
    pub(super) fn take_all(&mut self) -> (VecDeque<CorrelationId>, Vec<CorrelationId>) {
        let Self { queued, in_log } = core::mem::take(self);
        (queued, in_log.into_values().map(|(_, write)| write).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_is_committed_only_if_the_entry_at_its_index_has_its_term() {
        let entry = |term, index| EntryId { term: Term(term), index: Index(index) };
        let mut proposals = Proposals::default();
        (1..=3).for_each(|index| proposals.on_appended(entry(1, index), 10 + index));
        assert!(proposals.take_upto(Index(1)).eq([11]));
        assert_eq!(proposals.take_at(entry(1, 2)), Some((12, true)));
        assert_eq!(proposals.take_at(entry(2, 3)), Some((13, false)));
    }
}
