//! Events: what happened on a node, when, and which input caused it.
//!
//! The simulator, live nodes and recordings all use these events. Log lines, metrics and the page are views
//! of them. The core itself writes no log lines. It emits [`Event`]s, and the shell decides what to do with
//! them. The wording is the same everywhere ([`EventKind::describe`]). This file lists the kinds of events, and gives
//! each a [`Severity`] and a name for the metrics.
//!
//! Some terms that the events use:
//!
//! - The *layout* lists the members and what each of them owns. Its version number is the *epoch*.
//! - An *object* is what a replica of `eventual` stores under one key: its values and their version vector.
//! - An *incarnation* is the id of a data folder. A node with a wiped disk gets a new one.
//! - A *tombstone* marks a key as deleted, so that an old copy of its value cannot bring it back.
//! - A *shard* is a part of the keys of `strong`, with its own Raft group. A *partition* is a part of those of
//!   `eventual`.

pub mod check;
mod log_line;
pub mod raft;

use alloc::string::String;
use serde::{Deserialize, Serialize};

use crate::model::error::{ReadFault, RequestError, Unreadable};
use crate::model::id::{
    BootCount, ClusterId, Epoch, EventId, FileId, GroupId, Incarnation, JobId, LogPosition,
    MessageId, NodeId, PartitionId, PrefetchId, RequestId, ShardId,
};
use crate::model::release::ClusterVersion;
use crate::model::settings::Setting;
use crate::model::time::{Micros, Now};
use crate::model::version::Dot;

/// Something that happened on a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Event {
    /// The number of the event, counted since the node was opened.
    pub id: EventId,
    /// When it happened.
    pub at: Now,
    /// The input that caused it.
    pub cause: Cause,
    /// What happened.
    pub kind: EventKind,
}

/// The input that caused an event or a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Cause {
    /// The node was opened.
    Boot,
    /// A timer expired.
    Timer,
    /// Another node sent a message.
    Message {
        /// The node whose message was being handled.
        from: NodeId,
        /// The sender's number for the message.
        id: MessageId,
    },
    /// A client sent a request, withdrew one, or can take more of an answer.
    Request(RequestId),
    /// The log became durable up to a position.
    Synced(LogPosition),
    /// A link came up or went down.
    Link(NodeId),
    /// A background job ended.
    Job(JobId),
    /// A block was read in the background.
    Prefetch(PrefetchId),
}

/// The kind of a client's request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "each is named after the request it stands for")]
pub enum Operation {
    Get,
    Put,
    Delete,
    Set,
    AddPeer,
    RemoveMember,
    ChangeAuth,
    Write,
    Scan,
    Watch,
    OpenSession,
    Leader,
    Reshard,
    Compact,
    Transact,
    Lease,
    Upgrade,
    Backup,
    Recover,
    CheckUsers,
}

/// Why a message was dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DropReason {
    /// The message came from another cluster.
    ForeignCluster,
    /// The sender is not a member, or is an earlier incarnation of one.
    NotAMember,
    /// The message was addressed to another node.
    Misdirected,
    /// The contents of the message are invalid.
    ProtocolViolation,
    /// Handling the message needs a block, and the disk has not delivered it in time or has too much to read.
    SlowDisk,
}

