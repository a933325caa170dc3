//! A rule of `cargo xtask tidy` that keeps the code excerpts of the manual equal to the source.
//!
//! An excerpt is a block of code that names a file after its language. Its lines must follow each other in that file,
//! with any indentation. A line `// ...` stands for any number of lines.

use super::{Finding, Source};

/// Checks the excerpts in all documents.
pub(super) fn check(sources: &[Source]) -> Vec<Finding> {
    let documents = sources.iter().filter(|source| source.path.ends_with(".md"));
    documents.flat_map(|document| check_excerpts(document, sources)).collect()
}

/// Reports each excerpt in a document that its file does not contain.
fn check_excerpts(document: &Source, sources: &[Source]) -> Vec<Finding> {
    let mut findings = Vec::new();
    let mut lines = document.text.lines().map(str::trim).zip(1..);
    // Each pass finds an opening fence, and then consumes the block including its closing fence.
    while let Some((fence, number)) = lines.find(|(line, _)| line.starts_with("```")) {
        let block: Vec<_> =
            lines.by_ref().map(|(line, _)| line).take_while(|line| *line != "```").collect();

        // A block that names no file is not an excerpt.
        let Some((_language, path)) = fence.split_once(' ') else { continue };
        if !sources.iter().any(|source| source.path == path && contains(&source.text, &block)) {
            let text =
                format!("`{path}` does not have these lines; renew them and their explanation");
            findings.push(document.finding(number, "excerpts", text));
        }
    }
    findings
}

/// Whether a file has all parts of an excerpt, in their order.
fn contains(file: &str, excerpt: &[&str]) -> bool {
    let lines: Vec<_> = file.lines().map(str::trim).collect();
    let parts = excerpt.split(|line| *line == "// ...").filter(|part| !part.is_empty());

    let mut rest = lines.as_slice();
    for part in parts {
        match rest.windows(part.len()).position(|window| window == part) {
            Some(start) => rest = &rest[start + part.len()..],
            None => return false,
        }
    }
    true
}

#[cfg(test)]
mod tests {
    use super::super::source;
    use super::*;

    #[test]
    fn an_excerpt_has_the_lines_of_its_file_in_their_order() {
        for (block, findings) in [
            ("rust a.rs\none\ntwo", 0),
            ("rust a.rs\none\n// ...\nthree\n// ...", 0),
            ("rust\nno excerpt", 0),
            ("rust a.rs\none\nthree", 1),
            ("rust a.rs\ntwo\n// ...\none", 1),
            ("rust a.rs\non", 1),
            ("rust b.rs\none", 1),
        ] {
            let page = source("a.md", &format!("```sh\nls\n```\n\n```{block}\n```"));
            assert_eq!(
                check(&[page, source("a.rs", "one\n  two\nthree")]).len(),
                findings,
                "{block}"
            );
        }
    }
}
