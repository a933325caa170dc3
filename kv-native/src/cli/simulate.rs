//! `kv sim`: runs simulated clusters with random faults, one for each seed, on all cores, and checks them.
//!
//! A *seed* is the number that determines everything random in one run. A run fails if the checkers find a *violation*
//! of a guarantee, and is *undecided* if they reach no verdict. This file checks the options, turns them into the
//! `Plan` for all runs, and prints the results. `search` runs the seeds, and `totals` adds them up. With `--trace`, a
//! single seed is run instead, and all its events are printed.

mod search;
mod totals;

use std::fs;
use std::path::PathBuf;
use std::str::FromStr;
use std::time::{Duration, Instant};

use clap::{Args, value_parser};
use indicatif::{ProgressBar, ProgressStyle};
use kv_core::model::time::Micros;
use kv_sim::Faults;
use kv_sim::trial::{self, Plan};
use kv_sim::{SimConfig, Workload};
use rustix::fs::{Access, access};
use serde_json::json;

use super::files::OutputFile;
use super::{Exit, is_json, json_line, output, replay, report};
use crate::units;
use search::Progress;
use totals::{REPORT, Totals};

/// Options of `kv sim`.
#[derive(Args, Clone, Debug)]
pub(crate) struct SimArgs {
    /// Seeds to run: a single seed, or an inclusive range
    #[arg(long, value_name = "FIRST..LAST", default_value = "1..1000")]
    seeds: Seeds,
    /// Number of nodes in each cluster [default: drawn from the seed]
    #[arg(long)]
    nodes: Option<u16>,
    /// Client operations per second of simulated time [default: drawn from the seed]
    #[arg(long, value_name = "PER_SECOND")]
    ops: Option<u32>,
    /// Kinds of faults: crash, pause, wipe, cut, loss, disk, drift, settings, members, rollback [default: all]
    #[arg(long, value_name = "KIND,KIND")]
    faults: Option<Faults>,
    /// Number of attack rounds in each run; in most of them, a fault begins or ends
    #[arg(long, value_name = "N", default_value_t = Plan::default().rounds,
          value_parser = value_parser!(u32).range(1..=10_000))]
    rounds: u32,
    /// Change the number of replicas during the run, so that partitions move
    #[arg(long)]
    moves: bool,
    /// Use equal nodes with the usual limits, and send only single reads and writes, as the page does
    #[arg(long)]
    plain: bool,
    /// Change a setting at this interval of simulated time, such as 50ms, in addition to the faults
    #[arg(long, value_name = "DURATION", value_parser = |text: &str| units::duration_between("1ms", "1m", "s", text))]
    settings_every: Option<Duration>,
    /// Stop at the first seed that fails
    #[arg(long)]
    first: bool,
    /// Shrink each failing run as far as possible
    #[arg(long)]
    shrink: bool,
    /// Folder for failing runs: each is saved as a link for kv replay and, if possible, as a script for the
    /// test suite
    #[arg(long, value_name = "DIR")]
    save: Option<PathBuf>,
    /// File for a summary of all runs, in Markdown
    #[arg(long, value_name = "FILE")]
    report: Option<PathBuf>,
    /// Print every event of the run, one per line; needs a single seed
    #[arg(long, conflicts_with_all = SEARCH_ONLY_OPTIONS)]
    trace: bool,
    /// Number of threads [default: one per core]
    #[arg(long, value_parser = value_parser!(u16).range(1..=1_024))]
    threads: Option<u16>,
}

/// Options that do not apply to a single run.
const SEARCH_ONLY_OPTIONS: [&str; 5] = ["first", "shrink", "save", "report", "threads"];

/// A range of seeds, including both ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Seeds {
    first: u64,
    last: u64,
}

impl FromStr for Seeds {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let number = |text: &str| {
            text.trim().parse().map_err(|_| {
                format!(
                    "{text:?} is not a number, or is too large; give one seed, or a range such as 1..1000"
                )
            })
        };
        let (first, last) = match text.split_once("..") {
            Some((first, last)) => (number(first)?, number(last.trim_start_matches('='))?),
            None => (number(text)?, number(text)?),
        };
        if first > last {
            return Err(format!("the first seed, {first}, is greater than the last, {last}"));
        }
        Ok(Self { first, last })
    }
}

/// Runs `kv sim`.
pub(crate) fn run(args: &SimArgs) -> Result<(), Exit> {
    let plan = Plan {
        rounds: args.rounds,
        faults: args.faults.unwrap_or(Faults::ALL),
        nodes: args.nodes,
        per_second: args.ops,
        moves: args.moves,
        // Lets each seed also choose zones, weights, lower limits, and more kinds of requests and faults.
        varied: !args.plain,
        settings_every: args.settings_every.map(|interval| Micros(interval.as_micros() as u64)),
        ..Plan::default()
    };
    check_arguments(args)?;
    let check =
        |path| OutputFile::check(path, &REPORT).map_err(|exit| exit.also("no run was started"));
    let report_file = args.report.as_deref().map(check).transpose()?;
    if args.trace {
        return run_one(args, &plan);
    }

    let start = Instant::now();
    let bar = progress_bar(args.seeds);
    let mut totals = Totals::default();
    let ended = search::run(args, &plan, |progress| match progress {
        Progress::Finished { seed, report, message } => {
            totals.add(seed, &report);
            bar.inc(1);
            print(&bar, &message)
        }
        Progress::Panicked { seed, message } => {
            let line = if is_json() {
                json_line(&json!({ "type": "violation", "seed": seed, "reason": message }))
            } else {
                format!("seed {seed}: {message}\n")
            };
            totals.add_panic(seed, message);
            bar.inc(1);
            print(&bar, &line)
        }
        Progress::Details(message) => print(&bar, &message),
        Progress::Refused(reason) => Err(Exit::misuse(reason)),
        Progress::ThreadEnded | Progress::Signal(_) => Ok(()),
    });
    bar.finish_and_clear();

    // The report is written even if the search has failed, or was interrupted.
    let interrupted = if matches!(ended, Ok(None)) { None } else { Some(args.seeds) };
    let written = match report_file {
        Some(file) => file.write(totals.report(interrupted).as_bytes()),
        None => Ok(()),
    };
    let signal = ended?;

    // If both the result and the writing of the report are errors, the message names both.
    print_result(&totals, start.elapsed(), signal)
        .map_err(|exit| exit.and(written.as_ref().err()))?;
    written
}

