//! Imports, exports and watches go on while a node is killed, frozen or restarted.

use std::io::{BufRead, BufReader, Write};
use std::process::{Child, Stdio};
use std::time::{Duration, Instant};

use kv_native::local::Signal;
use kv_tests::{
    Cluster, Execute, NodeProcess, Ran, addresses_of, eventually, send_signal, wait_for,
};
use serde_json::{Value, json};

use super::lost_responses::Relay;
use super::scripted_node::restarting_node;
use super::{JsonRun, json_command, kv};

const KEYSPACES: [&str; 3] = ["eventual", "causal", "strong"];

fn lines_of(numbers: std::ops::Range<u32>) -> String {
    numbers
        .map(|number| format!("{}\n", json!({ "key": format!("k{number}"), "value": "v" })))
        .collect()
}

/// Pipes 3,000 records into each keyspace. The node that has taken the first ones fails before the others.
fn import_while(fail: fn(&mut NodeProcess)) {
    let mut cluster = Cluster::start(3);
    let all = addresses_of(&cluster.nodes).join(",");
    let others = addresses_of(&cluster.nodes[1..]).join(",");
    let imports = KEYSPACES.map(|keyspace| {
        let mut command = json_command(&all, &format!("import --keyspace {keyspace}"));
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut import = command.spawn().unwrap();
        import.stdin.as_ref().unwrap().write_all(lines_of(0..2_500).as_bytes()).unwrap();
        cluster.nodes[1].fetch(&format!("/v1/{keyspace}/keys/k0"));
        assert!(import.try_wait().unwrap().is_none());
        import
    });

    fail(&mut cluster.nodes[0]);
    let began = Instant::now();
    for (keyspace, import) in KEYSPACES.into_iter().zip(imports) {
        import.stdin.as_ref().unwrap().write_all(lines_of(2_500..3_000).as_bytes()).unwrap();
        Ran::from(import.wait_with_output().unwrap()).prints(0, r#"{"imported":3000}"#);
        assert!(began.elapsed() < Duration::from_secs(69), "{:?}", began.elapsed());
        // In `causal`, the failed node may keep acknowledged writes to itself until it returns.
        if keyspace != "causal" {
            assert_eq!(kv(&others, &format!("export --keyspace {keyspace}")).results.len(), 3_000);
        }
    }

    cluster.nodes[0].kill();
    cluster.nodes[0].start().wait_ready();
    wait_for("all keys arrive", 3_000, || kv(&all, "export --keyspace causal").results.len());
}

#[test]
#[ignore = "slow"]
fn an_import_from_a_pipe_outlives_a_killed_node() {
    import_while(NodeProcess::kill);
}

#[test]
#[ignore = "slow"]
fn an_import_from_a_pipe_outlives_a_frozen_node() {
    import_while(|node| node.pause());
}

#[test]
#[ignore = "slow"]
fn an_import_names_a_key_whose_earlier_line_may_still_arrive() {
    let node = NodeProcess::single(&[]);
    let relay = Relay::start(&node.address, "/import");
    // Of a file, only the last line of each key would be written.
    let (pipe, mut input) = std::io::pipe().unwrap();
    input.write_all((lines_of(0..2) + r#"{"key": "k1", "value": "later"}"#).as_bytes()).unwrap();
    drop(input);

    let mut import = json_command(&format!("{},{}", relay.address, node.address), "import");
    let ran = JsonRun::of(import.stdin(pipe));
    assert_eq!(ran.failed(10, "partial", "partial")["unknown_keys"], json!(["eventual/k1"]));
    assert_eq!(kv(&node.address, "get k1").done()["value"], "later");
}

#[test]
#[ignore = "slow"]
fn an_export_with_a_node_down_can_be_edited_and_imported() {
    let mut cluster = Cluster::start(3);
    cluster.nodes[2].kill();
    let node = &cluster.nodes[0];
    for keyspace in KEYSPACES {
        node.store(&format!("/v1/{keyspace}/keys/app%2Ftext"), b"blue");
        node.store(&format!("/v1/{keyspace}/keys/app%2Fbytes"), b"\xff");
        // Only a stale export of `causal` does without a replica.
        let mut export = node.command(&["export", "app/", "--keyspace", keyspace]);
        let export = export.args((keyspace == "causal").then_some("--stale")).run().ok();
        assert_eq!(export.matches("base64").count(), 1, "{export}");

        let of_release_4 =
            r#"{"key":"old","key_base64":"b2xk","value":null,"value_base64":"/w=="}"#;
        let edited = export.replace("app/", "copy/").replace("blue", "red") + of_release_4;
        node.command(&["import", "--keyspace", keyspace]).run_with(&edited).ok();
        let get = |key| kv(&node.address, &format!("get {key} --keyspace {keyspace}")).done();
        assert_eq!(get("copy/text")["value"], "red");
        assert_eq!(get("copy/bytes")["value_base64"], "/w==");
        assert_eq!(get("old")["value_base64"], "/w==");
    }
}

/// Starts `kv watch --current`, and returns its process and its events.
fn watch(address: &str) -> (Child, impl Iterator<Item = Value> + use<>) {
    let mut command = json_command(address, "watch --current");
    let mut watch = command.stdout(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap();
    let lines = BufReader::new(watch.stdout.take().unwrap()).lines();
    (watch, lines.map(|line| line.unwrap().parse().unwrap()))
}

/// Requires that a watch ends by itself, now that nobody reads its events.
fn assert_ends(mut watch: Child) {
    let ended = eventually("the watch ends", || watch.try_wait().unwrap().ok_or_else(String::new));
    assert_eq!(ended.code(), Some(141));
}

#[test]
#[ignore = "depends on real time limits"]
fn a_watch_outlives_restarts_that_follow_each_other() {
    let (watch, mut events) = watch(&restarting_node());
    assert_eq!(events.nth(1).unwrap()["changes"], json!([{ "key": "k", "deleted": true }]));
    drop(events);
    assert_ends(watch);
}

#[test]
#[ignore = "slow"]
fn a_watch_begins_again_with_the_current_values_and_ends_with_its_reader() {
    let mut node = NodeProcess::single(&[]);
    node.kv(&["put", "a", "1"]).ok();
    let (watch, mut events) = watch(&node.address);
    assert_eq!(events.next().unwrap()["changes"][0]["key"], "a");

    send_signal(watch.id(), Signal::STOP);
    node.stop();
    node.start().wait_ready();
    node.kv(&["delete", "a"]).ok();
    node.kv(&["put", "b", "2"]).ok();
    send_signal(watch.id(), Signal::CONT);

    let again = events.next().unwrap();
    assert_eq!(
        again["changes"],
        json!([{ "key": "a", "deleted": true }, { "key": "b", "value": "2" }])
    );
    assert_eq!(again["current"], true);
    drop(events);
    assert_ends(watch);
}

#[test]
#[ignore = "slow"]
fn status_starts_over_if_its_node_fails_between_two_requests() {
    let cluster = Cluster::start(1);
    let address = &addresses_of(&cluster.nodes)[0];
    let relay = Relay::start(address, "GET /v1/members");

    let status = kv(&format!("{},{address}", relay.address), "status");

    assert_eq!(status.code, Some(0));
    assert_eq!(status.results[0]["members"][0]["name"], "n1");
    assert!(relay.lost() > 0);
}
