//! Installs all missing tools, except for Rust, Node and a C compiler, which are expected.
//!
//! Other commands call the functions here just before they need a tool. `cargo xtask setup` installs tools in advance.
//! The *page* is the web playground, and the second column names the command of xtask that first needs the tool.
//!
//! | what | for | why | from |
//! | --- | --- | --- | --- |
//! | the WASM target | `play` | the page runs the core as WebAssembly | rustup |
//! | wasm-bindgen | `test` | runs the WASM tests | crates.io |
//! | Chromium, curl | `test` | use the page, and follow the manual | Debian |
//! | ESLint | `lint` | checks TypeScript, Svelte and JavaScript | npm |
//! | ruff, mypy | `lint` | check Python | PyPI |
//! | shellcheck | `lint` | checks shell scripts | Debian |
//! | wasm-opt | `install` | makes the WASM package small | npm (`binaryen`) |
//! | wasm-pack, ChromeDriver | `test --full` | build and test the WASM package | crates.io, Debian |
//! | ip, ps | `test --full` | simulate several machines, and measure memory | Debian |
//! | Prometheus | `test --full` | tests the metrics, the alerts and the dashboard | Debian |
//! | LibreOffice Calc | `test --full` | opens the grades that the page exports | Debian |
//! | OpenSSL | `test --full` | makes a certificate for the browser | Debian |
//! | Python packages | `test --full` | test the APIs with independent clients | PyPI |
//! | cargo-fuzz | `soak` | runs the fuzz targets | crates.io |
//! | Firefox, WebKitGTK, Xvfb, geckodriver | `soak` | use the page in other browsers | Debian, crates.io |
//!
//! `tests/compat/tools.py` installs the programs for `cargo xtask compat` in the same way.
//!
//! Built tools are stored in a per-user cache folder under names that include their versions, so other clones
//! of the repository find them. The user's PATH is not changed. Only [`apt`] changes the system.

mod apt;
pub(crate) mod browser;
mod cache;
mod node;
mod prometheus;
mod python;
pub(crate) mod target;
pub(crate) mod tools;

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};

pub(crate) use node::{check as check_node, install as install_packages};
pub(crate) use prometheus::ensure as ensure_prometheus;
pub(crate) use python::{ensure as ensure_python, ensure_linters as ensure_python_linters};

use crate::{lint, shell, workspace};

/// A command in the workspace's root that builds in the folder for WebAssembly.
pub(crate) fn wasm_command(program: &str) -> Result<Command> {
    let mut command = shell::command(program, workspace::root());
    command.env("CARGO_TARGET_DIR", workspace::wasm_target_folder()?);
    // These are meant for native code, and would replace the flags for WebAssembly in `.cargo/config.toml`.
    command.env_remove("RUSTFLAGS").env_remove("CARGO_ENCODED_RUSTFLAGS");
    Ok(command)
}

/// Finds or installs wasm-pack and the programs that it calls, and returns their folders.
pub(crate) fn wasm_pack_folders() -> Result<[PathBuf; 3]> {
    Ok([tools::wasm_opt()?, tools::wasm_bindgen()?, tools::wasm_pack()?])
}

/// Gives a release build the settings of the published WASM module: a single codegen unit with link-time optimization,
/// which makes the code smaller and faster. Native binaries do without these settings, which slow down the build.
pub(crate) fn as_in_page(command: &mut Command) -> &mut Command {
    command
        .env("CARGO_PROFILE_RELEASE_LTO", "fat")
        .env("CARGO_PROFILE_RELEASE_CODEGEN_UNITS", "1")
        .env("CARGO_PROFILE_RELEASE_DEBUG", "false")
}

/// Finds or installs `ip`, `ps` and `make` on Linux. macOS has `ps`, and no test that needs the others.
pub(crate) fn ensure_system_tools() -> Result<()> {
    let has_ip = shell::find(&["ip", "/usr/sbin/ip", "/sbin/ip"]).is_some();
    let has_all = has_ip && shell::find(&["ps"]).is_some() && shell::find(&["make"]).is_some();
    if !cfg!(target_os = "linux") || has_all {
        return Ok(());
    }

    let why = "tests simulate several machines, measure the memory of nodes, and use the Makefile";
    let packages = ["iproute2", "procps", "make"];
    shell::step("install iproute2, procps and make", why, || apt::install(&packages))
}

/// Finds a program, or installs the Debian package of the same name.
pub(crate) fn ensure_program(name: &str, why: &str) -> Result<()> {
    if shell::find(&[name]).is_some() {
        return Ok(());
    }
    shell::step(&format!("install {name}"), why, || apt::install(&[name]))
}

/// Finds or installs LibreOffice Calc, whose program is `soffice`.
pub(crate) fn ensure_spreadsheet() -> Result<()> {
    // Debian has `soffice` as soon as any part of LibreOffice is installed, and Calc in a package of its own.
    let debian = Path::new("/usr/lib/libreoffice/program");
    let lacks_calc = debian.join("soffice").exists() && !debian.join("libsclo.so").exists();
    if shell::find(&["soffice"]).is_some() && !lacks_calc {
        return Ok(());
    }

    // The packages without a user interface are smaller, but would displace those of a desktop.
    let has_desktop = Path::new("/usr/share/doc/libreoffice-core").exists();
    let package = if has_desktop { "libreoffice-calc" } else { "libreoffice-calc-nogui" };
    let why = "a test opens the exported grades in it";
    shell::step("install LibreOffice Calc", why, || apt::install(&[package]))
}

/// Fails if Linux does not let this user create the namespaces in which tests simulate machines and small disks.
pub(crate) fn check_namespaces() -> Result<()> {
    if cfg!(target_os = "linux") {
        let mut unshare = Command::new("unshare");
        // Running `true` in new namespaces does nothing, and fails only if they cannot be created.
        unshare.args(["--map-root-user", "--net", "--mount", "true"]);
        shell::output(&mut unshare).context(
            "the full tests need user namespaces; on Ubuntu, run `sudo sysctl \
             kernel.apparmor_restrict_unprivileged_userns=0`, and start a container with --privileged",
        )?;
    }
    Ok(())
}

/// `cargo xtask setup`: installs everything and prints how to use it by hand.
pub(crate) fn run() -> Result<()> {
    check_node()?;
    target::ensure(target::PAGE)?;
    browser::chromium()?;
    let driver = browser::driver()?;
    let python = ensure_python()?;
    let prometheus = ensure_prometheus()?;
    ensure_system_tools()?;
    ensure_spreadsheet()?;
    lint::install()?;
    let folders = wasm_pack_folders()?.map(|folder| folder.display().to_string());

    println!("\nAll tools are installed. To use them directly in this shell:\n");
    println!("    export PATH=\"{}:$PATH\"", folders.join(":"));
    println!("    export KV_PYTHON={} KV_PROMETHEUS={}", python.display(), prometheus.display());
    println!("    wasm-pack build --target web kv-wasm");
    println!("    wasm-pack test --headless --chrome --chromedriver {} kv-wasm", driver.display());
    Ok(())
}
