//! `/v1/shards`: the replicas and leader of each shard of the `strong` keyspace, and this node's progress.

use axum::Json;
use axum::http::Method;

use crate::api::http::error::Failure;
use crate::api::{Api, App, Body, Operation};
use crate::service::status::ShardList;

/// Registers this path.
pub(crate) fn register(api: Api) -> Api {
    let operation = Operation {
        method: Method::GET,
        path: "/v1/shards",
        summary: "The shards of the strong keyspace: their replicas, their leaders, and this node's progress",
        query: &[],
        headers: &[],
        body: Body::None,
        answers: &[(
            200,
            "{\"epoch\", \"shards\": [{\"shard\", \"group\", \"replicas\", \"leader\", \"here\"}]}: here is {\"role\", \"term\", \"commit\", \"applied\", \"lag\"}, or null if this node has no replica of the shard; leader is null if it is unknown",
        )],
    };
    api.on(operation, shards)
}

async fn shards(app: App) -> Result<Json<ShardList>, Failure> {
    let view = app.service.view().await?;
    Ok(Json(ShardList::of(&view, |shard| app.service.strong().leader(&view, shard)).await))
}
