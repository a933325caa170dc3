//! Snapshots of a shard: making them for replicas that lack entries, and sending them.
//!
//! A snapshot contains the shard's key range in the store, in order, cut into *chunks*. Replicas that have applied the
//! same entries make the same chunks. Both sides handle one chunk in each *step*, so that a large shard does not delay
//! other work.
//!
//! The leader freezes a view of its store, the [`Source`], and hashes each chunk. It then *offers* the list of hashes,
//! the *manifest*, to the replicas that need a snapshot. It keeps only the first key of each chunk, and reads a chunk
//! again when a replica asks for it.
//!
//! The receiver's side is in [`installation`].
//!
//! No read waits for the disk. `Store::attempt` returns `Pending` if it lacks some bytes, and has them fetched in the
//! background. The read is then repeated with the same `Waits`, which remember what it waits for.

mod installation;

use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use core::task::Poll;

use bytes::Bytes;

use self::installation::Installation;
use crate::format;
use crate::format::Entry;
use crate::format::strong::Chunk;
use crate::model::id::{Index, NodeId, PrefetchId, ShardId};
use crate::model::limit::Limit;
use crate::model::settings::Settings;
use crate::model::time::{Micros, Mono};
use crate::primitives::hash;
use crate::raft::Group;
use crate::storage::disk::Disk;
use crate::storage::{Direction, RETRY_WHILE_READING, Snapshot, Store, Unreadable, Waits};
use crate::strong::{Env, store_key};

/// The approximate size of the keys and values in a chunk.
pub(crate) const CHUNK_BYTES: Limit = Limit { usual: 256 << 10, lowest: 256 };

/// How long to wait before retrying a failed step.
const RETRY_PAUSE: Micros = Micros::from_millis(100);

/// How long a leader waits before it makes another snapshot for replicas whose disks had no room for the last one.
const PAUSE_IF_FULL: Micros = Micros::from_millis(20_000);

/// How much each chunk of the withdrawn snapshot adds to [`PAUSE_IF_FULL`]. A large shard takes longer to hash, so it
/// gets a longer pause, and the leader spends only a small part of its time on hashing.
const PAUSE_PER_CHUNK: Micros = Micros::from_millis(20);

/// The snapshots of one shard that are being made, offered or installed.
#[derive(Clone, Debug, Default)]
pub(crate) struct Transfer {
    source: Option<Source>,
    installation: Installation,
    /// Until when no new snapshot is made, if only replicas with full disks wait for one.
    paused_until: Mono,
    /// When the next step may begin.
    next_step_at: Mono,
    /// The disk reads for the chunk that is hashed or installed next.
    step_waits: Waits,
    /// The disk reads for the chunk that is sent next.
    send_waits: Waits,
}

/// A snapshot that this replica makes for others.
#[derive(Clone, Debug)]
struct Source {
    stage: Stage,
    /// The frozen view of the store from which the chunks are read.
    view: Snapshot,
    /// The last entry that the snapshot covers.
    last: Index,
    /// The first key of each chunk.
    first_keys: Vec<Vec<u8>>,
    /// The hash of each chunk so far. While hashing, `first_keys` is one longer: it ends with the chunk to hash next.
    hashes: Vec<u64>,
}

/// How far a [`Source`] is made.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Hashing,
    Hashed,
    /// Replicas can request the chunks by this id of the snapshot's manifest.
    Offered(u64),
}

impl Transfer {
    /// Does the leader's next work for replicas that lack entries: begins a snapshot, offers one that is hashed, sends
    /// its chunks, or drops it. `applied` is the last entry in the shard's state.
    ///
    /// Returns whether a snapshot was requested, so that [`Self::hash_chunk`] must be called until it is complete.
    pub(super) fn send(&mut self, env: &mut Env<'_>, shard: ShardId, applied: Index) -> bool {
        let is_needed = env.groups.get(shard.group()).is_some_and(Group::has_snapshot_requests);
        if !is_needed && self.source.is_none() {
            return false;
        }
        // A consistency check has stopped this replica, because its state may be wrong. A replica that copied this
        // state would seem to confirm it in the next check.
        if env.checks.is_stopped(shard.group()) {
            return false;
        }
        let Some(group) = env.groups.touch(shard.group()) else { return false };

        let mut needs_hashing = false;
        let is_paused =
            self.pause_for_full_replicas(env.now.mono, group, env.peers.full(), env.store);
        if is_paused {
            // The group keeps a flag that requests a snapshot. Taking it clears it, so none is made during the pause.
            group.take_snapshot_request();
        } else if group.applied() == applied && group.take_snapshot_request() {
            // `group.applied()` is the last entry that Raft has handed out, and the shard's state may lag behind it.
            // The request is taken only once both agree, so that the snapshot covers exactly these entries.
            self.begin(shard, applied, env.store);
            needs_hashing = true;
        }

        if let Some(source) = self.source_in(Stage::Hashed) {
            match group.offer_snapshot(source.last, source.hashes.clone()) {
                Some(manifest) => source.stage = Stage::Offered(manifest.id()),
                // No replica needs the snapshot any more.
                None => self.release(env.store),
            }
        }

        group.send_chunks(|id, number| {
            self.poll_chunk(shard, id, number, env.settings, env.store, &*env.disk)
        });

        // The group drops an offer that no replica needs any more, and its source can then go, too. But if the source
        // is still being hashed, it already belongs to the next offer, and stays.
        if group.drop_idle_snapshot() && self.source_in(Stage::Hashing).is_none() {
            self.release(env.store);
        }
        needs_hashing
    }

