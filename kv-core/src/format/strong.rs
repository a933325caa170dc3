//! The records of the `strong` keyspace: the commands in the log of a shard, and the state that they produce.
//!
//! Every replica of a shard applies the same commands from its Raft log, and must get the same state. So a command
//! carries everything that could differ between nodes, such as the time and the settings of the leader.
//!
//! - A *revision* is the number of a change to the shard. The *history* has an [`Event`] for each changed key, so that
//!   earlier revisions can be read and watched.
//! - In a *session*, a client numbers its writes. The shard remembers the answers, so a repeated write runs only once.
//! - A *lease* is a lifetime that several keys share.
//! - A large delete hides its records at once. Later commands remove them in *steps*, one *portion* in each
//!   ([`Deletion`]).
//!
//! Stored types never change, so some records here wrap or replace an older one instead of adding a field to it.

use alloc::borrow::Cow;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::model::auth::KeyRange;
use crate::model::id::{Index, LeaseId, Revision};
use crate::model::request::ReplyLimit;
use crate::model::request::strong::{
    LeaseAction, Scope, SessionOwner, StrongReply, Transaction, WriteOperation,
};
use crate::model::time::{LogTime, Micros, Wall};

/// A command in the log of a shard.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Command {
    /// The *clock of the log*, as the leader read it when it created the command. Only the leader advances that clock,
    /// and replicas use it instead of their own, so all agree on what has expired.
    pub(crate) stamp: LogTime,
    /// Whether the history keeps the values that the command replaces. Keeping them takes space, which a delete on a
    /// full disk must not need.
    pub(crate) keeps_history: bool,
    pub(crate) change: Change,
}

/// A command that may delete any number of keys, directly or by ending a lease. The command itself removes only a
/// portion of the records, and [`Change::ContinueDeletion`] removes the rest step by step.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Stepwise {
    /// How much the command itself removes.
    pub(crate) portion: Portion,
    /// The most keys that the command may examine: the setting `transaction_keys_max` on the leader.
    pub(crate) keys_max: u32,
    pub(crate) command: Command,
}

/// A command that opens or uses a session, under the rules of cluster version 5.
///
/// A bare `Command` follows the rules of version 4, in which a session stores no digests and only small answers.
/// Replicas learn of an upgrade at different times, so the type of the entry must say which rules apply.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SessionCommand(pub(crate) Command);

/// Like [`SessionCommand`], for a [`Stepwise`] command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SessionStepwise(pub(crate) Stepwise);

/// A command that may put large values, which the shard then stores apart from their keys. Its sessions follow the rules
/// of cluster version 5.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LargeValueCommand {
    /// A value is large if it has more bytes than this.
    pub(crate) small_bytes_max: u32,
    /// As in [`Stepwise`]. `None` if the command leaves nothing to later ones.
    pub(crate) portion: Option<Portion>,
    /// As in [`Stepwise`].
    pub(crate) keys_max: u32,
    pub(crate) command: Command,
}

/// A command whose [`Change`] exists since cluster version 6. Its sessions follow the rules of version 5.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Version6Command(pub(crate) Command);

/// The limits of one step of a deletion, which ends at whichever is reached first. The last record may exceed `bytes`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Portion {
    pub(crate) keys: u32,
    pub(crate) bytes: u32,
}

/// The change that a command makes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Change {
    /// The short form of a transaction: a list of keys, each with a condition and a put, a delete or no change.
    Write {
        /// The operations, each on a different key. There is at least one.
        operations: Vec<WriteOperation>,
        /// Identifies the write in a session, if the client uses one.
        id: Option<WriteId>,
    },
    /// Opens a session, which is named after the index of this entry.
    OpenSession,
    /// Advances the clock of the log, deletes what has expired, and removes old history. Only ticks delete expired keys
    /// and remove history.
    Tick {
        /// How much history to keep.
        retention: Retention,
        /// How many keys may expire, and how many changes may be removed. Further ticks do the rest.
        most: u32,
    },
    /// Carries out a transaction, unless its answer needs more than `reply_limit`.
    Transact {
        transaction: Transaction,
        /// The keys that the client may change. The shard checks the keys of a lease against this scope.
        scope: Scope,
        reply_limit: ReplyLimit,
        id: Option<WriteId>,
    },
    /// Grants, renews or revokes a lease.
    Lease { id: LeaseId, action: LeaseAction, scope: Scope },
    /// Makes the history before this revision unavailable. Ticks then remove it.
    Compact(Revision),
    /// Raises the shard's revision to the given one, if it is lower.
    Advance(Revision),
    /// Resumes the shard after a recovery in which entries may have been lost.
    ///
    /// Clients may have seen revisions and session names from the lost entries, so these must never be used again. The
    /// shard skips past them, to numbers that it derives from the given wall-clock time. Its history becomes
    /// unavailable.
    Resume(Wall),
    /// Removes some of the records that the oldest [`Deletion`] hides.
    ContinueDeletion(Portion),
    /// Like [`Self::OpenSession`]. If the shard has `sessions_max` sessions, their use and their owners decide which
    /// one ends.
    OpenSessionFor { owner: SessionOwner, sessions_max: u32 },
    /// Like [`Self::Compact`]. If the changes of `revision` itself take more than `kept_bytes_max` in the history, they
    /// are [`Discarded`] too.
    CompactWhole { revision: Revision, kept_bytes_max: u32 },
}

