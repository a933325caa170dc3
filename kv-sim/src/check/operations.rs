//! Brings the operations of a history into the form that [`super::consistency`] takes.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use bytes::Bytes;
use kv_core::model::Keyspace;
use kv_core::model::causality::partition_of;
use kv_core::model::error::RequestError;
use kv_core::model::id::{Epoch, Incarnation};
use kv_core::model::request::causal::{CausalReply, KeyReply};
use kv_core::model::request::eventual::EventualReply;
use kv_core::model::request::strong::StrongReply;
use kv_core::model::request::{Reply, Request};
use kv_core::model::version::{Context, Dot};
use kv_core::primitives::hash;

use crate::check::consistency::{Answer, End, Kind, Operation, Outcome, Property, Versions};
use crate::clients::history::{History, NEVER};
use crate::clients::mixed::scans::CausalReader;
use crate::clients::operations::OperationRecord;
use crate::testbed::action::Verb;
use crate::testbed::clock::Clocks;

impl History {
    /// The operations that this property applies to: those of its keyspace.
    #[must_use]
    pub fn operations(&self, property: Property) -> Vec<Operation> {
        let mut operations: Vec<Operation> =
            self.covered_in(property.keyspace()).flat_map(operations_of).collect();
        // A lost delete may turn up again, and a read that finds no tombstone does not show which delete it has seen.
        let covered: BTreeSet<u64> = operations.iter().map(|operation| operation.number).collect();
        let all = self.records().filter(|it| it.operation.keyspace() == property.keyspace());
        let lost = all.filter(|it| !covered.contains(&it.number));
        let deletes = lost.map(Operation::from).filter(|operation| operation.kind == Kind::Delete);
        operations.extend(deletes.map(|it| Operation {
            client: OWN_CLIENTS + it.number,
            end: None,
            ..it
        }));
        if property == Property::Causal {
            operations.extend(self.reads_of_scans(&operations));
        }
        limit_contexts(operations)
    }

    /// Each page of a scan with a context, as one read of each key that it has passed over.
    fn reads_of_scans(&self, covered: &[Operation]) -> Vec<Operation> {
        let (keys, mut reads) = (self.keys(Keyspace::Causal), Vec::new());
        let written: BTreeSet<_> = covered.iter().map(|it| (&it.key, it.written())).collect();
        // A page has no dots, so nothing shows which of its values went with a disk.
        for exchange in
            self.of_kind(CausalReader::KIND).filter(|it| !self.has_lost_disk_by(it.ended))
        {
            let (
                Request::Causal { request, .. },
                Ok(Reply::Causal(CausalReply::PageAfter(page, _))),
            ) = (&exchange.request, &exchange.outcome)
            else {
                continue;
            };
            let Some(scan) = request.scan() else { continue };
            let [start, end] = [&scan.start, &page.next].map(|it| (it.partition, &it.key));
            let is_passed = |key: &&Bytes| {
                key.starts_with(&scan.prefix) && (start..end).contains(&(partition_of(key), *key))
            };
            for key in keys.iter().filter(is_passed) {
                let value = page.records.iter().find(|it| it.0 == key).map(|it| &it.1);
                if value.is_some()
                    && !written.contains(&(key, Some(value)))
                    && self.has_lost_disk_by(NEVER)
                {
                    continue;
                }
                let answer =
                    Answer { values: value.into_iter().cloned().collect(), versions: None };
                reads.push(Operation {
                    number: SCANS + reads.len() as u64,
                    client: SCANS,
                    key: key.clone(),
                    kind: Kind::Read,
                    called: exchange.called,
                    end: Some(End { at: exchange.ended, outcome: Outcome::Done(answer) }),
                });
            }
        }
        reads
    }
}

