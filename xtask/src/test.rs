//! `cargo xtask test`: installs the missing tools, builds everything, and only then runs the tests.
//!
//! An *area* is a part of the tests that can run alone, such as `core` or `browser`. A *tier* says how thorough a run
//! is: quick, full, or that of `cargo xtask soak`. `native.rs` and `web.rs` know the commands of each area, and this
//! file runs them.
//!
//! Areas that wait for real timers can fail on a busy processor, so they run one after the other. The other areas only
//! compute. They run meanwhile on a second thread, and on the first one too once it is free. In the full and soak tiers
//! they compute for long, so they get a low priority. If several areas run, each has a log in `target/test-logs`, which
//! is printed if the area fails.

mod area;
mod native;
mod summary;
mod web;

use std::fs;
use std::iter;
use std::path::Path;
use std::process::Command;
use std::sync::Mutex;
use std::time::Instant;

use anyhow::{Result, ensure};
use clap::ValueEnum;

use crate::{page, shell, workspace};
pub(crate) use area::{Area, Tier};
use summary::Outcome;

/// Options of `cargo xtask test`.
#[derive(clap::Args)]
pub(crate) struct Options {
    /// Test only this area
    area: Option<Area>,
    /// Run only the tests whose names contain this text
    filter: Option<String>,
    /// Also run the slow tests, and those that need Python, Prometheus, namespaces or wasm-pack
    #[arg(long)]
    full: bool,
}

/// The tests to run.
pub(crate) struct Selection<'a> {
    pub(crate) areas: &'a [Area],
    /// A part of the names of the tests.
    pub(crate) filter: Option<&'a str>,
    pub(crate) tier: Tier,
}

/// Runs the quick tier or the full one.
pub(crate) fn run(options: &Options) -> Result<()> {
    let areas = match &options.area {
        Some(area) => std::slice::from_ref(area),
        None => Area::value_variants(),
    };
    let tier = if options.full { Tier::Full } else { Tier::Quick };
    Selection { areas, filter: options.filter.as_deref(), tier }.run()
}

