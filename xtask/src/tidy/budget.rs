//! A rule of `cargo xtask tidy` that keeps the first build and the quick tests short.
//!
//! Times differ between machines, so the rule limits counts instead: the packages that a fresh clone compiles, how many
//! times kv-core is compiled, and the quick tests that start real nodes or a browser. A test is *quick* if
//! `cargo xtask test` runs it without `--full`.
//!
//! To count without compiling, the rule asks Cargo for the *unit graph* of each build. That is Cargo's plan in JSON,
//! with a *unit* for each run of the compiler or of a build script.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::process::Command;

use anyhow::Result;
use serde_json::Value;

use super::{Finding, Source};
use crate::page::{self, Optimization, Profile};
use crate::{shell, workspace};

/// A count with its limit.
struct Budget {
    what: &'static str,
    count: usize,
    limit: usize,
    /// What to do if the count exceeds the limit.
    advice: &'static str,
}

/// Compares each count with its limit.
pub(super) fn check(sources: &[Source]) -> Result<Vec<Finding>> {
    let mut findings = Vec::new();
    for budget in build_budgets()?.into_iter().chain(test_budgets(sources)) {
        let Budget { what, count, limit, advice } = budget;
        if count > limit {
            let text = format!("there are {count} {what}, and the limit is {limit}; {advice}");
            // No single file is to blame for a count, so the finding points to this file, which has the limits.
            findings.push(Finding { file: file!().into(), line: 1, rule: "budget", text });
        }
    }
    Ok(findings)
}

/// Counts what a newcomer compiles: first xtask, then `cargo xtask play`, then `cargo xtask test`.
fn build_budgets() -> Result<[Budget; 4]> {
    let cargo = |arguments: &[&str]| {
        let mut cargo = workspace::cargo();
        cargo.args(arguments);
        cargo
    };

    // `builds` accumulates, so each count includes the ones before it, and a shared package counts once.
    let mut builds = Builds::default();
    let xtask = builds.add([cargo(&["build", "--package=xtask"])])?;
    let play = builds.add([
        page::build_kv(Profile::Debug),
        workspace::build_generator("bindings"),
        Optimization::Quick.cargo("build")?,
    ])?;
    let test =
        builds.add([cargo(&["build"]), cargo(&["test"]), Optimization::Quick.cargo("test")?])?;

    let advice = "remove a dependency";
    Ok([
        Budget { what: "packages before xtask starts", count: xtask, limit: 25, advice },
        Budget { what: "packages for `play`", count: play, limit: 250, advice },
        Budget { what: "packages for `play` and `test`", count: test, limit: 270, advice },
        Budget {
            what: "builds of the core",
            count: builds.cores.len(),
            // One is native, and one is WebAssembly.
            limit: 2,
            advice: "give its dependencies the same features with and without tests",
        },
    ])
}

/// Counts the quick tests that start real nodes or a browser.
fn test_budgets(sources: &[Source]) -> [Budget; 2] {
    let files_in = |folder| sources.iter().filter(move |source| source.path.starts_with(folder));
    let nodes = files_in("tests/tests/").map(|file| quick_tests(&file.text)).sum();
    // A browser test is quick if its title has the tag `@quick`.
    let browser = files_in("tests/browser/").map(|file| file.text.matches(" @quick").count()).sum();

    let advice = "move one to the full tier";
    [
        Budget { what: "quick tests of `nodes`", count: nodes, limit: 173, advice },
        Budget { what: "quick tests of `browser`", count: browser, limit: 11, advice },
    ]
}

/// The number of tests in a Rust file that are not ignored. Slow tests are marked as ignored, and `--full` runs them.
fn quick_tests(text: &str) -> usize {
    text.matches("#[test]").count().saturating_sub(text.matches("#[ignore = ").count())
}

/// What several commands of Cargo compile together.
#[derive(Default)]
struct Builds {
    packages: BTreeSet<String>,
    /// The [`identity`] of each build of the library of kv-core. Builds that Cargo can reuse have the same identity.
    cores: BTreeSet<u64>,
}

impl Builds {
    /// Adds what these commands would compile. Returns the number of packages so far.
    fn add(&mut self, commands: impl IntoIterator<Item = Command>) -> Result<usize> {
        for mut cargo in commands {
            // `--unit-graph` prints the plan and compiles nothing. The option is unstable, and `RUSTC_BOOTSTRAP` allows
            // it on a stable toolchain.
            cargo.args(["--unit-graph", "-Zunstable-options"]).env("RUSTC_BOOTSTRAP", "1");
            let graph: Value = serde_json::from_str(&shell::output(&mut cargo)?)?;
            self.add_units(graph["units"].as_array().map_or(&[], Vec::as_slice));
            anyhow::ensure!(!self.packages.is_empty(), "Cargo's unit graph has a new format");
        }
        Ok(self.packages.len())
    }

    /// Adds the units of one graph. A unit is one run of the compiler or of a build script.
    fn add_units(&mut self, units: &[Value]) {
        for (index, unit) in units.iter().enumerate() {
            self.packages.insert(unit["pkg_id"].to_string());
            if unit["target"]["name"] == "kv_core" && unit["mode"] == "build" {
                self.cores.insert(identity(units, index, &mut BTreeMap::new()));
            }
        }
    }
}

/// A hash of all that makes Cargo compile a unit again: its features, its settings, and those of its dependencies.
/// `known` caches the hashes by the indexes of their units.
fn identity(units: &[Value], index: usize, known: &mut BTreeMap<usize, u64>) -> u64 {
    if let Some(hash) = known.get(&index) {
        return *hash;
    }

    // `take` replaces a value with null. The name of the profile is left out of the hash, because `dev` and `test`
    // share their builds.
    let mut unit = units[index].clone();
    unit["profile"]["name"].take();

    // A unit names its dependencies by their indexes in `units`, which differ between graphs. So the hash covers the
    // identities of the dependencies instead.
    let dependencies = unit["dependencies"].take();
    let mut dependency_hashes = BTreeSet::new();
    for dependency in dependencies.as_array().into_iter().flatten() {
        if let Some(dependency_index) = dependency["index"].as_u64() {
            dependency_hashes.insert(identity(units, dependency_index as usize, known));
        }
    }

    let mut hasher = DefaultHasher::new();
    unit.to_string().hash(&mut hasher);
    dependency_hashes.hash(&mut hasher);
    let hash = hasher.finish();
    known.insert(index, hash);
    hash
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn another_feature_of_a_dependency_is_another_build_of_the_core() {
        let mut builds = Builds::default();
        for (profile, feature, cores) in
            [("dev", "alloc", 1), ("test", "alloc", 1), ("test", "std", 2)]
        {
            let core = json!({
                "pkg_id": "kv-core", "target": { "name": "kv_core" }, "mode": "build",
                "profile": { "name": profile }, "dependencies": [{ "index": 1 }],
            });
            builds.add_units(&[core, json!({ "pkg_id": "serde", "features": [feature] })]);
            assert_eq!((builds.packages.len(), builds.cores.len()), (2, cores));
        }
    }

    #[test]
    fn ignored_tests_are_not_quick() {
        assert_eq!(quick_tests("#[test]\nfn a() {}\n#[test]\n#[ignore = \"slow\"]\nfn b() {}"), 1);
    }
}
