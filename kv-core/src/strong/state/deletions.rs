//! Deletes more keys in one revision than one step may change.
//!
//! The entry that deletes a range or ends a lease removes a first portion of the keys, and leaves a [`Deletion`] for the
//! rest. That *hides* them from all reads at its revision or later, so they are gone at once. The leader then appends
//! entries that remove them portion by portion, and add their events to that same revision. A write that meets a hidden
//! record removes it first. Deletions are part of the state, so they outlast crashes, leaders, snapshots and backups.
//!
//! Watches of the hidden keys wait until the revision is complete ([`super::history`]). So does the client that needs to
//! know how many keys there were (`requests/deleting.rs`).

use alloc::sync::Arc;
use alloc::vec::Vec;

use bytes::Bytes;

use super::pending_effects::Draft;
use super::{Failure, View};
use crate::format::strong::{Deletion, Deletions, Portion};
use crate::injected_bugs::{Bug, is_injected};
use crate::model::auth::KeyRange;
use crate::model::error::ReadFault;
use crate::model::id::{LeaseId, Revision};
use crate::model::request::strong::StrongReply;
use crate::storage::Direction;
use crate::strong::store_key::{self, End, Stored};

/// How many deletions may be open before transactions must wait. A transaction of etcd has up to this many steps.
pub(super) const OPEN_MAX: usize = 128;

/// How many finished deletions are remembered, for the clients that wait for their counts.
const FINISHED_MAX: usize = 2 * OPEN_MAX;

/// Keys with their encoded records, and the key that follows them, if there is one.
type Taken = (Vec<(Bytes, Bytes)>, Option<Bytes>);

impl Portion {
    /// For commands from before there were portions. Other limits keep them small.
    pub(super) const ALL: Self = Self { keys: u32::MAX, bytes: u32::MAX };

    pub(super) fn is_used_up(self) -> bool {
        self.keys == 0 || self.bytes == 0
    }

    /// Counts a record of this size.
    pub(super) fn spend(&mut self, bytes: u64) {
        self.keys = self.keys.saturating_sub(1);
        self.bytes = self.bytes.saturating_sub(u32::try_from(bytes).unwrap_or(u32::MAX));
    }
}

impl Deletions {
    /// The first deletion that has deleted a record by a revision.
    pub(crate) fn hiding(&self, key: &[u8], record: &Stored<'_>, at: Revision) -> Option<usize> {
        self.open.iter().position(|it| {
            record.revision < it.revision
                && it.revision <= at
                && it.keys.contains(key)
                && it.lease.is_none_or(|lease| record.end == End::With(lease))
        })
    }

    /// Whether any has deleted an encoded record by a revision.
    pub(super) fn hide(&self, key: &[u8], encoded: &[u8], at: Revision) -> Result<bool, ReadFault> {
        Ok(!self.open.is_empty()
            && !is_injected(Bug::DeletedKeysShown)
            && self.hiding(key, &Stored::decode(encoded)?, at).is_some())
    }

    /// Whether a revision may still gain events for these keys.
    pub(super) fn may_extend(&self, revision: Revision, keys: &KeyRange) -> bool {
        self.open.iter().any(|it| it.revision == revision && it.keys.overlaps(keys))
            && !is_injected(Bug::DeletionReportedEarly)
    }

    /// Whether a lease has ended, but some of its keys are still stored.
    pub(super) fn are_of_lease(&self, lease: LeaseId) -> bool {
        self.open.iter().any(|it| it.lease == Some(lease))
    }

    /// Counts a record that a deletion removes. Returns that deletion as it was.
    fn count(&mut self, number: usize) -> Deletion {
        let before = self.open[number].clone();
        self.open[number].count += 1;
        self.removed += 1;
        self.set_position(before.revision, before.position + 1);
        before
    }

    fn set_position(&mut self, revision: Revision, position: u32) {
        let of_revision = self.open.iter_mut().filter(|it| it.revision == revision);
        of_revision.for_each(|it| it.position = position);
    }

    /// Lets the first deletion continue at a key, or else ends it.
    fn advance(&mut self, next: Option<Bytes>) {
        if let Some(next) = next {
            self.open[0].keys.from = next;
            return;
        }
        let Deletion { revision, count, .. } = self.open.remove(0);
        self.finished.push((revision, count));
        self.finished.drain(..self.finished.len().saturating_sub(FINISHED_MAX));
    }
}

impl Draft {
    /// Hides some keys from the revision that is being made on, and leaves their removal to later entries.
    pub(super) fn defer(
        &mut self,
        view: &View<'_>,
        mut keys: KeyRange,
        lease: Option<LeaseId>,
    ) -> Result<(), ReadFault> {
        // It must not chase a client that appends keys, nor hold up the watches of later ones.
        keys.to = KeyRange::of_key(&view.last_key(&keys, lease)?).to;
        let (revision, at) = (self.info.revision.next(), self.info.clock);
        let deletion = Deletion { revision, at, keys, lease, position: 0, count: 0 };
        Arc::make_mut(&mut self.deletions).open.push(deletion);
        Ok(())
    }

