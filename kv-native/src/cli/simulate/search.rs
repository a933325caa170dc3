//! The search of `kv sim`: runs seeds on several threads, to find a simulated run that violates a guarantee.
//!
//! A *seed* is the number that determines everything random in one run. Each thread takes the next seed, runs it, and
//! sends its `Progress` to the calling thread, which prints it. A failing run is described with a *share link*, a text
//! from which `kv replay` repeats the run, and is saved if `--save` names a folder.
//!
//! With `--shrink`, the thread that finds a failing run also *shrinks* it, while the others continue: it tries ever
//! simpler variants of the run, called *trials*, and keeps the simplest that still fails.

use std::fmt::Write as _;
use std::num::NonZero;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc::{self, Receiver, RecvError, SyncSender};
use std::{fs, process, thread};

use kv_sim::shrink::Shrinking;
use kv_sim::trial::{self, Plan, Report};
use kv_sim::{scenario, share_link};
use serde_json::json;
use tokio::runtime::Builder;
use tokio::signal::unix::{SignalKind, signal};

use super::SimArgs;
use crate::cli::files::{FileKind, OutputFile, PUBLIC};
use crate::cli::{Exit, is_json, json_line, replay};

/// The files of `--save`. Each begins with comments.
const LINK: FileKind = FileKind {
    name: "a share link",
    mode: PUBLIC,
    may_replace: |text| {
        let lines: Vec<&str> = text.lines().filter(|line| !line.starts_with('#')).collect();
        matches!(lines[..], [link] if share_link::decode(link).is_ok())
    },
};
const SCRIPT: FileKind = FileKind {
    name: "a script",
    mode: PUBLIC,
    may_replace: |text| {
        let first_command = text.lines().find(|line| !line.starts_with('#'));
        first_command.is_some_and(|line| line.starts_with("begin ")) && text.contains("\n---")
    },
};

/// What the threads report.
pub(super) enum Progress {
    /// A seed was run. If the run failed, `message` says why; otherwise it is empty.
    Finished { seed: u64, report: Box<Report>, message: String },
    /// The simulator panicked during this seed.
    Panicked { seed: u64, message: String },
    /// The description of a failing run after it was shrunk.
    Details(String),
    /// The plan was refused, for this reason.
    Refused(String),
    /// A thread has no more seeds to run.
    ThreadEnded,
    /// This signal asks the search to stop.
    Signal(i32),
}

/// What all threads share.
struct Search {
    args: SimArgs,
    plan: Plan,
    /// The number of seeds started so far.
    started: AtomicU64,
    /// Set by the first failing seed, if `--first` was given.
    stop: AtomicBool,
}

/// The most trials spent on shrinking one run.
const SHRINK_TRIALS_MAX: u64 = 2_000;

/// Runs all seeds and passes each report to `handle`, in any order. Returns the signal that ended the
/// search, if one did; threads may then continue until the process ends.
pub(super) fn run(
    args: &SimArgs,
    plan: &Plan,
    handle: impl FnMut(Progress) -> Result<(), Exit>,
) -> Result<Option<i32>, Exit> {
    let cores = || thread::available_parallelism().map_or(1, NonZero::get);
    let threads = args.threads.map_or_else(cores, usize::from);
    let (sender, receiver) = mpsc::sync_channel(threads * 4);
    watch_signals(sender.clone())?;
    start(threads, args, plan, &sender)?;
    receive(threads, &receiver, handle)
}

/// Starts `threads` threads that run seeds.
fn start(
    threads: usize,
    args: &SimArgs,
    plan: &Plan,
    sender: &SyncSender<Progress>,
) -> Result<(), Exit> {
    let search = Arc::new(Search {
        args: args.clone(),
        plan: plan.clone(),
        started: AtomicU64::new(0),
        stop: AtomicBool::new(false),
    });

    for _ in 0..threads {
        let search = Arc::clone(&search);
        let sender = sender.clone();
        let spawned = thread::Builder::new().spawn(move || search.work(&sender));
        spawned.map_err(|error| {
            Exit::misuse(format!("cannot start a thread: {error}; use fewer with --threads"))
        })?;
    }
    Ok(())
}

