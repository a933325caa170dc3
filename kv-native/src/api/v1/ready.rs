//! `/ready`: whether requests can succeed on this node now.

use axum::Json;
use utoipa_axum::routes;

use super::bodies::cluster::Healthy;
use crate::api::http::app::App;
use crate::api::http::error::Failure;
use crate::api::http::openapi::Routes;

/// The operations of this module.
pub(super) fn routes() -> Routes {
    Routes::default().routes(routes!(ready))
}

/// Checks that requests through this node can succeed now, for load balancers.
#[utoipa::path(
    get, path = "/ready", operation_id = "get_readiness", tag = "node",
    responses(
        (status = 200, body = Healthy,
            description = "It reaches a quorum for every key, and knows the leaders of its shards"),
        (status = 503, description = "Requests may fail; the error says why"),
    ),
)]
async fn ready(app: App) -> Result<Json<Healthy>, Failure> {
    let name = &app.service.status().hello.name;
    match app.service.cluster().not_ready_reason().await? {
        None => Ok(Json(Healthy { status: "ready".into(), node: name.clone() })),
        Some((code, message)) => Err(Failure::new(code, message)),
    }
}
