//! `/v1/upgrade`: ends a rolling upgrade.

use axum::Json;
use utoipa_axum::routes;

use super::bodies::cluster::Finalized;
use crate::api::http::app::App;
use crate::api::http::error::Failure;
use crate::api::http::openapi::{Routes, WriteErrors};
use crate::api::http::query::NoOptions;

/// The operations of this module.
pub(super) fn routes() -> Routes {
    Routes::default().routes(routes!(finalize))
}

/// Raises the cluster version to the newest one that the members support. Their earlier release cannot return
/// afterwards.
#[utoipa::path(
    post, path = "/v1/upgrade/finalize", operation_id = "finalize_upgrade", tag = "cluster",
    responses(
        WriteErrors,
        (status = 200, body = Finalized, description = "The cluster has the newest version that its members support"),
        (status = 409, description = "A member is down, or has not been upgraded; nothing was changed"),
    ),
)]
async fn finalize(app: App, _: NoOptions) -> Result<Json<Finalized>, Failure> {
    let before = app.service.status().layout.as_ref().map(|layout| layout.version);
    let version = app.service.cluster().finalize_upgrade().await?;
    Ok(Json(Finalized { version: version.0, raised: before != Some(version) }))
}
