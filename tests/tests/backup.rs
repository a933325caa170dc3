//! `kv backup` and `kv restore`: within a cluster, from one cluster to another, and with damaged files.

use std::fs;
use std::path::Path;

use kv_tests::cluster::Cluster;
use kv_tests::http::call;
use kv_tests::process::{NodeProcess, command, eventually};
use serde_json::{Value, json};

const PLAIN: &str = "/v1/eventual/keys/plain";
const CART: &str = "/v1/eventual/keys/cart";
const DELETED: &str = "/v1/eventual/keys/%00a%2Fb%FF";
const STRONG: &str = "/v1/strong/keys/%FFname";
const LEASE: &str = "/v1/strong/keys/lease";
const DELETED_STRONG: &str = "/v1/strong/keys/gone";
const KEYS: [&str; 6] = [PLAIN, CART, DELETED, STRONG, LEASE, DELETED_STRONG];

/// Runs `kv backup` or `kv restore`. Returns the exit code and the message.
fn kv(node: &NodeProcess, name: &str, folder: &Path) -> (Option<i32>, String) {
    let arguments = [name, folder.to_str().unwrap()];
    let output = command(&arguments).env("KV_ADDR", &node.address).output().unwrap();
    assert!(output.stdout.is_empty());
    (output.status.code(), String::from_utf8_lossy(&output.stderr).into_owned())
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
    let empty = node.get(path).is(404).unwrap().header("kv-context").to_owned();
    for value in ["milk", "bread", "salt"] {
        let headers = [("kv-context", empty.as_str())];
        call("PUT", &node.url(path), &headers, Some(value.as_bytes())).is(200).unwrap();
    }
}

/// Writes values that are larger than a page of a scan, and more keys of `strong` than fit into one.
fn fill_pages(node: &NodeProcess) {
    for number in 0..3 {
        let path = format!("/v1/eventual/keys/large{number}");
        node.put(&path, "x".repeat(700 << 10).as_bytes()).is(200).unwrap();
    }
    let put = |number: u32| json!({ "action": "put", "key": format!("n{number}"), "value": "v" });
    let operations: Vec<Value> = (0..1_001).map(put).collect();
    let body = json!({ "operations": operations }).to_string();
    eventually("the shard has a leader", || {
        node.post("/v1/strong/batch", body.as_bytes()).is(200).map(drop)
    });
}

#[test]
fn every_key_is_restored_in_the_same_and_in_a_new_cluster() {
    let cluster = Cluster::start(&[0, 1, 2]);
    let [first, second, third] = &cluster.nodes[..] else { unreachable!() };
    fill_pages(first);
    first.put(PLAIN, b"old").is(200).unwrap();
    put_siblings(first, CART);
    first.put(DELETED, b"\x00\xff").is(200).unwrap();
    first.put(STRONG, b"\xfe").is(200).unwrap();
    first.put(&format!("{LEASE}?ttl_ms=600000"), b"mine").is(200).unwrap();
    first.put(DELETED_STRONG, b"").is(200).unwrap();
    let saved = ["old", "c2FsdA== and YnJlYWQ= and bWlsaw==", r"\x00\xff", r"\xfe", "mine", ""];
    assert_eq!(KEYS.map(|path| value(first, path)), saved);

    let folder = cluster.folder.path().join("backups/1");
    let totals = "6 keys in eventual and 1,004 in strong";
    let message = format!("kv: saved {totals} in {}\n", folder.display());
    assert_eq!(kv(second, "backup", &folder), (Some(0), message));

    let later = "/v1/eventual/keys/later";
    first.put(later, b"stays").is(200).unwrap();
    first.put(PLAIN, b"new").is(200).unwrap();
    first.put(STRONG, b"new").is(200).unwrap();
    first.delete(DELETED).is(200).unwrap();
    first.delete(DELETED_STRONG).is(200).unwrap();
    for _ in 0..2 {
        assert_eq!(kv(third, "restore", &folder), (Some(0), format!("kv: restored {totals}\n")));
        assert_eq!(KEYS.map(|path| value(first, path)), saved);
        assert_eq!(value(first, later), "stays");
    }

    let other = Cluster::start_separately(1);
    let node = &other.nodes[0];
    assert_eq!(kv(node, "restore", &folder), (Some(0), format!("kv: restored {totals}\n")));
    assert_eq!(KEYS.map(|path| value(node, path)), saved);
    assert_eq!(value(node, later), "none");
    assert_eq!(node.get("/v1/eventual/keys/large2").body.len(), 700 << 10);
    assert_eq!(value(node, "/v1/strong/keys/n1000"), "v");
    let ttl: u32 = node.get(LEASE).header("kv-ttl").parse().unwrap();
    assert!((1..=600_000).contains(&ttl), "{ttl}");
}

/// All records of `strong`.
fn records(node: &NodeProcess) -> Vec<Value> {
    let page =
        eventually("all shards answer", || node.get("/v1/strong/keys?limit=10000").is(200)).json();
    assert!(page["next"].is_null());
    page["records"].as_array().unwrap().clone()
}

