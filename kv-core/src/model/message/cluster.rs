//! The messages with which nodes found, join and change a cluster.
//!
//! ```text
//! newcomer ─── Join ─────▶ member ─── JoinRefused | Adopt ─▶ newcomer
//! listed node ─ Found ────▶ listed node ─ Promised ─▶ back; Released cancels the promise
//! member ───── Propose ──▶ leader ─── Adopt ──────▶ all members
//! member ───── Survey ───▶ member ─── Replicas ───▶ back
//! ```
//!
//! The *layout* lists the members and what each of them owns, and its version number is the *epoch*. To change it, a
//! member proposes a [`ClusterCommand`] to the leader of the *metadata group*, the Raft group that orders such changes.
//!
//! A *listed node* is one of those that are configured to found a cluster together. It founds the cluster once a
//! majority of the list has promised to let it. `Found`, `Promised` and `Released` are only for nodes that belong to no
//! cluster.
//!
//! A *survey* asks each member about its replicas of `strong`, to find shards that have lost their majority. Such a
//! shard can be recovered from one replica, which begins a new *era* of its Raft group.
//!
//! From another cluster, a node accepts only `Join`, `JoinRefused` and `Invite`. It also accepts `Adopt` if that
//! cluster has taken the node in.

use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use super::raft::{EntryId, Membership};
use super::{CorrelationId, Hello};
use crate::model::auth::AuthChange;
use crate::model::error::RequestError;
use crate::model::id::{Epoch, Era, Incarnation, NodeId, Replica, ShardId};
use crate::model::release::{ClusterVersion, Release};
use crate::model::ring::Placement;
use crate::model::ring::layout::Layout;
use crate::model::ring::moves::{MovePhase, PhaseId};
use crate::model::ring::sharding::ShardingChange;

/// A message about the members and the layout of a cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[allow(missing_docs, reason = "the names of plain fields say what they are")]
pub enum ClusterMessage {
    /// Newcomer to a member: take me in. Repeated until the newcomer is a member.
    Join {
        /// How the newcomer introduces itself.
        who: Hello,
        /// What the newcomer's own cluster would bring or lose.
        size: ClusterSize,
    },
    /// Member to newcomer: the request was refused. A later one may succeed if the error is retryable.
    JoinRefused(RequestError),
    /// Member to a node that should join: ask me to take you in.
    Invite {
        /// What the sender's cluster contains.
        size: ClusterSize,
    },
    /// Listed node to listed node, while both belong to no cluster: promise to let me found the cluster.
    Found {
        /// The sender's number for this attempt, never used again.
        round: u64,
        /// A digest of the sender's list of founding nodes.
        list: u64,
    },
    /// Listed node to the one that asked: only you may found the cluster. Repeated until there is a
    /// cluster.
    Promised { round: u64 },
    /// To a node that has promised: I founded nothing, and your promise for this round is void.
    Released { round: u64 },
    /// Member to the leader of the metadata group: change the cluster. Repeated until a layout shows the
    /// change.
    Propose {
        /// The sender's epoch. The leader drops the proposal if its layout is later. A delayed proposal
        /// could otherwise undo a newer change.
        epoch: Epoch,
        /// The change to append to the log of the metadata group.
        command: ClusterCommand,
    },
    /// To a node with an older layout: this is the current one.
    Adopt(Box<Layout>),
    /// Member to member: describe your replicas of strong shards. Repeated until it is answered.
    Survey { correlation: CorrelationId },
    /// Answers [`ClusterMessage::Survey`].
    Replicas {
        correlation: CorrelationId,
        /// A report for each replica on the sender.
        reports: Vec<ReplicaReport>,
    },
}

