//! A chain of causes, as [`crate::explain`] builds it and an answer keeps it.

use kv_core::model::time::Mono;

use crate::words::sentence;

/// The answer to "Why?".
#[derive(Clone, Default)]
pub(crate) struct Explanation {
    /// What happened and why, in one sentence.
    pub(crate) sentence: String,
    /// What led to it, oldest first, as clauses.
    pub(crate) steps: Vec<(Mono, String)>,
    /// The nodes that took part, in any order, and maybe more than once.
    pub(crate) nodes: Vec<u16>,
    /// The links that carried a message of the chain, or failed to. The smaller node comes first.
    pub(crate) links: Vec<(u16, u16)>,
}

impl Explanation {
    pub(crate) fn add(&mut self, at: Mono, text: String) {
        let step = (at, text);
        if !self.steps.contains(&step) {
            self.steps.insert(self.steps.partition_point(|other| other.0 <= at), step);
        }
    }

    pub(crate) fn connect(&mut self, one: u16, other: u16) {
        self.nodes.extend([one, other]);
        if one != other {
            self.links.push((one.min(other), one.max(other)));
        }
    }

    pub(crate) fn conclude(self, clause: &str) -> Self {
        Self { sentence: sentence(clause), ..self }
    }
}
