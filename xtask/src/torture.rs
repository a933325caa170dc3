//! `cargo xtask torture`: long runs of the tests that break real nodes under load, with a report.

use std::fs;
use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result};
use clap::ValueEnum;

use crate::page::{self, Profile};
use crate::{setup, shell, sim, workspace};

/// The path of the report in the repository.
const REPORT: &str = "docs/torture-report.md";

/// Options of `cargo xtask torture`.
#[derive(clap::Args)]
pub(crate) struct Options {
    /// Test only this keyspace
    #[arg(long, value_enum, conflicts_with = "report")]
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
    /// Write the results to docs/torture-report.md
    #[arg(long)]
    report: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Keyspace {
    Strong,
    Eventual,
}

/// Tests one keyspace or both, and writes the report if requested.
pub(crate) fn run(options: &Options) -> Result<()> {
    let is_tested = |keyspace: Keyspace| options.keyspace.is_none_or(|only| only == keyspace);
    let seed = options.seed.map_or_else(new_seed, Ok)?;
    let mut report = String::new();
    if is_tested(Keyspace::Strong) {
        let why = "it kills real nodes under load, again and again";
        let variables = [("KILLS", options.kills)];
        report += &format!("\n## Strong\n\n{}", test("torture", "kills", why, &variables)?);
    }
    if is_tested(Keyspace::Eventual) {
        setup::ensure_system_tools()?;
        let name = "all_copies_are_repaired_after_every_kind_of_fault";
        let why = "real nodes are killed, paused, emptied, cut off and replaced under load";
        let variables = [("SEED", seed), ("SEEDS", options.clusters)];
        report += &format!("\n## Eventual\n\n{}", test("faults", name, why, &variables)?);
    }
    if options.keyspace.is_none() {
        let name = "secured::faults_of_sockets_and_system_calls_lose_nothing_and_admit_nobody";
        let why = "it damages connections and fails system calls, with TLS and users";
        let variables = [("SEED", seed), ("ROUNDS", options.rounds)];
        report +=
            &format!("\n## With TLS and users\n\n{}", test("torture", name, why, &variables)?);
    }
    if options.report {
        let text = format!(
            "# Torture report\n\n\
             Written by `cargo xtask torture --report`. [How kv is tested](testing.md) explains what is checked.\n\n\
             - Date: {}\n- Commit: {}\n{report}",
            sim::today()?.trim(),
            sim::commit()?,
        );
        fs::write(workspace::root().join(REPORT), text)
            .with_context(|| format!("{REPORT} cannot be written"))?;
        println!("wrote {REPORT}");
    }
    Ok(())
}

/// Runs a single test with these environment variables and a release build of `kv`. Returns its report.
fn test(file: &str, name: &str, why: &str, variables: &[(&str, u64)]) -> Result<String> {
    let kv = page::kv(Profile::Release)?;
    let path = workspace::target_folder()?.join(format!("{file}.md"));
    shell::step(&format!("run the test `{file}`"), why, || {
        let mut cargo = workspace::cargo();
        cargo.args(["test", "--workspace", "--profile=search", "--test", "nodes"]);
        cargo.args([
            &format!("{file}::{name}"),
            "--",
            "--exact",
            "--include-ignored",
            "--nocapture",
        ]);
        cargo.envs(variables.iter().map(|(name, value)| (name, value.to_string())));
        shell::run(cargo.env("KV_BIN", &kv).env("KV_TORTURE_REPORT", &path))
    })?;
    Ok(fs::read_to_string(&path)?)
}

/// A seed that no earlier run has used: the current time in seconds.
fn new_seed() -> Result<u64> {
    Ok(SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs())
}
