//! `/v1/eventual/watch`: live changes in the `eventual` keyspace, as server-sent events.

use axum::http::{HeaderMap, Method, Uri};
use axum::response::Response;
use kv_core::model::request::eventual::Record;
use serde_json::{Value, json};

use super::scan::record_json;
use crate::api::http::error::Failure;
use crate::api::http::query::Query;
use crate::api::http::{events, query};
use crate::api::{Api, App, Body, Operation};

/// Registers this path.
pub(super) fn register(api: Api) -> Api {
    let operation = Operation {
        method: Method::GET,
        path: "/v1/eventual/watch",
        summary: "The new values of keys as they change, as server-sent events",
        query: &[
            ("prefix", "only keys with this prefix"),
            ("after", "continue after the event with this id; only new changes if omitted"),
        ],
        headers: &[("Last-Event-ID", "the same as after, but takes precedence over it")],
        body: Body::None,
        answers: &[
            (
                200,
                "text/event-stream: {\"key\", \"values_base64\", \"ttl_ms\"} or {\"key\", \"deleted\": true}; an event may be repeated; an event named end says why the stream ends",
            ),
            (400, "The id is malformed, or an option is not supported"),
            (410, "The changes after that id are no longer known"),
            (503, "Some keys have no reachable owner, or the node is busy"),
        ],
    };
    api.on(operation, watch)
}

async fn watch(app: App, uri: Uri, headers: HeaderMap) -> Result<Response, Failure> {
    let query = Query::parse(&uri, &["prefix", "after"])?;
    let (prefix, after) =
        (query.bytes("prefix").unwrap_or_default(), events::last_id(&headers, &query)?);
    let watch = app.service.eventual().watch(prefix, after.as_deref()).await?;
    Ok(events::respond(watch, event))
}

fn event(record: Record) -> Value {
    match record.values.is_empty() {
        true => json!({ "key": query::encoded(&record.key), "deleted": true }),
        false => record_json(&record, true),
    }
}
