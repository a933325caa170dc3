//! `/v1/strong/watch`: live changes in the `strong` keyspace, as server-sent events.

use axum::http::{HeaderMap, Uri};
use axum::response::Response;
use utoipa_axum::routes;

use super::header;
use crate::api::http::app::App;
use crate::api::http::error::Failure;
use crate::api::http::events;
use crate::api::http::openapi::{ReadErrors, Routes};
use crate::api::http::query::Query;
use crate::api::v1::bodies::strong::StrongEvent;
use crate::api::v1::params;
use crate::service::strong::Changes;

/// The operations of this module.
pub(super) fn routes() -> Routes {
    Routes::default().routes(routes!(watch))
}

/// Streams changes as they happen.
///
/// The data of an event is a `StrongEvent`. A final event named `end` has an `ErrorBody` that says why the stream
/// ends.
#[utoipa::path(
    get, path = "/v1/strong/watch", operation_id = "strong_watch", tag = "strong",
    params(params::Watch, params::Timeout),
    responses(
        ReadErrors,
        (status = 200, body = String, content_type = "text/event-stream", description = "Server-sent events"),
        (status = 410, description = "The changes after that id are no longer stored; watch without an id, then read the keys"),
        (status = 503, description = "A shard has no leader, or this node has its maximum number of watches"),
    ),
)]
async fn watch(app: App, uri: Uri, headers: HeaderMap) -> Result<Response, Failure> {
    header::refuse(&headers, &header::OF_READS)?;
    let query = Query::parse(&uri, &["prefix", "after", "timeout_ms"])?;
    let (prefix, timeout) =
        (query.bytes("prefix").unwrap_or_default(), query.millis("timeout_ms")?);
    let after = events::last_id(&headers, &query)?;
    let watch = app.service.strong().watch(prefix, after.as_deref(), timeout).await?;
    Ok(events::respond(watch, event))
}

fn event(Changes { shard, revision, changes }: Changes) -> StrongEvent {
    let changes = changes.into_iter().map(Into::into).collect();
    StrongEvent { shard: shard.0, revision: revision.0, changes }
}
