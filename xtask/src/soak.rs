//! `cargo xtask soak`: what takes too long for every change. It runs all tests at their full size, an upgrade from the
//! earlier release, a long search in the simulator and the fuzzer, and then builds the published crates from their archives.

use anyhow::Result;
use clap::ValueEnum;
use clap::builder::{PossibleValue, PossibleValuesParser};

use crate::test::{Area, Selection};
use crate::{dist, setup, shell, sim, upgrade, workspace};

/// The areas that only this command has.
const UPGRADE: &str = "upgrade";
const SEARCH: &str = "search";
const FUZZ: &str = "fuzz";

/// Options of `cargo xtask soak`.
#[derive(clap::Args)]
pub(crate) struct Options {
    /// Run only this area
    #[arg(value_parser = areas())]
    area: Option<String>,
    /// Run only the tests whose names contain this text, or only this fuzz target
    filter: Option<String>,
    /// How long each fuzz target runs
    #[arg(long, default_value_t = 60, value_parser = clap::value_parser!(u64).range(1..))]
    fuzz_seconds: u64,
}

/// Runs one area or all of them.
pub(crate) fn run(options: &Options) -> Result<()> {
    let filter = options.filter.as_deref();
    let test = |areas: &[Area]| Selection { areas, filter, is_soak: true }.run();
    match options.area.as_deref() {
        None => {
            test(Area::value_variants())?;
            upgrade::run()?;
            sim::attack_clusters(sim::SEEDS)?;
            fuzz(None, options.fuzz_seconds)?;
            dist::package(false)
        }
        Some(UPGRADE) => upgrade::run(),
        Some(SEARCH) => sim::attack_clusters(sim::SEEDS).map(drop),
        Some(FUZZ) => fuzz(filter, options.fuzz_seconds),
        Some(name) => test(&[Area::from_str(name, false).map_err(anyhow::Error::msg)?]),
    }
}

fn areas() -> PossibleValuesParser {
    let fuzz = PossibleValue::new(FUZZ).help("The decoders of files, messages and share links");
    let search = PossibleValue::new(SEARCH).help("Attacks on 20,000 simulated clusters");
    let upgrade = PossibleValue::new(UPGRADE).help("A rolling upgrade from the earlier release");
    Area::value_variants()
        .iter()
        .filter_map(Area::to_possible_value)
        .chain([upgrade, search, fuzz])
        .into()
}

/// Runs one fuzz target, or each in turn.
fn fuzz(only: Option<&str>, seconds: u64) -> Result<()> {
    let program = setup::ensure_cargo_fuzz()?;
    let cargo_fuzz = || shell::command(&program, &workspace::root().join("kv-core"));
    let all = shell::output(cargo_fuzz().arg("list"))?;
    for target in only.unwrap_or(&all).lines() {
        shell::step(&format!("fuzz `{target}`"), "no input may cause a panic", || {
            let mut command = cargo_fuzz();
            // Sanitizers need a nightly compiler, and the core has no unsafe code for them to check.
            command.args(["run", "--sanitizer", "none", "--codegen-units", "16", target, "--"]);
            command.args(["-verbosity=0", "-print_funcs=0", "-print_final_stats=1"]);
            shell::run(command.arg(format!("-max_total_time={seconds}")))
        })?;
    }
    Ok(())
}
