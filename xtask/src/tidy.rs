//! `cargo xtask tidy`: checks the project's own rules, which no compiler or linter knows.
//!
//! | rule | file |
//! | --- | --- |
//! | the numbers of compiled packages and of quick tests stay within limits | `tidy/budget.rs` |
//! | crates depend in one direction | `tidy/crates.rs` |
//! | modules use only levels below their own | `tidy/levels.rs` |
//! | every file begins with a description | `tidy/openings.rs` |
//! | tests named in documents exist | `tidy/test_names.rs` |
//! | links and source paths in documents exist | `tidy/links.rs` |
//! | the excerpts in the manual equal the source | `tidy/manual.rs` |
//! | no forbidden words, such as unfinished work, clocks in the core, local paths | `tidy/words.rs` |
//!
//! A *finding* is a violation of a rule. It names the place, the rule and what to do. A rule that allows exceptions
//! lists them in its own file, each with a reason.

mod budget;
mod crates;
mod levels;
mod links;
mod manual;
mod openings;
mod paths;
mod rust;
mod test_names;
mod words;

use std::fmt;
use std::fs;
use std::path::Path;

use anyhow::{Context, Result, bail};

use crate::{protobuf, shell, workspace};

/// A violation of a rule.
#[derive(Debug, PartialEq, Eq)]
struct Finding {
    /// The path from the workspace's root.
    file: String,
    /// The line number, counted from 1.
    line: usize,
    /// The name of the rule.
    rule: &'static str,
    /// What is wrong, and what to do.
    text: String,
}

/// A text file that is part of the project, or may be committed to it.
struct Source {
    /// The path from the workspace's root, with `/`.
    path: String,
    text: String,
}

/// Checks every rule and prints all findings.
pub(crate) fn run() -> Result<()> {
    // `files` has the paths of all files, including images. `sources` has the text files, except for generated code.
    let files = files(workspace::root())?;
    let sources: Vec<Source> = files
        .iter()
        .filter(|path| !path.starts_with(protobuf::GENERATED))
        .filter_map(|path| Source::read(path))
        .collect();

    let mut findings = crates::check(&workspace::metadata()?)?;
    findings.extend(words::check(&sources, &words::machine_paths(workspace::root())));
    findings.extend(budget::check(&sources)?);
    findings.extend(test_names::check(&sources));
    findings.extend(links::check(&sources, &files));
    findings.extend(manual::check(&sources));
    for source in &sources {
        findings.extend(openings::check(source));
        findings.extend(levels::check(source)?);
    }

    findings.sort_by(|left, right| (&left.file, left.line).cmp(&(&right.file, right.line)));
    for finding in &findings {
        println!("{finding}");
    }
    if !findings.is_empty() {
        bail!("tidy found {} violations", findings.len());
    }
    println!("tidy: {} files checked, no violations", sources.len());
    Ok(())
}

/// Lists all files that git tracks or does not ignore, so that violations are found before they are
/// committed.
pub(crate) fn files(root: &Path) -> Result<Vec<String>> {
    let mut git = shell::command("git", root);
    // Without `-z`, git would put unusual names in quotes.
    git.args(["ls-files", "-z", "--cached", "--others", "--exclude-standard"]);
    let list = shell::output(&mut git).context("the checks need the list of files from git")?;

    // Git still lists deleted files.
    let existing = list.split_terminator('\0').filter(|path| root.join(path).exists());
    Ok(existing.map(String::from).collect())
}

impl Source {
    /// Reads a file; `None` if it is not text.
    fn read(path: &str) -> Option<Self> {
        let text = fs::read_to_string(workspace::root().join(path)).ok()?;
        Some(Self { path: path.to_owned(), text })
    }

    /// A violation on this line of the file.
    fn finding(&self, line: usize, rule: &'static str, text: impl Into<String>) -> Finding {
        Finding { file: self.path.clone(), line, rule, text: text.into() }
    }

    fn is_rust(&self) -> bool {
        self.path.ends_with(".rs")
    }

    /// Whether this is a source file of the page or of the browser tests.
    fn is_script(&self) -> bool {
        [".ts", ".svelte", ".js", ".mjs"].iter().any(|end| self.path.ends_with(end))
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}: {}: {}", self.file, self.line, self.rule, self.text)
    }
}

/// A file for the tests of the rules.
#[cfg(test)]
fn source(path: &str, text: &str) -> Source {
    Source { path: path.to_owned(), text: text.to_owned() }
}
