//! The promises of `docs/testing.md` on real nodes: complete backups, free disk space, ordered scans and watches
//! that are never deaf.

use std::fs;
use std::path::Path;
use std::time::Instant;

use kv_core::rng::Rng;
use kv_core::storage::StoreOptions;
use kv_tests::cluster::Cluster;
use kv_tests::process::{NodeProcess, command, eventually};
use serde_json::{Value, json};

use crate::test_or_soak;

/// Runs a command against a node. Returns its exit code, and all that it prints.
fn kv(node: &NodeProcess, arguments: &[&str]) -> (Option<i32>, String) {
    let output = command(arguments).env("KV_ADDR", &node.address).output().unwrap();
    (output.status.code(), String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
}

#[test]
fn a_backup_has_every_acknowledged_write_or_names_the_missing_member() {
    let mut cluster = Cluster::start(&[0, 1, 2]);
    let folder = |name| cluster.folder.path().join(name).to_str().unwrap().to_owned();
    let [refused, stale, complete] = ["refused", "stale", "complete"].map(folder);
    eventually("causal has begun", || cluster.nodes[0].put("/v1/causal/keys/k0", b"v").is(200));
    set_request_timeout(&cluster.nodes[0], "300");
    cluster.nodes[2].kill();
    for number in 0..100 {
        for keyspace in ["eventual", "causal"] {
            let path = format!("/v1/{keyspace}/keys/k{number}?timeout_ms=5000");
            eventually("a write succeeds", || cluster.nodes[0].put(&path, b"v").is(200));
        }
    }
    let (code, message) = kv(&cluster.nodes[1], &["backup", &refused]);
    assert!(code != Some(0) && message.contains("n3") && message.contains("--stale"), "{message}");
    assert!(!Path::new(&refused).join("manifest.json").exists());

    let (code, message) = kv(&cluster.nodes[0], &["backup", "--stale", &stale]);
    assert!(code == Some(0) && message.contains("marked as stale"), "{message}");
    assert_eq!(manifest(&stale)["stale"], true);

    // This node has missed all writes, and is asked as soon as it is back.
    set_request_timeout(&cluster.nodes[0], "5000");
    cluster.nodes[2].start().wait_healthy();
    let (code, message) = kv(&cluster.nodes[2], &["backup", &complete]);
    assert!(
        code == Some(0) && message.contains("100 keys in eventual, 100 in causal"),
        "{message}"
    );
    assert_eq!(manifest(&complete)["stale"], false);
}

/// The change itself has the old time limit, which may be too short for one attempt.
fn set_request_timeout(node: &NodeProcess, ms: &str) {
    eventually("the time limit changes", || {
        match kv(node, &["settings", "request_timeout_ms", ms]) {
            (Some(0), _) => Ok(()),
            (_, message) => Err(message),
        }
    });
}

fn manifest(folder: &str) -> Value {
    serde_json::from_slice(&fs::read(Path::new(folder).join("manifest.json")).unwrap()).unwrap()
}

#[test]
fn deleted_data_leaves_the_disk() {
    let mebibytes = test_or_soak(40, 500);
    for keyspace in ["eventual", "causal", "strong"] {
        let cluster = Cluster::start(&[0]);
        let node = &cluster.nodes[0];
        // The history of `strong` keeps deleted values.
        let (url, short) = (node.url("/v1/settings"), br#"{"history_ms":100}"#);
        eventually("the history is short", || {
            kv_tests::http::call("PATCH", &url, &[], Some(short)).is(200)
        });
        let mut rng = Rng::new(1);
        let value: Vec<u8> = (0..1 << 19).map(|_| rng.any() as u8).collect();
        let paths = || (0..2 * mebibytes).map(|number| format!("/v1/{keyspace}/keys/k{number}"));
        for path in paths() {
            eventually("a write succeeds", || node.put(&path, &value).is(200));
        }
        for path in paths() {
            eventually("a delete succeeds", || node.delete(&path).is(200));
        }
        let deleted = Instant::now();
        // The current segment of the log has a fixed size, however much of it is dead. That matters
        // only for the small amount of data.
        let allowed = ((mebibytes << 20) / 5).max(StoreOptions::SERVER.segment_bytes * 3 / 2);
        eventually("four fifths of the space are free", || {
            let storage = &node.get("/v1/status").json()["storage"];
            let used =
                storage["table_bytes"].as_u64().unwrap() + storage["log_bytes"].as_u64().unwrap();
            (used < allowed).then_some(()).ok_or_else(|| format!("{keyspace} uses {used} bytes"))
        });
        println!("{keyspace} has freed its space after {:?}", deleted.elapsed());
    }
}

#[test]
fn kv_compact_frees_the_space_of_replaced_values() {
    let cluster = Cluster::start(&[0]);
    let node = &cluster.nodes[0];
    for _ in 0..10 {
        node.put("/v1/eventual/keys/k", &vec![7; 500_000]).is(200).unwrap();
    }
    let (code, output) = kv(node, &["compact", "--json"]);
    assert_eq!(code, Some(0), "{output}");
    let done: Value = serde_json::from_str(&output).unwrap();
    assert!(
        done["bytes_before"].as_u64() > Some(5_000_000)
            && done["bytes_after"].as_u64() < Some(1_000_000),
        "{done}"
    );
    assert_eq!(node.get("/v1/eventual/keys/k").body.len(), 500_000);
    // Now there is nothing to flush, but the log must not grow.
    assert_eq!(kv(node, &["compact"]).0, Some(0));
    let segments = &node.get("/v1/status").json()["storage"]["segments"];
    assert_eq!(segments.as_array().map(Vec::len), Some(1), "{segments}");
}

#[test]
fn strong_is_scanned_in_key_order_and_keys_with_a_tag_share_a_shard() {
    let cluster = Cluster::start_with(&[0], &["--shards", "8"]);
    let node = &cluster.nodes[0];
    let mut keys: Vec<String> = (0..100).map(|number| format!("app/{number:03}")).collect();
    for key in &keys {
        eventually("a write succeeds", || {
            node.put(&format!("/v1/strong/keys/{key}"), b"v").is(200)
        });
    }
    let tagged: Vec<String> = (0..100).map(|number| format!("{{user7}}/{number:03}")).collect();
    let puts: Vec<Value> =
        tagged.iter().map(|key| json!({ "action": "put", "key": key, "value": "v" })).collect();
    node.post("/v1/strong/batch", json!({ "operations": puts }).to_string().as_bytes())
        .is(200)
        .unwrap();
    keys.extend(tagged);
    let lines = |keys: &[String]| keys.iter().map(|key| format!("{key}\tv\n")).collect::<String>();
    assert_eq!(kv(node, &["scan", "--keyspace", "strong"]), (Some(0), lines(&keys)));
    assert_eq!(
        kv(node, &["scan", "--keyspace", "strong", "--end", "app/042"]),
        (Some(0), lines(&keys[..42]))
    );
    let page = node.get("/v1/strong/keys?after=app/009&limit=3").json();
    assert_eq!(
        (&page["records"][0]["key"], &page["next"]),
        (&json!("app%2F010"), &json!("app%2F012"))
    );
}

#[test]
fn a_watch_cannot_begin_at_a_revision_that_the_cluster_has_not_reached() {
    let cluster = Cluster::start(&[0]);
    let node = &cluster.nodes[0];
    eventually("a write succeeds", || node.put("/v1/strong/keys/k", b"v").is(200));
    let refusal = node.get("/v1/strong/watch?after=99999").is(400).unwrap().text();
    assert!(refusal.contains("this cluster"), "{refusal}");
}
