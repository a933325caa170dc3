//! Replaces the state of a shard on this node with a snapshot from the leader.
//!
//! That is needed if the state is *damaged*: it cannot be read, or a *consistency check*, which compares the hashes of
//! all replicas, has found that it differs. It is also needed if the replica lacks entries that the leader no longer
//! has, or the [space](super::full_disk) for them. There are two steps:
//!
//! 1. **Asking for a snapshot.** A damaged leader first hands over its leadership. Until the snapshot is installed, the
//!    other replicas serve the shard. If there are none, this node serves what it can still read.
//! 2. **Installing it.** The Raft group receives and stores all *chunks* of the snapshot. The replica then deletes its
//!    state, and copies one chunk into the store at a time.
//!
//! [`message_filter`] drops the entries and chunks for which this node has no room.

mod message_filter;

use core::task::Poll;

use super::shard::Failed;
use super::shard::leader_balancing::transfer_leadership;
use super::shard::replica::ShardReplica;
use super::shard::state_location;
use super::state::NotApplied;
use super::{Env, Strong};
use crate::model::error::ReadFault;
use crate::model::event::EventKind;
use crate::model::id::{FileId, Index, ShardId};
use crate::model::settings::Setting;
use crate::storage::{Batch, Store};

// Asking for a snapshot.
impl Strong {
    /// Marks the shards that have some of their current state in a damaged table.
    pub fn mark_damaged_file(&mut self, file: FileId, store: &Store) {
        self.shards.mark_damaged(|start, end| store.uses_file(file, start, end));
    }

    /// Acts on the results of consistency checks. Marks the replicas that differ as damaged.
    ///
    /// A check may also *stop* a replica, which must then serve nothing. So that replica withdraws the snapshot that it
    /// offers to others, and passes its waiting operations on to other replicas.
    pub(super) fn follow_checks(&mut self, env: &mut Env<'_>) {
        for shard in env.checks.differing().filter_map(ShardId::of_group) {
            self.shards.damage.mark(shard);
        }

        for shard in env.checks.take_stopped().into_iter().filter_map(ShardId::of_group) {
            if let Some(group) = env.groups.touch(shard.group()) {
                group.withdraw_snapshot();
            }
            self.drop_work(env, shard);
        }
    }

    /// Requests a snapshot for each damaged shard, or transfers its leadership if this node leads it.
    pub(super) fn recover_damaged(&mut self, env: &mut Env<'_>) {
        // Failed reads are only noted when they happen. Mark the shards for which the fault was damage.
        self.shards.damage.mark_noted();
        for shard in self.shards.damage.shards().clone() {
            let Some(group) = env.groups.get(shard.group()) else {
                self.shards.damage.unmark(shard);
                continue;
            };
            let awaits_snapshot = self.shards.get(shard).is_some_and(ShardReplica::awaits_snapshot);

            if group.is_leader() {
                let successor =
                    env.checks.successor(group, env.peers.reachable()).map(|replica| replica.node);
                let pause = env.settings.span(Setting::ElectionTimeoutMs);
                // If all replicas are damaged, the leadership keeps coming back. `pause` spaces out those handovers.
                if self.shards.damage.try_begin_handover(shard, group.term(), env.now.mono, pause) {
                    transfer_leadership(env, shard, |node| Some(node) == successor);
                }
            } else if group.leader().is_some() && !group.is_installing() && !awaits_snapshot {
                env.groups.request_snapshot(shard.group());
                self.stop_serving(env, shard);
                // The event says that the state cannot be read, so it is left out for a replica that a check stopped.
                if !env.checks.is_stopped(shard.group()) {
                    env.out.event(EventKind::ShardDamaged(shard));
                }
            }
        }
    }

    /// Stops serving a shard until a snapshot replaces its state.
    fn stop_serving(&mut self, env: &mut Env<'_>, shard: ShardId) {
        if let Some(replica) = self.shards.get_mut(shard) {
            replica.await_snapshot();
        }
        self.drop_work(env, shard);
    }

    /// Ends the sending and receiving of a shard's snapshots, and sends the operations that wait here to other
    /// replicas.
    ///
    /// An operation may take several *attempts*, each at one replica. The attempt here fails: without effect, or *in
    /// doubt* for a write that is already in the log.
    fn drop_work(&mut self, env: &mut Env<'_>, shard: ShardId) {
        // Remember how far the watches have come, so that they can continue from there on another replica.
        self.requests.watches.save_positions(&self.shards, shard);
        for (correlation, failed) in self.shards.drop_work(shard, env.store) {
            self.requests.on_failed_attempt(env, &mut self.shards, correlation, failed, None);
        }
    }
}

