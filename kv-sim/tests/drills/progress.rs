//! Drills of progress: once a quorum has been healthy for a while, requests succeed through every healthy node, however
//! long the others stay faulty. The idea comes from the liveness mode of `TigerBeetle`'s simulator.
//!
//! The first drills inject a fault that never ends, and call [`require_recovery`]. Others make a planned change, such
//! as a rolling restart, while a [`Load`] writes. None of its requests may fail. A time span such as
//! `millis(500).plus_latencies(4)` is 500 ms plus four times the latency of a message, which the seed chooses.

use bytes::Bytes;
use kv_core::io::Input;
use kv_core::model::Keyspace;
use kv_core::model::error::RequestError;
use kv_core::model::id::ShardId;
use kv_core::model::request::admin::AdminRequest;
use kv_core::model::request::{Reply, Request};
use kv_core::model::settings::Setting;
use kv_core::model::time::Micros;
use kv_core::node::Node;

use super::calls::describe_failure;
use super::cluster::Cluster;
use super::keyspace::{KEYSPACES, get, key, new_role, put};
use super::{Verdict, require};
use kv_sim::action::Action;
use kv_sim::clients::mixed::one_of;

/// The disk of a leader never finishes another write.
pub(super) fn hung_disk(cluster: &mut Cluster) -> Verdict {
    let victim = cluster.leader(ShardId(0).group())?;
    cluster.machine(victim).disk_delay = Micros::from_millis(24 * 3_600_000);

    // These writes get stuck on the disk. Their outcomes do not matter.
    cluster.send(victim, put(Keyspace::Eventual, key(0), Bytes::new()));
    for number in 0..20 {
        let node = cluster.any_node();
        cluster.send(node, put(Keyspace::Strong, key(number), Bytes::new()));
    }

    require_recovery(cluster, &[victim])?;
    require!(!cluster.is_ready(victim), "n{} is ready although its disk hangs", victim + 1);
    Ok(())
}

/// All nodes of a zone lose power for good. Without zones, one node does.
pub(super) fn lost_zone(cluster: &mut Cluster) -> Verdict {
    let first = cluster.any_node();
    let mut victims = cluster.running();
    // The nodes are dealt out to three zones in turn.
    let shares_zone = |node: u16| cluster.setup.zoned && node % 3 == first % 3;
    victims.retain(|node| *node == first || shares_zone(*node));
    for &node in &victims {
        cluster.act(Action::Crash { node })?;
    }
    require_recovery(cluster, &victims)
}

/// A leader can still send, but hears nothing any more, or the other way round.
pub(super) fn one_way_link(cluster: &mut Cluster) -> Verdict {
    let victim = cluster.leader(ShardId(0).group())?;
    let is_deaf = cluster.rng.below(2) == 0;
    for other in cluster.running().into_iter().filter(|node| *node != victim) {
        let (from, to) = if is_deaf { (other, victim) } else { (victim, other) };
        cluster.act(Action::Cut { from, to })?;
    }
    require_recovery(cluster, &[victim])
}

/// The first owner of a partition reads and overwrites many of its keys, while each other owner in turn falls silent.
/// No request may fail, although nobody suspects the silent owner yet.
pub(super) fn silent_reader(cluster: &mut Cluster) -> Verdict {
    let layout = cluster.layout()?;
    let partition = layout.ring.partition_of(&key(0));
    let owners: Vec<u16> =
        layout.owners(partition).into_iter().map(|owner| cluster.index_of(owner)).collect();

    let keys = (0..).map(key).filter(|key| layout.ring.partition_of(key) == partition);
    let value = cluster.random_value(100);
    let mut requests = Vec::new();
    for key in keys.take(20) {
        requests.push((owners[0], put(Keyspace::Eventual, key.clone(), value.clone())));
        requests.push((owners[0], get(Keyspace::Eventual, key)));
    }

    for &node in &owners[1..] {
        // The first round runs with all owners, and the second right after one of them has fallen silent.
        cluster.call_all(requests.clone())?;
        cluster.act(Action::Pause { node })?;
        cluster
            .call_all(requests.clone())
            .map_err(|why| format!("n{} is silent: {why}", node + 1))?;
        cluster.act(Action::Resume { node })?;
        cluster.wait_until_settled()?;
    }
    Ok(())
}

