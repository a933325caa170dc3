//! Snapshots of a shard: making them for replicas that lack entries, and installing received ones.
//!
//! A snapshot contains the shard's key range in the store, in order, cut into chunks. Replicas that have
//! applied the same entries make the same chunks. The sender does not keep the chunks. It keeps a snapshot
//! of its store and the first key of each chunk. It reads each chunk once to hash it, and again when a
//! replica needs it. The receiver stores all chunks before it installs the first.
//!
//! Both sides handle one chunk at a time, so that a large shard does not delay other work.

use alloc::vec::Vec;

use bytes::Bytes;

use super::placement::stream_key;
use super::shard::ShardReplica;
use super::state::{NotApplied, State};
use super::{Env, Strong, store_key};
use crate::collections::Set;
use crate::format;
use crate::format::Entry;
use crate::format::strong::{Chunk, Stream};
use crate::hash;
use crate::injected_bugs::{Bug, is_injected};
use crate::model::error::ReadFault;
use crate::model::id::{Index, NodeId, ShardId};
use crate::model::limit::Limit;
use crate::model::message::CorrelationId;
use crate::model::settings::Settings;
use crate::model::time::{Micros, Mono};
use crate::raft::Group;
use crate::storage::disk::Disk;
use crate::storage::{Batch, Direction, Snapshot, Store, Unreadable};

/// The approximate size of the keys and values in a chunk.
pub(super) const CHUNK_BYTES: Limit = Limit { usual: 256 << 10, lowest: 256 };

/// How long to wait before retrying a failed step.
const PAUSE: Micros = Micros::from_millis(100);

/// How long a leader waits before it makes another snapshot for full replicas that have refused the last one.
const PAUSE_IF_FULL: Micros = Micros::from_millis(20_000);

/// That pause is this much longer for each chunk, so that hashing a large shard takes only a small part of the time.
const PAUSE_PER_CHUNK: Micros = Micros::from_millis(20);

/// The snapshots of one shard that are being made, offered or installed.
#[derive(Clone, Debug, Default)]
pub(super) struct Transfer {
    in_progress: Option<SnapshotInProgress>,
    finished: Option<FinishedSnapshot>,
    /// How many chunks of a received snapshot are installed.
    installed: u32,
    /// Whether the old state is deleted, and no chunk is installed yet.
    is_cleared: bool,
    /// When full replicas that are stuck may get another snapshot.
    paused_until: Mono,
    /// When the next step may begin.
    next_step_at: Mono,
}

/// A snapshot whose chunks are being hashed.
#[derive(Clone, Debug)]
struct SnapshotInProgress {
    snapshot: Snapshot,
    /// The last entry that it covers.
    last: Index,
    /// The first key of each chunk.
    first_keys: Vec<Vec<u8>>,
    hashes: Vec<u64>,
}

/// A finished snapshot that replicas can request.
#[derive(Clone, Debug)]
struct FinishedSnapshot {
    /// The id of its manifest, once it has one.
    id: Option<u64>,
    last: Index,
    snapshot: Snapshot,
    first_keys: Vec<Vec<u8>>,
    hashes: Vec<u64>,
}

impl Transfer {
    /// Whether a received snapshot is only partly installed.
    pub(super) fn is_partly_installed(&self) -> bool {
        self.installed > 0
    }

    /// Starts to make a snapshot that covers the entries up to `last`, unless one is already being made.
    fn begin(&mut self, shard: ShardId, last: Index, store: &mut Store) {
        if self.in_progress.is_none() {
            self.release(store);
            let first_keys = Vec::from([store_key::prefix(shard).to_vec()]);
            let snapshot = store.snapshot();
            self.in_progress =
                Some(SnapshotInProgress { snapshot, last, first_keys, hashes: Vec::new() });
        }
    }

    /// Withdraws a snapshot that only full replicas wait for in vain. As long as it is kept, this node cannot reclaim
    /// the space of anything that is deleted. Returns whether it is too early to make another one.
    fn pause_for_full_replicas(
        &mut self,
        now: Mono,
        group: &mut Group,
        full: &Set<NodeId>,
        store: &mut Store,
    ) -> bool {
        if !group.only_stuck_replicas_wait(full) {
            return false;
        }
        if let Some(offered) = self.finished.as_ref().filter(|finished| finished.id.is_some()) {
            self.paused_until =
                now + PAUSE_IF_FULL + Micros(PAUSE_PER_CHUNK.0 * offered.hashes.len() as u64);
            group.withdraw_snapshot();
            self.release(store);
        }
        now < self.paused_until
    }

