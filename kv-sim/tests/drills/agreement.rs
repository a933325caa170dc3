//! Drills of agreement. The replicas of a Raft group regularly compare their data, because a bug or a bad disk could
//! make them differ.
//!
//! A replica with other data than the majority must be found, and *rebuilt* from the others. If no majority agrees, the
//! group is *disputed*: it must stop until an operator chooses a replica to trust. The drills cause such differences by
//! writing false data directly into the store of a stopped node. They read the result from the node's *diagnosis*,
//! which `kv status` shows.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use kv_core::cluster::health::Problem;
use kv_core::format::keys::LAYOUT;
use kv_core::model::Keyspace;
use kv_core::model::error::{RequestError, Unavailable};
use kv_core::model::id::{GroupId, ShardId};
use kv_core::model::request::Request;
use kv_core::model::request::admin::AdminRequest;
use kv_core::model::request::strong::StrongRequest;
use kv_core::model::ring::layout::Layout;
use kv_core::model::status::Agreement;
use kv_core::model::time::Micros;
use kv_core::node::metadata::METADATA;
use kv_core::storage::{Batch, Store, StoreOptions};
use kv_core::strong::data_key;

use super::cluster::Cluster;
use super::keyspace::{ValueBytes, get, key, new_role, put, strong};
use super::recovery::{SHARD, keys_of_shard, require_service, voters_of};
use super::{Verdict, require};
use kv_sim::action::Action;
use kv_sim::clients::mixed::one_of;

/// A single replica of a shard, which may be the leader, has a key that nobody wrote.
pub(super) fn wrong_replica(cluster: &mut Cluster) -> Verdict {
    cluster.put_keys(Keyspace::Strong, 0..40, ValueBytes(100))?;
    cluster.wait_until_settled()?;

    let voters = voters_of(cluster, SHARD.group())?;
    let node = one_of(&voters, &mut cluster.rng);
    restart_with_false_data(cluster, node, SHARD.group())?;
    // In half of the runs, the wrong replica becomes the leader. The majority must prevail against it too.
    if cluster.rng.below(2) == 0 {
        let to = cluster.world.node_id(node);
        cluster.call_with_retries(&strong(StrongRequest::MoveLeader { shard: SHARD, to }))?;
    }

    // The shard keeps serving, and its replicas are compared while they apply entries.
    let limit = cluster.world.now() + cluster.millis(45_000).plus_latencies(100);
    while agreement(cluster, node, SHARD.group()) != Agreement::Rebuilt {
        require!(cluster.world.now() < limit, "n{} is not rebuilt", node + 1);
        // The shard's first key is the false one, which must not be overwritten.
        let key = keys_of_shard(cluster)?.nth(1).ok_or("the shard has no keys")?;
        cluster.call_with_retries(&put(Keyspace::Strong, key, Bytes::new()))?;
        cluster.run_for(Micros::from_millis(200));
    }

    require_reported_as_rebuilt(cluster, node)?;
    cluster.require_value(Keyspace::Strong, &false_key(cluster)?, None)?;
    require_service(cluster)
}

/// A single member, with or without a vote, has a role that nobody created.
pub(super) fn wrong_layout(cluster: &mut Cluster) -> Verdict {
    let node = cluster.any_node();
    restart_with_false_data(cluster, node, METADATA)?;
    cluster.wait_until(
        cluster.millis(45_000).plus_latencies(100),
        "the layout is rebuilt",
        |cluster| agreement(cluster, node, METADATA) == Agreement::Rebuilt,
    )?;
    require_reported_as_rebuilt(cluster, node)?;
    require_roles(cluster, &[])?;
    require_service(cluster)
}

