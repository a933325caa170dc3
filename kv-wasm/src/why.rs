//! The explanations of [`kv_sim::why`] as plain objects.

use kv_sim::World;
use kv_sim::why::{Explanation, Why};
use serde::Serialize;
use tsify::{Ts, Tsify};
use wasm_bindgen::prelude::*;

use crate::devices::client_name;
use crate::key::Key;
use crate::lines::Names;
use crate::{Sim, to_js};

/// The answer to "Why?".
#[derive(Clone, Debug, Serialize, Tsify)]
pub struct WhyObject {
    /// What happened and why, in one sentence.
    pub sentence: String,
    /// The moment that shows it best, in microseconds.
    pub at_us: u64,
    /// The key that it is about, if any.
    pub key: Option<Key>,
    /// What led to it, oldest first, with times in microseconds.
    pub steps: Vec<(u64, String)>,
    /// The nodes that took part.
    pub nodes: Vec<u16>,
    /// The clients that took part.
    pub clients: Vec<u16>,
    /// The links that took part. The smaller node comes first.
    pub links: Vec<(u16, u16)>,
}

#[wasm_bindgen]
impl Sim {
    /// Explains the answer to an operation; `undefined` if it is too long ago.
    pub fn why_operation(&self, number: u32) -> Result<Option<Ts<WhyObject>>, JsError> {
        self.explained(why(self.world()).operation(number.into()))
    }

    /// Explains what has followed from the action with this index; `undefined` if it has not happened yet.
    pub fn why_action(&self, index: u32) -> Result<Option<Ts<WhyObject>>, JsError> {
        self.explained(why(self.world()).action(index as usize))
    }

    /// Explains the latest election of the metadata group, which `previous` led before.
    pub fn why_election(&self, previous: Option<u16>) -> Result<Option<Ts<WhyObject>>, JsError> {
        self.explained(why(self.world()).election(previous))
    }

    fn explained(&self, found: Option<Explanation>) -> Result<Option<Ts<WhyObject>>, JsError> {
        found.map(|explanation| to_js(&WhyObject::of(explanation, &self.names))).transpose()
    }
}

impl WhyObject {
    /// Explains the operation that completed a violation: the one of these that was answered last.
    pub(crate) fn of_violation(world: &World, operations: &[u64], names: &Names) -> Option<Self> {
        let records = world.operations().filter(|record| operations.contains(&record.number));
        let last = records.max_by_key(|record| record.outcome.as_ref().map(|(at, _)| *at))?;
        // Other violations are bugs, which no fault explains.
        if kv_sim::why::finding(world, last) != kv_sim::why::Finding::Old {
            return None;
        }
        Some(Self::of(why(world).operation(last.number)?, names))
    }

    fn of(explanation: Explanation, names: &Names) -> Self {
        Self {
            sentence: names.replace_ids(explanation.sentence),
            at_us: explanation.at.0,
            key: explanation.key.map(|(keyspace, name)| Key::new(keyspace, name)),
            steps: explanation.steps.into_iter().map(|step| (step.at.0, step.text)).collect(),
            nodes: explanation.nodes.iter().copied().collect(),
            clients: explanation.clients.iter().copied().collect(),
            links: explanation.links.iter().copied().collect(),
        }
    }
}

fn why(world: &World) -> Why<'_> {
    Why::new(world, &client_name)
}
