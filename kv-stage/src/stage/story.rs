//! The marks on the timeline, and the sentence below the stage. They come from the run, never from a script's text.

use std::rc::Rc;

use kv_core::model::time::{Micros, Mono};
use kv_sim::{TraceEntry, World};

use super::Stage;
use super::answer::Answer;
use crate::scene::{Mark, Reason, State, Tone, Traffic, Word};
use crate::why::{Explanation, Why};
use crate::words::{joined, listed, moment, name, names, sentence};

/// The most marks that are kept.
const MARKS_MAX: usize = 100;
/// For how long a sentence is news while no script is playing.
const NEWS: Micros = Micros::from_millis(12_000);

/// What has happened in a step.
#[derive(Clone, Debug, Default)]
pub(crate) struct Story {
    pub(crate) entries: Vec<Rc<Entry>>,
    /// The entry whose sentence is shown.
    headline: Option<Rc<Entry>>,
    /// When the step began.
    pub(crate) began: Mono,
    pub(super) next_event: u64,
    /// The numbers of the operations that had been answered when the step began, or that are older.
    earlier_answers: Vec<u64>,
    /// The latest events of elections, which the world soon forgets among all others.
    pub(crate) elections: Vec<TraceEntry>,
    /// Whether an attack in this step has found nothing.
    pub(crate) survived: bool,
    /// Whether this is the story of a twin, which nobody reads.
    pub(super) is_twin: bool,
}

