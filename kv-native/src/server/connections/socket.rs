//! The listening addresses, and the sockets of accepted connections.

use std::future::Future;
use std::io::{self, ErrorKind, IoSlice};
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use axum::extract::connect_info::Connected;
use axum::serve::{IncomingStream, Listener};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpListener;
use tokio::time::{Sleep, sleep};
use tracing::warn;

use super::{Connection, Connections};
use crate::server::secure::{Reach, Security, Wire};

/// The pause before the next attempt when no file descriptor is free.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// A listener that keeps to the limits on connections.
#[derive(Debug)]
pub(crate) struct LimitedListener {
    listener: TcpListener,
    connections: Arc<Connections>,
    security: Arc<Security>,
}

/// The other end of a connection.
#[derive(Clone, Debug)]
pub(crate) struct Peer {
    /// The address it connects from.
    pub(crate) address: SocketAddr,
    /// How far away that address is.
    pub(crate) reach: Reach,
    /// The connection it uses.
    pub(crate) connection: Arc<Connection>,
}

/// A socket that can be closed from outside, and that fails when the peer stops reading.
pub(crate) struct Socket {
    wire: Wire,
    reach: Reach,
    connection: Arc<Connection>,
    /// When the pending write fails, unless something is written before then; `None` while none is pending.
    stalled: Option<Pin<Box<Sleep>>>,
}

impl LimitedListener {
    /// Accepts connections on a listener, within the limits.
    pub(crate) fn new(
        listener: TcpListener,
        connections: &Arc<Connections>,
        security: &Arc<Security>,
    ) -> Self {
        let (connections, security) = (Arc::clone(connections), Arc::clone(security));
        Self { listener, connections, security }
    }
}

impl Listener for LimitedListener {
    type Io = Socket;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (Socket, SocketAddr) {
        let mut logged = false;
        loop {
            match self.listener.accept().await {
                Ok((stream, address)) => {
                    if let Some(connection) = self.connections.open() {
                        // Answers are small and clients wait for them, so they must not be held back to
                        // fill a packet.
                        let _ = stream.set_nodelay(true);
                        // A client that dials an address of its own machine connects from that same
                        // address.
                        let is_own = stream.local_addr().is_ok_and(|own| own.ip() == address.ip());
                        let reach = if is_own { Reach::Loopback } else { Reach::of(address.ip()) };
                        let opened = Arc::clone(&connection);
                        let set_channel = move |channel| drop(opened.channel.set(channel));
                        let wire =
                            Wire::new(stream, address, Arc::clone(&self.security), set_channel);
                        return (Socket { wire, reach, connection, stalled: None }, address);
                    }
                }
                // This concerns only the peer.
                Err(error) if error.kind() == ErrorKind::ConnectionAborted => {}
                Err(error) => {
                    let closed = self.connections.close_longest_idle();
                    if !logged {
                        warn!(
                            closed,
                            "cannot accept a connection: {error}; waiting for another one to close"
                        );
                    }
                    logged = true;
                    sleep(ACCEPT_PAUSE).await;
                }
            }
        }
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.listener.local_addr()
    }
}

impl Connected<IncomingStream<'_, LimitedListener>> for Peer {
    fn connect_info(stream: IncomingStream<'_, LimitedListener>) -> Self {
        let socket = stream.io();
        let connection = Arc::clone(&socket.connection);
        Self { address: *stream.remote_addr(), reach: socket.reach, connection }
    }
}

impl Socket {
    /// Passes on the result of a write, or fails if nothing could be written for too long.
    fn unless_stalled<T>(
        &mut self,
        context: &mut Context<'_>,
        written: Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        if written.is_ready() {
            self.stalled = None;
            return written;
        }
        let most = self.connection.all.limits.idle;
        let stalled = self.stalled.get_or_insert_with(|| Box::pin(sleep(most)));
        stalled.as_mut().poll(context).map(|()| Err(ErrorKind::TimedOut.into()))
    }
}

impl AsyncRead for Socket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let closer = &self.connection.closer;
        closer.reader.register(context.waker());
        if closer.closed.load(Ordering::Acquire) {
            // As if the peer had closed the connection.
            return Poll::Ready(Ok(()));
        }
        ready!(self.wire.poll_open(context))?.poll_read(context, buffer)
    }
}

impl AsyncWrite for Socket {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let written = ready!(self.wire.poll_open(context))?.poll_write(context, bytes);
        self.unless_stalled(context, written)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = ready!(self.wire.poll_open(context))?.poll_write_vectored(context, slices);
        self.unless_stalled(context, written)
    }

    fn is_write_vectored(&self) -> bool {
        true // Plain and TLS sockets both are.
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.wire.is_opening() {
            return Poll::Ready(Ok(())); // Nothing was written yet.
        }
        ready!(self.wire.poll_open(context))?.poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.wire.is_opening() {
            return Poll::Ready(Ok(())); // The socket closes when it is dropped.
        }
        ready!(self.wire.poll_open(context))?.poll_shutdown(context)
    }
}
