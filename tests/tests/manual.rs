//! Runs the `console` blocks of the manual against the nodes of `kv play`, and compares the output with what they show.
//!
//! Each page gets a new cluster. Pages that start their own nodes have their own tests.

use std::fs;
use std::os::unix::fs::symlink;
use std::process::Command;

use kv_tests::terminal::{Terminal, steps};
use kv_tests::{command, free_port, free_ports, kv_path};

use crate::play::Play;

/// The step of the tutorial that the other pages rely on.
const SET_PATH: &str = r#"export PATH="$PWD/target/debug:$PATH""#;

/// Runs `setup`, and then the commands of a page, on free ports. An indented line continues a command.
pub(crate) fn follow(setup: &str, page: &str) {
    for block in page.split("```").skip(1).step_by(2).filter(|block| !block.starts_with("console"))
    {
        assert!(
            block.lines().skip(1).all(|line| line == "cargo xtask play"),
            "no test runs these commands; put them into a `console` block:\n{block}"
        );
    }
    let console = free_port().to_string();
    let play = Play::spawn(&mut command(&["play", "--console", &console])).running();
    let built = play.folder.path().join("target/debug");
    fs::create_dir_all(&built).unwrap();
    symlink(kv_path(), built.join("kv")).unwrap();
    let page = page.replace("\n  ", " ").replace(":7701", &format!(":{console}"));
    let page = (0..3).fold(page, |page, index| {
        page.replace(&format!(":{}", 7101 + index), &format!(":{}", play.nodes + index))
    });
    let mut terminal = Terminal::open(&mut Command::new("sh"), play.folder.path());
    terminal.run(&format!("export KV_ADDR=127.0.0.1:{}\n{setup}", play.nodes));
    terminal.follow(&steps(&page));
    play.assert_clean(&[0, 1, 2], &[]);
}

#[test]
fn the_commands_of_the_tutorial_print_what_it_shows() {
    follow("", include_str!("../../docs/tutorial.md"));
}

#[test]
#[ignore = "starts a cluster for each page"]
fn the_commands_of_the_guides_print_what_they_show() {
    let setup = format!("{SET_PATH} KV_SANDBOX_PORT={}", free_ports(10));
    // Other tests run its sections, which need several machines or etcd.
    let (from_etcd, _) = include_str!("../../docs/from-etcd.md").split_once("\n## ").unwrap();
    for page in [
        include_str!("../../docs/keys.md"),
        include_str!("../../docs/strong.md"),
        include_str!("../../docs/cli.md"),
        include_str!("../../docs/errors.md"),
        include_str!("../../docs/other-apis.md"),
        from_etcd,
    ] {
        follow(&setup, page);
    }
}
