//! Finds the paths that a Rust file uses, in imports and elsewhere, and makes them absolute.

use proc_macro2::TokenTree;

use super::rust::{braces, is_punct, is_word, line};

/// A path in the code.
pub(super) struct Path {
    /// Its segments. A path that began with `self` or `super` begins with `crate` here.
    pub(super) names: Vec<String>,
    /// The line on which it ends.
    pub(super) line: usize,
}

/// The paths in the tokens of a module, whose own path begins with `crate`. A grouped import has one for each item.
pub(super) fn of(tokens: &[TokenTree], module: &[String]) -> Vec<Path> {
    let (mut paths, mut at) = (Vec::new(), 0);
    while at < tokens.len() {
        at += match &tokens[at..] {
            [keyword, name, TokenTree::Group(body), ..] if is_word(keyword, "mod") => {
                paths.extend(of(&inside(body), &[module, &[name.to_string()]].concat()));
                3
            }
            // A visibility uses nothing.
            [keyword, TokenTree::Group(_), ..] if is_word(keyword, "pub") => 2,
            [keyword, rest @ ..] if is_word(keyword, "use") => {
                1 + read(rest, Vec::new(), module, &mut paths)
            }
            [TokenTree::Group(group), ..] => {
                paths.extend(of(&inside(group), module));
                1
            }
            rest if continues(rest) => read(rest, Vec::new(), module, &mut paths),
            _ => 1,
        };
    }
    paths
}

/// Reads the rest of a path that begins with `names`. Returns how many tokens it has.
fn read(
    tokens: &[TokenTree],
    mut names: Vec<String>,
    module: &[String],
    paths: &mut Vec<Path>,
) -> usize {
    let Some(first) = tokens.first() else { return 0 };
    if let Some(group) = braces(first) {
        for item in inside(group).split(|token| is_punct(token, ',')) {
            read(item, names.clone(), module, paths);
        }
        return 1;
    }
    if names.is_empty() && (is_word(first, "self") || is_word(first, "super")) {
        names = module.to_vec();
    }
    if is_word(first, "super") {
        names.pop();
    } else if !is_word(first, "self") {
        names.push(first.to_string());
    }
    if continues(tokens) {
        return 3 + read(&tokens[3..], names, module, paths);
    }
    paths.push(Path { names, line: line(first) });
    1
}

/// Whether the tokens begin with a name and `::`.
fn continues(tokens: &[TokenTree]) -> bool {
    matches!(tokens, [TokenTree::Ident(_), a, b, ..] if is_punct(a, ':') && is_punct(b, ':'))
}

fn inside(group: &proc_macro2::Group) -> Vec<TokenTree> {
    group.stream().into_iter().collect()
}
