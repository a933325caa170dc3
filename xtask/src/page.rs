//! Builds the three artifacts: the WASM package, the page, and the `kv` binary.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread;

use anyhow::Result;
use wasm_bindgen_cli_support::Bindgen;

use crate::setup::{self, Browser, Wasm};
use crate::{shell, test, workspace};

/// The Cargo profile to build `kv` with.
#[derive(Clone, Copy)]
pub(crate) enum Profile {
    /// Fast to build. Used for tests.
    Debug,
    /// Optimized a little, so that it builds soon. Used for `cargo xtask play`.
    Play,
    /// Runs the simulator fast, with assertions and overflow checks. Used for long searches.
    Search,
    /// Fast to run. Used for benchmarks.
    Release,
}

/// How much work goes into making the page small. It behaves the same either way.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Effort {
    /// For a browser on this machine.
    Quick,
    /// With link-time optimization, wasm-opt and the best compression.
    Full,
}

/// Builds the page, and runs a script of `tests/browser` that uses it in Chromium.
pub(crate) fn drive(script: &str, step: &str, why: &str) -> Result<()> {
    let (browser, page) = (Browser::ensure()?, build(Effort::Full)?);
    shell::step(step, why, || shell::run(test::playwright(&browser, &page)?.args(["run", script])))
}

/// The folder of the WASM package.
pub(crate) fn package_folder() -> PathBuf {
    workspace::root().join("kv-wasm/pkg")
}

/// Takes the steps of wasm-pack without it, because compiling it takes longer than they do. The package is the
/// same, except for the files that publish it with npm.
fn package(wasm: &Wasm, effort: Effort) -> Result<()> {
    let mut cargo = wasm.command("cargo")?;
    cargo.args(["build", "--package", "kv-wasm", "--lib", "--target", "wasm32-unknown-unknown"]);
    let profile = match effort {
        Effort::Quick => "play",
        Effort::Full => {
            setup::as_in_page(&mut cargo);
            "release"
        }
    };
    shell::run(cargo.args(["--profile", profile]))?;
    let built = workspace::wasm_target_folder()?
        .join(format!("wasm32-unknown-unknown/{profile}/kv_wasm.wasm"));
    Bindgen::new()
        .input_path(built)
        .web(true)?
        .typescript(true)
        .omit_default_module_path(false)
        .generate(package_folder())?;
    if effort == Effort::Quick {
        return Ok(());
    }
    let module = package_folder().join("kv_wasm_bg.wasm");
    let mut optimize = wasm.command("wasm-opt")?;
    optimize.arg(&module).arg("--output").arg(&module).args(workspace::wasm_opt_options()?);
    shell::run(&mut optimize)
}

/// Builds the WASM package into `kv-wasm/pkg` and the page into `web/dist`, and returns the latter.
pub(crate) fn build(effort: Effort) -> Result<PathBuf> {
    setup::check_node()?;
    let wasm = Wasm::ensure()?;
    thread::scope(|scope| {
        let npm = scope.spawn(|| setup::install_packages("web"));
        shell::step(
            "build the WASM package",
            "the page runs the simulator as WebAssembly",
            || package(&wasm, effort),
        )?;
        npm.join().expect("installing packages does not panic")
    })?;
    shell::step("build the page", "static files for any web server", || {
        let mode = if effort == Effort::Quick { "quick" } else { "production" };
        shell::run(workspace::npm("web").args(["run", "build", "--", "--mode", mode]))
    })?;
    Ok(workspace::root().join("web/dist"))
}

/// Like [`build`], but without Node.js it only says what is missing.
pub(crate) fn build_if_possible(effort: Effort) -> Result<Option<PathBuf>> {
    if let Err(error) = setup::check_node() {
        eprintln!("warning: kv will work, but have no page: {error}");
        return Ok(None);
    }
    build(effort).map(Some)
}

/// `cargo xtask page`: builds the page and exports it to a folder.
pub(crate) fn export(folder: &Path) -> Result<()> {
    let folder = std::path::absolute(folder)?;
    build(Effort::Full)?;
    shell::step("export the page", "earlier releases stay below core/", || {
        shell::run(workspace::npm("web").args(["run", "--silent", "export", "--"]).arg(&folder))
    })
}

/// Builds `kv` and returns its path.
pub(crate) fn kv(profile: Profile) -> Result<PathBuf> {
    shell::step("build kv", "the server and its command-line client", || {
        shell::run(&mut build_kv(profile))
    })?;
    kv_path(profile)
}

pub(crate) fn build_kv(profile: Profile) -> Command {
    let mut cargo = workspace::cargo();
    cargo.args(["build", "--bin=kv"]).args(match profile {
        // The soak of the simulator selects the same, so the two share their build of the core.
        Profile::Search => ["--workspace", "--test=sim"],
        Profile::Debug | Profile::Play | Profile::Release => ["--package", "kv-native"],
    });
    let name = match profile {
        Profile::Debug => "dev",
        Profile::Play => "play",
        Profile::Search => "search",
        Profile::Release => "release",
    };
    cargo.args(["--profile", name]);
    cargo
}

/// Where Cargo puts `kv`.
pub(crate) fn kv_path(profile: Profile) -> Result<PathBuf> {
    let folder = match profile {
        Profile::Debug => "debug/kv",
        Profile::Play => "play/kv",
        Profile::Search => "search/kv",
        Profile::Release => "release/kv",
    };
    Ok(workspace::target_folder()?.join(folder))
}
