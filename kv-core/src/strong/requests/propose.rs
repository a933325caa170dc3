//! At the end of a turn, the leader of a shard appends the writes that it has gathered to the Raft log.
//!
//! Appending them together lets them share messages and a sync. Each write is first checked for disk space, and then
//! *proposed* to the Raft group of its shard. If the group accepts it, the write waits for the commit of its entry.
//! Otherwise nothing has changed, and the write either fails or is tried again, perhaps at another node.
//!
//! A *turn* is one round in which the node handles its inputs. An *attempt* is one try to have a leader take a write.

use bytes::Bytes;

use super::operation::{Phase, change_of};
use super::operations::Operations;
use crate::model::error::{Invalid, RequestError};
use crate::model::id::ShardId;
use crate::model::message::CorrelationId;
use crate::model::message::raft::EntryId;
use crate::raft::{Group, ProposeError};
use crate::strong::Env;
use crate::strong::full_disk::SpaceGuard;
use crate::strong::shard::proposals::{NotProposed, Proposal};
use crate::strong::shard::{Failed, Shards};

impl Operations {
    /// Appends the writes of this turn.
    pub(crate) fn propose_gathered(
        &mut self,
        env: &mut Env<'_>,
        shards: &mut Shards,
        space: &mut SpaceGuard,
    ) {
        // The shards know their gathered writes only by id. The closure looks up the change and the size of each.
        let proposals = shards.next_proposals(env, |id| {
            let operation = self.open.get(&id)?;
            Some((change_of(env, operation)?, operation.bytes))
        });

        let mut pending_bytes = 0;
        for Proposal { shard, correlation, command } in proposals {
            let result = propose(env, space, shard, command, &mut pending_bytes);
            self.on_proposed(env, shards, correlation, result);
        }
    }

    /// Handles the result of appending a command to the log of its shard.
    fn on_proposed(
        &mut self,
        env: &mut Env<'_>,
        shards: &mut Shards,
        id: CorrelationId,
        result: Result<EntryId, NotProposed>,
    ) {
        let Some(operation) = self.open.get_mut(&id) else { return };
        let shard = operation.shard;

        match result {
            Ok(entry) => {
                operation.phase = Phase::InLog;
                if let Some(replica) = shards.get_mut(shard) {
                    replica.proposals.on_appended(entry, id);
                }
            }
            Err(NotProposed::TooLarge) => self.fail(env, id, Invalid::EntrySize.into()),
            Err(NotProposed::Full) => self.fail(env, id, RequestError::Full),
            Err(NotProposed::NotLeader(leader)) => {
                self.on_failed_attempt(env, shards, id, Failed::WithoutEffect, leader);
            }
            // This leader is handing over, so let the write wait here. If it were refused, the node that has forwarded
            // it would only send the value here again, because it knows of no other leader yet.
            Err(NotProposed::Busy)
                if env.groups.get(shard.group()).is_some_and(Group::is_handing_over) =>
            {
                self.retry_later(env, id);
            }
            Err(NotProposed::Busy) => {
                self.on_failed_attempt(env, shards, id, Failed::WithoutEffect, None)
            }
        }
    }
}

/// Appends a command to the log of a shard that this node leads. `pending_bytes` is the size of the commands of this
/// turn so far, and grows if there is space for this one.
fn propose(
    env: &mut Env<'_>,
    space: &mut SpaceGuard,
    shard: ShardId,
    command: Bytes,
    pending_bytes: &mut u64,
) -> Result<EntryId, NotProposed> {
    // A check that fails may begin to hand over the leadership. So its error is returned only after `touch` has marked
    // the group as active, which makes the node send the group's messages.
    let space_checked = space.check(env, shard, &command, pending_bytes);
    let group = env.groups.touch(shard.group()).ok_or(NotProposed::Busy)?;
    space_checked?;

    // A leader that has been removed from the voters is about to step down, and would never learn the outcome.
    if !group.membership().is_voter(group.me()) {
        return Err(NotProposed::Busy);
    }

    group.propose(env.now.mono, command).map_err(|error| match error {
        ProposeError::NotLeader(leader) => NotProposed::NotLeader(leader.map(|leader| leader.node)),
        ProposeError::TooLarge => NotProposed::TooLarge,
        ProposeError::Busy | ProposeError::Stuck => NotProposed::Busy,
    })
}
