//! The leases of a shard, and the keys that belong to them.
//!
//! A lease is a lifetime that several keys share: when it expires or is revoked, they are all deleted in one revision.
//! Its time is the clock of the log, which stands still without a leader, so an outage ends no lease. The store has a
//! record for each lease, and an index of its keys. `Draft` changes these for an entry, and `View` reads them.
//!
//! A lease may have more keys than one entry can delete. The entry that ends it then removes a first *portion*, and
//! leaves the rest to a [large delete](super::deletions). Until later entries remove these keys, they are *hidden*:
//! still stored, but invisible to reads. A request whose answer depends on their removal is refused as `Busy`.
//!
//! Whoever controls a lease can delete its keys. So a request has a *scope*, the key ranges that its caller may touch,
//! and is refused if the lease has a key outside of them.

use alloc::collections::btree_map::Entry;
use alloc::vec::Vec;

use bytes::Bytes;

use super::pending_effects::Draft;
use super::selection::{Selection, Taken};
use super::{Failure, View};
use crate::format;
use crate::format::strong::{Portion, StoredLease};
use crate::model::auth::KeyRange;
use crate::model::error::{Conflict, Denied, ReadFault, RequestError};
use crate::model::id::LeaseId;
use crate::model::request::strong::{
    Lease, LeaseAction, PAGE_MAX, REVISION_BYTES_MAX, REVISION_KEYS_MAX, Scope,
};
use crate::model::time::LogTime;
use crate::storage::Direction;
use crate::strong::store_key::{self, Expiring};

/// The most keys that a lease may have for its keys to be listed. The list has no pages, and is read in one step.
const LISTED_MAX: u64 = 250_000;

const UNDECODABLE: ReadFault = ReadFault::Undecodable("a lease of a shard");

impl Draft {
    /// Grants, renews or revokes a lease, and returns its state afterwards.
    pub(super) fn change_lease(
        &mut self,
        view: &mut View<'_>,
        id: LeaseId,
        action: LeaseAction,
        scope: &Scope,
    ) -> Result<Lease, Failure> {
        let mut lease = match (view.lease(id)?, action) {
            // The keys of an earlier lease with this id are still being removed.
            (None, LeaseAction::Grant(_)) if self.deletions.are_of_lease(id) => {
                return Err(RequestError::Busy.into());
            }
            (None, LeaseAction::Grant(granted)) => {
                StoredLease { granted, expires: view.now, keys: 0, bytes: 0 }
            }
            (None, _) => return Err(Conflict::NoLease { lease: id }.into()),
            (Some(_), LeaseAction::Grant(_)) => {
                return Err(Conflict::LeaseExists { lease: id }.into());
            }
            (Some(lease), _) => {
                view.check_scope(id, scope)?;
                lease
            }
        };

        if action == LeaseAction::Revoke {
            if !self.end_lease(view, id, &lease)? {
                return Err(RequestError::Busy.into());
            }
            // Only the reply uses this, to show a remaining time of zero.
            lease.expires = view.now;
        } else {
            // A grant or a renewal. The store indexes leases by their expiry, so a renewal must move that entry.
            if action == LeaseAction::Renew {
                let old_expiry =
                    store_key::expiring(self.shard, lease.expires, Expiring::Lease(id));
                self.batch.remove(old_expiry);
            }
            lease.expires = view.now + lease.granted;
            self.add_expiry(lease.expires, Expiring::Lease(id));
            self.leases.insert(id, Some(lease));
        }
        Ok(lease.describe(id, view.now, Vec::new()))
    }

