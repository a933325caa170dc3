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
mod options;
mod receipt;
mod scan;
mod session;
mod watch;

use axum::http::{HeaderValue, header as http_header};
use axum::response::Response;
use kv_core::model::error::Code;
use kv_core::model::id::Index;
use kv_core::model::request::strong::Record;
use serde_json::{Map, Value};

use crate::api::Api;
use crate::api::http::error::Failure;
use crate::api::http::query;
use crate::service::Error;

/// Registers these paths.
pub(crate) fn register(api: Api) -> Api {
    [keys::register, scan::register, batch::register, session::register, watch::register]
        .into_iter()
        .fold(api, |all, add| add(all))
}

/// The failure for an invalid header.
fn bad_request(message: impl Into<String>) -> Failure {
    Failure::new(Code::InvalidHeader, message)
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

/// The answer to a write that has failed. For a batch, it says which operation's condition is not met.
fn write_failed(error: Error, is_batch: bool) -> Response {
    let Error::ConditionNotMet { operation, found } = error else {
        return Failure::from(error).into();
    };
    let failure = Failure::from(error);
    let mut response =
        Response::from(if is_batch { failure.in_operation(operation.into()) } else { failure });
    if let Some(revision) = found {
        add_tag(&mut response, revision);
    }
    response
}
