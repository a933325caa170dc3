//! `cargo xtask lint`: the checks that run no test, for every language of the project.
//!
//! `rust.rs` has the checks that Cargo runs, and `linters.rs` those of the other languages. The folder `xtask/lint` has
//! the versions and the rules of the linters, and the list of the old files that they leave out (`exempt.rs`).

mod exempt;
mod language;
mod linters;
mod rust;
#[cfg(all(test, unix))]
mod tests;

use std::path::PathBuf;

use anyhow::Result;

use crate::page::{self, Optimization};
use crate::{setup, shell, tidy, workspace};
use linters::Project;

/// Runs all checks, beginning with those that compile nothing.
pub(crate) fn run() -> Result<()> {
    // Installing mostly waits for downloads, so the first checks run meanwhile.
    let (checked, python) = shell::side_by_side(check_text, install);
    checked?;
    let project = Project::new(workspace::root(), &exempt::paths(), python?)?;

    // svelte-check reads the types of the WASM package. The quick tests use this same build, and do not repeat it.
    page::build_beside(Optimization::Quick, rust::check_code, || linters::run_all(&project))
}

/// Installs the linters that are missing, and returns the interpreter of Python that has ruff and mypy.
pub(crate) fn install() -> Result<PathBuf> {
    setup::check_node()?;
    setup::ensure_program("shellcheck", "it checks shell scripts")?;
    let python = setup::ensure_python_linters()?;
    setup::install_packages(linters::FOLDER)?;
    setup::install_packages("web")?;
    Ok(python)
}

/// Runs the checks that need neither a build nor a linter.
fn check_text() -> Result<()> {
    shell::step("check the list of exempt files", "it may only shrink", exempt::check)?;
    rust::check_formatting()?;
    shell::step("run tidy", "it checks the project's own rules", tidy::run)
}
