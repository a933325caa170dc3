//! `/v1/compact`: frees the disk space of deleted and replaced data on one node.

use axum::Json;
use utoipa_axum::routes;

use super::bodies::cluster::Compacted;
use crate::api::http::app::App;
use crate::api::http::error::Failure;
use crate::api::http::openapi::{Routes, WriteErrors};
use crate::api::http::query::NoOptions;

/// The operations of this module.
pub(super) fn routes() -> Routes {
    Routes::default().routes(routes!(compact))
}

/// Frees the disk space of deleted and replaced data on this node, and responds when that is done.
#[utoipa::path(
    post, path = "/v1/compact", operation_id = "compact", tag = "node",
    responses(WriteErrors, (status = 200, body = Compacted, description = "The space is free")),
)]
async fn compact(app: App, _: NoOptions) -> Result<Json<Compacted>, Failure> {
    app.service.check_administrator()?;
    let used = async || -> Result<u64, Failure> {
        let view = app.service.as_node().view().await?;
        Ok(view.storage.table_bytes() + view.storage.log_bytes())
    };
    let bytes_before = used().await?;
    app.service.cluster().compact().await?;
    let node = app.service.status().hello.name.clone();
    Ok(Json(Compacted { node, bytes_before, bytes_after: used().await? }))
}
