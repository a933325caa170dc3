//! Accepts connections, and serves HTTP/1 and HTTP/2 on them, for a node or a proxy.
//!
//! Each connection gets a task. That task waits until [`Connections`] has a place for it, and then passes each request
//! to the [`Handler`]. This replaces `axum::serve`, which cannot limit buffers and headers.

use std::convert::Infallible;
use std::error::Error;
use std::future::poll_fn;
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::body::Body;
use axum::extract::Request;
use axum::response::Response;
use futures_util::future::BoxFuture;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::server::conn::auto::Builder;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch::Receiver;
use tokio::task::{JoinSet, yield_now};
use tokio::time::sleep;
use tracing::warn;

use super::gathering::Gathering;
use super::socket::{Peer, Socket};
use super::streams::Unstarted;
use super::{Connection, Connections};
use crate::server::limits::Cause;
use crate::server::secure::Security;

/// The most bytes of a request's line and headers. The longest causal context fits.
pub(super) const HEAD_BYTES: u32 = 40 << 10;

/// The pause before the next attempt when no file descriptor is free.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// The shortest time between two log lines about a failure to accept a connection.
const LOG_INTERVAL: Duration = Duration::from_secs(60);

/// How many connections are accepted before other tasks may run.
const ACCEPTED_AT_ONCE: u64 = 16;

/// Answers requests.
pub(crate) type Handler = Arc<dyn Fn(Peer, Request) -> BoxFuture<'static, Response> + Send + Sync>;

/// Serves until `close` becomes true, and then until the open requests are answered and the WebSockets of clients
/// are closed.
pub(crate) async fn serve(
    listener: TcpListener,
    connections: Arc<Connections>,
    security: Arc<Security>,
    handler: Handler,
    close: Receiver<bool>,
) {
    let mut tasks = JoinSet::new();
    let mut closing = pin!(until_closing(close.clone()));
    let mut failure_logged_at = None;
    let mut accepted = 0_u64;

    loop {
        tokio::select! {
            () = &mut closing => break,
            // Collect the tasks that have ended, so that the set does not grow.
            Some(_) = tasks.join_next() => {}
            (stream, address) = accept(&listener, &connections, &mut failure_logged_at) => {
                let connections = Arc::clone(&connections);
                let security = Arc::clone(&security);
                let handler = Arc::clone(&handler);
                let close = close.clone();
                tasks.spawn(async move {
                    let admitted = Socket::new(stream, address, &connections, &security).await;
                    if let Some((socket, peer)) = admitted {
                        // The future is boxed, so that a connection is small while it waits for a place.
                        Box::pin(serve_connection(socket, peer, handler, close)).await;
                    }
                });

                // Let the new tasks run. They take their places and may close other connections, which frees file
                // descriptors before this loop takes more.
                accepted += 1;
                if accepted.is_multiple_of(ACCEPTED_AT_ONCE) {
                    yield_now().await;
                }
            }
        }
    }

    drop(listener);
    while tasks.join_next().await.is_some() {}
    // A WebSocket outlives the task of its connection. Each holds a receiver of `web_sockets`, so wait until none is
    // left.
    connections.web_sockets.closed().await;
}

/// Accepts the next connection. A failure usually means that no file descriptor is free, so an idle connection is
/// closed before the next attempt.
async fn accept(
    listener: &TcpListener,
    connections: &Connections,
    failure_logged_at: &mut Option<Instant>,
) -> (TcpStream, SocketAddr) {
    loop {
        match listener.accept().await {
            Ok(accepted) => return accepted,
            // The peer has given up before it was accepted. The listener is fine, so try again at once.
            Err(error) if error.kind() == ErrorKind::ConnectionAborted => {}
            Err(error) => {
                let closed = connections.close_one();
                if failure_logged_at.is_none_or(|at| LOG_INTERVAL <= at.elapsed()) {
                    *failure_logged_at = Some(Instant::now());
                    warn!(
                        closed,
                        "cannot accept a connection: {error}; waiting for another one to close"
                    );
                }
                sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}

/// Serves the requests of one connection. Once `close` becomes true, it only answers those that are open.
async fn serve_connection(socket: Socket, peer: Peer, handler: Handler, close: Receiver<bool>) {
    let connection = Arc::clone(&peer.connection);
    let service = service_fn(move |request: Request<_>| {
        // The request counts as unstarted until its future is first polled. While many requests are unstarted, the
        // connection reads no further ones.
        let unstarted = Unstarted::on(&peer.connection);
        let response = handler(peer.clone(), request.map(Body::new));
        async move {
            drop(unstarted);
            Ok::<_, Infallible>(response.await)
        }
    });

    let mut builder = Builder::new(TokioExecutor::new());
    builder.http1().max_buf_size(HEAD_BYTES as usize);
    builder
        .http2()
        .max_concurrent_streams(
            u32::try_from(connection.all.limits.streams_max()).unwrap_or(u32::MAX),
        )
        .max_header_list_size(HEAD_BYTES)
        .max_send_buf_size(HEAD_BYTES as usize);

    // `Gathering` lets several small answers share one system call.
    let socket = TokioIo::new(Gathering::new(socket));
    let mut serving = pin!(builder.serve_connection_with_upgrades(socket, service));
    let result = tokio::select! {
        biased;
        result = poll_in_chunks(serving.as_mut(), &connection) => result,
        // The client has left in the middle of a body.
        () = connection.abandoned.notified() => return,
        () = until_closing(close) => {
            serving.as_mut().graceful_shutdown();
            poll_in_chunks(serving, &connection).await
        }
    };

    // The HTTP library refuses oversized headers itself, without calling the handler. So that refusal is counted here.
    let is_too_large = |error: Box<dyn Error + Send + Sync>| {
        error.downcast_ref().is_some_and(hyper::Error::is_parse_too_large)
    };
    if result.is_err_and(is_too_large) {
        connection.all.limits.refusals.count(Cause::Headers, &connection.address);
    }
}

/// Polls the future that serves a connection.
///
/// With HTTP/2, the socket stops after each [chunk](super::backlogs) of input, so that unread frames cannot pile up in
/// the HTTP library. This loop then moves those frames into buffers, begins the next chunk, and polls again.
async fn poll_in_chunks<T>(
    mut serving: Pin<&mut (dyn Future<Output = T> + Send)>,
    connection: &Connection,
) -> T {
    poll_fn(|context| {
        loop {
            let served = serving.as_mut().poll(context);
            if served.is_ready() || connection.backlogs.rest_of_chunk() > 0 {
                return served;
            }
            connection.backlogs.begin_next_chunk();
        }
    })
    .await
}

/// Completes when the server is told to close.
async fn until_closing(mut close: Receiver<bool>) {
    // An error means that the sender was dropped, because the process ends.
    let _ = close.wait_for(|closing| *closing).await;
}
