//! The dialling side of links: dials members without a link and, at first, the seed addresses.
//!
//! An address that does not answer is dialled again after a pause that doubles up to [`PAUSE_MAX`]. The
//! pauses have jitter, so that nodes that started together do not keep dialling at the same moments.

use std::collections::{BTreeMap, BTreeSet};
use std::future::ready;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use std::{fmt, io};

use bytes::Bytes;
use futures_util::{SinkExt, StreamExt};
use kv_core::model::id::{NodeId, Replica};
use kv_core::model::message::Hello;
use kv_core::model::time::Micros;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::task::{self, JoinSet};
use tokio::time::{Instant, timeout};
use tokio_rustls::TlsConnector;
use tokio_tungstenite::tungstenite::http::StatusCode;
use tokio_tungstenite::tungstenite::protocol::frame::coding::CloseCode;
use tokio_tungstenite::tungstenite::protocol::{CloseFrame, WebSocketConfig};
use tokio_tungstenite::tungstenite::{self, Message};
use tokio_tungstenite::{WebSocketStream, client_async_with_config};
use tracing::{debug, info, warn};

use super::handshake::{WHO, receive};
use super::{ConnectionError, Frame, Out, READ_BYTES, Transport, Trust};
use crate::server::driver::{Control, PublishedState};
use crate::server::link::{CloseReason, FRAME_BYTES_MAX, LINK, tune};
use crate::server::secure::{Key, tls_error};

/// How long a dial may take until the WebSocket connection is open.
const DIAL_WAIT: Duration = Duration::from_secs(3);
/// The pause before the first dial of an address.
const FIRST_PAUSE: Duration = Duration::from_millis(20);
/// The same pause if the other node is about to dial, too, so that the dials rarely [cross](super::simultaneous_dials).
const YIELDING_PAUSE: Duration = Duration::from_millis(250);
/// The pause after the first failed dial.
const PAUSE_MIN: Duration = Duration::from_millis(100);
/// The longest pause between two dials.
const PAUSE_MAX: Duration = Duration::from_secs(2);
/// The same for an address that does not answer, so that a node which starts there is found within [`LINKED_WITHIN`].
const SILENT_PAUSE_MAX: Duration = Duration::from_millis(400);
/// In a large cluster, that pause is this long for each member instead. One of them still dials in time.
const SILENT_PAUSE_EACH: Duration = Duration::from_millis(40);
/// How long running members need to link to a node that starts: a pause with its jitter, and a handshake.
pub(crate) const LINKED_WITHIN: Micros = Micros::from_millis(800);

/// How long a link must last before the pauses start small again.
const STABLE_AFTER: Duration = Duration::from_secs(5);

/// Why a dial did not lead to a link. Nothing was changed.
#[derive(Debug)]
pub(crate) enum DialError {
    /// No answer.
    Unreachable(String),
    /// There is an answer, but not from a node that this one can link to.
    Refused(String),
    /// The address is that of this node.
    Myself,
}

impl Transport {
    /// Dials an address that a client has named. The connection becomes a link unless there is already one to that
    /// node. Returns the hello of the node that answers.
    pub(crate) async fn dial(&self, address: &str) -> Result<Hello, DialError> {
        self.dial_with(Trust::None, address, None).await
    }

    /// Like [`Self::dial`]. If `expected` is given, any other node is refused.
    async fn dial_with(
        &self,
        trust: Trust,
        address: &str,
        expected: Option<NodeId>,
    ) -> Result<Hello, DialError> {
        let result = self.dial_once(trust, address, expected).await;
        if result.is_err() {
            self.counters.dials_failed.fetch_add(1, Ordering::Relaxed);
            if let Some(member) = expected {
                self.handle.control(Control::DialFailed(member));
            }
        }
        result
    }

