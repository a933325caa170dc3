//! The effects of an entry before the store has accepted them. Every change of a key passes through here, and brings
//! the history, the expiry index and the leases along.

use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use alloc::vec::Vec;

use bytes::Bytes;

use super::selection::Selection;
use super::{Failure, Info, View};
use crate::format::strong::{CheckedSession, Deletion, Deletions, Event, Portion, StoredLease};
use crate::model::id::{Index, LeaseId, Revision, ShardId};
use crate::model::request::strong::{KeyChange, Record};
use crate::model::time::LogTime;
use crate::model::timers::earliest;
use crate::primitives::injected_bugs::{Bug, is_injected};
use crate::storage::{Batch, Key};
use crate::strong::sessions::SessionRules;
use crate::strong::store_key::{self, End, Expiring, Stored};

/// About what the event of a change adds to a batch, besides the key.
const BOOKKEEPING_BYTES: usize = 96;

/// Records of at least this many bytes are shared with the memtable. An old one may keep its whole block in memory, so
/// this must not be less than the size of a block.
const SHARED_BYTES: usize = 4 << 10;

#[derive(Debug)]
pub(super) struct Draft {
    pub(super) shard: ShardId,
    pub(super) batch: Batch,
    /// The large records, which are not in the batch.
    pub(super) shared: Vec<(Key, Bytes)>,
    /// Its revision does not count the changes since [`Self::end_revision`].
    pub(super) info: Info,
    pub(super) deletions: Arc<Deletions>,
    /// How much it may delete by itself. Without one, it must refuse what is too much for one step.
    pub(super) portion: Option<Portion>,
    pub(super) session_rules: SessionRules,
    pub(super) keeps_history: bool,
    /// The number of those changes.
    position: u32,
    pub(super) changes: Vec<KeyChange>,
    /// The encoded record of each changed key; `None` if it was deleted. Stays empty unless it `is_read_again`.
    pub(super) written: BTreeMap<Bytes, Option<Bytes>>,
    pub(super) is_read_again: bool,
    /// The leases that were changed; `None` if one has ended.
    pub(super) leases: BTreeMap<LeaseId, Option<StoredLease>>,
    pub(super) ended_sessions: Vec<Index>,
    pub(super) session: Option<(Index, CheckedSession)>,
    /// The earliest expiry that it has added or seen, and whether no other can be earlier.
    pub(super) next_expiry: Option<LogTime>,
    pub(super) knows_all_expiries: bool,
    /// By how many bytes the current values have shrunk.
    pub(super) freed: u64,
    /// By how many bytes the history has.
    pub(super) removed_history: u64,
    /// The revision and the position at which it has stopped removing events.
    pub(super) first_event: (Revision, u32),
}

impl Draft {
    pub(super) fn new(
        shard: ShardId,
        info: Info,
        deletions: &Arc<Deletions>,
        keeps_history: bool,
    ) -> Self {
        Self {
            shard,
            batch: Batch::default(),
            shared: Vec::new(),
            info,
            deletions: Arc::clone(deletions),
            portion: None,
            session_rules: SessionRules::Version4,
            keeps_history,
            position: 0,
            changes: Vec::new(),
            written: BTreeMap::new(),
            is_read_again: true,
            leases: BTreeMap::new(),
            ended_sessions: Vec::new(),
            session: None,
            next_expiry: None,
            knows_all_expiries: false,
            freed: 0,
            removed_history: 0,
            first_event: (Revision(0), 0),
        }
    }

    /// Replaces the encoded record `old` of a key by a value with its end, or deletes it. The draft must not have
    /// changed that key before.
    pub(super) fn change(
        &mut self,
        view: &mut View<'_>,
        key: &Bytes,
        old: Option<&Bytes>,
        new: Option<(Bytes, End)>,
    ) -> Result<(), Failure> {
        let (revision, data) = (self.info.revision.next(), store_key::data(self.shard, key));
        let before = old.map(|it| Stored::decode(it)).transpose()?;
        let (created, version) =
            before.as_ref().map_or((revision, 1), |it| (it.created, it.version + 1));
        let new = new.map(|(value, end)| (as_applied(value), end));
        let stored = new.as_ref().map(|(value, end)| Stored {
            revision,
            created,
            version,
            end: *end,
            value,
        });
        let encoded = stored.as_ref().map(Stored::encode);
        let lengths = [old, encoded.as_ref()].map(|record| record.map(Bytes::len));
        let [size_before, size_after] =
            lengths.map(|it| it.map_or(0, |it| (data.len() + it) as u64));
        let copied = lengths.into_iter().flatten().filter(|length| *length < SHARED_BYTES);
        self.batch.reserve(copied.sum::<usize>() + 3 * data.len() + BOOKKEEPING_BYTES);
        if let Some(before) = before {
            self.remove_from_indexes(view, key, before.end, size_before)?;
        }
        match stored.as_ref().map(|it| it.end) {
            Some(End::At(at)) => self.add_expiry(at, Expiring::Key(key)),
            Some(End::With(lease)) => self.attach(view, lease, key, size_after)?,
            Some(End::Never) | None => {}
        }
        match &encoded {
            Some(encoded) => self.put(data, encoded),
            None => self.batch.remove(&data),
        }
        self.remember(key, old, new.is_none(), (revision, self.position, self.info.clock));
        self.position += 1;
        self.freed += size_before.saturating_sub(size_after);
        let record = stored.map(|it| it.record(self.info.clock, false));
        let value = new.zip(encoded.as_ref()).map(|((value, _), encoded)| match value.len() {
            ..SHARED_BYTES => value,
            // A record ends with its value. Watches thus need no second copy of it.
            length => encoded.slice(encoded.len() - length..),
        });
        let record = record.zip(value).map(|(record, value)| Record { value, ..record });
        self.changes.push(KeyChange { revision, key: key.clone(), record, previous: None });
        if self.is_read_again {
            let earlier = self.written.insert(key.clone(), encoded);
            assert!(earlier.is_none(), "an entry changes each key at most once");
        }
        Ok(())
    }

