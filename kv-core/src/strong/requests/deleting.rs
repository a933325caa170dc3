//! Holds back the answer to a transaction until it is known how many keys it has deleted.
//!
//! A large delete takes effect at once, but its keys are counted while later entries remove them. So the node with the
//! client asks the shard until that is done. The transaction gets its timeout anew whenever the shard has come further.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::ops::ControlFlow;

use super::Answer;
use super::operation::unknown_outcome;
use crate::model::id::Revision;
use crate::model::message::strong::StrongRefusal;
use crate::model::request::strong::{Effect, Listing, Outcome, StrongReply};
use crate::model::time::{Micros, Mono};

/// The outcome of a transaction whose counts are incomplete.
#[derive(Clone, Debug)]
pub(super) struct Deleting {
    outcome: Outcome,
    /// The latest progress that the shard has reported.
    progress: u64,
    timeout: Micros,
    deadline: Mono,
}

/// The answer for the client, or what must go on waiting.
pub(super) type Next = ControlFlow<Answer, Box<Deleting>>;

impl Deleting {
    /// Takes the result of a client's request, which had this timeout.
    pub(super) fn begin(result: Answer, now: Mono, timeout: Micros) -> Next {
        let Ok(StrongReply::Outcome(mut outcome)) = result else { return Next::Break(result) };
        if incomplete(&mut outcome).next().is_none() {
            return Next::Break(Ok(StrongReply::Outcome(outcome)));
        }
        Next::Continue(Box::new(Self { outcome, progress: 0, timeout, deadline: now + timeout }))
    }

    /// What to ask the shard about, and until when.
    pub(super) fn awaited(&self) -> (Revision, Mono) {
        (self.outcome.revision, self.deadline)
    }

    /// Takes the answer of the shard.
    pub(super) fn on_answer(mut self: Box<Self>, result: Answer, now: Mono) -> Next {
        let unknown = || StrongRefusal::Error(unknown_outcome());
        match result {
            Ok(StrongReply::Deletion { counts: Some(counts), .. }) => {
                return Next::Break(self.complete(counts).ok_or_else(unknown));
            }
            Ok(StrongReply::Deletion { progress, .. }) if self.progress < progress => {
                (self.progress, self.deadline) = (progress, now + self.timeout);
            }
            _ => {}
        }
        if now < self.deadline { Next::Continue(self) } else { Next::Break(Err(unknown())) }
    }

    /// Adds what later entries have removed. `None` if the shard no longer knows all of that.
    fn complete(mut self, counts: Vec<u64>) -> Option<StrongReply> {
        if incomplete(&mut self.outcome).count() != counts.len() {
            return None;
        }
        for (listing, count) in incomplete(&mut self.outcome).zip(counts) {
            (listing.count, listing.more) = (listing.count + count, false);
        }
        Some(StrongReply::Outcome(self.outcome))
    }
}

fn incomplete(outcome: &mut Outcome) -> impl Iterator<Item = &mut Listing> {
    outcome.effects.iter_mut().filter_map(|effect| match effect {
        Effect::Delete(listing) if listing.more => Some(listing),
        _ => None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn outcome(count: u64, more: bool) -> Answer {
        let effects = [Effect::Delete(Listing { records: Vec::new(), count, more })].into();
        Ok(StrongReply::Outcome(Outcome { revision: Revision(5), effects }))
    }

    /// The answer after some reports of the shard, each with its time. The timeout is 10.
    fn after(reports: &[(u64, Option<&[u64]>, u64)]) -> Option<Answer> {
        let mut next = Deleting::begin(outcome(3, true), Mono(0), Micros(10));
        for &(at, counts, progress) in reports {
            let report = Ok(StrongReply::Deletion { counts: counts.map(Vec::from), progress });
            next = next.continue_value().unwrap().on_answer(report, Mono(at));
        }
        next.break_value()
    }

    #[test]
    fn a_delete_waits_for_as_long_as_the_shard_makes_progress() {
        let (steps, unknown) =
            ([(9, None, 1), (18, None, 2)], StrongRefusal::Error(unknown_outcome()));
        assert_eq!(after(&steps), None);
        assert_eq!(after(&[steps[0], steps[1], (27, Some(&[7]), 3)]), Some(outcome(10, false)));
        assert_eq!(after(&[steps[0], (19, None, 1)]), Some(Err(unknown.clone())));
        assert_eq!(after(&[(1, Some(&[]), 9)]), Some(Err(unknown)));
    }
}
