//! The test areas that Cargo runs: `unit`, `core`, `sim`, `stage` and `nodes`.
//!
//! For the selected areas, `test.rs` calls `install`, then `build`, and then runs the `commands` of each area. `unit`
//! has the tests inside all crates. Each other area is one test target of the same name. Slow tests are marked as
//! ignored, so the *quick* tier leaves them out, and the higher tiers pass `--include-ignored`.
//!
//! Every command selects the whole workspace and a test target. Any other selection would change the features of
//! the dependencies, and compile them again.

use std::num::NonZero;
use std::process::Command;
use std::thread;

use anyhow::{Result, ensure};

use super::{Area, Selection, Tier};
use crate::page::{self, Profile};
use crate::{lint, protobuf, setup, shell, workspace};

/// The most tests of real nodes that run at once, however many cores there are, because they share one disk.
const CLUSTERS_MAX: usize = 6;
/// The targets of `unit`. Optimizing them would take longer than their tests do, so they are always debug builds.
///
/// Of the programs, only xtask has tests of its own. The others keep their code in libraries.
const UNITS: [&str; 3] = ["--lib", "--bin=xtask", "--examples"];

/// Installs the programs that the tests run besides `kv`.
pub(super) fn install(selection: &Selection<'_>) -> Result<()> {
    // A slow test of xtask runs the linters.
    if selection.has(&[Area::Unit]) && selection.tier != Tier::Quick {
        lint::install()?;
    }

    if selection.has(&[Area::Nodes]) {
        setup::ensure_program("curl", "tests follow the manual")?;
        if selection.tier != Tier::Quick {
            setup::check_namespaces()?;
            setup::ensure_system_tools()?;
            setup::ensure_python()?;
            setup::ensure_prometheus()?;
        }
    }
    Ok(())
}

/// Builds the native programs of the selected areas.
pub(super) fn build(selection: &Selection<'_>) -> Result<()> {
    let is_quick = selection.tier == Tier::Quick;

    let mut targets = Vec::new();
    for area in selection.areas {
        targets.extend_from_slice(match area {
            // The quick tier builds all areas with the debug profile, so the unit tests can join the common build.
            Area::Unit if is_quick && selection.areas.len() > 1 => &["--tests"],
            Area::Core => &["--test=core"],
            Area::Sim => &["--test=sim"],
            Area::Stage => &["--test=stage"],
            Area::Nodes => &["--test=nodes", "--bin=kv"],
            Area::Browser => &["--bin=kv"],
            Area::Unit | Area::Wasm | Area::Page | Area::Js => &[],
        });
    }
    if !targets.is_empty() {
        shell::step("build the native tests", "one build for all areas", || {
            shell::run(cargo("build", selection.tier.profile()).args(targets))
        })?;
    }

    // The unit tests are debug builds in every tier, so the build above may not have covered them.
    if selection.has(&[Area::Unit]) {
        shell::run(cargo("test", Profile::Debug).args(UNITS).arg("--no-run"))?;
        if !is_quick {
            protobuf::check()?;
        }
    }
    Ok(())
}

/// The commands that run the selected tests of an area.
pub(super) fn commands(selection: &Selection<'_>, area: Area) -> Result<Vec<Command>> {
    let &Selection { tier, filter, .. } = selection;
    let profile = if area == Area::Unit { Profile::Debug } else { tier.profile() };
    let test = |options: &[&str]| {
        let mut command = cargo("test", profile);
        match area {
            Area::Unit => command.args(UNITS),
            _ => command.arg(format!("--test={area}")),
        };
        command.args(["--no-fail-fast", "--"]).args(filter).args(options);
        command
    };

    // Cargo would report a success if no test runs.
    if let Some(filter) = filter {
        let all = shell::output(&mut test(&["--list", "--format=terse"]))?;
        ensure!(!all.is_empty(), "no test of this area has `{filter}` in its name");

        // If both lists are equal, every matching test is slow.
        let slow = shell::output(&mut test(&["--list", "--format=terse", "--ignored"]))?;
        ensure!(
            tier != Tier::Quick || all != slow,
            "no quick test has `{filter}` in its name; add --full"
        );
    }

    let mut tests = if tier == Tier::Quick { test(&[]) } else { test(&["--include-ignored"]) };
    if area == Area::Nodes {
        configure_for_nodes(&mut tests, tier)?;
    }
    let mut commands = vec![tests];

    if area == Area::Unit && filter.is_none() {
        let mut doc_tests = cargo("test", Profile::Debug);
        doc_tests.arg("--doc");
        commands.push(doc_tests);
    }
    Ok(commands)
}

/// Tells the tests of real nodes how many may run at once, and where their programs are.
fn configure_for_nodes(command: &mut Command, tier: Tier) -> Result<()> {
    // These tests wait for about half of their time, so there can be more of them than cores.
    let clusters = thread::available_parallelism().map_or(1, NonZero::get) + 1;
    command.arg(format!("--test-threads={}", clusters.min(CLUSTERS_MAX)));

    command.env("KV_BIN", page::kv_path(tier.profile())?);
    if tier != Tier::Quick {
        command.env("KV_PYTHON", setup::ensure_python()?);
        command.env("KV_PROMETHEUS", setup::ensure_prometheus()?);
    }
    Ok(())
}

fn cargo(command: &str, profile: Profile) -> Command {
    let mut cargo = workspace::cargo();
    cargo.args([command, "--workspace", profile.option()]);
    cargo
}
