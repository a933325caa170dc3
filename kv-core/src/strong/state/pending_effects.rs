//! The [`Draft`]: the effects of one entry of a shard's log, collected before they are written to the store.
//!
//! Every change of a key passes through `Draft::change`, which keeps three things in step with the records: the index
//! of what expires, the leases, and the *history*. The history has an *event* for each change, and the record that the
//! change has replaced. Changes share a revision until `end_revision` is called.
//!
//! A *large* value is stored by itself, and exactly one record refers to it: first the key's current record, and then
//! the replaced one in the history. The value is removed when that record is dropped.
//!
//! A delete may concern more keys than one entry can handle. The entry then removes a first *portion*, and *defers* the
//! rest as a [`Deletion`]. These records are *hidden*: reads no longer see them, but they are still stored. Later
//! entries remove them, and add their events to the revision of the delete.

use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use alloc::vec::Vec;

use bytes::Bytes;

use super::selection::{Selection, Taken};
use super::{Failure, Info, View};
use crate::format;
use crate::format::key_record::{KeyRecord, Value, ValueReference, full_size};
use crate::format::strong::{
    CheckedSession, Deletion, Deletions, Event, EventPlace, EventWithOldValue, LargeValue, Portion,
    StoredLease,
};
use crate::model::id::{Index, LeaseId, ShardId};
use crate::model::request::strong::KeyChange;
use crate::model::time::LogTime;
use crate::model::timers::earliest;
use crate::primitives::injected_bugs::{Bug, is_injected};
use crate::storage::{Batch, Key};
use crate::strong::sessions::SessionRules;
use crate::strong::store_key::{self, End, Expiring};

/// Roughly how many bytes a change adds to a batch, not counting its key, its value and the old record.
const BOOKKEEPING_BYTES: usize = 160;

/// A record of at least this many bytes is not copied into the batch. The memtable shares its buffer instead.
///
/// A replaced record may be a slice of a whole block that was read from a table. With a lower limit, a small record
/// could keep such a block in memory.
const SHARED_BYTES: usize = 4 << 10;

/// The changes that an entry has made so far. They are dropped if its command is refused.
#[derive(Debug)]
pub(super) struct Draft {
    pub(super) shard: ShardId,
    pub(super) batch: Batch,
    /// The large records, which are not in the batch.
    pub(super) shared: Vec<(Key, Bytes)>,
    /// How far the shard has come. Its revision does not count the changes since [`Self::end_revision`].
    pub(super) info: Info,
    /// The deferred deletes. The draft shares this list with the shard, and copies it before the first change.
    pub(super) deletions: Arc<Deletions>,
    /// How much of a large delete this entry removes before it defers the rest. With `None`, the entry cannot defer,
    /// and must refuse a delete that is too large.
    pub(super) portion: Option<Portion>,
    /// Whether the entry follows the current rules for sessions, or those of release 0.4.0.
    pub(super) session_rules: SessionRules,
    /// The size of the largest value that stays with its key. `None` if all values do.
    pub(super) small_bytes_max: Option<u32>,
    /// False if the disks are full. Replaced records are then not kept, so earlier revisions become unreadable.
    pub(super) keeps_history: bool,
    /// How many changes were made since [`Self::end_revision`]. This is the position of the next event in its revision.
    position: u32,
    /// The changes, as the watches get them.
    pub(super) changes: Vec<KeyChange>,
    /// The encoded record of each changed key; `None` if it was deleted. Filled only if `is_read_again` is set. These
    /// records contain their values, because the store does not have the large ones yet.
    pub(super) written: BTreeMap<Bytes, Option<Bytes>>,
    /// Whether a later step of the entry may read a key that an earlier step has changed. The store does not have that
    /// change yet, so `written` must keep it.
    pub(super) is_read_again: bool,
    /// The leases that were changed; `None` if one has ended.
    pub(super) leases: BTreeMap<LeaseId, Option<StoredLease>>,
    pub(super) ended_sessions: Vec<Index>,
    /// The session that was opened or has a new answer.
    pub(super) session: Option<(Index, CheckedSession)>,
    /// The earliest expiry that the entry has added or seen.
    pub(super) next_expiry: Option<LogTime>,
    /// Whether `next_expiry` is the earliest expiry of the whole shard. Set once the entry has scanned the expiry index
    /// up to the first item that stays.
    pub(super) knows_all_expiries: bool,
    /// By how many bytes the current values have shrunk.
    pub(super) freed: u64,
    /// By how many bytes the history has shrunk.
    pub(super) removed_history: u64,
    /// The oldest event that stays, if the entry has removed old events from the history. Otherwise, this is the lowest
    /// possible place, which leaves the shard's own `first_event` as it is.
    pub(super) first_event: EventPlace,
}

