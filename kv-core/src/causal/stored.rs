//! How the causal keyspace keeps its writes in the store, and how it reads ranges of them.
//!
//! The store has one write for each key: the one with the latest stamp, which may be a tombstone. Its key in the store
//! is a one-byte prefix, the partition, and the client's key, so a range of partitions is one range of the store. One
//! more record has the node's state, which says which writes it has seen.
//!
//! Scans, copies and cleaning up all read ranges through [`walk`], in steps that are short enough not to hold up the
//! node. The `peek` functions are for observers, such as the simulator and the playground.
//!
//! A step usually runs as an *attempt* (`Store::attempt`). If it needs bytes that are not in memory, its result is
//! dropped, and it runs again once they are fetched. Outside an attempt, a read *blocks*: the whole node waits for it.

use alloc::sync::Arc;
use alloc::vec::Vec;

use bytes::Bytes;

use super::partition_transfer::Page;
use super::{Env, MESSAGE_BYTES};
use crate::format;
use crate::format::causal::State;
use crate::format::keys::{CAUSAL, VERSIONS};
use crate::model::causality::{PARTITIONS, Seen, Version, partition_of};
use crate::model::error::ReadFault;
use crate::model::limit::Limit;
use crate::model::message::causal::Update;
use crate::model::request::causal::Cursor;
use crate::model::settings::Settings;
use crate::storage::disk::Disk;
use crate::storage::{Batch, Direction, Key, PASSED_MAX, Step as Scanned, Store, Waits};

/// After this many keys, a walk ends with the current partition, so that other work does not wait for long.
const WALK_KEYS: Limit = Limit { usual: 4_000, lowest: 8 };

/// The most bytes that one step reads, including the writes that it does not want. The limit is large, so that a
/// replica that lacks only a few writes can find and copy them in few round trips.
const EXAMINED_BYTES: Limit = Limit { usual: 8 << 20, lowest: 8 << 10 };

/// Roughly the size of a tombstone without its key, in bytes.
pub(super) const TOMBSTONE_BYTES: u64 = 40;

const UNDECODABLE: ReadFault = ReadFault::Undecodable("a write of the causal keyspace");

/// The write that a node stores under a key, for an observer.
#[must_use]
pub fn peek(store: &Store, disk: &dyn Disk, key: &[u8]) -> Option<Version> {
    let bytes = store.peek(&version_key(key), disk).ok().flatten()?;
    format::decode(&bytes).ok()
}

/// The writes that a node claims to have, for an observer.
#[must_use]
pub fn peek_seen(store: &Store, disk: &dyn Disk) -> Option<Seen> {
    let bytes = store.peek(CAUSAL, disk).ok().flatten()?;
    let state: State = format::decode(&bytes).ok()?;
    Some(state.seen)
}

/// Whether the store holds any write. A store that cannot be read counts as holding some.
#[must_use]
pub fn has_keys(store: &Store, disk: &dyn Disk) -> bool {
    !matches!(store.scan_prefix(&[VERSIONS], &[]).next(disk), Ok(None))
}

/// Splits the key of a write in the store into its partition and the client's key.
#[must_use]
pub fn parse_key(bytes: &[u8]) -> Option<(u16, &[u8])> {
    match bytes {
        [VERSIONS, high, low, key @ ..] => Some((u16::from_be_bytes([*high, *low]), key)),
        _ => None,
    }
}

/// The key in the store under which the write of a client's key is kept.
#[must_use]
pub fn version_key(key: &[u8]) -> Key {
    key_at(partition_of(key), key)
}

/// A position in the store. With an empty `key`, it is the start of the partition.
pub(crate) fn key_at(partition: u16, key: &[u8]) -> Key {
    let [high, low] = partition.to_be_bytes();
    let mut bytes = Key::from_slice(&[VERSIONS, high, low]);
    bytes.extend_from_slice(key);
    bytes
}

/// The start and the end of the part of the store that has the writes.
pub(super) fn whole_range() -> (Key, Key) {
    (key_at(0, &[]), key_at(PARTITIONS, &[]))
}

pub(super) fn decode(bytes: &[u8]) -> Result<Version, ReadFault> {
    format::decode(bytes).map_err(|_| UNDECODABLE)
}

pub(crate) fn put(update: &Update, batch: &mut Batch) {
    batch.put_record(version_key(&update.key), &update.version);
}

/// What a walk does about writes that cannot be read.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum OnDamage {
    Fail,
    Skip,
}

/// What a walk does after it has visited a write.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Walk {
    Continue,
    Stop,
}

impl Walk {
    pub(super) fn continue_if(condition: bool) -> Self {
        if condition { Self::Continue } else { Self::Stop }
    }
}

/// The store to read from, and what determines how far one step goes.
pub(super) struct Reader<'a> {
    pub(super) settings: &'a Settings,
    pub(super) store: &'a Store,
    pub(super) disk: &'a dyn Disk,
    /// How often attempts at this step have had to wait for the disk.
    pub(super) waits: Waits,
}

impl<'a> Reader<'a> {
    /// A reader that makes the whole node wait for the disk.
    pub(super) fn blocking(env: &'a Env<'_>) -> Self {
        Self { settings: env.settings, store: env.store, disk: &*env.disk, waits: Waits::default() }
    }

    /// A limit for one step. It shrinks if earlier attempts at the step could not finish.
    pub(super) fn limit(&self, limit: Limit) -> usize {
        self.waits.step_size(self.settings.limit(limit))
    }

    /// How many bytes one step reads. That is far less if the whole node would wait for the disk.
    pub(super) fn examined_bytes_max(&self) -> u64 {
        // An attempt never blocks. Neither does a store without tables, because all of it is in memory.
        let may_block = self.store.has_tables() && !self.store.prefetcher().is_attempting();
        self.limit(if may_block { MESSAGE_BYTES } else { EXAMINED_BYTES }) as u64
    }
}

