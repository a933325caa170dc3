//! Serves the calls whose response lists any number of records: Range and `DeleteRange`.
//!
//! A small response is sent like any other. A large one is still one message, but is made and sent in [pieces].

use std::sync::Mutex;

use axum::body::Body;
use axum::extract::Request;
use axum::response::Response;
use axum::routing::post;
use futures_util::{StreamExt, TryFutureExt, TryStreamExt, stream};
use tonic::Status;

use super::client::Client;
use super::decoding::{Encoded, Payload};
use super::error;
use super::pieces::{self, Piece};
use super::proto::{DeleteRangeResponse, KeyValue, RangeResponse};
use super::transport::{Handlers, Messages, Proto, grpc_unary, json_response, read_json, to_json};
use crate::api::http::{App, Failure};
use crate::server::mutex::lock;

/// A response with one list of records.
pub(super) trait ListResponse: Proto {
    /// A response with these records, and all other fields empty.
    fn with_only(records: Vec<KeyValue>) -> Self;
}

impl ListResponse for RangeResponse {
    fn with_only(kvs: Vec<KeyValue>) -> Self {
        Self { kvs, ..Self::default() }
    }
}

impl ListResponse for DeleteRangeResponse {
    fn with_only(prev_kvs: Vec<KeyValue>) -> Self {
        Self { prev_kvs, ..Self::default() }
    }
}

/// A response, and the rest of its list if that is too long to hold at once. With a rest, the response itself has at
/// least one record.
pub(super) type Answer<Out> = Result<(Out, Option<Rest>), Status>;

/// The records that follow those in a response.
pub(super) struct Rest {
    /// The records, in parts that are never empty.
    pub(super) parts: Messages<Vec<KeyValue>>,
    /// The size of all of them in an encoded response.
    pub(super) bytes: u64,
}

/// Makes the handlers that serve a listing `call` over gRPC and as JSON.
pub(super) fn handlers<In: Proto, Out: ListResponse, Pending>(
    call: fn(Client, In) -> Pending,
) -> Handlers
where
    Pending: Future<Output = Answer<Out>> + Send + 'static,
{
    let json = move |app, request| as_json(app, request, call).unwrap_or_else(error::json);
    Handlers { grpc: post(move |app, request| over_grpc(app, request, call)), json: post(json) }
}

async fn over_grpc<In: Proto, Out: ListResponse, Pending: Future<Output = Answer<Out>>>(
    app: App,
    request: Request,
    call: fn(Client, In) -> Pending,
) -> Result<Response, Failure> {
    // tonic, the gRPC library, sends only whole messages. So for a large response, the closure fills `streamed_body`,
    // and gives tonic an empty message. The streamed body then replaces the body of tonic's response.
    let streamed_body = &Mutex::new(None);
    let call_and_divert = |client, request| async move {
        let (first, rest) = call(client, request).await?;
        let Some(rest) = rest else { return Ok(first) };
        *lock(streamed_body) = Some(pieces::grpc_body(in_pieces(first, rest)));
        Ok(Out::default())
    };

    let response = grpc_unary(app, request, call_and_divert).await?;
    let replacement = lock(streamed_body).take();
    Ok(response.map(|tonic_body| replacement.unwrap_or(tonic_body)))
}

async fn as_json<In: Proto, Out: ListResponse, Pending: Future<Output = Answer<Out>>>(
    app: App,
    request: Request,
    call: fn(Client, In) -> Pending,
) -> Result<Response, Status> {
    let (client, mut requests) = read_json(In::NAME, app, request).await?;
    // An empty body stands for a message whose fields all have their defaults.
    let Encoded(request) = requests.pop().unwrap_or_default();

    let (first, rest) = call(client, In::read(request)?).await?;
    let body = match rest {
        None => Body::from(to_json(Out::NAME, Encoded::of(&first))),
        // The empty strings are the text before and after the message: this response needs no wrapping.
        Some(rest) => Body::from_stream(pieces::json(in_pieces(first, rest), "", "")),
    };
    Ok(json_response(body))
}

fn in_pieces<Out: ListResponse>(first: Out, Rest { parts, bytes }: Rest) -> Messages<Piece<Out>> {
    let more = parts.map_ok(|records| Piece::More(Out::with_only(records)));
    stream::iter([Ok(Piece::First(first, bytes))])
        .chain(more)
        .chain(stream::iter([Ok(Piece::End)]))
        .boxed()
}
