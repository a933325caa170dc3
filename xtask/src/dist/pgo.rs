//! Profile-guided optimization: kv is built to count what it does, trained on real clusters, and built again.
//!
//! The training uses the cluster benchmark, so it needs Linux. Code that it does not reach still works as before, but is
//! optimized for size.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};

use super::{EMBED_PAGE, remove};
use crate::{bench, shell, workspace};

/// The arguments of each run of the benchmark: all keyspaces, both protocols, and more data than memory.
const TRAINING: [&str; 5] = [
    "eventual --short --clients=1,64",
    "eventual --clients=64 --mixes --operation=mix-e",
    "strong --short --clients=1,64",
    "strong --short --clients=64 --via=http --operation=put",
    "proxy",
];

/// Builds `kv` with this page, and returns its path.
pub(super) fn build(page: &Path) -> Result<PathBuf> {
    let rustc = |what| shell::output(Command::new("rustc").args(["--print", what]));
    let (host, folder) = (rustc("host-tuple")?, workspace::target_folder()?.join("pgo"));
    let profdata = ensure_profdata(&Path::new(&rustc("sysroot")?).join("lib/rustlib").join(&host))?;
    let (counts, profile) = (folder.join("counts"), folder.join("kv.profdata"));
    let build = |flag: &str, path: &Path| {
        let mut cargo = workspace::cargo();
        // With a target, the flags do not apply to build scripts and macros.
        cargo.args([
            "build",
            "--locked",
            "--package=kv-native",
            "--bin=kv",
            "--release",
            "--target",
            &host,
        ]);
        cargo.env("CARGO_ENCODED_RUSTFLAGS", format!("-C{flag}={}", path.display()));
        shell::run(cargo.env(EMBED_PAGE, page))
    };
    let kv = workspace::target_folder()?.join(&host).join("release/kv");
    shell::step("build kv for training", "it counts which code runs", || {
        build("profile-generate", &counts)
    })?;
    remove(&counts)?;
    shell::step("train kv", "clusters under load, and the simulator", || train(&kv, &counts))?;
    shell::run(Command::new(profdata).args(["merge", "--output"]).arg(&profile).arg(&counts))?;
    shell::step("build kv", "optimized for what it has counted", || {
        build("profile-use", &profile)
    })?;
    Ok(kv)
}

fn train(kv: &Path, counts: &Path) -> Result<()> {
    let run = |command: &mut Command| {
        shell::run(command.env("LLVM_PROFILE_FILE", counts.join("%m.profraw")))
    };
    for arguments in TRAINING {
        let mut benchmark = bench::clusters_command(kv, "training")?;
        run(benchmark.args(arguments.split(' ')).args(["--only=kv", "--rounds=1", "--seconds=2"]))?;
    }
    run(Command::new(kv).args(["sim", "--seeds=0..10"]))
}

/// Returns the path of `llvm-profdata`, which must come from the compiler's own version of LLVM.
fn ensure_profdata(tools: &Path) -> Result<PathBuf> {
    let program = tools.join("bin/llvm-profdata");
    if !program.exists() {
        shell::step("install llvm-tools", "they merge the counts of the training", || {
            shell::run(Command::new("rustup").args(["component", "add", "llvm-tools"]))
        })
        .context("--pgo needs rustup's component llvm-tools; install it, or leave out --pgo")?;
    }
    Ok(program)
}
