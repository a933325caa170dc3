//! `kv backup` and `kv restore`: within a cluster, from one cluster to another, and with damaged files.

use std::fs;
use std::path::Path;

use kv_tests::{Cluster, Execute, NodeProcess, assert_contains, eventually};
use serde_json::{Value, json};

const PLAIN: &str = "/v1/eventual/keys/plain";
const CART: &str = "/v1/eventual/keys/cart";
const DELETED: &str = "/v1/eventual/keys/%00a%2Fb%FF";
const STRONG: &str = "/v1/strong/keys/%FFname";
const LEASE: &str = "/v1/strong/keys/lease";
const DELETED_STRONG: &str = "/v1/strong/keys/gone";
const KEYS: [&str; 6] = [PLAIN, CART, DELETED, STRONG, LEASE, DELETED_STRONG];

/// Runs `kv backup` or `kv restore`, which must end with this code. Returns the message.
#[track_caller]
fn transfer(node: &NodeProcess, name: &str, folder: &Path, code: i32) -> String {
    node.command(&[name])
        .args((name == "restore").then_some("--yes"))
        .arg(folder)
        .run()
        .message(code)
}

/// The value of a key; in base64 and newest first if there are several.
fn value(node: &NodeProcess, path: &str) -> String {
    let answer = node.get(path);
    match answer.status {
        200 => answer.body.escape_ascii().to_string(),
        300 => {
            let siblings = answer.json()["siblings"].as_array().unwrap().clone();
            let values = siblings.iter().map(|sibling| sibling["value_base64"].as_str().unwrap());
            values.collect::<Vec<_>>().join(" and ")
        }
        404 => "none".into(),
        _ => panic!("{path}: {}", answer.text()),
    }
}

/// Writes three siblings under a key without values.
fn put_siblings(node: &NodeProcess, path: &str) {
    let empty = node.get(path).expect(404).header("kv-context").to_owned();
    for value in ["milk", "bread", "salt"] {
        let headers = [("kv-context", empty.as_str())];
        node.call("PUT", path, &headers, value.as_bytes()).expect(200);
    }
}

/// Writes values that are larger than a page of a scan, and more keys of `strong` than fit into one.
fn fill_pages(node: &NodeProcess) {
    for number in 0..3 {
        let path = format!("/v1/eventual/keys/large{number}");
        node.put(&path, "x".repeat(700 << 10).as_bytes()).expect(200);
    }
    let put = |number: u32| json!({ "action": "put", "key": format!("n{number}"), "value": "v" });
    let operations: Vec<Value> = (0..1_001).map(put).collect();
    let body = json!({ "operations": operations }).to_string();
    eventually("the shard has a leader", || node.post("/v1/strong/batch", body.as_bytes()).is(200));
}

#[test]
fn every_key_is_restored_in_the_same_and_in_a_new_cluster() {
    let cluster = Cluster::start(3);
    let [first, second, third] = &cluster.nodes[..] else { unreachable!() };
    fill_pages(first);
    first.put(PLAIN, b"old").expect(200);
    put_siblings(first, CART);
    first.put(DELETED, b"\x00\xff").expect(200);
    first.put(STRONG, b"\xfe").expect(200);
    first.put(&format!("{LEASE}?ttl_ms=600000"), b"mine").expect(200);
    first.put(DELETED_STRONG, b"").expect(200);
    let saved = ["old", "c2FsdA== and YnJlYWQ= and bWlsaw==", r"\x00\xff", r"\xfe", "mine", ""];
    assert_eq!(KEYS.map(|path| value(first, path)), saved);

    let folder = cluster.folder.path().join("backups/1");
    let totals = "6 keys in eventual and 1,004 in strong";
    let message = format!("kv: saved {totals} in {}\n", folder.display());
    assert_eq!(transfer(second, "backup", &folder, 0), message);

    let later = "/v1/eventual/keys/later";
    first.put(later, b"stays").expect(200);
    first.put(PLAIN, b"new").expect(200);
    first.put(STRONG, b"new").expect(200);
    first.delete(DELETED).expect(200);
    first.delete(DELETED_STRONG).expect(200);
    for _ in 0..2 {
        assert_eq!(transfer(third, "restore", &folder, 0), format!("kv: restored {totals}\n"));
        assert_eq!(KEYS.map(|path| value(first, path)), saved);
        assert_eq!(value(first, later), "stays");
    }

    let other = Cluster::start_separately(1);
    let node = &other.nodes[0];
    assert_eq!(transfer(node, "restore", &folder, 0), format!("kv: restored {totals}\n"));
    assert_eq!(KEYS.map(|path| value(node, path)), saved);
    assert_eq!(value(node, later), "none");
    assert_eq!(node.get("/v1/eventual/keys/large2").body.len(), 700 << 10);
    assert_eq!(value(node, "/v1/strong/keys/n1000"), "v");
    let ttl: u32 = node.get(LEASE).header("kv-ttl").parse().unwrap();
    assert!((1..=600_000).contains(&ttl), "{ttl}");
}

/// All records of `strong`.
fn records(node: &NodeProcess) -> Vec<Value> {
    let page = node.fetch("/v1/strong/keys?limit=10000").json();
    assert!(page["next"].is_null());
    page["records"].as_array().unwrap().clone()
}

