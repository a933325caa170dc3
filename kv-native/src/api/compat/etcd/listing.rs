//! Answers that list any number of records, as one message in [pieces].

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
pub(super) trait Lists: Proto {
    /// A response that has nothing else.
    fn of(records: Vec<KeyValue>) -> Self;
}

impl Lists for RangeResponse {
    fn of(kvs: Vec<KeyValue>) -> Self {
        Self { kvs, ..Self::default() }
    }
}

impl Lists for DeleteRangeResponse {
    fn of(prev_kvs: Vec<KeyValue>) -> Self {
        Self { prev_kvs, ..Self::default() }
    }
}

/// A response, and perhaps more records for its list, which is then not empty.
pub(super) type Answer<Out> = Result<(Out, Option<Rest>), Status>;

/// Records in parts that are not empty. They take this many bytes in a response.
pub(super) struct Rest {
    pub(super) parts: Messages<Vec<KeyValue>>,
    pub(super) bytes: u64,
}

pub(super) fn handlers<In: Proto, Out: Lists, F>(call: fn(Client, In) -> F) -> Handlers
where
    F: Future<Output = Answer<Out>> + Send + 'static,
{
    let json = move |app, request| as_json(app, request, call).unwrap_or_else(error::json);
    Handlers { grpc: post(move |app, request| over_grpc(app, request, call)), json: post(json) }
}

async fn over_grpc<In: Proto, Out: Lists, F: Future<Output = Answer<Out>>>(
    app: App,
    request: Request,
    call: fn(Client, In) -> F,
) -> Result<Response, Failure> {
    // tonic sends only whole messages. So it gets an empty one instead of a large one, whose body is then replaced.
    let large = &Mutex::new(None);
    let call = |client, request| async move {
        let (first, rest) = call(client, request).await?;
        let Some(rest) = rest else { return Ok(first) };
        *lock(large) = Some(pieces::grpc_body(in_pieces(first, rest)));
        Ok(Out::default())
    };
    let response = grpc_unary(app, request, call).await?;
    let large = lock(large).take();
    Ok(response.map(|body| large.unwrap_or(body)))
}

async fn as_json<In: Proto, Out: Lists, F: Future<Output = Answer<Out>>>(
    app: App,
    request: Request,
    call: fn(Client, In) -> F,
) -> Result<Response, Status> {
    let (client, mut requests) = read_json(In::NAME, app, request).await?;
    let request = In::read(requests.pop().unwrap_or_default().0)?;
    Ok(json_response(match call(client, request).await? {
        (whole, None) => Body::from(to_json(Out::NAME, Encoded::of(&whole))),
        (first, Some(rest)) => Body::from_stream(pieces::json(in_pieces(first, rest), ["", ""])),
    }))
}

fn in_pieces<Out: Lists>(first: Out, Rest { parts, bytes }: Rest) -> Messages<Piece<Out>> {
    let more = parts.map_ok(|records| Piece::More(Out::of(records)));
    stream::iter([Ok(Piece::First(first, bytes))])
        .chain(more)
        .chain(stream::iter([Ok(Piece::End)]))
        .boxed()
}
