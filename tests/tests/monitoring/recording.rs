//! The recorder and `kv report`.

use std::fs;

use base64::prelude::{BASE64_STANDARD, Engine};
use kv_tests::{Cluster, eventually, wait_for_text};

/// A text that is in keys, values and passwords. Its length keeps it recognizable in base64.
const MARK: &str = "CONFIDENTIAL";

#[test]
#[ignore = "slow"]
fn the_recording_survives_a_kill_and_has_no_keys_values_or_passwords() {
    let mut cluster = Cluster::start(3).with_default_limit();
    let put = |cluster: &Cluster, keyspace| {
        cluster.nodes[0].put(&format!("/v1/{keyspace}/keys/{MARK}"), MARK.as_bytes())
    };
    for keyspace in ["eventual", "causal", "strong"] {
        eventually("a write succeeds", || put(&cluster, keyspace).is(200));
    }
    let user = format!(r#"{{"password": "{MARK}-{MARK}"}}"#);
    eventually("a user is created", || {
        cluster.nodes[0].put("/v1/auth/users/ann", user.as_bytes()).is(200)
    });
    // A record keeps only so many events, and those of the founding may fill the first one.
    let recorded = || cluster.nodes[0].get("/v1/cluster/recording").json()["moments"].to_string();
    wait_for_text("link to n2 is up", recorded);
    cluster.nodes[1..].iter_mut().for_each(|node| node.kill());
    eventually("a write fails", || put(&cluster, "eventual").is(503));
    let node = &mut cluster.nodes[0];
    let is_complete = |text: String| {
        let parts = ["n2 and n3 are silent", "link to n2 is down", r#""error":"no_quorum""#];
        if parts.iter().all(|part| text.contains(part)) { Ok(text) } else { Err(text) }
    };
    eventually("the outage is recorded", || {
        is_complete(node.get("/v1/cluster/recording").is(200)?.json()["moments"].to_string())
    });

    node.kill();
    node.start().wait_healthy();
    eventually("the records are loaded", || is_complete(node.get("/v1/cluster/recording").text()));
    let file = cluster.folder.path().join("report.json");
    node.kv(&["report", file.to_str().unwrap()]).says(0, "the records of n2, n3 are missing");
    assert_eq!(node.kv(&["report", file.to_str().unwrap()]).code, Some(2), "the file exists");
    let all = is_complete(fs::read_to_string(file).unwrap()).unwrap()
        + &fs::read_to_string(node.data.join("recorder.jsonl")).unwrap();
    for secret in [MARK, &BASE64_STANDARD.encode(MARK), "67,79,78,70", "argon2"] {
        assert!(!all.contains(secret), "the report contains {secret}");
    }
}

#[test]
#[ignore = "slow"]
fn a_node_goes_on_if_its_recording_cannot_be_written() {
    let mut cluster = Cluster::start_separately(1);
    let node = &mut cluster.nodes[0];
    node.kill();
    let _ = fs::remove_file(node.data.join("recorder.jsonl"));
    fs::create_dir(node.data.join("recorder.jsonl")).unwrap();
    node.start();
    node.wait_for_log("may lose the recording");
    node.put("/v1/strong/keys/k", b"v").expect(200);
}
