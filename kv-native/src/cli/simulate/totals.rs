//! Adds up the simulated runs of `kv sim`, one for each seed, and prints the totals: as one line, as JSON, or as the
//! Markdown of `--report`.
//!
//! A run has *failed* if it violated a guarantee or the simulator panicked. It is *undecided* if the checkers reached
//! no verdict. Faults and requests are counted by kind, which shows what the runs have actually exercised.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::time::Duration;

use indicatif::HumanCount;
use kv_core::model::time::Micros;
use kv_core::primitives::text::count;
use kv_sim::fault_table;
use kv_sim::trial::Report;
use serde_json::{Map, Value, json};

use super::Seeds;
use crate::cli::files::{FileKind, PUBLIC};

const MICROS_PER_HOUR: u64 = 3_600_000_000;

/// The file of `--report`.
pub(super) const REPORT: FileKind = FileKind {
    name: "the report of a search",
    mode: PUBLIC,
    may_replace: |text| {
        let first_line = text.lines().next().unwrap_or_default();
        first_line.ends_with(" of simulated time.")
            || first_line.starts_with("Interrupted. Of the seeds")
    },
};

/// The totals so far.
#[derive(Default)]
pub(super) struct Totals {
    runs: u64,
    /// The steps that the simulator has made.
    events: u64,
    /// The operations of the simulated clients.
    operations: u64,
    simulated: Micros,
    /// How often each kind of fault happened.
    faults: BTreeMap<&'static str, Frequency>,
    /// How often each kind of request succeeded, for the "mixed" clients that send more than single reads and writes.
    requests: BTreeMap<&'static str, Frequency>,
    /// The violation found in each failed run, by seed.
    failed: BTreeMap<u64, String>,
    /// What the checkers could not decide about the other runs, by seed.
    undecided: BTreeMap<u64, String>,
}

/// How often something happened, and in how many runs.
#[derive(Clone, Copy, Default)]
struct Frequency {
    times: u64,
    runs: u64,
}

impl Frequency {
    fn add_run(&mut self, times: u64) {
        self.times += times;
        if times > 0 {
            self.runs += 1;
        }
    }

    /// A row of a Markdown table.
    fn row(self, kind: &str) -> String {
        format!("| {kind} | {} | {} |\n", HumanCount(self.times), HumanCount(self.runs))
    }
}

impl Totals {
    /// Adds a run.
    pub(super) fn add(&mut self, seed: u64, report: &Report) {
        self.runs += 1;
        self.events += report.run.steps;
        self.operations += report.operations;
        self.simulated = Micros(self.simulated.0 + report.run.until.0);

        for (kind, times) in &report.faults {
            self.faults.entry(kind).or_default().add_run(*times);
        }
        for (kind, times) in &report.requests {
            self.requests.entry(kind).or_default().add_run(*times);
        }

        if let Some(violation) = &report.violation {
            self.failed.insert(seed, violation.to_string());
        } else if let Some(reason) = &report.undecided {
            self.undecided.insert(seed, reason.clone());
        }
    }

    /// Adds a run in which the simulator panicked.
    ///
    /// The panic may also come while an already failed run is shrunk, that is, repeated with fewer faults. That run
    /// keeps its violation, and is not counted again.
    pub(super) fn add_panic(&mut self, seed: u64, message: String) {
        self.failed.entry(seed).or_insert_with(|| {
            self.runs += 1;
            message
        });
    }

    /// The number of failed runs.
    pub(super) fn failed(&self) -> usize {
        self.failed.len()
    }

    /// How many runs are undecided, and why the first one is; `None` if all were decided.
    pub(super) fn undecided(&self) -> Option<String> {
        let (seed, reason) = self.undecided.first_key_value()?;
        Some(format!("{} undecided; the first is seed {seed}: {reason}", self.undecided.len()))
    }

