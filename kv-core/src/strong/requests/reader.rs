//! Answers reads, ranges and watches from the entries that a replica has applied.
//!
//! The caller has made sure that the replica is recent enough. A [`Reader`] then turns one request into one reply. It
//! never blocks: if a block is not in memory, the read is pending, and runs again from its start once the block is.
//! Replies are limited in size, so a client continues a long range or watch with further requests.
//!
//! Records come from the `View` of the shard's state. A watch gets its changes from the *feed*, which has the latest
//! ones in memory, or else from the *history* on disk. It gets whole revisions, unless one is too large. Such a
//! revision is *divided*, and the client fetches it in parts with `ChangesOf`.

use alloc::vec::Vec;
use core::task::Poll;

use bytes::Bytes;

use crate::model::auth::KeyRange;
use crate::model::error::{ReadFault, RequestError};
use crate::model::event::EventKind;
use crate::model::id::Revision;
use crate::model::limit::Limit;
use crate::model::request::strong::{LeaseAction, Range, StrongReply, StrongRequest};
use crate::model::time::Mono;
use crate::storage::{PASSED_MAX, Waits};
use crate::strong::Env;
use crate::strong::command::first_portion;
use crate::strong::prefetch::{expect_lookups_of_read, has_missed};
use crate::strong::shard::replica::ShardReplica;
use crate::strong::shard::watch_feed::Feed;
use crate::strong::state::{Bounds, Failure, State, View, WorkLimit};

/// The approximate maximum size of the records in one answer.
const PAGE_BYTES: Limit = Limit { usual: 1 << 20, lowest: 64 };

/// The most changes in one answer, whatever a watch asks for. A whole revision may have more.
const CHANGES_MAX: usize = 16_384;

/// A replica, with the limits of one answer.
pub(super) struct Reader<'a> {
    view: View<'a>,
    feed: &'a Feed,
    state: &'a State,
    bounds: Bounds,
}

impl<'a> Reader<'a> {
    /// Answers a read. If it is pending, it must be tried again with the same `waits`. The outer error is a fault of
    /// this replica's disk, and the inner one is a refusal that every replica would give.
    pub(super) fn poll(
        env: &mut Env<'_>,
        replica: &'a ShardReplica,
        now: Mono,
        request: &StrongRequest,
        waits: &mut Waits,
    ) -> Poll<Result<Result<StrongReply, RequestError>, ReadFault>> {
        let state = replica.state();
        // A read that has waited repeatedly gets smaller bounds, so that all its blocks fit into memory at once.
        // `events` limits how much a read may examine, including what it does not return. A revision larger than
        // `undivided_max` is divided.
        let bounds = Bounds {
            changes: waits.step_size(CHANGES_MAX) as u32,
            bytes: waits.step_size(env.settings.limit(PAGE_BYTES)) as u64,
            events: waits.step_size(env.settings.limit(PASSED_MAX)),
            undivided_max: first_portion(env),
        };

        // `work_limit` limits how many keys a transaction may examine. `attempt` runs the closure with a disk that
        // fails instead of waiting. If a block was missing, it drops the result, requests the block, and is pending.
        let mut work_limit = WorkLimit::of(env.settings);
        let result = env.store.attempt(waits, &*env.disk, |store, disk| {
            let mut view = state.view(replica.log_time(now), store, disk);
            view.work_limit = work_limit;
            let mut reader = Reader { view, feed: &replica.feed, state, bounds };
            let result = Failure::split(reader.answer(request));
            // Copy the limit back, because the view has noted in it whether the read came near it.
            work_limit = reader.view.work_limit;

            // A block was not in memory. Name all keys of the request, so that their blocks are fetched side by side.
            if has_missed(&result) {
                expect_lookups_of_read(state.shard(), request, store, disk)?;
            }
            result
        });

        if work_limit.is_near_limit() {
            env.out.event(EventKind::LargeTransaction);
        }
        result
    }

