//! Ticks: the entries that a leader appends by itself, to delete what has expired and to remove history.
//!
//! Replicas must stay equal, so none may delete anything by its own clock. Instead, the leader appends a tick when a
//! key or a lease is due, or when the history exceeds its *retention*, a limit on age and size.
//!
//! Times are those of the *log's clock*, which advances only when an entry is applied. Each entry carries the leader's
//! time, its *stamp*. The parameter `stamp` is the one that a new entry would get now.
//!
//! The leader also appends the *steps* of a large delete here, each of which removes some of its keys. It appends
//! nothing more until the last tick or step is applied, which leaves room for the entries of clients between them.

use super::clock::LAG_MAX;
use crate::model::id::{Index, ShardId};
use crate::model::limit::Limit;
use crate::model::release::ClusterVersion;
use crate::model::settings::Setting;
use crate::model::time::{LogTime, Micros};
use crate::strong::Env;
use crate::strong::command::{
    Change, Command, KEPT_REVISION_BYTES_MAX, Portion, Retention, first_portion,
};
use crate::strong::full_disk::is_out_of_space;
use crate::strong::state::{Applied, State, WorkLimit};

/// How many expired keys one tick deletes, and how many events it removes from the history.
const WORK_PER_TICK: Limit = Limit { usual: 2_000, lowest: 8 };

/// How many keys one step of a large delete removes.
const KEYS_PER_STEP: Limit = Limit { usual: 2_000, lowest: 1 };

/// How many bytes of records one step of a large delete removes.
const BYTES_PER_STEP: Limit = Limit { usual: 4 << 20, lowest: 128 };

/// A tick also makes up for what was written since the last one, but does at most this many times its usual work.
const CATCH_UP_MAX: u32 = 32;

/// For how long history is kept while a minority of the replicas has a full disk. This is not zero, because a read in
/// several pages needs the history to read all of them at one revision.
const AGE_IF_FULL: Micros = Micros::from_millis(5_000);

/// Decides when one shard needs a tick, and how much work the tick does.
#[derive(Clone, Debug, Default)]
pub(super) struct Ticks {
    /// The index of the latest tick or step, while that is in the log but not applied.
    in_log: Option<Index>,
    /// Whether this replica leads, and a tick should remove history.
    has_excess_history: bool,
    /// Whether this replica leads, and should discard the changes of the latest revision, which no tick removes.
    has_excess_in_latest_revision: bool,
    /// How many keys clients have changed while a tick was due. The next tick does that much more work, or else large
    /// batches of writes would outpace the ticks.
    changes_while_due: u32,
}

impl Ticks {
    /// Notes that the entry at `index` was applied, and counts the work that it adds for the next tick.
    pub(super) fn on_applied(&mut self, index: Index, applied: &Applied, state: &State) {
        if self.in_log.is_some_and(|tick| tick <= index) {
            self.in_log = None;
        }

        let is_tick_due = self.tick_due_at(state).is_some_and(|at| at <= state.clock());
        let is_from_client = applied.answer.is_some();
        if !is_tick_due {
            self.changes_while_due = 0;
        } else if is_from_client {
            self.changes_while_due =
                self.changes_while_due.saturating_add(applied.changes.len() as u32);
        }
    }

    /// Stops waiting for a tick in the log, because a new leader may discard it.
    pub(super) fn on_new_leader(&mut self) {
        self.in_log = None;
    }

    /// Looks for excess history, and returns whether the shard needs a tick or a step, now or later. `stamp` is
    /// `None` on a follower.
    pub(super) fn review(&mut self, env: &Env<'_>, state: &State, stamp: Option<LogTime>) -> bool {
        self.has_excess_history = false;
        self.has_excess_in_latest_revision = false;
        if let Some(now) = stamp {
            let retention = retention(env, state.shard());
            self.has_excess_history = state.has_excess_history(retention, now);
            self.has_excess_in_latest_revision = should_discard_latest(env, state, retention, now);
        }
        self.due_at(state).is_some()
    }

