//! Builds the three artifacts: the WASM package, the page, and the `kv` binary.

use std::path::{Path, PathBuf};
use std::process::Command;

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

/// Builds the WASM package into `kv-wasm/pkg`, and the one with the weakened core into `kv-wasm/pkg-weakened`.
pub(crate) fn package(wasm: &Wasm) -> Result<()> {
    shell::step("build the WASM package", "the page runs the simulator as WebAssembly", || {
        package_directly(wasm, "release", "", &package_folder(), "kv_wasm")
    })?;
    shell::step("build the weakened core", "some challenges switch off a rule", || {
        let folder = package_folder().with_file_name("pkg-weakened");
        package_directly(wasm, "weakened", "bugs", &folder, "weakened")
    })
}

/// Builds the page, and runs a script of `tests/browser` that uses it in Chromium.
pub(crate) fn drive(script: &str, step: &str, why: &str) -> Result<()> {
    setup::check_node()?;
    let browser = Browser::ensure()?;
    package(&Wasm::ensure()?)?;
    let page = page()?;
    shell::step(step, why, || shell::run(test::playwright(&browser, &page)?.args(["run", script])))
}

/// The folder of the WASM package.
pub(crate) fn package_folder() -> PathBuf {
    workspace::root().join("kv-wasm/pkg")
}

/// Takes the steps of wasm-pack without it, because compiling it takes longer than they do. The package is the
/// same, except for the files that publish it with npm.
fn package_directly(
    wasm: &Wasm,
    profile: &str,
    features: &str,
    folder: &Path,
    name: &str,
) -> Result<()> {
    let mut cargo = wasm.command("cargo")?;
    cargo.args(["build", "--package", "kv-wasm", "--lib", "--target", "wasm32-unknown-unknown"]);
    cargo.args(["--profile", profile, "--features", features]);
    shell::run(setup::as_in_page(&mut cargo))?;
    let built = workspace::wasm_target_folder()?
        .join(format!("wasm32-unknown-unknown/{profile}/kv_wasm.wasm"));
    Bindgen::new()
        .input_path(built)
        .out_name(name)
        .web(true)?
        .typescript(true)
        .omit_default_module_path(false)
        .generate(folder)?;
    let module = folder.join(format!("{name}_bg.wasm"));
    let mut optimize = wasm.command("wasm-opt")?;
    optimize.arg(&module).arg("--output").arg(&module).args(workspace::wasm_opt_options()?);
    shell::run(&mut optimize)
}

/// Builds the page into `web/dist` and returns that folder. The WASM package must have been built before.
pub(crate) fn page() -> Result<PathBuf> {
    setup::install_packages("web")?;
    shell::step("build the page", "static files for any web server", || {
        shell::run(workspace::npm("web").args(["run", "build"]))
    })?;
    Ok(workspace::root().join("web/dist"))
}

/// Builds the WASM package and the page, and returns the folder of the page.
pub(crate) fn build() -> Result<PathBuf> {
    setup::check_node()?;
    package(&Wasm::ensure()?)?;
    page()
}

/// Like [`build`], but without Node.js it only says what is missing.
pub(crate) fn build_if_possible() -> Result<Option<PathBuf>> {
    if let Err(error) = setup::check_node() {
        eprintln!("warning: kv will work, but have no page: {error}");
        return Ok(None);
    }
    build().map(Some)
}

/// `cargo xtask page`: builds the page and exports it to a folder.
pub(crate) fn export(folder: &Path) -> Result<()> {
    let folder = std::path::absolute(folder)?;
    build()?;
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

/// The command that builds `kv`.
pub(crate) fn build_kv(profile: Profile) -> Command {
    let mut cargo = workspace::cargo();
    cargo.args(["build", "--package", "kv-native", "--bin", "kv"]);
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
