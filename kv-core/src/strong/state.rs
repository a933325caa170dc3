//! The state machine of a shard. It applies the entries of the shard's log in order.
//!
//! The state depends only on the entries, so replicas that have applied the same entries are equal byte for
//! byte. Revisions are indexes of the log, and time is the clock of the log ([`super::clock`]). An expired
//! key counts as absent even before it is removed ([`expiry`]).
//!
//! The state is written to the node's store in batches that are not logged ([`Store::apply_unlogged`]),
//! because the shard's own log already contains the changes. After a crash the store reports how far it
//! got, and the later entries are applied again.

mod expiry;

use alloc::vec::Vec;

use bytes::Bytes;

use super::command::{Change, Command, WriteId};
use super::sessions::{Session, SessionCheck, Sessions};
use super::store_key::{self, Stored};
use crate::codec;
use crate::injected_bugs::{Bug, is_injected};
use crate::model::error::{ReadFault, RequestError};
use crate::model::id::{Index, ShardId};
use crate::model::message::raft::{Entry, Payload};
use crate::model::request::strong::{
    Action, Condition, KeyChange, Record, StrongReply, WriteOperation,
};
use crate::model::time::LogTime;
use crate::storage::Step;
use crate::storage::disk::Disk;
use crate::storage::{Batch, Store, StoreError};

/// The part of a shard's state that is kept in memory. Records are in the store only.
#[derive(Clone, Debug)]
pub(super) struct State {
    shard: ShardId,
    /// Identifies the shard's log in [`Store::apply_unlogged`].
    stream: u64,
    /// The last applied entry.
    applied: Index,
    /// The clock of the log.
    clock: LogTime,
    sessions: Sessions,
    /// When the next key expires.
    next_expiry: Option<LogTime>,
    /// No stored key expires before this time.
    expiries_from: LogTime,
}

/// Why an entry was not applied. It must be applied again before any later one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum NotApplied {
    /// The store refuses writes for now.
    Refused(StoreError),
    /// The entry, or existing data that it depends on, cannot be read.
    Unreadable(ReadFault),
}

impl From<ReadFault> for NotApplied {
    fn from(fault: ReadFault) -> Self {
        Self::Unreadable(fault)
    }
}

/// Records in the order of their keys. If more may follow, also the last key that was examined.
type Page = (Vec<(Bytes, Record)>, Option<Bytes>);

/// The result of an entry.
#[derive(Debug, Default)]
pub(super) struct Applied {
    /// The answer for the client. `None` if no client asked for the entry.
    pub(super) answer: Option<Result<StrongReply, RequestError>>,
    /// The changed keys.
    pub(super) changes: Vec<KeyChange>,
    /// By how many bytes the stored values have shrunk.
    pub(super) freed: u64,
}

/// What the store has under the key of an operation.
#[derive(Clone, Copy)]
struct Current {
    revision: Index,
    expires: Option<LogTime>,
    is_live: bool,
    bytes: u64,
}

/// The effects of an entry before the store has accepted them.
#[derive(Debug, Default)]
struct Draft {
    batch: Batch,
    clock: LogTime,
    expired_sessions: Vec<Index>,
    session: Option<(Index, Session)>,
    expiries_changed: bool,
    applied: Applied,
}

impl State {
    /// The state before the first entry.
    pub(super) fn empty(shard: ShardId, stream: u64) -> Self {
        Self {
            shard,
            stream,
            applied: Index(0),
            clock: LogTime(0),
            sessions: Sessions::default(),
            next_expiry: None,
            expiries_from: LogTime(0),
        }
    }

    /// Reads the state from a store. It is empty if the store has none.
    pub(super) fn open(
        shard: ShardId,
        stream: u64,
        store: &Store,
        disk: &impl Disk,
    ) -> Result<Self, ReadFault> {
        let mut state = Self::empty(shard, stream);
        if let Some(bytes) = store.peek(&store_key::kind(shard, store_key::INFO), disk)? {
            (state.applied, state.clock) = codec::decode(&bytes)
                .map_err(|_| ReadFault::Undecodable("the position of a shard"))?;
        }
        let prefix = store_key::kind(shard, store_key::SESSIONS);
        let mut scan = store.scan_prefix(&prefix, &prefix);
        while let Some(item) = scan.next(disk)? {
            let id = item.key.get(prefix.len()..).and_then(|id| id.try_into().ok());
            let (Some(id), Ok(session)) = (id, codec::decode(item.value)) else {
                return Err(ReadFault::Undecodable("a session of a shard"));
            };
            state.sessions.restore(Index(u64::from_be_bytes(id)), session);
        }
        state.next_expiry = state.find_expiry(store, disk)?;
        Ok(state)
    }

    /// The last applied entry.
    pub(super) fn applied(&self) -> Index {
        self.applied
    }

    /// The stream that identifies the shard's log in the store.
    pub(super) fn stream(&self) -> u64 {
        self.stream
    }

    /// Marks the entries up to `index` as applied without processing them, because they have no effect or a
    /// snapshot covers them.
    pub(super) fn skip_to(&mut self, index: Index) {
        self.applied = self.applied.max(index);
    }

