//! Adds nodes to a real cluster whose moves are slow, and stops or upgrades nodes meanwhile.

use std::path::{Path, PathBuf};

use kv_core::ClusterVersion;
use kv_core::primitives::rng::Rng;
use kv_tests::{Cluster, NodeProcess, kv_path, wait_for, wait_for_text};
use serde_json::json;

use crate::fixtures::earlier_cluster;

const KEYS: usize = 40;
const VALUE_BYTES: usize = 30_000;

/// A rate at which a move of these keys takes minutes, in bytes per second.
const SLOW: u64 = 1 << 10;
const FAST: u64 = 1 << 30;

#[test]
#[ignore = "slow"]
fn all_requests_work_while_a_newcomer_and_a_member_are_down() {
    let mut cluster = Cluster::start(3);
    fill(&cluster);
    begin_slow_join(&mut cluster, kv_path());

    cluster.nodes[3].kill();
    cluster.nodes[2].kill();
    let node = &cluster.nodes[0];
    wait_for_text("Reads and writes work", || node.kv(&["status"]).out);

    for number in 0..KEYS {
        assert_eq!(node.get(&path(number)).expect(200).body, value(number));
        node.put(&path(KEYS + number), b"new").expect(200);
    }
}

/// `cargo xtask soak upgrade` passes the earlier release as `KV_EARLIER_BIN`. Without it, all nodes have this
/// one, but the cluster still begins with the earlier version.
#[test]
#[ignore = "slow"]
fn moves_go_on_during_an_upgrade() {
    let earlier = std::env::var_os("KV_EARLIER_BIN").map(PathBuf::from);
    let old = earlier.as_deref().unwrap_or_else(|| kv_path());
    let mut cluster = earlier_cluster(old);
    fill(&cluster);

    // Senders of both releases fill a newcomer with the earlier one.
    begin_slow_join(&mut cluster, old);
    upgrade(&mut cluster.nodes[..2]);
    finish_move(&mut cluster);

    // Then they fill one with the later release, and the upgrade is finalized meanwhile.
    begin_slow_join(&mut cluster, kv_path());
    upgrade(&mut cluster.nodes[2..4]);
    let node = &cluster.nodes[0];
    assert!(node.status().cluster.unwrap().version < ClusterVersion::NEWEST.0);
    wait_for("the upgrade is finalized", Some(0), || node.kv(&["upgrade", "finalize"]).code);
    finish_move(&mut cluster);
}

fn path(number: usize) -> String {
    format!("/v1/eventual/keys/k{number}")
}

/// A value that cannot be compressed.
fn value(number: usize) -> Vec<u8> {
    let mut rng = Rng::new(number as u64);
    (0..VALUE_BYTES).map(|_| rng.any() as u8).collect()
}

fn fill(cluster: &Cluster) {
    for number in 0..KEYS {
        cluster.nodes[0].store(&format!("{}?w=3", path(number)), &value(number));
    }
}

/// Adds a node that runs this program, and leaves its move unfinished.
fn begin_slow_join(cluster: &mut Cluster, program: &Path) {
    cluster.configure(&json!({ "move_bytes_per_second": SLOW }));
    let name = format!("n{}", cluster.nodes.len() + 1);
    let join = ["--join", &cluster.nodes[0].address];
    let mut node = NodeProcess::new(cluster.folder.path(), &name, &join);
    node.use_program(program).start().wait_healthy();

    assert!(node.get("/v1/status").json()["cluster"]["moving"].is_object());
    cluster.nodes.push(node);
}

fn upgrade(nodes: &mut [NodeProcess]) {
    for node in nodes {
        node.stop();
        node.use_program(kv_path()).start().wait_ready();
    }
}

/// Lets the move end, and requires that each key is then on three nodes, with its value.
fn finish_move(cluster: &mut Cluster) {
    cluster.configure(&json!({ "move_bytes_per_second": FAST }));
    cluster.wait_settled(cluster.nodes.len());

    let stored_on = |node: &NodeProcess| {
        let page = node.fetch("/v1/eventual/keys?local=true&values=false&limit=1000").json();
        page["records"].as_array().map_or(0, Vec::len)
    };
    wait_for("each key has three copies", 3 * KEYS, || {
        cluster.nodes.iter().map(stored_on).sum::<usize>()
    });

    let newcomer = &cluster.nodes[cluster.nodes.len() - 1];
    for number in 0..KEYS {
        assert_eq!(newcomer.fetch(&path(number)).body, value(number));
    }
}