    async fn dial_once(
        &self,
        trust: Trust,
        address: &str,
        expected: Option<NodeId>,
    ) -> Result<Hello, DialError> {
        let late =
            |_| DialError::Unreachable(format!("{address} did not answer within {DIAL_WAIT:?}"));
        let (socket, key) = timeout(DIAL_WAIT, self.connect(address)).await.map_err(late)??;
        let own = self.handle.status().hello.node;
        let turn = self.greeter.turn(expected.unwrap_or(own)).await;
        let status = self.handle.status();
        if let Some(member) = expected.filter(|it| turn.is_some() && !status.waking.contains(it))
            && let Some(hello) = status.linked.get(&member)
        {
            // The member's own dial has come first.
            return Ok(hello.clone());
        }
        let trust = key.map_or(trust, Trust::Secret);
        let (sink, stream) = socket.split();
        let mut stream =
            stream.map(|message| message.map(frame).map_err(|error| super::error_of(&error)));
        let mut sink = sink
            .sink_map_err(|error| error.to_string())
            .with(|out| ready(Ok::<_, String>(message(out))));
        let (peer, process) = match self.greeter.greet(address, &mut sink, &mut stream).await {
            Ok(greeted) => greeted,
            Err(ConnectionError::Myself) => return Err(DialError::Myself),
            Err(error @ ConnectionError::Lost(_)) => return Err(closed(address, &error)),
            Err(error) => {
                self.report(address, &trust, &error);
                return Err(DialError::Refused(format!("{address}: {error}")));
            }
        };
        if expected.is_some_and(|expected| expected != peer.node) {
            let message = format!("{address} now belongs to another node, {:?}", peer.name);
            return Err(DialError::Refused(message));
        }
        if let Some(running) = self.offer((&peer, process), trust, Some(address), &mut sink).await {
            let transport = self.clone();
            tokio::spawn(async move { transport.run(running, sink, stream).await });
        }
        Ok(peer)
    }

    /// The node that answers at an address, if any. This makes no link, so it disturbs none.
    pub(super) async fn who_is_at(&self, address: &str) -> Option<Replica> {
        let asking = async {
            let (mut socket, _) = self.connect(address).await.ok()?;
            socket.send(Message::Binary(Bytes::from_static(WHO))).await.ok()?;
            let mut stream =
                socket.map(|message| message.map(frame).map_err(|error| super::error_of(&error)));
            Some(receive(&mut stream).await.ok()?.0.replica())
        };
        timeout(DIAL_WAIT, asking).await.ok()?
    }

    /// Opens a WebSocket connection for a link. If the cluster has a secret, also returns the key that the
    /// peer has authenticated with.
    async fn connect(
        &self,
        address: &str,
    ) -> Result<(WebSocketStream<Box<dyn Wire>>, Option<Key>), DialError> {
        if self.handle.status().requires_tokens() && self.security.key_ring().is_none() {
            return Err(DialError::Refused(
                "this cluster has users, so its nodes need the cluster secret; start this node with --secret-file".into(),
            ));
        }
        let unreachable =
            |error| DialError::Unreachable(format!("{address} cannot be reached: {error}"));
        let stream = match self.relay {
            None => TcpStream::connect(address).await.map_err(unreachable)?,
            Some(relay) => {
                let mut stream = TcpStream::connect(relay).await.map_err(unreachable)?;
                stream.write_all(format!("{address}\n").as_bytes()).await.map_err(unreachable)?;
                stream.read_u8().await.map_err(unreachable)?;
                stream
            }
        };
        tune(&stream);
        let (stream, key): (Box<dyn Wire>, _) = match self.security.key_ring() {
            None => (Box::new(stream), None),
            Some(ring) => {
                let name = ServerName::IpAddress(IpAddr::V4(Ipv4Addr::LOCALHOST).into());
                let secured = TlsConnector::from(Arc::clone(&ring.client)).connect(name, stream);
                let secured =
                    secured.await.map_err(|error| authentication_error(address, &error))?;
                let key = Key::of_peer(secured.get_ref().1.peer_certificates());
                (Box::new(secured), key)
            }
        };
        let config = WebSocketConfig::default()
            .max_message_size(Some(FRAME_BYTES_MAX))
            .max_frame_size(Some(FRAME_BYTES_MAX))
            .read_buffer_size(READ_BYTES);
        let url = format!("ws://{address}{LINK}");
        match client_async_with_config(url, stream, Some(config)).await {
            Ok((socket, _)) => Ok((socket, key)),
            Err(tungstenite::Error::Io(error)) => Err(authentication_error(address, &error)),
            Err(tungstenite::Error::Http(answer)) if answer.status() == StatusCode::FORBIDDEN => {
                Err(DialError::Refused(format!(
                    "{address} refuses links without the cluster secret; start both nodes with the same --secret-file"
                )))
            }
            Err(error) => Err(DialError::Refused(format!(
                "{address} is not a kv node ({error}); check the address"
            ))),
        }
    }
}

