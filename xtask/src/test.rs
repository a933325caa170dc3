//! `cargo xtask test`: runs the tests of all areas, but no more at once than the machine has cores for.
//!
//! Tests of real nodes and of the page have real time limits, and fail if they wait too long for the processor. So the
//! native programs are built first, on all cores. Then the areas share the cores ([`schedule`]). Each area has a log
//! in `target/test-logs`, which is printed if the area fails.

mod artifacts;
mod native;
mod schedule;
mod web;

use std::num::NonZero;
use std::path::Path;
use std::{fs, thread};

use anyhow::{Result, anyhow, ensure};
use clap::ValueEnum;

use crate::{shell, workspace};
use artifacts::Artifacts;
pub(crate) use web::playwright;

/// Options of `cargo xtask test`.
#[derive(clap::Args)]
pub(crate) struct Options {
    /// Test only this area
    area: Option<Area>,
    /// Run only the tests whose names contain this text
    filter: Option<String>,
}

/// A part of the tests that can run by itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Area {
    /// The unit tests and examples of all crates
    Unit,
    /// Storage, Raft and the protocols of the core
    Core,
    /// Simulated clusters, scripts, checkers and injected bugs
    Sim,
    /// Lessons, sliders, explanations and diagrams, without a browser
    Stage,
    /// Real nodes, real files and the command line
    Nodes,
    /// The core without std, and as WebAssembly in Chromium
    Wasm,
    /// The formatting, types and unit tests of the page
    Page,
    /// The built page in Chromium
    Browser,
}

impl Area {
    /// When the area starts. The longest come first, so that all cores are busy until the end. The other areas that
    /// need the page come long after `browser`, which builds it.
    fn turn(self) -> u8 {
        match self {
            Self::Nodes => 0,
            Self::Browser => 1,
            Self::Sim => 2,
            Self::Core => 3,
            Self::Wasm => 4,
            Self::Stage => 5,
            Self::Unit => 6,
            Self::Page => 7,
        }
    }

    /// How many of a machine's cores the area can keep busy.
    fn most_cores(self, cores: usize) -> usize {
        match self {
            // These tests mostly wait. On average, each uses a third of a core.
            Self::Nodes => native::clusters_at_once(cores).div_ceil(2),
            // Only their builds have more than one thread.
            Self::Browser | Self::Wasm | Self::Page => cores.div_ceil(4),
            Self::Unit | Self::Core | Self::Sim | Self::Stage => cores,
        }
    }
}

/// The tests to run.
pub(crate) struct Selection<'a> {
    pub(crate) areas: &'a [Area],
    /// A part of the names of the tests.
    pub(crate) filter: Option<&'a str>,
    /// Whether the tests run at their full size: all seeds, variants and data.
    pub(crate) is_soak: bool,
}

/// Runs the tests at their small size.
pub(crate) fn run(options: &Options) -> Result<()> {
    let areas = options.area.as_ref().map_or_else(Area::value_variants, std::slice::from_ref);
    Selection { areas, filter: options.filter.as_deref(), is_soak: false }.run()
}

impl Selection<'_> {
    /// Installs what is missing, and runs the tests. A failure in one area does not stop the others.
    pub(crate) fn run(&self) -> Result<()> {
        let artifacts = &Artifacts::new(self.areas);
        if let [area] = self.areas {
            return self.test(*area, artifacts);
        }
        let logs = &workspace::target_folder()?.join("test-logs");
        fs::create_dir_all(logs)?;
        artifacts.prepare();
        let cores = cores();
        println!("The areas share {cores} cores. Their output is in {}.", logs.display());
        let mut areas = self.areas.to_vec();
        areas.sort_by_key(|area| area.turn());
        let jobs = areas.into_iter().map(|area| (area, area.most_cores(cores)));
        let results = schedule::run(cores, jobs, |area, cores| {
            shell::limit_cores(cores);
            self.test_with_log(area, artifacts, logs)
        });
        let errors = results.into_iter().filter_map(Result::err);
        let failures: Vec<String> = errors.map(|error| format!("  {error:#}")).collect();
        let command = if self.is_soak { "soak" } else { "test" };
        ensure!(
            failures.is_empty(),
            "these areas failed; `cargo xtask {command} AREA` repeats one:\n{}",
            failures.join("\n")
        );
        Ok(())
    }

    /// Tests an area, and prints the totals from its log, or the whole log if it fails.
    fn test_with_log(&self, area: Area, artifacts: &Artifacts<'_>, logs: &Path) -> Result<()> {
        let name = format!("{area:?}").to_lowercase();
        let path = logs.join(format!("{name}.log"));
        shell::log_to(&path)?;
        let result = self.test(area, artifacts);
        let log = String::from_utf8_lossy(&fs::read(&path)?).into_owned();
        let shown: Vec<_> =
            log.lines().filter(|line| result.is_err() || is_notable(line)).collect();
        println!("--- {name}\n{}", shown.join("\n"));
        result.map_err(|error| anyhow!("{name}: {error:#}{}", panics(&log)))
    }

    fn test(&self, area: Area, artifacts: &Artifacts<'_>) -> Result<()> {
        ensure!(
            self.filter.is_none() || !matches!(area, Area::Wasm | Area::Page),
            "this area always runs as a whole; leave out the name of the test"
        );
        match area {
            Area::Unit => native::units(self, artifacts),
            Area::Core => native::core(self, artifacts),
            Area::Sim => native::simulator(self, artifacts),
            Area::Stage => native::stage(self, artifacts),
            Area::Nodes => native::nodes(self, artifacts),
            Area::Wasm => web::wasm(self, artifacts),
            Area::Page => web::page(artifacts),
            Area::Browser => web::browser(self, artifacts),
        }
    }

    /// The environment variable that tells tests to run at their full size, if they should.
    fn size(&self) -> Option<(&'static str, &'static str)> {
        self.is_soak.then_some(("KV_SOAK", "1"))
    }
}

/// How many cores this process may use.
fn cores() -> usize {
    thread::available_parallelism().map_or(1, NonZero::get)
}

/// The first panics in a log with their messages. They are repeated at the end, because CI services shorten long output.
fn panics(log: &str) -> String {
    let pairs = log.lines().zip(log.lines().skip(1));
    let panics = pairs.filter(|(line, _)| line.contains(" panicked at ")).take(5);
    panics.flat_map(|(place, message)| ["\n    ", place, "\n      ", message]).collect()
}

/// Whether a line of a log is the total of a test program that has tests, or a test's warning.
fn is_notable(line: &str) -> bool {
    let is_total = line.contains(" passed;") || line.contains(" passed (");
    is_total && !line.contains(" 0 passed") || line.starts_with("WARNING")
}
