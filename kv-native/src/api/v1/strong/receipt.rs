//! The receipt of an answer from the `strong` keyspace, in `KV-Receipt`.

use axum::http::HeaderValue;
use axum::response::Response;
use kv_core::model::id::Index;
use kv_core::model::request::strong::Freshness;
use serde_json::{Value, json};

use crate::api::App;
use crate::api::http::names::RECEIPT;

/// The receipt of a read.
pub(super) fn of_read(freshness: Freshness, found: Option<Index>, upto: Index) -> Value {
    let read = match freshness {
        Freshness::Linearizable => "linearizable",
        Freshness::Stale => "stale",
    };
    json!({ "read": read, "revision": found.map(|found| found.0), "log_upto": upto.0 })
}

/// The receipt of a write, which is answered once a majority of the shard's voters has synced it.
pub(super) fn of_write(revision: Index) -> Value {
    json!({ "fsynced": "majority", "revision": revision.0 })
}

/// Adds a receipt, with the shard of the key, to an answer.
pub(super) fn add(response: &mut Response, app: &App, key: &[u8], mut details: Value) {
    let status = app.service.status();
    let Some(layout) = &status.layout else { return };
    let Some(shard) = layout.shard_of(key) else { return };
    let replicas: Vec<String> = layout.holders(shard).map(|node| layout.name_of(node)).collect();
    details["shard"] = shard.0.into();
    details["replicas"] = replicas.into();
    details["ring_epoch"] = layout.epoch.0.into();
    if let Ok(text) = HeaderValue::try_from(details.to_string()) {
        response.headers_mut().insert(RECEIPT, text);
    }
}
