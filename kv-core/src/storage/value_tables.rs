//! Keeps the large values of `strong` out of merges, so that each is written to a table only once.
//!
//! A shard stores its large values under keys that ascend with time. So the values in a memtable come after all that
//! the shard has in tables, and there is nothing to merge them with. A flush therefore writes them to a *value table*
//! of their own, and puts that straight into the last level. The removals of these values take the usual way through
//! the levels, and [sweeps](super::sweep) reclaim the space.
//!
//! A value table is an ordinary table in an unusual place: it lies below tables that are older. That is only right
//! while these know nothing about its keys, because a lookup stops at the first version or removed range that it meets.
//! No key of a large value is put twice, which rules out versions. If a removed range is in the way, as after a Raft
//! snapshot, the values stay in the table for level 0. So do the values of a shard that has too few for a table.
//!
//! Sweeps make value tables ever smaller. Small neighbours are therefore *joined*, or their files would pile up.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use bytes::Bytes;
use serde::Serialize;

use super::options::StoreOptions;
use super::table::{KeyRange, TableMeta};
use crate::format::keys::large_values_prefix;
use crate::model::id::FileId;

/// A shard gets a value table only if its values fill at least one in this many bytes of a memtable.
const MEMTABLE_SHARE_DIVISOR: u64 = 16;

/// A value table is small if it has less than the usual size of a table divided by this.
const SMALL_TABLE_DIVISOR: u64 = 8;

/// How many small neighbours it takes for a join. With fewer, the same values would be copied more often.
const JOINED_TABLES_MIN: usize = 4;

/// The large values that were put into one memtable, by the prefix of their shard.
#[derive(Clone, Debug, Default)]
pub(super) struct NewValues(BTreeMap<Bytes, ValuesOfShard>);

#[derive(Clone, Debug)]
struct ValuesOfShard {
    first_key: Bytes,
    bytes: u64,
}

/// A value table that a flush is to write.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(super) struct ValueTable {
    pub(super) file: FileId,
    /// The table gets all versions of these keys that the memtable has.
    pub(super) keys: KeyRange,
}

impl NewValues {
    /// Counts a put, if its key is that of a large value.
    pub(super) fn on_put(&mut self, key: &[u8], value: &[u8]) {
        let Some(prefix) = large_values_prefix(key) else { return };
        let bytes = value.len() as u64;

        if let Some(values) = self.0.get_mut(prefix) {
            values.bytes += bytes;
            // The keys begin again if the shard's state is replaced by a snapshot.
            if key < values.first_key {
                values.first_key = Bytes::copy_from_slice(key);
            }
        } else {
            let values = ValuesOfShard { first_key: Bytes::copy_from_slice(key), bytes };
            self.0.insert(Bytes::copy_from_slice(prefix), values);
        }
    }

    /// For each shard whose values are worth a table, the keys from its first new value on, in ascending order.
    pub(super) fn worth_a_table(&self, options: &StoreOptions) -> Vec<KeyRange> {
        let bytes_min = options.memtable_bytes / MEMTABLE_SHARE_DIVISOR;

        let mut ranges = Vec::new();
        for (prefix, values) in &self.0 {
            if values.bytes >= bytes_min {
                ranges.push(KeyRange { start: values.first_key.clone(), end: end_of(prefix) });
            }
        }
        ranges
    }
}

/// The first key after all that have a prefix of large values. Its last byte is a letter, so that can be raised.
fn end_of(prefix: &[u8]) -> Bytes {
    let mut end = prefix.to_vec();
    if let Some(kind) = end.last_mut() {
        *kind += 1;
    }
    end.into()
}

/// The first small neighbours in the last level that are worth joining, and fit into one table.
///
/// The tables must belong to one shard. Otherwise, the joined table would span the keys of a shard's future values.
pub(super) fn small_neighbours(
    last_level: &[TableMeta],
    options: &StoreOptions,
) -> Option<Vec<TableMeta>> {
    let small_bytes = options.table_bytes / SMALL_TABLE_DIVISOR;
    let can_be_joined = |table: &TableMeta, next: &TableMeta| {
        let is_same_shard = shard_of(table).is_some() && shard_of(table) == shard_of(next);
        is_same_shard && table.bytes < small_bytes && next.bytes < small_bytes
    };
    let neighbours =
        last_level.chunk_by(can_be_joined).find(|tables| tables.len() >= JOINED_TABLES_MIN)?;

    let mut joined = Vec::new();
    let mut bytes = 0;
    for table in neighbours {
        bytes += table.bytes;
        if bytes > options.table_bytes {
            break;
        }
        joined.push(table.clone());
    }
    Some(joined)
}

/// The prefix of the shard whose large values a table holds. `None` if the table spans any other keys.
fn shard_of(table: &TableMeta) -> Option<&[u8]> {
    large_values_prefix(&table.properties.first)
        .filter(|prefix| table.properties.end.starts_with(prefix))
}
