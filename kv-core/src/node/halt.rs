//! The reasons for which a node stops for good, and what its shell may do then.
//!
//! Two of the reasons concern the data folder. A folder is *outdated* if it has gone back in time, for example because
//! the machine was restored from a snapshot. A folder is a *stray* copy if its node and the other members each lack
//! something that the other side has seen. Nodes find both by checking each other's folders on every new link.

use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

use super::Node;
use super::metadata::METADATA;
use crate::model::event::EventKind;
use crate::model::id::NodeId;
use crate::model::message::raft::EntryId;
use crate::model::release::ClusterVersion;
use crate::model::time::Now;
use crate::peers::outdated_folders::{FolderChecks, Verdict};
use crate::raft::groups::Groups;

/// Why a node has stopped for good.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Halt {
    /// The node's disk has failed. The node may be started again on the same folder.
    Disk,
    /// The node's release is too old for its cluster.
    TooOld,
    /// The data folder lacks something that the node has acknowledged or announced. The shell must keep a copy of the
    /// folder, [`renew`](super::renew) it, and open the node with [`Founding::Rejoin`](crate::io::Founding::Rejoin).
    Outdated {
        /// Whether the node has run on the outdated folder, so that its Raft logs may contradict what it has lost.
        has_diverged: bool,
    },
    /// The data folder is a copy that has run apart from the cluster. An operator must give the node another one.
    Stray,
}

/// The state of a node that has halted.
#[derive(Clone, Debug)]
pub(super) struct Halted {
    pub cause: Halt,
    /// The explanation for operators and clients.
    pub reason: String,
}

/// Halts a node if other nodes have proved that its folder is outdated or a stray copy. Returns whether they have.
pub(super) fn if_folder_is_bad(node: &mut Node, now: Now) -> bool {
    let verdict = node.with_folder_checks(now, FolderChecks::verdict);
    match verdict {
        Some(Verdict::Outdated { by, has_run }) => halt_outdated(node, by, has_run),
        Some(Verdict::Stray) => {
            node.halt(Halt::Stray, "its data folder is a stray copy".to_string())
        }
        None => {}
    }
    verdict.is_some()
}

/// Halts a node because a message from the node `by` has shown that its folder is outdated.
pub(super) fn as_outdated(node: &mut Node, by: NodeId) {
    let has_run_before = false;
    halt_outdated(node, by, has_run_before);
}

/// Like [`as_outdated`]. `has_run_before` says that an earlier start is known to have used the outdated folder.
fn halt_outdated(node: &mut Node, by: NodeId, has_run_before: bool) {
    let event = EventKind::Outdated { by };
    let layout = node.cluster.layout();
    let name = |other: NodeId| match node.folder_checks.peer(other) {
        Some(peer) => crate::primitives::text::line(&peer.name),
        None => layout.map_or_else(|| other.to_string(), |layout| layout.name_of(other)),
    };
    // The current start has used the folder too, if the Raft log of a shard ends elsewhere than when it was opened.
    let has_diverged = has_run_before || node.log_ends_at_start != shard_log_ends(&node.groups);
    node.halt_with_event(Halt::Outdated { has_diverged }, event.describe(name), event);
}

/// The id of the last log entry of each shard that this node has a replica of.
pub(super) fn shard_log_ends(groups: &Groups) -> Vec<EntryId> {
    groups.iter().filter(|group| group.id() != METADATA).map(|group| group.log().last()).collect()
}

/// Halts a node if its cluster has a version that its release does not know. Returns whether it has halted for that.
///
/// This happens if an operator moves the node back to its earlier release while an upgrade is being finalized.
pub(super) fn if_too_old(node: &mut Node, version: ClusterVersion) -> bool {
    let release = &node.cluster.hello().release;
    let is_too_old = release.newest < version;
    if is_too_old {
        let name = &release.name;
        let reason =
            format!("the cluster has version {version}, which release {name} does not support");
        node.halt(Halt::TooOld, reason);
    }
    is_too_old
}
