//! Sends a *watch*, a client's subscription to the changes of some keys, as server-sent events (SSE). If the client
//! asks for them, the *current values* of those keys come first.
//!
//! The id of each event is the position of the watch. Browsers send the last one by themselves when they reconnect.
//! Current values come before the first id, so a client that loses its connection among them gets all of them again.
//! A final event named `end` says why the stream ends.

use axum::Extension;
use axum::response::sse::{self, Sse};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures_util::stream::BoxStream;
use futures_util::{StreamExt, stream};
use kv_core::model::error::Code;
use kv_core::shell::watch::{Event, Watcher};
use serde::Serialize;

use super::{Failure, HttpCall, headers};
use crate::server::connections::TimeoutNotice;
use crate::service::watch::{Current, Watch};

/// The events of a response. An error means that the data of one could not be written as JSON.
type Events = BoxStream<'static, Result<sse::Event, axum::Error>>;

/// Sends the events of a watch until it ends or the client leaves. `to_data` converts a change for JSON.
pub(crate) fn respond<Change: Send + 'static, Data: Serialize + 'static>(
    watch: Watch<impl Watcher<Event = Event<Change>> + Send + 'static>,
    current: Option<Current<Change>>,
    to_data: impl Fn(Change) -> Data + Copy + Send + 'static,
) -> Response {
    // The event before the changes has the first id, and marks the end of the current values if there are any.
    let start = sse::Event::default().id(watch.position());
    let start =
        if current.is_some() { start.event("current").data("{}") } else { start.comment("here") };
    let changes = stream::iter([Ok(start)]).chain(change_events(watch, to_data)).boxed();

    // The changes follow only if all current values were read.
    let unsent = Unsent { current, changes };
    let batches = stream::unfold(Some(unsent), move |unsent| async move {
        Some(unsent?.next_events(to_data).await)
    });
    (Extension(TimeoutNotice(slow_client_event)), Sse::new(batches.flatten())).into_response()
}

/// What a response has yet to send: first the remaining current values, then the changes.
struct Unsent<Change> {
    current: Option<Current<Change>>,
    changes: Events,
}

impl<Change: Send + 'static> Unsent<Change> {
    /// The event for the next current value, or after the last one all the changes. Also returns what is left to send.
    async fn next_events<Data: Serialize>(
        mut self,
        to_data: impl Fn(Change) -> Data,
    ) -> (Events, Option<Self>) {
        let value = match &mut self.current {
            Some(current) => current.next().await,
            None => None,
        };
        match value {
            Some(Ok(value)) => {
                let event = sse::Event::default().json_data(to_data(value));
                (stream::iter([event]).boxed(), Some(self))
            }
            Some(Err(error)) => {
                let end = sse::Event::default().event("end").json_data(Failure::from(error).body());
                (stream::iter([end]).boxed(), None)
            }
            None => (self.changes, None),
        }
    }
}

/// An event for each change and each sign of progress, and a last one that says why the watch has ended.
fn change_events<Change: Send + 'static, Data: Serialize + 'static>(
    watch: Watch<impl Watcher<Event = Event<Change>> + Send + 'static>,
    to_data: impl Fn(Change) -> Data + Copy + Send + 'static,
) -> impl futures_util::Stream<Item = Result<sse::Event, axum::Error>> + Send + 'static {
    // The state is `None` after the last event.
    stream::unfold(Some(watch), move |watch| async move {
        let mut watch = watch?;
        let event = sse::Event::default();
        let event = match watch.next().await {
            Ok(Event::Changed(change)) => event.id(watch.position()).json_data(to_data(change)),
            Ok(Event::Progress) => Ok(event.id(watch.position()).comment("here")),
            Err(error) => {
                // After a compaction, the changes that follow this position are gone, so the event gets no id.
                let can_continue = error.code() != Code::Compacted;
                let event = if can_continue { event.id(watch.position()) } else { event };
                return Some((event.event("end").json_data(Failure::from(error).body()), None));
            }
        };
        Some((event, Some(watch)))
    })
}

/// The last event for a client that has stopped reading.
fn slow_client_event() -> Bytes {
    let message = "the watch has ended, because its client did not read for too long; continue after the last id";
    let data = serde_json::to_string(Failure::new(Code::Busy, message).body()).unwrap_or_default();
    format!("event: end\ndata: {data}\n\n").into()
}

/// The id after which a client wants to continue: `Last-Event-ID`, or else the option `after`.
pub(crate) fn last_id(call: &HttpCall) -> Result<Option<String>, Failure> {
    match headers::one(&call.headers, "last-event-id")? {
        Some(id) => Ok(Some(id.to_owned())),
        None => Ok(call.query.text("after")),
    }
}

/// Whether a watch begins with the current values. A client that continues one has them already.
pub(crate) fn wants_current(call: &HttpCall) -> Result<bool, Failure> {
    Ok(call.query.flag("current")? == Some(true) && last_id(call)?.is_none())
}
