//! Shows that each check in `linters.rs` finds an injected mistake, and passes clean and exempt files.
//!
//! The checks run with the project's real rules, in a temporary checkout that has only a few sources.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::PathBuf;

use anyhow::Result;
use tempfile::TempDir;

use super::linters::{self, Project};
use crate::{shell, workspace};

/// The files that the checks take their rules from.
const RULES: [&str; 11] = [
    ".gitignore",
    "clients/javascript/package.json",
    "tests/browser/package.json",
    "web/package.json",
    "web/prettier.config.js",
    "web/svelte.config.js",
    "web/tsconfig.json",
    "xtask/lint/eslint.config.js",
    "xtask/lint/mypy.ini",
    "xtask/lint/package.json",
    "xtask/lint/ruff.toml",
];

struct File {
    path: &'static str,
    text: &'static str,
}

/// Sources that every check accepts.
const CLEAN: [File; 7] = [
    File { path: "scripts/clean.sh", text: "#!/bin/sh\necho \"$1\"\n" },
    File {
        path: "examples/clean.py",
        text: "def double(count: int) -> int:\n    return 2 * count\n",
    },
    File { path: "tests/python/untyped.py", text: "def double(count):\n    return 2 * count\n" },
    File { path: "examples/clean.html", text: "<script>\n  document.title = 'kv';\n</script>\n" },
    File { path: "tests/browser/clean.js", text: "export const count = 1;\n" },
    File { path: "web/src/clean.ts", text: "export const count: number = 1;\n" },
    File {
        path: "web/src/Clean.svelte",
        text: "<script lang=\"ts\">\n  const count: number = 1;\n</script>\n\n<p>{count}</p>\n",
    },
];

/// A file that one check must reject.
struct Mistake {
    check: fn(&Project) -> Result<()>,
    path: &'static str,
    text: &'static str,
    /// A part of what the check must say.
    finding: &'static str,
}

/// Mistakes that an exempt file may have.
const IN_NEW_FILES: [Mistake; 14] = [
    Mistake {
        check: linters::typed_folders,
        path: "tests/browser/typed.ts",
        text: "export const count: number = 1;\n",
        finding: "nothing checks the types",
    },
    Mistake {
        check: linters::typed_folders,
        path: "web/src/untyped.js",
        text: "export const count = 1;\n",
        finding: "nothing checks the types",
    },
    Mistake {
        check: linters::shellcheck,
        path: "scripts/unquoted.sh",
        text: "#!/bin/sh\nls $1\n",
        finding: "SC2086",
    },
    Mistake {
        check: linters::shellcheck,
        path: ".ci/unquoted",
        text: "#!/usr/bin/env bash\nls $1\n",
        finding: "SC2086",
    },
    Mistake {
        check: linters::ruff_check,
        path: "tests/python/unused.py",
        text: "import os\n",
        finding: "imported but unused",
    },
    Mistake {
        check: linters::ruff_format,
        path: "tests/python/crowded.py",
        text: "count=1\n",
        finding: "would be reformatted",
    },
    Mistake {
        check: linters::mypy,
        path: "clients/python/src/untyped.py",
        text: "def double(count):\n    return 2 * count\n",
        finding: "no-untyped-def",
    },
    Mistake {
        check: linters::mypy,
        path: "examples/mistyped.py",
        text: "count: int = \"one\"\n",
        finding: "[assignment]",
    },
    Mistake {
        check: linters::eslint,
        path: "tests/browser/undefined.test.js",
        text: "console.log(count);\n",
        finding: "no-undef",
    },
    Mistake {
        check: linters::eslint,
        path: "examples/undefined.html",
        text: "<script>\n  console.log(count);\n</script>\n",
        finding: "no-undef",
    },
    Mistake {
        check: linters::eslint,
        path: "clients/javascript/src/any.ts",
        text: "export const count: any = 1;\n",
        finding: "no-explicit-any",
    },
    Mistake {
        check: linters::eslint,
        path: "web/src/Unkeyed.svelte",
        text: "{#each [1, 2] as count}\n  <p>{count}</p>\n{/each}\n",
        finding: "require-each-key",
    },
    Mistake {
        check: linters::eslint,
        path: "web/src/Untyped.svelte",
        text: "<script>\n  const count = 1;\n</script>\n\n<p>{count}</p>\n",
        finding: "block-lang",
    },
    // This is only a warning.
    Mistake {
        check: linters::eslint,
        path: "web/src/needless.ts",
        text: "// eslint-disable-next-line no-debugger\nexport const count = 1;\n",
        finding: "Unused eslint-disable",
    },
];