/// Some nodes are stopped and started in turn, under load. No request to a ready node may fail.
pub(super) fn rolling_restart(cluster: &mut Cluster) -> Verdict {
    let mut load = Load::default();
    let first = cluster.leader(ShardId(0).group())?;
    for node in [first, cluster.any_node(), cluster.any_node()] {
        load.write_until(cluster, "the load has begun", |_, waited_ms| waited_ms >= 100)?;

        // As in a planned stop of a server, the node hands over its work, and answers the requests that it has.
        cluster.world.deliver(node, Input::Stopping);
        let asked: Vec<u64> = load
            .unchecked
            .iter()
            .filter(|sent| sent.node == node)
            .map(|sent| sent.exchange)
            .collect();
        load.write_until(cluster, "the node has handed over", |cluster, _| {
            cluster.world.node(node).is_some_and(Node::has_handed_over)
                && !asked.iter().any(|exchange| cluster.is_unanswered(*exchange))
        })?;

        cluster.act(Action::Crash { node })?;
        load.write_until(cluster, "a second has passed", |_, waited_ms| waited_ms >= 1_000)?;
        cluster.act(Action::Restart { node })?;
        load.write_until(cluster, "the node is ready", |cluster, _| cluster.is_ready(node))?;

        load.require_all_succeed(cluster)?;
        cluster.wait_until_settled()?;
    }
    Ok(())
}

/// A new node joins, and a leader is removed, under load. No request to a node that stays may fail.
pub(super) fn removal_under_load(cluster: &mut Cluster) -> Verdict {
    let leaving = cluster.leader(ShardId(0).group())?;
    let mut load = Load { avoided: Some(leaving), ..Load::default() };
    let joining = cluster.start_spare(leaving)?;
    load.write_until(cluster, "the new node is ready", |cluster, _| cluster.is_ready(joining))?;

    let node = cluster.world.node_id(leaving);
    // Like the command line, this repeats the request until it is done.
    for attempt in 0.. {
        let exchange =
            cluster.send(joining, AdminRequest::RemoveMember { node, force: false }.into());
        load.write_until(cluster, "a removal is answered", |cluster, waited_ms| {
            !cluster.is_unanswered(exchange) && waited_ms >= 100
        })?;
        match cluster.await_outcome(exchange)? {
            Ok(Reply::Done) => break,
            // The answer need not be `Done`, as long as the member is gone from the layout.
            _ if cluster.is_removed(leaving, joining) => break,
            outcome => require!(attempt < 100, "a removal ends with {outcome:?}"),
        }
    }

    cluster.act(Action::Crash { node: leaving })?;
    load.require_all_succeed(cluster)
}

/// A node crashes while links to it are *dormant*: they are idle, and have closed their connections. Later writes never
/// reach that node, so they may succeed or be refused, but their outcome must not be unknown.
pub(super) fn dormant_links(cluster: &mut Cluster) -> Verdict {
    cluster.world.testbed_mut().links_mut().has_dormant_links = true;
    // The crashed node may be a leader. A write must then wait for an election, so the timeout is raised.
    cluster.change_setting(
        Setting::RequestTimeoutMs,
        cluster.millis(10_000).plus_latencies(40).as_millis(),
    )?;
    // The cluster spreads its leaderships over the members. That must be over before the crash.
    cluster.run_for(cluster.millis(12_000).plus_latencies(20));

    let node = cluster.any_node();
    cluster.act(Action::Crash { node })?;
    // The nodes that still had a connection to the crashed one get time to see it close.
    cluster.run_for(cluster.latencies(2));

    let keyspace = one_of(&KEYSPACES, &mut cluster.rng);
    let mut sent = Vec::new();
    for node in cluster.running() {
        for key in (0..12).map(key) {
            let exchange = cluster.send(node, put(keyspace, key, Bytes::new()));
            sent.push((node, exchange));
        }
    }

    for (node, exchange) in sent {
        if let Err(error @ RequestError::Unknown(_)) = cluster.await_outcome(exchange)? {
            return Err(format!("n{} fails in {keyspace:?} with \"{error}\"", node + 1));
        }
    }
    Ok(())
}

