//! The shards of `strong` that this node has a replica of, and the work that waits for each.
//!
//! [`Shards`] maps each shard to its [`replica`]. It knows nothing of clients: a waiting read or write is only an id
//! here, which is handed back when the request can go on. Three kinds of work are scheduled here:
//!
//! - Reads and writes *gather* during a turn of the shell, and proceed together when it ends. The reads of a shard then
//!   share one *round*, which asks the leader for the entry that they must see.
//! - A *tick* is an entry that a leader appends by itself, to delete expired keys and old history.
//! - A *transfer* makes or installs a snapshot, one chunk at a time.
//!
//! The shards with such work are kept in sets, so that a turn costs nothing for idle shards. [`maintenance`] runs the
//! ticks and transfers, and [`damage`] lists the shards that need a new state. A replica has its state and these parts:
//!
//! - [`proposals`], [`reads`] and [`watches`] hold the waiting operations, and [`watch_feed`] the latest changes.
//! - [`ticks`] appends the entries that remove history, and delete what has expired by the [`clock`].
//! - [`snapshot`] makes and installs snapshots, for replicas that lack entries.
//! - [`compaction`] shortens the log, and [`commits`] notes how much of it is committed.
//! - [`leader_balancing`] spreads the leaderships over the members.

mod clock;
pub(super) mod commits;
mod compaction;
mod damage;
pub(super) mod leader_balancing;
mod maintenance;
pub(super) mod proposals;
mod reads;
pub(super) mod replica;
pub(super) mod snapshot;
pub(super) mod state_location;
mod ticks;
pub(super) mod value_check;
pub(super) mod watch_feed;
mod watches;

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use self::damage::Damage;
use self::replica::{ShardReplica, Woken};
use super::Env;
use super::state::{NotApplied, State};
use crate::model::error::ReadFault;
use crate::model::id::{Index, ShardId};
use crate::model::memory;
use crate::model::message::CorrelationId;
use crate::model::message::raft::Entry;
use crate::model::settings::Settings;
use crate::model::time::Mono;
use crate::model::timers::earliest;
use crate::primitives::invariant;
use crate::raft::groups::Groups;
use crate::raft::{Group, ReadId};
use crate::storage::Store;
use crate::storage::disk::Disk;

/// What became of an *attempt*, one try at carrying out a read or write, that has brought no answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Failed {
    /// The attempt has changed nothing, and never will.
    WithoutEffect,
    /// The attempt may have taken effect, or may still do so.
    InDoubt,
}

/// The replicas on this node, and which of them have work to do.
#[derive(Clone, Debug, Default)]
pub(super) struct Shards {
    replicas: BTreeMap<ShardId, ShardReplica>,
    /// The shards for which reads or writes have gathered in this turn.
    gathered: BTreeSet<ShardId>,
    /// The shards that need ticks, because something expires, is being deleted, or history should go.
    ticking: BTreeSet<ShardId>,
    /// The shards whose snapshot is being made or installed, chunk by chunk.
    transferring: BTreeSet<ShardId>,
    pub(super) damage: Damage,
    /// The number of the latest read round. All shards share this counter.
    last_round: u64,
    /// When the next tick is due.
    tick_at: Option<Mono>,
    /// The time of the last input, for the methods that get no `Env`.
    now: Mono,
    /// Whether something that has gathered can proceed when this turn ends.
    awaits_turn_end: bool,
}

impl Shards {
    pub(super) fn new(now: Mono) -> Self {
        Self { now, ..Self::default() }
    }

    pub(super) fn now(&self) -> Mono {
        self.now
    }

    pub(super) fn set_now(&mut self, now: Mono) {
        self.now = now;
    }

