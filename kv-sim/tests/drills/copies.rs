//! Drills of copies: every key must get its full number of replicas, in as many zones as possible.
//!
//! A read repairs the copies of its key, and would hide a missing one. So most of these drills look directly at what
//! each node stores. They make all disks fail reads, replace a member, lose the writes to one owner, or overload the
//! links.

use std::collections::BTreeSet;

use kv_core::model::Keyspace;
use kv_core::model::error::RequestError;
use kv_core::model::id::{NodeId, ShardId};
use kv_core::model::request::Request;
use kv_core::model::request::eventual::{Basis, EventualRequest};
use kv_core::model::ring::layout::Layout;
use kv_core::model::settings::Setting;
use kv_core::model::time::Micros;
use kv_core::model::version::Context;
use kv_core::node::metadata::METADATA;
use kv_core::primitives::rng::Ratio;

use super::cluster::Cluster;
use super::keyspace::{KEYSPACES, ValueBytes, get, key, put, replicas, stores};
use super::recovery::voters_of;
use super::{Verdict, require};
use kv_sim::action::Action;
use kv_sim::clients::mixed::one_of;

/// The number of keys that a drill writes, and whose copies are counted.
pub(super) const KEYS: u64 = 64;

/// All disks fail some or all reads for a while, as if they were volumes on one failing storage network. Afterwards, no
/// key may be missing.
pub(super) fn outage_of_reads(cluster: &mut Cluster) -> Verdict {
    let nodes = cluster.running();
    let value = cluster.random_value(2_000);
    let keys = || (0..KEYS).flat_map(|number| KEYSPACES.map(|keyspace| (keyspace, key(number))));
    for (keyspace, key) in keys() {
        cluster.call_with_retries(&put(keyspace, key, value.clone()))?;
    }

    let share = Ratio::per_mille(one_of(&[100, 300, 600, 1_000], &mut cluster.rng));
    for &node in &nodes {
        let seed = cluster.rng.any();
        cluster.machine(node).disk.fail_share_of_reads(share, seed);
    }

    // Read each key once, so that the nodes run into the failures. The outcomes do not matter.
    for (keyspace, key) in keys() {
        let node = cluster.any_node();
        cluster.send(node, get(keyspace, key));
        cluster.run_for(Micros::from_millis(20));
    }
    cluster.run_for(cluster.millis(5_000).plus_latencies(20));

    // The outage ends.
    let unused_seed = 0;
    for &node in &nodes {
        cluster.machine(node).disk.fail_share_of_reads(Ratio::ZERO, unused_seed);
    }
    // A node that has given up on its disk because of the failed reads halts at its next sync. Once that has had time
    // to happen, such nodes are restarted.
    cluster.run_for(Micros::from_millis(2_000));
    for node in nodes {
        if cluster.world.node(node).is_some_and(|node| node.halted().is_some()) {
            cluster.crash_and_restart(node)?;
        }
    }

    cluster.wait_until_settled()?;
    keys().try_for_each(|(keyspace, key)| cluster.require_value(keyspace, &key, Some(&value)))
}

/// A member is replaced by a new node. As soon as that is reported as complete, all copies must be in place.
pub(super) fn replacement(cluster: &mut Cluster) -> Verdict {
    for keyspace in KEYSPACES {
        cluster.put_keys(keyspace, 0..KEYS, ValueBytes(20))?;
    }
    let before = cluster.layout()?;
    require_zones(cluster, &before)?;

    let replaced = cluster.any_node();
    cluster.replace_member(replaced)?;
    let after = cluster.layout()?;

    // The number of replicas of each shard, first in `causal` and then in `strong`.
    let sizes = |layout: &Layout| {
        let causal = layout.causal.shards.iter().map(BTreeSet::len);
        causal.chain(layout.shards.iter().map(|shard| shard.replicas.len())).collect::<Vec<_>>()
    };
    let sizes_before = sizes(&before);
    let sizes_after = sizes(&after);
    require!(
        sizes_before == sizes_after,
        "the shards had {sizes_before:?} replicas, and now have {sizes_after:?}"
    );
    require_zones(cluster, &after)?;
    for keyspace in KEYSPACES {
        let missing = missing_copies(cluster, &after, keyspace);
        require!(
            missing == 0,
            "the change is reported as complete, but {missing} copies are missing in {keyspace:?}"
        );
    }
    Ok(())
}

/// An owner hangs, and dies before anybody suspects it. It has stored none of the writes that it was sent. Their
/// coordinators must keep a *hint* for each, which records the missed write, and deliver it when the owner returns.
pub(super) fn unconfirmed(cluster: &mut Cluster) -> Verdict {
    // Anti-entropy would bring the missing copies too, and so hide a lost hint.
    cluster.suspend_anti_entropy()?;
    let layout = cluster.layout()?;
    let victim = cluster.any_node();
    let id = cluster.world.node_id(victim);
    cluster.act(Action::Pause { node: victim })?;

    // Send each write to an owner other than the victim, so that a running node coordinates it.
    let mut requests = Vec::new();
    for key in (0..KEYS).map(key) {
        let mut owners = layout.owners(layout.ring.partition_of(&key)).into_iter();
        let coordinator = owners.find(|owner| *owner != id).ok_or("a key has only one owner")?;
        let write = put(Keyspace::Eventual, key, cluster.random_value(20));
        requests.push((cluster.index_of(coordinator), write));
    }
    cluster.call_all(requests)?;
    cluster.act(Action::Crash { node: victim })?;

    // There must be one hint for each key that the victim owns.
    let is_owned =
        |number: &u64| replicas(&layout, Keyspace::Eventual, &key(*number)).contains(&id);
    let owned = (0..KEYS).filter(is_owned).count() as u64;
    let hints = |cluster: &Cluster| {
        cluster.views().flat_map(|view| view.repairs.missed).map(|(_, writes)| writes).sum::<u64>()
    };
    cluster.wait_until(
        cluster.millis(6_000).plus_latencies(20),
        "the status shows each missing copy",
        |cluster| hints(cluster) == owned,
    )?;

    cluster.act(Action::Restart { node: victim })?;
    cluster.wait_until(
        Micros::from_millis(60_000),
        "all copies have arrived, and the hints are gone",
        |cluster| missing_copies(cluster, &layout, Keyspace::Eventual) == 0 && hints(cluster) == 0,
    )
}

