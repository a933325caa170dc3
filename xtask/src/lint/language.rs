//! Tells the language of a file, which decides the linters that read it.

use std::fs;
use std::path::Path;

/// A language that has a linter, other than Rust.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Language {
    /// Also HTML, for the scripts in it.
    JavaScript,
    /// Also Svelte.
    TypeScript,
    Python,
    Shell,
}

impl Language {
    /// The language of a file, from its extension or else from its first line.
    pub(super) fn of(file: &Path) -> Option<Self> {
        match file.extension().and_then(|extension| extension.to_str()) {
            Some("js" | "mjs" | "cjs" | "html") => Some(Self::JavaScript),
            Some("ts" | "mts" | "cts" | "tsx" | "svelte") => Some(Self::TypeScript),
            Some("py" | "pyi") => Some(Self::Python),
            Some("sh" | "bash") => Some(Self::Shell),
            // A file that is not text has no language.
            _ => Self::of_program(&fs::read_to_string(file).ok()?),
        }
    }

    /// The language of a program that begins with a line such as `#!/bin/sh` or `#!/usr/bin/env python3`.
    fn of_program(text: &str) -> Option<Self> {
        let command = text.lines().next()?.strip_prefix("#!")?;
        command.split(['/', ' ']).find_map(|word| match word {
            "sh" | "bash" | "dash" => Some(Self::Shell),
            "python" | "python3" => Some(Self::Python),
            _ => None,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_line_of_a_program_names_its_language() {
        assert_eq!(Language::of_program("#!/bin/sh -e\n"), Some(Language::Shell));
        assert_eq!(Language::of_program("#!/usr/bin/env bash\n"), Some(Language::Shell));
        assert_eq!(Language::of_program("#!/usr/bin/env python3\n"), Some(Language::Python));
        assert_eq!(Language::of_program("#![no_std]\n"), None);
        assert_eq!(Language::of_program("Run it with sh\n"), None);
    }
}
