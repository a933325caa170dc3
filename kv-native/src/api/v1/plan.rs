//! `/v1/plan`: what adding or removing a member would copy.

use axum::Json;
use axum::http::{Method, Uri};
use axum::response::{IntoResponse, Response};
use kv_core::model::error::Code;
use kv_core::model::ring::{Placement, WEIGHT_MAX};
use serde_json::{Value, json};

use super::members;
use crate::api::http::error::Failure;
use crate::api::http::query::Query;
use crate::api::{Api, App, Body, Operation};
use crate::service::cluster::MemberChange;
use crate::service::status::zone_warning;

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
    let plan = app.service.cluster().plan(change_of(&uri)?).await?;
    let members = plan.members.iter().map(|planned| {
        let (member, share) = (&planned.member, planned.share);
        json!({
            "name": member.name,
            "weight": member.placement.weight,
            "zone": member.placement.zone,
            "partitions_before": share.before,
            "partitions_after": share.after,
            "partitions_to_copy": share.gained,
            "keys_to_copy": planned.keys_to_copy,
        })
    });
    let body = json!({
        "partitions": plan.layout.ring.partitions(),
        "members": members.collect::<Vec<Value>>(),
        "warning": zone_warning(&plan.layout),
    });
    Ok(Json(body).into_response())
}

/// The change that the options describe.
fn change_of(uri: &Uri) -> Result<MemberChange, Failure> {
    let query = Query::parse(uri, &["add", "weight", "zone", "remove"])?;
    let weight =
        query.parsed("weight", format_args!("a number from 1 to {WEIGHT_MAX}"), |text| {
            text.parse().ok()
        })?;
    match (query.text("add"), query.text("remove")) {
        (Some(address), None) if members::is_address(&address) => {
            let weight = weight.unwrap_or(Placement::default().weight);
            let placement = Placement { weight, zone: query.text("zone").unwrap_or_default() };
            Ok(MemberChange::Add { address, placement })
        }
        (None, Some(name)) => Ok(MemberChange::Remove { name }),
        _ => {
            let message = "specify either add=HOST:PORT or remove=NAME";
            Err(Failure::new(Code::InvalidOption, message))
        }
    }
}
