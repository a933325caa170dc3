//! `cargo xtask soak upgrade`: builds the earlier release, and upgrades real nodes from it.

use std::fs;
use std::path::PathBuf;

use anyhow::{Context, Result};

use crate::page::{self, Profile};
use crate::{shell, workspace};

/// The commit of the release before this one.
const EARLIER: &str = "c37132311c0ec22121dd511a328d5a3f8741be52";

/// Runs the tests in which both releases share a cluster.
pub(crate) fn run() -> Result<()> {
    let why = "from the history of the repository";
    let earlier = shell::step("build the earlier release", why, build_earlier)?;

    shell::step("upgrade real nodes", "there and back again, under load", || {
        shell::run(workspace::cargo().args(["build", "--workspace", "--bin=kv", "--test=nodes"]))?;

        let mut cargo = workspace::cargo();
        cargo.args(["test", "--workspace", "--test=nodes"]);
        cargo.args(["--", "--include-ignored", "--nocapture"]);
        cargo.args(["runbook::upgrade", "moves_go_on_during_an_upgrade", "fixtures::mixed"]);
        cargo.env("KV_BIN", page::kv_path(Profile::Debug)?).env("KV_EARLIER_BIN", &earlier);
        shell::run(&mut cargo)
    })
}

/// Builds `kv` of the earlier release, unless it is still there from another run, and returns its path.
fn build_earlier() -> Result<PathBuf> {
    let target = workspace::target_folder()?;
    let folder = target.join("earlier").join(EARLIER);
    let program = folder.join("kv");
    if program.exists() {
        return Ok(program);
    }

    fs::create_dir_all(&folder)?;
    let archive = folder.join("source.tar");
    let mut git = shell::command("git", workspace::root());
    shell::run(git.args(["archive", EARLIER, "--output"]).arg(&archive))
        .context("the earlier release is not in this clone; run git fetch --unshallow")?;
    shell::run(shell::command("tar", &folder).arg("-xf").arg(&archive))?;

    // Both releases use one build folder, so that they share the compiled dependencies. The next build replaces the
    // program there, so it is copied.
    let mut cargo = shell::command("cargo", &folder);
    cargo.args(["build", "--locked", "--workspace", "--bin=kv", "--target-dir"]).arg(&target);
    shell::run(&mut cargo)?;
    fs::copy(page::kv_path(Profile::Debug)?, &program)?;
    Ok(program)
}
