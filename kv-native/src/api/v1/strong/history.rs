//! `/v1/strong/history`: reads and raises the revision of a shard, and discards earlier revisions.
//!
//! Each shard of `strong` numbers its changes, and such a number is a *revision*. Clients can read the state at earlier
//! revisions until those are discarded, which is called compacting the history.

use axum::Json;
use axum::body::Body;
use kv_core::model::id::{Revision, ShardId};

use super::options::Options;
use super::{header, parse_body, shard};
use crate::api::http::{Answer, Failure, HttpCall, ReadErrors, WriteErrors, body};
use crate::api::v1::bodies::strong::{HistoryChange, ShardRevision};
use crate::api::v1::params;
use crate::service::DEFAULT_TIMEOUT;

/// Reads the current revision of a shard.
#[utoipa::path(
    get, path = "/v1/strong/history", operation_id = "strong_get_revision", tag = "strong",
    params(params::Shard, params::Freshness),
    responses(ReadErrors, (status = 200, body = ShardRevision, description = "The revision")),
)]
pub(super) async fn current(call: HttpCall) -> Answer<ShardRevision> {
    let options = Options::of(&call)?;
    let shard = shard::numbered(&call, options.shard)?;
    let revision =
        call.service.strong().revision(shard, options.freshness, DEFAULT_TIMEOUT).await?;
    Ok(revision_json(shard, revision))
}

/// Discards the history of a shard before a revision.
#[utoipa::path(
    post, path = "/v1/strong/history/compact", operation_id = "strong_compact_history", tag = "strong",
    request_body(content = HistoryChange, example = json!({"revision": 2})),
    responses(
        WriteErrors,
        (status = 200, body = ShardRevision, description = "Earlier revisions can no longer be read or watched"),
        (status = 409, description = "The shard has not reached this revision; nothing was changed"),
        (status = 410, description = "The history before this revision is gone already; nothing was changed"),
    ),
)]
pub(super) async fn compact(call: HttpCall, body: Body) -> Answer<ShardRevision> {
    let (shard, revision) = read_shard_and_revision(&call, body).await?;
    let current = call.service.strong().compact(shard, revision).await?;
    Ok(revision_json(shard, current))
}

/// Raises the revision of a shard, for clients that remember the revisions of another store.
#[utoipa::path(
    post, path = "/v1/strong/history/advance", operation_id = "strong_advance_revision", tag = "strong",
    request_body(content = HistoryChange, example = json!({"revision": 1_000_000})),
    responses(
        WriteErrors,
        (status = 200, body = ShardRevision, description = "The shard has at least this revision"),
    ),
)]
pub(super) async fn advance(call: HttpCall, body: Body) -> Answer<ShardRevision> {
    let (shard, revision) = read_shard_and_revision(&call, body).await?;
    let current = call.service.strong().advance(shard, revision).await?;
    Ok(revision_json(shard, current))
}

/// The shard and the revision that a body names.
async fn read_shard_and_revision(
    call: &HttpCall,
    body: Body,
) -> Result<(ShardId, Revision), Failure> {
    header::refuse_conditions(call)?;
    let change: HistoryChange =
        parse_body(&body::small(&call.headers, body).await?, r#"{"revision": 17}"#)?;
    Ok((shard::numbered(call, change.shard)?, Revision(change.revision)))
}

fn revision_json(shard: ShardId, revision: Revision) -> Json<ShardRevision> {
    Json(ShardRevision { shard: shard.0, revision: revision.0 })
}
