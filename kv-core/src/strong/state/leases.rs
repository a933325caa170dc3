//! The leases of a shard, and the keys that belong to them.
//!
//! A lease counts its keys and their bytes, and refuses more than one revision may delete. So it can always end at once.
//! Its time is the clock of the log, which stands still without a leader: an outage ends no lease.

use alloc::collections::btree_map::Entry;
use alloc::vec::Vec;

use bytes::Bytes;

use super::pending_effects::Draft;
use super::{Failure, View};
use crate::format;
use crate::format::strong::StoredLease;
use crate::injected_bugs::{Bug, is_injected};
use crate::model::error::{Conflict, Denied, ReadFault, RequestError};
use crate::model::id::LeaseId;
use crate::model::request::strong::{
    Lease, LeaseAction, PAGE_MAX, REVISION_BYTES_MAX, REVISION_KEYS_MAX, Scope,
};
use crate::model::time::LogTime;
use crate::strong::store_key::{self, Expiring};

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
            (None, LeaseAction::Grant(granted)) => {
                StoredLease { granted, expires: view.now, keys: 0, bytes: 0 }
            }
            (None, _) => return Err(Conflict::NoLease { lease: id }.into()),
            (Some(_), LeaseAction::Grant(_)) => {
                return Err(Conflict::LeaseExists { lease: id }.into());
            }
            (Some(lease), _) => view.check_scope(id, scope).map(|()| lease)?,
        };
        if action == LeaseAction::Revoke {
            self.end_lease(view, id, &lease)?;
            lease.expires = view.now;
        } else {
            if action == LeaseAction::Renew && moves_expiry() {
                self.batch.remove(store_key::expiring(
                    self.shard,
                    lease.expires,
                    Expiring::Lease(id),
                ));
            }
            lease.expires = view.now + lease.granted;
            self.add_expiry(lease.expires, Expiring::Lease(id));
            self.leases.insert(id, Some(lease));
        }
        Ok(lease.describe(id, view.now, Vec::new()))
    }

    /// Removes a lease, and deletes its keys in one revision.
    pub(super) fn end_lease(
        &mut self,
        view: &mut View<'_>,
        id: LeaseId,
        lease: &StoredLease,
    ) -> Result<(), Failure> {
        self.batch.remove(store_key::expiring(self.shard, lease.expires, Expiring::Lease(id)));
        let keys = view.keys_of(id)?;
        view.expect(keys.iter().map(Bytes::as_ref))?;
        for key in keys {
            let old = view.stored(&key, view.info.revision)?.ok_or(UNDECODABLE)?;
            self.change(view, &key, Some(&old), None)?;
        }
        self.leases.insert(id, None);
        self.end_revision();
        Ok(())
    }

    /// Adds a key, whose record has this size, to a lease.
    pub(super) fn attach(
        &mut self,
        view: &mut View<'_>,
        id: LeaseId,
        key: &[u8],
        bytes: u64,
    ) -> Result<(), Failure> {
        let lease = self.lease_to_change(view, id)?.ok_or(Conflict::NoLease { lease: id })?;
        (lease.keys, lease.bytes) = (lease.keys + 1, lease.bytes + bytes);
        if REVISION_KEYS_MAX < lease.keys || REVISION_BYTES_MAX < lease.bytes - bytes {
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
        let lease = self.lease_to_change(view, id)?.ok_or(UNDECODABLE)?;
        (lease.keys, lease.bytes) = (lease.keys - 1, lease.bytes - bytes);
        self.batch.remove(store_key::leased(self.shard, id, key));
        Ok(())
    }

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
            keys = self.keys_of(id)?;
        }
        Ok(lease.describe(id, self.now, keys))
    }

    /// The first [`PAGE_MAX`] leases after an id.
    pub(in crate::strong) fn leases(
        &self,
        after: Option<LeaseId>,
    ) -> Result<Vec<LeaseId>, ReadFault> {
        let prefix = store_key::kind(self.shard, store_key::LEASES);
        let mut start = store_key::lease(self.shard, after.unwrap_or_default());
        start.push(0);
        let (mut scan, mut ids) = (self.store.scan_prefix(&prefix, &start), Vec::new());
        while ids.len() < PAGE_MAX as usize
            && let Some(item) = scan.next(self.disk)?
        {
            ids.push(LeaseId(store_key::parse_numbered(item.key).ok_or(UNDECODABLE)?.0));
        }
        Ok(ids)
    }

    pub(super) fn lease(&mut self, id: LeaseId) -> Result<Option<StoredLease>, ReadFault> {
        let found =
            self.store.get_with(&store_key::lease(self.shard, id), self.disk, format::decode)?;
        found.map(|(lease, _)| lease.map_err(|_| UNDECODABLE)).transpose()
    }

    /// Refuses a caller who may not touch every key of a lease.
    pub(super) fn check_scope(&self, id: LeaseId, scope: &Scope) -> Result<(), Failure> {
        if *scope == Scope::ALL || self.keys_of(id)?.iter().all(|key| scope.contains(key)) {
            return Ok(());
        }
        Err(RequestError::from(Denied::KeyOfLease).into())
    }

    fn keys_of(&self, id: LeaseId) -> Result<Vec<Bytes>, ReadFault> {
        let prefix = store_key::leased(self.shard, id, &[]);
        let (mut scan, mut keys) = (self.store.scan_prefix(&prefix, &prefix), Vec::new());
        while let Some(item) = scan.next(self.disk)? {
            keys.push(Bytes::copy_from_slice(
                store_key::parse_numbered(item.key).ok_or(UNDECODABLE)?.1,
            ));
        }
        Ok(keys)
    }
}

impl StoredLease {
    fn describe(&self, id: LeaseId, now: LogTime, keys: Vec<Bytes>) -> Lease {
        Lease { id, granted: self.granted, ttl: self.expires - now, keys }
    }
}

fn moves_expiry() -> bool {
    !is_injected(Bug::RenewedLeaseExpires)
}
