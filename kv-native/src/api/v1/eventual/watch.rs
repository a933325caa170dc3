//! `/v1/eventual/watch`: live changes in the `eventual` keyspace, as server-sent events.

use axum::http::{HeaderMap, Uri};
use axum::response::Response;
use utoipa_axum::routes;

use crate::api::http::app::App;
use crate::api::http::error::Failure;
use crate::api::http::events;
use crate::api::http::openapi::{ReadErrors, Routes};
use crate::api::http::query::Query;
use crate::api::v1::bodies::eventual::EventualEvent;
use crate::api::v1::params;

/// The operations of this module.
pub(super) fn routes() -> Routes {
    Routes::default().routes(routes!(watch))
}

/// Streams the new values of keys as they change.
///
/// The data of an event is an `EventualRecord` or a `DeletedKey`. An event may be repeated. A final event named
/// `end` has an `ErrorBody` that says why the stream ends.
#[utoipa::path(
    get, path = "/v1/eventual/watch", operation_id = "eventual_watch", tag = "eventual",
    params(params::Watch),
    responses(
        ReadErrors,
        (status = 200, body = String, content_type = "text/event-stream", description = "Server-sent events"),
        (status = 410, description = "The changes after that id are no longer known"),
    ),
)]
async fn watch(app: App, uri: Uri, headers: HeaderMap) -> Result<Response, Failure> {
    let query = Query::parse(&uri, &["prefix", "after"])?;
    let (prefix, after) =
        (query.bytes("prefix").unwrap_or_default(), events::last_id(&headers, &query)?);
    let watch = app.service.eventual().watch(prefix, after.as_deref()).await?;
    Ok(events::respond(watch, EventualEvent::from))
}