    /// Reads a chunk of the finished snapshot with this id. Returns `None` if there is no such chunk or it
    /// cannot be read.
    fn chunk(
        &self,
        shard: ShardId,
        id: u64,
        number: u32,
        settings: &Settings,
        store: &Store,
        disk: &impl Disk,
    ) -> Option<Bytes> {
        let finished = self.finished.as_ref().filter(|finished| finished.id == Some(id))?;
        let first_key = finished.first_keys.get(number as usize)?;
        read_chunk(shard, &finished.snapshot, first_key, settings, store, disk)
            .ok()
            .map(|(bytes, _)| bytes)
    }

    pub(super) fn release(&mut self, store: &mut Store) {
        if let Some(in_progress) = self.in_progress.take() {
            store.release(in_progress.snapshot);
        }
        if let Some(finished) = self.finished.take() {
            store.release(finished.snapshot);
        }
    }
}

impl Strong {
    /// Installs the next chunk of a snapshot that was received.
    pub(super) fn install_snapshot<D: Disk>(&mut self, env: &mut Env<'_, D>, shard: ShardId) {
        let Some(group) = env.groups.get(shard.group()) else { return };
        let Some(manifest) = group.to_install() else { return };
        let Some(replica) = self.replicas.get(&shard) else { return };
        let (last, count) = (manifest.last.index, manifest.chunks.len() as u32);
        let Transfer { installed: number, is_cleared, .. } = replica.transfer;
        if number < count && (replica.awaits_snapshot || replica.state.applied() < last) {
            let chunk = group.received_chunk(number, env.store, &*env.disk);
            // If a chunk cannot be read or written now, it is tried again with the next input.
            let Ok(Some(bytes)) = chunk else {
                self.delay_transfer(shard);
                if let Err(fault) = chunk {
                    let fault = ReadFault::from(fault);
                    self.mark_if_corrupt(shard, &fault);
                    if fault.is_damage() {
                        env.groups.request_snapshot(shard.group());
                        self.stop_serving(env, shard);
                    }
                }
                return;
            };
            if number == 0 && !is_cleared && !self.clear_state(env, shard) {
                return;
            }
            let upto = (number + 1 == count).then_some(last);
            let result = self.install_chunk(shard, &bytes, upto, env.store, env.disk);
            if let Err(NotApplied::Unreadable(fault)) = &result {
                if !self.shards.damaged.contains(&shard) {
                    env.out.event(fault.into());
                }
                self.mark_if_corrupt(shard, fault);
            }
            if result.is_err() {
                self.delay_transfer(shard);
            }
            if result.is_err() || upto.is_none() {
                return;
            }
            env.checks.on_replaced(env.now.mono, shard.group(), env.out);
        }
        self.shards.damaged.remove(&shard);
        self.on_installed(env, shard, last);
        if let Some(group) = env.groups.touch(shard.group()) {
            group.installed();
        }
    }

    /// Deletes the state of a shard, because a snapshot replaces it. The new state has its own stream, so the store
    /// does not report it as complete too early. Returns false if the disk refuses even this.
    pub(super) fn clear_state<D: Disk>(&mut self, env: &mut Env<'_, D>, shard: ShardId) -> bool {
        let mut batch = Batch::default();
        Self::remove(shard, &mut batch);
        let stream = env.rng.any();
        batch.put_record(stream_key(shard), &Stream(stream));
        if env.store.apply_always(&batch, env.disk).is_err() {
            return false;
        }
        // The snapshot may need the space of the old state.
        env.store.note_dead(Self::bytes_in_tables(shard, env.store));
        self.save_watch_positions(shard);
        if let Some(replica) = self.replicas.get_mut(&shard) {
            replica.transfer.is_cleared = true;
            replica.state = State::empty(shard, stream);
            replica.awaits_snapshot = true;
            self.shards.ticking.remove(&shard);
        }
        true
    }

