//! Disks whose reads are slow, hang or fail.

use std::thread;

use kv_tests::{Cluster, NodeProcess, eventually};

use super::machine;

#[test]
#[ignore = "slow"]
fn a_node_goes_on_while_a_read_of_its_disk_hangs() {
    let mut cluster = Cluster::listed(3, str::to_owned);
    cluster.nodes.iter_mut().for_each(|node| node.set("KV_THREADS", "8"));
    let cluster = machine::start(cluster);
    let node = &cluster.nodes[0];
    // Each value fills a block of its own.
    let value = |key: &str| key.repeat(5_000);
    for key in ["a", "b", "c", "d", "hangs", "z"] {
        node.store(&format!("/v1/strong/keys/{key}"), value(key).as_bytes());
    }
    node.fetch("/v1/strong/keys/z");
    node.post("/v1/compact", b"").is(200).unwrap();
    let read = |key| node.get(&format!("/v1/strong/keys/{key}?read=stale"));
    // The system cannot say what it has cached, so only these reads show the node that its disk is slow.
    machine::begin(node, "slow-reads");
    for key in ["a", "b", "c", "d"] {
        assert_eq!(read(key).text(), value(key));
    }
    machine::begin(node, "hung-sector");
    thread::scope(|scope| {
        let cold = scope.spawn(|| eventually("the read succeeds", || read("hangs").is(200)));
        node.wait_for_log("a sync or a read has outlasted the election timeout");
        node.get("/ready").is(503).unwrap();
        cluster.nodes[1].store("/v1/strong/keys/new", b"v");
        machine::end(node, "hung-sector");
        assert_eq!(cold.join().unwrap().text(), value("hangs"));
    });
    node.wait_ready();
}

#[test]
#[ignore = "slow"]
fn nodes_halt_and_lose_nothing_if_no_disk_can_read() {
    let mut cluster = machine::cluster();
    let paths = ["causal", "eventual", "strong"].map(|keyspace| format!("/v1/{keyspace}/keys/k"));
    let value = "v".repeat(5_000);
    let require_values = |node: &NodeProcess| {
        for path in &paths {
            kv_tests::wait_for("the value", value.as_str(), || node.get(path).text());
        }
    };
    for path in &paths {
        cluster.nodes[0].store(path, value.as_bytes());
    }
    cluster.nodes.iter().for_each(require_values);
    for node in &cluster.nodes {
        node.post("/v1/compact", b"").is(200).unwrap();
    }
    cluster.nodes.iter().for_each(|node| machine::begin(node, "failed-reads"));
    for node in &mut cluster.nodes {
        assert_ne!(node.get(&paths[0]).status, 404);
        node.wait_for_log("reads keep failing");
        assert!(!node.wait_exit().success());
        machine::end(node, "failed-reads");
    }
    for node in &mut cluster.nodes {
        node.start();
    }
    cluster.nodes.iter().for_each(require_values);
}
