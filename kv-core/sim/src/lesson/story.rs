//! Says in plain sentences what happens in a lesson. They come from the run, never from the lesson's text.

use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use kv_core::model::event::EventKind;
use kv_core::model::event::raft::RaftEvent;
use kv_core::model::time::Micros;

use super::scene::{Mark, Reason, Tone, Word};
use super::stage::{Extra, Stage};
use super::words::joined;
use crate::action::Action;
use crate::action::command::name;
use crate::why;
use crate::world::TraceEntry;

/// The most marks that are kept.
const MARKS_MAX: usize = 40;

/// What has happened in a step.
#[derive(Clone, Debug, Default)]
pub(super) struct Story {
    pub(super) marks: Vec<Mark>,
    pub(super) sentence: String,
    /// Whether the sentence tells of a wrong answer. What nodes do in the background does not replace it.
    is_urgent: bool,
    /// The index of the step's first event.
    pub(super) first_event: u64,
    next_event: u64,
    /// For each bucket of the Merkle trees that were last compared, whether it differed.
    pub(super) buckets: Vec<bool>,
}

impl Story {
    pub(super) fn beginning(first_event: u64) -> Self {
        Self { first_event, next_event: first_event, ..Self::default() }
    }

    /// Adds a mark, unless it repeats the last one.
    fn mark(&mut self, mark: Mark) {
        if self.marks.last().is_some_and(|last| mark.repeats(last)) {
            return;
        }
        if self.marks.len() == MARKS_MAX {
            self.marks.remove(0);
        }
        self.marks.push(mark);
    }

    /// Adds a mark whose sentence replaces any other. It also replaces a mark that it repeats, whose reason
    /// may be out of date.
    fn tell(&mut self, mark: Mark) {
        (self.is_urgent, self.sentence) = (mark.label.tone.is_wrong(), mark.sentence.clone());
        self.marks.pop_if(|last| mark.repeats(last));
        self.mark(mark);
    }
}

impl Mark {
    fn repeats(&self, other: &Self) -> bool {
        (&self.label, self.action) == (&other.label, other.action)
    }
}

impl Stage {
    /// Tells of an answer, or of the result of an attack.
    pub(super) fn tell(&mut self, label: Word, sentence: String, reason: Arc<Reason>) {
        self.story.tell(Mark { frame: self.frame, label, sentence, reason, action: None });
    }

    /// Tells of the action with this index.
    pub(super) fn tell_action(&mut self, index: usize, label: String, sentence: String) {
        let (label, reason) = (Tone::Plain.word(label), self.general_reason(&sentence).into());
        self.story.tell(Mark { frame: self.frame, label, sentence, reason, action: Some(index) });
    }

    /// Says who holds what. This is the sentence until something happens.
    pub(super) fn situation(&self) -> String {
        let mut groups: Vec<(String, Vec<u16>)> = Vec::new();
        for node in 0..self.world.nodes() {
            let what = match self.chips(node) {
                _ if !self.world.is_up(node) => "no power".into(),
                chips if chips.is_empty() => continue,
                chips => format!("“{}”", joined(chips).text),
            };
            match groups.iter_mut().find(|(other, _)| *other == what) {
                Some((_, nodes)) => nodes.push(node),
                None => groups.push((what, [node].into())),
            }
        }
        let clauses = groups.iter().map(|(what, nodes)| {
            format!(
                "{} {} {what}",
                why::names(nodes),
                if nodes.len() == 1 { "has" } else { "have" }
            )
        });
        let all = clauses.reduce(|all, next| format!("{all}; {next}"));
        all.map_or_else(String::new, |all| all + ".")
    }

