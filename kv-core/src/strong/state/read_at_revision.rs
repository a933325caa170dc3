//! Reads the records of a shard, at the current revision or at an earlier one.
//!
//! The store has the current record of each key. It also keeps each *old value*, under its key and the revision that
//! has replaced it. To read a key at revision R, take the first old value that was replaced after R, or else the
//! current record. If that record was itself written after R, the key did not exist at R.
//!
//! For example, a key is set to `a` at revision 3 and to `b` at 7, so the old value `a` is stored under 7. A read at 5
//! finds `a`. A read at 2 finds `a` too, but `a` was written at 3, so the key did not exist yet. A read at 8 finds no
//! old value, and takes the current record `b`.
//!
//! A [`View`] serves both the reads of clients and the entries that are being applied. Three more terms occur here:
//!
//! - A *hidden* record belongs to a [large delete](super::deletions). It is deleted, but still stored.
//! - The *scan budget* limits the time that a read of a range takes. Each store entry on the way costs one unit, even
//!   the tombstone of a removed key, and large records cost more.
//! - An *attempt* is one try to apply an entry. An entry that must wait for the disk, or whose scan pauses among many
//!   tombstones, is later applied again from its start.

use alloc::sync::Arc;
use alloc::vec::Vec;

use bytes::Bytes;

use super::large_values::ListingDraft;
use super::paused_scans::PausedScans;
use super::replaced::Replaced;
use super::{Failure, Info, KnownRecords, WorkLimit};
use crate::format::key_record::KeyRecord;
use crate::format::strong::Deletions;
use crate::model::auth::KeyRange;
use crate::model::error::{Conflict, ReadFault};
use crate::model::id::{Revision, ShardId};
use crate::model::request::strong::{Listing, Range, Record};
use crate::model::time::LogTime;
use crate::storage::disk::Disk;
use crate::storage::{Direction, Key, Step, Store};
use crate::strong::store_key::{self, KIND_BYTES};

/// A record costs one further unit of the scan budget for this many bytes, which take about as long as one more key.
const BYTES_PER_BUDGET_UNIT: usize = 1 << 10;

/// How many tombstones a read of the past skips in the current records before it catches up in the old values.
///
/// A key is finished only once both scans have passed it. If the scan of the current records spent the whole budget on
/// tombstones, none would be left for the old values, and each request would get only one key further.
const AHEAD_MAX: usize = 8;

/// The state of a shard as of the last applied entry.
pub(in crate::strong) struct View<'a> {
    pub(super) shard: ShardId,
    pub(super) info: Info,
    pub(super) deletions: Arc<Deletions>,
    /// The time from which lifetimes are counted.
    pub(super) now: LogTime,
    pub(super) store: &'a mut Store,
    pub(super) disk: &'a dyn Disk,
    /// What the entry that is being applied has found in its earlier attempts. `None` for the read of a client.
    pub(super) known: Option<&'a mut KnownRecords>,
    pub(in crate::strong) work_limit: WorkLimit,
}

/// Gets a key with its encoded record, and returns whether to go on.
pub(super) type Visitor<'a> = dyn FnMut(&[u8], &[u8]) -> Result<bool, Failure> + 'a;

