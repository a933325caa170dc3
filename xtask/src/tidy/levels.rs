//! Checks the levels of kv-core's modules.
//!
//! A module may only use modules of lower levels. In ordered levels, it may also use those listed before it.
//! So the core can be read from the bottom up, and the protocols do not depend on each other.
//!
//! Test modules are exempt, because a test may need more than the code it tests.

use anyhow::Result;
use proc_macro2::TokenTree;

use super::rust::{braces, is_punct, is_word, line, production};
use super::{Finding, Source};

/// The modules of one level.
enum Level {
    /// A module may also use those listed before it, so there are no cycles.
    Ordered(&'static [&'static str]),
    /// No module may use another one of this level.
    Independent(&'static [&'static str]),
}

use Level::{Independent, Ordered};

/// All modules of kv-core, from the bottom up. See ARCHITECTURE.md.
const LEVELS: [Level; 8] = [
    Ordered(&["injected_bugs", "hash", "rng", "codec", "collections", "text"]),
    // The modules in `model`.
    Ordered(&[
        // First, so that it cannot include a type that holds secrets.
        "status",
        "time",
        "id",
        "keyspace",
        "settings",
        "error",
        "version",
        "causality",
        "auth",
        "ring",
        "event",
        "request",
        "message",
    ]),
    Ordered(&["timers", "replay_window"]),
    Ordered(&["storage"]),
    Ordered(&["io", "outbox"]),
    Ordered(&["raft"]),
    Independent(&["gossip", "cluster", "eventual", "strong", "causal"]),
    Ordered(&["node"]),
];

/// Items that `lib.rs` and `model.rs` themselves provide. All modules may use them.
const ROOT: [&str; 2] = ["BUILD", "Keyspace"];

/// The folder whose modules have levels of their own.
const MODEL: &str = "model";

const RULE: &str = "module levels";

/// Checks one file of kv-core.
pub(super) fn check(source: &Source) -> Result<Vec<Finding>> {
    let only_lists_modules = |path: &&str| ["lib.rs", "model.rs"].contains(path);
    let Some(path) =
        source.path.strip_prefix("kv-core/src/").filter(|path| !only_lists_modules(path))
    else {
        return Ok(Vec::new());
    };
    // Test modules in their own files are exempt too.
    if !source.is_rust() || path.ends_with("/tests.rs") {
        return Ok(Vec::new());
    }
    let names: Vec<_> = path.trim_end_matches(".rs").trim_end_matches("/mod").split('/').collect();
    let names = names.strip_prefix(&[MODEL]).unwrap_or(&names);
    let Some(own) = place(names[0]) else {
        let text = format!("`{}` has no level; add it to xtask/src/tidy/levels.rs", names[0]);
        return Ok(vec![source.finding(1, RULE, text)]);
    };
    let mut uses = Vec::new();
    collect(&production(source)?, names.len(), &mut uses);
    let violation = |(used, line): (String, usize)| {
        let text = check_use(names[0], own, &used)?;
        Some(source.finding(line, RULE, text))
    };
    Ok(uses.into_iter().filter_map(violation).collect())
}

/// Checks whether one module may use another. Returns what is wrong.
fn check_use(user: &str, own: (usize, usize), used: &str) -> Option<String> {
    if used == user || ROOT.contains(&used) {
        return None;
    }
    let Some(other) = place(used) else {
        return Some(format!(
            "`crate::{used}` is not a module that has a level; use the path of the module that defines it"
        ));
    };
    let allowed = match LEVELS[own.0] {
        Ordered(_) => other < own,
        Independent(_) => other.0 < own.0,
    };
    if allowed {
        return None;
    }
    Some(format!(
        "`{user}` (level {}) must not use `{used}` (level {}); pass the value as an argument, \
         or move the shared code to a lower level",
        own.0, other.0
    ))
}

/// The level of a module, and its position within that level.
fn place(module: &str) -> Option<(usize, usize)> {
    LEVELS.iter().enumerate().find_map(|(level, Ordered(names) | Independent(names))| {
        Some((level, names.iter().position(|name| *name == module)?))
    })
}

