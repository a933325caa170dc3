//! The drill of "safe to stop": a node must call a member safe to stop exactly if clients lose nothing when it stops.
//!
//! A node's *diagnosis* is what `kv status` shows. It has a verdict on each member, a *finding* for each problem, and
//! the state of four *services*: the three keyspaces and the metadata group. The drill breaks a cluster at random, and
//! asks for a diagnosis. It learns the truth by sending a read and a write to each partition and shard, once before and
//! once after it stops a member.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use kv_core::cluster::health::{Diagnosis, Presence, Problem};
use kv_core::model::causality::partition_of;
use kv_core::model::request::Request;
use kv_core::model::ring::layout::Layout;
use kv_core::model::settings::Setting;
use kv_core::model::time::Mono;

use super::cluster::Cluster;
use super::healthy::require_harmless_advice;
use super::keyspace::{KEYSPACES, get, key, new_role, put};
use super::{Verdict, require};
use kv_sim::action::Action;
use kv_sim::clients::mixed::one_of;

/// How many broken states of each cluster are checked.
const STATES: usize = 5;

/// The position of the metadata group in [`Diagnosis::services`], after the three keyspaces.
const METADATA_SERVICE: usize = 3;

/// The reads or the writes of one partition or shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Part {
    /// A position in [`Diagnosis::services`].
    pub(super) service: usize,
    /// The number of the partition or shard.
    number: u64,
    pub(super) is_write: bool,
}

/// Breaks the same healthy cluster in several random ways. Each time, asks for a diagnosis, and then stops a member.
pub(super) fn random_states(cluster: &mut Cluster) -> Verdict {
    let healthy = cluster.world.clone();
    for _ in 0..STATES {
        cluster.world = healthy.clone();
        let observer = break_something(cluster)?;
        let before = working_parts(cluster)?;

        // Those requests have changed the layout, and the diagnosis would report the members that lack it yet.
        cluster.run_for(cluster.millis(50).plus_latencies(4));
        let diagnosis = cluster.world.diagnosis(observer).ok_or("a member gives no diagnosis")?;
        require_true_diagnosis(cluster, &diagnosis, &before)?;

        let node = cluster.any_node();
        cluster.act(Action::Crash { node })?;
        let after = working_parts(cluster)?;
        let lost = Vec::from_iter(before.difference(&after));

        // The diagnosis also calls a member needed if parts that are already down cannot return without it. Stopping
        // such a member takes nothing more away, so `lost` cannot show that need, and the member counts as safe here.
        let member = &diagnosis.members[usize::from(node)];
        let is_needed_only_for_return = member.needed_by.contains("lost their quorum")
            && diagnosis.services.iter().any(|service| service.unwritable > 0);
        let is_safe = member.safe_to_stop || is_needed_only_for_return;
        require!(is_safe == lost.is_empty(), "{lost:?} stop working without {member:?}");
    }
    Ok(())
}

/// Requires that a diagnosis names only real causes, and is right about the parts that work and the members that run.
fn require_true_diagnosis(
    cluster: &Cluster,
    diagnosis: &Diagnosis,
    working: &BTreeSet<Part>,
) -> Verdict {
    require_harmless_advice(diagnosis)?;

    // A finding that names no other as its cause must be one of the injected faults, or a choice of the operator, such
    // as small quorums. Those choices are the last variants of `Problem`, from `OpenAccess` on.
    for finding in diagnosis.findings.iter().filter(|finding| finding.cause.is_none()) {
        let is_fault = matches!(finding.problem, Problem::Silent | Problem::LinkDown);
        let is_choice = Problem::OpenAccess <= finding.problem;
        require!(is_fault || is_choice, "this is only an effect: {finding:?}");
    }

    for (index, service) in diagnosis.services.iter().enumerate() {
        let count =
            working.iter().filter(|part| part.service == index && part.is_write).count() as u64;
        let writable = service.parts - service.unwritable;
        require!(writable == count, "{count} parts work, but the diagnosis is {service:?}");
    }

    for (node, member) in (0..).zip(&diagnosis.members) {
        let answers = member.presence == Presence::Answers;
        require!(answers == cluster.world.is_up(node), "this is not true: {member:?}");
    }
    Ok(())
}

/// Changes the quorums, crashes nodes and cuts a link. Returns a running node that has all its links.
fn break_something(cluster: &mut Cluster) -> Verdict<u16> {
    for setting in [Setting::ReadQuorum, Setting::WriteQuorum] {
        // Mostly 2, and sometimes one of the extremes.
        let quorum = one_of(&[1, 2, 2, 2, 3], &mut cluster.rng);
        cluster.change_setting(setting, quorum)?;
    }
    for _ in 0..cluster.rng.below(3) {
        let node = cluster.any_node();
        cluster.act(Action::Crash { node })?;
    }

    // A random node moves to the front, and becomes the observer. The cut is between the next two.
    let mut running = cluster.running();
    let observer_index = cluster.rng.below(running.len() as u64) as usize;
    running.rotate_left(observer_index);
    let cuts_link = cluster.rng.below(3) > 0;
    if cuts_link && let [_, one, other, ..] = &running[..] {
        cluster.act(Action::Cut { from: *one, to: *other })?;
        cluster.act(Action::Cut { from: *other, to: *one })?;
    }
    Ok(running[0])
}

/// Lets the cluster notice its faults. Returns the parts that then serve a request through some node.
pub(super) fn working_parts(cluster: &mut Cluster) -> Verdict<BTreeSet<Part>> {
    cluster.run_for(cluster.millis(20_000).plus_latencies(60));
    let mut working = BTreeSet::new();
    let Ok(layout) = cluster.layout() else { return Ok(working) };
    let requests = request_for_each_part(&layout, cluster.world.now());

    // Each node gets the requests that no earlier node has served.
    for node in cluster.running() {
        let unserved = requests.iter().filter(|(part, _)| !working.contains(*part));
        let sent = unserved.map(|(part, request)| (*part, cluster.send(node, request.clone())));
        for (part, exchange) in Vec::from_iter(sent) {
            if cluster.await_outcome(exchange)?.is_ok() {
                working.insert(part);
            }
        }
    }
    Ok(working)
}

fn request_for_each_part(layout: &Layout, now: Mono) -> BTreeMap<Part, Request> {
    // Many keys are tried, to find one for each part.
    let mut requests = BTreeMap::new();
    for key in (0..400).map(key) {
        let eventual_partition: u64 = layout.ring.partition_of(&key).0.into();
        let causal_replica = layout.causal.replicas(partition_of(&key)).next();
        let causal_shard =
            causal_replica.and_then(|node| layout.causal.shard_of(node)).unwrap_or(0);
        let strong_shard = layout.shard_of(&key).map_or(0, |shard| shard.0.into());

        // In the order of `KEYSPACES`.
        let numbers = [eventual_partition, causal_shard as u64, strong_shard];
        for (service, (keyspace, number)) in KEYSPACES.into_iter().zip(numbers).enumerate() {
            let reads = Part { service, number, is_write: false };
            let writes = Part { service, number, is_write: true };
            requests.insert(reads, get(keyspace, key.clone()));
            requests.insert(writes, put(keyspace, key.clone(), Bytes::new()));
        }
    }
    let metadata = Part { service: METADATA_SERVICE, number: 0, is_write: true };
    // Creating a role is a write to the metadata group. The time in its name makes it a new role each time.
    requests.insert(metadata, new_role(&format!("r{}", now.0)));
    requests
}
