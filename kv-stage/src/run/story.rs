//! Keeps the story of one step of a lesson on the web page: what has happened in the simulated cluster, and what to
//! say.
//!
//! Each happening arrives as a `Claim`, a statement such as "n2 crashed". A claim is either an *act* of the reader or
//! the script, such as a crash, or an *effect*, such as an election. The story keeps three things:
//!
//! - The *marks*: the latest claims of both kinds, for the list of events.
//! - The *timeline*: short labels of the acts, for the charts.
//! - The *headline* below the figure: the latest acts, and the most important effect since then.

use std::rc::Rc;

use kv_core::model::time::{Micros, Mono};
use kv_sim::{TraceEntry, World};

use super::answer::Answer;
use super::cluster::Cluster;
use super::events;
use crate::claim::{Claim, Event};
use crate::lists::distinct;
use crate::scene::{Act, Mark};

/// The most marks that are kept, and also the most acts on the timeline.
const MARKS_MAX: usize = 100;
/// How many answers from before the step are remembered.
const EARLIER_ANSWERS_MAX: usize = 100;
/// The most acts that one sentence tells.
const ACTS_MAX: usize = 3;

/// An event that repeats within this time gets no second mark. After an act, it counts as new again.
const REPETITION_TIME: Micros = Micros::from_millis(12_000);

#[derive(Clone, Default)]
pub(crate) struct Story {
    marks: Vec<TimedMark>,
    /// The acts in the headline: the latest ones, which all happened in one frame.
    acts: Vec<Claim>,
    /// The frame in which `acts` happened.
    acts_frame: u32,
    /// The labels of the acts for the charts, oldest first.
    timeline: Vec<Rc<Act>>,
    /// The most important effect since the latest act.
    effect: Option<Claim>,
    /// When the step began.
    began: Mono,
    /// The first entry of the world's trace that has not been read.
    next_event: u64,
    /// The numbers of the latest operations that had been answered when the step began. An answer at exactly the time
    /// `began` may belong to this step or to the previous one, and this list tells which.
    earlier_answers: Vec<u64>,
}

#[derive(Clone)]
struct TimedMark {
    at: Mono,
    mark: Rc<Mark>,
}

impl Story {
    // Beginning a step, and its headline.

    /// An empty story for a step that begins now.
    pub(crate) fn beginning(world: &World) -> Self {
        let answered = world.operations().filter(|record| record.outcome.is_some());
        let mut earlier_answers: Vec<u64> = answered.map(|record| record.number).collect();
        earlier_answers.drain(..earlier_answers.len().saturating_sub(EARLIER_ANSWERS_MAX));

        Self {
            began: world.now(),
            next_event: world.trace_len(),
            earlier_answers,
            ..Self::default()
        }
    }

    pub(crate) fn headline(&self) -> impl Iterator<Item = &Claim> {
        self.acts.iter().chain(&self.effect)
    }

    pub(crate) fn forget_headline(&mut self) {
        self.acts.clear();
        self.effect = None;
    }

    /// Whether an answer belongs to this step.
    pub(crate) fn has_answer(&self, answer: &Answer) -> bool {
        answer.ended >= self.began && !self.earlier_answers.contains(&answer.record.number)
    }

    // Adding to the story.

    /// Adds an act or an effect, unless the effect only repeats an earlier one.
    pub(crate) fn add(&mut self, mut claim: Claim, now: Mono, frame: u32) {
        // Take the number before the merge removes a mark, so that the merged mark gets a new number.
        let number = self.mark_count();
        self.merge_last_mark_into(&mut claim, frame);
        let sentence = claim.sentence();

        if claim.is_act() {
            self.add_to_timeline(claim.label(), frame);
            self.put_act_in_headline(claim.clone(), frame);
        } else {
            let is_told = self.effect.as_ref().is_some_and(|effect| effect.sentence() == sentence);
            if is_told || self.is_repetition(&claim, now) {
                return;
            }
            let is_important_enough = self
                .effect
                .as_ref()
                .is_none_or(|current| importance(&claim) >= importance(current));
            if is_important_enough {
                self.effect = Some(claim.clone());
            }
        }

        let mark = Rc::new(Mark { number, frame, sentence, claim });
        self.marks.push(TimedMark { at: now, mark });
        self.marks.drain(..self.marks.len().saturating_sub(MARKS_MAX));
    }