/// What happened, with the details.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[allow(missing_docs, reason = "the names of plain fields say what they are")]
pub enum EventKind {
    /// The node opened its data folder.
    Opened {
        incarnation: Incarnation,
        boot: BootCount,
        /// How many log records were read back.
        records: u64,
    },
    /// The log ended in a record that a crash had cut short, and the node removed that record. Nothing in the data
    /// folder suggests that the record was ever durable.
    LogCut {
        /// Where the log ends now.
        at: LogPosition,
        /// How many bytes were removed.
        bytes: u64,
    },
    /// Something happened in a Raft group.
    Raft { group: GroupId, event: raft::RaftEvent },
    /// This node no longer holds a shard of the strong keyspace.
    ShardLeft(ShardId),
    /// A link to another node came up.
    LinkUp(NodeId),
    /// A link to another node went down.
    LinkDown(NodeId),
    /// A member is suspected: it has been silent for too long.
    Suspected {
        /// The silent member. It may be running, but cut off.
        node: NodeId,
        /// How long it has been silent.
        silent: Micros,
    },
    /// A suspected member was heard from again.
    Trusted(NodeId),
    /// This node founded a cluster.
    Founded(ClusterId),
    /// This node became a member of another cluster.
    Joined(ClusterId),
    /// A member refused to take this node in.
    JoinRefused {
        by: NodeId,
        /// Why, and what the operator can do about it.
        reason: RequestError,
    },
    /// This node belongs to no cluster yet, and waits.
    Waiting {
        /// What it waits for, and what to do if that takes too long.
        reason: String,
    },
    /// The cluster has a new layout.
    LayoutChanged {
        epoch: Epoch,
        members: u64,
        /// Whether partitions are moving.
        moving: bool,
    },
    /// This node handed objects over to a new owner.
    HandedOff {
        /// The new owner.
        to: NodeId,
        objects: u64,
    },
    /// This node and another owner hold different values of a partition.
    Differs {
        /// The other owner.
        from: NodeId,
        partition: PartitionId,
        /// The number of buckets in which their Merkle trees differ.
        buckets: u64,
    },
    /// Tombstones were removed, because no old copy of their keys can return any more.
    TombstonesRemoved { partition: PartitionId, keys: u64 },
    /// An owner has received the writes that it had missed.
    HintsDelivered { to: NodeId, objects: u64 },
    /// This node removed objects of a partition that it does not own. All owners have them.
    UnownedRemoved { partition: PartitionId, objects: u64 },
    /// Damaged objects of a partition were replaced by those of the other owners.
    Recovered {
        /// The partition that was damaged. A large one has an event for each page.
        partition: PartitionId,
        /// The number of objects that were written.
        objects: u64,
    },
    /// A setting changed.
    SettingChanged {
        /// The setting that has a new value on this node.
        setting: Setting,
        value: u64,
        /// The node on which it was changed.
        author: NodeId,
    },
    /// Users or roles changed.
    AuthChanged {
        users: u64,
        /// Whether clients must authenticate.
        enabled: bool,
    },
    /// An upgrade was finalized, and the cluster has this version now.
    Upgraded(ClusterVersion),
    /// A shard of `strong` has lost its majority and was recovered. The shard goes on with this node's replica.
    ShardRecovered {
        shard: ShardId,
        /// Whether this node had none of the shard's data, so that the shard starts empty.
        is_empty: bool,
    },
    /// A client's request arrived.
    Requested { request: RequestId, operation: Operation },
    /// A client's request was answered.
    Answered {
        request: RequestId,
        /// Why it failed. `None` if it succeeded.
        error: Option<RequestError>,
    },
    /// A replica wrote an object to its log.
    Stored {
        partition: PartitionId,
        /// The hash of the key.
        key: u64,
        /// The newest write in the object.
        dot: Dot,
    },
    /// A replica was stale or damaged, and gets the writes that it lacked: by read repair, hinted handoff or
    /// anti-entropy, or by a restore of its own copy.
    Repaired {
        /// The stale replica.
        replica: NodeId,
        /// The hash of the key.
        key: u64,
    },
    /// A read has asked further replicas, because the first ones were late or could not answer.
    Hedged {
        /// The hash of the key.
        key: u64,
    },
    /// A version vector exceeded its limit, and its oldest pairs were dropped.
    ClockPruned {
        /// The hash of the key.
        key: u64,
        /// How many pairs were dropped.
        pairs: u64,
    },
    /// A message was dropped. Nothing changed.
    Dropped {
        /// Who the message claimed to be from.
        from: NodeId,
        reason: DropReason,
    },
    /// A request has examined nearly as many keys as the setting `transaction_keys_max` allows, or more.
    LargeTransaction,
    /// The disk is full. Writes are refused, and reads continue.
    DiskFull,
    /// The disk has room again.
    DiskFreed,
    /// A memtable was written to a table.
    Flushed { bytes: u64 },
    /// Tables were merged into a level.
    Compacted {
        /// The level that received the merged tables.
        level: u64,
        /// How many bytes were read.
        read: u64,
        /// How many bytes were written.
        written: u64,
    },
    /// A part of the store cannot be read. Its contents must come from other replicas.
    Unreadable {
        file: FileId,
        /// The position of the damage in the file.
        offset: u64,
    },
    /// A file was read completely, and every checksum matched.
    FileVerified {
        file: FileId,
        /// The number of records or blocks in it.
        records: u64,
    },
    /// A file was read completely, and it is damaged. If it is a segment of the log, memory still holds its
    /// contents. Do not restart the node before other nodes have a copy.
    FileDamaged {
        file: FileId,
        /// Where the damage begins. `None` if the file could not be read at all.
        offset: Option<u64>,
    },
    /// The node stopped for good: its disk has failed, its data folder is a stray copy, or its release is too old.
    Halted {
        /// Why, such as the error message of the disk.
        reason: String,
    },
    /// The replicas of a Raft group have compared what they have.
    Check {
        group: GroupId,
        /// What follows for the replica on this node.
        event: check::CheckEvent,
    },
    /// Part of a shard's state cannot be read here. The node requests a snapshot from the shard's leader.
    ShardDamaged(ShardId),
    /// The node has deleted its outdated state of a shard, because its disk had no room for the snapshot that
    /// replaces it.
    ShardOutdated(ShardId),
    /// The node cannot read some of its causal keys, and will copy them from the others.
    CausalDamaged,
    /// Stored or committed data has a valid checksum, but cannot be decoded. The node does not use it, and does
    /// not go past it.
    Undecodable {
        /// What the data should be.
        what: String,
    },
    /// A sync or a read has taken longer than an election timeout. The node leaves its work to others until it ends.
    DiskStalled,
    /// No sync or read is overdue any more.
    DiskResumed,
    /// The node's wall clock differs from those of most members. So the node uses their time to decide when keys
    /// expire.
    ClockWrong {
        /// By how many milliseconds it is ahead; negative if it is behind.
        ahead_ms: i64,
    },
    /// The wall clock agrees with the others again.
    ClockRight,
    /// The node has halted, because its data folder lacks something that it has acknowledged or announced.
    Outdated {
        /// The node whose message has proved that.
        by: NodeId,
    },
    /// The data folder of another node is outdated, so the link to it is not used.
    PeerOutdated(NodeId),
    /// The node has worked much worse than the other members lately, so it leaves the leading to them.
    Impaired,
    /// The node has worked well for long enough to lead again.
    Unimpaired,
    /// A member to which there is no link is reached through others.
    Detour {
        /// The member without a link.
        to: NodeId,
        /// The first member on the path to it.
        through: NodeId,
    },
}

