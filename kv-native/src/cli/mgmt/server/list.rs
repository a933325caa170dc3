//! `kv mgmt -r server -c list`: every node with its health and role.

use std::thread;

use kv_core::model::status::{NodeStatus, RaftRole};

use super::home::Home;
use super::registry::{Entry, Registry};
use super::{process, status};
use crate::cli::table::Table;
use crate::cli::{Exit, output, say};

/// Prints all nodes as a table.
pub(super) fn list(home: &Home) -> Result<(), Exit> {
    let registry = Registry::load(home)?;
    if registry.nodes.is_empty() {
        say("there are no nodes; kv mgmt -r server -c start -h 127.0.0.1:7101 starts one");
    }
    let statuses = fetch_all(&registry.nodes);
    let mut table = Table::new(&["NAME", "ADDRESS", "HEALTH", "ROLE"]);
    let mut groups = statuses.iter().flatten().flat_map(|status| &status.groups);
    let sharded = groups.any(|group| group.shard.is_some());
    for (entry, status) in registry.nodes.iter().zip(&statuses) {
        let health = match status {
            Some(status) if status.cluster.is_some() => "healthy",
            Some(_) => "joining",
            None if process::find(home, entry)?.is_some() => "unresponsive",
            None => "down",
        };
        let role = status.as_ref().map_or("-", |status| role(status, sharded));
        table.row([&entry.name, &entry.address.to_string(), health, role].map(str::to_owned));
    }
    output(table.to_string().as_bytes())
}

/// Fetches the status of all nodes at the same time.
pub(super) fn fetch_all(entries: &[Entry]) -> Vec<Option<NodeStatus>> {
    let ask = |entry: &Entry| {
        let status = status::fetch(&entry.address.reachable().to_string());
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
fn role(status: &NodeStatus, sharded: bool) -> &'static str {
    let mut groups = status.groups.iter().filter(|group| group.shard.is_some() == sharded);
    let leads = groups.any(|group| group.role == RaftRole::Leader);
    if leads { "leader" } else { "follower" }
}
