//! `/v1/eventual/keys`: keys of the `eventual` keyspace with their values, page by page.
//!
//! Records are ordered by partition, then by key. The last key of a page determines its partition, so a client
//! needs only this key to continue. Pages are read one after the other, so together they are not a snapshot.

use axum::Json;
use axum::http::{Method, Uri};
use axum::response::{IntoResponse, Response};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use kv_core::model::request::eventual::{Record, ScanRequest};
use serde_json::{Value, json};

use super::check_keyspace;
use crate::api::http::error::Failure;
use crate::api::http::query;
use crate::api::http::query::Query;
use crate::api::{Api, App, Body, Operation};
use crate::service::eventual::Page;

const OPTIONS: &[(&str, &str)] = &[
    ("prefix", "only keys with this prefix"),
    ("after", "continue after this key: the previous page's `next` field"),
    ("limit", "the maximum number of records, up to 10000; 1000 if omitted. A page may have fewer"),
    ("values", "false: only keys"),
    ("local", "true: only what this node stores itself"),
    ("r", "how many replicas of each key must answer"),
    ("timeout_ms", "how long to wait"),
];

/// Registers this path.
pub(super) fn register(api: Api) -> Api {
    let operation = Operation {
        method: Method::GET,
        path: "/v1/{keyspace}/keys",
        summary: "Keys with their values, page by page, ordered by partition and then by key",
        query: OPTIONS,
        headers: &[],
        body: Body::None,
        answers: &[
            (
                200,
                "{\"records\": [{\"key\", \"values_base64\", \"ttl_ms\"}], \"next\"}: keys are percent-encoded; there are several values, newest first, if concurrent writes left them; next is null on the last page",
            ),
            (400, "An option is not supported"),
            (404, "The keyspace does not exist"),
            (503, "Too few nodes answered, or the node is busy"),
        ],
    };
    api.on(operation, scan)
}

async fn scan(app: App, uri: Uri) -> Result<Response, Failure> {
    check_keyspace(uri.path().split('/').nth(2).unwrap_or_default())?;
    let request = request_of(&uri)?;
    let has_values = request.values;
    let Page { records, next } = app.service.eventual().scan(request).await?;
    let records = records.iter().map(|record| record_json(record, has_values));
    let records: Vec<Value> = records.collect();
    let next = next.map(|key| query::encoded(&key));
    Ok(Json(json!({ "records": records, "next": next })).into_response())
}

fn request_of(uri: &Uri) -> Result<ScanRequest, Failure> {
    let query =
        Query::parse(uri, &["prefix", "after", "limit", "values", "local", "r", "timeout_ms"])?;
    Ok(ScanRequest {
        prefix: query.bytes("prefix").unwrap_or_default(),
        after: query.bytes("after"),
        limit: query.limit()?,
        values: query.flag("values")?.unwrap_or(true),
        local: query.flag("local")?.unwrap_or(false),
        read_quorum: query.count("r")?,
        timeout: query.millis("timeout_ms")?,
    })
}

/// A key with its values, as clients get it.
pub(super) fn record_json(record: &Record, has_values: bool) -> Value {
    let key = query::encoded(&record.key);
    if !has_values {
        return json!({ "key": key });
    }
    let values: Vec<String> =
        record.values.iter().map(|value| STANDARD.encode(&value.value)).collect();
    // One lifetime for all of them is enough: that of the value that lives longest.
    let ttls = record.values.iter().map(|value| value.ttl);
    match ttls.reduce(|a, b| Some(a?.max(b?))).flatten() {
        Some(ttl) => json!({ "key": key, "values_base64": values, "ttl_ms": ttl.as_millis() }),
        None => json!({ "key": key, "values_base64": values }),
    }
}
