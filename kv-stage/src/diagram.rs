//! Diagrams: each shows one mechanism, drawn from the state of the nodes.

pub mod gossip;
pub mod log;
pub mod merkle;
pub mod ring;
pub mod space_time;
pub mod storage;
pub mod versions;

use kv_sim::ActionRefused;
use kv_sim::config::refuse;
use serde::{Deserialize, Serialize};
use tsify::Tsify;

pub(crate) use self::log::Logs;
use crate::stage::Stage;

/// A kind of diagram.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, Tsify)]
#[serde(rename_all = "snake_case")]
#[expect(missing_docs, reason = "each is described in `Diagram`")]
pub enum View {
    Log,
    SpaceTime,
    Versions,
    Storage,
    Ring,
    Merkle,
    Gossip,
}

/// Which diagram the reader looks at, and which part of it.
#[derive(Clone, Copy, Debug, Deserialize, Tsify)]
pub struct Focus {
    /// The kind of diagram.
    pub view: View,
    /// The node whose storage, Merkle trees or gossip table are shown.
    pub node: u16,
    /// The node whose Merkle trees are compared with those of `node`; by default, one that differs.
    #[tsify(optional)]
    pub peer: Option<u16>,
    /// The partition that is opened in these trees; by default, one that differs.
    #[tsify(optional)]
    pub partition: Option<u16>,
    /// The bucket that is opened in that partition; by default, one that differs.
    #[tsify(optional)]
    pub bucket: Option<u16>,
}

/// One mechanism in detail.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Tsify)]
#[serde(tag = "kind", content = "data", rename_all = "snake_case")]
pub enum Diagram {
    /// The Raft log of the key's shard.
    Log(log::RaftLog),
    /// The requests and messages that concern the key, in time.
    SpaceTime(space_time::SpaceTime),
    /// The version vectors of the key's copies, and the contexts of the clients.
    Versions(versions::Versions),
    /// The memory and the disk of one node.
    Storage(storage::Storage),
    /// Who owns which part of the keyspace.
    Ring(ring::Ring),
    /// The Merkle trees of two nodes.
    Merkle(merkle::Merkle),
    /// What the nodes know of each other's heartbeats.
    Gossip(gossip::Gossip),
}

impl View {
    pub(crate) fn parse(name: &str) -> Result<Self, ActionRefused> {
        Ok(match name {
            "log" => Self::Log,
            "space_time" => Self::SpaceTime,
            "versions" => Self::Versions,
            "storage" => Self::Storage,
            "ring" => Self::Ring,
            "merkle" => Self::Merkle,
            "gossip" => Self::Gossip,
            _ => return refuse(format!("there is no view named {name}")),
        })
    }
}

impl Stage {
    pub(crate) fn diagram(&self, focus: &Focus) -> Diagram {
        let focus = Focus { node: focus.node.min(self.world.nodes() - 1), ..*focus };
        match focus.view {
            View::Log => Diagram::Log(self.raft_log()),
            View::SpaceTime => Diagram::SpaceTime(self.space_time()),
            View::Versions => Diagram::Versions(self.versions()),
            View::Storage => Diagram::Storage(self.storage(focus.node)),
            View::Ring => Diagram::Ring(self.ring()),
            View::Merkle => Diagram::Merkle(self.merkle(&focus)),
            View::Gossip => Diagram::Gossip(self.gossip(focus.node)),
        }
    }
}
