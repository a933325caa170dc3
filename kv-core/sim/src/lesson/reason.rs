//! "Why?" in a lesson: the explanations of [`crate::why`], in the words of lessons, with a picture of their moment.

use alloc::string::String;

use kv_core::model::Keyspace;
use kv_core::model::event::EventKind;

use super::player::Player;
use super::scene::{Reason, Tone};
use super::stage::Stage;
use crate::why::{self, Explanation, Finding, Why};

/// Phrases of the Lab, and what lessons say instead.
const PLAIN_WORDS: [(&str, &str); 10] = [
    ("was suspended", "froze"),
    ("was resumed", "woke up"),
    ("the link from", "the cable from"),
    ("lost its link to", "lost contact with"),
    ("the network was healed", "the cables were repaired"),
    ("no node reported it", "no server reported a change"),
    ("leader of a shard", "leader"),
    ("in the causal keyspace", "for a causal key"),
    ("a replica ", "a copy "),
    (" replicas", " copies"),
];

impl Player {
    /// Explains the mark with this index. For an action, that is what has followed from it so far.
    #[must_use]
    pub fn why_mark(&self, index: usize) -> Option<Reason> {
        let mark = self.stage.story.marks.get(index)?;
        let mut reason = Reason { mark: Some(index), ..Reason::clone(&mark.reason) };
        if let Some(action) = mark.action {
            let (timed, what) =
                (self.world().actions().get(action)?, mark.sentence.trim_end_matches('.'));
            let sequel = self.stage.reason(self.stage.ask(|why| why.explain_action(timed, what))?);
            reason = Reason {
                sentence: sequel.sentence,
                nodes: sequel.nodes,
                links: sequel.links,
                ..reason
            };
        }
        Some(reason)
    }

    /// Explains why the client with this index is kept waiting, or else its latest answer.
    #[must_use]
    pub fn why_client(&self, index: usize) -> Option<Reason> {
        let client = self.stage.clients.get(index)?;
        if let Some(record) = client.overdue(self.world()) {
            return Some(self.stage.reason(self.stage.ask(|why| why.explain_answer(record))));
        }
        let reason = client.reason.as_ref()?;
        let mark = self.stage.story.marks.iter().rposition(|mark| mark.reason == *reason);
        Some(Reason { mark, ..Reason::clone(reason) })
    }
}

impl Stage {
    /// Asks for an explanation that calls clients by their names, and leaves out elections that are not shown.
    pub(super) fn ask<T>(&self, question: impl FnOnce(Why<'_>) -> T) -> T {
        let key = self.keys.first().filter(|_| self.keyspace == Keyspace::Strong);
        let shown = key.and_then(|key| self.world.group_of(key.as_bytes()));
        let mentions = |kind: &EventKind| !matches!(kind, EventKind::Raft { group, .. } if Some(*group) != shown);
        question(Why::new(&self.world, &|id| self.client_name(id)).mentioning(&mentions))
    }

    /// Joins an explanation with what the stage shows now.
    pub(super) fn reason(&self, explanation: Explanation) -> Reason {
        let plainer = |text: String, (term, plain): &(&str, &str)| text.replace(term, plain);
        Reason {
            sentence: PLAIN_WORDS.iter().fold(explanation.sentence, plainer),
            nodes: explanation.nodes.into_iter().collect(),
            links: explanation.links.into_iter().collect(),
            picture: self.picture(),
            time: why::moment(self.world.now()),
            mark: None,
        }
    }

    /// Marks the failure that an attack has found, unless the reader has seen an old answer already. It may
    /// concern a write, or a client that is not drawn.
    pub(super) fn expose(&mut self) {
        if self.story.marks.iter().any(|mark| mark.label.tone == Tone::Old) {
            return;
        }
        let old =
            self.world.operations().filter(|it| why::finding(&self.world, it) == Finding::Old);
        let reason = match old.last() {
            Some(record) => self.reason(self.ask(|why| why.explain_answer(record))),
            None => self
                .general_reason("The checker found an answer that knew less than an earlier one."),
        };
        let sentence = "A request missed a write that a client already knew about.";
        self.tell(Tone::Old.word("missed write"), sentence.into(), reason.into());
    }

    /// A reason that concerns the whole cluster.
    pub(super) fn general_reason(&self, sentence: &str) -> Reason {
        let nodes = (0..self.world.nodes()).collect();
        self.reason(Explanation { sentence: sentence.into(), nodes, ..Explanation::default() })
    }
}
