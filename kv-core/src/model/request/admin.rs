//! The requests that change the cluster itself: its settings, members, users and roles, or a node's disk.

use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::model::auth::AuthChange;
use crate::model::id::NodeId;
use crate::model::settings::Setting;

/// A request that only an administrator may make.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AdminRequest {
    /// Changes settings, all of them or none.
    Set {
        /// The settings with their new values.
        changes: Vec<(Setting, u64)>,
    },
    /// Merges this node's cluster with that of a linked node.
    AddPeer {
        /// The linked node.
        peer: NodeId,
    },
    /// Removes a member. Unless forced, the request completes once every key has all its replicas on other
    /// members.
    RemoveMember {
        /// The member that should leave the cluster.
        node: NodeId,
        /// Whether to remove it at once and lose what only it holds. Meant for a dead machine.
        force: bool,
    },
    /// Changes users and roles.
    ChangeAuth(AuthChange),
    /// Frees the disk space of deleted and replaced data on the node that gets the request. It is answered when
    /// that is done.
    Compact,
    /// Raises the cluster version to the newest one that the members support. All of them must be running and
    /// support it. Afterwards, their earlier release cannot return.
    FinalizeUpgrade,
}
