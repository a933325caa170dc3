//! The marks on the timeline, and the sentence below the stage. They come from the run, never from a script's text.

use std::rc::Rc;

use kv_core::model::event::EventKind;
use kv_core::model::event::raft::RaftEvent;
use kv_core::model::time::{Micros, Mono};
use kv_sim::{TraceEntry, World};

use super::answer::Answer;
use crate::scene::{Mark, Reason};

/// The most marks that are kept.
const MARKS_MAX: usize = 100;
/// How many events of elections are remembered.
const ELECTIONS_MAX: usize = 200;
/// For how long a sentence is news while no script is playing.
const NEWS: Micros = Micros::from_millis(12_000);

/// What has happened in a step.
#[derive(Clone, Debug, Default)]
pub(crate) struct Story {
    entries: Vec<Rc<Entry>>,
    /// The entry whose sentence is shown.
    headline: Option<Rc<Entry>>,
    /// When the step began.
    began: Mono,
    next_event: u64,
    /// The numbers of the operations that had been answered when the step began, or that are older.
    earlier_answers: Vec<u64>,
    /// The latest events of elections, which the world soon forgets among all others.
    elections: Vec<TraceEntry>,
    /// Whether an attack in this step has found nothing.
    survived: bool,
}

/// A mark with its reason.
#[derive(Clone, Debug)]
pub(crate) struct Entry {
    pub(crate) mark: Mark,
    pub(crate) at: Mono,
    pub(crate) reason: Rc<Reason>,
    /// The index of the action that it stands for, if any.
    pub(crate) action: Option<usize>,
    /// The slider that was moved, if any.
    pub(crate) slider: Option<&'static str>,
    /// The nodes to which the same thing happened at once, and what that was.
    pub(crate) group: Option<(Vec<u16>, &'static str)>,
}

impl Story {
    pub(crate) fn begin_step(&mut self, world: &World) {
        let answered = world.operations().filter(|record| record.outcome.is_some());
        let mut earlier_answers: Vec<u64> = answered.map(|record| record.number).collect();
        earlier_answers.drain(..earlier_answers.len().saturating_sub(100));
        *self = Self {
            began: world.now(),
            next_event: world.trace_len(),
            earlier_answers,
            elections: std::mem::take(&mut self.elections),

            ..Self::default()
        };
    }

    pub(crate) fn forget_headline(&mut self) {
        self.headline = None;
    }

    /// Whether an answer belongs to this step.
    pub(crate) fn has_answer(&self, answer: &Answer) -> bool {
        answer.ended >= self.began && !self.earlier_answers.contains(&answer.record.number)
    }

    /// The entry whose sentence is shown. In a free run, old news gives way.
    pub(crate) fn news(&self, now: Mono, is_free: bool) -> Option<&Entry> {
        self.headline.as_deref().filter(|entry| !is_free || now - entry.at < NEWS)
    }

    /// The latest entries, as far as they are at most this old.
    pub(crate) fn recent(&self, now: Mono, age: Micros) -> impl Iterator<Item = &Entry> {
        self.entries.iter().rev().map(|entry| &**entry).take_while(move |it| now - it.at <= age)
    }

    /// Adds an entry. If it repeats the last one, whose reason may be out of date, it replaces that.
    pub(crate) fn add(&mut self, mut entry: Entry, is_headline: bool) {
        let repeats = |last: &mut Rc<Entry>| {
            (&last.mark.label, last.action) == (&entry.mark.label, entry.action)
        };
        self.entries.pop_if(repeats);
        entry.mark.number = self.entries.last().map_or(0, |last| last.mark.number + 1);
        let entry = Rc::new(entry);
        self.headline = if is_headline { Some(entry.clone()) } else { self.headline.take() };
        self.entries.push(entry);
        self.entries.drain(..self.entries.len().saturating_sub(MARKS_MAX));
    }

    /// Adds something that nodes do in the background. It does not displace a recent wrong answer or change.
    pub(crate) fn mention(&mut self, mut entry: Entry, is_minor: bool) {
        let matters = |it: &Rc<Entry>| it.mark.label.tone.is_wrong() || it.slider.is_some();
        let is_news = |it: &Rc<Entry>| entry.at - it.at < Micros(NEWS.0 / 2);
        let stays = self.headline.as_ref().is_some_and(|it| matters(it) && is_news(it));
        let is_headline = !stays || (entry.mark.label.tone.is_wrong() && !is_minor);
        entry.mark.is_minor = is_minor;
        self.add(entry, is_headline);
    }

    /// Takes back the last entry if it says this of some nodes in this frame. Returns these nodes.
    pub(crate) fn take_group(&mut self, frame: u32, predicate: &str) -> Vec<u16> {
        let earlier = self.entries.pop_if(|last| {
            last.mark.frame == frame && last.group.as_ref().is_some_and(|it| it.1 == predicate)
        });
        earlier.and_then(|it| it.group.clone()).map_or_else(Vec::new, |it| it.0)
    }

    /// The events since the last call, without routine ones.
    pub(crate) fn take_events(&mut self, world: &World) -> Vec<TraceEntry> {
        let first = std::mem::replace(&mut self.next_event, world.trace_len());
        if first == self.next_event {
            return Vec::new();
        }
        world.trace_since(first).filter(|it| !is_routine(&it.event.kind)).cloned().collect()
    }

    /// Keeps an event if it belongs to an election.
    pub(crate) fn note_election(&mut self, entry: &TraceEntry) {
        if let EventKind::Raft { event, .. } = entry.event.kind
            && let RaftEvent::Asked { .. } | RaftEvent::Stood { .. } | RaftEvent::Elected { .. } =
                event
        {
            self.elections.push(entry.clone());
            self.elections.drain(..self.elections.len().saturating_sub(ELECTIONS_MAX));
        }
    }

    pub(crate) fn note_survival(&mut self) {
        self.survived = true;
    }

    pub(crate) fn survived(&self) -> bool {
        self.survived
    }

    pub(crate) fn entries(&self) -> &[Rc<Entry>] {
        &self.entries
    }

    pub(crate) fn began(&self) -> Mono {
        self.began
    }

    pub(crate) fn elections(&self) -> &[TraceEntry] {
        &self.elections
    }
}

fn is_routine(kind: &EventKind) -> bool {
    matches!(
        kind,
        EventKind::Requested { .. } | EventKind::Answered { .. } | EventKind::Stored { .. }
    )
}
