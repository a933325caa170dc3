//! Rolling restarts and replacements, under load on all keyspaces. No request to a ready node may fail.

use std::io::{BufRead, BufReader, Write};
use std::net::{Shutdown, TcpListener};
use std::process::{Command, Stdio};
use std::sync::RwLock;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::thread;
use std::time::{Duration, Instant};

use kv_core::model::id::NodeId;
use kv_tests::procedure::assert_clean;
use kv_tests::{
    Cluster, Execute, HttpClient, NodeProcess, StopOnDrop, command, eventually, free_address,
    kv_path, wait_for_text, while_progressing,
};
use tungstenite::Message as Frame;

use crate::clients::addresses;
use crate::test_or_soak;

#[test]
#[ignore = "slow"]
fn a_rolling_restart_fails_no_request() {
    for &size in test_or_soak(&[3][..], &[3, 9, 16]) {
        for_each_node(size, |cluster, balancer, index| balancer.restart(&mut cluster.nodes[index]));
    }
}

#[test]
#[ignore = "slow"]
fn a_rolling_replacement_fails_no_request_and_keeps_all_copies() {
    for &size in test_or_soak(&[3][..], &[3, 9, 16]) {
        for_each_node(size, |cluster, balancer, index| {
            let name = format!("n{}", size + index + 1);
            let through = cluster.nodes[index].address.clone();
            let mut new = NodeProcess::new(cluster.folder.path(), &name, &["--join", &through]);
            balancer.add(new.start());
            let old = &mut cluster.nodes[index];
            balancer.remove(old);
            let replace = ["members", "replace", &old.name, &name, "--addr", &new.address];
            command(&replace).run().ok();
            old.kill();
            assert_eq!(new.status().causal.unwrap().shards[0].len(), size);
            cluster.nodes[index] = new;
        });
    }
}

/// The loop runs with a fake `ssh`, which names the member to the test, and waits until the test has restarted it.
#[test]
#[ignore = "slow"]
fn the_loop_of_the_manual_restarts_each_member() {
    let mut blocks = include_str!("../../docs/monitoring.md").split("```");
    let block = blocks.find(|block| block.starts_with("\nfor member")).unwrap();
    let functions = r#"kv() { "$KV" "$@" >/dev/null; }; ssh() { echo "$1"; read -r _; }"#;
    let mut cluster = Cluster::start(3);
    let mut shell = Command::new("sh");
    shell.args(["-c", &(functions.to_owned() + &block.replace("a b c", "n1 n2 n3"))]);
    shell.env("KV", kv_path()).env("KV_ADDR", addresses(&cluster));
    let mut shell = shell.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    let mut names = BufReader::new(shell.stdout.take().unwrap()).lines();
    for node in &mut cluster.nodes {
        assert_eq!(names.next().expect("the loop goes on").unwrap(), node.name);
        assert!(node.stop().success());
        node.start();
        writeln!(shell.stdin.as_mut().unwrap()).unwrap();
    }
    assert!(shell.wait().unwrap().success());
    assert_clean(&mut cluster.nodes, &[]);
}

#[test]
#[ignore = "slow"]
fn each_member_can_move_to_a_new_address_with_its_folder() {
    let mut cluster = Cluster::start(3);
    under_load(&mut cluster, |cluster, balancer| {
        for index in 0..3 {
            let node = &mut cluster.nodes[index];
            let address = free_address();
            balancer.remove(node);
            assert!(node.stop().success());
            node.drop_argument("--cluster");
            node.add_arguments(&["--listen", &address]).address.clone_from(&address);
            balancer.add(node.start());
            wait_for_text(&address, || cluster.nodes[(index + 1) % 3].kv(&["members"]).ok());
            balancer.wait_for_writes();
        }
    });
    assert_clean(&mut cluster.nodes, &[]);
}

/// The test plays a member that has restarted. Its dial overtakes one that is on its way to it.
#[test]
#[ignore = "depends on real time limits"]
fn a_late_dial_does_not_replace_a_working_link() {
    let mut cluster = Cluster::start(2);
    cluster.nodes.sort_by_key(|node| NodeId::of_name(&node.name));
    let dial = |node: &NodeProcess, hello: Frame| {
        let (mut socket, _) =
            tungstenite::connect(format!("ws://{}/ws/peer", node.address)).unwrap();
        socket.send(hello).unwrap();
        (socket.read().unwrap(), socket)
    };
    let (hello, _) = dial(&cluster.nodes[1], Frame::binary("?"));
    cluster.nodes[1].kill();
    let (late, _) = TcpListener::bind(&cluster.nodes[1].address).unwrap().accept().unwrap();
    let (_, mut link) = dial(&cluster.nodes[0], hello);
    assert!(link.read().unwrap().is_binary(), "the link is in use");
    let second_hello = tungstenite::accept(late).ok().and_then(|mut socket| socket.read().ok());
    assert_eq!(second_hello, None);
}

#[test]
fn a_node_that_stops_during_a_dial_is_not_taken_for_another_program() {
    let folder = tempfile::tempdir().unwrap();
    let stopping = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = stopping.local_addr().unwrap().to_string();
    let mut node = NodeProcess::new(folder.path(), "n2", &["--join", &address]);
    node.start();
    let (dial, _) = stopping.accept().unwrap();
    dial.shutdown(Shutdown::Write).unwrap();
    node.wait_for_log("still trying");
    assert!(!node.log().contains("not a kv node"), "{}", node.log());
}

