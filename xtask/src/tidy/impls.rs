//! Checks that the methods of a type are in at most three files. Otherwise, the limit on the size of files would reward
//! spreading one large type over many, each of which can change any field.
//!
//! Implementations of traits, and tests, do not count.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use proc_macro2::TokenTree;

use super::rust::{braces, is_punct, is_word, production};
use super::{Finding, Source};

const FILES_MAX: usize = 3;

/// The types that may have more files: the crate, the type, the most files, and the reason.
const EXCEPTIONS: &[(&str, &str, usize, &str)] = &[
    ("kv-core", "Draft", 5, "the changes of one entry; each file adds one kind of command"),
    ("kv-core", "View", 4, "it only reads a shard; each file adds one kind of read"),
    ("kv-core", "Group", 10, "its roles own the state, and each file adds one topic of Raft"),
    ("kv-core", "Leader", 5, "replication, reads and changes all work on the progress of peers"),
    ("kv-core", "Store", 9, "reads, scans and jobs all need the same memtables and tables"),
    ("kv-native", "Strong", 8, "it has no state; each file adds one kind of call to the service"),
];

/// The files that define a type of some name, and those with methods of such a type.
#[derive(Default)]
struct Files<'a> {
    definitions: Vec<&'a str>,
    impls: BTreeSet<&'a str>,
}

/// Checks all crates.
pub(super) fn check(sources: &[Source]) -> Result<Vec<Finding>> {
    let mut types: BTreeMap<(&str, String), Files<'_>> = BTreeMap::new();
    for source in sources.iter().filter(|it| it.is_rust() && !it.path.ends_with("/tests.rs")) {
        let Some((package, _)) = source.path.split_once("/src/") else { continue };
        let tokens = production(source)?;
        for item in tokens.split(|token| braces(token).is_some() || is_punct(token, ';')) {
            if let Some(name) = defined(item) {
                types.entry((package, name)).or_default().definitions.push(&source.path);
            } else if let Some(name) = implemented(item) {
                types.entry((package, name)).or_default().impls.insert(&source.path);
            }
        }
    }
    let mut findings = Vec::new();
    for ((package, name), files) in &types {
        let exception = EXCEPTIONS.iter().find(|it| (it.0, it.1) == (package, name));
        let most = exception.map_or(FILES_MAX, |it| it.2);
        for &file in &files.definitions {
            let count = files.impls.iter().filter(|it| files.nearest(it) == Some(file)).count();
            if count > most {
                let text = format!(
                    "`{name}` has methods in {count} files, more than {most}; divide it into types that own their state"
                );
                findings.push(Finding { file: file.into(), line: 1, rule: "type size", text });
            }
        }
    }
    Ok(findings)
}

impl<'a> Files<'a> {
    /// Unrelated types can share a name. Methods count for the one whose path is most like that of their file.
    fn nearest(&self, file: &str) -> Option<&'a str> {
        let shared =
            |other: &&str| other.bytes().zip(file.bytes()).take_while(|(a, b)| a == b).count();
        self.definitions.iter().copied().max_by_key(shared)
    }
}

/// The name of a struct or an enum, from the tokens before its body.
fn defined(item: &[TokenTree]) -> Option<String> {
    let at = item.iter().position(|token| is_word(token, "struct") || is_word(token, "enum"))?;
    item.get(at + 1).map(ToString::to_string)
}

/// The type of an `impl` block without a trait, from the tokens before its body.
fn implemented(item: &[TokenTree]) -> Option<String> {
    let (mut depth, mut words) = (0, Vec::new());
    for token in item.iter().take_while(|token| !is_word(token, "where")) {
        depth += i32::from(is_punct(token, '<')) - i32::from(is_punct(token, '>'));
        if let (TokenTree::Ident(word), ..=0) = (token, depth) {
            words.push(word.to_string());
        }
    }
    let is_inherent = words.first()? == "impl" && !words.iter().any(|word| word == "for");
    words.pop().filter(|_| is_inherent)
}

#[cfg(test)]
mod tests {
    use super::super::source;
    use super::*;

    #[test]
    fn only_a_fourth_file_with_methods_of_the_same_type_is_reported() {
        for (fourth, expected) in [
            ("/// More.\nimpl<T: Into<u8>> super::A<T> where T: Copy {}", 1),
            ("impl Clone for A {}", 0),
            ("fn f() -> impl A {}", 0),
            ("#[cfg(test)]\nimpl A {}", 0),
            ("enum A {} impl A {}", 0),
        ] {
            let sources = [
                source("kv/src/a.rs", "pub struct A; impl A {} impl A {}"),
                source("kv/src/a/b.rs", "impl A {}"),
                source("kv/src/a/c.rs", "impl A {}"),
                source("kv/src/d.rs", fourth),
            ];
            assert_eq!(check(&sources).unwrap().len(), expected, "{fourth}");
        }
    }
}
