//! Faults beyond the promise: a repair never loses more than the fault did.

use std::fs;

use kv_tests::{Cluster, Execute, NodeProcess, eventually, wait_for_text};
use serde_json::json;

use super::rollback::{KEYSPACES, read, restore, take_snapshot, write};
use super::{Section, fill, has_keys};

const LOSS: [&str; 4] = ["is outdated", "was outdated", "outdated_folder", "without its majority"];

#[test]
#[ignore = "slow"]
fn machines_that_return_to_snapshots_in_turn_keep_what_these_hold() {
    let mut cluster = Cluster::start(3);
    let paths = Vec::from_iter((0..40).map(|number| format!("/v1/eventual/keys/k{number}")));
    paths
        .iter()
        .for_each(|path| drop(cluster.nodes[0].store(&format!("{path}?w=3"), &[7; 30_000])));
    cluster.configure(&json!({ "move_bytes_per_second": 1024, "repair_bytes_per_second": 1024 }));
    let snapshots = Vec::from_iter(cluster.nodes.iter().map(take_snapshot));
    for (node, snapshot) in cluster.nodes.iter_mut().zip(&snapshots) {
        // A node gets only what its snapshot lacks. That must be much, so that all three refill at the same time.
        for path in &paths {
            node.store(&format!("{path}-after-{}?w=3", node.name), &[7; 30_000]);
        }
        restore(node, snapshot).start().wait_for_log("has lost data");
        eventually("the node votes again", || {
            let groups = node.wait_healthy().get("/v1/cluster").json()["reports"].take();
            let votes = |status: &serde_json::Value| {
                status["groups"].as_array().is_some_and(|groups| {
                    groups.len() == 2 && groups.iter().all(|group| group["outgoing"] == json!([]))
                })
            };
            groups
                .as_array()
                .filter(|all| all.len() == 3 && all.iter().all(votes))
                .map(drop)
                .ok_or_else(|| groups.to_string())
        });
        node.get("/ready").expect(503);
    }
    paths.iter().for_each(|path| drop(cluster.nodes[0].get(path).expect(200)));
    cluster.configure(&json!({ "move_bytes_per_second": 1 << 26 }));
    cluster.nodes.iter().for_each(NodeProcess::wait_ready);
}

