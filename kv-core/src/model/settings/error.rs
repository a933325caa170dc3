//! Why values are refused as settings.

use alloc::format;
use alloc::string::String;

use serde::{Deserialize, Serialize};
use thiserror::Error;

use super::{Kind, Setting};

/// The rule that a change of settings breaks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Error)]
#[allow(missing_docs, reason = "each message describes its variant and the fields")]
pub enum SettingError {
    #[error("{} must be {}; nothing was changed", setting.spec().name, expected(*setting, *value))]
    OutOfRange { setting: Setting, value: u64 },
    #[error(
        "{} ({value}) cannot exceed replicas ({replicas}); nothing was changed. Lower it or raise \
         replicas in the same change",
        quorum.spec().name
    )]
    QuorumAboveReplicas { quorum: Setting, value: u64, replicas: u32 },
    #[error("clock_threshold must be at least replicas + 2 = {min}; nothing was changed")]
    ClockThreshold { min: u64 },
    #[error(
        "election_timeout_ms must be at least five times raft_heartbeat_ms, or one lost message \
         could depose a leader; nothing was changed"
    )]
    ElectionTimeout,
    #[error(
        "gossip_allowed_ms must be at least twice gossip_interval_ms, or healthy nodes would be \
         suspected; nothing was changed"
    )]
    GossipAllowed,
    #[error(
        "{} needs cluster version {}; nothing was changed. Upgrade all members, and run \
         `kv upgrade finalize`",
        setting.spec().name,
        setting.since()
    )]
    TooNew { setting: Setting },
}

/// Describes the values that a setting accepts, to complete the sentence "… must be".
fn expected(setting: Setting, value: u64) -> String {
    match setting.spec().kind {
        Kind::Number { min, max } => format!("a whole number from {min} to {max}, not {value}"),
        Kind::PowerOfTwo { min, max } => format!("a power of two from {min} to {max}, not {value}"),
        Kind::Switch => String::from("true or false"),
    }
}
