//! `/v1/plan`: what adding or removing a member would copy.

use axum::Json;
use axum::http::{Method, StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use kv_core::cluster::preview::preview;
use kv_core::model::id::Incarnation;
use kv_core::model::message::cluster::ClusterCommand;
use kv_core::model::ring::layout::Layout;
use kv_core::model::ring::{Placement, WEIGHT_MAX};
use serde_json::{Value, json};

use super::{eventual, members};
use crate::api::http::error::{Failure, Style};
use crate::api::http::query;
use crate::api::{Api, App, Body, Operation};
use crate::service::status::zone_warning;

/// Stands for the name of the node to add, which is not known yet. No member can have this name.
const NEW_NODE: &str = "(new node)";

/// Registers this path.
pub(crate) fn register(api: Api) -> Api {
    let operation = Operation {
        method: Method::GET,
        path: "/v1/plan",
        summary: "What adding or removing a member would copy; nothing is changed",
        query: &[
            ("add", "HOST:PORT of a node to add"),
            ("weight", "With add: the weight of the node; by default 1"),
            ("zone", "With add: the zone of the node; by default none"),
            ("remove", "Name of a member to remove"),
        ],
        headers: &[],
        body: Body::None,
        answers: &[
            (
                200,
                "{\"partitions\": their number, \"members\": [{\"name\", \"weight\", \"zone\", \"partitions_before\", \"partitions_after\", \"partitions_to_copy\", \"keys_to_copy\"}], \"warning\"}: the partitions of eventual that each member stores before and after the change, and what others must copy to it; keys_to_copy is an estimate, or null if this node has not counted its keys yet",
            ),
            (400, "The options do not describe one change"),
            (404, "Unknown member"),
            (409, "The node is already a member, or no other member would remain"),
        ],
    };
    api.on(operation, plan)
}

async fn plan(app: App, uri: Uri) -> Result<Response, Failure> {
    let view = app.handle.view().await.map_err(|error| Failure::of(Style::Error, &error))?;
    let Some(layout) = &view.layout else {
        let message = "this node is not a member of a cluster yet; ask another node";
        return Err(Failure::new(Style::Error, StatusCode::SERVICE_UNAVAILABLE, message));
    };
    let command = command_of(layout, &uri)?;
    let (after, shares) =
        preview(layout, &command).map_err(|error| Failure::of(Style::Error, &error))?;
    // A hash distributes the keys, so each partition has about as many as those of this node.
    let counted = &view.repairs;
    let keys_in = |partitions: u64| {
        partitions.saturating_mul(counted.owned_keys).checked_div(counted.owned_partitions)
    };
    let members = after.members.iter().map(|(node, member)| {
        let share = shares.get(node).copied().unwrap_or_default();
        json!({
            "name": member.name,
            "weight": member.placement.weight,
            "zone": member.placement.zone,
            "partitions_before": share.before,
            "partitions_after": share.after,
            "partitions_to_copy": share.gained,
            "keys_to_copy": keys_in(share.gained),
        })
    });
    let body = json!({
        "partitions": after.ring.partitions(),
        "members": members.collect::<Vec<Value>>(),
        "warning": zone_warning(&after),
    });
    Ok(Json(body).into_response())
}

/// The change that the options describe.
fn command_of(layout: &Layout, uri: &Uri) -> Result<ClusterCommand, Failure> {
    let failure = |status, message: String| Failure::new(Style::Error, status, message);
    let (mut added, mut removed, mut placement) = (None, None, Placement::default());
    for (name, value) in query::pairs(uri) {
        let value = String::from_utf8_lossy(&value).into_owned();
        match name.as_str() {
            "add" => added = Some(value),
            "remove" => removed = Some(value),
            "zone" => placement.zone = value,
            "weight" => {
                placement.weight = value.parse().map_err(|_| {
                    let message = format!("weight must be a number from 1 to {WEIGHT_MAX}");
                    failure(StatusCode::BAD_REQUEST, message)
                })?;
            }
            _ => return Err(eventual::unsupported_option(&name, "add, weight, zone, remove")),
        }
    }
    match (added, removed) {
        (Some(address), None) if members::is_address(&address) => {
            if layout.members.values().any(|member| member.address == address) {
                let message = format!("the node at {address} is already a member");
                return Err(failure(StatusCode::CONFLICT, message));
            }
            let (name, incarnation) = (NEW_NODE.to_owned(), Incarnation::default());
            Ok(ClusterCommand::AddMember { name, incarnation, address, placement })
        }
        (None, Some(name)) => {
            let node = members::find(Some(layout), &name)?;
            Ok(ClusterCommand::RemoveMember { node, force: false })
        }
        _ => {
            let message = "specify either add=HOST:PORT or remove=NAME".to_owned();
            Err(failure(StatusCode::BAD_REQUEST, message))
        }
    }
}
