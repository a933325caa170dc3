//! The areas that need Node.js: `wasm`, `page` and `browser`.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Result, bail};

use super::{Artifacts, Selection};
use crate::page::{self, Profile};
use crate::setup::{self, Browser, Wasm};
use crate::{no_std, shell, workspace};

/// Checks that the core needs no `std`, and that it runs in Chromium exactly as it does natively.
pub(super) fn wasm(selection: &Selection<'_>, artifacts: &Artifacts<'_>) -> Result<()> {
    setup::ensure_wasm_pack()?;
    // The page comes first, because it needs the same build folder, and other areas wait for it.
    artifacts.page()?;
    let (wasm, browser) = (&Wasm::ensure()?, artifacts.browser()?);
    no_std::check(wasm)?;
    compare_packages(wasm)?;
    shell::step("run the WASM tests", "the core behaves the same in Chromium", || {
        let mut command = wasm.command("wasm-pack")?;
        command.args(["test", "--headless", "--chrome", "--chromedriver"]).arg(&browser.driver);
        // With the page's settings, the tests run the code that readers get, and need not compile it again.
        setup::as_in_page(command.args(["--release", "--mode", "no-install", "kv-wasm"]));
        // The default of 20 s is for all tests together, which need much longer.
        command.env("WASM_BINDGEN_TEST_TIMEOUT", "900");
        shell::run(command.envs(selection.size()))
    })
}

/// Checks the sources of the page.
pub(super) fn page(artifacts: &Artifacts<'_>) -> Result<()> {
    artifacts.page()?;
    shell::step("check the page", "its formatting, types and unit tests", || {
        shell::run(workspace::npm("web").arg("test"))?;
        shell::run(&mut shell::in_background(workspace::npm("web").args(["run", "check"])))
    })
}

/// Runs the tests in `tests/browser`.
pub(super) fn browser(selection: &Selection<'_>, artifacts: &Artifacts<'_>) -> Result<()> {
    let kv = page::kv_path(Profile::Debug)?;
    let mut npm = playwright(artifacts.browser()?, artifacts.page()?)?;
    npm.env("KV_BIN", kv);
    artifacts.programs()?;
    shell::step("run the browser tests", "they use the built page as a person would", || {
        let name = selection.filter.map(|filter| format!("--grep={filter}"));
        shell::run(npm.args(["test", "--"]).args(name).envs(selection.size()))
    })
}

/// An npm command in `tests/browser` that knows where the browser and the page are.
pub(crate) fn playwright(browser: &Browser, page: &Path) -> Result<Command> {
    setup::install_packages("tests/browser")?;
    let mut npm = workspace::npm("tests/browser");
    npm.env("KV_CHROMIUM", &browser.chromium).env("KV_PAGE", page);
    Ok(npm)
}

/// Checks that wasm-pack builds the same package as [`page::build`] has built without it.
fn compare_packages(wasm: &Wasm) -> Result<()> {
    shell::step("build the WASM package with wasm-pack", "it must be the same", || {
        let folder = workspace::wasm_target_folder()?.join("package");
        let mut command = wasm.command("wasm-pack")?;
        command.args(["build", "--target", "web", "--mode", "no-install", "--out-dir"]);
        setup::as_in_page(command.arg(&folder).arg("kv-wasm"));
        shell::run(&mut shell::in_background(&command))?;
        for file in fs::read_dir(page::package_folder())? {
            let file = file?;
            if fs::read(file.path())? != fs::read(folder.join(file.file_name()))? {
                let name = file.file_name();
                bail!("{} differs from that of wasm-pack; adapt xtask/src/page.rs", name.display());
            }
        }
        Ok(())
    })
}