    /// Reads a chunk of the snapshot that is offered under this id. `None` if there is no such chunk, or it is
    /// unreadable.
    fn poll_chunk(
        &mut self,
        shard: ShardId,
        id: u64,
        number: u32,
        settings: &Settings,
        store: &mut Store,
        disk: &dyn Disk,
    ) -> Poll<Option<Bytes>> {
        let source = self.source.as_ref().filter(|source| source.stage == Stage::Offered(id));
        let Some(source) = source else { return Poll::Ready(None) };
        let Some(first_key) = source.first_keys.get(number as usize) else {
            return Poll::Ready(None);
        };

        let chunk = store.attempt(&mut self.send_waits, disk, |store, disk| {
            read_chunk(shard, &source.view, first_key, settings, store, disk)
        });
        chunk.map(|chunk| chunk.ok().map(|(bytes, _)| bytes))
    }

    /// Hashes one more chunk of the snapshot that is being made, if that is due. Returns whether it was the last.
    pub(super) fn hash_chunk(
        &mut self,
        env: &mut Env<'_>,
        shard: ShardId,
    ) -> Result<bool, Unreadable> {
        if env.now.mono < self.next_step_at {
            return Ok(false);
        }
        let source = self.source.as_mut().filter(|source| source.stage == Stage::Hashing);
        let Some(source) = source else { return Ok(false) };
        let Some(first_key) = source.first_keys.last() else { return Ok(false) };

        let chunk = env.store.attempt(&mut self.step_waits, &*env.disk, |store, disk| {
            read_chunk(shard, &source.view, first_key, env.settings, store, disk)
        });
        let Poll::Ready((bytes, next_key)) = chunk? else {
            self.next_step_at = env.now.mono + RETRY_WHILE_READING;
            return Ok(false);
        };

        source.hashes.push(hash::of(&bytes));
        match next_key {
            Some(key) => source.first_keys.push(key),
            None => source.stage = Stage::Hashed,
        }
        Ok(source.stage == Stage::Hashed)
    }

    /// Whether a chunk waits for this background read of the disk.
    pub(crate) fn awaits(&self, read: PrefetchId) -> bool {
        [self.step_waits, self.send_waits].iter().any(|waits| waits.awaited() == Some(read))
    }

    /// Delays the next step after a failure, so that the node does not retry in a busy loop.
    pub(crate) fn delay(&mut self, now: Mono) {
        self.next_step_at = now + RETRY_PAUSE;
    }

    pub(super) fn next_step_at(&self) -> Mono {
        self.next_step_at
    }

    /// The source, if there is one and it is at this stage.
    fn source_in(&mut self, stage: Stage) -> Option<&mut Source> {
        self.source.as_mut().filter(|source| source.stage == stage)
    }

    /// Starts to make a snapshot that covers the entries up to `last`, unless one is already being made.
    fn begin(&mut self, shard: ShardId, last: Index, store: &mut Store) {
        if self.source_in(Stage::Hashing).is_some() {
            return;
        }

        self.release(store);
        self.source = Some(Source {
            stage: Stage::Hashing,
            view: store.snapshot(),
            last,
            first_keys: Vec::from([store_key::prefix(shard).to_vec()]),
            hashes: Vec::new(),
        });
    }

    /// Returns whether making snapshots must pause, because all replicas that wait for one have full disks and accept
    /// nothing.
    ///
    /// This method also begins such a pause: it withdraws the offered snapshot, and drops its source. As long as a
    /// snapshot is kept, this node cannot reclaim the space of anything that is deleted.
    fn pause_for_full_replicas(
        &mut self,
        now: Mono,
        group: &mut Group,
        full: &BTreeSet<NodeId>,
        store: &mut Store,
    ) -> bool {
        if !group.only_stuck_replicas_wait(full) {
            return false;
        }

        if let Some(Source { stage: Stage::Offered(_), hashes, .. }) = &self.source {
            self.paused_until =
                now + PAUSE_IF_FULL + Micros(PAUSE_PER_CHUNK.0 * hashes.len() as u64);
            group.withdraw_snapshot();
            self.release(store);
        }
        now < self.paused_until
    }

    /// Drops the source, so that the store can reclaim the space that its frozen view holds.
    pub(super) fn release(&mut self, store: &mut Store) {
        if let Some(source) = self.source.take() {
            store.release(source.view);
        }
    }
}

/// Reads the chunk that begins at a key, and returns it with the first key of the next one.
fn read_chunk(
    shard: ShardId,
    view: &Snapshot,
    first_key: &[u8],
    settings: &Settings,
    store: &Store,
    disk: &dyn Disk,
) -> Result<(Bytes, Option<Vec<u8>>), Unreadable> {
    let end = store_key::end(shard);
    let prefix_len = store_key::prefix(shard).len();
    let mut scan = store.scan_at(view, first_key, Some(&end), Direction::Forward);
    let mut entries: Vec<(Bytes, Bytes)> = Vec::new();
    let mut bytes = 0;
    let mut next_key = None;

    while let Some(item) = scan.next(disk)? {
        if settings.limit(CHUNK_BYTES) <= bytes {
            next_key = Some(item.key.to_vec());
            break;
        }
        bytes += item.key.len() + item.value.len();
        // The keys in a chunk lack the prefix of the shard.
        let key = item.key.get(prefix_len..).unwrap_or_default();
        entries.push((Bytes::copy_from_slice(key), Bytes::copy_from_slice(item.value)));
    }

    let chunk = Chunk(entries.iter().map(|(key, value)| Entry { key, value }).collect());
    Ok((Bytes::from(format::encode(&chunk)), next_key))
}
