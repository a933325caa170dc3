//! How a replica of a Raft group is kept in the node's store: [`Opened`] reads it when the node starts, and
//! [`Group::write`] adds its changes to a batch. All changes of a turn are one batch, so they become durable together
//! or not at all. The *owner* is the code that runs the group, and calls both. The *owner's log* is the write-ahead log
//! of the node's store, as opposed to the Raft log.
//!
//! The records are listed in [`keys`]. The *base* is the entry after which the log begins. A received snapshot consists
//! of pieces, the *chunks*, whose hashes its *manifest* lists.

mod keys;
mod persisted_state;

use alloc::borrow::Cow;
use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::fmt;

use bytes::Bytes;
use serde::de::DeserializeOwned;

use self::keys::{chunk_key, end_of_kind, entry_key, key, parse_entry, prefix};
pub use self::keys::{describe_key, group_of_key};
pub use self::persisted_state::PersistedState;
use super::Group;
use super::core::Core;
use super::log::Log;
use super::snapshot::Incoming;
use crate::format;
use crate::format::keys::GROUPS;
use crate::format::keys::group::{BASE, CHUNK, ENTRY, INCOMING, STATE};
use crate::format::raft::{Ballot, Base, LogEntry};
use crate::model::id::{Era, GroupId, Index, LogPosition, Replica, Term};
use crate::model::message::raft::{Entry, EntryId, Manifest, Membership};
use crate::primitives::injected_bugs::{Bug, is_injected};
use crate::storage::disk::Disk;
use crate::storage::{Batch, Store, Unreadable};

/// A replica of a Raft group as read from disk.
#[derive(Debug)]
pub struct Opened {
    pub(super) group: GroupId,
    pub(super) era: Era,
    pub(super) me: Replica,
    pub(super) term: Term,
    pub(super) vote: Option<Replica>,
    pub(super) log: Log,
    /// The last entry of the log that this replica deleted when it left the group earlier, or the default if it never
    /// left. The replica votes as if it still had that entry, because the group may have counted on it.
    pub(super) former_last: EntryId,
    /// A snapshot that was being received.
    pub(super) incoming: Option<Incoming>,
    /// A snapshot that was received completely, and is *installed*: the log begins after it.
    pub(super) installed: Option<Manifest>,
    /// The end of the owner's log when the replica was read. All of the replica is durable once that position is.
    pub(super) at: LogPosition,
    /// Whether the store does not contain the replica yet.
    pub(super) is_new: bool,
    /// Whether the store contains chunks of a snapshot that is older than the base of the log.
    pub(super) has_old_chunks: bool,
}

/// Why a group cannot be opened. Nothing changed. The replica must not vote or acknowledge anything,
/// because the unreadable part may contain a promise it has made.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OpenError {
    /// A part of the store that the group needs is damaged.
    Unreadable(Unreadable),
    /// The checksums match, but the contents are invalid.
    Malformed(&'static str),
}

impl fmt::Display for OpenError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unreadable(fault) => write!(f, "{fault}"),
            Self::Malformed(what) => {
                write!(f, "a Raft log was written by another release: {what} is invalid")
            }
        }
    }
}

impl core::error::Error for OpenError {}

impl From<Unreadable> for OpenError {
    fn from(fault: Unreadable) -> Self {
        Self::Unreadable(fault)
    }
}

impl Opened {
    /// Creates a replica with an empty log. Founding members are given the membership. A replica that joins
    /// later is given an empty one, and learns the members from the leader. `at` is the end of the owner's log.
    #[must_use]
    pub fn new(group: GroupId, me: Replica, membership: Membership, at: LogPosition) -> Self {
        Self::starting_after(group, me, EntryId::default(), membership, at)
    }

    /// Creates a replica whose log begins after `base`.
    ///
    /// No replica has the entries up to `base`, so one that joins later needs a snapshot.
    #[must_use]
    pub fn starting_after(
        group: GroupId,
        me: Replica,
        base: EntryId,
        membership: Membership,
        at: LogPosition,
    ) -> Self {
        Self {
            group,
            era: Era(0),
            me,
            term: base.term,
            vote: None,
            log: Log::new(base, base.index, membership, VecDeque::new(), at),
            former_last: EntryId::default(),
            incoming: None,
            installed: None,
            at,
            is_new: true,
            has_old_chunks: false,
        }
    }

    /// Makes a new replica part of a later era. An era begins whenever a group is recovered from a lost majority.
    #[must_use]
    pub fn in_era(self, era: Era) -> Self {
        Self { era, ..self }
    }

