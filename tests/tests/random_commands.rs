//! Runs random sequences of real commands, with wrong files, flags and addresses, while real nodes restart.
//!
//! After each command, the test compares its report, the store and the working folder with a model of the manual:
//!
//! - What a command prints is true, and what it confirms has happened.
//! - A command that says "unchanged" has changed nothing, and no command changes what it was not asked to.
//! - A mistake is refused, and nothing else is.
//! - A command does not give up while one of its addresses can serve it.
//!
//! `SEED` selects the first seed, and `SEEDS` their number. A seed repeats the steps, but not their timing. A failure
//! prints its commands, after it has been shrunk for at most `SHRINK` seconds. With `TRACE`, so does a
//! run that passes.

mod draw;
mod expected;
mod folder;
mod model;
mod nodes;
mod report;
mod run;
mod steps;
mod store;

use std::time::{Duration, Instant};

use proptest::strategy::{Strategy, ValueTree};
use proptest::test_runner::{Config, RngAlgorithm, TestRng, TestRunner};
use run::Failure;
use steps::Plan;

use crate::test_or_soak;

#[test]
fn a_short_sequence_agrees_with_the_model() {
    check(&draw::short_plan(), 1);
}

#[test]
#[ignore = "slow"]
fn long_sequences_agree_with_the_model() {
    let first = number("SEED").unwrap_or(1);
    let count = number("SEEDS").unwrap_or_else(|| test_or_soak(3, 40));
    for seed in first..first + count {
        println!(
            "seed {seed}; to repeat it: SEED={seed} SEEDS=1 cargo xtask test --full nodes long_sequences"
        );
        check(&draw::long_plan(), seed);
    }
}

/// Draws the plan of a seed, and carries it out.
#[expect(clippy::print_stdout, reason = "shrinking takes minutes, and may be interrupted")]
fn check(plans: &impl Strategy<Value = Plan>, seed: u64) {
    let rng = TestRng::from_seed(RngAlgorithm::ChaCha, &seed.to_le_bytes().repeat(4));
    let mut runner = TestRunner::new_with_rng(Config::default(), rng);
    let plan = plans.new_tree(&mut runner).unwrap();

    if let Err(failure) = run::carry_out(&plan.current()) {
        println!("seed {seed} fails, and is being shrunk: {}", failure.reason);
        let Failure { transcript, reason, .. } = shrink(plan, failure);
        panic!("seed {seed} fails:\n\n{transcript}\n{reason}");
    }
}

/// Looks for a simpler plan that still fails. Each attempt starts a new cluster, so the search has a time limit.
fn shrink(mut plan: impl ValueTree<Value = Plan>, mut failure: Failure) -> Failure {
    let deadline = Instant::now() + Duration::from_secs(number("SHRINK").unwrap_or(180));
    let mut has_candidate = plan.simplify();

    while has_candidate && Instant::now() < deadline {
        let candidate = plan.current();
        if candidate.begins_with(&failure.plan) {
            // It differs only in steps that the failure never reached.
            has_candidate = plan.simplify();
        } else if let Err(simpler) = run::carry_out(&candidate) {
            failure = simpler;
            has_candidate = plan.simplify();
        } else {
            has_candidate = plan.complicate();
        }
    }
    failure
}

/// The number in an environment variable.
fn number(variable: &str) -> Option<u64> {
    std::env::var(variable).ok().map(|text| text.parse().expect("a number"))
}
