//! Requests for the strong keyspace, and the replies.
//!
//! Each key belongs to a *shard*, which has its own Raft log and counts its changes. That count is the *revision*.
//! Revisions of a shard only grow, so a key and a revision together name one version. A *record* is a value with its
//! revision and other details. A shard keeps its *history*, so earlier revisions can be read and watched until they
//! are discarded, or *compacted*.
//!
//! Reads are linearizable unless the client accepts a stale answer. In a *session*, a client numbers its writes
//! ([`SessionSeq`]), and each is carried out at most once, however often it is sent. A *lease* is a lifetime that
//! several keys share.
//!
//! Anything that can be large is read in several requests: a range, the changes of one revision, and a backup. A large
//! delete takes effect at once, but the shard removes and counts its keys in many steps afterwards.

mod lease;
mod range;
mod transaction;

use alloc::boxed::Box;
use alloc::vec::Vec;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::model::auth::KeyRange;
use crate::model::id::{Index, LeaseId, NodeId, Revision, ShardId};
use crate::model::request::export::ExportCursor;
use crate::model::time::Micros;
pub use lease::{LEASE_TTL_MAX, Lease, LeaseAction, Scope};
pub use range::{Detail, Listing, Order, Range};
pub use transaction::{
    Compare, DEPTH_MAX, Effect, KeyAccess, Lifetime, Operand, Outcome, REVISION_BYTES_MAX,
    REVISION_KEYS_MAX, Relation, STEPS_MAX, Step, Transaction,
};

/// The maximum number of operations in one write.
pub const OPERATIONS_MAX: usize = 1_024;

/// The maximum number of writes in one session whose answers the client has not yet acknowledged.
pub const SESSION_WINDOW: u64 = 32;

/// The maximum number of records or changes in one answer.
pub const PAGE_MAX: u32 = 10_000;

/// How long a session lives without a write, unless its shard needs the room for new sessions.
pub const SESSION_TTL: Micros = Micros::from_millis(10 * 60 * 1_000);

/// The maximum time to live of a record: a hundred years.
pub const TTL_MAX: Micros = Micros::from_millis(100 * 365 * 24 * 3_600 * 1_000);

