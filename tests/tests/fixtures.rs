//! This release opens the data folders and the backups of earlier ones. `tests/fixtures/` has a small one of each.
//!
//! `UPDATE=1` writes those of this release, which is one of the steps of publishing it.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use kv_tests::{Answer, Cluster, Events, NodeProcess, call, eventually, new_secret, wait_for};
use serde_json::json;

/// Fifty years.
const TTL_MS: u64 = 1_576_800_000_000;

/// The fixture with a data folder and backups of cluster version 3.
const TOO_OLD: &str = "too-old";

/// The release before this one.
const EARLIER: &str = "0.4.0";

/// The release whose fixture lacks [`large_value`]. Later releases store such a value apart from its key.
const WITHOUT_LARGE_VALUE: &str = "0.4.0";

fn large_value() -> String {
    "tile".repeat(250)
}

fn fixtures() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("fixtures")
}

#[test]
fn the_folders_and_backups_of_all_supported_releases_open() {
    if std::env::var_os("UPDATE").is_some() {
        write_fixture(&fixtures().join(env!("CARGO_PKG_VERSION")));
    }
    assert!(fixtures().join(EARLIER).exists(), "the earlier release has no fixture");
    let releases = fs::read_dir(fixtures()).unwrap().map(|entry| entry.unwrap().path());
    for release in releases.filter(|release| !release.ends_with(TOO_OLD)) {
        let folder = tempfile::tempdir().unwrap();
        let mut opened = with_secret(folder.path(), "n1");
        copy(&release.join("data"), &opened.data);
        check(opened.start().wait_healthy(), &release);
        for backup in ["stream", "backup"] {
            let mut restored = with_secret(folder.path(), backup);
            restored.add_arguments(&["--restore", release.join(backup).to_str().unwrap()]);
            check(restored.start().wait_healthy(), &release);
        }
    }
}

#[test]
#[ignore = "slow"]
fn scans_and_watches_repeat_their_values_for_an_earlier_proxy_until_the_upgrade_is_finalized() {
    let folder = tempfile::tempdir().unwrap();
    let mut node = with_secret(folder.path(), "n1");
    copy(&fixtures().join(EARLIER).join("data"), &node.data);
    node.start().wait_healthy();

    let token = format!("Bearer {}", log_in(&node));
    let headers = [("Authorization", token.as_str())];
    let scanned_and_watched = || {
        let path = "/v1/eventual/keys?prefix=city";
        let page = eventually(path, || node.call("GET", path, &headers, b"").is(200));
        let mut watch = Events::open(&node, "/v1/eventual/watch?prefix=city&current=1", &headers);
        [page.json()["records"][0].take(), watch.next_data().data]
    };

    let twice = json!({ "key": "city", "value_base64": "TGlzYm9u", "values_base64": ["TGlzYm9u"] });
    assert_eq!(scanned_and_watched(), [twice.clone(), twice]);

    eventually("the upgrade ends", || {
        node.call("POST", "/v1/upgrade/finalize", &headers, b"").is(200)
    });
    let once = json!({ "key": "city", "value_base64": "TGlzYm9u" });
    wait_for("the values come once", [once.clone(), once], scanned_and_watched);
}

#[test]
fn a_folder_that_is_too_old_is_refused_unchanged() {
    let folder = tempfile::tempdir().unwrap();
    let old = with_secret(folder.path(), "n1");
    copy(&fixtures().join(TOO_OLD).join("data"), &old.data);
    // A store that is opened removes such a table, because its manifest does not list it.
    fs::write(old.data.join("0000000000000009.sst"), "unfinished").unwrap();
    let before = contents(&old.data);
    old.fails_to_start().says(1, "release 0.4.0, run kv upgrade finalize");
    assert_eq!(contents(&old.data), before);
}