/// Leaves only writes of its own key in the context of each answer. Contexts may also cover others.
fn limit_contexts(mut operations: Vec<Operation>) -> Vec<Operation> {
    let mut writes: BTreeMap<Bytes, BTreeSet<Dot>> = BTreeMap::new();
    for operation in &mut operations {
        let key = operation.key.clone();
        if let Some(versions) = versions_of(operation) {
            writes.entry(key).or_default().extend(versions.dots.iter().copied());
        }
    }
    for operation in &mut operations {
        let writes = writes.get(&operation.key);
        if let (Some(writes), Some(versions)) = (writes, versions_of(operation)) {
            versions.context = versions.context.within(writes);
        }
    }
    operations
}

fn versions_of(operation: &mut Operation) -> Option<&mut Versions> {
    match &mut operation.end {
        Some(End { outcome: Outcome::Done(answer), .. }) => answer.versions.as_mut(),
        _ => None,
    }
}

/// An operation without a generated client counts as that of a separate client, whose number is this plus the
/// number of the operation.
const OWN_CLIENTS: u64 = 1 << 32;

/// An expiry is not recorded as an operation. It gets this number plus that of its write.
const EXPIRIES: u64 = 1 << 40;

/// The client that scans with a context, and the number of its first read.
const SCANS: u64 = 1 << 48;

/// An operation in the form that checkers take. A write with a time to live becomes two operations: the
/// write, and a conditional delete that may take effect at any time after the earliest expiry, or never.
fn operations_of(record: &OperationRecord) -> impl Iterator<Item = Operation> + use<> {
    let expiry = match record.operation.verb() {
        Verb::PutFor(value, ttl) | Verb::Claim(value, ttl) => Some(Operation {
            number: EXPIRIES + record.number,
            client: EXPIRIES + record.number,
            key: record.operation.key().clone(),
            kind: Kind::CompareAndSet { old: Some(value.clone()), new: None },
            called: record.called + Clocks::shortest(*ttl),
            end: None,
        }),
        _ => None,
    };
    [Operation::from(record)].into_iter().chain(expiry)
}

impl From<&OperationRecord> for Operation {
    fn from(record: &OperationRecord) -> Self {
        let kind = match record.operation.verb() {
            Verb::Get | Verb::Watch(..) => Kind::Read,
            Verb::Put(value) | Verb::PutFor(value, _) => Kind::Write(value.clone()),
            // Operations have no revisions, so the checkers do not check this condition.
            Verb::PutIf(value, Some(_)) => Kind::Write(value.clone()),
            Verb::PutIf(value, None) | Verb::Claim(value, _) => {
                Kind::CompareAndSet { old: None, new: Some(value.clone()) }
            }
            Verb::Delete => Kind::Delete,
        };
        let end = record.outcome.as_ref().map(|(at, outcome)| {
            let outcome = match outcome {
                // A watch does not say what the key holds, so it counts as a read without a result.
                Ok(Reply::Strong(
                    StrongReply::Unmet { .. }
                    | StrongReply::Changes { .. }
                    | StrongReply::Divided(_),
                )) => Outcome::Failed,
                Ok(Reply::Causal(CausalReply::Key(reply))) => {
                    Outcome::Done(causal_answer(reply, kind == Kind::Read))
                }
                Ok(reply) => Outcome::Done(answer(reply, !record.by_context)),
                Err(RequestError::Unknown(_)) => Outcome::Unknown,
                Err(RequestError::Invalid(_)) => Outcome::Refused,
                Err(_) => Outcome::Failed,
            };
            End { at: *at, outcome }
        });
        Self {
            number: record.number,
            client: record.client.map_or(OWN_CLIENTS + record.number, u64::from),
            key: record.operation.key().clone(),
            kind,
            called: record.called,
            end,
        }
    }
}