/// No two voters of a shard, or of the metadata group, have the same data. The group stops until an operator chooses.
pub(super) fn no_majority(cluster: &mut Cluster) -> Verdict {
    cluster.put_keys(Keyspace::Strong, 0..20, ValueBytes(100))?;
    cluster.wait_until_settled()?;

    let group = one_of(&[SHARD.group(), METADATA], &mut cluster.rng);
    let voters = voters_of(cluster, group)?;
    let (&chosen, others) = voters.split_first().ok_or("the group has no voters")?;
    // `trust` is the operator's choice: the replica of the node that gets this request counts as the right one.
    let trust = Request::Admin(AdminRequest::TrustReplica(group));
    require!(cluster.call(chosen, trust.clone())?.is_err(), "a sound group accepts a choice");

    // Each voter other than the chosen one gets different false data. All nodes are down meanwhile. Otherwise, the
    // majority might rebuild the first wrong replica at once, or the voters might change.
    let nodes = cluster.running();
    cluster.crash_each(&nodes)?;
    for (variant, &node) in (1..).zip(others) {
        write_false_data(cluster, node, group, variant)?;
    }
    cluster.start_each(&nodes)?;

    require_lasting_dispute(cluster, group, &voters, chosen)?;
    require_only_group_refuses(cluster, group, &voters, &nodes)?;

    // Only a voter can be chosen, and the others are then rebuilt from it.
    for node in cluster.running().into_iter().filter(|node| !voters.contains(node)) {
        let outcome = cluster.call(node, trust.clone())?;
        require!(outcome.is_err(), "n{} has no vote, but accepts a choice", node + 1);
    }
    cluster.call_expecting_ok(chosen, trust)?;
    cluster.wait_until(
        cluster.millis(45_000).plus_latencies(200),
        "the others are rebuilt",
        |cluster| {
            others.iter().all(|node| agreement(cluster, *node, group) == Agreement::Rebuilt)
                && agreement(cluster, chosen, group) == Agreement::Agrees
        },
    )?;

    cluster.require_value(Keyspace::Strong, &false_key(cluster)?, None)?;
    cluster.call_with_retries(&new_role("new"))?;
    require_roles(cluster, &["new"])?;
    require_service(cluster)
}

/// Requires that a group stops, stays stopped even if the voter `observer` restarts, and that its status says why.
fn require_lasting_dispute(
    cluster: &mut Cluster,
    group: GroupId,
    voters: &[u16],
    observer: u16,
) -> Verdict {
    let is_disputed = |cluster: &Cluster| {
        voters.iter().all(|node| agreement(cluster, *node, group) == Agreement::Disputed)
    };
    cluster.wait_until(
        cluster.millis(45_000).plus_latencies(100),
        "the group has stopped",
        is_disputed,
    )?;
    cluster.crash_and_restart(observer)?;
    require!(is_disputed(cluster), "a restart ends the dispute");
    cluster.run_for(cluster.millis(10_000).plus_latencies(40));
    require!(is_disputed(cluster), "the dispute ends without an operator");
    let diagnosis = cluster.world.diagnosis(observer).ok_or("there is no diagnosis")?;
    let first = diagnosis.findings.first().map(|finding| finding.problem);
    require!(first == Some(Problem::ReplicasDisagree), "the status is: {}", diagnosis.headline);
    Ok(())
}

/// Requires that the requests which need a disputed group are refused, while others are served.
fn require_only_group_refuses(
    cluster: &mut Cluster,
    group: GroupId,
    voters: &[u16],
    nodes: &[u16],
) -> Verdict {
    let request = match ShardId::of_group(group) {
        Some(_) => get(Keyspace::Strong, false_key(cluster)?),
        None => new_role("new"),
    };
    // For a shard, every node must name the dispute. For the metadata group, only its voters must.
    let must_name_dispute = |node: &u16| group != METADATA || voters.contains(node);
    for node in nodes.iter().copied().filter(must_name_dispute) {
        let outcome = cluster.call(node, request.clone())?;
        let expected = Err(RequestError::from(Unavailable::Disputed { group }));
        require!(outcome == expected, "n{} answers with {outcome:?}", node + 1);
    }
    cluster.call_with_retries(&put(Keyspace::Eventual, key(0), Bytes::new()))?;
    Ok(())
}