/// A byte stream, with or without TLS.
trait Wire: AsyncRead + AsyncWrite + Unpin + Send {}

impl<T: AsyncRead + AsyncWrite + Unpin + Send> Wire for T {}

fn closed(address: &str, error: &dyn fmt::Display) -> DialError {
    DialError::Unreachable(format!("{address} closed the connection: {error}"))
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
        _ => return closed(address, error),
    };
    DialError::Refused(format!("{address} {reason}"))
}

/// Keeps links to the other members and, while there are none, to the nodes at `seeds`. Ends with the
/// driver.
pub(crate) async fn keep_dialling(transport: Transport, seeds: Vec<String>) {
    let mut status = transport.handle.status_watch();
    let mut targets: BTreeMap<String, Target> = BTreeMap::new();
    let mut dials = JoinSet::new();
    let mut is_starting = true;
    loop {
        let now = Instant::now();
        let current = Arc::clone(&status.borrow_and_update());
        let wanted = wanted(&current, &seeds, &targets);
        targets.retain(|address, target| wanted.contains_key(address) || target.is_remembered(now));
        for (address, expected) in wanted {
            // Nodes that start together should not dial each other at the same moment, but messages that wait
            // for a dormant link are urgent.
            let is_urgent = expected.is_some_and(|node| current.waking.contains(&node));
            // Two running nodes learn of each other, or of a lost link, at the same moment.
            let yields = !is_starting && expected.is_some_and(|node| node < current.hello.node);
            let pause = if yields { YIELDING_PAUSE } else { FIRST_PAUSE };
            let first = || if is_urgent { now } else { now + with_jitter(pause) };
            let target = targets
                .entry(address.clone())
                .or_insert_with(|| Target::new(seeds.contains(&address), first()));
            if target.dial.is_some() || target.next > now || target.is_self {
                continue;
            }
            let transport = transport.clone();
            let dial = dials.spawn(async move {
                transport.dial_with(Trust::Address, &address, expected).await
            });
            target.dial = Some(dial.id());
        }
        is_starting = false;
        let next = targets.values().filter(|target| target.dial.is_none() && target.next > now);
        let next = next.map(|target| target.next).min().unwrap_or_else(|| now + PAUSE_MAX);
        tokio::select! {
            changed = status.changed() => if changed.is_err() { return },
            Some(ended) = dials.join_next_with_id() => {
                let (dial, result) = ended.unwrap_or_else(|error| {
                    // Resolving a name takes a thread, which the system may refuse.
                    (error.id(), Err(DialError::Unreachable(format!("dialling failed: {error}"))))
                });
                let target = targets.values_mut().find(|target| target.dial == Some(dial));
                if let Some(target) = target {
                    target.dialled(result, current.addresses.len() as u32);
                }
            }
            () = tokio::time::sleep_until(next) => {}
        }
    }
}