/// Prints a message above the progress bar, unless it is empty.
fn print(bar: &ProgressBar, message: &str) -> Result<(), Exit> {
    if message.is_empty() { Ok(()) } else { bar.suspend(|| output(message.as_bytes())) }
}

/// Prints the result of the search, or returns it as an error with its exit code.
fn print_result(totals: &Totals, took: Duration, signal: Option<i32>) -> Result<(), Exit> {
    // With an empty text, `report` prints something only for `--json`.
    report(&totals.json(took, signal.is_some()), "")?;
    let summary = totals.summary(took);
    match (signal, totals.failed()) {
        (Some(signal), 0) => {
            Err(Exit::interrupted(signal, format!("interrupted: {summary}: no violation so far")))
        }
        (Some(signal), failed) => Err(Exit::interrupted(
            signal,
            format!("interrupted: {summary}: {failed} failed so far"),
        )),
        (None, 0) => match totals.undecided() {
            None if is_json() => Ok(()),
            None => output(format!("{summary}: no violation\n").as_bytes()),
            Some(undecided) => {
                Err(Exit::undecided(format!("{summary}: no violation, but {undecided}")))
            }
        },
        (None, failed) => Err(Exit::violation(format!(
            "{summary}: {failed} failed; repeat the command with --seeds SEED, and with --shrink to shrink that run or --trace to see its events"
        ))),
    }
}

/// Refuses options that the simulator would reject or that contradict each other, and paths that cannot be written.
fn check_arguments(args: &SimArgs) -> Result<(), Exit> {
    // This configuration is never run. It only lets the simulator check the numbers of nodes and operations.
    let default = SimConfig::default();
    let config = SimConfig {
        nodes: args.nodes.unwrap_or(default.nodes),
        workload: Workload { per_second: args.ops.unwrap_or(0), ..default.workload },
        ..default
    };
    config.check().map_err(|refused| Exit::misuse(refused.0))?;

    if args.trace && args.seeds.first != args.seeds.last {
        return Err(Exit::misuse("--trace works on one run; choose one seed with --seeds"));
    }

    let changes_settings = args.settings_every.is_some()
        || args.faults.is_none_or(|faults| faults.contains("settings"));
    if args.moves && !changes_settings {
        return Err(Exit::misuse(
            "--moves has no effect unless settings change; add settings to --faults, or use --settings-every",
        ));
    }

    // Checked first: hours of results must not be lost because a path cannot be written.
    if let Some(folder) = &args.save {
        let created = fs::create_dir_all(folder);
        let writable =
            created.and_then(|()| Ok(access(folder, Access::WRITE_OK | Access::EXEC_OK)?));
        writable.map_err(|error| {
            let folder = folder.display();
            Exit::misuse(format!("cannot write to {folder}: {error}; no run was started"))
        })?;
    }
    Ok(())
}

fn progress_bar(seeds: Seeds) -> ProgressBar {
    let bar = ProgressBar::new((seeds.last - seeds.first).saturating_add(1));
    let style =
        ProgressStyle::with_template("{wide_bar} {human_pos} of {human_len} seeds, {eta} left");
    bar.set_style(style.unwrap_or_else(|_| ProgressStyle::default_bar()));
    bar
}

/// Traces a single run, and then prints the verdict.
fn run_one(args: &SimArgs, plan: &Plan) -> Result<(), Exit> {
    let seed = args.seeds.first;
    let start = Instant::now();
    let trial = trial::of_seed(seed, plan).map_err(|refused| Exit::misuse(refused.0))?;
    replay::trace(&trial.run)?;

    let mut totals = Totals::default();
    totals.add(seed, &trial);
    let is_interrupted = false;
    let summary = totals.json(start.elapsed(), is_interrupted);
    let holds = trial.violation.is_none() && trial.undecided.is_none();
    report(&summary, if holds { "no violation\n" } else { "" })?;

    match (trial.violation, trial.undecided) {
        (Some(violation), _) => Err(Exit::violation(format!("seed {seed}: {violation}"))),
        (None, Some(reason)) => Err(Exit::undecided(format!("seed {seed} is undecided: {reason}"))),
        (None, None) => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn seeds_are_a_number_or_a_range() {
        let seeds = |first, last| Ok(Seeds { first, last });
        assert_eq!("7".parse(), seeds(7, 7));
        assert_eq!("1..10".parse(), seeds(1, 10));
        assert_eq!("1..=10".parse(), seeds(1, 10));
        for invalid in ["", "a", "1..", "..3", "5..4", "1...4", "-1"] {
            assert!(invalid.parse::<Seeds>().is_err(), "{invalid}");
        }
    }
}
