//! "Healthy" is true: whenever a member says so, all replicas exist, are spread over the zones and are shared evenly.
//!
//! The truth comes from the machines: the zones and weights that they were started with, the keys on their disks, and
//! who votes. The drill acts as an operator who runs the commands that findings name, and does nothing else.

use alloc::collections::BTreeSet;
use alloc::format;
use alloc::vec::Vec;

use kv_core::cluster::health::{Diagnosis, Problem};
use kv_core::model::id::{GroupId, PartitionId, ShardId};
use kv_core::model::release::ClusterVersion;
use kv_core::model::request::Request;
use kv_core::model::request::admin::AdminRequest;
use kv_core::model::request::causal::CausalRequest;
use kv_core::model::time::Micros;

use super::cluster::Cluster;
use super::copies::{KEYS, lacking};
use super::keyspace::{KEYSPACES, key, put};
use super::recovery::voters_of;
use super::{Verdict, require};
use crate::testbed::action::Action;
use crate::testbed::machine;

const PARTITIONS: u64 = 64;
const REPLICAS: usize = 3;

/// All members get new zones, one gets another weight, one joins, and one is lost. A third of the clusters were
/// founded by the previous release.
pub(super) fn after_changes(cluster: &mut Cluster) -> Verdict {
    let (is_old, is_busy) = (cluster.rng.below(3) == 0, cluster.rng.below(2) == 0);
    let version = if is_old { ClusterVersion::OLDEST } else { ClusterVersion::NEWEST };
    let mut setup = cluster.setup.clone();
    setup.partitions = PARTITIONS as u16;
    *cluster = Cluster::found(setup, version)?;
    KEYSPACES.into_iter().try_for_each(|keyspace| cluster.fill(keyspace, KEYS, 20))?;
    cluster.run_for(cluster.span(1_000, 10));

    let (causal, zones) = (cluster.layout()?.causal, cluster.rng.between(2, 4));
    let follows_shards = causal.shards.len() > 1 && cluster.rng.below(3) > 0;
    for node in 0..cluster.world.nodes() {
        let shard = causal.shard_of(cluster.world.node_id(node)).filter(|_| follows_shards);
        let zone = shard.map_or_else(|| cluster.rng.any(), |it| it as u64) % zones;
        cluster.machine(node).placement.zone = format!("rack-{zone}");
        cluster.machine(node).release = machine::release(ClusterVersion::NEWEST);
        if cluster.world.is_up(node) {
            cluster.restart(node)?;
            for _ in 0..10 {
                step(cluster, cluster.span(20, 1), is_busy)?;
            }
        }
    }
    heal(cluster, is_busy)?;

    let node = cluster.any_node();
    cluster.machine(node).placement.weight += cluster.rng.between(1, 3) as u8;
    cluster.restart(node)?;
    heal(cluster, is_busy)?;

    cluster.act(Action::Restart { node: cluster.setup.nodes })?;
    heal(cluster, is_busy)?;

    let lost = cluster.any_node();
    cluster.act(Action::Crash { node: lost })?;
    step(cluster, cluster.span(10_000, 40), is_busy)?;
    let (by, node) = (cluster.any_node(), cluster.world.node_id(lost));
    cluster.send(by, AdminRequest::RemoveMember { node, force: true }.into());
    heal(cluster, is_busy)
}

/// A firewall lets one member dial, but not be dialled. Its links stay up, so only a check can show that.
pub(super) fn firewall(cluster: &mut Cluster) -> Verdict {
    let victim = cluster.any_node();
    let name = format!("n{}", victim + 1);
    for has_firewall in [true, false] {
        cluster.machine(victim).has_firewall = has_firewall;
        cluster.run_for(Micros::from_millis(10_000));
        for node in cluster.running() {
            let diagnosis = cluster.world.diagnosis(node).ok_or("there is no diagnosis")?;
            let found = diagnosis.findings.iter().find(|it| it.problem == Problem::CannotBeDialled);
            let named = found.map(|it| it.summary.clone());
            let is_right = named == has_firewall.then(|| format!("{name} cannot be dialled."))
                && !(has_firewall && diagnosis.is_healthy());
            require!(is_right, "with firewall {has_firewall} at {name}: {}", diagnosis.headline);
        }
    }
    Ok(())
}

/// Requires that no finding advises what can lose data.
pub(super) fn require_harmless_advice(diagnosis: &Diagnosis) -> Verdict {
    for finding in &diagnosis.findings {
        let words = ["Lost majority", "--force", "kv recover", "kv trust"];
        let is_risky = words.iter().any(|word| finding.advice.contains(word));
        require!(!is_risky, "nothing is lost for good, but there is {finding:?}");
    }
    Ok(())
}

/// Follows the advice of the findings until all running nodes are members of a healthy cluster.
fn heal(cluster: &mut Cluster, is_busy: bool) -> Verdict {
    let (start, mut command) = (cluster.world.now(), None);
    loop {
        let waited = cluster.world.now() - start;
        let found = step(cluster, Micros(2_000 + waited.0 / 16), is_busy)?;
        require!(waited < cluster.span(60_000, 400), "the cluster does not get healthy: {found:?}");
        let Some(diagnosis) = found else { continue };
        if diagnosis.is_healthy() && diagnosis.members.len() == cluster.running().len() {
            return Ok(());
        }
        if command.is_none_or(|number| !cluster.is_open(number))
            && let Some(request) = diagnosis.findings.iter().find_map(|it| command_in(&it.advice))
        {
            let node = cluster.any_node();
            command = Some(cluster.send(node, request));
        }
    }
}

