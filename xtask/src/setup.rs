//! Installs all missing tools, except for Rust, Node and a C compiler, which are expected.
//!
//! | what | why | from |
//! | --- | --- | --- |
//! | WASM targets | the page runs the core as WebAssembly | rustup, else built from Debian's sources |
//! | wasm-opt | makes the WASM package small | npm (`binaryen`) |
//! | wasm-pack, wasm-bindgen | test the WASM package | crates.io |
//! | cargo-fuzz | runs the fuzz targets, only for `soak` | crates.io |
//! | Chromium and its driver | run the tests that need a browser | Debian |
//! | ip, ps | let tests simulate several machines and measure memory | Debian |
//! | Prometheus | tests the metrics, the alerts and the dashboard | Debian |
//! | Python packages | test the APIs with independent clients | PyPI |
//! | libclang, a C++ compiler | build RocksDB, only for the benchmark against it | Debian |
//!
//! `tests/compat/tools.py` installs the programs for `cargo xtask compat` in the same way.
//!
//! Built tools are stored in a per-user cache folder under names that include their versions, so other clones
//! of the repository find them. The user's PATH is not changed: [`Wasm::command`] sets it for each command.

mod apt;
mod browser;
mod cache;
mod clang;
#[cfg(target_os = "linux")]
mod debian_rust;
mod node;
mod prometheus;
mod python;
mod target;
mod tools;

use std::path::PathBuf;
use std::process::Command;

use anyhow::Result;

pub(crate) use browser::Browser;
pub(crate) use clang::ensure as ensure_clang;
pub(crate) use node::{check as check_node, install as install_packages};
pub(crate) use prometheus::ensure as ensure_prometheus;
pub(crate) use python::ensure as ensure_python;
pub(crate) use tools::{ensure_cargo_fuzz, ensure_wasm_pack};

use crate::{shell, workspace};

/// The tools that build and test WebAssembly.
pub(crate) struct Wasm {
    /// The folders of the tools, to be put before the PATH.
    folders: Vec<PathBuf>,
}

impl Wasm {
    /// Finds or installs what building needs: the targets and wasm-opt.
    pub(crate) fn ensure() -> Result<Self> {
        let mut folders = Vec::new();
        folders.extend(target::ensure()?);
        folders.extend(tools::wasm_pack_folders()?);
        folders.push(tools::wasm_opt()?);
        Ok(Self { folders })
    }

    /// A command in the workspace's root that finds these tools, and builds in the folder for WebAssembly.
    pub(crate) fn command(&self, program: &str) -> Result<Command> {
        let mut command = shell::command(program, workspace::root());
        command
            .env("PATH", shell::path_with(&self.folders)?)
            .env("CARGO_TARGET_DIR", workspace::wasm_target_folder()?);
        Ok(command)
    }
}

/// Makes a release build use the settings of the page's build: a single codegen unit with link-time
/// optimization, which is smaller and faster. Native binaries do not use them, because they build faster
/// without.
pub(crate) fn as_in_page(command: &mut Command) -> &mut Command {
    command
        .env("CARGO_PROFILE_RELEASE_LTO", "fat")
        .env("CARGO_PROFILE_RELEASE_CODEGEN_UNITS", "1")
        .env("CARGO_PROFILE_RELEASE_DEBUG", "false")
}

/// Finds or installs `ip` and `ps` on Linux. macOS has `ps`, and no test that needs `ip`.
pub(crate) fn ensure_system_tools() -> Result<()> {
    let has_ip = shell::find(&["ip", "/usr/sbin/ip", "/sbin/ip"]).is_some();
    if !cfg!(target_os = "linux") || has_ip && shell::find(&["ps"]).is_some() {
        return Ok(());
    }
    let why = "tests simulate several machines, and measure the memory of nodes";
    shell::step("install iproute2 and procps", why, || apt::install(&["iproute2", "procps"]))
}

/// `cargo xtask setup`: installs everything and prints how to use it by hand.
pub(crate) fn run() -> Result<()> {
    check_node()?;
    ensure_wasm_pack()?;
    let wasm = Wasm::ensure()?;
    let browser = Browser::ensure()?;
    ensure_python()?;
    ensure_prometheus()?;
    ensure_system_tools()?;
    let folders: Vec<_> = wasm.folders.iter().map(|folder| folder.display().to_string()).collect();
    println!("\nAll tools are installed. To use them directly in this shell:\n");
    println!("    export PATH=\"{}:$PATH\"", folders.join(":"));
    println!("    wasm-pack build --target web --mode no-install kv-wasm");
    println!(
        "    wasm-pack test --headless --chrome --chromedriver {} --mode no-install kv-wasm",
        browser.driver.display()
    );
    Ok(())
}