/// Passes reports to `handle` until all threads have ended or a signal arrives.
fn receive(
    threads: usize,
    receiver: &Receiver<Progress>,
    mut handle: impl FnMut(Progress) -> Result<(), Exit>,
) -> Result<Option<i32>, Exit> {
    let mut running_threads = threads;
    while running_threads > 0 {
        match receiver.recv() {
            Ok(Progress::ThreadEnded) => running_threads -= 1,
            Ok(Progress::Signal(number)) => return Ok(Some(number)),
            Ok(progress) => handle(progress)?,
            Err(RecvError) => break,
        }
    }
    Ok(None)
}

/// Reports the first SIGINT or SIGTERM. A second one ends the process at once, because the receiver may be
/// blocked by a slow reader of the output.
fn watch_signals(sender: SyncSender<Progress>) -> Result<(), Exit> {
    let failed = |error| Exit::misuse(format!("cannot handle signals: {error}"));
    let runtime = Builder::new_current_thread().enable_io().build().map_err(failed)?;

    // Signals can be registered only inside a runtime.
    let in_runtime = runtime.enter();
    let mut interrupt = signal(SignalKind::interrupt()).map_err(failed)?;
    let mut terminate = signal(SignalKind::terminate()).map_err(failed)?;
    drop(in_runtime);

    let listen = async move {
        let mut is_second = false;
        loop {
            let number = tokio::select! {
                _ = interrupt.recv() => SignalKind::interrupt().as_raw_value(),
                _ = terminate.recv() => SignalKind::terminate().as_raw_value(),
            };
            if is_second {
                // By convention, a process that a signal ends has this exit code.
                process::exit(128 + number);
            }
            is_second = true;

            // The channel may be full. Another thread waits for room, so that this loop can notice a second signal.
            let sender = sender.clone();
            drop(tokio::task::spawn_blocking(move || sender.send(Progress::Signal(number))));
        }
    };

    let spawned = thread::Builder::new().spawn(move || runtime.block_on(listen));
    spawned.map(drop).map_err(failed)
}

impl Search {
    /// Runs seeds on this thread, until none are left or the receiver has been closed.
    fn work(&self, sender: &SyncSender<Progress>) {
        while let Some(seed) = self.next_seed() {
            let is_receiver_listening =
                catch_panic(|| self.run_seed(seed, sender)).unwrap_or_else(|message| {
                    self.stop_if_first();
                    sender.send(Progress::Panicked { seed, message }).is_ok()
                });
            if !is_receiver_listening {
                return;
            }
        }
        drop(sender.send(Progress::ThreadEnded));
    }

    fn next_seed(&self) -> Option<u64> {
        let seeds = self.args.seeds;
        if self.stop.load(Ordering::Relaxed) {
            return None;
        }
        let seed = seeds.first.checked_add(self.started.fetch_add(1, Ordering::Relaxed))?;
        (seed <= seeds.last).then_some(seed)
    }

    /// Runs a seed. Returns false if the receiver has been closed.
    fn run_seed(&self, seed: u64, sender: &SyncSender<Progress>) -> bool {
        let report = match trial::of_seed(seed, &self.plan) {
            Ok(report) => report,
            Err(refused) => return sender.send(Progress::Refused(refused.0)).is_ok(),
        };
        let Some(violation) = &report.violation else {
            let finished =
                Progress::Finished { seed, report: Box::new(report), message: String::new() };
            return sender.send(finished).is_ok();
        };

        // Reported and saved at once, because shrinking may take minutes.
        let message = self.save_and_describe(
            "violation",
            seed,
            &report,
            format!("seed {seed}: {violation}\n"),
        );
        // With `--first`, only the seed that has stopped the search is shrunk.
        let was_stopped = self.stop_if_first();
        let shrinking =
            if self.args.shrink && !was_stopped { Shrinking::new(report.clone()) } else { None };
        if sender.send(Progress::Finished { seed, report: Box::new(report), message }).is_err() {
            return false;
        }

        let Some(shrinking) = shrinking else { return true };
        let details = self.shrink(seed, shrinking);
        sender.send(Progress::Details(details)).is_ok()
    }

    /// With `--first`, stops the search. Returns whether another seed had already stopped it.
    fn stop_if_first(&self) -> bool {
        self.args.first && self.stop.swap(true, Ordering::Relaxed)
    }