    pub(super) fn ids(&self) -> impl Iterator<Item = ShardId> + '_ {
        self.replicas.keys().copied()
    }

    pub(super) fn get(&self, shard: ShardId) -> Option<&ShardReplica> {
        self.replicas.get(&shard)
    }

    pub(super) fn get_mut(&mut self, shard: ShardId) -> Option<&mut ShardReplica> {
        self.replicas.get_mut(&shard)
    }

    /// Adds a shard whose state is in the store. `stream` identifies the shard's Raft log in
    /// [`Store::apply_unlogged`], which applies entries without writing them to the store's own log again.
    pub(super) fn add(
        &mut self,
        shard: ShardId,
        stream: u64,
        store: &Store,
        disk: &dyn Disk,
    ) -> Result<(), ReadFault> {
        let replica = ShardReplica::new(State::open(shard, stream, store, disk)?, self.now);
        if replica.state().needs_ticks() {
            self.ticking.insert(shard);
        }
        self.replicas.insert(shard, replica);
        Ok(())
    }

    /// Adds a shard whose state was just removed from the store.
    pub(super) fn add_empty(&mut self, shard: ShardId, stream: u64) {
        self.replicas.insert(shard, ShardReplica::new(State::empty(shard, stream), self.now));
    }

    /// Adds a shard that cannot serve until a snapshot has brought its state.
    pub(super) fn add_without_state(&mut self, shard: ShardId, stream: u64) {
        self.replicas.insert(shard, ShardReplica::without_state(shard, stream, self.now));
    }

    /// Ends the transfers of a shard. Returns its waiting operations, each with whether it may still take effect.
    pub(super) fn drop_work(
        &mut self,
        shard: ShardId,
        store: &mut Store,
    ) -> Vec<(CorrelationId, Failed)> {
        self.transferring.remove(&shard);
        self.gathered.remove(&shard);
        self.get_mut(shard).map(|replica| replica.drop_work(store)).unwrap_or_default()
    }

    /// Forgets a shard that leaves this node, after [`Self::drop_work`].
    pub(super) fn remove(&mut self, shard: ShardId) {
        self.ticking.remove(&shard);
        self.damage.forget(shard);
        self.replicas.remove(&shard);
    }

    /// Marks the shards for which `is_damaged` holds. It gets the start and the end of a shard's range of store keys.
    pub(super) fn mark_damaged(&mut self, is_damaged: impl Fn(&[u8], &[u8]) -> bool) {
        for shard in self.replicas.keys() {
            let (start, end) = state_location::range(*shard);
            if is_damaged(&start, &end) {
                self.damage.mark(*shard);
            }
        }
    }

    /// Tells the replica of a shard which leader its Raft group knows now. Returns whether there is a new leader, which
    /// is not so if the group has only lost its old one.
    pub(super) fn follow_leader(&mut self, env: &Env<'_>, shard: ShardId) -> bool {
        let leader =
            env.groups.get(shard.group()).and_then(Group::leader).map(|replica| replica.node);
        let Some(replica) = self.replicas.get_mut(&shard) else { return false };
        let has_changed = replica.set_leader(leader, env.me.node, env.now.mono);
        has_changed && leader.is_some()
    }

    /// Queues a linearizable read for the shard's next read round.
    pub(super) fn queue_read(&mut self, shard: ShardId, correlation: CorrelationId) {
        let Some(replica) = self.replicas.get_mut(&shard) else { return };
        replica.reads.push(correlation);
        self.gather(shard);
    }

    /// Forgets the operations that have ended while they waited for the disk, which may hang.
    pub(super) fn forget_ended(&mut self, is_open: impl Fn(CorrelationId) -> bool) {
        for replica in self.replicas.values_mut() {
            replica.reads.forget_ended(&is_open);
        }
    }

    /// Notes that a shard has queued work for the end of the turn.
    fn gather(&mut self, shard: ShardId) {
        self.gathered.insert(shard);
        self.awaits_turn_end = true;
    }

    /// When the next step of a transfer or the next tick is due.
    pub(super) fn next_deadline(&self) -> Option<Mono> {
        earliest(self.next_step(), self.tick_at)
    }

    pub(super) fn awaits_turn_end(&self) -> bool {
        self.awaits_turn_end
    }

    /// Asks for a timer at the end of this turn.
    pub(super) fn await_turn_end(&mut self) {
        self.awaits_turn_end = true;
    }

    /// Notes that the turn has ended. Returns whether some work has waited for that.
    pub(super) fn end_turn(&mut self) -> bool {
        core::mem::take(&mut self.awaits_turn_end)
    }

    /// Starts a read round for each shard with queued reads. A shard stays in `gathered` if some work is still queued.
    pub(super) fn start_rounds(&mut self, env: &mut Env<'_>) {
        for shard in core::mem::take(&mut self.gathered) {
            let Some(replica) = self.replicas.get_mut(&shard) else { continue };
            if replica.reads.start_round(self.last_round + 1) {
                self.last_round += 1;
                if let Some(group) = env.groups.touch(shard.group()) {
                    group.read(env.now.mono, ReadId(self.last_round));
                }
            }

            // Writes that did not fit into this turn ask for the next one. Reads that are still queued do not: they
            // wait for an open round to end, and `end_round` then asks for them.
            self.awaits_turn_end |= replica.proposals.has_queued();
            if replica.reads.has_queued() || replica.proposals.has_queued() {
                self.gathered.insert(shard);
            }
        }
    }

    /// Ends a read round, and returns the reads that can go on. `needed` is the entry that they must see, or `None` if
    /// the round has failed. Reads that were queued because too many rounds were open can start a round after this
    /// turn. Returns `None` if the shard or the round is unknown.
    pub(super) fn end_round(
        &mut self,
        shard: ShardId,
        round: u64,
        needed: Option<Index>,
    ) -> Option<Vec<CorrelationId>> {
        let replica = self.replicas.get_mut(&shard)?;
        let reads = replica.reads.end_round(round, needed, replica.state().applied())?;
        if replica.reads.has_queued() {
            self.gather(shard);
        }
        Some(reads)
    }

    /// Applies the next committed entry of a shard, and returns the requests that have waited for it.
    ///
    /// Returns `None` if there was nothing to apply. After an error nothing has changed, and the same entry must be
    /// applied again.
    pub(super) fn apply(
        &mut self,
        env: &mut Env<'_>,
        shard: ShardId,
        entry: &Entry,
    ) -> Result<Option<Woken>, NotApplied> {
        // Each replica keeps its latest changes in memory for watches. These feeds share one budget equally.
        let feed_share =
            (env.settings.share(memory::STRONG_FEEDS) / self.replicas.len().max(1)) as u64;
        let Some(replica) = self.replicas.get_mut(&shard) else { return Ok(None) };
        if entry.id.index <= replica.state().applied() {
            return Ok(None); // A snapshot already covers it.
        }

        let woken = replica.apply(env, entry, feed_share)?;
        if replica.feed.bytes() > feed_share {
            self.trim_other_feeds(shard, feed_share, env.settings);
        }
        Ok(Some(woken))
    }

    /// Completes the store's batch, in which `apply` collects the changes of consecutive entries. Call this before
    /// anything else uses the store.
    pub(super) fn end_batch(&mut self, env: &mut Env<'_>, shard: ShardId) {
        let Some(replica) = self.replicas.get_mut(&shard) else { return };
        replica.end_batch(env);
        self.review_ticks(env, shard);
    }

    /// Cuts the feeds of all other shards back to their `share` of bytes, if all feeds together are too large. That can
    /// happen because each feed normally keeps its last revision, however large that is.
    fn trim_other_feeds(&mut self, shard: ShardId, share: u64, settings: &Settings) {
        let total: u64 = self.replicas.values().map(|replica| replica.feed.bytes()).sum();
        if total > settings.share(memory::STRONG_FEEDS_WITH_LARGE) as u64 {
            for (other, replica) in &mut self.replicas {
                if *other != shard {
                    replica.feed.trim(share, None);
                }
            }
        }
    }

    pub(super) fn check_invariants(&self, groups: &Groups) {
        for (shard, replica) in &self.replicas {
            replica.state().check_invariants();
            if !replica.awaits_snapshot() {
                replica.feed.check_invariants(replica.state().revision());
            }
            invariant!(groups.get(shard.group()).is_some(), "each replica has a Raft group");
            invariant!(
                self.gathered.contains(shard)
                    || !(replica.reads.has_queued() || replica.proposals.has_queued()),
                "a shard with queued work gets a turn"
            );
        }
        let listed = [&self.gathered, &self.ticking, &self.transferring];
        invariant!(
            listed.into_iter().flatten().all(|shard| self.replicas.contains_key(shard)),
            "a removed shard leaves no work behind"
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_asks_once_for_the_end_of_the_turn() {
        let mut shards = Shards::new(Mono(0));
        shards.add_without_state(ShardId(0), 1);
        assert!(!shards.awaits_turn_end());
        shards.queue_write(ShardId(0), 7);
        assert!(shards.end_turn());
        assert!(!shards.awaits_turn_end());
    }
}
