//! "Why?": explains an answer, an action or an event in one sentence, with the steps that led to it.
//!
//! An explanation uses only what the run has recorded: the actions, the receipts of answers, and the events of
//! the nodes with their causes. It names a fault only if that fault stood in the way, alone or together with others.

mod actions;
mod answers;
mod delays;
mod events;
mod finding;
mod obstacles;

pub(crate) use actions::clause;
pub(crate) use finding::{Finding, finding, is_overdue, is_read, sources};

use std::collections::BTreeSet;

use kv_core::model::event::raft::RaftEvent;
use kv_core::model::event::{Cause, EventKind};
use kv_core::model::time::Mono;
use kv_sim::{TraceEntry, World};

use crate::stage::Stage;
use crate::words::{count, name, sentence, span};

/// Explains what has happened on a stage up to its current moment.
pub(crate) struct Why<'a> {
    stage: &'a Stage,
    world: &'a World,
}

/// The answer to "Why?".
#[derive(Clone, Debug, Default)]
pub(crate) struct Explanation {
    /// What happened and why, in one sentence.
    pub(crate) sentence: String,
    /// What led to it, oldest first, as clauses.
    pub(crate) steps: Vec<(Mono, String)>,
    /// The nodes that took part.
    pub(crate) nodes: BTreeSet<u16>,
    /// The links that carried a message of the chain, or failed to. The smaller node comes first.
    pub(crate) links: BTreeSet<(u16, u16)>,
}

impl<'a> Why<'a> {
    pub(crate) fn new(stage: &'a Stage) -> Self {
        Self { stage, world: &stage.world }
    }

    /// The events of all nodes in a period, including both ends.
    fn events(&self, from: Mono, until: Mono) -> impl Iterator<Item = &'a TraceEntry> + use<'a> {
        self.world.trace_since(0).filter(move |entry| (from..=until).contains(&entry.at))
    }

    /// The node whose message caused an event.
    fn sender(&self, entry: &TraceEntry) -> Option<u16> {
        match entry.event.cause {
            Cause::Message { from, .. } => self.world.index_of(from),
            _ => None,
        }
    }

    /// Adds an event to the chain, with the link that its cause came over. Returns its text.
    fn add_event(&self, chain: &mut Explanation, entry: &TraceEntry) -> String {
        let text = format!("{} {}", name(entry.node), self.predicate(entry));
        chain.connect(entry.node, self.sender(entry).unwrap_or(entry.node));
        chain.add(entry.at, text.clone());
        text
    }

    /// What a node did, to follow its name.
    fn predicate(&self, entry: &TraceEntry) -> String {
        let (name, kind) = (|id| self.stage.name_of(id), &entry.event.kind);
        match kind {
            EventKind::Suspected { node, silent } => {
                format!("suspected {} after {} of silence", name(*node), span(*silent))
            }
            EventKind::Trusted(node) => format!("heard from {} again", name(*node)),
            EventKind::LinkDown(node) => format!("lost contact with {}", name(*node)),
            EventKind::LinkUp(node) => format!("reached {} again", name(*node)),
            EventKind::Opened { records, .. } => {
                format!("read {} from its log", count(*records, "record"))
            }
            EventKind::HintsDelivered { to, .. } => {
                format!("gave {} the writes that it had missed", name(*to))
            }
            EventKind::Raft { event: RaftEvent::Elected { term }, .. } => {
                format!("became the leader in term {}", term.0)
            }
            EventKind::Raft { event: RaftEvent::Stood { term }, .. } => {
                format!("asked for votes in term {}", term.0)
            }
            EventKind::Raft { event: RaftEvent::SteppedDown { .. }, .. } => {
                "stopped being the leader".into()
            }
            EventKind::Repaired { replica, .. } if *replica == self.world.node_id(entry.node) => {
                "repaired its own copy".into()
            }
            EventKind::Repaired { replica, .. } => format!("sent {} a repair", name(*replica)),
            EventKind::Differs { from, .. } => {
                format!("found that it differed from {}", name(*from))
            }
            EventKind::LayoutChanged { members, .. } => {
                format!("counted {}", count(*members, "member"))
            }
            EventKind::DiskFull => "began to refuse writes".into(),
            EventKind::DiskFreed => "accepted writes again".into(),
            EventKind::Halted { .. } => "halted".into(),
            EventKind::Unreadable { .. } | EventKind::FileDamaged { .. } => {
                "found a wrong checksum".into()
            }
            EventKind::ClockWrong { .. } => "noticed that its clock was wrong".into(),
            other => format!("reported “{}”", other.describe(name)),
        }
    }
}

impl Explanation {
    fn add(&mut self, at: Mono, text: String) {
        let step = (at, text);
        if !self.steps.contains(&step) {
            self.steps.insert(self.steps.partition_point(|other| other.0 <= at), step);
        }
    }

    fn connect(&mut self, one: u16, other: u16) {
        self.nodes.extend([one, other]);
        if one != other {
            self.links.insert((one.min(other), one.max(other)));
        }
    }

    fn conclude(self, clause: &str) -> Self {
        Self { sentence: sentence(clause), ..self }
    }
}
