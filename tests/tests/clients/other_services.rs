//! Scenarios in which an address leads to another HTTP service, which confirms every request.

use std::io::{self, BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::thread;

use kv_tests::NodeProcess;
use serde_json::json;

use super::driver::{Language, Options, PATIENT};

/// The last two have security headers that nodes send, too.
pub(crate) const RESPONSES: [&str; 5] = [
    "200 OK\r\ncontent-type: application/json\r\ncontent-length: 15\r\n\r\n{\"status\":\"ok\"}",
    "204 No Content\r\n\r\n",
    "200 OK\r\ncontent-type: text/event-stream\r\ncontent-length: 7\r\n\r\nid: 1\n\n",
    "200 OK\r\nx-content-type-options: nosniff\r\nx-frame-options: DENY\r\ncontent-length: 6\r\n\r\n<html>",
    "200 OK\r\nx-content-type-options: nosniff\r\nx-frame-options: DENY\r\n\
     cross-origin-resource-policy: same-origin\r\ncontent-length: 6\r\n\r\n<html>",
];

pub(super) fn another_service_is_not_taken_for_a_node(language: Language) {
    let node = NodeProcess::single(&[]);
    assert_eq!(node.get("/health").header("kv-api"), "1");

    for (number, response) in RESPONSES.into_iter().enumerate() {
        let service = start_service(response);
        let misled = language.client_with(&service, Options { timeout_seconds: 0, ..PATIENT });
        misled.fails(&["put", "eventual", "key", "1"], "Unknown no_response");
        misled.fails(&["put", "causal", "key", "1"], "Unknown no_response");
        misled.fails(&["put", "strong", "key", "1"], "Unavailable no_response");
        misled.fails(&["get", "strong", "key"], "Unavailable no_response");
        misled.fails(&["watch", "strong", ""], "Unavailable no_response");

        let key = number.to_string();
        for keyspace in ["eventual", "causal", "strong"] {
            let client = language.client(&format!("{service},{}", node.address));
            client.ok(&["put", keyspace, &key, "1"]);
            assert_eq!(client.ok(&["get", keyspace, &key]), json!(["1"]));
            node.get(&format!("/v1/{keyspace}/keys/{key}")).expect(200);
        }
    }
}

#[test]
#[ignore = "slow"]
fn the_commands_take_no_other_service_for_a_node() {
    let node = NodeProcess::single(&[]);
    for response in RESPONSES {
        let service = start_service(response);
        for command in [&["put", "key", "1"][..], &["delete", "key"], &["get", "key"], &["ready"]] {
            let ended = kv_tests::kv(&[command, &["--addr", &service]].concat());
            assert!(ended.err.contains("is not from a node"), "{ended:?}");
        }

        let both = format!("{service},{}", node.address);
        kv_tests::kv(&["put", "key", &service, "--addr", &both]).ok();
        assert_eq!(node.kv(&["get", "key"]).ok().trim(), service);
    }
}

/// Returns the address of a service that has one response to all requests.
pub(crate) fn start_service(response: &'static str) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            thread::spawn(move || respond(&stream, response));
        }
    });
    address
}

/// The body of a request counts as the beginning of the next head, which does no harm.
fn respond(mut stream: &TcpStream, response: &str) -> io::Result<()> {
    for line in BufReader::new(stream).lines() {
        if line?.is_empty() {
            stream.write_all(format!("HTTP/1.1 {response}").as_bytes())?;
        }
    }
    Ok(())
}
