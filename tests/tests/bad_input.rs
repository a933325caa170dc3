//! Invalid input of every kind gets an error that says what to do, and never crashes a node or loses data.

use std::collections::BTreeMap;
use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::time::Duration;

use kv_core::model::id::{BootCount, Incarnation, MessageId, NodeId};
use kv_core::model::message::eventual::EventualMessage;
use kv_core::model::message::{Envelope, Hello, Message};
use kv_core::model::release::ClusterVersion;
use kv_core::model::release::Release;
use kv_core::model::ring::Placement;
use kv_core::primitives::codec::encode_frame;
use kv_native::local::Signal;
use kv_tests::{
    Cluster, NodeProcess, assert_contains, eventually, send_signal, wait_for_text, wait_until,
};
use tungstenite::Message as Frame;

use crate::items;

#[test]
fn invalid_keyspaces_keys_and_values_are_refused() {
    let node = &NodeProcess::single(&[]);
    for path in ["/v1/nowhere/keys/k", "/v1/nowhere/keys?limit=5"] {
        let error = node.get(path).expect(404).json()["error"].to_string();
        assert!(error.contains("nowhere") && error.contains("eventual"), "{error}");
    }
    let long = "k".repeat(1_025);
    for path in [format!("/v1/eventual/keys/{long}"), format!("/items/{long}")] {
        let error = node.put(&path, b"{\"value\":1}").expect(400).text();
        assert!(error.contains("1024") || error.contains("1,024"), "{error}");
        node.get(&path).expect(400);
    }
    node.put(&format!("/items/{}", &long[1..]), b"{\"value\":1}").expect(200);
    node.put("/v1/eventual/keys/", b"v").expect(400);
    node.get("/v1/eventual/keys/").expect(400);

    // The client gets the response even though it has sent the whole body.
    let large = vec![b'x'; (8 << 20) + 1];
    node.put("/v1/eventual/keys/large", &large).says(413, "value_bytes_max (8388608 bytes)");
    node.put_large("/v1/eventual/keys/large", &large[1..]).expect(200);
    assert_eq!(node.get("/v1/eventual/keys/large").body.len(), 8 << 20);

    node.put("/config", b"{\"value_bytes_max\": 10}").expect(200);
    node.put("/v1/eventual/keys/k", b"0123456789").expect(200);
    node.put("/v1/eventual/keys/k", b"0123456789a").expect(413);
    node.put("/items/k", b"{\"value\":\"01234567\"}").expect(200);
    node.put("/items/k", b"{\"value\":\"012345678\"}").says(413, "value_bytes_max (10 bytes)");
    let wrong = node.call("POST", "/v1/eventual/keys/k", &[], b"v").expect(405);
    assert_contains(wrong.header("allow"), "PUT");
}

#[test]
fn invalid_options_and_folders_stop_the_start_with_advice() {
    let mut cluster = Cluster::start_separately(1);
    let folder = cluster.folder.path().to_owned();
    let fails = |node: &mut NodeProcess, code: i32, expected: &[&str]| {
        let error = node.fails_to_start().message(code);
        assert!(!error.contains("panicked") && !error.contains("backtrace"), "{error}");
        for text in expected {
            assert_contains(&error, text);
        }
    };
    let taken = cluster.nodes[0].address.clone();
    let at = |name: &str, arguments: &[&str]| NodeProcess::at(&folder, name, "", arguments);
    fails(&mut at("n2", &["--listen", &taken]), 1, &["stop the program using it", "--listen"]);
    fails(&mut at("n2", &["--listen", "203.0.113.1:7101"]), 1, &["not an address of this machine"]);

    let mut same_folder = NodeProcess::new(&folder, "n1", &[]);
    fails(&mut same_folder, 1, &["in use by another kv process", "--data"]);
    fs::write(folder.join("file"), "").unwrap();
    let mut unwritable = NodeProcess::new(&folder, "file/n2", &["--name", "n2"]);
    fails(&mut unwritable, 2, &["cannot be used multiple times"]);
    let mut unwritable = NodeProcess::new(&folder.join("file"), "n2", &[]);
    fails(&mut unwritable, 1, &["cannot be used", "choose another with --data"]);

    assert!(cluster.nodes[0].stop().success());
    let data = cluster.nodes[0].data.display().to_string();
    fs::rename(&data, folder.join("n9")).unwrap();
    fails(
        &mut NodeProcess::new(&folder, "n9", &[]),
        1,
        &["belongs to node n1", "nothing was changed"],
    );

    fails(&mut at("n2", &["--cluster", "n1@127.0.0.1:1"]), 2, &["add n2@HOST:PORT"]);
    fails(&mut at("n2", &["--listen", "7101"]), 2, &["write HOST:PORT"]);
    fails(&mut at("n2", &["--join", "a:1", "--restore", "b"]), 2, &["cannot be used with"]);
    fails(&mut at("n2", &["--log", "=="]), 2, &["error, warn, info, debug or trace"]);
    fails(&mut at("-n2", &[]), 2, &[]);
}

