//! The links between nodes: WebSocket connections that carry binary frames.
//!
//! To *dial* is to open a connection. Each side first sends its [`Hello`], which says who it is. The connection is then
//! offered to the *driver*, the task that owns the node. If [the core](kv_core::peers::links) keeps it, it is the
//! *link* to that peer, and carries [`Envelope`]s with messages, one or several in each frame.
//!
//! This file makes that offer, and runs a link, whoever dialled it: it reads, writes, and watches for silence.
//! `accept.rs` and `dial.rs` open connections, and `handshake.rs` exchanges the hellos. If a peer violates the
//! protocol, its connection is closed. That is counted and logged, and has no other effect.
//!
//! If the cluster has a secret, a link is a TLS connection on which both sides have proved that they know
//! it ([`super::secure`]). It ends when the secret that the peer used is no longer accepted. Without a secret, frames
//! have [`checksums`].
//!
//! A link has three queues: for urgent frames, for bulk frames in order, and for large frames whose order does not
//! matter. Long frames travel in [parts](fragmentation), so frames from the other queues can overtake them.

mod accept;
mod checksums;
mod dial;
mod fragmentation;
mod handshake;
mod refusals;
mod simultaneous_dials;

pub(crate) use dial::{DialError, keep_checking_addresses, keep_dialling};
use fragmentation::{Joiner, Splitter};
use handshake::{Greeter, Greeting};
use refusals::Refusals;

use std::collections::BTreeMap;
use std::fmt;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::{Sink, SinkExt, Stream, StreamExt};
use kv_core::model::message::{Envelope, Hello};
use kv_core::model::time::Micros;
use kv_core::node::claims_place;
use kv_core::peers::links::{
    AddressCheck, CloseReason, ConnectionId, Liveness, Process, Pulse, Traffic, Verdict,
};
use kv_core::primitives::codec::{self, DecodeError};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot};
use tokio::time::{sleep, timeout};
use tokio_tungstenite::tungstenite;
use tracing::{debug, warn};

use super::driver::{Arrival, Connection, Control, Ending, Handle, Outlet};
use super::mutex::lock;
use super::secure::{Key, Security};
use crate::server::link::{FRAME_BYTES_MAX, FRAME_MESSAGES_MAX, Signs, weight_of};

/// How many bytes are read from a link at a time. The buffer is cleared before each read, so it is only as
/// large as most frames need.
const READ_BYTES: usize = 16 << 10;

/// How many bytes are gathered for one write. The buffer is small because gathered bytes have left the link's queues:
/// an urgent frame cannot overtake them, and they no longer count as waiting.
const WRITE_BYTES: usize = 32 << 10;

/// The largest frame that a socket accepts, in bytes.
const SOCKET_FRAME_BYTES_MAX: usize = FRAME_BYTES_MAX + checksums::CHECKSUM_BYTES;

/// The most bytes of messages that may wait for the node, however large the memory budget is.
const ROOM_BYTES_MAX: u64 = 256 << 20;

/// How long the reason for closing a connection may take to leave.
const CLOSE_WAIT: Duration = Duration::from_secs(10);

/// Opens and runs the connections of one node. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Transport {
    handle: Handle,
    greeter: Arc<Greeter>,
    next_connection: Arc<AtomicU64>,
    /// The room for messages that wait for the node, from all peers together. A permit stands for a byte.
    room: Arc<Semaphore>,
    /// The size of that room, in bytes.
    room_bytes: u32,
    counters: Arc<Counters>,
    security: Arc<Security>,
    /// The relay of `kv play` or of a test, through which this node dials.
    relay: Option<SocketAddr>,
    /// The peers on links with TLS.
    authenticated: Arc<Mutex<BTreeMap<ConnectionId, AuthenticatedPeer>>>,
    /// Whether the other members answer at the addresses that they have given.
    address_check: Arc<Mutex<AddressCheck>>,
    /// The addresses that answer dials, but refuse a link.
    refusals: Arc<Mutex<Refusals>>,
}

/// A peer on a link with TLS.
#[derive(Clone)]
pub(crate) struct AuthenticatedPeer {
    pub(crate) name: String,
    /// The key that the peer has authenticated with.
    pub(crate) key: Key,
}

/// The counters of the transport, since the start of the process.
#[derive(Debug, Default)]
pub(crate) struct Counters {
    /// Connections that became links.
    pub(crate) links: AtomicU64,
    /// Connections that were closed because the peer violated the protocol, or a frame was damaged.
    pub(crate) protocol_errors: AtomicU64,
    pub(crate) dials_failed: AtomicU64,
}

