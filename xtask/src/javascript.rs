//! Builds and packs the JavaScript client, which contains the WASM package of the page.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Result;

use crate::{page, setup, shell, workspace};

/// The folder of the package.
pub(crate) const FOLDER: &str = "clients/javascript";

/// Compiles the package into its folder `dist`. The WASM package must have been built.
pub(crate) fn build() -> Result<()> {
    setup::install_packages(FOLDER)?;
    shell::step("build the JavaScript client", "this also checks its types", || {
        shell::run(workspace::npm(FOLDER).args(["run", "build"]))
    })
}

/// `cargo xtask javascript`: builds the simulator with wasm-pack and the client around it, and packs both for
/// `npm install`.
pub(crate) fn pack() -> Result<()> {
    let mut wasm_pack = page::wasm_pack("build")?;
    shell::step("build the WASM package", "the client's simulator", || {
        shell::run(wasm_pack.args(["--target", "web", "kv-wasm"]))
    })?;

    let archive = pack_into(&workspace::target_folder()?.join("javascript"))?;
    println!("\nInstall it with `npm install {}`", archive.display());
    Ok(())
}

/// Builds the client around the present WASM package, and packs both into a folder. Returns the archive.
pub(crate) fn pack_into(folder: &Path) -> Result<PathBuf> {
    build()?;

    fs::create_dir_all(folder)?;
    let mut npm = workspace::npm(FOLDER);
    let name = shell::output(npm.args(["pack", "--silent", "--pack-destination"]).arg(folder))?;
    Ok(folder.join(name))
}