/// Requires that all but the `faulty` nodes serve every kind of request after ten seconds, and again after ten more.
fn require_recovery(cluster: &mut Cluster, faulty: &[u16]) -> Verdict {
    let mut healthy = cluster.running();
    healthy.retain(|node| !faulty.contains(node));
    for round in 1..=2 {
        cluster.run_for(cluster.millis(10_000).plus_latencies(40));
        for &node in &healthy {
            let reason = cluster.world.node(node).and_then(|node| node.readiness().err());
            require!(reason.is_none(), "the healthy node n{} is not ready: {reason:?}", node + 1);
        }

        let requests = random_writes_and_reads(cluster, &healthy);
        cluster.call_all(requests)?;
        cluster.call_expecting_ok(healthy[0], new_role(&format!("role-{round}")))?;
    }
    Ok(())
}

/// A few writes and reads of random keys, for each of these nodes and in each keyspace.
fn random_writes_and_reads(cluster: &mut Cluster, nodes: &[u16]) -> Vec<(u16, Request)> {
    let mut requests = Vec::new();
    for &node in nodes {
        for keyspace in KEYSPACES {
            for _ in 0..3 {
                let write = put(keyspace, key(cluster.rng.any()), cluster.random_value(8));
                let read = get(keyspace, key(cluster.rng.any()));
                requests.extend([(node, write), (node, read)]);
            }
        }
    }
    requests
}

/// Clients that write to all keyspaces through the nodes that are ready.
#[derive(Default)]
struct Load {
    /// The requests whose outcomes have not been checked yet.
    unchecked: Vec<Sent>,
    /// A node that gets no requests, because it is about to be removed.
    avoided: Option<u16>,
}

struct Sent {
    /// The number by which the cluster gives the outcome.
    exchange: u64,
    node: u16,
    request: Request,
}

impl Load {
    /// Sends requests until `is_done`, which gets the cluster and the milliseconds since this call. `what` describes
    /// that condition.
    fn write_until(
        &mut self,
        cluster: &mut Cluster,
        what: &str,
        is_done: impl Fn(&Cluster, u64) -> bool,
    ) -> Verdict {
        let start = cluster.world.now();
        let limit = start + cluster.millis(20_000).plus_latencies(400);
        while !is_done(cluster, (cluster.world.now() - start).as_millis()) {
            require!(cluster.world.now() < limit, "it takes too long until {what}");
            for keyspace in KEYSPACES {
                let node = cluster.any_node();
                let request = put(keyspace, key(cluster.rng.any()), cluster.random_value(8));
                if cluster.is_ready(node) && self.avoided != Some(node) {
                    let exchange = cluster.send(node, request.clone());
                    self.unchecked.push(Sent { exchange, node, request });
                }
            }
            // The pause is 2 ms plus half a latency.
            cluster.run_for(Micros(cluster.millis(4).plus_latencies(1).0 / 2));
        }
        Ok(())
    }

    /// Requires that all requests succeed. Like a server, this repeats one that was refused and has changed nothing.
    fn require_all_succeed(&mut self, cluster: &mut Cluster) -> Verdict {
        for Sent { exchange, node, request } in std::mem::take(&mut self.unchecked) {
            match cluster.await_outcome(exchange)? {
                Ok(_) => {}
                Err(RequestError::Unavailable(_)) => {
                    drop(cluster.call_expecting_ok(node, request)?)
                }
                Err(error) => return Err(describe_failure(node, &request, &error)),
            }
        }
        Ok(())
    }
}
