//! Drills of the word "healthy": whenever a member says it, all replicas must exist, be spread over the zones, and be
//! shared fairly among the members.
//!
//! A member says so in its *diagnosis*, which `kv status` shows. That also has a *finding* for each problem, with
//! advice. The drill changes the cluster, and acts as an operator who runs the advised commands and nothing else.
//!
//! At every step, [`require_health`] compares the diagnosis with the truth. In some runs, a client writes as well.

use kv_core::cluster::health::{Diagnosis, Problem};
use kv_core::model::release::ClusterVersion;
use kv_core::model::request::Request;
use kv_core::model::request::admin::AdminRequest;
use kv_core::model::request::causal::CausalRequest;
use kv_core::model::time::Micros;

use super::cluster::Cluster;
use super::copies::KEYS;
use super::keyspace::{KEYSPACES, ValueBytes, key, put};
use super::true_health::{PARTITIONS, require_health};
use super::{Verdict, require};
use kv_sim::action::Action;
use kv_sim::clients::mixed::one_of;
use kv_sim::testbed::machine;

/// Whether a client writes while the drill waits.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Load {
    Writes,
    Idle,
}

/// All members get new zones, one gets another weight, one joins, and one is lost. A third of the clusters begin
/// with the oldest version, and leave it during a move. After each change, the cluster must become healthy again.
pub(super) fn after_changes(cluster: &mut Cluster) -> Verdict {
    let has_oldest_version = cluster.rng.below(3) == 0;
    let load = one_of(&[Load::Writes, Load::Idle], &mut cluster.rng);
    let version = if has_oldest_version { ClusterVersion::OLDEST } else { ClusterVersion::NEWEST };
    let mut setup = cluster.setup.clone();
    setup.partitions = PARTITIONS as u16;
    cluster.start_over_with_release(setup, version)?;
    for keyspace in KEYSPACES {
        cluster.put_keys(keyspace, 0..KEYS, ValueBytes(20))?;
    }
    cluster.run_for(cluster.millis(1_000).plus_latencies(10));

    restart_in_new_zones(cluster, load)?;
    follow_advice_until_healthy(cluster, load)?;

    let node = cluster.any_node();
    cluster.machine(node).placement.weight += cluster.rng.between(1, 3) as u8;
    cluster.crash_and_restart(node)?;
    follow_advice_until_healthy(cluster, load)?;

    // The spare machine has the first index after the founders, and was off until now. Its node joins when it starts.
    let spare = cluster.setup.nodes;
    cluster.act(Action::Restart { node: spare })?;
    follow_advice_until_healthy(cluster, load)?;

    let lost = cluster.any_node();
    cluster.act(Action::Crash { node: lost })?;
    run_and_check_diagnosis(cluster, cluster.millis(10_000).plus_latencies(40), load)?;
    let asked = cluster.any_node();
    let node = cluster.world.node_id(lost);
    cluster.send(asked, AdminRequest::RemoveMember { node, force: true }.into());
    follow_advice_until_healthy(cluster, load)
}

/// Restarts the members one by one, with the newest release and a new zone. In some runs, the zones follow the causal
/// shards, so that each shard ends up in a single zone.
fn restart_in_new_zones(cluster: &mut Cluster, load: Load) -> Verdict {
    let causal = cluster.layout()?.causal;
    let zones = cluster.rng.between(2, 4);
    let follows_shards = causal.shards.len() > 1 && cluster.rng.below(3) > 0;

    for node in 0..cluster.world.nodes() {
        let zone = match causal.shard_of(cluster.world.node_id(node)) {
            Some(shard) if follows_shards => shard as u64 % zones,
            _ => cluster.rng.any() % zones,
        };
        cluster.machine(node).placement.zone = format!("rack-{zone}");
        cluster.machine(node).release = machine::release(ClusterVersion::NEWEST);
        if cluster.world.is_up(node) {
            cluster.crash_and_restart(node)?;
            for _ in 0..10 {
                run_and_check_diagnosis(cluster, cluster.millis(20).plus_latencies(1), load)?;
            }
        }
    }
    Ok(())
}

