//! `/v1/strong/watch`: live changes in the `strong` keyspace, as server-sent events.

use axum::http::{HeaderMap, Method, Uri};
use axum::response::Response;
use kv_core::model::request::strong::KeyChange;
use serde_json::{Value, json};

use super::{header, record_json};
use crate::api::http::error::Failure;
use crate::api::http::query::Query;
use crate::api::http::{events, query};
use crate::api::{Api, App, Body, Operation};
use crate::service::strong::Changes;

/// Registers this path.
pub(super) fn register(api: Api) -> Api {
    let operation = Operation {
        method: Method::GET,
        path: "/v1/strong/watch",
        summary: "Changes as they happen, as server-sent events",
        query: &[
            ("prefix", "only keys with this prefix"),
            ("after", "continue after the event with this id; only new changes if omitted"),
            ("timeout_ms", "how long each shard may take to return the starting position"),
        ],
        headers: &[("Last-Event-ID", "the same as after, but takes precedence over it")],
        body: Body::None,
        answers: &[
            (
                200,
                "text/event-stream: {\"shard\", \"revision\", \"changes\": [{\"key\", \"value_base64\", \"revision\", \"ttl_ms\"} or {\"key\", \"deleted\": true}]}; an event named end says why the stream ends",
            ),
            (400, "The id is not from this cluster, or an option is not supported"),
            (
                410,
                "The changes after that id are no longer stored: read the keys, then watch without an id",
            ),
            (
                503,
                "A shard has no leader backed by a majority, or this node has reached its maximum number of watches",
            ),
            (504, "The request timed out"),
        ],
    };
    api.on(operation, watch)
}

async fn watch(app: App, uri: Uri, headers: HeaderMap) -> Result<Response, Failure> {
    header::refuse(&headers, &header::OF_READS)?;
    let query = Query::parse(&uri, &["prefix", "after", "timeout_ms"])?;
    let (prefix, timeout) =
        (query.bytes("prefix").unwrap_or_default(), query.millis("timeout_ms")?);
    let after = events::last_id(&headers, &query)?;
    let watch = app.service.strong().watch(prefix, after.as_deref(), timeout).await?;
    Ok(events::respond(watch, event))
}

fn event(Changes { shard, revision, changes }: Changes) -> Value {
    let changes: Vec<Value> = changes.iter().map(change).collect();
    json!({ "shard": shard.0, "revision": revision.0, "changes": changes })
}

fn change(change: &KeyChange) -> Value {
    match &change.record {
        Some(record) => record_json(&change.key, record),
        None => json!({ "key": query::encoded(&change.key), "deleted": true }),
    }
}
