//! The native API of the `strong` keyspace: `/v1/strong`.
//!
//! Any node accepts any request; the core finds the shard and its leader. A write can state what must be
//! under the key (`If-Match`, `If-None-Match`). It can also identify itself (`KV-Session`, `KV-Seq`), so
//! that it is carried out at most once. A batch changes several keys of one shard together. Options and
//! headers that a request does not support are refused, not ignored.

mod batch;
mod condition;
mod header;
mod keys;
pub(crate) mod options;
mod receipt;
mod revisions;
mod scan;
mod session;
mod watch;

use axum::http::{HeaderValue, StatusCode, header as http_header};
use axum::response::{IntoResponse, Response};
use kv_core::model::id::{Index, ShardId};
use kv_core::model::request::strong::{Record, StrongReply, StrongRequest};
use kv_core::model::request::{Reply, Request};
use kv_core::model::time::Micros;
use serde_json::{Map, Value, json};

use crate::api::http::error::{Failure, Style};
use crate::api::http::query;
use crate::api::{Api, App};

/// The most shards that one request asks at once.
const SHARDS_AT_ONCE: usize = 16;

/// Registers these paths.
pub(crate) fn register(api: Api) -> Api {
    [keys::register, scan::register, batch::register, session::register, watch::register]
        .into_iter()
        .fold(api, |all, add| add(all))
}

/// Sends a request to the `strong` keyspace.
async fn ask(
    app: &App,
    request: StrongRequest,
    timeout: Option<Micros>,
) -> Result<StrongReply, Failure> {
    match app.handle.request(Request::Strong { request, timeout }).await {
        Ok(Reply::Strong(reply)) => Ok(reply),
        Ok(other) => Err(Failure::unexpected(Style::Error, &other)),
        Err(error) => Err(Failure::of(Style::Error, &error)),
    }
}

/// The failure for a reply that does not fit the request, which is a bug in this program.
fn unexpected(reply: StrongReply) -> Failure {
    Failure::unexpected(Style::Error, &Reply::Strong(reply))
}

/// The failure for an invalid request.
fn bad_request(message: impl Into<String>) -> Failure {
    Failure::new(Style::Error, StatusCode::BAD_REQUEST, message)
}

/// All shards, in order.
fn shards(app: &App) -> Result<Vec<ShardId>, Failure> {
    let status = app.handle.status();
    let count = status.layout.as_ref().map(|layout| layout.shards.len());
    let count = count.and_then(|count| u32::try_from(count).ok()).ok_or_else(not_a_member)?;
    Ok((0..count).map(ShardId).collect())
}

/// The shard of a key.
fn shard_of(app: &App, key: &[u8]) -> Result<ShardId, Failure> {
    let status = app.handle.status();
    status.layout.as_ref().and_then(|layout| layout.shard_of(key)).ok_or_else(not_a_member)
}

fn not_a_member() -> Failure {
    let message = "this node is not a member of a cluster yet; nothing was changed. GET /ready says what it is waiting for";
    Failure::new(Style::Error, StatusCode::SERVICE_UNAVAILABLE, message)
}

/// A record with its key, in JSON. The key is percent-encoded, as in a path.
fn record_json(key: &[u8], record: &Record) -> Value {
    use base64::Engine;
    let mut fields = Map::new();
    fields.insert("key".into(), query::encoded(key).into());
    let value = base64::engine::general_purpose::STANDARD.encode(&record.value);
    fields.insert("value_base64".into(), value.into());
    fields.insert("revision".into(), record.revision.0.into());
    if let Some(ttl) = record.ttl {
        fields.insert("ttl_ms".into(), ttl.as_millis().into());
    }
    Value::Object(fields)
}

/// Adds the revision of a value as its entity tag.
fn add_tag(response: &mut Response, revision: Index) {
    if let Ok(tag) = HeaderValue::try_from(format!("\"{}\"", revision.0)) {
        response.headers_mut().insert(http_header::ETAG, tag);
    }
}

/// The answer if a condition is not met. `operation` is its number in a batch.
fn condition_not_met(operation: Option<u32>, found: Option<Index>) -> Response {
    let state = found.map_or_else(
        || "the key does not exist".to_owned(),
        |revision| format!("the key has revision {}", revision.0),
    );
    let which = operation.map(|at| format!("operation {at}: ")).unwrap_or_default();
    let message = format!("{which}the condition is not met: {state}; nothing was changed");
    let mut body =
        json!({ "error": message, "outcome": "unchanged", "found": found.map(|at| at.0) });
    if let Some(at) = operation {
        body["operation"] = at.into();
    }
    let mut response = (StatusCode::PRECONDITION_FAILED, axum::Json(body)).into_response();
    if let Some(revision) = found {
        add_tag(&mut response, revision);
    }
    response
}
