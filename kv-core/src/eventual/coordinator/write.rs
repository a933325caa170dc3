//! How a coordinator writes: to its own log first, then to the other owners, until W nodes have the write on disk.
//!
//! A write is a *draft* until it is in the log. It must know which earlier writes it replaces. The client's *context*
//! lists those. If the client has sent no context, the coordinator first reads the key from a quorum. The write
//! then replaces what that read has found, and all that the coordinator itself holds by then.
//!
//! A single write has done that read before it gets here, and enters at `begin_write`. A *batch* writes several keys of
//! one partition together, and enters at `start_draft`. It starts a read for each key without a context, and waits as a
//! draft until all of these reads have ended.
//!
//! The local copy counts as confirmed at once. This is safe because the outbox holds the answer, and the messages to
//! the other owners, until the log is durable up to the write. [`write_quorum`](super::write_quorum) counts the
//! confirmations of the other owners.

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::mem;

use super::ActiveCoordinator;
use super::operation::{Operation, QuorumCall, State, call_and_state};
use super::plan::Plan;
use super::write_quorum::{QuorumWrite, is_optional_learner, owner_to_skip, reachable_quorums};
use crate::eventual::Outcome;
use crate::eventual::objects::poll_keys;
use crate::eventual::replica::changes::Failure;
use crate::model::id::NodeId;
use crate::model::message::CorrelationId;
use crate::model::request::ReplyLimit;
use crate::model::request::eventual::{Basis, EventualReply, EventualRequest, KeyWrite};
use crate::model::version::Context;
use crate::peers::Size;
use crate::requests::Origin;

/// Which earlier values a draft replaces.
pub(super) enum Replaced {
    /// Each of its writes has a context that says so, or the draft has the result of a read for it.
    AsInDraft,
    /// The draft is a single write without a context. It replaces what its read has found at a quorum.
    AsRead(Context),
}

impl ActiveCoordinator<'_, '_> {
    /// Writes at once, or first reads all keys that have no context, in parallel.
    pub(super) fn start_draft(
        &mut self,
        correlation: CorrelationId,
        call: QuorumCall,
        writes: Vec<KeyWrite>,
    ) {
        let options = call.plan.options(self.env.now.mono);
        let keys_to_read: Vec<_> = writes
            .iter()
            .enumerate()
            .filter(|(_, write)| reads_first(write))
            .map(|(index, write)| (index, write.key.clone()))
            .collect();

        let state =
            State::Draft { writes, read_contexts: BTreeMap::new(), receipt: self.new_receipt() };
        self.open.insert(correlation, Box::new(Operation { call, state }));
        if keys_to_read.is_empty() {
            return self.begin_write(correlation, Replaced::AsInDraft);
        }

        // The result of each read comes back to `on_read_for_batch`.
        for (index, key) in keys_to_read {
            let origin = Origin::Batch { correlation, write: index };
            self.start(origin, EventualRequest::Get { key, options }, ReplyLimit::ANY);
        }
    }

    /// Handles the result of the read for the write with this index in a batch. After the last read, writes the batch.
    pub(super) fn on_read_for_batch(
        &mut self,
        correlation: CorrelationId,
        index: usize,
        result: Outcome,
    ) {
        let Some((_, state)) = call_and_state(self.open, correlation) else { return };
        let State::Draft { writes, read_contexts, .. } = state else { return };

        match result {
            Ok(EventualReply::Read { context, .. }) => {
                read_contexts.insert(index, context);
                let reads = writes.iter().filter(|write| reads_first(write)).count();
                if read_contexts.len() == reads {
                    self.write_batch_when_at_hand(correlation);
                }
            }
            // If one read fails, the whole batch does.
            result => self.finish(correlation, result),
        }
    }

    /// Writes a batch whose reads have ended. A compaction may have moved its keys out of memory meanwhile. The batch
    /// then waits for the disk, and this is called again.
    pub(super) fn write_batch_when_at_hand(&mut self, correlation: CorrelationId) {
        let Some((call, State::Draft { writes, .. })) = call_and_state(self.open, correlation)
        else {
            return;
        };
        let keys = writes.iter().map(|write| &write.key);
        if poll_keys(self.env, keys, &mut call.waits).is_ready() {
            self.begin_write(correlation, Replaced::AsInDraft);
        }
    }

    /// Writes to the local copy, then asks the other owners to store the result.
    pub(super) fn begin_write(&mut self, correlation: CorrelationId, replaced: Replaced) {
        let Some((call, state)) = call_and_state(self.open, correlation) else { return };
        let State::Draft { writes, read_contexts, receipt } = state else { return };
        let Plan { partition, limits, .. } = call.plan;

        // Fail before anything is written if too few nodes can be reached.
        let quorums = match reachable_quorums(self.env, &call.plan) {
            Ok(quorums) => quorums,
            Err(error) => return self.finish(correlation, Err(error)),
        };

        let of_single_write = match replaced {
            Replaced::AsInDraft => None,
            Replaced::AsRead(context) => Some(context),
        };
        let seen = of_single_write.into_iter().chain(mem::take(read_contexts).into_values());
        let (written, at) = match self.replica.write(self.env, partition, writes, seen, limits) {
            Ok(written) => written,
            Err(Failure { error, unreadable }) => {
                // A damaged copy is fetched from the other owners. Meanwhile, one of them may take the write.
                if let Some(key) = unreadable {
                    self.restore(&key);
                }
                let refused_by = Vec::new();
                return self.forward_or_fail(correlation, error, refused_by);
            }
        };
        call.depends_on = call.depends_on.max(at);

        // Owners that are down get no write now. The coordinator keeps a *hint* for each: a note to send it the key
        // later. The same holds for an owner that is skipped because it is much slower than the others.
        let skipped = owner_to_skip(self.env, &call.plan);
        for (key, _) in &written.objects {
            self.hints.remember_for_unreachable_owners(self.env, partition, key);
            if let Some(owner) = skipped {
                self.hints.remember(self.env, owner, partition, core::slice::from_ref(key));
            }
        }

        let slow_learners: Vec<NodeId> = self
            .env
            .peers
            .holding_back(Size::of(call.value_bytes))
            .filter(|node| is_optional_learner(self.env, &call.plan, *node))
            .collect();

        let mut write = QuorumWrite::new(written, quorums, skipped, mem::take(receipt));
        write.ask(self.env, correlation, call, |node| {
            Some(node) != skipped && !slow_learners.contains(&node)
        });
        *state = State::Write(write);
        self.answer_write_if_decided(correlation);
    }
}

/// Whether a write has no context, so that a read must find out what it replaces.
pub(super) fn reads_first(write: &KeyWrite) -> bool {
    write.basis == Basis::ReadFirst
}
