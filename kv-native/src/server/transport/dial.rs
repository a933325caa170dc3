//! The dialling side of the links between nodes.
//!
//! To *dial* is to open a connection to another node: TCP, then TLS if the cluster has a secret, then a WebSocket. On
//! that, the nodes introduce themselves with *hellos*. The driver, which owns the node, then decides whether the
//! connection becomes their *link*. Each step that fails gives a [`DialError`] that tells the operator what to check.
//!
//! Two background tasks are here, too. [`keep_dialling`] dials whatever the core's [`Dialler`] says is due.
//! [`keep_checking_addresses`] tests whether members answer at the addresses that they have given.

use std::future::ready;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use std::{fmt, io};

use bytes::Bytes;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, Sink, SinkExt, Stream, StreamExt};
use kv_core::model::id::{NodeId, Replica};
use kv_core::model::message::Hello;
use kv_core::peers::links::{self, AddressCheck, CloseReason, DialOutcome, Dialler, Peers};
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::{sleep, sleep_until, timeout};
use tokio_rustls::TlsConnector;
use tokio_tungstenite::tungstenite::client::IntoClientRequest;
use tokio_tungstenite::tungstenite::error::ProtocolError;
use tokio_tungstenite::tungstenite::http::StatusCode;
use tokio_tungstenite::tungstenite::protocol::frame::coding::CloseCode;
use tokio_tungstenite::tungstenite::protocol::{CloseFrame, WebSocketConfig};
use tokio_tungstenite::tungstenite::{self, Message};
use tokio_tungstenite::{WebSocketStream, client_async_with_config};
use tracing::{debug, info, warn};

use super::checksums::{Checksums, ping_payload, pong};
use super::handshake::{WHO, receive};
use super::{
    ConnectionError, READ_BYTES, ReceivedFrame, SOCKET_FRAME_BYTES_MAX, SentFrame, Transport, Trust,
};
use crate::server::clock::{SystemClock, duration};
use crate::server::driver::Control;
use crate::server::link::{LINK, ReadMarker, tune};
use crate::server::mutex::lock;
use crate::server::names::look_up;
use crate::server::secure::{Key, tls_error};

/// The time limit for opening a connection: TCP, TLS and the WebSocket together.
const DIAL_WAIT: Duration = Duration::from_micros(links::DIAL_WAIT.0);

/// Why a dial did not lead to a link. Nothing was changed.
#[derive(Debug)]
pub(crate) enum DialError {
    /// The lookup of the host name has failed.
    NoSuchName(String),
    /// No answer.
    Unreachable(String),
    /// The machine answers that nothing listens at the address.
    NotListening(String),
    /// The connection was reset before anything was answered.
    Reset(String),
    /// There is an answer, but not from a node that this one can link to.
    Refused(String),
    /// The address is that of this node.
    Myself,
}

impl Transport {
    /// Dials an address that a client has named. The connection becomes a link unless there is already one to that
    /// node. Returns the hello of the node that answers.
    pub(crate) async fn dial(&self, address: &str) -> Result<Hello, DialError> {
        let any_node = None;
        self.dial_with(Trust::None, address, any_node).await
    }

    /// Like [`Self::dial`]. If `expected` is given, any other node is refused, and the driver learns of a failure.
    /// `trust` says why the peer is believed if it does not prove that it knows a secret.
    async fn dial_with(
        &self,
        trust: Trust,
        address: &str,
        expected: Option<NodeId>,
    ) -> Result<Hello, DialError> {
        let result = match self.dial_once(trust.clone(), address, expected).await {
            // A dying process may lose its links before it closes its port, and then resets the dials that it has
            // queued. Only a second dial shows that nothing listens there. It is made at once, because the election of
            // a new leader may be waiting for that proof.
            Err(DialError::Reset(_)) => self.dial_once(trust, address, expected).await,
            result => result,
        };
        if let Err(error) = &result {
            self.counters.dials_failed.fetch_add(1, Ordering::Relaxed);
            if let Some(member) = expected {
                let nothing_listens = matches!(error, DialError::NotListening(_));
                self.handle.control(Control::DialFailed { member, nothing_listens });
            }
        }
        result
    }

