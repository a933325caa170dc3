//! The messages between nodes.
//!
//! Each side of a link first sends a [`Hello`], and then [`Envelope`]s. A link has two [`Lane`]s, so that a
//! large value never delays a heartbeat. These are the exchanges:
//!
//! ```text
//! strong     any member ── Strong ──▶ a member that has the shard, and back
//! causal     any member ── Causal ──▶ a replica of the shard, and back
//! eventual   coordinator ── Store ──▶ replica ── Stored ──▶ coordinator        write, read repair
//!            coordinator ── Fetch ──▶ replica ── Fetched ─▶ coordinator        read
//!            any member ── Forward ─▶ owner ──── Forwarded ─▶ any member       write through an owner
//!            old owner ── HandOff ──▶ new owner ─ HandedOff ─▶ old owner       move of partitions
//!            owner ────── AntiEntropy ▶ owner                                  comparison of copies
//!            any member ── Scan ─────▶ replica ── Scanned ─▶ any member        page of many keys
//! cluster    newcomer ─── Join ─────▶ member ─── JoinRefused | Adopt ─▶ newcomer
//!            listed node ─ Found ────▶ listed node ─ Promised ─▶ back; Released cancels the promise
//!            member ───── Propose ──▶ leader ─── Adopt ──────▶ all members
//! gossip     member ───── Heartbeats ▶ member ── SettingsAre | Adopt ─▶ a member that is behind
//! ```
//!
//! A listed node is one of those that are configured to found a cluster together. The founding messages are
//! only for nodes that belong to no cluster. From another cluster, a node accepts only [`Message::Join`],
//! [`Message::JoinRefused`] and [`Message::Invite`], and [`Message::Adopt`] if that cluster has taken it
//! in.

pub mod anti_entropy;
pub mod causal;
pub mod raft;
pub mod scan;
pub mod strong;

use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::model::auth::AuthChange;
use crate::model::error::RequestError;
use crate::model::id::{BootCount, ClusterId, Epoch, Incarnation, MessageId, NodeId, ShardId};
use crate::model::request::{Reply, Request};
use crate::model::ring::Placement;
use crate::model::ring::layout::Layout;
use crate::model::ring::sharding::ShardingChange;
use crate::model::settings::SettingsDocument;
use crate::model::time::Micros;
use crate::model::version::{Clock, Object};

/// The first message of each side of a link.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hello {
    /// The sender.
    pub node: NodeId,
    /// The sender's name, from which its id is derived.
    pub name: String,
    /// The address at which other nodes reach the sender, as `HOST:PORT`.
    pub address: String,
    /// The incarnation of the sender's data folder.
    pub incarnation: Incarnation,
    /// How often the data folder has been opened.
    pub boot: BootCount,
    /// The cluster that the sender belongs to, if any.
    pub cluster: Option<ClusterId>,
    /// The sender's weight and zone.
    pub placement: Placement,
}

/// A message with its addresses.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Envelope {
    /// The sender's number for this message. Events on both sides refer to it.
    pub id: MessageId,
    /// The sender's cluster, if any.
    pub cluster: Option<ClusterId>,
    /// The sender.
    pub from: NodeId,
    /// The sender's incarnation. The message is dropped if the member by that name has another one.
    pub incarnation: Incarnation,
    /// The receiver.
    pub to: NodeId,
    /// The message itself.
    pub message: Message,
}

/// The two queues of a link.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Lane {
    /// Small, urgent messages, such as heartbeats, votes, layouts and settings.
    Urgent,
    /// Messages with values, and those that must stay in order with them.
    Bulk,
}

/// Matches an answer to its question. Unique on the node that asked.
pub type Token = u64;