    /// Removes a lease, and deletes its keys in one revision.
    ///
    /// Returns false if the lease cannot end yet, because an earlier large delete has hidden its whole first portion of
    /// keys. The remaining keys may be hidden too. Ending the lease would then delete nothing, and must not make a
    /// revision, but leaving the rest to later entries always makes one.
    pub(super) fn end_lease(
        &mut self,
        view: &mut View<'_>,
        id: LeaseId,
        lease: &StoredLease,
    ) -> Result<bool, Failure> {
        let mut portion = self.portion.unwrap_or(Portion::ALL);
        let selection = Selection { keys: KeyRange::ALL, lease: Some(id) };
        let Taken { records, rest } = selection.take(view, &mut portion)?;
        for (key, old) in records {
            // A hidden key counts as deleted already. Only the others are changes of this revision.
            if let Some(old) = self.remove_if_hidden(view, &key, old)? {
                self.change(view, &key, Some(&old), None)?;
            }
        }

        if let Some(rest) = rest {
            if !self.has_changes() {
                return Ok(false);
            }
            self.defer(view, rest)?;
        }

        self.batch.remove(store_key::expiring(self.shard, lease.expires, Expiring::Lease(id)));
        // `None` makes the draft remove the lease's record.
        self.leases.insert(id, None);
        self.end_revision();
        Ok(true)
    }

    /// Adds a key, whose record has this size, to a lease.
    pub(super) fn attach(
        &mut self,
        view: &mut View<'_>,
        id: LeaseId,
        key: &[u8],
        bytes: u64,
    ) -> Result<(), Failure> {
        let must_end_at_once = self.portion.is_none();
        let lease = self.lease_to_change(view, id)?.ok_or(Conflict::NoLease { lease: id })?;
        let bytes_before = lease.bytes;
        lease.keys += 1;
        lease.bytes += bytes;

        // An entry without a portion cannot leave keys to later entries. So all keys of the lease must fit into one.
        // The size is taken from before this key, so that a single large value is never too much.
        let is_too_large = lease.keys > REVISION_KEYS_MAX || bytes_before > REVISION_BYTES_MAX;
        if must_end_at_once && is_too_large {
            return Err(Conflict::LeaseFull.into());
        }

        self.batch.put(store_key::leased(self.shard, id, key), b"");
        Ok(())
    }

    /// Undoes [`Self::attach`].
    pub(super) fn detach(
        &mut self,
        view: &mut View<'_>,
        id: LeaseId,
        key: &[u8],
        bytes: u64,
    ) -> Result<(), ReadFault> {
        // If the lease has already ended, and only its keys remain, there is no record to update.
        if !self.deletions.are_of_lease(id) {
            let lease = self.lease_to_change(view, id)?.ok_or(UNDECODABLE)?;
            lease.keys -= 1;
            lease.bytes -= bytes;
        }
        self.batch.remove(store_key::leased(self.shard, id, key));
        Ok(())
    }

    /// The draft's copy of a lease, which the first call reads from the store. `None` if there is no such lease.
    fn lease_to_change(
        &mut self,
        view: &mut View<'_>,
        id: LeaseId,
    ) -> Result<Option<&mut StoredLease>, ReadFault> {
        if let Entry::Vacant(unknown) = self.leases.entry(id) {
            unknown.insert(view.lease(id)?);
        }
        Ok(self.leases.get_mut(&id).and_then(Option::as_mut))
    }
}

