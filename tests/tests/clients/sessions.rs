//! Scenarios in which the sessions that a client opens by itself must not get in its user's way.

use std::io::{BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::mpsc;
use std::thread;

use kv_tests::NodeProcess;
use serde_json::json;

use super::driver::Language;
use crate::cli::lost_responses::Relay;
use crate::cli::scripted_node::OK;

pub(super) fn a_transaction_returns_large_values_although_its_response_is_lost(language: Language) {
    let node = NodeProcess::single(&[]);
    for bytes in [9_000, 1 << 20] {
        let relay = Relay::start(&node.address, "POST /v1/strong/transaction");
        let client = language.client(&format!("{},{}", relay.address, node.address));
        let value = "x".repeat(bytes);
        let target = format!("to{bytes}");
        client.ok(&["put", "strong", "from", &value]);

        // Carried out a second time, the transaction would take its other branch.
        let moved = client.ok(&["move", "from", &value, &target]);
        assert!(moved == json!([true, [[target, [value]]]]), "{bytes} bytes: {}", moved[0]);
        assert_eq!(relay.lost(), 1);
    }
}

pub(super) fn short_lived_clients_do_not_use_up_the_sessions(language: Language) {
    let node = NodeProcess::single(&[]);
    let earlier = language.client(&node.address);
    earlier.ok(&["put", "strong", "earlier", "1"]);

    // A shard keeps 10,000 sessions.
    let open_many = || {
        for _ in 0..320 {
            node.post("/v1/strong/sessions", b"").expect(200);
        }
    };
    thread::scope(|scope| {
        for _ in 0..32 {
            scope.spawn(open_many);
        }
    });

    language.client(&node.address).ok(&["put", "strong", "later", "1"]);
    earlier.ok(&["put", "strong", "earlier", "2"]);
    let stored = earlier.ok(&["scan", "strong", ""]);
    assert_eq!(stored, json!([["earlier", ["2"]], ["later", ["1"]]]));
}

pub(super) fn a_session_is_not_used_close_to_its_end(language: Language) {
    for (idle_ms, expected) in [(600_000, 1), (0, 3)] {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let (sender, requests) = mpsc::channel();
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                confirm(&stream, idle_ms, &sender);
            }
        });

        let client = language.client(&address);
        for _ in 0..3 {
            client.ok(&["put", "strong", "k", ""]);
        }
        let opened = requests.try_iter().filter(|line| line.contains("/v1/strong/sessions"));
        assert_eq!(opened.count(), expected, "sessions that end after {idle_ms} ms");
    }
}

/// Plays a node whose sessions end after `idle_ms`. Reports the first line of a request without a body, and confirms it.
fn confirm(mut stream: &TcpStream, idle_ms: u64, requests: &mpsc::Sender<String>) {
    let lines = BufReader::new(stream).lines().map_while(Result::ok);
    let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
    let Some(first_line) = head.into_iter().next() else { return };
    requests.send(first_line).unwrap();

    let body = json!({ "session": "1", "idle_ms": idle_ms, "revision": 2 }).to_string();
    write!(stream, "{OK}content-length: {}\r\n\r\n{body}", body.len()).unwrap();
}
