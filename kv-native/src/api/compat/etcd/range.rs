//! The call Range. Its answer is one message of any size, which is made while the client reads it.
//!
//! gRPC states the length of a message first, so a large range is read twice at the same revision. Encoded messages that
//! follow each other are one message whose lists are joined, so each part is encoded as a response of its own. If a part
//! fails, the message stays incomplete, which every client reports as an error.

use std::sync::Mutex;

use axum::body::Body;
use axum::extract::Request;
use axum::response::Response;
use axum::routing::post;
use bytes::{BufMut, Bytes};
use futures_util::{StreamExt, TryFutureExt, TryStreamExt, stream};
use kv_core::model::request::strong::{Freshness, Record};
use prost::{Message, Name};
use tonic::Status;

use super::client::{Client, SHARD, key_value};
use super::decoding::{Encoded, Payload};
use super::error::{self, failure};
use super::keys::{listed, range_of};
use super::proto::{RangeRequest, RangeResponse};
use super::transport::{
    Handlers, Messages, grpc_unary, json_response, read_json, to_json, until_stop,
};
use crate::api::http::{App, Failure, grpc};
use crate::server::mutex::lock;
use crate::service::strong::{Begun, Later};

/// The number of the field `kvs` in a response.
const KVS: u32 = 2;

/// The responses that complete the first one. They have only records, and this many bytes together.
struct Rest {
    responses: Messages<RangeResponse>,
    bytes: u64,
}

pub(super) fn handlers() -> Handlers {
    let json = |app, request| as_json(app, request).unwrap_or_else(error::json);
    Handlers { grpc: post(over_grpc), json: post(json) }
}

async fn over_grpc(app: App, request: Request) -> Result<Response, Failure> {
    // tonic sends only whole messages. So it gets an empty one instead of a large one, whose body is then replaced.
    let large = &Mutex::new(None);
    let call = |client, request| async move {
        let (first, rest) = read(client, request).await?;
        let Some(rest) = rest else { return Ok(first) };
        *lock(large) = Some(protobuf_body(&first, rest)?);
        Ok(RangeResponse::default())
    };
    let response = grpc_unary(app, request, call).await?;
    let large = lock(large).take();
    Ok(response.map(|body| large.unwrap_or(body)))
}

async fn as_json(app: App, request: Request) -> Result<Response, Status> {
    let (client, mut requests) = read_json(RangeRequest::NAME, app, request).await?;
    let request = RangeRequest::read(requests.pop().unwrap_or_default().0)?;
    Ok(json_response(match read(client, request).await? {
        (whole, None) => Body::from(json(&whole)),
        (first, Some(rest)) => json_body(first, rest),
    }))
}

async fn read(
    client: Client,
    request: RangeRequest,
) -> Result<(RangeResponse, Option<Rest>), Status> {
    let (is_serializable, range) = (request.serializable, range_of(request)?);
    let strong = client.strong()?;
    let begin = |freshness, timeout| {
        strong.begin_range(SHARD, &range, (freshness, timeout), Some(encoded_bytes))
    };
    let begun = match is_serializable {
        true => client.at_best(begin).await,
        false => begin(Freshness::Linearizable, None).await,
    };
    let Begun { listing, current, later } = begun.map_err(failure)?;
    let rest = later.map(|later| {
        let (bytes, next) = (later.bytes, move |state| next(state, is_serializable));
        let responses = stream::try_unfold((client.clone(), later), next).boxed();
        Rest { bytes, responses: until_stop(&client, responses) }
    });
    Ok((listed(client.header(current), listing), rest))
}

/// Reads the next records, and checks that they are those that were measured.
async fn next(
    (client, mut later): (Client, Box<Later>),
    is_serializable: bool,
) -> Result<Option<(RangeResponse, (Client, Box<Later>))>, Status> {
    let differs = || Status::internal("the range has changed while it was read; read it again");
    while later.bytes > 0 {
        let step = client.for_step();
        let read = |freshness, timeout| {
            let (mut parts, strong) = (later.parts.with(freshness, timeout), step.service.strong());
            async move { Ok((parts.next(strong).await?, parts)) }
        };
        let read = match is_serializable {
            true => client.at_best(read).await,
            false => read(Freshness::Linearizable, None).await,
        };
        let part;
        (part, later.parts) = read.map_err(failure)?;
        let kvs = Vec::from_iter(part.ok_or_else(differs)?.0.records.into_iter().map(key_value));
        if !kvs.is_empty() {
            let response = RangeResponse { kvs, ..RangeResponse::default() };
            let left = later.bytes.checked_sub(response.encoded_len() as u64);
            later.bytes = left.ok_or_else(differs)?;
            return Ok(Some((response, (client, later))));
        }
    }
    Ok(None)
}

fn encoded_bytes(record: (Bytes, Record)) -> u64 {
    prost::encoding::message::encoded_len(KVS, &key_value(record)) as u64
}

fn protobuf_body(first: &RangeResponse, rest: Rest) -> Result<Body, Status> {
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
    let rest = rest.responses.map_ok(|response| Encoded::of(&response).0);
    Ok(grpc::body(stream::iter([Ok(start.into())]).chain(rest).boxed()))
}

/// Joins the lists of several JSON objects.
fn json_body(RangeResponse { header, kvs, more, count }: RangeResponse, rest: Rest) -> Body {
    let mut start = json(&RangeResponse { header, kvs, ..RangeResponse::default() });
    start.truncate(start.len() - "]}".len());
    let items = rest.responses.map_ok(|response| {
        let text = json(&response);
        format!(",{}", &text[r#"{"kvs":["#.len()..text.len() - "]}".len()])
    });
    let end =
        json(&RangeResponse { more, count, ..RangeResponse::default() }).replacen('{', "],", 1);
    Body::from_stream(stream::iter([Ok(start)]).chain(items).chain(stream::iter([Ok(end)])))
}

fn json(response: &RangeResponse) -> String {
    to_json(RangeResponse::NAME, Encoded::of(response))
}
