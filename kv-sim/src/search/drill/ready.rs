//! Ready means served: five seconds after a fault, each node serves all that its part of the cluster has a quorum for,
//! or is not ready. The nodes of a part with at least half of the members are ready, and no others.
//!
//! A *part* is a set of running nodes that links connect, however indirectly. The drill works the parts and their
//! quorums out from its own faults, and not from what the nodes believe.

use alloc::format;
use alloc::string::ToString;
use alloc::vec::Vec;

use kv_core::model::Keyspace;
use kv_core::model::error::{Code, RequestError};
use kv_core::model::id::{NodeId, ShardId};
use kv_core::model::release::ClusterVersion;
use kv_core::model::request::Request;
use kv_core::model::request::admin::{AdminRequest, Certainty};
use kv_core::model::settings::Setting;
use kv_core::model::time::{Micros, Mono};
use kv_core::node::metadata::METADATA;
use kv_core::primitives::rng::Ratio;

use super::cluster::{Cluster, failure};
use super::keyspace::{KEYSPACES, get, key, new_role, put, replicas};
use super::{Verdict, require};
use crate::clients::mixed::one_of;
use crate::testbed::action::Action;
use crate::testbed::config::LinkConfig;

/// Which links are cut, after Alquraan et al., "An Analysis of Network-Partitioning Failures in Cloud Systems" (2018).
#[derive(Clone, Copy, Debug)]
enum Shape {
    /// Only one.
    OneLink,
    /// All of one node, except one.
    Leaf,
    /// All between two sides, which one node joins.
    Bridge,
    /// All except those of one node.
    Star,
    /// All except those between neighbours in a ring of at most five groups.
    Ring,
    /// All between two sides.
    Split,
    /// Every third one.
    Random,
}

/// Links fall silent, then a node fails as well, and then the links return.
pub(super) fn partial_partition(cluster: &mut Cluster) -> Verdict {
    use Shape::{Bridge, Leaf, OneLink, Random, Ring, Split, Star};
    prepare(cluster)?;
    let shape = one_of(&[OneLink, Leaf, Bridge, Star, Ring, Split, Random], &mut cluster.rng);
    let is_busy = cluster.rng.below(2) == 0;
    cut(cluster, shape)?;
    require_service(cluster, is_busy).map_err(|why| format!("{shape:?}: {why}"))?;

    let victim = fail_node(cluster)?;
    require_service(cluster, is_busy)
        .map_err(|why| format!("{shape:?} without n{}: {why}", victim + 1))?;

    let probes = send_probes(cluster)?;
    cluster.act(Action::Heal)?;
    check_answers(cluster, probes).map_err(|why| format!("{shape:?} ends: {why}"))?;
    require_service(cluster, is_busy).map_err(|why| format!("after {shape:?}: {why}"))?;
    let is_direct = cluster.views().flat_map(|it| it.peers).all(|peer| peer.detour.is_empty());
    require!(is_direct, "a detour is in use after {shape:?}");
    Ok(())
}

/// In an idle, large cluster, some links are cut while they are dormant. The first requests are the first to need them.
pub(super) fn dormant_links(cluster: &mut Cluster) -> Verdict {
    let mut setup = cluster.setup.clone();
    setup.nodes = 13;
    *cluster = Cluster::found(setup, ClusterVersion::NEWEST)?;
    prepare(cluster)?;
    let (nodes, testbed) = (cluster.running(), cluster.world.testbed_mut());
    testbed.links_mut().has_dormant_links = true;
    for &one in &nodes {
        (0..one).for_each(|other| testbed.make_dormant_if_unused(one, other));
    }
    let shape =
        one_of(&[Shape::OneLink, Shape::Leaf, Shape::Bridge, Shape::Random], &mut cluster.rng);
    cut(cluster, shape)?;
    require_service(cluster, false).map_err(|why| format!("{shape:?}: {why}"))?;
    cluster.act(Action::Heal)?;
    require_service(cluster, false).map_err(|why| format!("after {shape:?}: {why}"))
}

