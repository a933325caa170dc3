//! `/v1/members`: lists, adds and removes members of the cluster.

use axum::Json;
use axum::body::Body;
use axum::extract::Path;
use axum::http::{HeaderMap, Method, StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use kv_core::model::id::NodeId;
use kv_core::model::request::Request;
use kv_core::model::request::admin::AdminRequest;
use kv_core::model::ring::layout::Layout;
use serde_json::{Value, json};

use super::{eventual, moves};
use crate::api::compat::items::peers;
use crate::api::http::error::{Failure, Style};
use crate::api::http::{body, query};
use crate::api::{Api, App, Operation};
use crate::service::status::MemberList;

/// Registers these paths.
pub(crate) fn register(api: Api) -> Api {
    const FORCE: &[(&str, &str)] =
        &[("force", "1: remove a dead member at once; data that only it stores is lost")];
    api
        .on(
            Operation::plain(
                Method::GET,
                "/v1/members",
                "The members, and their state as seen by this node",
                crate::api::Body::None,
                &[(200, "{\"members\": [{\"name\", \"address\", \"weight\", \"zone\", \"alive\", \"leaving\", \"sole_holder_of\", …}], \"moving\": a description of the data that is being moved, or null, \"warning\": why replicas share a zone, or null}")],
            ),
            list,
        )
        .on(
            Operation::plain(
                Method::POST,
                "/v1/members",
                "Merges this node's cluster with that of the node at the given address",
                crate::api::Body::Json("{\"address\": \"127.0.0.1:7102\"}"),
                &[
                    (200, "{\"name\"} of the node at that address: the two clusters are now one"),
                    (400, "The address is missing, or is that of this node"),
                    (409, "The node is already a member, or the clusters cannot be merged"),
                    (502, "No node can be reached there"),
                ],
            ),
            add,
        )
        .on(
            Operation {
                method: Method::DELETE,
                path: "/v1/members/{name}",
                summary: "Removes a member after it has handed over its data",
                query: FORCE,
                headers: &[],
                body: crate::api::Body::None,
                answers: &[
                    (200, "The member has been removed and can be switched off: every key has all its replicas without it"),
                    (202, "{\"moving\"}: the member is still handing over its data; repeat the request to wait until it is done"),
                    (400, "An option is not supported"),
                    (404, "Unknown member"),
                    (409, "The member cannot be reached, or a Raft group would lose its majority; nothing was changed"),
                ],
            },
            remove,
        )
}

/// The members and their state, as this node sees them.
pub(crate) async fn list(app: App) -> Result<Json<MemberList>, Failure> {
    let view = app.handle.view().await.map_err(|error| Failure::of(Style::Error, &error))?;
    Ok(Json(MemberList::of(&view)))
}

/// The member with this name.
pub(crate) fn find(layout: Option<&Layout>, name: &str) -> Result<NodeId, Failure> {
    let mut members = layout.into_iter().flat_map(|layout| &layout.members);
    let found = members.find(|(_, member)| member.name == name);
    found.map(|(node, _)| *node).ok_or_else(|| {
        let message = format!("there is no member {name:?}; GET /v1/members lists all members");
        Failure::new(Style::Error, StatusCode::NOT_FOUND, message)
    })
}

async fn add(app: App, headers: HeaderMap, body: Body) -> Result<Response, Failure> {
    let body = body::small(Style::Error, &headers, body).await?;
    let body: Value = serde_json::from_slice(&body).unwrap_or_default();
    let address = body["address"].as_str().filter(|address| is_address(address));
    let Some(address) = address else {
        let message = "send {\"address\": \"HOST:PORT\"}; nothing was changed";
        return Err(Failure::new(Style::Error, StatusCode::BAD_REQUEST, message));
    };
    let peer = peers::join(&app, Style::Error, address).await?;
    Ok(Json(json!({ "name": peer.name })).into_response())
}

/// Whether a text has the form `HOST:PORT`.
pub(crate) fn is_address(text: &str) -> bool {
    crate::server::config::Address::parse(text).is_ok()
}

async fn remove(app: App, Path(name): Path<String>, uri: Uri) -> Result<Response, Failure> {
    // Only an administrator may find out who is a member.
    app.handle.check_administrator().map_err(|error| Failure::of(Style::Error, &error))?;
    let force = force_of(&uri)?;
    let node = find(app.handle.status().layout.as_ref(), &name)?;
    let reply =
        app.handle.request(Request::Admin(AdminRequest::RemoveMember { node, force })).await;
    let reply = reply.map_err(|error| Failure::of(Style::Error, &error))?;
    Ok(moves::answer(&app, &reply))
}

fn force_of(uri: &Uri) -> Result<bool, Failure> {
    let mut force = false;
    for (name, value) in query::pairs(uri) {
        force = match (name.as_str(), value.as_slice()) {
            ("force", b"1" | b"true") => true,
            ("force", b"0" | b"false") => false,
            ("force", _) => {
                let message = "force must be 1 or 0; nothing was changed";
                return Err(Failure::new(Style::Error, StatusCode::BAD_REQUEST, message));
            }
            _ => return Err(eventual::unsupported_option(&name, "force")),
        };
    }
    Ok(force)
}