/// Why this node believes that a peer belongs to its cluster. A hello proves nothing, because anybody can write one.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Trust {
    /// The peer has authenticated with this key of the cluster secret.
    Secret(Key),
    /// This node has dialled the address of a member, or one that it was started with.
    Address,
    /// Neither applies. If such a peer refuses this node, the refusal is only logged, and cannot make the node stop.
    None,
}

impl Trust {
    fn key(&self) -> Option<&Key> {
        if let Self::Secret(key) = self { Some(key) } else { None }
    }
}

/// A frame received from a socket, whichever WebSocket library runs it.
enum ReceivedFrame {
    Binary(Bytes),
    /// A ping, which only shows that the peer is alive.
    Ping,
    /// The answer to the ping with this number.
    Pong(u64),
    Text,
    /// The end of the connection, with the reason if one is given.
    Close(Option<CloseReason>),
}

/// Why a connection has ended.
#[derive(Debug, PartialEq, Eq)]
enum ConnectionError {
    /// The peer closed it, or the network failed.
    Lost(String),
    /// Nothing has arrived for this long.
    Silent(Micros),
    /// The peer closed it and gave this reason.
    Refused(CloseReason),
    /// The cluster secret that the peer used is no longer accepted.
    SecretRetired,
    /// The peer is this node itself.
    Myself,
    /// A frame has a wrong checksum.
    Damaged,
    /// The peer violated the protocol.
    Protocol(String),
}

impl Transport {
    /// The transport of the node behind the handle.
    pub(crate) fn new(
        handle: Handle,
        process: Process,
        security: Arc<Security>,
        relay: Option<SocketAddr>,
    ) -> Self {
        let room_bytes = u32::try_from(handle.limits().budget.incoming().min(ROOM_BYTES_MAX))
            .unwrap_or(u32::MAX);
        Self {
            greeter: Arc::new(Greeter::new(handle.clone(), process)),
            handle,
            next_connection: Arc::new(AtomicU64::new(1)),
            room: Arc::new(Semaphore::new(room_bytes as usize)),
            room_bytes,
            counters: Arc::default(),
            security,
            relay,
            authenticated: Arc::default(),
            address_check: Arc::default(),
            refusals: Arc::default(),
        }
    }

    /// The peers on links with TLS.
    pub(crate) fn authenticated_peers(&self) -> Vec<AuthenticatedPeer> {
        lock(&self.authenticated).values().cloned().collect()
    }

    /// What the checks of addresses have found.
    pub(crate) fn address_check(&self) -> AddressCheck {
        *lock(&self.address_check)
    }

    /// The dialled addresses that refuse links, each with the reason and the remedy.
    pub(crate) fn refusals(&self) -> BTreeMap<String, String> {
        lock(&self.refusals).recent(Instant::now())
    }

    /// What the transport has counted so far.
    pub(crate) fn counters(&self) -> &Counters {
        &self.counters
    }

    /// Offers a connection to the driver. If it becomes the link, returns what [`Self::run`] needs. `dialled` is
    /// the address that this node has dialled, or `None` if the peer has opened the connection.
    async fn offer(
        &self,
        greeting: &Greeting,
        trust: Trust,
        dialled: Option<&str>,
        sink: &mut (impl Sink<SentFrame, Error = String> + Unpin),
    ) -> Option<KeptLink> {
        let peer = &greeting.hello;

        // A peer with a member's address but another data folder claims that member's place. To check the claim, the
        // driver must know who answers at that address.
        let is_claim =
            self.handle.status().layout.as_ref().is_some_and(|layout| claims_place(layout, peer));
        let at_address = match dialled {
            // This node has just dialled that address, so it knows who answers there.
            Some(address) if address == peer.address => Some(peer.replica()),
            _ if is_claim => self.who_is_at(&peer.address).await,
            _ => None,
        };

        let id = self.next_connection.fetch_add(1, Ordering::Relaxed);
        let (urgent, urgent_out) = mpsc::unbounded_channel();
        let (bulk, bulk_out) = mpsc::unbounded_channel();
        let (large, large_out) = mpsc::unbounded_channel();
        // The driver ends the link through this channel: it sends if the link is unused, and otherwise drops `open`.
        let (open, closed) = oneshot::channel();
        let signs = Arc::new(Signs::default());
        let connection = Connection {
            id,
            peer: Arc::new(peer.clone()),
            is_member: self.handle.status().has_member(peer),
            process: greeting.process,
            dialled_by_peer: dialled.is_none(),
            at_address,
            wire: Outlet::new([urgent, bulk, large], Arc::clone(&signs), open),
        };

        let (verdict, decision) = oneshot::channel();
        let arrival = Arrival::Connected { connection: Box::new(connection), verdict };
        self.handle.queue_urgent(arrival).await;

        match decision.await {
            Ok(Verdict::Kept) => {
                self.counters.links.fetch_add(1, Ordering::Relaxed);
                let outgoing =
                    SendQueues { queues: Splitter::of([urgent_out, bulk_out, large_out]), signs };
                Some(KeptLink { id, peer: peer.clone(), trust, outgoing, closed })
            }
            Ok(Verdict::Refused(reason)) => {
                let error = ConnectionError::Protocol(reason.text().into());
                self.report_end(&peer.address, &trust, &error);
                if reason == CloseReason::NameTaken {
                    self.handle.control(Control::Namesake(Box::new(peer.clone())));
                }
                // If the peer has closed the connection meanwhile, it needs no reason.
                let _ = sink.send(SentFrame::Close(reason)).await;
                None
            }
            // Another connection is the link to this peer, or the driver has ended.
            Ok(Verdict::Duplicate) | Err(_) => None,
        }
    }

