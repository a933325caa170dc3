//! Drills of readiness while links are cut or slow. A node that calls itself *ready* promises to serve requests.
//!
//! Cuts divide the running nodes into *parts*. A part is a set of nodes that links connect, directly or through a
//! *detour* over other members. Five seconds after a fault, two things must hold:
//!
//! - Exactly those nodes are ready whose part has at least half of the members.
//! - A ready node serves every request for which its part has a quorum. The drill sends such requests as *probes*.
//!
//! The drill works the parts and their quorums out from its own faults, and not from what the nodes believe.

use kv_core::model::Keyspace;
use kv_core::model::error::{Code, RequestError};
use kv_core::model::id::{NodeId, ShardId};
use kv_core::model::request::Request;
use kv_core::model::request::admin::{AdminRequest, Certainty};
use kv_core::model::settings::Setting;
use kv_core::model::time::{Micros, Mono};
use kv_core::node::NodeView;
use kv_core::node::metadata::METADATA;
use kv_core::primitives::rng::Ratio;

use super::calls::describe_failure;
use super::cluster::Cluster;
use super::keyspace::{KEYSPACES, get, key, new_role, put, replicas};
use super::link_cuts::{Shape, cut_links, silence};
use super::{Verdict, require};
use kv_sim::action::Action;
use kv_sim::clients::mixed::one_of;
use kv_sim::config::LinkConfig;

/// Whether clients write while the drill waits.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Load {
    Busy,
    Idle,
}

/// Links fall silent, then a node fails as well, and then the links return.
pub(super) fn partial_partition(cluster: &mut Cluster) -> Verdict {
    use Shape::{Bridge, Leaf, OneLink, Random, Ring, Split, Star};
    raise_timeouts_and_rest(cluster)?;
    let shape = one_of(&[OneLink, Leaf, Bridge, Star, Ring, Split, Random], &mut cluster.rng);
    let load = if cluster.rng.below(2) == 0 { Load::Busy } else { Load::Idle };
    cut_links(cluster, shape)?;
    require_service(cluster, load).map_err(|why| format!("{shape:?}: {why}"))?;

    let victim = fail_node(cluster)?;
    require_service(cluster, load)
        .map_err(|why| format!("{shape:?} without n{}: {why}", victim + 1))?;

    // Requests that are under way when the links return must succeed too.
    let probes = send_probes(cluster)?;
    cluster.act(Action::Heal)?;
    check_answers(cluster, probes).map_err(|why| format!("{shape:?} ends: {why}"))?;

    require_service(cluster, load).map_err(|why| format!("after {shape:?}: {why}"))?;
    let is_direct = cluster.views().flat_map(|view| view.peers).all(|peer| peer.detour.is_empty());
    require!(is_direct, "a detour is in use after {shape:?}");
    Ok(())
}

/// In a cluster of more than twelve members, an idle link closes its connection, and is then *dormant*. Some links are
/// cut in that state, so nobody notices until the probes need them.
pub(super) fn dormant_links(cluster: &mut Cluster) -> Verdict {
    let mut setup = cluster.setup.clone();
    setup.nodes = 13;
    cluster.start_over_with(setup)?;
    raise_timeouts_and_rest(cluster)?;

    let nodes = cluster.running();
    let testbed = cluster.world.testbed_mut();
    testbed.links_mut().has_dormant_links = true;
    for &one in &nodes {
        for other in 0..one {
            testbed.make_dormant_if_unused(one, other);
        }
    }

    let shape =
        one_of(&[Shape::OneLink, Shape::Leaf, Shape::Bridge, Shape::Random], &mut cluster.rng);
    cut_links(cluster, shape)?;
    require_service(cluster, Load::Idle).map_err(|why| format!("{shape:?}: {why}"))?;
    cluster.act(Action::Heal)?;
    require_service(cluster, Load::Idle).map_err(|why| format!("after {shape:?}: {why}"))
}

