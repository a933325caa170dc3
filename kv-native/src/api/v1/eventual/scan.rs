//! `/v1/eventual/keys`: keys of the `eventual` keyspace with their values, page by page.
//!
//! Records are ordered by partition, then by key. A key determines its partition, so a client needs only a
//! key to continue. Pages are read one after the other, so together they are not a snapshot.

use axum::Json;
use kv_core::model::error::Code;
use kv_core::model::request::Coverage;
use kv_core::model::request::eventual::ScanRequest;

use crate::api::http::{Answer, Failure, HttpCall, ReadErrors, query};
use crate::api::v1::bodies::eventual::{EventualPage, EventualRecord};
use crate::api::v1::params;
use crate::service::eventual::Page;

/// Lists keys with their values, page by page.
#[utoipa::path(
    get, path = "/v1/eventual/keys", operation_id = "eventual_scan", tag = "eventual",
    params(
        params::Scan, params::Values, params::Coverage, params::Timeout,
        ("local" = Option<bool>, Query, description = "List only what this node stores itself."),
        ("r" = Option<u32>, Query, minimum = 1, description = "How many replicas of each key must respond."),
    ),
    responses(ReadErrors, (status = 200, body = EventualPage, description = "One page")),
)]
pub(super) async fn scan(call: HttpCall) -> Answer<EventualPage> {
    let request = ScanRequest {
        prefix: call.query.prefix(),
        after: call.query.scan_position()?,
        limit: call.query.limit()?,
        values: call.query.flag("values")?.unwrap_or(true),
        local: call.query.flag("local")?.unwrap_or(false),
        coverage: call.query.coverage()?,
        read_quorum: call.query.count("r")?,
        timeout: call.query.timeout()?,
    };

    call.query.check_scan_key(request.after.as_deref().unwrap_or_default())?;
    if request.local && (request.read_quorum.is_some() || request.coverage == Coverage::Complete) {
        let message = "local asks only this node, so it cannot be combined with r or read=complete";
        return Err(Failure::new(Code::InvalidOption, message));
    }

    let to_body = if request.values { EventualRecord::new } else { EventualRecord::only_key };
    let Page { records, next } = call.service.eventual().scan(request).await?;

    let records = records.into_iter().map(to_body).collect();
    Ok(Json(EventualPage { records, next: next.map(|key| query::encoded(&key)) }))
}
