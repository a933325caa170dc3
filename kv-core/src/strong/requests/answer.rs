//! The last step of an operation: it leaves the table, and its outcome goes to the client or to the node that has asked.

use super::deleting::{Deleting, Next};
use super::operation::{Operation, Phase, unknown_outcome};
use super::outgoing::lane_of_answer;
use super::{Answer, Operations};
use crate::model::error::RequestError;
use crate::model::id::LogPosition;
use crate::model::message::strong::{StrongMessage, StrongRefusal};
use crate::model::message::{CorrelationId, Lane};
use crate::model::request::strong::StrongRequest;
use crate::model::request::{Reply, ReplyLimit};
use crate::requests::Origin;
use crate::strong::Env;
use crate::strong::shard::Shards;
use crate::strong::shard::replica::Woken;
use alloc::boxed::Box;

impl Operations {
    /// Answers the operations that have waited for an entry.
    pub(crate) fn on_applied(&mut self, env: &mut Env<'_>, shards: &mut Shards, woken: Woken) {
        match woken.write {
            Some((write, Some(answer))) => {
                self.finish(env, write, answer.map_err(StrongRefusal::Error))
            }
            // Another entry is committed at this index, so this one never can be.
            Some((write, None)) => self.on_failed_attempt(env, shards, write, false, None),
            None => {}
        }
        for read in woken.reads {
            self.read(env, shards, read);
        }
        for watch in woken.watches {
            self.set_watch_position(watch, woken.before);
            self.read(env, shards, watch);
        }
    }

    /// Answers an operation and removes it.
    pub(super) fn finish(&mut self, env: &mut Env<'_>, id: CorrelationId, result: Answer) {
        let Some(result) = self.await_counts(env, id, result) else { return };
        let Some(operation) = self.open.get(&id) else { return };
        let in_doubt = operation.doubts > 0 && operation.has_effect();
        // An error of the last attempt says nothing about earlier ones that may have taken effect.
        let result = result.map_err(|refusal| match refusal {
            StrongRefusal::Error(error) if in_doubt && !operation.is_final(&error) => {
                StrongRefusal::Error(unknown_outcome())
            }
            refusal => refusal,
        });
        let origin = operation.origin;
        let lane = match origin {
            Origin::Peer(to, _) => lane_of_answer(env, operation, to, &result),
            _ => Lane::Bulk,
        };
        self.forget(id);
        self.answer(env, origin, lane, result);
    }

    /// Returns the result that an operation ends with. `None` if another one waits for a large delete in its place.
    fn await_counts(&mut self, env: &Env<'_>, id: CorrelationId, result: Answer) -> Option<Answer> {
        let operation = self.open.get_mut(&id)?;
        let Operation { origin: origin @ Origin::Client(_), shard, timeout, .. } = **operation
        else {
            return Some(result);
        };
        let next = match operation.deleting.take() {
            Some(deleting) => deleting.on_answer(result, env.now.mono),
            None => Deleting::begin(result, env.now.mono, timeout),
        };
        let deleting = match next {
            Next::Break(result) => return Some(result),
            Next::Continue(deleting) => deleting,
        };
        let (revision, deadline) = deleting.awaited();
        let request = StrongRequest::Deletion { shard, revision };
        let Ok(poll) = Operation::new(env, origin, request, None, ReplyLimit::ANY) else {
            return Some(Err(StrongRefusal::Error(unknown_outcome())));
        };
        self.forget(id);
        let id = self.open.new_correlation();
        self.open.insert(id, Box::new(Operation { deadline, deleting: Some(deleting), ..poll }));
        self.retry_later(env, id);
        None
    }

    pub(super) fn fail(&mut self, env: &mut Env<'_>, id: CorrelationId, error: RequestError) {
        self.finish(env, id, Err(StrongRefusal::Error(error)));
    }

    pub(super) fn forget(&mut self, id: CorrelationId) -> Option<Box<Operation>> {
        let operation = self.open.remove(&id)?;
        self.watches -= usize::from(operation.is_watch());
        for attempt in &operation.overdue {
            self.attempts.remove(attempt);
        }
        if let Phase::Forwarded(_, attempt, _) = operation.phase {
            self.attempts.remove(&attempt);
        }
        if let Phase::Waiting(at) | Phase::Forwarded(.., Some(at)) = operation.phase {
            self.retries.remove(&(at, id));
        }
        Some(operation)
    }

    pub(super) fn answer(&mut self, env: &mut Env<'_>, origin: Origin, lane: Lane, result: Answer) {
        match origin {
            Origin::Batch { .. } | Origin::Nobody => {}
            Origin::Client(id) => {
                let result = result.map(Reply::Strong).map_err(|refusal| match refusal {
                    StrongRefusal::Error(error) => error,
                    StrongRefusal::NotHere(_) => RequestError::Busy,
                });
                // Applied entries are already durable, so the answer need not wait for a sync.
                env.out.reply(id, LogPosition::START, result);
            }
            Origin::Peer(node, correlation) => {
                self.outgoing.push(
                    node,
                    lane,
                    StrongMessage::Answer { correlation, result: result.map(Box::new) },
                );
            }
        }
    }
}
