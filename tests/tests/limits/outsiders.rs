//! Machines without a token cannot lock out users, guess passwords quickly, or stop a node.

use std::io::{Read, Write};
use std::time::Duration;

use kv_tests::{HttpClient, NodeProcess, assert_contains, eventually, new_secret, wait_for};
use serde_json::json;
use tempfile::TempDir;
use tungstenite::protocol::CloseFrame;

use super::attacker::{self, Attack};
use super::{metric, read_head};

const LOGIN: &[u8] = br#"{"user":"ann","password":"correct horse"}"#;

/// Starts a node with few file descriptors that requires tokens. Also returns the authorization of `ann`.
pub(super) fn secured() -> (TempDir, NodeProcess, String) {
    let folder = tempfile::tempdir().unwrap();
    let secret = new_secret(folder.path(), "secret");
    let mut node = NodeProcess::new(folder.path(), "n1", &["--secret-file", &secret]);
    node.limit_files(256);
    node.start().wait_healthy();
    let bearer = log_in(&node);
    node.put("/v1/auth/enabled", b"true").expect(200);
    (folder, node, bearer)
}

/// Adds an administrator, and returns the value of her `Authorization` header.
pub(super) fn log_in(node: &NodeProcess) -> String {
    let ann = json!({ "password": "correct horse", "roles": ["root"] }).to_string();
    node.put("/v1/auth/users/ann", ann.as_bytes()).expect(200);
    let token = node.post("/v1/auth/login", LOGIN).expect(200).json();
    format!("Bearer {}", token["token"].as_str().unwrap())
}

#[test]
#[ignore = "depends on real time limits"]
fn unfinished_logins_lock_nobody_out() {
    let (_folder, node, bearer) = secured();
    let mut idle = super::connect(&node);
    let mut is_alive = || {
        write!(
            idle,
            "HEAD /v1/ring HTTP/1.1\r\nHost: localhost\r\nAuthorization: {bearer}\r\n\r\n"
        )
        .unwrap();
        read_head(&mut idle).starts_with("HTTP/1.1 200")
    };
    assert!(is_alive());
    let attack = Attack { length: 60_000, ..Attack::complete("POST", "/v1/auth/login", b"{") };
    let _held: Vec<_> = (0..7).map(|_| attack.over_http_1(&node, 100)).collect();
    assert!(is_alive());
    let client = HttpClient::new(Duration::from_secs(10));
    let get = |path| client.call("GET", &node.url(path), &[("authorization", &bearer)], None);
    get("/v1/strong/keys/k").expect(404);
    let metrics = get("/metrics").expect(200).text();
    assert!(!metrics.contains("{cause=\"requests\"} 0\n"), "{metrics}");
    node.get("/ready").expect(200);
    node.post("/v1/auth/login", LOGIN).expect(200);
    assert_contains(&node.log(), "too many open");
}

#[test]
#[ignore = "depends on real time limits"]
fn a_body_without_a_token_is_no_larger_than_a_login() {
    let (_folder, node, _) = secured();
    let mut stream = attacker::connect(&node);
    let head = "POST /grpc.health.v1.Health/Check HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/grpc\r\nContent-Length: 9437184\r\n\r\n";
    stream.write_all(head.as_bytes()).unwrap();
    let answer = read_head(&mut stream);
    assert!(answer.contains("grpc-status: 11") && answer.contains("token"), "{answer}");
    let longest = [LOGIN, &vec![b' '; (64 << 10) - LOGIN.len()]].concat();
    node.post("/v1/auth/login", &longest).expect(200);
}

#[test]
#[ignore = "depends on real time limits"]
fn wrong_passwords_are_throttled_for_their_address_only() {
    let (_folder, node, _) = secured();
    let guess =
        Attack::complete("POST", "/v1/auth/login", br#"{"user":"ann","password":"a wrong guess"}"#);
    let mut checked = 0;
    let refusal = eventually("a guess is not checked", || {
        let mut answer = [0; 1_000];
        let length = guess.over_http_1(&node, 1)[0].read(&mut answer).unwrap();
        let answer = String::from_utf8_lossy(&answer[..length]).into_owned();
        checked += usize::from(answer.starts_with("HTTP/1.1 401"));
        if answer.starts_with("HTTP/1.1 429") { Ok(answer) } else { Err(answer) }
    });
    assert!(checked >= 10 && refusal.contains("retry-after: 3"), "{checked}: {refusal}");
    node.post("/v1/auth/login", LOGIN).expect(200);
}

#[test]
#[ignore = "depends on real time limits"]
fn a_close_frame_from_an_outsider_does_not_stop_a_node() {
    let mut node = NodeProcess::single(&[]);
    let url = format!("ws://{}/ws/peer", node.address);
    for code in [4002, 4010] {
        let (mut socket, _) = tungstenite::client(&url, attacker::connect(&node)).unwrap();
        socket.close(Some(CloseFrame { code: code.into(), reason: "a copy".into() })).unwrap();
        while socket.read().is_ok() {}
    }
    wait_for("the node has seen both", 2, || node.log().matches("refused it").count());
    assert_eq!(metric(&node, "kv_members"), 1);
    assert!(node.stop().success(), "{}", node.log());
}
