//! `/v1/plan`: what adding or removing a member would copy.

use axum::Json;
use kv_core::model::error::Code;
use kv_core::model::ring::{Placement, WEIGHT_MAX};

use super::bodies::cluster::{Plan, PlannedMember};
use super::members;
use crate::api::http::{Answer, App, Failure, HttpCall, Query};
use crate::service::cluster::MemberChange;
use crate::service::status::zone_warning;

/// Shows what adding or removing a member would copy.
#[utoipa::path(
    get, path = "/v1/plan", operation_id = "plan_member_change", tag = "cluster",
    params(
        ("add" = Option<String>, Query, description = "`HOST:PORT` of a node to add."),
        ("weight" = Option<u32>, Query, minimum = 1, description = "With `add`: its weight; 1 if omitted."),
        ("zone" = Option<String>, Query, description = "With `add`: its zone; none if omitted."),
        ("remove" = Option<String>, Query, description = "The name of a member to remove."),
        ("force" = Option<bool>, Query, description = "With `remove`: plan even if the member cannot hand over its keys."),
    ),
    responses(
        (status = 200, body = Plan, description = "The plan; nothing was changed"),
        (status = 400, description = "The options do not describe one change"),
        (status = 404, description = "Unknown member"),
        (status = 409, description = "The node is already a member, or the member cannot be removed now"),
    ),
)]
pub(super) async fn plan(app: App, call: Result<HttpCall, Failure>) -> Answer<Plan> {
    // `call` is a `Result` so that the right is checked first. A caller without it is refused, whatever the options.
    app.service.check_view()?;
    let change = change_of(&call?.query)?;
    let plan = app.service.cluster().plan(change).await?;

    let members = plan.members.iter().map(|planned| {
        let member = &planned.member;
        let share = planned.share;
        PlannedMember {
            name: member.name.clone(),
            weight: member.placement.weight.into(),
            zone: member.placement.zone.clone(),
            partitions_before: share.before,
            partitions_after: share.after,
            partitions_to_copy: share.gained,
            keys_to_copy: planned.keys_to_copy,
        }
    });
    Ok(Json(Plan {
        partitions: plan.layout.ring.partitions().into(),
        members: members.collect(),
        warning: zone_warning(&plan.layout).map(String::from),
    }))
}

/// The change that the options describe.
fn change_of(query: &Query) -> Result<MemberChange, Failure> {
    let weight =
        query.parsed("weight", format_args!("a number from 1 to {WEIGHT_MAX}"), |text| {
            text.parse().ok()
        })?;
    match (query.text("add"), query.text("remove")) {
        (Some(address), None) if members::is_address(&address) => {
            let weight = weight.unwrap_or_else(|| Placement::default().weight);
            let placement = Placement { weight, zone: query.text("zone").unwrap_or_default() };
            Ok(MemberChange::Add { address, placement })
        }
        (None, Some(name)) => {
            Ok(MemberChange::Remove { name, force: query.flag("force")?.unwrap_or(false) })
        }
        _ => {
            let message = "specify either add=HOST:PORT or remove=NAME";
            Err(Failure::new(Code::InvalidOption, message))
        }
    }
}
