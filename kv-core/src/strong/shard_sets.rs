//! The shards of this node that need attention, by reason.
//!
//! These are sets and not flags of each replica, so that a turn costs nothing for idle shards.

use super::full_disk::Transferred;
use crate::collections::{Map, Set};
use crate::model::error::ReadFault;
use crate::model::id::ShardId;

/// A shard may be in any number of these sets.
#[derive(Clone, Debug, Default)]
pub(super) struct ShardSets {
    /// The shards for which reads or writes have gathered in this turn.
    pub(super) gathered: Set<ShardId>,
    /// The shards that need ticks, because something expires or history should go.
    pub(super) ticking: Set<ShardId>,
    /// The shards whose snapshot is being made or installed, chunk by chunk.
    pub(super) transferring: Set<ShardId>,
    /// The shards with data that could not be read in this turn.
    pub(super) unreadable: Map<ShardId, ReadFault>,
    /// The shards whose state is damaged or missing, until a snapshot replaces it.
    pub(super) damaged: Set<ShardId>,
    /// The shards whose Raft groups have removed this node, according to other replicas.
    pub(super) dismissed: Set<ShardId>,
    /// The shards whose leadership this node has transferred because its disk was full.
    pub(super) transferred: Map<ShardId, Transferred>,
}

impl ShardSets {
    /// Forgets a shard that leaves this node. It stays in `transferred`, which is about the disk.
    pub(super) fn remove(&mut self, shard: ShardId) {
        self.gathered.remove(&shard);
        self.ticking.remove(&shard);
        self.transferring.remove(&shard);
        self.unreadable.remove(&shard);
        self.damaged.remove(&shard);
        self.dismissed.remove(&shard);
    }
}
