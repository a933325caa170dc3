//! Clients that use up file descriptors, connections or memory. The node keeps running, and other nodes can
//! still connect to it.

#[cfg(target_os = "linux")]
mod attacker;
#[cfg(target_os = "linux")]
mod bodies;
#[cfg(target_os = "linux")]
mod http2;
#[cfg(target_os = "linux")]
mod large;
#[cfg(target_os = "linux")]
mod lasting;
#[cfg(target_os = "linux")]
pub(crate) mod memory;
#[cfg(target_os = "linux")]
mod outsiders;
#[cfg(target_os = "linux")]
mod reads;
#[cfg(target_os = "linux")]
mod sockets;

use std::io::{BufRead, BufReader, ErrorKind, Read, Write};
use std::net::{Shutdown, TcpStream};
use std::time::Duration;

use kv_tests::{
    Cluster, HttpClient, NodeProcess, TIMEOUT, assert_contains, call_within, eventually, wait_for,
    wait_until,
};

const MIB: usize = 1 << 20;
/// The maximum size of a value.
const LARGE: usize = 8 * MIB;

fn connect(node: &NodeProcess) -> TcpStream {
    let stream = TcpStream::connect(&node.address).unwrap();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    stream
}

/// Sends a request without the last byte of its body.
fn unfinished(node: &NodeProcess, key: &str, bytes: usize) -> TcpStream {
    let mut stream = connect(node);
    let path = format!("/v1/eventual/keys/{key}");
    write!(stream, "PUT {path} HTTP/1.1\r\nHost: localhost\r\nContent-Length: {bytes}\r\n\r\n")
        .unwrap();
    // The node may refuse the request early. The caller checks the response.
    let _ = stream.write_all(&vec![b'x'; bytes - 1]);
    stream
}

/// Reads everything that the node sends until it closes the connection.
fn read_until_closed(mut stream: TcpStream) -> Vec<u8> {
    let mut bytes = Vec::new();
    match stream.read_to_end(&mut bytes) {
        Err(error) if error.kind() != ErrorKind::ConnectionReset => panic!("{error}"),
        _ => bytes,
    }
}

/// Reads the status line and the headers of an answer.
#[cfg(target_os = "linux")]
fn read_head(stream: &mut TcpStream) -> String {
    let mut head = Vec::new();
    let mut byte = [0];
    while !head.ends_with(b"\r\n\r\n") {
        stream.read_exact(&mut byte).unwrap();
        head.extend(byte);
    }
    String::from_utf8(head).unwrap()
}

/// The value of a metric.
fn metric(node: &NodeProcess, name: &str) -> usize {
    // A test build on a busy machine can take many seconds to work off an attack.
    let text = call_within(TIMEOUT, "GET", &node.url("/metrics"), &[], None).expect(200).text();
    let line = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
    line.and_then(|value| value.parse().ok()).unwrap_or_else(|| panic!("{name} in {text}"))
}

/// How often a limit was reached.
fn refusals(node: &NodeProcess, cause: &str) -> usize {
    metric(node, &format!("kv_requests_refused_total{{cause=\"{cause}\"}}"))
}

fn wait_for_refusals(node: &NodeProcess, cause: &str, least: usize) {
    wait_until(cause, || refusals(node, cause), |&count| count >= least);
}

