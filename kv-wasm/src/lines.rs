//! Events, operations and actions as lines of text for the page.
//!
//! The texts come from the core. This module replaces ids with the names that the page shows: n1, n2, ….

use kv_core::model::event::{self, Cause};
use kv_core::model::id::NodeId;
use kv_core::model::request::Reply;
use kv_core::model::request::causal::CausalReply;
use kv_core::model::request::eventual::{EventualReply, Receipt};
use kv_core::model::request::strong::StrongReply;
use kv_core::text;
use kv_sim::why::{self, Finding};
use kv_sim::{CausalOperation, ClientOperation, OperationRecord, TimedAction, TraceEntry, World};
use serde::Serialize;
use tsify::Tsify;

use crate::devices;
use crate::key::Key;

/// The names of the nodes.
#[derive(Default)]
pub struct Names {
    ids: Vec<NodeId>,
    /// Ids and incarnations as hexadecimal text, each with the name to show instead.
    ids_and_names: Vec<(String, String)>,
    /// For each node, whether its first incarnation is in the list.
    has_incarnation: Vec<bool>,
}

impl Names {
    /// The names of the nodes of a world.
    #[must_use]
    pub fn of(world: &World) -> Self {
        let ids: Vec<NodeId> = (0..world.nodes()).map(|index| world.node_id(index)).collect();
        let ids_and_names =
            ids.iter().enumerate().map(|(index, id)| (id.to_string(), name(index))).collect();
        let has_incarnation = vec![false; ids.len()];
        Self { ids, ids_and_names, has_incarnation }
    }

    /// Adds the incarnations of nodes that were not running before.
    pub fn learn(&mut self, world: &World) {
        for index in 0..self.ids.len() {
            if self.has_incarnation[index] {
                continue;
            }
            if let Some(node) = world.node(index as u16) {
                self.ids_and_names.push((node.hello().incarnation.to_string(), name(index)));
                self.has_incarnation[index] = true;
            }
        }
    }

    /// The index of a node, if it belongs to this world.
    #[must_use]
    pub fn index(&self, id: NodeId) -> Option<u16> {
        self.ids.iter().position(|known| *known == id).map(|index| index as u16)
    }

    /// The name of a node.
    #[must_use]
    pub fn name(&self, id: NodeId) -> String {
        self.index(id).map_or_else(|| id.to_string(), |index| name(usize::from(index)))
    }

    /// Replaces the ids in a text with names.
    #[must_use]
    pub fn replace_ids(&self, text: impl ToString) -> String {
        let mut text = text.to_string();
        for (id, name) in &self.ids_and_names {
            if text.contains(id.as_str()) {
                text = text.replace(id.as_str(), name);
            }
        }
        text
    }

    fn list(&self, nodes: &[NodeId]) -> String {
        let names: Vec<String> = nodes.iter().map(|node| self.name(*node)).collect();
        names.join(", ")
    }
}

/// The name of the node with this index.
#[must_use]
pub fn name(index: usize) -> String {
    format!("n{}", index + 1)
}

/// The severity of an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Tsify)]
#[serde(rename_all = "snake_case")]
pub enum Severity {
    /// A single request or message.
    Trace,
    /// A change of state.
    Info,
    /// A problem that may need attention.
    Warning,
    /// A problem that needs attention.
    Error,
}

/// An event of a node.
#[derive(Clone, Debug, Serialize, Tsify)]
pub struct TraceLine {
    /// The index of the event in the run.
    pub index: u64,
    /// The node that reported the event.
    pub node: u16,
    /// The simulated time of the event, in microseconds.
    pub at_us: u64,
    /// A description of the event.
    pub text: String,
    /// What caused the event.
    pub cause: String,
    /// The severity of the event.
    pub severity: Severity,
}

