//! Reads the objects of the eventual keyspace from this node's store: one by its key, or all in a range.
//!
//! An *object* is this node's copy of a key: its values and their version vector. The store keeps it under a one-byte
//! prefix, the partition and the client's key, so each partition is one range of the store.
//!
//! An object that is left out of a range looks deleted, and other owners may then drop their copies. So a block that
//! cannot be read and an object that cannot be decoded are both errors. Only the repair of damage may skip them.

use core::task::Poll;

use bytes::Bytes;

use super::Env;
use crate::format;
use crate::format::keys::OBJECTS;
use crate::model::error::ReadFault;
use crate::model::id::{LogPosition, PartitionId};
use crate::model::version::Object;
use crate::storage::disk::Disk;
use crate::storage::{Item, Key, Scan, Step, Waits};

pub(super) const UNDECODABLE: ReadFault =
    ReadFault::Undecodable("an object of the eventual keyspace");

/// The bytes before the client's key: one for the prefix, and two for the partition.
const HEADER_BYTES: usize = 3;

/// The key of an object in the store. It begins with the partition, so all objects of a partition are
/// adjacent.
#[must_use]
pub fn object_key(partition: PartitionId, key: &[u8]) -> Key {
    let mut bytes = Key::with_capacity(HEADER_BYTES + key.len());
    bytes.push(OBJECTS[0]);
    bytes.extend_from_slice(&partition.0.to_be_bytes());
    bytes.extend_from_slice(key);
    bytes
}

/// Splits the key of an object in the store into its partition and the client's key.
#[must_use]
pub fn parse_object_key(bytes: &[u8]) -> Option<(PartitionId, &[u8])> {
    match bytes {
        [first, high, low, key @ ..] if [*first] == *OBJECTS => {
            Some((PartitionId(u16::from_be_bytes([*high, *low])), key))
        }
        _ => None,
    }
}

/// A range of keys in the store, from `start` up to but not including `end`.
pub(super) struct StoreRange {
    pub(super) start: Key,
    pub(super) end: Key,
}

/// Where the store keeps a range of a partition's keys. Without `end`, the range reaches the end of the partition.
pub(super) fn range_of(partition: PartitionId, start: &[u8], end: Option<&[u8]>) -> StoreRange {
    let end = match end {
        Some(end) => object_key(partition, end),
        // The empty key of the next partition sorts after all keys of this one.
        None => object_key(PartitionId(partition.0.saturating_add(1)), &[]),
    };
    StoreRange { start: object_key(partition, start), end }
}

/// Loads the object under a key, with the position up to which the log must be durable before the object may leave the
/// node. If the object cannot be read, this records an event and returns an error.
pub(super) fn load(
    env: &mut Env<'_>,
    partition: PartitionId,
    key: &[u8],
) -> Result<Option<(Object, LogPosition)>, ReadFault> {
    // There are two ways to fail: the outer error is a failed read, and `decoded` has the error of decoding.
    let found = match env.store.get_with(&object_key(partition, key), &*env.disk, decode) {
        Ok(Some((decoded, at))) => decoded.map(|object| Some((object, at))),
        Ok(None) => Ok(None),
        Err(fault) => Err(ReadFault::from(fault)),
    };
    found.inspect_err(|fault| env.out.read_fault(fault))
}

/// Whether these keys can be loaded without waiting for the disk. If not, this starts to fetch them in the background,
/// and `waits` names the read after which the caller should try again.
pub(super) fn poll_keys<'k>(
    env: &mut Env<'_>,
    keys: impl IntoIterator<Item = &'k Bytes>,
    waits: &mut Waits,
) -> Poll<()> {
    let store_keys = keys.into_iter().map(|key| object_key(env.layout.ring.partition_of(key), key));
    env.store.poll_keys(store_keys, waits, &*env.disk)
}

pub(super) fn decode(bytes: &[u8]) -> Result<Object, ReadFault> {
    format::decode(bytes).map_err(|_| UNDECODABLE)
}

