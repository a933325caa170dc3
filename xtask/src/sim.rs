//! `cargo xtask sim`: attacks thousands of simulated clusters, and reports the results.

use std::fs;
use std::ops::RangeInclusive;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::page::{self, Profile};
use crate::{shell, workspace};

/// The path of the report in the repository.
const REPORT: &str = "docs/test-report.md";

/// How many seeds a full search has.
pub(crate) const SEEDS: u64 = 20_000;

/// Options of `cargo xtask sim`.
#[derive(clap::Args)]
pub(crate) struct Options {
    /// The number of seeds. Settings change all the time in an eighth of them, and partitions move in a quarter
    #[arg(long, default_value_t = SEEDS, value_parser = clap::value_parser!(u64).range(200..))]
    seeds: u64,
    /// Write the results to docs/test-report.md
    #[arg(long)]
    report: bool,
}

/// Runs all searches, and writes the report if requested.
pub(crate) fn run(options: &Options) -> Result<()> {
    let folder = workspace::target_folder()?.join("sim");
    fs::create_dir_all(&folder)?;
    injected_bugs(&folder)?;
    let bugs = fs::read_to_string(folder.join("injected-bugs.md"))?;
    let raft_bugs = fs::read_to_string(folder.join("injected-raft-bugs.md"))?;
    let raft = raft(options.seeds / 10, &folder)?;
    let clusters = attack_clusters(options.seeds)?;
    if options.report {
        let text = format!(
            "# Test report\n\n\
             Written by `cargo xtask sim --report`. [How kv is tested](testing.md) explains the attacks and\n\
             the checkers. All runs had assertions and overflow checks.\n\n\
             - Date: {}\n- Commit: {}\n\n\
             {clusters}\
             ## Raft replicas\n\n{raft}\n\
             ## Injected bugs\n\n\
             The same search finds each of these bugs, and then shrinks the failing run. A few bugs need a\n\
             sequence of events that rarely happens by chance, so handwritten scripts show\n\
             them.\n\n{bugs}\n\
             ## Injected Raft bugs\n\n\
             Both scripts and random attacks on replicas detect each of these bugs. The attacks for rare\n\
             bugs use a profile that makes the necessary events more likely.\n\n{raft_bugs}",
            today()?,
            commit()?,
        );
        let path = workspace::root().join(REPORT);
        fs::write(&path, text).with_context(|| format!("{REPORT} cannot be written"))?;
        println!("wrote {REPORT}");
    }
    Ok(())
}

/// Attacks clusters with this many seeds, and returns the results as Markdown. Fails if a kind of fault or request
/// never occurred.
pub(crate) fn attack_clusters(seeds: u64) -> Result<String> {
    let kv = page::kv(Profile::Search)?;
    let (changing, moving) = (seeds - seeds / 4 - seeds / 8, seeds - seeds / 4);
    let usual = search(&kv, 1..=changing, &[])?;
    let missing: Vec<&str> = usual.lines().filter(|row| row.ends_with("| 0 |")).collect();
    ensure!(
        missing.is_empty(),
        "these never occurred, so nothing is known about them:\n{}",
        missing.join("\n")
    );
    let changing = search(&kv, changing + 1..=moving, &["--settings-every", "50"])?;
    let moving = search(&kv, moving + 1..=seeds, &["--moves"])?;
    Ok(format!(
        "## Clusters under attack\n\n{usual}\n\
         ## Clusters whose settings change every 50 ms\n\n{changing}\n\
         ## Clusters whose number of replicas changes\n\n{moving}\n"
    ))
}

/// Injects each known bug and requires that a search finds it. Writes the results to a folder, as Markdown.
fn injected_bugs(folder: &Path) -> Result<()> {
    let why = "they prove that the checkers can find bugs";
    shell::step("search for injected bugs", why, || {
        let mut cargo = workspace::cargo();
        cargo.args([
            "test",
            "--workspace",
            "--profile=search",
            "--test=core",
            "--test=sim",
            "bugs::",
        ]);
        shell::run(
            cargo
                .args(["--", "--include-ignored", "--show-output"])
                .env("KV_SOAK", "1")
                .env("KV_REPORT", folder),
        )
    })
}

/// Attacks the replicas of Raft groups, and returns the results as Markdown.
fn raft(seeds: u64, folder: &Path) -> Result<String> {
    let path = folder.join("raft.md");
    shell::step("attack Raft replicas", "thousands of seeds, on all cores", || {
        let mut cargo = workspace::cargo();
        cargo.args(["test", "--workspace", "--profile=search", "--test=core", "raft::attacks::"]);
        cargo.args(["--", "--include-ignored"]);
        shell::run(cargo.env("SEEDS", seeds.to_string()).env("KV_RAFT_REPORT", &path))
    })?;
    Ok(fs::read_to_string(&path)?)
}

fn search(kv: &Path, seeds: RangeInclusive<u64>, more: &[&str]) -> Result<String> {
    let report = kv.with_file_name("search-report.md");
    shell::step("attack simulated clusters", "thousands of seeds, on all cores", || {
        let mut command = shell::command(kv, workspace::root());
        command.args(["sim", "--seeds", &format!("{seeds:?}")]).args(more);
        shell::run(command.arg("--report").arg(&report))
    })?;
    Ok(fs::read_to_string(&report)?)
}

/// The current date, in UTC.
pub(crate) fn today() -> Result<String> {
    shell::output(Command::new("date").args(["-u", "+%Y-%m-%d"]))
}

/// The current commit, and whether there are uncommitted changes.
pub(crate) fn commit() -> Result<String> {
    let git = |arguments: &[&str]| {
        shell::output(shell::command("git", workspace::root()).args(arguments))
    };
    let commit = git(&["rev-parse", "--short=12", "HEAD"])?;
    let changed = !git(&["status", "--porcelain", "--untracked-files=no"])?.trim().is_empty();
    Ok(format!("{}{}", commit.trim(), if changed { ", with uncommitted changes" } else { "" }))
}