impl From<&ReadFault> for EventKind {
    fn from(fault: &ReadFault) -> Self {
        match *fault {
            ReadFault::Unreadable(Unreadable { file, offset, .. }) => {
                Self::Unreadable { file, offset }
            }
            ReadFault::Undecodable(what) => Self::Undecodable { what: what.into() },
        }
    }
}

/// How much attention an event deserves.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Severity {
    /// Routine: individual requests, messages and jobs.
    Trace,
    /// A change that is worth a line in the log.
    Info,
    /// Something that an operator may want to look into.
    Warning,
    /// Something that an operator must look into.
    Error,
}

impl EventKind {
    /// How much attention the event deserves.
    #[must_use]
    pub fn severity(&self) -> Severity {
        match self {
            Self::Raft { event, .. } => event.severity(),
            Self::Check { event, .. } => event.severity(),
            Self::Requested { .. }
            | Self::Answered { .. }
            | Self::Stored { .. }
            | Self::Hedged { .. }
            | Self::ClockPruned { .. }
            | Self::LargeTransaction
            | Self::Differs { .. }
            | Self::TombstonesRemoved { .. }
            | Self::Flushed { .. }
            | Self::Compacted { .. }
            | Self::FileVerified { .. } => Severity::Trace,
            Self::Opened { .. }
            | Self::ShardLeft(_)
            | Self::LinkUp(_)
            | Self::LinkDown(_)
            | Self::Detour { .. }
            | Self::Trusted(_)
            | Self::Waiting { .. }
            | Self::Founded(_)
            | Self::Joined(_)
            | Self::LayoutChanged { .. }
            | Self::HandedOff { .. }
            | Self::HintsDelivered { .. }
            | Self::UnownedRemoved { .. }
            | Self::Recovered { .. }
            | Self::SettingChanged { .. }
            | Self::Upgraded(_)
            | Self::AuthChanged { .. }
            | Self::Repaired { .. }
            // These drops are harmless: while a node joins, it and some members do not know that yet.
            | Self::Dropped { reason: DropReason::NotAMember | DropReason::ForeignCluster, .. }
            // A proposal is misdirected if it was under way when the leader changed. Its sender repeats it.
            | Self::Dropped { reason: DropReason::Misdirected, .. }
            | Self::DiskResumed
            | Self::ClockRight
            | Self::Impaired
            | Self::Unimpaired
            | Self::DiskFreed => Severity::Info,
            Self::LogCut { .. }
            | Self::Suspected { .. }
            | Self::JoinRefused { .. }
            | Self::Dropped { .. }
            | Self::ShardRecovered { .. }
            | Self::ShardDamaged(_)
            | Self::ShardOutdated(_)
            | Self::CausalDamaged
            | Self::PeerOutdated(_)
            | Self::DiskStalled
            | Self::ClockWrong { .. }
            | Self::DiskFull => Severity::Warning,
            Self::Unreadable { .. }
            | Self::Undecodable { .. }
            | Self::FileDamaged { .. }
            | Self::Outdated { .. }
            | Self::Halted { .. } => Severity::Error,
        }
    }