#[test]
#[ignore = "slow"]
fn the_only_copies_are_served_from_outdated_folders() {
    let mut cluster = Cluster::start(5);
    cluster.configure(&json!({ "replicas": 1, "read_quorum": 1, "write_quorum": 1 }));
    cluster.nodes[0].store("/key-value-store-shard/reshard", br#"{"shard-count": 2}"#);
    cluster.wait_settled(5);
    write(&cluster.nodes[0], &KEYSPACES[..2], 0..30);
    let shard = cluster.nodes[0].get("/v1/cluster").json()["topology"]["causal"][1].take();
    let shard: [usize; 2] = serde_json::from_value(shard).unwrap();
    let snapshots = shard.map(|node| take_snapshot(&cluster.nodes[node]));
    write(&cluster.nodes[0], &KEYSPACES[..2], 30..60);
    shard
        .iter()
        .zip(&snapshots)
        .for_each(|(node, snapshot)| _ = restore(&mut cluster.nodes[*node], snapshot));
    shard.iter().for_each(|node| cluster.nodes[*node].start().wait_for_log("has lost data"));
    read(&cluster.nodes[0], &KEYSPACES[..2], 0..30);
}

#[test]
#[ignore = "slow"]
fn only_a_stray_copy_steps_back() {
    let mut cluster = Cluster::start(3);
    let mut section = Section::of("Stray copy");
    fill(&cluster);
    cluster.kill_all();
    let moved = |node: &NodeProcess, name: &str| node.data.with_extension(name);
    cluster.nodes.iter().for_each(|node| crate::founding::copy(&node.data, &moved(node, "real")));
    cluster.start_all();
    cluster.nodes.iter().for_each(|node| drop(node.store("/v1/eventual/keys/test?w=3", b"v")));
    for node in &mut cluster.nodes {
        node.stop();
        fs::rename(&node.data, moved(node, "test")).unwrap();
        fs::rename(moved(node, "real"), &node.data).unwrap();
    }
    cluster.start_all();
    cluster.nodes.iter().for_each(|node| drop(node.store("/v1/eventual/keys/real?w=3", b"v")));

    let node = &mut cluster.nodes[2];
    let [real, test] = ["real", "test"].map(|name| moved(node, name));
    node.stop();
    crate::founding::copy(&node.data, &real);
    restore(node, &test).start().wait_for_log("a copy that has run apart");
    has_keys(&cluster.nodes[0]);
    restore(&mut cluster.nodes[2], &real).start().wait_ready();
    cluster.nodes[2].get("/v1/eventual/keys/test").expect(404);
    section.end(&mut cluster.nodes, &["stray copy", "has run apart"]);
}

#[test]
#[ignore = "slow"]
fn the_status_names_the_command_after_snapshots_of_all_machines() {
    let mut cluster = Cluster::start(3);
    let mut snapshots = Vec::new();
    for (round, node) in cluster.nodes.iter_mut().enumerate() {
        write(node, &KEYSPACES, 5 * round..5 * round + 5);
        node.store("/v1/eventual/keys/all?w=3", b"v");
        // A node that stops saves its marks.
        node.stop();
        snapshots.push(node.data.with_extension("snapshot"));
        crate::founding::copy(&node.data, &snapshots[round]);
        node.start().wait_ready();
    }
    cluster
        .nodes
        .iter_mut()
        .zip(&snapshots)
        .for_each(|(node, snapshot)| _ = restore(node, snapshot));
    cluster.start_all();
    recover_as_advised(&mut cluster.nodes[2]);
    cluster.nodes.iter().for_each(|node| read(node, &KEYSPACES, 0..15));
    Section::empty().end(&mut cluster.nodes, &LOSS);
}

#[test]
#[ignore = "slow"]
fn an_empty_second_cluster_does_not_pass_for_the_real_one() {
    let mut cluster = Cluster::start(3);
    let mut section = Section::of("Two clusters");
    fill(&cluster);
    cluster.kill_all();
    let (new, [old]) = cluster.nodes.split_last_chunk_mut().unwrap();
    new.iter().for_each(|node| fs::remove_dir_all(&node.data).unwrap());
    new.iter_mut().for_each(|node| _ = node.start());
    new.iter().for_each(NodeProcess::wait_ready);
    wait_for_status(old.start(), "There are two clusters");
    for node in &*new {
        wait_for_text("two clusters", || node.get("/ready").text());
        wait_for_status(node, "The cluster of n3 has the older data");
        node.get("/v1/strong/keys/k1").expect(503);
    }
    section.shell("kv backup \"$BACKUP\"", &new[0]).prints(8, "a second cluster");

    new.iter_mut().for_each(NodeProcess::kill);
    for node in new {
        fs::remove_dir_all(&node.data).unwrap();
        wait_for_status(node.start(), "n3's cluster");
    }
    recover_as_advised(old);
    has_keys(&cluster.nodes[0]);
    section.end(&mut cluster.nodes, &["another cluster", "two clusters", "without its majority"]);
}

#[test]
fn hosts_that_are_added_later_only_join_and_only_the_first_has_the_password() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path().join("cluster");
    for hosts in [&["a"][..], &["a", "b"], &["b", "a"]] {
        kv_tests::command(&["init"]).arg(&folder).args(hosts).run().ok();
    }
    let file = |host: &str, name| fs::read_to_string(folder.join(host).join("etc").join(name));
    assert_eq!(
        ["a", "b"].map(|name| file(name, "kv.env").unwrap().contains("KV_JOIN=")),
        [false, true]
    );
    for name in ["admin.password", "backup.env"] {
        assert_eq!(["a", "b"].map(|host| file(host, name).is_ok()), [false, true]);
    }

    let mut cluster = Cluster::listed(3, str::to_owned);
    let first = cluster.nodes[0].address.clone();
    cluster.nodes[1..]
        .iter_mut()
        .for_each(|node| _ = node.add_arguments(&["--join", &first]).start());
    wait_for_status(&cluster.nodes[1], "n3 cannot offer one");
    cluster.nodes[0].start();
    cluster.wait_settled(3);
}

fn wait_for_status(node: &NodeProcess, part: &str) {
    wait_for_text(part, || {
        Vec::from_iter(Section::empty().shell("kv status", node).out.split_whitespace()).join(" ")
    });
}

fn recover_as_advised(node: &mut NodeProcess) {
    wait_for_status(node, &format!("stop {}, run kv recover DIR on", node.name));
    node.stop();
    Section::empty().shell("kv recover \"$DATA\" --yes", node).ok();
    node.start().wait_ready();
}
