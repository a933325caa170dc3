//! The native API of the `causal` keyspace: `/v1/causal/keys`.
//!
//! Every read, write and page returns a `KV-Context` that covers all keys. A client that always sends its latest one
//! never sees an effect without its cause, whichever node it asks.

use axum::Json;
use axum::body::Body;
use axum::http::{HeaderValue, Method};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use kv_core::model::causality::{CausalContext, PARTITIONS};
use kv_core::model::error::Code;
use kv_core::model::request::Coverage;
use kv_core::model::request::causal::{Access, CausalScan, Cursor};

use super::bodies::causal::{CausalPage, CausalReceipt, CausalRecord, CausalWritten};
use super::bodies::{Base64, EncodedKey};
use super::{attach_receipt, no_value, params};
use crate::api::http::names::CONTEXT;
use crate::api::http::{Binary, Failure, HttpCall, ReadErrors, WriteErrors, body, query};
use crate::service::causal::dot_text;

/// Reads a value that is at least as new as the context.
#[utoipa::path(
    get, path = "/v1/causal/keys/{*key}", operation_id = "causal_get", tag = "causal",
    params(params::Key, params::CausalContext, params::Timeout, params::Receipt),
    responses(
        ReadErrors,
        (status = 200, body = Binary, content_type = "application/octet-stream", description = "The value",
            headers(("KV-Context"), ("KV-Receipt"))),
        (status = 404, description = "The key has no value", headers(("KV-Context"), ("KV-Receipt"))),
        (status = 503, description = "No replica responded, or it lacks writes in the context"),
    ),
)]
pub(super) async fn get(call: HttpCall, body: Body) -> Result<Response, Failure> {
    serve(call, body).await
}

/// Stores a value, ordered after everything in the context.
#[utoipa::path(
    put, path = "/v1/causal/keys/{*key}", operation_id = "causal_put", tag = "causal",
    params(params::Key, params::CausalContext, params::Timeout, params::Receipt),
    request_body(content = Binary, content_type = "application/octet-stream"),
    responses(
        WriteErrors,
        (status = 200, body = CausalWritten, description = "It is on two disks, or on one if `copies` says so",
            headers(("KV-Context"), ("KV-Receipt"))),
        (status = 413, description = "The value is larger than `value_bytes_max`"),
        (status = 503, description = "No replica responded, or it lacks writes in the context; nothing was changed"),
    ),
)]
pub(super) async fn put(call: HttpCall, body: Body) -> Result<Response, Failure> {
    serve(call, body).await
}

/// Deletes a key, ordered after everything in the context.
#[utoipa::path(
    delete, path = "/v1/causal/keys/{*key}", operation_id = "causal_delete", tag = "causal",
    params(params::Key, params::CausalContext, params::Timeout, params::Receipt),
    responses(
        WriteErrors,
        (status = 200, body = CausalWritten, description = "It is on two disks, or on one if `copies` says so",
            headers(("KV-Context"), ("KV-Receipt"))),
        (status = 503, description = "No replica responded, or it lacks writes in the context; nothing was changed"),
    ),
)]
pub(super) async fn delete(call: HttpCall, body: Body) -> Result<Response, Failure> {
    serve(call, body).await
}

/// Carries out a read, put or delete of one key, depending on the method.
async fn serve(call: HttpCall, body: Body) -> Result<Response, Failure> {
    let key = Bytes::from(query::rest_of_path(&call.uri, "/v1/causal/keys/"));
    let timeout = call.query.timeout()?;
    let wants_receipt = call.query.flag("receipt")?.unwrap_or(false);
    let context = context_of(&call)?;
    let access = match call.method {
        Method::PUT => Access::Put(body::value(&call, body).await?),
        Method::DELETE => Access::Delete,
        _ => Access::Get,
    };

    let reply = call.service.causal().access(key.clone(), access, context, timeout).await?;

    // A dot is the id of a write: here, of the one that was just made or read.
    let dot = || reply.version.as_ref().map(|version| dot_text(version.dot));
    // HTTP calls the methods that change nothing, such as GET and HEAD, "safe".
    let is_write = !call.method.is_safe();
    let mut response = if is_write {
        let copies_wanted = call.service.causal().copies_wanted(reply.shard);
        Json(CausalWritten { copies: reply.copies(), copies_wanted, dot: dot() }).into_response()
    } else if let Some(value) = reply.value() {
        value.clone().into_response()
    } else {
        no_value("causal", &key)
    };
    add_context(&mut response, &call, &reply.context);
    if wants_receipt {
        let replica = call.service.status().name_of(reply.replica);
        let copies = is_write.then_some(reply.copies());
        let receipt = CausalReceipt { copies, dot: dot(), replica, shard: reply.shard };
        attach_receipt(&mut response, &receipt);
    }
    Ok(response)
}

