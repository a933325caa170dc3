//! The native API: `/v1`, and the paths for monitoring and documentation.

mod auth;
mod backup;
mod batch;
pub(crate) mod bodies;
mod causal;
mod cluster;
mod compact;
mod docs;
mod eventual;
mod members;
mod metrics;
mod params;
mod plan;
mod ready;
mod recovery;
mod settings;
mod shards;
mod status;
mod strong;
mod trust;
mod upgrade;

use axum::http::{HeaderValue, StatusCode, Uri};
use axum::response::Response;
use axum::routing::any;
use kv_core::model::error::Code;
use serde::Serialize;
use utoipa::OpenApi;

use crate::api::http::error::{ErrorBody, Failure};
use crate::api::http::names::RECEIPT;
use crate::api::http::openapi::{Routes, complete};
use crate::service::Progress;

/// All operations of the native API.
pub(crate) fn routes() -> Routes {
    let routes = Routes::with_openapi(EventsAndReceipts::openapi())
        .merge(eventual::routes())
        .merge(causal::routes())
        .merge(strong::routes())
        .merge(status::routes())
        .merge(cluster::routes())
        .merge(ready::routes())
        .merge(shards::routes())
        .merge(members::routes())
        .merge(plan::routes())
        .merge(compact::routes())
        .merge(backup::routes())
        .merge(upgrade::routes())
        .merge(recovery::routes())
        .merge(trust::routes())
        .merge(settings::routes())
        .merge(auth::routes())
        .merge(metrics::routes())
        .merge(docs::routes())
        .route("/v1/{keyspace}/keys", any(unknown_keyspace))
        .route("/v1/{keyspace}/keys/{*key}", any(unknown_keyspace))
        .route("/v1/{keyspace}/keys/", any(empty_key));
    complete::<ErrorBody>(routes)
}

/// The schemas of JSON in streams and headers, to which no body refers.
#[derive(OpenApi)]
#[openapi(components(schemas(
    bodies::causal::CausalReceipt,
    bodies::eventual::EventualReceipt,
    bodies::strong::StrongEvent,
    bodies::strong::StrongReceipt,
    crate::service::monitor::Trace
)))]
struct EventsAndReceipts;

async fn unknown_keyspace(uri: Uri) -> Failure {
    let keyspace = uri.path().split('/').nth(2).unwrap_or_default();
    let message = format!(
        "this path does not exist for keyspace {keyspace:?}; the keyspaces are causal, eventual and strong"
    );
    Failure::new(Code::UnknownPath, message)
}

async fn empty_key() -> Failure {
    let message = "a key must be 1 to 1024 bytes long, but this one is empty. To list keys, use GET /v1/strong/keys or GET /v1/eventual/keys";
    Failure::new(Code::InvalidKey, message)
}

/// Adds the header `KV-Receipt`.
fn attach_receipt(response: &mut Response, receipt: &impl Serialize) {
    if let Ok(Ok(text)) = serde_json::to_string(receipt).map(HeaderValue::try_from) {
        response.headers_mut().insert(RECEIPT, text);
    }
}

/// The status for a change that may have to copy data.
fn status_of(progress: Progress) -> StatusCode {
    match progress {
        Progress::Done => StatusCode::OK,
        Progress::Copying => StatusCode::ACCEPTED,
    }
}
