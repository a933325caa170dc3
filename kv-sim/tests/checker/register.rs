//! Generates histories of atomic registers. The checkers must accept them, even if some outcomes are unknown.

use bytes::Bytes;
use kv_core::model::time::Mono;
use kv_core::primitives::rng::{Ratio, Rng};
use kv_sim::checker::{Answer, End, Kind, Operation, Outcome};

use super::{expected, value, written};

/// How many operations of which kinds to generate.
pub(super) struct Workload {
    pub(super) operations: u64,
    pub(super) clients: u64,
    pub(super) keys: u64,
    /// The percentage of deletes.
    pub(super) deletes: u32,
    /// The percentage of compare-and-sets.
    pub(super) swaps: u32,
    /// The percentage of operations whose outcome is unknown.
    pub(super) unknown: u32,
}

/// Generates a history in which each operation takes effect at one moment, or never.
pub(super) fn history(rng: &mut Rng, workload: &Workload) -> Vec<Operation> {
    let mut idle_from = vec![0; usize::try_from(workload.clients).unwrap()];
    let mut planned = Vec::new();
    for number in 0..workload.operations {
        let client = rng.below(workload.clients);
        let percent = |share| Ratio { numerator: share, denominator: 100 };
        let key = value(&format!("k{}", rng.below(workload.keys)));
        let called = idle_from[client as usize] + rng.between(0, 10);
        let ended = called + rng.between(0, 30);
        idle_from[client as usize] = ended;
        let unknown = rng.chance(percent(workload.unknown));
        // An operation with an unknown outcome may take effect much later.
        let effect = if unknown { called + rng.below(200) } else { rng.between(called, ended) };
        let lost = unknown && rng.below(2) == 0;
        let kind = match rng.below(100) as u32 {
            chance if chance < workload.deletes => Kind::Delete,
            chance if chance < workload.deletes + workload.swaps => {
                // The expected value is filled in when the operation takes effect.
                Kind::CompareAndSet { old: None, new: Some(value(&format!("v{number}"))) }
            }
            chance if chance % 2 == 0 => Kind::Write(value(&format!("v{number}"))),
            _ => Kind::Read,
        };
        let outcome = if unknown { Outcome::Unknown } else { Outcome::Done(Answer::default()) };
        let end = Some(End { at: Mono(ended), outcome });
        let operation = Operation { number, client, key, kind, called: Mono(called), end };
        planned.push((effect, lost, operation));
    }
    planned.sort_by_key(|(effect, _, operation)| (*effect, operation.number));
    let mut registers = std::collections::BTreeMap::<Bytes, Option<Bytes>>::new();
    for (_, lost, operation) in &mut planned {
        let register = registers.entry(operation.key.clone()).or_default();
        take_effect(rng, operation, *lost, register);
    }
    let mut history: Vec<Operation> =
        planned.into_iter().map(|(.., operation)| operation).collect();
    history.sort_by_key(|operation| operation.number);
    history
}

fn take_effect(rng: &mut Rng, operation: &mut Operation, lost: bool, register: &mut Option<Bytes>) {
    let current = register.clone();
    if let Kind::CompareAndSet { old, .. } = &mut operation.kind {
        *old = if rng.below(4) > 0 { current.clone() } else { Some(value("other")) };
    }
    let matches = expected(operation).is_none_or(|old| old == current.as_ref());
    let reads = operation.kind == Kind::Read;
    if let Some(End { outcome, .. }) = &mut operation.end {
        match outcome {
            Outcome::Done(answer) if reads => answer.values = current.into_iter().collect(),
            Outcome::Done(_) if !matches => *outcome = Outcome::Failed,
            _ => {}
        }
    }
    if !lost
        && (reads || matches)
        && let Some(new) = written(operation)
    {
        *register = new.cloned();
    }
}
