//! Restores this node's copy of a key that turns out to be [damaged](crate::eventual::replica::damaged_keys).
//!
//! A *restore* is a read of all other owners, whose merged result is stored instead of returned. Requests for the key
//! wait meanwhile, and continue when it ends. The restore runs like a client's `Get`, but its origin is `Nobody`, so no
//! reply is sent. Like any operation, it is identified by its correlation id.
//!
//! Damage shows when a copy is loaded. So this file also has the two steps that load a copy for another node,
//! [`ActiveCoordinator::store_or_restore`] and [`ActiveCoordinator::fetch_or_restore`]. They start a restore if the
//! copy cannot be read.

use bytes::Bytes;

use super::operation::{Operation, Phase, Purpose, QuorumCall, Read, State, call_and_state};
use super::plan::Plan;
use super::{ActiveCoordinator, Timeout};
use crate::eventual::objects::load;
use crate::eventual::replica::answers::Sender;
use crate::eventual::replica::changes::Failure;
use crate::model::id::LogPosition;
use crate::model::message::CorrelationId;
use crate::model::message::eventual::Refusal;
use crate::model::request::ReplyLimit;
use crate::model::request::eventual::{EventualRequest, QuorumOptions};
use crate::model::version::Object;
use crate::requests::Origin;

impl ActiveCoordinator<'_, '_> {
    /// Starts to restore a key that this node should hold but cannot read. Does nothing if the key is being restored
    /// already, or too many others are.
    pub(crate) fn restore(&mut self, key: &Bytes) {
        if !self.replica.restores.may_begin(key) {
            return;
        }

        let request = EventualRequest::Get { key: key.clone(), options: QuorumOptions::default() };
        let Ok((call, _)) = QuorumCall::new(
            self.env,
            Origin::Nobody,
            &request,
            Timeout::AsRequested,
            ReplyLimit::ANY,
        ) else {
            return;
        };

        // Other keys may be damaged, too. Building the Merkle tree again reads the whole partition, and finds them.
        self.replica.rebuild_tree(call.plan.partition);
        let correlation = self.replica.new_correlation();
        self.replica.restores.begin(key.clone(), correlation);
        self.start_read(correlation, call, Purpose::Restore);
    }

    /// Merges objects into the local copies, all or none. Restores a copy that cannot be read.
    pub(crate) fn store_or_restore(
        &mut self,
        objects: &[(Bytes, Object)],
    ) -> Result<LogPosition, Refusal> {
        self.replica.store_merged(self.env, objects).map_err(|Failure { error, unreadable }| {
            if let Some(key) = unreadable {
                self.restore(&key);
            }
            error
        })
    }

    /// Sends the local copy to another coordinator. If the copy cannot be read, the coordinator waits for its restore.
    /// The fetch is refused if no restore has begun, or too many coordinators wait already.
    pub(crate) fn fetch_or_restore(
        &mut self,
        sender: Sender,
        key: &Bytes,
        reply_limit: Option<ReplyLimit>,
        digest: Option<u64>,
    ) {
        let answered = self.replica.on_fetch(self.env, sender, key, reply_limit, digest);
        if answered.is_ok() {
            return;
        }

        self.restore(key);
        let is_waiting = self.replica.restores.wait(key, sender);
        if !is_waiting {
            self.replica.refuse_fetch(self.env, sender, key, Refusal::Unreadable);
        }
    }

    /// Stores the merged answers of all other owners, and continues the requests that have waited for the key.
    pub(super) fn end_restore(&mut self, correlation: CorrelationId, merged: &Object) {
        let Some(operation) = self.open.remove(&correlation) else { return };
        let Plan { key, partition, .. } = operation.call.plan;
        // The restore was cancelled if the key has been written since, because the answers may lack that write.
        let Some(waiting) = self.replica.restores.end(&key, correlation) else { return };

        // If the copy has become readable again, it may hold writes that nobody else has. So merge instead of
        // replacing.
        let stored = match load(self.env, partition, &key) {
            Ok(_) => self.store_or_restore(&[(key.clone(), merged.clone())]),
            Err(_) => self.replica.replace_damaged(self.env, partition, &key, merged),
        };
        if stored.is_err() {
            return; // The disk is full. The next request for the key starts again.
        }

        // The size limits and digests of the waiting requests were not kept, so each gets the whole copy.
        for sender in waiting {
            let no_digest = None;
            self.fetch_or_restore(sender, &key, Some(ReplyLimit::ANY), no_digest);
        }
        self.resume_reads(&key);
    }

    /// Continues the reads of this node that lack its own copy of a key.
    fn resume_reads(&mut self, key: &Bytes) {
        let lacks_own_copy = |operation: &Operation| {
            operation.call.plan.key == *key
                && matches!(operation.state, State::Read(Read { phase: Phase::Asking, .. }))
                && !operation.is_restore()
                && operation.call.readers.awaits(self.replica.id())
        };
        for correlation in self.open.select(|operation| lacks_own_copy(operation)) {
            let Some((call, _)) = call_and_state(self.open, correlation) else { continue };
            let Ok(found) = load(self.env, call.plan.partition, key) else { return };
            call.add_own_copy(self.replica, found);
            self.continue_read(correlation);
        }
    }
}
