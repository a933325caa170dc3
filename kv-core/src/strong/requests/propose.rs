//! At the end of a turn, the leader of a shard appends the writes that it has gathered to the Raft log.

use bytes::Bytes;

use super::Operations;
use super::operation::{Phase, change_of};
use crate::model::error::{Invalid, RequestError};
use crate::model::id::ShardId;
use crate::model::message::CorrelationId;
use crate::model::message::raft::EntryId;
use crate::raft::{Group, ProposeError};
use crate::strong::Env;
use crate::strong::full_disk::SpaceGuard;
use crate::strong::shard::Shards;
use crate::strong::shard::proposals::{NotProposed, Proposal};

impl Operations {
    /// Appends the writes of this turn.
    pub(crate) fn propose_gathered(
        &mut self,
        env: &mut Env<'_>,
        shards: &mut Shards,
        space: &mut SpaceGuard,
    ) {
        let proposals = shards.next_proposals(env, |id| {
            let operation = self.open.get(&id)?;
            Some((change_of(operation)?, operation.bytes))
        });
        let mut bytes = 0;
        for Proposal { shard, correlation, command } in proposals {
            let result = propose(env, space, shard, command, &mut bytes);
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
            Err(NotProposed::Full) => {
                self.fail(env, id, RequestError::Full);
            }
            Err(NotProposed::NotLeader(leader)) => {
                self.on_failed_attempt(env, shards, id, false, leader)
            }
            // Until the successor stands, the sender would only send the value here again.
            Err(NotProposed::Busy)
                if env.groups.get(shard.group()).is_some_and(Group::is_handing_over) =>
            {
                self.retry_later(env, id);
            }
            Err(NotProposed::Busy) => self.on_failed_attempt(env, shards, id, false, None),
        }
    }
}

/// Appends a command to the log of a shard that this node leads. `pending` is the size of the commands
/// of this turn so far.
fn propose(
    env: &mut Env<'_>,
    space: &mut SpaceGuard,
    shard: ShardId,
    command: Bytes,
    pending: &mut u64,
) -> Result<EntryId, NotProposed> {
    let space = space.check(env, shard, &command, pending);
    let group = env.groups.touch(shard.group()).ok_or(NotProposed::Busy)?;
    space?;
    // A leader that has lost its vote steps down next, and would never learn the outcome.
    if !group.membership().is_voter(group.me()) {
        return Err(NotProposed::Busy);
    }
    group.propose(env.now.mono, command).map_err(|error| match error {
        ProposeError::NotLeader(leader) => NotProposed::NotLeader(leader.map(|leader| leader.node)),
        ProposeError::TooLarge => NotProposed::TooLarge,
        ProposeError::Busy | ProposeError::Stuck => NotProposed::Busy,
    })
}
