//! Python environments in the cache folder: one with the packages that `tests/python` needs, and one with the linters.

use std::fs;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};

use super::{apt, cache};
use crate::{shell, workspace};

/// Finds or installs the environment of the tests, and returns its interpreter.
pub(crate) fn ensure() -> Result<PathBuf> {
    environment("tests/python/requirements.txt", "they test the gRPC APIs and the OpenAPI document")
}

/// Finds or installs the environment with ruff and mypy, and returns its interpreter.
pub(crate) fn ensure_linters() -> Result<PathBuf> {
    environment("xtask/lint/requirements.txt", "ruff and mypy check the Python sources")
}

/// Returns the interpreter of an environment with the packages that a file lists, after installing them if necessary.
fn environment(requirements: &str, why: &str) -> Result<PathBuf> {
    let packages = workspace::root().join(requirements);
    let list = fs::read_to_string(&packages)?;
    let entry = cache::ensure(&name(&list), |folder| {
        shell::step("install packages for Python", why, || {
            create_environment(folder)?;

            let mut pip = Command::new(interpreter(folder));
            pip.args(["-m", "pip", "install", "--quiet", "--disable-pip-version-check"]);
            // Few of the modules are ever imported, so compiling all of them would waste time.
            pip.arg("--no-compile");
            // Only prebuilt packages are used. Building them would need more than a compiler.
            pip.args(["--only-binary", ":all:", "--requirement"]).arg(&packages);
            shell::run(&mut pip).context(
                "pip could not install the packages (see its output above); PIP_INDEX_URL selects another index than PyPI",
            )
        })
    })?;
    Ok(interpreter(&entry))
}

/// The name of the environment, which differs for each list of packages.
fn name(list: &str) -> String {
    let mut hasher = DefaultHasher::new();
    list.hash(&mut hasher);
    format!("python-{:016x}", hasher.finish())
}

/// Creates an empty virtual environment. If that fails, installs Python and tries again.
fn create_environment(folder: &Path) -> Result<()> {
    let make = || {
        let mut python = Command::new("python3");
        // The cache renames the folder once it is complete. With symbolic links, the environment still works then.
        shell::output(python.args(["-m", "venv", "--symlinks", "--clear"]).arg(folder))
    };
    if make().is_err() {
        apt::install(&["python3", "python3-venv"])?;
        make().context(
            "python3 cannot create a virtual environment; check that its module `venv` works",
        )?;
    }
    Ok(())
}

fn interpreter(environment: &Path) -> PathBuf {
    environment.join("bin/python3")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_list_of_packages_has_its_own_environment() {
        assert_eq!(name("a==1.2"), name("a==1.2"));
        assert_ne!(name("a==1.2"), name("a==1.3"));
    }
}
