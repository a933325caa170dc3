//! Brings a shard in the store of a stopped node up to date, in memory, so that a backup can read it.
//!
//! The stored state of a shard lags behind its Raft log. So this file opens the state, or builds it from a received
//! snapshot, and applies the whole log to it. That includes the *doubtful* entries, which this node does not know to be
//! committed, because any of them may have been acknowledged. The cluster may also have discarded them, and used their
//! revisions for other values. Say that this log has `a = 1` at revision 7, but clients have seen `a = 2` there.
//! One revision must not name two values, so the keys of doubtful entries get new revisions, as in a
//! [recovery](super::placement::lost_majority).
//!
//! If the shard is damaged, the backup gets the keys that can still be read. If even the cluster's layout is lost,
//! `exists` and `fewest_shards` help to guess how many shards there were.

use alloc::vec::Vec;

use super::Strong;
use super::command::{Change, Command};
use super::placement::lost_majority;
use super::shard::commits;
use super::shard::state_location::{has_state_in_tables, stream_of};
use super::state::{NotApplied, State};
use super::store_key::{self, Expiring};
use crate::format;
use crate::format::key_record::{self, KeyRecord};
use crate::format::keys::GROUPS;
use crate::format::strong::{Chunk, End, StoredLease};
use crate::model::error::ReadFault;
use crate::model::id::{Index, LeaseId, Replica, ShardId};
use crate::model::message::raft::{Entry, EntryId, Payload};
use crate::model::ring::layout::{FOUNDED_AT, SHARDS};
use crate::model::time::{LogTime, Mono, Wall};
use crate::raft::{Group, Limits, OpenError, Opened};
use crate::storage::disk::Disk;
use crate::storage::{Batch, Store};

/// The fault if a received snapshot, or one of its chunks, is missing or cannot be decoded.
const INCOMPLETE: ReadFault = ReadFault::Undecodable("a snapshot of a shard");

/// Stands in for an unreadable stream. It serves as well as the true one, because nothing is written to the disk.
const ANY_STREAM: u64 = 0;

/// What a backup can get of a shard from the store of a stopped node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReplayedShard {
    /// The node has no replica, or one that has not received anything.
    Nothing,
    /// The store has the state after the whole log.
    Intact {
        /// The number of requests in the log that are not known to be committed.
        doubtful: u64,
    },
    /// The store has only the keys that can be read despite this fault, and no leases.
    Damaged(ReadFault),
}

impl ReplayedShard {
    /// Applies the log of a shard to a store from [`Store::open_despite_damage`]. Afterwards, the keys in
    /// [`Self::ranges`] form a consistent state, provided that the reader skips what is damaged.
    pub fn of(shard: ShardId, me: Replica, now: Wall, store: &mut Store, disk: &dyn Disk) -> Self {
        let fault = match replay(shard, me, now, store, disk) {
            Ok(replayed) => match first_damage(shard, store, disk) {
                None => return replayed,
                Some(fault) => fault,
            },
            Err(fault) => fault,
        };

        rebuild_indexes(shard, store, disk);
        Self::Damaged(fault)
    }

    /// Whether any part of a shard's log or state can be read.
    pub(crate) fn exists(shard: ShardId, store: &Store, disk: &dyn Disk) -> bool {
        let log = [&GROUPS[..], &shard.group().0.to_be_bytes()].concat();
        [&log[..], &store_key::prefix(shard)].into_iter().any(|prefix| {
            matches!(store.scan_prefix(prefix, prefix).skipping_damage().next(disk), Ok(Some(_)))
        })
    }

    /// A lower bound on the number of shards in the cluster: the smallest number with which all keys in this shard
    /// would be assigned to it. With too few shards, some of the keys would belong to a lower shard.
    pub(crate) fn fewest_shards(shard: ShardId, store: &Store, disk: &dyn Disk) -> u32 {
        // Shards are numbered from 0, so this one proves that there are at least this many.
        let mut shards = shard.0 + 1;
        let prefix = store_key::kind(shard, store_key::DATA);
        let mut scan = store.scan_prefix(&prefix, &prefix).skipping_damage();
        while let Ok(Some(item)) = scan.next(disk) {
            while shards < *SHARDS.end()
                // This key would be in a lower shard, so the cluster must have had more shards.
                && ShardId::of_key(&item.key[prefix.len()..], shards) < shard
            {
                shards += 1;
            }
        }
        shards
    }

    /// The ranges of keys in the store that a backup of a shard contains.
    #[must_use]
    pub fn ranges(shard: ShardId) -> Vec<(Vec<u8>, Vec<u8>)> {
        store_key::saved(shard)
    }
}

