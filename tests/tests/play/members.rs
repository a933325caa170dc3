//! `kv play` starts again after any change of its members.

use std::fs;

use kv_native::local::Signal;
use kv_tests::{assert_contains, call, command, eventually, wait_for_text};
use serde_json::json;

use super::{PAGE, Play};

const KEY: &str = "/v1/strong/keys/k?timeout_ms=20000";
const REMOVED: &str = "removed from its cluster";

fn with_key() -> Play {
    let play = Play::spawn(&mut command(&["play", "--page", PAGE])).running();
    play.console("PUT", KEY, &[], "kept").expect(200);
    play
}

fn restart(mut play: Play, options: &[&str]) -> Play {
    assert!(play.end(Signal::INT).success());
    fs::remove_file(play.folder.path().join("output")).unwrap();
    Play::spawn_at(play.folder, play.page, command(&["play", "--page", PAGE]).args(options))
}

fn add(play: &Play, members: &[&str]) -> serde_json::Value {
    play.console("POST", "/play/nodes", &[], &json!(members).to_string()).expect(200).json()
}

fn remove(play: &Play, member: &str) {
    let path = format!("/v1/members/{member}");
    eventually("the member is gone", || play.console("DELETE", &path, &[], "").is(404));
}

#[test]
#[ignore = "slow"]
fn an_added_node_starts_again_and_a_removed_founder_joins_again() {
    let play = with_key();
    assert_eq!(add(&play, &["n1", "n2", "n3"]), "n4");
    remove(&play, "n1");
    play.assert_clean(&[1, 2, 3], &[REMOVED]);
    eventually("the console asks a member", || play.console("GET", "/v1/cluster", &[], "").is(200));

    let play = restart(play, &[]).running();
    assert_contains(&play.output(), "n1 was removed, and joins again");
    play.assert_clean(&[0, 1, 2, 3], &[]);
    assert_eq!(call("GET", &play.node(0, KEY), &[], None).text(), "kept");
}

#[test]
#[ignore = "slow"]
fn play_starts_after_the_removal_of_all_founders_and_of_a_node_that_was_down() {
    let play = with_key();
    assert_eq!(add(&play, &["n1", "n2", "n3"]), "n4");
    play.assert_clean(&[0, 1, 2, 3], &[]);
    play.make(&json!({ "kill": "n3" }));
    ["n3?force=true", "n1", "n2"].into_iter().for_each(|member| remove(&play, member));
    let play = restart(play, &[]).running();
    play.assert_clean(&[0, 1, 2, 3], &[]);

    ["n4", "n2"].into_iter().for_each(|member| remove(&play, member));
    assert_eq!(add(&play, &["n1", "n3"]), "n2");
    let play = restart(play, &[]).running();
    assert_contains(&play.output(), "n4 was removed, and stays off");
    play.assert_clean(&[0, 1, 2], &[REMOVED]);
    assert_eq!(play.console("GET", KEY, &[], "").text(), "kept");
}

#[test]
fn if_a_node_cannot_start_the_page_is_served_and_one_command_starts_afresh() {
    let play = with_key();
    let [node, notes] =
        ["n2", "notes"].map(|name| play.folder.path().join("kv-data/play").join(name));
    play.make(&json!({ "kill": "n2" }));
    fs::remove_dir_all(&node).unwrap();
    // The node needs a file of this name.
    fs::create_dir_all(node.join("lock")).unwrap();
    fs::write(&notes, "not from kv play").unwrap();

    let play = restart(play, &[]);
    wait_for_text("n2 did not start", || play.output());
    wait_for_text(&format!("--nodes {} --fresh\n", play.nodes), || play.output());
    play.page("/").expect(200);
    let play = restart(play, &["--fresh"]).running();
    play.console("GET", KEY, &[], "").expect(404);
    assert!(notes.exists());
}
