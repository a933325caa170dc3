//! `cargo xtask package`: makes all files of a release, in `target/packages`.
//!
//! These are the program with its page, the crates, the npm archive and the wheel. `cargo xtask soak packages` also
//! installs each of them outside the checkout, and uses it there.

use std::env::consts::{ARCH, OS};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::UNIX_EPOCH;

use anyhow::{Result, ensure};

use crate::dist::{self, remove};
use crate::{javascript, setup, shell, workspace};

/// The crates that are published.
const PUBLIC_CRATES: [&str; 4] = ["kv-client", "kv-core", "kv-sim", "kv-native"];
const VERSION: &str = env!("CARGO_PKG_VERSION");

/// Options of `cargo xtask package`.
#[derive(clap::Args, Default)]
pub(crate) struct Options {
    /// Build the program with profile-guided optimization, as `dist --pgo` does
    #[arg(long)]
    pgo: bool,
    /// Also upload the crates to their registry
    #[arg(long)]
    publish: bool,
}

/// Makes all packages, and returns their folder.
pub(crate) fn make(options: &Options) -> Result<PathBuf> {
    if options.publish {
        let mut git = shell::command("git", workspace::root());
        let changes = shell::output(git.args(["status", "--porcelain"]))?;
        ensure!(changes.is_empty(), "nothing was published; first commit these files:\n{changes}");
    }
    setup::check_node()?;
    let python = setup::ensure_python()?;

    let folder = workspace::target_folder()?.join("packages");
    remove(&folder)?;
    fs::create_dir_all(&folder)?;

    // This also builds the page for the crates, and the simulator for the JavaScript client.
    pack_program(&dist::build(options.pgo)?, &folder)?;
    pack_crates(&folder)?;
    javascript::pack_into(&folder)?;
    pack_wheel(&python, &folder)?;
    if options.publish {
        publish_crates()?;
    }

    println!("\nThe packages are in {}", folder.display());
    Ok(folder)
}

/// Makes all packages, and installs them and the last commit as a user would.
pub(crate) fn test(only: Option<&str>) -> Result<()> {
    let folder = make(&Options::default())?;
    setup::ensure_program("curl", "tests follow the manual")?;

    let mut python = shell::command(setup::ensure_python()?, workspace::root());
    shell::run(python.arg("tests/packages/main.py").arg(folder).args(only))
}

fn pack_program(program: &Path, folder: &Path) -> Result<()> {
    let mut tar = shell::command("tar", workspace::root());
    tar.arg("-czf").arg(folder.join(format!("kv-{VERSION}-{OS}-{ARCH}.tar.gz"))).arg("LICENSE");
    shell::run(tar.arg("-C").arg(program.with_file_name("")).arg("kv"))
}

fn pack_crates(folder: &Path) -> Result<()> {
    let build_folder = workspace::target_folder()?.join("crates");
    shell::step("pack the crates", "kv-native carries the page", || {
        let mut cargo = workspace::cargo();
        // The test of the packages builds them.
        cargo.args(["package", "--no-verify", "--target-dir"]).arg(&build_folder);
        run_with_page(&mut cargo)
    })?;

    for name in PUBLIC_CRATES {
        let file = format!("{name}-{VERSION}.crate");
        fs::copy(build_folder.join("package").join(&file), folder.join(&file))?;
    }
    remove(&build_folder)
}

fn publish_crates() -> Result<()> {
    // Each run gets a new build folder, because Cargo caches packed crates by their version and build folder. In the
    // folder of an earlier run, Cargo would check kv-native against that run's kv-core.
    let now = UNIX_EPOCH.elapsed()?.as_secs();
    let build_folder = workspace::target_folder()?.join(format!("publish-{now}"));

    let published = shell::step("publish the crates", "Cargo builds each of them first", || {
        run_with_page(workspace::cargo().arg("publish").env("CARGO_BUILD_BUILD_DIR", &build_folder))
    });
    // The folder is removed after a failure too.
    remove(&build_folder)?;
    published
}

/// Runs a command of Cargo for the public crates, while kv-native has a copy of the page. An archive can only contain
/// files from the folder of its crate.
fn run_with_page(cargo: &mut Command) -> Result<()> {
    let copy = workspace::root().join("kv-native/page");
    dist::copy_page(&copy)?;

    // Cargo takes the copy for an uncommitted change.
    cargo.arg("--allow-dirty");
    for name in PUBLIC_CRATES {
        cargo.args(["--package", name]);
    }
    let result = shell::run(cargo);
    remove(&copy)?;
    result
}

fn pack_wheel(python: &Path, folder: &Path) -> Result<()> {
    shell::step("pack the Python client", "as a wheel", || {
        let mut pip = shell::command(python, workspace::root());
        // The environment has the build backend in a pinned version.
        pip.args(["-m", "pip", "wheel", "--quiet", "--no-deps", "--no-build-isolation"]);
        shell::run(pip.arg("--wheel-dir").arg(folder).arg("./clients/python"))
    })
}
