//! Runs the README's tour against the nodes of `kv play`, and compares the output with what the README shows.
//!
//! A test in xtask checks the README's `cargo xtask` commands.

use std::fs;
use std::os::unix::fs::symlink;
use std::process::Command;

use kv_tests::terminal::{Terminal, steps};
use kv_tests::{command, kv_path};

use crate::play::Play;

const README: &str = include_str!("../../README.md");

#[test]
fn the_commands_of_the_readme_print_what_it_shows() {
    for block in README.split("```").skip(1).step_by(2).filter(|it| !it.starts_with("console")) {
        assert!(
            block.lines().skip(1).all(|line| line.starts_with("cargo xtask ")),
            "no test runs these commands; put them into a `console` block:\n{block}"
        );
    }
    let play = Play::spawn(&mut command(&["play"])).running();
    let built = play.folder.path().join("target/debug");
    fs::create_dir_all(&built).unwrap();
    symlink(kv_path(), built.join("kv")).unwrap();
    let tour = (0..3).fold(README.to_owned(), |tour, index| {
        tour.replace(&format!(":{}", 7101 + index), &format!(":{}", play.nodes + index))
    });
    let mut terminal = Terminal::open(&mut Command::new("sh"), play.folder.path());
    terminal.run(&format!("export KV_ADDR=127.0.0.1:{}", play.nodes));
    terminal.follow(&steps(&tour));
    play.assert_clean(&[0, 1, 2], &[]);
}