/// The events since the page last asked.
#[derive(Clone, Debug, Serialize, Tsify)]
pub struct Trace {
    /// The index to ask for next time.
    pub next: u64,
    /// How many events in between were left out.
    pub missed: u64,
    /// The events, oldest first.
    pub lines: Vec<TraceLine>,
}

/// Something that was done to the cluster, as the page lists it.
#[derive(Clone, Debug, Serialize, Tsify)]
pub struct ActionLine {
    /// The simulated time of the action, in microseconds.
    pub at_us: u64,
    /// The affected node, if there is exactly one.
    pub node: Option<u16>,
    /// The action as a command of scenario scripts.
    pub text: String,
}

/// An operation of a client.
#[derive(Clone, Debug, Serialize, Tsify)]
pub struct OperationLine {
    /// The number of the operation in the run.
    pub number: u64,
    /// The node that received the request.
    pub node: u16,
    /// A description of the operation.
    pub text: String,
    /// The key that the operation reads or changes.
    pub key: Key,
    /// Whether a generated client sent the request, rather than the user.
    pub generated: bool,
    /// When the client sent the request, in microseconds.
    pub called_us: u64,
    /// The outcome; `None` while the operation is open.
    pub outcome: Option<Outcome>,
    /// What the client was told, in a word or two; `None` while the operation is open.
    pub answer: Option<String>,
    /// What is wrong with the answer, if anything.
    #[tsify(type = "'fine' | 'waiting' | 'old' | 'refused' | 'unknown' | 'late'")]
    pub finding: &'static str,
}

/// The outcome of an operation.
#[derive(Clone, Debug, Serialize, Tsify)]
pub struct Outcome {
    /// When the client got the answer, in microseconds.
    pub at_us: u64,
    /// Whether the operation was carried out.
    pub done: bool,
    /// A description of the answer or the error.
    pub text: String,
    /// Which nodes took part in the answer; empty if there was none.
    pub receipt: String,
}

impl Trace {
    /// The latest events from an index on. Changes of state are limited separately from single requests and
    /// messages, which are so frequent that they would crowd them out.
    #[must_use]
    pub fn since(world: &World, index: u64, max: usize, names: &Names) -> Self {
        let entries: Vec<&TraceEntry> = world.trace_since(index).collect();
        let is_notable =
            |entry: &&TraceEntry| entry.event.kind.severity() != event::Severity::Trace;
        let notable = entries.iter().filter(|entry| is_notable(entry)).count();
        let mut surplus = [notable, entries.len() - notable].map(|count| count.saturating_sub(max));
        let mut lines = Vec::new();
        for entry in entries {
            let left_out = &mut surplus[usize::from(!is_notable(&entry))];
            if *left_out > 0 {
                *left_out -= 1;
            } else {
                lines.push(TraceLine::of(entry, names));
            }
        }
        let next = world.trace_len();
        Self { next, missed: next.saturating_sub(index) - lines.len() as u64, lines }
    }
}

impl TraceLine {
    /// Describes an entry of the trace.
    #[must_use]
    pub fn of(entry: &TraceEntry, names: &Names) -> Self {
        let event = &entry.event;
        Self {
            index: entry.index,
            node: entry.node,
            at_us: entry.at.0,
            // The core names nodes but not incarnations, so these are replaced here.
            text: names.replace_ids(event.kind.describe(|node| names.name(node))),
            cause: cause(event.cause, names),
            severity: match event.kind.severity() {
                event::Severity::Trace => Severity::Trace,
                event::Severity::Info => Severity::Info,
                event::Severity::Warning => Severity::Warning,
                event::Severity::Error => Severity::Error,
            },
        }
    }
}

impl ActionLine {
    /// Describes an action.
    #[must_use]
    pub fn of(timed: &TimedAction) -> Self {
        Self { at_us: timed.at.0, node: timed.action.node(), text: timed.action.to_string() }
    }
}

