//! `/v1/shards`: the replicas and leader of each shard of the `strong` keyspace, and this node's progress.

use axum::Json;
use utoipa_axum::routes;

use crate::api::http::app::App;
use crate::api::http::error::Failure;
use crate::api::http::openapi::Routes;
use crate::api::http::query::NoOptions;
use crate::service::status::ShardList;

/// The operations of this module.
pub(super) fn routes() -> Routes {
    Routes::default().routes(routes!(shards))
}

/// Lists the shards of the `strong` keyspace.
#[utoipa::path(
    get, path = "/v1/shards", operation_id = "list_shards", tag = "cluster",
    responses((status = 200, body = ShardList, description = "Their replicas and leaders, and this node's progress")),
)]
async fn shards(app: App, _: NoOptions) -> Result<Json<ShardList>, Failure> {
    let view = app.service.view().await?;
    Ok(Json(ShardList::of(&view, |shard| app.service.strong().leader(&view, shard)).await))
}
