//! Explains the answer that a client got.

use kv_core::hash;
use kv_core::model::Keyspace;
use kv_core::model::event::EventKind;
use kv_core::model::request::Reply;
use kv_core::model::request::eventual::EventualReply;
use kv_core::model::time::Mono;
use kv_sim::OperationRecord;

use super::finding::{MissedWrite, missed_write, receipt};
use super::{Explanation, Finding, Why, finding, is_read, sources};
use crate::stage::outcome_word;
use crate::words::{listed, name, names, span, text};

impl Why<'_> {
    pub(crate) fn answer(&self, record: &OperationRecord) -> Explanation {
        let mut chain = Explanation::default();
        let reason = match (missed_write(self.world, record), finding(self.world, record)) {
            (Some(missed), _) => self.why_old(&mut chain, record, &missed),
            (None, Finding::Fine) => self.quorum(record),
            (None, Finding::Refused) if matches!(record.outcome, Some((_, Ok(_)))) => {
                self.why_unmet(&mut chain, record)
            }
            (None, _) => self.why_held_up(&mut chain, record),
        };
        self.add_request(&mut chain, record);
        self.add_answer(&mut chain, record);
        chain.conclude(&format!("{}: {reason}", self.outcome(record)))
    }

    fn why_old(
        &self,
        chain: &mut Explanation,
        record: &OperationRecord,
        missed: &MissedWrite<'_>,
    ) -> String {
        let value = missed.value.map_or_else(|| "the delete".into(), |value| text(value));
        // A strong answer names no nodes. It can be old only if a rule is switched off.
        let [holders, readers] =
            [missed.witness, record].map(|it| match it.operation.is_strong() {
                true => vec![it.node],
                false => self.stage.indices(&sources(it)),
            });
        let source = self.coordinator(missed.witness);
        let period = (missed.witness.called, self.end(record));
        let mut faults = Vec::new();
        for reader in &readers {
            faults.extend(self.add_obstacles(chain, *reader, &[source], period));
        }
        faults.dedup();
        self.add_request(chain, missed.witness);
        let key_hash = hash::of(record.operation.key());
        let dot = match &missed.witness.outcome {
            Some((_, Ok(Reply::Eventual(EventualReply::Written { dot, .. })))) => Some(*dot),
            _ => None,
        };
        for entry in self.events(period.0, period.1) {
            if matches!(entry.event.kind, EventKind::Stored { key, dot: stored, .. } if (key, Some(stored)) == (key_hash, dot))
            {
                chain.connect(entry.node, self.sender(entry).unwrap_or(entry.node));
                chain.add(entry.at, format!("{} stored {value}", name(entry.node)));
            }
        }
        self.add_answer(chain, missed.witness);
        let ignorance = format!("{} answered without knowing about {value}", names(&readers));
        let (holders, age) = (names(&holders), span(record.called - missed.known));
        let ignorance = match (is_read(missed.witness), faults.is_empty()) {
            (true, _) => format!(
                "{ignorance}, an unfinished write that {holders} had shown to a reader {age} earlier"
            ),
            (false, true) => format!("{ignorance}, which {holders} had confirmed {age} earlier"),
            (false, false) => ignorance,
        };
        if faults.is_empty() { ignorance } else { format!("{}, and {ignorance}", listed(&faults)) }
    }

    /// Why a conditional write changed nothing.
    fn why_unmet(&self, chain: &mut Explanation, record: &OperationRecord) -> String {
        let unmet = "the key did not meet the write’s condition";
        let rivals = self.world.operations().filter(|other| {
            other.operation.is_strong()
                && other.operation.key() == record.operation.key()
                && !is_read(other)
                && self.end(other) <= self.end(record)
                && matches!(finding(self.world, other), Finding::Fine | Finding::Late)
        });
        let Some(rival) = rivals.last() else { return unmet.into() };
        self.add_request(chain, rival);
        self.add_answer(chain, rival);
        format!("{} had written first, and {unmet}", self.stage.client_name(rival.client))
    }

    pub(super) fn replicas(&self, record: &OperationRecord) -> Vec<u16> {
        self.world.replicas(record.operation.keyspace(), record.operation.key())
    }

    /// The node that has carried out a successful operation, as far as its answer tells.
    fn coordinator(&self, record: &OperationRecord) -> u16 {
        let named = receipt(record).map(|it| it.coordinator).or_else(|| sources(record).pop());
        named.and_then(|id| self.world.index_of(id)).unwrap_or(record.node)
    }

    /// On whose word a successful operation was answered.
    fn quorum(&self, record: &OperationRecord) -> String {
        let nodes = self.stage.indices(&sources(record));
        match (record.operation.keyspace(), names(&nodes)) {
            (Keyspace::Strong, _) => {
                format!("a majority of {} agreed", names(&self.replicas(record)))
            }
            (Keyspace::Causal, copy) => format!("for a causal key, hearing from {copy} was enough"),
            (_, copies) if !is_read(record) => {
                format!("it was enough that {copies} had it on disk")
            }
            (_, copies) if nodes.len() > 1 => {
                format!("the answers from {copies} were enough, and the newest counts")
            }
            (_, copy) => format!("hearing from {copy} was enough"),
        }
    }

    fn add_request(&self, chain: &mut Explanation, record: &OperationRecord) {
        let key = text(record.operation.key());
        let request = match record.operation.value() {
            Some(value) => format!("to set {key} to {}", text(value)),
            None if is_read(record) => format!("for {key}"),
            None => format!("to delete {key}"),
        };
        let client = self.stage.client_name(record.client);
        chain.nodes.insert(record.node);
        chain.add(record.called, format!("{client} asked {} {request}", name(record.node)));
        if receipt(record).is_some() && !is_read(record) && !record.by_context {
            chain.add(
                record.called,
                format!("{} first read what the write replaces", name(self.coordinator(record))),
            );
        }
    }

    fn add_answer(&self, chain: &mut Explanation, record: &OperationRecord) {
        let mut text = self.outcome(record);
        if let nodes @ [_, ..] = self.stage.indices(&sources(record)).as_slice() {
            let coordinator = self.coordinator(record);
            nodes.iter().chain([&record.node]).for_each(|node| chain.connect(coordinator, *node));
            text = format!("{text}: {}", self.quorum(record));
        } else if let Some((at, Ok(Reply::Strong(_)))) = record.outcome
            && let Some(group) = self.stage.group_of(record.operation.key())
            && let Some(won) = self.latest_win(group, at)
        {
            let mut nodes = self.replicas(record);
            nodes.retain(|replica| !self.is_stopped(won.node, *replica, (at, at)));
            nodes.into_iter().chain([record.node]).for_each(|node| chain.connect(won.node, node));
        }
        chain.add(self.end(record), text);
    }

    /// What became of a request, as a clause about its client.
    fn outcome(&self, record: &OperationRecord) -> String {
        let (client, waited) =
            (self.stage.client_name(record.client), span(self.end(record) - record.called));
        let Some((_, outcome)) = &record.outcome else {
            return format!("{client} has been waiting for {waited}");
        };
        let answer = outcome_word(is_read(record), outcome).text;
        match finding(self.world, record) {
            Finding::Late => format!("{client} waited {waited} for its answer"),
            Finding::Fine | Finding::Old if is_read(record) => format!("{client} got {answer}"),
            _ => format!("{client} was told “{answer}”"),
        }
    }

    pub(super) fn end(&self, record: &OperationRecord) -> Mono {
        record.outcome.as_ref().map_or_else(|| self.world.now(), |(at, _)| *at)
    }
}
