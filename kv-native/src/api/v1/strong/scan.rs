//! `/v1/strong/keys`: keys of the `strong` keyspace with their values, page by page.

use axum::Json;
use axum::http::{HeaderMap, Uri};
use utoipa_axum::routes;

use super::options::Options;
use super::{header, shard};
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
    params(params::Scan, params::End, params::AtRevision, params::Freshness, params::Timeout),
    responses(
        ReadErrors,
        (status = 200, body = StrongPage, description = "One page"),
        (status = 409, description = "The shard has not reached `revision`"),
        (status = 410, description = "`revision` has been compacted"),
    ),
)]
async fn scan(app: App, uri: Uri, headers: HeaderMap) -> Result<Json<StrongPage>, Failure> {
    header::refuse(&headers, &header::OF_READS)?;
    let Options { prefix, after, end, limit, revision, freshness, timeout, .. } = Options::of(
        &uri,
        &["prefix", "cursor", "after", "end", "limit", "revision", "read", "timeout_ms"],
    )?;
    let scan = Scan { prefix, after, end, limit, freshness, timeout };
    let page = match revision {
        None => app.service.strong().scan(scan).await?,
        Some(revision) => {
            let shard = shard::of_prefix(&app, &scan.prefix)?;
            app.service.strong().scan_at(scan, shard, revision).await?
        }
    };
    let records = page.records.into_iter().map(Into::into).collect();
    Ok(Json(StrongPage { records, next: page.next.map(|key| query::encoded(&key)) }))
}
