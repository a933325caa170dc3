//! The test areas that need Node.js: `wasm`, `page`, `js` and `browser`.
//!
//! They test the core as WebAssembly, the TypeScript of the web playground (the *page*), the JavaScript client, and the
//! built page in Chromium. `test.rs` calls `install`, then `build`, and then runs the command of each selected area.
//! The *quick* tier uses fast builds. The higher tiers test the page as it is published, and add slower checks.

use std::fs;
use std::process::Command;

use anyhow::{Result, bail};

use super::{Area, Selection, Tier};
use crate::setup::{self, browser, tools};
use crate::{javascript, no_std, page, shell, workspace};

/// Installs the browser, what drives it, and the spreadsheet that opens its downloads.
pub(super) fn install(selection: &Selection<'_>) -> Result<()> {
    setup::check_node()?;
    if selection.has(&[Area::Browser]) {
        // Preparing the command installs Chromium and Playwright. The command itself is not needed yet.
        page::playwright()?;
    }
    if selection.has(&[Area::Browser]) && selection.tier != Tier::Quick {
        setup::ensure_spreadsheet()?;
        setup::ensure_program("openssl", "a test makes certificates")?;
    }
    if selection.has(&[Area::Wasm]) && selection.tier != Tier::Quick {
        browser::chromium()?;
        browser::driver()?;
    }
    Ok(())
}

/// Builds the JavaScript client, and the WASM tests with their tools, once the page is built.
pub(super) fn build(selection: &Selection<'_>) -> Result<()> {
    if selection.needs_javascript_client() {
        javascript::build()?;
    }

    let tier = selection.tier;
    if !selection.has(&[Area::Wasm]) {
        return Ok(());
    }

    // With the page's settings, the tests run the same code as the page, and Cargo need not compile the core again.
    shell::step("build the WASM tests", "with the core of the page", || {
        shell::run(tier.optimization().cargo("test")?.arg("--no-run").envs(tier.size_variable()))
    })?;

    // Install the runner of the WASM tests now, so that no installation remains once the tests begin.
    tools::wasm_bindgen()?;
    if tier != Tier::Quick {
        no_std::check()?;
        compare_packages()?;
    }
    Ok(())
}

/// The command that runs the WASM tests. The quick tier runs them in Node.js, which needs no driver.
pub(super) fn wasm(tier: Tier) -> Result<Command> {
    if tier == Tier::Quick {
        let mut cargo = tier.optimization().cargo("test")?;
        let runner = tools::wasm_bindgen()?.join("wasm-bindgen-test-runner");
        cargo.env("CARGO_TARGET_WASM32_UNKNOWN_UNKNOWN_RUNNER", runner);
        return Ok(cargo);
    }

    let mut command = page::wasm_pack("test")?;
    command.args(["--headless", "--chrome", "--chromedriver"]).arg(browser::driver()?);
    command.args(["kv-wasm", "--", "--include-ignored"]);
    Ok(command)
}

/// The command that runs the unit tests of the page.
pub(super) fn page() -> Command {
    let mut npm = workspace::npm("web");
    npm.arg("test");
    npm
}

/// The command that runs the tests of the JavaScript client.
pub(super) fn javascript() -> Command {
    let mut npm = workspace::npm(javascript::FOLDER);
    npm.arg("test");
    npm
}

/// The command that runs the tests in `tests/browser`.
pub(super) fn browser(selection: &Selection<'_>) -> Result<Command> {
    let mut npm = page::playwright()?;
    npm.args(["test", "--"]);

    // Any test works with the quick builds, so a name selects among all tests, whatever the tier.
    if let Some(filter) = selection.filter {
        npm.arg(format!("--grep={filter}"));
    } else if selection.tier == Tier::Quick {
        npm.arg("--grep=@quick");
    }

    npm.env("KV_BIN", page::kv_path(selection.tier.profile())?);
    Ok(npm)
}

/// Checks that wasm-pack builds the same package as [`page::build`] has built without it.
fn compare_packages() -> Result<()> {
    let mut command = page::wasm_pack("build")?;
    shell::step("build the WASM package with wasm-pack", "it must be the same", || {
        let folder = workspace::wasm_target_folder()?.join("package");
        shell::run(command.args(["--target", "web", "--out-dir"]).arg(&folder).arg("kv-wasm"))?;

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