impl View<'_> {
    /// The current record under a key.
    pub(in crate::strong) fn get(&mut self, key: &[u8]) -> Result<Option<Record>, ReadFault> {
        // Decoding the record where it is stored saves a copy.
        let mut large_value = None;
        let decode = |encoded: &[u8]| -> Result<Option<Record>, ReadFault> {
            if self.deletions.hides(key, encoded, self.info.revision)? {
                return Ok(None);
            }
            let stored = KeyRecord::decode(encoded)?;
            large_value = stored.large_value();
            Ok(Some(stored.for_client(self.now)))
        };
        let found = self.store.get_with(&store_key::data(self.shard, key), self.disk, decode)?;
        let Some((decoded, _)) = found else { return Ok(None) };
        let Some(mut record) = decoded? else { return Ok(None) };

        self.fill_in([(&mut record, large_value)])?;
        Ok(Some(record))
    }

    /// Reads the beginning of a range, until it has about `bytes_max` bytes or the `scan_budget` is spent. If more may
    /// follow, also returns the last key that was examined.
    pub(in crate::strong) fn read_part(
        &mut self,
        range: &Range,
        bytes_max: u64,
        mut scan_budget: usize,
    ) -> Result<(Listing, Option<Bytes>), Failure> {
        let at = self.revision_to_read(range.revision)?;
        let deletions = Arc::clone(&self.deletions);
        let now = self.now;

        let mut listing = ListingDraft::default();
        let mut bytes = 0;
        let last_examined = self.walk(&range.keys, at, &mut scan_budget, &mut |key, encoded| {
            if !deletions.hides(key, encoded, at)? {
                bytes += listing.add(range, key, encoded, now)?;
            }
            Ok(bytes < bytes_max && !listing.is_complete(range))
        })?;

        let next = if listing.is_complete(range) { None } else { last_examined };
        let mut listing = listing.with_values(self)?;
        listing.shrink(range);
        Ok((listing, next))
    }

    /// The given revision, or else the current one. Fails if that revision is compacted, or does not exist yet.
    pub(super) fn revision_to_read(
        &self,
        revision: Option<Revision>,
    ) -> Result<Revision, Conflict> {
        let current = self.info.revision;
        let oldest = self.info.history.oldest;
        match revision.unwrap_or(current) {
            revision if current < revision => Err(Conflict::FutureRevision { current }),
            revision if revision < oldest => Err(Conflict::Compacted { oldest }),
            revision => Ok(revision),
        }
    }

    /// Tells the store that the records of these keys will be looked up, so that it reads their blocks side by side.
    pub(super) fn expect_lookups<'k>(
        &mut self,
        keys: impl Iterator<Item = &'k [u8]>,
    ) -> Result<(), ReadFault> {
        let shard = self.shard;
        self.expect_store_keys(keys.map(|key| store_key::data(shard, key)))
    }

    /// Like [`Self::expect_lookups`], for any keys of the store.
    pub(super) fn expect_store_keys(
        &mut self,
        keys: impl Iterator<Item = Key>,
    ) -> Result<(), ReadFault> {
        match &mut self.known {
            Some(known) => known.expect_lookups(keys, self.store, self.disk)?,
            None => self.store.expect_lookups(keys, self.disk)?,
        }
        Ok(())
    }

    /// What the store has under a key. An entry first looks among what its earlier attempts have read.
    pub(super) fn look_up(&mut self, store_key: &[u8]) -> Result<Option<Bytes>, ReadFault> {
        match self.known.as_ref().and_then(|known| known.get(store_key)) {
            Some(found) => Ok(found.clone()),
            None => Ok(self.store.get(store_key, self.disk)?.map(|(bytes, _)| bytes)),
        }
    }

    /// Visits the store keys that consist of `prefix` and a key in the range `keys`, until `visit` returns false.
    /// `visit` gets each key without the prefix, and its value. While a log entry is being applied, its scan may
    /// [pause](PausedScans). The scan of a client's read never does.
    pub(super) fn scan(
        &mut self,
        prefix: &[u8],
        keys: &KeyRange,
        direction: Direction,
        mut visit: impl FnMut(Bytes, &Bytes) -> bool,
    ) -> Result<(), Failure> {
        let in_store = |key: &[u8]| Bytes::from([prefix, key].concat());
        let to = match &keys.to {
            Some(to) => Some(in_store(to)),
            None => KeyRange::of_prefix(prefix).to,
        };
        let store_keys = KeyRange { from: in_store(&keys.from), to };

        let mut never_pausing = PausedScans::default();
        let scans = match &mut self.known {
            Some(known) => known.scans(),
            None => &mut never_pausing,
        };
        scans.scan(self.store, self.disk, store_keys, direction, &mut |key, value| {
            visit(key.slice(prefix.len()..), value)
        })
    }

    /// The encoded record under a key at a revision, even if it is [hidden](super::deletions).
    pub(super) fn encoded_record(
        &mut self,
        key: &[u8],
        at: Revision,
    ) -> Result<Option<Bytes>, ReadFault> {
        let current = self.look_up(&store_key::data(self.shard, key))?;

        // The current record is the answer unless the past is read, and the key has changed since.
        if at >= self.info.revision {
            return Ok(current);
        }
        if let Some(encoded) = &current
            && existed(encoded, at)?
        {
            return Ok(current);
        }

        // Look for the first value that was replaced after the revision.
        let start = store_key::old(self.shard, key, at.next());
        let last = store_key::old(self.shard, key, Revision(u64::MAX));
        let mut scan = self.store.scan(&start, Some(&last), Direction::Forward);
        match scan.next(self.disk)? {
            Some(item) if existed(item.value, at)? => Ok(Some(Bytes::copy_from_slice(item.value))),
            _ => Ok(None),
        }
    }

    /// Visits the records of a range at a revision, including hidden ones, in the order of their keys. If the visitor
    /// or the budget ends the walk early, returns the last key that was examined.
    ///
    /// The same walk costs each replica a different budget, because replicas drop tombstones at different times.
    pub(super) fn walk(
        &mut self,
        keys: &KeyRange,
        at: Revision,
        scan_budget: &mut usize,
        visit: &mut Visitor<'_>,
    ) -> Result<Option<Bytes>, Failure> {
        if let Some(key) = keys.only_key() {
            if let Some(encoded) = self.encoded_record(key, at)? {
                visit(key, &encoded)?;
            }
            return Ok(None);
        }
        if keys.is_empty() {
            return Ok(None);
        }

        // Two scans run side by side: one over the current records, and one over the old values if the past is read.
        let (start, end) = store_key::bounds(self.shard, store_key::DATA, keys);
        let mut scan = self.store.scan(&start, Some(&end), Direction::Forward);
        let is_past = at < self.info.revision;
        let old_keys = if is_past { Some(keys) } else { None };
        let mut replaced = Replaced::new(self.shard, self.store, self.disk, old_keys, at)?;

        let mut last_key = Vec::new();
        let mut goes_on = true;
        loop {
            let step_budget = if is_past { AHEAD_MAX.min(*scan_budget) } else { *scan_budget };
            let mut unspent = step_budget;
            let (next_key, current) = match scan.step(self.disk, &mut unspent)? {
                Some(Step::Found(item)) => (item.key.get(KIND_BYTES..), Some(item.value)),
                Some(Step::Paused(tombstone)) => (tombstone.get(KIND_BYTES..), None),
                None => (None, None),
            };
            *scan_budget -= step_budget - unspent;

            // Catch up with `next_key`. The keys before it have only old values, because they have been deleted. For
            // example, if `b` was deleted after the revision and `c` is the next current record, `b` is visited first.
            let mut has_reached_next = false;
            while !has_reached_next {
                let smaller_key = [replaced.key(), next_key].into_iter().flatten().min();
                let Some(key) = smaller_key else { return Ok(None) };
                // An early end is reported only here, where it is certain that another key follows.
                if !goes_on {
                    return Ok(Some(last_key.into()));
                }
                last_key.clear();
                last_key.extend_from_slice(key);
                has_reached_next = next_key == Some(key);

                // An old value that was replaced after the revision takes precedence over the current record.
                let old = replaced.take(&last_key, scan_budget)?;
                let current_of_key = if has_reached_next { current } else { None };
                let encoded = old.as_deref().or(current_of_key);
                let cost = 1 + encoded.map_or(0, <[u8]>::len) / BYTES_PER_BUDGET_UNIT;
                *scan_budget = scan_budget.saturating_sub(cost);

                let wants_more = match encoded {
                    Some(encoded) if !is_past || existed(encoded, at)? => {
                        visit(&last_key, encoded)?
                    }
                    _ => true,
                };
                goes_on = wants_more && *scan_budget > 0;
            }
        }
    }
}

/// Whether a record was written at the revision `at` or before it.
fn existed(encoded: &[u8], at: Revision) -> Result<bool, ReadFault> {
    Ok(KeyRecord::decode(encoded)?.revision <= at)
}
