//! Finds Chromium and its driver on the PATH, or through `KV_CHROMIUM` and `KV_CHROMEDRIVER`. Otherwise it installs
//! Debian's packages, whose versions always match. The same goes for Firefox, WebKit and their display.

use std::env;
use std::path::PathBuf;

use anyhow::{Context, Result};

use super::apt;
use crate::shell;

/// The names of the browser on the PATH, and its places on macOS.
const PROGRAMS: [&str; 6] = [
    "chromium",
    "chromium-browser",
    "google-chrome",
    "google-chrome-stable",
    "/Applications/Chromium.app/Contents/MacOS/Chromium",
    "/Applications/Google Chrome.app/Contents/MacOS/Google Chrome",
];

/// Finds or installs the browser.
pub(crate) fn chromium() -> Result<PathBuf> {
    ensure("KV_CHROMIUM", &PROGRAMS, "chromium", "the page is tested in a real browser")
        .context("the tests need Chromium or Chrome; if you have one, set KV_CHROMIUM to its path")
}

/// Finds or installs the browser's WebDriver server, which only wasm-pack needs.
pub(crate) fn driver() -> Result<PathBuf> {
    ensure("KV_CHROMEDRIVER", &["chromedriver"], "chromium-driver", "wasm-pack tests through it")
        .context("wasm-pack needs ChromeDriver; if you have it, set KV_CHROMEDRIVER to its path")
}

/// Finds or installs Firefox.
pub(crate) fn firefox() -> Result<PathBuf> {
    ensure("KV_FIREFOX", &["firefox-esr", "firefox"], "firefox-esr", "the page is tested in it")
        .context("this test needs Firefox; if you have it, set KV_FIREFOX to its path")
}

/// Finds or installs the WebDriver server of WebKitGTK, which comes with a small browser.
pub(crate) fn webkit_driver() -> Result<PathBuf> {
    let why = "the page is tested in WebKit";
    ensure("KV_WEBKITDRIVER", &["WebKitWebDriver"], "webkit2gtk-driver", why)
        .context("this test needs WebKitWebDriver; if you have it, set KV_WEBKITDRIVER to its path")
}

/// Finds or installs `xvfb-run`, which gives a command a display that nobody sees.
pub(crate) fn virtual_display() -> Result<PathBuf> {
    // `xvfb-run` fails without `xauth`, which its package only recommends.
    if shell::find(&["xvfb-run"]).is_none() || shell::find(&["xauth"]).is_none() {
        let why = "WebKit needs a display";
        shell::step("install xvfb and xauth", why, || apt::install(&["xvfb", "xauth"]))?;
    }
    shell::find(&["xvfb-run"]).context("xvfb-run is still not on the PATH")
}

/// Returns the program that the variable names, or else the first of `programs`. Installs the package if there is none.
fn ensure(variable: &str, programs: &[&str], package: &str, why: &str) -> Result<PathBuf> {
    if let Some(named) = env::var_os(variable) {
        return Ok(PathBuf::from(named));
    }
    if let Some(found) = shell::find(programs) {
        return Ok(found);
    }

    shell::step(&format!("install {package}"), why, || apt::install(&[package]))?;
    shell::find(programs).with_context(|| format!("{} is still not on the PATH", programs[0]))
}