    /// Shrinks a failing run, and describes the result.
    fn shrink(&self, seed: u64, mut shrinking: Shrinking) -> String {
        while !shrinking.is_done() && shrinking.trials() < SHRINK_TRIALS_MAX {
            shrinking.step();
        }

        let report = shrinking.best();
        let trials = shrinking.trials();
        let mut message = format!("seed {seed}, shrunk in {trials} trials");
        if let Some(violation) = &report.violation {
            let _ = write!(message, ": {violation}");
        }
        message.push('\n');
        for line in scenario::of(report).unwrap_or_default().lines() {
            let _ = writeln!(message, "    {line}");
        }
        self.save_and_describe("shrunk", seed, report, message)
    }

    /// Saves a run if `--save` names a folder, and returns what to print about the run.
    ///
    /// That is `text`, followed by the share link and the name of the file. With `--json`, it is instead one line of
    /// JSON whose `type` is `kind`.
    fn save_and_describe(
        &self,
        kind: &str,
        seed: u64,
        report: &Report,
        mut text: String,
    ) -> String {
        let link = share_link::share(&report.run).ok().map(|link| format!("#run={link}"));
        let saved = match &self.args.save {
            Some(folder) if link.is_some() => Some(save(folder, seed, report)),
            _ => None,
        };

        if is_json() {
            return json_line(&json!({
                "type": kind,
                "seed": seed,
                "reason": report.violation.as_ref().map(ToString::to_string),
                "link": link,
                "file": saved.as_ref().and_then(|saved| saved.as_ref().ok()).map(|file| file.to_string_lossy()),
                "save_error": saved.as_ref().and_then(|saved| saved.as_ref().err()),
            }));
        }

        let _ = match link {
            Some(link) => writeln!(text, "  link {link}"),
            None => writeln!(
                text,
                "  the run is too long for a link, and was not saved; repeat it with --seeds {seed}"
            ),
        };
        if let Some(saved) = saved {
            let _ = match saved {
                Ok(file) => writeln!(text, "  saved as {}", file.display()),
                Err(error) => writeln!(text, "  not saved: {error}; copy the link instead"),
            };
        }
        text
    }
}

/// Runs `work`, and turns a panic into an error message.
fn catch_panic<T>(work: impl FnOnce() -> T) -> Result<T, String> {
    catch_unwind(AssertUnwindSafe(work)).map_err(|panic| {
        let reason = panic.downcast_ref::<String>().map(String::as_str);
        let reason = reason.or_else(|| panic.downcast_ref().copied()).unwrap_or("unknown reason");
        format!("the simulator panicked: {reason}")
    })
}

/// Writes a run to a file: the violation and the schedule as comments, then the share link. If the run can
/// be written as a script for the test suite, the script goes to a second file. Returns the first file.
fn save(folder: &Path, seed: u64, report: &Report) -> Result<PathBuf, String> {
    let mut text = String::new();
    if let Some(violation) = &report.violation {
        let _ = writeln!(text, "# {violation}");
    }
    for line in replay::schedule_lines(&report.schedule) {
        let _ = writeln!(text, "# {line}");
    }
    let _ = writeln!(text, "{}", share_link::encode(&report.run));

    fs::create_dir_all(folder)
        .map_err(|error| format!("cannot write to {}: {error}", folder.display()))?;
    let write = |path: &Path, kind, text: &str| {
        let written = OutputFile::check(path, kind).and_then(|file| file.write(text.as_bytes()));
        written.map_err(|exit| exit.message().to_owned())
    };
    let file = folder.join(format!("seed-{seed}.link"));
    write(&file, &LINK, &text)?;
    if let Some(script) = scenario::of(report) {
        write(&folder.join(format!("seed-{seed}.script")), &SCRIPT, &script)?;
    }
    Ok(file)
}

#[cfg(test)]
mod tests {
    use clap::Parser;
    use kv_core::model::settings::Setting;
    use kv_sim::checker::Property;
    use kv_sim::trial::Requirements;

