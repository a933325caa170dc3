//! The linearizable reads that wait on a replica.
//!
//! Such a read waits until this replica has applied everything that was committed when the read arrived
//! (Ongaro's dissertation, 6.4). Reads that arrive in the same turn share a *round*, which asks the leader for
//! that entry.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;

use crate::model::id::{Index, PrefetchId};
use crate::model::message::CorrelationId;
use crate::model::time::Mono;
use crate::storage::Waits;

/// The maximum number of read rounds in progress. Reads that arrive meanwhile share the next round.
const ROUNDS_MAX: usize = 4;

/// How many parts of divided revisions are read at one instant. Each takes milliseconds, and all watches of a large delete
/// ask at once.
const PARTS_MAX: u32 = 4;

#[derive(Clone, Debug, Default)]
pub(crate) struct Reads {
    /// The reads that wait for the next round.
    queued: Vec<CorrelationId>,
    rounds: BTreeMap<u64, Vec<CorrelationId>>,
    /// The confirmed rounds, each with the entry that must be applied first.
    confirmed: VecDeque<(Index, Vec<CorrelationId>)>,
    /// The reads that wait for a block, each with the entry that was applied when it could have been answered.
    cold: BTreeMap<PrefetchId, Vec<(Index, CorrelationId)>>,
    /// When the last part was asked for, and how many were then.
    parts: (Mono, u32),
}

impl Reads {
    pub(super) fn push(&mut self, correlation: CorrelationId) {
        self.queued.push(correlation);
    }

    pub(super) fn has_queued(&self) -> bool {
        !self.queued.is_empty()
    }

    /// Starts a round for the queued reads. Returns false if there are none, or if they must wait.
    pub(super) fn start_round(&mut self, round: u64) -> bool {
        let may_start = self.has_queued() && self.rounds.len() < ROUNDS_MAX;
        if may_start {
            self.rounds.insert(round, core::mem::take(&mut self.queued));
        }
        may_start
    }

    /// Ends a round, and returns the reads that can be answered now. If the leader has not named the entry that is
    /// `needed`, returns those that have failed. `None` if there is no such round.
    pub(super) fn end_round(
        &mut self,
        round: u64,
        needed: Option<Index>,
        applied: Index,
    ) -> Option<Vec<CorrelationId>> {
        let reads = self.rounds.remove(&round)?;
        let Some(needed) = needed else { return Some(reads) };
        self.confirmed.push_back((needed, reads));
        Some(self.take_answerable(applied))
    }

    /// Returns the reads that can be answered from the applied entries.
    pub(crate) fn take_answerable(&mut self, applied: Index) -> Vec<CorrelationId> {
        let mut correlations = Vec::new();
        while let Some((_, round)) = self.confirmed.pop_front_if(|(index, _)| *index <= applied) {
            correlations.extend(round);
        }
        correlations
    }

    /// Whether a part of a divided revision may be read now.
    pub(crate) fn admit_part(&mut self, now: Mono) -> bool {
        self.parts = (now, if self.parts.0 == now { self.parts.1 + 1 } else { 1 });
        self.parts.1 <= PARTS_MAX
    }

    /// Puts aside an operation that needs the entries up to `applied`.
    pub(crate) fn await_disk(&mut self, waits: Waits, applied: Index, operation: CorrelationId) {
        let read = waits.awaited().expect("pending work awaits a read");
        self.cold.entry(read).or_default().push((applied, operation));
    }

    /// Forgets the operations that have ended while they waited for the disk.
    pub(crate) fn forget_ended(&mut self, is_open: impl Fn(CorrelationId) -> bool) {
        self.cold.retain(|_, operations| {
            operations.retain(|(_, operation)| is_open(*operation));
            !operations.is_empty()
        });
    }

    /// Returns the reads that have waited for a block. If a snapshot is replacing the state, they wait for that, too.
    pub(crate) fn on_prefetched(&mut self, id: PrefetchId, applied: Index) -> Vec<CorrelationId> {
        let Some(reads) = self.cold.remove(&id) else { return Vec::new() };
        for (needed, read) in reads.into_iter().rev() {
            self.confirmed.push_front((needed, alloc::vec![read]));
        }
        self.take_answerable(applied)
    }

    /// Removes and returns all waiting reads.
    pub(crate) fn take_all(&mut self) -> Vec<CorrelationId> {
        let rounds = core::mem::take(&mut self.rounds).into_values();
        let confirmed = core::mem::take(&mut self.confirmed).into_iter().map(|(_, round)| round);
        let cold = core::mem::take(&mut self.cold).into_values().flatten().map(|(_, read)| read);
        rounds.chain(confirmed).flatten().chain(cold).chain(self.queued.drain(..)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_read_waits_for_its_own_round_and_then_for_the_entry() {
        let mut reads = Reads::default();
        reads.push(7);
        assert!(reads.start_round(1));
        reads.push(8);
        assert_eq!(reads.end_round(1, Some(Index(5)), Index(4)), Some(Vec::new()));
        assert_eq!(reads.take_answerable(Index(5)), [7]);
        assert_eq!(reads.take_all(), [8]);
    }
}