    /// If the same happens to several nodes in one frame, one sentence names them all: "n1 and n2 crashed". In that
    /// case, this adds the nodes of the last mark to `claim`, and removes that mark.
    fn merge_last_mark_into(&mut self, claim: &mut Claim, frame: u32) {
        let Claim::Servers(nodes, change) = claim else { return };
        let Some(TimedMark { mark: last, .. }) = self.marks.last() else { return };
        let Claim::Servers(last_nodes, last_change) = &last.claim else { return };
        if last.frame != frame || *last_change != *change {
            return;
        }

        *nodes = distinct([&last_nodes[..], nodes].concat());
        // The last claim was also added to the headline and the timeline. The merged claim replaces it there too.
        self.acts.retain(|act| *act != last.claim);
        self.marks.pop();
        self.timeline.pop();
    }

    /// Starts a new headline with an act. Earlier acts stay in it only if they happened in the same frame.
    fn put_act_in_headline(&mut self, act: Claim, frame: u32) {
        let kept = if self.acts_frame == frame { ACTS_MAX - 1 } else { 0 };
        self.acts.drain(..self.acts.len().saturating_sub(kept));

        self.acts.push(act);
        self.acts_frame = frame;
        self.effect = None;
    }

    /// Adds the label of an act to the timeline only. Unlike `add`, this makes no mark and leaves the headline alone.
    pub(crate) fn add_to_timeline(&mut self, label: String, frame: u32) {
        self.timeline.push(Rc::new(Act { frame, label }));
        let excess = self.timeline.len().saturating_sub(MARKS_MAX);
        self.timeline.drain(..excess);
    }

    /// Whether the same node has recently reported the same event. For a suspicion or its end, a report by any node
    /// counts, because many nodes notice the same silence.
    fn is_repetition(&self, claim: &Claim, now: Mono) -> bool {
        let Claim::Reported(node, event) = claim else { return false };
        let is_shared = matches!(event, Event::Suspected(_) | Event::Trusted(_));

        // Search back from the latest mark, as far as the latest act, or until `REPETITION_TIME` ago.
        let is_recent =
            |timed: &&TimedMark| now - timed.at < REPETITION_TIME && !timed.mark.claim.is_act();
        self.marks.iter().rev().take_while(is_recent).any(|timed| {
            let Claim::Reported(earlier_node, earlier_event) = &timed.mark.claim else {
                return false;
            };
            earlier_event == event && (is_shared || earlier_node == node)
        })
    }

    /// Adds what the nodes have reported since the last call. `on_event` gets each event, even one that is not worth a
    /// mark.
    pub(crate) fn follow(
        &mut self,
        cluster: &Cluster,
        frame: u32,
        mut on_event: impl FnMut(&TraceEntry),
    ) {
        let first = self.next_event;
        self.next_event = cluster.world.trace_len();
        if first == self.next_event {
            return;
        }

        for entry in cluster.world.trace_since(first) {
            on_event(entry);
            if let Some(event) = events::select_event(cluster, &entry.event.kind) {
                self.add(Claim::Reported(entry.node, event), entry.at, frame);
            }
        }
    }

    // Reading the story.

    pub(crate) fn timeline(&self) -> impl Iterator<Item = &Act> {
        self.timeline.iter().map(Rc::as_ref)
    }

    pub(crate) fn marks(&self) -> impl DoubleEndedIterator<Item = &Mark> {
        self.marks.iter().map(|timed| timed.mark.as_ref())
    }

    /// How many marks there have been, including those that were dropped. This is the number of the next mark.
    pub(crate) fn mark_count(&self) -> u32 {
        self.marks.last().map_or(0, |last| last.mark.number + 1)
    }

    pub(crate) fn began(&self) -> Mono {
        self.began
    }
}

/// A new effect replaces the one in the headline if it is at least as important.
#[derive(PartialEq, PartialOrd)]
enum Importance {
    Routine,
    Notable,
    Alarming,
}

fn importance(claim: &Claim) -> Importance {
    match claim {
        Claim::Broken(_) | Claim::ChangeFailed(_) => Importance::Alarming,
        Claim::Reported(
            _,
            Event::Elected { .. } | Event::Halted | Event::DiskFull | Event::FoundDamage,
        ) => Importance::Notable,
        Claim::Reported(..) | Claim::Committed { .. } => Importance::Routine,
        _ => Importance::Notable,
    }
}
