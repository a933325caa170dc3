//! "Why?": explains an answer, an action or an event in one sentence, with the steps that led to it.
//!
//! An explanation uses only what the run has recorded: the actions, the receipts of answers, and the events of
//! the nodes with their causes. It names the faults that stood between the nodes concerned at that time. It
//! does not claim that the run would have gone well without them.

mod actions;
mod answers;
mod events;
mod finding;
mod obstacles;

pub(crate) use finding::is_overdue;
pub use finding::{Finding, answer, finding};

use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

use kv_core::collections::Set;
use kv_core::model::Keyspace;
use kv_core::model::event::raft::RaftEvent;
use kv_core::model::event::{Cause, EventKind};
use kv_core::model::id::NodeId;
use kv_core::model::time::{Micros, Mono};
use kv_core::node::metadata::METADATA;

use crate::action::command::name;
use crate::{TraceEntry, World};

/// Explains what has happened in a world up to its current moment.
pub struct Why<'a> {
    world: &'a World,
    client_name: &'a dyn Fn(Option<u16>) -> String,
    /// Whether an event may be named as a reaction to an action.
    mentions: &'a dyn Fn(&EventKind) -> bool,
}

/// The answer to "Why?".
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Explanation {
    /// What happened and why, in one sentence.
    pub sentence: String,
    /// The moment that shows it best.
    pub at: Mono,
    /// The key that it is about, if any.
    pub key: Option<(Keyspace, String)>,
    /// What led to it, oldest first.
    pub steps: Vec<Step>,
    /// The nodes that took part.
    pub nodes: Set<u16>,
    /// The clients whose requests or answers are among the steps.
    pub clients: Set<u16>,
    /// The links that carried a message of the chain, or failed to. The smaller node comes first.
    pub links: Set<(u16, u16)>,
}

/// One step of an explanation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Step {
    /// When it happened.
    pub at: Mono,
    /// What happened, as a clause.
    pub text: String,
}

impl<'a> Why<'a> {
    /// `client_name` returns what a sentence calls a client, such as "the laptop".
    #[must_use]
    pub fn new(world: &'a World, client_name: &'a dyn Fn(Option<u16>) -> String) -> Self {
        Self { world, client_name, mentions: &|_| true }
    }

    /// Names only these events as reactions to an action.
    pub(crate) fn mentioning(self, mentions: &'a dyn Fn(&EventKind) -> bool) -> Self {
        Self { mentions, ..self }
    }

    /// Explains the answer to an operation, or why it has none. `None` if the world no longer has the operation.
    #[must_use]
    pub fn operation(&self, number: u64) -> Option<Explanation> {
        let record = self.world.operations().find(|record| record.number == number)?;
        Some(self.explain_answer(record))
    }

    /// Explains what followed from the action with this index. `None` if it has not happened yet.
    #[must_use]
    pub fn action(&self, index: usize) -> Option<Explanation> {
        let timed = self.world.actions().get(index)?;
        self.explain_action(timed, &actions::clause(&timed.action))
    }

    /// Explains the latest election of the metadata group, which `previous` led before.
    #[must_use]
    pub fn election(&self, previous: Option<u16>) -> Option<Explanation> {
        Some(self.explain_election(
            self.latest_win(METADATA, self.world.now())?,
            METADATA,
            previous,
        ))
    }

    /// The events of all nodes in a period, including both ends.
    fn events(&self, from: Mono, until: Mono) -> impl Iterator<Item = &'a TraceEntry> + use<'a> {
        self.world.trace_since(0).filter(move |entry| (from..=until).contains(&entry.at))
    }

    fn index(&self, id: NodeId) -> Option<u16> {
        (0..self.world.nodes()).find(|node| self.world.node_id(*node) == id)
    }

    fn indices(&self, ids: &[NodeId]) -> Vec<u16> {
        (0..self.world.nodes()).filter(|node| ids.contains(&self.world.node_id(*node))).collect()
    }