    /// Runs a link until either side ends it. The socket sets `has_read` whenever bytes arrive.
    async fn run(
        &self,
        link: KeptLink,
        mut sink: impl Sink<SentFrame, Error = String> + Unpin,
        stream: impl Stream<Item = Result<ReceivedFrame, ConnectionError>> + Unpin,
        has_read: &AtomicBool,
    ) {
        let KeptLink { id, peer, trust, outgoing, mut closed } = link;
        if let Some(key) = trust.key() {
            let authenticated = AuthenticatedPeer { name: peer.name.clone(), key: key.clone() };
            lock(&self.authenticated).insert(id, authenticated);
        }

        // `signs` are flags and counters about the traffic, which the reader, the writer and the driver share.
        let signs = Arc::clone(&outgoing.signs);
        let stream = stream.inspect(|frame| note_signs_of_life(&signs, frame));
        // Reading the hello has set this flag. But the hello is no sign of life of the link, because the peer sent it
        // before deciding whether to keep the connection.
        has_read.store(false, Ordering::Relaxed);

        let mut is_unused = false;
        let error = tokio::select! {
            error = self.read(id, &peer, &signs, stream) => error,
            error = until_silent(&signs, has_read) => error,
            error = write(outgoing, &mut sink) => error,
            unused = &mut closed => {
                is_unused = unused.is_ok();
                ConnectionError::Lost("this node closed the link".into())
            }
            () = self.security.until_retired(trust.key()) => ConnectionError::SecretRetired,
        };
        lock(&self.authenticated).remove(&id);

        // In a large cluster, either side may close a connection because it is unused. The link then still counts as
        // up, and is dialled again when needed. `try_recv` covers a race: the driver may have closed the connection as
        // unused just as another branch above ended it.
        let is_closed_here_as_unused = is_unused || closed.try_recv().is_ok();
        if is_closed_here_as_unused {
            // If the reason does not arrive, the peer takes the link down and dials again.
            let _ = timeout(CLOSE_WAIT, sink.send(SentFrame::Close(CloseReason::Unused))).await;
        } else if error == ConnectionError::Refused(CloseReason::Unused) {
            // The peer has closed the connection as unused.
            self.handle.control(Control::Unused(id));
        } else {
            self.handle.control(Control::Disconnected(id));
            self.report_end(&peer.name, &trust, &error);
        }
    }

    /// Passes on received frames until the connection fails. Returns the error.
    async fn read(
        &self,
        connection: ConnectionId,
        peer: &Hello,
        signs: &Signs,
        mut stream: impl Stream<Item = Result<ReceivedFrame, ConnectionError>> + Unpin,
    ) -> ConnectionError {
        let mut joiner = Joiner::default();
        loop {
            let joined = next_binary(&mut stream).await.and_then(|frame| joiner.add(frame));
            let frame = match joined {
                Ok(Some(frame)) => frame,
                // More parts are to come.
                Ok(None) => continue,
                Err(error) => return error,
            };
            // Inquiries are questions between servers, which bypass the core.
            let was_inquiry = self.handle.inquiries().handle_if_inquiry(peer, &frame);
            if was_inquiry {
                continue;
            }

            let envelopes: Vec<Box<Envelope>> =
                match codec::decode_frame_of_many(&frame, FRAME_MESSAGES_MAX) {
                    Ok(envelopes) => envelopes,
                    Err(error) => return unreadable("message", error),
                };
            if envelopes.iter().any(|envelope| envelope.from != peer.node) {
                return ConnectionError::Protocol(
                    "it sent a message under the id of another node".into(),
                );
            }

            // While the driver has no room, nothing more is read, and the peer's queues fill up instead. `is_held_up`
            // tells `until_silent` not to blame the peer for that pause.
            let is_urgent = matches!(&envelopes[..], [only] if only.message.is_urgent());
            signs.is_held_up.store(true, Ordering::Relaxed);
            if is_urgent {
                let arrival = Arrival::Messages { connection, envelopes, permit: None };
                self.handle.queue_urgent(arrival).await;
            } else {
                let permit = self.await_room(weight_of(frame.len(), envelopes.len())).await;
                self.handle.queue_bulk(Arrival::Messages { connection, envelopes, permit }).await;
            }
            signs.is_held_up.store(false, Ordering::Relaxed);
        }
    }

