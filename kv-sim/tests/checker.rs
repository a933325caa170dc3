//! Tests of the checkers: with handwritten histories, by comparison with checkers that try every order, and
//! with random histories that are correct by construction or wrong in one place.

mod linearizability;
mod register;
mod scripts;
mod sessions;
mod versions;

use bytes::Bytes;
use kv_core::model::time::Mono;
use kv_core::primitives::rng::Rng;
use kv_sim::checker::{Answer, End, Kind, Operation, Outcome, Verdict, Violation};

fn value(text: &str) -> Bytes {
    Bytes::from(text.to_owned())
}

/// One of `values` values (`a`, `b`, …), or none.
fn any_value(rng: &mut Rng, values: u64) -> Option<Bytes> {
    let number = rng.below(values + 1);
    let letter = |number: u64| char::from(b'a' + u8::try_from(number).unwrap());
    number.checked_sub(1).map(|number| value(&letter(number).to_string()))
}

fn done(at: u64, values: Vec<Bytes>) -> End {
    End { at: Mono(at), outcome: Outcome::Done(Answer { values, versions: None }) }
}

fn operation(number: u64, client: u64, kind: Kind, called: u64, end: End) -> Operation {
    Operation { number, client, key: value("k"), kind, called: Mono(called), end: Some(end) }
}

/// A random end of an operation. Of `odds` ends, one is missing, one is unknown, and `failures` fail.
fn any_end(rng: &mut Rng, done: End, failures: u64, odds: u64) -> Option<End> {
    match rng.below(odds).checked_sub(1)? {
        0 => Some(End { outcome: Outcome::Unknown, ..done }),
        drawn if drawn <= failures => Some(End { outcome: Outcome::Failed, ..done }),
        _ => Some(done),
    }
}

/// A history as it was known at a moment.
fn known_at(history: &[Operation], at: Mono) -> Vec<Operation> {
    let called = history.iter().filter(|operation| operation.called <= at);
    let as_then = called.map(|operation| {
        let end = operation.end.clone().filter(|end| end.at <= at);
        Operation { end, ..operation.clone() }
    });
    as_then.collect()
}

/// A history as it was known immediately before a moment.
fn known_before(history: &[Operation], at: Mono) -> Vec<Operation> {
    at.0.checked_sub(1).map_or_else(Vec::new, |before| known_at(history, Mono(before)))
}

/// The operations that a violation names, as they were known at its moment. Checks that the history is wrong
/// at that moment but not before, and that the same is true of these operations alone.
fn counterexample(
    history: &[Operation],
    violation: &Violation,
    verdict_of: impl Fn(&[Operation]) -> Verdict,
) -> Vec<Operation> {
    let named = |operation: &&Operation| violation.operations.contains(&operation.number);
    let named: Vec<Operation> = history.iter().filter(named).cloned().collect();
    assert_eq!(named.len(), violation.operations.len());
    assert_eq!(violation.more, 0);
    for operations in [history, &named] {
        let then = known_at(operations, violation.at);
        assert!(verdict_of(&then).violation().is_some(), "{violation}, but not in {then:#?}");
        let before = known_before(operations, violation.at);
        assert!(verdict_of(&before).violation().is_none(), "{violation}, already in {before:#?}");
    }
    known_at(&named, violation.at)
}

/// Each operation, with all the others.
fn each_without_one(
    counterexample: &[Operation],
) -> impl Iterator<Item = (Operation, Vec<Operation>)> {
    (0..counterexample.len()).map(|place| {
        let mut rest = counterexample.to_vec();
        (rest.remove(place), rest)
    })
}

/// The value that an operation requires before it, if it requires one. The inner `None` stands for an absent
/// key.
fn expected(operation: &Operation) -> Option<Option<&Bytes>> {
    match &operation.kind {
        Kind::Read => operation.done().map(|(_, answer)| answer.values.first()),
        Kind::CompareAndSet { old, .. } => Some(old.as_ref()),
        Kind::Write(_) | Kind::Delete => None,
    }
}

/// The value after an operation, if it writes. The inner `None` stands for an absent key.
fn written(operation: &Operation) -> Option<Option<&Bytes>> {
    match &operation.kind {
        Kind::Read => None,
        Kind::Write(value) => Some(Some(value)),
        Kind::Delete => Some(None),
        Kind::CompareAndSet { new, .. } => Some(new.as_ref()),
    }
}