/// One link of a leader, or both links of a follower, take half of the request timeout in each direction.
pub(super) fn slow_links(cluster: &mut Cluster) -> Verdict {
    *cluster = Cluster::found(cluster.setup.of_three().within(5), ClusterVersion::NEWEST)?;
    prepare(cluster)?;
    let leader = cluster.leader(ShardId(0).group())?;
    let (victim, third, second) = ((leader + 1) % 3, (leader + 2) % 3, Micros::from_millis(1_000));
    let own = Some(LinkConfig { latency_min: second, latency_max: second, loss: Ratio::ZERO });
    let others = one_of(&[&[leader][..], &[leader, third]], &mut cluster.rng).to_vec();
    for (from, to) in others.into_iter().flat_map(|other| [(victim, other), (other, victim)]) {
        cluster.act(Action::Link { from, to, own })?;
    }
    for _ in 0..3 {
        cluster.run_for(Micros::from_millis(5_000));
        let ready = Vec::from_iter((0..3).filter(|node| cluster.is_ready(*node)));
        require!(ready.contains(&third), "n{} has good links, but is not ready", third + 1);
        let mut writes = Vec::new();
        for (node, keyspace) in ready.into_iter().flat_map(|node| KEYSPACES.map(|it| (node, it))) {
            writes.push((node, put(keyspace, key(cluster.rng.any()), cluster.value(8))));
        }
        cluster.call_all(writes)?;
    }
    Ok(())
}

fn prepare(cluster: &mut Cluster) -> Verdict {
    // Progress is promised only if the round trips fit in the timeouts, and a detour makes them longer.
    for (setting, latencies) in [(Setting::RequestTimeoutMs, 64), (Setting::ElectionTimeoutMs, 15)]
    {
        cluster.set(setting, setting.spec().default.max(latencies * cluster.setup.latency_ms))?;
    }
    // Leaders are spread over the members, and the groups of a large cluster fall asleep.
    cluster.run_for(cluster.span(12_000, 20));
    Ok(())
}

/// Cuts links in one direction or both. The leader of the first shard loses at least one, except by chance.
fn cut(cluster: &mut Cluster, shape: Shape) -> Verdict {
    let (leader, mut nodes) = (cluster.leader(ShardId(0).group())?, cluster.running());
    nodes.retain(|node| *node != leader);
    let mut nodes = cluster.rng.draw(&mut nodes, u64::MAX);
    nodes.insert(0, leader);
    let (last, groups) = (nodes.len() - 1, nodes.len().clamp(4, 5));
    let middle = 1 + cluster.rng.below(last as u64 - 1) as usize;
    for (low, high) in (0..=last).flat_map(|high| (0..high).map(move |low| (low, high))) {
        let is_cut = match shape {
            Shape::OneLink => high == 1,
            Shape::Leaf => low == 0 && high != last,
            Shape::Bridge => low < middle && middle < high,
            Shape::Star => high != last,
            Shape::Ring => (2..groups - 1).contains(&((high - low) % groups)),
            Shape::Split => low < middle && middle <= high,
            Shape::Random => cluster.rng.below(3) == 0,
        };
        if is_cut {
            silence(cluster, nodes[low], nodes[high])?;
        }
    }
    Ok(())
}

fn silence(cluster: &mut Cluster, one: u16, other: u16) -> Verdict {
    let both = [(one, other), (other, one)];
    let directions = one_of(&[&both[..], &both[..], &both[..1], &both[1..]], &mut cluster.rng);
    directions.iter().try_for_each(|&(from, to)| cluster.act(Action::Silence { from, to }))
}

/// A node crashes, or its remaining links fall silent. If possible, it is one that a detour leads through.
fn fail_node(cluster: &mut Cluster) -> Verdict<u16> {
    let between = cluster.views().flat_map(|it| it.peers).flat_map(|it| it.detour).next();
    let node = between.map(|it| cluster.index_of(it)).unwrap_or_else(|| cluster.any_node());
    if cluster.rng.below(2) == 0 {
        return cluster.act(Action::Crash { node }).map(|()| node);
    }
    for other in cluster.running() {
        if other != node && are_linked(cluster, node, other) {
            silence(cluster, node, other)?;
        }
    }
    Ok(node)
}

/// Waits for the promised time. Then it probes every node, and again later.
fn require_service(cluster: &mut Cluster, is_busy: bool) -> Verdict {
    let start = cluster.world.now();
    for seconds in [5, 10] {
        pass_time(cluster, start + cluster.span(seconds * 1_000, 60), is_busy);
        let verdict = check_readiness(cluster, seconds == 5)
            .and_then(|()| send_probes(cluster))
            .and_then(|probes| check_answers(cluster, probes));
        verdict.map_err(|why| format!("{seconds} s after {} ms, {why}", start.0 / 1_000))?;
    }
    Ok(())
}

