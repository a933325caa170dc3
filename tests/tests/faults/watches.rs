//! Watches at a node that is cut off end, and go on at another node without loss.

use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};

use kv_tests::etcd::Etcd;
use kv_tests::{Events, assert_contains, eventually, kv_path};
use serde_json::json;

use super::network::Network;

#[test]
#[ignore = "slow"]
fn watches_end_when_their_node_is_cut_off_and_go_on_at_another() {
    let network = Network::with_relays(3);
    let cluster = network.start_cluster(3);
    let [healthy, _, victim] = &cluster.nodes[..] else { unreachable!() };
    let put = |keyspace, key| {
        let path = format!("/v1/{keyspace}/keys/{key}");
        eventually("the key is written", || healthy.put(&path, b"v").is(200));
    };
    let watches = ["eventual", "strong"].map(|keyspace| {
        put(keyspace, "first");
        let path = format!("/v1/{keyspace}/watch?prefix=flag");
        let mut events = Events::open(victim, &path, &[]);
        let after = format!("--after={}", events.next().unwrap().id);
        let addresses = format!("{},{}", victim.address, healthy.address);
        let mut command = Command::new(kv_path());
        command.args(["watch", "--keyspace", keyspace, "--addr", &addresses, &after]);
        let mut command = command.stdout(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap();
        let mut printed = BufReader::new(command.stdout.take().unwrap()).lines();
        put(keyspace, "before");
        assert!(printed.any(|line| line.unwrap().contains("before")));
        (keyspace, path, events, command, printed)
    });
    let mut etcd =
        Etcd::at(victim).stream("watch", "", json!({ "create_request": { "key": "flag" } }));
    assert_eq!(etcd.next().unwrap()["result"]["created"], true);

    ["n1", "n2"].into_iter().for_each(|other| network.cut("n3", other));
    for (keyspace, path, mut events, mut command, mut printed) in watches {
        put(keyspace, "flag");
        let end = events.next_data();
        assert!(end.name == "end" && end.data["code"] == "no_quorum", "{end:?}");
        victim.get(&path).expect(503);
        let mut resumed = Events::open(healthy, &path, &[("Last-Event-ID", &end.id)]);
        assert_contains(&resumed.next_data().data.to_string(), "flag");
        assert!(printed.any(|line| line.unwrap().contains("flag")));
        command.kill().unwrap();
        command.wait().unwrap();
    }
    assert_contains(&etcd.last().unwrap()["error"].to_string(), "out of touch");
}
