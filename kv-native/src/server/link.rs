//! What the driver and the transport both know about a link between nodes: its limits, its pings, and the reasons
//! for closing it.

mod backlog;
mod batching;
mod close;

use std::sync::atomic::{AtomicBool, AtomicU64};

use tokio::net::TcpStream;
use tokio::sync::Notify;

pub(crate) use backlog::{Backlog, Outgoing, Queued, weight_of};
pub(crate) use batching::Gathered;
pub(crate) use close::CloseReason;

/// The path at which other nodes open links.
pub(crate) const LINK: &str = "/ws/peer";

/// The largest message, in bytes: the largest value that the settings allow, with room for its key and
/// versions.
pub(crate) const MESSAGE_BYTES_MAX: usize = (64 << 20) + (8 << 20);

/// The size of a part. At 100 Mbit/s, it occupies a link for 5 ms.
pub(crate) const PART_BYTES: usize = 64 << 10;

/// The most messages in one frame.
pub(crate) const FRAME_MESSAGES_MAX: usize = 64;

/// The largest WebSocket frame, in bytes: a part with its first byte. This also limits a hello.
pub(crate) const FRAME_BYTES_MAX: usize = PART_BYTES + 1;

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

/// Sets the options of a socket for a link or a client. It also works without them.
pub(crate) fn tune(stream: &TcpStream) {
    // Somebody waits for each small message, so it must not be held back to fill a packet.
    let _ = stream.set_nodelay(true);
    // Otherwise, the system queues megabytes for a slow peer. Heartbeats would wait behind them, and the peer would
    // seem not to read at all.
    #[cfg(target_os = "linux")]
    let _ = socket2::SockRef::from(stream).set_tcp_notsent_lowat(256 << 10);
}