/// A message between two nodes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Message {
    /// Coordinator to replica: merge this object with yours and store the result.
    Store {
        /// Returned in the answer.
        token: Token,
        /// The sender's epoch. A replica with a later one refuses.
        epoch: Epoch,
        /// The key.
        key: Bytes,
        /// The whole object.
        object: Object,
    },
    /// Coordinator to replica: like [`Self::Store`], for several keys of one partition. Store all or none.
    StoreBatch {
        /// Returned in the answer.
        token: Token,
        /// The sender's epoch. A replica with a later one refuses.
        epoch: Epoch,
        /// The keys with their whole objects.
        objects: Vec<(Bytes, Object)>,
    },
    /// Replica to coordinator: the object is durable, or was refused.
    Stored {
        /// The token of the question.
        token: Token,
        /// Why nothing was stored. `None` if the object is durable.
        refused: Option<Refusal>,
    },
    /// Coordinator to replica: return the object under this key.
    Fetch {
        /// Returned in the answer.
        token: Token,
        /// The sender's epoch. A replica with a later one refuses.
        epoch: Epoch,
        /// The key.
        key: Bytes,
    },
    /// Replica to coordinator: the object under the key. Everything in it is durable.
    Fetched {
        /// The token of the question.
        token: Token,
        /// The object, `None` if there is none, or why the replica refused.
        object: Result<Option<Object>, Refusal>,
        /// What the replica has seen of the partition: it knows that older writes which are not in the object
        /// were replaced. Empty if the object alone says enough.
        seen: Clock,
    },
    /// Member to owner: carry out this request for my client. It is sent once and never forwarded again.
    Forward {
        /// Returned in the answer.
        token: Token,
        /// The sender's epoch.
        epoch: Epoch,
        /// A write or a watch.
        request: Box<Request>,
        /// How much longer the client waits.
        timeout: Micros,
    },
    /// Owner to member: the result of a forwarded request.
    Forwarded {
        /// The token of the question.
        token: Token,
        /// The result to give to the client.
        result: Result<Box<Reply>, RequestError>,
    },
    /// Member to new owner: objects from partitions that you now own.
    HandOff {
        /// Returned in the answer.
        token: Token,
        /// The epoch in which the copying began.
        epoch: Epoch,
        /// The keys with their objects.
        objects: Vec<(Bytes, Object)>,
    },
    /// Member to new owner, after all objects: what my partition clock covers and this list lacks was deleted.
    HandOffClock {
        /// The epoch in which the copying began.
        epoch: Epoch,
        /// The clock, and what the sender holds in a range of the partition.
        versions: anti_entropy::Versions,
    },
    /// New owner to member: what you have handed over is durable.
    HandedOff {
        /// The token of the question.
        token: Token,
    },
    /// Newcomer to a member: take me in. Repeated until the newcomer is a member.
    Join {
        /// The newcomer.
        who: Hello,
        /// What the newcomer's own cluster would bring or lose.
        size: ClusterSize,
    },
    /// Member to newcomer: the request was refused.
    JoinRefused {
        /// Whether a later attempt may succeed.
        later: bool,
        /// Why, and what the operator can do about it.
        reason: String,
    },
    /// Member to a node that should join: ask me to take you in.
    Invite {
        /// What the sender's cluster contains.
        size: ClusterSize,
    },
    /// Listed node to listed node, while both belong to no cluster: promise to let me found it.
    Found {
        /// The sender's number for this attempt, never used again.
        round: u64,
        /// A digest of the sender's list of founding nodes.
        list: u64,
    },
    /// Listed node to the one that asked: only you may found the cluster. Repeated until there is a
    /// cluster.
    Promised {
        /// The round of the question.
        round: u64,
    },
    /// To a node that has promised: I founded nothing, and your promise for this round is void.
    Released {
        /// The round of the promise.
        round: u64,
    },
    /// Member to the leader of the metadata group: change the cluster. Repeated until a layout shows the
    /// change.
    Propose {
        /// The sender's epoch. The leader drops the proposal if its layout is later. A delayed proposal
        /// could otherwise undo a newer change.
        epoch: Epoch,
        /// The change.
        command: ClusterCommand,
    },
    /// To a node with an older layout: this is the current one.
    Adopt(Box<Layout>),
    /// Member to a few others: the latest heartbeats that I know of.
    Heartbeats {
        /// One for each member that the sender knows of, including itself.
        beats: Vec<Heartbeat>,
        /// The sender's epoch.
        epoch: Epoch,
        /// The sender's interval between heartbeats.
        interval: Micros,
        /// How long the sender lets a member be silent before it suspects it.
        allowed: Micros,
        /// The sender's [`SettingsDocument::digest`].
        settings: u64,
    },
    /// Replica to replica: messages of several Raft groups, sent together in one turn.
    Raft(Vec<raft::RaftMessage>),
    /// Member to member: questions and answers about the strong keyspace, sent together in one turn.
    Strong(Vec<strong::StrongMessage>),
    /// To a node with other settings: these are mine.
    SettingsAre {
        /// The sender's settings.
        document: SettingsDocument,
        /// Whether the sender wants the receiver's settings in return.
        answer: bool,
    },
    /// Owner to owner: find out where our copies of a partition differ.
    AntiEntropy(anti_entropy::AntiEntropy),
    /// Member to member: questions and answers for scans of the `eventual` keyspace.
    Scanning(scan::Scanning),
    /// Member to member: about the `causal` keyspace.
    Causal(causal::CausalMessage),
}

/// What two clusters compare before one joins the other.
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

/// Why a replica refused a coordinator's question. Nothing changed on the replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Refusal {
    /// The replica has a later layout. The coordinator will receive it.
    StaleEpoch,
    /// The replica's disk is full.
    Full,
    /// The replica has too many unsynced bytes.
    Busy,
    /// The replica cannot read its copy of the key.
    Unreadable,
}

/// A member's sign of life. Of two, the one with the higher `boot` is newer, then the higher `version`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Heartbeat {
    /// The member.
    pub node: NodeId,
    /// The incarnation of its data folder.
    pub incarnation: Incarnation,
    /// How often the data folder has been opened.
    pub boot: BootCount,
    /// How many heartbeats the member has sent since then.
    pub version: u64,
}

