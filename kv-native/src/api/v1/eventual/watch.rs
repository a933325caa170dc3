//! `/v1/eventual/watch`: live changes in the `eventual` keyspace, as server-sent events.

use axum::response::Response;

use crate::api::http::{Failure, HttpCall, ReadErrors, server_sent_events};
use crate::api::v1::bodies::eventual::EventualEvent;
use crate::api::v1::params;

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
pub(super) async fn watch(call: HttpCall) -> Result<Response, Failure> {
    let after = server_sent_events::last_id(&call)?;
    let wants_current = server_sent_events::wants_current(&call)?;

    let watch = call.service.eventual().watch(call.query.prefix(), after.as_deref()).await?;
    let current = wants_current.then(|| call.service.eventual().current(call.query.prefix()));
    Ok(server_sent_events::respond(watch, current, EventualEvent::new))
}
