//! `/metrics`: counters and gauges for Prometheus.

use axum::Json;
use axum::http::{Method, header};
use axum::response::{IntoResponse, Response};
use kv_core::model::error::Code;

use super::status::status;
use crate::api::http::error::Failure;
use crate::api::{Api, App, Body, Operation};
use crate::service::metrics::{MEDIA_TYPE, encode};

/// Registers this path.
pub(crate) fn register(api: Api) -> Api {
    let operation = Operation {
        method: Method::GET,
        path: "/metrics",
        summary: "Counters and gauges for Prometheus",
        query: &[],
        headers: &[],
        body: Body::None,
        answers: &[(200, MEDIA_TYPE)],
    };
    api.on(operation, metrics)
}

async fn metrics(app: App) -> Result<Response, Failure> {
    let Json(status) = status(app).await?;
    let text = encode(status).map_err(|_| {
        let message = "the metrics could not be encoded; /v1/status has the same numbers";
        Failure::new(Code::Internal, message)
    })?;
    Ok(([(header::CONTENT_TYPE, MEDIA_TYPE)], text).into_response())
}
