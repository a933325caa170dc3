//! Checks whether a history is linearizable. It may come from any key-value store.
//!
//! Run it with `cargo run -p kv-sim --example check_history`.

#![expect(clippy::print_stdout, reason = "an example shows its results")]

use std::ops::Range;

use kv_core::time::Mono;
use kv_sim::checker::linearizability::{Bounds, check};
use kv_sim::checker::{Answer, End, Guarantee, Kind, Operation, Outcome, Verdict};

fn main() {
    // The second write timed out, so it may take effect at any later time. Both reads are correct.
    let mut history = vec![
        operation(1, 0..10, Kind::Write("Lisbon".into()), Outcome::Done(Answer::default())),
        operation(2, 20..30, Kind::Write("Oslo".into()), Outcome::Unknown),
        operation(3, 40..50, Kind::Read, found("Lisbon")),
        operation(4, 60..70, Kind::Read, found("Oslo")),
    ];
    assert_eq!(check(&history, Bounds::default()), Verdict::Holds);
    println!("the first four operations are linearizable");

    // Once a client has seen the new value, no later read may return the old one.
    history.push(operation(5, 80..90, Kind::Read, found("Lisbon")));
    let verdict = check(&history, Bounds::default());
    let violation = verdict.violation().expect("the last read is stale");
    println!("the fifth violates {violation}");
    assert_eq!(violation.guarantee, Guarantee::Linearizability);
    assert!(violation.operations.ends_with(&[4, 5]));
}

/// An operation on the key `city`, by a client of its own. All times are microseconds on the same clock.
fn operation(number: u64, time: Range<u64>, kind: Kind, outcome: Outcome) -> Operation {
    let end = Some(End { at: Mono(time.end), outcome });
    Operation { number, client: number, key: "city".into(), kind, called: Mono(time.start), end }
}

/// The outcome of a read that returned a value.
fn found(value: &'static str) -> Outcome {
    Outcome::Done(Answer { values: vec![value.into()], versions: None })
}

#[test]
fn the_example_runs() {
    main();
}
