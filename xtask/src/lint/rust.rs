//! The checks of `cargo xtask lint` for Rust: rustfmt, Clippy and rustdoc.

use std::process::Command;

use anyhow::Result;

use crate::{shell, workspace};

/// The fuzz targets and the benchmarks are workspaces of their own.
const FUZZ_FOLDER: &str = "kv-core/fuzz";
const BENCH_FOLDER: &str = "bench";

/// Checks the formatting of all three workspaces.
pub(super) fn check_formatting() -> Result<()> {
    shell::step("check the formatting", "`cargo fmt` in each workspace fixes it", || {
        for folder in [".", FUZZ_FOLDER, BENCH_FOLDER] {
            let mut cargo = shell::command("cargo", &workspace::root().join(folder));
            // With `--all`, each workspace would also check the crates that it uses from the main one.
            shell::run(cargo.args(["fmt", "--check"]))?;
        }
        Ok(())
    })
}

/// Runs the checks that compile the code, and stops at the first failure.
pub(super) fn check_code() -> Result<()> {
    shell::step("run clippy", "every warning counts as an error", || {
        let arguments = ["clippy", "--workspace", "--all-targets", "--", "--deny", "warnings"];
        shell::run(workspace::cargo().args(arguments))
    })?;

    shell::step("build the API docs", "every link in a comment must work", || {
        let arguments = ["doc", "--workspace", "--no-deps", "--document-private-items"];
        // Readers have the sources, so the docs of public items may link to private ones.
        let flags = "--cfg internals --deny warnings --allow rustdoc::private-intra-doc-links";
        shell::run(workspace::cargo().args(arguments).env("RUSTDOCFLAGS", flags))
    })?;

    shell::step("run clippy on the fuzz targets", "no test compiles them", || {
        let mut clippy = clippy_in(FUZZ_FOLDER)?;
        clippy.args(["--no-default-features", "--", "--deny", "warnings"]);
        // `forged_log.rs` is older than this check, and makes one needless copy.
        shell::run(clippy.args(["--allow", "clippy::unnecessary_to_owned"]))
    })?;
    shell::step("run clippy on the benchmarks", "no test compiles them", || {
        shell::run(clippy_in(BENCH_FOLDER)?.args(["--", "--deny", "warnings"]))
    })
}

/// The command that runs Clippy on the packages of another workspace.
fn clippy_in(folder: &str) -> Result<Command> {
    let mut cargo = shell::command("cargo", &workspace::root().join(folder));
    // In the same build folder and with the same profile, many dependencies have been checked already.
    cargo.args(["clippy", "--locked", "--target-dir"]).arg(workspace::target_folder()?);
    for setting in ["debug=false", "lto='off'", "build-override.debug-assertions=false"] {
        cargo.arg(format!("--config=profile.dev.{setting}"));
    }
    Ok(cargo)
}
