//! Explains the answer that a client got: an old one, a refusal, a late one, or none.

use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

use kv_core::model::Keyspace;
use kv_core::model::event::EventKind;
use kv_core::model::request::Reply;
use kv_core::model::request::causal::CausalReply;
use kv_core::model::time::Mono;
use kv_core::{hash, text};

use super::finding::{MissedWrite, missed_write, receipt};
use super::{Explanation, Finding, Why, answer, finding, listed, names, span};
use crate::OperationRecord;
use crate::action::command::name;
use crate::checker::{Kind, Operation};

impl Why<'_> {
    pub(crate) fn explain_answer(&self, record: &OperationRecord) -> Explanation {
        let key = Some((record.operation.keyspace(), text::of_bytes(record.operation.key())));
        let mut chain = Explanation { key, ..Explanation::default() };
        let reason = match (missed_write(self.world, record), finding(self.world, record)) {
            (Some(missed), _) => self.why_old(&mut chain, record, &missed),
            (None, Finding::Fine) => self.quorum(record),
            (None, _) => self.why_held_up(&mut chain, record),
        };
        self.add_request(&mut chain, record);
        self.add_answer(&mut chain, record);
        chain.conclude(self.end(record), &format!("{}: {reason}", self.outcome(record)))
    }

    fn why_old(
        &self,
        chain: &mut Explanation,
        record: &OperationRecord,
        missed: &MissedWrite<'_>,
    ) -> String {
        let value = missed.value.map_or_else(|| "the delete".into(), |value| text::of_bytes(value));
        let holders = self.indices(&missed.receipt.acknowledged);
        let source = self.index(missed.receipt.coordinator).unwrap_or(missed.witness.node);
        // The receipt of a write does not say which replicas it read first.
        let readers = receipt(record).map_or_else(Vec::new, |receipt| match is_read(record) {
            true => self.indices(&receipt.acknowledged),
            false => self.indices(&[receipt.coordinator]),
        });
        let period = (missed.witness.called, self.end(record));
        let mut faults = Vec::new();
        for reader in &readers {
            faults.extend(self.add_obstacles(chain, *reader, &[source], period));
        }
        faults.dedup();
        self.add_request(chain, missed.witness);
        let key_hash = hash::of(record.operation.key());
        for entry in self.events(period.0, period.1) {
            if let EventKind::Stored { key, dot, .. } = entry.event.kind
                && (key, dot) == (key_hash, missed.dot)
            {
                chain.connect(entry.node, self.sender(entry).unwrap_or(entry.node));
                chain.add(entry.at, format!("{} stored {value}", name(entry.node)));
            }
        }
        self.add_answer(chain, missed.witness);
        let ignorance = format!("{} answered without knowing about {value}", names(&readers));
        if faults.is_empty() {
            let age = span(record.called - missed.known);
            let verb = if is_read(missed.witness) { "shown to a reader" } else { "confirmed" };
            format!("{ignorance}, which {} had {verb} {age} earlier", names(&holders))
        } else {
            format!("{}, and {ignorance}", listed(&faults))
        }
    }

    fn why_held_up(&self, chain: &mut Explanation, record: &OperationRecord) -> String {
        if finding(self.world, record) == Finding::Refused
            && matches!(record.outcome, Some((_, Ok(_))))
        {
            return self.why_unmet(chain, record);
        }
        let period = (record.called, self.end(record));
        let replicas = self.replicas(record);
        let own = self.add_obstacles(chain, record.node, &[record.node], period);
        let faults = self.add_obstacles(chain, record.node, &replicas, period);
        let group =
            self.world.group_of(record.operation.key()).filter(|_| record.operation.is_strong());
        let win_by = |at| self.latest_win(group?, at);
        let election =
            win_by(period.1).filter(|won| won.at > period.0).map(|won| self.add_event(chain, won));
        let mut stopped = replicas.clone();
        stopped.retain(|replica| self.is_stopped(record.node, *replica, period));
        let lacks_only_leader = 2 * stopped.len() < replicas.len()
            && win_by(period.0).is_some_and(|won| stopped.contains(&won.node));
        chain.nodes.extend(replicas.iter().copied());
        let key = text::of_bytes(record.operation.key());
        let need = match record.operation.keyspace() {
            Keyspace::Causal => format!("{key} needs a replica with all that the client has seen"),
            Keyspace::Strong if lacks_only_leader => format!("{key} needs its leader"),
            Keyspace::Eventual | Keyspace::Strong => {
                format!("{key} needs a quorum among {}", names(&replicas))
            }
        };
        match (&record.outcome, election) {
            _ if !own.is_empty() && (faults == own || replicas.is_empty()) => {
                format!("it asked {}, but {}", name(record.node), listed(&own))
            }
            (_, Some(election)) if lacks_only_leader => {
                format!("{need}, but {}, and it was a while before {election}", listed(&faults))
            }
            _ if !faults.is_empty() => format!("{need}, but {}", listed(&faults)),
            (Some((_, Err(error))), _) => error.to_string(),
            (_, Some(election)) => format!("it waited until {election}"),
            _ => format!("{need}, and messages take time"),
        }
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
        format!("{} had written first, and {unmet}", (self.client_name)(rival.client))
    }

    fn replicas(&self, record: &OperationRecord) -> Vec<u16> {
        self.world.replicas(record.operation.keyspace(), record.operation.key())
    }

    /// On whose word a successful operation was answered.
    fn quorum(&self, record: &OperationRecord) -> String {
        if let Some((_, Ok(Reply::Causal(CausalReply::Key(reply))))) = &record.outcome {
            let replica = names(&self.indices(&[reply.replica]));
            return format!("in the causal keyspace, hearing from {replica} was enough");
        }
        let Some(receipt) = receipt(record) else {
            return format!("a majority of {} agreed", names(&self.replicas(record)));
        };
        let nodes = names(&self.indices(&receipt.acknowledged));
        match is_read(record) {
            true if receipt.acknowledged.len() > 1 => {
                format!("the answers from {nodes} were enough, and the newest counts")
            }
            true => format!("hearing from {nodes} was enough"),
            false => format!("it was enough that {nodes} had it on disk"),
        }
    }

    fn add_request(&self, chain: &mut Explanation, record: &OperationRecord) {
        let key = text::of_bytes(record.operation.key());
        let request = match record.operation.value() {
            Some(value) => format!("to set {key} to {}", text::of_bytes(value)),
            None if is_read(record) => format!("for {key}"),
            None => format!("to delete {key}"),
        };
        let client = (self.client_name)(record.client);
        chain.nodes.insert(record.node);
        chain.clients.extend(record.client);
        chain.add(record.called, format!("{client} asked {} {request}", name(record.node)));
    }

    fn add_answer(&self, chain: &mut Explanation, record: &OperationRecord) {
        chain.clients.extend(record.client);
        let mut text = self.outcome(record);
        if let Some(receipt) = receipt(record) {
            let coordinator = self.index(receipt.coordinator).unwrap_or(record.node);
            for node in self.indices(&receipt.acknowledged).into_iter().chain([record.node]) {
                chain.connect(coordinator, node);
            }
            text = format!("{text}: {}", self.quorum(record));
        } else if let Some((at, Ok(Reply::Strong(_)))) = record.outcome
            && let Some(group) = self.world.group_of(record.operation.key())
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
        let client = (self.client_name)(record.client);
        let waited = span(self.end(record) - record.called);
        let answer = answer(record).unwrap_or_default();
        match finding(self.world, record) {
            Finding::Waiting => format!("{client} has been waiting for {waited}"),
            Finding::Refused => format!("{client} was refused"),
            Finding::Unknown => format!("{client} got no answer"),
            Finding::Late => format!("{client} waited {waited} for its answer"),
            Finding::Fine | Finding::Old if is_read(record) => format!("{client} got {answer}"),
            Finding::Fine => format!("{client} was told “{answer}”"),
            Finding::Old => format!("{client} wrote without seeing the latest write"),
        }
    }

    fn end(&self, record: &OperationRecord) -> Mono {
        record.outcome.as_ref().map_or_else(|| self.world.now(), |(at, _)| *at)
    }
}

fn is_read(record: &OperationRecord) -> bool {
    matches!(Operation::from(record).kind, Kind::Read)
}
