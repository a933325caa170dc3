//! Healthy nodes keep serving while others hang, crash, restart or join.

use kv_tests::cluster::Cluster;
use kv_tests::events::Events;
use kv_tests::process::{NodeProcess, eventually};
use serde_json::json;

use super::{leader, machine, noise, put, set, status};

#[test]
fn a_leader_whose_disk_hangs_steps_aside() {
    let cluster = machine::cluster();
    let hung = leader(&cluster);
    machine::begin(&cluster.nodes[hung], "hung-disk");
    for number in 0..10 {
        put(&cluster.nodes[(hung + 1) % 3], &format!("/v1/strong/keys/k{number}"), b"v");
    }
    let hung = &cluster.nodes[hung];
    let refusal = eventually("the node is not ready", || hung.get("/ready").is(503)).text();
    assert!(refusal.contains("disk"), "{refusal}");
    machine::end(hung, "hung-disk");
    eventually("the node is ready again", || hung.get("/ready").is(200));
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