/// Visits writes from `start` on and before `end_partition`, until `visit` stops the walk. Returns where to
/// continue.
///
/// A scan gives that position to its client, which must not learn of other keys from it. So the position contains a key
/// only if `visit` has stopped the walk there. If the walk stops by itself, because it has taken long enough, it stops
/// at the start of a partition, where the position needs no key.
pub(super) fn walk(
    reader: &Reader<'_>,
    start: &Cursor,
    end_partition: u16,
    on_damage: OnDamage,
    visit: &mut dyn FnMut(Update) -> Walk,
) -> Result<Cursor, ReadFault> {
    let first = key_at(start.partition, &start.key);
    let last = key_at(end_partition, &[]);
    let mut scan = reader.store.scan(&first, Some(&last), Direction::Forward);
    if on_damage == OnDamage::Skip {
        scan = scan.skipping_damage();
    }

    let mut visited = 0;
    let mut current_partition = start.partition;
    // `scan_budget` limits how many removed keys the store's scan skips before it returns.
    let mut scan_budget = reader.limit(PASSED_MAX);
    while let Some(scanned) = scan.step(reader.disk, &mut scan_budget)? {
        let item = match scanned {
            Scanned::Found(item) => item,
            // The scan has used up its budget on removed keys, and only says which key it has reached. The walk ends
            // as soon as that key is in another partition.
            Scanned::Paused(key) => match parse_key(key) {
                Some((partition, _)) if partition != current_partition => {
                    return Ok(Cursor::at(partition));
                }
                _ => continue,
            },
        };
        let (partition, key, version) = match (parse_key(item.key), decode(item.value)) {
            (Some((partition, key)), Ok(version)) => (partition, key, version),
            _ if on_damage == OnDamage::Skip => continue,
            _ => return Err(UNDECODABLE),
        };

        let has_taken_long = visited >= reader.limit(WALK_KEYS);
        if has_taken_long && partition != current_partition {
            return Ok(Cursor::at(partition));
        }
        visited += 1;
        current_partition = partition;

        let after_visit = visit(Update { key: Bytes::copy_from_slice(key), version });
        if after_visit == Walk::Stop {
            // Appending a zero byte gives the next possible key.
            return Ok(Cursor { partition, key: [key, &[0]].concat().into() });
        }
    }
    Ok(Cursor::at(end_partition))
}

/// How much of a write a page contains.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Wanted {
    Whole,
    OnlyKey,
    Nothing,
}

/// Reads the wanted writes from `start` on and before `end_partition`, until they fill one message or the step has
/// read enough.
pub(super) fn read_page(
    reader: &Reader<'_>,
    start: &Cursor,
    end_partition: u16,
    on_damage: OnDamage,
    wanted: &dyn Fn(&Update) -> Wanted,
) -> Result<Page, ReadFault> {
    let mut updates = Vec::new();
    let mut omitted = Vec::new();
    let mut bytes = 0;
    let mut examined_bytes = 0;
    let next = walk(reader, start, end_partition, on_damage, &mut |update| {
        examined_bytes += update.bytes();
        match wanted(&update) {
            Wanted::Whole => {
                bytes += update.bytes();
                updates.push(Arc::new(update));
            }
            Wanted::OnlyKey => {
                bytes += update.key.len() as u64;
                omitted.push(update.key);
            }
            Wanted::Nothing => {}
        }
        Walk::continue_if(
            bytes < reader.limit(MESSAGE_BYTES) as u64
                && examined_bytes < reader.examined_bytes_max(),
        )
    })?;
    Ok(Page { updates, omitted, next })
}

#[cfg(test)]
mod tests {
    use core::task::Poll;

    use super::*;
    use crate::model::causality::{Actor, CausalContext, CausalDot, Span};
    use crate::model::id::Generation;
    use crate::storage::StoreOptions;
    use crate::storage::disk::memory::MemoryDisk;

    #[test]
    fn a_page_that_blocks_the_node_ends_early() {
        let mut disk = MemoryDisk::default();
        let settings = &Settings::default();
        let (mut store, _) = Store::open(StoreOptions::SIMULATED, &mut disk).unwrap();
        let actor = Actor { generation: Generation::FIRST, span: Span::ALL, replica: 0 };
        for counter in 1..=40 {
            let dot = CausalDot { actor, counter };
            let value = Some(Bytes::from_static(&[7; 16_000]));
            let version = Version { dot, context: CausalContext::default(), value };
            let mut batch = Batch::default();
            put(&Update { key: counter.to_be_bytes().to_vec().into(), version }, &mut batch);
            store.apply(&batch, &mut disk).unwrap();
            store.synced(store.end());
            while let Some((id, job)) = store.next_job() {
                store.job_done(id, job.run(&mut disk), &mut disk);
                store.synced(store.end());
            }
        }
        let reaches_end = |store: &mut Store, disk: &dyn Disk| {
            let reader = Reader { settings, store, disk, waits: Waits::default() };
            let page = read_page(&reader, &Cursor::default(), PARTITIONS, OnDamage::Fail, &|_| {
                Wanted::Nothing
            });
            page.map(|page| page.next.partition == PARTITIONS)
        };

        // The 40 writes have 640 kB. An attempt may examine them all, but a read that blocks may not.
        let attempted = store.attempt(&mut Waits::default(), &disk, reaches_end);
        assert!(matches!(attempted, Poll::Ready(Ok(true))));
        assert!(matches!(reaches_end(&mut store, &disk), Ok(false)));
    }
}