/// A firewall lets one member open connections (*dial*), but accept none. Its links stay up, so only the members'
/// regular check of addresses can notice. All members must report the firewall, and only while it is there.
pub(super) fn firewall(cluster: &mut Cluster) -> Verdict {
    let victim = cluster.any_node();
    let name = format!("n{}", victim + 1);
    for has_firewall in [true, false] {
        cluster.machine(victim).has_firewall = has_firewall;
        cluster.run_for(Micros::from_millis(10_000));
        for node in cluster.running() {
            let diagnosis = cluster.world.diagnosis(node).ok_or("there is no diagnosis")?;
            let found = diagnosis
                .findings
                .iter()
                .find(|finding| finding.problem == Problem::CannotBeDialled);
            let is_right = if has_firewall {
                let summary = format!("{name} cannot be dialled.");
                found.is_some_and(|finding| finding.summary == summary) && !diagnosis.is_healthy()
            } else {
                found.is_none()
            };
            require!(is_right, "with firewall {has_firewall} at {name}: {}", diagnosis.headline);
        }
    }
    Ok(())
}

/// Requires that no finding advises a step that can lose data.
pub(super) fn require_harmless_advice(diagnosis: &Diagnosis) -> Verdict {
    for finding in &diagnosis.findings {
        let risky_phrases = ["Lost majority", "--force", "kv recover", "kv trust"];
        let is_risky = risky_phrases.iter().any(|phrase| finding.advice.contains(phrase));
        require!(!is_risky, "nothing is lost for good, but there is {finding:?}");
    }
    Ok(())
}

/// Follows the advice of the findings until all running nodes are members of a healthy cluster.
fn follow_advice_until_healthy(cluster: &mut Cluster, load: Load) -> Verdict {
    let start = cluster.world.now();
    // The operator runs one command at a time.
    let mut latest_command = None;
    loop {
        // The pauses between two diagnoses begin at 2 ms, and grow with the time waited.
        let waited = cluster.world.now() - start;
        let found = run_and_check_diagnosis(cluster, Micros(2_000 + waited.0 / 16), load)?;
        require!(
            waited < cluster.millis(60_000).plus_latencies(400),
            "the cluster does not get healthy: {found:?}"
        );
        let Some(diagnosis) = found else { continue };
        if diagnosis.is_healthy() && diagnosis.members.len() == cluster.running().len() {
            return Ok(());
        }

        let is_command_running =
            latest_command.is_some_and(|exchange| cluster.is_unanswered(exchange));
        if !is_command_running
            && let Some(request) =
                diagnosis.findings.iter().find_map(|finding| command_in(&finding.advice))
        {
            let node = cluster.any_node();
            latest_command = Some(cluster.send(node, request));
        }
    }
}

/// The request for the command that an advice names. The only one that this drill expects is a resharding.
fn command_in(advice: &str) -> Option<Request> {
    let (_, argument) = advice.split_once("kv members reshard ")?;
    let count = argument.trim_end_matches('.').parse().ok()?;
    Some(Request::Causal { request: CausalRequest::Reshard(count), timeout: None })
}

/// Lets time pass, and returns the diagnosis of some node. If that says "healthy", requires that it is true.
fn run_and_check_diagnosis(
    cluster: &mut Cluster,
    span: Micros,
    load: Load,
) -> Verdict<Option<Diagnosis>> {
    let node = cluster.any_node();
    if load == Load::Writes {
        // The first `KEYS` keys are left alone, because their copies are counted.
        let number = KEYS + cluster.rng.below(KEYS);
        cluster.send(node, put(KEYSPACES[number as usize % 3], key(number), key(number)));
    }
    cluster.run_for(span);

    let Some(diagnosis) = cluster.world.diagnosis(node) else { return Ok(None) };
    require_harmless_advice(&diagnosis)?;
    if diagnosis.is_healthy() {
        require_health(cluster)
            .map_err(|why| format!("n{} says \"healthy\", but {why}", node + 1))?;
    }
    Ok(Some(diagnosis))
}
