//! `cargo xtask torture`: long runs of the tests that break real nodes under load.
//!
//! The tests themselves are in `tests/tests`, and read their size from environment variables. This file runs three of
//! them: one kills nodes under `strong`, one causes every kind of fault under `eventual`, and one damages connections
//! and system calls in a cluster with TLS and users. Each gets a row in the summary.

use std::fs;
use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::Result;
use clap::ValueEnum;

use crate::page::{self, Profile};
use crate::{setup, shell, sim, workspace};

/// Options of `cargo xtask torture`.
#[derive(clap::Args)]
pub(crate) struct Options {
    /// Test only this keyspace
    #[arg(long, value_enum)]
    keyspace: Option<Keyspace>,
    /// How many times nodes are killed while clients use `strong`
    #[arg(long, default_value_t = 100)]
    kills: u64,
    /// How many clusters suffer every kind of fault while clients use `eventual`
    #[arg(long, default_value_t = 10)]
    clusters: u64,
    /// How often each fault of sockets and system calls hits a cluster with TLS and users
    #[arg(long, default_value_t = 20)]
    rounds: u64,
    /// The seed of that cluster, and of the first one for `eventual` [default: a new one]
    #[arg(long)]
    seed: Option<u64>,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Keyspace {
    Strong,
    Eventual,
}

/// Tests one keyspace or both, and prints a summary.
pub(crate) fn run(options: &Options) -> Result<()> {
    let is_tested = |keyspace: Keyspace| options.keyspace.is_none_or(|only| only == keyspace);
    let seed = match options.seed {
        Some(seed) => seed,
        None => new_seed()?,
    };
    let Options { kills, clusters, rounds, .. } = *options;

    // A test that fails is an error, so it never gets a row.
    let mut table = String::from(
        "| test | size | successful operations | result |\n| --- | --- | ---: | --- |\n",
    );

    if is_tested(Keyspace::Strong) {
        let why = "it kills real nodes under load, again and again";
        let operations = test("torture", "kills", why, &[("KILLS", kills)])?;
        table += &format!("| `strong` | {kills} kills | {operations} | passed |\n");
    }

    if is_tested(Keyspace::Eventual) {
        setup::ensure_system_tools()?;
        let name = "all_copies_are_repaired_after_every_kind_of_fault";
        let why = "real nodes are killed, paused, emptied, cut off and replaced under load";
        let operations = test("faults", name, why, &[("SEED", seed), ("SEEDS", clusters)])?;
        let size = format!("{clusters} clusters, from seed {seed}");
        table += &format!("| `eventual` | {size} | {operations} | passed |\n");
    }

    // This test uses both keyspaces, so `--keyspace` leaves it out.
    if options.keyspace.is_none() {
        let name = "secured::faults_of_sockets_and_system_calls_lose_nothing_and_admit_nobody";
        let why = "it damages connections and fails system calls, with TLS and users";
        let operations = test("torture", name, why, &[("SEED", seed), ("ROUNDS", rounds)])?;
        let size = format!("each fault {rounds} times, seed {seed}");
        table += &format!("| TLS and users | {size} | {operations} in `strong` | passed |\n");
    }

    print!("\n{table}");
    Ok(())
}

/// Runs the test `name` in the module `file` of `tests/tests`, with these environment variables.
///
/// The nodes run a release build of `kv`. Returns how many operations succeeded, according to the details that the test
/// writes.
fn test(file: &str, name: &str, why: &str, variables: &[(&str, u64)]) -> Result<u64> {
    let kv = page::kv(Profile::Release)?;
    let path = sim::details_folder()?.join(format!("{}.md", name.replace("::", "-")));

    shell::step(&format!("run the test `{file}`"), why, || {
        let mut cargo = workspace::cargo();
        cargo.args(["test", "--workspace", "--profile=search", "--test", "nodes"]);
        cargo.arg(format!("{file}::{name}"));
        cargo.args(["--", "--exact", "--include-ignored", "--nocapture"]);
        cargo.envs(variables.iter().map(|(name, value)| (name, value.to_string())));
        shell::run(cargo.env("KV_BIN", &kv).env("KV_TORTURE_REPORT", &path))
    })?;

    // The details have a phrase such as "1234 operations succeeded" for each cluster. Add up these numbers.
    let details = fs::read_to_string(&path)?;
    let counts = details.lines().filter_map(|line| {
        let (before, _) = line.split_once(" operations succeeded")?;
        before.rsplit(' ').next()?.parse::<u64>().ok()
    });
    Ok(counts.sum())
}

/// A seed that no earlier run has used: the current time in seconds.
fn new_seed() -> Result<u64> {
    Ok(SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs())
}
