//! `/v1/recovery`: finds and recovers the shards of `strong` that have lost their majority.
//! `/v1/trust`: chooses the replica with which a Raft group goes on, if no majority has the same data.

use std::collections::BTreeSet;

use axum::Json;
use axum::body::Body;
use kv_core::model::id::{GroupId, NodeId, ShardId};
use kv_core::model::request::admin;
use serde::de::DeserializeOwned;

use super::bodies::cluster::{LostShard, LostShards, TrustedReplica};
use super::invalid_body;
use crate::api::http::{Answer, Failure, HttpCall, ReadErrors, WriteErrors, body, json};

/// Lists the shards that have lost their majority, with what a recovery would lose.
#[utoipa::path(
    get, path = "/v1/recovery", operation_id = "find_lost_shards", tag = "cluster",
    responses(
        ReadErrors,
        (status = 200, body = LostShards, description = "Empty if every shard can elect a leader"),
    ),
)]
pub(super) async fn find(call: HttpCall) -> Answer<LostShards> {
    Ok(describe(&call, call.service.cluster().lost_shards().await?))
}

/// Lets shards go on without their majority. Acknowledged writes may be lost.
#[utoipa::path(
    post, path = "/v1/recovery", operation_id = "recover_shards", tag = "cluster",
    request_body(
        content = LostShards, description = "The loss to accept, as it was listed",
        example = json!({"shards": [{"shard": 0, "survivor": "n1", "empty": false, "missing": ["n2", "n3"]}]}),
    ),
    responses(
        WriteErrors,
        (status = 200, body = LostShards, description = "The recovered shards; those that have a majority are left alone"),
        (status = 409, description = "A shard now has another survivor; nothing was changed"),
    ),
)]
pub(super) async fn recover(call: HttpCall, body: Body) -> Answer<LostShards> {
    call.service.check_administrator()?;
    let advice = "send the answer of GET /v1/recovery as the body";
    let LostShards { shards } = parse_object(&call, body, advice).await?;

    // A shard whose data is all lost has no replica to recover from.
    let source =
        |lost: &LostShard| if lost.empty { None } else { Some(NodeId::of_name(&lost.survivor)) };
    let shards = shards.iter().map(|lost| (ShardId(lost.shard), source(lost))).collect();
    let recovered = call.service.cluster().recover_shards(shards).await?;
    Ok(describe(&call, recovered))
}

fn describe(call: &HttpCall, shards: Vec<admin::LostShard>) -> Json<LostShards> {
    let status = call.service.status();
    let member = |node| status.layout.as_ref()?.members.get(&node);
    let name = |node| member(node).map_or("a removed member", |member| &member.name).to_owned();

    let describe_shard = |lost: admin::LostShard| {
        let missing: BTreeSet<String> = lost.missing.into_iter().map(name).collect();
        LostShard {
            shard: lost.shard.0,
            survivor: status.name_of(lost.survivor.node),
            empty: lost.is_empty,
            missing: missing.into_iter().collect(),
        }
    };
    Json(LostShards { shards: shards.into_iter().map(describe_shard).collect() })
}

/// Lets a Raft group whose replicas disagree go on with the data of this node. The others lose what differs.
#[utoipa::path(
    post, path = "/v1/trust", operation_id = "trust_replica", tag = "node",
    request_body(content = TrustedReplica, example = json!({"group": 1})),
    responses(
        WriteErrors,
        (status = 200, body = TrustedReplica, description = "The next comparison of the replicas follows this one"),
    ),
)]
pub(super) async fn trust(call: HttpCall, body: Body) -> Answer<TrustedReplica> {
    call.service.check_administrator()?;
    let advice = "send the id of a Raft group, as in {\"group\": 1}";
    let TrustedReplica { group } = parse_object(&call, body, advice).await?;
    call.service.cluster().trust_replica(GroupId(group)).await?;
    Ok(Json(TrustedReplica { group }))
}

async fn parse_object<T: DeserializeOwned>(
    call: &HttpCall,
    body: Body,
    advice: &str,
) -> Result<T, Failure> {
    json::object(&body::small(&call.headers, body).await?).ok_or_else(|| invalid_body(advice))
}
