//! Chromium and its driver: those on the PATH or named by `KV_CHROMIUM` and `KV_CHROMEDRIVER`, or else
//! Debian's packages, whose versions always match.

use std::env;
use std::path::PathBuf;

use anyhow::{Context, Result, ensure};

use super::apt;
use crate::shell;

/// The names of the browser on the PATH, and its places on macOS.
const PROGRAMS: [&str; 5] = [
    "chromium",
    "chromium-browser",
    "google-chrome",
    "/Applications/Chromium.app/Contents/MacOS/Chromium",
    "/Applications/Google Chrome.app/Contents/MacOS/Google Chrome",
];

/// A browser for tests.
pub(crate) struct Browser {
    /// The path of Chromium, for Playwright.
    pub(crate) chromium: PathBuf,
    /// The path of its WebDriver server, for wasm-pack.
    pub(crate) driver: PathBuf,
}

impl Browser {
    /// Finds or installs the browser.
    pub(crate) fn ensure() -> Result<Self> {
        if let Some(found) = Self::find() {
            return Ok(found);
        }
        ensure!(
            !cfg!(target_os = "macos"),
            "the tests need Chrome and its driver; run `brew install --cask google-chrome chromedriver`, or set \
             KV_CHROMIUM and KV_CHROMEDRIVER to their paths"
        );
        let why = "the core's WebAssembly and the page are tested in a real browser";
        shell::step("install chromium and chromium-driver", why, || {
            apt::install(&["chromium", "chromium-driver"])
        })?;
        Self::find().context(
            "chromium or chromedriver is still not on the PATH; set KV_CHROMIUM and KV_CHROMEDRIVER to their paths",
        )
    }

    fn find() -> Option<Self> {
        let named = |variable| env::var_os(variable).map(PathBuf::from);
        let chromium = named("KV_CHROMIUM").or_else(|| shell::find(&PROGRAMS))?;
        let driver = named("KV_CHROMEDRIVER").or_else(|| shell::find(&["chromedriver"]))?;
        Some(Self { chromium, driver })
    }
}
