//! Writes the events of the core, such as an election or a dropped message, to the log of the process.
//!
//! The driver passes on each `Output::Event`. All but traces also go to the *recorder*, which keeps the last hour for
//! later diagnosis.

use std::collections::BTreeMap;

use kv_core::model::event::{Cause, Event, EventKind, Severity};
use kv_core::model::id::NodeId;
use kv_core::model::time::{Micros, Mono};

use super::PublishedState;
use crate::server::recorder::Recorder;

/// The least time between two lines about the dropped messages of one peer.
const DROP_INTERVAL: Micros = Micros::from_millis(60_000);

/// Where the events of a node go.
pub(super) struct EventLog {
    recorder: Recorder,
    drops: RecentDrops,
}

impl EventLog {
    pub(super) fn new(recorder: Recorder) -> Self {
        Self { recorder, drops: RecentDrops::default() }
    }

    /// Logs an event. Nodes are shown by name if it is known.
    pub(super) fn write(&mut self, event: &Event, status: &PublishedState, now: Mono) {
        let severity = match event.kind {
            // A repair has one event for each key, which would flood the log. The node's status has their number.
            EventKind::Repaired { .. } => Severity::Trace,
            _ => event.kind.severity(),
        };

        // Most events are traces, which are rarely logged. Then nothing is formatted.
        if severity == Severity::Trace && !tracing::enabled!(tracing::Level::TRACE) {
            return;
        }
        if let EventKind::Dropped { from, .. } = event.kind
            && severity != Severity::Trace
        {
            let is_due = self.drops.try_log(from, now);
            if !is_due {
                return;
            }
        }

        let node = status.hello.name.as_str();
        let cause = describe_cause(&event.cause, status);
        let message = event.kind.describe(|node| status.name_of(node));
        match severity {
            Severity::Trace => tracing::trace!(node, cause, "{message}"),
            Severity::Info => tracing::info!(node, cause, "{message}"),
            Severity::Warning => tracing::warn!(node, cause, "{message}"),
            Severity::Error => tracing::error!(node, cause, "{message}"),
        }

        if Severity::Info <= severity {
            let warns = Severity::Warning <= severity;
            self.recorder.event(message, warns);
        }
    }
}

/// When a dropped message of each peer was last logged. A peer keeps sending them, which would bury all other events.
#[derive(Default)]
struct RecentDrops(BTreeMap<NodeId, Mono>);

impl RecentDrops {
    /// Returns whether a dropped message of this peer may be logged now. If so, the next one must wait.
    fn try_log(&mut self, peer: NodeId, now: Mono) -> bool {
        self.0.retain(|_, logged| now < *logged + DROP_INTERVAL);
        let is_due = !self.0.contains_key(&peer);
        self.0.entry(peer).or_insert(now);
        is_due
    }
}

fn describe_cause(cause: &Cause, status: &PublishedState) -> String {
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_dropped_messages_of_each_peer_are_logged_once_a_minute() {
        let mut drops = RecentDrops::default();
        let admitted = [(1, 0), (1, 59), (2, 59), (1, 60), (2, 60)]
            .map(|(peer, seconds)| drops.try_log(NodeId(peer), Mono(seconds * 1_000_000)));
        assert_eq!(admitted, [true, false, true, true, false]);
    }
}
