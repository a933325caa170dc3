//! The floor: a server that answers each request at once, and stores nothing.
//!
//! It uses the same HTTP library as kv, and one thread. So it shows what the clients, the sockets and HTTP cost.

use std::convert::Infallible;
use std::process::Command;

use anyhow::Result;
use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::header::{CONTENT_TYPE, HeaderMap, HeaderValue};
use hyper::service::service_fn;
use hyper::{Method, Request, Response, Version};
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::server::conn::auto::Builder;
use tokio::net::TcpListener;

use crate::client::{VALUE_BYTES, etcd};

/// The first argument that makes this program such a server.
const ARGUMENT: &str = "--serve-floor";

/// The command that starts a server.
pub(crate) fn command(address: &str) -> Result<Command> {
    let mut command = Command::new(std::env::current_exe()?);
    command.args([ARGUMENT, address]);
    Ok(command)
}

/// The address to serve, if this process was started by [`command`].
pub(crate) fn address() -> Option<String> {
    let mut arguments = std::env::args().skip(1);
    arguments.next().filter(|first| first == ARGUMENT).and(arguments.next())
}

/// Serves clients of kv's HTTP API and of etcd's API until the process is killed.
pub(crate) fn serve(address: &str) -> Result<()> {
    let value = Bytes::from(vec![b'v'; VALUE_BYTES]);
    let range = grpc_frame(&etcd::range_response(value.clone()));
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
        let listener = TcpListener::bind(address).await?;
        loop {
            let (stream, _) = listener.accept().await?;
            stream.set_nodelay(true)?;
            let (value, range) = (value.clone(), range.clone());
            let service = service_fn(move |request| answer(request, value.clone(), range.clone()));
            tokio::spawn(async move {
                // A client that hangs up is no concern.
                let _ = Builder::new(TokioExecutor::new())
                    .serve_connection(TokioIo::new(stream), service)
                    .await;
            });
        }
    })
}

async fn answer(
    request: Request<Incoming>,
    value: Bytes,
    range: Bytes,
) -> hyper::Result<Response<impl hyper::body::Body<Data = Bytes, Error = Infallible>>> {
    let (head, body) = request.into_parts();
    body.collect().await?;
    let is_grpc = head.version == Version::HTTP_2;
    let body = match is_grpc {
        true if head.uri.path().ends_with("/Range") => range,
        true => Bytes::from_static(&[0; 5]),
        false if head.method == Method::GET => value,
        false => Bytes::new(),
    };
    let trailers = is_grpc.then(|| {
        let mut trailers = HeaderMap::new();
        trailers.insert("grpc-status", HeaderValue::from_static("0"));
        Ok(trailers)
    });
    let mut response = Response::new(Full::new(body).with_trailers(std::future::ready(trailers)));
    if is_grpc {
        response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
    }
    Ok(response)
}

/// A message of gRPC: a flag, its length, and its bytes.
fn grpc_frame(message: &[u8]) -> Bytes {
    [&[0], &(message.len() as u32).to_be_bytes()[..], message].concat().into()
}
