//! Removes the keys of a shard whose time to live has passed.
//!
//! The store lists these keys in the order in which they expire. Each entry of the log removes the first
//! few that are due by its stamp, so all replicas remove the same keys at the same revision.

use bytes::Bytes;

use super::{Draft, State};
use crate::model::error::ReadFault;
use crate::model::id::Index;
use crate::model::request::strong::KeyChange;
use crate::model::time::LogTime;
use crate::storage::disk::Disk;
use crate::storage::{Scan, Store};
use crate::strong::store_key;

/// How many expired keys one entry removes. The next entries remove the rest.
const EXPIRED_PER_ENTRY: usize = 64;

const UNDECODABLE: ReadFault = ReadFault::Undecodable("an expiry of a shard");

impl State {
    /// Adds the removal of expired keys to the batch, at most [`EXPIRED_PER_ENTRY`] of them.
    pub(super) fn remove_expired(
        &self,
        index: Index,
        draft: &mut Draft,
        store: &Store,
        disk: &impl Disk,
    ) -> Result<(), ReadFault> {
        if self.next_expiry.is_none_or(|at| draft.clock < at) {
            return Ok(());
        }
        let mut scan = self.scan_expiries(store);
        while draft.applied.changes.len() < EXPIRED_PER_ENTRY
            && let Some(item) = scan.next(disk)?
        {
            let (at, key) = store_key::parse_expiring(item.key).ok_or(UNDECODABLE)?;
            if draft.clock < at {
                break;
            }
            draft.batch.remove(item.key);
            let data = store_key::data(self.shard, key);
            // The size only decides when space is reclaimed, so a fault here changes nothing.
            let value = store.peek(&data, disk).ok().flatten().unwrap_or_default();
            draft.applied.freed += (data.len() + value.len()) as u64;
            draft.batch.remove(data);
            let key = Bytes::copy_from_slice(key);
            draft.applied.changes.push(KeyChange { revision: index, key, record: None });
        }
        draft.expiries_changed = true;
        Ok(())
    }

    /// When the first of the stored keys expires.
    pub(super) fn find_expiry(
        &self,
        store: &Store,
        disk: &impl Disk,
    ) -> Result<Option<LogTime>, ReadFault> {
        let mut scan = self.scan_expiries(store);
        let Some(first) = scan.next(disk)? else { return Ok(None) };
        store_key::parse_expiring(first.key).map(|(at, _)| Some(at)).ok_or(UNDECODABLE)
    }

    /// Scans the index of expiries. The keys that expired earlier are a long run of removed ones, which it skips.
    fn scan_expiries<'a>(&self, store: &'a Store) -> Scan<'a> {
        let prefix = store_key::kind(self.shard, store_key::EXPIRING);
        store.scan_prefix(&prefix, &store_key::expiring(self.shard, self.expiries_from, &[]))
    }
}
