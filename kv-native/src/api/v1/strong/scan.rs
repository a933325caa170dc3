//! `/v1/strong/keys`: keys of the `strong` keyspace with their values, page by page.

use axum::Json;
use axum::http::{HeaderMap, Method, Uri};
use axum::response::{IntoResponse, Response};
use serde_json::{Value, json};

use super::options::Options;
use super::{header, record_json};
use crate::api::http::error::Failure;
use crate::api::http::query;
use crate::api::{Api, App, Body, Operation};
use crate::service::strong::Scan;

/// Registers this path.
pub(super) fn register(api: Api) -> Api {
    let operation = Operation {
        method: Method::GET,
        path: "/v1/strong/keys",
        summary: "Keys with their values, page by page, ordered by shard and then by key",
        query: &[
            ("prefix", "only keys with this prefix"),
            ("after", "continue after this key: the previous page's `next` field"),
            (
                "limit",
                "the maximum number of records, up to 10000; 1000 if omitted. A page may have fewer",
            ),
            (
                "read",
                "linearizable (the default), or stale: values from any replica, which may be outdated",
            ),
            ("timeout_ms", "how long to wait for each shard"),
        ],
        headers: &[],
        body: Body::None,
        answers: &[
            (
                200,
                "{\"records\": [{\"key\", \"value_base64\", \"revision\", \"ttl_ms\"}], \"next\"}: keys are percent-encoded, next is null on the last page",
            ),
            (400, "An option is not supported"),
            (503, "A shard has no leader backed by a majority, or the node is busy"),
            (504, "The request timed out"),
        ],
    };
    api.on(operation, scan)
}

async fn scan(app: App, uri: Uri, headers: HeaderMap) -> Result<Response, Failure> {
    header::refuse(&headers, &header::OF_READS)?;
    let Options { prefix, after, limit, freshness, timeout, .. } =
        Options::of(&uri, &["prefix", "after", "limit", "read", "timeout_ms"])?;
    let page = app.service.strong().scan(Scan { prefix, after, limit, freshness, timeout }).await?;
    let records: Value =
        page.records.iter().map(|(key, record)| record_json(key, record)).collect();
    let next = page.next.map(|key| query::encoded(&key));
    Ok(Json(json!({ "records": records, "next": next })).into_response())
}
