//! `/v1/shards`: the replicas and leader of each shard of the `strong` keyspace, and this node's progress.

use axum::Json;
use axum::http::Method;
use axum::response::{IntoResponse, Response};
use futures_util::{StreamExt, stream};
use kv_core::model::id::{NodeId, ShardId};
use kv_core::model::request::strong::{StrongReply, StrongRequest};
use kv_core::model::request::{Reply, Request};
use kv_core::model::time::Micros;
use kv_core::node::NodeView;
use kv_core::raft::GroupView;
use serde_json::{Value, json};

use super::groups::apply_lag;
use crate::api::http::error::{Failure, Style};
use crate::api::{Api, App, Body, Operation};

/// How long another node may take to say who leads a shard.
const LEADER_WAIT: Micros = Micros::from_millis(1_000);

/// The most shards whose leaders are looked up at once.
const SHARDS_AT_ONCE: usize = 16;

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

async fn shards(app: App) -> Result<Response, Failure> {
    let view = app.handle.view().await.map_err(|error| Failure::of(Style::Error, &error))?;
    let status = app.handle.status();
    let here = |group: &GroupView| {
        json!({
            "role": group.role.name(),
            "term": group.term.0,
            "commit": group.commit.0,
            "applied": group.applied.0,
            "lag": apply_lag(group),
        })
    };
    let count = view.layout.as_ref().map_or(0, |layout| layout.shards.len());
    let shards = (0..u32::try_from(count).unwrap_or(u32::MAX)).map(ShardId);
    let (app, node_view) = (&app, &view);
    let leader = async |shard| (shard, leader_of(app, node_view, shard).await);
    let leaders: Vec<(ShardId, Option<NodeId>)> =
        stream::iter(shards).map(leader).buffered(SHARDS_AT_ONCE).collect().await;
    let rows = view.layout.as_ref().map(|layout| -> Vec<Value> {
        let row = |(shard, leader): (ShardId, Option<NodeId>)| {
            let names: Vec<String> =
                layout.holders(shard).map(|node| layout.name_of(node)).collect();
            let own = view.groups.iter().find(|group| group.group == shard.group());
            json!({
                "shard": shard.0,
                "group": shard.group().0,
                "replicas": names,
                "leader": leader.map(|leader| status.name_of(leader)),
                "here": own.map(here),
            })
        };
        leaders.into_iter().map(row).collect()
    });
    let epoch = view.layout.as_ref().map(|layout| layout.epoch.0);
    Ok(Json(json!({ "epoch": epoch, "shards": rows.unwrap_or_default() })).into_response())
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
