//! `/v1/cluster`: the health of all members together, now and in the last hour.

use std::sync::Arc;
use std::time::Duration;

use axum::Json;
use axum::http::header::AGE;
use axum::response::IntoResponse;
use kv_core::model::settings::Setting;

use crate::api::http::{Answer, Failure, HttpCall};
use crate::service::monitor::{ClusterReport, Recording};

/// Asks all members, and says what is wrong and which members are safe to stop. It needs no quorum.
#[utoipa::path(
    get, path = "/v1/cluster", operation_id = "get_cluster", tag = "cluster",
    params(
        ("timeout_ms" = Option<u64>, Query, minimum = 1,
            description = "Ask the members now, and wait this long for them. Otherwise, callers share a report of the last second, or of the last five in a large cluster."),
        ("suppose" = Option<String>, Query, description = "`NAME:NUMBER`: diagnose the cluster as if a setting had this value. Nothing is changed."),
    ),
    responses(
        (status = 200, body = ClusterReport, description = "The report; the header `Age` has its age in seconds"),
        (status = 400, description = "The setting cannot have this value"),
        (status = 503, description = "This node is not a member"),
    ),
)]
pub(super) async fn report(call: HttpCall) -> Result<impl IntoResponse, Failure> {
    let monitor = call.service.monitor();
    let expected = "a setting and a number, such as read_quorum:3";
    let supposed = call.query.parsed("suppose", expected, parse_supposition)?;

    let (mut report, age) = match call.query.timeout()? {
        Some(wait) => {
            let report = monitor.fresh_report(Duration::from_micros(wait.0)).await?;
            (Arc::new(report), Duration::ZERO)
        }
        None => monitor.report().await?,
    };

    if let Some((setting, value)) = supposed {
        report = monitor.supposing(&report, setting, value).await?.into();
    }
    Ok(([(AGE, age.as_secs())], Json(report)))
}

/// Parses `NAME:NUMBER`: a setting, and the value that the diagnosis is to assume for it.
fn parse_supposition(text: &str) -> Option<(Setting, u64)> {
    let (name, value) = text.split_once(':')?;
    Some((Setting::of_name(name)?, value.parse().ok()?))
}

/// Collects what the members have recorded in the last hour.
#[utoipa::path(
    get, path = "/v1/cluster/recording", operation_id = "get_recording", tag = "cluster",
    params(("after_ms" = Option<u64>, Query, description = "Only the moments after this time, in milliseconds since 1970.")),
    responses(
        (status = 200, body = Recording, description = "The recording"),
        (status = 503, description = "This node is not a member, or is busy"),
    ),
)]
pub(super) async fn recording(call: HttpCall) -> Answer<Recording> {
    let after_ms = call.query.parsed("after_ms", "a number", |text| text.parse().ok())?;
    Ok(Json(call.service.monitor().recording(after_ms.unwrap_or(0)).await?))
}