impl Selection<'_> {
    /// Installs what is missing, and runs the tests. A failure in one area does not stop the others.
    pub(crate) fn run(&self) -> Result<()> {
        ensure!(
            self.filter.is_none() || !self.has(&[Area::Wasm, Area::Page, Area::Js]),
            "this area always runs as a whole; leave out the name of the test"
        );

        let began = Instant::now();
        self.prepare()?;
        // A single area prints straight to the terminal, and needs no summary.
        if let [area] = self.areas {
            return self.test(*area);
        }
        let build_time = began.elapsed();

        let logs = &workspace::target_folder()?.join("test-logs");
        fs::create_dir_all(logs)?;
        println!("The output of the tests is in {}.", logs.display());

        let outcomes = on_two_threads(self.areas, |area| self.test_with_log(area, logs));

        print!("\n{}", summary::table(&outcomes, self.tier, build_time, began.elapsed()));
        let failures: Vec<String> = outcomes.iter().filter_map(Outcome::failure).collect();
        ensure!(
            failures.is_empty(),
            "these areas failed; `cargo xtask {} AREA` repeats one:\n{}",
            self.tier.command(),
            failures.join("\n")
        );
        Ok(())
    }

    /// Whether any of these areas is selected.
    fn has(&self, areas: &[Area]) -> bool {
        areas.iter().any(|area| self.areas.contains(area))
    }

    /// Whether a selected test uses the JavaScript client.
    ///
    /// Beyond the quick tier, `nodes` does too: it runs the same scenarios with each client library.
    fn needs_javascript_client(&self) -> bool {
        let has_scenarios = self.has(&[Area::Nodes]) && self.tier != Tier::Quick;
        has_scenarios || self.has(&[Area::Js, Area::Browser])
    }

    /// Installs the tools and builds the programs that the selected tests need.
    pub(crate) fn prepare(&self) -> Result<()> {
        // Installing comes before the long builds, because it may ask the user a question, or fail.
        native::install(self)?;

        let needs_page = self.has(&[Area::Wasm, Area::Page]) || self.needs_javascript_client();
        if !needs_page {
            return native::build(self);
        }

        web::install(self)?;
        page::build_beside(self.tier.optimization(), || native::build(self), || web::build(self))
    }

    /// Tests an area with its output in a file of the folder `logs`, and then prints the important lines.
    fn test_with_log(&self, area: Area, logs: &Path) -> Outcome {
        let path = logs.join(format!("{area}.log"));
        let began = Instant::now();
        let result = shell::with_log(&path, || self.test(area));

        let log = String::from_utf8_lossy(&fs::read(&path).unwrap_or_default()).into_owned();
        let outcome = Outcome::new(area, began.elapsed(), result, log);
        print!("{}", outcome.excerpt());
        outcome
    }

    /// Runs all commands of an area, even after one has failed, and returns the first error.
    pub(crate) fn test(&self, area: Area) -> Result<()> {
        let commands = match area {
            Area::Wasm => vec![web::wasm(self.tier)?],
            Area::Page => vec![web::page()],
            Area::Js => vec![web::javascript()],
            Area::Browser => vec![web::browser(self)?],
            _ => native::commands(self, area)?,
        };

        shell::step(&format!("test {area}"), &area.subject(), || {
            let mut result = Ok(());
            for command in commands {
                let outcome = self.run_command(area, command);
                // `and` keeps the earlier error.
                result = result.and(outcome);
            }
            result
        })
    }

    /// Runs one command of an area, with the variables and the priority that this selection calls for.
    fn run_command(&self, area: Area, mut command: Command) -> Result<()> {
        let has_several_areas = self.areas.len() > 1;

        // In the soak tier, this sets `KV_SOAK`, which tells the tests to run at their full size.
        command.envs(self.tier.size_variable());
        if has_several_areas {
            // The summary parses the numbers of tests from the log, so the log must be free of colour codes.
            command.env("NO_COLOR", "1");
        }

        // Long computations must not delay the tests that wait for real timers.
        if has_several_areas && self.tier != Tier::Quick && !area.uses_clocks() {
            command = shell::in_background(&command);
        }
        shell::run(&mut command)
    }
}

/// Calls `test` once for each area, and returns all results.
///
/// One thread takes the areas that use clocks, so that no two of them run at once. Each other area goes to the thread
/// that is free first.
fn on_two_threads<T: Send>(areas: &[Area], test: impl Fn(Area) -> T + Sync) -> Vec<T> {
    let with_clocks = areas.iter().copied().filter(|area| area.uses_clocks());
    let computing = Mutex::new(areas.iter().copied().filter(|area| !area.uses_clocks()));
    let next_computing = || computing.lock().expect("taking an area cannot panic").next();

    let (mut results, others): (Vec<T>, Vec<T>) = shell::side_by_side(
        || iter::from_fn(next_computing).map(&test).collect(),
        || with_clocks.chain(iter::from_fn(next_computing)).map(&test).collect(),
    );
    results.extend(others);
    results
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_long_area_does_not_hold_up_the_next_once_those_with_clocks_have_ended() {
        let (sender, receiver) = mpsc::channel();
        let receiver = Mutex::new(receiver);

        // `core` ends only after `sim`, so the two must run on different threads.
        let mut tested = on_two_threads(&[Area::Core, Area::Sim, Area::Nodes], |area| {
            match area {
                Area::Core => {
                    receiver.lock().unwrap().recv_timeout(Duration::from_mins(1)).unwrap();
                }
                Area::Sim => sender.send(()).unwrap(),
                _ => {}
            }
            area.to_string()
        });

        tested.sort();
        assert_eq!(tested, ["core", "nodes", "sim"]);
    }
}