    /// Reads a replica from the store. Returns `None` if the store does not contain the group.
    ///
    /// # Errors
    ///
    /// If a record of the group cannot be read or decoded, or the records contradict each other.
    pub fn read(
        group: GroupId,
        me: Replica,
        store: &Store,
        disk: &dyn Disk,
    ) -> Result<Option<Self>, OpenError> {
        // Every stored group has a base.
        let base = read_value(store, disk, &key(group, BASE), "the base entry")?;
        let Some(Base { era, entry: base, membership_at, membership }) = base else {
            return Ok(None);
        };

        let ballot = read_value(store, disk, &key(group, STATE), "the term")?;
        let Ballot { term, vote } = ballot.unwrap_or_default();
        let vote = if is_injected(Bug::VoteForgotten) { None } else { vote };
        let entries = read_entries(group, base, store, disk)?;

        let manifest = read_value(store, disk, &key(group, INCOMING), "a snapshot manifest")?;
        let snapshot = manifest.map(|manifest| (manifest, count_chunks(group, store, disk)));

        let at = store.end();
        let log = Log::new(base, membership_at, membership, entries, at);
        if term < log.last().term {
            // A replica stores a term before, or together with, the first entry of that term.
            return Err(OpenError::Malformed("the term"));
        }

        let mut opened = Self {
            group,
            era,
            me,
            term,
            vote,
            log,
            former_last: EntryId::default(),
            incoming: None,
            installed: None,
            at,
            is_new: false,
            has_old_chunks: false,
        };
        if let Some((manifest, stored_chunks)) = snapshot {
            opened.add_snapshot(manifest, stored_chunks, base);
        }
        Ok(Some(opened))
    }

    /// Takes in a stored snapshot, which is installed, still being received, or older than the `base` of the log.
    fn add_snapshot(&mut self, manifest: Manifest, stored_chunks: u32, base: EntryId) {
        let has_all_chunks = manifest.chunks.len() == stored_chunks as usize;
        if manifest.last == base && has_all_chunks {
            self.installed = Some(manifest);
        } else if base.index <= manifest.last.index {
            self.incoming = Some(Incoming::new(manifest, stored_chunks));
        } else {
            self.has_old_chunks = true;
        }
    }

    /// The installed snapshot at which the log begins, if its chunks are still stored.
    #[must_use]
    pub fn installed(&self) -> Option<&Manifest> {
        self.installed.as_ref()
    }

    /// The id of the Raft group.
    #[must_use]
    pub fn group(&self) -> GroupId {
        self.group
    }

    /// The era of the replica.
    #[must_use]
    pub fn era(&self) -> Era {
        self.era
    }

    /// The term, and the vote in it.
    #[must_use]
    pub fn state(&self) -> (Term, Option<Replica>) {
        (self.term, self.vote)
    }

    /// The Raft log.
    #[must_use]
    pub fn log(&self) -> &Log {
        &self.log
    }

    /// The ids of all groups in the store.
    ///
    /// # Errors
    ///
    /// If the keys of the groups cannot be read, or one is malformed.
    pub fn list(store: &Store, disk: &dyn Disk) -> Result<Vec<GroupId>, OpenError> {
        let mut groups = Vec::new();
        // The scan starts at the first possible group, and not at the bare byte `GROUPS`. The bare byte sorts earlier,
        // and may lead to a table block with other data. Damage there must not keep a node from starting.
        let mut start = prefix(GroupId(0)).to_vec();
        while let Some(item) = store.scan_prefix(GROUPS, &start).next(disk)? {
            let Some(group) = group_of_key(item.key) else {
                return Err(OpenError::Malformed("a key"));
            };
            groups.push(group);

            // Skip the other keys of this group.
            let Some(next) = group.0.checked_add(1) else { break };
            start = prefix(GroupId(next)).to_vec();
        }
        Ok(groups)
    }
}

impl Group {
    /// Adds the removal of a group from the store to a batch.
    pub fn remove(group: GroupId, batch: &mut Batch) {
        // The range covers all kinds of records.
        batch.remove_range(key(group, 0), key(group, u8::MAX));
    }

    /// Adds the pending changes to a batch. Returns whether there were any. The owner then calls
    /// [`Self::written`], [`Self::postponed`] or [`Self::refused`].
    pub fn write(&self, batch: &mut Batch) -> bool {
        let core = &self.core;
        let unwritten = &core.unwritten;

        if unwritten.state {
            batch.put_record(key(core.group, STATE), &Ballot { term: core.term, vote: core.vote });
        }

        if unwritten.base {
            write_new_base(core, batch);
        }

        write_new_entries(core, batch);
        write_received_snapshot(core, batch);

        !unwritten.is_empty()
    }

    /// Reports that the changes from [`Self::write`] are in the owner's log, which now ends at `at`.
    pub fn written(&mut self, at: LogPosition) {
        self.core.written(at);
    }

