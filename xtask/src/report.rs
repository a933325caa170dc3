//! `cargo xtask report`: runs the tests of the test report, and writes that page.
//!
//! The report has a row for each [requirement](requirements), and for each part of the [release tests](release). Those
//! parts take hours, so a run may cover only some rows. The others keep their results, each with its date and commit.

mod page;
mod release;
mod requirements;

use std::process::Command;

use anyhow::{Context, Result, ensure};

use self::page::{Outcome, Page};
use self::requirements::Test;
use crate::test::Selection;
use crate::{shell, workspace};

/// Options of `cargo xtask report`.
#[derive(clap::Args)]
pub(crate) struct Options {
    /// Run only this part of the release tests, such as `soak fuzz`, and record its result
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    part: Vec<String>,
}

/// Tests all requirements, or runs one part of the release tests. A failure is recorded, too.
pub(crate) fn run(options: &Options) -> Result<()> {
    let mut report = Report { commit: commit()?, failed: Vec::new() };
    if options.part.is_empty() {
        report.test_requirements()?;
    } else {
        report.run_release_part(&options.part)?;
    }

    println!("wrote {}", page::PATH);
    ensure!(report.failed.is_empty(), "these commands failed:\n{}", report.failed.join("\n"));
    Ok(())
}

/// One run of this command.
struct Report {
    /// The commit that is being tested.
    commit: String,
    /// The commands that have failed so far.
    failed: Vec<String>,
}

impl Report {
    fn test_requirements(&mut self) -> Result<()> {
        let mut prepared = Vec::new();
        for requirement in requirements::all() {
            let Test { area, tier, name } = requirement.test;
            let selection = Selection { areas: &[area], filter: Some(name), tier };

            // The tests of one area and tier share their tools and builds.
            if !prepared.contains(&(area, tier)) {
                selection.prepare()?;
                prepared.push((area, tier));
            }
            self.record(requirement.test.command(), selection.test(area))?;
        }
        Ok(())
    }

    fn run_release_part(&mut self, arguments: &[String]) -> Result<()> {
        let part = release::find(arguments)?;

        let xtask = std::env::current_exe().context("the path of this program is unknown")?;
        let result = shell::run(shell::command(xtask, workspace::root()).args(arguments));
        self.record(part.command(), result)
    }

    /// Writes the result of a command to the page at once, so that an interruption loses no earlier result.
    fn record(&mut self, command: String, result: Result<()>) -> Result<()> {
        if let Err(error) = &result {
            eprintln!("error: {error:#}");
            self.failed.push(command.clone());
        }

        let outcome = Outcome { has_passed: result.is_ok(), date: &today()?, commit: &self.commit };

        // Another run may have recorded its part meanwhile, so the page is read only now.
        let mut page = Page::read()?;
        page.set(command, outcome);
        page.write()
    }
}

/// The current date, in UTC.
fn today() -> Result<String> {
    shell::output(Command::new("date").args(["-u", "+%Y-%m-%d"]))
}

/// The current commit, and whether anything but the report has changed since.
fn commit() -> Result<String> {
    let git = |arguments: &[&str]| {
        shell::output(shell::command("git", workspace::root()).args(arguments))
    };
    let commit = git(&["rev-parse", "--short=8", "HEAD"])?;

    let without_report = format!(":!{}", page::PATH);
    let changes = git(&["status", "--porcelain", "--", ".", &without_report])?;
    if changes.is_empty() {
        return Ok(commit);
    }
    Ok(format!("{commit} with uncommitted changes"))
}
