//! The commit index of each shard, noted in the store now and then.
//!
//! Raft does not need that, because a leader tells its followers. But a replica that restarts without a majority would
//! apply nothing beyond its tables, and stale reads would miss everything since the last flush.

use alloc::vec::Vec;

use super::{Env, Strong};
use crate::format;
use crate::format::keys::COMMITS;
use crate::format::strong::NotedCommit;
use crate::model::id::{Index, ShardId};
use crate::storage::disk::Disk;
use crate::storage::{Batch, Store};

impl Strong {
    /// Writes the indexes that have grown. If that fails, the earlier ones are still true.
    pub fn note_commits<D: Disk>(&mut self, env: &mut Env<'_, D>) {
        let mut batch = Batch::default();
        for (shard, replica) in self.replicas.iter_mut() {
            let applied = replica.state.applied();
            if replica.noted_commit < applied && !env.store.is_full() {
                replica.noted_commit = applied;
                batch.put_record(commit_key(*shard), &NotedCommit(applied));
            }
        }
        if !batch.is_empty() {
            let _ = env.store.apply(&batch, env.disk);
        }
    }
}

/// The index that was last noted for a shard. Zero if none can be read, which is always safe.
pub(super) fn noted(shard: ShardId, store: &Store, disk: &impl Disk) -> Index {
    let bytes = store.peek(&commit_key(shard), disk).ok().flatten();
    bytes.and_then(|bytes| format::decode(&bytes).ok()).map_or(Index(0), |NotedCommit(index)| index)
}

pub(super) fn commit_key(shard: ShardId) -> Vec<u8> {
    [COMMITS, &shard.0.to_be_bytes()[..]].concat()
}
