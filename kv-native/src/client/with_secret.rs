//! One attempt to send a request to one node, over a connection that is authenticated with the cluster secret.
//!
//! It is the TLS of links: both sides prove that they know the secret, and it never leaves this machine. So nobody can
//! read, change or repeat the request.

use std::io;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, to_bytes};
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use kv_client::http::{Address, CONNECT_WAIT, Request, Response};
use kv_client::{Error, ErrorKind};
use rustls::ClientConfig;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use ureq::http::HeaderValue;
use ureq::http::header::HOST;

use crate::server::secure::tls_error;

/// How long the node may take to answer.
const WAIT: Duration = Duration::from_secs(70);

/// The largest response in bytes.
const RESPONSE_BYTES_MAX: usize = 1 << 20;

/// Sends a request once. An error in the response is a failure.
pub(crate) async fn call(
    address: &Address,
    secret: &Arc<ClientConfig>,
    request: &Request,
) -> Result<(), Error> {
    let stream = timeout(CONNECT_WAIT, connect(address, secret)).await;
    let stream = stream.unwrap_or_else(|late| Err(late.into()));
    let stream = stream.map_err(|error| not_sent(address, &error))?;
    let response = timeout(WAIT, exchange(stream, request)).await;
    let response = response.unwrap_or_else(|late| Err(late.into())).map_err(|error| {
        request.lost(&format!("{address} did not respond to the request ({error})"))
    })?;
    response.check(request).map(drop)
}

async fn connect(
    address: &Address,
    secret: &Arc<ClientConfig>,
) -> io::Result<TlsStream<TcpStream>> {
    let stream = TcpStream::connect(address.to_string()).await?;
    // The secret identifies the node, so the name does not matter.
    TlsConnector::from(Arc::clone(secret))
        .connect(IpAddr::V4(Ipv4Addr::LOCALHOST).into(), stream)
        .await
}

async fn exchange(
    stream: TlsStream<TcpStream>,
    request: &Request,
) -> Result<Response, Box<dyn std::error::Error>> {
    let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
    tokio::spawn(connection);
    let mut request = request.to_http()?.map(Body::from);
    request.headers_mut().insert(HOST, HeaderValue::from_static("localhost"));
    let (head, body) = sender.send_request(request).await?.into_parts();
    let body = to_bytes(Body::new(body), RESPONSE_BYTES_MAX).await?;
    Ok(Response { status: head.status, headers: head.headers, body })
}

fn not_sent(address: &Address, error: &io::Error) -> Error {
    if tls_error(error).is_some() {
        let message = format!(
            "{address} has a different cluster secret, or none; nothing was sent. Use the file that the node was started with. If it is lost, start the nodes with a new one"
        );
        return Error::new(ErrorKind::Denied, "untrusted", message);
    }
    let message = format!("{address} is not responding ({error}); nothing was sent");
    Error::new(ErrorKind::Unavailable, "no_connection", message)
}
