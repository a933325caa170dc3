//! Copies: everything has its full number of replicas, in as many zones as possible, without anybody reading it.

use alloc::vec::Vec;

use kv_core::collections::Set;
use kv_core::model::causality::partition_of;
use kv_core::model::id::{GroupId, NodeId, ShardId};
use kv_core::model::ring::layout::Layout;
use kv_core::model::settings::Setting;
use kv_core::model::time::Micros;

use super::cluster::Cluster;
use super::keyspace::{Keyspace, key};
use super::{Verdict, require};
use crate::Action;

const KEYS: u64 = 64;

/// A member is replaced by a new node.
pub(super) fn replacement(cluster: &mut Cluster) -> Verdict {
    for keyspace in Keyspace::ALL {
        cluster.fill(keyspace, KEYS, 20)?;
    }
    let before = cluster.layout()?;
    require_zones(cluster, &before)?;
    let old = cluster.any_node();
    cluster.replace(old)?;
    let after = cluster.layout()?;
    let sizes = |layout: &Layout| {
        let causal = layout.causal.shards.iter().map(Set::len);
        causal.chain(layout.shards.iter().map(|shard| shard.replicas.len())).collect::<Vec<_>>()
    };
    require!(
        sizes(&after) == sizes(&before),
        "the shards had {:?} replicas, and now have {:?}",
        sizes(&before),
        sizes(&after)
    );
    require_zones(cluster, &after)?;
    for keyspace in Keyspace::ALL {
        let lacking = lacking(cluster, &after, keyspace);
        require!(
            lacking == 0,
            "the change is reported as complete, but {lacking} copies are missing in {keyspace:?}"
        );
    }
    Ok(())
}

/// An owner hangs, and dies before anybody suspects it. It has stored none of the writes that it was sent.
pub(super) fn unconfirmed(cluster: &mut Cluster) -> Verdict {
    cluster.set(Setting::AntiEntropyIntervalMs, 3_600_000)?;
    let layout = cluster.layout()?;
    let victim = cluster.any_node();
    let id = cluster.world.node_id(victim);
    cluster.act(Action::Pause { node: victim })?;
    let mut requests = Vec::new();
    for key in (0..KEYS).map(key) {
        let mut owners = layout.owners(layout.ring.partition_of(&key)).into_iter();
        let coordinator = owners.find(|owner| *owner != id).ok_or("a key has only one owner")?;
        requests
            .push((cluster.index_of(coordinator), Keyspace::Eventual.put(key, cluster.value(20))));
    }
    cluster.call_all(requests)?;
    cluster.act(Action::Crash { node: victim })?;
    let owned = (0..KEYS)
        .filter(|number| layout.owners(layout.ring.partition_of(&key(*number))).contains(&id))
        .count() as u64;
    let hints = |cluster: &Cluster| {
        let views = cluster.running().into_iter().filter_map(|node| cluster.world.view(node));
        views.flat_map(|view| view.repairs.missed).map(|(_, writes)| writes).sum::<u64>()
    };
    cluster.wait(cluster.span(6_000, 20), "the status shows each missing copy", |cluster| {
        hints(cluster) == owned
    })?;
    cluster.act(Action::Restart { node: victim })?;
    cluster.wait(
        Micros::from_millis(60_000),
        "all copies have arrived, and the hints are gone",
        |cluster| lacking(cluster, &layout, Keyspace::Eventual) == 0 && hints(cluster) == 0,
    )
}

/// The number of copies that the replicas of a keyspace lack.
fn lacking(cluster: &Cluster, layout: &Layout, keyspace: Keyspace) -> usize {
    let world = &cluster.world;
    let has = |node: u16, key: &[u8]| match keyspace {
        Keyspace::Eventual => world.object(node, key).is_some(),
        Keyspace::Causal => world
            .node(node)
            .zip(world.disk(node))
            .is_some_and(|(node, disk)| node.causal_version(key, disk).is_some()),
        Keyspace::Strong => world.strong_value(node, key).is_some(),
    };
    let replicas = |key: &[u8]| match keyspace {
        Keyspace::Eventual => layout.owners(layout.ring.partition_of(key)),
        Keyspace::Causal => layout.causal.replicas(partition_of(key)).collect(),
        Keyspace::Strong => {
            layout.shard_of(key).into_iter().flat_map(|shard| layout.holders(shard)).collect()
        }
    };
    let lacks = |key: &[u8]| {
        replicas(key).into_iter().filter(|node| !has(cluster.index_of(*node), key)).count()
    };
    (0..KEYS).map(|number| lacks(&key(number))).sum()
}

/// Requires that no group of replicas depends on one zone more than it must.
fn require_zones(cluster: &Cluster, layout: &Layout) -> Verdict {
    let metadata = cluster
        .leader(GroupId(0))
        .and_then(|node| cluster.world.view(node)?.groups.into_iter().next());
    let voters = metadata.ok_or("the metadata group has no leader")?.membership.voters;
    let mut groups: Vec<Vec<NodeId>> = [voters.iter().map(|voter| voter.node).collect()].into();
    groups.extend((0..cluster.shape.shards).map(|shard| layout.holders(ShardId(shard)).collect()));
    groups.extend((0..KEYS).map(|number| layout.owners(layout.ring.partition_of(&key(number)))));
    // Causal shards use every node once, so each can be promised only two zones.
    let causal = layout.causal.shards.iter().map(|shard| (shard.iter().copied().collect(), 2));
    for (nodes, wanted) in groups.into_iter().map(|nodes| (nodes, 3)).chain(causal) {
        let zones: Set<&str> = nodes
            .iter()
            .filter_map(|node| layout.members.get(node))
            .map(|it| it.placement.zone.as_str())
            .collect();
        let names: Vec<_> = nodes.iter().map(|node| layout.name_of(*node)).collect();
        require!(
            !cluster.shape.zoned || zones.len() >= wanted,
            "the replicas {names:?} are in only {} zones",
            zones.len()
        );
    }
    Ok(())
}
