//! Drills of honest reports: what a node claims must be what the simulator knows.
//!
//! A node that calls itself ready must have caught up with its replicas. And a *complete* scan, on which backups rely,
//! must show every acknowledged write and delete, or fail.

use bytes::Bytes;
use kv_core::model::Keyspace;
use kv_core::model::error::{RequestError, Unavailable};
use kv_core::model::id::ShardId;
use kv_core::model::request::Coverage;
use kv_core::model::settings::Setting;
use kv_core::model::time::Micros;
use kv_core::node::metadata::METADATA;

use super::cluster::Cluster;
use super::keyspace::{ValueBytes, delete, key, new_role, put, replicas, stores};
use super::{Verdict, require};
use kv_sim::action::Action;
use kv_sim::clients::mixed::one_of;

const KEYS: u64 = 200;

/// A replica returns after it has missed many writes. It may call itself ready only once it has them.
pub(super) fn catching_up(cluster: &mut Cluster) -> Verdict {
    let layout = cluster.layout()?;
    let id = layout.holders(ShardId(0)).next().ok_or("the first shard has no replica")?;
    let node = cluster.index_of(id);
    cluster.act(Action::Crash { node })?;
    cluster.run_for(cluster.millis(5_000).plus_latencies(30));

    // The node misses writes in two keyspaces, and a change in the metadata group.
    cluster.put_keys(Keyspace::Strong, 0..KEYS, ValueBytes(4_000))?;
    cluster.put_keys(Keyspace::Causal, 0..KEYS, ValueBytes(4_000))?;
    let other = cluster.any_node();
    cluster.call_expecting_ok(other, new_role("new"))?;

    // The metadata group is the first group in a node's view.
    let metadata = |cluster: &Cluster, node| cluster.world.view(node)?.groups.into_iter().next();
    let at_leader = metadata(cluster, cluster.leader(METADATA)?).ok_or("the leader is down")?;
    cluster.run_for(cluster.millis(1_000).plus_latencies(4));

    // The simulation advances event by event, to catch the first moment at which the node is ready.
    cluster.act(Action::Restart { node })?;
    let limit = cluster.world.now() + cluster.millis(10_000).plus_latencies(60);
    while !cluster.is_ready(node) {
        let time_after_step = cluster.world.step();
        require!(time_after_step < limit, "n{} does not become ready", node + 1);
    }

    // The node is ready now. If it votes in the metadata group, it must have applied all that the leader had committed.
    let is_voter = at_leader.membership.voters.iter().any(|voter| voter.node == id);
    let has_entries =
        metadata(cluster, node).is_some_and(|at_node| at_leader.commit <= at_node.applied);
    require!(
        !is_voter || has_entries,
        "n{} is ready, but lacks entries of the metadata group",
        node + 1
    );
    for keyspace in [Keyspace::Strong, Keyspace::Causal] {
        for key in (0..KEYS).map(key) {
            let is_replica = replicas(&layout, keyspace, &key).contains(&id);
            let lacks_key = is_replica && !stores(cluster, keyspace, id, &key);
            require!(!lacks_key, "n{} is ready, but lacks {key:?} in {keyspace:?}", node + 1);
        }
    }
    Ok(())
}

/// A node takes writes and deletes while it is cut off. A complete scan reflects them, or names a missing member.
pub(super) fn backup(cluster: &mut Cluster) -> Verdict {
    let keyspace = one_of(&[Keyspace::Eventual, Keyspace::Causal], &mut cluster.rng);
    cluster.put_keys(keyspace, 0..KEYS / 2, ValueBytes(20))?;
    // With quorums of one, even a lone node takes writes.
    cluster.change_setting(Setting::ReadQuorum, 1)?;
    cluster.change_setting(Setting::WriteQuorum, 1)?;
    cluster.run_for(cluster.millis(1_000).plus_latencies(4));

    let isolated = cluster.any_node();
    let other = (isolated + 1) % cluster.setup.nodes;
    cluster.act(cluster.isolation_of(isolated))?;
    cluster.run_for(cluster.millis(10_000).plus_latencies(10));

    let change = |number: u64| {
        if is_put(number) {
            put(keyspace, key(number), Bytes::new())
        } else {
            delete(keyspace, key(number))
        }
    };
    let sent: Vec<u64> = (0..KEYS).map(|number| cluster.send(isolated, change(number))).collect();
    let mut acknowledged = Vec::new();
    for (number, exchange) in (0..).zip(sent) {
        if cluster.await_outcome(exchange)?.is_ok() {
            acknowledged.push(number);
        }
    }

    // A scan of only the reachable members sees none of these changes, and still lists the keys from the beginning.
    let stale = cluster.scan(other, keyspace, Coverage::Reachable)?;
    let is_stale = stale.as_ref().is_ok_and(|keys| keys.len() as u64 == KEYS / 2);
    require!(is_stale, "a stale scan gives {stale:?}");
    require_complete_scan(cluster, other, keyspace, &acknowledged)
}

/// Whether the isolated node puts the key with this number. It deletes the others.
fn is_put(number: u64) -> bool {
    !number.is_multiple_of(2)
}

/// Requires that a complete scan at `node` shows the changes of the keys whose numbers are in `acknowledged`.
///
/// The first attempt runs during the partition, and may fail only by naming a missing replica. Then the partition is
/// healed, and the scan is repeated until it succeeds.
fn require_complete_scan(
    cluster: &mut Cluster,
    node: u16,
    keyspace: Keyspace,
    acknowledged: &[u64],
) -> Verdict {
    let limit = cluster.world.now() + cluster.millis(20_000).plus_latencies(100);
    for attempt in 0.. {
        match cluster.scan(node, keyspace, Coverage::Complete)? {
            Ok(keys) => {
                let is_missed = |number: &&u64| keys.contains(&key(**number)) != is_put(**number);
                let missed = acknowledged.iter().filter(is_missed).count();
                require!(missed == 0, "a complete scan of {keyspace:?} misses {missed} changes");
                break;
            }
            Err(RequestError::Unavailable(Unavailable::ReplicaMissing { .. })) => {}
            Err(error) => require!(attempt > 0, "a complete scan names no replica: {error}"),
        }
        require!(
            cluster.world.now() < limit,
            "a complete scan fails although all members are back"
        );
        cluster.act(Action::Heal)?;
        cluster.run_for(Micros::from_millis(20));
    }
    Ok(())
}