/// How much history a shard keeps, by age and by size.
///
/// The limits are part of a command, because the settings of replicas may differ for a while.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Retention {
    pub(crate) age: Micros,
    pub(crate) bytes: u64,
}

/// Identifies a write in its shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct WriteId {
    /// The index of the entry that opened the session.
    pub(crate) session: Index,
    /// The number of the write in the session.
    pub(crate) seq: u64,
    /// The client has the answers to all writes up to this number.
    pub(crate) acknowledged: u64,
}

/// How far a shard has come. It is stored with every command.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Info {
    /// The last applied entry.
    pub(crate) applied: Index,
    /// The clock of the log.
    pub(crate) clock: LogTime,
    /// The current revision of the shard.
    pub(crate) revision: Revision,
    pub(crate) history: History,
    /// The name of a session is this number plus the index of the entry that opened it. After a restore or a recovery,
    /// the log repeats earlier indexes. Without this offset, a new session could get the name of a client's old one.
    pub(crate) session_base: u64,
    /// No key or lease is listed as expiring before this time, so a search for the next expiry can start here.
    pub(crate) expiries_from: LogTime,
}

/// The record of a client's key, with its value. [`super::key_record`] reads this form and the next alike.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Stored<'a> {
    /// The revision that wrote the value.
    pub(crate) revision: Revision,
    /// The revision that created the key.
    pub(crate) created: Revision,
    /// How often the key was written since it was created.
    pub(crate) version: u64,
    pub(crate) end: End,
    #[serde(borrow, serialize_with = "super::as_bytes")]
    pub(crate) value: &'a [u8],
}

/// Like [`Stored`], for a key whose value is a [`LargeValue`].
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct StoredWithoutValue {
    pub(crate) revision: Revision,
    pub(crate) created: Revision,
    pub(crate) version: u64,
    pub(crate) end: End,
    pub(crate) value_bytes: u32,
    /// The position of this write among the changes of `revision`.
    pub(crate) position: u32,
}

/// A value that is stored by itself, under the place of the change that wrote it.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct LargeValue<'a>(
    #[serde(borrow, serialize_with = "super::as_bytes")] pub(crate) &'a [u8],
);

/// Where a change is in the history of its shard.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct EventPlace {
    pub(crate) revision: Revision,
    /// The number of the change within its revision, counted from 0.
    pub(crate) position: u32,
}

/// When a record expires: never, at a time, or together with a lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum End {
    Never,
    At(LogTime),
    With(LeaseId),
}

/// The extent of the history.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(crate) struct History {
    /// The oldest revision that can be read. Its changes can be watched, unless they are `discarded`.
    pub(crate) oldest: Revision,
    /// The revision and the time of the first event that is still stored.
    pub(crate) first: Option<(Revision, LogTime)>,
    /// The approximate size of all events with their old values.
    pub(crate) bytes: u64,
    /// Released types gain no fields, so this one is stored as a record of its own.
    #[serde(skip)]
    pub(crate) discarded: Discarded,
}

/// The latest revision whose events and replaced records were given up while it could still be read; 0 if there is none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Discarded(pub(crate) Revision);

/// A change of a key.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Event {
    pub(crate) key: Bytes,
    pub(crate) is_delete: bool,
    pub(crate) at: LogTime,
    /// The size of the old record that is kept, with its value; 0 if none is.
    pub(crate) old_bytes: u64,
}

/// An event whose old record has a [`LargeValue`]. The event names that value, so that removing it from the history
/// needs no lookup.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct EventWithOldValue {
    pub(crate) event: Event,
    pub(crate) old_value: EventPlace,
}

