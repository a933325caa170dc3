//! The keys of the causal API: `/key-value-store/{key}`, with values and contexts in JSON.
//!
//! A client sends back the `causal-metadata` of its last answer, so that must cover all that the client has seen.
//!
//! Existing clients compare the messages of this API word for word, and the metadata of a read with that of the write
//! which it has found. So a read that brings nothing newer gets exactly that, and an absent key has metadata only if
//! there is a delete to depend on.

use axum::Json;
use axum::body::Body;
use axum::http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use kv_core::model::causality::CausalContext;
use kv_core::model::error::Code;
use kv_core::model::request::causal::{Access, KeyReply};
use kv_core::model::time::Micros;

use super::bodies::{Dependencies, KeyResult, NewValue};
use super::error;
use crate::api::http::json::{Fields, StoredValue};
use crate::api::http::openapi::{Endpoint, WriteErrors, endpoints};
use crate::api::http::{App, Failure, body, query};
use crate::service::causal::{CONTEXT_BYTES_MAX, Deletion};

/// The most characters in a key.
const KEY_CHARACTERS_MAX: usize = 50;

/// How long a request waits for the writes that it depends on, or for a change of the shards.
pub(crate) const WAIT_MAX: Micros = Micros::from_millis(20_000);

/// On how many disks a write is known to be. The bodies of this API are fixed, so a header says it.
const COPIES: HeaderName = HeaderName::from_static("kv-copies");

const NOT_A_STRING: &str = "the causal context is not a string; nothing was changed. Send it exactly as this cluster returned it, or start over without one";

pub(super) fn operations() -> Vec<Endpoint> {
    endpoints![get, put, delete]
}

/// Reads the JSON value of a key.
#[utoipa::path(
    get, path = "/key-value-store/{*key}", operation_id = "store_get", tag = "store",
    params(("key" = String, Path, description = "Up to 50 characters.")),
    request_body(content = Option<Dependencies>, example = json!({"causal-metadata": ""})),
    responses(
        (status = 200, body = KeyResult<'_>, description = "The value"),
        (status = 400, description = "The metadata is invalid"),
        (status = 404, description = "The key does not exist"),
        (status = 503, description = "The shard is down, or dependencies did not arrive within 20 seconds"),
    ),
)]
async fn get(app: App, uri: Uri, headers: HeaderMap, body: Body) -> Result<Response, Failure> {
    let context = context_of(&app, &read_body(&app, &headers, body).await?)?;
    let causal = app.service.causal();
    let found = causal.access_waiting(key_of(&uri), Access::Get, context.clone(), WAIT_MAX).await?;
    let Some(value) = found.value() else {
        return Ok(key_not_found(&app, &Method::GET, &context, &found));
    };

    let mut result = key_result(&app, &found, "Retrieved successfully");
    result.does_exist = Some(true);
    result.value = Some(StoredValue::new(value));
    if has_seen_more_than_write(&context, &found) {
        result.causal_metadata = Some(causal.encode_context(&found.context));
    }
    Ok(Json(result).into_response())
}

/// Stores a JSON value under a key.
#[utoipa::path(
    put, path = "/key-value-store/{*key}", operation_id = "store_put", tag = "store",
    params(("key" = String, Path, description = "Up to 50 characters.")),
    request_body(content = NewValue<'_>, example = json!({"value": "eggs", "causal-metadata": ""})),
    responses(
        WriteErrors,
        (status = 200, body = KeyResult<'_>, description = "The value has replaced another",
            headers(("KV-Copies"))),
        (status = 201, body = KeyResult<'_>, description = "The key had no value", headers(("KV-Copies"))),
        (status = 400, description = "The value is missing, the key is too long, or the metadata is invalid"),
        (status = 503, description = "The shard is down, or dependencies did not arrive within 20 seconds"),
    ),
)]
async fn put(app: App, uri: Uri, headers: HeaderMap, body: Body) -> Result<Response, Failure> {
    let key = key_of(&uri);
    let body = read_body(&app, &headers, body).await?;
    let Ok(NewValue { value, causal_metadata }) = fields_of(&body)?.to() else {
        // The value may be missing, or the metadata invalid. If the metadata is, this call reports that instead.
        context_of(&app, &body)?;
        return Err(bad_request("Value is missing"));
    };

    let causal = app.service.causal();
    let context = decode_metadata(&app, causal_metadata)?;
    if String::from_utf8_lossy(&key).chars().count() > KEY_CHARACTERS_MAX {
        return Err(bad_request("Key is too long"));
    }

    let put = Access::Put(value.get().to_owned().into());
    let reply = causal.access_waiting(key, put, context, WAIT_MAX).await?;

    let status = if reply.existed { StatusCode::OK } else { StatusCode::CREATED };
    let message = if reply.existed { "Updated successfully" } else { "Added successfully" };
    let result = KeyResult { replaced: Some(reply.existed), ..key_result(&app, &reply, message) };
    Ok((status, copies_header(&reply), Json(result)).into_response())
}

