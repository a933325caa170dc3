//! Checks that the same seeds give the same runs on every platform.
//!
//! `parity.txt` contains one line for each simulated run under attack, with its seed, hash and number of
//! events, and one line for each random history of a store ([`storage`]). This test compares the file with
//! native runs, and a test of `kv-wasm` compares it with runs in a browser.
//!
//! If a change of the core intentionally changes what nodes do or store, update the file with `UPDATE=1`.

mod storage;

use std::fmt::Write as _;
use std::path::Path;
use std::{env, fs};

use kv_sim::nemesis;

use crate::test_or_soak;

/// The number of simulated runs.
const SEEDS: u64 = 200;

#[test]
#[ignore = "slow"]
fn native_runs_have_the_recorded_hashes() {
    let is_update = env::var_os("UPDATE").is_some();
    let mut lines = String::new();
    for seed in 0..if is_update { SEEDS } else { test_or_soak(40, SEEDS) } {
        let world = nemesis::run(seed, nemesis::ROUNDS).expect("the nemesis creates a valid run");
        writeln!(lines, "{seed} {:016x} {}", world.hash(), world.steps())
            .expect("a string can be written to");
    }
    for seed in 0..storage::SEEDS {
        writeln!(lines, "{}", storage::line(seed)).expect("a string can be written to");
    }
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("parity.txt");
    if is_update {
        fs::write(&path, &lines).expect("the record can be written");
    }
    let record = fs::read_to_string(&path).expect("the record can be read");
    for reached in lines.lines() {
        assert!(
            record.lines().any(|line| line == reached),
            "`{reached}` is not the recorded result; if this is intended, run the test with UPDATE=1"
        );
    }
    assert_eq!(record.lines().count() as u64, SEEDS + storage::SEEDS);
}
