//! Client commands for the keyspace `strong`, and how shards and members are shown and changed.

use std::io::{BufRead as _, BufReader};
use std::process::Stdio;

use kv_tests::process::{NodeProcess, command, eventually};
use serde_json::{Value, json};

use super::{cluster, put};

/// Runs a client command, and returns its exit code, output and errors.
fn kv(node: &NodeProcess, arguments: &[&str]) -> (Option<i32>, String, String) {
    let output =
        command(arguments).env("KV_ADDR", &node.address).stdin(Stdio::null()).output().unwrap();
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    (output.status.code(), text(&output.stdout), text(&output.stderr))
}

#[test]
fn the_client_commands_support_the_strong_keyspace() {
    let cluster = cluster(3, &["--shards", "2"]);
    let strong = |node: usize, arguments: &[&str]| {
        let arguments = [&arguments[..1], &["--keyspace", "strong"], &arguments[1..]].concat();
        kv(&cluster.nodes[node], &arguments)
    };
    let done = |node: usize, arguments: &[&str]| {
        let (code, output, error) = strong(node, arguments);
        assert_eq!(code, Some(0), "{arguments:?}: {error}");
        output
    };
    let failed = |node: usize, arguments: &[&str], exit_code: i32, expected: &str| {
        let (code, output, error) = strong(node, arguments);
        assert_eq!((code, &*output), (Some(exit_code), ""), "{arguments:?}: {error}");
        assert!(error.contains(expected), "{arguments:?}: {error}");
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
        let (code, _, error) = strong(0, &["get", "--stale", "a/b"]);
        if code == Some(4) && error.contains("no value") { Ok(()) } else { Err(error) }
    });
    failed(0, &["get", "--quorum", "2", "a/c"], 2, "not supported");
    let (code, _, error) = kv(&cluster.nodes[0], &["put", "--if-absent", "k", "v"]);
    assert!(code == Some(2) && error.contains("not supported"), "{error}");
    let (code, _, error) = kv(&cluster.nodes[0], &["get", "--stale", "k"]);
    assert!(code == Some(2) && error.contains("not supported"), "{error}");
    assert_eq!(kv(&cluster.nodes[0], &["put", "--ttl", "600", "k", "v"]).0, Some(0));
    assert_eq!(kv(&cluster.nodes[0], &["scan"]), (Some(0), "k\tv\n".into(), String::new()));
    assert_eq!(kv(&cluster.nodes[1], &["scan", "--count"]), (Some(0), "1\n".into(), String::new()));
}

