//! `/v1/strong/leases`: lifetimes that several keys of one shard share.

use axum::Json;
use axum::body::Body;
use axum::http::Uri;
use kv_core::model::error::Code;
use kv_core::model::id::LeaseId;
use kv_core::model::request::strong::LeaseAction;
use kv_core::model::time::Micros;

use super::options::Options;
use super::{header, invalid_body, parse_body, shard};
use crate::api::http::{Answer, Failure, HttpCall, ReadErrors, WriteErrors, body};
use crate::api::v1::bodies::leases::{LeaseList, LeaseState, NewLease};
use crate::api::v1::params;
use crate::service::decimal;

/// Lists the leases of one shard, or of all.
#[utoipa::path(
    get, path = "/v1/strong/leases", operation_id = "strong_list_leases", tag = "strong",
    params(params::OnlyShard),
    responses(ReadErrors, (status = 200, body = LeaseList, description = "Their ids")),
)]
pub(super) async fn list(call: HttpCall) -> Answer<LeaseList> {
    let shards = match Options::of(&call)?.shard {
        None => call.service.strong().shards()?,
        number => vec![shard::numbered(&call, number)?],
    };

    let ids = call.service.strong().leases_of(&shards).await?;
    Ok(Json(LeaseList { leases: ids.iter().map(|id| id.0.to_string()).collect() }))
}

/// Grants a lease. When it expires or is revoked, its keys are deleted together.
#[utoipa::path(
    post, path = "/v1/strong/leases", operation_id = "strong_grant_lease", tag = "strong",
    request_body(content = NewLease, example = json!({"ttl_ms": 60000})),
    responses(WriteErrors, (status = 200, body = LeaseState, description = "The new lease")),
)]
pub(super) async fn grant(call: HttpCall, body: Body) -> Answer<LeaseState> {
    header::refuse_conditions(&call)?;
    let wanted: NewLease =
        parse_body(&body::small(&call.headers, body).await?, r#"{"ttl_ms": 60000}"#)?;
    let shard = match (wanted.shard, wanted.key) {
        (number, None) => shard::numbered(&call, number)?,
        (None, Some(key)) => shard::of_key(&call, &key.0)?,
        _ => return Err(invalid_body("a lease may name a shard or a key, but not both")),
    };

    let id = call.service.strong().new_lease_id(shard)?;
    carry_out(&call, id, LeaseAction::Grant(Micros::from_millis(wanted.ttl_ms))).await
}

/// Reads the remaining lifetime of a lease, and its keys.
#[utoipa::path(
    get, path = "/v1/strong/leases/{id}", operation_id = "strong_get_lease", tag = "strong",
    params(params::LeaseId, params::LeaseKeys),
    responses(
        ReadErrors,
        (status = 200, body = LeaseState, description = "The lease"),
        (status = 404, description = "There is no such lease; it may have expired"),
    ),
)]
pub(super) async fn inspect(call: HttpCall) -> Answer<LeaseState> {
    let Options { keys, .. } = Options::of(&call)?;
    carry_out(&call, id_in_path(&call.uri)?, LeaseAction::Inspect { keys }).await
}

/// Gives a lease its whole lifetime again.
#[utoipa::path(
    post, path = "/v1/strong/leases/{id}/renew", operation_id = "strong_renew_lease", tag = "strong",
    params(params::LeaseId),
    responses(
        WriteErrors,
        (status = 200, body = LeaseState, description = "The renewed lease"),
        (status = 404, description = "There is no such lease; it may have expired"),
    ),
)]
pub(super) async fn renew(call: HttpCall) -> Answer<LeaseState> {
    header::refuse_conditions(&call)?;
    carry_out(&call, id_in_path(&call.uri)?, LeaseAction::Renew).await
}

/// Ends a lease, and deletes its keys in one revision.
#[utoipa::path(
    delete, path = "/v1/strong/leases/{id}", operation_id = "strong_revoke_lease", tag = "strong",
    params(params::LeaseId),
    responses(
        WriteErrors,
        (status = 200, body = LeaseState, description = "The lease and its keys are gone"),
        (status = 404, description = "There is no such lease; it may have expired"),
    ),
)]
pub(super) async fn revoke(call: HttpCall) -> Answer<LeaseState> {
    header::refuse_conditions(&call)?;
    carry_out(&call, id_in_path(&call.uri)?, LeaseAction::Revoke).await
}

/// Parses the id of a lease.
pub(super) fn id_of(text: &str) -> Result<LeaseId, String> {
    decimal::parse(text)
        .map(LeaseId)
        .ok_or_else(|| format!("the id of a lease must be a decimal number, not {text:?}"))
}

/// The id in the path `/v1/strong/leases/{id}`.
fn id_in_path(uri: &Uri) -> Result<LeaseId, Failure> {
    // The leading slash makes segment 0 empty, so the id is segment 4.
    let text = uri.path().split('/').nth(4).unwrap_or_default();
    id_of(text)
        .map_err(|message| Failure::new(Code::InvalidRequest, message + "; nothing was changed"))
}

async fn carry_out(call: &HttpCall, id: LeaseId, action: LeaseAction) -> Answer<LeaseState> {
    let (lease, revision) = call.service.strong().lease(id, action).await?;
    let has_keys = action == LeaseAction::Inspect { keys: true };
    Ok(Json(LeaseState::new(lease, revision, has_keys)))
}
