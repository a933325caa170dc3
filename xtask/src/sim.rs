//! `cargo xtask sim`: attacks thousands of simulated clusters, and reports the results.

use std::fs;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::page::{self, Profile};
use crate::{shell, workspace};

/// The path of the report in the repository.
const REPORT: &str = "docs/test-report.md";

/// The heading of the generated part of a report. What stands above it is kept by hand.
const GENERATED: &str = "## Latest run\n";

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
    let folder = details_folder()?;
    injected_bugs(&folder)?;
    let raft = ("Raft alone", raft(options.seeds / 10, &folder)?);
    let mut table = String::from("| search | size | result |\n| --- | --- | --- |\n");
    // A search that finds a violation or misses a bug is an error, so it never gets a row.
    for (name, details) in attack_clusters(options.seeds)?.into_iter().chain([raft]) {
        let size = details.lines().next().unwrap_or_default().trim_end_matches('.');
        table += &format!("| {name} | {size} | no violation |\n");
    }
    for (name, file) in [("clusters", "injected-bugs.md"), ("Raft", "injected-raft-bugs.md")] {
        let bugs = fs::read_to_string(folder.join(file))?.lines().skip(2).count();
        table += &format!("| injected bugs in {name} | {bugs} bugs | all detected |\n");
    }
    if options.report {
        write_report(REPORT, &table)?;
    }
    Ok(())
}

/// Replaces the generated part of a report with the date, the commit and this table.
pub(crate) fn write_report(report: &str, table: &str) -> Result<()> {
    let path = workspace::root().join(report);
    let old = fs::read_to_string(&path).with_context(|| format!("{report} cannot be read"))?;
    let kept = old.split(GENERATED).next().unwrap_or_default();
    let text =
        format!("{kept}{GENERATED}\n- Date: {}\n- Commit: {}\n\n{table}", today()?, commit()?);
    fs::write(&path, text).with_context(|| format!("{report} cannot be written"))?;
    println!("wrote {report}");
    Ok(())
}

/// The folder for the details that the reports leave out.
pub(crate) fn details_folder() -> Result<PathBuf> {
    let folder = workspace::target_folder()?.join("reports");
    fs::create_dir_all(&folder)?;
    Ok(folder)
}

/// Attacks clusters with this many seeds, and returns the name and the details of each search. Fails if a kind of
/// fault or request never occurred.
pub(crate) fn attack_clusters(seeds: u64) -> Result<[(&'static str, String); 3]> {
    let kv = page::kv(Profile::Search)?;
    let (changing, moving) = (seeds - seeds / 4 - seeds / 8, seeds - seeds / 4);
    let usual = search(&kv, 1..=changing, &[])?;
    let missing: Vec<&str> = usual.lines().filter(|row| row.ends_with("| 0 |")).collect();
    ensure!(
        missing.is_empty(),
        "these never occurred, so nothing is known about them:\n{}",
        missing.join("\n")
    );
    let changing = search(&kv, changing + 1..=moving, &["--settings-every", "50ms"])?;
    let moving = search(&kv, moving + 1..=seeds, &["--moves"])?;
    Ok([
        ("clusters", usual),
        ("clusters whose settings change every 50 ms", changing),
        ("clusters whose number of replicas changes", moving),
    ])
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
    let report = details_folder()?.join(format!("seeds-{}-{}.md", seeds.start(), seeds.end()));
    shell::step("attack simulated clusters", "thousands of seeds, on all cores", || {
        let mut command = shell::command(kv, workspace::root());
        command.args(["sim", "--seeds", &format!("{seeds:?}")]).args(more);
        shell::run(command.arg("--report").arg(&report))
    })?;
    Ok(fs::read_to_string(&report)?)
}

/// The current date, in UTC.
fn today() -> Result<String> {
    shell::output(Command::new("date").args(["-u", "+%Y-%m-%d"]))
}

/// The current commit, and whether there are uncommitted changes.
fn commit() -> Result<String> {
    let git = |arguments: &[&str]| {
        shell::output(shell::command("git", workspace::root()).args(arguments))
    };
    let commit = git(&["rev-parse", "--short=12", "HEAD"])?;
    let changed = !git(&["status", "--porcelain", "--untracked-files=no"])?.trim().is_empty();
    Ok(format!("{}{}", commit.trim(), if changed { ", with uncommitted changes" } else { "" }))
}
