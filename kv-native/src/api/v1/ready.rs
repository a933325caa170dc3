//! `/ready`: whether this node should get clients.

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

/// Checks that this node should get clients, for load balancers and rolling restarts.
#[utoipa::path(
    get, path = "/ready", operation_id = "get_readiness", tag = "node",
    responses(
        (status = 200, body = Healthy,
            description = "It is a member, its disk works, it reaches at least half of the members, and it has caught up"),
        (status = 503, description = "Use another node; the error says why"),
    ),
)]
async fn ready(app: App) -> Result<Json<Healthy>, Failure> {
    let name = &app.service.status().hello.name;
    match app.service.cluster().not_ready_reason().await? {
        None => Ok(Json(Healthy { status: "ready".into(), node: name.clone(), health: None })),
        Some((code, message)) => Err(Failure::new(code, message)),
    }
}
