//! Why a request failed, sorted by what the caller should do next.
//!
//! Each kind says whether anything changed. The messages are for people, and say how to solve the problem.

use alloc::string::String;
use core::fmt;

use serde::{Deserialize, Serialize};

/// The error of a request that failed, or whose outcome is unknown.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RequestError {
    /// The request is invalid. Correct it. Nothing changed.
    Invalid(String),
    /// The request contradicts the current state. Look at that first, then decide. Nothing changed.
    Conflict(String),
    /// The user may not do this. Ask for permission, or somebody who has it. Nothing changed.
    Denied(String),
    /// Too few nodes can be reached. Try again later, or at another node. Nothing changed.
    Unavailable(String),
    /// The node has as much work as it accepts. Back off, then try again. Nothing changed.
    Busy,
    /// The disk is full. Free some space, then try again. Nothing changed, and reads still work.
    Full,
    /// The request may have taken effect, or still take effect later. Read before trying again.
    Unknown(String),
}

impl RequestError {
    /// Whether the same request may succeed later without a correction, and has certainly not taken effect.
    #[must_use]
    pub fn is_retryable(&self) -> bool {
        match self {
            Self::Unavailable(_) | Self::Busy | Self::Full => true,
            Self::Invalid(_) | Self::Conflict(_) | Self::Denied(_) | Self::Unknown(_) => false,
        }
    }
}

impl fmt::Display for RequestError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Invalid(message)
            | Self::Conflict(message)
            | Self::Denied(message)
            | Self::Unavailable(message) => f.write_str(message),
            Self::Busy => f.write_str("the node is busy; nothing was changed. Try again shortly"),
            Self::Full => f.write_str(
                "the disk of a required node is full; nothing was changed. Free some space and try \
                 again",
            ),
            Self::Unknown(message) => write!(
                f,
                "{message}; the request may still have taken effect, so check the current state \
                 before you retry"
            ),
        }
    }
}

impl core::error::Error for RequestError {}
