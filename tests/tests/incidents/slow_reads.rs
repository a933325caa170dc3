//! Disks whose reads are slow or hang.

use std::thread;

use kv_tests::{Cluster, eventually};

use super::machine;

#[test]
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
    // The system has the file in its cache, so only these reads show the node that its disk is slow.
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