#[test]
fn a_backup_that_is_too_old_is_refused_unchanged() {
    let cluster = Cluster::start(1);
    let old = fixtures().join(TOO_OLD);
    let first_format = tempfile::tempdir().unwrap();
    fs::write(first_format.path().join("manifest.json"), r#"{ "format": 1 }"#).unwrap();
    let before = contents(&old.join("backup"));

    for backup in [old.join("backup"), old.join("stream"), first_format.path().into()] {
        let path = backup.to_str().unwrap();
        cluster.nodes[0].kv(&["restore", path]).says(2, "release 0.4.0");

        let folder = tempfile::tempdir().unwrap();
        let node = NodeProcess::new(folder.path(), "n1", &["--restore", path]);
        node.fails_to_start().says(2, "release 0.4.0");
        assert_eq!(contents(&node.data), BTreeMap::new());
    }
    assert_eq!(contents(&old.join("backup")), before);
    cluster.nodes[0].get("/v1/strong/keys/city").expect(404);
}

/// The files in a folder, without the lock.
fn contents(folder: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let paths = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    let files = paths.filter(|path| !path.ends_with("lock"));
    files.map(|path| (path.clone(), fs::read(path).unwrap())).collect()
}

/// Stores every kind of record, some in tables and some in the log.
fn write_fixture(fixture: &Path) {
    let folder = tempfile::tempdir().unwrap();
    let mut node = with_secret(folder.path(), "n1");
    node.start().wait_healthy();
    for keyspace in ["eventual", "causal", "strong"] {
        for (key, value) in [("city", "Porto"), ("city", "Lisbon"), ("gone", "v")] {
            node.store(&format!("/v1/{keyspace}/keys/{key}"), value.as_bytes());
        }
        node.delete(&format!("/v1/{keyspace}/keys/gone")).expect(200);
    }
    node.store("/v1/strong/keys/map", large_value().as_bytes());
    node.post("/v1/strong/sessions", b"").expect(200);
    node.kv(&["compact"]).ok();
    let empty = node.get("/v1/eventual/keys/cart").header("kv-context").to_owned();
    for value in ["milk", "salt"] {
        let url = node.url(&format!("/v1/eventual/keys/cart?ttl_ms={TTL_MS}"));
        call("PUT", &url, &[("KV-Context", &empty)], Some(value.as_bytes())).expect(200);
    }
    let lease = node.post("/v1/strong/leases", br#"{"ttl_ms":3600000}"#).expect(200).json();
    node.put(&format!("/v1/strong/keys/lock?lease={}", lease["id"].as_str().unwrap()), b"v")
        .expect(200);
    node.kv(&["settings", "siblings_max", "7"]).ok();
    node.put("/v1/auth/users/root", br#"{"password": "fixture only", "roles": ["root"]}"#)
        .expect(200);
    let token = folder.path().join("token").display().to_string();
    fs::write(&token, log_in(&node)).unwrap();
    node.kv(&["auth", "enable", "--token-file", &token]).ok();

    let _ = fs::remove_dir_all(fixture);
    node.kv(&["backup", fixture.join("backup").to_str().unwrap(), "--token-file", &token]).ok();
    let stream = fs::File::create(fixture.join("stream")).unwrap();
    let mut backup = node.command(&["backup", "-", "--token-file", &token]);
    assert!(backup.stdout(stream).status().unwrap().success());
    assert!(node.stop().success());
    copy(&node.data, &fixture.join("data"));
}

fn check(node: &NodeProcess, release: &Path) {
    node.get("/v1/strong/keys/city").expect(401);
    let token = format!("Bearer {}", log_in(node));
    let get = |path: &str, status| -> Answer {
        eventually(path, || node.call("GET", path, &[("Authorization", &token)], b"").is(status))
    };
    for keyspace in ["eventual", "causal", "strong"] {
        assert_eq!(get(&format!("/v1/{keyspace}/keys/city"), 200).text(), "Lisbon");
        get(&format!("/v1/{keyspace}/keys/gone"), 404);
    }
    let city = get("/v1/strong/keys/city", 200);
    assert_eq!(
        ["etag", "kv-created", "kv-version"].map(|name| city.header(name)),
        ["\"3\"", "2", "2"]
    );
    assert_eq!(get("/v1/eventual/keys/cart", 300).header("kv-siblings"), "2");
    get(&format!("/v1/strong/leases/{}", get("/v1/strong/keys/lock", 200).header("kv-lease")), 200);
    assert_eq!(get("/config", 200).json()["siblings_max"], 7);
    if !release.ends_with(WITHOUT_LARGE_VALUE) {
        assert_eq!(get("/v1/strong/keys/map", 200).text(), large_value());
    }
}

/// A node that may have users.
fn with_secret(folder: &Path, name: &str) -> NodeProcess {
    let secret = new_secret(folder, &format!("{name}.secret"));
    NodeProcess::new(folder, name, &["--secret-file", &secret])
}

fn log_in(node: &NodeProcess) -> String {
    let body = json!({ "user": "root", "password": "fixture only" });
    node.post_json("/v1/auth/login", &body).expect(200).json()["token"].as_str().unwrap().into()
}

/// Copies a data folder without the space that it has only reserved.
fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for path in fs::read_dir(from).unwrap().map(|entry| entry.unwrap().path()) {
        let Some(kind) = path.extension() else { continue };
        let mut bytes = fs::read(&path).unwrap();
        if kind == "log" {
            let used = bytes.iter().rposition(|byte| *byte != 0).unwrap_or_default();
            bytes.truncate((used + 64).next_multiple_of(8));
        }
        fs::write(to.join(path.file_name().unwrap()), bytes).unwrap();
    }
}
