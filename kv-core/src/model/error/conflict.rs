//! The ways in which a request can contradict the current state of the keys or of the cluster.
//!
//! Such a request is well-formed and has changed nothing, but repeating it does not help until the state changes.
//! Each variant has a message for people, and `Conflict::code` maps it to the stable code on which programs act.
//! Errors travel between nodes, encoded by their position. So new variants go at the end, whatever their topic.

use alloc::boxed::Box;

use serde::{Deserialize, Serialize};
use thiserror::Error;

use super::Code;
use crate::model::id::{GroupId, LeaseId, Revision, ShardId};
use crate::model::release::ClusterVersion;

/// What stands in the way of a request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Error)]
#[allow(missing_docs, reason = "each message describes its variant and the fields")]
pub enum Conflict {
    #[error(
        "the write would leave {siblings} concurrent values, which exceeds a limit; nothing was \
         changed. Read the key and write with the context from the response"
    )]
    TooManySiblings { siblings: u64 },
    #[error(
        "an earlier write of this key used an invalid context, which claims to have seen writes \
         that this node has not made yet; nothing was changed. Write through another node"
    )]
    ContextAhead,
    #[error(
        "the history before revision {} has been compacted; nothing was changed. Read the current \
         values, and continue from the revision of that response",
        oldest.0
    )]
    Compacted { oldest: Revision },
    #[error("the shard has only reached revision {}; nothing was changed. Ask for an earlier one", current.0)]
    FutureRevision { current: Revision },
    #[error("there is no lease {}; it may have expired. Nothing was changed. Grant a new one", lease.0)]
    NoLease { lease: LeaseId },
    #[error("the lease {} exists already; nothing was changed. Choose another id", lease.0)]
    LeaseExists { lease: LeaseId },
    #[error(
        "the lease has too many keys or bytes; nothing was changed. Spread the keys over more leases"
    )]
    LeaseFull,
    #[error(
        "the key does not exist, so it has no value or lifetime to keep; nothing was changed. Send both"
    )]
    NothingToKeep,
    #[error(
        "the request would examine more keys than transaction_keys_max allows, or replace or return \
         too many bytes (16 MiB by default); nothing was changed. Raise that setting, use smaller \
         ranges, or delete without asking for the deleted records. Such a delete may have any size"
    )]
    TooMuchData,
    #[error("that node has no vote in the shard; nothing was changed. Choose one of its replicas")]
    NotVoter,
    #[error(
        "the session does not exist, or has expired; this attempt changed nothing, but an earlier \
         one with the same number may have taken effect. Read the key, then open a new session"
    )]
    SessionExpired,
    #[error("the session belongs to another cluster; nothing was changed. Open a new session")]
    ForeignSession,
    #[error(
        "the client has already acknowledged write {seq} of this session; nothing was changed. \
         Use a number greater than {acknowledged}"
    )]
    AlreadyAcknowledged { seq: u64, acknowledged: u64 },
    #[error("the peer is already a member; nothing was changed")]
    AlreadyMember,
    #[error(transparent)]
    Join(JoinConflict),
    #[error("no other member would remain; nothing was changed. Add one first")]
    LastMember,
    #[error(
        "{member} cannot be reached, so it cannot hand over its keys; nothing was changed. Start \
         it and try again, or force the removal if the machine is permanently lost"
    )]
    CannotHandOver { member: Box<str> },
    #[error(
        "without {member}, shard {} of the strong keyspace would have no majority of reachable \
         replicas; nothing was changed. Start other replicas first, or force the removal",
        shard.0
    )]
    NeededForMajority { member: Box<str>, shard: ShardId },
    #[error(
        "without {member}, its shard of the causal keyspace would have a single replica; nothing \
         was changed. First add a member, or reshard to fewer shards"
    )]
    NeededForCopies { member: Box<str> },
    #[error("{0}; nothing was changed. Check the members and shards")]
    Sharding(ShardingConflict),
    #[error("user {user} was removed in the meantime; nothing was changed")]
    UserRemoved { user: Box<str> },
    #[error("the role {role} is built in and cannot be changed; nothing was changed")]
    BuiltInRole { role: Box<str> },
    #[error(
        "a user with a password and the role root must exist, or no one could administer the \
         cluster; nothing was changed"
    )]
    NoAdministrator,
    #[error(
        "all users and roles together may take at most {max} bytes; nothing was changed. Remove \
         some first"
    )]
    AuthSize { max: u64 },
    #[error(
        "the release of {member} does not support cluster version {version}; nothing was changed. \
         Upgrade that member first"
    )]
    NotUpgraded { member: Box<str>, version: ClusterVersion },
    #[error(
        "{member} cannot be reached, so it is unknown which release it runs; nothing was changed. \
         Start it, or remove it if it is permanently lost"
    )]
    ReleaseUnknown { member: Box<str> },
    /// This variant is no longer sent. It remains so that the later ones keep their encoding.
    #[error("this needs cluster version {version}; nothing was changed")]
    NotFinalized { version: ClusterVersion },
    #[error(
        "shard {} of the strong keyspace has lost its majority; nothing was changed. Start its \
         replicas again. If they are permanently lost, run kv members remove --force \
         --accept-data-loss",
        shard.0
    )]
    MajorityLost { shard: ShardId },
    #[error(
        "the replicas of shard {} have changed, so a recovery would lose other data than was \
         accepted; nothing was changed. Check which members are running, and try again",
        shard.0
    )]
    SurvivorChanged { shard: ShardId },
    #[error(
        "this node has no voting replica of Raft group {} that waits for a choice; nothing was changed. \
         Ask one of the voters that kv status names",
        group.0
    )]
    NotDisputed { group: GroupId },
}

