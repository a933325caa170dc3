//! Sends a write over a connection that is authenticated with the cluster secret, for `kv auth reset`.
//!
//! The connection uses the same TLS as the links between nodes: both sides prove that they know the secret, without
//! sending it. So nobody else can read, change or repeat the request.

use std::io;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, to_bytes};
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use kv_client::http::Address;
use kv_client::{Error, ErrorKind};
use rustls::ClientConfig;
use serde_json::Value;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use ureq::http::header::HOST;
use ureq::http::{Request, Response};

use crate::server::secure::tls_error;

/// The time limit for opening a connection.
const CONNECT_WAIT: Duration = Duration::from_secs(5);

/// How long the node may take to answer. This exceeds the longest `request_timeout_ms`, which is 60 seconds.
const ANSWER_WAIT: Duration = Duration::from_secs(70);

/// The largest response in bytes.
const RESPONSE_BYTES_MAX: usize = 1 << 20;

/// Posts JSON to one node, without retries. `tls_config` proves knowledge of the secret.
///
/// Fails with the node's own error if the response has one. Any other error says whether the request was sent.
pub(crate) async fn post(
    address: &Address,
    tls_config: &Arc<ClientConfig>,
    path: &str,
    body: &Value,
) -> Result<(), Error> {
    let stream = timeout(CONNECT_WAIT, connect(address, tls_config))
        .await
        .unwrap_or_else(|elapsed| Err(elapsed.into()))
        .map_err(|error| not_sent(address, &error))?;

    let response = timeout(ANSWER_WAIT, exchange(stream, path, body))
        .await
        .unwrap_or_else(|elapsed| Err(elapsed.into()))
        .map_err(|error| {
            unknown_outcome(&format!("{address} did not respond to the request ({error})"))
        })?;

    let status = response.status();
    if status.is_success() {
        return Ok(());
    }

    let is_write = true;
    Err(Error::reported(response.body(), is_write).unwrap_or_else(|| {
        unknown_outcome(&format!(
            "the response ({status}) is not from a node of this version of kv"
        ))
    }))
}

async fn connect(
    address: &Address,
    tls_config: &Arc<ClientConfig>,
) -> io::Result<TlsStream<TcpStream>> {
    let stream = TcpStream::connect(address.to_string()).await?;
    // TLS demands a server name. Any name will do, because the secret identifies the node.
    TlsConnector::from(Arc::clone(tls_config))
        .connect(IpAddr::V4(Ipv4Addr::LOCALHOST).into(), stream)
        .await
}

/// Sends the request, and returns the response with its JSON, which is null if the body is something else.
async fn exchange(
    stream: TlsStream<TcpStream>,
    path: &str,
    body: &Value,
) -> Result<Response<Value>, Box<dyn std::error::Error>> {
    let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
    // hyper reads and writes the socket only while `connection` is polled, so that future gets its own task.
    tokio::spawn(connection);

    let request =
        Request::post(path).header(HOST, "localhost").body(Body::from(body.to_string()))?;
    let (head, body) = sender.send_request(request).await?.into_parts();
    let body = to_bytes(Body::new(body), RESPONSE_BYTES_MAX).await?;
    Ok(Response::from_parts(head, serde_json::from_slice(&body).unwrap_or_default()))
}

/// The error for a request that was sent, but got no usable response.
fn unknown_outcome(reason: &str) -> Error {
    let message = format!(
        "{reason}; it is unknown whether the write took effect. It may still arrive, so try again only if repeating it is harmless"
    );
    Error::new(ErrorKind::Unknown, "no_response", message)
}

/// The error for a connection that could not be opened. A failed TLS handshake means that the secrets differ.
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
