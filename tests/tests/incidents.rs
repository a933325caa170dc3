//! Incidents on real nodes: the drills of the simulator, with real disks, clocks and sockets.

mod back_pressure;
mod cleanup;
mod copies;
mod machine;
mod progress;
mod slow_links;
mod time;

use kv_tests::cluster::Cluster;
use kv_tests::process::{NodeProcess, command, eventually};
use serde_json::{Value, json};

/// The most operations that a batch may have in all keyspaces.
const BATCH: usize = 128;

/// Runs a command against a node, and returns what it prints.
fn kv(node: &NodeProcess, arguments: &[&str]) -> String {
    let output = command(arguments).env("KV_ADDR", &node.address).output().unwrap();
    assert!(output.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

fn status(node: &NodeProcess) -> Value {
    eventually("the node has a status", || node.get("/v1/status").is(200)).json()
}

/// Waits until a field of a node's status has a value.
fn wait_for(node: &NodeProcess, pointer: &str, wanted: &Value) {
    eventually(&format!("{} reports {wanted} as {pointer}", node.name), || {
        let found = status(node).pointer(pointer).cloned().unwrap_or_default();
        if found == *wanted { Ok(()) } else { Err(found.to_string()) }
    });
}

/// Changes settings, and waits until all nodes have them.
fn set(cluster: &Cluster, settings: &Value) {
    let first = &cluster.nodes[0];
    eventually("the settings change", || {
        first.put("/config", settings.to_string().as_bytes()).is(200)
    });
    for node in &cluster.nodes {
        wait_for(node, "/settings", &status(first)["settings"]);
    }
}

/// Repeats a write until it succeeds.
fn put(node: &NodeProcess, path: &str, value: &[u8]) {
    eventually(&format!("{} writes {path}", node.name), || node.put(path, value).is(200));
}

/// Sends one operation for each of `count` keys with the same tag, in batches. `fields` has all but the key.
fn batches(node: &NodeProcess, keyspace: &str, count: usize, fields: &Value) {
    let operation = |number| {
        let mut operation = fields.clone();
        operation["key"] = json!(format!("{{tag}}{number:05}"));
        operation
    };
    for operations in (0..count).map(operation).collect::<Vec<_>>().chunks(BATCH) {
        let body = json!({ "operations": operations }).to_string();
        eventually("a batch succeeds", || {
            node.post(&format!("/v1/{keyspace}/batch"), body.as_bytes()).is(200)
        });
    }
}

/// The position of the running node that leads the first shard of `strong`.
fn leader(cluster: &Cluster) -> usize {
    eventually("the shard has a leader", || {
        let leads = |node: &NodeProcess| {
            node.get("/v1/status")
                .is(200)
                .is_ok_and(|it| it.json()["groups"][1]["role"] == "leader")
        };
        cluster.nodes.iter().position(leads).ok_or_else(String::new)
    })
}

/// Bytes that cannot be compressed.
fn noise(bytes: usize) -> Vec<u8> {
    let mut rng = kv_core::rng::Rng::new(1);
    (0..bytes).map(|_| rng.any() as u8).collect()
}
