//! Checks for words that do not belong in the sources: marks of unfinished work, things that the core must
//! not use, local paths, and the words in `retired_words.txt`.

use std::env;
use std::path::Path;

use super::rust::production_lines;
use super::{Finding, Source};

/// Marks of unfinished or silenced work, which no file may contain.
const UNFINISHED: [&str; 6] = ["todo!", "unimplemented!", "dbg!", "FIXME", "XXX", "#[ignore]"];

/// Things that would make a run of kv-core or kv-sim depend on more than its inputs. They are allowed in
/// comments. `kv-core/clippy.toml` bans clocks, threads and hash maps.
const NOT_IN_CORE: [(&str, &str); 3] = [
    ("std::", "use `core::` or `alloc::`"),
    ("f32", "use integers or integer ratios"),
    ("f64", "use integers or integer ratios"),
];

/// Exceptions: the file, the word, and the reason.
const EXEMPT: [(&str, &str, &str); 7] = [
    ("kv-core/src/format/tests.rs", "std::", "this test reads its golden files"),
    ("kv-core/src/format/tests/tracer.rs", "f32", "serde's trait requires it; it fails the test"),
    ("kv-core/src/format/tests/tracer.rs", "f64", "serde's trait requires it; it fails the test"),
    ("kv-core/src/primitives/injected_bugs.rs", "std::", "only the feature `bugs` has this switch"),
    ("kv-core/src/model/status/quotient.rs", "f64", "only shells can read the number"),
    (
        "kv-core/src/primitives/hash/fields.rs",
        "f32",
        "serde's trait requires it; it returns an error",
    ),
    (
        "kv-core/src/primitives/hash/fields.rs",
        "f64",
        "serde's trait requires it; it returns an error",
    ),
];

/// These files are not checked, because they contain the words to look for.
const OWN_FILES: [&str; 2] = ["xtask/src/tidy/words.rs", "xtask/src/tidy/retired_words.txt"];

/// Lock files are not checked, because their digests may contain any letters.
const LOCK_FILES: [&str; 2] = ["Cargo.lock", "package-lock.json"];

/// A word that another has replaced.
struct Retired<'a> {
    /// In lower case.
    word: String,
    instead: &'a str,
    /// The beginnings of the paths in which it is retired. An empty one matches all files.
    paths: Vec<&'a str>,
}

/// Checks all files. `machine` contains the local paths that must not appear.
pub(super) fn check(sources: &[Source], machine: &[String]) -> Vec<Finding> {
    let read = |source: &&Source| {
        let name = source.path.rsplit('/').next().unwrap_or(&source.path);
        !OWN_FILES.contains(&source.path.as_str()) && !LOCK_FILES.contains(&name)
    };
    let retired = retired(include_str!("retired_words.txt"));
    let one = |source| {
        let mut findings = check_one(source, machine);
        findings.extend(check_retired(source, &retired));
        findings
    };
    sources.iter().filter(read).flat_map(one).collect()
}

/// Reads lines of the form `word | instead` or `word | instead | path, path`, and skips all others.
fn retired(list: &str) -> Vec<Retired<'_>> {
    let rows = list.lines().filter_map(|line| {
        let (word, rest) = line.split_once(" | ")?;
        let (instead, paths) = rest.split_once(" | ").unwrap_or((rest, ""));
        Some(Retired { word: word.to_lowercase(), instead, paths: paths.split(", ").collect() })
    });
    rows.collect()
}

