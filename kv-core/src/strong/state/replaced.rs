//! A scan that finds, for each key of a range, the first old value that was replaced after a revision.
//!
//! When a key changes, the shard keeps its *old value* under the key and the revision of that change. Suppose that `k`
//! has changed at the revisions 3, 6 and 9. A read at revision 4 then needs the value that revision 6 has replaced.
//!
//! A [read of an earlier revision](super::read_at_revision) runs this scan side by side with one of the current
//! records. It asks `key` for the next key that has old values, and then calls `take` for each key in ascending order.
//! The store sorts old values by key and then by revision, so a single pass finds them all.
//!
//! A *removed entry* is an old value that has been deleted from the store. The scan must still step over its tombstone.

use alloc::vec::Vec;

use crate::model::auth::KeyRange;
use crate::model::error::ReadFault;
use crate::model::id::{Revision, ShardId};
use crate::storage::disk::Disk;
use crate::storage::{Direction, Key, Scan, Step, Store};
use crate::strong::store_key;

/// How many store entries the scan steps over in one go.
///
/// After this many old values of one key, `take` jumps ahead with a new scan. After this many removed entries,
/// `advance` stops at the last one, so that the caller regains control and can check its budget.
const STEPS_MAX: usize = 8;

/// The old values of a range of keys, as a read at the revision `at` needs them.
pub(super) struct Replaced<'a> {
    shard: ShardId,
    store: &'a Store,
    disk: &'a dyn Disk,
    /// The revision that is read.
    at: Revision,
    /// The scan, with the end of its range. `None` if the current revision is read, which needs no old values.
    scan: Option<(Scan<'a>, Key)>,
    /// What the scan has found last, and has not handed out yet.
    ahead: Option<Old>,
}

/// An old value, or a removed one at which the scan has stopped on its way.
struct Old {
    key: Vec<u8>,
    replaced_at: Revision,
    /// The encoded record. `None` if the read cannot use it: the entry is removed, or the value was replaced at or
    /// before the revision that is read.
    encoded: Option<Vec<u8>>,
}

impl<'a> Replaced<'a> {
    /// Begins a scan of `keys` as of the revision `at`. Without `keys`, it finds nothing.
    pub(super) fn new(
        shard: ShardId,
        store: &'a Store,
        disk: &'a dyn Disk,
        keys: Option<&KeyRange>,
        at: Revision,
    ) -> Result<Self, ReadFault> {
        let scan = keys.map(|keys| {
            let (start, end) = store_key::bounds(shard, store_key::OLD, keys);
            (store.scan(&start, Some(&end), Direction::Forward), end)
        });
        let mut replaced = Self { shard, store, disk, at, scan, ahead: None };
        replaced.advance()?;
        Ok(replaced)
    }

    /// The next key that has old values. [`Self::take`] may still find that none of them is needed.
    pub(super) fn key(&self) -> Option<&[u8]> {
        self.ahead.as_ref().map(|old| old.key.as_slice())
    }

    /// Returns the first value of `key` that was replaced after the revision, and moves past all values of that key.
    /// `key` must not be after [`Self::key`]. `scan_budget` shrinks by one for each value on the way.
    pub(super) fn take(
        &mut self,
        key: &[u8],
        scan_budget: &mut usize,
    ) -> Result<Option<Vec<u8>>, ReadFault> {
        let mut found = None;
        let mut steps = 0;
        while let Some(old) = self.ahead.take_if(|old| old.key == key) {
            // Values come in the order of their revisions, so the first one that has a record is the answer.
            found = found.or(old.encoded);
            steps += 1;

            // The key has many values, so jump instead of stepping through them.
            if steps >= STEPS_MAX {
                if found.is_some() {
                    // Skip all remaining values of the key.
                    self.seek(&store_key::old(self.shard, key, Revision(u64::MAX)));
                } else if old.replaced_at < self.at {
                    // Skip the values that were replaced too early.
                    self.seek(&store_key::old(self.shard, key, self.at.next()));
                }
            }
            self.advance()?;
        }

        *scan_budget = scan_budget.saturating_sub(steps);
        Ok(found)
    }

    fn seek(&mut self, start: &[u8]) {
        if let Some((scan, end)) = &mut self.scan {
            *scan = self.store.scan(start, Some(end), Direction::Forward);
        }
    }

    /// Reads the next store entry into `ahead`, which stays empty at the end of the range.
    fn advance(&mut self) -> Result<(), ReadFault> {
        let Some((scan, _)) = &mut self.scan else { return Ok(()) };
        let mut budget = STEPS_MAX;
        let (store_key, value) = match scan.step(self.disk, &mut budget)? {
            Some(Step::Found(item)) => (item.key, Some(item.value)),
            // The budget has run out among removed entries, at this key.
            Some(Step::Paused(key)) => (key, None),
            None => return Ok(()),
        };

        let (key, replaced_at) = store_key::parse_old(store_key)
            .ok_or(ReadFault::Undecodable("the key of an old value"))?;
        let encoded = if replaced_at > self.at { value.map(Vec::from) } else { None };
        self.ahead = Some(Old { key, replaced_at, encoded });
        Ok(())
    }
}
