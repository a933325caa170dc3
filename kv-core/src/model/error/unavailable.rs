//! The reasons why a correct request cannot be carried out here and now.
//!
//! Such a request has changed nothing, so the client may safely repeat it later or at another node. Each variant has a
//! message for people, and `Unavailable::code` maps it to the stable code on which programs act.
//!
//! Errors travel between nodes, and a variant is encoded by its position in the enum. So new variants go at the end,
//! whatever their topic. A comment marks those that are never sent between nodes: no earlier release has to decode
//! them.

use alloc::boxed::Box;

use serde::{Deserialize, Serialize};
use thiserror::Error;

use super::{Code, Unreadable};
use crate::model::id::{GroupId, ShardId};
use crate::primitives::text::count;

/// What a request needs and cannot have at the moment.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Error)]
#[allow(missing_docs, reason = "each message describes its variant and the fields")]
pub enum Unavailable {
    #[error(
        "only {reachable} of {} can be reached, but the read needs {needed}; \
         nothing was changed. Try again once the missing members are back or removed \
         (see kv status), or lower read_quorum",
        count(replicas, "replica")
    )]
    ReadQuorum { reachable: u32, replicas: u32, needed: u32 },
    #[error(
        "only {reachable} of {} can be reached, but the write needs {needed}; \
         nothing was changed. Try again once the missing members are back or removed \
         (see kv status), or lower write_quorum",
        count(replicas, "replica")
    )]
    WriteQuorum { reachable: u32, replicas: u32, needed: u32 },
    #[error(
        "only {reachable} of {} of some keys can be reached, but the scan needs \
         {needed}. Try again once the missing members are back or removed (see kv status), \
         or lower read_quorum",
        count(replicas, "replica")
    )]
    ScanQuorum { reachable: u32, replicas: u32, needed: u32 },
    #[error(
        "only {answered} of {} answered in time; nothing was changed. Try \
         again or lower read_quorum",
        count(needed, "required replica")
    )]
    ReadTimeout { answered: u32, needed: u32 },
    #[error(
        "only {held} of {needed} required replicas have the value, and the others could not be \
         repaired in time; try again"
    )]
    RepairTimeout { held: u32, needed: u32 },
    #[error("too few replicas answered in time; nothing was changed. Try again")]
    TooFewAnswers,
    #[error("too few replicas answered the scan in time. Try again later")]
    ScanTimeout,
    #[error("no owner of the key can be reached; nothing was changed. Try again later")]
    NoOwner,
    #[error(
        "this node got no answer from a leader of shard {} in time; nothing was changed. Try again, \
         or ask another node. If this lasts, kv status says why",
        shard.0
    )]
    NoMajority { shard: ShardId },
    #[error("no replica of a required shard can be reached; nothing was changed. Try again later")]
    ShardDown,
    #[error(
        "writes that the request depends on have not reached this replica; nothing was changed. \
         Try again later"
    )]
    DependenciesMissing,
    #[error(
        "the members have not agreed on the shards yet; nothing was changed. Make sure that a \
         majority is running, and try again"
    )]
    NoShards,
    #[error(
        "the leader of the metadata group cannot be reached, and only it can change the cluster; \
         nothing was changed. Try again shortly, and make sure that most of the group's voters \
         are running. If this lasts, kv status says why"
    )]
    NoMetadataLeader,
    #[error(
        "the node that received the request does not own the key; nothing was changed. Try again"
    )]
    NotOwner,
    // Refuses a change of the setting `replicas` while partitions switch to their new owners.
    #[error("a partition move is about to finish; nothing was changed. Try again shortly")]
    MoveFinishing,
    #[error("the member cannot be reached. Try again later")]
    MemberUnreachable,
    #[error("the peer cannot be reached; nothing was changed. Check its address")]
    PeerUnreachable,
    #[error("{0}; nothing was changed. Use another node")]
    Unreadable(Box<Unreadable>),
    #[error("{0}, and no other node has the data; nothing was changed")]
    OnlyCopyUnreadable(Box<Unreadable>),
    #[error("this node is not a member of a cluster yet; nothing was changed. Try again shortly")]
    NotMember,
    #[error("this node is not a member of a cluster yet, so nothing was changed; {waits_for}")]
    Joining { waits_for: Box<str> },
    #[error("this node is joining another cluster; nothing was changed. Try again shortly")]
    Merging,
    #[error(
        "this node was removed from its cluster; nothing was changed. Use another node. To join \
         again, start this one with an empty data folder and --join"
    )]
    Removed,
    #[error("this node has halted ({reason}); nothing was changed. Use another node")]
    Halted { reason: Box<str> },
    #[error("this node is stopping; nothing was changed. Ask another node")]
    Stopping,
    #[error("this node has stopped; nothing was changed. Ask another node")]
    Stopped,
    #[error("{node} is down; nothing was changed. Ask another node")]
    Down { node: Box<str> },
    #[error("this node cannot decode a stored value; nothing was changed. Use another node")]
    Undecodable,
    #[error(
        "{member} does not answer, and may have writes that no other node has. Start it and try \
         again, or accept stale data"
    )]
    ReplicaMissing { member: Box<str> },
    #[error(
        "the answer has at least {bytes} bytes, which is too many for the memory budget of this node; nothing was changed. Ask for less, or give the node more memory"
    )]
    ReplyTooLarge { bytes: u32 },
    // Refuses to finalize an upgrade: the member runs another release than the layout lists for it so far.
    #[error("{member} has only just been restarted; nothing was changed. Try again shortly")]
    JustRestarted { member: Box<str> },
    // A backup reads a *pinned* state: a snapshot that one replica keeps for it.
    #[error(
        "the replica no longer has the snapshot for this backup; nothing was changed. Start again"
    )]
    PinLost,
    // A *survey* asks all members for their replicas, to find the shards that have lost their majority.
    #[error(
        "{member} is not known to be down, but does not say which replicas it has; nothing was \
         changed. Try again, or ask another node"
    )]
    SurveyUnanswered { member: Box<str> },
    // The next two causes are never sent between nodes: only the node that has the client reports them.
    #[error(
        "this node has not received the latest users and roles yet; nothing was changed. Try again \
         shortly, or ask another node"
    )]
    UsersOutdated,
    #[error(
        "this node cannot confirm that its users and roles are the latest, because the leader of \
         the metadata group does not answer; nothing was changed. Ask another node, and make sure \
         that most of the group's voters are running. To use keys without them, start this node with \
         --rights-delay unlimited"
    )]
    UsersUnconfirmed,
    #[error(
        "Raft group {} has stopped, because no majority of its replicas has the same data; nothing \
         was changed. kv status says what to do",
        group.0
    )]
    Disputed { group: GroupId },
    #[error(
        "this node has other metadata than the rest of its cluster; nothing was changed. Use \
         another node"
    )]
    LayoutDiffers,
    // This cause is never sent between nodes.
    #[error(
        "this node is out of touch with other replicas, so a watch here could miss changes; \
         nothing was changed. Use another node"
    )]
    OutOfTouch,
    // This cause is never sent between nodes.
    #[error(
        "this node has founded a second cluster, and {member} has the older one; nothing was \
         changed. kv status says what to do"
    )]
    SecondCluster { member: Box<str> },
    #[error(
        "most owners have lost data and are refilling, so a key that they lack may still exist; \
         nothing was changed. Keep all members running, and try again later"
    )]
    Refilling,
    #[error(
        "a delete without a context must first read {}, but only {answered} \
         answered; nothing was changed. Send the context of a read, try again later, or lower \
         read_quorum",
        count(needed, "replica")
    )]
    DeleteQuorum { answered: u32, needed: u32 },
}

