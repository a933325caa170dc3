//! `/v1/strong/history`: reads and raises the revision of a shard, and discards earlier revisions.

use axum::Json;
use axum::body::Body;
use axum::http::{HeaderMap, Uri};
use kv_core::model::id::{Revision, ShardId};
use utoipa_axum::routes;

use super::options::Options;
use super::{header, parse_body, shard};
use crate::api::http::app::App;
use crate::api::http::body;
use crate::api::http::error::Failure;
use crate::api::http::openapi::{ReadErrors, Routes, WriteErrors};
use crate::api::http::query::NoOptions;
use crate::api::v1::bodies::strong::{HistoryChange, ShardRevision};
use crate::api::v1::params;

/// The operations of this module.
pub(super) fn routes() -> Routes {
    Routes::default().routes(routes!(current)).routes(routes!(compact)).routes(routes!(advance))
}

/// Reads the current revision of a shard.
#[utoipa::path(
    get, path = "/v1/strong/history", operation_id = "strong_get_revision", tag = "strong",
    params(params::Shard, params::Freshness),
    responses(ReadErrors, (status = 200, body = ShardRevision, description = "The revision")),
)]
async fn current(app: App, uri: Uri, headers: HeaderMap) -> Result<Json<ShardRevision>, Failure> {
    header::refuse(&headers, &header::OF_READS)?;
    let options = Options::of(&uri, &["shard", "read"])?;
    let shard = shard::numbered(&app, options.shard)?;
    Ok(answer(shard, app.service.strong().revision(shard, options.freshness, None).await?))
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
async fn compact(
    app: App,
    _: NoOptions,
    headers: HeaderMap,
    body: Body,
) -> Result<Json<ShardRevision>, Failure> {
    let (shard, revision) = change_of(&app, &headers, body).await?;
    Ok(answer(shard, app.service.strong().compact(shard, revision).await?))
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
async fn advance(
    app: App,
    _: NoOptions,
    headers: HeaderMap,
    body: Body,
) -> Result<Json<ShardRevision>, Failure> {
    let (shard, revision) = change_of(&app, &headers, body).await?;
    Ok(answer(shard, app.service.strong().advance(shard, revision).await?))
}

async fn change_of(
    app: &App,
    headers: &HeaderMap,
    body: Body,
) -> Result<(ShardId, Revision), Failure> {
    header::refuse(headers, &[])?;
    let change: HistoryChange =
        parse_body(&body::small(headers, body).await?, r#"{"revision": 17}"#)?;
    Ok((shard::numbered(app, change.shard)?, Revision(change.revision)))
}

fn answer(shard: ShardId, revision: Revision) -> Json<ShardRevision> {
    Json(ShardRevision { shard: shard.0, revision: revision.0 })
}