impl Conflict {
    pub(super) fn code(&self) -> Code {
        match self {
            Self::TooManySiblings { .. } => Code::TooManySiblings,
            Self::ContextAhead => Code::ContextAhead,
            Self::Compacted { .. } => Code::Compacted,
            Self::FutureRevision { .. } => Code::FutureRevision,
            Self::NoLease { .. } => Code::LeaseNotFound,
            Self::LeaseExists { .. } => Code::LeaseExists,
            Self::LeaseFull | Self::TooMuchData => Code::TooMuchData,
            Self::NothingToKeep => Code::KeyNotFound,
            Self::NotVoter | Self::NotDisputed { .. } => Code::InvalidRequest,
            Self::SessionExpired | Self::ForeignSession => Code::SessionExpired,
            Self::AlreadyAcknowledged { .. } => Code::AlreadyAcknowledged,
            Self::AlreadyMember => Code::AlreadyMember,
            Self::Join(_) => Code::JoinRefused,
            Self::LastMember
            | Self::CannotHandOver { .. }
            | Self::NeededForMajority { .. }
            | Self::MajorityLost { .. }
            | Self::SurvivorChanged { .. }
            | Self::NeededForCopies { .. } => Code::RemovalRefused,
            Self::NotUpgraded { .. } | Self::ReleaseUnknown { .. } | Self::NotFinalized { .. } => {
                Code::UpgradeIncomplete
            }
            Self::Sharding(_) => Code::ShardingRefused,
            Self::UserRemoved { .. }
            | Self::BuiltInRole { .. }
            | Self::NoAdministrator
            | Self::AuthSize { .. } => Code::AuthConflict,
        }
    }
}

/// Why a node cannot join a cluster as it is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Error)]
#[allow(missing_docs, reason = "each message describes its variant and the fields")]
pub enum JoinConflict {
    #[error(
        "the cluster already has the maximum of {max} members; nothing was changed. Remove one \
         first"
    )]
    TooManyMembers { max: u64 },
    #[error(
        "another machine is already named {name}, and may only be restarting; nothing was changed. \
         Give each node a --name of its own. To replace a lost member, first run kv members remove \
         {name} --force"
    )]
    NameTaken { name: Box<str> },
    #[error(
        "both nodes belong to clusters of several members, which cannot be merged: start the new \
         node with an empty data folder"
    )]
    SeveralMembers,
    #[error(
        "the node that would have to join has users, which would be lost: remove them, or start \
         it with an empty data folder"
    )]
    HasUsers,
    #[error(
        "the node that would have to join holds strong or causal keys, which it would lose: \
         delete them, or start it with an empty data folder"
    )]
    HoldsKeys,
    #[error(
        "this cluster has users, so only an administrator can add a node that has keys of its \
         own: ask one to add it with kv members add, or start the node with an empty data folder"
    )]
    NotInvited,
    #[error(
        "the two nodes have different numbers of partitions, {newcomer} and {cluster}: start the \
         new one with an empty data folder"
    )]
    Partitions { newcomer: u16, cluster: u16 },
    #[error("a node that is not in a cluster cannot invite others")]
    InviterWithoutCluster,
    #[error(
        "the two nodes were started with different lists of founding members, so no cluster was \
         founded: start all of them with the same --cluster list, in any order"
    )]
    DifferentFounders,
    #[error(
        "release {release} does not support cluster version {version}: start the new node with \
         the release that the members run"
    )]
    Release { release: Box<str>, version: ClusterVersion },
}

/// Why the shards of the `causal` keyspace cannot be changed in this way.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Error)]
#[allow(missing_docs, reason = "each message describes its variant and the fields")]
pub enum ShardingConflict {
    #[error("a node is not a member, or is being removed")]
    NotMember,
    #[error("there is no such shard")]
    UnknownShard,
    #[error("the node's shard would have too few members left")]
    TooFewLeft,
    #[error("the view has too many addresses")]
    ViewFull,
    #[error("each shard needs nodes of its own")]
    SharedNodes,
}
