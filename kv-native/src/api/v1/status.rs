//! The state of a node: `/v1/status`, `/v1/ring`, `/health`.

use axum::Json;
use axum::http::Method;
use axum::response::{IntoResponse, Response};
use kv_core::model::error::Code;
use kv_core::node::NodeView;
use serde_json::json;

use crate::api::http::error::Failure;
use crate::api::{Api, App, Body, Operation};
use crate::service::status::{Ring, ServerStatus, Status};

/// Registers these paths.
pub(crate) fn register(api: Api) -> Api {
    let get = |path, summary, answers| Operation {
        method: Method::GET,
        path,
        summary,
        query: &[],
        headers: &[],
        body: Body::None,
        answers,
    };
    api
        .on(
            get(
                "/v1/status",
                "The current state of this node",
                &[(
                    200,
                    "node, cluster, peers, Raft groups, repairs of the copies in eventual, and storage: memtable, levels with their tables, filters, cache, amplification, suspects",
                )],
            ),
            status,
        )
        .on(
            get(
                "/v1/ring",
                "The owners of each partition",
                &[(
                    200,
                    "One row per partition, the name of this node, and the addresses of all members by name",
                )],
            ),
            ring,
        )
        .on(
            get(
                "/health",
                "Whether this node is a member of a cluster; /ready reports whether requests can succeed",
                &[
                    (200, "The node is a member of a cluster"),
                    (503, "The node is not a member, or it is stopping"),
                ],
            ),
            health,
        )
}

async fn view(app: &App) -> Result<NodeView, Failure> {
    app.service.view().await.map_err(Failure::from)
}

pub(super) async fn status(app: App) -> Result<Json<Status>, Failure> {
    let core = view(&app).await?.status();
    let dormant = app.service.status().dormant;
    let server =
        ServerStatus::of(&app.transport, &app.connections, &app.security, &app.audit_log, dormant);
    Ok(Json(Status { core, server }))
}

async fn ring(app: App) -> Result<Json<Ring>, Failure> {
    Ok(Json(Ring::of(&view(&app).await?)))
}

async fn health(app: App) -> Result<Response, Failure> {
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
    Ok(Json(json!({ "status": "ok", "node": view.name })).into_response())
}