/// A mark with its reason.
#[derive(Clone, Debug)]
pub(crate) struct Entry {
    pub(crate) mark: Mark,
    pub(crate) at: Mono,
    reason: Rc<Reason>,
    /// The index of the action that it stands for, if any.
    pub(crate) action: Option<usize>,
    /// The slider that was moved, if any.
    slider: Option<&'static str>,
    /// The nodes to which the same thing happened at once, and what that was.
    group: Option<(Vec<u16>, &'static str)>,
}

impl Story {
    pub(super) fn begin_step(&mut self, world: &World) {
        let answered = world.operations().filter(|record| record.outcome.is_some());
        let mut earlier_answers: Vec<u64> = answered.map(|record| record.number).collect();
        earlier_answers.drain(..earlier_answers.len().saturating_sub(100));
        *self = Self {
            began: world.now(),
            next_event: world.trace_len(),
            earlier_answers,
            elections: std::mem::take(&mut self.elections),
            is_twin: self.is_twin,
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

    fn news(&self, now: Mono, is_free: bool) -> Option<&Entry> {
        self.headline.as_deref().filter(|entry| !is_free || now - entry.at < NEWS)
    }

    /// The latest entries, as far as they are at most this old.
    pub(super) fn recent(&self, now: Mono, age: Micros) -> impl Iterator<Item = &Entry> {
        self.entries.iter().rev().map(|entry| &**entry).take_while(move |it| now - it.at <= age)
    }

    /// Adds an entry. If it repeats the last one, whose reason may be out of date, it replaces that.
    fn add(&mut self, mut entry: Entry, is_headline: bool) {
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
}

impl Stage {
    pub(crate) fn why(&self) -> Why<'_> {
        Why::new(self)
    }

    /// Tells of an answer, or of the result of an attack.
    pub(crate) fn tell(&mut self, label: Word, sentence: String, reason: Rc<Reason>) {
        self.story.add(self.entry(label, sentence, reason), true);
    }

    /// Tells of something that needs no explanation.
    pub(crate) fn tell_plainly(&mut self, label: Word, sentence: String) {
        let reason = self.general_reason(&sentence).into();
        self.tell(label, sentence, reason);
    }

    /// Tells of something that nodes do in the background. It does not displace a recent wrong answer or change.
    pub(super) fn mention(&mut self, label: Word, sentence: String, reason: Reason) {
        let matters = |it: &Rc<Entry>| it.mark.label.tone.is_wrong() || it.slider.is_some();
        let is_news = |it: &Rc<Entry>| self.world.now() - it.at < Micros(NEWS.0 / 2);
        let stays = self.story.headline.as_ref().is_some_and(|it| matters(it) && is_news(it));
        let is_minor = self.world.workload().per_second > 0;
        let is_headline = !stays || (label.tone.is_wrong() && !is_minor);
        let mut entry = self.entry(label, sentence, reason.into());
        entry.mark.is_minor = is_minor;
        self.story.add(entry, is_headline);
    }

    /// Tells of the action with this index.
    pub(super) fn tell_action(&mut self, index: usize, label: String, sentence: String) {
        self.story.add(self.action_entry(index, label, sentence), true);
    }

    /// Tells of the latest action, which has moved a slider.
    pub(super) fn tell_change(&mut self, slider: &'static str, label: String, sentence: String) {
        let entry = self.action_entry(self.world.actions().len() - 1, label, sentence);
        self.story.add(Entry { slider: Some(slider), ..entry }, true);
    }

    /// Tells of the latest action, in one sentence with the same action on other nodes in this frame.
    pub(super) fn tell_of_node(&mut self, node: u16, label: &str, predicate: &'static str) {
        let frame = self.frame;
        let earlier = self.story.entries.pop_if(|last| {
            last.mark.frame == frame && last.group.as_ref().is_some_and(|it| it.1 == predicate)
        });
        let mut nodes = earlier.and_then(|it| it.group.clone()).map_or_else(Vec::new, |it| it.0);
        nodes.push(node);
        nodes.sort_unstable();
        let label = match nodes.len() {
            1 => format!("{} {label}", name(node)),
            several => format!("{several} servers {label}"),
        };
        let sentence = format!("{} {predicate}.", names(&nodes));
        let entry = self.action_entry(self.world.actions().len() - 1, label, sentence);
        self.story.add(Entry { group: Some((nodes, predicate)), ..entry }, true);
    }

    fn action_entry(&self, index: usize, label: String, sentence: String) -> Entry {
        let reason = self.general_reason(&sentence).into();
        Entry { action: Some(index), ..self.entry(Tone::Plain.word(label), sentence, reason) }
    }

    fn entry(&self, label: Word, sentence: String, reason: Rc<Reason>) -> Entry {
        let mark = Mark { number: 0, frame: self.frame, label, sentence, is_minor: false };
        Entry { mark, at: self.world.now(), reason, action: None, slider: None, group: None }
    }

    /// The sentence below the stage, and the slider that it is about. In a free run, old news gives way.
    pub(crate) fn headline(&self, is_free: bool) -> (String, Option<&'static str>) {
        match self.story.news(self.world.now(), is_free) {
            Some(entry) if !entry.mark.is_minor || self.meter.trouble().is_none() => {
                (entry.mark.sentence.clone(), entry.slider)
            }
            _ => (
                self.meter
                    .trouble()
                    .filter(|_| self.world.workload().per_second > 0)
                    .unwrap_or_else(|| self.situation()),
                None,
            ),
        }
    }

    /// The number of the mark that the sentence tells of.
    pub(crate) fn headline_mark(&self, is_free: bool) -> Option<u32> {
        self.story.news(self.world.now(), is_free).map(|entry| entry.mark.number)
    }

    /// Says who holds what.
    pub(crate) fn situation(&self) -> String {
        let mut groups: Vec<(String, Vec<u16>)> = Vec::new();
        for (node, chips) in self.nodes().zip(self.all_chips()) {
            let what = match chips {
                _ if self.state(node) == State::Down => "no power".into(),
                chips if chips.is_empty() => continue,
                chips => format!("“{}”", joined(chips).text),
            };
            match groups.iter_mut().find(|(other, _)| *other == what) {
                Some((_, nodes)) => nodes.push(node),
                None => groups.push((what, vec![node])),
            }
        }
        let clauses = groups.iter().map(|(what, nodes)| {
            format!("{} {} {what}", names(nodes), if nodes.len() == 1 { "has" } else { "have" })
        });
        match clauses.collect::<Vec<_>>().join("; ") {
            all if !all.is_empty() => sentence(&all),
            _ if self.setup.keys.is_empty() => String::new(),
            _ => format!("No copy of {} exists yet.", listed(&self.setup.keys)),
        }
    }

    /// Explains the mark with this number. For an action, that is what has followed from it so far.
    pub(crate) fn why_mark(&self, number: u32) -> Option<Reason> {
        let entry = self.story.entries.iter().find(|entry| entry.mark.number == number)?;
        let mut reason = Reason { mark: Some(number), ..Reason::clone(&entry.reason) };
        let timed = entry.action.and_then(|action| self.world.actions().get(action));
        if let Some(timed) = timed.filter(|_| entry.slider.is_none()) {
            let what = entry.mark.sentence.split(". ").next().unwrap_or_default();
            let (what, dated) = (what.trim_end_matches('.'), format!(" at {}", moment(timed.at)));
            let later = self
                .story
                .entries
                .iter()
                .filter(|it| it.mark.number > number && it.action.is_none());
            let mut wrong = later.filter(|it| it.mark.label.tone.is_wrong());
            let sequel = match wrong.find(|it| it.reason.sentence.contains(&dated)) {
                Some(effect) => Reason {
                    sentence: format!(
                        "{what}{dated}, which had a part in this: {}",
                        effect.mark.sentence
                    ),
                    ..Reason::clone(&effect.reason)
                },
                None => self.reason(self.why().action(timed, what)),
            };
            reason = Reason { picture: reason.picture, mark: reason.mark, ..sequel };
            reason.nodes.extend(entry.group.iter().flat_map(|(nodes, _)| nodes));
        }
        Some(reason)
    }

    /// Explains why the client with this index is kept waiting, or else its latest answer.
    pub(crate) fn why_client(&self, index: usize) -> Option<Reason> {
        let client = self.clients.get(index)?;
        if let Some(record) = client.overdue(&self.world) {
            return Some(self.reason(self.why().answer(record)));
        }
        let reason = client.reason.as_ref()?;
        let entry = self.story.entries.iter().rfind(|entry| Rc::ptr_eq(&entry.reason, reason));
        Some(Reason { mark: entry.map(|entry| entry.mark.number), ..Reason::clone(reason) })
    }

    /// Joins an explanation with what the stage shows now.
    pub(super) fn reason(&self, explanation: Explanation) -> Reason {
        let now = self.world.now();
        Reason {
            sentence: explanation.sentence,
            period_us: (explanation.steps.first().map_or(now, |(at, _)| *at).0, now.0),
            steps: explanation.steps.into_iter().map(|(at, text)| (moment(at), text)).collect(),
            nodes: explanation.nodes.into_iter().collect(),
            links: explanation.links.into_iter().collect(),
            picture: self.picture(Traffic::Hidden),
            mark: None,
        }
    }

    /// A reason that concerns the whole cluster.
    pub(crate) fn general_reason(&self, sentence: &str) -> Reason {
        let nodes = self.nodes().collect();
        self.reason(Explanation { sentence: sentence.into(), nodes, ..Explanation::default() })
    }
}
