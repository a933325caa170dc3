//! `/ready`: whether requests can succeed on this node now.

use axum::Json;
use axum::http::Method;
use axum::response::{IntoResponse, Response};
use serde_json::json;

use crate::api::http::error::Failure;
use crate::api::{Api, App, Body, Operation};

/// Registers the path.
pub(crate) fn register(api: Api) -> Api {
    let operation = Operation::plain(
        Method::GET,
        "/ready",
        "Whether requests through this node can succeed now, for load balancers",
        Body::None,
        &[
            (
                200,
                "The node is a member, can reach a quorum for every key, and knows the leaders of its shards",
            ),
            (503, "Requests may fail; the error says why"),
        ],
    );
    api.on(operation, ready)
}

async fn ready(app: App) -> Result<Response, Failure> {
    let name = &app.service.status().hello.name;
    match app.service.cluster().not_ready_reason().await? {
        None => Ok(Json(json!({ "status": "ready", "node": name })).into_response()),
        Some((code, message)) => Err(Failure::new(code, message)),
    }
}