impl Unavailable {
    pub(super) fn code(&self) -> Code {
        match self {
            Self::ReadQuorum { .. }
            | Self::WriteQuorum { .. }
            | Self::ScanQuorum { .. }
            | Self::ReadTimeout { .. }
            | Self::RepairTimeout { .. }
            | Self::TooFewAnswers
            | Self::ScanTimeout
            | Self::NoOwner
            | Self::OutOfTouch
            | Self::SecondCluster { .. }
            | Self::DeleteQuorum { .. }
            | Self::NoMajority { .. }
            | Self::Disputed { .. }
            | Self::ReplicaMissing { .. }
            | Self::ShardDown => Code::NoQuorum,
            Self::DependenciesMissing => Code::DependenciesMissing,
            Self::ReplyTooLarge { .. } => Code::BodyTooLarge,
            Self::JustRestarted { .. } | Self::UsersOutdated | Self::Refilling => Code::CatchingUp,
            Self::NoShards | Self::NoMetadataLeader | Self::UsersUnconfirmed => Code::NoLeader,
            Self::NotOwner | Self::MoveFinishing => Code::Moving,
            Self::MemberUnreachable
            | Self::PeerUnreachable
            | Self::SurveyUnanswered { .. }
            | Self::PinLost => Code::NodeUnreachable,
            Self::Unreadable(_)
            | Self::OnlyCopyUnreadable(_)
            | Self::Undecodable
            | Self::LayoutDiffers => Code::DataUnreadable,
            Self::NotMember | Self::Joining { .. } | Self::Merging | Self::Removed => {
                Code::NotMember
            }
            Self::Halted { .. } | Self::Stopping | Self::Stopped | Self::Down { .. } => {
                Code::NodeStopped
            }
        }
    }
}
