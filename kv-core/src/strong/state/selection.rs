//! Finds the stored records that a delete concerns, a portion at a time.
//!
//! Deleting a range or ending a lease may concern more keys than one entry of the log can handle. A *selection* names
//! all of these keys. Each entry takes only a *portion*, which is a limit on keys and bytes, and gets a smaller
//! selection for the rest.
//!
//! A selection also yields the *hidden* records, which an earlier [large delete](super::deletions) has deleted but not
//! yet removed from the store. The caller must tell them apart.

use alloc::vec::Vec;

use bytes::Bytes;

use super::{Failure, View};
use crate::format::key_record::full_size;
use crate::format::strong::Portion;
use crate::model::auth::KeyRange;
use crate::model::error::ReadFault;
use crate::model::id::LeaseId;
use crate::storage::Direction;
use crate::strong::store_key;

/// The fault for a record that must exist, but is not in the store.
const MISSING: ReadFault = ReadFault::Undecodable("the keys of a shard");

/// The records of a range, or only those of a lease within it.
#[derive(Clone, Debug)]
pub(super) struct Selection {
    pub(super) keys: KeyRange,
    pub(super) lease: Option<LeaseId>,
}

/// The first records of a selection.
pub(super) struct Taken {
    /// Each key with its encoded record.
    pub(super) records: Vec<(Bytes, Bytes)>,
    /// The selection of all further records, if there are any.
    pub(super) rest: Option<Selection>,
}

impl Selection {
    /// Reads the first records, and subtracts them from `portion` until that is used up.
    pub(super) fn take(self, view: &mut View<'_>, portion: &mut Portion) -> Result<Taken, Failure> {
        let current = view.info.revision;
        // One key beyond the portion shows where the rest begins.
        let keys_to_read = (portion.keys as usize).saturating_add(1);

        let mut records = Vec::new();
        let mut next_key = None;
        // Takes a record if it fits, and returns whether to go on.
        let mut take_record = |key: Bytes, encoded: &Bytes| {
            if portion.is_used_up() {
                next_key = Some(key);
                return false;
            }
            portion.spend(key.len() as u64 + full_size(encoded));
            records.push((key, encoded.clone()));
            true
        };

        // Find the records: through the lease's list of keys, by looking up a single key, or by scanning the range.
        if let Some(lease) = self.lease {
            let keys = view.keys_of(lease, &self.keys.from, keys_to_read)?;
            // Announce all keys first, so that the store reads their blocks in parallel.
            view.expect_lookups(keys.iter().map(Bytes::as_ref))?;
            for key in keys {
                let encoded = view.encoded_record(&key, current)?.ok_or(MISSING)?;
                if !take_record(key, &encoded) {
                    break;
                }
            }
        } else if let Some(key) = self.keys.only_key() {
            if let Some(encoded) = view.encoded_record(key, current)? {
                take_record(key.clone(), &encoded);
            }
        } else if !self.keys.is_empty() {
            let prefix = store_key::data(view.shard, &[]);
            view.scan(&prefix, &self.keys, Direction::Forward, take_record)?;
        }

        let rest = next_key.map(|from| Self { keys: KeyRange { from, ..self.keys }, ..self });
        Ok(Taken { records, rest })
    }

    /// Shortens the range so that it ends with its last record. Keys that clients append later then lie outside it.
    /// There must be a record.
    pub(super) fn narrowed(self, view: &mut View<'_>) -> Result<Self, Failure> {
        let prefix = match self.lease {
            Some(lease) => store_key::leased(view.shard, lease, &[]),
            None => store_key::data(view.shard, &[]),
        };

        // Scan backwards, and stop at the first key.
        let mut last_key = None;
        view.scan(&prefix, &self.keys, Direction::Backward, |key, _| {
            last_key = Some(key);
            false
        })?;

        let to = KeyRange::of_key(&last_key.ok_or(MISSING)?).to;
        Ok(Self { keys: KeyRange { from: self.keys.from, to }, lease: self.lease })
    }
}
