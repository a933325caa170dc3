//! The effects of an entry before the store has accepted them. Every change of a key passes through here, and brings
//! the history, the expiry index and the leases along.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use bytes::Bytes;

use super::{Failure, Info, View};
use crate::format::strong::{Event, Session, StoredLease};
use crate::injected_bugs::{Bug, is_injected};
use crate::model::id::{Index, LeaseId, ShardId};
use crate::model::request::strong::{KeyChange, Record};
use crate::model::time::LogTime;
use crate::storage::{Batch, Key};
use crate::strong::store_key::{self, End, Expiring, Stored};
use crate::timers::earliest;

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
    keeps_history: bool,
    /// The number of those changes.
    position: u32,
    pub(super) changes: Vec<KeyChange>,
    /// The encoded record of each changed key; `None` if it was deleted. Stays empty unless it `is_read_again`.
    pub(super) written: BTreeMap<Bytes, Option<Bytes>>,
    pub(super) is_read_again: bool,
    /// The leases that were changed; `None` if one has ended.
    pub(super) leases: BTreeMap<LeaseId, Option<StoredLease>>,
    pub(super) ended_sessions: Vec<Index>,
    pub(super) session: Option<(Index, Session)>,
    /// The earliest expiry that it has added or seen, and whether no other can be earlier.
    pub(super) next_expiry: Option<LogTime>,
    pub(super) knows_all_expiries: bool,
    /// By how many bytes the current values have shrunk.
    pub(super) freed: u64,
    /// By how many bytes the history has.
    pub(super) removed_history: u64,
}

impl Draft {
    pub(super) fn new(
        shard: ShardId,
        info: Info,
        keeps_history: bool,
        ended_sessions: Vec<Index>,
    ) -> Self {
        Self {
            shard,
            batch: Batch::default(),
            shared: Vec::new(),
            info,
            keeps_history,
            position: 0,
            changes: Vec::new(),
            written: BTreeMap::new(),
            is_read_again: true,
            leases: BTreeMap::new(),
            ended_sessions,
            session: None,
            next_expiry: None,
            knows_all_expiries: false,
            freed: 0,
            removed_history: 0,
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
        match before.map(|it| it.end) {
            Some(End::At(at)) => {
                self.batch.remove(store_key::expiring(self.shard, at, Expiring::Key(key)))
            }
            Some(End::With(lease)) => self.detach(view, lease, key, size_before)?,
            Some(End::Never) | None => {}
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
        self.remember(key, old, new.is_none());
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

    /// Gives the changes so far their revision, if there are any.
    pub(super) fn end_revision(&mut self) {
        if core::mem::take(&mut self.position) > 0 {
            self.info.revision = self.info.revision.next();
            if !self.keeps_history {
                self.info.history.oldest = self.info.revision;
            }
        }
    }

    pub(super) fn add_expiry(&mut self, at: LogTime, what: Expiring<'_>) {
        self.batch.put(store_key::expiring(self.shard, at, what), b"");
        self.next_expiry = earliest(self.next_expiry, Some(at));
    }

    /// Adds what was kept in memory so far to the batch.
    pub(super) fn complete(&mut self) {
        for (id, lease) in &self.leases {
            match lease {
                Some(lease) => self.batch.put_record(store_key::lease(self.shard, *id), lease),
                None => self.batch.remove(store_key::lease(self.shard, *id)),
            }
        }
        for id in &self.ended_sessions {
            self.batch.remove(store_key::session(self.shard, *id));
        }
        if let Some((id, session)) = &self.session {
            self.batch.put_record(store_key::session(self.shard, *id), session);
        }
    }

    fn put(&mut self, key: Key, record: &Bytes) {
        match record.len() {
            ..SHARED_BYTES => self.batch.put(key, record),
            _ => self.shared.push((key, record.clone())),
        }
    }

    /// Adds a change to the history.
    fn remember(&mut self, key: &Bytes, old: Option<&Bytes>, is_delete: bool) {
        let (revision, old) = (self.info.revision.next(), old.filter(|_| self.keeps_history));
        if let Some(old) = old {
            self.put(store_key::old(self.shard, key, revision), old);
        }
        let event = Event {
            key: key.clone(),
            is_delete,
            at: self.info.clock,
            old_bytes: old.map_or(0, Bytes::len) as u64,
        };
        self.batch.put_record(store_key::history(self.shard, revision, self.position), &event);
        self.info.history.add(revision, &event);
        self.position += 1;
    }
}

fn as_applied(value: Bytes) -> Bytes {
    if is_injected(Bug::PutMisapplied) { Bytes::new() } else { value }
}
