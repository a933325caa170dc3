//! The status of a node, as `/v1/status`, the metrics, the command line and the page show it.
//!
//! A status consists of names, numbers and descriptions. It includes no type that the protocols store or send,
//! so the password hashes and token keys in a layout cannot get into it. No protocol reads it.
//!
//! Field names are part of the HTTP API. Ids are 16 hexadecimal digits, because JavaScript cannot represent
//! every 64-bit number. Nodes appear by name, or by id if they are not members.
//! The comments of the types and fields also appear in the description of that API.
//!
//! The *layout* lists the members and what each of them owns. A member *claims* some partitions of `eventual` on the
//! ring, and stores those together with some of their neighbours. When the owners change, partitions *move*.

mod quotient;
mod raft;
mod storage;

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

pub use self::quotient::Quotient;
pub use self::raft::{Agreement, GroupStatus, RaftRole, ReplicaStatus};
#[cfg(feature = "openapi")]
use self::schema_prelude::*;
pub use self::storage::{
    CacheStatus, FilterStatus, LevelStatus, LogOffset, MemtableStatus, SegmentStatus,
    StorageStatus, SuspectStatus, TableStatus, WrittenBytes,
};

/// What a node knows about itself and its cluster at one moment.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "typescript", derive(tsify::Tsify))]
pub struct NodeStatus {
    /// Which node this is.
    pub node: NodeIdentity,
    /// The node's cluster, if it has ever joined one.
    pub cluster: Option<ClusterStatus>,
    /// Whom the node waits for, until it joins a cluster.
    pub waits_for: Option<String>,
    /// Why the node has halted, if it has.
    pub halted: Option<String>,
    /// Why clients should not be sent to the node, if there is a reason.
    pub not_ready: Option<String>,
    /// By how many milliseconds the node's wall clock is ahead of those of the other members, if that is more than a
    /// second. Negative if it is behind.
    pub clock_error_ms: Option<i64>,
    /// Which settings the node uses.
    pub settings: SettingsStatus,
    /// The other members, in the order of their ids.
    pub peers: Vec<PeerStatus>,
    /// The Raft groups of which the node has a replica.
    pub groups: Vec<GroupStatus>,
    /// The shards of the `causal` keyspace, once the node has joined a cluster.
    pub causal: Option<CausalStatus>,
    /// What the node has yet to repair in the `eventual` keyspace.
    pub repairs: RepairStatus,
    /// The state of the node's storage engine.
    pub storage: StorageStatus,
    /// The number of client requests in progress.
    pub requests_open: u64,
    /// The number of messages and replies that wait for a sync.
    pub outputs_held: u64,
    /// How often each kind of event has happened since the node started.
    pub events: BTreeMap<String, u64>,
}

/// The names of a node, of its data folder and of its program.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "typescript", derive(tsify::Tsify))]
pub struct NodeIdentity {
    /// The name of the node, which is unique in its cluster.
    pub name: String,
    /// The hash of that name.
    pub id: String,
    /// Where other nodes reach it, as `HOST:PORT`.
    pub address: String,
    /// The id of its data folder.
    pub incarnation: String,
    /// How often that folder has been opened.
    pub boot: u64,
    /// The release of kv that it runs.
    pub version: String,
    /// A stamp of the sources that its core was built from.
    pub core_build: String,
}

/// A cluster, as of the latest layout that a node knows.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "typescript", derive(tsify::Tsify))]
pub struct ClusterStatus {
    /// The id that the founder chose for the cluster.
    pub id: String,
    /// The version of the layout.
    pub epoch: u64,
    /// The cluster version, which decides the formats and commands that members use.
    pub version: u16,
    /// The newest cluster version that the release of any member supports. It is greater during an upgrade.
    pub newest_version: u16,
    /// The node that founded the cluster.
    pub founder: String,
    /// The number of members, including those that are being removed.
    pub members: u64,
    /// How many nodes should store each key.
    pub replicas: u64,
    /// The number of partitions of the `eventual` keyspace.
    pub partitions: u16,
    /// How many of them this node claims on the ring.
    pub claimed_partitions: u64,
    /// The number of shards of the `strong` keyspace.
    pub shards: u64,
    /// The move of partitions that is in progress, if any.
    pub moving: Option<MoveStatus>,
    /// The number of shards of the `strong` keyspace whose voters are changing.
    pub moving_shards: u64,
    /// The members that are being removed.
    pub leaving: Vec<String>,
    /// A description of all moves and removals in progress, if there are any.
    pub progress: Option<String>,
}

