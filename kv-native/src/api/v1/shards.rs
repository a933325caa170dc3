//! `/v1/shards`: the replicas and leader of each shard of the `strong` keyspace, and this node's progress.

use axum::Json;
use axum::http::Method;
use kv_core::model::id::{NodeId, ShardId};
use kv_core::model::request::strong::{StrongReply, StrongRequest};
use kv_core::model::request::{Reply, Request};
use kv_core::model::time::Micros;
use kv_core::node::NodeView;

use crate::api::http::error::{Failure, Style};
use crate::api::{Api, App, Body, Operation};
use crate::service::status::ShardList;

/// How long another node may take to say who leads a shard.
const LEADER_WAIT: Micros = Micros::from_millis(1_000);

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
    let view = app.handle.view().await.map_err(|error| Failure::of(Style::Error, &error))?;
    Ok(Json(ShardList::of(&view, |shard| leader_of(&app, &view, shard)).await))
}

/// The leader of a shard, as this node knows it. If it does not know, it asks a replica of the shard.
pub(crate) async fn leader_of(app: &App, view: &NodeView, shard: ShardId) -> Option<NodeId> {
    let own = view.groups.iter().find(|group| group.group == shard.group());
    if let Some(leader) = own.and_then(|group| group.leader) {
        return Some(leader.node);
    }
    let (request, timeout) = (StrongRequest::Leader { shard }, Some(LEADER_WAIT));
    match app.handle.request(Request::Strong { request, timeout }).await {
        Ok(Reply::Strong(StrongReply::Leader(leader))) => Some(leader),
        _ => None,
    }
}
