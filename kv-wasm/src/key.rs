//! A key of any keyspace on all nodes: who stores which value, and whether that is current.

use kv_core::model::id::ShardId;
use kv_core::model::{self, ring};
use kv_core::text;
use kv_sim::{ClientOperation, World};
use serde::{Deserialize, Serialize};
use tsify::Tsify;

use crate::inspect::{KeyCopy, copy, latest_layout};
use crate::lines::Names;
use crate::owners::{self, CopyState, OwnerObject};

/// A key with its keyspace.
#[derive(Clone, Debug, Serialize, Deserialize, Tsify)]
pub struct Key {
    /// The same name stands for a different key in each keyspace.
    pub keyspace: Keyspace,
    /// The key as text.
    pub name: String,
}

/// A set of keys with one consistency model.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, Tsify)]
#[serde(rename_all = "snake_case")]
pub enum Keyspace {
    /// The eventually consistent keyspace.
    Eventual,
    /// The causally consistent keyspace.
    Causal,
    /// The linearizable keyspace.
    Strong,
}

/// A key on all nodes of the cluster.
#[derive(Clone, Debug, Serialize, Tsify)]
pub struct KeyObject {
    /// The key that was looked up on every node.
    pub key: Key,
    /// The partition of the key, if it is on the ring.
    pub partition: Option<u16>,
    /// The nodes that should store the key. On the ring, the first one is the preferred coordinator for writes.
    pub owners: Vec<OwnerObject>,
    /// The values on each node.
    pub values: Vec<Vec<String>>,
    /// For a key on the ring, each node's copy with its versions; `None` for nodes that are down or have none.
    pub copies: Vec<Option<KeyCopy>>,
}

impl Key {
    pub(crate) fn new(keyspace: model::Keyspace, name: String) -> Self {
        let keyspace = match keyspace {
            model::Keyspace::Eventual => Keyspace::Eventual,
            model::Keyspace::Causal => Keyspace::Causal,
            model::Keyspace::Strong => Keyspace::Strong,
        };
        Self { keyspace, name }
    }

    pub(crate) fn of(operation: &ClientOperation) -> Self {
        Self::new(operation.keyspace(), text::of_bytes(operation.key()))
    }
}

impl KeyObject {
    pub(crate) fn of(world: &World, key: &Key, names: &Names) -> Self {
        let name = key.name.as_bytes();
        match key.keyspace {
            Keyspace::Eventual => Self::on_ring(world, key, names),
            Keyspace::Causal => {
                let replicas = world.replicas(model::Keyspace::Causal, name);
                let rank = |node: &u16| world.causal_version(*node, name).map(|one| one.rank());
                let newest = replicas.iter().copied().max_by_key(rank);
                let value = |node| Some(text::of_bytes(&world.causal_value(node, name)?));
                Self::in_shard(world, key, &replicas, newest, &value)
            }
            Keyspace::Strong => {
                let replicas = world.replicas(model::Keyspace::Strong, name);
                let committed = |node: &u16| {
                    let view = world.view(*node)?;
                    let shard = view.layout?.shard_of(name);
                    Some(
                        view.groups
                            .iter()
                            .find(|one| ShardId::of_group(one.group) == shard)?
                            .commit,
                    )
                };
                let newest = replicas.iter().copied().max_by_key(committed);
                let value = |node| Some(text::of_bytes(&world.strong_value(node, name)?.1));
                Self::in_shard(world, key, &replicas, newest, &value)
            }
        }
    }

    fn on_ring(world: &World, key: &Key, names: &Names) -> Self {
        let name = key.name.as_bytes();
        let owners = latest_layout(world).map(|layout| owners::owners(world, &layout, name, names));
        let copies: Vec<_> = (0..world.nodes())
            .map(|node| Some(copy(name, &world.object(node, name)?, names)))
            .collect();
        let values =
            |copy: &KeyCopy| copy.siblings.iter().filter_map(|one| one.value.clone()).collect();
        Self {
            key: key.clone(),
            partition: Some(ring::partition_of(name, world.config().partitions)),
            owners: owners.unwrap_or_default(),
            values: copies.iter().map(|copy| copy.as_ref().map_or_else(Vec::new, values)).collect(),
            copies,
        }
    }

    /// In a shard, a key has one value. The node `newest` has the current one.
    fn in_shard(
        world: &World,
        key: &Key,
        replicas: &[u16],
        newest: Option<u16>,
        value: &dyn Fn(u16) -> Option<String>,
    ) -> Self {
        let current = newest.and_then(value);
        let state = |node| match value(node) {
            held if held == current => CopyState::Current,
            Some(_) => CopyState::Old,
            None => CopyState::Missing,
        };
        let owner =
            |&node: &u16| OwnerObject { node, copy: world.is_up(node).then(|| state(node)) };
        Self {
            key: key.clone(),
            partition: None,
            owners: replicas.iter().map(owner).collect(),
            values: (0..world.nodes()).map(|node| value(node).into_iter().collect()).collect(),
            copies: Vec::new(),
        }
    }
}
