//! Checks the promise about large values: exactly one record names each stored value, and each named value exists.
//!
//! A value without a record would take disk space for ever, and a record without its value is lost data. The check
//! reads a shard's whole state, so only tests and the simulator use it.

use alloc::collections::BTreeMap;

use thiserror::Error;

use crate::format::key_record::{KeyRecord, ValueKey, ValueReference};
use crate::model::error::ReadFault;
use crate::model::id::{Revision, ShardId};
use crate::storage::Store;
use crate::storage::disk::Disk;
use crate::strong::store_key::{self, DATA, OLD, VALUES};

/// How the large values of a shard disagree with its records. Each variant has the revision that wrote the value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum ValueMismatch {
    /// Two records name the same value.
    #[error("two records name a large value of revision {}", .0.0)]
    NamedTwice(Revision),
    /// No record names a stored value.
    #[error("no record names a large value of revision {}", .0.0)]
    Unnamed(Revision),
    /// A named value does not exist, or has another length.
    #[error("a large value of revision {} is missing", .0.0)]
    Missing(Revision),
}

/// Returns the first mismatch between the records and the large values of a shard, if there is any.
///
/// # Errors
///
/// If a part of the state cannot be read.
pub fn check_large_values(
    shard: ShardId,
    store: &Store,
    disk: &dyn Disk,
) -> Result<Option<ValueMismatch>, ReadFault> {
    let mut named: BTreeMap<ValueKey, ValueReference> = BTreeMap::new();
    for kind in [DATA, OLD] {
        let prefix = store_key::kind(shard, kind);
        let mut records = store.scan_prefix(&prefix, &prefix);
        while let Some(item) = records.next(disk)? {
            let Some(reference) = KeyRecord::decode(item.value)?.large_value() else { continue };
            let key = store_key::large_value(shard, reference.place);
            if named.insert(key, reference).is_some() {
                return Ok(Some(ValueMismatch::NamedTwice(reference.place.revision)));
            }
        }
    }

    let prefix = store_key::kind(shard, VALUES);
    let mut values = store.scan_prefix(&prefix, &prefix);
    while let Some(item) = values.next(disk)? {
        let Some(reference) = named.remove(item.key) else {
            let (revision, _) = store_key::parse_numbered(item.key)
                .ok_or(ReadFault::Undecodable("the key of a large value"))?;
            return Ok(Some(ValueMismatch::Unnamed(Revision(revision))));
        };
        if reference.value_in(Some(item.value)).is_err() {
            return Ok(Some(ValueMismatch::Missing(reference.place.revision)));
        }
    }

    let first_missing = named.into_values().next();
    Ok(first_missing.map(|reference| ValueMismatch::Missing(reference.place.revision)))
}