/// The addresses to dial, each with the node expected there, if that is known.
fn wanted(
    status: &PublishedState,
    seeds: &[String],
    targets: &BTreeMap<String, Target>,
) -> BTreeMap<String, Option<NodeId>> {
    let mut wanted = BTreeMap::new();
    // A member without any link may find the others at the seed addresses.
    if status.layout.is_none() || status.linked.is_empty() {
        let linked: BTreeSet<&str> =
            status.linked.values().map(|hello| hello.address.as_str()).collect();
        for seed in seeds {
            let found = targets.get(seed).and_then(|target| target.node);
            let is_linked = linked.contains(seed.as_str())
                || found.is_some_and(|node| status.linked.contains_key(&node));
            if !is_linked {
                wanted.insert(seed.clone(), None);
            }
        }
    }
    for (node, address) in &status.addresses {
        if !status.linked.contains_key(node) || status.waking.contains(node) {
            wanted.insert(address.clone(), Some(*node));
        }
    }
    wanted
}

/// The state of dialling an address.
struct Target {
    /// Whether this is a seed address, which is never forgotten.
    is_seed: bool,
    /// The dial in progress.
    dial: Option<task::Id>,
    /// Whether the address is that of this node, so that dialling it is useless.
    is_self: bool,
    /// When to dial again.
    next: Instant,
    /// The pause after the next failure.
    pause: Duration,
    /// The last node that answered.
    node: Option<NodeId>,
    /// When it answered.
    linked: Option<Instant>,
}

impl Target {
    fn new(is_seed: bool, next: Instant) -> Self {
        Self {
            is_seed,
            dial: None,
            is_self: false,
            next,
            pause: PAUSE_MIN,
            node: None,
            linked: None,
        }
    }

    /// Whether the entry is still needed while the address need not be dialled.
    fn is_remembered(&self, now: Instant) -> bool {
        self.dial.is_some()
            || self.is_seed
            || self.linked.is_some_and(|linked| now - linked <= STABLE_AFTER)
    }

    fn dialled(&mut self, result: Result<Hello, DialError>, members: u32) {
        if matches!(result, Err(DialError::Unreachable(_))) {
            self.pause = self.pause.min(SILENT_PAUSE_MAX.max(SILENT_PAUSE_EACH * members));
        }
        self.dial = None;
        let first = self.pause == PAUSE_MIN;
        let now = Instant::now();
        self.next = now + with_jitter(self.pause);
        self.pause = (self.pause * 2).min(PAUSE_MAX);
        match result {
            Ok(hello) => {
                self.node = Some(hello.node);
                // A link that breaks again at once does not count as a success.
                if self.linked.is_none_or(|before| now - before > STABLE_AFTER) {
                    self.pause = PAUSE_MIN;
                }
                self.linked = Some(now);
            }
            Err(DialError::Myself) => self.is_self = true,
            Err(DialError::Unreachable(reason)) if first => info!("{reason}; still trying"),
            Err(DialError::Refused(reason)) if first => warn!("{reason}; still trying"),
            Err(DialError::Unreachable(reason) | DialError::Refused(reason)) => debug!("{reason}"),
        }
    }
}

/// A random duration between 75 % and 125 % of a pause.
fn with_jitter(pause: Duration) -> Duration {
    // If the system has no random numbers, there is no jitter.
    let random = getrandom::u32().unwrap_or_default();
    pause * 3 / 4 + pause / 2 * (random % 1_000) / 1_000
}

fn message(out: Out) -> Message {
    match out {
        Out::Binary(bytes) => Message::Binary(bytes),
        Out::Ping(number) => Message::Ping(Bytes::copy_from_slice(&number.to_be_bytes())),
        Out::Close(reason) => Message::Close(Some(CloseFrame {
            code: CloseCode::from(reason as u16),
            reason: reason.text().into(),
        })),
    }
}

fn frame(message: Message) -> Frame {
    match message {
        Message::Binary(bytes) => Frame::Binary(bytes),
        Message::Text(_) => Frame::Text,
        Message::Close(frame) => {
            Frame::Close(frame.and_then(|frame| CloseReason::of_code(frame.code.into())))
        }
        Message::Pong(payload) => super::pong(&payload),
        Message::Ping(_) | Message::Frame(_) => Frame::Ping,
    }
}

impl fmt::Display for DialError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unreachable(reason) | Self::Refused(reason) => f.write_str(reason),
            Self::Myself => f.write_str("this is the address of the node itself"),
        }
    }
}