    /// The node whose message caused an event.
    fn sender(&self, entry: &TraceEntry) -> Option<u16> {
        match entry.event.cause {
            Cause::Message { from, .. } => self.index(from),
            _ => None,
        }
    }

    /// Adds an event to the chain, with the link that its cause came over. Returns its text.
    fn add_event(&self, chain: &mut Explanation, entry: &TraceEntry) -> String {
        let text = format!("{} {}", name(entry.node), self.predicate(&entry.event.kind));
        chain.connect(entry.node, self.sender(entry).unwrap_or(entry.node));
        chain.add(entry.at, text.clone());
        text
    }

    /// What a node did, to follow its name.
    fn predicate(&self, kind: &EventKind) -> String {
        let name = |id: NodeId| self.index(id).map_or_else(|| id.to_string(), name);
        match kind {
            EventKind::Suspected { node, silent } => {
                format!("suspected {} after {} of silence", name(*node), span(*silent))
            }
            EventKind::Trusted(node) => format!("heard from {} again", name(*node)),
            EventKind::LinkDown(node) => format!("lost its link to {}", name(*node)),
            EventKind::LinkUp(node) => format!("reached {} again", name(*node)),
            EventKind::Opened { records, .. } => format!("read {records} records from its log"),
            EventKind::HintsDelivered { to, .. } => {
                format!("gave {} the writes that it had missed", name(*to))
            }
            EventKind::SettingChanged { .. } => String::from("began to use the new value"),
            EventKind::Raft { group, event: RaftEvent::Elected { term } } => {
                let group = if *group == METADATA { "the metadata group" } else { "a shard" };
                format!("became the leader of {group} in term {}", term.0)
            }
            EventKind::Raft { event: RaftEvent::Stood { term }, .. } => {
                format!("asked for votes in term {}", term.0)
            }
            EventKind::Raft { event: RaftEvent::SteppedDown { .. }, .. } => {
                String::from("stopped being the leader")
            }
            EventKind::Repaired { replica, .. } => {
                format!("repaired the copy on {}", name(*replica))
            }
            EventKind::Differs { from, .. } => {
                format!("found that it differed from {}", name(*from))
            }
            other => format!("reported \"{}\"", other.describe(name)),
        }
    }
}

impl Explanation {
    fn add(&mut self, at: Mono, text: String) {
        let step = Step { at, text };
        if !self.steps.contains(&step) {
            self.steps.insert(self.steps.partition_point(|other| other.at <= at), step);
        }
    }

    fn connect(&mut self, one: u16, other: u16) {
        self.nodes.extend([one, other]);
        if one != other {
            self.links.insert((one.min(other), one.max(other)));
        }
    }

    fn conclude(self, at: Mono, clause: &str) -> Self {
        let mut sentence = format!("{clause}.");
        let begins_with_node = matches!(clause.as_bytes(), [b'n', b'0'..=b'9', ..]);
        if let Some(first) = sentence.get_mut(..1).filter(|_| !begins_with_node) {
            first.make_ascii_uppercase();
        }
        Self { sentence, at, ..self }
    }
}

/// Joins texts as in a sentence, such as "n1, n2 and n3".
fn listed(texts: &[String]) -> String {
    match texts {
        [first @ .., last] if !first.is_empty() => format!("{} and {last}", first.join(", ")),
        _ => texts.concat(),
    }
}

pub(crate) fn names(nodes: &[u16]) -> String {
    listed(&nodes.iter().copied().map(name).collect::<Vec<_>>())
}

fn span(time: Micros) -> String {
    match time.as_millis() {
        0 => format!("{} µs", time.0),
        millis @ 1..1_000 => format!("{millis} ms"),
        millis => format!("{}.{} s", millis / 1_000, millis % 1_000 / 100),
    }
}

pub(crate) fn moment(at: Mono) -> String {
    span(Micros(at.0))
}