#[test]
#[ignore = "slow"]
fn an_etag_of_another_cluster_matches_no_key_that_was_here_before() {
    let clusters = [(); 2].map(|()| Cluster::start_with(1, &["--shards", "4"]));
    let [old, node] = clusters.each_ref().map(|cluster| &cluster.nodes[0]);
    assert!(records(old).is_empty() && records(node).is_empty());
    let folder = tempfile::tempdir().unwrap();
    transfer(old, "backup", folder.path(), 0);
    let etag = old.put(STRONG, b"there").expect(200).header("etag").to_owned();
    assert_eq!(node.put(STRONG, b"here").header("etag"), etag);

    let lease = node.post("/v1/strong/leases", br#"{"ttl_ms":600000,"key":"lease"}"#).json();
    node.put(&format!("{LEASE}?lease={}", lease["id"].as_str().unwrap()), b"mine").expect(200);
    for number in 0..16 {
        node.put(&format!("/v1/strong/keys/t{number}?ttl_ms=600000"), b"\xfe").expect(200);
    }
    // More than one page.
    let put = |number: u32| json!({ "put": { "key": format!("{{a}}%FF{number}"), "value": "v" } });
    let body = json!({ "then": (0..1_001).map(put).collect::<Vec<_>>() });
    node.post_json("/v1/strong/transaction", &body).expect(200);

    let before = records(node);
    for _ in 0..2 {
        transfer(node, "restore", folder.path(), 0);
        node.call("PUT", STRONG, &[("if-match", &etag)], b"wrong").expect(412);
        let after = records(node);
        assert_eq!(after.len(), before.len());
        for (before, after) in before.iter().zip(&after) {
            assert!(after["revision"].as_u64() > Some(1 << 40), "{after}");
            for field in ["key", "value_base64", "lease", "created"] {
                assert_eq!(after[field], before[field]);
            }
            let had = before["ttl_ms"].as_u64();
            let has = after["ttl_ms"].as_u64();
            assert!(has.is_some() == had.is_some() && has <= had, "{after}");
        }
    }
}

#[test]
fn a_backup_of_a_proxy_says_to_use_its_servers() {
    let cluster = Cluster::start_separately(1);
    let folder = tempfile::tempdir().unwrap();
    let mut proxy = NodeProcess::proxy(cluster.folder.path(), &[&cluster.nodes[0].address]);
    let message = transfer(proxy.start().wait_healthy(), "backup", folder.path(), 2);
    for part in ["this is a proxy", "each of its servers directly", "nothing was saved"] {
        assert_contains(&message, part);
    }
}

#[test]
fn a_restored_key_ends_when_its_lease_would_have() {
    let cluster = Cluster::start(1);
    let folder = tempfile::tempdir().unwrap();
    let node = &cluster.nodes[0];
    let lease = eventually("a lease is granted", || {
        node.post("/v1/strong/leases", br#"{"ttl_ms":600000}"#).is(200)
    })
    .json();
    let id = lease["id"].as_str().unwrap();
    node.put(&format!("{LEASE}?lease={id}"), b"mine").expect(200);
    transfer(node, "backup", folder.path(), 0);
    node.delete(&format!("/v1/strong/leases/{id}")).expect(200);
    transfer(node, "restore", folder.path(), 0);
    let left = node.get("/v1/strong/keys").json()["records"][0]["ttl_ms"].as_u64();
    assert!(left.is_some_and(|left| (1..=600_000).contains(&left)), "{left:?}");
}

#[test]
fn an_incomplete_backup_changes_nothing() {
    let cluster = Cluster::start_separately(1);
    let node = &cluster.nodes[0];
    let folder = cluster.folder.path().join("backup");
    node.put(PLAIN, b"old").expect(200);
    transfer(node, "backup", &folder, 0);
    assert_contains(&transfer(node, "backup", &folder, 2), "is not empty");
    node.put(PLAIN, b"new").expect(200);

    let file = folder.join("pages.bin");
    let complete = fs::read(&file).unwrap();
    fs::write(&file, &complete[..complete.len() - 1]).unwrap();
    assert_contains(&transfer(node, "restore", &folder, 2), "nothing was restored");
    fs::write(&file, &complete).unwrap();
    // An interrupted backup has no manifest.
    let manifest = folder.join("manifest.json");
    let elsewhere = folder.join("elsewhere");
    fs::rename(&manifest, &elsewhere).unwrap();
    assert_contains(&transfer(node, "restore", &folder, 2), "no complete backup");
    assert_contains(&transfer(node, "restore", &folder.join("absent"), 2), "does not exist");
    assert_eq!(value(node, PLAIN), "new");

    fs::rename(&elsewhere, &manifest).unwrap();
    transfer(node, "restore", &folder, 0);
    assert_eq!(value(node, PLAIN), "old");
}

#[test]
fn a_restore_with_a_value_above_the_limit_changes_nothing() {
    let cluster = Cluster::start_separately(1);
    let node = &cluster.nodes[0];
    let folder = cluster.folder.path().join("backup");
    node.put(PLAIN, b"short").expect(200);
    eventually("the shard has a leader", || node.put(STRONG, b"too long").is(200).map(drop));
    transfer(node, "backup", &folder, 0);
    node.put("/config", br#"{"value_bytes_max": 5}"#).expect(200);
    let message = transfer(node, "restore", &folder, 2);
    for part in
        ["strong/%FFname has 8 bytes", "nothing was restored", "kv settings value_bytes_max 8"]
    {
        assert_contains(&message, part);
    }
}