    /// Connects, exchanges hellos, and offers the connection to the driver.
    async fn dial_once(
        &self,
        trust: Trust,
        address: &str,
        expected: Option<NodeId>,
    ) -> Result<Hello, DialError> {
        let socket_addresses = look_up(address).await.map_err(DialError::NoSuchName)?;
        // The socket sets this flag whenever bytes arrive. The running link uses it to notice a silent peer.
        let has_read = Arc::<AtomicBool>::default();
        let status = self.handle.status();

        // A *waking* link had closed its connection as unused, and now a request waits for it. That dial gives up
        // sooner, so that the request still has time to go through another member.
        let is_waking = expected.is_some_and(|member| status.waking.contains(&member));
        let tcp_wait =
            if is_waking { duration(links::connect_wait(&status.settings)) } else { DIAL_WAIT };
        let connecting = self.connect(address, &socket_addresses, tcp_wait, Arc::clone(&has_read));
        let Ok(connected) = timeout(DIAL_WAIT, connecting).await else {
            return Err(DialError::Unreachable(format!(
                "{address} did not answer within {DIAL_WAIT:?}"
            )));
        };
        let socket = connected?;

        // Two nodes may dial each other at once. The one with the smaller id then runs the two handshakes one after the
        // other: it holds this lock until the driver has decided about the connection. The other node takes no lock,
        // and gets `None`. So does a dial to an unknown peer, for which the node passes its own id.
        let handshake_lock =
            self.greeter.lock_handshakes(expected.unwrap_or(status.hello.node)).await;
        // Read the status again, because a link may have come up during the waits above.
        let status = self.handle.status();
        if handshake_lock.is_some()
            && let Some(member) = expected
            && !status.waking.contains(&member)
            && let Some(hello) = status.linked.get(&member)
        {
            // The member's own dial has already become the link, so this connection is dropped.
            return Ok(hello.clone());
        }

        // A seed that is starting answers late, and may have dialled this node meanwhile. A second connection could
        // replace that link, and lose the requests on it.
        let is_seed = expected.is_none() && matches!(trust, Trust::Address);
        if is_seed && let Some(hello) = status.linked.values().find(|peer| peer.address == address)
        {
            return Ok(hello.clone());
        }

        // A proof of the secret replaces the weaker reason for trust that the caller gave.
        let trust = socket.key.clone().map_or(trust, Trust::Secret);
        let (mut sink, mut stream) = socket.into_frames();
        let greeting = match self.greeter.greet(address, &mut sink, &mut stream).await {
            Ok(greeting) => greeting,
            Err(ConnectionError::Myself) => return Err(DialError::Myself),
            Err(error @ ConnectionError::Lost(_)) => return Err(closed_error(address, &error)),
            Err(error) => {
                self.report_end(address, &trust, &error);
                return Err(DialError::Refused(format!("{address}: {error}")));
            }
        };
        let peer = &greeting.hello;
        let is_another_node = expected.is_some_and(|expected| expected != peer.node);
        if is_another_node {
            let message = format!("{address} now belongs to another node, {:?}", peer.name);
            return Err(DialError::Refused(message));
        }

        // `None` means that the connection does not become the link. The dial still succeeds: the node has answered.
        if let Some(link) = self.offer(&greeting, trust, Some(address), &mut sink).await {
            let transport = self.clone();
            tokio::spawn(async move { transport.run(link, sink, stream, &has_read).await });
        }
        Ok(greeting.hello)
    }

    /// The node that answers at an address, if any. This makes no link, so it disturbs none.
    pub(super) async fn who_is_at(&self, address: &str) -> Option<Replica> {
        let socket_addresses = look_up(address).await.ok()?;
        let asking = async {
            let socket =
                self.connect(address, &socket_addresses, DIAL_WAIT, Arc::default()).await.ok()?;
            let (mut sink, mut stream) = socket.into_frames();
            // Sent in place of a hello, `WHO` asks the peer only to introduce itself.
            sink.send(SentFrame::Binary(Bytes::from_static(WHO))).await.ok()?;
            let greeting = receive(&mut stream).await.ok()?;
            Some(greeting.hello.replica())
        };
        timeout(DIAL_WAIT, asking).await.ok()?
    }

