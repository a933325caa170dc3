//! The native API for single keys of the `eventual` keyspace: `/v1/eventual/keys/{key}`.
//!
//! Keys are percent-encoded bytes, and values are raw bodies. Reads and writes return a `KV-Context`. A
//! write with this context replaces what was known then, and becomes a sibling of what was written
//! meanwhile. A write without one reads first and replaces what it finds. Options that the keyspace or
//! the method does not support are refused, not ignored.

mod batch;
mod options;
mod scan;
mod watch;

use axum::Json;
use axum::body::Body;
use axum::http::{HeaderMap, HeaderValue, StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use kv_core::model::error::Code;
use kv_core::model::id::NodeId;
use kv_core::model::request::eventual::{Basis, Receipt, Record};
use kv_core::model::version::{Context, Dot};
use options::Options;

use super::bodies::eventual::{EventualReceipt, EventualRecord, EventualWritten, dot_text};
use super::{attach_receipt, no_value, params};
use crate::api::http::call::HandlerState;
use crate::api::http::names::{CONCURRENT_DELETE, CONTEXT, SIBLINGS, TTL};
use crate::api::http::openapi::{Binary, Endpoint, ReadErrors, WriteErrors, endpoints};
use crate::api::http::{Failure, HttpCall, body, query};
use crate::server::driver::PublishedState;
use crate::service::eventual::{Read, Written};

/// The operations of this keyspace.
pub(super) fn operations() -> Vec<Endpoint<HandlerState>> {
    endpoints![get, put, delete, scan::scan, batch::batch, watch::watch]
}

/// Reads the value of a key, or all values if concurrent writes left several.
#[utoipa::path(
    get, path = "/v1/eventual/keys/{*key}", operation_id = "eventual_get", tag = "eventual",
    params(params::Key, params::ReadQuorum, params::Timeout, params::Receipt),
    responses(
        ReadErrors,
        (status = 200, body = Binary, content_type = "application/octet-stream", description = "The value",
            headers(("KV-Context"), ("KV-Concurrent-Delete"), ("KV-TTL"), ("KV-Receipt"))),
        (status = 300, body = EventualRecord, description = "Several values; a write with this context replaces them all",
            headers(("KV-Context"), ("KV-Concurrent-Delete"), ("KV-Siblings"), ("KV-Receipt"))),
        (status = 404, description = "The key has no value", headers(("KV-Context"), ("KV-Receipt"))),
    ),
)]
async fn get(call: HttpCall) -> Result<Response, Failure> {
    let key = key_of(&call.uri);
    let options = Options::of(&call)?;
    let Read { values, has_concurrent_delete, context, receipt } =
        call.service.eventual().get(key.clone(), options.quorum).await?;

    let dots = values.iter().map(|value| value.dot).collect();
    let siblings = values.len();
    let mut response = read_response(Record { key: key.clone(), values, has_concurrent_delete });
    add_context(&mut response, &context, siblings);
    if has_concurrent_delete {
        response.headers_mut().insert(CONCURRENT_DELETE, HeaderValue::from_static("true"));
    }
    if options.wants_receipt {
        add_receipt(&mut response, &call.service.status(), &key, &receipt, Dots::Read(dots));
    }
    Ok(response)
}

/// Stores a value under a key.
#[utoipa::path(
    put, path = "/v1/eventual/keys/{*key}", operation_id = "eventual_put", tag = "eventual",
    params(
        params::Key, params::EventualContext, params::Ttl, params::WriteQuorum, params::ReadQuorum,
        params::Timeout, params::Receipt,
        ("siblings_max" = Option<u32>, Query, minimum = 1,
            description = "Refuse the write if it would leave more siblings on its coordinator."),
    ),
    request_body(content = Binary, content_type = "application/octet-stream"),
    responses(
        WriteErrors,
        (status = 200, body = EventualWritten, description = "A write quorum has it on disk",
            headers(("KV-Context"), ("KV-Siblings"), ("KV-Receipt"))),
        (status = 409, description = "The write would leave too many siblings; nothing was changed"),
        (status = 413, description = "The value is larger than `value_bytes_max`"),
    ),
)]
async fn put(call: HttpCall, body: Body) -> Result<Response, Failure> {
    let key = key_of(&call.uri);
    let options = Options::of(&call)?;
    let basis = what_to_replace(&call.headers)?;
    let value = body::value(&call, body).await?;

    let written = call.service.eventual().put(key, value, basis, options.quorum).await?;
    Ok(write_response(&call, written, options.wants_receipt))
}

