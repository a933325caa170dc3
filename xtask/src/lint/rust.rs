//! The checks of `cargo xtask lint` for Rust: rustfmt, Clippy and rustdoc.

use anyhow::Result;

use crate::{shell, workspace};

/// Checks the formatting.
pub(super) fn check_formatting() -> Result<()> {
    shell::step("check the formatting", "`cargo fmt --all` fixes it", || {
        shell::run(workspace::cargo().args(["fmt", "--all", "--check"]))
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

    shell::step("check the fuzz targets", "no test compiles them", || {
        check("kv-core/fuzz", &["--no-default-features"])
    })?;
    shell::step("check the benchmarks", "no test compiles them", || check("bench", &[]))
}

/// Checks that packages of another workspace compile.
fn check(folder: &str, arguments: &[&str]) -> Result<()> {
    let mut cargo = shell::command("cargo", &workspace::root().join(folder));
    // In the same build folder and with the same profile, many dependencies have been checked already.
    cargo.args(["check", "--locked", "--target-dir"]).arg(workspace::target_folder()?);
    for setting in ["debug=false", "lto='off'", "build-override.debug-assertions=false"] {
        cargo.arg(format!("--config=profile.dev.{setting}"));
    }
    shell::run(cargo.args(arguments))
}
