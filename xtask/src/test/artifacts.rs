//! What several areas need. The first area that asks for something builds it, and the others wait for it.

use std::path::PathBuf;
use std::sync::OnceLock;

use anyhow::{Result, anyhow};

use super::{Area, native};
use crate::page;
use crate::setup::{self, Browser, Wasm};

/// The tools and builds of one run of the tests.
#[derive(Default)]
pub(super) struct Artifacts<'a> {
    areas: &'a [Area],
    programs: OnceLock<Result<()>>,
    wasm: OnceLock<Result<Wasm>>,
    page: OnceLock<Result<PathBuf>>,
    browser: OnceLock<Result<Browser>>,
}

impl<'a> Artifacts<'a> {
    /// Builds nothing yet.
    pub(super) fn new(areas: &'a [Area]) -> Self {
        Self { areas, ..Self::default() }
    }

    /// Builds the native programs that the areas need.
    pub(super) fn programs(&self) -> Result<()> {
        once(&self.programs, || native::build(self.areas)).copied()
    }

    /// The tools that build WebAssembly.
    pub(super) fn wasm(&self) -> Result<&Wasm> {
        once(&self.wasm, || setup::check_node().and_then(|()| Wasm::ensure()))
    }

    /// The folder of the built page.
    pub(super) fn page(&self) -> Result<&PathBuf> {
        once(&self.page, || page::package(self.wasm()?).and_then(|()| page::page()))
    }

    /// Chromium and its driver.
    pub(super) fn browser(&self) -> Result<&Browser> {
        once(&self.browser, Browser::ensure)
    }
}

fn once<T>(cell: &OnceLock<Result<T>>, make: impl FnOnce() -> Result<T>) -> Result<&T> {
    cell.get_or_init(make).as_ref().map_err(|error| anyhow!("{error:#}"))
}
