//! Checks that the tests in the documents exist.

use super::{Finding, Source};

/// Checks all documents.
pub(super) fn check(sources: &[Source]) -> Vec<Finding> {
    let mut findings = Vec::new();
    for document in sources.iter().filter(|source| source.path.ends_with(".md")) {
        for (at, line) in document.text.lines().enumerate() {
            // Code is between backticks.
            let tests = line.split('`').skip(1).step_by(2).filter_map(named_test);
            for (target, test) in tests.filter(|(target, test)| !exists(sources, target, test)) {
                let text = format!("`{target}` has no test `{test}`; correct the command");
                findings.push(document.finding(at + 1, "test names", text));
            }
        }
    }
    findings
}

/// The target and the test that a command names. `None` if it names no test, because it runs many.
fn named_test(command: &str) -> Option<(&str, &str)> {
    let words = command.split_once("cargo xtask test ")?.1.split(' ');
    match Vec::from_iter(words.filter(|word| *word != "--full"))[..] {
        [_, module] if module.ends_with("::") => None,
        ["core", test] => Some(("kv-core/tests/", test)),
        ["sim", test] => Some(("kv-sim/tests/", test)),
        ["stage", test] => Some(("kv-stage/tests/", test)),
        ["nodes", test] => Some(("tests/tests/", test)),
        ["unit", test] => Some(("/src/", test)),
        [unknown, test] => Some((unknown, test)),
        _ => None,
    }
}

/// Whether a file of the target contains the test.
fn exists(sources: &[Source], target: &str, test: &str) -> bool {
    let function = format!("fn {test}()");
    let is_in_target = |source: &&Source| source.path.contains(target);
    sources.iter().filter(is_in_target).any(|source| source.text.contains(&function))
}

#[cfg(test)]
mod tests {
    use super::super::source;
    use super::*;

    #[test]
    fn a_command_must_name_a_test_of_its_target() {
        let commands = "`cargo xtask test core keys_move`, `cargo xtask test core ring::`\n\
                        `cargo xtask test core keys_stay`\n\
                        | keys | `SEED=1 cargo xtask test --full unit keys_stay` |\n\
                        `cargo xtask test --full unit keys_move`";
        let sources = [
            source("kv-core/tests/ring.rs", "fn keys_move() {}"),
            source("a/src/ring.rs", "fn keys_stay() {}"),
            source("a.md", commands),
        ];
        let lines: Vec<usize> = check(&sources).iter().map(|finding| finding.line).collect();
        assert_eq!(lines, [2, 4]);
    }
}
