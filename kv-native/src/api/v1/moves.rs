//! The progress of changes that copy data: members that leave, and partitions and shards that move.

use axum::Json;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use kv_core::model::request::Reply;
use kv_core::model::ring::layout::{Layout, Stage};
use serde_json::{Value, json};

use crate::api::App;

/// Answers a request for such a change: 200 when it is complete, 202 with what is still moving.
pub(crate) fn answer(app: &App, reply: &Reply) -> Response {
    let status = app.handle.status();
    let (status, body) = match reply {
        Reply::InProgress => {
            let moving = status.layout.as_ref().and_then(description);
            (StatusCode::ACCEPTED, json!({ "done": false, "moving": moving }))
        }
        _ => (StatusCode::OK, json!({ "done": true })),
    };
    (status, Json(body)).into_response()
}

/// The progress of moving partitions in numbers; null if none move.
pub(crate) fn numbers(layout: &Layout) -> Value {
    let Some(moving) = &layout.moving else { return Value::Null };
    let stage = match moving.stage {
        Stage::Copy => "copy",
        Stage::Switch => "switch",
    };
    json!({ "stage": stage, "done": moving.done.len(), "of": layout.members.len() })
}

/// The progress as text; `None` if nothing moves.
pub(crate) fn description(layout: &Layout) -> Option<String> {
    let leaving: Vec<String> = layout.leaving().map(|node| layout.name_of(node)).collect();
    let shards = layout.shards.iter().filter(|shard| !shard.settled).count();
    let mut parts = Vec::new();
    if !leaving.is_empty() {
        parts.push(format!("{} is being removed", leaving.join(", ")));
    }
    if let Some(moving) = &layout.moving {
        let (done, all) = (moving.done.len(), layout.members.len());
        parts.push(match moving.stage {
            Stage::Copy => format!("{done} of {all} members have copied their keys to new owners"),
            Stage::Switch => format!("{done} of {all} members are using the new owners"),
        });
    }
    if shards > 0 {
        parts.push(format!("{shards} of {} shards are moving", layout.shards.len()));
    }
    (!parts.is_empty()).then(|| parts.join("; "))
}
