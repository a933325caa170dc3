//! `kv mgmt -r server -c list`: every node with its health and role.

use std::thread;

use serde_json::json;

use kv_core::model::status::{NodeStatus, RaftRole};

use super::home::Home;
use super::process;
use super::registry::{Entry, Registry};
use crate::cli::table::Table;
use crate::cli::{Exit, report, say};
use crate::client::probe;

/// Prints all nodes as a table.
pub(super) fn list(home: &Home) -> Result<(), Exit> {
    let registry = Registry::load(home)?;
    if registry.nodes.is_empty() {
        say("there are no nodes; kv mgmt -r server -c start -h 127.0.0.1:7101 starts one");
    }

    let statuses = fetch_all(&registry.nodes);
    let mut groups = statuses.iter().flatten().flat_map(|status| &status.groups);
    let any_node_has_shard = groups.any(|group| group.shard.is_some());

    let mut nodes = Vec::new();
    let mut table = Table::new(&["NAME", "ADDRESS", "HEALTH", "ROLE"]);
    for (entry, status) in registry.nodes.iter().zip(&statuses) {
        let health = match status {
            Some(status) if status.cluster.is_some() => "healthy",
            Some(_) => "joining",
            None if process::find(home, entry)?.is_some() => "unresponsive",
            None => "down",
        };
        let role = status.as_ref().map(|status| role_of(status, any_node_has_shard));

        let name = &entry.name;
        let address = entry.address.to_string();
        nodes.push(json!({ "name": name, "address": address, "health": health, "role": role }));
        table.row([name, &address, health, role.unwrap_or("-")].map(str::to_owned));
    }
    report(&json!({ "nodes": nodes }), &table.to_string())
}

/// Fetches the status of all nodes at the same time.
pub(super) fn fetch_all(entries: &[Entry]) -> Vec<Option<NodeStatus>> {
    let ask = |entry: &Entry| {
        let status = probe::status(&entry.address.reachable().to_string()).ok();
        // A node with another name may answer at this address.
        status.filter(|status| status.node.name == entry.name)
    };
    thread::scope(|scope| {
        let asked: Vec<_> = entries.iter().map(|entry| scope.spawn(move || ask(entry))).collect();
        asked.into_iter().map(|asked| asked.join().ok().flatten()).collect()
    })
}

/// The role of a node in the list: whether it leads a shard of the `strong` keyspace. If no node has a
/// shard, the leader of the metadata group counts.
fn role_of(status: &NodeStatus, any_node_has_shard: bool) -> &'static str {
    let mut groups =
        status.groups.iter().filter(|group| group.shard.is_some() == any_node_has_shard);
    let leads = groups.any(|group| group.role == RaftRole::Leader);
    if leads { "leader" } else { "follower" }
}
