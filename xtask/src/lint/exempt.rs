//! The list of *exempt* files: those that are older than ESLint, ruff, mypy and shellcheck are in this project.
//!
//! Those linters check every other file. The list may only shrink. Its length is recorded here, so that a shallow clone
//! can check that without the history.

use anyhow::{Result, ensure};

use crate::workspace;

/// The place of the list, for messages.
const LIST: &str = "xtask/lint/exempt.txt";
/// The number of paths in the list. Lower it with each path that you remove, and never raise it.
const LENGTH: usize = 345;

/// The exempt files, as paths from the workspace's root.
pub(super) fn paths() -> Vec<&'static str> {
    let lines = include_str!("../../lint/exempt.txt").lines();
    lines.filter(|line| !line.starts_with('#')).collect()
}

/// Fails if the list has grown, or names a file that is gone.
pub(super) fn check() -> Result<()> {
    check_list(&paths(), LENGTH)
}

fn check_list(paths: &[&str], recorded_length: usize) -> Result<()> {
    // Such a line would exempt the next file that gets this name.
    let mut missing = paths.to_vec();
    missing.retain(|path| !workspace::root().join(path).is_file());
    ensure!(
        missing.is_empty(),
        "{LIST} names files that do not exist; remove the line of a deleted file, and correct that of a moved one:\n{}",
        missing.join("\n")
    );

    let length = paths.len();
    ensure!(
        length <= recorded_length,
        "{LIST} has grown from {recorded_length} to {length} files; remove the new lines, and fix what the linters find"
    );
    // A greater number would leave room for a new line.
    ensure!(
        length == recorded_length,
        "{LIST} has shrunk; set `LENGTH` in {} to {length}",
        file!()
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn error(paths: &[&str], recorded_length: usize) -> String {
        check_list(paths, recorded_length).unwrap_err().to_string()
    }

    #[test]
    fn the_list_must_have_its_recorded_length() {
        check_list(&["README.md"], 1).unwrap();
        assert!(error(&["README.md", "LICENSE"], 1).contains("has grown from 1 to 2"));
        assert!(error(&["README.md"], 2).ends_with("exempt.rs to 1"));
    }

    #[test]
    fn a_file_that_is_gone_is_reported() {
        assert!(error(&["README.md", "scripts/gone.sh"], 2).ends_with(":\nscripts/gone.sh"));
    }
}
