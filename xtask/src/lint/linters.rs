//! The checks of `cargo xtask lint` for TypeScript, Svelte, JavaScript, Python and shell.
//!
//! Prettier and svelte-check read whole folders, which `web/package.json` and `web/tsconfig.json` name. The other
//! linters get the *new* files of their language: all that are not exempt, wherever they are.
//!
//! Cargo prints to the terminal while these checks run, so their findings are returned in the error.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

use super::language::Language;
use crate::{shell, tidy};

/// The folder with the versions and the rules of the linters.
pub(super) const FOLDER: &str = "xtask/lint";

/// The folders whose TypeScript is checked: by svelte-check, and by the build of the JavaScript client.
const TYPED_FOLDERS: [&str; 3] = ["web/src/", "web/build/", "clients/javascript/src/"];

/// One step of `cargo xtask lint`.
struct Check {
    what: &'static str,
    why: &'static str,
    run: fn(&Project) -> Result<()>,
}

const CHECKS: [Check; 8] = [
    Check { what: "find untyped sources", why: "none may escape the compiler", run: typed_folders },
    Check { what: "run shellcheck", why: "it checks shell scripts", run: shellcheck },
    Check { what: "run ruff", why: "it checks Python", run: ruff_check },
    Check { what: "run ruff's formatter", why: "it checks Python's layout", run: ruff_format },
    Check { what: "run mypy", why: "it checks Python's types, except in tests", run: mypy },
    Check { what: "run ESLint", why: "it checks TypeScript, Svelte and JavaScript", run: eslint },
    Check { what: "run Prettier", why: "it checks their layout", run: prettier },
    Check { what: "run svelte-check", why: "it checks the page's types", run: svelte_check },
];

/// A checkout to check.
pub(super) struct Project {
    root: PathBuf,
    new_files: Vec<SourceFile>,
    /// The interpreter that has ruff and mypy.
    python: PathBuf,
}

struct SourceFile {
    /// The path from the root.
    path: String,
    language: Language,
}

impl Project {
    /// Finds the new files in a checkout, including those that are not committed yet.
    pub(super) fn new(root: &Path, exempt: &[&str], python: PathBuf) -> Result<Self> {
        let mut new_files = Vec::new();
        for path in tidy::files(root)? {
            if !exempt.contains(&path.as_str())
                && let Some(language) = Language::of(&root.join(&path))
            {
                new_files.push(SourceFile { path, language });
            }
        }
        Ok(Self { root: root.to_owned(), new_files, python })
    }

    /// The paths of the new files in one language.
    fn files(&self, language: Language) -> Vec<&str> {
        let files = self.new_files.iter().filter(|file| file.language == language);
        files.map(|file| file.path.as_str()).collect()
    }

    /// A command that runs a module of Python.
    fn python_module(&self, module: &str) -> Command {
        let mut python = shell::command(&self.python, &self.root);
        python.args(["-m", module]);
        python
    }

    /// Runs a script of `web/package.json`.
    fn run_npm_script(&self, script: &str) -> Result<()> {
        let mut npm = shell::command("npm", &self.root.join("web"));
        shell::run_silently(npm.args(["run", "--silent", script]))
    }
}

/// Runs every check, even after one has failed. The error has the findings of all.
pub(super) fn run_all(project: &Project) -> Result<()> {
    let mut failures = Vec::new();
    for check in CHECKS {
        if let Err(error) = shell::step(check.what, check.why, || (check.run)(project)) {
            failures.push(format!("{error:#}"));
        }
    }
    ensure!(failures.is_empty(), "{}", failures.join("\n\n"));
    Ok(())
}

/// Fails on TypeScript that no compiler reads, and on plain JavaScript among the typed sources.
pub(super) fn typed_folders(project: &Project) -> Result<()> {
    let is_in_typed_folder =
        |path: &str| TYPED_FOLDERS.iter().any(|folder| path.starts_with(folder));
    let has_checked_extension = |path: &str| {
        let is_component = path.starts_with("web/src/") && path.ends_with(".svelte");
        is_component || path.ends_with(".ts")
    };

    let mut unchecked = Vec::new();
    for path in project.files(Language::TypeScript) {
        if !is_in_typed_folder(path) || !has_checked_extension(path) {
            unchecked.push(path);
        }
    }
    for path in project.files(Language::JavaScript) {
        if is_in_typed_folder(path) && !path.ends_with(".html") {
            unchecked.push(path);
        }
    }

    ensure!(
        unchecked.is_empty(),
        "nothing checks the types of these files; make each a `.ts` file in one of {}, or a component in web/src/:\n{}",
        TYPED_FOLDERS.join(", "),
        unchecked.join("\n")
    );
    Ok(())
}

pub(super) fn shellcheck(project: &Project) -> Result<()> {
    let mut shellcheck = shell::command("shellcheck", &project.root);
    // The user's own settings must not change the result.
    shellcheck.arg("--norc").env_remove("SHELLCHECK_OPTS");
    // A script may take its variables from a file beside it.
    shellcheck.args(["--external-sources", "--source-path=SCRIPTDIR"]);
    run_on(shellcheck, &project.files(Language::Shell))
}

pub(super) fn ruff_check(project: &Project) -> Result<()> {
    run_on(ruff(project, "check"), &project.files(Language::Python))
}

pub(super) fn ruff_format(project: &Project) -> Result<()> {
    let mut ruff = ruff(project, "format");
    ruff.arg("--check");
    run_on(ruff, &project.files(Language::Python)).context("run it without `--check` to fix this")
}

fn ruff(project: &Project, subcommand: &str) -> Command {
    let mut ruff = project.python_module("ruff");
    ruff.args([subcommand, "--no-cache"]).arg(format!("--config={FOLDER}/ruff.toml"));
    ruff
}

pub(super) fn mypy(project: &Project) -> Result<()> {
    // Tests need no annotations.
    let mut sources = project.files(Language::Python);
    sources.retain(|path| !path.split('/').any(|folder| folder == "tests"));

    let mut mypy = project.python_module("mypy");
    mypy.arg(format!("--config-file={FOLDER}/mypy.ini"));
    run_on(mypy, &sources)
}

pub(super) fn eslint(project: &Project) -> Result<()> {
    let mut files = project.files(Language::TypeScript);
    files.extend(project.files(Language::JavaScript));

    let program = project.root.join(FOLDER).join("node_modules/.bin/eslint");
    let mut eslint = shell::command(program, &project.root);
    eslint.arg("--max-warnings=0").arg(format!("--config={FOLDER}/eslint.config.js"));
    run_on(eslint, &files)
}

pub(super) fn prettier(project: &Project) -> Result<()> {
    project.run_npm_script("check-format")
}

/// The WASM package must have been built.
pub(super) fn svelte_check(project: &Project) -> Result<()> {
    project.run_npm_script("check-types")
}

/// Runs a linter on some files.
fn run_on(mut linter: Command, files: &[&str]) -> Result<()> {
    // Without files, a linter would fail, or search the whole checkout.
    if files.is_empty() {
        return Ok(());
    }
    shell::run_silently(linter.args(files))
}
