//! The promises of `docs/testing.md` on real nodes: complete backups, free disk space, ordered scans and watches
//! that are never deaf.

use std::fs;
use std::path::Path;
use std::time::Instant;

use kv_core::storage::StoreOptions;
use kv_tests::{Cluster, Ran, eventually, noise};
use serde_json::{Value, json};

use crate::test_or_soak;

#[test]
#[ignore = "slow"]
fn a_backup_has_every_acknowledged_write_or_names_the_missing_member() {
    let mut cluster = Cluster::start(3);
    let folder = |name| cluster.folder.path().join(name).to_str().unwrap().to_owned();
    let [refused, stale, complete] = ["refused", "stale", "complete"].map(folder);
    eventually("causal has begun", || cluster.nodes[0].put("/v1/causal/keys/k0", b"v").is(200));
    cluster.nodes[0].configure(&json!({ "request_timeout_ms": 300 }));
    cluster.nodes[2].kill();
    for number in 0..100 {
        for keyspace in ["eventual", "causal"] {
            let path = format!("/v1/{keyspace}/keys/k{number}?timeout_ms=5000");
            cluster.nodes[0].store(&path, b"v");
        }
    }
    let Ran { code, err: message, .. } = cluster.nodes[1].kv(&["backup", &refused]);
    assert!(code != Some(0) && message.contains("n3") && message.contains("--stale"), "{message}");
    assert!(message.contains("the backup waits: "), "{message}");
    assert!(!Path::new(&refused).join("manifest.json").exists());

    cluster.nodes[0].kv(&["backup", "--stale", &stale]).says(0, "marked as stale");
    assert_eq!(manifest(&stale)["stale"], true);

    // This node has missed all writes, and is asked as soon as it is back.
    cluster.nodes[0].configure(&json!({ "request_timeout_ms": 5000 }));
    cluster.nodes[2].start().wait_healthy();
    cluster.nodes[2].kv(&["backup", &complete]).says(0, "100 keys in eventual, 100 in causal");
    assert_eq!(manifest(&complete)["stale"], false);
}

fn manifest(folder: &str) -> Value {
    serde_json::from_slice(&fs::read(Path::new(folder).join("manifest.json")).unwrap()).unwrap()
}

#[test]
#[ignore = "slow"]
fn deleted_data_leaves_the_disk() {
    let mebibytes = test_or_soak(40, 500);
    for keyspace in ["eventual", "causal", "strong"] {
        let cluster = Cluster::start(1);
        let node = &cluster.nodes[0];
        // The history of `strong` keeps deleted values.
        node.configure(&json!({ "history_ms": 100 }));
        let value = noise(1 << 19);
        let paths = || (0..2 * mebibytes).map(|number| format!("/v1/{keyspace}/keys/k{number}"));
        for path in paths() {
            node.store(&path, &value);
        }
        for path in paths() {
            eventually("a delete succeeds", || node.delete(&path).is(200));
        }
        let deleted = Instant::now();
        // The current segment of the log has a fixed size, however much of it is dead. That matters
        // only for the small amount of data.
        let allowed = ((mebibytes << 20) / 5).max(StoreOptions::SERVER.segment_bytes * 3 / 2);
        eventually("four fifths of the space are free", || {
            let storage = node.status().storage;
            let used = storage.table_bytes + storage.log_bytes;
            (used < allowed).then_some(()).ok_or_else(|| format!("{keyspace} uses {used} bytes"))
        });
        println!("{keyspace} has freed its space after {:?}", deleted.elapsed());
    }
}

#[test]
fn kv_compact_frees_the_space_of_replaced_values() {
    let cluster = Cluster::start(1);
    let node = &cluster.nodes[0];
    for _ in 0..10 {
        node.put("/v1/eventual/keys/k", &vec![7; 500_000]).expect(200);
    }
    let output = node.kv(&["compact", "--json"]).quiet();
    let done: Value = serde_json::from_str(&output).unwrap();
    assert!(
        done["bytes_before"].as_u64() > Some(5_000_000)
            && done["bytes_after"].as_u64() < Some(1_000_000),
        "{done}"
    );
    assert_eq!(node.get("/v1/eventual/keys/k").body.len(), 500_000);
    // Now there is nothing to flush, but the log must not grow.
    node.kv(&["compact"]).ok();
    assert_eq!(node.status().storage.segments.len(), 1);
}

#[test]
fn strong_is_scanned_in_key_order_and_keys_with_a_tag_share_a_shard() {
    let cluster = Cluster::start_with(1, &["--shards", "8"]);
    let node = &cluster.nodes[0];
    let mut keys: Vec<String> = (0..100).map(|number| format!("app/{number:03}")).collect();
    for key in &keys {
        node.store(&format!("/v1/strong/keys/{key}"), b"v");
    }
    let tagged: Vec<String> = (0..100).map(|number| format!("{{user7}}/{number:03}")).collect();
    let puts: Vec<Value> =
        tagged.iter().map(|key| json!({ "action": "put", "key": key, "value": "v" })).collect();
    node.post_json("/v1/strong/batch", &json!({ "operations": puts })).expect(200);
    keys.extend(tagged);
    let lines = |keys: &[String]| keys.iter().map(|key| format!("{key}\tv\n")).collect::<String>();
    assert_eq!(node.kv(&["scan", "--keyspace", "strong"]).quiet(), lines(&keys));
    assert_eq!(
        node.kv(&["scan", "--keyspace", "strong", "--end", "app/042"]).quiet(),
        lines(&keys[..42])
    );
    let page = node.get("/v1/strong/keys?after=app/009&limit=3").json();
    assert_eq!(
        (&page["records"][0]["key"], &page["next"]),
        (&json!("app%2F010"), &json!("app%2F012"))
    );
}

#[test]
fn a_watch_cannot_begin_at_a_revision_that_the_cluster_has_not_reached() {
    let cluster = Cluster::start(1);
    let node = &cluster.nodes[0];
    node.store("/v1/strong/keys/k", b"v");
    node.get("/v1/strong/watch?after=99999").says(400, "this cluster");
}