fn check_retired(source: &Source, retired: &[Retired<'_>]) -> Vec<Finding> {
    let mut findings = Vec::new();
    for (at, line) in source.text.lines().enumerate() {
        let line = line.to_lowercase();
        for Retired { word, instead, paths } in retired {
            if paths.iter().any(|path| source.path.starts_with(path)) && is_used(&line, word) {
                let text = format!("`{word}` is retired: say {instead}");
                findings.push(source.finding(at + 1, "retired word", text));
            }
        }
    }
    findings
}

/// Whether a line contains a word, its plural, or a name in snake case that includes it.
fn is_used(line: &str, word: &str) -> bool {
    line.match_indices(word).any(|(at, _)| {
        let before = line[..at].chars().next_back();
        let behind = &line[at + word.len()..];
        let after = behind.strip_prefix('s').unwrap_or(behind).chars().next();
        ![before, after].into_iter().flatten().any(char::is_alphabetic)
    })
}

/// The folders of this machine and its user, and those in which home folders usually are.
pub(super) fn machine_paths(root: &Path) -> Vec<String> {
    let mut paths = vec!["/home/".to_owned(), "/root/".to_owned(), "/Users/".to_owned()];
    paths.push(root.display().to_string());
    paths.extend(env::home_dir().map(|home| format!("{}/", home.display())));
    // A home folder or checkout directly at the root would match every path.
    paths.retain(|path| path.trim_end_matches('/').len() > 1);
    paths
}

fn check_one(source: &Source, machine: &[String]) -> Vec<Finding> {
    let mut findings = Vec::new();
    let core = source.is_rust()
        && ["kv-core/src/", "kv-sim/src/"].iter().any(|folder| source.path.starts_with(folder));
    let production = production_lines(&source.text);
    for (at, line) in source.text.lines().enumerate() {
        let mut find = |rule, word: &str, text: String| {
            let exempt =
                EXEMPT.iter().any(|(file, what, _)| (*file, *what) == (&source.path, word));
            if !exempt && has_word(line, word) {
                findings.push(source.finding(at + 1, rule, text));
            }
        };
        for word in UNFINISHED {
            find(
                "unfinished",
                word,
                format!("`{word}`: finish it, or open an issue and remove the mark"),
            );
        }
        for path in machine {
            find(
                "machine path",
                path,
                "a path of one machine; write it relative to the repository".into(),
            );
        }
        if core && at < production && !line.trim_start().starts_with("//") {
            for (word, instead) in NOT_IN_CORE {
                find("determinism", word, format!("`{word}` in the core: {instead}"));
            }
        }
    }
    findings
}

/// Whether the line contains the word on its own, not as a part of a longer word.
fn has_word(line: &str, word: &str) -> bool {
    let joins =
        |character: Option<char>| character.is_some_and(|c| c.is_alphanumeric() || c == '_');
    line.match_indices(word).any(|(at, _)| {
        let before = line[..at].chars().next_back();
        let after = line[at + word.len()..].chars().next();
        let begins = joins(word.chars().next()) && joins(before);
        let ends = joins(word.chars().next_back()) && joins(after);
        // A path must not continue another one: `src/home/` does not contain `/home/`.
        let inside =
            word.starts_with('/') && before.is_some_and(|c| joins(Some(c)) || ".-~".contains(c));
        !begins && !ends && !inside
    })
}

#[cfg(test)]
mod tests {
    use super::super::source;
    use super::*;

    fn rules(path: &str, text: &str) -> Vec<(usize, &'static str)> {
        let machine = ["/home/".to_owned(), "/srv/kv".to_owned()];
        let findings = check(&[source(path, text)], &machine);
        findings.iter().map(|finding| (finding.line, finding.rule)).collect()
    }

    #[test]
    fn marks_of_unfinished_work_are_reported_in_every_file() {
        assert_eq!(rules("README.md", "\nFIXME later\n"), [(2, "unfinished")]);
        assert_eq!(rules("a.rs", "todo!()"), [(1, "unfinished")]);
        assert_eq!(rules("a.rs", "// mastodont todo! XXXL"), [(1, "unfinished")]);
        assert!(rules("package-lock.json", "sha512-+XXX/").is_empty());
    }

    #[test]
    fn the_standard_library_and_floats_are_reported_in_the_core() {
        let found = rules("kv-core/src/a.rs", "use std::time::Instant;\n// f32\nlet x: f64;");
        assert_eq!(found, [(1, "determinism"), (3, "determinism")]);
        assert!(rules("kv-core/src/a.rs", "nostd::a; f641").is_empty());
        assert!(rules("kv-core/src/a.rs", "#[cfg(test)]\nmod tests { use std::fs; }").is_empty());
        assert!(rules("kv-native/src/a.rs", "use std::fs;").is_empty());
    }

    #[test]
    fn retired_words_are_reported() {
        assert_eq!(rules("a.md", "a pitfall"), [(1, "retired word")]);
        let list = retired("# A comment.\n\noddity | known bug");
        let found = |text: &str| {
            let findings = check_retired(&source("a.rs", text), &list);
            findings.iter().map(|finding| finding.line).collect::<Vec<_>>()
        };
        assert_eq!(found("an Oddity\nfn no_oddity_here() {}\noddities"), [1, 2]);
        assert_eq!(found("oddityless\nodditys"), [2]);
    }

    #[test]
    fn a_word_can_be_retired_in_some_folders_only() {
        let list = retired("oddity | known bug | a/, b/c");
        let found = |path| check_retired(&source(path, "oddity"), &list).len();
        assert_eq!(["a/x.rs", "b/c.rs", "b/d.rs"].map(found), [1, 1, 0]);
    }

    #[test]
    fn other_files_with_the_name_of_this_one_are_checked() {
        assert!(rules(OWN_FILES[0], "FIXME").is_empty());
        assert_eq!(rules("lesson/words.rs", "FIXME"), [(1, "unfinished")]);
    }

    #[test]
    fn local_paths_are_reported() {
        assert_eq!(rules("a.md", "see /home/ann/kv"), [(1, "machine path")]);
        assert_eq!(rules("a.md", "`/srv/kv/x`"), [(1, "machine path")]);
        assert!(rules("a.md", "src/home/page.ts and /srv/kvx").is_empty());
    }
}
