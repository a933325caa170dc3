//! Checks for Node and npm, and installs the npm packages that a lock file lists.

use std::fs;
use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::{shell, workspace};

/// The versions of Node that the page's tools support, in the words of the README. [`is_supported`] decides.
const SUPPORTED: &str = "20.19 or a later 20, 22.13 or a later 22, or 24 or newer";

/// Fails if Node or npm is missing, or Node has an unsupported version.
pub(crate) fn check() -> Result<()> {
    // The package of Debian 12 and that of Ubuntu 24.04 are too old.
    let cure = format!("install Node.js {SUPPORTED}, with npm, from https://nodejs.org/download");
    let version = version().with_context(|| format!("Node.js is missing; {cure}"))?;
    shell::output(Command::new("npm").arg("--version"))
        .with_context(|| format!("npm is missing; {cure}"))?;
    ensure!(is_supported(&version), "Node.js {version} cannot build the page; {cure}");
    Ok(())
}

/// Installs the npm packages of a folder, unless this version of Node has installed them from this lock file.
pub(crate) fn install(folder: &str) -> Result<()> {
    let path = workspace::root().join(folder);
    // npm leaves out the native code that the running Node does not support, so another version needs a new start.
    let wanted = format!("{}\n{}", version()?, fs::read_to_string(path.join("package-lock.json"))?);
    // `npm ci` first empties this folder, so the file exists only after a complete installation.
    let marker = path.join("node_modules/.installed-by-xtask");
    if fs::read_to_string(&marker).is_ok_and(|installed| installed == wanted) {
        return Ok(());
    }

    let what = format!("install the npm packages of {folder}");
    shell::step(&what, "it is built and tested with them", || {
        let mut npm = workspace::npm(folder);
        // The user's settings may omit both kinds, but the build tools are among them.
        npm.args(["ci", "--include=dev", "--include=optional", "--no-audit", "--no-fund"]);
        shell::run(&mut npm)
    })?;
    Ok(fs::write(marker, wanted)?)
}

/// The version of Node, such as `v20.19.2`.
fn version() -> Result<String> {
    shell::output(Command::new("node").arg("--version"))
}

fn is_supported(version: &str) -> bool {
    let mut numbers = version.trim_start_matches('v').split('.').map(str::parse::<u32>);
    let (Some(Ok(major)), Some(Ok(minor))) = (numbers.next(), numbers.next()) else {
        return false;
    };
    matches!((major, minor), (20, 19..) | (22, 13..) | (24.., _))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_versions_that_the_readme_names_are_supported() {
        assert!(include_str!("../../../README.md").contains(SUPPORTED));

        for version in ["v20.19.0", "v20.20.2", "v22.13.0", "v24.0.0", "v25.1.0"] {
            assert!(is_supported(version), "{version}");
        }
        for version in ["v18.19.0", "v20.18.3", "v21.7.3", "v22.11.0", "v23.5.0", "nonsense", ""] {
            assert!(!is_supported(version), "{version}");
        }
    }
}
