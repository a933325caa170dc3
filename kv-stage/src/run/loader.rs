//! Makes the requests for two commands of the web page's scripts. `load` fills simulated nodes with keys (`item0`,
//! `item1`, and so on), for example so that they write tables to disk. `reread` reads these keys back.

use kv_core::model::Keyspace;
use kv_sim::{Action, ClientOperation, World};

use super::cluster::Cluster;

/// The most keys that `reread` reads.
const READS_MAX: usize = 300;

#[derive(Clone, Default)]
pub(crate) struct Loader {
    /// The number of the next key. Some earlier numbers were skipped, because their keys had no suitable owner.
    next_item: u32,
}

impl Loader {
    pub(crate) fn has_loaded(&self) -> bool {
        self.next_item > 0
    }

    /// A write of the next key in the keyspace that is shown, with a value of this many bytes. The write goes to an
    /// owner that is awake: `wanted_node`, or without one, the first. If there is no such owner, the key is skipped
    /// and the result is `None`.
    pub(crate) fn next_write(
        &mut self,
        cluster: &Cluster,
        wanted_node: Option<u16>,
        bytes: usize,
    ) -> Option<Action> {
        let item = self.next_item;
        let key = format!("item{item}");
        self.next_item += 1;

        let mut owners = cluster.world.replicas(cluster.setup.keyspace, key.as_bytes());
        // The causal keyspace has no owners until its first request, so any node will do then.
        if owners.is_empty() {
            owners = cluster.nodes().collect();
        }
        owners.retain(|owner| {
            cluster.is_awake(*owner) && wanted_node.is_none_or(|node| node == *owner)
        });
        let node = *owners.first()?;

        // The value is the key's number, padded with zeros.
        let value = format!("{item:0bytes$}").into();
        let operation = ClientOperation::put(cluster.setup.keyspace, key.into(), value);
        Some(Action::Client { client: None, node, operation })
    }

    /// For `load all`: a write of `k1`, `k2` or another key of the background traffic. `None` unless an owner is awake.
    pub(crate) fn background_key_write(cluster: &Cluster, number: u32) -> Option<Action> {
        let key = format!("k{number}");
        let owners = cluster.owners_of(key.as_bytes());
        let node = owners.into_iter().find(|owner| cluster.is_awake(*owner))?;

        let value = format!("v0.{number}");
        let operation = ClientOperation::put(cluster.setup.keyspace, key.into(), value.into());
        Some(Action::Client { client: None, node, operation })
    }

    /// Reads of the latest loaded keys that a node owns in `eventual`. Empty if the node is not running.
    pub(crate) fn reads(&self, world: &World, node: u16) -> Vec<Action> {
        let Some(running) = world.node(node) else { return Vec::new() };
        (0..self.next_item)
            .rev()
            .map(|item| format!("item{item}"))
            .filter(|key| running.inspect().owns(key.as_bytes()))
            .take(READS_MAX)
            .map(|key| ClientOperation::get(Keyspace::Eventual, key.into()))
            .map(|operation| Action::Client { client: None, node, operation })
            .collect()
    }
}