/// The checker needs the dot only to tell deletes apart.
fn causal_answer(reply: &KeyReply, is_read: bool) -> Answer {
    let dots = reply.version.iter().map(|version| Dot {
        actor: Incarnation(hash::of_value(&version.dot.actor)),
        counter: version.dot.counter,
    });
    let (context, epoch) = (Context::default(), Epoch(0));
    let versions = Some(Versions { dots: dots.collect(), context, epoch, is_latest: false });
    Answer { values: reply.value().filter(|_| is_read).cloned().into_iter().collect(), versions }
}

fn answer(reply: &Reply, is_latest: bool) -> Answer {
    let versions = |dots, context: &Context, epoch| {
        Some(Versions { dots, context: context.clone(), epoch, is_latest })
    };
    match reply {
        Reply::Eventual(EventualReply::Read { values, context, receipt, .. }) => {
            let (values, dots) = values.iter().map(|it| (it.value.clone(), it.dot)).unzip();
            Answer { values, versions: versions(dots, context, receipt.epoch) }
        }
        Reply::Eventual(EventualReply::Written { dot, context, receipt, .. }) => {
            Answer { values: Vec::new(), versions: versions([*dot].into(), context, receipt.epoch) }
        }
        Reply::Strong(StrongReply::Value { record: Some(record), .. }) => {
            Answer { values: Vec::from([record.value.clone()]), versions: None }
        }
        Reply::Eventual(_)
        | Reply::Causal(_)
        | Reply::Strong(_)
        | Reply::Done
        | Reply::Exported(_)
        | Reply::LostShards(_)
        | Reply::InProgress => Answer::default(),
    }
}

#[cfg(test)]
mod tests {
    use kv_core::model::time::Micros;
    use kv_core::primitives::rng::Ratio;

    use super::*;
    use crate::check::consistency::{Guarantee, Verdict, versions};
    use crate::testbed::config::{SimConfig, Workload};
    use crate::world::World;

    fn busy() -> World {
        let writes = Ratio::per_mille(300);
        let workload =
            Workload { clients: 40, per_second: 400, keys: 4, writes, ..Workload::default() };
        World::new(SimConfig { nodes: 3, workload, ..SimConfig::default() }).unwrap()
    }

    #[test]
    #[ignore = "slow"]
    fn a_history_that_follows_often_enough_is_complete() {
        let mut world = busy();
        let mut history = History::default();
        for _ in 0..50 {
            world.run_until(world.now() + Micros::from_millis(100), u64::MAX);
            history.follow(&world);
        }
        assert!(history.is_complete() && history.end() > 1_500);
        let all = history.operations(Property::Latest);
        let open = all.iter().filter(|operation| operation.end.is_none()).count();
        assert!(open < 100, "{open} operations are still open");
        let mut late = History::default();
        late.follow(&world);
        assert!(!late.is_complete());
        let numbers = |some: Vec<Operation>| Vec::from_iter(some.iter().map(|it| it.number));
        let (all, latest) = (numbers(all), numbers(late.operations(Property::Latest)));
        assert_eq!(all[all.len() - latest.len()..], latest);
    }

    #[test]
    fn a_forged_answer_in_a_correct_history_is_found() {
        let mut world = busy();
        let mut history = History::default();
        world.run_until(world.now() + Micros::from_millis(2_000), u64::MAX);
        history.follow(&world);
        let mut operations = history.operations(Property::Latest);
        assert_eq!(versions::check_overlapping(&operations), Verdict::Holds);
        let found = operations.iter_mut().rev().find_map(|operation| match &mut operation.end {
            Some(End { outcome: Outcome::Done(answer), .. }) if !answer.values.is_empty() => {
                Some((operation.number, answer))
            }
            _ => None,
        });
        let (number, answer) = found.unwrap();
        answer.values.clear();
        let versions = answer.versions.as_mut().unwrap();
        versions.dots.clear();
        versions.context = Context::default();
        let verdict = versions::check_overlapping(&operations);
        let violation = verdict.violation().unwrap();
        assert_eq!(violation.guarantee, Guarantee::NoLostUpdate);
        assert!(violation.operations.contains(&number), "{violation}");
    }
}
