//! Incidents on real nodes: the drills of the simulator, with real disks, clocks and sockets.

mod back_pressure;
mod cleanup;
mod copies;
mod idle_disk;
pub(crate) mod machine;
mod progress;
mod slow_links;
mod slow_reads;
mod surroundings;
mod time;

use kv_core::model::status::RaftRole;
use kv_native::client::probe;
use kv_tests::{Cluster, NodeProcess, eventually};
use serde_json::{Value, json};

/// The most operations that a batch may have in all keyspaces.
const BATCH: usize = 128;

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
            let groups = probe::status(&node.address).unwrap_or_default().groups;
            groups.get(1).is_some_and(|shard| shard.role == RaftRole::Leader)
        };
        cluster.nodes.iter().position(leads).ok_or_else(String::new)
    })
}
