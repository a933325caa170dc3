//! The state of a node: `/v1/status`, `/v1/ring`, `/health`.

use axum::Json;
use axum::response::IntoResponse;
use kv_core::model::error::Code;
use kv_core::model::id::{GroupId, ShardId};
use kv_core::node::NodeView;
use utoipa_axum::routes;

use super::bodies::cluster::Healthy;
use crate::api::http::app::App;
use crate::api::http::error::Failure;
use crate::api::http::names::{LAYOUT, METADATA_LEADER};
use crate::api::http::openapi::Routes;
use crate::api::http::query::NoOptions;
use crate::service::status::{Ring, ServerStatus, Status};

/// The operations of this module.
pub(super) fn routes() -> Routes {
    Routes::default().routes(routes!(status)).routes(routes!(health)).routes(routes!(ring))
}

async fn view(app: &App) -> Result<NodeView, Failure> {
    app.service.view().await.map_err(Failure::from)
}

/// Reports the state of this node.
#[utoipa::path(
    get, path = "/v1/status", operation_id = "get_status", tag = "node",
    responses((status = 200, body = Status, description = "Its cluster, peers, Raft groups, repairs and storage")),
)]
pub(super) async fn status(app: App, _: NoOptions) -> Result<Json<Status>, Failure> {
    let core = view(&app).await?.status();
    let dormant = app.service.status().dormant;
    let server =
        ServerStatus::of(&app.transport, &app.connections, &app.security, &app.audit_log, dormant);
    Ok(Json(Status { core, server }))
}

/// Lists the owners of each partition of the `eventual` keyspace.
#[utoipa::path(
    get, path = "/v1/ring", operation_id = "get_ring", tag = "cluster",
    responses((status = 200, body = Ring, description = "The ring as this node knows it")),
)]
async fn ring(app: App, _: NoOptions) -> Result<Json<Ring>, Failure> {
    Ok(Json(Ring::of(&view(&app).await?)))
}

/// Checks that this node is a member of a cluster.
#[utoipa::path(
    get, path = "/health", operation_id = "get_health", tag = "node",
    responses(
        (
            status = 200, body = Healthy, description = "It is a member; `/ready` says whether requests can succeed",
            headers(
                ("KV-Layout" = String, description = "The cluster and the epoch that the node knows, as `ID:EPOCH`"),
                ("KV-Metadata-Leader" = Option<String>, description = "The leader of the metadata group, if the node knows one"),
            ),
        ),
        (status = 503, description = "It is not a member, or it is stopping"),
    ),
)]
async fn health(app: App) -> Result<impl IntoResponse, Failure> {
    // Load balancers have no token.
    let app = App { service: app.service.as_node(), ..app };
    let view = view(&app).await?;
    if !app.service.status().is_member() {
        let message = match &view.waits_for {
            Some(reason) => format!("this node is not a member of a cluster yet; {reason}"),
            None => "this node was removed from its cluster; use another node".to_owned(),
        };
        return Err(Failure::new(Code::NotMember, message));
    }
    let has_leader = match app.service.status().first_shard {
        Some((_, leader)) => leader.is_some(),
        None => app.service.strong().leader(&view, ShardId(0)).await.is_some(),
    };
    let leader = view.groups.iter().find(|it| it.group == GroupId(0)).and_then(|it| it.leader);
    let header =
        leader.map(|leader| [(METADATA_LEADER, app.service.status().name_of(leader.node))]);
    Ok((
        header,
        view.layout.map(|layout| [(LAYOUT, format!("{}:{}", layout.cluster, layout.epoch.0))]),
        Json(Healthy {
            status: "ok".into(),
            node: view.name,
            health: Some(has_leader.to_string()),
        }),
    ))
}
