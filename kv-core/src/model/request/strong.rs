//! Requests for the strong keyspace, and the replies.
//!
//! Each key belongs to a *shard*, which has its own Raft log. Every change of a shard is one entry of that
//! log, and the index of the entry is the *revision* of what it wrote. Revisions of a shard therefore only
//! grow, and each names one version of a key. Conditions compare revisions.
//!
//! Reads are linearizable unless the client accepts a stale answer. A write with a [`SessionSeq`] is
//! carried out at most once, however often it is sent.

use alloc::vec::Vec;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::model::id::{Index, NodeId, ShardId};
use crate::model::time::Micros;

/// The maximum number of operations in one write.
pub const OPERATIONS_MAX: usize = 1_024;

/// The maximum number of unacknowledged writes in one session.
pub const SESSION_WINDOW: u64 = 32;

/// The maximum number of records or changes in one answer.
pub const PAGE_MAX: u32 = 10_000;

/// How long a session lives without a write.
pub const SESSION_TTL: Micros = Micros::from_millis(10 * 60 * 1_000);

/// The maximum time to live of a record: a hundred years.
pub const TTL_MAX: Micros = Micros::from_millis(100 * 365 * 24 * 3_600 * 1_000);

/// A client's request for the strong keyspace.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StrongRequest {
    /// Reads a key. Answered with [`StrongReply::Value`].
    Get {
        /// 1 to 1,024 arbitrary bytes. The key decides the shard.
        key: Bytes,
        /// Whether the answer may be stale.
        freshness: Freshness,
    },
    /// Changes keys of one shard, all or none. Answered with [`StrongReply::Written`] or
    /// [`StrongReply::Unmet`].
    Write {
        /// One to [`OPERATIONS_MAX`] operations, each on a different key.
        operations: Vec<WriteOperation>,
        /// Identifies the write, so that it is carried out at most once.
        session: Option<SessionSeq>,
    },
    /// Reads the records of one shard whose keys have a prefix, in the order of the keys. Answered with
    /// [`StrongReply::Page`].
    Scan {
        /// The shard to read. A scan of the whole keyspace needs one request for each.
        shard: ShardId,
        /// Only keys that begin with these bytes are read. An empty prefix matches all.
        prefix: Bytes,
        /// Only keys after this one are read.
        after: Option<Bytes>,
        /// The maximum number of records, up to [`PAGE_MAX`]. An answer may have fewer although more
        /// follow.
        limit: u32,
        /// Whether the answer may be stale.
        freshness: Freshness,
    },
    /// Waits for changes in a shard. Answered with [`StrongReply::Changes`] as soon as there is a change,
    /// or when the time is up.
    Watch {
        /// The shard to watch. Revisions of different shards cannot be compared.
        shard: ShardId,
        /// Only keys with this prefix are watched.
        prefix: Bytes,
        /// Only changes after this revision are returned. `None` returns at once, with the revision from
        /// which to watch.
        after: Option<Index>,
        /// The maximum number of changes, up to [`PAGE_MAX`]. With 0 the answer comes at once, and only
        /// tells whether the changes after `after` are still kept.
        limit: u32,
    },
    /// Opens a session in a shard. Answered with [`StrongReply::Session`].
    OpenSession {
        /// The only shard in which the session will be valid.
        shard: ShardId,
    },
    /// Asks one of the shard's replicas which node leads. Answered with [`StrongReply::Leader`].
    Leader {
        /// The number of the shard, counted from 0.
        shard: ShardId,
    },
}

/// How fresh a read must be.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Freshness {
    /// The read sees every write that was acknowledged before the read was sent.
    #[default]
    Linearizable,
    /// The read sees what some replica has applied, which may be old.
    Stale,
}

/// One operation of a write.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WriteOperation {
    /// 1 to 1,024 arbitrary bytes. All keys of a write must belong to one shard.
    pub key: Bytes,
    /// What the key must hold. If it does not, no operation of the write is carried out.
    pub condition: Condition,
    /// What to do with the key.
    pub action: Action,
}

/// What a key must hold.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Condition {
    /// Anything, or nothing.
    #[default]
    Any,
    /// Nothing.
    Absent,
    /// Any value.
    Present,
    /// The value that this revision wrote.
    Revision(Index),
}

/// What an operation does with its key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Action {
    /// Stores a value.
    Put {
        /// The new value.
        value: Bytes,
        /// How long the value lives. `None` keeps it until it is replaced.
        ttl: Option<Micros>,
    },
    /// Deletes the key. It is no error if the key is absent, unless a condition forbids it.
    Delete,
    /// Only checks the condition.
    Check,
}

/// The sessions of one client, one per shard, in the order of the shards. Each is identified by the
/// revision that opened it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Session(pub Vec<Index>);

/// Identifies a write, so that it is carried out at most once. A client that repeats the write gets the
/// first answer again (Ongaro's dissertation, 6.3).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SessionSeq {
    /// The client's sessions.
    pub session: Session,
    /// The number of the write, counted by the client from 1 in each shard's session. Numbers may be at
    /// most [`SESSION_WINDOW`] ahead of `acknowledged`.
    pub seq: u64,
    /// The client has the answers to all writes up to this number, and will not repeat them.
    pub acknowledged: u64,
}

/// A value of the strong keyspace, with its revision.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record {
    /// The revision that wrote it.
    pub revision: Index,
    /// The value itself.
    pub value: Bytes,
    /// How much longer the value lives. `None` if it does not expire. In a [`KeyChange`], this is the time
    /// to live as of the write.
    pub ttl: Option<Micros>,
}

/// A change of one key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyChange {
    /// The revision that changed it.
    pub revision: Index,
    /// The whole key, including the prefix of the watch.
    pub key: Bytes,
    /// The new record. `None` if the key was deleted or has expired.
    pub record: Option<Record>,
}

/// The answer to a request that was carried out.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StrongReply {
    /// Answers a get.
    Value {
        /// The record under the key, if any.
        record: Option<Record>,
        /// The last entry that the replica had applied.
        revision: Index,
    },
    /// Answers a write that was carried out. It is durable on a majority, and applied.
    Written {
        /// The revision of the values that it wrote.
        revision: Index,
        /// For each operation, the revision of the value that it found.
        replaced: Vec<Option<Index>>,
    },
    /// Answers a write whose condition was not met. Nothing changed.
    Unmet {
        /// The number of the operation that failed, counted from 0.
        operation: u32,
        /// The revision of the value under its key, if any.
        found: Option<Index>,
    },
    /// Answers a scan.
    Page {
        /// The records, in the order of their keys.
        records: Vec<(Bytes, Record)>,
        /// The last key that was examined. Continue after it. `None` if no keys follow.
        next: Option<Bytes>,
        /// The last entry that the replica had applied.
        revision: Index,
    },
    /// Answers a watch.
    Changes {
        /// The changes, oldest first. All changes of one revision are in the same answer.
        changes: Vec<KeyChange>,
        /// The revision after which to continue watching.
        upto: Index,
    },
    /// Answers a request for a session with the session's name in this shard.
    Session(Index),
    /// Says which node leads a shard.
    Leader(NodeId),
}
