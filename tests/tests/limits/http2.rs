//! Clients that leave streams of HTTP/2 and gRPC open, while their connections keep working.

use std::io::{Read, Write};
use std::net::TcpStream;

use kv_tests::http::call;
use kv_tests::process::{NodeProcess, eventually};

use super::attacker::{self, DATA, HEADERS, RESET, frame, preface};
use super::memory::BUDGET;
use super::outsiders::secured;
use super::{metric, node, read_head, read_until_closed, refusals};

/// The flags of a frame.
const END_STREAM: u8 = 1;
const END_HEADERS: u8 = 4;

/// Sends reads on one connection, and lets the node send `window` bytes of each answer. Returns when all have begun,
/// with the number of answers that wait for the client.
fn unread(node: &NodeProcess, host: &str, path: &str, count: u32, window: u8) -> (TcpStream, u32) {
    let mut headers = Vec::new();
    for (name, value) in
        [(":method", "GET"), (":scheme", "http"), (":authority", host), (":path", path)]
    {
        headers.extend(
            [&[0, name.len() as u8], name.as_bytes(), &[value.len() as u8], value.as_bytes()]
                .concat(),
        );
    }
    let request = |number| frame(HEADERS, END_HEADERS | END_STREAM, 2 * number + 1, &headers);
    let mut stream = attacker::connect(node);
    stream.write_all(&[preface(window), (0..count).flat_map(request).collect()].concat()).unwrap();
    let (mut answered, mut waiting) = (0, 0);
    while answered < count {
        let mut head = [0; 9];
        stream.read_exact(&mut head).expect("the node answers");
        let length = u32::from_be_bytes([0, head[0], head[1], head[2]]);
        stream.read_exact(&mut vec![0; length as usize]).unwrap();
        assert!(head[3] != RESET && (head[3] != DATA || window > 0));
        answered += u32::from(head[3] == HEADERS);
        waiting += u32::from(head[3] == HEADERS && head[4] & END_STREAM == 0);
    }
    (stream, waiting)
}

#[test]
fn unread_refusals_lock_nobody_out() {
    let (_folder, node, bearer) = secured();
    for path in ["/v1/status", "/ws/peer"] {
        // These are more than the node may have open.
        let _held: Vec<_> = (0..220).map(|_| unread(&node, "localhost", path, 1, 0)).collect();
        let url = node.url("/v1/strong/keys/k");
        call("GET", &url, &[("authorization", &bearer)], None).is(404).unwrap();
    }
}

#[test]
fn an_unread_answer_loses_its_connection_and_its_slot() {
    let (_folder, node) = node(&[("KV_IDLE_TIMEOUT", "1")]);
    node.put("/v1/eventual/keys/long", &[b'x'; 100_000]).is(200).unwrap();
    node.put("/v1/eventual/keys/short", b"value").is(200).unwrap();
    let streams = [("long", 0), ("short", 0), ("short", 1)].map(|(key, window)| {
        unread(&node, "localhost", &format!("/v1/eventual/keys/{key}"), 1, window).0
    });
    streams.into_iter().for_each(|stream| drop(read_until_closed(stream)));
    assert_eq!(refusals(&node, "slow_download"), 3);
    eventually("the connections are gone", || match metric(&node, "kv_connections_open") {
        1 => Ok(()),
        open => Err(format!("{open} connections")),
    });
}

#[test]
fn a_connection_holds_only_a_few_unread_refusals() {
    let (_folder, node) = node(&[("KV_MAX_CONNECTIONS", "64")]);
    assert_eq!(unread(&node, "unknown.example", "/v1/status", 100, 0).1, 4);
    // A client has 24 slots. This path has its own format for errors, which must count as well.
    let (_held, waiting) = unread(&node, "localhost", "/v0/unknown", 100, 0);
    assert_eq!(waiting, 24 + 4);
}

#[test]
fn refusals_repeat_only_a_little_of_the_request() {
    let (_folder, node) = node(&[]);
    let long = "a".repeat(30_000);
    for (request, expected) in [
        (format!("GET / HTTP/1.0\r\nHost: {long}"), "is not a known name"),
        (format!("GET /{long} HTTP/1.0"), "lists all paths"),
        (format!("GET /v0/{long} HTTP/1.0"), "lists all paths"),
        (format!("GET /v1/strong/keys?{long}=1 HTTP/1.0"), "invalid_option"),
        (format!("POST /a.{long} HTTP/1.0\r\nContent-Type: application/grpc"), "grpc-status: 12"),
    ] {
        let mut stream = attacker::connect(&node);
        stream.write_all(format!("{request}\r\n\r\n").as_bytes()).unwrap();
        let answer = String::from_utf8(read_until_closed(stream)).unwrap();
        assert!(answer.len() < 3_000 && answer.contains(expected), "{answer}");
    }
    assert!(node.log().lines().all(|line| line.len() < 3_000));
}

#[test]
fn a_stream_in_both_directions_keeps_the_room_of_its_body_and_takes_only_small_messages() {
    let (_folder, node) = node(&[BUDGET]);
    let head = "POST /grpc.reflection.v1.ServerReflection/ServerReflectionInfo HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/grpc\r\n";
    let list_services = b"\0\0\0\0\x02\x3a\0";
    let mut stream = attacker::connect(&node);
    write!(stream, "{head}Content-Length: 100000\r\n\r\n").unwrap();
    stream.write_all(list_services).unwrap();
    read_head(&mut stream);
    stream.peek(&mut [0]).unwrap();
    assert_eq!(metric(&node, "kv_body_bytes"), 300_000);

    // Only the length of the next message is sent.
    stream.write_all(b"\0\0\x01\0\0").unwrap();
    eventually("the stream has ended", || match metric(&node, "kv_body_bytes") {
        0 => Ok(()),
        bytes => Err(format!("{bytes} bytes")),
    });
    assert_eq!(refusals(&node, "slow_upload"), 0);
}
