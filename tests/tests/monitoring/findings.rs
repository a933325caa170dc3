//! `/v1/cluster`, and the commands that use it.

use kv_tests::cluster::Cluster;
use kv_tests::http::call;
use kv_tests::process::NodeProcess;

use super::{kv, report_with};

#[test]
fn a_script_can_wait_until_a_member_is_safe_to_stop() {
    let mut cluster = Cluster::start(&[0, 1, 2]);
    let ask = |node: &NodeProcess, name, wait| {
        kv(node, &["members", "safe-to-stop", name, "--wait", wait])
    };
    assert_eq!(ask(&cluster.nodes[0], "n3", "30").0, Some(0));
    assert_eq!(ask(&cluster.nodes[0], "n9", "30").0, Some(4));
    cluster.nodes[2].kill();
    let (code, printed) = ask(&cluster.nodes[0], "n2", "0");
    assert!(code == Some(5) && printed.contains("n2 is needed by 64 partitions"), "{printed}");
    report_with(&cluster.nodes[1], "no recent heartbeat of n3");
    let (_, printed) = kv(&cluster.nodes[1], &["status"]);
    assert!(
        printed.contains("Keep n1 and n2 running") && printed.contains("No running member is safe"),
        "{printed}"
    );
    assert_eq!(ask(cluster.nodes[2].start(), "n2", "30").0, Some(0));
}

#[test]
fn a_lone_member_reports_without_a_quorum() {
    let mut cluster = Cluster::start(&[0, 1, 2]);
    cluster.nodes[0].pause();
    cluster.nodes[1].kill();
    report_with(&cluster.nodes[2], "n1 and n2 are silent. Some reads and writes fail.");
    assert_eq!(kv(&cluster.nodes[2], &["members", "safe-to-stop", "n3"]).0, Some(5));
}

#[test]
fn a_supposed_setting_changes_only_the_diagnosis() {
    let cluster = Cluster::start(&[0, 1, 2]);
    let node = &cluster.nodes[0];
    let needs = |option| {
        let report = node
            .get(&format!("/v1/cluster?timeout_ms=10000&suppose={option}"))
            .is(200)
            .unwrap()
            .json();
        report["diagnosis"]["members"].to_string()
    };
    assert!(needs("write_quorum:3").contains("64 partitions of eventual"));
    assert!(needs("replicas:2").contains("1 shard of strong"));
    node.get("/v1/cluster?suppose=write_quorum:4").is(400).unwrap();
    assert_eq!(node.get("/config").json()["write_quorum"], 2);
}

#[test]
fn a_build_without_the_console_says_so() {
    let cluster = Cluster::start_separately(1);
    let answer = call("GET", &cluster.nodes[0].url("/console/"), &[], None).is(404).unwrap();
    assert!(answer.text().contains("cargo xtask install"));
}
