//! Answers reads, scans and watches from the state of a shard.
//!
//! A linearizable read waits until this replica has applied everything that was committed when the read
//! arrived (Ongaro's dissertation, 6.4). A stale read is answered at once. Reads that arrive in the same
//! turn share a round.

use alloc::vec::Vec;

use super::{Env, Strong};
use crate::model::error::{ReadFault, Unavailable};
use crate::model::limit::Limit;
use crate::model::message::CorrelationId;
use crate::model::message::strong::StrongRefusal;
use crate::model::request::strong::{StrongReply, StrongRequest};
use crate::storage::PASSED_MAX;
use crate::storage::disk::Disk;

/// The approximate maximum size of the records in one answer.
const PAGE_BYTES: Limit = Limit { usual: 1 << 20, lowest: 64 };

impl Strong {
    /// Answers an operation from the applied entries. A watch without changes continues to wait.
    pub(super) fn read<D: Disk>(&mut self, env: &mut Env<'_, D>, correlation: CorrelationId) {
        let Some(operation) = self.operations.get(&correlation) else { return };
        let Some(replica) = self.replicas.get_mut(&operation.shard) else { return };
        let (revision, page_bytes) =
            (replica.state.applied(), env.settings.limit(PAGE_BYTES) as u64);
        let reply = match &operation.request {
            StrongRequest::Get { key, .. } => replica
                .state
                .get(key, replica.clock.at(self.now), env.store, &*env.disk)
                .map(|record| StrongReply::Value { record, revision }),
            StrongRequest::Scan { prefix, after, limit, .. } => replica
                .state
                .scan(
                    (prefix, after.as_deref()),
                    (*limit, page_bytes, env.settings.limit(PASSED_MAX)),
                    replica.clock.at(self.now),
                    env.store,
                    &*env.disk,
                )
                .map(|(records, next)| StrongReply::Page { records, next, revision }),
            StrongRequest::Watch { prefix, after: Some(after), limit, .. } => {
                match replica.feed.since(*after, prefix, (*limit, page_bytes)) {
                    Ok((changes, _)) if changes.is_empty() && *limit > 0 => {
                        replica.watches.insert(prefix, correlation);
                        return;
                    }
                    Ok((changes, more)) => {
                        let upto = match changes.last() {
                            Some(last) if more => last.revision,
                            Some(_) => revision,
                            None => *after,
                        };
                        Ok(StrongReply::Changes { changes, upto })
                    }
                    Err(error) => {
                        self.try_next_replica(env, correlation, self.me, error);
                        return;
                    }
                }
            }
            StrongRequest::Watch { after: None, .. } => {
                Ok(StrongReply::Changes { changes: Vec::new(), upto: revision })
            }
            StrongRequest::Write { .. }
            | StrongRequest::OpenSession { .. }
            | StrongRequest::Leader { .. } => return,
        };
        let shard = operation.shard;
        let reply = match reply {
            Ok(reply) => operation.room.check(reply.bytes()).map(|()| reply).map_err(Into::into),
            Err(fault) => {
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