fn put(node: &NodeProcess, key: &str) {
    items::put(node, key, format!("of {key}")).expect(200);
}

fn serves(node: &NodeProcess, key: &str) {
    items::serves(node, key, &format!("of {key}"));
}

/// The contents of all files in a data folder, except for the lock file.
fn content(folder: &Path) -> BTreeMap<String, Vec<u8>> {
    let entries = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap());
    let files = entries.filter(|entry| entry.file_name() != "lock" && entry.path().is_file());
    files
        .map(|entry| (entry.file_name().into_string().unwrap(), fs::read(entry.path()).unwrap()))
        .collect()
}

/// The path and the contents of the latest log segment, without the unused space at its end.
fn last_log(folder: &Path) -> (std::path::PathBuf, Vec<u8>) {
    let mut files = content(folder);
    files.retain(|name, _| name.ends_with(".log"));
    let (name, mut bytes) = files.pop_last().unwrap();
    bytes.truncate(bytes.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1));
    (folder.join(name), bytes)
}

#[test]
#[ignore = "slow"]
fn a_node_with_a_damaged_log_keeps_its_files_and_copies_the_data() {
    let mut cluster = Cluster::start(3);
    for number in 0..40 {
        put(&cluster.nodes[number % 3], &format!("k{number}"));
    }
    assert!(cluster.nodes[2].stop().success());
    let data = cluster.nodes[2].data.clone();
    let (path, mut bytes) = last_log(&data);
    let middle = bytes.len() / 2;
    bytes[middle] ^= 0x40;
    fs::write(&path, &bytes).unwrap();
    let mut before = content(&data);
    cluster.nodes[2].start().wait_healthy();
    let log = cluster.nodes[2].log();
    let kept = content(&data.join("outdated-1"));
    assert!(log.contains("of the log is damaged at offset"), "{log}");
    before.retain(|name, _| [".log", ".sst", ".root"].iter().any(|suffix| name.ends_with(suffix)));
    assert!(
        before.iter().all(|(name, bytes)| kept.get(name) == Some(bytes)),
        "the old files have changed"
    );
    cluster.wait_settled(3);
    for number in 0..40 {
        serves(&cluster.nodes[2], &format!("k{number}"));
    }
    // The node has its own copies: it serves all keys without the others.
    cluster.nodes[0].kill();
    cluster.nodes[1].kill();
    for number in 0..40 {
        let path = format!("/v1/eventual/keys/k{number}?r=1");
        let node = &cluster.nodes[2];
        let value = eventually(&format!("k{number} is served"), || node.get(&path).is(200));
        assert_eq!(value.text(), format!("\"of k{number}\""));
    }
}

#[test]
#[ignore = "slow"]
fn an_incomplete_record_at_the_end_of_the_log_is_removed() {
    let mut cluster = Cluster::start(3);
    for number in 0..10 {
        put(&cluster.nodes[0], &format!("k{number}"));
    }
    cluster.nodes[1].kill();
    let (path, mut bytes) = last_log(&cluster.nodes[1].data);
    // The last record may end in zeros.
    bytes.extend([[0; 77], [0x5a; 77]].concat());
    fs::write(&path, &bytes).unwrap();
    cluster.nodes[1].start().wait_healthy();
    assert_contains(&cluster.nodes[1].log(), "a crash left incomplete");
    serves(&cluster.nodes[1], "k9");

    cluster.nodes[1].kill();
    let (path, bytes) = last_log(&cluster.nodes[1].data);
    // A crash does not make the file shorter, so the node begins anew.
    fs::write(&path, &bytes[..bytes.len() - 3]).unwrap();
    cluster.nodes[1].start().wait_healthy();
    for number in 0..10 {
        serves(&cluster.nodes[1], &format!("k{number}"));
    }
}

/// The first message on a link: it identifies the node and its process.
fn hello(name: &str) -> (Hello, (u64, u64)) {
    let hello = Hello {
        node: NodeId::of_name(name),
        name: name.into(),
        address: "127.0.0.1:1".into(),
        incarnation: Incarnation(1),
        boot: BootCount(1),
        cluster: None,
        placement: Placement::default(),
        release: Release::default(),
        version: ClusterVersion::NEWEST,
    };
    (hello, (1, 1))
}

/// Sends frames to `/ws/peer` and waits until the node closes the connection.
fn is_closed_after(node: &NodeProcess, frames: Vec<Frame>) {
    let stream = TcpStream::connect(&node.address).unwrap();
    stream.set_read_timeout(Some(Duration::from_secs(20))).unwrap();
    let url = format!("ws://{}/ws/peer", node.address);
    let (mut socket, _) = tungstenite::client(url, stream).unwrap();
    for frame in frames {
        // The node may close the connection before it has read everything.
        let _ = socket.send(frame);
    }
    loop {
        match socket.read() {
            Ok(_) => {}
            Err(tungstenite::Error::Io(error))
                if error.kind() == std::io::ErrorKind::WouldBlock =>
            {
                panic!("the connection is still open")
            }
            Err(_) => return,
        }
    }
}

