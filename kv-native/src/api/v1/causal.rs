//! The native API of the `causal` keyspace: `/v1/causal/keys`.
//!
//! Every read and write returns a `KV-Context` that covers all keys. A client that always sends its latest one
//! never sees an effect without its cause, whichever node it asks.

use axum::Json;
use axum::body::Body;
use axum::http::{HeaderMap, HeaderValue, Method, Uri};
use axum::response::{IntoResponse, Response};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use kv_core::model::causality::PARTITIONS;
use kv_core::model::error::Code;
use kv_core::model::request::causal::{Access, CausalPage, CausalScan, Cursor};
use serde_json::{Value, json};

use super::eventual::refuse_headers;
use crate::api::http::error::Failure;
use crate::api::http::names::{CONTEXT, RECEIPT};
use crate::api::http::query::Query;
use crate::api::http::{body, query};
use crate::api::{Api, App, Operation};
use crate::service::causal::dot_text;

/// Registers all paths of the keyspace.
pub(crate) fn register(api: Api) -> Api {
    let list = Operation {
        method: Method::GET,
        path: "/v1/causal/keys",
        summary: "Keys with their values, page by page, as stored on one replica of each shard",
        query: &[
            ("prefix", "only keys with this prefix"),
            ("after", "the previous page's `next` field"),
            ("limit", "the maximum number of records; a page may have fewer, or none"),
            ("timeout_ms", "how long to wait"),
        ],
        headers: &[],
        body: crate::api::Body::None,
        answers: &[
            (
                200,
                "{\"records\": [{\"key\", \"value_base64\"}], \"next\"}; next is null at the end",
            ),
            (503, "No replica of a shard answered"),
        ],
    };
    api.on(list, scan)
        .on(operation(Method::GET, "The value of a key, at least as new as the context"), serve)
        .on(
            operation(Method::PUT, "Stores a value, ordered after everything in the context"),
            serve,
        )
        .on(
            operation(Method::DELETE, "Deletes a key, ordered after everything in the context"),
            serve,
        )
}

fn operation(method: Method, summary: &'static str) -> Operation {
    Operation {
        path: "/v1/causal/keys/{*key}",
        summary,
        query: &[
            ("timeout_ms", "how long to wait for the writes in the context"),
            ("receipt", "1: the header KV-Receipt names the replica, the shard and the dot"),
        ],
        headers: &[("KV-Context", "from the last answer the client received, for any key")],
        body: if method == Method::PUT { crate::api::Body::Bytes } else { crate::api::Body::None },
        answers: &[
            (200, "The value, or {\"dot\"} once the write is on one disk; with a new KV-Context"),
            (400, "The context or an option is invalid; nothing was changed"),
            (404, "The read found no value; includes a new KV-Context"),
            (503, "No replica answered, or it lacks writes in the context; nothing was changed"),
            (504, "It is unknown whether the write took effect"),
        ],
        method,
    }
}

async fn serve(
    app: App,
    method: Method,
    uri: Uri,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, Failure> {
    let key = query::rest_of_path(&uri, "/v1/causal/keys/").into();
    let query = Query::parse(&uri, &["timeout_ms", "receipt"])?;
    let (timeout, receipt) = (query.millis("timeout_ms")?, query.flag("receipt")?.unwrap_or(false));
    refuse_headers(&headers)?;
    let text = headers.get(CONTEXT).map(HeaderValue::as_bytes).unwrap_or_default();
    let causal = app.service.causal();
    let context = causal.decode_context(text)?;
    let access = match method {
        Method::PUT => Access::Put(body::value(&app, &headers, body).await?),
        Method::DELETE => Access::Delete,
        _ => Access::Get,
    };
    let reply = causal.access(key, access, context, timeout).await?;
    let dot = || reply.version.as_ref().map(|version| dot_text(version.dot));
    let mut response = match reply.value() {
        _ if !method.is_safe() => Json(json!({ "dot": dot() })).into_response(),
        Some(value) => value.clone().into_response(),
        None => Failure::new(Code::KeyNotFound, "there is no value under this key").into(),
    };
    let receipt = receipt.then(|| {
        let replica = app.service.status().name_of(reply.replica);
        (RECEIPT, json!({ "replica": replica, "shard": reply.shard, "dot": dot() }).to_string())
    });
    for (name, text) in
        [(CONTEXT, causal.encode_context(&reply.context))].into_iter().chain(receipt)
    {
        if let Ok(text) = HeaderValue::try_from(text) {
            response.headers_mut().insert(name, text);
        }
    }
    Ok(response)
}

async fn scan(app: App, uri: Uri) -> Result<Json<Value>, Failure> {
    let query = Query::parse(&uri, &["prefix", "after", "limit", "timeout_ms"])?;
    let (prefix, after) = (query.bytes("prefix").unwrap_or_default(), query.bytes("after"));
    let (limit, timeout) = (query.limit()?, query.millis("timeout_ms")?);
    let start = after.map_or_else(|| Some(Cursor::default()), |after| cursor_of(&after));
    let start = start.ok_or_else(|| {
        let message = "after must be the previous page's `next` field";
        Failure::new(Code::InvalidOption, message)
    })?;
    let scan = CausalScan { prefix, start, limit, values: true };
    let CausalPage { records, next } = app.service.causal().scan(scan, timeout).await?;
    let record = |(key, value): &(Bytes, Bytes)| json!({ "key": query::encoded(key), "value_base64": STANDARD.encode(value) });
    let next = (next.partition < PARTITIONS)
        .then(|| query::encoded(&[&next.partition.to_be_bytes()[..], &next.key].concat()));
    Ok(Json(json!({ "records": records.iter().map(record).collect::<Value>(), "next": next })))
}

fn cursor_of(bytes: &[u8]) -> Option<Cursor> {
    let (partition, key) = bytes.split_first_chunk()?;
    let partition = u16::from_be_bytes(*partition);
    (partition < PARTITIONS).then(|| Cursor { partition, key: Bytes::copy_from_slice(key) })
}
