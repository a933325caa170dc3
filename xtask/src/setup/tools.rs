//! Installs wasm-opt, wasm-pack, wasm-bindgen, cargo-fuzz and geckodriver, each in a cache folder that is named after
//! its version.
//!
//! A Rust program is compiled only if the PATH does not have it in that version.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;

use super::cache;
use crate::{shell, workspace};

const WASM_PACK: &str = "0.15.1";
const CARGO_FUZZ: &str = "0.13.2";
const GECKODRIVER: &str = "0.37.1";
const BINARYEN: &str = "132.0.0";

/// Finds or installs wasm-pack, and returns its folder.
pub(crate) fn wasm_pack() -> Result<PathBuf> {
    from_crates("wasm-pack", WASM_PACK, "it builds and tests the WASM package")
}

/// Finds or installs `wasm-bindgen` and `wasm-bindgen-test-runner`, and returns their folder. Their version must be
/// that of the crate in `Cargo.lock`.
pub(crate) fn wasm_bindgen() -> Result<PathBuf> {
    let version = workspace::locked_version("wasm-bindgen")?;
    from_crates("wasm-bindgen-cli", &version, "it runs the WASM tests")
}

/// Finds or installs cargo-fuzz, and returns the program.
pub(crate) fn cargo_fuzz() -> Result<PathBuf> {
    Ok(from_crates("cargo-fuzz", CARGO_FUZZ, "it runs the fuzz targets")?.join("cargo-fuzz"))
}

/// Finds or installs the WebDriver server for Firefox, and returns the program.
pub(crate) fn geckodriver() -> Result<PathBuf> {
    Ok(from_crates("geckodriver", GECKODRIVER, "it controls Firefox")?.join("geckodriver"))
}

/// The folder on the PATH that has a program, if that is of this version.
fn installed(program: &str, version: &str) -> Option<PathBuf> {
    let path = shell::find(&[program])?;
    let answer = shell::output(Command::new(&path).arg("--version")).ok()?;
    if !answer.split(' ').any(|word| word == version) {
        return None;
    }
    path.parent().map(Path::to_owned)
}

/// Finds the programs of a package from crates.io, or compiles them into the cache. Returns their folder.
fn from_crates(package: &str, version: &str, why: &str) -> Result<PathBuf> {
    let program = package.trim_end_matches("-cli");
    if let Some(folder) = installed(program, version) {
        return Ok(folder);
    }

    let entry = cache::ensure(&format!("{package}-{version}"), |folder| {
        let what = format!("compile {package} {version}");
        shell::step(&what, &format!("{why} (once)"), || compile(package, version, folder))
    })?;
    Ok(entry.join("bin"))
}

/// Compiles a package, and installs its programs below a folder.
fn compile(package: &str, version: &str, folder: &Path) -> Result<()> {
    // The tools have many dependencies in common, which one build folder compiles once.
    let target = workspace::target_folder()?.join("tools");
    let install = |options: &[&str]| {
        let mut cargo = cargo_install(folder);
        cargo.arg("--target-dir").arg(&target).args(options);
        shell::run(cargo.args([package, "--version", version]))
    };

    // The latest dependencies may need a newer Rust, and a mirror may lack those in the lock file. So both are tried.
    install(&["--locked"]).or_else(|_| install(&[]))
}

/// `cargo install` into a folder, without optimization: the tools run for seconds, but take minutes to optimize.
fn cargo_install(folder: &Path) -> Command {
    let mut command = Command::new("cargo");
    command
        .args(["install", "--quiet", "--no-track", "--debug", "--no-default-features", "--root"])
        .arg(folder)
        .env("CARGO_PROFILE_DEV_DEBUG", "false")
        .env("CARGO_PROFILE_DEV_DEBUG_ASSERTIONS", "false")
        .current_dir(folder);
    command
}

/// Finds or installs wasm-opt, and returns its folder.
pub(crate) fn wasm_opt() -> Result<PathBuf> {
    let entry = cache::ensure(&format!("binaryen-{BINARYEN}"), |folder| {
        let what = format!("install binaryen {BINARYEN}");
        shell::step(&what, "its wasm-opt makes the WASM package smaller", || {
            let mut command = Command::new("npm");
            command.args(["install", "--no-save", "--no-audit", "--no-fund", "--prefix"]);
            shell::run(command.arg(folder).arg(format!("binaryen@{BINARYEN}")).current_dir(folder))
        })
    })?;
    Ok(entry.join("node_modules/.bin"))
}