/// A follower's link to its leader, or both of its links, take half of the request timeout in each direction. The
/// follower may stop being ready, but each node that stays ready must take writes.
pub(super) fn slow_links(cluster: &mut Cluster) -> Verdict {
    cluster.start_over_with(cluster.setup.with_three_nodes().with_max_latency_ms(5))?;
    raise_timeouts_and_rest(cluster)?;
    let leader = cluster.leader(ShardId(0).group())?;
    let victim = (leader + 1) % 3;
    let third = (leader + 2) % 3;

    // One second is half of the default request timeout.
    let second = Micros::from_millis(1_000);
    let slow = LinkConfig { latency_min: second, latency_max: second, loss: Ratio::ZERO };
    let others = one_of(&[&[leader][..], &[leader, third]], &mut cluster.rng).to_vec();
    for &other in &others {
        cluster.configure_link(victim, other, Some(slow))?;
    }

    for _ in 0..3 {
        cluster.run_for(Micros::from_millis(5_000));

        // A victim that is far from both others may lead another shard, which no node can serve then. Like any bad
        // member, it has ten seconds to hand that over.
        if others.contains(&third) {
            cluster.wait_until(
                Micros::from_millis(5_000),
                "the victim leads no shard",
                |cluster| {
                    let mut shards = (0..cluster.setup.shards).map(ShardId);
                    shards.all(|shard| cluster.leader(shard.group()) != Ok(victim))
                },
            )?;
        }

        let ready = Vec::from_iter((0..3).filter(|node| cluster.is_ready(*node)));
        require!(ready.contains(&third), "n{} has good links, but is not ready", third + 1);

        let mut writes = Vec::new();
        for node in ready {
            for keyspace in KEYSPACES {
                writes.push((node, put(keyspace, key(cluster.rng.any()), cluster.random_value(8))));
            }
        }
        cluster.call_all(writes)?;
    }
    Ok(())
}

/// Raises the timeouts to fit the network, and lets the cluster come to rest.
fn raise_timeouts_and_rest(cluster: &mut Cluster) -> Verdict {
    // Progress is promised only if the round trips fit in the timeouts, and a detour makes them longer. So each timeout
    // is raised to a multiple of the longest latency of a message, if its default is less.
    for (setting, latencies) in [(Setting::RequestTimeoutMs, 64), (Setting::ElectionTimeoutMs, 15)]
    {
        cluster.change_setting(
            setting,
            setting.spec().default.max(latencies * cluster.setup.latency_ms),
        )?;
    }

    // Wait until the leaders are spread over the members, and the idle Raft groups of a large cluster are asleep.
    cluster.run_for(cluster.millis(12_000).plus_latencies(20));
    Ok(())
}

/// A node crashes, or its remaining links fall silent. If possible, it is one that a detour leads through. Returns the
/// node.
fn fail_node(cluster: &mut Cluster) -> Verdict<u16> {
    let relay = cluster.views().flat_map(|view| view.peers).flat_map(|peer| peer.detour).next();
    let node = match relay {
        Some(id) => cluster.index_of(id),
        None => cluster.any_node(),
    };

    if cluster.rng.below(2) == 0 {
        cluster.act(Action::Crash { node })?;
        return Ok(node);
    }
    for other in cluster.running() {
        if other != node && are_linked(cluster, node, other) {
            silence(cluster, node, other)?;
        }
    }
    Ok(node)
}

/// Probes every node about five seconds from now, which is the promised time, and again after ten.
fn require_service(cluster: &mut Cluster, load: Load) -> Verdict {
    let start = cluster.world.now();
    for seconds in [5, 10] {
        // `plus_latencies(60)` adds the time of 60 messages in a row, because a slow network needs longer.
        pass_time(cluster, start + cluster.millis(seconds * 1_000).plus_latencies(60), load);
        let may_lag = seconds == 5;
        probe(cluster, may_lag)
            .map_err(|why| format!("{seconds} s after {} ms, {why}", start.0 / 1_000))?;
    }
    Ok(())
}

/// Checks the readiness of all nodes, and their answers to probes. See [`check_readiness`] for `may_lag`.
fn probe(cluster: &mut Cluster, may_lag: bool) -> Verdict {
    check_readiness(cluster, may_lag)?;
    let probes = send_probes(cluster)?;
    check_answers(cluster, probes)
}

/// Runs up to this time. With a busy load, random writes are sent meanwhile, whose outcomes do not matter.
fn pass_time(cluster: &mut Cluster, until: Mono, load: Load) {
    while load == Load::Busy && cluster.world.now() < until {
        let node = cluster.any_node();
        let keyspace = one_of(&KEYSPACES, &mut cluster.rng);
        let request = put(keyspace, key(cluster.rng.below(50)), cluster.random_value(8));
        cluster.send(node, request);
        cluster.run_until(until.min(cluster.world.now() + cluster.millis(50).plus_latencies(1)));
    }
    cluster.run_until(until.max(cluster.world.now()));
}

/// A request that was sent to test a node.
struct Probe {
    /// The number with which the cluster gives the outcome.
    number: u64,
    node: u16,
    request: Request,
    /// Whether the node is ready, and its part has a quorum for the request.
    must_succeed: bool,
}