#[test]
#[cfg(target_os = "linux")]
#[ignore = "depends on real time limits"]
fn without_free_file_descriptors_writes_are_refused() {
    use rustix::process::{Pid, Resource, Rlimit, getrlimit, prlimit};

    let mut node = NodeProcess::single(&[]);
    // Connect before the limit is lowered, because the node cannot accept connections afterwards.
    let client = HttpClient::new(Duration::from_secs(10));
    let address = node.address.clone();
    let value = "x".repeat(MIB);
    let put = |path: &str| {
        client.call("PUT", &format!("http://{address}{path}"), &[], Some(value.as_bytes()))
    };
    let path = |number| format!("/v1/eventual/keys/k{number}");
    assert_eq!(put(&path(0)).status, 200);

    let id = Pid::from_raw(node.id().try_into().unwrap());
    let limit = getrlimit(Resource::Nofile);
    prlimit(id, Resource::Nofile, Rlimit { current: Some(3), ..limit }).unwrap();
    let mut stored = 1;
    let refused = loop {
        let answer = put(&path(stored));
        if answer.status != 200 {
            break answer;
        }
        stored += 1;
        assert!(stored < 100, "a log segment cannot contain so many values");
    };
    assert_eq!(refused.status, 503, "{}", refused.text());
    assert_contains(&refused.text(), "nothing was changed");
    assert!(node.is_running());

    prlimit(id, Resource::Nofile, limit).unwrap();
    wait_for("the node accepts writes again", 200, || put(&path(stored)).status);
    for number in 0..=stored {
        assert_eq!(node.get(&path(number)).expect(200).body.len(), MIB, "{number}");
    }
    assert!(node.stop().success());
}

#[test]
#[ignore = "depends on real time limits"]
fn nodes_can_join_while_clients_use_up_all_connections() {
    let mut cluster = Cluster::start_separately(0);
    let folder = cluster.folder.path();
    let mut first = NodeProcess::new(folder, "n1", &[]);
    first.limit_files(128);
    first.start().wait_healthy();
    let silent: Vec<TcpStream> = (0..100).map(|_| connect(&first)).collect();
    let busy: Vec<TcpStream> = (0..100).map(|_| unfinished(&first, "k", 10)).collect();
    eventually("the node refuses requests", || first.get("/items/k").is(503));
    first.get("/health?serializable=true").expect(200);

    let second = NodeProcess::new(folder, "n2", &["--join", &first.address]);
    cluster.nodes = vec![first, second];
    cluster.nodes[1].start().wait_healthy();
    // Both nodes store every key, which fills several log segments.
    let value = vec![b'x'; MIB];
    for number in 0..40 {
        let path = format!("/v1/eventual/keys/k{number}?w=2");
        eventually("both nodes store the value", || cluster.nodes[1].put(&path, &value).is(200));
    }
    assert!(cluster.nodes[0].is_running());
    drop((silent, busy));
    eventually("the node serves clients again", || cluster.nodes[0].get("/items/k39").is(200));
}

#[test]
fn a_body_that_is_too_large_gets_its_answer_while_it_is_sent() {
    let node = NodeProcess::single(&[]);
    let mut stream = connect(&node);
    let head = "PUT /v1/eventual/keys/k HTTP/1.1\r\nHost: localhost\r\nTransfer-Encoding: chunked\r\nExpect: 100-continue\r\nConnection: close\r\n\r\n";
    stream.write_all(head.as_bytes()).unwrap();
    let mut go_ahead = [0; 25];
    stream.read_exact(&mut go_ahead).unwrap();
    assert_eq!(&go_ahead, b"HTTP/1.1 100 Continue\r\n\r\n");
    let chunk = format!("{MIB:x}\r\n{}\r\n", "x".repeat(MIB));
    for _ in 0..40 {
        stream.write_all(chunk.as_bytes()).expect("the node reads on");
    }
    stream.write_all(b"0\r\n\r\n").unwrap();
    assert!(read_until_closed(stream).starts_with(b"HTTP/1.1 413"));
}

#[test]
fn headers_are_small() {
    let node = NodeProcess::single(&[]);
    let mut stream = connect(&node);
    // The node closes the connection before all of it is sent.
    let _ = write!(stream, "GET /health HTTP/1.1\r\nHost: localhost\r\nX: {}", "x".repeat(400_000));
    wait_for_refusals(&node, "headers", 1);
}

#[test]
#[ignore = "depends on real time limits"]
fn a_body_that_trickles_in_is_given_up() {
    let node = NodeProcess::single(&["--idle-timeout=1"]);
    let mut stream = connect(&node);
    write!(stream, "PUT /items/k HTTP/1.1\r\nHost: localhost\r\nContent-Length: 60000\r\n\r\n")
        .unwrap();
    eventually("the node gives up", || {
        // The node closes the connection in the end.
        let _ = stream.write_all(b" ");
        (refusals(&node, "slow_upload") == 1).then_some(()).ok_or_else(String::new)
    });
    assert_contains(&node.log(), "arrives too slowly");
}

