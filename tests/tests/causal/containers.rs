//! Runs the commands of `docs/causal.md`, with a stand-in for Docker, in namespaces that end with the test.

use std::io::{self, Write};
use std::path::Path;
use std::process::Command;
use std::{env, fs};

use kv_tests::{Execute, kv_path};

/// A shell with its own network and processes.
fn isolated(script: &str) -> Command {
    let stand_in = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/causal");
    let path = format!("{stand_in}:{}:/usr/sbin:/sbin", env::var("PATH").unwrap());
    let mut shell = Command::new("unshare");
    shell.args(["--map-root-user", "--net", "--pid", "--kill-child", "--mount-proc"]);
    shell.args(["sh", "-ec", script]).env_clear().env("PATH", path);
    shell
}

/// Whether a text matches a pattern in which `…` stands for anything.
fn matches(pattern: &str, text: &str) -> bool {
    let Some((start, rest)) = pattern.split_once('…') else { return pattern == text };
    text.strip_prefix(start)
        .is_some_and(|text| text.char_indices().any(|(at, _)| matches(rest, &text[at..])))
}

#[test]
fn the_documented_commands_start_use_and_remove_six_containers() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    for script in ["scripts/build.sh", "scripts/clean.sh"] {
        Command::new("sh").arg("-n").arg(root.join(script)).run().ok();
    }
    if !isolated("ip link add probe type bridge").status().is_ok_and(|status| status.success()) {
        // Test output is hidden unless a test fails, so this is written directly.
        let warning = "\nWARNING: this test cannot create network namespaces, so it checks only the syntax \
                       of the container scripts. Run it as root, with iproute2 and util-linux.\n\n";
        return io::stderr().write_all(warning.as_bytes()).unwrap();
    }
    let document = fs::read_to_string(root.join("docs/causal.md")).unwrap();
    let session = document.split("```").find_map(|block| block.strip_prefix("console\n")).unwrap();
    let (commands, expected): (Vec<_>, Vec<_>) =
        session.lines().partition(|line| line.starts_with("$ "));
    let commands: String = commands.iter().map(|line| format!("{}\necho\n", &line[2..])).collect();
    let script = format!("ip link set lo up\n{commands}ip link show type bridge\nscripts/clean.sh");

    let state = tempfile::tempdir().unwrap();
    let mut shell = isolated(&script);
    let printed =
        shell.current_dir(root).env("KV", kv_path()).env("STATE", state.path()).run().ok();
    let printed: Vec<&str> = printed.lines().filter(|line| !line.is_empty()).collect();
    assert_eq!(printed.len(), expected.len(), "{printed:#?}");
    for (expected, printed) in expected.into_iter().zip(printed) {
        assert!(matches(expected, printed), "{printed} instead of {expected}");
    }
    assert_eq!(fs::read_dir(state.path()).unwrap().count(), 0, "a container or image is left");
}
