//! `cargo xtask sim`: attacks thousands of simulated clusters, and reports the results.
//!
//! An *attack* runs the simulator with random requests and faults, which all follow from one *seed*. Checkers then look
//! for a *violation* of kv's guarantees. A *search* is an attack for each of many seeds. The command has three parts:
//!
//! 1. It switches on known bugs, one by one, to prove that the checkers find them.
//! 2. It attacks the replicas of Raft alone, without the rest of a node.
//! 3. It attacks whole clusters, with `kv sim`.
//!
//! The details go to `target/reports`. `soak.rs` also runs the third part.

use std::fs;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};

use crate::page::{self, Profile};
use crate::{shell, workspace};

/// How many seeds a full search has.
pub(crate) const SEEDS: u64 = 20_000;

/// Options of `cargo xtask sim`.
#[derive(clap::Args)]
pub(crate) struct Options {
    /// The number of seeds. Settings change all the time in an eighth of them, and partitions move in a quarter
    #[arg(long, default_value_t = SEEDS, value_parser = clap::value_parser!(u64).range(200..))]
    seeds: u64,
}

/// A search that has found no violation.
pub(crate) struct Search {
    /// What was attacked.
    name: &'static str,
    /// The search's own report, in Markdown. The first line says how large the search was.
    details: String,
}

/// Runs all searches, and prints their sizes.
pub(crate) fn run(options: &Options) -> Result<()> {
    let folder = details_folder()?;
    injected_bugs(&folder)?;
    let raft = Search { name: "Raft alone", details: attack_raft(options.seeds / 10, &folder)? };
    let clusters = attack_clusters(options.seeds)?;

    // A search that finds a violation or misses a bug is an error, so it never gets a row.
    let mut table = String::from("| search | size | result |\n| --- | --- | --- |\n");
    for Search { name, details } in clusters.into_iter().chain([raft]) {
        let size = details.lines().next().unwrap_or_default().trim_end_matches('.');
        table += &format!("| {name} | {size} | no violation |\n");
    }
    for (name, file) in [("clusters", "injected-bugs.md"), ("Raft", "injected-raft-bugs.md")] {
        // The file is a table with two lines of headings and a row for each bug.
        let bugs = fs::read_to_string(folder.join(file))?.lines().skip(2).count();
        table += &format!("| injected bugs in {name} | {bugs} bugs | all detected |\n");
    }

    print!("\n{table}");
    Ok(())
}

/// The folder for the details of long runs.
pub(crate) fn details_folder() -> Result<PathBuf> {
    let folder = workspace::target_folder()?.join("reports");
    fs::create_dir_all(&folder)?;
    Ok(folder)
}

/// Attacks clusters with this many seeds, divided among three searches.
///
/// Fails if a search finds a violation, or if some kind of fault or request never occurred in the first search.
pub(crate) fn attack_clusters(seeds: u64) -> Result<[Search; 3]> {
    let kv = page::kv(Profile::Search)?;

    // The seeds are split into three ranges. Of 20,000 seeds:
    //
    // - 1 to 12,500 get the usual attack.
    // - In 12,501 to 15,000, the settings of the cluster change all the time.
    // - In 15,001 to 20,000, the number of replicas changes, so that partitions move between nodes.
    let last_changing_seed = seeds - seeds / 4;
    let last_usual_seed = last_changing_seed - seeds / 8;

    // The search's report has a table with a row for each kind of fault and request. A row ends with how often it
    // occurred.
    let usual = search(&kv, 1..=last_usual_seed, &[])?;
    let missing: Vec<&str> = usual.lines().filter(|row| row.ends_with("| 0 |")).collect();
    ensure!(
        missing.is_empty(),
        "these never occurred, so nothing is known about them:\n{}",
        missing.join("\n")
    );

    let changing_seeds = last_usual_seed + 1..=last_changing_seed;
    let changing = search(&kv, changing_seeds, &["--settings-every", "50ms"])?;
    let moving = search(&kv, last_changing_seed + 1..=seeds, &["--moves"])?;
    Ok([
        Search { name: "clusters", details: usual },
        Search { name: "clusters whose settings change every 50 ms", details: changing },
        Search { name: "clusters whose number of replicas changes", details: moving },
    ])
}

/// Injects each known bug and requires that a search finds it. Writes the results to a folder, as Markdown.
fn injected_bugs(folder: &Path) -> Result<()> {
    let why = "they prove that the checkers can find bugs";
    shell::step("search for injected bugs", why, || {
        let mut cargo = workspace::cargo();
        cargo.args(["test", "--workspace", "--profile=search", "--test=core", "--test=sim"]);
        // `bugs::` selects the tests by name. `KV_SOAK` gives them their full size, and `KV_REPORT` makes them write
        // the two tables that `run` reads.
        cargo.args(["bugs::", "--", "--include-ignored", "--show-output"]);
        shell::run(cargo.env("KV_SOAK", "1").env("KV_REPORT", folder))
    })
}

/// Attacks the replicas of Raft groups, and returns the results as Markdown.
fn attack_raft(seeds: u64, folder: &Path) -> Result<String> {
    let path = folder.join("raft.md");
    shell::step("attack Raft replicas", "thousands of seeds, on all cores", || {
        let mut cargo = workspace::cargo();
        cargo.args(["test", "--workspace", "--profile=search", "--test=core", "raft::attacks::"]);
        cargo.args(["--", "--include-ignored"]);
        shell::run(cargo.env("SEEDS", seeds.to_string()).env("KV_RAFT_REPORT", &path))
    })?;
    Ok(fs::read_to_string(&path)?)
}

/// Runs `kv sim` on these seeds, and returns its report as Markdown.
fn search(kv: &Path, seeds: RangeInclusive<u64>, options: &[&str]) -> Result<String> {
    let report = details_folder()?.join(format!("seeds-{}-{}.md", seeds.start(), seeds.end()));
    shell::step("attack simulated clusters", "thousands of seeds, on all cores", || {
        let mut command = shell::command(kv, workspace::root());
        // The range prints as, for example, `1..=200`.
        command.args(["sim", "--seeds", &format!("{seeds:?}")]).args(options);
        shell::run(command.arg("--report").arg(&report))
    })?;
    Ok(fs::read_to_string(&report)?)
}