    /// The name under which events of this kind are counted.
    #[must_use]
    pub fn name(&self) -> &'static str {
        match self {
            Self::Raft { event, .. } => event.name(),
            Self::Check { event, .. } => event.name(),
            Self::Opened { .. } => "opened",
            Self::LogCut { .. } => "log_cut",
            Self::ShardLeft(_) => "shard_left",
            Self::ShardDamaged(_) => "shard_damaged",
            Self::ShardOutdated(_) => "shard_outdated",
            Self::ShardRecovered { .. } => "shard_recovered",
            Self::CausalDamaged => "causal_damaged",
            Self::LinkUp(_) => "link_up",
            Self::LinkDown(_) => "link_down",
            Self::Detour { .. } => "detour",
            Self::Suspected { .. } => "suspected",
            Self::Trusted(_) => "trusted",
            Self::Founded(_) => "founded",
            Self::Joined(_) => "joined",
            Self::JoinRefused { .. } => "join_refused",
            Self::Waiting { .. } => "waiting",
            Self::LayoutChanged { .. } => "layout_changed",
            Self::HandedOff { .. } => "handed_off",
            Self::HintsDelivered { .. } => "hints_delivered",
            Self::UnownedRemoved { .. } => "unowned_removed",
            Self::Recovered { .. } => "recovered",
            Self::Differs { .. } => "differs",
            Self::TombstonesRemoved { .. } => "tombstones_removed",
            Self::SettingChanged { .. } => "setting_changed",
            Self::AuthChanged { .. } => "auth_changed",
            Self::Upgraded(_) => "upgraded",
            Self::Requested { .. } => "requested",
            Self::Answered { .. } => "answered",
            Self::Stored { .. } => "stored",
            Self::Repaired { .. } => "repaired",
            Self::Hedged { .. } => "hedged",
            Self::ClockPruned { .. } => "clock_pruned",
            Self::LargeTransaction => "large_transaction",
            Self::Dropped { .. } => "dropped",
            Self::DiskFull => "disk_full",
            Self::DiskFreed => "disk_freed",
            Self::DiskStalled => "disk_stalled",
            Self::Impaired => "impaired",
            Self::Unimpaired => "unimpaired",
            Self::DiskResumed => "disk_resumed",
            Self::ClockWrong { .. } => "clock_wrong",
            Self::ClockRight => "clock_right",
            Self::Undecodable { .. } => "undecodable",
            Self::Flushed { .. } => "flushed",
            Self::Compacted { .. } => "compacted",
            Self::Unreadable { .. } => "unreadable",
            Self::FileVerified { .. } => "file_verified",
            Self::FileDamaged { .. } => "file_damaged",
            Self::Halted { .. } => "halted",
            Self::Outdated { .. } => "outdated",
            Self::PeerOutdated(_) => "peer_outdated",
        }
    }
}
