//! The test report as Markdown.
//!
//! The page is also where results are kept. Each row ends with a command, its result, the date and the commit, and a
//! later run reads them back.

use std::collections::BTreeMap;
use std::{fs, io};

use anyhow::{Context, Result};

use super::release;
use super::requirements::{self, Requirement};
use crate::workspace;

/// The path of the report in the repository.
pub(super) const PATH: &str = "docs/reference/test-report.md";

/// The address at which `cargo xtask play` serves the playground.
const PLAYGROUND: &str = "http://127.0.0.1:7700/";

/// The result, the date and the commit of a command that has never run.
const NOT_RUN: &str = "not run | |";

const INTRODUCTION: &str = "\
# Test report

This page lists what kv's [five systems](../five-systems.md) must do, the test for each point, and its latest result. \
`cargo xtask report` runs these tests, and writes the page. [How kv is tested](../testing.md) explains the methods.

To repeat a test, you need not be a programmer. Install Rust, Node.js and a C compiler, open a terminal in the \
repository, and paste the command. The first one takes several minutes. Success prints `test result: ok`.
";

const ABOUT_RUNS: &str = "\
Each link opens a run that shows the requirement, often with fewer keys or faults than its test. The links need the \
playground, which `cargo xtask play` starts.
";

const ABOUT_RELEASE_TESTS: &str = "\
## Release tests

These tests take hours, so they run before a [release](../release.md), one by one. A result holds only for its \
commit. To record one, put `report` before the command's arguments, as in `cargo xtask report soak fuzz`.
";

/// The results of all commands.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Page {
    /// For each command, the last three cells of its row.
    results: BTreeMap<String, String>,
}

/// How a command has ended, and when.
#[derive(Clone, Copy)]
pub(super) struct Outcome<'a> {
    pub(super) has_passed: bool,
    pub(super) date: &'a str,
    pub(super) commit: &'a str,
}

impl Page {
    /// Reads the results from the report. Without that file, there are none.
    pub(super) fn read() -> Result<Self> {
        match fs::read_to_string(workspace::root().join(PATH)) {
            Ok(text) => Ok(Self::parse(&text)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Self::default()),
            Err(error) => Err(error).with_context(|| format!("{PATH} cannot be read")),
        }
    }

    pub(super) fn write(&self) -> Result<()> {
        let path = workspace::root().join(PATH);
        fs::write(path, self.to_markdown()).with_context(|| format!("{PATH} cannot be written"))
    }

    /// Replaces the result of a command.
    pub(super) fn set(
        &mut self,
        command: String,
        Outcome { has_passed, date, commit }: Outcome<'_>,
    ) {
        let result = if has_passed { "passed" } else { "**failed**" };
        self.results.insert(command, format!("{result} | {date} | {commit}"));
    }

    fn parse(text: &str) -> Self {
        let mut results = BTreeMap::new();
        for line in text.lines() {
            let Some(row) = line.strip_suffix(" |") else { continue };
            let Some((_, from_command)) = row.rsplit_once("| `") else { continue };
            let Some((command, cells)) = from_command.split_once("` | ") else { continue };
            if cells != NOT_RUN {
                results.insert(command.to_owned(), cells.to_owned());
            }
        }
        Self { results }
    }

    fn to_markdown(&self) -> String {
        let mut text = INTRODUCTION.to_owned();

        for system in &requirements::SYSTEMS {
            text += &format!("\n## {}\n\n", system.name);
            if system.requirements.iter().any(|requirement| requirement.run.is_some()) {
                text += &format!("{ABOUT_RUNS}\n");
            }

            text += &table_head("requirement, and what the test shows");
            for requirement in system.requirements {
                text += &self.row(&describe(requirement), &requirement.test.command());
            }
        }

        text += &format!("\n{ABOUT_RELEASE_TESTS}\n");
        text += &table_head("what the test shows");
        for part in &release::PARTS {
            text += &self.row(part.does, &part.command());
        }
        text
    }

    fn row(&self, description: &str, command: &str) -> String {
        let cells = self.results.get(command).map_or(NOT_RUN, String::as_str);
        format!("| {description} | `{command}` | {cells} |\n")
    }
}

fn table_head(first_column: &str) -> String {
    format!(
        "| {first_column} | command | result | date | commit |\n| --- | --- | --- | --- | --- |\n"
    )
}

fn describe(Requirement { name, shows, run, .. }: &Requirement) -> String {
    match run {
        Some(address) => format!("**{name}.** {shows} See a [run]({PLAYGROUND}{address})."),
        None => format!("**{name}.** {shows}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn results_survive_in_the_page() {
        let mut page = Page::default();
        let passed = Outcome { has_passed: true, date: "2027-01-04", commit: "01748bf2" };
        let failed = Outcome { has_passed: false, ..passed };
        page.set(release::PARTS[0].command(), passed);
        page.set(requirements::SYSTEMS[0].requirements[0].test.command(), failed);

        let text = page.to_markdown();
        assert!(text.contains("| `cargo xtask test --full` | passed | 2027-01-04 | 01748bf2 |\n"));
        assert_eq!(text.matches("**failed**").count(), 1);
        assert_eq!(Page::parse(&text), page);
    }

    #[test]
    fn the_report_lists_the_present_requirements() {
        let text = fs::read_to_string(workspace::root().join(PATH)).unwrap();
        assert!(Page::parse(&text).to_markdown() == text, "run `cargo xtask report`");
    }
}