/// Only a refusal starts an election, so it must not wait for the pause between two dials.
#[test]
#[ignore = "a rare fault"]
fn a_dial_that_a_dying_process_resets_ends_as_refused() {
    let mut cluster = Cluster::listed(2, str::to_owned);
    let dying = TcpListener::bind(&cluster.nodes[1].address).unwrap();
    let node = cluster.nodes[0].start();
    let (dial, _) = dying.accept().unwrap();
    // Closing a connection with unread bytes resets it.
    dial.peek(&mut [0]).unwrap();
    drop((dying, dial));
    node.wait_for_log("still trying");
    assert!(node.log().contains("Connection refused"), "{}", node.log());
}

/// Starts a cluster, and calls `change` for each of its nodes while clients write.
fn for_each_node(size: usize, change: impl Fn(&mut Cluster, &Balancer, usize)) {
    under_load(&mut Cluster::start(size), |cluster, balancer| {
        for index in 0..size {
            change(cluster, balancer, index);
            balancer.wait_for_writes();
        }
    });
}

/// Changes a cluster while clients use all keyspaces, and requires that none of their requests fails.
pub(crate) fn under_load(cluster: &mut Cluster, change: impl FnOnce(&mut Cluster, &Balancer)) {
    let balancer = Balancer::default();
    // A busy machine must not cause elections or timeouts. A node that hands nothing over would still break links.
    let timeouts = br#"{"election_timeout_ms": 5000, "request_timeout_ms": 20000, "gossip_allowed_ms": 20000}"#;
    cluster.nodes[0].put("/config", timeouts).expect(200);
    eventually("causal has begun", || cluster.nodes[0].put("/v1/causal/keys/first", b"v").is(200));
    cluster.nodes.iter().for_each(|node| balancer.add(node));
    thread::scope(|scope| {
        let balancer = &balancer;
        let clients = ["eventual", "causal", "strong"]
            .map(|keyspace| scope.spawn(move || balancer.write(keyspace)));
        let stop = StopOnDrop(&balancer.stopped);
        change(cluster, balancer);
        drop(stop);
        let failures: Vec<String> =
            clients.into_iter().flat_map(|client| client.join().unwrap()).collect();
        assert!(failures.is_empty(), "{} nodes: {failures:#?}", cluster.nodes.len());
    });
}

/// Spreads requests over the nodes that are ready.
#[derive(Default)]
pub(crate) struct Balancer {
    /// A client holds the lock during its request, so that a node is drained before it is removed.
    urls: RwLock<Vec<String>>,
    writes: AtomicU64,
    stopped: AtomicBool,
}

impl Balancer {
    /// Stops a node and starts it again, as an operator would.
    pub(crate) fn restart(&self, node: &mut NodeProcess) {
        self.remove(node);
        assert!(node.stop().success());
        self.wait_for_writes();
        self.add(node.start());
    }

    fn add(&self, node: &NodeProcess) {
        node.wait_healthy().wait_ready();
        self.urls.write().unwrap().push(node.url(""));
    }

    fn remove(&self, node: &NodeProcess) {
        self.urls.write().unwrap().retain(|url| *url != node.url(""));
    }

    pub(crate) fn wait_for_writes(&self) {
        let wanted = self.writes.load(Relaxed) + 60;
        while_progressing("clients have written", &self.writes, || {
            (self.writes.load(Relaxed) >= wanted).then_some(()).ok_or_else(String::new)
        });
    }

    /// Writes, reads and scans until the test ends. Returns the failures.
    #[expect(clippy::print_stdout, reason = "the times are for people; the test asserts none")]
    fn write(&self, keyspace: &str) -> Vec<String> {
        let client = HttpClient::new(Duration::from_secs(30));
        let mut failures = Vec::new();
        let mut slowest = Duration::ZERO;
        while !self.stopped.load(Relaxed) {
            let urls = self.urls.read().unwrap();
            let number = self.writes.fetch_add(1, Relaxed) as usize;
            let url =
                |turn: usize| format!("{}/v1/{keyspace}/keys", urls[(number + turn) % urls.len()]);
            let key = format!("load{}", number % 500);
            // Each key changes between small values and large ones, which `strong` stores apart.
            let value_bytes = if number.is_multiple_of(3) { 1_000 } else { 10 };
            let value = format!("{number:0value_bytes$}");
            let start = Instant::now();
            let written =
                client.call("PUT", &format!("{}/{key}", url(0)), &[], Some(value.as_bytes()));
            slowest = slowest.max(start.elapsed());
            // Other nodes read the value, and list keys.
            let checked = written.is(200).and_then(|written| {
                let context = [("KV-Context", written.header("kv-context"))];
                let context = if keyspace == "causal" { &context[..] } else { &[] };
                let read =
                    client.call("GET", &format!("{}/{key}", url(1)), context, None).is(200)?;
                (read.text() == value)
                    .then_some(())
                    .ok_or_else(|| format!("a read gives {}", read.text()))?;
                client.call("GET", &format!("{}?limit=3", url(2)), &[], None).is(200)
            });
            failures.extend(checked.err().map(|why| format!("{}/{key}: {why}", url(0))));
        }
        println!("the slowest write to {keyspace} took {slowest:?}");
        failures
    }
}
