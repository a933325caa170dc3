//! Runs under attack and sequences of store operations have the same hashes in a browser as on other
//! platforms.
//!
//! The test of the same name in the `tests` crate writes the expected hashes, and explains them.

#[path = "../../../tests/tests/parity/storage.rs"]
mod storage;

use kv_sim::nemesis;
use wasm_bindgen_test::wasm_bindgen_test;

const RECORD: &str = include_str!("../../../tests/parity.txt");
/// How many of the recorded runs are compared. `cargo xtask soak` compares all.
const RUNS: usize = if option_env!("KV_SOAK").is_some() { 200 } else { 40 };

#[wasm_bindgen_test]
fn the_first_runs_have_the_recorded_hashes() {
    compare(10);
}

#[wasm_bindgen_test]
#[ignore = "slow"]
fn runs_have_the_recorded_hashes() {
    compare(RUNS);
}

fn compare(runs: usize) {
    let mut compared = 0;
    for line in RECORD.lines().filter(|line| !line.starts_with("storage")).take(runs) {
        let seed = line.split(' ').next().and_then(|seed| seed.parse().ok());
        let seed: u64 = seed.expect("each line begins with a seed");
        let world = nemesis::run(seed, nemesis::ROUNDS).expect("the nemesis chooses a valid run");
        let reached = format!("{seed} {:016x} {}", world.hash(), world.steps());
        assert_eq!(reached, line, "the run takes a different course on this platform");
        compared += 1;
    }
    assert_eq!(compared, runs, "some runs are not recorded");
}

#[wasm_bindgen_test]
fn stores_write_the_recorded_bytes() {
    let record = RECORD.lines().filter(|line| line.starts_with("storage"));
    let mut seeds = 0..storage::SEEDS;
    for line in record {
        let seed = seeds.next().expect("there are more recorded hashes than seeds");
        assert_eq!(storage::line(seed), line, "the store writes different bytes on this platform");
    }
    assert_eq!(seeds.next(), None, "some seeds are not recorded");
}
