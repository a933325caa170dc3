//! `cargo xtask dist` and `install`: builds kv for release, with the web playground (the *page*) embedded.
//!
//! `dist` leaves a single executable in `target/dist`, and `install` puts one beside Cargo's other programs. Each
//! command builds the page first, so none embeds an old one. `kv-native/build.rs` says how the page gets into the
//! program.

mod embedded_page;
mod pgo;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Result, ensure};

use crate::page::{self, Optimization, Profile};
use crate::{shell, workspace};
pub(crate) use embedded_page::copy as copy_page;

/// The environment variable that tells the build script of kv-native where the page is.
const EMBED_PAGE: &str = "KV_EMBED_PAGE";

/// Builds `target/dist/kv`, with or without profile-guided optimization (PGO), which `dist/pgo.rs` explains.
/// Returns its path.
pub(crate) fn build(with_pgo: bool) -> Result<PathBuf> {
    ensure!(!with_pgo || cfg!(target_os = "linux"), "--pgo needs Linux; leave it out");

    let kv = if with_pgo {
        page::build(Optimization::Full)?;
        let page = page_folder()?;
        copy_page(&page)?;
        pgo::build(&page)?
    } else {
        let page = build_page_and_library()?;
        shell::step("build kv", "one file with the server, the client and the page", || {
            shell::run(page::build_kv(Profile::Release).arg("--locked").env(EMBED_PAGE, page))
        })?;
        page::kv_path(Profile::Release)?
    };

    // The program is copied, because the next release build replaces Cargo's file with one that has no page.
    let folder = workspace::target_folder()?.join("dist");
    remove(&folder)?;
    fs::create_dir(&folder)?;
    let program = folder.join("kv");
    fs::copy(kv, &program)?;
    // The names of functions are a seventh of the file. A panic still tells its message and its line.
    shell::run(Command::new("strip").arg(&program))?;
    println!("\nThe program is {}", program.display());
    Ok(program)
}

/// Installs `kv` in Cargo's folder for programs. Without Node.js, it has no page.
pub(crate) fn install() -> Result<()> {
    // An empty path tells the build script not to try again.
    let page = if page::is_possible() { build_page_and_library()? } else { PathBuf::new() };

    shell::step("install kv", "one file, beside Cargo's other programs", || {
        let mut cargo = workspace::cargo();
        cargo.args(["install", "--locked", "--path", "kv-native"]);
        shell::run(cargo.env(EMBED_PAGE, page))
    })
}

/// Builds the page into a folder, for the build script of kv-native. Without Node.js, the folder does not exist.
pub(crate) fn page_for_install(folder: &Path) -> Result<()> {
    if !page::is_possible() {
        return remove(folder);
    }
    page::build(Optimization::Full)?;
    copy_page(folder)
}

/// Builds the page, and meanwhile the library of kv-native. Returns the page's folder.
///
/// Only `main.rs` of kv-native embeds the page, so the library need not wait for it. The library's build still sets
/// `KV_EMBED_PAGE`: if the variable changed before the build of the program, Cargo would compile the library again.
fn build_page_and_library() -> Result<PathBuf> {
    let mut cargo = workspace::cargo();
    cargo.args(["build", "--locked", "--release", "--package=kv-native", "--lib"]);
    let folder = page_folder()?;
    let library = || shell::run(cargo.env(EMBED_PAGE, &folder));
    page::build_beside(Optimization::Full, library, || copy_page(&folder))?;
    Ok(folder)
}

/// The folder from which these commands embed the page.
fn page_folder() -> Result<PathBuf> {
    Ok(workspace::target_folder()?.join("embedded-page"))
}

/// Removes a folder with its contents, if it exists.
pub(crate) fn remove(folder: &Path) -> Result<()> {
    if folder.exists() {
        fs::remove_dir_all(folder)?;
    }
    Ok(())
}