/// Lists keys with their values, page by page. A page is at least as new as the context.
#[utoipa::path(
    get, path = "/v1/causal/keys", operation_id = "causal_scan", tag = "causal",
    params(params::Scan, params::Values, params::CausalContext, params::Coverage, params::Timeout),
    responses(
        ReadErrors,
        (status = 200, body = CausalPage, description = "One page", headers(("KV-Context"))),
        (status = 503, description = "No replica responded, or it lacks writes in the context"),
    ),
)]
pub(super) async fn scan(call: HttpCall) -> Result<Response, Failure> {
    let prefix = call.query.prefix();
    let after = call.query.scan_position()?;
    let limit = call.query.limit()?;
    let timeout = call.query.timeout()?;
    let start = match after {
        None => Cursor::default(),
        Some(after) => decode_cursor(&after).ok_or_else(|| {
            let message = "cursor or after must be the previous page's `next` field";
            Failure::new(Code::InvalidOption, message)
        })?,
    };
    call.query.check_scan_key(&start.key)?;

    let has_values = call.query.flag("values")?.unwrap_or(true);
    let coverage = call.query.coverage()?;
    let context = context_of(&call)?;
    // `read=stale` asks for `Reachable`. The default context is that of a client that has seen nothing.
    if coverage == Coverage::Reachable && context != CausalContext::default() {
        let message = "read=stale may leave out writes, so it cannot be combined with KV-Context";
        return Err(Failure::new(Code::InvalidOption, message));
    }

    let scan = CausalScan { prefix, start, limit, values: has_values, coverage };
    let (page, context) = call.service.causal().scan_after(scan, context, timeout).await?;

    let next = encode_cursor(&page.next);
    let record = |(key, value)| CausalRecord {
        key: EncodedKey(key),
        value_base64: has_values.then_some(Base64(value)),
    };
    let records = page.records.into_iter().map(record).collect();
    let mut response = Json(CausalPage { records, next }).into_response();
    add_context(&mut response, &call, &context);
    Ok(response)
}

/// What the client has seen, according to its header.
pub(super) fn context_of(call: &HttpCall) -> Result<CausalContext, Failure> {
    // In HTTP, a header that is repeated means the same as a list with commas.
    let texts: Vec<&[u8]> =
        call.headers.get_all(CONTEXT).iter().map(HeaderValue::as_bytes).collect();
    Ok(call.service.causal().decode_context(&texts.join(&b','))?)
}

pub(super) fn add_context(response: &mut Response, call: &HttpCall, context: &CausalContext) {
    if let Ok(text) = HeaderValue::try_from(call.service.causal().encode_context(context)) {
        response.headers_mut().insert(CONTEXT, text);
    }
}

/// Encodes a cursor for a client: two bytes for the partition, then the key. `None` after the last partition.
///
/// A scan goes through the partitions one after the other, so a key alone would not say where to continue.
fn encode_cursor(cursor: &Cursor) -> Option<String> {
    if cursor.partition >= PARTITIONS {
        return None;
    }
    let bytes = [&cursor.partition.to_be_bytes()[..], &cursor.key].concat();
    Some(query::encoded(&bytes))
}

/// Reads what [`encode_cursor`] has written, once its percent-encoding is removed.
fn decode_cursor(bytes: &[u8]) -> Option<Cursor> {
    let (partition, key) = bytes.split_first_chunk()?;
    let partition = u16::from_be_bytes(*partition);
    if partition >= PARTITIONS {
        return None;
    }
    Some(Cursor { partition, key: Bytes::copy_from_slice(key) })
}
