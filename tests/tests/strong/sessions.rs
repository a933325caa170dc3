//! Sessions, in which a repeated write is carried out only once.

use std::thread;

use kv_tests::{Answer, HttpClient, NodeProcess, TIMEOUT};
use serde_json::json;

use super::{at, cluster, put, refused, revision};

fn open(node: &NodeProcess) -> String {
    let answer = node.post("/v1/strong/sessions", b"").expect(200).json();
    assert!(answer["window"].as_u64() > Some(1) && answer["idle_ms"].as_u64() > Some(60_000));
    answer["session"].as_str().unwrap().to_owned()
}

fn write(node: &NodeProcess, session: &str, seq: u64, ack: u64, value: &str) -> Answer {
    let seq = seq.to_string();
    let ack = ack.to_string();
    let headers = [("kv-session", session), ("kv-seq", &*seq), ("kv-ack", &*ack)];
    node.call("PUT", &at("k"), &headers, value.as_bytes())
}

#[test]
fn a_repeated_write_is_carried_out_once() {
    let mut cluster = cluster(3, &["--shards", "2"]);
    let session = open(&cluster.nodes[0]);
    let first = write(&cluster.nodes[0], &session, 1, 0, "one").expect(200);
    put(&cluster.nodes[1], "k", "another's");
    for node in &cluster.nodes {
        let again = write(node, &session, 1, 0, "one").expect(200);
        assert_eq!((again.json(), again.header("etag")), (first.json(), first.header("etag")));
        assert_eq!(node.get(&at("k")).text(), "another's");
    }
    // Another client has its own session.
    let other = open(&cluster.nodes[1]);
    assert_ne!(other, session);
    let second = write(&cluster.nodes[1], &other, 1, 0, "two").expect(200);
    assert!(revision(&first) < revision(&second));

    // Sessions survive a restart of all nodes.
    cluster.kill_all();
    cluster.start_all();
    super::serves(&cluster);
    let again = write(&cluster.nodes[2], &session, 1, 0, "one").expect(200);
    assert_eq!(again.json(), first.json());
    assert_eq!(cluster.nodes[0].get(&at("k")).text(), "two");

    // The response to a write with an unmet condition is remembered, too.
    let headers = [("kv-session", &*session), ("kv-seq", "2"), ("if-none-match", "*")];
    let node = &cluster.nodes[0];
    let unmet = node.call("PUT", &at("k"), &headers, b"x").expect(412);
    node.delete(&at("k")).expect(200);
    let again = node.call("PUT", &at("k"), &headers, b"x").expect(412);
    assert_eq!(again.json(), unmet.json());
}

#[test]
fn acknowledged_session_numbers_cannot_be_reused() {
    let node = &cluster(1, &[]).nodes[0];
    let session = open(node);
    write(node, &session, 1, 0, "one").expect(200);
    write(node, &session, 3, 1, "three").expect(200);
    write(node, &session, 2, 1, "two").expect(200);
    refused(write(node, &session, 1, 0, "one"), 409, "acknowledged");
    refused(write(node, &session, 1_000, 2, "far"), 400, "Acknowledge earlier answers first");
    assert_eq!(node.get(&at("k")).text(), "two");
}

#[test]
fn invalid_session_headers_are_refused() {
    let node = &cluster(1, &["--shards", "2"]).nodes[0];
    let session = open(node);
    refused(write(node, "999999.999999", 1, 0, "x"), 409, "session does not exist");
    refused(write(node, "999999", 1, 0, "x"), 409, "belongs to another cluster");
    let wrong = |headers: &[(&str, &str)], expected: &str| {
        refused(node.call("PUT", &at("k"), headers, b"x"), 400, expected);
    };
    wrong(&[("kv-session", &session)], "sent together");
    wrong(&[("kv-seq", "1")], "sent together");
    wrong(&[("kv-session", "nonsense"), ("kv-seq", "1")], "the KV-Session is invalid");
    wrong(&[("kv-session", &session), ("kv-seq", "0")], "at least 1");
    wrong(&[("kv-session", &session), ("kv-seq", "1"), ("kv-ack", "1")], "already has the answer");
    node.get(&at("k")).expect(404);
    let batch =
        json!({ "operations": [{ "action": "put", "key": "k", "value": "v" }] }).to_string();
    let headers = [("kv-session", &*session), ("kv-seq", "1")];
    let first = node.call("POST", "/v1/strong/batch", &headers, batch.as_bytes()).is(200);
    let again = node.call("POST", "/v1/strong/batch", &headers, batch.as_bytes()).is(200);
    assert_eq!(first.unwrap().json(), again.unwrap().json());
}

#[test]
#[ignore = "slow"]
fn a_flood_of_new_sessions_ends_none_that_is_in_use() {
    let node = &cluster(1, &[]).nodes[0];
    let unused = open(node);
    let session = open(node);
    let first = write(node, &session, 1, 0, "one").expect(200);

    let url = node.url("/v1/strong/sessions");
    thread::scope(|scope| {
        for _ in 0..32 {
            scope.spawn(|| {
                let client = HttpClient::new(TIMEOUT);
                for _ in 0..330 {
                    kv_tests::eventually("a session is opened", || {
                        client.call("POST", &url, &[], Some(b"")).is(200)
                    });
                }
            });
        }
    });

    assert_eq!(write(node, &session, 1, 0, "one").expect(200).json(), first.json());
    assert_eq!(write(node, &unused, 1, 0, "two").expect(409).json()["code"], "session_expired");
}