    /// When the next key expires, by the clock of the log.
    pub(super) fn next_expiry(&self) -> Option<LogTime> {
        self.next_expiry
    }

    /// The clock of the log as of the last applied entry.
    pub(super) fn clock(&self) -> LogTime {
        self.clock
    }

    /// The number of client sessions.
    pub(super) fn sessions(&self) -> usize {
        self.sessions.len()
    }

    /// Applies the next entry. Nothing has changed if it fails.
    pub(super) fn apply(
        &mut self,
        entry: &Entry,
        store: &mut Store,
        disk: &mut impl Disk,
    ) -> Result<Applied, NotApplied> {
        let index = entry.id.index;
        assert!(self.applied < index, "each entry is applied once");
        let Payload::Command(bytes) = &entry.payload else {
            self.skip_to(index);
            return Ok(Applied::default());
        };
        let command = Command::decode(bytes)?;
        let mut draft = Draft { clock: self.clock.max(command.stamp), ..Draft::default() };
        draft.expired_sessions = self.sessions.expired(draft.clock);
        self.remove_expired(index, &mut draft, store, &*disk)?;
        match command.change {
            Change::Tick => {}
            Change::OpenSession => {
                let replaced =
                    self.sessions.session_to_replace(draft.clock, draft.expired_sessions.len());
                draft.applied.answer = Some(replaced.map(|replaced| {
                    draft.expired_sessions.extend(replaced);
                    draft.session = Some((index, Session::opened(draft.clock)));
                    StrongReply::Session(index)
                }));
            }
            Change::Write { operations, id } => {
                let answer = self.write(index, &operations, id, &mut draft, store, &*disk)?;
                draft.applied.answer = Some(answer);
            }
        }
        self.write_draft(index, draft, store, disk)
    }

    /// The record under a key. Its remaining time to live is counted from `now`.
    pub(super) fn get(
        &self,
        key: &[u8],
        now: LogTime,
        store: &mut Store,
        disk: &impl Disk,
    ) -> Result<Option<Record>, ReadFault> {
        let clock = self.clock;
        let found = store.get_with(&store_key::data(self.shard, key), disk, |bytes| {
            Stored::decode(bytes).map(|stored| stored.is_live(clock).then(|| stored.record(now)))
        })?;
        found.map_or(Ok(None), |(record, _)| record)
    }

    /// Returns the records whose keys begin with `prefix` and come after `after`. Stops after `limit` keys
    /// or about `bytes_max` bytes, and then also returns the last key that was examined.
    pub(super) fn scan(
        &self,
        (prefix, after): (&[u8], Option<&[u8]>),
        (limit, bytes_max, mut patience): (u32, u64, usize),
        now: LogTime,
        store: &Store,
        disk: &impl Disk,
    ) -> Result<Page, ReadFault> {
        let prefix = store_key::data(self.shard, prefix);
        let start = after.map(|after| {
            let mut start = store_key::data(self.shard, after);
            start.push(0);
            start
        });
        let mut scan = store.scan_prefix(&prefix, start.as_deref().unwrap_or(&prefix));
        let (mut records, mut bytes) = (Vec::new(), 0_u64);
        let mut last = None;
        let mut examined = 0_u32;
        while let Some(step) = scan.step(disk, &mut patience)? {
            let item = match step {
                Step::Found(item) => item,
                Step::Passed(key) => {
                    let key = Bytes::copy_from_slice(key.get(6..).unwrap_or_default());
                    return Ok((records, Some(key)));
                }
            };
            if limit <= examined || bytes_max <= bytes {
                return Ok((records, last));
            }
            examined += 1;
            bytes += (item.key.len() + item.value.len()) as u64;
            let key = Bytes::copy_from_slice(item.key.get(6..).unwrap_or_default());
            let stored = Stored::decode(item.value)?;
            if stored.is_live(self.clock) {
                records.push((key.clone(), stored.record(now)));
            }
            last = Some(key);
        }
        Ok((records, None))
    }

    /// Adds a write to the batch. Adds nothing if the write is a repetition, its session is invalid, or a
    /// condition is not met.
    fn write(
        &self,
        index: Index,
        operations: &[WriteOperation],
        id: Option<WriteId>,
        draft: &mut Draft,
        store: &mut Store,
        disk: &impl Disk,
    ) -> Result<Result<StrongReply, RequestError>, ReadFault> {
        let session = match id.map(|id| (id, self.check_write(id, draft))) {
            None => None,
            Some((id, SessionCheck::New(session))) => Some((id, session)),
            Some((_, SessionCheck::Repeated(reply))) => return Ok(Ok(reply)),
            Some((_, SessionCheck::Refused(error))) => return Ok(Err(error)),
        };
        let reply = self.carry_out(index, operations, draft, store, disk)?;
        if let Some((id, mut session)) = session {
            session.remember(draft.clock, id.seq, reply.clone());
            draft.session = Some((id.session, session));
        }
        Ok(Ok(reply))
    }

    fn check_write(&self, id: WriteId, draft: &Draft) -> SessionCheck {
        if draft.expired_sessions.contains(&id.session) {
            // The session has expired by the time of this entry.
            return Sessions::default().check_write(id);
        }
        self.sessions.check_write(id)
    }