    fn answer(&mut self, request: &StrongRequest) -> Result<StrongReply, Failure> {
        let revision = self.state.revision();
        Ok(match request {
            StrongRequest::Get { key, .. } => {
                StrongReply::Value { record: self.view.get(key)?, revision }
            }
            StrongRequest::Range { range, .. } => {
                let (listing, next) =
                    self.view.read_part(range, self.bounds.bytes, self.bounds.events)?;
                StrongReply::Part { listing, next, revision }
            }
            StrongRequest::Scan { prefix, after, limit, .. } => {
                self.scan(prefix, after.as_ref(), *limit)?
            }
            StrongRequest::Transact { transaction, .. } => {
                // Only a transaction that writes nothing is answered here.
                StrongReply::Outcome(self.view.transact(transaction)?)
            }
            StrongRequest::Lease { id, action, scope } => {
                let lists_keys = *action == LeaseAction::Inspect { keys: true };
                StrongReply::Lease { lease: self.view.inspect(*id, lists_keys, scope)?, revision }
            }
            StrongRequest::Leases { after, .. } => {
                StrongReply::Leases { ids: self.view.leases(*after)?, revision }
            }
            // Without a starting point, a watch only asks for the current revision.
            StrongRequest::Watch { after: None, .. } => {
                StrongReply::Changes { changes: Vec::new(), upto: revision }
            }
            // With a limit of zero, a watch only asks whether the changes after its starting point are still kept.
            StrongRequest::Watch { after: Some(after), limit: 0, .. } => {
                self.view.check_watch(*after)?;
                StrongReply::Changes { changes: Vec::new(), upto: *after }
            }
            StrongRequest::Watch { keys, previous, after: Some(after), limit, .. } => {
                self.watch(keys, *previous, *after, *limit)?
            }
            &StrongRequest::ChangesOf { ref keys, previous, revision, from, .. } => {
                let (mut changes, next) =
                    self.view.changes_of(keys, revision, from, previous, self.bounds)?;
                if previous {
                    // All these changes belong to one revision, so `add_previous` drops none of them.
                    self.view.add_previous(&mut changes, self.bounds.bytes)?;
                }
                StrongReply::ChangesOf { changes, next }
            }
            StrongRequest::Deletion { revision, .. } => self.state.deletion_progress(*revision),
            StrongRequest::Write { .. }
            | StrongRequest::OpenSession { .. }
            | StrongRequest::OpenSessionFor { .. }
            | StrongRequest::Leader { .. }
            | StrongRequest::Compact { .. }
            | StrongRequest::Advance { .. }
            | StrongRequest::Pin { .. }
            | StrongRequest::MoveLeader { .. } => unreachable!("only reads are routed here"),
        })
    }

    /// Reads a page of the keys with a prefix.
    fn scan(
        &mut self,
        prefix: &Bytes,
        after: Option<&Bytes>,
        limit: u32,
    ) -> Result<StrongReply, Failure> {
        let mut keys = KeyRange::of_prefix(prefix);
        if let Some(after) = after {
            keys = keys.after(after);
        }
        let range = Range { limit: Some(limit.into()), counts: false, ..Range::of(keys) };
        let (listing, last_examined) =
            self.view.read_part(&range, self.bounds.bytes, self.bounds.events)?;

        // If the page has `limit` records, the next one begins after its last record. If the scan ran out of bytes or
        // work first, the next page begins after the last key examined. At the end of the prefix, `next` is `None`.
        let next = match listing.records.last() {
            Some((key, _)) if listing.more => Some(key.clone()),
            _ => last_examined,
        };
        Ok(StrongReply::Page { records: listing.records, next, revision: self.state.revision() })
    }

    /// Reads the changes after a revision: from the feed if it has them, and else from the history. With
    /// `with_previous`, each change also gets the record that it has replaced.
    fn watch(
        &mut self,
        keys: &KeyRange,
        with_previous: bool,
        after: Revision,
        limit: u32,
    ) -> Result<StrongReply, Failure> {
        let bounds = Bounds { changes: self.bounds.changes.min(limit), ..self.bounds };
        // `upto` is the revision up to which `changes` is complete. The client continues after it.
        let (mut changes, upto) = match self.feed.since(after, keys, bounds.changes, bounds.bytes) {
            Some((changes, upto)) => (changes, upto.unwrap_or_else(|| self.state.revision())),
            None => match self.view.changes(keys, after, bounds)? {
                StrongReply::Changes { changes, upto } => (changes, upto),
                divided => return Ok(divided),
            },
        };

        let cut_at = if with_previous {
            // The feed may have changes that the history has lost, and only the history has the replaced records.
            if let Some(first) = changes.first() {
                self.view.check_watch(first.revision.previous())?;
            }
            self.view.add_previous(&mut changes, self.bounds.bytes)?
        } else {
            None
        };
        // This replica may not have reached `after` yet. The client must never be told to continue from before it.
        let upto = cut_at.unwrap_or(upto).max(after);
        Ok(StrongReply::Changes { changes, upto })
    }
}
