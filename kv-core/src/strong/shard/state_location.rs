//! Where the state of a shard is in the store, and how much of it is in tables.
//!
//! The state is a range of keys in the node's store. Changes to it bypass the store's log, so they survive a crash only
//! once they are flushed to tables. The store records up to which Raft entry that has happened, under a *stream*: a
//! random number that is drawn for each new copy of the shard. If a copy is deleted and replaced, the record about the
//! old one therefore never counts for the new one.
//!
//! Tests and tools also look into the state here, with `peek` and `digest`.

use alloc::vec::Vec;

use crate::format;
use crate::format::key_record::{KeyRecord, Value};
use crate::format::keys::STREAMS;
use crate::format::strong::Stream;
use crate::model::id::{Revision, ShardId};
use crate::model::ring::layout::FOUNDED_AT;
use crate::primitives::hash::Rolling;
use crate::primitives::rng::Rng;
use crate::raft::Opened;
use crate::storage::disk::Disk;
use crate::storage::{Batch, Direction, Store, Unreadable};
use crate::strong::store_key::{self, KIND_BYTES, PREFIX_BYTES};

/// The range of store keys that contains the state of a shard. The end is exclusive.
pub(crate) fn range(shard: ShardId) -> ([u8; PREFIX_BYTES], [u8; KIND_BYTES]) {
    (store_key::prefix(shard), store_key::end(shard))
}

/// Adds the removal of a shard's state from the store to a batch.
pub(crate) fn remove_state(shard: ShardId, batch: &mut Batch) {
    let (start, end) = range(shard);
    batch.remove_range(start, end);
}

/// About how many bytes the state of a shard takes in tables.
pub(crate) fn bytes_in_tables(shard: ShardId, store: &Store) -> u64 {
    let (start, end) = range(shard);
    store.table_bytes_in(&start, &end)
}

/// Draws the stream for a new copy of a shard, and adds its record to a batch.
pub(crate) fn new_stream(shard: ShardId, rng: &mut Rng, batch: &mut Batch) -> u64 {
    let stream = rng.any();
    batch.put_record(stream_key(shard), &Stream(stream));
    stream
}

/// The key that contains the stream of a shard.
pub(crate) fn stream_key(shard: ShardId) -> Vec<u8> {
    [STREAMS, &shard.0.to_be_bytes()].concat()
}

/// The stream of a shard. `None` if its record is absent or cannot be decoded.
pub(crate) fn stream_of(
    shard: ShardId,
    store: &Store,
    disk: &dyn Disk,
) -> Result<Option<u64>, Unreadable> {
    let Some(bytes) = store.peek(&stream_key(shard), disk)? else { return Ok(None) };
    Ok(format::decode(&bytes).ok().map(|Stream(stream)| stream))
}

/// Whether the tables contain the state from which the log of a replica continues. `opened` is the replica as it was
/// read from the store, and `stream` is that of its copy of the shard.
pub(crate) fn has_state_in_tables(opened: &Opened, stream: u64, store: &Store) -> bool {
    // The state must cover the log's *base*, which is the entry before its first one. If the log begins at a snapshot
    // whose chunks are still stored, the state must cover the last entry of that snapshot.
    let base = opened.log().base().index;
    let needed = opened.installed().map_or(base, |manifest| manifest.last.index);
    let in_tables = store.flushed_position(stream).unwrap_or_default();

    // The log of a newly founded shard begins after `FOUNDED_AT`. No such entry exists, so the empty state is right.
    let needs_no_state = needed <= FOUNDED_AT && base == needed;
    needed.0 <= in_tables || needs_no_state
}

/// The revision and the value under a key in the local state of a shard, which may be behind.
pub fn peek(
    shard: ShardId,
    key: &[u8],
    store: &Store,
    disk: &dyn Disk,
) -> Option<(Revision, Vec<u8>)> {
    let Ok(Some(bytes)) = store.peek(&store_key::data(shard, key), disk) else { return None };
    let record = KeyRecord::decode(&bytes).ok()?;

    let value = match record.value {
        Value::Inline(value) => value.to_vec(),
        Value::Large(reference) => {
            let stored = store.peek(&store_key::large_value(shard, reference.place), disk).ok()?;
            reference.value_in(stored.as_deref()).ok()?.to_vec()
        }
    };
    Some((record.revision, value))
}

/// A digest of a shard's state. It is equal on all replicas that have applied the same entries. It
/// reads the whole state, so only tests and checkers use it.
///
/// # Errors
///
/// If a part of the state cannot be read.
pub fn digest(shard: ShardId, store: &Store, disk: &dyn Disk) -> Result<u64, Unreadable> {
    let mut rolling = Rolling::default();
    let (start, end) = range(shard);
    let mut scan = store.scan(&start, Some(&end), Direction::Forward);
    while let Some(item) = scan.next(disk)? {
        rolling.update(item.key);
        rolling.update(item.value);
    }
    Ok(rolling.value())
}
