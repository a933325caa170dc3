//! The native HTTP API of the keyspace `strong`, on clusters of one to four nodes.

mod batch;
mod history;
mod keys;
mod leases;
mod limits;
mod scan;
mod sessions;
mod tools;
mod transaction;
mod watch;

use kv_tests::{Answer, Cluster, NodeProcess, eventually};
use serde_json::Value;

/// Starts a cluster of this size, and waits until every shard responds through every node.
fn cluster(nodes: usize, arguments: &[&str]) -> Cluster {
    let cluster = Cluster::start_with(nodes, arguments);
    serves(&cluster);
    cluster
}

/// Waits until every shard responds through every node.
fn serves(cluster: &Cluster) {
    for node in &cluster.nodes {
        eventually(&format!("{} serves strong", node.name), || {
            node.get("/v1/strong/keys?limit=1&timeout_ms=1000&prefix=%FF%FF").is(200)
        });
    }
}

/// The path of a key.
fn at(key: &str) -> String {
    format!("/v1/strong/keys/{key}")
}

/// Stores a value, and returns its revision.
fn put(node: &NodeProcess, key: &str, value: &str) -> u64 {
    revision(&node.put(&at(key), value.as_bytes()).expect(200))
}

/// The revision in the response to a write.
fn revision(answer: &Answer) -> u64 {
    answer.json()["revision"].as_u64().unwrap_or_else(|| panic!("no revision: {}", answer.text()))
}

/// Checks that a response is an error with this status, and that its message contains `expected`. Returns the
/// JSON body.
fn refused(answer: Answer, status: u16, expected: &str) -> Value {
    let json = answer.expect(status).json();
    let error = json["error"].as_str().unwrap_or_default().to_owned();
    assert!(error.contains(expected), "{expected:?} is not in {error:?}");
    json
}

/// The shard of a key, according to the receipt of a read.
fn shard_of(node: &NodeProcess, key: &str) -> u64 {
    let receipt = node.get(&format!("{}?receipt=1", at(key))).header("kv-receipt").to_owned();
    let receipt: Value = serde_json::from_str(&receipt).unwrap();
    receipt["shard"].as_u64().unwrap()
}
