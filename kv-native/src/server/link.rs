//! What the driver and the transport both know about a link between nodes: its limits, its pings, and the reasons
//! for closing it.

mod close;

use std::sync::atomic::{AtomicBool, AtomicU64};

use tokio::sync::Notify;

pub(crate) use close::CloseReason;

/// The path at which other nodes open links.
pub(crate) const LINK: &str = "/ws/peer";

/// The largest frame, in bytes: the largest value that the settings allow, with room for its key and
/// versions.
pub(crate) const FRAME_BYTES_MAX: usize = (64 << 20) + (8 << 20);

/// The size of a part. At 100 Mbit/s, it occupies a link for 5 ms.
pub(crate) const PART_BYTES: usize = 64 << 10;

/// Identifies one run of the program: its start time by its own wall clock, and a random number. Of two
/// processes, the one with the greater value is the newer.
pub(crate) type Process = (u64, u64);

/// The pings on a connection. They are numbered, so an answer proves that the peer was there after some
/// moment.
#[derive(Debug, Default)]
pub(crate) struct Pings {
    /// The number of the last ping sent.
    pub(crate) sent: AtomicU64,
    /// The number of the last ping that was answered.
    pub(crate) answered: AtomicU64,
    /// Asks for a ping at once.
    pub(crate) wanted: Notify,
    /// Whether more than pings has arrived since the driver last looked, if only a part of a message.
    pub(crate) has_received: AtomicBool,
}
