//! The diagrams that the web page can show beside a simulated cluster. Each explains one mechanism, such as the Raft
//! log or the ring, as plain data from the state of the nodes. "The key" is the one that the figure follows.

pub mod gossip;
pub mod leases;
pub mod merkle;
pub mod raft_log;
pub mod ring;
pub mod space_time;
pub mod storage;
pub mod versions;

use serde::Serialize;
use tsify::Tsify;

use self::leases::Leases;
use self::raft_log::Logs;
use crate::run::RunState;
pub use crate::scene::{Focus, View};

/// One mechanism in detail.
#[derive(Serialize, Tsify)]
#[serde(tag = "kind", content = "data", rename_all = "snake_case")]
pub enum Diagram {
    /// The Raft log of the key's shard.
    Log(raft_log::RaftLog),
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
    /// Who has held a lock, and who has believed so.
    Leases(Leases),
}

/// The diagram in focus. Most diagrams need only the present state. Those of the Raft log and of a lock also show the
/// past, which `logs` and `leases` have collected frame by frame.
pub(crate) fn draw(run: &RunState<'_>, logs: &Logs, leases: &Leases, focus: &Focus) -> Diagram {
    // The page may ask for a node that this cluster does not have.
    let focus = Focus { node: focus.node.min(run.world.nodes() - 1), ..*focus };

    match focus.view {
        View::Log => {
            let lost = run.checkers.map_or_else(Vec::new, |checkers| checkers.lost().into());
            Diagram::Log(raft_log::RaftLog { lost, ..logs.raft_log(run.cluster) })
        }
        View::Leases => Diagram::Leases(leases.clone()),
        View::SpaceTime => Diagram::SpaceTime(space_time::space_time(run)),
        View::Versions => Diagram::Versions(versions::versions(run)),
        View::Storage => Diagram::Storage(storage::storage(run, focus.node)),
        View::Ring => Diagram::Ring(ring::ring(run)),
        View::Merkle => Diagram::Merkle(merkle::merkle(run, &focus)),
        View::Gossip => Diagram::Gossip(gossip::gossip(run, focus.peer)),
    }
}