    /// Hides some records from the revision that is being made on, and leaves their removal to later entries.
    pub(super) fn defer(&mut self, view: &mut View<'_>, rest: Selection) -> Result<(), Failure> {
        // It must not chase a client that appends keys, nor hold up the watches of later ones.
        let (keys, lease) = rest.narrowed(view)?;
        let (revision, at) = (self.info.revision.next(), self.info.clock);
        let deletion = Deletion { revision, at, keys, lease, position: 0, count: 0 };
        Arc::make_mut(&mut self.deletions).open.push(deletion);
        Ok(())
    }

    /// Removes the next portion of the oldest deletion.
    pub(super) fn continue_deletion(
        &mut self,
        view: &mut View<'_>,
        mut portion: Portion,
    ) -> Result<(), Failure> {
        let Some(first) = self.deletions.open.first().cloned() else { return Ok(()) };
        let (records, rest) = Selection::new(first.keys, first.lease).take(view, &mut portion)?;
        for (key, old) in records {
            if Stored::decode(&old)?.revision < first.revision {
                self.remove_hidden(view, &key, &old, 0)?;
            }
        }
        Arc::make_mut(&mut self.deletions).advance(rest.map(Selection::first_key));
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

    /// Removes an encoded record that the deletion with this number hides, and adds that to the events of its revision.
    fn remove_hidden(
        &mut self,
        view: &mut View<'_>,
        key: &Bytes,
        old: &Bytes,
        number: usize,
    ) -> Result<(), Failure> {
        let Deletion { revision, position, at, .. } =
            Arc::make_mut(&mut self.deletions).count(number);
        let data = store_key::data(self.shard, key);
        let size = (data.len() + old.len()) as u64;
        self.remove_from_indexes(view, key, Stored::decode(old)?.end, size)?;
        self.batch.remove(&data);
        self.freed += size;
        // A revision that is compacted needs no more history.
        if self.info.history.oldest <= revision {
            self.remember(key, Some(old), true, (revision, position, at));
            if !self.keeps_history {
                self.info.history.oldest = revision;
            }
        }
        Ok(())
    }

    /// Whether there are changes that have no revision yet.
    pub(super) fn has_changes(&self) -> bool {
        self.position > 0
    }

    /// Gives the changes so far their revision, if there are any.
    pub(super) fn end_revision(&mut self) {
        let position = core::mem::take(&mut self.position);
        if position > 0 {
            self.info.revision = self.info.revision.next();
            if self.deletions.open.last().is_some_and(|it| it.revision == self.info.revision) {
                Arc::make_mut(&mut self.deletions).set_position(self.info.revision, position);
            }
            if !self.keeps_history {
                self.info.history.oldest = self.info.revision;
            }
        }
    }

    pub(super) fn add_expiry(&mut self, at: LogTime, what: Expiring<'_>) {
        self.batch.put(store_key::expiring(self.shard, at, what), b"");
        self.next_expiry = earliest(self.next_expiry, Some(at));
    }

    /// Adds what was kept in memory so far to the batch. It began with the deletions `before`.
    pub(super) fn complete(&mut self, before: &Arc<Deletions>) {
        if !Arc::ptr_eq(&self.deletions, before) {
            let key = store_key::kind(self.shard, store_key::DELETIONS);
            self.batch.put_record(key, &*self.deletions);
        }
        for (id, lease) in &self.leases {
            match lease {
                Some(lease) => self.batch.put_record(store_key::lease(self.shard, *id), lease),
                None => self.batch.remove(store_key::lease(self.shard, *id)),
            }
        }
    }

    pub(super) fn put(&mut self, key: Key, record: &Bytes) {
        match record.len() {
            ..SHARED_BYTES => self.batch.put(key, record),
            _ => self.shared.push((key, record.clone())),
        }
    }

    /// Forgets when the record of a key, which has this size, would have ended.
    fn remove_from_indexes(
        &mut self,
        view: &mut View<'_>,
        key: &Bytes,
        end: End,
        size: u64,
    ) -> Result<(), Failure> {
        match end {
            End::At(at) => {
                self.batch.remove(store_key::expiring(self.shard, at, Expiring::Key(key)))
            }
            End::With(lease) => self.detach(view, lease, key, size)?,
            End::Never => {}
        }
        Ok(())
    }

    /// Adds a change to the history.
    fn remember(
        &mut self,
        key: &Bytes,
        old: Option<&Bytes>,
        is_delete: bool,
        (revision, position, at): (Revision, u32, LogTime),
    ) {
        let old = old.filter(|_| self.keeps_history);
        if let Some(old) = old {
            self.put(store_key::old(self.shard, key, revision), old);
        }
        let old_bytes = old.map_or(0, Bytes::len) as u64;
        let event = Event { key: key.clone(), is_delete, at, old_bytes };
        self.batch.put_record(store_key::history(self.shard, revision, position), &event);
        self.info.history.add(revision, &event);
    }
}

fn as_applied(value: Bytes) -> Bytes {
    if is_injected(Bug::PutMisapplied) { Bytes::new() } else { value }
}
