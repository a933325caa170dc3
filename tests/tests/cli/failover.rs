//! `--addr a,b,c`: requests move on to another node, but no single write that may have happened is repeated.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::process::Stdio;

use kv_tests::{Cluster, Events, NodeProcess, addresses_of, eventually};
use serde_json::{Value, json};

use super::lost_responses::Relay;
use super::scripted_node::{OK, STREAM};
use super::{JsonRun, NOBODY, json_command, kv};

/// Runs a command through two relays that both lose the responses to requests with `marker`. Checks that only one
/// such request reached the node.
fn sent_once(node: &str, marker: &'static str, line: &str) -> JsonRun {
    let relays = [Relay::start(node, marker), Relay::start(node, marker)];
    let ran = kv(&format!("{NOBODY},{},{}", relays[0].address, relays[1].address), line);
    assert_eq!(relays.map(|relay| relay.lost()), [1, 0], "{line}: {ran:?}");
    ran
}

#[test]
fn a_write_whose_response_is_lost_is_reported_as_unknown_and_not_repeated() {
    let cluster = Cluster::start_separately(2);
    let node = &cluster.nodes[0].address;
    let lose = |marker, line: &str| {
        kv(NOBODY, line).failed(8, "no_connection", "unchanged");
        sent_once(node, marker, line).failed(9, "no_response", "unknown");
    };
    for keyspace in ["eventual", "strong", "causal"] {
        let get = || kv(node, &format!("get --keyspace {keyspace} k"));
        lose("PUT /", &format!("put --keyspace {keyspace} k v"));
        assert_eq!(get().done()["value"], "v");
        lose("DELETE /", &format!("delete --keyspace {keyspace} k"));
        get().failed(4, "key_not_found", "unchanged");
    }
    lose("PATCH /", "settings read_quorum 1");
    assert_eq!(kv(node, "settings read_quorum").done()["value"], 1);
    lose("PUT /", "auth role reader --read strong/");
    lose("PUT /", "auth user ada --role reader");
    assert_eq!(kv(node, "auth").done()["users"]["ada"]["roles"], json!(["reader"]));
    lose("DELETE /", "auth remove-user ada");
    lose("POST /", &format!("members add {}", cluster.nodes[1].address));
    lose("DELETE /", "members remove n2");
}

#[test]
fn kv_mgmt_tells_a_lost_response_from_a_refused_connection() {
    let cluster = Cluster::start_separately(1);
    let node = &cluster.nodes[0].address;
    let relay = Relay::start(node, "PUT /");
    let write = |host| kv("", &format!("mgmt -r client -c write -h {host} -k k -v v"));
    let refused = write(NOBODY).failed(1, "no_connection", "unchanged");
    assert!(refused.to_string().contains("nothing was sent"), "{refused}");
    let lost = write(&relay.address).failed(1, "no_response", "unknown");
    assert!(lost.to_string().contains("unknown whether the write took effect"), "{lost}");
    assert_eq!(relay.lost(), 1);
    assert_eq!(kv("", &format!("mgmt -r client -c read -h {node}")).done()["value"], "v");
}

#[test]
fn a_restore_repeats_writes_with_an_unknown_outcome_at_the_next_node() {
    let cluster = Cluster::start_separately(2);
    let from = &cluster.nodes[0].address;
    let to = &cluster.nodes[1].address;
    kv(from, "put lost v").done();
    kv(from, "put --keyspace strong later v").done();
    let folder = cluster.folder.path().join("backup");
    let saved = kv(&format!("{NOBODY},{from}"), &format!("backup {}", folder.display())).done();
    assert_eq!(saved["keys"], json!({ "eventual": 1, "strong": 1, "causal": 0 }));
    let restore = format!("restore {}", folder.display());
    let relay = Relay::start(to, "/eventual/import");
    assert_eq!(kv(&format!("{},{to}", relay.address), &restore).done()["keys"], saved["keys"]);
    assert_eq!(relay.lost(), 1);
    assert_eq!(kv(to, "get lost").done()["value"], "v");
    assert_eq!(kv(to, "get --keyspace strong later").done()["value"], "v");
    assert_eq!(kv(to, &format!("{restore} --yes")).done()["keys"], saved["keys"]);
}

#[test]
#[ignore = "slow"]
fn a_write_avoids_nodes_that_are_down_frozen_or_in_no_cluster() {
    let cluster = Cluster::start_separately(1);
    let node = &cluster.nodes[0].address;
    let mut outside = NodeProcess::new(cluster.folder.path(), "outside", &["--join", NOBODY]);
    outside.start();
    eventually("the node listens", || outside.get("/health").is(503));
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let frozen = listener.local_addr().unwrap();
    kv(&format!("{NOBODY},{frozen},{},{node}", outside.address), "put k v").done();
    assert_eq!(kv(node, "get k").done()["value"], "v");
}