    /// Tells the deletions of the revision that is being made where their events begin.
    pub(super) fn place_deferred(&mut self, position: u32) {
        let revision = self.info.revision.next();
        if self.deletions.open.last().is_some_and(|it| it.revision == revision) {
            Arc::make_mut(&mut self.deletions).set_position(revision, position);
        }
    }

    /// Removes the next portion of the oldest deletion.
    pub(super) fn continue_deletion(
        &mut self,
        view: &mut View<'_>,
        mut portion: Portion,
    ) -> Result<(), Failure> {
        let Some(first) = self.deletions.open.first().cloned() else { return Ok(()) };
        let (records, next) = view.take(&first.keys, first.lease, &mut portion)?;
        for (key, old) in records {
            if Stored::decode(&old)?.revision < first.revision {
                self.remove_hidden(view, &key, &old, 0)?;
            }
        }
        Arc::make_mut(&mut self.deletions).advance(next);
        Ok(())
    }

    /// Returns the encoded record of a key that is going to change. If it is hidden, removes it instead.
    pub(super) fn unless_hidden(
        &mut self,
        view: &mut View<'_>,
        key: &Bytes,
        old: Bytes,
    ) -> Result<Option<Bytes>, Failure> {
        if !self.deletions.open.is_empty()
            && let Some(number) =
                self.deletions.hiding(key, &Stored::decode(&old)?, self.info.revision)
        {
            return self.remove_hidden(view, key, &old, number).map(|()| None);
        }
        Ok(Some(old))
    }

    fn remove_hidden(
        &mut self,
        view: &mut View<'_>,
        key: &Bytes,
        old: &Bytes,
        number: usize,
    ) -> Result<(), Failure> {
        let deletion = Arc::make_mut(&mut self.deletions).count(number);
        self.remove_late(view, key, old, &deletion)
    }
}

impl View<'_> {
    /// Says whether the deletions of a revision have ended.
    pub(in crate::strong) fn deletion(&self, revision: Revision) -> StrongReply {
        let Deletions { open, finished, removed } = &*self.deletions;
        let has_ended = open.iter().all(|it| it.revision != revision);
        let counts = finished.iter().filter(|it| it.0 == revision).map(|it| it.1);
        StrongReply::Deletion { counts: has_ended.then(|| counts.collect()), progress: *removed }
    }

    /// The first stored records of a range, or of a lease within it, as far as a portion goes. Hidden ones count.
    pub(super) fn take(
        &mut self,
        keys: &KeyRange,
        lease: Option<LeaseId>,
        portion: &mut Portion,
    ) -> Result<Taken, Failure> {
        let (mut records, mut next, current) = (Vec::new(), None, self.info.revision);
        let Some(lease) = lease else {
            self.walk(keys, current, &mut { usize::MAX }, &mut |key, encoded| {
                let key = Bytes::copy_from_slice(key);
                if portion.is_used_up() {
                    next = Some(key);
                } else {
                    portion.spend(encoded.len() as u64);
                    records.push((key, Bytes::copy_from_slice(encoded)));
                }
                Ok(next.is_none())
            })?;
            return Ok((records, next));
        };
        let keys = self.keys_of(lease, &keys.from, (portion.keys as usize).saturating_add(1))?;
        self.expect(keys.iter().map(Bytes::as_ref))?;
        for key in keys {
            if portion.is_used_up() {
                return Ok((records, Some(key)));
            }
            let old = self.stored(&key, current)?;
            let old = old.ok_or(ReadFault::Undecodable("a lease of a shard"))?;
            portion.spend(old.len() as u64);
            records.push((key, old));
        }
        Ok((records, None))
    }

    /// The last stored key of a range or of a lease, which must have one.
    fn last_key(&self, keys: &KeyRange, lease: Option<LeaseId>) -> Result<Vec<u8>, ReadFault> {
        let prefix = match lease {
            Some(lease) => store_key::leased(self.shard, lease, &[]),
            None => store_key::data(self.shard, &[]),
        };
        let stored = |key: &[u8]| Bytes::from([&prefix[..], key].concat());
        let end = keys.to.as_deref().map(stored).or_else(|| KeyRange::of_prefix(&prefix).to);
        let mut scan = self.store.scan(&stored(&keys.from), end.as_deref(), Direction::Backward);
        let last = scan.next(self.disk)?.ok_or(ReadFault::Undecodable("the keys of a shard"))?;
        Ok(last.key[prefix.len()..].into())
    }
}