/// A change of the cluster. The metadata group puts these commands in order.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ClusterCommand {
    /// Add a node. It replaces a member with the same name and another incarnation, whose data folder is
    /// lost.
    AddMember {
        /// The name of the node.
        name: String,
        /// The incarnation of its data folder.
        incarnation: Incarnation,
        /// The address at which other nodes reach it.
        address: String,
        /// Its weight and its zone.
        placement: Placement,
    },
    /// Change what a member has stated at its start.
    UpdateMember {
        /// The member.
        node: NodeId,
        /// The address at which other nodes reach it now.
        address: String,
        /// Its weight and its zone now. If they differ, partitions move.
        placement: Placement,
    },
    /// Remove a member.
    RemoveMember {
        /// The member.
        node: NodeId,
        /// Whether to remove it at once and lose what only it holds. Otherwise it hands over its data
        /// first.
        force: bool,
    },
    /// Finish the removal of a member that no longer holds anything the cluster needs.
    MemberDrained {
        /// The member.
        node: NodeId,
    },
    /// Change N, the number of replicas of each key.
    SetReplicas(u64),
    /// Change users and roles.
    ChangeAuth(AuthChange),
    /// Report that a member has done its part in the current stage of a move.
    MoveDone {
        /// The member.
        node: NodeId,
        /// The epoch in which the stage began.
        since: Epoch,
    },
    /// Report that a shard's voters are exactly the members that the layout assigns it to.
    ShardSettled {
        /// The shard.
        shard: ShardId,
        /// The epoch in which the shard was assigned to them.
        since: Epoch,
    },
    /// Change the sharding of the `causal` keyspace.
    Sharding(ShardingChange),
}

impl Message {
    /// The lane in which the message travels.
    #[must_use]
    pub fn lane(&self) -> Lane {
        match self {
            Self::Store { .. }
            | Self::StoreBatch { .. }
            | Self::HandOffClock { .. }
            | Self::Stored { .. }
            | Self::Fetch { .. }
            | Self::Fetched { .. }
            | Self::Forward { .. }
            | Self::Forwarded { .. }
            | Self::HandOff { .. }
            | Self::HandedOff { .. }
            | Self::AntiEntropy(_)
            | Self::Scanning(_)
            | Self::Causal(_)
            | Self::Strong(_) => Lane::Bulk,
            Self::Join { .. }
            | Self::JoinRefused { .. }
            | Self::Invite { .. }
            | Self::Found { .. }
            | Self::Promised { .. }
            | Self::Released { .. }
            | Self::Propose { .. }
            | Self::Adopt(_)
            | Self::Heartbeats { .. }
            | Self::SettingsAre { .. } => Lane::Urgent,
            Self::Raft(messages) if messages.iter().any(raft::RaftMessage::is_large) => Lane::Bulk,
            Self::Raft(_) => Lane::Urgent,
        }
    }

    /// Whether later messages may overtake this one at no cost, because none of them builds on it.
    #[must_use]
    pub fn is_independent(&self) -> bool {
        matches!(
            self,
            Self::Store { .. }
                | Self::StoreBatch { .. }
                | Self::Fetched { .. }
                | Self::HandOff { .. }
                | Self::Scanning(_)
        )
    }

    /// The kind of message, for metrics and the page.
    #[must_use]
    pub fn name(&self) -> &'static str {
        match self {
            Self::Store { .. } | Self::StoreBatch { .. } => "store",
            Self::Stored { .. } => "stored",
            Self::Fetch { .. } => "fetch",
            Self::Fetched { .. } => "fetched",
            Self::Forward { .. } => "forward",
            Self::Forwarded { .. } => "forwarded",
            Self::HandOff { .. } | Self::HandOffClock { .. } => "hand_off",
            Self::HandedOff { .. } => "handed_off",
            Self::Join { .. } => "join",
            Self::JoinRefused { .. } => "join_refused",
            Self::Invite { .. } => "invite",
            Self::Found { .. } => "found",
            Self::Promised { .. } => "promised",
            Self::Released { .. } => "released",
            Self::Propose { .. } => "propose",
            Self::Adopt(_) => "adopt",
            Self::Heartbeats { .. } => "heartbeats",
            Self::SettingsAre { .. } => "settings_are",
            Self::AntiEntropy(message) => message.name(),
            Self::Causal(message) => message.name(),
            Self::Scanning(scan::Scanning::Scan { .. }) => "scan",
            Self::Scanning(scan::Scanning::Scanned { .. }) => "scanned",
            Self::Strong(messages) => match messages.first() {
                Some(strong::StrongMessage::Answer { .. }) => "strong_answer",
                _ => "strong_ask",
            },
            Self::Raft(messages) => messages.first().map_or("raft", |first| first.body.name()),
        }
    }
}
