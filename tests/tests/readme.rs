//! Runs the README's tour against the nodes of `kv play`, and compares the output with what the README shows.
//!
//! A test in xtask checks the README's `cargo xtask` commands.

use std::fs;
use std::os::unix::fs::symlink;
use std::process::Command;

use kv_tests::{Execute, command, kv_path};

use crate::play::Play;

/// The `console` blocks of the README: commands after `$ `, each followed by its output.
fn tour() -> String {
    let mut tour = String::new();
    for block in include_str!("../../README.md").split("```").skip(1).step_by(2) {
        match block.split_once('\n').unwrap() {
            ("console", lines) => tour.push_str(lines),
            (_, lines) => assert!(
                lines.lines().all(|line| line.starts_with("cargo xtask ")),
                "no test runs these commands; put them into a `console` block:\n{lines}"
            ),
        }
    }
    tour
}

#[test]
fn the_commands_of_the_readme_print_what_it_shows() {
    let play = Play::spawn(&mut command(&["play"])).running();
    let built = play.folder.path().join("target/play");
    fs::create_dir_all(&built).unwrap();
    symlink(kv_path(), built.join("kv")).unwrap();
    let tour = (0..3).fold(tour(), |tour, index| {
        tour.replace(&format!(":{}", 7101 + index), &format!(":{}", play.nodes + index))
    });
    let commands: Vec<&str> = tour.lines().filter_map(|line| line.strip_prefix("$ ")).collect();
    assert!(!commands.is_empty());

    // One shell runs all commands, and prints each as a terminal would.
    let script = r#"exec 2>&1; for line; do printf '\n$ %s\n' "$line"; eval "$line"; done"#;
    let mut shell = Command::new("sh");
    shell.args(["-ec", script, "sh"]).args(commands).current_dir(play.folder.path());
    shell.env_clear().env("PATH", std::env::var_os("PATH").unwrap());
    let output = shell.env("KV_ADDR", format!("127.0.0.1:{}", play.nodes)).run();
    let printed = output.ok().replace("\n\n$ ", "\n$ ");
    assert_eq!(printed.trim(), tour.trim());
}
