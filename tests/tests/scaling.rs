//! Growing beyond a few nodes: the dormant links of a large cluster.

use kv_tests::{Cluster, NodeProcess, eventually, wait_until};

/// The sum of a metric over all nodes.
fn total(cluster: &Cluster, name: &str) -> u64 {
    let of = |node: &NodeProcess| -> u64 {
        let text = node.get("/metrics").expect(200).text();
        text.lines().find_map(|line| line.strip_prefix(name)?.trim().parse().ok()).unwrap()
    };
    cluster.nodes.iter().map(of).sum()
}

fn wait_until_dormant(cluster: &Cluster) {
    let count = || ["kv_peers_linked", "kv_links_dormant"].map(|name| total(cluster, name));
    wait_until("all links are up, and many are dormant", count, |&[linked, dormant]| {
        linked == 14 * 13 && dormant >= 20
    });
}

#[test]
#[ignore = "slow"]
fn a_large_cluster_closes_unused_connections_and_opens_them_for_requests() {
    let mut cluster = Cluster::start(14);
    wait_until_dormant(&cluster);
    let opened = total(&cluster, "kv_links_total");
    for (number, node) in cluster.nodes.iter().cycle().take(140).enumerate() {
        let path = format!("/v1/eventual/keys/key{number}?w=3");
        eventually("all owners store the key", || node.put(&path, b"value").is(200));
    }
    assert!(total(&cluster, "kv_links_total") > opened);

    // The others do not notice this crash until they have something to send.
    wait_until_dormant(&cluster);
    cluster.nodes[13].kill();
    for (number, node) in cluster.nodes[..13].iter().cycle().take(260).enumerate() {
        node.put_large(&format!("/v1/eventual/keys/other{number}"), b"value").expect(200);
    }
}
