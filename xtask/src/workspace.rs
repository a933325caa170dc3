//! Finds the folders of the workspace and of its builds, prepares commands that run there, and reads Cargo's metadata.
//!
//! All commands of xtask use these functions, so that they work from any current folder. A *generator* is one of the
//! programs in `xtask/src/bin`, which write the JavaScript bindings of the WASM module and the code for gRPC. Each is
//! built only with the Cargo feature of its own name.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};
use serde_json::Value;

use crate::shell;

/// The root folder of the workspace.
pub(crate) fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("xtask is a folder of the workspace")
}

/// A Cargo command in the workspace's root.
pub(crate) fn cargo() -> Command {
    shell::command("cargo", root())
}

/// Builds a program of `xtask/src/bin`, and returns its path.
///
/// The build has a low priority, because the page needs its generator only after the longer build of the WASM module.
pub(crate) fn generator(name: &str) -> Result<PathBuf> {
    shell::run(&mut shell::in_background(&build_generator(name)))?;
    Ok(target_folder()?.join("debug").join(name))
}

/// The command that builds a program of `xtask/src/bin`.
pub(crate) fn build_generator(name: &str) -> Command {
    let mut cargo = cargo();
    cargo.args(["build", "--workspace", "--bin", name, "--features", name]);
    cargo
}

/// An npm command in a folder of the workspace.
pub(crate) fn npm(folder: &str) -> Command {
    let mut npm = shell::command("npm", &root().join(folder));
    // The variable is meant for the user's own programs. It would change what Vite builds and Vitest runs.
    npm.env_remove("NODE_ENV");
    npm
}

/// The metadata of the workspace's packages, as `cargo metadata` returns it.
pub(crate) fn metadata() -> Result<Value> {
    let text =
        shell::output(cargo().args(["metadata", "--no-deps", "--format-version", "1", "--quiet"]))?;
    serde_json::from_str(&text).context("`cargo metadata` did not return JSON")
}

/// The options of wasm-opt for the WASM package, which wasm-pack reads from the same place.
pub(crate) fn wasm_opt_options() -> Result<Vec<String>> {
    let metadata = metadata()?;
    let mut packages = metadata["packages"].as_array().into_iter().flatten();
    let package = packages.find(|package| package["name"] == "kv-wasm");
    let options =
        package.map(|package| &package["metadata"]["wasm-pack"]["profile"]["release"]["wasm-opt"]);
    serde_json::from_value(options.cloned().unwrap_or_default())
        .context("kv-wasm/Cargo.toml has no list of options for wasm-opt")
}

/// Cargo's build folder.
pub(crate) fn target_folder() -> Result<PathBuf> {
    let metadata = metadata()?;
    let folder =
        metadata["target_directory"].as_str().context("`cargo metadata` has no build folder")?;
    Ok(PathBuf::from(folder))
}

/// The build folder for WebAssembly. Cargo locks a build folder, so the page needs its own to be built side by side
/// with the nodes.
pub(crate) fn wasm_target_folder() -> Result<PathBuf> {
    Ok(target_folder()?.join("wasm"))
}

/// The version of a package in `Cargo.lock`.
pub(crate) fn locked_version(package: &str) -> Result<String> {
    if !root().join("Cargo.lock").exists() {
        shell::run(cargo().args(["generate-lockfile", "--quiet"]))?;
    }
    let lock = fs::read_to_string(root().join("Cargo.lock"))?;
    version_in(&lock, package).with_context(|| format!("Cargo.lock has no package `{package}`"))
}

/// Finds the version of a package in the text of a lock file, where it follows the line with the name.
fn version_in(lock: &str, package: &str) -> Option<String> {
    let name = format!("name = \"{package}\"");
    let mut lines = lock.lines().skip_while(|line| *line != name).skip(1);
    let version = lines.next()?.strip_prefix("version = \"")?;
    Some(version.strip_suffix('"')?.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_version_of_a_locked_package_is_found() {
        let lock = "[[package]]\nname = \"ab\"\nversion = \"1.2.3\"\n\n\
                    [[package]]\nname = \"a\"\nversion = \"0.4.0\"\nsource = \"registry\"\n";
        assert_eq!(version_in(lock, "a").as_deref(), Some("0.4.0"));
        assert_eq!(version_in(lock, "ab").as_deref(), Some("1.2.3"));
        assert_eq!(version_in(lock, "b"), None);
    }
}