    /// Waits until there is room for this many more bytes of messages. A frame that is larger than the whole room waits
    /// until the room is empty.
    async fn await_room(&self, bytes: u64) -> Option<OwnedSemaphorePermit> {
        let bytes = u32::try_from(bytes).ok()?.min(self.room_bytes);
        Arc::clone(&self.room).acquire_many_owned(bytes).await.ok()
    }

    /// Counts and logs why a connection ended. If the peer has refused this node, and there is a reason to trust the
    /// peer, the driver is told, which may stop the node.
    fn report_end(&self, who: &str, trust: &Trust, error: &ConnectionError) {
        match error {
            ConnectionError::Lost(_) | ConnectionError::Myself => {
                debug!(who, "connection ended: {error}")
            }
            ConnectionError::Refused(reason) => {
                warn!(who, "connection closed: {error}");
                let control = match reason {
                    CloseReason::NameTaken => Some(Control::NameTaken),
                    CloseReason::Unreached => Some(Control::Unreached),
                    _ => reason.reason_to_stop().map(Ending::Refused).map(Control::Refuse),
                };
                if *trust != Trust::None
                    && let Some(control) = control
                {
                    self.handle.control(control);
                }
            }
            ConnectionError::SecretRetired | ConnectionError::Silent(_) => {
                warn!(who, "connection closed: {error}")
            }
            ConnectionError::Protocol(_) | ConnectionError::Damaged => {
                self.counters.protocol_errors.fetch_add(1, Ordering::Relaxed);
                warn!(who, "connection closed: {error}");
            }
        }
    }
}

/// A connection that has become a link.
struct KeptLink {
    id: ConnectionId,
    peer: Hello,
    trust: Trust,
    outgoing: SendQueues,
    /// Completes when the driver ends the link: with a value if the link was unused.
    closed: oneshot::Receiver<()>,
}

/// The frames waiting to be sent on a link.
struct SendQueues {
    /// The queues for urgent, bulk and large frames, in this order.
    queues: [Splitter; 3],
    signs: Arc<Signs>,
}

/// A frame to send on a socket.
enum SentFrame {
    Binary(Bytes),
    /// A ping with its number.
    Ping(u64),
    Close(CloseReason),
}

/// Records what a received frame shows about the link, for `until_silent` and for the driver.
fn note_signs_of_life(signs: &Signs, frame: &Result<ReceivedFrame, ConnectionError>) {
    signs.has_frame.store(true, Ordering::Relaxed);
    match frame {
        Ok(ReceivedFrame::Pong(number)) => {
            signs.answered.fetch_max(*number, Ordering::Relaxed);
        }
        Ok(ReceivedFrame::Binary(_)) => signs.has_received.store(true, Ordering::Relaxed),
        // The socket answers a ping by itself, so receiving one also counts as sending.
        Ok(ReceivedFrame::Ping) => signs.has_sent.store(true, Ordering::Relaxed),
        _ => {}
    }
}

/// Asks for pings, and ends when the connection is silent. This does not depend on the driver, which may be busy.
async fn until_silent(signs: &Signs, has_read: &AtomicBool) -> ConnectionError {
    let mut liveness = Liveness::default();
    loop {
        sleep(Duration::from_micros(Liveness::CHECK_EVERY.0)).await;

        let has_read = has_read.swap(false, Ordering::Relaxed);
        let has_frame = signs.has_frame.swap(false, Ordering::Relaxed);
        let has_sent = signs.has_sent.swap(false, Ordering::Relaxed);
        let traffic = Traffic {
            // While this node reads nothing, the silence is not the peer's fault.
            has_heard: has_read || signs.is_held_up.load(Ordering::Relaxed),
            // Bytes arrive, but too slowly to complete a frame. Such a link may stay silent for longer.
            trickles: has_read && !has_frame,
            has_sent,
        };

        match liveness.check(traffic) {
            Pulse::Fine => {}
            Pulse::Ping => signs.ping_wanted.notify_one(),
            Pulse::Silent(span) => return ConnectionError::Silent(span),
        }
    }
}

