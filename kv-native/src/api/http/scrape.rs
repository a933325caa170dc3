//! The answer to a scrape of `/metrics`, on a node or a proxy, in the format that the scraper reads.

use axum::http::{HeaderMap, header};
use axum::response::{IntoResponse, Response};
use kv_core::model::error::Code;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{prometheus_text, text};
use prometheus_client::registry::Registry;

use super::Failure;

const OPEN_METRICS: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";

/// Encodes metrics as OpenMetrics if the request accepts that, and otherwise in the older text format of Prometheus.
///
/// One text cannot serve both: only the older format has `_total` in the line that gives the type of a counter.
pub(crate) fn answer(request: &HeaderMap, metrics: impl Collector) -> Result<Response, Failure> {
    let mut registry = Registry::default();
    registry.register_collector(Box::new(metrics));

    let mut body = String::new();
    let (media_type, encoded) = if accepts_open_metrics(request) {
        (OPEN_METRICS, text::encode(&mut body, &registry))
    } else {
        (prometheus_text::CONTENT_TYPE, prometheus_text::encode(&mut body, &registry))
    };
    encoded.map_err(|_| Failure::new(Code::Internal, "the metrics could not be encoded"))?;

    Ok(([(header::CONTENT_TYPE, media_type), (header::VARY, "accept")], body).into_response())
}

fn accepts_open_metrics(request: &HeaderMap) -> bool {
    let mut lists = request.get_all(header::ACCEPT).iter().filter_map(|value| value.to_str().ok());
    lists.any(|types| types.contains("application/openmetrics-text"))
}