/// The first fault in the parts of a shard that a backup saves, if there is any.
fn first_damage(shard: ShardId, store: &mut Store, disk: &dyn Disk) -> Option<ReadFault> {
    let mut ranges = ReplayedShard::ranges(shard).into_iter();
    if let Some(fault) = ranges.find_map(|(start, end)| store.first_damage(&start, &end, disk)) {
        return Some(fault.into());
    }

    // Only the large values of current records matter, and not those in the history.
    let prefix = store_key::kind(shard, store_key::DATA);
    let mut records = store.scan_prefix(&prefix, &prefix);
    while let Ok(Some(item)) = records.next(disk) {
        if let Err(fault) = check_large_value(item.key, item.value, store, disk) {
            return Some(fault);
        }
    }
    None
}

/// Fails if a record has a large value that cannot be read. Damage to newer tables does not matter, because a large
/// value never changes.
fn check_large_value(
    key: &[u8],
    encoded: &[u8],
    store: &Store,
    disk: &dyn Disk,
) -> Result<(), ReadFault> {
    if let Some(value_key) = key_record::value_key_of(key, encoded) {
        key_record::with_value(encoded, store.peek_despite_damage(&value_key, disk).as_deref())?;
    }
    Ok(())
}

/// Applies the whole log of a shard. Never returns `Damaged`, but the fault as an error.
fn replay(
    shard: ShardId,
    me: Replica,
    now: Wall,
    store: &mut Store,
    disk: &dyn Disk,
) -> Result<ReplayedShard, ReadFault> {
    let opened = Opened::read(shard.group(), me, store, disk).map_err(|error| match error {
        OpenError::Unreadable(fault) => fault.into(),
        OpenError::Malformed(what) => ReadFault::Undecodable(what),
    })?;
    let has_received_entries = |opened: &Opened| Index(0) < opened.log().last().index;
    let Some(opened) = opened.filter(has_received_entries) else {
        return Ok(ReplayedShard::Nothing);
    };

    // Begin with the stored state, or with a received snapshot that was about to replace it.
    let StoredState { stream, is_in_tables } = find_state(shard, &opened, store, disk)?;
    let chunks = opened.installed().map(|manifest| manifest.chunks.len() as u32);
    // The group is only read, and never runs. So its limits, its random seed and the time do not matter.
    let seed = 0;
    let mut group = Group::open(opened, Limits::default(), seed, Mono(0));
    if !is_in_tables {
        install(shard, &group, chunks.ok_or(INCOMPLETE)?, store, disk)?;
    }
    let mut state = State::open(shard, stream, store, disk)?;
    // Tell the group how far its log is known to be committed, so that it can name the doubtful entries below. There
    // are two sources: what the state has applied, and the commit index that the node notes in its store now and then.
    group.resume_at(state.applied());
    group.resume_commit(commits::noted(shard, store, disk));

    for entry in group.log().from(Index(0)) {
        if state.applied() < entry.id.index {
            apply(&mut state, entry, store, disk)?;
        }
    }

    // Give the keys of doubtful requests new revisions, with the commands that begin a recovery. They are applied as
    // further entries in the last term of the log.
    let doubtful = uncommitted_requests(&group);
    if doubtful > 0 {
        for command in lost_majority::first_commands(Some(&group), now) {
            let id = EntryId { index: state.applied().next(), ..group.log().last() };
            apply(&mut state, &Entry { id, payload: Payload::Command(command) }, store, disk)?;
        }
    }
    Ok(ReplayedShard::Intact { doubtful })
}

/// Where to find the state from which the log of a shard continues.
struct StoredState {
    /// The *stream*: the number under which the store records how much of the state is in tables.
    stream: u64,
    /// If false, the state must come from the chunks of a received snapshot.
    is_in_tables: bool,
}

/// Finds out whether the tables have the state that the log needs. Fails if that cannot be known.
fn find_state(
    shard: ShardId,
    opened: &Opened,
    store: &Store,
    disk: &dyn Disk,
) -> Result<StoredState, ReadFault> {
    let fault = match stream_of(shard, store, disk) {
        Ok(stream) => {
            let stream = stream.unwrap_or_default();
            return Ok(StoredState {
                stream,
                is_in_tables: has_state_in_tables(opened, stream, store),
            });
        }
        Err(fault) => fault,
    };

    // The number of the stream is unreadable, so the store cannot say how far the state reaches. Ask the snapshot or
    // the state itself instead. The log can be applied if it continues from there without a gap. A state that has
    // applied nothing stands at `FOUNDED_AT`, an index that no log contains.
    let reached = match opened.installed() {
        Some(manifest) => manifest.last.index,
        None => State::open(shard, ANY_STREAM, store, disk)?.applied().max(FOUNDED_AT),
    };
    if reached < opened.log().base().index {
        return Err(fault.into());
    }
    Ok(StoredState { stream: ANY_STREAM, is_in_tables: opened.installed().is_none() })
}

