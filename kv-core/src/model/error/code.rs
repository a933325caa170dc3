//! The stable names of failures. Programs act on these, and never on messages.
//!
//! This is the only list, so it includes the failures that a server finds before a request reaches the core.

use core::fmt;

use serde::{Deserialize, Serialize};

/// Defines [`Code`] together with the list of its values.
macro_rules! codes {
    ($($(#[$doc:meta])* $code:ident,)*) => {
        /// What went wrong. Causes that call for the same reaction share a code.
        ///
        /// It is displayed and serialized in snake case. A code never changes its name or its meaning.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
        #[serde(rename_all = "snake_case")]
        pub enum Code {
            $($(#[$doc])* $code,)*
            /// A code of a later version, which this one does not know.
            #[serde(other)]
            Other,
        }

        impl Code {
            /// All codes that this version reports.
            pub const ALL: &[Self] = &[$(Self::$code),*];
        }
    };
}

codes! {
    /// The key is empty or too long.
    InvalidKey,
    /// An option is unknown, out of range, or has no meaning for this request.
    InvalidOption,
    /// A header is malformed, or has no meaning for this request.
    InvalidHeader,
    /// The body is malformed or incomplete.
    InvalidBody,
    /// The context is malformed, or belongs to another key, user or cluster.
    InvalidContext,
    /// The batch is empty or too large, repeats a key, or spans shards or partitions.
    InvalidBatch,
    /// A setting is unknown, out of range, or contradicts another one.
    InvalidSetting,
    /// The request is wrong in another way.
    InvalidRequest,
    /// The session has too many unacknowledged writes.
    SessionWindow,
    /// There are not two running nodes for each causal shard.
    TooFewNodes,
    /// The path does not have this method.
    MethodNotAllowed,
    /// The body stopped arriving.
    BodyTimeout,
    /// A value is larger than `value_bytes_max`.
    ValueTooLarge,
    /// The body is larger than this path allows.
    BodyTooLarge,
    /// The body is compressed.
    UnsupportedEncoding,

    /// The key has no value.
    KeyNotFound,
    /// There is no such lease.
    LeaseNotFound,
    /// The cluster has no such member.
    MemberNotFound,
    /// There is no such user.
    UserNotFound,
    /// There is no such role.
    RoleNotFound,
    /// There is no such path or keyspace.
    UnknownPath,

    /// The token is missing or invalid, or the password is wrong.
    Unauthenticated,
    /// The token expired or was revoked while the request was open.
    TokenEnded,
    /// The user has no role that allows the request.
    PermissionDenied,
    /// The connection lacks the TLS or the cluster secret that the request needs.
    InsecureConnection,
    /// The request comes from a web page of another origin.
    ForeignOrigin,
    /// The request is for a host name that the node does not know.
    UnknownHost,

    /// A condition of the request does not hold.
    ConditionFailed,
    /// The write would leave too many concurrent values.
    TooManySiblings,
    /// An earlier write of the key claimed to have seen writes that the node has not made.
    ContextAhead,
    /// The session has expired, or is not of this cluster. An earlier attempt may have taken effect.
    SessionExpired,
    /// The client has already acknowledged this write of its session.
    AlreadyAcknowledged,
    /// The node is already a member.
    AlreadyMember,
    /// The node cannot join the cluster as it is.
    JoinRefused,
    /// Removing the member would lose data or a majority.
    RemovalRefused,
    /// The change does not fit the current causal shards.
    ShardingRefused,
    /// A member has not been upgraded or is down.
    UpgradeIncomplete,
    /// The change does not fit the current users, roles or cluster secret.
    AuthConflict,
    /// The revision to read, or the changes to watch, are no longer available.
    Compacted,
    /// The shard has not reached this revision.
    FutureRevision,
    /// A lease with this id exists already.
    LeaseExists,
    /// A transaction or a lease would involve more keys or bytes than one revision may.
    TooMuchData,

    /// Too few replicas can be reached.
    NoQuorum,
    /// The members have no leader that could change the cluster.
    NoLeader,
    /// Writes in the causal context have not reached the replica.
    DependenciesMissing,
    /// The owners of the data are changing.
    Moving,
    /// The node has not joined a cluster yet, or is being removed from it, or was removed.
    NotMember,
    /// The node lacks writes that other replicas have, and is copying them.
    CatchingUp,
    /// The node is stopping, has stopped or has halted, or its disk hangs.
    NodeStopped,
    /// Another node that the request needs cannot be reached.
    NodeUnreachable,
    /// The node cannot read its copy of the data.
    DataUnreadable,
    /// The node has as much work as it accepts.
    Busy,
    /// Too many logins from this address have failed lately.
    TooManyLogins,
    /// The node has as many watches as it accepts.
    TooManyWatches,
    /// Another address does not answer as a node should.
    BadPeer,
    /// The disk of a required node is full. Reads still work.
    DiskFull,

    /// No confirmation arrived in time.
    Timeout,
    /// A node, a link or a disk failed during the request.
    Interrupted,
    /// The node has a bug, or its operating system failed.
    Internal,
}

impl fmt::Display for Code {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(f)
    }
}
