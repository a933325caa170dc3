//! One attempt to send a request to one node, over a connection that is authenticated with the cluster secret.
//!
//! It is the TLS of links: both sides prove that they know the secret, and it never leaves this machine. So nobody can
//! read, change or repeat the request.

use std::error::Error;
use std::io;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use axum::body::{Body, to_bytes};
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use rustls::ClientConfig;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use ureq::http;
use ureq::http::header::HOST;

use super::node::CONNECT_WAIT;
use super::{NodeAddress, Request, Response};
use crate::exit::{Exit, Kind};
use crate::server::secure::tls_error;

/// The largest response in bytes.
const RESPONSE_BYTES_MAX: usize = 1 << 20;

/// Sends a request once. An error in the response is a failure.
pub(crate) async fn call(
    address: &NodeAddress,
    secret: &Arc<ClientConfig>,
    request: &Request,
) -> Result<(), Exit> {
    let stream = timeout(CONNECT_WAIT, connect(address, secret)).await;
    let stream = stream.unwrap_or_else(|late| Err(late.into()));
    let stream = stream.map_err(|error| not_sent(address, &error))?;
    let response = timeout(request.wait, exchange(stream, request)).await;
    let response = response.unwrap_or_else(|late| Err(late.into())).map_err(|error| {
        request.lost(&format!("{address} did not respond to the request ({error})"))
    })?;
    response.check(request).map(drop)
}

async fn connect(
    address: &NodeAddress,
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
) -> Result<Response, Box<dyn Error>> {
    let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
    tokio::spawn(connection);
    let head = http::Request::builder()
        .method(&request.method)
        .uri(&request.path)
        .header(HOST, "localhost");
    let body = Body::from(request.body.clone().unwrap_or_default());
    let (head, body) = sender.send_request(head.body(body)?).await?.into_parts();
    let body = to_bytes(Body::new(body), RESPONSE_BYTES_MAX).await?;
    Ok(Response { status: head.status, headers: head.headers, body })
}

fn not_sent(address: &NodeAddress, error: &io::Error) -> Exit {
    if tls_error(error).is_some() {
        let message = format!(
            "{address} has a different cluster secret, or none; nothing was sent. Use the file that the node was started with. If it is lost, start the nodes with a new one"
        );
        return Exit::new(Kind::Denied, message).with("code", "untrusted");
    }
    let message = format!("{address} is not responding ({error}); nothing was sent");
    Exit::new(Kind::Unavailable, message).with("code", "no_connection")
}