#[test]
#[ignore = "a rare fault"]
fn a_watch_ends_when_its_client_leaves_in_the_middle_of_the_body() {
    let node = NodeProcess::single(&[]);
    let mut watcher = connect(&node);
    let head = "GET /v1/strong/watch HTTP/1.1\r\nHost: localhost\r\nContent-Length: 2";
    write!(watcher, "{head}\r\n\r\n[").unwrap();
    watcher.peek(&mut [0]).unwrap();
    // The node can still write, so only reading tells it that the client has left.
    watcher.shutdown(Shutdown::Write).unwrap();
    wait_for("only this request is open", 1, || metric(&node, "kv_connections_busy"));
}

#[test]
#[ignore = "depends on real time limits"]
fn a_watcher_that_does_not_read_is_ended_and_can_resume() {
    let node = NodeProcess::single(&["--idle-timeout=1"]);
    let mut watcher = connect(&node);
    write!(watcher, "GET /v1/strong/watch HTTP/1.0\r\n\r\n").unwrap();
    watcher.peek(&mut [0]).unwrap();
    let value = vec![b'x'; MIB];
    for number in 0..12 {
        node.put(&format!("/v1/strong/keys/k{number}"), &value).expect(200);
    }
    wait_for_refusals(&node, "slow_download", 1);
    assert_eq!(metric(&node, "kv_body_bytes"), 0);
    let text = String::from_utf8(read_until_closed(watcher)).unwrap();
    let (complete, _) = text.rsplit_once("\n\n").unwrap();
    let last = complete.lines().rev().find_map(|line| line.strip_prefix("id: ")).unwrap();
    let next = format!("\"key\":\"k{}\"", complete.matches("\"key\":").count());
    let mut resumed = connect(&node);
    write!(resumed, "GET /v1/strong/watch?after={last} HTTP/1.0\r\n\r\n").unwrap();
    let mut lines = BufReader::new(resumed).lines().map(Result::unwrap);
    assert!(lines.find(|line| line.starts_with("data: ")).unwrap().contains(&next), "{next}");
}

#[test]
#[ignore = "depends on real time limits"]
fn idle_connections_are_closed() {
    let node = NodeProcess::single(&["--idle-timeout=1"]);
    node.put_large("/v1/eventual/keys/large", &vec![b'x'; LARGE]).expect(200);
    let silent = connect(&node);
    let mut half = connect(&node);
    half.write_all(b"GET /health HTTP/1.1\r\nHost: localhost").unwrap();
    let mut handshake = connect(&node);
    handshake.write_all(&[22, 3, 1, 2, 0, 1]).unwrap();
    let upload = unfinished(&node, "k", 100);
    let mut download = connect(&node);
    let get = "GET /v1/eventual/keys/large HTTP/1.1\r\nHost: localhost\r\n\r\n";
    download.write_all(get.repeat(4).as_bytes()).unwrap();

    assert!(read_until_closed(silent).is_empty());
    assert!(read_until_closed(half).is_empty());
    assert!(
        read_until_closed(handshake).len() <= 7,
        "an incomplete TLS handshake gets at most an alert"
    );
    let response = String::from_utf8(read_until_closed(upload)).unwrap();
    assert!(
        response.starts_with("HTTP/1.1 408") && response.contains("nothing was changed"),
        "{response}"
    );
    wait_for("all idle connections are closed", 1, || metric(&node, "kv_connections_open"));
    assert!(read_until_closed(download).len() < 4 * LARGE);
}

#[test]
#[ignore = "depends on real time limits"]
fn a_refused_request_is_not_logged_as_a_slow_one() {
    let node = NodeProcess::single(&["--idle-timeout=2"]);
    let mut stream = connect(&node);
    let mut answer = String::new();
    stream.write_all(b"GET /v1/status HTTP/1.1\r\nHost: rebound.example\r\n\r\n").unwrap();
    stream.read_to_string(&mut answer).unwrap();
    assert_contains(&answer, "403");
    assert_eq!(refusals(&node, "slow_upload"), 0);
}
