//! Removes log entries and received snapshot chunks once the state that they produce is in tables.

use alloc::vec::Vec;

use super::{Env, Strong};
use crate::collections::Set;
use crate::injected_bugs::{Bug, is_injected};
use crate::model::id::{Index, ShardId};
use crate::model::memory;

/// Unless the disk is full, a log is emptied only once its size divided by this has been deleted.
const LOG_PER_DEAD: u64 = 8;

impl Strong {
    /// Compacts the logs of shards that have become idle before their state was in tables.
    pub fn compact_logs<D>(&mut self, env: &mut Env<'_, D>) {
        for shard in self.shards().collect::<Vec<_>>() {
            self.compact_log(env, shard);
        }
    }

    /// Compacts the log of a shard if it is long, or holds many values that have been deleted since.
    pub(super) fn compact_log<D>(&mut self, env: &mut Env<'_, D>, shard: ShardId) {
        let shards = self.replicas.len() as u64;
        let Some(group) = env.groups.get(shard.group()) else { return };
        let Some(replica) = self.replicas.get_mut(&shard) else { return };
        let (is_long, bytes) = (group.log_is_long(), group.log().bytes());
        // Replicas that are down may need a snapshot afterwards, so a few deletes are no reason.
        let is_worthwhile = env.store.is_worth_reclaiming(replica.freed * shards)
            && (bytes / LOG_PER_DEAD <= replica.freed || env.store.is_full());
        if is_worthwhile && replica.empty_log_at.is_none() {
            (replica.freed, replica.empty_log_at) = (0, Some(replica.state.applied()));
        }
        if !is_long && !group.has_installed_chunks() && replica.empty_log_at.is_none() {
            return;
        }
        let in_tables =
            Index(env.store.flushed_position(replica.state.stream()).unwrap_or_default());
        // A full replica may never have room for the deleted values. A snapshot without them is its way out.
        let unneeded = group.unneeded(env.now.mono, in_tables.min(group.applied()), env.full);
        let empties = replica.empty_log_at.take_if(|at| *at <= unneeded).is_some();
        // A full replica may wait for the log to be emptied, so that must not depend on later writes.
        if replica.empty_log_at.is_some_and(|at| in_tables < at)
            && group.is_leader()
            && !env.full.is_empty()
            && !env.store.is_full()
            && replica.flush_requested_at.replace(in_tables) != Some(in_tables)
        {
            env.store.flush();
        }
        if !is_long && !group.has_installed_chunks() && !empties {
            return;
        }
        let has_memory = is_long
            && env.groups.log_bytes() < env.settings.share(memory::LOGS_FOR_CATCH_UP) as u64
            && !is_injected(Bug::LogCompactedDuringTransfer);
        let Some(group) = env.groups.touch(shard.group()) else { return };
        if group.has_installed_chunks()
            && !group.is_installing()
            && group.log().base().index <= in_tables
        {
            group.forget_chunks();
            env.store.note_dead_range();
        }
        if empties {
            group.compact_to(unneeded);
            env.store.note_dead(bytes - group.log().bytes());
        } else if is_long {
            group.compact(env.now.mono, in_tables, has_memory);
            // Request only one flush for each position at which compaction is held up.
            let needs_flush = in_tables < replica.state.applied()
                && group.unneeded(env.now.mono, in_tables, &Set::new()) == in_tables
                && replica.flush_requested_at.replace(in_tables) != Some(in_tables);
            if needs_flush && group.log_is_long() {
                env.store.flush();
            }
        }
    }
}
