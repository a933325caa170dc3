//! What several areas need. The first area that asks for something builds it, and the others wait for it.

use std::path::PathBuf;
use std::sync::OnceLock;
use std::thread;

use anyhow::{Result, anyhow};

use super::{Area, native};
use crate::page::{self, Effort};
use crate::setup::{self, Browser};

/// The tools and builds of one run of the tests.
#[derive(Default)]
pub(super) struct Artifacts<'a> {
    areas: &'a [Area],
    programs: OnceLock<Result<()>>,
    node_tools: OnceLock<Result<NodeTools>>,
    page: OnceLock<Result<PathBuf>>,
    browser: OnceLock<Result<Browser>>,
}

/// What the tests of real nodes run besides `kv`.
pub(super) struct NodeTools {
    pub(super) python: PathBuf,
    pub(super) prometheus: PathBuf,
}

impl<'a> Artifacts<'a> {
    /// Builds nothing yet.
    pub(super) fn new(areas: &'a [Area]) -> Self {
        Self { areas, ..Self::default() }
    }

    /// Builds the native programs, and meanwhile downloads tools, which mostly waits for the network. If any of
    /// this fails, the areas that need it report that.
    pub(super) fn prepare(&self) {
        thread::scope(|scope| {
            scope.spawn(|| {
                if self.areas.contains(&Area::Nodes) {
                    let _ = self.node_tools();
                }
                if self.areas.contains(&Area::Browser) {
                    let _ = self.browser();
                }
            });
            let _ = self.programs();
        });
    }

    /// Builds the native programs that the areas need.
    pub(super) fn programs(&self) -> Result<()> {
        once(&self.programs, || native::build(self.areas)).copied()
    }

    /// The tools for the tests of real nodes.
    pub(super) fn node_tools(&self) -> Result<&NodeTools> {
        once(&self.node_tools, || {
            let python = setup::ensure_python()?;
            setup::ensure_system_tools()?;
            Ok(NodeTools { python, prometheus: setup::ensure_prometheus()? })
        })
    }

    /// The folder of the built page.
    pub(super) fn page(&self) -> Result<&PathBuf> {
        once(&self.page, || page::build(Effort::Full))
    }

    /// Chromium and its driver.
    pub(super) fn browser(&self) -> Result<&Browser> {
        once(&self.browser, Browser::ensure)
    }
}

fn once<T>(cell: &OnceLock<Result<T>>, make: impl FnOnce() -> Result<T>) -> Result<&T> {
    cell.get_or_init(make).as_ref().map_err(|error| anyhow!("{error:#}"))
}
