//! Replicas that disagree.

use kv_core::model::id::ShardId;
use kv_core::storage::{Batch, Store, StoreOptions};
use kv_core::strong::data_key;
use kv_native::server::disk::FileDisk;
use kv_tests::cluster::Cluster;
use kv_tests::process::{NodeProcess, eventually};

use super::{Section, fill, has_keys, refuses};

const PATH: &str = "/v1/strong/keys/false";

/// Gives a stopped node a key that nobody has written, with valid checksums.
fn falsify(node: &NodeProcess, value: u8) {
    let mut disk = FileDisk::open(&node.data).unwrap();
    let (mut store, _) = Store::open(StoreOptions::SERVER, &mut disk).unwrap();
    let mut batch = Batch::default();
    // The record of a value of one byte, which was created at revision 2.
    batch.put(data_key(ShardId(0), b"false"), [142, 2, 2, 1, 0, 1, value]);
    let end = store.apply_always(&batch, &mut disk).unwrap();
    disk.log_sync().sync(end).unwrap();
}

fn wait_for_text(node: &NodeProcess, path: &str, text: &str) {
    eventually(text, || {
        let found = node.get(path).is(200)?.text();
        if found.contains(text) { Ok(()) } else { Err(found) }
    });
}

#[test]
fn a_shard_whose_replicas_all_differ_goes_on_with_the_chosen_one() {
    let (mut cluster, mut section) = (Cluster::start(&[0, 1, 2]), Section::of("Replicas disagree"));
    fill(&cluster);
    refuses(&cluster.nodes[1], &["trust", "--shard", "0"], 2, "waits for a choice");
    cluster.nodes.iter_mut().for_each(|node| _ = node.stop("TERM"));
    cluster.nodes.iter().zip(*b"abc").for_each(|(node, value)| falsify(node, value));
    cluster.nodes.iter_mut().for_each(|node| _ = node.start());
    for node in &cluster.nodes {
        eventually("the node runs", || node.get("/health").is(200));
        wait_for_text(node, "/metrics", "kv_raft_replica_stopped{group=\"1\"} 1");
        assert!(node.get(PATH).is(503).unwrap().text().contains("kv status says what to do"));
    }
    wait_for_text(&cluster.nodes[0], "/v1/cluster", "run kv trust --shard 0");

    section.run(&cluster.nodes[1]);
    for node in [&cluster.nodes[0], &cluster.nodes[2]] {
        wait_for_text(node, "/metrics", "kv_raft_replica_rebuilt{group=\"1\"} 1");
    }
    for node in &cluster.nodes {
        assert_eq!(eventually("a read succeeds", || node.get(PATH).is(200)).text(), "b");
    }
    has_keys(&cluster.nodes[0]);
}