/// Requires that a node is ready exactly if its part has at least half of the members. With `may_lag`, a node may still
/// be catching up with what it has missed, if another node of its part is ready.
fn check_readiness(cluster: &Cluster, may_lag: bool) -> Verdict {
    for node in cluster.running() {
        let part = part_of(cluster, node);
        let part_has_half = usize::from(cluster.setup.nodes) <= 2 * part.len();
        let part_has_ready_node =
            part.iter().any(|other| cluster.is_ready(cluster.index_of(*other)));

        let not_ready = cluster.world.node(node).and_then(|node| node.readiness().err());
        let is_right = match &not_ready {
            None => part_has_half,
            Some(reason) => {
                let is_excused =
                    may_lag && part_has_ready_node && reason.code() == Code::CatchingUp;
                !part_has_half || is_excused
            }
        };
        require!(is_right, "n{} is among {} nodes, and says {not_ready:?}", node + 1, part.len());
    }
    Ok(())
}

/// Sends requests of every kind to every node.
fn send_probes(cluster: &mut Cluster) -> Verdict<Vec<Probe>> {
    let layout = cluster.layout()?;
    let operator = cluster.any_node();

    let mut probes = Vec::new();
    for node in cluster.running() {
        let part = part_of(cluster, node);
        let view = cluster.world.view(node).ok_or("no view")?;
        let is_ready = view.not_ready.is_none();

        // Each keyspace gets a read and a write, for two random keys.
        for keyspace in KEYSPACES.into_iter().chain(KEYSPACES) {
            let key = key(cluster.rng.any());
            let replicas = replicas(&layout, keyspace, &key);
            // Any one replica serves `causal`. The other keyspaces need a majority.
            let needed = if keyspace == Keyspace::Causal { 1 } else { replicas.len() / 2 + 1 };
            let has_quorum = needed <= count_in(&part, &replicas);
            for request in [get(keyspace, key.clone()), put(keyspace, key, cluster.random_value(8))]
            {
                probes.push(send_probe(cluster, node, request, is_ready && has_quorum));
            }
        }

        // One random node, `operator`, creates a role. Each other node confirms its copy of the users. Both requests
        // need a majority of the metadata group.
        let request = if node == operator {
            new_role(&format!("r{}", cluster.world.now().0))
        } else {
            AdminRequest::CheckUsers(Certainty::Confirmed).into()
        };
        let has_quorum = has_metadata_majority(&view, &part);
        probes.push(send_probe(cluster, node, request, is_ready && has_quorum));
    }
    Ok(probes)
}

fn send_probe(cluster: &mut Cluster, node: u16, request: Request, must_succeed: bool) -> Probe {
    // If the dormant links to all owners turn out to be cut, only a further attempt finds the detours. A node makes
    // that attempt only for the request of a named user, so such a probe is sent as the user "probe".
    let needs_retries =
        cluster.world.links().has_dormant_links && matches!(request, Request::Eventual(_));
    let number = if needs_retries {
        cluster.send_as("probe", node, request.clone())
    } else {
        cluster.send(node, request.clone())
    };
    Probe { number, node, request, must_succeed }
}

/// Whether a part has a majority of the metadata group's voters, and also of the outgoing ones during a change.
fn has_metadata_majority(view: &NodeView, part: &[NodeId]) -> bool {
    view.groups
        .iter()
        .filter(|group| group.group == METADATA)
        .flat_map(|group| [&group.membership.voters, &group.membership.outgoing])
        .map(|voters| Vec::from_iter(voters.iter().map(|voter| voter.node)))
        // Outside a change, the list of outgoing voters is empty.
        .filter(|voters| !voters.is_empty())
        .all(|voters| voters.len() < 2 * count_in(part, &voters))
}

/// How many of these nodes are in a part.
fn count_in(part: &[NodeId], nodes: &[NodeId]) -> usize {
    nodes.iter().filter(|node| part.contains(node)).count()
}

/// Waits for all probes. Requires that those with a quorum succeed, and that no error misleads.
fn check_answers(cluster: &mut Cluster, probes: Vec<Probe>) -> Verdict {
    for Probe { number, node, request, must_succeed } in probes {
        if let Err(error) = cluster.await_outcome(number)? {
            require!(
                !must_succeed && !misleads(&error),
                "{}",
                describe_failure(node, &request, &error)
            );
        }
    }
    Ok(())
}

/// Whether an error claims that a majority is lost, or advises a recovery. No disk is lost here, and a node that is cut
/// off cannot know what the others have.
fn misleads(error: &RequestError) -> bool {
    let text = error.to_string();
    ["no majority", "lost its majority", "--force", "kv recover"]
        .iter()
        .any(|phrase| text.contains(phrase))
}

/// The running nodes that links connect to this one, however indirectly.
fn part_of(cluster: &Cluster, node: u16) -> Vec<NodeId> {
    // The part begins with the node itself, and grows by one linked node at a time.
    let (mut part, mut rest): (Vec<u16>, Vec<u16>) =
        cluster.running().into_iter().partition(|other| *other == node);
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
