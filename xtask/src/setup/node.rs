//! Checks for Node and npm, and installs the npm packages that a lock file lists.

use std::fs;
use std::process::Command;

use anyhow::{Context, Result, bail};

use crate::{shell, workspace};

/// The oldest major and minor version of Node that the page's tools support.
const OLDEST: (u32, u32) = (20, 19);

/// Fails if Node or npm is missing or too old.
pub(crate) fn check() -> Result<()> {
    let hint = "install Node.js 20.19 or newer with npm (on Debian: `apt-get install nodejs npm`)";
    let version = shell::output(Command::new("node").arg("--version")).context(hint)?;
    shell::output(Command::new("npm").arg("--version")).context(hint)?;
    if major_and_minor(&version).is_none_or(|found| found < OLDEST) {
        bail!("Node.js {version} is too old; {hint}");
    }
    Ok(())
}

/// Installs the npm packages of a folder, unless they are newer than its lock file.
pub(crate) fn install(folder: &str) -> Result<()> {
    let lock = workspace::root().join(folder).join("package-lock.json");
    // npm writes this file last, so it marks a complete installation.
    let done = workspace::root().join(folder).join("node_modules/.package-lock.json");
    let modified = |path| fs::metadata(path).and_then(|file| file.modified());
    if let (Ok(locked), Ok(installed)) = (modified(&lock), modified(&done))
        && locked <= installed
    {
        return Ok(());
    }
    let what = format!("install the npm packages of {folder}");
    shell::step(&what, "it is built and tested with them", || {
        shell::run(workspace::npm(folder).args(["ci", "--no-audit", "--no-fund"]))
    })
}

fn major_and_minor(version: &str) -> Option<(u32, u32)> {
    let mut numbers = version.strip_prefix('v')?.split('.').map_while(|it| it.parse().ok());
    numbers.next().zip(numbers.next())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_version_is_read() {
        assert_eq!(major_and_minor("v20.19.2"), Some((20, 19)));
        assert_eq!(major_and_minor("nonsense"), None);
    }
}
