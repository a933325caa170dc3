//! The reasons for which a node stops for good, and what its shell may do then.

use alloc::format;
use alloc::string::ToString;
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
    /// Its disk has failed. It may be started again on the same folder.
    Disk,
    /// Its release is too old for its cluster.
    TooOld,
    /// Its data folder lacks something that it has acknowledged or announced. The shell must keep a copy of the folder,
    /// [`renew`](super::renew) it, and open the node with [`Founding::Rejoin`](crate::io::Founding::Rejoin).
    Outdated {
        /// Whether the node has run on that folder, so that its Raft logs may contradict what it has lost.
        has_diverged: bool,
    },
    /// Its data folder is a copy that has run apart from the cluster. An operator must give it another one.
    Stray,
}

/// Halts a node if the checks of its folder have proved something against it. Returns whether they have.
pub(super) fn follow_verdict(node: &mut Node, now: Now) -> bool {
    let verdict = node.with_folder_checks(now, FolderChecks::verdict);
    match verdict {
        Some(Verdict::Outdated { by, has_run }) => as_outdated(node, by, has_run),
        Some(Verdict::Stray) => {
            node.halt(Halt::Stray, "its data folder is a stray copy".to_string(), None)
        }
        None => {}
    }
    verdict.is_some()
}

/// Halts a node because another one has proved that its folder is outdated. `has_run` says that an earlier start has
/// used the folder since.
pub(super) fn as_outdated(node: &mut Node, by: NodeId, has_run: bool) {
    let (event, layout) = (EventKind::Outdated { by }, node.cluster.layout());
    let name = |other: NodeId| match node.folder_checks.peer(other) {
        Some(peer) => crate::primitives::text::line(&peer.name),
        None => layout.map_or_else(|| other.to_string(), |it| it.name_of(other)),
    };
    let has_diverged = has_run || node.opened_logs != ends_of_logs(&node.groups);
    node.halt(Halt::Outdated { has_diverged }, event.describe(name), Some(event));
}

/// The last entry of each shard.
pub(super) fn ends_of_logs(groups: &Groups) -> Vec<EntryId> {
    groups.iter().filter(|it| it.id() != METADATA).map(|it| it.log().last()).collect()
}

/// Halts a node if its cluster has a version that its release does not know. That happens if it returns to its
/// earlier release while the upgrade is being finalized. Returns whether it may go on.
pub(super) fn check_version(node: &mut Node, version: ClusterVersion) -> bool {
    let release = &node.cluster.hello().release;
    let is_supported = version <= release.newest;
    if !is_supported {
        let name = &release.name;
        let reason =
            format!("the cluster has version {version}, which release {name} does not support");
        node.halt(Halt::TooOld, reason, None);
    }
    is_supported
}