/// Sends waiting frames, urgent ones first, and flushes when none are left.
async fn write(
    mut outgoing: SendQueues,
    mut sink: impl Sink<SentFrame, Error = String> + Unpin,
) -> ConnectionError {
    let next_ping =
        || Some(SentFrame::Ping(outgoing.signs.pings.fetch_add(1, Ordering::Relaxed) + 1));
    let [urgent, bulk, large] = &mut outgoing.queues;
    let mut has_unflushed = false;

    loop {
        let next = tokio::select! {
            biased;
            frame = urgent.next() => frame.map(SentFrame::Binary),
            () = outgoing.signs.ping_wanted.notified() => next_ping(),
            frame = next_non_urgent(bulk, large) => frame.map(SentFrame::Binary),
            // This branch is always ready but comes last, so it runs only when all queues are empty.
            () = std::future::ready(()), if has_unflushed => {
                has_unflushed = false;
                match sink.flush().await {
                    Ok(()) => continue,
                    Err(error) => return ConnectionError::Lost(error),
                }
            }
        };
        let Some(out) = next else {
            return ConnectionError::Lost("this node closed the link".into());
        };

        if let Err(error) = sink.feed(out).await {
            return ConnectionError::Lost(error);
        }
        outgoing.signs.has_sent.store(true, Ordering::Relaxed);
        has_unflushed = true;
    }
}

/// The next frame that is not urgent. The two queues take turns at random.
async fn next_non_urgent(bulk: &mut Splitter, large: &mut Splitter) -> Option<Bytes> {
    tokio::select! {
        frame = bulk.next() => frame,
        frame = large.next() => frame,
    }
}

/// The next binary frame. Pings and pongs only show that the peer is alive.
async fn next_binary(
    stream: &mut (impl Stream<Item = Result<ReceivedFrame, ConnectionError>> + Unpin),
) -> Result<Bytes, ConnectionError> {
    loop {
        match stream.next().await {
            Some(Ok(ReceivedFrame::Binary(bytes))) => return Ok(bytes),
            Some(Ok(ReceivedFrame::Ping | ReceivedFrame::Pong(_))) => {}
            Some(Ok(ReceivedFrame::Text)) => {
                return Err(ConnectionError::Protocol(
                    "it sent a text frame; is it a kv node?".into(),
                ));
            }
            Some(Ok(ReceivedFrame::Close(Some(reason)))) => {
                return Err(ConnectionError::Refused(reason));
            }
            Some(Ok(ReceivedFrame::Close(None))) | None => {
                return Err(ConnectionError::Lost("the peer closed the connection".into()));
            }
            Some(Err(error)) => return Err(error),
        }
    }
}

/// Tells apart lost connections and violations of the protocol.
fn error_of(error: &tungstenite::Error) -> ConnectionError {
    use tungstenite::error::ProtocolError::ResetWithoutClosingHandshake;
    match error {
        tungstenite::Error::Protocol(ResetWithoutClosingHandshake) => {
            ConnectionError::Lost(error.to_string())
        }
        tungstenite::Error::Protocol(_)
        | tungstenite::Error::Capacity(_)
        | tungstenite::Error::Utf8(_) => ConnectionError::Protocol(error.to_string()),
        _ => ConnectionError::Lost(error.to_string()),
    }
}

fn unreadable(what: &str, error: DecodeError) -> ConnectionError {
    ConnectionError::Protocol(format!("its {what} cannot be read: {error}"))
}

impl fmt::Display for ConnectionError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Lost(reason) => f.write_str(reason),
            Self::Refused(reason) => write!(f, "the other node refused it: {}", reason.text()),
            Self::SecretRetired => {
                f.write_str("the cluster secret that the peer used is no longer accepted")
            }
            Self::Silent(span) => write!(
                f,
                "nothing has arrived for {span}; if the link does not return, check the network and that node"
            ),
            Self::Damaged => f.write_str(
                "a frame was damaged on its way, and has been dropped; if this happens again, check the network between the two nodes",
            ),
            Self::Myself => f.write_str("this node dialled itself"),
            Self::Protocol(reason) => write!(
                f,
                "{reason}; nothing was changed (/ws/peer is only for kv nodes of the same release)"
            ),
        }
    }
}