/// A client writes four times as fast as the links can carry, and waits for no other replica. It must be held back
/// before a link overflows.
pub(super) fn bulk_load(cluster: &mut Cluster) -> Verdict {
    const VALUE_BYTES: u32 = 4_000;
    const PAUSE: Micros = Micros::from_millis(50);
    cluster.suspend_anti_entropy()?;
    cluster.change_setting(Setting::RequestTimeoutMs, 20_000)?;
    // By default, a simulated client repeats a request that was refused as busy. This drill must see the refusals.
    cluster.world.clients_mut().fail_while_busy();
    // The links carry five values per second, while the client sends twenty.
    cluster.act(Action::Bandwidth { per_second: 5 * VALUE_BYTES, queue: 30 * VALUE_BYTES })?;

    // All keys have the same replicas, so that all writes use the same links.
    let layout = cluster.layout()?;
    let keyspace = one_of(&[Keyspace::Eventual, Keyspace::Causal], &mut cluster.rng);
    let holders = replicas(&layout, keyspace, &key(0));
    let writer = cluster.index_of(holders[0]);
    let keys = (0..).map(key).filter(|key| replicas(&layout, keyspace, key) == holders);

    let mut sent = Vec::new();
    for key in keys.take(100) {
        let mut put = put(keyspace, key.clone(), cluster.random_value(VALUE_BYTES as usize));
        // With a context and W = 1, a write of `eventual` needs no other replica, as is always so in `causal`.
        if let Request::Eventual(EventualRequest::Put { basis, options, .. }) = &mut put {
            *basis = Basis::Context(Context::default());
            options.write_quorum = Some(1);
        }
        sent.push((cluster.send(writer, put), key));
        cluster.run_for(PAUSE);
    }
    require!(cluster.world.links().overflows == 0, "a link overflows in {keyspace:?}");

    // Each write was either refused, or has reached all replicas.
    cluster.run_for(cluster.millis(5_000).plus_latencies(10));
    let mut accepted = 0;
    for (exchange, key) in sent {
        let copies = holders.iter().filter(|node| stores(cluster, keyspace, **node, &key)).count();
        let outcome = cluster.await_outcome(exchange)?;
        let expected = if outcome == Err(RequestError::Busy) { 0 } else { holders.len() };
        require!(copies == expected, "{key:?} has {copies} copies after {:?}", outcome.map(drop));
        if copies > 0 {
            accepted += 1;
        }
    }
    // The client has sent for five seconds, in which the links carry 25 values. About a third of that is required.
    require!(accepted >= 8, "the links have room for 25 writes, but only {accepted} were accepted");
    Ok(())
}

/// How many copies of the first [`KEYS`] keys the replicas of a keyspace lack.
pub(super) fn missing_copies(cluster: &Cluster, layout: &Layout, keyspace: Keyspace) -> usize {
    let lacks = |key: &[u8]| {
        let replicas = replicas(layout, keyspace, key).into_iter();
        replicas.filter(|node| !stores(cluster, keyspace, *node, key)).count()
    };
    (0..KEYS).map(|number| lacks(&key(number))).sum()
}

/// Requires that no group of replicas depends on one zone more than it must.
fn require_zones(cluster: &Cluster, layout: &Layout) -> Verdict {
    // A cluster with zones has three of them.
    let all_zones = 3;

    let voters = voters_of(cluster, METADATA)?;
    let voters = Vec::from_iter(voters.into_iter().map(|node| cluster.world.node_id(node)));
    require_spread(cluster, layout, &voters, all_zones)?;

    for shard in 0..cluster.setup.shards {
        let holders = Vec::from_iter(layout.holders(ShardId(shard)));
        require_spread(cluster, layout, &holders, all_zones)?;
    }
    for number in 0..KEYS {
        let owners = layout.owners(layout.ring.partition_of(&key(number)));
        require_spread(cluster, layout, &owners, all_zones)?;
    }

    // Each node is in exactly one causal shard, so a shard can be promised fewer zones.
    let causal_zones = 2;
    for shard in &layout.causal.shards {
        require_spread(cluster, layout, &Vec::from_iter(shard.iter().copied()), causal_zones)?;
    }
    Ok(())
}

/// Requires that these nodes are in at least `wanted` zones, if the cluster has zones.
fn require_spread(cluster: &Cluster, layout: &Layout, nodes: &[NodeId], wanted: usize) -> Verdict {
    let members = nodes.iter().filter_map(|node| layout.members.get(node));
    let zones = members.map(|member| &member.placement.zone).collect::<BTreeSet<_>>().len();
    let names: Vec<_> = nodes.iter().map(|node| layout.name_of(*node)).collect();
    let is_spread = !cluster.setup.zoned || zones >= wanted;
    require!(is_spread, "the replicas {names:?} are in only {zones} zones");
    Ok(())
}