    /// Opens a WebSocket connection to an address, which was looked up as `socket_addresses`.
    async fn connect(
        &self,
        address: &str,
        socket_addresses: &[SocketAddr],
        tcp_wait: Duration,
        has_read: Arc<AtomicBool>,
    ) -> Result<DialledSocket, DialError> {
        if self.handle.status().requires_tokens() && self.security.key_ring().is_none() {
            return Err(DialError::Refused(
                "this cluster has users, so its nodes need the cluster secret; start this node with --secret-file".into(),
            ));
        }

        let stream = self
            .connect_tcp(address, socket_addresses, tcp_wait)
            .await
            .map_err(|error| unreachable_error(address, &error))?;
        tune(&stream);
        let (stream, key) = self.authenticate(address, ReadMarker { stream, has_read }).await?;

        let config = WebSocketConfig::default()
            .max_message_size(Some(SOCKET_FRAME_BYTES_MAX))
            .max_frame_size(Some(SOCKET_FRAME_BYTES_MAX))
            .write_buffer_size(super::WRITE_BYTES)
            .read_buffer_size(READ_BYTES);
        let mut request = format!("ws://{address}{LINK}")
            .into_client_request()
            .map_err(|error| upgrade_error(address, error))?;
        // TLS notices changed bytes by itself.
        if key.is_none() {
            Checksums::announce(request.headers_mut());
        }

        match client_async_with_config(request, stream, Some(config)).await {
            Ok((socket, response)) => Ok(DialledSocket {
                socket,
                key,
                checksums: Checksums::announced_in(response.headers()),
            }),
            Err(error) => Err(upgrade_error(address, error)),
        }
    }

    /// Opens a TCP connection. Under `kv play` and in some tests, it goes through a *relay*, which passes the bytes on.
    /// `wait` applies only to a direct connection.
    async fn connect_tcp(
        &self,
        address: &str,
        socket_addresses: &[SocketAddr],
        wait: Duration,
    ) -> io::Result<TcpStream> {
        let Some(relay) = self.relay else {
            let connected = timeout(wait, TcpStream::connect(socket_addresses)).await;
            return connected.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()));
        };

        // The relay gets the address in a line, and answers with one byte.
        let mut stream = TcpStream::connect(relay).await?;
        stream.write_all(format!("{address}\n").as_bytes()).await?;
        stream.read_u8().await?;
        Ok(stream)
    }

    /// Adds TLS to a stream if the cluster has a secret, and then also returns the key of the peer.
    async fn authenticate(
        &self,
        address: &str,
        stream: ReadMarker,
    ) -> Result<(Box<dyn ByteStream>, Option<Key>), DialError> {
        let Some(ring) = self.security.key_ring() else { return Ok((Box::new(stream), None)) };

        // Only the peer's key is verified, so any name will do.
        let name = ServerName::IpAddress(IpAddr::V4(Ipv4Addr::LOCALHOST).into());
        let connecting = TlsConnector::from(Arc::clone(&ring.client)).connect(name, stream);
        let secured = connecting.await.map_err(|error| authentication_error(address, &error))?;

        let (_, session) = secured.get_ref();
        let key = Key::of_peer(session.peer_certificates());
        Ok((Box::new(secured), key))
    }
}

/// A WebSocket that this node has opened.
struct DialledSocket {
    socket: WebSocketStream<Box<dyn ByteStream>>,
    /// The key that the peer has authenticated with, if the cluster has a secret.
    key: Option<Key>,
    checksums: Checksums,
}

