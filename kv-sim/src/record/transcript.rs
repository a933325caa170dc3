//! Formats operations, answers and objects for the transcripts of scenario scripts.
//!
//! A scenario script is a test that lists commands for a simulated cluster. Its *transcript* is the expected output,
//! with lines such as `n1 get cart: milk (from n1 n2)`. An *object* is what a replica of `eventual` stores under a key.
//!
//! The id of a node and its incarnation, which identifies its data folder, are long numbers. [`Names`] replaces both
//! with the name of the node, such as n1, so that a transcript is readable and does not depend on the seed.

use alloc::borrow::ToOwned;
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

use kv_core::model::id::NodeId;
use kv_core::model::request::Reply;
use kv_core::model::request::causal::CausalReply;
use kv_core::model::request::eventual::{EventualReply, Receipt};
use kv_core::model::request::strong::StrongReply;
use kv_core::model::version::{Dot, Object};
use kv_core::primitives::text;

use crate::clients::operations::OperationRecord;
use crate::clients::requests::Outcome;
use crate::testbed::action::Verb;
use crate::world::World;

/// The names of nodes by their ids and incarnations.
#[derive(Clone, Debug, Default)]
pub struct Names(BTreeMap<String, String>);

impl Names {
    /// Adds the current ids and incarnations of all nodes. Earlier ones are kept.
    pub fn learn(&mut self, world: &World) {
        for (index, number) in (0..world.nodes()).zip(1..) {
            let name = format!("n{number}");
            if let Some(node) = world.node(index) {
                self.0.insert(node.hello().incarnation.to_string(), name.clone());
            }
            self.0.insert(world.node_id(index).to_string(), name);
        }
    }

    /// Replaces all known ids and incarnations in a text with names.
    #[must_use]
    pub fn replace_ids(&self, text: &str) -> String {
        self.0.iter().fold(text.to_owned(), |text, (id, name)| text.replace(id, name))
    }

    /// The names of these nodes, sorted.
    pub fn list<'a>(&self, nodes: impl IntoIterator<Item = &'a NodeId>) -> String {
        let name = |node: &NodeId| self.replace_ids(&node.to_string());
        let mut names: Vec<String> = nodes.into_iter().map(name).collect();
        names.sort_unstable();
        names.join(" ")
    }

    /// Formats the dot that names a write, as in `n1:3`.
    fn dot(&self, dot: Dot) -> String {
        format!("{}:{}", self.replace_ids(&dot.actor.to_string()), dot.counter)
    }
}

/// Formats an operation and its outcome as one line.
#[must_use]
pub fn operation(names: &Names, record: &OperationRecord) -> String {
    let outcome = match &record.outcome {
        Some((_, Ok(Reply::Causal(CausalReply::Key(reply))))) => {
            let replica = names.list([&reply.replica]);
            if *record.operation.verb() == Verb::Get {
                let value = reply.value().map_or_else(|| "absent".into(), |value| one_line(value));
                format!("{value} (from {replica})")
            } else {
                let second = if reply.has_second_copy { " and a second disk" } else { "" };
                format!("written on {replica}{second} in shard {}", reply.shard)
            }
        }
        Some((_, outcome)) => outcome_text(names, outcome),
        None => "no answer yet".into(),
    };
    format!("n{} {}: {outcome}\n", u32::from(record.node) + 1, record.operation)
}

/// Formats an error, or a reply of `eventual` or `strong`.
fn outcome_text(names: &Names, outcome: &Outcome) -> String {
    // The receipt of a reply lists the replicas that have answered, and those that the read has repaired.
    let replicas_in = |receipt: &Receipt| names.list(&receipt.acknowledged);
    match outcome {
        Ok(Reply::Eventual(EventualReply::Read { values, receipt, .. })) => {
            let texts: Vec<_> = values.iter().map(|value| one_line(&value.value)).collect();
            let found = if texts.is_empty() { "absent".to_owned() } else { texts.join(" and ") };
            let repaired = if receipt.repaired.is_empty() {
                String::new()
            } else {
                format!(", repaired {}", names.list(&receipt.repaired))
            };
            format!("{found} (from {}{repaired})", replicas_in(receipt))
        }
        Ok(Reply::Eventual(EventualReply::Written { dot, siblings, receipt, .. })) => {
            let remark =
                if *siblings > 1 { format!(", {siblings} siblings") } else { String::new() };
            format!("written as {} on {}{remark}", names.dot(*dot), replicas_in(receipt))
        }
        Ok(Reply::Strong(StrongReply::Value { record, .. })) => match record {
            Some(record) => {
                format!("{} (revision {})", one_line(&record.value), record.revision.0)
            }
            None => "absent".to_owned(),
        },
        Ok(Reply::Strong(StrongReply::Written { revision, .. })) => {
            format!("written as revision {}", revision.0)
        }
        Ok(Reply::Strong(StrongReply::Unmet { found, .. })) => match found {
            Some(revision) => format!("not written: the key has revision {}", revision.0),
            None => "not written: there is no such key".to_owned(),
        },
        Ok(_) => "done".into(),
        Err(error) => error.to_string(),
    }
}

/// Formats a key or value on one line, without shortening it.
fn one_line(bytes: &[u8]) -> String {
    text::line(&String::from_utf8_lossy(bytes))
}

/// Formats an object: its values with their dots, and the latest write it has seen from each node.
#[must_use]
pub fn object(names: &Names, object: &Object) -> String {
    let values: Vec<String> = object
        .siblings()
        .map(|(dot, sibling)| {
            let value = match &sibling.value {
                Some(value) => one_line(value),
                None => "a delete".into(),
            };
            format!("{value} ({})", names.dot(dot))
        })
        .collect();
    let seen: Vec<String> = object
        .clock()
        .entries()
        .map(|(actor, entry)| names.dot(Dot { actor, counter: entry.counter }))
        .collect();
    format!("{}, has seen {}", values.join(" and "), seen.join(" "))
}
