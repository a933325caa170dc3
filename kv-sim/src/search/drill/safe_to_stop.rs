//! Compares the diagnosis with the truth: a member is safe to stop exactly if clients lose nothing when it stops.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use bytes::Bytes;
use kv_core::cluster::health::{Presence, Problem};
use kv_core::model::causality::partition_of;
use kv_core::model::settings::Setting;

use super::cluster::Cluster;
use super::healthy::require_harmless_advice;
use super::keyspace::{KEYSPACES, get, key, new_role, put};
use super::{Verdict, require};
use crate::testbed::action::Action;

/// How many states of each cluster are judged.
const STATES: usize = 5;

/// A position in [`kv_core::cluster::health::Diagnosis::services`], a partition or a shard, and whether it is written.
type Part = (usize, u64, bool);

/// Breaks copies of a cluster at random, asks a member for its diagnosis, and then stops one.
pub(super) fn random_states(cluster: &mut Cluster) -> Verdict {
    let healthy = cluster.world.clone();
    for _ in 0..STATES {
        cluster.world = healthy.clone();
        let observer = break_something(cluster)?;
        let before = working(cluster)?;
        let diagnosis = cluster.world.diagnosis(observer).ok_or("a member gives no diagnosis")?;
        require_harmless_advice(&diagnosis)?;
        for finding in diagnosis.findings.iter().filter(|it| it.cause.is_none()) {
            let is_fault = matches!(finding.problem, Problem::Silent | Problem::LinkDown);
            let is_choice = Problem::OpenAccess <= finding.problem;
            require!(is_fault || is_choice, "this is only an effect: {finding:?}");
        }
        for (number, service) in diagnosis.services.iter().enumerate() {
            let count = before.iter().filter(|part| part.0 == number && part.2).count() as u64;
            let writable = service.parts - service.unwritable;
            require!(writable == count, "{count} parts work, but the diagnosis is {service:?}");
        }
        for (node, member) in (0..).zip(&diagnosis.members) {
            let answers = member.presence == Presence::Answers;
            require!(answers == cluster.world.is_up(node), "this is not true: {member:?}");
        }
        let node = cluster.any_node();
        cluster.act(Action::Crash { node })?;
        let after = working(cluster)?;
        let (lost, member) =
            (Vec::from_iter(before.difference(&after)), &diagnosis.members[usize::from(node)]);
        // Such a member is needed only to end an outage.
        let only_waits = member.needed_by.contains("lost their quorum")
            && diagnosis.services.iter().any(|it| it.unwritable > 0);
        let is_safe = member.safe_to_stop || only_waits;
        require!(is_safe == lost.is_empty(), "{lost:?} stop working without {member:?}");
    }
    Ok(())
}

/// Changes the quorums, crashes nodes and cuts a link. Returns a running node that has all its links.
fn break_something(cluster: &mut Cluster) -> Verdict<u16> {
    for setting in [Setting::ReadQuorum, Setting::WriteQuorum] {
        let quorum = [1, 2, 2, 2, 3][cluster.rng.below(5) as usize];
        cluster.set(setting, quorum)?;
    }
    for _ in 0..cluster.rng.below(3) {
        let node = cluster.any_node();
        cluster.act(Action::Crash { node })?;
    }
    let mut running = cluster.running();
    let turn = cluster.rng.below(running.len() as u64) as usize;
    running.rotate_left(turn);
    if let ([_, one, other, ..], true) = (&running[..], cluster.rng.below(3) > 0) {
        cluster.act(Action::Cut { from: *one, to: *other })?;
        cluster.act(Action::Cut { from: *other, to: *one })?;
    }
    Ok(running[0])
}

/// Lets the cluster notice its faults. Returns the parts that then serve a request through some node.
fn working(cluster: &mut Cluster) -> Verdict<BTreeSet<Part>> {
    cluster.run_for(cluster.span(20_000, 60));
    let (mut requests, mut working) = (BTreeMap::new(), BTreeSet::new());
    let Ok(layout) = cluster.layout() else { return Ok(working) };
    for key in (0..400).map(key) {
        let replica = layout.causal.replicas(partition_of(&key)).next();
        let parts = [
            layout.ring.partition_of(&key).0.into(),
            replica.and_then(|node| layout.causal.shard_of(node)).unwrap_or(0) as u64,
            layout.shard_of(&key).map_or(0, |shard| shard.0.into()),
        ];
        for (service, (keyspace, part)) in KEYSPACES.into_iter().zip(parts).enumerate() {
            requests.insert((service, part, false), get(keyspace, key.clone()));
            requests.insert((service, part, true), put(keyspace, key.clone(), Bytes::new()));
        }
    }
    requests.insert((3, 0, true), new_role(&alloc::format!("r{}", cluster.world.now().0)));
    for node in cluster.running() {
        let open = requests.iter().filter(|(part, _)| !working.contains(*part));
        let sent = open.map(|(part, request)| (*part, cluster.send(node, request.clone())));
        for (part, number) in Vec::from_iter(sent) {
            working.extend(cluster.outcome(number)?.is_ok().then_some(part));
        }
    }
    Ok(working)
}
