//! Reads the results of each area from its log, and prints the table at the end of `cargo xtask test`.
//!
//! An *area* is a part of the tests, such as `core` or `browser`, and a *tier* says how thorough the run was. The areas
//! use different test runners, so this file counts the tests that passed by reading each runner's lines of totals.

use std::time::Duration;

use anyhow::{Error, Result, anyhow};

use super::{Area, Tier};
use crate::shell::minutes;

/// The most panics of one area that the summary repeats.
const PANICS_MAX: usize = 5;

/// How the tests of an area have ended.
pub(super) struct Outcome {
    area: Area,
    took: Duration,
    passed: u32,
    error: Option<Error>,
    log: String,
}

impl Outcome {
    /// Counts the passed tests in the log. An area in which no test has run has failed.
    pub(super) fn new(area: Area, took: Duration, result: Result<()>, log: String) -> Self {
        let passed = log.lines().map(passed_in).sum();
        let error = match result {
            Err(error) => Some(error),
            Ok(()) if passed == 0 => Some(anyhow!("no test has run")),
            Ok(()) => None,
        };
        Self { area, took, passed, error, log }
    }

    /// The totals and warnings in the log, or all of it after a failure.
    pub(super) fn excerpt(&self) -> String {
        let is_shown = |line: &&str| {
            self.error.is_some() || passed_in(line) > 0 || line.starts_with("WARNING")
        };
        self.log.lines().filter(is_shown).flat_map(|line| [line, "\n"]).collect()
    }

    /// The error with the first panics, if the area has failed. The summary repeats them, because CI services shorten
    /// long output.
    pub(super) fn failure(&self) -> Option<String> {
        let error = self.error.as_ref()?;
        let mut text = format!("  {}: {error:#}", self.area);

        // The message of a panic is on the line after its location.
        let line_pairs = self.log.lines().zip(self.log.lines().skip(1));
        let panics = line_pairs.filter(|(line, _)| line.contains(" panicked at "));
        for (location, message) in panics.take(PANICS_MAX) {
            text += &format!("\n    {location}\n      {message}");
        }
        Some(text)
    }
}

/// The number of passed tests if the line is a total of Cargo, Vitest, Playwright or Node.js, and otherwise 0.
fn passed_in(line: &str) -> u32 {
    // Node.js puts the number last.
    if let Some(count) = line.strip_prefix("ℹ pass ") {
        return count.parse().unwrap_or(0);
    }
    // Vitest also counts the files that passed.
    if line.contains("Test Files") {
        return 0;
    }

    // Cargo prints "ok. 5 passed; 0 failed". Vitest and Playwright print "8 passed (…)".
    let total = line.split_once(" passed;").or_else(|| line.split_once(" passed ("));
    let count = total.and_then(|(before, _)| before.rsplit(' ').next());
    count.and_then(|count| count.parse().ok()).unwrap_or(0)
}

/// A row for each area, with what the next tier adds to it.
pub(super) fn table(
    outcomes: &[Outcome],
    tier: Tier,
    build_time: Duration,
    total_time: Duration,
) -> String {
    let row = |area: &str, result: &str, passed: &str, time: &str, adds: &str| {
        format!("{area:<8} {result:<6} {passed:>6} {time:>6}   {adds}").trim_end().to_owned() + "\n"
    };
    let result = |is_ok| if is_ok { "ok" } else { "FAILED" };

    let last_heading = tier.next().map(|next| format!("`cargo xtask {}` adds", next.command()));
    let mut text = row("area", "result", "passed", "time", &last_heading.unwrap_or_default());
    text += &row("build", "ok", "", &minutes(build_time), "");

    for Outcome { area, took, passed, error, .. } in outcomes {
        let name = area.to_string();
        let adds = tier.next().map_or("", |next| area.added_by(next));
        text += &row(&name, result(error.is_none()), &passed.to_string(), &minutes(*took), adds);
    }

    let passed: u32 = outcomes.iter().map(|outcome| outcome.passed).sum();
    let is_ok = outcomes.iter().all(|outcome| outcome.error.is_none());
    text + &row("all", result(is_ok), &passed.to_string(), &minutes(total_time), "")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_counts_the_tests_of_each_runner_and_fails_an_area_without_any() {
        let seconds = Duration::from_secs;
        let outcomes = [
            (
                Area::Unit,
                "test result: ok. 5 passed; 0 failed\ntest result: ok. 2 passed; 0 failed",
            ),
            (Area::Wasm, "this test suite is only configured to run in a browser"),
            (Area::Page, " Test Files  3 passed (3)\n      Tests  39 passed (39)"),
            (Area::Js, "ℹ tests 17\nℹ pass 17\nℹ fail 0"),
            (Area::Browser, "  8 passed (41.2s)"),
        ]
        .map(|(area, log)| Outcome::new(area, seconds(9), Ok(()), log.into()));
        let expected = "\
area     result passed   time   `cargo xtask test --full` adds
build    ok             10:01
unit     ok          7   0:09   slow tests, generated code, linters
wasm     FAILED      0   0:09   wasm-pack, Chromium, no_std
page     ok         39   0:09
js       ok         17   0:09   the simulator as it is published
browser  ok          8   0:09   every screen, accessibility
all      FAILED     71  10:20
";
        assert_eq!(table(&outcomes, Tier::Quick, seconds(601), seconds(620)), expected);
    }
}