    /// Continues after a snapshot has replaced all entries up to `upto`. The outcome of operations that
    /// waited for one of these entries is unknown.
    fn on_installed<D: Disk>(&mut self, env: &mut Env<'_, D>, shard: ShardId, upto: Index) {
        let Some(replica) = self.replicas.get_mut(&shard) else { return };
        replica.state.skip_to(upto);
        if replica.state.next_expiry().is_some() {
            self.shards.ticking.insert(shard);
        }
        let later = replica.proposed.split_off(&upto.next());
        let covered = core::mem::replace(&mut replica.proposed, later);
        let mut to_read: Vec<CorrelationId> = replica.take_answerable();
        to_read.extend(replica.watches.take_all());
        for (_, correlation) in covered.into_values() {
            self.on_failed_attempt(env, correlation, true, None);
        }
        for correlation in to_read {
            self.read(env, correlation);
        }
    }

    /// As the leader, makes a snapshot for replicas that lack entries, and sends its chunks.
    pub(super) fn send_snapshot<D: Disk>(&mut self, env: &mut Env<'_, D>, shard: ShardId) {
        let is_needed = env.groups.get(shard.group()).is_some_and(Group::has_snapshot_requests);
        let Some(replica) = self.replicas.get_mut(&shard) else { return };
        let Transfer { in_progress, finished, .. } = &replica.transfer;
        let is_idle = !is_needed && in_progress.is_none() && finished.is_none();
        // A copy of a doubtful state would count as a second opinion.
        if is_idle || env.checks.is_stopped(shard.group()) {
            return;
        }
        let Some(group) = env.groups.touch(shard.group()) else { return };
        let is_paused =
            replica.transfer.pause_for_full_replicas(env.now.mono, group, env.full, env.store);
        if group.take_snapshot_request() && !is_paused {
            let applied = replica.state.applied();
            // The group may be ahead, because its latest entries still wait to be applied.
            if group.applied() == applied {
                replica.transfer.begin(shard, applied, env.store);
                self.shards.transferring.insert(shard);
            } else {
                group.repeat_snapshot_request();
            }
        }
        let finished = replica.transfer.finished.as_mut();
        if let Some(finished) = finished.filter(|finished| finished.id.is_none()) {
            match group.offer_snapshot(finished.last, finished.hashes.clone()) {
                Some(manifest) => finished.id = Some(manifest.id()),
                // No replica needs it any more.
                None => replica.transfer.release(env.store),
            }
        }
        while let Some((to, snapshot, number)) = group.next_chunk() {
            let chunk = replica.transfer.chunk(
                shard,
                snapshot,
                number,
                env.settings,
                env.store,
                &*env.disk,
            );
            if let Some(bytes) = chunk {
                group.send_chunk(to, snapshot, number, bytes);
            }
        }
        if group.drop_idle_snapshot() && replica.transfer.in_progress.is_none() {
            replica.transfer.release(env.store);
        }
    }

    /// Delays the next step of a shard after a failure, so that the node does not retry in a busy loop.
    fn delay_transfer(&mut self, shard: ShardId) {
        if let Some(replica) = self.replicas.get_mut(&shard) {
            replica.transfer.next_step_at = self.now + PAUSE;
        }
    }

    /// When the next step of any shard is due.
    pub(super) fn next_step(&self) -> Option<Mono> {
        let replicas = self.shards.transferring.iter().filter_map(|shard| self.replicas.get(shard));
        replicas.map(|replica| replica.transfer.next_step_at.max(self.now)).min()
    }

    /// Hashes one more chunk of each snapshot that is being made.
    pub(super) fn make_snapshots(
        &mut self,
        settings: &Settings,
        store: &mut Store,
        disk: &impl Disk,
    ) {
        for shard in self.shards.transferring.iter().copied().collect::<Vec<_>>() {
            let Some(replica) = self.replicas.get_mut(&shard) else { continue };
            if self.now < replica.transfer.next_step_at {
                continue;
            }
            let Some(in_progress) = &mut replica.transfer.in_progress else { continue };
            let Some(first_key) = in_progress.first_keys.last() else { continue };
            let (bytes, next) =
                match read_chunk(shard, &in_progress.snapshot, first_key, settings, store, disk) {
                    Ok(chunk) => chunk,
                    Err(fault) => {
                        // The error may be temporary, so the same chunk is tried again.
                        replica.transfer.next_step_at = self.now + PAUSE;
                        self.shards.unreadable.insert(shard, fault.into());
                        continue;
                    }
                };
            in_progress.hashes.push(hash::of(&bytes));
            if let Some(next) = next {
                in_progress.first_keys.push(next);
            } else if let Some(SnapshotInProgress { snapshot, last, first_keys, hashes }) =
                replica.transfer.in_progress.take()
            {
                let finished = FinishedSnapshot { id: None, last, snapshot, first_keys, hashes };
                replica.transfer.finished = Some(finished);
                self.shards.transferring.remove(&shard);
            }
        }
    }

