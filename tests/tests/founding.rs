//! Nodes that start or restart: they never found a second cluster, no two nodes use copies of one data folder,
//! and the first request succeeds.

use std::fs;
use std::path::Path;

use kv_tests::cluster::Cluster;
use kv_tests::http::Answer;
use kv_tests::process::{NodeProcess, eventually, free_port};

/// The first response of a node that is just starting. Until its port is open, requests are repeated.
fn first_answer(request: impl Fn() -> Answer) -> Answer {
    eventually("the port opens", || match request() {
        Answer { status: 0, .. } => Err("the port is closed".into()),
        answer => Ok(answer),
    })
}

pub(crate) fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap() {
        let entry = entry.unwrap();
        match entry.file_type().unwrap().is_dir() {
            true => copy(&entry.path(), &to.join(entry.file_name())),
            false => drop(fs::copy(entry.path(), to.join(entry.file_name())).unwrap()),
        }
    }
}

#[test]
fn a_listed_node_with_an_empty_disk_waits_for_the_others() {
    let mut cluster = Cluster::start(&[0, 1, 2]);
    cluster.nodes[1].put("/items/k", br#"{"value":"v"}"#).is(200).unwrap();
    cluster.nodes.iter_mut().for_each(NodeProcess::kill);
    fs::remove_dir_all(&cluster.nodes[0].data).unwrap();
    cluster.nodes[0].start();
    let answer = first_answer(|| cluster.nodes[0].put("/items/k", br#"{"value":"w"}"#));
    assert_eq!(answer.status, 503);
    assert!(answer.text().contains("is waiting for n2, n3"), "{}", answer.text());
    eventually("the log names the nodes that it waits for", || {
        let log = cluster.nodes[0].log();
        if log.contains("is waiting for n2, n3") { Ok(()) } else { Err(log) }
    });
    cluster.nodes[1].start();
    cluster.nodes[2].start();
    cluster.wait_settled(3);
    assert_eq!(cluster.nodes[0].get("/items/k").is(200).unwrap().json()["value"], "v");
}

#[test]
fn the_first_request_succeeds_after_a_start_and_a_restart() {
    let folder = tempfile::tempdir().unwrap();
    let addresses = [(); 3].map(|()| format!("127.0.0.1:{}", free_port()));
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
        first_answer(|| node.put("/items/k", br#"{"value":"v"}"#)).is(200).unwrap();
        first_answer(|| node.put("/v1/strong/keys/k", b"v")).is(200).unwrap();
    }
    for node in &mut nodes {
        eventually("the node is ready", || node.get("/ready").is(200).map(drop));
        node.kill();
        node.start();
        let answer = first_answer(|| node.get("/items/k")).is(200).unwrap();
        assert_eq!(answer.json()["value"], "v");
    }
    nodes[1].kill();
    nodes[2].kill();
    eventually("the last node notices that it is alone", || {
        nodes[0].get("/ready").is(503).map(drop)
    });
    nodes[0].get("/health").is(200).unwrap();
}

#[test]
fn a_node_on_a_copied_data_folder_stops() {
    let mut cluster = Cluster::start(&[0, 1, 2]);
    let other = cluster.folder.path().join("copy");
    cluster.nodes[2].stop("TERM");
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
    cluster.nodes[2].put("/items/k", br#"{"value":"v"}"#).is(200).unwrap();

    // After two more restarts, the original has been opened more often than the copy.
    for _ in 0..2 {
        cluster.nodes[2].stop("TERM");
        cluster.nodes[2].start().wait_healthy();
        cluster.wait_linked(0, &[2]);
        cluster.wait_linked(1, &[2]);
    }
    cluster.nodes[2].stop("TERM");
    copy_node.kill();
    copy_node.start();
    crate::runbook::rollback::wait_until_renewed(&copy_node);
}
