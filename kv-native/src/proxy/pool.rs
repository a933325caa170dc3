//! Sends the proxy's requests to one server, and keeps the HTTP connections open for later requests.
//!
//! Each server has its own pool, so a request needs neither a URL nor a lookup. A general-purpose client spent a
//! large part of the proxy's processor time on those.

use std::collections::VecDeque;
use std::error::Error;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::body::{Body, HttpBody, to_bytes};
use axum::http::{Method, Request, Response};
use bytes::Bytes;
use hyper::client::conn::http1::{self, SendRequest};
use hyper_util::rt::TokioIo;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout};
use tokio_rustls::TlsConnector;

use super::channel::Channel;
use crate::server::limits::{Reservation, Shortage, with_copies};
use crate::server::mutex::lock;

/// The most bytes of a response that does not announce its length. Nodes always announce it.
const UNANNOUNCED_BYTES_MAX: u64 = 1 << 20;
/// The size of the buffers of a connection, in bytes.
const BUFFER_BYTES: usize = 40 << 10;

/// How long a connection may take to open.
const CONNECT_WAIT: Duration = Duration::from_secs(1);
/// How long an idle connection stays open. Nodes wait longer before they close an idle connection.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);

/// An open connection without a request.
#[derive(Debug)]
struct IdleConnection {
    connection: SendRequest<Body>,
    since: Instant,
}

/// The connections to one server.
#[derive(Debug, Default)]
pub(super) struct Pool {
    /// The connections that can be used again, oldest first.
    idle: Mutex<VecDeque<IdleConnection>>,
    /// When the headers of the latest response arrived, even if its body was never read.
    responded_at: Mutex<Option<Instant>>,
}

/// Why a request has no response, with the cause.
pub(super) enum NoResponse {
    /// The server has not received the request.
    NotSent(String),
    /// The server may have received it.
    Interrupted(String),
    /// The proxy has no memory for the response to a read.
    ReplyTooLarge(Shortage),
}

impl Pool {
    /// Sends a request, at most once, and reads the whole response. The memory for the response is added to
    /// `reservation`, which belongs to the client's request.
    pub(super) async fn send(
        &self,
        address: &str,
        channel: &Channel,
        request: Request<Body>,
        reservation: &Reservation,
    ) -> Result<Response<Bytes>, NoResponse> {
        let is_write = matches!(*request.method(), Method::PUT | Method::DELETE);

        let (connection, response) = self.send_on_any_connection(address, channel, request).await?;
        *lock(&self.responded_at) = Some(Instant::now());

        let (head, body) = response.into_parts();
        // Memory is reserved before the body is read, also for the copies that decoding and encoding will make.
        let bytes = body.size_hint().exact().unwrap_or(UNANNOUNCED_BYTES_MAX);
        if is_write && bytes <= UNANNOUNCED_BYTES_MAX {
            // The client must learn the outcome of a write, so the memory is taken even if none is free. The response
            // is no longer than the request.
            reservation.force(with_copies(bytes));
        } else if let Err(shortage) = reservation.grow(with_copies(bytes)).await {
            if is_write {
                return Err(NoResponse::Interrupted("the proxy has no memory for it".into()));
            }
            return Err(NoResponse::ReplyTooLarge(shortage));
        }

        let body = to_bytes(Body::new(body), usize::try_from(bytes).unwrap_or(usize::MAX)).await;
        let body = body.map_err(|error| NoResponse::Interrupted(root_cause(&error)))?;
        self.put_back(connection);
        Ok(Response::from_parts(head, body))
    }

    /// Sends a request on an idle connection or a new one, and waits for the headers of the response.
    async fn send_on_any_connection(
        &self,
        address: &str,
        channel: &Channel,
        mut request: Request<Body>,
    ) -> Result<(SendRequest<Body>, Response<hyper::body::Incoming>), NoResponse> {
        // The server may have closed an idle connection. A request that was not sent moves on to the next one.
        loop {
            let idle = lock(&self.idle).pop_back();
            let is_new = idle.is_none();
            let mut connection = match idle {
                Some(idle) => idle.connection,
                // Boxed, so that the future of every other request stays small.
                None => Box::pin(connect(address, channel)).await.map_err(NoResponse::NotSent)?,
            };

            // An error can be ignored here: if the connection is closed, `try_send_request` hands the request back.
            let _ = connection.ready().await;
            match connection.try_send_request(request).await {
                Ok(response) => return Ok((connection, response)),
                // `take_message` returns the request only if none of it was sent.
                Err(mut error) => match error.take_message() {
                    Some(_) if is_new => {
                        return Err(NoResponse::NotSent(root_cause(error.error())));
                    }
                    Some(unsent) => request = unsent,
                    None => return Err(NoResponse::Interrupted(root_cause(error.error()))),
                },
            }
        }
    }

    pub(super) fn has_responded_within(&self, time: Duration) -> bool {
        lock(&self.responded_at).is_some_and(|at| at.elapsed() < time)
    }

    /// Keeps a connection for later requests, and closes those that have been idle for too long. Closing them needs no
    /// timer: the proxy regularly asks each server for its ring, and each such request ends here.
    fn put_back(&self, connection: SendRequest<Body>) {
        let mut idle = lock(&self.idle);
        let now = Instant::now();

        while idle.front().is_some_and(|oldest| oldest.since + IDLE_TIMEOUT < now) {
            idle.pop_front();
        }
        idle.push_back(IdleConnection { connection, since: now });
    }
}

async fn connect(address: &str, channel: &Channel) -> Result<SendRequest<Body>, String> {
    let found = crate::server::names::look_up(address).await?;
    let stream = timeout(CONNECT_WAIT, TcpStream::connect(&found[..])).await;
    let stream = stream.map_err(|_| "timed out")?.map_err(|error| root_cause(&error))?;
    stream.set_nodelay(true).map_err(|error| root_cause(&error))?;

    let Channel::Tls(config) = channel else { return begin_http(stream).await };
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host).trim_matches(['[', ']']);
    let name = ServerName::try_from(host.to_owned()).map_err(|error| root_cause(&error))?;
    let stream =
        timeout(CONNECT_WAIT, TlsConnector::from(Arc::clone(config)).connect(name, stream)).await;
    let stream = stream.map_err(|_| "TLS timed out")?.map_err(|error| {
        let advice = "the node needs a certificate for this name, from the authority in the proxy's --ca-file";
        format!("TLS has failed: {}; {advice}", root_cause(&error))
    })?;
    begin_http(stream).await
}

async fn begin_http(
    stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
) -> Result<SendRequest<Body>, String> {
    let handshake =
        http1::Builder::new().max_buf_size(BUFFER_BYTES).handshake(TokioIo::new(stream)).await;
    let (sender, connection) = handshake.map_err(|error| root_cause(&error))?;
    // The task ends when the sender is dropped. Its errors reach the request that they affect.
    tokio::spawn(connection);
    Ok(sender)
}

/// The error at the bottom of a chain of errors.
fn root_cause(error: &dyn Error) -> String {
    let mut cause = error;
    while let Some(source) = cause.source() {
        cause = source;
    }
    cause.to_string()
}
