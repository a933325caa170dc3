//! Client commands for the keyspace `strong`, and how shards and members are shown and changed.

use std::io::{BufRead as _, BufReader};
use std::process::Stdio;

use kv_tests::{Cluster, Events, NodeProcess, Ran, assert_contains, eventually};
use serde_json::{Value, json};

use super::{cluster, put};

#[test]
fn the_client_commands_support_the_strong_keyspace() {
    let cluster = cluster(3, &["--shards", "2"]);
    let strong = |node: usize, arguments: &[&str]| {
        let arguments = [&arguments[..1], &["--keyspace", "strong"], &arguments[1..]].concat();
        cluster.nodes[node].kv(&arguments)
    };
    let done = |node, arguments: &[&str]| strong(node, arguments).ok();
    let failed = |node, arguments: &[&str], code, expected| {
        assert_contains(&strong(node, arguments).message(code), expected)
    };
    failed(0, &["get", "a/b"], 4, "no value");
    done(0, &["put", "a/b", "one", "--if-absent"]);
    failed(1, &["put", "a/b", "two", "--if-absent"], 5, "nothing was changed");
    assert_eq!(done(2, &["get", "a/b"]), "one");
    let revision = put(&cluster.nodes[0], "a%2Fb", "two").to_string();
    done(1, &["put", "a/b", "three", "--if-match", &revision]);
    failed(1, &["delete", "a/b", "--if-match", &revision], 5, "nothing was changed");
    done(0, &["put", "a/c", "four", "--ttl", "600"]);
    put(&cluster.nodes[0], "a%2Fd", "\u{1}");
    let mut lines: Vec<String> = done(2, &["scan", "a/"]).lines().map(str::to_owned).collect();
    lines.sort();
    assert_eq!(lines, ["a/b\tthree", "a/c\tfour", "a/d\tbase64:AQ=="]);
    done(1, &["delete", "a/b"]);
    eventually("every replica has applied the delete", || {
        let Ran { code, err: error, .. } = strong(0, &["get", "--stale", "a/b"]);
        if code == Some(4) && error.contains("no value") { Ok(()) } else { Err(error) }
    });
    failed(0, &["get", "--quorum", "2", "a/c"], 2, "not supported");
    cluster.nodes[0].kv(&["put", "--if-absent", "k", "v"]).says(2, "not supported");
    cluster.nodes[0].kv(&["get", "--stale", "k"]).says(2, "not supported");
    cluster.nodes[0].kv(&["put", "--ttl", "600", "k", "v"]).ok();
    assert_eq!(cluster.nodes[0].kv(&["scan"]).quiet(), "k\tv\n");
    assert_eq!(cluster.nodes[1].kv(&["scan", "--count"]).quiet(), "1\n");
}

