//! The messages with which members spread heartbeats and settings.
//!
//! ```text
//! member ───── Heartbeats ▶ member ── SettingsAre | Adopt ─▶ a member that is behind
//! ```

use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::model::id::{BootCount, Epoch, Incarnation, NodeId};
use crate::model::settings::SettingsDocument;
use crate::model::time::Micros;

/// A message of the gossip protocol.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum GossipMessage {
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
    /// To a node with other settings: these are mine.
    SettingsAre {
        /// The sender's settings.
        document: SettingsDocument,
        /// Whether the sender wants the receiver's settings in return.
        answer: bool,
    },
}

/// A member's sign of life. Of two, the one with the higher `boot` is newer, then the higher `version`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Heartbeat {
    /// The member that was alive. Others pass its heartbeats on.
    pub node: NodeId,
    /// The incarnation of its data folder.
    pub incarnation: Incarnation,
    /// How often the data folder has been opened.
    pub boot: BootCount,
    /// How many heartbeats the member has sent since then.
    pub version: u64,
}

impl GossipMessage {
    /// The kind of message, for metrics and the page.
    #[must_use]
    pub fn name(&self) -> &'static str {
        match self {
            Self::Heartbeats { .. } => "heartbeats",
            Self::SettingsAre { .. } => "settings_are",
        }
    }
}
