//! Chooses the page that `kv` embeds, and builds it for `cargo install`.
//!
//! An ordinary build does not look for a page. It could find an outdated one, and would have to compile this crate
//! again whenever the page changes.

use std::error::Error;
use std::os::unix::process::parent_id;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

type Result<T> = std::result::Result<T, Box<dyn Error>>;

/// Names the folder of a built page. If its value is empty, `kv` gets no page.
const EMBED_PAGE: &str = "KV_EMBED_PAGE";

fn main() -> Result<()> {
    println!("cargo::rerun-if-env-changed={EMBED_PAGE}");
    println!("cargo::rustc-check-cfg=cfg(has_page)");

    let out = PathBuf::from(env::var("OUT_DIR")?);
    let folder = match page_folder(&out)? {
        // Only `main.rs` reads the folder, so the library can be compiled while xtask builds the page.
        Some(folder) => {
            println!("cargo::rustc-cfg=has_page");
            folder
        }
        None => {
            let empty = out.join("no-page");
            fs::create_dir_all(&empty)?;
            empty
        }
    };
    println!("cargo::rustc-env=KV_PAGE_FOLDER={}", folder.display());
    Ok(())
}

/// The folder that `KV_EMBED_PAGE` names, or the page of a packed crate, or one that is built for an installation.
fn page_folder(out: &Path) -> Result<Option<PathBuf>> {
    let package = PathBuf::from(env::var("CARGO_MANIFEST_DIR")?);
    if let Some(folder) = env::var_os(EMBED_PAGE) {
        return Ok((!folder.is_empty()).then(|| package.join(folder)));
    }

    // Only `cargo package` writes this file.
    let is_packed = package.join("Cargo.toml.orig").exists();
    if is_packed && package.join("page").exists() {
        return Ok(Some(package.join("page")));
    }

    let repository = package.join("..");
    if !is_packed && is_installation(&repository) {
        return build_page(&repository, out);
    }

    if env::var("PROFILE")? == "release" {
        println!(
            "cargo::warning=this build has no page; `cargo xtask install` adds it, and needs Node.js"
        );
    }
    Ok(None)
}

/// Whether this build is part of `cargo install`, which Cargo does not tell a build script.
fn is_installation(repository: &Path) -> bool {
    // Cargo marks the checkouts that it makes for `--git`.
    if repository.join(".cargo-ok").exists() {
        return true;
    }

    // With `--path`, only Cargo's command line differs from a build, and only Linux has that in a file.
    let cargo = fs::read_to_string(format!("/proc/{}/cmdline", parent_id())).unwrap_or_default();
    cargo.split('\0').any(|argument| argument == "install")
}

/// Lets xtask build the page. Without Node.js, there is none, and a warning says so.
fn build_page(repository: &Path, out: &Path) -> Result<Option<PathBuf>> {
    // This file never exists, so Cargo runs the script again for the next build, which may have other sources.
    println!("cargo::rerun-if-changed={}", out.join("never").display());

    let folder = out.join("page");
    let mut xtask = Command::new(env::var("CARGO")?);
    xtask.args(["xtask", "page-for-install"]).arg(&folder).current_dir(repository);
    // The installation holds the lock of its own build folder.
    let build_folder = out.join("build");
    xtask.env("CARGO_TARGET_DIR", &build_folder).env("CARGO_BUILD_BUILD_DIR", &build_folder);
    // These describe the program that is being installed, which may be for another machine.
    xtask.env_remove("CARGO_BUILD_TARGET").env_remove("CARGO_ENCODED_RUSTFLAGS");

    let output = xtask.output()?;
    let printed = [output.stdout, output.stderr].concat();
    let printed = String::from_utf8_lossy(&printed);
    if !output.status.success() {
        println!("{printed}");
        println!(
            "cargo::error=the page could not be built, and nothing was installed. To install kv without it, set \
             {EMBED_PAGE} to an empty value"
        );
    }

    // Warnings are the only output of a build script that Cargo shows.
    for line in printed.lines().filter_map(news_in) {
        println!("cargo::warning={line}");
    }
    Ok(folder.exists().then_some(folder))
}

/// The line of xtask without its prefix, if it says that a tool is installed or missing, or why a step has failed.
fn news_in(line: &str) -> Option<&str> {
    let installed = line.strip_prefix("==> ").filter(|step| step.starts_with("install "));
    installed.or_else(|| line.strip_prefix("warning: ")).or_else(|| line.strip_prefix("error: "))
}