#[test]
fn an_etag_of_another_cluster_matches_no_key_that_was_here_before() {
    let clusters = [(); 2].map(|()| Cluster::start_with(&[0], &["--shards", "4"]));
    let [old, node] = clusters.each_ref().map(|cluster| &cluster.nodes[0]);
    assert!(records(old).is_empty() && records(node).is_empty());
    let folder = tempfile::tempdir().unwrap();
    assert_eq!(kv(old, "backup", folder.path()).0, Some(0));
    let etag = old.put(STRONG, b"there").is(200).unwrap().header("etag").to_owned();
    assert_eq!(node.put(STRONG, b"here").header("etag"), etag);

    let lease = node.post("/v1/strong/leases", br#"{"ttl_ms":600000,"key":"lease"}"#).json();
    node.put(&format!("{LEASE}?lease={}", lease["id"].as_str().unwrap()), b"mine").is(200).unwrap();
    for number in 0..16 {
        node.put(&format!("/v1/strong/keys/t{number}?ttl_ms=600000"), b"\xfe").is(200).unwrap();
    }
    // More than one page.
    let put = |number: u32| json!({ "put": { "key": format!("{{a}}%FF{number}"), "value": "v" } });
    let body = json!({ "then": (0..1_001).map(put).collect::<Vec<_>>() }).to_string();
    node.post("/v1/strong/transaction", body.as_bytes()).is(200).unwrap();

    let before = records(node);
    for _ in 0..2 {
        let (code, message) = kv(node, "restore", folder.path());
        assert_eq!(code, Some(0), "{message}");
        call("PUT", &node.url(STRONG), &[("if-match", &etag)], Some(b"wrong")).is(412).unwrap();
        let after = records(node);
        assert_eq!(after.len(), before.len());
        for (before, after) in before.iter().zip(&after) {
            assert!(after["revision"].as_u64() > Some(1 << 40), "{after}");
            for field in ["key", "value_base64", "lease", "created"] {
                assert_eq!(after[field], before[field]);
            }
            let (had, has) = (before["ttl_ms"].as_u64(), after["ttl_ms"].as_u64());
            assert!(has.is_some() == had.is_some() && has <= had, "{after}");
        }
    }
}

#[test]
fn a_backup_of_a_proxy_says_to_use_its_servers() {
    let (cluster, folder) = (Cluster::start_separately(1), tempfile::tempdir().unwrap());
    let mut proxy = NodeProcess::proxy(cluster.folder.path(), &[&cluster.nodes[0].address]);
    let (code, message) = kv(proxy.start().wait_healthy(), "backup", folder.path());
    assert_eq!(code, Some(2), "{message}");
    for part in ["this is a proxy", "each of its servers directly", "nothing was saved"] {
        assert!(message.contains(part), "{part:?} is not in {message}");
    }
}

#[test]
fn a_restored_key_ends_when_its_lease_would_have() {
    let (cluster, folder) = (Cluster::start(&[0]), tempfile::tempdir().unwrap());
    let node = &cluster.nodes[0];
    let lease = eventually("a lease is granted", || {
        node.post("/v1/strong/leases", br#"{"ttl_ms":600000}"#).is(200)
    })
    .json();
    let id = lease["id"].as_str().unwrap();
    node.put(&format!("{LEASE}?lease={id}"), b"mine").is(200).unwrap();
    assert_eq!(kv(node, "backup", folder.path()).0, Some(0));
    node.delete(&format!("/v1/strong/leases/{id}")).is(200).unwrap();
    assert_eq!(kv(node, "restore", folder.path()).0, Some(0));
    let left = node.get("/v1/strong/keys").json()["records"][0]["ttl_ms"].as_u64();
    assert!(left.is_some_and(|left| (1..=600_000).contains(&left)), "{left:?}");
}

#[test]
fn an_incomplete_backup_changes_nothing() {
    let cluster = Cluster::start_separately(1);
    let (node, folder) = (&cluster.nodes[0], cluster.folder.path().join("backup"));
    node.put(PLAIN, b"old").is(200).unwrap();
    assert_eq!(kv(node, "backup", &folder).0, Some(0));
    let (code, message) = kv(node, "backup", &folder);
    assert!(code == Some(2) && message.contains("is not empty"), "{message}");
    node.put(PLAIN, b"new").is(200).unwrap();

    let file = folder.join("pages.bin");
    let complete = fs::read(&file).unwrap();
    fs::write(&file, &complete[..complete.len() - 1]).unwrap();
    let (code, message) = kv(node, "restore", &folder);
    assert!(code == Some(2) && message.contains("nothing was restored"), "{message}");
    fs::write(&file, &complete).unwrap();
    // An interrupted backup has no manifest.
    let (manifest, elsewhere) = (folder.join("manifest.json"), folder.join("elsewhere"));
    fs::rename(&manifest, &elsewhere).unwrap();
    let (code, message) = kv(node, "restore", &folder);
    assert!(code == Some(2) && message.contains("no complete backup"), "{message}");
    assert_eq!(value(node, PLAIN), "new");

    fs::rename(&elsewhere, &manifest).unwrap();
    assert_eq!(kv(node, "restore", &folder).0, Some(0));
    assert_eq!(value(node, PLAIN), "old");
}

#[test]
fn a_restore_with_a_value_above_the_limit_changes_nothing() {
    let cluster = Cluster::start_separately(1);
    let (node, folder) = (&cluster.nodes[0], cluster.folder.path().join("backup"));
    node.put(PLAIN, b"short").is(200).unwrap();
    eventually("the shard has a leader", || node.put(STRONG, b"too long").is(200).map(drop));
    assert_eq!(kv(node, "backup", &folder).0, Some(0));
    node.put("/config", br#"{"value_bytes_max": 5}"#).is(200).unwrap();
    let (code, message) = kv(node, "restore", &folder);
    assert_eq!(code, Some(2), "{message}");
    for part in
        ["strong/%FFname has 8 bytes", "nothing was restored", "kv settings value_bytes_max 8"]
    {
        assert!(message.contains(part), "{part:?} is not in {message}");
    }
}