/// A client's request for the strong keyspace.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[allow(missing_docs, reason = "the names of plain fields say what they are")]
pub enum StrongRequest {
    /// Reads a key. Answered with [`StrongReply::Value`].
    Get {
        /// 1 to 1,024 arbitrary bytes. The key decides the shard.
        key: Bytes,
        freshness: Freshness,
    },
    /// Changes keys of one shard, all or none: the short form of a [transaction](Transaction::of_batch). Answered with
    /// [`StrongReply::Written`] or [`StrongReply::Unmet`].
    Write {
        /// At least one and at most [`OPERATIONS_MAX`] operations, each on a different key.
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
        freshness: Freshness,
    },
    /// Waits for changes in a shard. Answered with [`StrongReply::Changes`] as soon as there is a change,
    /// or when the time is up. If the next revision is too large for one answer, the reply is [`StrongReply::Divided`].
    Watch {
        /// The shard to watch. Revisions of different shards cannot be compared.
        shard: ShardId,
        keys: KeyRange,
        /// Whether each change comes with the record that it has replaced.
        previous: bool,
        /// Whether to wait for a change if there is none yet.
        waits: bool,
        /// Only changes after this revision are returned. `None` returns at once, with the revision from
        /// which to watch.
        after: Option<Revision>,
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
    /// Carries out a transaction. A transaction that cannot write counts as a read. Answered with
    /// [`StrongReply::Outcome`].
    Transact {
        /// The transaction, whose keys and leases must belong to one shard. If the cluster has several shards, that
        /// includes every possible key of each range.
        transaction: Transaction,
        /// The ranges that the caller may write. A lease with a key outside of them cannot be used.
        scope: Scope,
        /// Identifies the transaction, so that it is carried out at most once.
        session: Option<SessionSeq>,
        /// Whether the answer to a read may be stale.
        freshness: Freshness,
    },
    /// Begins to read a range of one shard. Answered with [`StrongReply::Part`].
    Range { shard: ShardId, range: Box<Range>, freshness: Freshness },
    /// Changes or reads a lease. Answered with [`StrongReply::Lease`].
    Lease {
        /// The lease, which decides the shard. The client chooses it for a new one.
        id: LeaseId,
        action: LeaseAction,
        /// The ranges that the caller has rights to. The request is refused if the lease has a key outside of them.
        scope: Scope,
    },
    /// Lists the leases of a shard. Answered with [`StrongReply::Leases`].
    Leases {
        shard: ShardId,
        /// Only greater ids are listed.
        after: Option<LeaseId>,
    },
    /// Discards the history before a revision. Answered with [`StrongReply::Revision`].
    Compact {
        /// The shard that counts the revision.
        shard: ShardId,
        /// The oldest revision that can still be read. Its changes can be watched too, unless they take much space.
        revision: Revision,
    },
    /// Raises the revision of a shard, so that it does not seem to go back for clients that remember the revisions of
    /// another store. Answered with [`StrongReply::Revision`].
    Advance {
        /// The shard that counts the revision.
        shard: ShardId,
        /// The shard's revision is at least this afterwards. It must be below [`Revision::JUMP_END`].
        revision: Revision,
    },
    /// Asks the leader of a shard to hand over. Answered with [`StrongReply::Leader`] when it has begun to.
    MoveLeader {
        /// The number of the shard, counted from 0.
        shard: ShardId,
        /// A node with a replica that votes.
        to: NodeId,
    },
    /// Holds the state of a shard at one instant, so that a backup can read it page by page. The history and the
    /// sessions are left out. Answered with [`StrongReply::Pinned`].
    Pin { shard: ShardId, freshness: Freshness },
    /// Reads a part of the changes of one revision. Answered with [`StrongReply::ChangesOf`].
    ChangesOf {
        shard: ShardId,
        keys: KeyRange,
        /// Whether each change comes with the record that it has replaced.
        previous: bool,
        revision: Revision,
        /// The position in the revision at which to begin, at first 0.
        from: u32,
    },
    /// Asks how far the large deletes of a revision have come. Answered with [`StrongReply::Deletion`]. A node sends
    /// this request itself, to count the deleted keys before it answers a transaction.
    Deletion { shard: ShardId, revision: Revision },
    /// Like [`Self::OpenSession`], and says for whom. A client that opens too many sessions then ends only its own.
    OpenSessionFor { shard: ShardId, owner: SessionOwner },
}

impl StrongRequest {
    /// Whether the request renews a lease.
    pub(crate) fn is_renewal(&self) -> bool {
        matches!(self, Self::Lease { action: LeaseAction::Renew, .. })
    }

    /// Whether the request becomes an entry of a Raft log.
    #[must_use]
    pub fn writes(&self) -> bool {
        match self {
            Self::Write { .. }
            | Self::OpenSession { .. }
            | Self::OpenSessionFor { .. }
            | Self::Compact { .. }
            | Self::Advance { .. } => true,
            Self::Transact { transaction, .. } => transaction.writes(),
            Self::Lease { action, .. } => !matches!(action, LeaseAction::Inspect { .. }),
            Self::Get { .. }
            | Self::Scan { .. }
            | Self::Watch { .. }
            | Self::Leader { .. }
            | Self::Range { .. }
            | Self::Leases { .. }
            | Self::Pin { .. }
            | Self::ChangesOf { .. }
            | Self::Deletion { .. }
            | Self::MoveLeader { .. } => false,
        }
    }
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

/// The part of a write that concerns one key.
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
    Revision(Revision),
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

/// The sessions of one client, one per shard, in the order of the shards. Each is identified by a number that the
/// shard derives from the entry of its Raft log that opened the session.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Session(pub Vec<Index>);

/// The client that has opened a session, as a hash of its name or address.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct SessionOwner(pub u64);

impl SessionOwner {
    /// The common owner of all sessions that were opened without one.
    pub const UNKNOWN: Self = Self(0);
}

/// Identifies a write, so that it is carried out at most once. A client that repeats the write gets the
/// first answer again (Ongaro's dissertation, 6.3). A different request with the same number is refused.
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
    pub revision: Revision,
    /// The revision that created the key. If the key was deleted before, that is the one that created it again.
    pub created: Revision,
    /// How often the key was written since it was created, counted from 1.
    pub version: u64,
    /// The lease with which it ends, if any.
    pub lease: Option<LeaseId>,
    /// The value itself.
    pub value: Bytes,
    /// How much longer the value lives. `None` unless it has its own time to live. In a [`KeyChange`], this is the time
    /// to live as of the write.
    pub ttl: Option<Micros>,
}

/// A change of one key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyChange {
    /// The revision that changed it.
    pub revision: Revision,
    /// The whole key, including the prefix of the watch.
    pub key: Bytes,
    /// The new record. `None` if the key was deleted or has expired.
    pub record: Option<Record>,
    /// The record before the change, if there was one and the watch has asked for it. A node with a full disk may have
    /// discarded that record.
    pub previous: Option<Box<Record>>,
}

