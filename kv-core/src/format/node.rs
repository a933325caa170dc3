//! The stored records about a node and its cluster, as opposed to the data of clients.
//!
//! These records say which node a data folder belongs to, and what the node must not forget in a restart. Their keys
//! are in `format/keys.rs`.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use super::backup::Description;
use crate::model::id::{BootCount, Epoch, Incarnation, NodeId};
use crate::model::message::cluster::ClusterCommand;
use crate::model::message::folder::{Mark, Start};
use crate::model::time::{Micros, Stamp};

/// The node that a data folder belongs to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Identity {
    pub(crate) name: String,
    /// The id of the data folder: a random number, new after every wipe or restore.
    pub(crate) incarnation: Incarnation,
    /// How often the data folder has been opened.
    pub(crate) boot: BootCount,
}

/// What a node remembers in order to detect *outdated* data folders: those that have gone back in time, for example
/// because they were restored from a copy.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Pasts {
    /// The node's own latest starts.
    pub(crate) starts: Vec<Start>,
    /// For each other member, the id of its data folder and a point that the log in that folder has reached.
    pub(crate) marks: BTreeMap<NodeId, (Incarnation, Mark)>,
}

/// The jumps ahead that the node's wall clock has made, oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StoredJumps(pub(crate) Vec<StoredJump>);

/// The values of `eventual` with stamps up to `until` expire by a clock that is `lag` behind the wall clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StoredJump {
    pub(crate) until: Stamp,
    pub(crate) lag: Micros,
}

/// A promise to let one node found the cluster, and nobody else. It is durable before it is sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Promise {
    pub(crate) founder: NodeId,
    /// The founder's number for its attempt to found the cluster.
    pub(crate) round: u64,
}

/// An entry in the log of the metadata group.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Proposal {
    /// The version of the layout that the proposer knew. Most commands are refused if the layout has changed since.
    pub(crate) epoch: Epoch,
    pub(crate) command: ClusterCommand,
}

/// How far a backup has been loaded into a data folder.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Restore {
    /// The backup is loaded only in part. The node must not start.
    Loading,
    /// The backup is loaded completely. The node founds a cluster like the one that is described.
    Loaded { description: Description, has_causal_keys: bool },
}

/// The counters that a node has reserved for naming its writes in a partition of `eventual`. After a restart, the node
/// continues after `end`, so no two writes get the same name.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Reservation {
    /// The last counter that may be in use.
    pub(crate) end: u64,
    /// Changes whenever the node takes a new name as a writer (*actor*) in the partition. Zero for its first name.
    pub(crate) renewals: u64,
}
