//! The record of a replica that a check has stopped.

use alloc::vec::Vec;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::keys::STOPPED;
use crate::model::id::{Era, GroupId, Index, NodeId};

/// A replica that must not serve, also after a restart.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StoppedReplica {
    /// The record does not apply to a replica of another era.
    pub(crate) era: Era,
    pub(crate) reason: StopReason,
}

impl StoppedReplica {
    pub(crate) fn key(group: GroupId) -> Vec<u8> {
        [STOPPED, &group.0.to_be_bytes()].concat()
    }
}

/// Why a replica was stopped.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum StopReason {
    /// Its state differs from that of the majority, to which `source` belongs.
    Differs { source: NodeId },
    /// No majority agrees on the part of the state that begins with this key.
    Disputed { from: Bytes },
    /// Its committed entries up to this one differ from those of the others.
    Conflicts { at: Index },
}