impl OperationLine {
    /// Describes an operation with its outcome.
    #[must_use]
    pub fn of(world: &World, record: &OperationRecord, names: &Names) -> Self {
        let (text, key) = (record.operation.to_string(), Key::of(&record.operation));
        let outcome = record.outcome.as_ref().map(|(at, result)| match result {
            Ok(reply) => Outcome {
                at_us: at.0,
                done: is_done(reply),
                text: reply_text(&record.operation, reply),
                receipt: receipt(reply, names),
            },
            Err(error) => Outcome {
                at_us: at.0,
                done: false,
                text: names.replace_ids(error),
                receipt: String::new(),
            },
        });
        Self {
            number: record.number,
            node: record.node,
            text,
            key,
            generated: devices::is_generated(record.client),
            called_us: record.called.0,
            outcome,
            answer: why::answer(record),
            finding: match why::finding(world, record) {
                Finding::Fine => "fine",
                Finding::Waiting => "waiting",
                Finding::Old => "old",
                Finding::Refused => "refused",
                Finding::Unknown => "unknown",
                Finding::Late => "late",
            },
        }
    }
}

fn cause(cause: Cause, names: &Names) -> String {
    match cause {
        Cause::Boot => "it was started".into(),
        Cause::Timer => "a deadline passed".into(),
        Cause::Message { from, id } => format!("message {} from {}", id.0, names.name(from)),
        Cause::Request(id) => format!("request {} from a client", id.0),
        Cause::Synced(at) => {
            format!("the log is durable up to segment {}, offset {}", at.segment.0, at.offset)
        }
        Cause::Link(peer) => format!("the link to {} changed", names.name(peer)),
        Cause::Job(id) => format!("job {} finished", id.0),
    }
}

/// Whether an operation did what the client asked for. A conditional write did not if its condition was not met.
pub(crate) fn is_done(reply: &Reply) -> bool {
    !matches!(reply, Reply::Strong(StrongReply::Unmet { .. }))
}

/// Describes the reply to an operation.
fn reply_text(operation: &ClientOperation, reply: &Reply) -> String {
    match reply {
        Reply::Causal(CausalReply::Key(reply)) => match (operation, reply.value()) {
            (ClientOperation::Causal(CausalOperation::Get { .. }), Some(value)) => {
                text::of_bytes(value)
            }
            (ClientOperation::Causal(CausalOperation::Get { .. }), None) => {
                "there is no such key".into()
            }
            _ => "written".into(),
        },
        Reply::Eventual(EventualReply::Read { values, .. }) => match values.as_slice() {
            [] => "there is no such key".into(),
            [one] => text::of_bytes(&one.value),
            several => {
                let texts: Vec<String> =
                    several.iter().map(|value| text::of_bytes(&value.value)).collect();
                format!("{} concurrent values: {}", several.len(), texts.join(" | "))
            }
        },
        Reply::Eventual(EventualReply::Written { siblings: 0 | 1, .. }) => "written".into(),
        Reply::Eventual(EventualReply::Written { siblings, .. }) => {
            format!("written; the key now has {siblings} concurrent values")
        }
        Reply::Eventual(EventualReply::Changed(changed)) => {
            format!("{} changed keys", changed.keys.len())
        }
        Reply::Eventual(EventualReply::Page { records, .. }) => format!("{} keys", records.len()),
        Reply::Strong(StrongReply::Value { record: Some(record), .. }) => {
            text::of_bytes(&record.value)
        }
        Reply::Strong(StrongReply::Value { record: None, .. }) => "there is no such key".into(),
        Reply::Strong(StrongReply::Written { revision, .. }) => {
            format!("written as revision {}", revision.0)
        }
        Reply::Strong(StrongReply::Unmet { found: Some(revision), .. }) => {
            format!("nothing changed, because the key has revision {}", revision.0)
        }
        Reply::Strong(StrongReply::Unmet { found: None, .. }) => {
            "nothing changed, because there is no such key".into()
        }
        Reply::Causal(CausalReply::Page(_))
        | Reply::Strong(_)
        | Reply::Done
        | Reply::InProgress => "done".into(),
    }
}

