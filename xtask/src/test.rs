//! `cargo xtask test`: runs every test, beginning with the native ones and ending with those in a browser.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Result, bail};

use crate::page::{self, Profile};
use crate::setup::{self, Browser, Wasm};
use crate::{no_std, shell, sim, workspace};

/// Installs what is missing, then runs all tests. Stops at the first failure.
pub(crate) fn run() -> Result<()> {
    setup::check_node()?;
    let wasm = Wasm::ensure_with_wasm_pack()?;
    let browser = Browser::ensure()?;
    let python = setup::ensure_python()?;
    setup::ensure_networks()?;
    // One build for both: kv alone needs other features of its dependencies, so all would be compiled twice.
    shell::step("build kv and the native tests", "tests start kv as real nodes", || {
        shell::run(workspace::cargo().args(["build", "--workspace", "--bins", "--tests"]))
    })?;
    let kv = page::kv_path(Profile::Debug)?;
    shell::step("run the native tests", "units, simulations, real clusters", || {
        let mut cargo = workspace::cargo();
        shell::run(cargo.args(["test", "--workspace"]).env("KV_BIN", &kv).env("KV_PYTHON", &python))
    })?;
    sim::injected_bugs(None)?;
    no_std::check(&wasm)?;
    page::package(&wasm)?;
    compare_packages(&wasm)?;
    in_chromium(&wasm, &browser)?;
    setup::install_packages("web")?;
    shell::step("check the page", "its formatting, types and unit tests", || {
        shell::run(workspace::npm("web").args(["run", "check"]))?;
        shell::run(workspace::npm("web").arg("test"))
    })?;
    let page = page::page()?;
    shell::step("run the browser tests", "they use the built page as a person would", || {
        shell::run(playwright(&browser, &kv, &page)?.arg("test"))
    })
}

/// Checks that the package is the same with and without wasm-pack. [`page::package`] used it, because it is
/// installed here.
fn compare_packages(wasm: &Wasm) -> Result<()> {
    shell::step("build the WASM package without wasm-pack", "it must be the same", || {
        let (with, without) =
            (page::package_folder(), workspace::wasm_target_folder()?.join("package"));
        page::package_directly(wasm, &without)?;
        for file in fs::read_dir(&without)? {
            let name = file?.file_name();
            if fs::read(with.join(&name))? != fs::read(without.join(&name))? {
                bail!("{} differs from that of wasm-pack; adapt xtask/src/page.rs", name.display());
            }
        }
        Ok(())
    })
}

/// Runs the tests of the WASM package. They also check that simulated runs in the browser equal native ones.
fn in_chromium(wasm: &Wasm, browser: &Browser) -> Result<()> {
    shell::step("run the WASM tests", "the core behaves the same in Chromium", || {
        let mut command = wasm.command("wasm-pack")?;
        command.args(["test", "--headless", "--chrome", "--chromedriver"]).arg(&browser.driver);
        shell::run(command.args(["--mode", "no-install", "kv-wasm"]))
    })
}

/// An npm command in `tests/browser` that knows where the browser, `kv` and the page are.
pub(crate) fn playwright(browser: &Browser, kv: &Path, page: &Path) -> Result<Command> {
    setup::install_packages("tests/browser")?;
    let mut npm = workspace::npm("tests/browser");
    npm.env("KV_CHROMIUM", &browser.chromium).env("KV_BIN", kv).env("KV_PAGE", page);
    Ok(npm)
}