fn command_in(advice: &str) -> Option<Request> {
    let count = advice.split_once("kv members reshard ")?.1.trim_end_matches('.').parse().ok()?;
    Some(Request::Causal { request: CausalRequest::Reshard(count), timeout: None })
}

/// Lets time pass, and compares the diagnosis of some node with the truth.
fn step(cluster: &mut Cluster, span: Micros, is_busy: bool) -> Verdict<Option<Diagnosis>> {
    let node = cluster.any_node();
    if is_busy {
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

fn require_health(cluster: &Cluster) -> Verdict {
    let layout = cluster.layout()?;
    let index = |id| cluster.index_of(id);
    let truth = Truth { cluster, members: layout.members.keys().copied().map(index).collect() };
    for keyspace in KEYSPACES {
        let lacking = lacking(cluster, &layout, keyspace);
        require!(lacking == 0, "{lacking} copies are missing in {keyspace:?}");
    }
    let owners = |at| layout.owners(PartitionId(at)).into_iter().map(index).collect();
    let eventual: Vec<Vec<u16>> = (0..layout.ring.partitions()).map(owners).collect();
    let strong = (0..cluster.setup.shards).map(|it| voters_of(cluster, ShardId(it).group()));
    let strong = strong.collect::<Verdict<Vec<_>>>()?;
    eventual.iter().chain(&strong).try_for_each(|it| truth.require_spread(it, REPLICAS))?;
    let voters = if truth.members.len() < 5 { 3 } else { 5 };
    truth.require_spread(&voters_of(cluster, GroupId(0))?, voters)?;
    truth.require_shares(&eventual, &strong)?;
    let causal = layout.causal.shards.iter().map(|it| it.iter().copied().map(index).collect());
    truth.require_causal(&Vec::from_iter(causal))
}

/// Checks groups of replicas by the machines of the members.
struct Truth<'a> {
    cluster: &'a Cluster,
    members: Vec<u16>,
}

impl Truth<'_> {
    /// How many of the `others` fail together with a node.
    fn beside(&self, node: u16, others: &[u16]) -> usize {
        let zone = |node| self.cluster.world.zone(node);
        others
            .iter()
            .filter(|it| **it == node || !zone(node).is_empty() && zone(**it) == zone(node))
            .count()
    }

    fn require_spread(&self, group: &[u16], wanted: usize) -> Verdict {
        let running = group.iter().filter(|it| self.cluster.world.is_up(**it)).count();
        require!(running == wanted, "{group:?} should be {wanted} replicas");
        let most = group.iter().map(|it| self.beside(*it, group)).max().unwrap_or(0);
        let mut others = self.members.iter().filter(|it| !group.contains(it));
        let better = others.find(|it| self.beside(**it, group) + 1 < most);
        require!(better.is_none(), "{most} of {group:?} share a zone, though there is {better:?}");
        Ok(())
    }

    /// Two members of one zone can take each other's place, so they must divide their replicas by weight.
    fn require_shares(&self, eventual: &[Vec<u16>], strong: &[Vec<u16>]) -> Verdict {
        let world = &self.cluster.world;
        let pairs = self.members.iter().flat_map(|one| self.members.iter().map(|it| [*one, *it]));
        for pair in pairs.filter(|[one, other]| world.zone(*one) == world.zone(*other)) {
            let [own, other] =
                pair.map(|it| u64::from(world.machines()[usize::from(it)].placement.weight));
            let held = |all: &[Vec<u16>]| {
                pair.map(|node| all.iter().filter(|it| it.contains(&node)).count() as u64)
            };
            let [has, rest] = held(eventual);
            let due = PARTITIONS.min((has + rest) * own / (own + other));
            let slack = 1 + (due.max(rest) / 10).max(REPLICAS as u64);
            require!(
                due <= has + slack,
                "{pair:?} weigh {own}:{other}, and store {has}:{rest} partitions"
            );
            let [has, rest] = held(strong);
            let is_fair = rest <= has || (2 * rest - 1) * own <= (2 * has + 1) * other;
            require!(is_fair, "{pair:?} weigh {own}:{other}, and vote in {has}:{rest} shards");
        }
        Ok(())
    }

    /// Each member is in one shard, so a shard may lack a second zone only if too few members are outside its own.
    fn require_causal(&self, shards: &[Vec<u16>]) -> Verdict {
        let (members, count) = (self.members.len(), shards.len());
        let used: BTreeSet<&u16> = shards.iter().flatten().collect();
        let sizes = (members / count).max(2)..=members.div_ceil(count);
        let is_even = used.len() == members && shards.iter().all(|it| sizes.contains(&it.len()));
        require!(is_even, "{members} members form the causal shards {shards:?}");
        for &node in &self.members {
            let outside = members - self.beside(node, &self.members);
            let lost = shards.iter().filter(|it| self.beside(node, it) == it.len()).count();
            let zone = self.cluster.world.zone(node);
            require!(
                lost <= count.saturating_sub(outside),
                "{lost} causal shards are only in {zone}"
            );
        }
        Ok(())
    }
}
