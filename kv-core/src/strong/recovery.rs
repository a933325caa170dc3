//! Recovery of shards whose state is damaged on this node, or [differs](crate::checks) from that of the others.
//!
//! The leader of the shard sends a snapshot. If the damaged node is itself the leader, it first transfers
//! its leadership. Until the snapshot is installed, the other replicas serve the shard. If there are none,
//! this node serves what it can still read.

use alloc::vec::Vec;

use super::leaders::transfer_leadership;
use super::snapshot::Transfer;
use super::{Env, Strong};
use crate::model::error::ReadFault;
use crate::model::event::EventKind;
use crate::model::id::{FileId, Index, ShardId};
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

    /// Stops the replicas that a check has found wrong or doubtful.
    pub(super) fn follow_checks<D: Disk>(&mut self, env: &mut Env<'_, D>) {
        self.shards.damaged.extend(env.checks.differing().filter_map(ShardId::of_group));
        for shard in env.checks.take_stopped().into_iter().filter_map(ShardId::of_group) {
            if let Some(group) = env.groups.touch(shard.group()) {
                group.withdraw_snapshot();
            }
            self.drop_work(env, shard);
        }
    }

    /// Serves the checks of the shards that have no entry left to apply.
    pub(super) fn digest_idle_shards<D>(&self, env: &mut Env<'_, D>) {
        for shard in env.checks.waiting().filter_map(ShardId::of_group).collect::<Vec<_>>() {
            if let Some(group) = env.groups.get(shard.group())
                && env.groups.unapplied(shard.group()) == 0
            {
                let applied = group.applied();
                self.digest_if_wanted(env, shard, applied);
            }
        }
    }

    /// Lets a check hash the state, if it waits for the entry that was applied last.
    pub(super) fn digest_if_wanted<D>(&self, env: &mut Env<'_, D>, shard: ShardId, applied: Index) {
        let Some(at) = env.checks.wanted_at(shard.group()).filter(|at| *at <= applied) else {
            return;
        };
        let Some(group) = env.groups.get(shard.group()) else { return };
        let is_there = self.replicas.get(&shard).is_some_and(|replica| {
            at == applied && replica.state.applied() <= at && !replica.awaits_snapshot
        });
        if is_there && !group.is_installing() && !self.shards.damaged.contains(&shard) {
            let (start, end) = Self::range(shard);
            env.checks.digest_range(group, (&start, &end), env.store);
        } else {
            env.checks.digest_value(group, None);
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
                let successor = env.checks.successor(group, env.reachable).map(|it| it.node);
                transfer_leadership(env, shard, |node| Some(node) == successor);
            } else if group.leader().is_some() && !group.is_installing() && !is_waiting {
                env.groups.request_snapshot(shard.group());
                self.stop_serving(env, shard);
                if !env.checks.is_stopped(shard.group()) {
                    env.out.event(EventKind::ShardDamaged(shard));
                }
            }
        }
    }

    /// Stops serving a shard until a snapshot replaces its state.
    pub(super) fn stop_serving<D: Disk>(&mut self, env: &mut Env<'_, D>, shard: ShardId) {
        if let Some(replica) = self.replicas.get_mut(&shard) {
            replica.awaits_snapshot = true;
        }
        self.drop_work(env, shard);
    }

    /// Ends the transfers of a shard, and sends the operations that wait here to other replicas.
    fn drop_work<D: Disk>(&mut self, env: &mut Env<'_, D>, shard: ShardId) {
        self.save_watch_positions(shard);
        let Some(replica) = self.replicas.get_mut(&shard) else { return };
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
