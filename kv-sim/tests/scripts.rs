//! Scenario scripts: commands for a simulated cluster, with the expected output.
//!
//! Each file below `scripts/` is one scenario. To update the expected output, run the tests with `UPDATE=1`,
//! and check that every changed line is correct.
//!
//! | command | what it does |
//! | --- | --- |
//! | `cluster nodes=3 [replicas= read_quorum= …]` | starts a cluster, and waits until all nodes are members |
//! | `nodes 3` | starts a cluster without waiting |
//! | `begin nodes=3 seed=7 …` | starts a cluster with any configuration, without waiting |
//! | `put n1 KEY VALUE`, `get n1 KEY`, `delete n1 KEY` | sends a request to n1 and waits for the answer, unless it has the tag `[later]` |
//! | `strong_put n1 KEY VALUE`, `strong_get n1 KEY`, `strong_delete n1 KEY` | the same in the `strong` keyspace |
//! | `strong_put n1 KEY VALUE ttl=2s` | writes a value that expires |
//! | `strong_put n1 KEY VALUE if=absent`, `strong_put n1 KEY VALUE if=7` | writes only if there is no such key, or if its revision is 7 |
//! | `causal_put n1 KEY VALUE as=1`, `causal_get …`, `causal_delete …` | in the `causal` keyspace, with all that client 1 has seen |
//! | `reshard n1 2`, `add_replica n5 n1 shard=0` | changes the causal shards through n1 |
//! | `causal share=0.3` | lets the generated clients use the `causal` keyspace |
//! | `answers` | prints the answers to the requests with the tag `[later]`, or to all requests if there are none |
//! | `0.250000s: crash n2` | carries out a command at this time, without waiting for an answer |
//! | `run 500ms`, `run until=1.5s` | lets time pass |
//! | `check` | ends all faults, and prints the verdict of the checkers |
//! | `crash n1`, `restart n1`, `pause n1`, `resume n1`, `wipe n1` | faults of a node, and their end |
//! | `cut n1 n2`, `silence n1 n2`, `reconnect n1 n2`, `partition n1-n2 n3`, `heal` | cut links |
//! | `link n1 n2 latency=300ms lose=0.1`, `unlink n1 n2` | gives one direction of a link its own settings |
//! | `network lose=0.3 twice=1 overtake=0.5 late=0.05 times=20` | lets messages be lost, duplicated, reordered and late |
//! | `drift n1 fast=1000`, `drift n1 slow=1000` (parts per million), `jump n1 ahead=1h`, `jump n1 back=5s`, `leap n1 2s` (only its timers) | faults of clocks |
//! | `fill n1 free=100`, `exhaust n1`, `free n1`, `slow n1 200ms`, `failsync n1`, `failwrite n1` | faults of disks |
//! | `kill n1` | ends the process without a loss of power |
//! | `refuse n1 n2` | closes the link of n1 to n2, and refuses its next dial |
//! | `stop n1` | tells n1 that it is going to be stopped; it runs until `crash n1` |
//! | `bandwidth 4096 queue=1024` | limits each link, in bytes per second; `0` removes the limit |
//! | `vary`, `mixed on`, `mixed off` | lets the seed choose zones, weights and limits; starts or stops the mixed clients |
//! | `set n1 NAME=VALUE …` | changes settings through n1 |
//! | `key KEY` | prints what each node stores under a key |
//! | `context CLIENT` | prints the number of entries in a client's causal context |
//! | `members`, `settings NAME` | prints how each node sees the others, and its value of a setting |
//! | `events` | prints the events since the last call |

use std::path::{Path, PathBuf};
use std::{env, fs};

use goldenscript::{Command, Runner};
use kv_sim::scenario;
use kv_sim::trial::{self, Plan, Requirements, Schedule};

use crate::script_runner::ScriptRunner;

macro_rules! test_folders {
    ($($name:ident),*) => {$(
        #[test]
        fn $name() {
            run_all::<ScriptRunner>(stringify!($name), 1);
        }
    )*};
}

test_folders!(quorum, membership, failure, settings, recovery, strong, causal);

/// The scenarios in which much simulated time passes.
#[test]
#[ignore = "slow"]
fn long() {
    run_all::<ScriptRunner>("long", 1);
}

#[test]
#[ignore = "slow"]
fn a_trial_can_be_converted_to_a_script() {
    for seed in 0..12 {
        let moves = seed % 2 == 0;
        let plan = Plan { rounds: 30, per_second: Some(80), moves, ..Plan::default() };
        let report = trial::of_seed(seed, &plan).unwrap();
        let script = scenario::of(&report).unwrap();
        let mut runner = ScriptRunner::default();
        assert_eq!(goldenscript::generate(&mut runner, &script).unwrap(), script, "seed {seed}");
        let schedule = Schedule::of(&runner.world.unwrap().run());
        let again = trial::of_schedule(&schedule, &Requirements::default()).unwrap();
        assert_eq!(again.run.hash, report.run.hash, "seed {seed}");
    }
}

/// Runs all scripts in a folder, and compares their output.
pub(crate) fn run_all<R: Runner<Command = Command> + Default>(name: &str, at_least: usize) {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/scripts").join(name);
    let entries = fs::read_dir(&folder).expect("the folder exists");
    let mut scripts: Vec<PathBuf> = entries.map(|entry| entry.unwrap().path()).collect();
    scripts.sort();
    assert!(scripts.len() >= at_least, "{} has too few scripts", folder.display());
    for path in scripts {
        let script = fs::read_to_string(&path).expect("the script can be read");
        let output = goldenscript::generate(&mut R::default(), &script)
            .unwrap_or_else(|error| panic!("{}: {error}", path.display()));
        if env::var_os("UPDATE").is_some() {
            fs::write(&path, output).expect("the script can be written");
        } else {
            let lines = output.lines().zip(script.lines()).zip(1..);
            for ((actual, expected), number) in lines {
                assert_eq!(actual, expected, "{}:{number}", path.display());
            }
            assert_eq!(output.len(), script.len(), "{} has a different length", path.display());
        }
    }
}