    /// When the leader must propose the next tick or step. `None` if none is needed, or the last one is not applied.
    pub(super) fn next(&self, state: &State) -> Option<LogTime> {
        if self.in_log.is_some() { None } else { self.due_at(state) }
    }

    /// Proposes a tick, the next step of a large delete, or both.
    pub(super) fn propose_if_due(&mut self, env: &mut Env<'_>, state: &State, stamp: LogTime) {
        if self.next(state).is_none_or(|at| stamp < at) {
            return;
        }

        let shard = state.shard();
        // A write may have followed since the review, and its revision must stay.
        if should_discard_latest(env, state, retention(env, shard), stamp) {
            self.propose(env, shard, stamp, Change::compact(env, state.revision()));
        }

        if self.tick_due_at(state).is_some_and(|at| at <= stamp) {
            let usual = env.settings.limit(WORK_PER_TICK) as u32;
            let catch_up = core::mem::take(&mut self.changes_while_due);
            let most = usual.saturating_add(catch_up).min(CATCH_UP_MAX * usual);
            let tick = Change::Tick { retention: retention(env, shard), most };
            self.propose(env, shard, stamp, tick);
        }

        if state.is_deleting() {
            let portion = Portion {
                keys: env.settings.limit(KEYS_PER_STEP) as u32,
                bytes: env.settings.limit(BYTES_PER_STEP) as u32,
            };
            self.propose(env, shard, stamp, Change::ContinueDeletion(portion));
        }
    }

    /// Appends a change to the log. If the group refuses it, the next turn tries again.
    fn propose(&mut self, env: &mut Env<'_>, shard: ShardId, stamp: LogTime, change: Change) {
        // Without space, the entry keeps no replaced values as history, so that its deletes really free space.
        let command = Command { stamp, keeps_history: !is_out_of_space(env, shard), change };
        // `first_portion` limits how many keys the entry deletes by itself, such as those of a lease that has expired.
        let encoded = command.encode_with(Some(first_portion(env)), WorkLimit::USUAL);
        if let Some(group) = env.groups.touch(shard.group())
            && let Ok(entry) = group.propose(env.now.mono, encoded)
        {
            self.in_log = Some(entry.index);
        }
    }

    /// When a tick or the step of a delete is due.
    fn due_at(&self, state: &State) -> Option<LogTime> {
        if state.is_deleting() { Some(state.clock()) } else { self.tick_due_at(state) }
    }

    /// When a tick is due. Excess history makes one due at once.
    ///
    /// While anything has a time to live, a tick is due at least every `LAG_MAX`, only to move the clock of the log.
    /// A new leader continues from that clock. If the clock were a minute behind, every key would live a minute longer.
    fn tick_due_at(&self, state: &State) -> Option<LogTime> {
        let clock = state.clock();
        if self.has_excess_history || self.has_excess_in_latest_revision {
            Some(clock)
        } else {
            state.next_expiry().map(|at| at.min(clock + LAG_MAX))
        }
    }
}

/// Whether the changes of the latest revision take much space, and have been kept for long enough.
fn should_discard_latest(env: &Env<'_>, state: &State, retention: Retention, now: LogTime) -> bool {
    let kept_bytes_max = env.settings.limit(KEPT_REVISION_BYTES_MAX) as u64;
    env.layout.version >= ClusterVersion::WHOLE_COMPACTION
        && state.has_excess_in_latest_revision(retention, kept_bytes_max, now)
}

/// How much history a shard should keep now. Full disks shorten its age, and all shards share the bytes equally.
fn retention(env: &Env<'_>, shard: ShardId) -> Retention {
    let mut age = env.settings.span(Setting::HistoryMs);
    if is_out_of_space(env, shard) {
        age = Micros(0);
    } else if env.layout.holders(shard).any(|node| env.peers.full().contains(&node)) {
        age = age.min(AGE_IF_FULL);
    }
    Retention {
        age,
        bytes: env.settings.get(Setting::HistoryBytes) / env.layout.shards.len().max(1) as u64,
    }
}