#[test]
fn the_client_commands_support_transactions_leases_and_history() {
    let cluster = cluster(1, &[]);
    let run = |line: &str| cluster.nodes[0].kv(&line.split(' ').collect::<Vec<_>>());
    let done = |line: &str| run(line).ok().trim_end().to_owned();
    let id = done("lease grant 600");
    assert_eq!(done("lease list"), id);
    done(&format!("put --keyspace strong --lease {id} a one"));
    done(&format!("lease renew {id}"));
    assert!(done(&format!("lease show {id} --keys")).ends_with("600000 ms left\na"));
    let record: Value = serde_json::from_str(&done("get --json --keyspace strong a")).unwrap();
    assert!(record["lease"] == id && record["created"] == 2 && record["version"] == 1, "{record}");
    done(&format!("lease revoke {id}"));
    run(&format!("lease show {id}")).exits(4);

    let file = cluster.folder.path().join("transaction.json");
    std::fs::write(&file, r#"{"then": [{"put": {"key": "a", "value": "two"}}]}"#).unwrap();
    cluster.nodes[0].kv(&["txn", file.to_str().unwrap()]).prints(0, r#""succeeded":true"#);
    assert_eq!(done("history"), "4");
    assert_eq!(done("get --keyspace strong --revision 2 a"), "one");
    assert_eq!(done("scan --keyspace strong --revision 2"), "a\tone");
    done("history compact 4");
    run("get --keyspace strong --revision 2 a").exits(12);
    done("history advance 1000 --shard 0");
    assert_eq!(done("history"), "1000");
}

#[test]
fn kv_watch_prints_changes() {
    let node = &cluster(1, &[]).nodes[0];
    let begin = Events::open(node, "/v1/strong/watch", &[]).next().unwrap().id;
    put(node, "a", "one");
    let mut child = node
        .command(&["watch", "--keyspace=strong", "--after", &begin, "a"])
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
    let mut next = || lines.next().unwrap().unwrap();
    assert_eq!(next(), "put\ta\tone");
    node.delete("/v1/strong/keys/a").expect(200);
    assert_eq!(next(), "delete\ta");
    child.kill().unwrap();
    child.wait().unwrap();
    node.kv(&["watch", "--after", "nonsense"]).says(2, "not the id");
}

#[test]
fn shards_status_and_metrics_show_replicas_and_leaders() {
    let cluster = cluster(3, &["--shards", "2"]);
    put(&cluster.nodes[0], "k", "v");
    let node = &cluster.nodes[1];
    let answer = node.get("/v1/shards").expect(200).json();
    let shards = answer["shards"].as_array().unwrap();
    assert_eq!(shards.len(), 2);
    for (number, shard) in shards.iter().enumerate() {
        assert_eq!((&shard["shard"], &shard["group"]), (&json!(number), &json!(number + 1)));
        let mut replicas: Vec<&str> =
            shard["replicas"].as_array().unwrap().iter().filter_map(Value::as_str).collect();
        replicas.sort_unstable();
        assert_eq!(replicas, ["n1", "n2", "n3"]);
        assert!(replicas.contains(&shard["leader"].as_str().unwrap_or_default()), "{shard}");
        let here = &shard["here"];
        assert!(here["term"].as_u64() > Some(0) && here["lag"].is_u64(), "{shard}");
    }
    let status = node.get("/v1/status").expect(200).json();
    let group = &status["groups"][1];
    assert_eq!((&group["id"], &group["shard"]), (&json!(1), &json!(0)));
    assert_eq!(status["groups"][0]["shard"], Value::Null);
    let metrics = node.get("/metrics").expect(200).text();
    for line in ["kv_raft_voters{group=\"2\"} 3", "kv_raft_leader_known{group=\"2\"} 1"] {
        assert!(metrics.lines().any(|found| found == line), "{line} is not in {metrics}");
    }
    assert!(metrics.contains("kv_raft_apply_lag{group=\"1\"}"), "{metrics}");
    let output = node.kv(&["status"]).out;
    assert!(output.contains("metadata led by") && output.contains("shard 1  led by"), "{output}");
}

#[test]
fn a_node_without_a_replica_of_a_shard_knows_its_leader() {
    let cluster = cluster(4, &[]);
    let shard = |node: &NodeProcess| {
        let answer = node.get("/v1/shards").expect(200).json();
        answer["shards"][0].clone()
    };
    let outside = cluster.nodes.iter().filter(|node| shard(node)["here"].is_null());
    assert_eq!(outside.count(), 1, "three of four nodes have a replica");
    eventually("all nodes name the same leader", || {
        let mut leaders: Vec<Value> =
            cluster.nodes.iter().map(|node| shard(node)["leader"].clone()).collect();
        leaders.extend(cluster.nodes.iter().map(|node| {
            let status = node.get("/v0/cluster/status").expect(200).json();
            status["cluster"]["leader"]["id"].clone()
        }));
        let same = leaders.iter().all(|leader| leader.is_string() && *leader == leaders[0]);
        if same { Ok(()) } else { Err(format!("{leaders:?}")) }
    });
}

#[test]
#[ignore = "depends on real time limits"]
fn members_can_be_added_listed_and_removed() {
    let mut cluster = Cluster::start_separately(3);
    let add =
        |node: &NodeProcess, other: &NodeProcess| node.kv(&["members", "add", &other.address]);
    add(&cluster.nodes[0], &cluster.nodes[1]).says(0, "n2 is now a member");
    cluster.nodes[0].post("/v1/members", b"{}").expect(400);
    let body = json!({ "address": cluster.nodes[2].address }).to_string();
    let taken = cluster.nodes[0].post("/v1/members", body.as_bytes()).expect(200);
    assert_eq!(taken.json(), json!({ "name": "n3" }));
    cluster.wait_settled(3);
    let node = &cluster.nodes[0];
    let listed = node.kv(&["members"]).ok();
    assert!(["n1", "n2", "n3"].iter().all(|name| listed.contains(name)), "{listed}");
    for query in ["force=x", "power=1"] {
        node.delete(&format!("/v1/members/n3?{query}")).expect(400);
    }
    eventually("n3 is removed", || node.kv(&["members", "remove", "n3"]).result());
    node.kv(&["members", "remove", "n3"]).says(4, "no member");
}

#[test]
#[ignore = "slow"]
fn a_member_needed_for_a_majority_is_removed_only_by_force() {
    let mut cluster = cluster(3, &[]);
    cluster.nodes[2].kill();
    let node = &cluster.nodes[0];
    eventually("n3 is reported as down", || {
        let members = node.get("/v1/members").is(200)?.json();
        let rows = members["members"].as_array().cloned().unwrap_or_default();
        let dead = rows.iter().any(|one| one["name"] == "n3" && one["alive"] == false);
        if dead { Ok(()) } else { Err(members.to_string()) }
    });
    let refusal = node.delete("/v1/members/n2").expect(409).json();
    assert!(
        refusal["error"].as_str().unwrap().contains("no majority of reachable replicas"),
        "{refusal}"
    );
    node.kv(&["members", "remove", "n2"]).says(5, "nothing was changed");
    node.put("/v1/strong/keys/k", b"v").expect(200);
    node.kv(&["members", "remove", "n2", "--force"]).ok();
}