/// The large deletes of a shard.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Deletions {
    /// The deletions that still have records to remove, oldest first.
    pub(crate) open: Vec<Deletion>,
    /// The revision and the final count of each recently finished deletion, oldest first.
    pub(crate) finished: Vec<(Revision, u64)>,
    /// How many steps of deletions the shard has carried out in total. A node that waits for a delete to finish reads
    /// this number as a sign of progress.
    pub(crate) steps: u64,
}

/// Records that a revision has deleted, but that are still stored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Deletion {
    /// The revision of the delete. Only records that were written before it are affected.
    pub(crate) revision: Revision,
    pub(crate) at: LogTime,
    /// Where the remaining records are.
    pub(crate) keys: KeyRange,
    /// The lease whose end has caused the delete, if any. Only the records of that lease are then affected.
    pub(crate) lease: Option<LeaseId>,
    /// The position that the next removed record's event gets among the events of `revision`.
    pub(crate) position: u32,
    /// How many records later commands have removed. The first portion, which the delete itself removed, does not
    /// count.
    pub(crate) count: u64,
}

/// What the store keeps of a lease.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct StoredLease {
    /// The time to live that each renewal gives the lease again.
    pub(crate) granted: Micros,
    pub(crate) expires: LogTime,
    /// The number of keys that belong to the lease.
    pub(crate) keys: u64,
    /// The size of the records that belong to the lease.
    pub(crate) bytes: u64,
}

/// The older form of a [`CheckedSession`], without digests of the requests. Cluster version 4 knows only this form, so
/// a session is stored like this while it has no digests.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Session {
    /// When the session was opened or last wrote, by the clock of the log.
    pub(crate) last_active: LogTime,
    /// The client has the answers to all writes up to this number.
    pub(crate) floor: u64,
    /// The answers to later writes, by number.
    pub(crate) replies: BTreeMap<u64, StrongReply>,
}

/// The session of one client, with a digest of each request to check that a repeated write is really the same.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct CheckedSession {
    /// When the session was opened or last wrote, by the clock of the log.
    pub(crate) last_active: LogTime,
    /// The client has the answers to all writes up to this number.
    pub(crate) floor: u64,
    /// The answers to later writes, by number.
    pub(crate) answers: BTreeMap<u64, SessionAnswer>,
    /// The client that has opened the session, if that is known. [`SessionWithOwner`] stores this field.
    #[serde(skip)]
    pub(crate) owner: SessionOwner,
}

/// A session that was opened under cluster version 6.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct SessionWithOwner<'a> {
    pub(crate) owner: SessionOwner,
    pub(crate) session: Cow<'a, CheckedSession>,
}

/// What a session remembers of one write.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SessionAnswer {
    pub(crate) digest: RequestDigest,
    pub(crate) reply: SessionReply,
}

/// A hash of a request, which tells a repeated write from a different one with the same number. It has only 31 bits,
/// because each write stores one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RequestDigest([u8; 4]);

impl RequestDigest {
    /// Stands for any request, because the write followed the rules of cluster version 4.
    pub(crate) const UNKNOWN: Self = Self([0; 4]);

    /// Takes the upper half of a hash. The lowest bit is always set, so the result is never [`Self::UNKNOWN`].
    pub(crate) const fn of(hash: u64) -> Self {
        Self(((hash >> 32) as u32 | 1).to_le_bytes())
    }
}

/// Where a remembered reply is. Sessions are kept in memory, so they contain only small replies.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum SessionReply {
    Small(StrongReply),
    /// The encoded reply has this many bytes, and is stored as [`ReplyPart`]s.
    Large {
        bytes: u64,
    },
}

/// A part of an encoded [`StrongReply`].
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct ReplyPart<'a>(
    #[serde(borrow, serialize_with = "super::as_bytes")] pub(crate) &'a [u8],
);

/// A random id for one copy of a shard on this node. Under this id, the store notes how much of the shard's state is in
/// tables. A new copy draws a new id, so a note about an earlier copy never counts for it.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Stream(pub(crate) u64);

/// An index that is known to be committed. A replica that restarts without a majority can still apply its log up to
/// here, so that its stale reads are not needlessly old.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct NotedCommit(pub(crate) Index);

/// A part of the snapshot of a shard. Its keys lack the prefix of the shard.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Chunk<'a>(#[serde(borrow)] pub(crate) Vec<super::Entry<'a>>);
