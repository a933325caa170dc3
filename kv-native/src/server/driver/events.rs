//! Writes the events of the core to the log and the recorder.

use kv_core::model::event::{Cause, Event, EventKind, Severity};

use super::PublishedState;
use crate::server::recorder::Recorder;

/// Logs an event. Nodes are shown by name if it is known.
pub(super) fn log(event: &Event, status: &PublishedState, recorder: &Recorder) {
    // Most events are traces, which are rarely logged. Then nothing is formatted.
    let severity = match event.kind {
        // There is one for each key. The status counts them.
        EventKind::Repaired { .. } => Severity::Trace,
        _ => event.kind.severity(),
    };
    if severity == Severity::Trace && !tracing::enabled!(tracing::Level::TRACE) {
        return;
    }
    let node = status.hello.name.as_str();
    let cause = cause(&event.cause, status);
    let message = event.kind.describe(|node| status.name_of(node));
    match severity {
        Severity::Trace => tracing::trace!(node, cause, "{message}"),
        Severity::Info => tracing::info!(node, cause, "{message}"),
        Severity::Warning => tracing::warn!(node, cause, "{message}"),
        Severity::Error => tracing::error!(node, cause, "{message}"),
    }
    if Severity::Info <= severity {
        recorder.event(message, Severity::Warning <= severity);
    }
}

fn cause(cause: &Cause, status: &PublishedState) -> String {
    match cause {
        Cause::Boot => "boot".into(),
        Cause::Timer => "timer".into(),
        Cause::Message { from, id } => format!("message {}:{}", status.name_of(*from), id.0),
        Cause::Request(id) => format!("request {}", id.0),
        Cause::Synced(upto) => format!("sync {}:{}", upto.segment.0, upto.offset),
        Cause::Link(peer) => format!("link {}", status.name_of(*peer)),
        Cause::Job(id) => format!("job {}", id.0),
        Cause::Prefetch(id) => format!("prefetch {}", id.0),
    }
}
