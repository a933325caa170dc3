//! Recovery of shards whose state is damaged on this node.
//!
//! The leader of the shard sends a snapshot. If the damaged node is itself the leader, it first transfers
//! its leadership. Until the snapshot is installed, the other replicas serve the shard. If there are none,
//! this node serves what it can still read.

use super::leaders::transfer_leadership;
use super::snapshot::Transfer;
use super::{Env, Strong};
use crate::model::error::ReadFault;
use crate::model::event::EventKind;
use crate::model::id::{FileId, ShardId};
use crate::storage::Store;
use crate::storage::disk::Disk;

impl Strong {
    /// Marks the shards that have some of their current state in a damaged table.
    pub fn mark_damaged_file(&mut self, file: FileId, store: &Store) {
        self.mark_damaged(|start, end| store.uses_file(file, start, end));
    }

    /// Marks the shards that may have lost changes because a compaction could not read them.
    pub fn mark_lost_changes(&mut self, store: &Store) {
        self.mark_damaged(|start, end| store.has_suspects(start, end));
    }

    /// Marks the shards whose key range is damaged.
    fn mark_damaged(&mut self, is_damaged: impl Fn(&[u8], &[u8]) -> bool) {
        for shard in self.replicas.keys() {
            let (start, end) = Self::range(*shard);
            if is_damaged(&start, &end) {
                self.shards.damaged.insert(*shard);
            }
        }
    }

    /// Marks a shard as damaged if its state is corrupt. If only the disk has failed, it is read again
    /// later.
    pub(super) fn mark_if_corrupt(&mut self, shard: ShardId, fault: &ReadFault) {
        if fault.is_damage() {
            self.shards.damaged.insert(shard);
        }
    }

    /// Requests a snapshot for each damaged shard, or transfers its leadership if this node leads it.
    pub(super) fn recover_damaged<D: Disk>(&mut self, env: &mut Env<'_, D>) {
        while let Some((shard, fault)) = self.shards.unreadable.pop_first() {
            self.mark_if_corrupt(shard, &fault);
        }
        for shard in self.shards.damaged.clone() {
            let Some(group) = env.groups.get(shard.group()) else {
                self.shards.damaged.remove(&shard);
                continue;
            };
            let is_waiting =
                self.replicas.get(&shard).is_some_and(|replica| replica.awaits_snapshot);
            if group.is_leader() {
                let reachable = env.reachable;
                transfer_leadership(env, shard, |node| reachable.contains(&node));
            } else if group.leader().is_some() && group.to_install().is_none() && !is_waiting {
                env.groups.request_snapshot(shard.group());
                self.stop_serving(env, shard);
                env.out.event(EventKind::ShardDamaged(shard));
            }
        }
    }

    /// Stops serving a shard until a snapshot replaces its state. The operations that wait here are sent to
    /// other replicas.
    pub(super) fn stop_serving<D: Disk>(&mut self, env: &mut Env<'_, D>, shard: ShardId) {
        self.save_watch_positions(shard);
        let Some(replica) = self.replicas.get_mut(&shard) else { return };
        replica.awaits_snapshot = true;
        replica.transfer.release(env.store);
        replica.transfer = Transfer::default();
        let waiting = replica.take_waiting();
        self.shards.transferring.remove(&shard);
        self.shards.gathered.remove(&shard);
        for (correlation, in_doubt) in waiting {
            self.on_failed_attempt(env, correlation, in_doubt, None);
        }
    }
}