/// Deletes a key.
#[utoipa::path(
    delete, path = "/v1/eventual/keys/{*key}", operation_id = "eventual_delete", tag = "eventual",
    params(
        params::Key, params::EventualContext, params::WriteQuorum, params::ReadQuorum, params::Timeout,
        params::Receipt,
    ),
    responses(
        WriteErrors,
        (status = 200, body = EventualWritten, description = "A write quorum has it on disk",
            headers(("KV-Context"), ("KV-Siblings"), ("KV-Receipt"))),
    ),
)]
async fn delete(call: HttpCall) -> Result<Response, Failure> {
    let key = key_of(&call.uri);
    let options = Options::of(&call)?;
    let basis = what_to_replace(&call.headers)?;

    let written = call.service.eventual().delete(key, basis, options.quorum).await?;
    Ok(write_response(&call, written, options.wants_receipt))
}

fn write_response(call: &HttpCall, written: Written, wants_receipt: bool) -> Response {
    let Written { dot, context, siblings, receipt } = written;
    let mut response = Json(EventualWritten { dot: dot_text(dot), siblings }).into_response();
    add_context(&mut response, &context, siblings as usize);
    if wants_receipt {
        let key = key_of(&call.uri);
        add_receipt(&mut response, &call.service.status(), &key, &receipt, Dots::Written(dot));
    }
    response
}

/// The answer to a read: 404 without a value, the raw bytes of a single one, or 300 with all siblings in JSON.
fn read_response(record: Record) -> Response {
    match &record.values[..] {
        [] => no_value("eventual", &record.key),
        [one] => {
            let mut response = one.value.clone().into_response();
            if let Some(ttl) = one.ttl {
                response.headers_mut().insert(TTL, HeaderValue::from(ttl.as_millis()));
            }
            response
        }
        _ => (StatusCode::MULTIPLE_CHOICES, Json(EventualRecord::new(record))).into_response(),
    }
}

/// Adds the header `KV-Context`, and `KV-Siblings` if the key has several values.
fn add_context(response: &mut Response, context: &Context, siblings: usize) {
    // The text of a context is base64, which is valid in any header.
    if let Ok(text) = HeaderValue::try_from(context.to_text()) {
        response.headers_mut().insert(CONTEXT, text);
    }
    if siblings > 1 {
        response.headers_mut().insert(SIBLINGS, HeaderValue::from(siblings));
    }
}

/// The writes that a request has dealt with. A *dot* is the id of a write.
enum Dots {
    /// The writes whose values a read has found.
    Read(Vec<Dot>),
    Written(Dot),
}

/// Adds the *receipt*, which tells the client which nodes were asked and which have answered.
fn add_receipt(
    response: &mut Response,
    status: &PublishedState,
    key: &[u8],
    receipt: &Receipt,
    dots: Dots,
) {
    let names = |nodes: &[NodeId]| -> Vec<String> {
        nodes.iter().map(|node| status.name_of(*node)).collect()
    };
    let acknowledged = names(&receipt.acknowledged);
    let (dots, fsynced) = match dots {
        Dots::Read(dots) => (dots, Vec::new()),
        // A replica acknowledges a write only after its sync.
        Dots::Written(dot) => (vec![dot], acknowledged.clone()),
    };
    let receipt = EventualReceipt {
        coordinator: status.name_of(receipt.coordinator),
        partition: status.layout.as_ref().map(|layout| layout.ring.partition_of(key).0),
        asked: names(&receipt.asked),
        fsynced,
        acknowledged,
        needed: receipt.needed,
        stand_ins: names(&receipt.stand_ins),
        repaired: names(&receipt.repaired),
        dots: dots.into_iter().map(dot_text).collect(),
        ring_epoch: receipt.epoch.0,
        settings_version: receipt.settings.0,
    };
    attach_receipt(response, &receipt);
}

/// The key in a path.
fn key_of(uri: &Uri) -> Bytes {
    query::rest_of_path(uri, "/v1/eventual/keys/").into()
}

/// What a write replaces, according to its headers.
fn what_to_replace(headers: &HeaderMap) -> Result<Basis, Failure> {
    let Some(text) = headers.get(CONTEXT) else { return Ok(Basis::ReadFirst) };
    let context = text.to_str().ok().and_then(Context::from_text);
    context.map(Basis::Context).ok_or_else(|| {
        let message = "the KV-Context is invalid; nothing was changed. Send it exactly as a read or write of this key returned it";
        Failure::new(Code::InvalidContext, message)
    })
}