/// Counts the commands that are not known to be committed, except those that a leader appends by itself.
fn uncommitted_requests(group: &Group) -> u64 {
    group
        .uncommitted()
        .filter_map(|bytes| Command::decode(bytes).ok())
        .filter(|command| {
            !matches!(command.change, Change::Tick { .. } | Change::ContinueDeletion(_))
        })
        .count() as u64
}

/// Applies one entry completely. An entry that the state does not accept counts as damage to the log.
fn apply(
    state: &mut State,
    entry: &Entry,
    store: &mut Store,
    disk: &dyn Disk,
) -> Result<(), ReadFault> {
    // With `None`, nothing is prefetched: the call reads the disk itself, and returns only when the entry is done.
    match state.apply(entry, None, store, disk) {
        Ok(_) => {
            state.end_batch(store, |_, _| {});
            Ok(())
        }
        Err(NotApplied::Unreadable(fault)) => Err(fault),
        Err(NotApplied::Refused(_) | NotApplied::Waiting | NotApplied::Paused) => {
            Err(ReadFault::Undecodable("the log of a shard"))
        }
    }
}

/// Replaces the state by a snapshot that was received, but is not in tables yet.
fn install(
    shard: ShardId,
    group: &Group,
    chunks: u32,
    store: &mut Store,
    disk: &dyn Disk,
) -> Result<(), ReadFault> {
    let (start, end) = Strong::range(shard);
    let mut batch = Batch::default();
    batch.remove_range(start, end);

    for number in 0..chunks {
        let bytes = group.received_chunk(number, store, disk)?.ok_or(INCOMPLETE)?;
        let Chunk(entries) = format::decode_borrowed(&bytes).map_err(|_| INCOMPLETE)?;
        for entry in &entries {
            // The keys in a chunk lack the shard's prefix, which is `start`.
            batch.put([&start[..], entry.key].concat(), entry.value);
        }
        store.apply_in_memory(&core::mem::take(&mut batch));
    }
    Ok(())
}

/// Rebuilds the *expiry index* of a damaged shard from its readable keys, and drops its leases.
///
/// The expiry index lists what expires when. A restored replica would stop at an entry that names a missing key.
///
/// A key of a lease gets its own expiry instead: the time of that lease, or at once if the lease cannot be read.
fn rebuild_indexes(shard: ShardId, store: &mut Store, disk: &dyn Disk) {
    let mut batch = Batch::default();
    // Remove the index of keys by lease, the leases, and the expiry index. The records of each kind begin with its tag,
    // so their range ends where the next tag begins.
    for tag in [store_key::LEASED, store_key::LEASES, store_key::EXPIRING] {
        batch.remove_range(store_key::kind(shard, tag), store_key::kind(shard, tag + 1));
    }

    let prefix = store_key::kind(shard, store_key::DATA);
    let mut scan = store.scan_prefix(&prefix, &prefix).skipping_damage();
    while let Ok(Some(item)) = scan.next(disk) {
        let readable = check_large_value(item.key, item.value, store, disk)
            .and_then(|()| KeyRecord::decode(item.value));
        let Ok(stored) = readable else {
            batch.remove(item.key);
            continue;
        };

        let at = match stored.end {
            End::Never => continue,
            End::At(at) => at,
            End::With(id) => lease_expiry(shard, id, store, disk).unwrap_or(LogTime(0)),
        };
        batch.put(item.key, KeyRecord { end: End::At(at), ..stored }.encode());
        batch.put(store_key::expiring(shard, at, Expiring::Key(&item.key[prefix.len()..])), []);
    }
    store.apply_in_memory(&batch);
}

/// When a lease expires. `None` if it cannot be read.
fn lease_expiry(shard: ShardId, id: LeaseId, store: &Store, disk: &dyn Disk) -> Option<LogTime> {
    let Ok(Some(bytes)) = store.peek(&store_key::lease(shard, id), disk) else { return None };
    let lease: StoredLease = format::decode(&bytes).ok()?;
    Some(lease.expires)
}
