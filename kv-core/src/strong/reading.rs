//! Answers reads, ranges and watches from the state of a shard.
//!
//! A linearizable read waits until this replica has applied everything that was committed when the read
//! arrived (Ongaro's dissertation, 6.4). A stale read is answered at once. Reads that arrive in the same
//! turn share a round.

use alloc::vec::Vec;

use super::feed::Feed;
use super::state::{Failure, View, fitting};
use super::{Env, Strong, store_key};
use crate::model::auth::KeyRange;
use crate::model::error::{ReadFault, Unavailable};
use crate::model::id::{LogPosition, Revision};
use crate::model::limit::Limit;
use crate::model::message::CorrelationId;
use crate::model::message::strong::StrongRefusal;
use crate::model::request::strong::{KeyChange, LeaseAction, Range, StrongReply, StrongRequest};
use crate::storage::PASSED_MAX;
use crate::storage::disk::Disk;

/// The approximate maximum size of the records in one answer.
const PAGE_BYTES: Limit = Limit { usual: 1 << 20, lowest: 64 };

impl Strong {
    /// Answers an operation from the applied entries. A watch without changes continues to wait.
    pub(super) fn read<D: Disk>(&mut self, env: &mut Env<'_, D>, correlation: CorrelationId) {
        let Some(operation) = self.operations.get_mut(&correlation) else { return };
        let Some(replica) = self.replicas.get_mut(&operation.shard) else { return };
        if let StrongRequest::Pin { shard, .. } = operation.request {
            // Applied entries are already durable.
            let cursor =
                env.pins.pin(self.now, store_key::saved(shard), LogPosition::START, env.store);
            return self.finish(env, correlation, Ok(StrongReply::Pinned(cursor)));
        }
        let mut reader = Reader {
            view: replica.state.view(replica.clock.at(self.now), env.store, &*env.disk),
            feed: &replica.feed,
            revision: replica.state.revision(),
            bytes_max: env.settings.limit(PAGE_BYTES) as u64,
            patience: env.settings.limit(PASSED_MAX),
        };
        let reply = reader.answer(&operation.request);
        if let (
            StrongRequest::Watch { keys, after: Some(after), limit: 1.., waits: true, .. },
            Ok(StrongReply::Changes { changes, upto }),
        ) = (&mut operation.request, &reply)
            && changes.is_empty()
            && reader.revision <= *upto
        {
            *after = *upto;
            replica.watches.insert(&keys.prefix(), correlation);
            return;
        }
        let shard = operation.shard;
        let reply = match reply.and_then(|reply| fitting(reply, operation.room)) {
            Ok(reply) => Ok(reply),
            Err(Failure::Refused(error)) => Err(error),
            Err(Failure::Unreadable(fault)) => {
                env.out.event((&fault).into());
                if env.layout.holders(shard).count() > 1 {
                    // Another replica answers, and this one will get a snapshot.
                    self.shards.unreadable.insert(shard, fault);
                    self.on_failed_attempt(env, correlation, false, None);
                    return;
                }
                Err(match fault {
                    ReadFault::Unreadable(fault) => {
                        Unavailable::OnlyCopyUnreadable(fault.into()).into()
                    }
                    ReadFault::Undecodable(_) => fault.into(),
                })
            }
        };
        self.finish(env, correlation, reply.map_err(StrongRefusal::Error));
    }
}

/// A replica, with the limits of one answer.
struct Reader<'a, D> {
    view: View<'a, D>,
    feed: &'a Feed,
    revision: Revision,
    bytes_max: u64,
    patience: usize,
}

impl<D: Disk> Reader<'_, D> {
    fn answer(&mut self, request: &StrongRequest) -> Result<StrongReply, Failure> {
        let revision = self.revision;
        Ok(match request {
            StrongRequest::Get { key, .. } => {
                StrongReply::Value { record: self.view.get(key)?, revision }
            }
            StrongRequest::Range { range, .. } => {
                let (listing, next) = self.view.part(range, self.bytes_max, self.patience)?;
                StrongReply::Part { listing, next, revision }
            }
            StrongRequest::Scan { prefix, after, limit, .. } => {
                let keys = KeyRange::of_prefix(prefix);
                let keys = after.as_ref().map_or_else(|| keys.clone(), |after| keys.after(after));
                let range =
                    Range { limit: Some((*limit).into()), counts: false, ..Range::of(keys) };
                let (listing, next) = self.view.part(&range, self.bytes_max, self.patience)?;
                let last =
                    listing.records.last().filter(|_| listing.more).map(|(key, _)| key.clone());
                StrongReply::Page { records: listing.records, next: last.or(next), revision }
            }
            StrongRequest::Transact { transaction, .. } => {
                StrongReply::Outcome(self.view.transact(transaction)?)
            }
            StrongRequest::Lease { id, action, scope } => {
                let lists_keys = *action == LeaseAction::Inspect { keys: true };
                StrongReply::Lease { lease: self.view.inspect(*id, lists_keys, scope)?, revision }
            }
            StrongRequest::Leases { after, .. } => {
                StrongReply::Leases { ids: self.view.leases(*after)?, revision }
            }
            StrongRequest::Watch { after: None, .. } => {
                StrongReply::Changes { changes: Vec::new(), upto: revision }
            }
            StrongRequest::Watch { after: Some(after), limit: 0, .. } => {
                self.view.check_watch(*after)?;
                StrongReply::Changes { changes: Vec::new(), upto: *after }
            }
            StrongRequest::Watch { keys, previous, after: Some(after), limit, .. } => {
                let (mut changes, upto) =
                    match self.feed.since(*after, keys, (*limit, self.bytes_max)) {
                        Some((changes, upto)) => (changes, upto.unwrap_or(revision)),
                        None => self.view.changes(
                            keys,
                            *after,
                            (*limit, self.bytes_max, self.patience),
                        )?,
                    };
                let cut_at = if *previous { self.add_previous(&mut changes)? } else { None };
                StrongReply::Changes { changes, upto: cut_at.unwrap_or(upto).max(*after) }
            }
            StrongRequest::Write { .. }
            | StrongRequest::OpenSession { .. }
            | StrongRequest::Leader { .. }
            | StrongRequest::Compact { .. }
            | StrongRequest::Advance { .. }
            | StrongRequest::Pin { .. }
            | StrongRequest::MoveLeader { .. } => unreachable!("only reads are routed here"),
        })
    }

    /// Adds the replaced records to changes. If these fill an answer, drops the later revisions, and returns the last
    /// one that is left.
    fn add_previous(&mut self, changes: &mut Vec<KeyChange>) -> Result<Option<Revision>, Failure> {
        let mut bytes = 0;
        for number in 0..changes.len() {
            let last = number.checked_sub(1).map(|last| changes[last].revision);
            if self.bytes_max <= bytes && last < Some(changes[number].revision) {
                changes.truncate(number);
                return Ok(last);
            }
            changes[number].previous = self.view.previous(&changes[number])?;
            bytes += changes[number].previous.as_ref().map_or(0, |it| it.value.len() as u64);
        }
        Ok(None)
    }
}
