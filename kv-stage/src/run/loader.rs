//! Makes the requests for three commands of the web page's scripts. `load` fills simulated nodes with keys (`item0`,
//! `item1`, and so on), for example so that they write tables to disk. `reread` reads these keys back. `inherit`
//! gives version vectors the past of an older cluster.

use kv_core::model::Keyspace;
use kv_core::model::time::Stamp;
use kv_core::model::version::{Clock, Context, Dot};
use kv_sim::{Action, Choices, ClientOperation, World};

use super::cluster::Cluster;
use super::copies::vectors::inherited_actor;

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

    /// For `inherit`: a delete by a client that has seen a write of each of these many servers, which are all gone.
    /// `None` unless an owner is awake.
    ///
    /// This leaves what the replacement of real servers would, in a fraction of the time. To remove the tombstone, the
    /// owners add its writes to their clock of the partition. Later vectors there begin with those pairs, and may be
    /// pruned at once.
    pub(crate) fn delete_with_past(cluster: &Cluster, key: &[u8], servers: u8) -> Option<Action> {
        let node = cluster.owners_of(key).into_iter().find(|owner| cluster.is_awake(*owner))?;

        let mut past = Clock::default();
        for number in 1..=servers {
            past.advance(Dot { actor: inherited_actor(number), counter: 1 }, Stamp(number.into()));
        }

        let choices = Choices { quorum: None, context: Some(Context::of(key, past).to_text()) };
        let operation = ClientOperation::delete(Keyspace::Eventual, key.to_vec().into());
        Some(Action::ClientWith { client: None, node, operation, choices })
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