    use super::*;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        args: SimArgs,
    }

    /// A plan with quorums of one, so that reads may miss writes.
    fn failing_plan() -> Plan {
        let settings = vec![(Setting::ReadQuorum, 1), (Setting::WriteQuorum, 1)];
        let requirements = Requirements { properties: vec![Property::Latest], recovers: false };
        Plan {
            rounds: 20,
            nodes: Some(5),
            settings: Some(settings),
            requirements,
            ..Plan::default()
        }
    }

    /// What a search with two threads reports.
    fn search(plan: &Plan, arguments: &[&str]) -> Vec<Progress> {
        let Line { args } = Line::parse_from([&["sim"], arguments].concat());
        let (sender, receiver) = mpsc::sync_channel(8);
        start(2, &args, plan, &sender).unwrap();
        let mut all = Vec::new();
        let signal = receive(2, &receiver, |progress| {
            all.push(progress);
            Ok(())
        });
        assert_eq!(signal.unwrap(), None);
        all
    }

    #[test]
    #[ignore = "slow"]
    fn a_failing_run_is_reported_and_saved_before_it_is_shrunk() {
        let folder = tempfile::tempdir().unwrap();
        let save = folder.path().to_str().unwrap();
        let all = search(&failing_plan(), &["--seeds", "0..9", "--shrink", "--save", save]);
        let mut failed = Vec::new();
        let mut finished = 0;
        let mut shrunk = 0;
        for progress in all {
            match progress {
                Progress::Finished { seed, report, message } => {
                    let fails = message.starts_with(&format!("seed {seed}: "));
                    assert_eq!(fails, report.violation.is_some(), "{message}");
                    if fails {
                        let file = format!("  saved as {save}/seed-{seed}.link\n");
                        assert!(message.contains("\n  link #run=") && message.ends_with(&file));
                        failed.push(seed);
                    }
                    finished += 1;
                }
                Progress::Details(message) => {
                    let is_about =
                        |seed: &u64| message.starts_with(&format!("seed {seed}, shrunk in "));
                    let index = failed.iter().position(is_about).expect("it was reported before");
                    let seed = failed.swap_remove(index);
                    assert!(message.contains("    begin nodes="), "{message}");
                    let saved = fs::read_to_string(folder.path().join(format!("seed-{seed}.link")));
                    let link = message.lines().rev().nth(1).unwrap().replace("  link #run=", "");
                    assert!(saved.unwrap().ends_with(&format!("{link}\n")), "{message}");
                    shrunk += 1;
                }
                _ => panic!("unexpected progress"),
            }
        }
        assert!(finished == 10 && shrunk > 0 && failed.is_empty(), "{finished}, {failed:?}");
    }

    #[test]
    #[ignore = "slow"]
    fn the_option_first_stops_at_the_first_failing_seed() {
        let all = search(&failing_plan(), &["--seeds", "0..9999", "--first"]);
        assert!(all.len() < 100, "{} seeds were run", all.len());
        let fails = |progress: &Progress| {
            let Progress::Finished { report, .. } = progress else { return false };
            report.violation.is_some()
        };
        assert!(all.iter().any(fails));
    }

    #[test]
    #[ignore = "slow"]
    fn a_failing_run_that_cannot_be_saved_is_reported_with_its_link() {
        let all = search(&failing_plan(), &["--seeds", "0..9", "--save", "/dev/null/runs"]);
        let messages = all.iter().filter_map(|progress| match progress {
            Progress::Finished { message, .. } if !message.is_empty() => Some(message),
            _ => None,
        });
        let messages: Vec<_> = messages.collect();
        assert!(!messages.is_empty());
        let has_link =
            |text: &&String| text.contains("  link #run=") && text.contains("  not saved: ");
        assert!(messages.iter().all(has_link), "{messages:?}");
    }

    #[test]
    fn a_panic_of_the_simulator_counts_as_a_failed_run() {
        assert_eq!(catch_panic(|| 7), Ok(7));
        let panicked = catch_panic::<()>(|| panic!("at {}", 3));
        assert_eq!(panicked, Err(String::from("the simulator panicked: at 3")));
        let mut totals = crate::cli::simulate::Totals::default();
        totals.add_panic(9, panicked.unwrap_err());
        assert_eq!(totals.failed(), 1);
        assert!(totals.report(None).contains("- seed 9: the simulator panicked: at 3\n"));
    }
}