/// The state of a replica of a strong shard.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaReport {
    /// The shard that the replica belongs to.
    pub shard: ShardId,
    /// The era that the replica belongs to.
    pub era: Era,
    /// The last entry of its log.
    pub last: EntryId,
    /// Who votes, according to that log. Nobody, if the replica has state but takes no part in its group.
    pub membership: Membership,
    /// Whether the replica could serve without getting a snapshot first.
    pub has_state: bool,
    /// Whether a part of its state cannot be read.
    pub is_damaged: bool,
}

/// What two clusters compare before one joins the other. The joining cluster gives up its own layout.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterSize {
    /// The number of members. 0 if the sender belongs to no cluster.
    pub members: u64,
    /// The number of partitions of the `eventual` keyspace.
    pub partitions: u16,
    /// Whether the cluster holds keys that it would lose by joining another one.
    pub holds_keys: bool,
    /// Whether it has users that it would lose by joining another one.
    pub has_users: bool,
}

/// A change of the cluster. The metadata group puts these commands in order.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[allow(missing_docs, reason = "the names of plain fields say what they are")]
pub enum ClusterCommand {
    /// Add a node. It replaces a member with the same name and another incarnation, whose data folder is
    /// lost. The proposer and the leader check that the node is not another machine with the same name.
    AddMember {
        name: String,
        incarnation: Incarnation,
        address: String,
        placement: Placement,
        release: Release,
    },
    /// Update what a member has stated about itself, after it was started with another address, placement or release.
    UpdateMember {
        node: NodeId,
        /// The address at which other nodes reach the member now.
        address: String,
        /// The member's current weight and zone. If they have changed, partitions move.
        placement: Placement,
        /// The release that the member runs now.
        release: Release,
    },
    /// Remove a member.
    RemoveMember {
        node: NodeId,
        /// Whether to remove it at once and lose what only it holds. Otherwise it hands over its data
        /// first.
        force: bool,
    },
    /// Finish the removal of a member that no longer holds anything the cluster needs.
    MemberDrained {
        /// The leaving member, which can now be dropped from the layout.
        node: NodeId,
    },
    /// Change N, the number of replicas of each key.
    SetReplicas(u64),
    /// Change users and roles.
    ChangeAuth(AuthChange),
    /// Report that a member has done its part in the current stage of a move of partitions to new owners.
    MoveDone {
        /// The member that the stage no longer has to wait for.
        node: NodeId,
        /// The epoch in which the stage began.
        since: Epoch,
    },
    /// Report that a shard's voters are exactly the members that the layout assigns it to.
    ShardSettled {
        /// The shard whose Raft group has finished changing its voters.
        shard: ShardId,
        /// The epoch in which the shard was assigned to them.
        since: Epoch,
    },
    /// Change the sharding of the `causal` keyspace.
    Sharding(ShardingChange),
    /// Raise the cluster version to this one, which all members must support.
    Finalize(ClusterVersion),
    /// Begin a new era in these shards, each with this replica as its only voter.
    RecoverShards(Vec<(ShardId, Replica)>),
    /// Report that the receivers of some moving partitions have all that a member holds of them.
    PartitionsSent {
        sender: NodeId,
        /// The partitions, each with the phase in which it was sent.
        phases: Vec<PhaseId>,
    },
    /// Let some moving partitions begin another phase. Only the leader of the metadata group proposes this.
    BeginPhase {
        next: MovePhase,
        /// The partitions, each with the phase that is to end.
        ending: Vec<PhaseId>,
    },
}

impl ClusterMessage {
    /// The kind of message, for metrics and the page.
    #[must_use]
    pub fn name(&self) -> &'static str {
        match self {
            Self::Join { .. } => "join",
            Self::JoinRefused(_) => "join_refused",
            Self::Invite { .. } => "invite",
            Self::Found { .. } => "found",
            Self::Promised { .. } => "promised",
            Self::Released { .. } => "released",
            Self::Propose { .. } => "propose",
            Self::Adopt(_) => "adopt",
            Self::Survey { .. } => "survey",
            Self::Replicas { .. } => "replicas",
        }
    }
}
