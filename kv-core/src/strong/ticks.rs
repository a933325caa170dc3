//! Ticks: the entries that a leader appends by itself, to delete what has expired and to remove history.

use alloc::vec::Vec;

use super::clock::LAG_MAX;
use super::command::{Change, Command, Retention};
use super::full_disk::is_out_of_space;
use super::shard::ShardReplica;
use super::state::Applied;
use super::{Env, Strong};
use crate::injected_bugs::{Bug, is_injected};
use crate::model::id::ShardId;
use crate::model::limit::Limit;
use crate::model::settings::Setting;
use crate::model::time::{LogTime, Micros, Mono, Now};

/// The minimum time between two ticks.
const INTERVAL_MIN: Micros = Micros::from_millis(10);

/// How many keys one tick deletes, and how many events it removes.
const WORK_PER_TICK: Limit = Limit { usual: 2_000, lowest: 8 };

/// A tick also makes up for what was written since the last one, but does at most this many times its usual work.
const CATCH_UP_MAX: u32 = 32;

/// For how long history is kept while a minority of the replicas is full. Paged reads still need some.
const AGE_IF_FULL: Micros = Micros::from_millis(5_000);

impl ShardReplica {
    /// Notes the work that an entry adds for later ticks. Otherwise, large batches would outpace them.
    pub(super) fn count_changes(&mut self, applied: &Applied) {
        if self.next_tick().is_none_or(|at| self.state.clock() < at) {
            self.changes_while_due = 0;
        } else if applied.answer.is_some() {
            self.changes_while_due =
                self.changes_while_due.saturating_add(applied.changes.len() as u32);
        }
    }

    /// When a tick is due. While something expires, the clock must not fall far behind.
    fn next_tick(&self) -> Option<LogTime> {
        let lag =
            if is_injected(Bug::LogClockLags) { Micros::from_millis(10_000) } else { LAG_MAX };
        let clock = self.state.clock();
        if self.has_excess_history {
            Some(clock)
        } else {
            self.state.next_expiry().map(|at| at.min(clock + lag))
        }
    }
}

impl Strong {
    /// Notices history that has become too old, or that a full disk has no room for. Call this about once a second.
    pub fn review_history<D>(&mut self, env: &Env<'_, D>) {
        for shard in self.shards().collect::<Vec<_>>() {
            self.review_ticks(env, shard);
        }
    }

    /// Notes whether a shard needs ticks.
    pub(super) fn review_ticks<D>(&mut self, env: &Env<'_, D>, shard: ShardId) {
        let Some(replica) = self.replicas.get_mut(&shard) else { return };
        replica.has_excess_history = replica.leader == Some(self.me)
            && replica.state.has_excess_history(retention(env, shard), replica.stamp(env.now));
        if replica.next_tick().is_some() {
            self.shards.ticking.insert(shard);
        } else {
            self.shards.ticking.remove(&shard);
        }
    }

    /// When this node must propose the next tick.
    pub(super) fn next_tick(&self, now: Now) -> Option<Mono> {
        let ticking = self.shards.ticking.iter().filter_map(|shard| self.replicas.get(shard));
        let led = ticking
            .filter(|replica| replica.leader == Some(self.me) && replica.tick_in_log.is_none());
        let waits = led.filter_map(|replica| Some(replica.next_tick()? - replica.stamp(now)));
        Some(now.mono + waits.min()?.max(INTERVAL_MIN))
    }

    /// Proposes the ticks that are due. No other is proposed for a shard before this one is applied.
    pub(super) fn propose_ticks<D>(&mut self, env: &mut Env<'_, D>) {
        for &shard in &self.shards.ticking {
            let Some(replica) = self.replicas.get_mut(&shard) else { continue };
            let stamp = replica.stamp(env.now);
            let is_due = replica.next_tick().is_some_and(|at| at <= stamp);
            if is_due && replica.leader == Some(self.me) && replica.tick_in_log.is_none() {
                let usual = env.settings.limit(WORK_PER_TICK) as u32;
                let most = usual.saturating_add(core::mem::take(&mut replica.changes_while_due));
                let change = Change::Tick {
                    retention: retention(env, shard),
                    most: most.min(CATCH_UP_MAX * usual),
                };
                let command =
                    Command { stamp, keeps_history: !is_out_of_space(env, shard), change }.encode();
                // If the group refuses it, the next turn tries again.
                let proposed = env
                    .groups
                    .touch(shard.group())
                    .and_then(|group| group.propose(env.now.mono, command).ok());
                replica.tick_in_log = proposed.map(|entry| entry.index);
            }
        }
    }
}

/// How much history a shard should keep now.
fn retention<D>(env: &Env<'_, D>, shard: ShardId) -> Retention {
    let mut age = env.settings.span(Setting::HistoryMs);
    if is_out_of_space(env, shard) {
        age = Micros(0);
    } else if env.layout.holders(shard).any(|node| env.full.contains(&node)) {
        age = age.min(AGE_IF_FULL);
    }
    Retention {
        age,
        bytes: env.settings.get(Setting::HistoryBytes) / env.layout.shards.len().max(1) as u64,
    }
}
