//! The last step of a read or write that this node coordinates: the outcome goes to whoever waits for it.
//!
//! That is the operation's *origin*: a client, a node that has forwarded the request, or a batch that reads one of its
//! keys before it writes. Some work outlasts the answer. A read stays open while late answers may reveal stale
//! replicas, and a write leaves behind a list of the owners that have yet to confirm it.

use super::ActiveCoordinator;
use super::operation::{Operation, Phase, State};
use crate::eventual::Outcome;
use crate::model::error::RequestError;
use crate::model::message::CorrelationId;
use crate::requests::{Answer, Origin};

impl ActiveCoordinator<'_, '_> {
    /// Answers a request that was not started. If it is a read for a batch, the whole batch fails.
    pub(super) fn refuse(&mut self, origin: Origin, error: RequestError) {
        match origin {
            Origin::Batch { correlation, .. } => self.finish(correlation, Err(error)),
            _ => Answer::Eventual(Err(error)).send(self.env.out, origin),
        }
    }

    /// Answers an operation and forgets it, unless late answers may still reveal stale replicas.
    pub(super) fn finish(&mut self, correlation: CorrelationId, result: Outcome) {
        let Some(operation) = self.open.get_mut(&correlation) else { return };
        debug_assert!(!operation.is_answered(), "an operation is answered only once");
        let Operation { call, state } = &mut **operation;

        // If this is a read for a batch, keep its result. `on_read_for_batch` passes it to the batch at the end of this
        // function, once the read is marked as answered or forgotten.
        let for_batch = match call.origin {
            Origin::Batch { correlation, write } => Some((correlation, write, result.clone())),
            _ => None,
        };

        // The answer waits until the log is durable. If the disk hangs, the client gets a timeout soon after its
        // deadline.
        call.origin.limit_wait(
            self.env.out,
            call.depends_on,
            call.plan.deadline,
            self.env.settings,
        );
        call.answer(self.env.out, result);

        match state {
            // Some replicas have yet to answer, and read repair must update those that turn out to be stale.
            State::Read(read) if call.awaits_readers(self.env.peers.reachable()) => {
                read.phase = Phase::Answered;
                // The read stays open without its client, whose request id may then be used again.
                if let Origin::Client(id) = call.origin {
                    self.open.detach(id);
                }
            }
            State::Write(write) => {
                // An owner that does not confirm its copy in time gets a *hint*: a note to send it the write later.
                self.unconfirmed.track(self.env, correlation, &call.plan, write, self.hints);
                self.forget(correlation);
            }
            _ => self.forget(correlation),
        }

        if let Some((batch, write, result)) = for_batch {
            self.on_read_for_batch(batch, write, result);
        }
    }

    /// Removes an operation without answering it. If it was restoring a damaged key, another restore may then begin.
    pub(super) fn forget(&mut self, correlation: CorrelationId) {
        if let Some(operation) = self.open.remove(&correlation)
            && operation.is_restore()
        {
            self.replica.restores.end(&operation.call.plan.key, correlation);
        }
    }
}
