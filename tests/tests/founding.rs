//! Nodes that start or restart: they never found a second cluster, no two nodes use copies of one data folder,
//! and the first request succeeds.

use std::fs;
use std::path::Path;

use kv_tests::{Answer, Cluster, NodeProcess, eventually, free_address, wait_until};

/// The first response of a node that is just starting. Until its port is open, requests are repeated.
fn first_answer(request: impl Fn() -> Answer) -> Answer {
    wait_until("the port opens", request, |answer| answer.status != 0)
}

pub(crate) fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap() {
        let entry = entry.unwrap();
        if entry.file_type().unwrap().is_dir() {
            copy(&entry.path(), &to.join(entry.file_name()));
        } else {
            fs::copy(entry.path(), to.join(entry.file_name())).unwrap();
        }
    }
}

#[test]
#[ignore = "slow"]
fn a_listed_node_with_an_empty_disk_waits_for_the_others() {
    let mut cluster = Cluster::start(3);
    cluster.nodes[1].put("/items/k", br#"{"value":"v"}"#).expect(200);
    cluster.kill_all();
    fs::remove_dir_all(&cluster.nodes[0].data).unwrap();
    cluster.nodes[0].start();
    first_answer(|| cluster.nodes[0].put("/items/k", br#"{"value":"w"}"#))
        .says(503, "is waiting for n2, n3");
    cluster.nodes[0].wait_for_log("is waiting for n2, n3");
    cluster.nodes[1].start();
    cluster.nodes[2].start();
    cluster.wait_settled(3);
    assert_eq!(cluster.nodes[0].get("/items/k").expect(200).json()["value"], "v");
}

/// A first node without a list, and two that have joined it. The cluster has a lock that ann holds.
fn joined_cluster_with_a_lock() -> Cluster {
    let mut cluster = Cluster::start_separately(1);
    cluster.join();
    cluster.join();
    cluster.wait_settled(3);
    take_lock(&cluster.nodes[0], "ann").expect(200);
    cluster
}

fn take_lock(node: &NodeProcess, holder: &str) -> Answer {
    node.call("PUT", "/v1/strong/keys/lock", &[("If-None-Match", "*")], holder.as_bytes())
}

#[test]
#[ignore = "slow"]
fn a_first_node_with_an_empty_disk_rejoins_the_running_members() {
    let mut cluster = joined_cluster_with_a_lock();
    cluster.nodes[0].kill();
    fs::remove_dir_all(&cluster.nodes[0].data).unwrap();
    cluster.nodes[0].start();
    eventually("the lock is refused", || {
        let answer = take_lock(&cluster.nodes[0], "bob");
        assert_ne!(answer.status, 200, "the lock has two holders");
        answer.is(412)
    });
    cluster.wait_settled(3);
}

#[test]
#[ignore = "slow"]
fn a_first_node_that_started_empty_and_alone_rejoins_when_the_members_return() {
    let mut cluster = joined_cluster_with_a_lock();
    cluster.kill_all();
    fs::remove_dir_all(&cluster.nodes[0].data).unwrap();
    cluster.nodes[0].start().wait_ready();
    cluster.nodes[1].start();
    cluster.nodes[2].start();
    cluster.wait_settled(3);
    eventually("the lock is refused", || take_lock(&cluster.nodes[0], "bob").is(412));
}

#[test]
#[ignore = "slow"]
fn a_second_cluster_with_keys_serves_nothing_once_the_members_return() {
    let mut cluster = joined_cluster_with_a_lock();
    cluster.kill_all();
    fs::remove_dir_all(&cluster.nodes[0].data).unwrap();
    cluster.nodes[0].start().wait_ready();
    cluster.nodes[0].store("/v1/strong/keys/other", b"v");
    cluster.nodes[1].start();
    cluster.nodes[2].start();
    eventually("the node stops serving", || cluster.nodes[0].get("/ready").is(503));
    take_lock(&cluster.nodes[0], "bob").says(503, "second cluster");

    cluster.nodes[0].kill();
    cluster.nodes[0].start();
    first_answer(|| take_lock(&cluster.nodes[0], "bob")).says(503, "second cluster");
}

#[test]
#[ignore = "slow"]
fn a_lost_member_that_returns_does_not_stop_the_restored_cluster() {
    let mut cluster = joined_cluster_with_a_lock();
    let backup = cluster.folder.path().join("backup").display().to_string();
    cluster.nodes[0].kv(&["backup", &backup]).ok();
    cluster.kill_all();
    fs::remove_dir_all(&cluster.nodes[0].data).unwrap();
    cluster.nodes[0].add_arguments(&["--restore", &backup]).start().wait_ready();

    cluster.nodes[1].start().wait_for_log("belongs to another cluster");
    eventually("the old member knows", || {
        let ready = cluster.nodes[1].get("/ready").text();
        if ready.contains("two clusters") { Ok(()) } else { Err(ready) }
    });
    take_lock(&cluster.nodes[0], "bob").expect(412);

    // With the next one, the old cluster has a majority, and could give the lock to somebody else.
    cluster.nodes[2].start();
    eventually("the restored node stops serving", || take_lock(&cluster.nodes[0], "bob").is(503));
}

#[test]
#[ignore = "slow"]
fn the_first_request_succeeds_after_a_start_and_a_restart() {
    let folder = tempfile::tempdir().unwrap();
    let addresses = [(); 3].map(|()| free_address());
    let entry = |at: usize| format!("n{}@{}", at + 1, addresses[at]);
    // Each node gets the list in a different order.
    let mut nodes = [0, 1, 2].map(|at: usize| {
        let list = [at, (at + 1) % 3, (at + 2) % 3].map(entry).join(",");
        let name = format!("n{}", at + 1);
        NodeProcess::at(folder.path(), &name, &addresses[at], &["--cluster", &list])
    });
    for node in &mut nodes {
        node.start();
    }
    for node in &nodes {
        first_answer(|| node.put("/items/k", br#"{"value":"v"}"#)).expect(200);
        first_answer(|| node.put("/v1/strong/keys/k", b"v")).expect(200);
    }
    for node in &mut nodes {
        node.wait_ready();
        node.kill();
        node.start();
        let answer = first_answer(|| node.get("/items/k")).expect(200);
        assert_eq!(answer.json()["value"], "v");
    }
    nodes[1].kill();
    nodes[2].kill();
    eventually("the last node notices that it is alone", || nodes[0].get("/ready").is(503));
    nodes[0].get("/health?serializable=true").expect(200);
}

#[test]
#[ignore = "slow"]
fn a_node_on_a_copied_data_folder_stops() {
    let mut cluster = Cluster::start(3);
    let other = cluster.folder.path().join("copy");
    cluster.nodes[2].stop();
    copy(&cluster.nodes[2].data, &other.join("n3"));
    cluster.nodes[2].start().wait_healthy();
    cluster.wait_linked(0, &[2]);
    cluster.wait_linked(1, &[2]);
    let mut copy_node = NodeProcess::new(&other, "n3", &[]);
    copy_node.start();
    eventually("the copy stops", || {
        let write = copy_node.put("/v1/eventual/keys/lost?w=1&r=1", b"v");
        assert_ne!(write.status, 200, "the copy has acknowledged a write");
        if copy_node.is_running() { Err(copy_node.log_tail()) } else { Ok(()) }
    });
    assert!(copy_node.log().contains("another process is using"), "{}", copy_node.log_tail());
    assert!(cluster.nodes[2].is_running());
    cluster.nodes[2].put("/items/k", br#"{"value":"v"}"#).expect(200);

    // After two more restarts, the original has been opened more often than the copy.
    for _ in 0..2 {
        cluster.nodes[2].stop();
        cluster.nodes[2].start().wait_healthy();
        cluster.wait_linked(0, &[2]);
        cluster.wait_linked(1, &[2]);
    }
    cluster.nodes[2].stop();
    copy_node.kill();
    copy_node.start();
    crate::runbook::rollback::wait_until_renewed(&copy_node);
}