/// The progress of a move of partitions to new owners.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "typescript", derive(tsify::Tsify))]
pub struct MoveStatus {
    /// `copy` while new owners are getting their keys, then `switch` while the last ones begin to count.
    pub stage: String,
    /// The number of partitions that are in place. Before cluster version 5, the members that have finished this stage.
    pub done: u64,
    /// The number of all partitions, or before cluster version 5 of all members.
    pub of: u64,
}

/// Identifies the settings that a node uses.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "typescript", derive(tsify::Tsify))]
pub struct SettingsStatus {
    /// The time stamp of the latest change; 0 if there was none. It is a decimal number as text, because
    /// it is too large for the numbers of JavaScript.
    pub version: String,
    /// A hash that is equal on nodes that know the same changes.
    pub digest: String,
}

/// Another member, as a node sees it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "typescript", derive(tsify::Tsify))]
pub struct PeerStatus {
    /// The name of the member.
    pub name: String,
    /// Whether the link to it is up.
    pub linked: bool,
    /// False while it is suspected to be down.
    pub alive: bool,
    /// What the peer has last said about itself: `working`, `full`, `behind`, `impaired`, `stalled` (its disk hangs),
    /// `stopping`, or `isolated` (it hears nobody).
    #[cfg_attr(feature = "openapi", schema(value_type = String))]
    #[cfg_attr(feature = "typescript", tsify(type = "string"))]
    pub condition: MemberCondition,
    /// Milliseconds since its heartbeat last increased, if it ever did.
    pub silent_ms: Option<u64>,
}

/// What a member has last said about itself.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[allow(missing_docs, reason = "each is described in the `Condition` of a heartbeat")]
pub enum MemberCondition {
    Working,
    Full,
    Stalled,
    Stopping,
    Isolated,
    Behind,
    /// The member has worked much worse than the others lately, so it leaves the leading to them.
    Impaired,
    /// The member is the node that answers, or the status comes from a release with more conditions.
    #[default]
    #[serde(rename = "", other)]
    Unknown,
}

/// The shards of the `causal` keyspace.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "typescript", derive(tsify::Tsify))]
pub struct CausalStatus {
    /// For each shard, the sorted names of its members.
    pub shards: Vec<Vec<String>>,
    /// Whether the latest change of the shards is complete.
    pub settled: bool,
    /// How many writes this node lacked when it last heard from another replica of its shard.
    pub lag: u64,
}

/// How far a node's copies in the `eventual` keyspace are from those of the other owners.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "typescript", derive(tsify::Tsify))]
pub struct RepairStatus {
    /// The number of writes that wait for owners that missed them.
    pub missed_writes: u64,
    /// The number of live keys that the node stores for other owners.
    pub unowned_keys: u64,
    /// The number of its live keys that have fewer reachable copies than owners.
    pub under_replicated_keys: u64,
    /// Bytes that hinted handoff and anti-entropy have sent and received since the node started.
    pub traffic_bytes: u64,
    /// The number of deleted keys that still have a tombstone.
    pub tombstones: u64,
    /// The number of copies of partitions on other owners that differ from the node's own.
    pub differences: u64,
    /// The age of the oldest of these differences in milliseconds, if there is one.
    pub oldest_difference_ms: Option<u64>,
}

/// The names from the standard prelude that derived schemas use.
#[cfg(feature = "openapi")]
pub(crate) mod schema_prelude {
    pub(crate) use alloc::string::String;
    pub(crate) use alloc::vec::Vec;
    pub(crate) use alloc::{format, vec};
}
