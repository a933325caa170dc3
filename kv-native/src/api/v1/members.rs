//! `/v1/members`: lists, adds and removes members of the cluster.

use axum::Json;
use axum::body::Body;
use axum::http::{HeaderMap, Method, Uri};
use axum::response::{IntoResponse, Response};
use kv_core::model::error::Code;
use serde_json::{Value, json};

use super::moves;
use crate::api::http::body;
use crate::api::http::error::Failure;
use crate::api::http::query::Path;
use crate::api::http::query::Query;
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
    let view = app.service.view().await?;
    Ok(Json(MemberList::of(&view)))
}

async fn add(app: App, headers: HeaderMap, body: Body) -> Result<Response, Failure> {
    let body = body::small(&headers, body).await?;
    let body: Value = serde_json::from_slice(&body).unwrap_or_default();
    let address = body["address"].as_str().filter(|address| is_address(address));
    let Some(address) = address else {
        let message = "send {\"address\": \"HOST:PORT\"}; nothing was changed";
        return Err(Failure::new(Code::InvalidBody, message));
    };
    let name = app.service.cluster().add_member(address).await?;
    Ok(Json(json!({ "name": name })).into_response())
}

/// Whether a text has the form `HOST:PORT`.
pub(crate) fn is_address(text: &str) -> bool {
    crate::server::config::Address::parse(text).is_ok()
}

async fn remove(app: App, Path(name): Path<String>, uri: Uri) -> Result<Response, Failure> {
    let force = Query::parse(&uri, &["force"])?.flag("force")?.unwrap_or(false);
    let progress = app.service.cluster().remove_member(&name, force).await?;
    Ok(moves::answer(&app, progress))
}
