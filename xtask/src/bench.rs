//! `cargo xtask bench`: benchmarks, run on release builds.
//!
//! This file only builds and starts them. Most are subcommands of one program, `bench/clusters`, which runs real nodes.
//! For those, this file builds `kv`, installs etcd and Redis where they are compared, and passes the user's options on.
//! The programs in `bench/simulated` use the simulator instead, and the benchmark of the web page runs in a browser.

use std::path::Path;
use std::process::Command;

use anyhow::Result;
use clap::{Args, Subcommand};

use crate::page::{self, Profile};
use crate::{shell, workspace};

/// The name of both the package in `bench/clusters` and its program.
const CLUSTERS: &str = "kv-bench-clusters";

/// The options that are passed on to a benchmark.
#[derive(Args)]
pub(crate) struct Passed {
    /// Options of the benchmark, such as `--quick`; `-- --help` lists them.
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    options: Vec<String>,
}

/// The available benchmarks.
#[derive(Subcommand)]
pub(crate) enum Bench {
    /// Backup, restore and recovery, compared with etcd.
    Backup(Passed),
    /// One node with this many gigabytes, far beyond its memory.
    Capacity(Passed),
    /// The causal keyspace, on three nodes.
    Causal(Passed),
    /// Messages, syncs, bytes and allocations per operation in the simulator, compared with bench/counts.md.
    Counts {
        /// Write the results to that file.
        #[arg(long)]
        update: bool,
    },
    /// The eventual keyspace compared with etcd and Redis, with three nodes each on this machine.
    Eventual(Passed),
    /// The traffic of joins, removals and resharding, compared with the data that gets a new owner.
    Growing(Passed),
    /// Import and restore of many small keys, compared with a loop of batches.
    Import(Passed),
    /// Each keyspace, the proxy and etcd with up to ten times the clients that saturate them.
    Overload(Passed),
    /// The page: time until the first click works, per move of a slider, per frame and per seek, and memory.
    Page,
    /// The proxy: its processor time, the latency that it adds, and lists of keys compared with single keys.
    Proxy(Passed),
    /// How costs grow from 1 to 100 nodes and up to 10 million keys: the tables of docs/scaling.md.
    Scaling(Passed),
    /// Puts over one WebSocket, compared with puts over HTTP.
    Socket(Passed),
    /// The strong keyspace compared with etcd, with three nodes each on this machine.
    Strong(Passed),
}

/// Builds and runs a benchmark.
pub(crate) fn run(what: Bench) -> Result<()> {
    match what {
        Bench::Backup(passed) => clusters("backup", &passed.options),
        Bench::Capacity(passed) => clusters("capacity", &passed.options),
        Bench::Causal(passed) => clusters("causal", &passed.options),
        Bench::Counts { update } => counts(update),
        Bench::Eventual(passed) => clusters("eventual", &passed.options),
        Bench::Growing(passed) => clusters("growing", &passed.options),
        Bench::Import(passed) => clusters("import", &passed.options),
        Bench::Overload(passed) => clusters("overload", &passed.options),
        Bench::Page => {
            page::drive("bench", "measure the page", "loading, sliders, frames and memory")
        }
        Bench::Proxy(passed) => clusters("proxy", &passed.options),
        Bench::Scaling(passed) => scaling(&passed.options),
        Bench::Socket(passed) => clusters("socket", &passed.options),
        Bench::Strong(passed) => clusters("strong", &passed.options),
    }
}

/// Runs the benchmark that counts work in the simulator. With `update`, it rewrites `bench/counts.md`.
fn counts(update: bool) -> Result<()> {
    shell::step("count the work per operation", "it is the same on every machine", || {
        let mut benchmark = run_command("kv-bench-counts")?;
        if update {
            benchmark.arg("--update");
        }
        shell::run(&mut benchmark)
    })
}

/// Without options, this measures all sizes that `docs/scaling.md` lists, on real and on simulated nodes.
fn scaling(options: &[String]) -> Result<()> {
    if !options.is_empty() {
        return clusters("scaling", options);
    }

    let all_sizes = ["--nodes=1,3,10,30,100", "--keys=1000,10000,100000,1000000,10000000"];
    clusters("scaling", &all_sizes.map(String::from))?;

    shell::step("simulate clusters", "latency and recovery in simulated time", || {
        shell::run(&mut run_command("kv-bench-scaling")?)
    })
}

/// The command that builds and runs a program of the benchmarks' workspace. Further arguments go to that program.
fn run_command(program: &str) -> Result<Command> {
    let package = if program == CLUSTERS { CLUSTERS } else { "kv-bench-simulated" };

    let mut cargo = workspace::cargo();
    cargo.args(["run", "--release", "--manifest-path", "bench/Cargo.toml"]);
    cargo.args(["--package", package, "--bin", program, "--"]);
    cargo.env("CARGO_TARGET_DIR", workspace::target_folder()?.join("bench"));
    Ok(cargo)
}

/// Runs a subcommand of the benchmark of clusters.
fn clusters(name: &str, options: &[String]) -> Result<()> {
    // If the user names a program with `--kv`, none is built. The benchmark then gets `--kv` twice: first with the
    // default path, and then with the user's, which overrides it.
    let has_program = options.iter().any(|given| given.split('=').next() == Some("--kv"));
    let kv =
        if has_program { page::kv_path(Profile::Release)? } else { page::kv(Profile::Release)? };

    let other_systems: &[&str] = match name {
        "eventual" => &["etcd", "redis"],
        "strong" | "backup" | "overload" => &["etcd"],
        _ => &[],
    };
    let system_options: Vec<String> =
        other_systems.iter().filter_map(|system| install_system(system, options)).collect();

    shell::step("measure clusters", "all systems take turns", || {
        let mut benchmark = clusters_command(&kv, name)?;
        shell::run(benchmark.arg(name).args(&system_options).args(options))
    })
}

/// The command that runs `bench/clusters` with the program at `kv`. The caller adds the subcommand.
///
/// The nodes keep their data in `target/bench/FOLDER`.
pub(crate) fn clusters_command(kv: &Path, folder: &str) -> Result<Command> {
    let data_folder = workspace::target_folder()?.join("bench").join(folder);

    let mut benchmark = run_command(CLUSTERS)?;
    benchmark.arg("--kv").arg(kv).arg("--folder").arg(data_folder);
    Ok(benchmark)
}

/// Installs a system to compare with, and returns the option that names its program, such as `--etcd=PATH`.
///
/// Returns `None` if the user has already given that option, or if the installation fails.
fn install_system(name: &str, options: &[String]) -> Option<String> {
    let option = format!("--{name}");
    if options.iter().any(|given| given.starts_with(&option)) {
        return None;
    }

    // The script prints the path of the program on its last line. `-B` keeps Python from writing `__pycache__` folders.
    let mut python = shell::command("python3", workspace::root());
    match shell::output(python.args(["-B", "tests/compat/tools.py", name])) {
        Ok(output) => Some(format!("{option}={}", output.lines().last()?)),
        Err(error) => {
            println!("{name} cannot be installed, so the one on the PATH is used: {error:#}");
            None
        }
    }
}