/// The objects in a range of the store, ordered by partition and then by key.
pub(super) struct Objects<'a> {
    scan: Scan<'a>,
    on_damage: OnDamage,
}

/// What to do about objects that cannot be read.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum OnDamage {
    Fail,
    /// Leave them out. The caller must not claim to have seen the whole range.
    Skip,
}

/// An object that has not been decoded yet, because callers skip many objects after a look at the key.
pub(super) struct StoredObject<'a> {
    /// The client's key, without the partition.
    pub(super) key: &'a [u8],
    pub(super) encoded: &'a [u8],
    /// The log must be durable up to here before the object leaves the node.
    pub(super) at: LogPosition,
    on_damage: OnDamage,
}

impl<'a> Objects<'a> {
    /// Wraps a scan of the store, which must cover only keys of objects.
    pub(super) fn new(scan: Scan<'a>, on_damage: OnDamage) -> Self {
        let scan = if on_damage == OnDamage::Skip { scan.skipping_damage() } else { scan };
        Self { scan, on_damage }
    }

    pub(super) fn next(&mut self, disk: &dyn Disk) -> Result<Option<StoredObject<'_>>, ReadFault> {
        let Some(item) = self.scan.next(disk)? else { return Ok(None) };
        StoredObject::of(item, self.on_damage).map(Some)
    }

    /// Like [`Self::next`], but pauses in a long run of removed keys, so that one call never takes long.
    ///
    /// Each entry of the store that it skips is subtracted from `scan_budget`. When the budget is used up, it returns
    /// `Step::Paused` with the key that it has reached.
    pub(super) fn step(
        &mut self,
        disk: &dyn Disk,
        scan_budget: &mut usize,
    ) -> Result<Option<Step<'_, StoredObject<'_>>>, ReadFault> {
        Ok(match self.scan.step(disk, scan_budget)? {
            Some(Step::Found(item)) => Some(Step::Found(StoredObject::of(item, self.on_damage)?)),
            Some(Step::Paused(key)) => Some(Step::Paused(key)),
            None => None,
        })
    }
}

impl<'a> StoredObject<'a> {
    fn of(Item { key, value, at }: Item<'a>, on_damage: OnDamage) -> Result<Self, ReadFault> {
        let (_, key) = parse_object_key(key).ok_or(UNDECODABLE)?;
        Ok(Self { key, encoded: value, at, on_damage })
    }

    /// Decodes the object. Returns `None` for a damaged one that is skipped.
    pub(super) fn decode(&self) -> Result<Option<Object>, ReadFault> {
        match (format::decode(self.encoded), self.on_damage) {
            (Ok(object), _) => Ok(Some(object)),
            (Err(_), OnDamage::Skip) => Ok(None),
            (Err(_), OnDamage::Fail) => Err(UNDECODABLE),
        }
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::*;
    use crate::storage::disk::memory::MemoryDisk;
    use crate::storage::{Batch, Store, StoreOptions};

    #[test]
    fn an_object_that_cannot_be_decoded_is_left_out_only_on_request() {
        let mut disk = MemoryDisk::default();
        let (mut store, _) = Store::open(StoreOptions::SIMULATED, &mut disk).unwrap();
        let mut batch = Batch::default();
        batch.put(object_key(PartitionId(1), b"a"), b"\xff");
        batch.put_record(object_key(PartitionId(2), b"b"), &Object::default());
        store.apply(&batch, &mut disk).unwrap();
        let read = |on_damage| {
            let mut objects = Objects::new(store.scan_prefix(OBJECTS, &[]), on_damage);
            let mut found = Vec::new();
            while let Some(stored) = objects.next(&disk)? {
                found.extend(stored.decode()?.map(|_| stored.key.to_vec()));
            }
            Ok(found)
        };
        assert_eq!(read(OnDamage::Fail), Err(UNDECODABLE));
        assert_eq!(read(OnDamage::Skip).unwrap(), [b"b".to_vec()]);
    }
}
