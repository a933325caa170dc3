//! Readiness: whether requests can succeed on this node now, and waiting until it is in a cluster.

use axum::Json;
use axum::http::{Method, StatusCode};
use axum::response::{IntoResponse, Response};
use kv_core::model::id::PartitionId;
use kv_core::model::settings::Setting;
use kv_core::node::NodeView;
use serde_json::json;

use crate::api::http::error::{Failure, Style};
use crate::api::{Api, App, Body, Operation};
use crate::server::driver::Caller;

/// Registers the path.
pub(crate) fn register(api: Api) -> Api {
    let operation = Operation::plain(
        Method::GET,
        "/ready",
        "Whether requests through this node can succeed now, for load balancers",
        Body::None,
        &[
            (
                200,
                "The node is a member, can reach a quorum for every key, and knows the leaders of its shards",
            ),
            (503, "Requests may fail; the error says why"),
        ],
    );
    api.on(operation, ready)
}

async fn ready(app: App) -> Result<Response, Failure> {
    // Load balancers have no token.
    let node = app.handle.on_behalf_of(Caller::Node);
    let view = node.view().await.map_err(|error| Failure::of(Style::Error, &error))?;
    match not_ready_reason(&view) {
        None => Ok(Json(json!({ "status": "ready", "node": view.name })).into_response()),
        Some(message) => Err(Failure::new(Style::Error, StatusCode::SERVICE_UNAVAILABLE, message)),
    }
}

/// What keeps requests from succeeding, if anything.
fn not_ready_reason(view: &NodeView) -> Option<String> {
    if let Some(reason) = &view.waits_for {
        return Some(format!("this node is not a member of a cluster yet; {reason}"));
    }
    let layout = view.layout.as_ref()?;
    if !layout.is_member(view.node, view.incarnation) {
        return Some("this node was removed from its cluster; use another node".into());
    }
    let reaches = |node| {
        let mut peers = view.peers.iter();
        node == view.node || peers.any(|peer| peer.node == node && peer.linked && peer.alive)
    };
    let [read, write] = [Setting::ReadQuorum, Setting::WriteQuorum].map(|of| view.settings.get(of));
    for partition in (0..layout.ring.partitions()).map(PartitionId) {
        let reads = (layout.readers(partition), layout.read_need(read, write));
        let writes = (layout.filled_owners(partition), write);
        for (what, (nodes, need)) in [("reads", reads), ("writes", writes)] {
            let reached = nodes.iter().filter(|node| reaches(**node)).count() as u64;
            if reached < need.min(nodes.len() as u64) {
                return Some(format!(
                    "only {reached} of {} replicas of some keys can be reached, and {what} need {need}",
                    nodes.len()
                ));
            }
        }
    }
    let leaderless = view.groups.iter().find(|group| group.leader.is_none())?;
    Some(format!("this node does not know the leader of Raft group {}", leaderless.group.0))
}

/// Makes a request that needs the cluster wait until this node is in one, for at most the request timeout.
/// Its body is not read yet, so it occupies only a connection.
pub(crate) async fn when_member(app: &App, method: &Method, path: &str) {
    if needs_cluster(method, path) {
        app.handle.when_member().await;
    }
}

/// Whether a request reads keys or changes something. All others concern only this node.
fn needs_cluster(method: &Method, path: &str) -> bool {
    const KEYS: [&str; 9] = [
        "/items",
        "/fetch",
        "/locate",
        "/v0/",
        "/v1/strong/",
        "/v1/eventual/",
        "/v1/causal/",
        "/key-value-store",
        "/dkv.",
    ];
    let changes = method != Method::GET && method != Method::HEAD && !path.starts_with("/grpc.");
    changes || KEYS.iter().any(|start| path.starts_with(start))
}
