//! The ways in which a request can be wrong, so that the client must correct it. Such a request has changed nothing.
//!
//! Each variant has a message for people, and `Invalid::code` maps it to the stable code on which programs act.
//! Errors travel between nodes, encoded by their position. So new variants go at the end, whatever their topic.

use alloc::boxed::Box;

use serde::{Deserialize, Serialize};
use thiserror::Error;

use super::Code;
use crate::model::settings::SettingError;
use crate::primitives::text::count;

/// Why a request must be corrected. Operations of a batch are counted from 0.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Error)]
#[allow(missing_docs, reason = "each message describes its variant and the fields")]
pub enum Invalid {
    #[error("a key must be 1 to {max} bytes long, not {bytes}; nothing was changed")]
    KeySize { bytes: u64, max: u64 },
    #[error(
        "the value is {bytes} bytes, but the limit is {max}; nothing was changed. Split the value \
         or raise value_bytes_max"
    )]
    ValueSize { bytes: u64, max: u64 },
    #[error("the time to live must be from 1 ms to a hundred years; nothing was changed")]
    Ttl,
    #[error("the limit must be from 1 to {max}, not {limit}")]
    PageLimit { limit: u32, max: u32 },
    #[error(
        "{} must be from 1 to replicas ({replicas}), not {nodes}; nothing was changed",
        option.name()
    )]
    Quorum { option: QuorumOption, nodes: u64, replicas: u64 },
    #[error("there is no such shard; this cluster has {}, numbered from 0", count(shards, "shard"))]
    UnknownShard { shards: u64 },
    #[error(
        "the context does not belong to this key in this cluster; nothing was changed. Read the \
         key again"
    )]
    ForeignContext,
    #[error("a batch must have 1 to {max} operations, not {operations}; nothing was changed")]
    BatchLength { operations: u64, max: u64 },
    #[error("the batch is {bytes} bytes, but the limit is {max}; nothing was changed. Split it")]
    BatchSize { bytes: u64, max: u64 },
    /// A write of `strong` does not fit into one entry of its shard's Raft log.
    #[error("the write is too large; nothing was changed. Split it")]
    EntrySize,
    #[error(
        "the keys of operations 0 and {operation} are in different partitions; nothing was \
         changed. Begin all keys with the same tag in braces, as in {{cart7}}items"
    )]
    SeveralPartitions { operation: u64 },
    #[error(
        "these keys or leases belong to different shards, but a batch or transaction can use only \
         one; nothing was changed. Begin all keys with the same tag in braces, as in {{cart7}}items"
    )]
    SeveralShards,
    #[error(
        "a transaction may have {max} steps and compares, not {steps}; nothing was changed. Split it up"
    )]
    TransactionLength { steps: u64, max: u64 },
    #[error("the transaction is nested too deeply; nothing was changed. Use fewer levels")]
    Nesting,
    #[error(
        "the transaction could write or delete a key that it also puts; nothing was changed. Change each key at most once per branch"
    )]
    WrittenTwice,
    #[error(
        "a lease needs an id other than 0, and must live from 1 ms to 285 years; nothing was changed"
    )]
    Lease,
    #[error(
        "a shard can be raised only to a revision below {}, because later writes need room below \
         2^53, where JavaScript's numbers stop being exact; nothing was changed",
        crate::model::id::Revision::JUMP_END.0
    )]
    Revision,
    #[error(
        "operation {operation} repeats a key; nothing was changed. A batch must not contain a key \
         twice"
    )]
    RepeatedKey { operation: u64 },
    #[error(
        "write {seq} is more than {window} ahead of the last acknowledged one, {acknowledged}; \
         nothing was changed. Acknowledge earlier answers first"
    )]
    SessionWindow { seq: u64, acknowledged: u64, window: u32 },
    /// A scan or a watch of `eventual` has reached the coordinator, which handles only reads and writes of keys.
    #[error("this request cannot be forwarded to another node; nothing was changed")]
    NotForwardable,
    #[error(transparent)]
    Setting(SettingError),
    /// The chosen number of shards of `causal` is 0, or too high for the nodes.
    #[error(
        "there must be at least one shard, and two running nodes for each; nothing was changed"
    )]
    TooFewNodes,
    #[error("there is no such member; nothing was changed")]
    UnknownMember,
    #[error("the name or the address of the new node is too long; nothing was changed")]
    NodeName,
    #[error("the weight of a node must be from 1 to {max}, not {weight}")]
    Weight { weight: u8, max: u8 },
    #[error("the name of a zone must be at most {max} bytes long, not {bytes}")]
    ZoneName { bytes: u64, max: u64 },
    #[error(
        "the name of a user must be 1 to {max} bytes long and contain only letters, digits and \
         -_.@+; nothing was changed"
    )]
    UserName { max: u64 },
    #[error(
        "the name of a role must be 1 to {max} bytes long and contain only letters, digits and \
         -_.@+; nothing was changed"
    )]
    RoleName { max: u64 },
    #[error("there is no role {role:?}; nothing was changed. Create it first")]
    UnknownRole { role: Box<str> },
    #[error(
        "the session has already used the number {seq} for a different request; nothing was \
         changed. Give each write a new number, and each process its own session"
    )]
    ReusedSeq { seq: u64 },
}

impl Invalid {
    pub(super) fn code(&self) -> Code {
        match self {
            Self::KeySize { .. } => Code::InvalidKey,
            Self::ValueSize { .. } => Code::ValueTooLarge,
            Self::Ttl
            | Self::Lease
            | Self::Revision
            | Self::PageLimit { .. }
            | Self::Quorum { .. }
            | Self::UnknownShard { .. } => Code::InvalidOption,
            Self::ForeignContext => Code::InvalidContext,
            Self::BatchLength { .. }
            | Self::BatchSize { .. }
            | Self::EntrySize
            | Self::SeveralPartitions { .. }
            | Self::SeveralShards
            | Self::TransactionLength { .. }
            | Self::Nesting
            | Self::WrittenTwice
            | Self::RepeatedKey { .. } => Code::InvalidBatch,
            Self::SessionWindow { .. } => Code::SessionWindow,
            Self::ReusedSeq { .. } => Code::InvalidSeq,
            Self::NotForwardable
            | Self::NodeName
            | Self::Weight { .. }
            | Self::ZoneName { .. }
            | Self::UserName { .. }
            | Self::RoleName { .. } => Code::InvalidRequest,
            Self::UnknownRole { .. } => Code::RoleNotFound,
            Self::Setting(_) => Code::InvalidSetting,
            Self::TooFewNodes => Code::TooFewNodes,
            Self::UnknownMember => Code::MemberNotFound,
        }
    }
}

/// An option of an `eventual` request that counts nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum QuorumOption {
    /// N, the owners that count.
    Replicas,
    /// R, the answers that a read needs.
    Read,
    /// W, the confirmations that a write needs.
    Write,
    /// PR, the answers that must come from owners.
    OwnerReads,
    /// PW, the confirmations that must come from owners.
    OwnerWrites,
}

impl QuorumOption {
    /// The name under which a client sets the option.
    fn name(self) -> &'static str {
        match self {
            Self::Replicas => "n",
            Self::Read => "read_quorum",
            Self::Write => "write_quorum",
            Self::OwnerReads => "pr",
            Self::OwnerWrites => "pw",
        }
    }
}