    pub(super) fn observe_events(&mut self) {
        for entry in self.world.trace_since(self.story.next_event) {
            let Some((label, sentence)) = self.of_event(entry) else { continue };
            if let EventKind::Differs { .. } = entry.event.kind
                && let Some(view) = self.world.view(entry.node)
                && let Some(trees) = view.repairs.comparisons.first()
            {
                self.story.buckets =
                    (0..trees.buckets).map(|it| trees.different.contains(&it)).collect();
            }
            if !self.story.is_urgent {
                self.story.sentence.clone_from(&sentence);
            }
            let reason = Arc::new(match self.ask(|why| why.event(entry)) {
                Some(explanation) => self.reason(explanation),
                None => self.general_reason(&sentence),
            });
            let label = Tone::Plain.word(label);
            self.story.mark(Mark { frame: self.frame, label, sentence, reason, action: None });
        }
        self.story.next_event = self.world.trace_len();
    }

    fn of_event(&self, entry: &TraceEntry) -> Option<(String, String)> {
        let me = name(entry.node);
        let (label, predicate) = match &entry.event.kind {
            EventKind::Opened { records, .. } if *records > 0 => (
                format!("{me} on"),
                format!("started and read {} back from its disk", count(*records, "record")),
            ),
            EventKind::Repaired { replica, .. } if self.world.workload().per_second == 0 => (
                "repair".into(),
                format!(
                    "saw that the copy on {} was behind, and repaired it",
                    self.name_of(*replica)
                ),
            ),
            EventKind::HintsDelivered { to, objects } if self.has(Extra::Hints) => (
                "handed over".into(),
                format!("handed {} over to {}", count(*objects, "missed write"), self.name_of(*to)),
            ),
            EventKind::Differs { from, buckets, .. } if self.has(Extra::Comparisons) => (
                "difference".into(),
                format!(
                    "found that it differed from {} in {}",
                    self.name_of(*from),
                    count(*buckets, "bucket")
                ),
            ),
            EventKind::Suspected { node, silent } if self.has(Extra::Heartbeats) => {
                let other = self.name_of(*node);
                (
                    format!("{other} suspected"),
                    format!(
                        "heard nothing from {other} for {}, and took it for dead",
                        span(*silent)
                    ),
                )
            }
            EventKind::Trusted(node) if self.has(Extra::Heartbeats) => {
                let other = self.name_of(*node);
                (
                    format!("{other} trusted"),
                    format!("heard from {other} again, and changed its mind"),
                )
            }
            EventKind::Raft { group, event } if self.shows_group(entry.node, *group) => match event
            {
                RaftEvent::Stood { .. } => {
                    (format!("{me} stands"), "voted for itself and asked for votes".into())
                }
                RaftEvent::Elected { .. } => {
                    (format!("{me} leads"), "won a majority and became the leader".into())
                }
                RaftEvent::SteppedDown { .. } => {
                    (format!("{me} resigns"), "stopped being the leader".into())
                }
                _ => return None,
            },
            _ => return None,
        };
        Some((label, format!("{me} {predicate}.")))
    }
}

/// The label and the sentence for an action, if it deserves them.
pub(super) fn of_action(action: &Action) -> Option<(String, String)> {
    let node = action.node().map(name).unwrap_or_default();
    Some(match action {
        Action::Crash { .. } => (format!("{node} off"), format!("{node} lost power.")),
        Action::Pause { .. } => (format!("{node} freezes"), format!("{node} froze.")),
        Action::Resume { .. } => (format!("{node} wakes"), format!("{node} woke up.")),
        Action::Wipe { .. } => (format!("{node} wiped"), format!("{node} lost its disk.")),
        Action::Cut { from, to } => (
            "cable cut".into(),
            format!("The cable from {} to {} was cut.", name(*from), name(*to)),
        ),
        Action::Partition { .. } => ("cables cut".into(), "Cut cables split the network.".into()),
        Action::Heal => ("cables repaired".into(), "All cables were repaired.".into()),
        _ => return None,
    })
}

pub(super) fn count(number: u64, noun: &str) -> String {
    format!("{number} {noun}{}", if number == 1 { "" } else { "s" })
}

pub(super) fn span(span: Micros) -> String {
    match span.as_millis() {
        millis @ ..500 => format!("{millis} ms"),
        millis => format!("{}.{} s", millis / 1_000, millis % 1_000 / 100),
    }
}
