//! Clients that use up file descriptors, connections or memory. The node keeps running, and other nodes can
//! still connect to it.

use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use kv_tests::cluster::Cluster;
use kv_tests::process::{NodeProcess, eventually};
use tempfile::TempDir;

const MIB: usize = 1 << 20;
/// The maximum size of a value.
const LARGE: usize = 8 * MIB;

/// Starts a node with these environment variables.
fn node(variables: &[(&str, &str)]) -> (TempDir, NodeProcess) {
    let folder = tempfile::tempdir().unwrap();
    let mut node = NodeProcess::new(folder.path(), "n1", &[]);
    for (name, value) in variables {
        node.set(name, value);
    }
    node.start().wait_healthy();
    (folder, node)
}

fn connect(node: &NodeProcess) -> TcpStream {
    let stream = TcpStream::connect(&node.address).unwrap();
    stream.set_read_timeout(Some(Duration::from_secs(20))).unwrap();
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

/// The value of a metric.
fn metric(node: &NodeProcess, name: &str) -> usize {
    let text = node.get("/metrics").is(200).unwrap().text();
    let line = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
    line.and_then(|value| value.parse().ok()).unwrap_or_else(|| panic!("{name} in {text}"))
}

#[test]
#[cfg(target_os = "linux")]
fn without_free_file_descriptors_writes_are_refused() {
    use kv_tests::http::Client;
    use rustix::process::{Pid, Resource, Rlimit, getrlimit, prlimit};

    let (_folder, mut node) = node(&[]);
    // Connect before the limit is lowered, because the node cannot accept connections afterwards.
    let (client, address) = (Client::new(Duration::from_secs(10)), node.address.clone());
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
    assert!(refused.text().contains("nothing was changed"), "{}", refused.text());
    assert!(node.is_running());

    prlimit(id, Resource::Nofile, limit).unwrap();
    eventually("the node accepts writes again", || match put(&path(stored)).status {
        200 => Ok(()),
        status => Err(format!("status {status}")),
    });
    for number in 0..=stored {
        assert_eq!(node.get(&path(number)).is(200).unwrap().body.len(), MIB, "{number}");
    }
    assert!(node.stop("TERM").success());
}

#[test]
fn nodes_can_join_while_clients_use_up_all_connections() {
    let mut cluster = Cluster::start_separately(0);
    let folder = cluster.folder.path();
    let mut first = NodeProcess::new(folder, "n1", &[]);
    first.limit_files(128);
    first.start().wait_healthy();
    let silent: Vec<TcpStream> = (0..100).map(|_| connect(&first)).collect();
    let busy: Vec<TcpStream> = (0..100).map(|_| unfinished(&first, "k", 10)).collect();
    eventually("the node refuses requests", || first.get("/health").is(503));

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
fn the_memory_for_bodies_is_limited() {
    let (_folder, node) = node(&[("KV_BODY_MEMORY", "96")]);
    node.put("/v1/eventual/keys/large", &vec![b'x'; LARGE]).is(200).unwrap();
    let before = node.memory();
    let growth_mib = || node.memory().saturating_sub(before) >> 20;

    let upload = |number| unfinished(&node, &format!("k{number}"), LARGE);
    let mut uploads: Vec<TcpStream> = (0..40).map(upload).collect();
    eventually("most of the memory for bodies is used", || match metric(&node, "kv_body_bytes") {
        used if used > 80 * MIB => Ok(()),
        used => Err(format!("{used} bytes")),
    });
    assert!(growth_mib() < 250, "{} MiB", growth_mib());
    node.put("/items/small", b"{\"value\":1}").is(200).unwrap();
    let error = node.get("/v1/eventual/keys/large").is(503).unwrap().text();
    assert!(error.contains("--body-memory"), "{error}");
    let mut refused = 0;
    for upload in &mut uploads {
        upload.write_all(b"x").unwrap();
        let mut status = [0; 12];
        upload.read_exact(&mut status).unwrap();
        match &status {
            b"HTTP/1.1 200" => {}
            b"HTTP/1.1 503" => refused += 1,
            other => panic!("{}", String::from_utf8_lossy(other)),
        }
    }
    assert!((28..40).contains(&refused), "{refused} of 40");
    drop(uploads);
    eventually("all memory for bodies is free again", || match metric(&node, "kv_body_bytes") {
        0 => Ok(()),
        used => Err(format!("{used} bytes")),
    });

    // Clients that request large values, but read only the beginning of the responses.
    let mut downloads: Vec<TcpStream> = (0..40).map(|_| connect(&node)).collect();
    for download in &mut downloads {
        write!(download, "GET /v1/eventual/keys/large HTTP/1.1\r\nHost: localhost\r\n\r\n")
            .unwrap();
    }
    for download in &mut downloads {
        download.read_exact(&mut [0; 12]).unwrap();
    }
    assert!(metric(&node, "kv_body_bytes") <= 96 * MIB);
    node.get("/items/small").is(200).unwrap();
    drop(downloads);
    eventually("the node serves large values again", || {
        node.get("/v1/eventual/keys/large").is(200)
    });
}

#[test]
fn idle_connections_are_closed() {
    let (_folder, node) = node(&[("KV_IDLE_TIMEOUT", "1")]);
    node.put("/v1/eventual/keys/large", &vec![b'x'; LARGE]).is(200).unwrap();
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
    eventually("all idle connections are closed", || match metric(&node, "kv_connections_open") {
        1 => Ok(()),
        open => Err(format!("{open} connections")),
    });
    assert!(read_until_closed(download).len() < 4 * LARGE);
}