    /// The totals as Markdown, without the speed, so that two reports differ only if their runs do.
    /// `interrupted` is the seed range of an interrupted search.
    pub(super) fn report(&self, interrupted: Option<Seeds>) -> String {
        let mut text = String::new();
        if let Some(seeds) = interrupted {
            let _ = writeln!(
                text,
                "Interrupted. Of the seeds from {} to {}, only the following runs were finished.\n",
                seeds.first, seeds.last
            );
        }
        let _ = writeln!(
            text,
            "{}, {} client operations, {} simulator events, {} of simulated time.\n",
            count(HumanCount(self.runs), "run"),
            HumanCount(self.operations),
            HumanCount(self.events),
            count(self.simulated.0 / MICROS_PER_HOUR, "hour"),
        );

        text.push_str("| fault | times | in runs |\n| --- | ---: | ---: |\n");
        // Every kind of fault gets a row, so that the report also shows those that never happened.
        for kind in fault_table::names() {
            text += &self.faults.get(kind).copied().unwrap_or_default().row(kind);
        }

        if !self.requests.is_empty() {
            text.push_str(
                "\n| request of the mixed clients | successes | in runs |\n| --- | ---: | ---: |\n",
            );
        }
        for (kind, frequency) in &self.requests {
            text += &frequency.row(kind);
        }

        text.push_str("\nVerdict: ");
        let _ = match (self.failed.len(), self.undecided.len()) {
            (0, 0) => writeln!(text, "no violation in any run."),
            (failed, 0) => writeln!(text, "{} failed.\n", count(failed, "run")),
            (failed, undecided) => {
                writeln!(text, "{} failed, {undecided} undecided.\n", count(failed, "run"))
            }
        };
        for (seed, reason) in self.failed.iter().chain(&self.undecided) {
            let _ = writeln!(text, "- seed {seed}: {reason}");
        }
        text
    }

    /// The totals for `--json`.
    pub(super) fn json(&self, took: Duration, interrupted: bool) -> Value {
        let list = |runs: &BTreeMap<u64, String>| -> Value {
            runs.iter().map(|(seed, reason)| json!({ "seed": seed, "reason": reason })).collect()
        };
        let faults = self.faults.iter().map(|(kind, Frequency { times, runs })| {
            (kind.to_string(), json!({ "times": times, "runs": runs }))
        });
        json!({
            "type": "summary",
            "runs": self.runs,
            "operations": self.operations,
            "events": self.events,
            "simulated_us": self.simulated.0,
            "elapsed_s": took.as_secs_f64(),
            "faults": faults.collect::<Map<_, _>>(),
            "failed": list(&self.failed),
            "undecided": list(&self.undecided),
            "interrupted": interrupted,
        })
    }

    /// The totals in one line, with the speed.
    pub(super) fn summary(&self, took: Duration) -> String {
        let seconds = took.as_secs_f64();
        let rate = if seconds > 0.0 { self.events as f64 / seconds } else { 0.0 };
        format!(
            "{} with {} operations and {} events in {seconds:.1} s, {} events per second",
            count(HumanCount(self.runs), "seed"),
            HumanCount(self.operations),
            HumanCount(self.events),
            HumanCount(rate as u64),
        )
    }
}

#[cfg(test)]
mod tests {
    use kv_sim::trial::{self, Plan};

    use super::*;

    #[test]
    fn an_undecided_run_does_not_count_as_correct() {
        let mut report = trial::of_seed(1, &Plan { rounds: 1, ..Plan::default() }).unwrap();
        let mut totals = Totals::default();
        totals.add(1, &report);
        assert_eq!(totals.undecided(), None);
        assert!(totals.report(None).ends_with("\nVerdict: no violation in any run.\n"));
        report.undecided = Some(String::from("it is too long"));
        totals.add(2, &report);
        let undecided = totals.undecided().unwrap();
        assert_eq!(undecided, "1 undecided; the first is seed 2: it is too long");
        let verdict = "\nVerdict: 0 runs failed, 1 undecided.\n\n";
        assert!(totals.report(None).ends_with(&format!("{verdict}- seed 2: it is too long\n")));
    }
}