/// Mistakes that no file may have.
const IN_ANY_FILE: [Mistake; 4] = [
    Mistake {
        check: linters::prettier,
        path: "tests/browser/crowded.js",
        text: "export const count=1;\n",
        finding: "npm run format",
    },
    Mistake {
        check: linters::svelte_check,
        path: "web/src/Mistyped.svelte",
        text: "<script lang=\"ts\">\n  const count: number = 'one';\n</script>\n\n<p>{count}</p>\n",
        finding: "not assignable",
    },
    // No other file imports this one.
    Mistake {
        check: linters::svelte_check,
        path: "web/build/mistyped.ts",
        text: "export const count: number = 'one';\n",
        finding: "not assignable",
    },
    // This is only a warning.
    Mistake {
        check: linters::svelte_check,
        path: "web/src/Unlabelled.svelte",
        text: "<img src=\"ring.png\" />\n",
        finding: "alt attribute",
    },
];

/// A temporary repository with the rules, the installed linters and the clean sources.
struct Checkout {
    folder: TempDir,
    python: PathBuf,
}

impl Checkout {
    fn new() -> Self {
        let python = super::install().unwrap();
        let checkout = Self { folder: tempfile::tempdir().unwrap(), python };
        let root = checkout.folder.path();
        shell::output(shell::command("git", root).arg("init")).unwrap();

        for path in RULES {
            checkout.write(path, &fs::read_to_string(workspace::root().join(path)).unwrap());
        }
        for path in ["web/node_modules", "xtask/lint/node_modules"] {
            symlink(workspace::root().join(path), root.join(path)).unwrap();
        }
        for file in CLEAN {
            checkout.write(file.path, file.text);
        }
        checkout
    }

    fn write(&self, path: &str, text: &str) {
        let file = self.folder.path().join(path);
        fs::create_dir_all(file.parent().unwrap()).unwrap();
        fs::write(file, text).unwrap();
    }

    fn project(&self, exempt: &[&str]) -> Project {
        Project::new(self.folder.path(), exempt, self.python.clone()).unwrap()
    }

    /// Asserts that a mistake fails its check, and removes it again.
    fn assert_rejects(&self, mistake: &Mistake, exempt: &[&str]) {
        self.write(mistake.path, mistake.text);
        let result = (mistake.check)(&self.project(exempt));
        let report = format!("{:#}", result.expect_err(mistake.path));
        assert!(report.contains(mistake.finding), "{}: {report}", mistake.path);

        fs::remove_file(self.folder.path().join(mistake.path)).unwrap();
    }
}

// This is one test, because several would install the linters at the same time.
#[test]
#[ignore = "needs the linters, and starts each several times"]
fn each_linter_finds_injected_mistakes_and_passes_clean_and_exempt_files() {
    let checkout = Checkout::new();
    for mistake in &IN_NEW_FILES {
        checkout.assert_rejects(mistake, &[]);
    }
    for mistake in &IN_ANY_FILE {
        checkout.assert_rejects(mistake, &[mistake.path]);
    }

    for mistake in &IN_NEW_FILES {
        checkout.write(mistake.path, mistake.text);
    }
    // An exempt file stays exempt when a new one imports it.
    checkout.write("examples/importer.py", "import mistyped\n\nprint(mistyped.count)\n");
    let exempt = IN_NEW_FILES.map(|mistake| mistake.path);
    linters::run_all(&checkout.project(&exempt)).unwrap();

    // The whole run reports every check that fails, not only the first.
    let report = linters::run_all(&checkout.project(&[])).unwrap_err().to_string();
    for mistake in &IN_NEW_FILES {
        assert!(report.contains(mistake.finding), "{}: {report}", mistake.path);
    }
}