/// The answer to a request that was carried out.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StrongReply {
    /// Answers a get.
    Value {
        /// The record under the key, if any.
        record: Option<Record>,
        /// The revision of the shard.
        revision: Revision,
    },
    /// Answers a write that was carried out. It is durable on a majority, and applied.
    Written {
        /// The revision of the shard afterwards, which is that of the values that it wrote.
        revision: Revision,
        /// For each operation, the revision of the value that it found, or `None` if the key was absent.
        replaced: Vec<Option<Revision>>,
    },
    /// Answers a write whose condition was not met. Nothing changed.
    Unmet {
        /// The number of the operation that failed, counted from 0.
        operation: u32,
        /// The revision of the value under its key, if any.
        found: Option<Revision>,
    },
    /// Answers a scan.
    Page {
        /// The records, in the order of their keys.
        records: Vec<(Bytes, Record)>,
        /// The last key that was examined. Continue after it. `None` if no keys follow.
        next: Option<Bytes>,
        /// The revision of the shard.
        revision: Revision,
    },
    /// Answers a watch.
    Changes {
        /// The changes, oldest first. All changes of one revision are in the same answer.
        changes: Vec<KeyChange>,
        /// The revision after which to continue watching.
        upto: Revision,
    },
    /// Answers a request for a session with the number that identifies the session in this shard.
    Session(Index),
    /// Says which node leads a shard.
    Leader(NodeId),
    /// Answers a transaction.
    Outcome(Outcome),
    /// Answers a read of a range with one part of that range.
    Part {
        /// The contents of this part. [Append](Listing::append) all parts, and [finish](Listing::finished) the result.
        listing: Listing,
        /// The last key that was examined. Continue after it, at the same revision. `None` at the end.
        next: Option<Bytes>,
        /// The current revision of the shard.
        revision: Revision,
    },
    /// Answers a request for a lease.
    Lease {
        /// The state of the lease afterwards.
        lease: Lease,
        /// The revision of the shard afterwards.
        revision: Revision,
    },
    /// Lists leases.
    Leases {
        /// At most [`PAGE_MAX`] ids, ascending. With that many, more may follow.
        ids: Vec<LeaseId>,
        /// The revision of the shard.
        revision: Revision,
    },
    /// Answers `Compact` or `Advance` with the revision of the shard.
    Revision(Revision),
    /// Answers a request to pin the state with the cursor of its first page.
    Pinned(ExportCursor),
    /// Answers a watch whose next changes are in this revision, which is too large for one answer. The watch must read
    /// it [in parts](StrongRequest::ChangesOf).
    Divided(Revision),
    /// A part of the changes of a revision.
    ChangesOf {
        /// The changes in this part, which may be empty.
        changes: Vec<KeyChange>,
        /// The `from` of the next request; `None` at the end. It does not advance while a large delete of this revision
        /// is still removing its keys.
        next: Option<u32>,
    },
    /// Says how far the large deletes of a revision have come.
    Deletion {
        /// For each delete, how many keys it has removed after its first step. `None` until all deletes have ended.
        counts: Option<Vec<u64>>,
        /// A number that grows while the shard works on any large delete.
        progress: u64,
    },
}
