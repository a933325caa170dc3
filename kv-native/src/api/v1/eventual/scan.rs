//! `/v1/eventual/keys`: keys of the `eventual` keyspace with their values, page by page.
//!
//! Records are ordered by partition, then by key. The last key of a page determines its partition, so a client
//! needs only this key to continue. Pages are read one after the other, so together they are not a snapshot.

use axum::Json;
use axum::http::Uri;
use kv_core::model::request::eventual::ScanRequest;
use utoipa_axum::routes;

use crate::api::http::app::App;
use crate::api::http::error::Failure;
use crate::api::http::openapi::{ReadErrors, Routes};
use crate::api::http::query;
use crate::api::http::query::Query;
use crate::api::v1::bodies::eventual::{EventualPage, EventualRecord};
use crate::api::v1::params;
use crate::service::eventual::Page;

/// The operations of this module.
pub(super) fn routes() -> Routes {
    Routes::default().routes(routes!(scan))
}

/// Lists keys with their values, page by page.
#[utoipa::path(
    get, path = "/v1/eventual/keys", operation_id = "eventual_scan", tag = "eventual",
    params(
        params::Scan, params::Coverage, params::Timeout,
        ("values" = Option<bool>, Query, description = "If false, list only keys."),
        ("local" = Option<bool>, Query, description = "List only what this node stores itself."),
        ("r" = Option<u32>, Query, minimum = 1, description = "How many replicas of each key must respond."),
    ),
    responses(ReadErrors, (status = 200, body = EventualPage, description = "One page")),
)]
async fn scan(app: App, uri: Uri) -> Result<Json<EventualPage>, Failure> {
    let request = request_of(&uri)?;
    let has_values = request.values;
    let Page { records, next } = app.service.eventual().scan(request).await?;
    let records =
        records.into_iter().map(|record| EventualRecord::new(record, has_values)).collect();
    Ok(Json(EventualPage { records, next: next.map(|key| query::encoded(&key)) }))
}

fn request_of(uri: &Uri) -> Result<ScanRequest, Failure> {
    let query = Query::parse(
        uri,
        &["prefix", "cursor", "after", "limit", "values", "local", "r", "read", "timeout_ms"],
    )?;
    Ok(ScanRequest {
        prefix: query.bytes("prefix").unwrap_or_default(),
        after: query.scan_position()?,
        limit: query.limit()?,
        values: query.flag("values")?.unwrap_or(true),
        local: query.flag("local")?.unwrap_or(false),
        coverage: query.coverage()?,
        read_quorum: query.count("r")?,
        timeout: query.millis("timeout_ms")?,
    })
}
