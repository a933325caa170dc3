//! The stable names of failures. Programs act on these, and never on messages.
//!
//! This is the only list of codes, so it includes the failures that a server finds before a request reaches the core.
//! The comment of each code has exactly two lines: what the code means, and what the client should do. Both lines end
//! up in [`Code::ALL`], and the manual lists them.

use core::fmt;

use serde::{Deserialize, Serialize};

/// Defines [`Code`], and [`Code::ALL`] from the two lines of comment on each variant.
macro_rules! codes {
    ($(#[doc = $meaning:literal] #[doc = $advice:literal] $code:ident,)*) => {
        /// What went wrong. Causes that call for the same reaction share a code.
        ///
        /// A code is displayed and serialized in snake case, and never changes its name or its meaning.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
        #[serde(rename_all = "snake_case")]
        pub enum Code {
            $(#[doc = $meaning] #[doc = $advice] $code,)*
            /// A code of a later version, which this one does not know.
            #[serde(other)]
            Other,
        }

        impl Code {
            /// All codes that this version reports, each with its meaning and what to do.
            pub const ALL: &[(Self, &str, &str)] =
                &[$((Self::$code, $meaning.trim_ascii(), $advice.trim_ascii())),*];
        }
    };
}

codes! {
    // The request itself must be corrected or sent again.

    /// The key is empty or too long.
    /// Use a key of 1 to 1,024 bytes. For `strong`, the setting `key_bytes_max` raises that.
    InvalidKey,
    /// An option is unknown, out of range, or has no meaning for this request.
    /// Correct or remove it.
    InvalidOption,
    /// A header is malformed, or has no meaning for this request.
    /// Correct or remove it.
    InvalidHeader,
    /// The body is malformed or incomplete.
    /// Correct it, and send it again.
    InvalidBody,
    /// The context is malformed, or belongs to another key, user or cluster.
    /// Read again, and use the context of that response.
    InvalidContext,
    /// The batch is empty, or the batch or transaction is too large, repeats a key, or spans shards or partitions.
    /// Split or correct it.
    InvalidBatch,
    /// A setting is unknown, out of range, or contradicts another one.
    /// Choose a value that the message allows.
    InvalidSetting,
    /// The session has already used this number for a different request.
    /// Give each write a new `KV-Seq`, and each process its own session.
    InvalidSeq,
    /// The request is wrong in another way.
    /// Correct it as the message says.
    InvalidRequest,
    /// The session has too many unacknowledged writes.
    /// Acknowledge earlier responses with `KV-Ack`.
    SessionWindow,
    /// There are not two running nodes for each causal shard.
    /// Ask for fewer shards, or add nodes.
    TooFewNodes,
    /// The path does not have this method.
    /// Use a method from the `Allow` header.
    MethodNotAllowed,
    /// The body stopped arriving.
    /// Send the request again.
    BodyTimeout,
    /// A value is larger than `value_bytes_max`.
    /// Split the value, or raise the setting.
    ValueTooLarge,
    /// The body is larger than this path allows, or the answer larger than the node's memory does.
    /// Send less, or ask for less, at a time.
    BodyTooLarge,
    /// The body is compressed.
    /// Send it without `Content-Encoding`.
    UnsupportedEncoding,

    // Something that the request names does not exist.

    /// The key has no value.
    /// Treat the key as absent.
    KeyNotFound,
    /// There is no such lease. It may have expired.
    /// Grant a new one, and write its keys again.
    LeaseNotFound,
    /// The cluster has no such member.
    /// Look up the name in `/v1/members`.
    MemberNotFound,
    /// There is no such user.
    /// Check the name, or create the user.
    UserNotFound,
    /// There is no such role.
    /// Check the name, or create the role.
    RoleNotFound,
    /// There is no such path or keyspace.
    /// Look up the path in `/docs`.
    UnknownPath,

    // The caller or its connection is not allowed to make the request.

    /// The token is missing or invalid, or the password is wrong.
    /// Log in, and send the token.
    Unauthenticated,
    /// The token expired or was revoked while the request was open.
    /// Log in again.
    TokenEnded,
    /// The user has no role that allows the request.
    /// Ask an administrator for one.
    PermissionDenied,
    /// The connection lacks the TLS or the cluster secret that the request needs.
    /// Use `https://`, or start the other node with the secret.
    InsecureConnection,
    /// The request comes from a web page of another origin.
    /// Name that origin in `--allow-origin`, or send it from the page's server.
    ForeignOrigin,
    /// The request is for a host name that the node does not know.
    /// Use the IP address, or `--allow-host`.
    UnknownHost,

    // The request does not fit the current state of the data or the cluster.

    /// A condition of the request does not hold.
    /// Read the key, then decide again.
    ConditionFailed,
    /// The write would leave too many concurrent values.
    /// Read the key, and write with its context.
    TooManySiblings,
    /// An earlier write of the key claimed to have seen writes that the node has not made.
    /// Write through another node.
    ContextAhead,
    /// The session has expired, or is not of this cluster. An earlier attempt may have taken effect.
    /// Read the key, then open a new session.
    SessionExpired,
    /// The client has already acknowledged this write of its session.
    /// Use a greater `KV-Seq`.
    AlreadyAcknowledged,
    /// The node is already a member.
    /// Nothing, if you wanted to add it.
    AlreadyMember,
    /// The node cannot join the cluster as it is.
    /// Remove the obstacle that the message names.
    JoinRefused,
    /// Removing the member would lose data or a majority.
    /// Start the members that are down, add one, or force the removal.
    RemovalRefused,
    /// The change does not fit the current causal shards.
    /// Check the members and shards.
    ShardingRefused,
    /// A member has not been upgraded or is down.
    /// See `kv upgrade`.
    UpgradeIncomplete,
    /// The change does not fit the current users, roles or cluster secret.
    /// Remove the obstacle that the message names.
    AuthConflict,
    /// The revision to read, or the changes to watch, are no longer available.
    /// Read the current values, then watch again.
    Compacted,
    /// The shard has not reached this revision.
    /// Ask for an earlier one, or check the shard.
    FutureRevision,
    /// A lease with this id exists already.
    /// Grant a lease with another id.
    LeaseExists,
    /// The request would involve more keys or bytes than one revision may.
    /// Use smaller ranges, or delete without `previous`.
    TooMuchData,

    // The request cannot be served now, or not by this node.

    /// Too few replicas can be reached, or have the same data.
    /// Retry later or at another node.
    NoQuorum,
    /// The members have no leader that could change the cluster, or confirm its users.
    /// Start a majority of the members, and retry.
    NoLeader,
    /// Writes in the causal context have not reached the replica.
    /// Retry later.
    DependenciesMissing,
    /// The owners of the data are changing.
    /// Retry shortly.
    Moving,
    /// The node has not joined a cluster yet, or is being removed from it, or was removed.
    /// Use another node.
    NotMember,
    /// The node belongs to another cluster than the one that `KV-Cluster` names.
    /// Use another node, and correct the list of addresses.
    OtherCluster,
    /// The node lags behind other replicas, or lacks the latest users.
    /// Use another node, or wait.
    CatchingUp,
    /// The node is stopping, has stopped or has halted, or its disk hangs.
    /// Use another node.
    NodeStopped,
    /// Another node that the request needs cannot be reached.
    /// Retry later.
    NodeUnreachable,
    /// The node cannot read its copy of the data, or knows that it is wrong.
    /// Use another node.
    DataUnreadable,
    /// The node has as much work as it accepts.
    /// Wait, then retry.
    Busy,
    /// Too many logins from this address have failed lately.
    /// Wait, then retry with the right password.
    TooManyLogins,
    /// The node has as many watches as it accepts.
    /// Close some, or use another node.
    TooManyWatches,
    /// Another address does not answer as a node should.
    /// Check the address, and the node that runs there.
    BadPeer,
    /// The disk of a required node is full. Reads still work.
    /// Free some space, then retry.
    DiskFull,

    // The request may or may not have taken effect.

    /// No confirmation arrived in time.
    /// Retry in a way that is safe to repeat.
    Timeout,
    /// A node, a link or a disk failed during the request.
    /// Retry in a way that is safe to repeat.
    Interrupted,
    /// The node has a bug, or its operating system failed.
    /// Look at the node's log. Retry as after a timeout.
    Internal,
}

impl fmt::Display for Code {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // A formatter is a serializer, which writes the name of the variant in snake case.
        self.serialize(f)
    }
}
