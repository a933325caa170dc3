//! A rolling upgrade, its rollback, and its end.
//!
//! `cargo xtask soak upgrade` passes the earlier release as `KV_EARLIER_BIN`. Without it, all nodes run this
//! release, but in a cluster that the earlier one has founded. So there is still an upgrade to finalize.

use std::path::{Path, PathBuf};

use kv_core::ClusterVersion;
use kv_tests::{NodeProcess, kv_path, wait_for_text};

use super::{Section, fill, has_keys};
use crate::fixtures::earlier_cluster;
use crate::rolling::{Balancer, under_load};

const OLD_LARGE_VALUE: &str = "/v1/strong/keys/large-before";
const NEW_LARGE_VALUE: &str = "/v1/strong/keys/large-after";

#[test]
#[ignore = "slow"]
fn an_upgrade_and_its_rollback_fail_no_request() {
    let earlier = std::env::var_os("KV_EARLIER_BIN").map(PathBuf::from);
    let old = earlier.as_deref().unwrap_or_else(|| kv_path());
    let differs = earlier.is_some();
    let mut upgrade = Section::of("Upgrade");
    let mut roll_back = Section::of("Roll back");
    let mut cluster = earlier_cluster(old);
    fill(&cluster);
    let large_value = "v".repeat(1_000);
    cluster.nodes[0].store(OLD_LARGE_VALUE, large_value.as_bytes());
    under_load(&mut cluster, |cluster, balancer| {
        assert!(upgrade.run(&cluster.nodes[0]).contains("RELEASE"));
        restart(&mut cluster.nodes[..2], kv_path(), balancer);
        if differs {
            cluster.nodes[0]
                .kv(&["upgrade", "finalize"])
                .says(5, "the release of n3 does not support");
        }
        restart(&mut cluster.nodes[2..], kv_path(), balancer);
        assert!(roll_back.run(&cluster.nodes[0]).contains("to reach version"));
        restart(&mut cluster.nodes, old, balancer);
        restart(&mut cluster.nodes, kv_path(), balancer);
        assert!(!upgrade.run(&cluster.nodes[1]).contains("already has version"));
        balancer.wait_for_writes();
    });
    for node in &cluster.nodes {
        let newest = format!("\nkv_cluster_version {}\n", ClusterVersion::NEWEST);
        wait_for_text(&newest, || node.get("/metrics").text());
    }
    has_keys(&cluster.nodes[2]);

    // Large values are stored apart from their keys, by both releases.
    cluster.nodes[0].store(NEW_LARGE_VALUE, large_value.as_bytes());
    for node in &cluster.nodes {
        assert_eq!(node.fetch(OLD_LARGE_VALUE).text(), large_value);
        assert_eq!(node.fetch(NEW_LARGE_VALUE).text(), large_value);
    }

    [upgrade, roll_back].iter_mut().for_each(|section| section.end(&mut cluster.nodes, &[]));
    if differs {
        cluster.nodes[2].stop();
        cluster.nodes[2].use_program(old).fails_to_start().says(1, "its cluster was upgraded");
        let join = ["--join", &cluster.nodes[0].address];
        let mut late = NodeProcess::new(cluster.folder.path(), "late", &join);
        late.use_program(old).start();
        late.wait_for_log("does not support cluster version");
    }
}

fn restart(nodes: &mut [NodeProcess], program: &Path, balancer: &Balancer) {
    for node in nodes {
        balancer.restart(node.use_program(program));
    }
}
