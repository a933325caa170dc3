//! `/v1/members`: lists, adds and removes members of the cluster.

use axum::Json;
use axum::body::Body;
use axum::http::{HeaderMap, Uri};
use axum::response::{IntoResponse, Response};
use kv_core::model::error::Code;
use kv_core::model::ring::layout::Layout;
use utoipa_axum::routes;

use super::bodies::cluster::{MemberAdded, NewMember, Removal};
use super::status_of;
use crate::api::http::app::App;
use crate::api::http::body;
use crate::api::http::error::Failure;
use crate::api::http::json::Fields;
use crate::api::http::openapi::{Routes, WriteErrors};
use crate::api::http::query::{NoOptions, Path, Query};
use crate::service::Progress;
use crate::service::status::MemberList;

/// The operations of this module.
pub(super) fn routes() -> Routes {
    Routes::default().routes(routes!(list, add)).routes(routes!(remove))
}

/// Lists the members.
#[utoipa::path(
    get, path = "/v1/members", operation_id = "list_members", tag = "cluster",
    responses((status = 200, body = MemberList, description = "Their state as this node sees it")),
)]
pub(crate) async fn list(app: App, _: NoOptions) -> Result<Json<MemberList>, Failure> {
    let view = app.service.view().await?;
    Ok(Json(MemberList::of(&view)))
}

/// Merges this node's cluster with that of the node at an address.
#[utoipa::path(
    post, path = "/v1/members", operation_id = "add_member", tag = "cluster",
    request_body(content = NewMember, example = json!({"address": "127.0.0.1:7102"})),
    responses(
        WriteErrors,
        (status = 200, body = MemberAdded, description = "The two clusters are now one"),
        (status = 400, description = "The address is missing, or is that of this node"),
        (status = 409, description = "The node is already a member, or the clusters cannot be merged"),
        (status = 502, description = "No node can be reached there"),
    ),
)]
async fn add(
    app: App,
    _: NoOptions,
    headers: HeaderMap,
    body: Body,
) -> Result<Json<MemberAdded>, Failure> {
    let body = body::small(&headers, body).await?;
    let member = Fields::parse(&body).and_then(|fields| fields.to::<NewMember>()).ok();
    let address = member.map(|member| member.address).filter(|address| is_address(address));
    let Some(address) = address else {
        let message = "send {\"address\": \"HOST:PORT\"}; nothing was changed";
        return Err(Failure::new(Code::InvalidBody, message));
    };
    let name = app.service.cluster().add_member(&address).await?;
    Ok(Json(MemberAdded { name }))
}

/// Whether a text has the form `HOST:PORT`.
pub(crate) fn is_address(text: &str) -> bool {
    crate::server::config::Address::parse(text).is_ok()
}

/// Removes a member after it has handed over its data.
#[utoipa::path(
    delete, path = "/v1/members/{name}", operation_id = "remove_member", tag = "cluster",
    params(
        ("name" = String, Path, description = "The name of the member."),
        ("force" = Option<bool>, Query, description = "Remove a dead member at once. Data that only it stores is lost."),
    ),
    responses(
        WriteErrors,
        (status = 200, body = Removal, description = "The member is removed, and every key has all its replicas without it"),
        (status = 202, body = Removal, description = "It is still handing over its data; repeat the request to wait"),
        (status = 404, description = "Unknown member"),
        (status = 409, description = "It cannot be reached, or a Raft group would lose its majority or has lost it; nothing was changed"),
    ),
)]
async fn remove(app: App, Path(name): Path<String>, uri: Uri) -> Result<Response, Failure> {
    let force = Query::parse(&uri, &["force"])?.flag("force")?.unwrap_or(false);
    let progress = app.service.cluster().remove_member(&name, force).await?;
    let done = progress == Progress::Done;
    let moving = (!done).then(|| app.service.status().layout.as_ref().and_then(Layout::progress));
    Ok((status_of(progress), Json(Removal { done, moving })).into_response())
}
