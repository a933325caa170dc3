//! The socket of an accepted connection, as the HTTP library sees it, and the [`Peer`] that handlers see.
//!
//! The library owns the socket, so the server's limits act through its reads and writes. A read reports the end of the
//! input once the server wants the connection closed. With HTTP/2, a read also pauses while the server is behind with
//! the requests that it has taken in. A write fails if the peer has taken nothing for too long.

use std::io::{self, ErrorKind, IoSlice};
use std::net::SocketAddr;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::{Instant, Sleep, sleep};

use super::gathering::Multiplexed;
use super::streams::{UnsentRefusal, Unstarted};
use super::{Connection, Connections, NO_TIME};
use crate::server::limits::{Cause, Client};
use crate::server::link::{ReadMarker, tune};
use crate::server::secure::{Channel, ClientCertificate, Reach, Security, Wire};

/// For how long a client may read nothing while many answers to refused requests wait for it. No memory is reserved
/// for such answers, so this time is short.
const WAIT_WITH_REFUSALS: Duration = Duration::from_millis(500);

/// The other end of a connection.
#[derive(Clone, Debug)]
pub(crate) struct Peer {
    pub(crate) address: SocketAddr,
    /// Whether that address is on this machine, in a private network, or elsewhere.
    pub(crate) reach: Reach,
    pub(crate) connection: Arc<Connection>,
    /// Whether a browser has opened the connection for a page of another origin, as a WebSocket.
    pub(crate) is_foreign_page: bool,
}

impl Peer {
    /// The certificate that identifies the client. A browser shows the user's certificate for any page that opens a
    /// WebSocket, so the certificate does not count if that page is of another origin.
    pub(crate) fn certificate(&self) -> Option<&ClientCertificate> {
        match self.connection.channel() {
            Channel::Client(certificate) if !self.is_foreign_page => certificate.as_ref(),
            _ => None,
        }
    }
}

/// A socket that can be closed from outside, and that fails when the peer stops reading.
pub(super) struct Socket {
    /// The TCP stream, with or without TLS.
    wire: Wire,
    /// Whether the peer speaks HTTP/2, once it has sent something.
    is_http_2: Option<bool>,
    connection: Arc<Connection>,
    /// When the pending write fails, unless something is written before then; `None` while none is pending.
    write_deadline: Option<Pin<Box<Sleep>>>,
}

impl Socket {
    /// Admits a connection that was just accepted; `None` if there is no room for it.
    pub(super) async fn new(
        stream: TcpStream,
        address: SocketAddr,
        connections: &Arc<Connections>,
        security: &Arc<Security>,
    ) -> Option<(Self, Peer)> {
        let connection =
            connections.open_when_free(Client::at(address.ip()), stream.readable()).await?;
        tune(&stream);

        // A client that dials an address of its own machine connects from that same address.
        let is_own = stream.local_addr().is_ok_and(|own| own.ip() == address.ip());
        let reach = if is_own { Reach::Loopback } else { Reach::of(address.ip()) };

        // Whether the peer uses TLS is known only at the first read, so `Wire` reports it through a callback. That
        // callback stores the answer as the connection's *channel*.
        let for_callback = Arc::clone(&connection);
        let set_channel = move |channel| drop(for_callback.channel.set(channel));
        let stream = ReadMarker { stream, has_read: Arc::clone(&connection.activity.has_read) };
        let wire = Wire::new(stream, address, Arc::clone(security), set_channel);

        let peer =
            Peer { address, reach, connection: Arc::clone(&connection), is_foreign_page: false };
        Some((Self { wire, is_http_2: None, connection, write_deadline: None }, peer))
    }

    /// Whether the server wants the connection closed. Also registers the task, to be woken if that happens later.
    fn is_closed(&self, context: &Context<'_>) -> bool {
        self.connection.activity.task.register(context.waker());
        self.connection.activity.closed.load(Ordering::Relaxed) || self.uses_disabled_http_2()
    }

