//! Why a request failed, sorted by what the caller should do next.
//!
//! [`RequestError`] is the category, which says whether anything changed. It holds the cause with its data.
//! Programs match on these, or on the [`Code`]. The messages are for people, and say how to solve the problem.

mod code;
mod conflict;
mod denied;
mod disk;
mod invalid;
mod unavailable;
mod unknown;

use serde::{Deserialize, Serialize};
use thiserror::Error;

pub use code::Code;
pub use conflict::{Conflict, JoinConflict, ShardingConflict};
pub use denied::Denied;
pub use disk::{DiskError, ReadFault, Unreadable};
pub use invalid::{Invalid, QuorumOption};
pub use unavailable::Unavailable;
pub use unknown::Unknown;

/// The error of a request that failed, or whose outcome is unknown.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Error)]
pub enum RequestError {
    /// The request is invalid. Correct it. Nothing changed.
    #[error(transparent)]
    Invalid(#[from] Invalid),
    /// The request contradicts the current state. Look at that first, then decide. Nothing changed.
    #[error(transparent)]
    Conflict(#[from] Conflict),
    /// The user may not do this. Ask for permission, or somebody who has it. Nothing changed.
    #[error(transparent)]
    Denied(#[from] Denied),
    /// Too few nodes can be reached. Try again later, or at another node. Nothing changed.
    #[error(transparent)]
    Unavailable(#[from] Unavailable),
    /// The node has as much work as it accepts. Back off, then try again. Nothing changed.
    #[error("the node is busy; nothing was changed. Try again shortly")]
    Busy,
    /// The disk is full. Free some space, then try again. Nothing changed, and reads still work.
    #[error(
        "the disk of a required node is full; nothing was changed. Free some space and try again"
    )]
    Full,
    /// The request may have taken effect, or still take effect later.
    #[error(
        "{0}; the request may have taken effect or may still do so, so retry only if repeating it is harmless"
    )]
    Unknown(Unknown),
}

// Every result and event has room for an error, so causes keep large data in boxes.
const _: () = assert!(size_of::<RequestError>() <= 32);

impl RequestError {
    /// The stable name of the cause.
    #[must_use]
    pub fn code(&self) -> Code {
        match self {
            Self::Invalid(cause) => cause.code(),
            Self::Conflict(cause) => cause.code(),
            Self::Denied(cause) => cause.code(),
            Self::Unavailable(cause) => cause.code(),
            Self::Busy => Code::Busy,
            Self::Full => Code::DiskFull,
            Self::Unknown(cause) => cause.code(),
        }
    }

    /// Whether the same request may succeed later without a correction, and has certainly not taken effect.
    #[must_use]
    pub fn is_retryable(&self) -> bool {
        match self {
            Self::Unavailable(Unavailable::ReplyTooLarge { .. }) => false,
            Self::Unavailable(_) | Self::Busy | Self::Full => true,
            Self::Invalid(_) | Self::Conflict(_) | Self::Denied(_) | Self::Unknown(_) => false,
        }
    }
}

impl From<Unknown> for RequestError {
    fn from(cause: Unknown) -> Self {
        Self::Unknown(cause)
    }
}

impl From<JoinConflict> for RequestError {
    fn from(cause: JoinConflict) -> Self {
        Conflict::Join(cause).into()
    }
}

impl From<Unreadable> for RequestError {
    fn from(fault: Unreadable) -> Self {
        Unavailable::Unreadable(fault.into()).into()
    }
}

impl From<ReadFault> for RequestError {
    fn from(fault: ReadFault) -> Self {
        match fault {
            ReadFault::Unreadable(fault) => fault.into(),
            ReadFault::Undecodable(_) => Unavailable::Undecodable.into(),
        }
    }
}
