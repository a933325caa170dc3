//! How operations enter the Raft groups of their shards.
//!
//! Writes and reads gather during a turn of the shell. When the turn ends, [`Strong::submit`] appends the
//! writes to the shard's log and starts one round for all reads. Later, [`apply`](super::apply) takes what
//! is committed. The Raft groups of all shards share one write and one sync
//! ([`Groups`](crate::raft::groups::Groups)).

use alloc::vec::Vec;

use super::{Env, Strong};
use crate::model::id::{Epoch, ShardId};

impl Strong {
    /// Passes the writes and reads that have gathered to the Raft groups of their shards. They are written
    /// and sent when the groups settle. Then reviews who votes, and returns the shards that have just reached their
    /// placement, each with its epoch.
    pub fn submit(&mut self, env: &mut Env<'_>) -> Vec<(ShardId, Epoch)> {
        self.shards.set_now(env.now.mono);
        if self.turn_ended {
            self.operations.propose_gathered(env, &mut self.shards, &mut self.space);
        }
        self.shards.propose_ticks(env);
        if self.turn_ended {
            self.shards.start_rounds(env);
        }
        self.placement.review_voters(env, &self.shards)
    }
}