impl DialledSocket {
    /// The two directions of the socket, in the frames of the transport.
    fn into_frames(
        self,
    ) -> (
        impl Sink<SentFrame, Error = String> + Unpin,
        impl Stream<Item = Result<ReceivedFrame, ConnectionError>> + Unpin,
    ) {
        let (sink, stream) = self.socket.split();
        let mut sent = self.checksums.clone();
        let mut received = self.checksums;

        let sink = sink
            .sink_map_err(|error| error.to_string())
            .with(move |out| ready(Ok::<_, String>(message_of(sent.append(out)))));
        let stream = stream.map(move |message| {
            let message = message.map_err(|error| super::error_of(&error))?;
            received.verify(frame_of(message))
        });
        (sink, stream)
    }
}

/// A byte stream, with or without TLS.
trait ByteStream: AsyncRead + AsyncWrite + Unpin + Send {}

impl<T: AsyncRead + AsyncWrite + Unpin + Send> ByteStream for T {}

fn unreachable_error(address: &str, error: &io::Error) -> DialError {
    let message = format!("{address} cannot be reached: {error}");
    match error.kind() {
        io::ErrorKind::ConnectionRefused => DialError::NotListening(message),
        io::ErrorKind::ConnectionReset => DialError::Reset(message),
        _ => DialError::Unreachable(message),
    }
}

fn closed_error(address: &str, error: &dyn fmt::Display) -> DialError {
    DialError::Unreachable(format!("{address} closed the connection: {error}"))
}

/// Explains why a connection did not become a WebSocket.
fn upgrade_error(address: &str, error: tungstenite::Error) -> DialError {
    match error {
        tungstenite::Error::Io(error) => authentication_error(address, &error),
        // A node that is stopping does this.
        tungstenite::Error::Protocol(error @ ProtocolError::HandshakeIncomplete) => {
            closed_error(address, &error)
        }
        tungstenite::Error::Http(answer) if answer.status() == StatusCode::FORBIDDEN => {
            DialError::Refused(format!(
                "{address} refuses links without the cluster secret; start both nodes with the same --secret-file, or add this machine to the other's --plain-links-from"
            ))
        }
        tungstenite::Error::Http(answer) if answer.status() == StatusCode::SERVICE_UNAVAILABLE => {
            DialError::Unreachable(format!(
                "{address} takes no links yet; it may be restoring a backup"
            ))
        }
        error => {
            DialError::Refused(format!("{address} is not a kv node ({error}); check the address"))
        }
    }
}

/// Explains why authentication with the cluster secret failed. The TLS error depends on what is wrong with
/// the peer.
fn authentication_error(address: &str, error: &io::Error) -> DialError {
    let reason = match tls_error(error) {
        Some(rustls::Error::InvalidCertificate(_) | rustls::Error::AlertReceived(_)) => {
            "has a different cluster secret, or none; start both nodes with the same --secret-file"
        }
        Some(rustls::Error::InvalidMessage(_)) => {
            "answers without TLS; if it is a kv node, start it with the same --secret-file"
        }
        _ if error.kind() == io::ErrorKind::ConnectionReset => {
            return unreachable_error(address, error);
        }
        _ => return closed_error(address, error),
    };
    DialError::Refused(format!("{address} {reason}"))
}

/// Keeps links to the other members. While this node has none, it also dials the `seeds`, which are the addresses from
/// its command line. Ends with the driver.
pub(crate) async fn keep_dialling(transport: Transport, seeds: Vec<String>) {
    let mut status = transport.handle.status_watch();
    let own_id = status.borrow().hello.node;
    // Without random numbers from the system, the id still gives each node its own jitter.
    let mut dialler = Dialler::new(own_id, seeds, getrandom::u64().unwrap_or(own_id.0));
    let clock = SystemClock::new();
    let mut dials = FuturesUnordered::new();

    loop {
        let now = clock.mono();
        let current = Arc::clone(&status.borrow_and_update());
        let peers = Peers {
            has_layout: current.layout.is_some(),
            members: &current.addresses,
            linked: &current.linked,
            waking: &current.waking,
        };
        for (address, expected) in dialler.take_due(now, peers) {
            let transport = transport.clone();
            let to = address.clone();
            let dial = async move { transport.dial_with(Trust::Address, &to, expected).await };
            dials.push(tokio::spawn(dial).map(move |ended| (address, ended)));
        }

        // Wait until a dial ends. After a change or at the deadline, other dials may be due.
        let (address, ended) = tokio::select! {
            // An error means that the driver has stopped.
            changed = status.changed() => if changed.is_ok() { continue } else { return },
            () = sleep_until(clock.instant(dialler.next_deadline(now)).into()) => continue,
            Some(ended) = dials.next() => ended,
        };

        let result = ended.unwrap_or_else(|error| {
            Err(DialError::Unreachable(format!("dialling failed: {error}")))
        });
        let (outcome, refusal) = outcome_and_refusal(&result);
        lock(&transport.refusals).on_dialled(Instant::now(), &address, refusal);

        let is_first_failure = dialler.on_ended(clock.mono(), &address, outcome);
        if let Err(error) = result {
            log_failed_dial(&error, is_first_failure);
        }
    }
}