    /// Installs the next chunk of a received snapshot. The last chunk comes with `last`, the last entry
    /// that the snapshot covers. After a crash, the installation starts again from the first chunk.
    fn install_chunk(
        &mut self,
        shard: ShardId,
        bytes: &[u8],
        last: Option<Index>,
        store: &mut Store,
        disk: &mut impl Disk,
    ) -> Result<(), NotApplied> {
        let Some(replica) = self.replicas.get_mut(&shard) else { return Ok(()) };
        let mut batch = Batch::default();
        let Chunk(entries) = format::decode_borrowed(bytes)
            .map_err(|_| ReadFault::Undecodable("a snapshot of a shard"))?;
        for Entry { key, value } in entries {
            if is_injected(Bug::SessionsNotInSnapshot) && key.first() == Some(&store_key::SESSIONS)
            {
                continue;
            }
            let mut store_key = store_key::prefix(shard).to_vec();
            store_key.extend_from_slice(key);
            batch.put(store_key, value);
        }
        let upto = last.unwrap_or_else(|| replica.state.applied());
        // The chunk is kept until then, so the installation can wait for free space.
        store
            .ensure_space(0, disk)
            .and_then(|()| store.apply_unlogged(&batch, replica.state.stream(), upto.0))
            .map_err(NotApplied::Refused)?;
        replica.transfer.installed += 1;
        replica.transfer.is_cleared = false;
        let Some(last) = last else {
            self.shards.transferring.insert(shard);
            return Ok(());
        };
        replica.transfer.installed = 0;
        self.shards.transferring.remove(&shard);
        replica.load_installed(shard, last, store, &*disk, self.now)?;
        // The received chunks can be removed once the state is in tables.
        store.flush();
        Ok(())
    }
}

impl ShardReplica {
    /// Loads the state that a snapshot has installed.
    fn load_installed(
        &mut self,
        shard: ShardId,
        last: Index,
        store: &Store,
        disk: &impl Disk,
        now: Mono,
    ) -> Result<(), ReadFault> {
        let loaded = Self::open(shard, self.state.stream(), store, disk, now)?;
        (self.state, self.clock) = (loaded.state, loaded.clock);
        self.state.skip_to(last);
        self.awaits_snapshot = false;
        self.feed = super::feed::Feed::starting_after(self.state.revision());
        Ok(())
    }
}

/// Reads the chunk that begins at a key, and returns it with the first key of the next one.
fn read_chunk(
    shard: ShardId,
    snapshot: &Snapshot,
    first_key: &[u8],
    settings: &Settings,
    store: &Store,
    disk: &impl Disk,
) -> Result<(Bytes, Option<Vec<u8>>), Unreadable> {
    let end = store_key::end(shard);
    let prefix = store_key::prefix(shard).len();
    let mut scan = store.scan_at(snapshot, first_key, Some(&end), Direction::Forward);
    let mut entries: Vec<(Bytes, Bytes)> = Vec::new();
    let mut bytes = 0;
    let mut next = None;
    while let Some(item) = scan.next(disk)? {
        if settings.limit(CHUNK_BYTES) <= bytes {
            next = Some(item.key.to_vec());
            break;
        }
        bytes += item.key.len() + item.value.len();
        let key = item.key.get(prefix..).unwrap_or_default();
        entries.push((Bytes::copy_from_slice(key), Bytes::copy_from_slice(item.value)));
    }
    let chunk = Chunk(entries.iter().map(|(key, value)| Entry { key, value }).collect());
    Ok((Bytes::from(format::encode(&chunk)), next))
}
