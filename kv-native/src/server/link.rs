//! What the driver and the transport both know about a *link*, the WebSocket connection between two nodes.
//!
//! The driver owns the node, and puts its messages into frames. The transport has a task for each link, which sends
//! and receives those frames. They share the limits on sizes, the *backlog* of frames that wait to be sent, and the
//! signs that the peer is alive.

mod backlog;
mod batching;
mod read_marker;

use std::sync::atomic::{AtomicBool, AtomicU64};

use tokio::net::TcpStream;
use tokio::sync::Notify;

pub(crate) use backlog::{Backlog, Outgoing, Queued, weight_of};
pub(crate) use batching::Gathered;
pub(crate) use read_marker::ReadMarker;

/// The path at which other nodes open links.
pub(crate) const LINK: &str = "/ws/peer";

/// The largest message, in bytes: the largest value that the settings allow, with room for its key and
/// versions.
pub(crate) const MESSAGE_BYTES_MAX: usize = (64 << 20) + (8 << 20);

pub(crate) use kv_core::peers::links::PART_BYTES;

/// The most messages in one frame.
pub(crate) const FRAME_MESSAGES_MAX: usize = 64;

/// The largest frame without its checksum, in bytes: a part, and the byte that marks it as one. The first message on
/// a link, in which a node introduces itself, must fit as well.
pub(crate) const FRAME_BYTES_MAX: usize = PART_BYTES + 1;

/// The signs of life on a connection.
#[derive(Debug, Default)]
pub(crate) struct Signs {
    /// The number of the last ping sent. Pings are numbered so that an answer proves that the peer was alive after a
    /// known moment.
    pub(crate) pings: AtomicU64,
    /// The number of the last ping that was answered.
    pub(crate) answered: AtomicU64,
    /// Asks for a ping at once.
    pub(crate) ping_wanted: Notify,
    /// Whether a message, or a part of one, has arrived since the driver last looked. Pings do not count.
    pub(crate) has_received: AtomicBool,
    /// Whether anything was sent since the last check for silence.
    pub(crate) has_sent: AtomicBool,
    /// Whether a whole frame has arrived since the last check for silence.
    pub(crate) has_frame: AtomicBool,
    /// Whether this node has stopped reading, because too many messages wait for its driver.
    pub(crate) is_held_up: AtomicBool,
}

/// Sets the options of a socket for a link or a client. It also works without them.
pub(crate) fn tune(stream: &TcpStream) {
    // Somebody waits for each small message, so it must not be held back to fill a packet.
    let _ = stream.set_nodelay(true);
    // Otherwise, the system queues megabytes for a slow peer. Heartbeats would wait behind them, and the peer would
    // seem not to read at all.
    #[cfg(target_os = "linux")]
    let _ = socket2::SockRef::from(stream).set_tcp_notsent_lowat(128 << 10);
}