impl View<'_> {
    /// The state of a lease, with its keys if `lists_keys` is set.
    pub(in crate::strong) fn inspect(
        &mut self,
        id: LeaseId,
        lists_keys: bool,
        scope: &Scope,
    ) -> Result<Lease, Failure> {
        let lease = self.lease(id)?.ok_or(Conflict::NoLease { lease: id })?;
        let mut keys = Vec::new();
        if lists_keys {
            self.check_scope(id, scope)?;
            keys = self.list_keys(id, &lease)?;
        }
        Ok(lease.describe(id, self.now, keys))
    }

    /// The first [`PAGE_MAX`] leases after an id.
    pub(in crate::strong) fn leases(
        &self,
        after: Option<LeaseId>,
    ) -> Result<Vec<LeaseId>, ReadFault> {
        let prefix = store_key::kind(self.shard, store_key::LEASES);
        // With a zero byte appended, this is the smallest store key that is greater than that of `after`.
        let mut start = store_key::lease(self.shard, after.unwrap_or_default());
        start.push(0);

        let mut ids = Vec::new();
        let mut scan = self.store.scan_prefix(&prefix, &start);
        while ids.len() < PAGE_MAX as usize
            && let Some(item) = scan.next(self.disk)?
        {
            let (id, _) = store_key::parse_numbered(item.key).ok_or(UNDECODABLE)?;
            ids.push(LeaseId(id));
        }
        Ok(ids)
    }

    pub(super) fn lease(&mut self, id: LeaseId) -> Result<Option<StoredLease>, ReadFault> {
        let found =
            self.store.get_with(&store_key::lease(self.shard, id), self.disk, format::decode)?;
        found.map(|(lease, _)| lease.map_err(|_| UNDECODABLE)).transpose()
    }

    /// Refuses a caller who may not touch every key of a lease. This needs only one lookup for each range of the scope,
    /// because it jumps to the end of each range in which it finds a key.
    pub(super) fn check_scope(&mut self, id: LeaseId, scope: &Scope) -> Result<(), Failure> {
        if scope.0.is_none() {
            // The caller may touch all keys.
            return Ok(());
        }

        let mut from = Some(Bytes::new());
        while let Some(start) = from
            && let Some(key) = self.keys_of(id, &start, 1)?.pop()
        {
            match scope.range_of(&key) {
                // All keys up to the end of this range are allowed, too.
                Some(range) => from = range.to,
                // The forbidden key is already deleted, so the request can succeed once that key is removed.
                None if self.is_hidden(&key)? => return Err(RequestError::Busy.into()),
                None => return Err(RequestError::from(Denied::KeyOfLease).into()),
            }
        }
        Ok(())
    }

    /// Up to `keys_max` keys of a lease, beginning at `from`. Hidden keys are included.
    pub(super) fn keys_of(
        &mut self,
        id: LeaseId,
        from: &Bytes,
        keys_max: usize,
    ) -> Result<Vec<Bytes>, Failure> {
        let prefix = store_key::leased(self.shard, id, &[]);
        let range = KeyRange { from: from.clone(), to: None };
        let mut keys = Vec::new();
        self.scan(&prefix, &range, Direction::Forward, |key, _| {
            keys.push(key);
            keys.len() < keys_max
        })?;
        Ok(keys)
    }

    /// All keys of a lease that are not hidden.
    fn list_keys(&mut self, id: LeaseId, lease: &StoredLease) -> Result<Vec<Bytes>, Failure> {
        // `work_limit` scales each maximum by the setting for the size of transactions.
        if !self.work_limit.check(lease.keys, LISTED_MAX) {
            return Err(Conflict::TooMuchData.into());
        }

        let mut keys = Vec::new();
        let mut bytes = 0;
        let mut lookups = 0;
        let mut from = Bytes::new();
        loop {
            let page = self.keys_of(id, &from, PAGE_MAX as usize)?;
            let Some(last) = page.last() else { return Ok(keys) };
            from = KeyRange::ALL.after(last).from;

            for key in page {
                if !self.work_limit.check(bytes, REVISION_BYTES_MAX) {
                    return Err(Conflict::TooMuchData.into());
                }
                bytes += key.len() as u64;

                // Only its record tells whether a key in the range of a large delete is hidden. If that takes too many
                // lookups, the client must ask again after the delete.
                if self.may_be_hidden(&key) {
                    lookups += 1;
                }
                if lookups > REVISION_KEYS_MAX {
                    return Err(RequestError::Busy.into());
                }

                if !self.is_hidden(&key)? {
                    keys.push(key);
                }
            }
        }
    }

    /// Whether a key is in the range of a large delete that is in progress.
    fn may_be_hidden(&self, key: &[u8]) -> bool {
        self.deletions.open.iter().any(|deletion| deletion.keys.contains(key))
    }

    /// Whether a key from the index of a lease is hidden.
    fn is_hidden(&mut self, key: &[u8]) -> Result<bool, ReadFault> {
        if !self.may_be_hidden(key) {
            return Ok(false);
        }

        let current = self.info.revision;
        let encoded = self.encoded_record(key, current)?.ok_or(UNDECODABLE)?;
        self.deletions.hides(key, &encoded, current)
    }
}

impl StoredLease {
    fn describe(&self, id: LeaseId, now: LogTime, keys: Vec<Bytes>) -> Lease {
        Lease { id, granted: self.granted, ttl: self.expires - now, keys }
    }
}