    /// Reads a chunk of a received snapshot from the owner's store.
    ///
    /// # Errors
    ///
    /// As for [`Store::get`].
    pub fn received_chunk(
        &self,
        number: u32,
        store: &mut Store,
        disk: &dyn Disk,
    ) -> Result<Option<Bytes>, Unreadable> {
        let found = store.get(&chunk_key(self.core.group, number), disk)?;
        Ok(found.map(|(bytes, _)| bytes))
    }
}

fn write_new_base(core: &Core, batch: &mut Batch) {
    let base = core.log.base().index;
    write_base(core, base, batch);
    // Applied entries are *trimmed* from the store while memory still has them. After a forced recovery or a
    // repair, the new base may lie before such entries. They are written again, to leave no gap: if the store
    // is trimmed up to entry 9 and the new base is 5, these are the entries 6 to 9.
    let trimmed = |entry: &&Entry| entry.id.index <= core.stored.trimmed();
    for entry in core.log.from(base.next()).take_while(trimmed) {
        write_entry(core.group, entry, batch);
    }
}

fn write_new_entries(core: &Core, batch: &mut Batch) {
    let unwritten = &core.unwritten;

    // Entries that conflicted with the leader's were cut off. They are removed before the new ones are written,
    // because both have the same keys.
    if unwritten.cut {
        // `unwritten.entries` is the index of the first new entry. Without any, remove what lies after the log.
        let first = unwritten.entries.unwrap_or_else(|| core.log.last().index.next());
        batch.remove_range(entry_key(core.group, first), end_of_kind(core.group, ENTRY));
    }
    if let Some(first) = unwritten.entries {
        batch.reserve(core.log.from(first).map(Entry::bytes).sum::<u64>() as usize);
        for entry in core.log.from(first) {
            write_entry(core.group, entry, batch);
        }
    }
}

fn write_received_snapshot(core: &Core, batch: &mut Batch) {
    let unwritten = &core.unwritten;

    // The store holds the chunks of only one snapshot.
    if unwritten.remove_chunks || unwritten.incoming.is_some() {
        batch.remove_range(key(core.group, CHUNK), end_of_kind(core.group, CHUNK));
        batch.remove(key(core.group, INCOMING));
    }
    if let Some(manifest) = &unwritten.incoming {
        batch.put_record(key(core.group, INCOMING), manifest);
    }
    for (number, bytes) in &unwritten.chunks {
        batch.put(chunk_key(core.group, *number), bytes);
    }
}

fn write_entry(group: GroupId, Entry { id, payload }: &Entry, batch: &mut Batch) {
    let entry = LogEntry { term: id.term, payload: Cow::Borrowed(payload) };
    batch.put_record(entry_key(group, id.index), &entry);
}

/// Makes the entry at `index` the stored base, and removes the stored entries up to it.
pub(super) fn write_base(core: &Core, index: Index, batch: &mut Batch) {
    let base = EntryId { index, term: core.log.term(index).expect("it is the base or an entry") };
    let membership_at = core.log.membership_index_at(index);
    let membership = Membership::clone(core.log.membership_at(index));
    batch.put_record(
        key(core.group, BASE),
        &Base { era: core.era, entry: base, membership_at, membership },
    );

    let first = entry_key(core.group, Index(0));
    batch.remove_range(first, entry_key(core.group, base.index.next()));
}

/// Reads and decodes the value of one key. `what` names the value in an error.
fn read_value<T: format::Record + DeserializeOwned>(
    store: &Store,
    disk: &dyn Disk,
    key: &[u8],
    what: &'static str,
) -> Result<Option<T>, OpenError> {
    let Some(value) = store.peek(key, disk)? else { return Ok(None) };
    format::decode(&value).map(Some).map_err(|_| OpenError::Malformed(what))
}

/// Reads the entries after the base. Fails if one is missing.
fn read_entries(
    group: GroupId,
    base: EntryId,
    store: &Store,
    disk: &dyn Disk,
) -> Result<VecDeque<Entry>, OpenError> {
    let mut entries = VecDeque::new();
    let mut before = base;
    let mut scan = store.scan_prefix(&key(group, ENTRY), &entry_key(group, base.index.next()));
    while let Some(item) = scan.next(disk)? {
        let entry = parse_entry(item.key, item.value).ok_or(OpenError::Malformed("an entry"))?;
        if entry.id.index != before.index.next() || entry.id.term < before.term {
            return Err(OpenError::Malformed("the order of the entries"));
        }
        before = entry.id;
        entries.push_back(entry);
    }
    Ok(entries)
}

/// How many chunks are stored without a gap, from the first on. An unreadable chunk counts as missing.
fn count_chunks(group: GroupId, store: &Store, disk: &dyn Disk) -> u32 {
    let prefix = key(group, CHUNK);
    let mut count = 0;
    let mut scan = store.scan_prefix(&prefix, &prefix);
    while let Ok(Some(item)) = scan.next(disk) {
        if item.key != chunk_key(group, count) {
            break;
        }
        count += 1;
    }
    count
}
