//! `/metrics`: counters, gauges and histograms for Prometheus.

use axum::http::HeaderMap;
use axum::response::Response;

use super::status;
use crate::api::http::{App, Failure, scrape};
use crate::service::metrics::NodeMetrics;

/// Reports metrics for Prometheus.
#[utoipa::path(
    get, path = "/metrics", operation_id = "get_metrics", tag = "node",
    responses((status = 200, description = "All metrics, in the text format of Prometheus or as OpenMetrics",
        content((String = "text/plain"), (String = "application/openmetrics-text")))),
)]
pub(super) async fn metrics(app: App, headers: HeaderMap) -> Result<Response, Failure> {
    let status = status::current(&app).await?;
    scrape::answer(&headers, NodeMetrics::of(&app.service, status))
}
