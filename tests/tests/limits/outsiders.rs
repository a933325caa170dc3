//! Machines without a token cannot lock out users, guess passwords quickly, or stop a node.

use std::io::{Read, Write};
use std::time::Duration;

use kv_tests::http::Client;
use kv_tests::process::{NodeProcess, command, eventually};
use serde_json::json;
use tempfile::TempDir;
use tungstenite::protocol::CloseFrame;

use super::attacker::{self, Attack};
use super::{metric, node, read_head};

const LOGIN: &[u8] = br#"{"user":"ann","password":"correct horse"}"#;

/// Starts a node with few file descriptors that requires tokens. Also returns the authorization of `ann`.
pub(super) fn secured() -> (TempDir, NodeProcess, String) {
    let folder = tempfile::tempdir().unwrap();
    let secret = folder.path().join("secret").display().to_string();
    assert!(command(&["secret", &secret]).output().unwrap().status.success());
    let mut node = NodeProcess::new(folder.path(), "n1", &["--secret-file", &secret]);
    node.limit_files(256);
    node.start().wait_healthy();
    let ann = json!({ "password": "correct horse", "roles": ["root"] }).to_string();
    node.put("/v1/auth/users/ann", ann.as_bytes()).is(200).unwrap();
    let token = node.post("/v1/auth/login", LOGIN).is(200).unwrap().json();
    node.put("/v1/auth/enabled", b"true").is(200).unwrap();
    (folder, node, format!("Bearer {}", token["token"].as_str().unwrap()))
}

#[test]
fn unfinished_logins_lock_nobody_out() {
    let (_folder, node, bearer) = secured();
    let mut idle = super::connect(&node);
    let mut is_alive = || {
        write!(
            idle,
            "HEAD /v1/ring HTTP/1.1\r\nHost: localhost\r\nAuthorization: {bearer}\r\n\r\n"
        )
        .unwrap();
        let mut head = Vec::new();
        while !head.ends_with(b"\r\n\r\n") {
            let mut byte = [0];
            idle.read_exact(&mut byte).expect("the connection of a user stays open");
            head.extend(byte);
        }
        head.starts_with(b"HTTP/1.1 200")
    };
    assert!(is_alive());
    let attack = Attack { length: 60_000, ..Attack::complete("POST", "/v1/auth/login", b"{") };
    let _held: Vec<_> = (0..7).map(|_| attack.over_http_1(&node, 100)).collect();
    assert!(is_alive());
    let client = Client::new(Duration::from_secs(10));
    let get = |path| client.call("GET", &node.url(path), &[("authorization", &bearer)], None);
    get("/v1/strong/keys/k").is(404).unwrap();
    let metrics = get("/metrics").is(200).unwrap().text();
    assert!(!metrics.contains("{cause=\"requests\"} 0\n"), "{metrics}");
    node.get("/ready").is(200).unwrap();
    node.post("/v1/auth/login", LOGIN).is(200).unwrap();
    assert!(node.log().contains("too many open"), "{}", node.log());
}

#[test]
fn a_body_without_a_token_is_no_larger_than_a_login() {
    let (_folder, node, _) = secured();
    let mut stream = attacker::connect(&node);
    let head = "POST /grpc.health.v1.Health/Check HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/grpc\r\nContent-Length: 9437184\r\n\r\n";
    stream.write_all(head.as_bytes()).unwrap();
    let answer = read_head(&mut stream);
    assert!(answer.contains("grpc-status: 11") && answer.contains("token"), "{answer}");
    let longest = [LOGIN, &vec![b' '; (64 << 10) - LOGIN.len()]].concat();
    node.post("/v1/auth/login", &longest).is(200).unwrap();
}

#[test]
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
    node.post("/v1/auth/login", LOGIN).is(200).unwrap();
}

#[test]
fn a_close_frame_from_an_outsider_does_not_stop_a_node() {
    let (_folder, mut node) = node(&[]);
    let url = format!("ws://{}/ws/peer", node.address);
    for code in [4002, 4003] {
        let (mut socket, _) = tungstenite::client(&url, attacker::connect(&node)).unwrap();
        socket.close(Some(CloseFrame { code: code.into(), reason: "a copy".into() })).unwrap();
        while socket.read().is_ok() {}
    }
    eventually("the node has seen both", || match node.log().matches("refused it").count() {
        2 => Ok(()),
        count => Err(count.to_string()),
    });
    assert_eq!(metric(&node, "kv_members"), 1);
    assert!(node.stop("TERM").success(), "{}", node.log());
}