/// What a node knows of how its replica of a group compares with the other replicas. Without a known
/// disagreement, the replica counts as agreeing.
fn agreement(cluster: &Cluster, node: u16, group: GroupId) -> Agreement {
    let view = cluster.world.view(node);
    view.and_then(|view| view.disagreements.get(&group).copied()).unwrap_or_default()
}

/// The key that [`write_false_data`] adds to the shard.
fn false_key(cluster: &Cluster) -> Verdict<Bytes> {
    Ok(keys_of_shard(cluster)?.next().ok_or("the shard has no keys")?)
}

/// Restarts a node with false data in its replica of a group.
fn restart_with_false_data(cluster: &mut Cluster, node: u16, group: GroupId) -> Verdict {
    let variant = 1;
    cluster.act(Action::Crash { node })?;
    write_false_data(cluster, node, group, variant)?;
    cluster.act(Action::Restart { node })
}

/// Adds a key to a shard, or a role to the metadata group, in the store of a stopped node. The checksums stay valid.
/// Each `variant` gives different data.
fn write_false_data(cluster: &mut Cluster, node: u16, group: GroupId, variant: u8) -> Verdict {
    // Usually, a drill fails if any node reports that replicas differ. Here, such an alarm is the right reaction.
    cluster.world.monitor_mut().expect_alarms();

    let disk = &mut cluster.machine(node).disk;
    let (mut store, _) =
        Store::open(StoreOptions::SIMULATED, disk).map_err(|error| error.to_string())?;
    let bytes = store.peek(LAYOUT, &*disk).ok().flatten().ok_or("the layout cannot be read")?;
    let mut layout: Layout =
        kv_core::format::decode(&bytes).map_err(|error| format!("{error:?}"))?;

    let mut batch = Batch::default();
    if let Some(shard) = ShardId::of_group(group) {
        // This finds the same key as `false_key`, which needs a running node.
        let mut keys = (100..).map(key).filter(|key| layout.shard_of(key) == Some(shard));
        // The stored form of a record: its tag 142, written and created at revision 2, version 1, no expiry (0), and a
        // value of one byte, which is `variant`.
        let record = [142, 2, 2, 1, 0, 1, variant];
        batch.put(data_key(shard, &keys.next().expect("the keys are endless")), record);
    } else {
        Arc::make_mut(&mut layout.auth).roles.insert(format!("false-{variant}"), Vec::new());
        batch.put_record(LAYOUT, &layout);
    }

    let end = store.apply_always(&batch, disk).map_err(|error| error.to_string())?;
    disk.sync_log(end).map_err(|error| error.to_string())
}

/// Requires that a node's diagnosis names this node as rebuilt, and no other.
fn require_reported_as_rebuilt(cluster: &Cluster, node: u16) -> Verdict {
    let diagnosis = cluster.world.diagnosis(node).ok_or("there is no diagnosis")?;
    let found =
        diagnosis.findings.iter().filter(|finding| finding.problem == Problem::ReplicaRebuilt);
    let members = found.flat_map(|finding| &finding.members);
    let named: BTreeSet<_> =
        members.map(|index| &diagnosis.members[usize::from(*index)].name).collect();
    require!(named == [&format!("n{}", node + 1)].into(), "{named:?} are reported as rebuilt");
    Ok(())
}

/// Waits until the layout of each running node has exactly these roles.
fn require_roles(cluster: &mut Cluster, expected: &[&str]) -> Verdict {
    cluster.wait_until(
        cluster.millis(45_000).plus_latencies(100),
        "all members have the right roles",
        |cluster| {
            let mut layouts = cluster.live_nodes().filter_map(|node| node.layout());
            layouts.all(|layout| layout.auth.roles.keys().eq(expected))
        },
    )
}
