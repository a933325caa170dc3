//! Finds out whether an accepted connection uses TLS, and carries out the handshake if so.
//!
//! Clients and other nodes share one port. A [`Wire`] wraps the TCP stream, and looks at its first byte when it is
//! first read. If that begins TLS, the protocol that the peer asks for (ALPN) shows whether the peer is a node. A node
//! must prove that it knows the cluster secret, whereas a client gets this node's certificate. The result is the
//! connection's [`Channel`], by which later code decides what the peer may do.

use std::future::Future;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use rustls::ServerConfig;
use rustls::server::Acceptor;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::time::timeout;
use tokio_rustls::LazyConfigAcceptor;
use tokio_rustls::server::TlsStream;

use super::certificate::ClientCertificate;
use super::secret::LINK_PROTOCOL;
use super::{Key, Security, tls_error};
use crate::server::link::ReadMarker;

/// The first byte of a TLS handshake. No HTTP request begins with it.
const TLS_FIRST_BYTE: u8 = 22;

/// How long a handshake may take.
const HANDSHAKE_WAIT: Duration = Duration::from_secs(10);

/// The fatal TLS alert `handshake_failure`, sent when a handshake cannot succeed.
///
/// The bytes are: the record type "alert" (21), the version (3, 3), the length (0, 2), "fatal" (2), and the code (40).
const HANDSHAKE_FAILURE: [u8; 7] = [21, 3, 3, 0, 2, 2, 40];

/// How a connection is protected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Channel {
    /// Not protected.
    Plain,
    /// Protected by this node's certificate. The client may have shown one, too.
    Client(Option<ClientCertificate>),
    /// Protected by the cluster secret. The peer has authenticated with this key.
    Link(Key),
}

/// A socket with or without TLS. [`ReadMarker`] is the TCP stream, with a flag that each read sets.
pub(crate) enum Wire {
    /// The protocol is not known yet.
    Opening(Pin<Box<dyn Future<Output = io::Result<Self>> + Send>>),
    /// Without TLS.
    Plain(ReadMarker),
    /// With TLS.
    Secure(Box<TlsStream<ReadMarker>>),
}

impl Wire {
    /// Detects the protocol at the first read. `set_channel` gets the result before any byte is returned.
    pub(crate) fn new(
        stream: ReadMarker,
        from: SocketAddr,
        security: Arc<Security>,
        set_channel: impl FnOnce(Channel) + Send + 'static,
    ) -> Self {
        Self::Opening(Box::pin(async move {
            let mut first = [0];
            // `peek` leaves the byte in the socket, for TLS or HTTP to read.
            let peeked = stream.stream.peek(&mut first).await?;
            let begins_tls = peeked > 0 && first[0] == TLS_FIRST_BYTE;
            if !begins_tls {
                set_channel(Channel::Plain);
                return Ok(Self::Plain(stream));
            }

            let Ok(opened) = timeout(HANDSHAKE_WAIT, security.shake_hands(stream, from)).await
            else {
                return Err(io::ErrorKind::TimedOut.into());
            };
            let (channel, stream) = opened?;
            set_channel(channel);
            Ok(Self::Secure(Box::new(stream)))
        }))
    }

    /// Whether the protocol is still unknown, because nothing was read yet.
    pub(crate) fn is_opening(&self) -> bool {
        matches!(self, Self::Opening(_))
    }

    /// The socket, once its protocol is known.
    pub(crate) fn poll_open(
        &mut self,
        context: &mut Context<'_>,
    ) -> Poll<io::Result<Pin<&mut (dyn Socket + Send)>>> {
        if let Self::Opening(opening) = self {
            *self = ready!(opening.as_mut().poll(context))?;
        }
        match self {
            Self::Plain(stream) => Poll::Ready(Ok(Pin::new(stream))),
            Self::Secure(stream) => Poll::Ready(Ok(Pin::new(stream))),
            Self::Opening(_) => Poll::Pending,
        }
    }
}

/// A byte stream in both directions.
pub(crate) trait Socket: AsyncRead + AsyncWrite + Unpin {}

impl<T: AsyncRead + AsyncWrite + Unpin> Socket for T {}

impl Security {
    /// Accepts TLS: with the cluster secret if the peer is a node, and otherwise with the certificate.
    async fn shake_hands(
        &self,
        stream: ReadMarker,
        from: SocketAddr,
    ) -> io::Result<(Channel, TlsStream<ReadMarker>)> {
        // Read only the peer's first message, because the choice of the configuration depends on it.
        let mut start = LazyConfigAcceptor::new(Acceptor::default(), stream).await?;
        let is_node = start
            .client_hello()
            .alpn()
            .is_some_and(|mut protocols| protocols.any(|protocol| protocol == LINK_PROTOCOL));

        let config = match self.config_for(is_node) {
            Ok(config) => config,
            Err(reason) => {
                self.audit_log.refused(from.ip(), reason);
                start.io.write_all(&HANDSHAKE_FAILURE).await?;
                return Err(io::Error::other(reason));
            }
        };

        let stream = start.into_stream(config).await.inspect_err(|error| {
            // An error of TLS itself, unlike one of the network, means that the two nodes' keys do not match.
            if is_node && tls_error(error).is_some() {
                let reason = "a node uses a different cluster secret; start all nodes with the same --secret-file";
                self.audit_log.refused(from.ip(), reason);
            }
        })?;

        let (_, session) = stream.get_ref();
        let chain = session.peer_certificates();
        let channel = if is_node {
            // A peer without a key has proved nothing, so it counts as an anonymous client.
            Key::of_peer(chain).map_or(Channel::Client(None), Channel::Link)
        } else {
            Channel::Client(chain.and_then(ClientCertificate::of))
        };
        Ok((channel, stream))
    }

    /// The TLS configuration for a node or a client. The error says why there is none.
    fn config_for(&self, is_node: bool) -> Result<Arc<ServerConfig>, &'static str> {
        if is_node {
            let ring = self.key_ring().ok_or(
                "another node is using a cluster secret, but this one has none; start this node with the same --secret-file",
            )?;
            Ok(Arc::clone(&ring.server))
        } else {
            self.certificate().ok_or(
                "a client is using TLS, but this node has no certificate; start the node with --tls-cert and --tls-key, or use http://",
            )
        }
    }
}
