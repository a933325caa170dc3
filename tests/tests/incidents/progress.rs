//! Healthy nodes keep serving while others hang, crash, restart or join.

use std::time::{Duration, Instant};

use kv_tests::cluster::Cluster;
use kv_tests::events::Events;
use kv_tests::process::{NodeProcess, eventually};
use serde_json::{Value, json};

use super::{kv, leader, machine, noise, put, set, status, wait_for};

#[test]
fn a_leader_whose_disk_hangs_steps_aside() {
    let cluster = machine::cluster();
    cluster.nodes.iter().for_each(|node| put(node, "/v1/causal/keys/k", b"v"));
    for node in &cluster.nodes {
        wait_for(node, "/causal/settled", &json!(true));
    }
    let hung = leader(&cluster);
    machine::begin(&cluster.nodes[hung], "hung-disk");
    for number in 0..10 {
        put(&cluster.nodes[(hung + 1) % 3], &format!("/v1/strong/keys/k{number}"), b"v");
    }
    let hung = &cluster.nodes[hung];
    let refusal = eventually("the node is not ready", || hung.get("/ready").is(503)).text();
    assert!(refusal.contains("disk"), "{refusal}");
    let write = hung.put("/v1/causal/keys/k", b"v").is(504).unwrap().text();
    assert!(write.contains("disk"), "{write}");
    machine::end(hung, "hung-disk");
    eventually("the node is ready again", || hung.get("/ready").is(200));
}

#[test]
fn the_only_survivor_saves_a_stale_backup_after_a_restart() {
    let mut cluster = Cluster::start(&[0, 1, 2]);
    put(&cluster.nodes[0], "/v1/strong/keys/k", b"v");
    // An idle node writes what it has left to write, and then nothing more.
    let mut last = (Value::Null, Instant::now());
    eventually("the node is idle", || {
        let bytes = status(&cluster.nodes[0])["storage"]["segments"].take();
        if bytes != last.0 {
            last = (bytes, Instant::now());
        }
        (last.1.elapsed() > Duration::from_secs(2)).then_some(()).ok_or_else(String::new)
    });
    cluster.nodes.iter_mut().for_each(NodeProcess::kill);
    let folder = cluster.folder.path().join("backup");
    let survivor = cluster.nodes[0].start().wait_healthy();
    eventually("the key can be read", || survivor.get("/v1/strong/keys/k?read=stale").is(200));
    kv(survivor, &["backup", "--stale", folder.to_str().unwrap()]);
}

#[test]
fn a_follower_is_ready_only_once_it_has_caught_up() {
    let mut cluster = Cluster::start(&[0, 1, 2]);
    let (leader, value) = (leader(&cluster), noise(1 << 18));
    let follower = (leader + 1) % 3;
    cluster.nodes[follower].kill();
    for number in 0..crate::test_or_soak(80, 1_600) {
        put(&cluster.nodes[leader], &format!("/v1/strong/keys/k{number}"), &value);
    }
    let committed = status(&cluster.nodes[leader])["groups"][1]["commit"].as_u64();
    let follower = cluster.nodes[follower].start();
    eventually("the follower is ready", || follower.get("/ready").is(200));
    assert!(status(follower)["groups"][1]["applied"].as_u64() >= committed);
}

#[test]
fn a_watch_of_eventual_goes_on_while_the_cluster_restarts_and_grows() {
    let mut cluster = Cluster::start(&[0, 1, 2]);
    set(&cluster, &json!({ "request_timeout_ms": 20_000 }));
    let mut events = Events::open(&cluster.nodes[0], "/v1/eventual/watch", &[]);
    // Writes a key, and waits for its event. Returns the position after it.
    let mut number = 0;
    let mut expect_event = |node: &NodeProcess, events: &mut Events| {
        number += 1;
        put(node, &format!("/v1/eventual/keys/k{number}"), b"v");
        let event =
            events.find(|it| it.name == "end" || it.data["key"] == format!("k{number}")).unwrap();
        assert_ne!(event.name, "end", "{event:?}");
        event.id
    };
    for round in 0..6 {
        let (restarted, watched) = (round % 3, (round + 1) % 3);
        let position = expect_event(&cluster.nodes[restarted], &mut events);
        events = Events::open(
            &cluster.nodes[watched],
            "/v1/eventual/watch",
            &[("Last-Event-ID", &position)],
        );
        assert_eq!(events.status, 200);
        let node = &mut cluster.nodes[restarted];
        assert!(node.stop("TERM").success());
        node.start();
        eventually("the node is ready", || node.get("/ready").is(200));
        for _ in 0..30 {
            expect_event(node, &mut events);
        }
    }
    for members in 4..=7 {
        cluster.join();
        cluster.wait_settled(members);
        expect_event(&cluster.nodes[members - 1], &mut events);
    }
}
