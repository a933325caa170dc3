//! Machines that have the name of a member.

use std::fs;

use kv_tests::{Cluster, NodeProcess, assert_contains, eventually, wait_for_text};

use super::{Section, fill, has_keys};

/// Another node called `n3`, with a folder and a port of its own, that joins through this member.
fn namesake(cluster: &Cluster, folder: &str, through: usize) -> NodeProcess {
    let folder = cluster.folder.path().join(folder);
    fs::create_dir(&folder).unwrap();
    NodeProcess::new(&folder, "n3", &["--join", &cluster.nodes[through].address])
}

fn is_refused(namesake: &mut NodeProcess) {
    assert_eq!(namesake.start().wait_exit().code(), Some(2));
    assert_contains(&namesake.log_tail(), "kv members remove n3 --force");
}

/// Waits until the status names a namesake at this address.
fn is_reported(node: &NodeProcess, address: &str) {
    eventually("the status names the conflict", || {
        let status = Section::empty().shell("kv status", node).out;
        let report = node.get("/v1/cluster").text();
        let is_named = status.contains("Another machine has tried to join as n3")
            && report.contains(&format!("has refused a second n3 at {address}"));
        is_named.then_some(()).ok_or(status)
    });
}

#[test]
#[ignore = "slow"]
fn a_namesake_of_a_running_member_exits_and_is_reported() {
    let mut cluster = Cluster::start(3);
    fill(&cluster);
    for (folder, through) in [("through n1", 0), ("through n3", 2)] {
        let mut namesake = namesake(&cluster, folder, through);
        is_refused(&mut namesake);
        is_reported(&cluster.nodes[1], &namesake.address);
    }

    // A copy that states the address of the member is remembered, and is refused again during a restart.
    let mut copy = namesake(&cluster, "copy", 0);
    is_refused(copy.add_arguments(&["--advertise", &cluster.nodes[2].address]));
    cluster.nodes[2].stop();
    is_refused(&mut copy);
    has_keys(cluster.nodes[2].start());
}

#[test]
#[ignore = "slow"]
fn a_namesake_takes_the_place_of_a_silent_member_only_after_its_removal() {
    let mut cluster = Cluster::start(3);
    fill(&cluster);
    cluster.nodes[2].stop();
    let mut namesake = namesake(&cluster, "other", 0);
    is_refused(&mut namesake);
    has_keys(cluster.nodes[2].start());
    is_reported(&cluster.nodes[2], &namesake.address);

    // A copy that states the address of the member waits, until the member answers there.
    cluster.nodes[2].stop();
    let mut copy = self::namesake(&cluster, "copy", 0);
    copy.add_arguments(&["--advertise", &cluster.nodes[2].address]).start();
    wait_for_text("the others do not reach it at", || copy.get("/ready").text());
    is_reported(&cluster.nodes[0], &cluster.nodes[2].address);
    has_keys(cluster.nodes[2].start());
    assert_eq!(copy.wait_exit().code(), Some(2), "{}", copy.log_tail());

    // The same machine with a new disk needs no operator.
    cluster.nodes[2].kill();
    fs::remove_dir_all(&cluster.nodes[2].data).unwrap();
    cluster.nodes[2].start().wait_healthy();
    cluster.wait_settled(3);

    cluster.nodes[2].kill();
    is_refused(&mut namesake);
    let mut section = Section::of("Name conflict");
    section.run(&cluster.nodes[0]);
    namesake.start().wait_healthy().wait_settled(3);
    has_keys(&namesake);
    cluster.nodes.push(namesake);
    section.end(&mut cluster.nodes, &["states the address of a member", "a --name of its own"]);
}

#[test]
#[ignore = "slow"]
fn a_new_node_with_the_address_of_a_running_member_is_not_admitted() {
    let member = NodeProcess::single(&[]);
    let arguments = ["--join", &member.address, "--advertise", &member.address];
    let mut newcomer = NodeProcess::new(member.folder(), "n2", &arguments);
    newcomer.start().wait_for_log("it states the address of a member");
    assert!(member.status().peers.is_empty());
}