    /// Whether the peer speaks HTTP/2 while the process refuses that protocol. A node refuses it while it is removed
    /// from its cluster, so that gRPC clients turn to other nodes.
    fn uses_disabled_http_2(&self) -> bool {
        self.is_http_2 == Some(true) && self.connection.all.refuses_http_2.load(Ordering::Relaxed)
    }

    /// Notes bytes that were read. The first ones show the version of HTTP.
    ///
    /// With HTTP/1, bytes on an idle connection begin a request, and start the deadline for its headers. HTTP/2 has no
    /// such deadline, because other frames arrive between requests, too.
    fn note_arrival(&mut self, bytes: &[u8]) {
        let Connection { activity, all, backlogs, .. } = &*self.connection;
        // Every connection of HTTP/2 begins with `PRI * HTTP/2.0`.
        let is_http_2 = *self.is_http_2.get_or_insert_with(|| bytes.starts_with(b"PRI "));
        if is_http_2 {
            backlogs.note_read(bytes.len());
        } else if activity.is_idle() && activity.headers_began_at.load(Ordering::Relaxed) == NO_TIME
        {
            activity.headers_began_at.store(all.now(), Ordering::Relaxed);
        }
    }

    /// Passes on the result of a write, or fails if nothing could be written for too long.
    fn unless_stalled<T>(
        &mut self,
        context: &mut Context<'_>,
        written: Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        if written.is_ready() {
            self.write_deadline = None;
            return written;
        }
        if self.is_closed(context) {
            return Poll::Ready(Err(ErrorKind::ConnectionAborted.into()));
        }

        // The server ends an answer that the client does not read after about the idle timeout. The socket waits twice
        // as long, so that a client which resumes reading can still learn why its answer has ended.
        let wait = 2 * self.connection.all.limits.idle;
        let write_deadline = self.write_deadline.get_or_insert_with(|| Box::pin(sleep(wait)));

        let has_many_refusals = UnsentRefusal::are_many(&self.connection);
        let soon = Instant::now() + WAIT_WITH_REFUSALS;
        if has_many_refusals && soon < write_deadline.deadline() {
            write_deadline.as_mut().reset(soon);
        }
        ready!(write_deadline.as_mut().poll(context));

        let Connection { activity, all, address, .. } = &*self.connection;
        if has_many_refusals {
            let was_open = activity.close();
            if was_open {
                all.limits.refusals.count(Cause::SlowDownload, address);
            }
        }
        Poll::Ready(Err(ErrorKind::TimedOut.into()))
    }
}

impl Multiplexed for Socket {
    fn is_http_2(&self) -> bool {
        self.is_http_2 == Some(true)
    }
}

impl AsyncRead for Socket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.is_closed(context) {
            // As if the peer had closed the connection.
            return Poll::Ready(Ok(()));
        }

        // HTTP/2 is read in chunks of limited size, so that unread frames cannot pile up in the HTTP library.
        let rest_of_chunk = self.connection.backlogs.rest_of_chunk();
        if rest_of_chunk == 0 {
            // No waker is needed: `serve::poll_in_chunks` begins the next chunk, and polls again at once.
            return Poll::Pending;
        }
        if self.is_http_2() && Unstarted::are_many(&self.connection.all) {
            // Let the tasks of earlier requests start before more are read.
            context.waker().wake_by_ref();
            return Poll::Pending;
        }

        let before = buffer.filled().len();
        let bytes_max = if self.is_http_2() { rest_of_chunk as u64 } else { u64::MAX };
        let wire = ready!(self.wire.poll_open(context))?;
        ready!(pin!(wire.take(bytes_max)).poll_read(context, buffer))?;

        self.note_arrival(&buffer.filled()[before..]);
        if self.uses_disabled_http_2() {
            // The bytes are discarded, so that the client does not see the connection succeed, even briefly.
            buffer.set_filled(before);
        }
        Poll::Ready(Ok(()))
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