#[test]
fn reads_and_scans_continue_at_the_next_node() {
    let node = &NodeProcess::single(&[]);
    let keys: Vec<String> = (0..1_001).map(|number| format!("k{number:04}")).collect();
    let puts: Value =
        keys.iter().map(|key| json!({ "action": "put", "key": key, "value": "v" })).collect();
    let body = json!({ "operations": puts }).to_string();
    eventually("the keys are stored", || node.post("/v1/strong/batch", body.as_bytes()).is(200));
    let after_loss = |marker, line| {
        let relay = Relay::start(&node.address, marker);
        let ran = kv(&format!("{},{}", relay.address, node.address), line);
        assert_eq!((ran.code, relay.lost()), (Some(0), 1), "{:?}", ran.messages);
        ran.results
    };
    let only = Relay::start(&node.address, "/keys/");
    kv(&only.address, "get --keyspace strong k0007").failed(8, "no_response", "unchanged");
    assert_eq!(after_loss("/keys/", "get --keyspace strong k0007")[0]["value"], "v");
    let records = after_loss("after=", "scan --keyspace strong");
    assert!(records.iter().map(|record| &record["key"]).eq(&keys));
}

#[test]
#[ignore = "depends on real time limits"]
fn a_scan_and_an_import_give_up_if_all_responses_are_lost() {
    let node = NodeProcess::single(&[]);
    let relay = Relay::start(&node.address, " /v1/");
    let file = node.folder().join("lines");
    std::fs::write(&file, r#"{"key": "k", "value": "v"}"#).unwrap();
    std::thread::scope(|scope| {
        scope.spawn(|| kv(&relay.address, "scan").failed(8, "no_response", "unchanged"));
        let relay = Relay::start(&node.address, "/import");
        let import = kv(&relay.address, &format!("import --yes {}", file.display()));
        assert_eq!(
            import.failed(9, "no_response", "unknown")["unknown_keys"],
            json!(["eventual/k"])
        );
    });
}

#[test]
#[ignore = "slow"]
fn a_watch_continues_at_the_next_node_without_a_gap_or_a_repetition() {
    let mut cluster = Cluster::start(3);
    let all = addresses_of(&cluster.nodes).join(",");
    // The condition makes it safe to repeat the write during an election.
    let put = |key: &str| {
        eventually("the key is written", || {
            let ran = kv(&all, &format!("put --keyspace strong --if-absent {key} v"));
            if matches!(ran.code, Some(0 | 5)) { Ok(()) } else { Err(format!("{ran:?}")) }
        });
    };
    put("before");
    let begin = Events::open(&cluster.nodes[0], "/v1/strong/watch", &[]).next().unwrap().id;
    let mut watch = json_command(&all, &format!("watch --keyspace strong --after {begin} k"));
    let mut watch = watch.stdout(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap();
    let mut lines = BufReader::new(watch.stdout.take().unwrap()).lines();
    let mut put_and_see = |key| {
        put(key);
        let event: Value = serde_json::from_str(&lines.next().unwrap().unwrap()).unwrap();
        assert!(event["changes"][0]["key"] == key && event["id"].is_string(), "{event}");
    };
    put_and_see("k1");
    cluster.nodes[0].kill();
    put_and_see("k2");
    cluster.nodes[0].start().wait_healthy();
    cluster.nodes[1].stop();
    put_and_see("k3");
    drop(cluster);
    assert_eq!(watch.wait().unwrap().code(), Some(8));
    assert!(lines.next().is_none());
}

#[test]
#[ignore = "depends on real time limits"]
fn a_watch_reports_missed_changes_after_it_has_asked_every_node() {
    let mut cluster = Cluster::start_separately(1);
    let node = &mut cluster.nodes[0];
    let begin = Events::open(node, "/v1/eventual/watch", &[]).next().unwrap().id;
    kv(&node.address, "put k v").done();
    node.kill();
    node.start().wait_healthy();
    let second = Relay::start(&node.address, "/watch");
    let addresses = format!("{},{}", node.address, second.address);
    kv(&addresses, &format!("watch --keyspace eventual --after={begin}")).failed(
        12,
        "compacted",
        "unchanged",
    );
    assert_eq!(second.lost(), 1);
}

#[test]
fn a_watch_goes_on_as_long_as_each_connection_brings_progress() {
    let node = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = node.local_addr().unwrap().to_string();
    // Each connection breaks after one event. The last event ends it, because it is no JSON.
    let events = (1..=11).map(|id| format!("id: {id}")).chain(["data: ?".into()]);
    std::thread::spawn(move || {
        for (event, mut client) in events.zip(node.incoming().flatten()) {
            BufReader::new(&client).lines().map(Result::unwrap).find(String::is_empty);
            write!(client, "{OK}{STREAM}{event}\n\n").unwrap();
        }
    });
    let ended = kv_tests::kv(&["watch", "--addr", &address]);
    assert!(ended.err.contains("--after 11"), "{ended:?}");
}