/// Collects the top-level modules that are used, with their line numbers. They follow `crate::`, or as many
/// `super::` as lead to the root from a file at this depth.
fn collect(tokens: &[TokenTree], depth: usize, uses: &mut Vec<(String, usize)>) {
    let mut at = 0;
    while at < tokens.len() {
        if let TokenTree::Group(group) = &tokens[at] {
            let inner: Vec<_> = group.stream().into_iter().collect();
            collect(&inner, depth, uses);
        }
        let mut supers = 0;
        let mut next = at;
        while is_path_segment(tokens, next, "super") {
            supers += 1;
            next += 3;
        }
        if is_path_segment(tokens, at, "crate") {
            next = at + 3;
        }
        if next > at && (supers == 0 || supers >= depth) {
            first_modules(&tokens[next..], uses);
        }
        at = next.max(at + 1);
    }
}

/// Collects the first module of a path, or of each path in braces.
fn first_modules(tokens: &[TokenTree], uses: &mut Vec<(String, usize)>) {
    let Some(first) = tokens.first() else { return };
    if let Some(group) = braces(first) {
        let inner: Vec<_> = group.stream().into_iter().collect();
        for path in inner.split(|token| is_punct(token, ',')) {
            first_modules(path, uses);
        }
    } else if is_path_segment(tokens, 0, MODEL) {
        first_modules(&tokens[3..], uses);
    } else {
        uses.push((first.to_string(), line(first)));
    }
}

fn is_path_segment(tokens: &[TokenTree], at: usize, word: &str) -> bool {
    let Some([first, second, third, ..]) = tokens.get(at..) else {
        return false;
    };
    is_word(first, word) && is_punct(second, ':') && is_punct(third, ':')
}

#[cfg(test)]
mod tests {
    use super::super::source;
    use super::*;

    fn lines(path: &str, text: &str) -> Vec<usize> {
        let source = source(&format!("kv-core/src/{path}"), text);
        check(&source).unwrap().iter().map(|finding| finding.line).collect()
    }

    #[test]
    fn a_module_may_use_only_lower_levels() {
        assert!(lines("storage/log.rs", "use crate::{model::id::NodeId, rng::{Rng}};").is_empty());
        assert_eq!(lines("model/id.rs", "use crate::model::ring::Ring;"), [1]);
        assert_eq!(lines("id.rs", "use crate::{\n    ring::Ring,\n    node::Node,\n};"), [2, 3]);
    }

    #[test]
    fn protocols_must_not_use_each_other() {
        assert_eq!(lines("raft/log.rs", "fn f() {\n    g(vec![crate::gossip::Probe]);\n}"), [2]);
        assert!(lines("raft/log.rs", "use crate::raft::Term; use super::vote::Vote;").is_empty());
    }

    #[test]
    fn paths_through_super_are_resolved() {
        assert_eq!(lines("raft/log.rs", "use super::super::gossip::Probe;"), [1]);
        assert_eq!(lines("raft.rs", "use super::gossip::Probe;"), [1]);
    }

    #[test]
    fn tests_and_comments_are_ignored() {
        assert!(
            lines("id.rs", "// crate::node::Node\n#[cfg(test)]\nmod tests { use crate::node::N; }")
                .is_empty()
        );
    }

    #[test]
    fn modules_without_a_level_are_reported() {
        assert_eq!(lines("new.rs", ""), [1]);
        assert_eq!(lines("node.rs", "use crate::Shortcut;"), [1]);
        assert!(lines("node.rs", "const B: u64 = crate::BUILD;").is_empty());
        assert_eq!(lines("lib.rs", "pub use crate::node::Node;"), [0; 0]);
    }

    #[test]
    fn in_an_ordered_level_a_module_may_use_only_earlier_ones() {
        assert!(lines("io.rs", "use crate::message::Message;").is_empty());
        assert_eq!(lines("message.rs", "use crate::io::Input;"), [1]);
    }
}
