//! The keys in a node's store.
//!
//! A node has one ordered store for everything: the keys of clients, the Raft logs, and its own records (under `m/`).
//! The first byte says what a key belongs to. Most constants here are only the beginning of a key, and their comments
//! say what follows. Numbers in keys are big endian, so that they sort in numerical order.
//!
//! For example, the value of `cart` in a shard of `strong` is under [`SHARDS`], the number of the shard,
//! [`shard::DATA`], and `cart`.

/// An object of the `eventual` keyspace. The partition and the client's key follow.
pub const OBJECTS: &[u8; 1] = b"o";

/// Which writes to a partition of `eventual` the node has seen, as a version vector. The partition follows.
pub const CLOCKS: &[u8; 1] = b"c";

/// The counters that the node has reserved for naming its writes in a partition of `eventual`. The partition follows.
pub const RESERVATIONS: &[u8; 1] = b"l";

/// The winning write of a key of the `causal` keyspace. The partition and the client's key follow.
pub const VERSIONS: u8 = b'v';

/// A part of a Raft group. Its id follows, and then a byte from [`group`].
pub const GROUPS: &[u8; 1] = b"r";

/// A part of the state of a shard of the `strong` keyspace. Its number follows, and then a byte from [`shard`].
pub const SHARDS: u8 = b's';

/// The node that the data folder belongs to.
pub const IDENTITY: &[u8] = b"m/identity";

/// What the node needs to detect an outdated data folder: its own latest starts, and how far the logs of the other
/// members are known to have got.
pub const PAST: &[u8] = b"m/past";

/// The jumps of the node's wall clock.
pub const CLOCK_JUMPS: &[u8] = b"m/jumps";

/// The layout of the node's cluster.
pub const LAYOUT: &[u8] = b"m/layout";

/// The settings document.
pub const SETTINGS: &[u8] = b"m/settings";

/// The node's promise to let another one found the cluster, while it is in none.
pub const PROMISE: &[u8] = b"m/promise";

/// How far a backup has been loaded, until the node has founded its cluster.
pub const RESTORE: &[u8] = b"m/restore";

/// The node's state in the `causal` keyspace.
pub const CAUSAL: &[u8] = b"m/causal";

/// The *stream* of this node's copy of a shard of `strong`: a random id, under which the store records how much of the
/// copy is durable. The number of the shard follows.
pub const STREAMS: &[u8] = b"m/stream/";

/// An index that is known to be committed in a shard. The number of the shard follows.
pub const COMMITS: &[u8] = b"m/commit/";

/// Why a replica must not serve. The id of its Raft group follows.
pub const STOPPED: &[u8] = b"m/stopped/";

/// The term, vote and last entry that the node's replica of a shard had when the node left the shard. The number of
/// the shard follows.
pub const PROMISES: &[u8] = b"m/promises/";

/// The exclusive end of the range of keys that begin with [`PROMISES`]. In ASCII, `0` comes right after `/`.
pub const PROMISES_END: &[u8] = b"m/promises0";

/// The length of a shard's prefix: the byte [`SHARDS`], and four bytes for the number of the shard.
pub(crate) const SHARD_PREFIX_BYTES: usize = 5;

/// If a key belongs to a shard of `strong`, returns its kind, which is one of the bytes in [`shard`].
pub(crate) fn kind_in_shard(key: &[u8]) -> Option<u8> {
    if key.first() == Some(&SHARDS) { key.get(SHARD_PREFIX_BYTES).copied() } else { None }
}

/// If a key is that of a large value, returns the prefix that it shares with the other large values of its shard.
pub(crate) fn large_values_prefix(key: &[u8]) -> Option<&[u8]> {
    let is_large_value = kind_in_shard(key) == Some(shard::VALUES);
    if is_large_value { key.get(..=SHARD_PREFIX_BYTES) } else { None }
}

/// The parts of a Raft group.
pub mod group {
    /// The base of the log: the last compacted entry, and the membership at that point.
    pub const BASE: u8 = b'b';

    /// A chunk of a snapshot that is being received or was installed. Its number follows.
    pub const CHUNK: u8 = b'c';

    /// An entry. Its index follows.
    pub const ENTRY: u8 = b'e';

    /// The manifest of the snapshot whose chunks are under [`CHUNK`].
    pub const INCOMING: u8 = b'i';

    /// The term and the vote.
    pub const STATE: u8 = b's';
}

/// The parts of the state of a shard.
pub mod shard {
    /// The large deletes that still have records to remove. This key sorts before [`DATA`], so the reader of a backup
    /// knows in time which records to skip.
    pub const DELETIONS: u8 = b'b';

    /// A session. Its name follows.
    pub const SESSIONS: u8 = b'c';

    /// The current record of a client's key, which follows.
    pub const DATA: u8 = b'd';

    /// The latest revision whose changes were discarded while it could still be read.
    pub const DISCARDED: u8 = b'g';

    /// An event of the history, which names a changed key. The revision and the event's position in it follow.
    pub const HISTORY: u8 = b'h';

    /// The last applied entry, the clock of the log, the revision, and the extent of the history.
    pub const INFO: u8 = b'i';

    /// Says that a key belongs to a lease, and has no value. The lease and the client's key follow.
    pub const LEASED: u8 = b'k';

    /// A lease. Its id follows.
    pub const LEASES: u8 = b'l';

    /// The record that a revision has replaced or deleted. The client's key and the revision follow. The key is
    /// escaped, so that its end can be recognized.
    pub const OLD: u8 = b'o';

    /// A part of a large reply that a session remembers. The session, the number of the write and the number of the
    /// part follow.
    pub const REPLIES: u8 = b'r';

    /// Says that something expires, and has no value. The time follows, and then [`DATA`] with a client's key or
    /// [`LEASES`] with a lease.
    pub const EXPIRING: u8 = b'x';

    /// A large value. The revision that wrote it follows, and the position of that change in the revision.
    ///
    /// These keys ascend with time, and none is put twice unless a range with it was removed in between. The store
    /// relies on both when it keeps large values out of its merges.
    pub const VALUES: u8 = b'y';
}
