//! The state of a node: `/v1/status`, `/v1/ring`, `/v1/shards`, `/health` and `/ready`.

use axum::Json;
use axum::response::IntoResponse;
use kv_core::model::error::Code;
use kv_core::model::id::GroupId;
use kv_core::node::NotReady;

use super::bodies::cluster::Healthy;
use crate::api::http::names::{LAYOUT, METADATA_LEADER};
use crate::api::http::{Answer, App, Failure, HttpCall};
use crate::service::status::{Ring, ServerStatus, ShardList, Status};

/// Reports the state of this node.
#[utoipa::path(
    get, path = "/v1/status", operation_id = "get_status", tag = "node",
    responses((status = 200, body = Status, description = "Its cluster, peers, Raft groups, repairs and storage")),
)]
// The unused `HttpCall` refuses unknown options and `KV-` headers when it is extracted.
pub(super) async fn status(app: App, _: HttpCall) -> Answer<Status> {
    Ok(Json(current(&app).await?))
}

/// The status of the core together with that of the server around it.
pub(super) async fn current(app: &App) -> Result<Status, Failure> {
    let core = app.service.view().await?.status();
    let dormant = app.service.status().dormant;
    let server =
        ServerStatus::of(&app.transport, &app.connections, &app.security, &app.audit_log, dormant);
    Ok(Status { core, server })
}

/// Lists the owners of each partition of the `eventual` keyspace.
#[utoipa::path(
    get, path = "/v1/ring", operation_id = "get_ring", tag = "cluster",
    responses((status = 200, body = Ring, description = "The ring as this node knows it")),
)]
pub(super) async fn ring(call: HttpCall) -> Answer<Ring> {
    Ok(Json(Ring::of(&call.service.view().await?)))
}

/// Checks that this node is a member of a cluster, and knows a leader of the first `strong` shard.
#[utoipa::path(
    get, path = "/health", operation_id = "get_health", tag = "node",
    params(
        ("serializable" = Option<bool>, Query, description = "With `true`, only check that it is a member."),
        ("exclude" = Option<String>, Query, description = "An alarm of etcd to ignore. No alarm makes this check fail."),
    ),
    responses(
        (
            status = 200, body = Healthy, description = "It is healthy; `/ready` also checks that it has caught up",
            headers(
                ("KV-Layout" = String, description = "The cluster and the epoch that the node knows, as `ID:EPOCH`"),
                ("KV-Metadata-Leader" = Option<String>, description = "The leader of the metadata group, if the node knows one"),
            ),
        ),
        (status = 503, description = "It is not a member, knows no leader, or is stopping"),
    ),
)]
pub(super) async fn health(app: App, call: HttpCall) -> Result<impl IntoResponse, Failure> {
    // Load balancers have no token, so ask with the rights of the node itself.
    let view = app.service.as_node().view().await?;
    if let Some(reason @ (NotReady::Joining { .. } | NotReady::Removed)) = &view.not_ready {
        return Err(Failure::new(Code::NotMember, reason.to_string()));
    }
    // The option has etcd's name. It asks for a check that needs no leader.
    let checks_only_membership = call.query.flag("serializable")? == Some(true);
    if !checks_only_membership {
        app.service.strong().check_leader().await?;
    }

    let metadata_group = view.groups.iter().find(|group| group.group == GroupId(0));
    let leader = metadata_group.and_then(|group| group.leader);
    let leader_header =
        leader.map(|leader| [(METADATA_LEADER, app.service.status().name_of(leader.node))]);
    let layout_header =
        view.layout.map(|layout| [(LAYOUT, format!("{}:{}", layout.cluster, layout.epoch.0))]);
    let body = Healthy { status: "ok".into(), node: view.name, health: Some("true".into()) };
    Ok((leader_header, layout_header, Json(body)))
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
pub(super) async fn ready(app: App) -> Answer<Healthy> {
    let name = &app.service.status().hello.name;
    match app.service.readiness().obstacle().await? {
        None => Ok(Json(Healthy { status: "ready".into(), node: name.clone(), health: None })),
        Some((code, message)) => Err(Failure::new(code, message)),
    }
}

/// Lists the shards of the `strong` keyspace.
#[utoipa::path(
    get, path = "/v1/shards", operation_id = "list_shards", tag = "cluster",
    responses((status = 200, body = ShardList, description = "Their replicas and leaders, and this node's progress")),
)]
pub(super) async fn shards(call: HttpCall) -> Answer<ShardList> {
    let view = call.service.view().await?;
    Ok(Json(ShardList::of(&view, |shard| call.service.strong().leader(&view, shard)).await))
}
