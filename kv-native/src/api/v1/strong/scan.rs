//! `/v1/strong/keys`: keys of the `strong` keyspace with their values, page by page.

use axum::Json;
use axum::http::{HeaderMap, Uri};
use utoipa_axum::routes;

use super::header;
use super::options::Options;
use crate::api::http::app::App;
use crate::api::http::error::Failure;
use crate::api::http::openapi::{ReadErrors, Routes};
use crate::api::http::query;
use crate::api::v1::bodies::strong::StrongPage;
use crate::api::v1::params;
use crate::service::strong::Scan;

/// The operations of this module.
pub(super) fn routes() -> Routes {
    Routes::default().routes(routes!(scan))
}

/// Lists keys in ascending order with their values, page by page.
#[utoipa::path(
    get, path = "/v1/strong/keys", operation_id = "strong_scan", tag = "strong",
    params(params::Scan, params::End, params::Freshness, params::Timeout),
    responses(ReadErrors, (status = 200, body = StrongPage, description = "One page")),
)]
async fn scan(app: App, uri: Uri, headers: HeaderMap) -> Result<Json<StrongPage>, Failure> {
    header::refuse(&headers, &header::OF_READS)?;
    let Options { prefix, after, end, limit, freshness, timeout, .. } =
        Options::of(&uri, &["prefix", "cursor", "after", "end", "limit", "read", "timeout_ms"])?;
    let page =
        app.service.strong().scan(Scan { prefix, after, end, limit, freshness, timeout }).await?;
    let records = page.records.into_iter().map(Into::into).collect();
    Ok(Json(StrongPage { records, next: page.next.map(|key| query::encoded(&key)) }))
}
