//! Nodes that reach each other only through relays, which delay what they forward and limit its rate.

use std::io::{Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering::Relaxed};
use std::sync::mpsc;
use std::thread::{self, sleep};
use std::time::{Duration, Instant};

use kv_tests::{Cluster, call, eventually, noise, wait_until};
use serde_json::json;

use super::leader;
use crate::test_or_soak;

#[test]
#[ignore = "slow"]
fn every_node_answers_strong_reads_across_a_continent() {
    let cluster = cluster(5, Link { latency: Duration::from_millis(150), per_second: 100 << 20 });
    cluster.configure(&json!({ "request_timeout_ms": 10_000 }));
    cluster.nodes[0].store("/v1/strong/keys/k", b"v");
    for node in &cluster.nodes {
        eventually("the node answers", || node.get("/v1/strong/keys/k").is(200));
    }
}

#[test]
#[ignore = "slow"]
fn a_replica_catches_up_while_clients_use_half_of_its_link() {
    let (per_second, value) = (test_or_soak(1 << 20, 4 << 20), noise(50_000));
    let pause = Duration::from_secs(2) * 50_000 / per_second;
    for keyspace in ["causal", "strong"] {
        let mut cluster = cluster(3, Link { latency: Duration::from_millis(20), per_second });
        let writer = leader(&cluster);
        let (url, written, stops) =
            (cluster.nodes[writer].url(""), AtomicU32::new(0), AtomicBool::new(false));
        cluster.nodes[writer].store("/v1/causal/keys/first", b"v");
        let start = Instant::now();
        let write = || {
            while !stops.load(Relaxed) && start.elapsed() < Duration::from_secs(600) {
                let number = written.fetch_add(1, Relaxed);
                sleep((start + pause * number).saturating_duration_since(Instant::now()));
                call("PUT", &format!("{url}/v1/{keyspace}/keys/k{number}"), &[], Some(&value));
            }
        };
        let let_write = |count| {
            for wanted in (written.load(Relaxed)..).take(count) {
                wait_until("clients write", || written.load(Relaxed), |&now| now > wanted);
            }
        };
        thread::scope(|scope| {
            (0..8).for_each(|_| drop(scope.spawn(write)));
            let away = &mut cluster.nodes[(writer + 1) % 3];
            let_write(test_or_soak(20, 1_600));
            away.kill();
            let_write(test_or_soak(40, 400));
            away.start().wait_healthy();
            // It has missed this many writes, and may need four times as long to get them.
            let is_ready = (0..test_or_soak(16, 160)).any(|_| {
                let_write(10);
                away.get("/ready").status == 200
            });
            stops.store(true, Relaxed);
            assert!(is_ready, "{keyspace}: {:?}", away.status());
        });
    }
}

#[derive(Clone, Copy)]
pub(super) struct Link {
    pub(super) latency: Duration,
    /// In bytes, for each direction of each connection.
    pub(super) per_second: u32,
}

pub(super) fn cluster(nodes: usize, link: Link) -> Cluster {
    let mut cluster = Cluster::listed(nodes, |address| relay(address.into(), link));
    for node in &mut cluster.nodes {
        node.add_arguments(&["--listen", &node.address.clone()]).start();
    }
    cluster.wait_settled(nodes);
    cluster
}

/// Starts a relay that runs until the test process ends. Returns its address.
fn relay(node: String, link: Link) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    thread::spawn(move || {
        for dialled in listener.incoming().flatten() {
            let Ok(reached) = TcpStream::connect(&node) else { continue };
            forward(dialled.try_clone().unwrap(), reached.try_clone().unwrap(), link);
            forward(reached, dialled, link);
        }
    });
    address
}

/// Forwards everything in one direction. When that ends, closes both connections.
fn forward(mut from: TcpStream, mut to: TcpStream, link: Link) {
    let (under_way, arriving) = mpsc::channel::<(Instant, Vec<u8>)>();
    to.set_nodelay(true).unwrap();
    thread::spawn(move || {
        let (mut buffer, mut busy_until) = ([0; 16 << 10], Instant::now());
        while let Ok(length @ 1..) = from.read(&mut buffer) {
            // A thread that has woken up late may make up for it.
            let earliest = Instant::now() - link.latency;
            busy_until =
                busy_until.max(earliest) + Duration::from_secs(length as u64) / link.per_second;
            sleep(busy_until.saturating_duration_since(Instant::now()));
            if under_way.send((Instant::now() + link.latency, buffer[..length].to_vec())).is_err() {
                break;
            }
        }
    });
    thread::spawn(move || {
        for (arrives, bytes) in arriving {
            sleep(arrives.saturating_duration_since(Instant::now()));
            if to.write_all(&bytes).is_err() {
                break;
            }
        }
        // The other direction may have closed it already.
        let _ = to.shutdown(Shutdown::Both);
    });
}