fn receipt(reply: &Reply, names: &Names) -> String {
    match reply {
        Reply::Eventual(EventualReply::Read { receipt, .. }) => {
            receipt_text(receipt, "answered by", names)
        }
        Reply::Eventual(EventualReply::Written { receipt, .. }) => {
            receipt_text(receipt, "on the disks of", names)
        }
        Reply::Causal(CausalReply::Key(reply)) => {
            format!("answered by {} in shard {}", names.name(reply.replica), reply.shard)
        }
        Reply::Causal(CausalReply::Page(_))
        | Reply::Eventual(EventualReply::Page { .. })
        | Reply::Eventual(EventualReply::Changed(_))
        | Reply::Strong(_)
        | Reply::Done
        | Reply::InProgress => String::new(),
    }
}

fn receipt_text(receipt: &Receipt, by: &str, names: &Names) -> String {
    let mut text = format!(
        "coordinated by {}; asked {}; {by} {}",
        names.name(receipt.coordinator),
        names.list(&receipt.asked),
        names.list(&receipt.acknowledged)
    );
    if !receipt.repaired.is_empty() {
        text.push_str(&format!("; repaired {}", names.list(&receipt.repaired)));
    }
    text
}

#[cfg(test)]
mod tests {
    use kv_core::model::time::Mono;
    use kv_core::rng::Ratio;
    use kv_sim::{SimConfig, Workload};

    use super::*;
    use crate::key::Keyspace;

    fn busy(strong: u32) -> World {
        let workload = Workload {
            clients: 20,
            per_second: 200,
            strong: Ratio::per_mille(strong),
            ..Workload::default()
        };
        let config = SimConfig { nodes: 3, workload, ..SimConfig::default() };
        let mut world = World::new(config).unwrap();
        world.run_until(Mono(4_000_000), u64::MAX);
        world
    }

    #[test]
    fn frequent_requests_do_not_displace_changes_of_state() {
        let world = busy(0);
        let names = Names::of(&world);
        let all = Trace::since(&world, 0, usize::MAX, &names);
        let notable = |trace: &Trace| {
            let lines = trace.lines.iter().filter(|line| line.severity != Severity::Trace);
            lines.map(|line| line.index).collect::<Vec<u64>>()
        };
        let max = notable(&all).len();
        assert!(all.lines.len() > 4 * max, "{max} of {}", all.lines.len());
        let latest = Trace::since(&world, 0, max, &names);
        assert_eq!(notable(&latest), notable(&all));
        assert_eq!(latest.lines.len(), 2 * max);
        assert_eq!(latest.missed, world.trace_len() - 2 * max as u64);
        assert_eq!(latest.next, world.trace_len());
        assert!(latest.lines.is_sorted_by_key(|line| line.index));
        let few = Trace::since(&world, 0, 5, &names);
        assert_eq!(notable(&few), notable(&all)[max - 5..]);
    }

    #[test]
    fn operations_in_the_strong_keyspace_have_their_outcomes() {
        let world = busy(1_000);
        let names = Names::of(&world);
        let lines: Vec<OperationLine> =
            world.operations().map(|record| OperationLine::of(&world, record, &names)).collect();
        assert!(lines.iter().all(|line| line.key.keyspace == Keyspace::Strong));
        let has_outcome = |request: &str, text: &str| {
            let outcome = |line: &OperationLine| line.outcome.as_ref().map(|end| end.text.clone());
            let mut lines = lines.iter().filter(|line| line.text.starts_with(request));
            lines.any(|line| outcome(line).is_some_and(|end| end.starts_with(text)))
        };
        assert!(
            has_outcome("strong_get", "v") && has_outcome("strong_get", "there is no such key")
        );
        assert!(
            has_outcome("strong_put", "written as revision ")
                && has_outcome("strong_delete", "written as revision ")
        );
    }
}