/// Deletes a key that exists.
#[utoipa::path(
    delete, path = "/key-value-store/{*key}", operation_id = "store_delete", tag = "store",
    params(("key" = String, Path, description = "Up to 50 characters.")),
    request_body(content = Option<Dependencies>, example = json!({"causal-metadata": ""})),
    responses(
        WriteErrors,
        (status = 200, body = KeyResult<'_>, description = "The key is deleted", headers(("KV-Copies"))),
        (status = 404, description = "The key does not exist"),
        (status = 503, description = "The shard is down, or dependencies did not arrive within 20 seconds"),
    ),
)]
async fn delete(app: App, uri: Uri, headers: HeaderMap, body: Body) -> Result<Response, Failure> {
    let context = context_of(&app, &read_body(&app, &headers, body).await?)?;
    let causal = app.service.causal();
    let reply = match causal.delete_existing(key_of(&uri), context.clone(), WAIT_MAX).await? {
        Deletion::Done(reply) => reply,
        Deletion::Absent(read) => return Ok(key_not_found(&app, &Method::DELETE, &context, &read)),
    };

    let result = key_result(&app, &reply, "Deleted successfully");
    let result = KeyResult { does_exist: Some(true), ..result };
    Ok((copies_header(&reply), Json(result)).into_response())
}

fn key_of(uri: &Uri) -> Bytes {
    query::rest_of_path(uri, "/key-value-store/").into()
}

/// Reads a body that may hold the largest value, the largest context, and the JSON around them.
async fn read_body(app: &App, headers: &HeaderMap, body: Body) -> Result<Bytes, Failure> {
    body::around_value(app, body::WRAPPING_BYTES + CONTEXT_BYTES_MAX as u64, headers, body).await
}

/// The fields of a body. An empty body counts as an empty object.
fn fields_of(body: &[u8]) -> Result<Fields<'_>, Failure> {
    match body.trim_ascii() {
        [] => Ok(Fields::default()),
        body => Fields::parse(body).map_err(|_| bad_request("Body is not a JSON object")),
    }
}

fn context_of(app: &App, body: &[u8]) -> Result<CausalContext, Failure> {
    let Dependencies { causal_metadata } =
        fields_of(body)?.to().map_err(|_| bad_request(NOT_A_STRING))?;
    decode_metadata(app, causal_metadata)
}

/// Decodes `causal-metadata`, which is this API's name for a context. Without one, a request depends on nothing.
fn decode_metadata(app: &App, metadata: Option<String>) -> Result<CausalContext, Failure> {
    Ok(app.service.causal().decode_context(metadata.unwrap_or_default().as_bytes())?)
}

/// The answer to a read that has found no value, after the client has `sent` its context.
fn key_not_found(app: &App, method: &Method, sent: &CausalContext, read: &KeyReply) -> Response {
    // Once the tombstone of a delete is gone, only its stamp is left to depend on.
    let depends_on_delete = read.version.is_some() || sent.stamp < read.context.stamp;
    let metadata = depends_on_delete.then(|| {
        let context = match &read.version {
            Some(delete) if !has_seen_more_than_write(sent, read) => &delete.context,
            _ => &read.context,
        };
        app.service.causal().encode_context(context)
    });
    error::key_not_found(method, metadata)
}

/// Whether a client that has `sent` this context has seen anything that the write which it has read does not depend on.
///
/// The context of the reply leaves out the writes that all replicas have, but may name a later generation of the shards
/// for them. So each of the two contexts can show that there is nothing more.
fn has_seen_more_than_write(sent: &CausalContext, read: &KeyReply) -> bool {
    let Some(write) = &read.version else { return true };
    !write.context.includes(sent) && !write.context.includes(&read.context)
}

fn copies_header(write: &KeyReply) -> [(HeaderName, HeaderValue); 1] {
    [(COPIES, HeaderValue::from(u16::from(write.copies())))]
}

/// The fields that every successful answer has. The metadata is that of the write, which covers all that its client
/// had seen.
fn key_result(app: &App, reply: &KeyReply, message: &'static str) -> KeyResult<'static> {
    // The context of a write includes the write itself, so it also serves as its version.
    let context =
        reply.version.as_ref().map(|version| app.service.causal().encode_context(&version.context));
    KeyResult {
        message,
        version: context.clone(),
        causal_metadata: context,
        shard_id: reply.shard.to_string(),
        does_exist: None,
        replaced: None,
        value: None,
    }
}

pub(crate) fn bad_request(problem: &str) -> Failure {
    Failure::new(Code::InvalidBody, problem)
}
