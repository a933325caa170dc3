//! wasm-opt, wasm-pack, wasm-bindgen and cargo-fuzz, each in a cache folder that is named after its version.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;

use super::cache;
use crate::{shell, workspace};

const WASM_PACK: &str = "0.15.1";
const CARGO_FUZZ: &str = "0.13.2";
const BINARYEN: &str = "132.0.0";

/// The folders in which [`ensure_wasm_pack`] installs, whether it has done so or not.
pub(crate) fn wasm_pack_folders() -> Result<[PathBuf; 2]> {
    let folder = |name: String| Ok::<_, anyhow::Error>(cache::entry(&name)?.join("bin"));
    Ok([
        folder(format!("wasm-pack-{WASM_PACK}"))?,
        folder(format!("wasm-bindgen-cli-{}", bindgen_version()?))?,
    ])
}

/// Finds or installs wasm-pack and the wasm-bindgen program.
pub(crate) fn ensure_wasm_pack() -> Result<()> {
    from_crates("wasm-pack", WASM_PACK, "it runs the tests of the WASM package")?;
    from_crates("wasm-bindgen-cli", &bindgen_version()?, "it loads these tests into the browser")?;
    Ok(())
}

/// Finds or installs cargo-fuzz, and returns the program.
pub(crate) fn ensure_cargo_fuzz() -> Result<PathBuf> {
    Ok(from_crates("cargo-fuzz", CARGO_FUZZ, "it runs the fuzz targets")?.join("bin/cargo-fuzz"))
}

/// The version that the wasm-bindgen program must have, which is that of the crate.
fn bindgen_version() -> Result<String> {
    workspace::locked_version("wasm-bindgen")
}

fn from_crates(package: &str, version: &str, why: &str) -> Result<PathBuf> {
    cache::ensure(&format!("{package}-{version}"), |folder| {
        let what = format!("compile {package} {version}");
        shell::step(&what, &format!("{why} (in the background, once)"), || {
            // The tools have many dependencies in common, which one build folder compiles once.
            let target = workspace::target_folder()?.join("tools");
            let install = |options: &[&str]| {
                let mut cargo = cargo_install(folder);
                cargo.arg("--target-dir").arg(&target).args(options);
                shell::run(&mut shell::in_background(cargo.args([package, "--version", version])))
            };
            // The latest dependencies may need a newer Rust, and a mirror may lack those in the lock file.
            install(&["--locked"]).or_else(|_| install(&[]))
        })
    })
}

/// The tools run for seconds but take minutes to optimize, so they are built without optimization.
fn cargo_install(folder: &Path) -> Command {
    let mut command = Command::new("cargo");
    command
        .args(["install", "--quiet", "--no-track", "--debug", "--root"])
        .arg(folder)
        .env("CARGO_PROFILE_DEV_DEBUG", "false")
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