/// What the dialler learns from a dial, and the reason if the operator must fix something. The node's status shows that
/// reason. It also shows an unknown host name, although the dialler only treats that address as unreachable.
fn outcome_and_refusal(result: &Result<Hello, DialError>) -> (DialOutcome, Option<&str>) {
    match result {
        Ok(hello) => (DialOutcome::Answered(hello.node), None),
        Err(DialError::NoSuchName(reason)) => (DialOutcome::Unreachable, Some(reason.as_str())),
        Err(DialError::Unreachable(_) | DialError::NotListening(_) | DialError::Reset(_)) => {
            (DialOutcome::Unreachable, None)
        }
        Err(DialError::Refused(reason)) => (DialOutcome::Refused, Some(reason.as_str())),
        Err(DialError::Myself) => (DialOutcome::Myself, None),
    }
}

/// Logs why a dial has failed. Only the first failure of a series goes above the debug level.
fn log_failed_dial(error: &DialError, is_first_failure: bool) {
    match error {
        DialError::Myself => debug!("{error}"),
        _ if !is_first_failure => debug!("{error}"),
        DialError::Refused(reason) => warn!("{reason}; still trying"),
        _ => info!("{error}; still trying"),
    }
}

/// Tests, one member at a time, whether the members answer at their addresses. The core's [`AddressCheck`] chooses the
/// member, and keeps the results. This never ends.
pub(crate) async fn keep_checking_addresses(transport: Transport) {
    let mut check = AddressCheck::default();
    loop {
        sleep(duration(AddressCheck::PAUSE)).await;
        let status = transport.handle.status();
        let Some(layout) = &status.layout else { continue };
        if !status.is_member() {
            continue;
        }

        let target = check.target(status.hello.node, layout, status.linked.values());
        if let Some((member, address)) = target {
            let answering = transport.who_is_at(address).await;
            check.on_ended(member, answering.map(|replica| replica.node));
        }
        // Publish a copy of the results to the rest of the transport.
        *lock(&transport.address_check) = check;
    }
}

fn message_of(out: SentFrame) -> Message {
    match out {
        SentFrame::Binary(bytes) => Message::Binary(bytes),
        SentFrame::Ping(number) => Message::Ping(ping_payload(number)),
        SentFrame::Close(reason) => Message::Close(Some(CloseFrame {
            code: CloseCode::from(reason as u16),
            reason: reason.text().into(),
        })),
    }
}

fn frame_of(message: Message) -> ReceivedFrame {
    match message {
        Message::Binary(bytes) => ReceivedFrame::Binary(bytes),
        Message::Text(_) => ReceivedFrame::Text,
        Message::Close(frame) => {
            ReceivedFrame::Close(frame.and_then(|frame| CloseReason::of_code(frame.code.into())))
        }
        Message::Pong(payload) => pong(&payload),
        Message::Ping(_) | Message::Frame(_) => ReceivedFrame::Ping,
    }
}

impl fmt::Display for DialError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoSuchName(reason)
            | Self::Unreachable(reason)
            | Self::NotListening(reason)
            | Self::Reset(reason)
            | Self::Refused(reason) => f.write_str(reason),
            Self::Myself => f.write_str("this is the address of the node itself"),
        }
    }
}
