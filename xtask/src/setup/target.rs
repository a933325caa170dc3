//! The two WASM targets: `wasm32-unknown-unknown` for the page, and `wasm32v1-none`, which has only `core`
//! and `alloc` and so proves that kv-core needs nothing else.
//!
//! The sources are tried in order of cost: the active toolchain, an earlier build, a download by rustup, and
//! a build from Debian's sources.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result};

#[cfg(target_os = "linux")]
use super::debian_rust;
use crate::shell;

/// The target of the page.
pub(crate) const PAGE: &str = "wasm32-unknown-unknown";
/// The target without a standard library.
pub(crate) const BARE: &str = "wasm32v1-none";

/// The time limit for the download. It is enough wherever downloads work at all.
const DOWNLOAD_LIMIT: Duration = Duration::from_secs(60);

/// Makes both targets available. Returns the folder of a `cargo` and `rustc` that have them, unless the
/// active toolchain does.
pub(crate) fn ensure() -> Result<Option<PathBuf>> {
    if complete(&sysroot()?) {
        return Ok(None);
    }
    #[cfg(target_os = "linux")]
    if let Some(folder) = debian_rust::find()? {
        return Ok(Some(folder));
    }
    if shell::find(&["rustup"]).is_some() {
        let what = format!("install the targets {PAGE} and {BARE}");
        let done = shell::step(&what, "the page runs the core as WebAssembly", || {
            let mut command = Command::new("rustup");
            // A backtrace would not help to explain a failed download.
            command.args(["target", "add", PAGE, BARE]).env("RUST_BACKTRACE", "0");
            shell::run_within(DOWNLOAD_LIMIT, &mut command)
        });
        match done {
            Ok(()) if complete(&sysroot()?) => return Ok(None),
            Ok(()) => {
                println!("    rustup added the targets, but not to the active toolchain")
            }
            Err(error) => println!("    {error:#}"),
        }
    }
    #[cfg(target_os = "linux")]
    let built = debian_rust::build();
    #[cfg(not(target_os = "linux"))]
    let built = None;
    built
        .context(
            "the WASM targets can be neither downloaded nor built; connect to the network, run \
             `rustup target add wasm32-unknown-unknown wasm32v1-none`, and try again",
        )
        .map(Some)
}

/// The folder of the active toolchain.
pub(crate) fn sysroot() -> Result<PathBuf> {
    Ok(PathBuf::from(shell::output(Command::new("rustc").args(["--print", "sysroot"]))?))
}

/// Whether a toolchain has the libraries of both targets.
pub(crate) fn complete(sysroot: &Path) -> bool {
    has(sysroot, PAGE, "libstd-")
        && has(sysroot, PAGE, "libtest-")
        && has(sysroot, BARE, "liballoc-")
}

fn has(sysroot: &Path, target: &str, library: &str) -> bool {
    let folder = sysroot.join("lib/rustlib").join(target).join("lib");
    let Ok(files) = fs::read_dir(folder) else {
        return false;
    };
    files.flatten().any(|file| {
        let name = file.file_name();
        let name = name.to_string_lossy();
        name.starts_with(library) && name.ends_with(".rlib")
    })
}
