//! The progress of changes that copy data: members that leave, and partitions and shards that move.

use axum::Json;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use kv_core::model::ring::layout::Layout;
use serde_json::json;

use crate::api::App;
use crate::service::Progress;

/// Answers a request for such a change: 200 when it is complete, 202 with what is still moving.
pub(crate) fn answer(app: &App, progress: Progress) -> Response {
    let status = app.service.status();
    let (status, body) = match progress {
        Progress::Copying => {
            let moving = status.layout.as_ref().and_then(Layout::progress);
            (StatusCode::ACCEPTED, json!({ "done": false, "moving": moving }))
        }
        Progress::Done => (StatusCode::OK, json!({ "done": true })),
    };
    (status, Json(body)).into_response()
}
