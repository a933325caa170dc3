//! A rolling upgrade, its rollback, and its end.
//!
//! `cargo xtask soak upgrade` passes the earlier release as `KV_EARLIER_BIN`. Without it, the same steps run with
//! one release, which shows that they are harmless if there is nothing to upgrade.

use std::path::{Path, PathBuf};

use kv_core::ClusterVersion;
use kv_tests::cluster::Cluster;
use kv_tests::process::{NodeProcess, eventually, kv};

use super::{Section, fill, has_keys, refuses};
use crate::rolling::{Balancer, under_load};

#[test]
fn an_upgrade_and_its_rollback_fail_no_request() {
    let earlier = std::env::var_os("KV_EARLIER_BIN").map(PathBuf::from);
    let (old, differs) = (earlier.as_deref().unwrap_or_else(|| kv()), earlier.is_some());
    let (mut upgrade, mut roll_back) = (Section::of("Upgrade"), Section::of("Roll back"));
    let mut cluster = Cluster::start_program(3, old);
    fill(&cluster);
    under_load(&mut cluster, |cluster, balancer| {
        assert!(upgrade.run(&cluster.nodes[0]).contains("RELEASE"));
        restart(&mut cluster.nodes[..2], kv(), balancer);
        if differs {
            refuses(
                &cluster.nodes[0],
                &["upgrade", "finalize"],
                5,
                "the release of n3 does not support",
            );
        }
        restart(&mut cluster.nodes[2..], kv(), balancer);
        assert_eq!(roll_back.run(&cluster.nodes[0]).contains("to reach version"), differs);
        restart(&mut cluster.nodes, old, balancer);
        restart(&mut cluster.nodes, kv(), balancer);
        assert_eq!(upgrade.run(&cluster.nodes[1]).contains("already has version"), !differs);
        balancer.wait_for_writes();
    });
    for node in &cluster.nodes {
        eventually("what the new release adds can be used", || {
            let metrics = node.get("/metrics").text();
            let newest = format!("\nkv_cluster_version {}\n", ClusterVersion::NEWEST);
            metrics.contains(&newest).then_some(()).ok_or(metrics)
        });
    }
    has_keys(&cluster.nodes[2]);
    if differs {
        cluster.nodes[2].stop("TERM");
        let (code, message) = cluster.nodes[2].use_program(old).fails_to_start();
        assert!(code == Some(1) && message.contains("its cluster was upgraded"), "{message}");
        let join = ["--join", &cluster.nodes[0].address];
        let mut late = NodeProcess::new(cluster.folder.path(), "late", &join);
        late.use_program(old).start();
        eventually("an old node is refused", || {
            late.log()
                .contains("does not support cluster version")
                .then_some(())
                .ok_or_else(|| late.log_tail())
        });
    }
}

fn restart(nodes: &mut [NodeProcess], program: &Path, balancer: &Balancer) {
    for node in nodes {
        balancer.restart(node.use_program(program));
    }
}