#[test]
#[ignore = "slow"]
fn invalid_messages_from_a_peer_only_close_its_connection() {
    let mut cluster = Cluster::start(3);
    put(&cluster.nodes[0], "foo");
    let node = &cluster.nodes[0];
    let binary = |bytes: Vec<u8>| Frame::Binary(bytes.into());
    let hello_frame = || binary(encode_frame(&hello("outsider")));
    let with_another_sender = Envelope {
        id: MessageId(1),
        cluster: None,
        from: NodeId::of_name("n2"),
        incarnation: Incarnation(1),
        to: NodeId::of_name("n1"),
        message: Message::Eventual(EventualMessage::HandedOff { correlation: 1 }),
    };
    let mut other_version = encode_frame(&hello("outsider"));
    other_version[0] = 99;
    let complete = encode_frame(&hello("outsider"));
    let mut too_old = hello("outsider");
    too_old.0.release.newest = ClusterVersion::OLDEST;
    let invalid = [
        vec![binary(encode_frame(&too_old))],
        vec![Frame::Text("hello".into())],
        vec![binary((0..=255).collect())],
        vec![binary(Vec::new())],
        vec![binary(complete[..complete.len() - 3].to_vec())],
        vec![binary(other_version)],
        vec![binary(encode_frame(&hello("n1")))],
        vec![hello_frame(), binary(vec![0xff; 1_000])],
        vec![hello_frame(), Frame::Text("and now?".into())],
        vec![hello_frame(), binary(encode_frame(&with_another_sender))],
        vec![hello_frame(), binary(vec![1; 73 << 20])],
    ];
    let count = invalid.len();
    for frames in invalid {
        is_closed_after(node, frames);
        serves(node, "foo");
    }
    let line = format!("kv_nonsense_total {count}");
    wait_for_text(&line, || node.fetch("/metrics").text());
    let log = node.log();
    for text in [
        "protocol version 99",
        "give each node a --name",
        "it sent a text frame",
        "another node",
        "the release of outsider is too old",
    ] {
        assert_contains(&log, text);
    }
    assert!(!log.contains("panicked"), "{log}");

    // Bytes that are not HTTP.
    let mut raw = TcpStream::connect(&node.address).unwrap();
    raw.write_all(&[0x16, 0x03, 0x01, 0, 0xff, 0, 0, 0xff]).unwrap();
    raw.write_all(b"\r\n\r\n").unwrap();
    raw.set_read_timeout(Some(Duration::from_secs(5))).unwrap();
    let _ = raw.read_to_end(&mut Vec::new());

    // A silent client delays neither other clients nor the stop of the node.
    let _silent = TcpStream::connect(&node.address).unwrap();
    put(node, "bar");
    serves(&cluster.nodes[1], "bar");
    assert!(cluster.nodes[0].stop().success());
    send_signal(cluster.nodes[1].id(), Signal::INT);
    assert!(cluster.nodes[1].wait_exit().success());
}

#[test]
#[cfg(target_os = "linux")]
#[ignore = "slow"]
fn ten_thousand_connections_do_not_stop_a_node() {
    use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

    const COUNT: usize = 10_000;
    let limit = getrlimit(Resource::Nofile);
    setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit }).unwrap();
    let node = &NodeProcess::single(&[]);
    put(node, "before");
    let open_files = || fs::read_dir(format!("/proc/{}/fd", node.id())).unwrap().count();
    let bytes = node.memory();
    let files = open_files();

    let mut open: Vec<TcpStream> =
        (0..COUNT).map(|_| TcpStream::connect(&node.address).unwrap()).collect();
    // Each sends half a request, so that the node must accept all of them.
    for connection in &mut open {
        connection.write_all(b"GET /health HTTP/1.1\r\nHost: localhos").unwrap();
    }
    // The connection of the last request above may have been closed, so allow for one less.
    wait_until("all connections are accepted", || open_files() + 1, |&now| files + COUNT <= now);
    put(node, "meanwhile");
    serves(node, "before");
    let grown = node.memory().saturating_sub(bytes);
    assert!(grown < 300 << 20, "the memory has grown by {grown} bytes");

    let last = open.last_mut().unwrap();
    last.write_all(b"t\r\nConnection: close\r\n\r\n").unwrap();
    let mut answer = String::new();
    last.read_to_string(&mut answer).unwrap();
    assert!(answer.starts_with("HTTP/1.1 200"), "{answer}");
    drop(open);
    wait_until("all connections are closed", open_files, |&now| now < files + 100);
    serves(node, "meanwhile");
}