/// A record that a change replaces or deletes.
#[derive(Clone, Copy)]
struct OldRecord<'a> {
    encoded: &'a Bytes,
    decoded: KeyRecord<'a>,
}

impl<'a> OldRecord<'a> {
    fn decode(encoded: &'a Bytes) -> Result<Self, Failure> {
        Ok(Self { encoded, decoded: KeyRecord::decode(encoded)? })
    }
}

/// A record that was just written.
struct NewRecord {
    /// The size of the encoded record, with its value.
    full_size: u64,
    /// The encoded record or large value, which ends with the value.
    buffer: Bytes,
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
            small_bytes_max: None,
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
            first_event: EventPlace::default(),
        }
    }

    /// Gives a key a new value, or deletes the key if `new` is `None`.
    ///
    /// The `End` says how long the value lives: forever, until a time, or as long as a lease. `old` is the key's
    /// encoded record so far. The draft must not have changed the key before.
    pub(super) fn change(
        &mut self,
        view: &mut View<'_>,
        key: &Bytes,
        old: Option<&Bytes>,
        new: Option<(Bytes, End)>,
    ) -> Result<(), Failure> {
        let revision = self.info.revision.next();
        let place = EventPlace { revision, position: self.position };
        let data_key = store_key::data(self.shard, key);
        let key_bytes = data_key.len() as u64;

        let old = old.map(OldRecord::decode).transpose()?;
        let new = new.map(|(value, end)| (as_applied(value), end));
        let after = new.as_ref().map(|(value, end)| KeyRecord {
            revision,
            created: old.map_or(revision, |old| old.decoded.created),
            version: old.map_or(1, |old| old.decoded.version + 1),
            end: *end,
            value: Value::Inline(value),
        });

        // The key occurs up to three times: with the new record, with the old one, and in the event.
        let copied_bytes = bytes_in_batch(old.map(|old| old.encoded))
            + bytes_in_batch(new.as_ref().map(|(value, _)| value));
        self.batch.reserve(copied_bytes + 3 * data_key.len() + BOOKKEEPING_BYTES);

        // Write the record and its event.
        let written = match after {
            Some(after) => Some(self.put_record(data_key, after, place)),
            None => {
                self.batch.remove(&data_key);
                None
            }
        };
        let is_delete = new.is_none();
        self.add_event(key, old, is_delete, place, self.info.clock);
        self.position += 1;

        // Move the key in the expiry index, or between leases.
        let size_before = old.map_or(0, |old| key_bytes + full_size(old.encoded));
        let size_after = written.as_ref().map_or(0, |written| key_bytes + written.full_size);
        if let Some(old) = old {
            self.remove_from_indexes(view, key, old.decoded.end, size_before)?;
        }
        match after.map(|after| after.end) {
            Some(End::At(at)) => self.add_expiry(at, Expiring::Key(key)),
            Some(End::With(lease)) => self.attach(view, lease, key, size_after)?,
            Some(End::Never) | None => {}
        }
        self.freed += size_before.saturating_sub(size_after);

        // Keep the change for later steps of this entry, and for the watches.
        if self.is_read_again {
            let earlier = self.written.insert(key.clone(), after.as_ref().map(KeyRecord::encode));
            assert!(earlier.is_none(), "an entry changes each key at most once");
        }
        let mut record = after.map(|after| after.for_client_without_value(self.info.clock));
        if let Some(record) = &mut record
            && let Some((value, _)) = new
            && let Some(written) = &written
        {
            record.value = value_for_watches(value, &written.buffer);
        }
        self.changes.push(KeyChange { revision, key: key.clone(), record, previous: None });
        Ok(())
    }

    /// Stores the new record of a key. If its value is large, that goes under the `place` of the change.
    fn put_record(&mut self, data_key: Key, record: KeyRecord<'_>, place: EventPlace) -> NewRecord {
        if let Value::Inline(value) = record.value
            && let Ok(bytes) = u32::try_from(value.len())
            && self.small_bytes_max.is_some_and(|small_bytes_max| small_bytes_max < bytes)
        {
            let buffer = format::encode_exactly(&LargeValue(value));
            self.put(Key::from_slice(&store_key::large_value(self.shard, place)), &buffer);

            let value = Value::Large(ValueReference { place, bytes });
            let encoded = KeyRecord { value, ..record }.encode();
            self.put(data_key, &encoded);
            return NewRecord { full_size: full_size(&encoded), buffer };
        }

        let encoded = record.encode();
        self.put(data_key, &encoded);
        NewRecord { full_size: encoded.len() as u64, buffer: encoded }
    }

    /// Hides some records, beginning with the revision that is being made, and leaves their removal to later entries.
    pub(super) fn defer(&mut self, view: &mut View<'_>, rest: Selection) -> Result<(), Failure> {
        // End the range at its last record. Otherwise, the deletion would have to scan all keys that clients append
        // meanwhile, and the watches of these keys would have to wait for it.
        let Selection { keys, lease } = rest.narrowed(view)?;
        let revision = self.info.revision.next();
        let at = self.info.clock;
        // `end_revision` sets the position, once it knows how many other events the revision has.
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
        let selection = Selection { keys: first.keys, lease: first.lease };
        let Taken { records, rest } = selection.take(view, &mut portion)?;

        for (key, old) in records {
            // A key that was written again after the deletion stays.
            if KeyRecord::decode(&old)?.revision < first.revision {
                let oldest_deletion = 0;
                self.remove_hidden(view, &key, &old, oldest_deletion)?;
            }
        }
        // The deletion continues at the first key that is left. If none is left, the deletion is complete.
        Arc::make_mut(&mut self.deletions).advance(rest.map(|rest| rest.keys.from));
        Ok(())
    }

    /// Prepares the change of a key whose stored record is `old`. If that record is hidden, removes it on behalf of its
    /// deletion, and returns `None`, because the key counts as absent. Otherwise, returns `old`.
    pub(super) fn remove_if_hidden(
        &mut self,
        view: &mut View<'_>,
        key: &Bytes,
        old: Bytes,
    ) -> Result<Option<Bytes>, Failure> {
        if !self.deletions.open.is_empty()
            && let Some(deletion_index) =
                self.deletions.hiding(key, &KeyRecord::decode(&old)?, self.info.revision)
        {
            self.remove_hidden(view, key, &old, deletion_index)?;
            return Ok(None);
        }
        Ok(Some(old))
    }

    /// Removes a record that one of the open deletions hides, and adds an event to the revision of that deletion.
    fn remove_hidden(
        &mut self,
        view: &mut View<'_>,
        key: &Bytes,
        old: &Bytes,
        deletion_index: usize,
    ) -> Result<(), Failure> {
        let Deletion { revision, position, at, .. } =
            Arc::make_mut(&mut self.deletions).count_removed(deletion_index);

        let old = OldRecord::decode(old)?;
        let data = store_key::data(self.shard, key);
        let size = data.len() as u64 + full_size(old.encoded);
        self.remove_from_indexes(view, key, old.decoded.end, size)?;
        self.batch.remove(&data);
        self.freed += size;

        // A revision that is compacted needs no more history.
        let is_in_history = self.info.history.oldest_watchable() <= revision;
        if is_in_history {
            let is_delete = true;
            self.add_event(key, Some(old), is_delete, EventPlace { revision, position }, at);
            // The replaced record was not kept, so earlier revisions can no longer be read.
            if !self.keeps_history {
                self.info.history.oldest = revision;
            }
        } else {
            self.drop_record(old);
        }
        Ok(())
    }

    /// Whether there are changes that have no revision yet.
    pub(super) fn has_changes(&self) -> bool {
        self.position > 0
    }

    /// Gives the changes so far their revision, if there are any.
    pub(super) fn end_revision(&mut self) {
        let change_count = core::mem::take(&mut self.position);
        if change_count == 0 {
            return;
        }

        let revision = self.info.revision.next();
        self.info.revision = revision;
        // If this revision has deferred a delete, the events of that delete will follow those made so far.
        if self.deletions.open.last().is_some_and(|deletion| deletion.revision == revision) {
            Arc::make_mut(&mut self.deletions).set_position(revision, change_count);
        }
        // The replaced records were not kept, so earlier revisions can no longer be read.
        if !self.keeps_history {
            self.info.history.oldest = revision;
        }
    }

    pub(super) fn add_expiry(&mut self, at: LogTime, what: Expiring<'_>) {
        self.batch.put(store_key::expiring(self.shard, at, what), b"");
        self.next_expiry = earliest(self.next_expiry, Some(at));
    }

    /// Adds the changed deletions and leases to the batch. `before` is the deletions with which the draft began.
    pub(super) fn complete(&mut self, before: &Arc<Deletions>) {
        // Each change of the shared list makes a copy of it, so the same pointer means that nothing has changed.
        let have_deletions_changed = !Arc::ptr_eq(&self.deletions, before);
        if have_deletions_changed {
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

    /// Stores a record. A large one is shared with the memtable instead of being copied into the batch.
    pub(super) fn put(&mut self, key: Key, record: &Bytes) {
        if record.len() < SHARED_BYTES {
            self.batch.put(key, record);
        } else {
            self.shared.push((key, record.clone()));
        }
    }

    /// Takes a key, whose record has this size, out of the expiry index or out of its lease.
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
    fn add_event(
        &mut self,
        key: &Bytes,
        old: Option<OldRecord<'_>>,
        is_delete: bool,
        place: EventPlace,
        at: LogTime,
    ) {
        let EventPlace { revision, position } = place;
        let mut event = Event { key: key.clone(), is_delete, at, old_bytes: 0 };
        let mut old_value = None;
        match old {
            Some(old) if self.keeps_history => {
                self.put(store_key::old(self.shard, key, revision), old.encoded);
                event.old_bytes = full_size(old.encoded);
                old_value = old.decoded.large_value().map(|reference| reference.place);
            }
            Some(old) => self.drop_record(old),
            None => {}
        }
        self.info.history.add(revision, &event);

        let event_key = store_key::history(self.shard, revision, position);
        match old_value {
            Some(old_value) => {
                self.batch.put_record(event_key, &EventWithOldValue { event, old_value });
            }
            None => self.batch.put_record(event_key, &event),
        }
    }

    /// Removes the large value, if any, of a record that does not go into the history.
    fn drop_record(&mut self, old: OldRecord<'_>) {
        if let Some(reference) = old.decoded.large_value() {
            self.batch.remove(store_key::large_value(self.shard, reference.place));
        }
    }
}

/// How many bytes of a record or value are copied into the batch.
fn bytes_in_batch(record: Option<&Bytes>) -> usize {
    match record {
        Some(record) if record.len() < SHARED_BYTES => record.len(),
        _ => 0,
    }
}

/// The value for a watch. `encoded` ends with the value, so a value of some kilobytes can share that buffer.
fn value_for_watches(value: Bytes, encoded: &Bytes) -> Bytes {
    if value.len() < SHARED_BYTES { value } else { encoded.slice(encoded.len() - value.len()..) }
}

/// Returns the value unchanged, unless a test has injected a bug that makes this replica differ from the others.
fn as_applied(value: Bytes) -> Bytes {
    if is_injected(Bug::PutMisapplied) { Bytes::new() } else { value }
}
