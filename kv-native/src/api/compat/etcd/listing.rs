//! Answers that list any number of records. Each is one message, which is made while the client reads it.
//!
//! gRPC states the length of a message first, so the records are measured before. Encoded messages that follow each other
//! are one message whose lists are joined, so each part is encoded as a response of its own. If a part fails, the message
//! stays incomplete, which every client reports as an error.

use std::sync::Mutex;

use axum::body::Body;
use axum::extract::Request;
use axum::response::Response;
use axum::routing::post;
use bytes::BufMut;
use futures_util::{StreamExt, TryFutureExt, TryStreamExt, stream};
use tonic::Status;

use super::client::Client;
use super::decoding::{Encoded, Payload};
use super::error;
use super::proto::{DeleteRangeResponse, KeyValue, RangeResponse};
use super::transport::{Handlers, Messages, Proto, grpc_unary, json_response, read_json, to_json};
use crate::api::http::{App, Failure, grpc};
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
        *lock(large) = Some(protobuf_body(&first, rest)?);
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
        (whole, None) => Body::from(json(&whole)),
        (first, Some(rest)) => json_body(&first, rest),
    }))
}

fn protobuf_body<Out: Lists>(first: &Out, rest: Rest) -> Result<Body, Status> {
    let bytes = first.encoded_len() as u64 + rest.bytes;
    let length = u32::try_from(bytes).map_err(|_| {
        Status::resource_exhausted(format!(
            "the answer has {bytes} bytes, but a message of gRPC may have only 4 GiB; read it in pages"
        ))
    })?;
    // The zero says that the message is not compressed.
    let mut start = vec![0];
    start.put_u32(length);
    first.encode(&mut start).expect("the buffer grows");
    let rest = rest.parts.map_ok(|records| Encoded::of(&Out::of(records)).0);
    Ok(grpc::body(stream::iter([Ok(start.into())]).chain(rest).boxed()))
}

/// Joins the lists of several JSON objects. Base64 has no brackets, so the only ones are those of the list.
fn json_body<Out: Lists>(first: &Out, rest: Rest) -> Body {
    let mut start = json(first);
    let end = start.split_off(start.rfind(']').expect("the first response has records"));
    let items = rest.parts.map_ok(|records| {
        let text = json(&Out::of(records));
        format!(",{}", text.split(['[', ']']).nth(1).expect("each part has records"))
    });
    Body::from_stream(stream::iter([Ok(start)]).chain(items).chain(stream::iter([Ok(end)])))
}

fn json<Out: Lists>(response: &Out) -> String {
    to_json(Out::NAME, Encoded::of(response))
}
