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
mod import;
mod members;
mod metrics;
mod params;
mod plan;
mod recovery;
mod settings;
pub(super) mod socket;
mod status;
mod strong;
mod upgrade;

use std::sync::Arc;

use axum::http::{HeaderValue, StatusCode, Uri};
use axum::response::Response;
use axum::routing::{any, post};
use kv_core::model::error::Code;
use serde::Serialize;
use utoipa::OpenApi;

use crate::api::http::App;
use crate::api::http::call::HandlerState;
use crate::api::http::error::{ErrorBody, Failure};
use crate::api::http::names::{PASSWORD_RESET, RECEIPT};
use crate::api::http::openapi::{Endpoint, Parameters, Routes, documented_routes, endpoints};
use crate::server::truncate;
use crate::service::Progress;

/// All operations of the native API.
pub(crate) fn routes(app: &Arc<App>) -> Routes {
    let all = [
        eventual::operations(),
        strong::operations(),
        endpoints![causal::get, causal::put, causal::delete, causal::scan],
        endpoints![import::eventual, import::causal, import::strong],
        endpoints![socket::open],
        endpoints![status::status, status::ring, status::health, status::ready, status::shards],
        endpoints![cluster::report, cluster::recording, metrics::metrics, docs::page],
        endpoints![members::list, members::add, members::remove, members::reshard, plan::plan],
        endpoints![settings::table, settings::patch, compact::compact, upgrade::finalize],
        endpoints![backup::page, recovery::find, recovery::recover, recovery::trust],
        endpoints![auth::list, auth::enable, auth::login, auth::token],
        endpoints![auth::put_user, auth::remove_user, auth::put_role, auth::remove_role],
    ];

    // Each handler gets the names of the parameters in its own description, so that it can refuse all others.
    let with_parameters = |endpoint: Endpoint<HandlerState>| {
        let (schemas, description, handler) = endpoint;
        let state =
            HandlerState { app: Arc::clone(app), parameters: Parameters::of(description.clone()) };
        (schemas, description, handler.with_state(Arc::new(state)))
    };

    // The paths added with `route` are not in the OpenAPI description. The last three only explain mistaken requests.
    documented_routes::<ErrorBody>(all.into_iter().flatten().map(with_parameters).collect())
        .merge(Routes::with_openapi(EventsAndReceipts::openapi()))
        .route(PASSWORD_RESET, post(auth::reset_password))
        .route("/v1/{keyspace}/keys", any(unknown_keyspace))
        .route("/v1/{keyspace}/keys/{*key}", any(unknown_keyspace))
        .route("/v1/{keyspace}/keys/", any(empty_key))
}

/// Adds the schemas of JSON in streams and headers to the description of the API. No request or response body refers to
/// these types, so they would otherwise be missing.
#[derive(OpenApi)]
#[openapi(components(schemas(
    bodies::causal::CausalReceipt,
    bodies::eventual::EventualReceipt,
    bodies::strong::StrongEvent,
    bodies::strong::StrongReceipt
)))]
struct EventsAndReceipts;

async fn unknown_keyspace(uri: Uri) -> Failure {
    // `/v1/KEYSPACE/…` splits into an empty segment, `v1`, and the keyspace.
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

/// The answer to a read of an absent key.
fn no_value(keyspace: &str, key: &[u8]) -> Response {
    let key = truncate::input(&String::from_utf8_lossy(key));
    let message = format!("the {keyspace} keyspace has no value under the key {key:?}");
    Failure::new(Code::KeyNotFound, message).into()
}

/// The failure for a body that is malformed, or that contradicts itself.
fn invalid_body(message: &str) -> Failure {
    Failure::new(Code::InvalidBody, format!("{message}; nothing was changed"))
}

/// Adds the header `KV-Receipt`.
fn attach_receipt(response: &mut Response, receipt: &impl Serialize) {
    if let Ok(json) = serde_json::to_string(receipt)
        && let Ok(text) = HeaderValue::try_from(json)
    {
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
