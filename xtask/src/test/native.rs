//! The areas that Cargo tests: `unit`, `core`, `sim`, `stage` and `nodes`.
//!
//! Every command selects the whole workspace and a test target. Any other selection would change the features of
//! the dependencies, and compile them again.

use std::process::Command;

use anyhow::{Result, ensure};

use super::artifacts::NodeTools;
use super::{Area, Artifacts, Selection, cores};
use crate::page::{self, Profile};
use crate::{shell, workspace};

/// The most tests of real nodes that run at once, however many cores there are. They share one disk.
const CLUSTERS_MAX: usize = 6;

/// How many tests of real nodes run at once on a machine with this many cores.
pub(super) fn clusters_at_once(cores: usize) -> usize {
    cores.min(CLUSTERS_MAX)
}

/// Builds the programs of these areas.
pub(super) fn build(areas: &[Area]) -> Result<()> {
    shell::step("build the native tests", "one build for all areas", || {
        let mut cargo = workspace::cargo();
        cargo.args(["build", "--workspace"]);
        for area in areas {
            match area {
                Area::Unit => cargo.arg("--tests"),
                Area::Core => cargo.arg("--test=core"),
                Area::Sim => cargo.arg("--test=sim"),
                Area::Stage => cargo.arg("--test=stage"),
                Area::Nodes | Area::Browser => cargo.args(["--test=nodes", "--bin=kv"]),
                Area::Wasm | Area::Page => continue,
            };
        }
        shell::run(&mut cargo)
    })
}

/// Runs the tests beside the code, the examples, and the code in comments.
pub(super) fn units(selection: &Selection<'_>, artifacts: &Artifacts<'_>) -> Result<()> {
    artifacts.programs()?;
    shell::step("run the unit tests", "with the examples", || {
        let tests = cargo_test(selection, &["--lib", "--bins", "--examples"])?;
        shell::run(&mut shell::in_background(&tests))?;
        if selection.filter.is_none() {
            shell::run(&mut shell::in_background(&cargo_test(selection, &["--doc"])?))?;
        }
        Ok(())
    })
}

/// Runs the tests in `kv-core/tests`.
pub(super) fn core(selection: &Selection<'_>, artifacts: &Artifacts<'_>) -> Result<()> {
    artifacts.programs()?;
    shell::step("test the core", "storage, Raft and protocols", || {
        shell::run(&mut shell::in_background(&cargo_test(selection, &["--test=core"])?))
    })
}

/// Runs the tests in `kv-sim/tests`.
pub(super) fn simulator(selection: &Selection<'_>, artifacts: &Artifacts<'_>) -> Result<()> {
    let targets: &[&str] = if selection.is_soak {
        &["--test=sim", "--profile=search"]
    } else {
        artifacts.programs()?;
        &["--test=sim"]
    };
    shell::step("test simulated clusters", "scripts, seeds and injected bugs", || {
        shell::run(&mut shell::in_background(&cargo_test(selection, targets)?))
    })
}

/// Runs the tests in `kv-stage/tests`.
pub(super) fn stage(selection: &Selection<'_>, artifacts: &Artifacts<'_>) -> Result<()> {
    artifacts.programs()?;
    shell::step("test the stage", "lessons, sliders and explanations", || {
        shell::run(&mut shell::in_background(&cargo_test(selection, &["--test=stage"])?))
    })
}

/// Runs the tests in `tests/tests`.
pub(super) fn nodes(selection: &Selection<'_>, artifacts: &Artifacts<'_>) -> Result<()> {
    let NodeTools { python, prometheus } = artifacts.node_tools()?;
    artifacts.programs()?;
    shell::step("test real nodes", "processes, files and the command line", || {
        let mut cargo = cargo_test(selection, &["--test=nodes"])?;
        cargo.env("KV_BIN", page::kv_path(Profile::Debug)?).env("KV_PYTHON", python);
        cargo.env("KV_PROMETHEUS", prometheus);
        shell::run(cargo.arg(format!("--test-threads={}", clusters_at_once(cores()))))
    })
}

/// The command that runs the selected tests of these targets. Further arguments go to the test programs.
///
/// Fails if the filter matches no test, which Cargo would report as a success.
fn cargo_test(selection: &Selection<'_>, targets: &[&str]) -> Result<Command> {
    let command = || {
        let mut cargo = workspace::cargo();
        cargo.args(["test", "--workspace", "--no-fail-fast"]).args(targets);
        cargo.arg("--").args(selection.filter).envs(selection.size());
        cargo
    };
    if let Some(filter) = selection.filter {
        let names = shell::output(command().args(["--list", "--format", "terse"]))?;
        ensure!(!names.is_empty(), "no test of this area has `{filter}` in its name");
    }
    Ok(command())
}
