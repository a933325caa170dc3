//! The release tests: the long runs that must all pass before a release.

use anyhow::{Result, bail};

/// A part of the release tests, which can run by itself.
pub(super) struct Part {
    /// The arguments of `cargo xtask`.
    pub(super) arguments: &'static str,
    /// What the part does, as a sentence.
    pub(super) does: &'static str,
}

/// The only part that takes further options. These name the engines, and change nothing about what is tested.
const CONTAINERS: &str = "soak containers";

pub(super) const PARTS: [Part; 17] = [
    Part { arguments: "test --full", does: "All tests run at their usual size." },
    Part { arguments: "soak unit", does: "The unit tests run with all their data." },
    Part {
        arguments: "soak core",
        does: "Storage, Raft and the protocols run with all their seeds.",
    },
    Part { arguments: "soak sim", does: "Drills and checkers run with all their seeds." },
    Part { arguments: "soak stage", does: "Lessons and challenges get more seeds and clicks." },
    Part { arguments: "soak nodes", does: "Real nodes get more data, and run for longer." },
    Part { arguments: "soak wasm", does: "WebAssembly repeats 200 native runs exactly." },
    Part { arguments: "soak page", does: "The page's TypeScript is tested." },
    Part {
        arguments: "soak browser",
        does: "Chromium opens every lesson in every size and theme.",
    },
    Part {
        arguments: "soak upgrade",
        does: "Real nodes are upgraded from the release before, under load.",
    },
    Part { arguments: "soak fuzz", does: "No generated file or message makes a decoder panic." },
    Part {
        arguments: CONTAINERS,
        does: "The image, Compose, systemd and the chart run on real engines.",
    },
    Part {
        arguments: "sim --seeds 10000",
        does: "10,000 simulated clusters suffer faults, and break no guarantee. Every injected bug is found.",
    },
    Part {
        arguments: "torture",
        does: "Real nodes under load are killed, paused, emptied, cut off and replaced, and their connections \
               and system calls fail. No acknowledged write is lost, and `strong` stays linearizable.",
    },
    Part { arguments: "compat", does: "Programs that were written for etcd work with kv." },
    Part {
        arguments: "soak packages",
        does: "Each package and each git URL is installed in an empty home folder, and runs its first example.",
    },
    Part {
        arguments: "soak other-browsers",
        does: "The main paths of the page and the console work in Firefox and WebKit.",
    },
];

impl Part {
    pub(super) fn command(&self) -> String {
        format!("cargo xtask {}", self.arguments)
    }
}

/// The part that these arguments run as a whole. Arguments that would select only some of its tests are refused.
pub(super) fn find(arguments: &[String]) -> Result<&'static Part> {
    let mut given = arguments.join(" ");
    if let Some(options) = given.strip_prefix(CONTAINERS) {
        let has_only_options = options.split_whitespace().all(|word| word.starts_with("--"));
        if !has_only_options {
            bail!("nothing has run; write the options of `{CONTAINERS}` as --docker=HOST");
        }
        given = CONTAINERS.to_owned();
    }

    if let Some(part) = PARTS.iter().find(|part| part.arguments == given) {
        return Ok(part);
    }
    let known = PARTS.map(|part| part.arguments).join("\n  ");
    bail!(
        "`{given}` is no part of the release tests, so nothing has run; choose one of these:\n  {known}"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn part_for(line: &str) -> Option<&'static str> {
        let arguments: Vec<String> = line.split(' ').map(str::to_owned).collect();
        find(&arguments).ok().map(|part| part.arguments)
    }

    #[test]
    fn only_a_whole_part_counts() {
        assert_eq!(part_for("soak core"), Some("soak core"));
        assert_eq!(part_for("soak containers --docker=host"), Some(CONTAINERS));

        for partial in ["soak core raft::", "sim --seeds 200", "soak containers compose"] {
            assert_eq!(part_for(partial), None, "{partial}");
        }
    }
}