// Installing a snapshot.
impl Strong {
    /// Takes the next step in installing a snapshot that was received.
    pub(super) fn install_snapshot(&mut self, env: &mut Env<'_>, shard: ShardId) {
        let Some(group) = env.groups.get(shard.group()) else { return };
        let Some(manifest) = group.to_install() else { return };
        let Some(replica) = self.shards.get(shard) else { return };
        let last = manifest.last.index;
        let chunks = manifest.chunks.len() as u32;

        // A replica that is intact and has already applied the snapshot's entries keeps its state.
        let replaces_state =
            chunks > 0 && (replica.awaits_snapshot() || replica.state().applied() < last);
        if replaces_state {
            // Each call installs one chunk. The call that installs the last one also opens the new state.
            let installed = replica.transfer.chunks_installed();
            if installed < chunks {
                let has_succeeded = self.install_chunk(env, shard);
                let has_more_chunks = installed + 1 < chunks;
                if !has_succeeded || has_more_chunks {
                    return;
                }
            }

            if let Err(error) = self.shards.load_installed(env, shard, last) {
                return self.on_not_installed(env, shard, error);
            }
            env.checks.on_replaced(env.now.mono, shard.group(), env.out);
        }

        self.shards.damage.unmark(shard);
        self.on_installed(env, shard, last);
        if let Some(group) = env.groups.touch(shard.group()) {
            group.installed();
        }
    }

    /// Installs the next chunk, and deletes the old state before the first one. Returns false if the chunk cannot be
    /// read or written now, so that it must be tried again later.
    fn install_chunk(&mut self, env: &mut Env<'_>, shard: ShardId) -> bool {
        let Some(group) = env.groups.get(shard.group()) else { return false };
        let Some(replica) = self.shards.get_mut(shard) else { return false };
        // Once an installation has begun, the old state is deleted already.
        let is_cleared = replica.transfer.is_installing();

        let bytes = match replica.transfer.poll_received(env.now.mono, group, env.store, &*env.disk)
        {
            Poll::Ready(Ok(Some(bytes))) => bytes,
            Poll::Pending => return false,
            Poll::Ready(Ok(None)) => {
                self.shards.delay_transfer(shard);
                return false;
            }
            Poll::Ready(Err(fault)) => {
                self.on_unreadable_chunk(env, shard, &fault.into());
                return false;
            }
        };

        if !is_cleared && !self.clear_state(env, shard) {
            return false;
        }

        if let Err(error) = self.shards.install_chunk(env, shard, &bytes) {
            self.on_not_installed(env, shard, error);
            return false;
        }
        true
    }

    /// Tries a received chunk again later, or asks for another snapshot if the chunk is damaged.
    fn on_unreadable_chunk(&mut self, env: &mut Env<'_>, shard: ShardId, fault: &ReadFault) {
        self.shards.delay_transfer(shard);
        if fault.is_damage() {
            self.shards.damage.mark(shard);
            env.groups.request_snapshot(shard.group());
            self.stop_serving(env, shard);
        }
    }

    /// Handles a failed step of an installation. Unless the step only waits, its next try comes after a pause.
    fn on_not_installed(&mut self, env: &mut Env<'_>, shard: ShardId, error: NotApplied) {
        match error {
            NotApplied::Waiting | NotApplied::Paused => return,
            NotApplied::Unreadable(fault) => self.shards.damage.report(shard, &fault, env.out),
            NotApplied::Refused(_) => {}
        }
        self.shards.delay_transfer(shard);
    }

    /// Deletes the state of a shard, because a snapshot replaces it. Returns false if the disk refuses even this.
    ///
    /// The store keeps a record of how many entries of a state are durable, under an id that is called a *stream*. The
    /// new state gets a new stream. Otherwise, after a crash between two chunks, the old state's record would make the
    /// half-installed state look complete.
    fn clear_state(&mut self, env: &mut Env<'_>, shard: ShardId) -> bool {
        let mut batch = Batch::default();
        state_location::remove_state(shard, &mut batch);
        let stream = state_location::new_stream(shard, env.rng, &mut batch);
        if env.store.apply_always(&batch, env.disk).is_err() {
            return false;
        }

        // Tell the store how much it can reclaim, because the snapshot may need the space of the old state.
        env.store.note_dead(state_location::bytes_in_tables(shard, env.store));
        self.requests.watches.save_positions(&self.shards, shard);
        self.shards.clear(shard, stream);
        // An entry that has waited for the disk would otherwise be applied to the empty state, amid the chunks.
        env.groups.drop_unapplied(shard.group());
        true
    }

    /// Continues after a snapshot has replaced all entries up to `upto`. The outcome of operations that
    /// waited for one of these entries is unknown.
    fn on_installed(&mut self, env: &mut Env<'_>, shard: ShardId, upto: Index) {
        let Some(replica) = self.shards.get_mut(shard) else { return };
        let covered_writes = replica.proposals.take_upto(upto);
        // `to_read` gets the waiting reads and watches that can go on with the new state.
        let to_read = self.shards.skip_to(shard, upto);

        for correlation in covered_writes {
            self.requests.on_failed_attempt(
                env,
                &mut self.shards,
                correlation,
                Failed::InDoubt,
                None,
            );
        }
        for correlation in to_read {
            self.requests.resume(env, &mut self.shards, correlation);
        }
    }
}