#[test]
fn the_client_commands_support_transactions_leases_and_history() {
    let cluster = cluster(1, &[]);
    let run = |line: &str| kv(&cluster.nodes[0], &line.split(' ').collect::<Vec<_>>());
    let done = |line: &str| {
        let (code, output, error) = run(line);
        assert_eq!(code, Some(0), "{line}: {error}");
        output.trim_end().to_owned()
    };
    let id = done("lease grant 600");
    assert_eq!(done("lease list"), id);
    done(&format!("put --keyspace strong --lease {id} a one"));
    done(&format!("lease renew {id}"));
    assert!(done(&format!("lease show {id} --keys")).ends_with("600000 ms left\na"));
    let record: Value = serde_json::from_str(&done("get --json --keyspace strong a")).unwrap();
    assert!(record["lease"] == id && record["created"] == 2 && record["version"] == 1, "{record}");
    done(&format!("lease revoke {id}"));
    assert_eq!(run(&format!("lease show {id}")).0, Some(4));

    let file = cluster.folder.path().join("transaction.json");
    std::fs::write(&file, r#"{"then": [{"put": {"key": "a", "value": "two"}}]}"#).unwrap();
    let (code, output, error) = kv(&cluster.nodes[0], &["txn", file.to_str().unwrap()]);
    assert!(code == Some(0) && output.contains(r#""succeeded":true"#), "{output}{error}");
    assert_eq!(done("history"), "4");
    assert_eq!(done("get --keyspace strong --revision 2 a"), "one");
    assert_eq!(done("scan --keyspace strong --revision 2"), "a\tone");
    done("history compact 4");
    assert_eq!(run("get --keyspace strong --revision 2 a").0, Some(12));
    done("history advance 1000 --shard 0");
    assert_eq!(done("history"), "1000");
}

#[test]
fn kv_watch_prints_changes() {
    let cluster = cluster(1, &[]);
    let node = &cluster.nodes[0];
    let begin = kv_tests::events::Events::open(node, "/v1/strong/watch", &[]).next().unwrap().id;
    put(node, "a", "one");
    let mut child = command(&["watch", "--after", &begin, "a"])
        .env("KV_ADDR", &node.address)
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
    let mut next = || -> Value { serde_json::from_str(&lines.next().unwrap().unwrap()).unwrap() };
    assert_eq!(next()["changes"][0]["value_base64"], "b25l");
    put(node, "a", "two");
    assert_eq!(next()["changes"][0]["value_base64"], "dHdv");
    child.kill().unwrap();
    child.wait().unwrap();
    let (code, _, error) = kv(node, &["watch", "--after", "nonsense"]);
    assert!(code == Some(2) && error.contains("not the id"), "{error}");
}

#[test]
fn shards_status_and_metrics_show_replicas_and_leaders() {
    let cluster = cluster(3, &["--shards", "2"]);
    put(&cluster.nodes[0], "k", "v");
    let node = &cluster.nodes[1];
    let answer = node.get("/v1/shards").is(200).unwrap().json();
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
    let status = node.get("/v1/status").is(200).unwrap().json();
    let group = &status["groups"][1];
    assert_eq!((&group["id"], &group["shard"]), (&json!(1), &json!(0)));
    assert_eq!(status["groups"][0]["shard"], Value::Null);
    let metrics = node.get("/metrics").is(200).unwrap().text();
    for line in ["kv_raft_voters{group=\"2\"} 3", "kv_raft_leader_known{group=\"2\"} 1"] {
        assert!(metrics.lines().any(|found| found == line), "{line} is not in {metrics}");
    }
    assert!(metrics.contains("kv_raft_apply_lag{group=\"1\"}"), "{metrics}");
    let output = kv(node, &["status"]).1;
    assert!(output.contains("metadata led by") && output.contains("shard 1  led by"), "{output}");
}

#[test]
fn a_node_without_a_replica_of_a_shard_knows_its_leader() {
    let cluster = cluster(4, &[]);
    let shard = |node: &NodeProcess| {
        let answer = node.get("/v1/shards").is(200).unwrap().json();
        answer["shards"][0].clone()
    };
    let outside = cluster.nodes.iter().filter(|node| shard(node)["here"].is_null());
    assert_eq!(outside.count(), 1, "three of four nodes have a replica");
    eventually("all nodes name the same leader", || {
        let mut leaders: Vec<Value> =
            cluster.nodes.iter().map(|node| shard(node)["leader"].clone()).collect();
        leaders.extend(cluster.nodes.iter().map(|node| {
            let status = node.get("/v0/cluster/status").is(200).unwrap().json();
            status["cluster"]["leader"]["id"].clone()
        }));
        let same = leaders.iter().all(|leader| leader.is_string() && *leader == leaders[0]);
        if same { Ok(()) } else { Err(format!("{leaders:?}")) }
    });
}

#[test]
fn members_can_be_added_listed_and_removed() {
    let mut cluster = kv_tests::cluster::Cluster::start_separately(3);
    let add =
        |node: &NodeProcess, other: &NodeProcess| kv(node, &["members", "add", &other.address]);
    let (code, _, error) = add(&cluster.nodes[0], &cluster.nodes[1]);
    assert!(code == Some(0) && error.contains("n2 is now a member"), "{error}");
    cluster.nodes[0].post("/v1/members", b"{}").is(400).unwrap();
    let body = json!({ "address": cluster.nodes[2].address }).to_string();
    let taken = cluster.nodes[0].post("/v1/members", body.as_bytes()).is(200).unwrap();
    assert_eq!(taken.json(), json!({ "name": "n3" }));
    cluster.wait_settled(3);
    let node = &cluster.nodes[0];
    let (code, listed, _) = kv(node, &["members"]);
    assert!(
        code == Some(0) && ["n1", "n2", "n3"].iter().all(|name| listed.contains(name)),
        "{listed}"
    );
    for query in ["force=x", "power=1"] {
        node.delete(&format!("/v1/members/n3?{query}")).is(400).unwrap();
    }
    eventually("n3 is removed", || match kv(node, &["members", "remove", "n3"]) {
        (Some(0), ..) => Ok(()),
        (_, _, error) => Err(error),
    });
    let (code, _, error) = kv(node, &["members", "remove", "n3"]);
    assert!(code == Some(4) && error.contains("no member"), "{error}");
}

#[test]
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
    let refusal = node.delete("/v1/members/n2").is(409).unwrap().json();
    assert!(
        refusal["error"].as_str().unwrap().contains("no majority of reachable replicas"),
        "{refusal}"
    );
    let (code, _, error) = kv(node, &["members", "remove", "n2"]);
    assert!(code == Some(5) && error.contains("nothing was changed"), "{error}");
    node.put("/v1/strong/keys/k", b"v").is(200).unwrap();
    let (code, _, error) = kv(node, &["members", "remove", "n2", "--force"]);
    assert_eq!(code, Some(0), "{error}");
}
