//! The recorder and `kv report`.

use std::fs;

use base64::prelude::{BASE64_STANDARD, Engine};
use kv_tests::cluster::Cluster;
use kv_tests::process::eventually;

use super::kv;

/// A text that is in keys, values and passwords. Its length keeps it recognizable in base64.
const MARK: &str = "CONFIDENTIAL";

#[test]
fn the_recording_survives_a_kill_and_has_no_keys_values_or_passwords() {
    let mut cluster = Cluster::start(&[0, 1, 2]);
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
    eventually("the founding is recorded", || {
        let text = cluster.nodes[0].get("/v1/cluster/recording").text();
        text.contains("link to n2 is up").then_some(()).ok_or(text)
    });
    cluster.nodes[1..].iter_mut().for_each(|node| node.kill());
    eventually("a write fails", || put(&cluster, "eventual").is(503));
    let node = &mut cluster.nodes[0];
    let is_complete = |text: String| match [
        "n2 and n3 are silent",
        "link to n2 is down",
        r#""error":"no_quorum""#,
    ]
    .iter()
    .all(|it| text.contains(it))
    {
        true => Ok(text),
        false => Err(text),
    };
    eventually("the outage is recorded", || {
        is_complete(node.get("/v1/cluster/recording").is(200)?.json()["moments"].to_string())
    });

    node.kill();
    node.start().wait_healthy();
    eventually("the records are loaded", || is_complete(node.get("/v1/cluster/recording").text()));
    let file = cluster.folder.path().join("report.json");
    let (code, printed) = kv(node, &["report", file.to_str().unwrap()]);
    assert!(code == Some(0) && printed.contains("the records of n2, n3 are missing"), "{printed}");
    assert_eq!(kv(node, &["report", file.to_str().unwrap()]).0, Some(2), "the file exists");
    let all = is_complete(fs::read_to_string(file).unwrap()).unwrap()
        + &fs::read_to_string(node.data.join("recorder.jsonl")).unwrap();
    for secret in [MARK, &BASE64_STANDARD.encode(MARK), "67,79,78,70", "argon2"] {
        assert!(!all.contains(secret), "the report contains {secret}");
    }
}

#[test]
fn a_node_goes_on_if_its_recording_cannot_be_written() {
    let mut cluster = Cluster::start_separately(1);
    let node = &mut cluster.nodes[0];
    node.kill();
    let _ = fs::remove_file(node.data.join("recorder.jsonl"));
    fs::create_dir(node.data.join("recorder.jsonl")).unwrap();
    node.start();
    eventually("it warns", || {
        node.log().contains("may lose the recording").then_some(()).ok_or_else(|| node.log_tail())
    });
    node.put("/v1/strong/keys/k", b"v").is(200).unwrap();
}
