//! Holds back the answer to a transaction until it is known how many keys it has deleted.
//!
//! A large delete takes effect at once, but its keys are counted while later entries remove them. So the node with the
//! client asks the shard until that is done. The transaction gets its timeout anew whenever the shard has come further.

use alloc::boxed::Box;
use alloc::vec::Vec;

use super::operation::{Operation, unknown_outcome};
use super::{Answer, Operations};
use crate::model::message::CorrelationId;
use crate::model::message::strong::StrongRefusal;
use crate::model::request::ReplyLimit;
use crate::model::request::strong::{Effect, Listing, Outcome, StrongReply, StrongRequest};
use crate::requests::Origin;
use crate::strong::Env;

/// The outcome of a transaction whose counts are incomplete.
#[derive(Clone, Debug)]
pub(super) struct Deleting {
    outcome: Outcome,
    /// The latest progress that the shard has reported.
    progress: u64,
}

impl Operations {
    /// Returns the result that an operation ends with. `None` if another operation waits for the counts in its place.
    pub(super) fn await_counts(
        &mut self,
        env: &Env<'_>,
        id: CorrelationId,
        result: Answer,
    ) -> Option<Answer> {
        let unknown = || Some(Err(StrongRefusal::Error(unknown_outcome())));
        let operation = self.open.get_mut(&id)?;
        let Operation { origin, shard, timeout, mut deadline, .. } = **operation;
        let deleting = match (operation.deleting.take(), result) {
            (None, Ok(StrongReply::Outcome(mut outcome)))
                if matches!(origin, Origin::Client(_)) =>
            {
                if incomplete(&mut outcome).next().is_none() {
                    return Some(Ok(StrongReply::Outcome(outcome)));
                }
                deadline = env.now.mono + timeout;
                Box::new(Deleting { outcome, progress: 0 })
            }
            (None, result) => return Some(result),
            (Some(deleting), Ok(StrongReply::Deletion { counts: Some(counts), .. })) => {
                return deleting.complete(counts).map(Ok).or_else(unknown);
            }
            (Some(mut deleting), Ok(StrongReply::Deletion { progress, .. }))
                if deleting.progress < progress =>
            {
                (deleting.progress, deadline) = (progress, env.now.mono + timeout);
                deleting
            }
            (Some(deleting), _) => deleting,
        };
        let request = StrongRequest::Deletion { shard, revision: deleting.outcome.revision };
        let next = Operation::new(env, origin, request, Some(timeout), ReplyLimit::ANY).ok();
        let is_awaited = env.now.mono < deadline && origin != Origin::Nobody;
        let Some(next) = next.filter(|_| is_awaited) else { return unknown() };
        self.forget(id);
        let id = self.open.new_correlation();
        self.open.insert(id, Box::new(Operation { deadline, deleting: Some(deleting), ..next }));
        self.retry_later(env, id);
        None
    }
}

impl Deleting {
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