    fn carry_out(
        &self,
        index: Index,
        operations: &[WriteOperation],
        draft: &mut Draft,
        store: &mut Store,
        disk: &impl Disk,
    ) -> Result<StrongReply, ReadFault> {
        let mut found = Vec::with_capacity(operations.len());
        for (number, operation) in operations.iter().enumerate() {
            let store_key = store_key::data(self.shard, &operation.key);
            let current = Current::read(&store_key, draft.clock, store, disk)?;
            let live = current.filter(|current| current.is_live).map(|current| current.revision);
            if !is_met(operation.condition, live) {
                return Ok(StrongReply::Unmet { operation: number as u32, found: live });
            }
            found.push((store_key, current, live));
        }
        let mut replaced = Vec::with_capacity(operations.len());
        for (operation, (store_key, current, live)) in operations.iter().zip(found) {
            replaced.push(live);
            if !matches!(operation.action, Action::Check)
                && let Some(expires) = current.and_then(|current| current.expires)
            {
                draft.batch.remove(store_key::expiring(self.shard, expires, &operation.key));
                draft.expiries_changed = true;
            }
            self.add_operation(index, operation, &store_key, current, draft);
        }
        Ok(StrongReply::Written { revision: index, replaced })
    }

    /// Adds one operation, whose condition is met, to the batch.
    fn add_operation(
        &self,
        index: Index,
        operation: &WriteOperation,
        store_key: &[u8],
        current: Option<Current>,
        draft: &mut Draft,
    ) {
        let (key, before) = (&operation.key, current.map_or(0, |current| current.bytes));
        let record = match &operation.action {
            Action::Check => return,
            Action::Delete => {
                // A key that has expired is still stored, unless this entry has just removed it.
                let is_stored = |current: Current| {
                    current.is_live
                        || !draft.applied.changes.iter().any(|change| change.key == key)
                            && !is_injected(Bug::ExpiredDeleteUnreported)
                };
                if !current.is_some_and(is_stored) {
                    return;
                }
                draft.batch.remove(store_key);
                draft.applied.freed += before;
                None
            }
            Action::Put { value, ttl } => {
                let expires = ttl.map(|ttl| draft.clock + ttl);
                if let Some(expires) = expires {
                    draft.batch.put(store_key::expiring(self.shard, expires, key), b"");
                    draft.expiries_changed = true;
                }
                let stored = Stored { revision: index, expires, value }.encode();
                draft.applied.freed +=
                    before.saturating_sub((store_key.len() + stored.len()) as u64);
                draft.batch.put(store_key, stored);
                Some(Record { revision: index, value: value.clone(), ttl: *ttl })
            }
        };
        draft.applied.changes.push(KeyChange { revision: index, key: key.clone(), record });
    }

    /// Writes the batch to the store, and then updates the state in memory.
    fn write_draft(
        &mut self,
        index: Index,
        mut draft: Draft,
        store: &mut Store,
        disk: &mut impl Disk,
    ) -> Result<Applied, NotApplied> {
        for id in &draft.expired_sessions {
            draft.batch.remove(store_key::session(self.shard, *id));
        }
        if let Some((id, session)) = &draft.session {
            draft.batch.put(store_key::session(self.shard, *id), codec::encode(session));
        }
        let info = codec::encode(&(index, draft.clock));
        draft.batch.put(store_key::kind(self.shard, store_key::INFO), info);
        store.apply_unlogged(&draft.batch, self.stream, index.0).map_err(NotApplied::Refused)?;
        store.note_dead(draft.applied.freed);
        self.applied = index;
        self.clock = draft.clock;
        for id in draft.expired_sessions {
            self.sessions.remove(id);
        }
        if let Some((id, session)) = draft.session {
            self.sessions.put(id, session);
        }
        if draft.expiries_changed {
            // If this cannot be read now, the next entry tries again.
            let found = self.find_expiry(store, &*disk);
            if let Ok(first) = found {
                self.expiries_from = first.unwrap_or(draft.clock).min(draft.clock);
            }
            self.next_expiry = found.unwrap_or(Some(draft.clock));
        }
        Ok(draft.applied)
    }
}

impl Current {
    fn read(
        store_key: &[u8],
        clock: LogTime,
        store: &mut Store,
        disk: &impl Disk,
    ) -> Result<Option<Self>, ReadFault> {
        let found = store.get_with(store_key, disk, |bytes| {
            let stored @ Stored { revision, expires, .. } = Stored::decode(bytes)?;
            let bytes = (store_key.len() + bytes.len()) as u64;
            Ok(Self { revision, expires, is_live: stored.is_live(clock), bytes })
        })?;
        found.map(|(current, _)| current).transpose()
    }
}

/// Whether the current revision of a key, if any, meets a condition.
fn is_met(condition: Condition, found: Option<Index>) -> bool {
    match condition {
        Condition::Any => true,
        Condition::Absent => found.is_none(),
        Condition::Present => found.is_some(),
        Condition::Revision(revision) => found == Some(revision),
    }
}