fn pass_time(cluster: &mut Cluster, until: Mono, is_busy: bool) {
    while is_busy && cluster.world.now() < until {
        let (node, keyspace) = (cluster.any_node(), one_of(&KEYSPACES, &mut cluster.rng));
        let request = put(keyspace, key(cluster.rng.below(50)), cluster.value(8));
        cluster.send(node, request);
        cluster.run_until(until.min(cluster.world.now() + cluster.span(50, 1)));
    }
    cluster.run_until(until.max(cluster.world.now()));
}

struct Probe {
    number: u64,
    node: u16,
    request: Request,
    /// Whether the node is ready, and its part has a quorum for the request.
    must_succeed: bool,
}

/// A node may still be catching up with what it has missed, but not for long, and not all nodes at once.
fn check_readiness(cluster: &Cluster, may_lag: bool) -> Verdict {
    for node in cluster.running() {
        let part = part_of(cluster, node);
        let has_half = usize::from(cluster.setup.nodes) <= 2 * part.len();
        let has_ready = part.iter().any(|other| cluster.is_ready(cluster.index_of(*other)));
        let reason = cluster.world.node(node).and_then(|it| it.readiness().err());
        let is_right = reason.as_ref().map_or(has_half, |reason| {
            !has_half || may_lag && has_ready && reason.code() == Code::CatchingUp
        });
        require!(is_right, "n{} is among {} nodes, and says {reason:?}", node + 1, part.len());
    }
    Ok(())
}

/// Sends requests of every kind to every node.
fn send_probes(cluster: &mut Cluster) -> Verdict<Vec<Probe>> {
    let (layout, mut probes, operator) = (cluster.layout()?, Vec::new(), cluster.any_node());
    for node in cluster.running() {
        let (part, view) = (part_of(cluster, node), cluster.world.view(node).ok_or("no view")?);
        let is_ready = view.not_ready.is_none();
        let among = |nodes: &[NodeId]| nodes.iter().filter(|it| part.contains(it)).count();
        let mut requests = Vec::new();
        for keyspace in KEYSPACES.into_iter().chain(KEYSPACES) {
            let key = key(cluster.rng.any());
            let replicas = replicas(&layout, keyspace, &key);
            let needed = if keyspace == Keyspace::Causal { 1 } else { replicas.len() / 2 + 1 };
            let both = [get(keyspace, key.clone()), put(keyspace, key, cluster.value(8))];
            requests.extend(both.map(|request| (request, needed <= among(&replicas))));
        }
        let metadata = view.groups.iter().filter(|group| group.group == METADATA);
        let has_majority = metadata
            .flat_map(|group| [&group.membership.voters, &group.membership.outgoing])
            .map(|voters| Vec::from_iter(voters.iter().map(|voter| voter.node)))
            .all(|voters| voters.is_empty() || voters.len() < 2 * among(&voters));
        let request = match node == operator {
            true => new_role(&format!("r{}", cluster.world.now().0)),
            false => AdminRequest::CheckUsers(Certainty::Confirmed).into(),
        };
        requests.push((request, has_majority));
        for (request, has_quorum) in requests {
            // If the dormant links to all owners turn out to be cut, only a further attempt finds the detours.
            let is_repeated =
                cluster.world.links().has_dormant_links && matches!(request, Request::Eventual(_));
            let number = match is_repeated {
                true => cluster.send_as("probe", node, request.clone()),
                false => cluster.send(node, request.clone()),
            };
            probes.push(Probe { number, node, request, must_succeed: is_ready && has_quorum });
        }
    }
    Ok(probes)
}

fn check_answers(cluster: &mut Cluster, probes: Vec<Probe>) -> Verdict {
    for Probe { number, node, request, must_succeed } in probes {
        if let Err(error) = cluster.outcome(number)? {
            require!(!must_succeed && !misleads(&error), "{}", failure(node, &request, &error));
        }
    }
    Ok(())
}

/// No disk is lost here, and a node that is cut off cannot know what the others have.
fn misleads(error: &RequestError) -> bool {
    let text = error.to_string();
    ["no majority", "lost its majority", "--force", "kv recover"].iter().any(|it| text.contains(it))
}

fn part_of(cluster: &Cluster, node: u16) -> Vec<NodeId> {
    let (mut part, mut rest): (Vec<u16>, Vec<u16>) =
        cluster.running().into_iter().partition(|it| *it == node);
    while let Some(next) =
        rest.iter().position(|other| part.iter().any(|one| are_linked(cluster, *one, *other)))
    {
        part.push(rest.remove(next));
    }
    part.into_iter().map(|node| cluster.world.node_id(node)).collect()
}

fn are_linked(cluster: &Cluster, one: u16, other: u16) -> bool {
    !cluster.world.is_cut(one, other) && !cluster.world.is_cut(other, one)
}
