//! What is admitted finishes: behind narrow links, a flood is refused in part, and other clients are served meanwhile.

use alloc::vec;
use alloc::vec::Vec;

use bytes::Bytes;
use kv_core::model::Keyspace;
use kv_core::model::error::{RequestError, Unavailable};
use kv_core::model::id::{LeaseId, ShardId};
use kv_core::model::release::ClusterVersion;
use kv_core::model::request::Request;
use kv_core::model::request::strong::{LeaseAction, Scope, StrongRequest};
use kv_core::model::settings::Setting;
use kv_core::model::time::Micros;

use super::cluster::{Cluster, failure};
use super::keyspace::{KEYSPACES, get, key, put, replicas, strong};
use super::{Verdict, require};
use crate::clients::history::Exchange;
use crate::clients::mixed::one_of;
use crate::testbed::action::Action;

/// What a narrow link carries in one request timeout, in bytes. By default, that is half of 10 Mbit/s.
const NARROW: u64 = 1_250_000;

/// For how many request timeouts a flood lasts, and in how many steps each of them passes.
const TIMEOUTS: u64 = 3;
const STEPS: u64 = 20;

/// One client keeps 4 MiB of writes open at a node.
pub(super) fn flood(cluster: &mut Cluster, keyspace: Keyspace) -> Verdict {
    let timeout = prepare(cluster, NARROW)?;
    let (node, bytes) = (cluster.any_node(), one_of(&[16 << 10, 128 << 10], &mut cluster.rng));
    let value = cluster.value(bytes);
    endure(cluster, timeout, (node, bytes), |key| put(keyspace, key, value.clone()))
}

/// The same with reads, if possible at a node that must fetch the value.
///
/// A large read may take two round trips, and between distant nodes the promise does not cover that.
pub(super) fn flood_of_reads(cluster: &mut Cluster) -> Verdict {
    *cluster = Cluster::found(cluster.setup.within(40), ClusterVersion::NEWEST)?;
    prepare(cluster, 0)?;
    let keyspace = one_of(&KEYSPACES, &mut cluster.rng);
    let (bytes, large) = (one_of(&[16 << 10, 128 << 10], &mut cluster.rng), Bytes::from("large"));
    let write = put(keyspace, large.clone(), cluster.value(bytes));
    cluster.insist(&write)?;
    cluster.run_for(cluster.span(1_000, 10));
    let holders = replicas(&cluster.layout()?, keyspace, &large);
    let has_value = |node: &u16| holders.contains(&cluster.world.node_id(*node));
    let node = cluster.running().into_iter().min_by_key(has_value).ok_or("no node runs")?;
    let timeout = narrow(cluster, NARROW)?;
    endure(cluster, timeout, (node, bytes), |_| get(keyspace, large.clone()))
}

/// Floods a node with requests for values of this size. Others renew a lease and write a little, there and elsewhere.
fn endure(
    cluster: &mut Cluster,
    timeout: Micros,
    (node, bytes): (u16, usize),
    request: impl Fn(Bytes) -> Request,
) -> Verdict {
    let leaders = |it: &Cluster| {
        Vec::from_iter((0..it.setup.shards).map(|shard| it.leader(ShardId(shard).group())))
    };
    let (first_leaders, mut keys) = (leaders(cluster), (0..).map(key));
    let (mut flood, mut others) = (Vec::new(), Vec::new());
    for step in 0..TIMEOUTS * STEPS {
        let open = flood.iter().filter(|it| cluster.is_open(**it)).count();
        for key in keys.by_ref().take((4 << 20) / bytes - open) {
            flood.push(cluster.send_as("flood", node, request(key)));
        }
        if step % 5 == 1 {
            for at in [node, cluster.any_node()] {
                others.push(cluster.send_as("flood", at, lease(cluster, LeaseAction::Renew)));
                for (keyspace, key) in KEYSPACES.into_iter().zip(&mut keys) {
                    others.push(cluster.send_as("other", at, put(keyspace, key, "small".into())));
                }
            }
        }
        cluster.run_for(Micros(timeout.0 / STEPS));
    }
    let mut served = 0;
    for number in flood {
        let outcome = cluster.outcome(number)?;
        // The reads were admitted for one replica. After a change of leader, a slower one may have to serve them.
        let was_moved =
            matches!(outcome, Err(RequestError::Unavailable(Unavailable::NoMajority { .. })))
                && cluster.world.clients().exchanges()[number as usize].request.reads_keys();
        if outcome != Err(RequestError::Busy) && !(was_moved && leaders(cluster) != first_leaders) {
            require_success(cluster, number)?;
            served += bytes as u64;
        }
    }
    others.into_iter().try_for_each(|number| require_success(cluster, number))?;
    // A value that takes more than a quarter of the timeout by itself gets no company.
    let alone = cluster.span(2 * bytes as u64 * timeout.as_millis() / NARROW, 4);
    let is_alone = bytes > 64 << 10 && alone.0 > timeout.0 / 4;
    let least = TIMEOUTS * if is_alone { 2 * bytes as u64 } else { NARROW / 3 };
    require!(least <= served, "only {served} bytes were served, not {least}");
    Ok(())
}

/// A single value occupies the link to the leader for two timeouts. A renewal takes no longer than usual.
pub(super) fn renewal_behind_value(cluster: &mut Cluster) -> Verdict {
    const BYTES: u64 = 128 << 10;
    let timeout = prepare(cluster, BYTES / 2)?;
    let (layout, leader) = (cluster.layout()?, cluster.leader(ShardId(0).group())?);
    let follower =
        layout.holders(ShardId(0)).map(|it| cluster.index_of(it)).find(|it| *it != leader);
    let node = follower.ok_or("the shard has no follower")?;
    let key = (0..).map(key).find(|key| layout.shard_of(key) == Some(ShardId(0)));
    let mut write = put(Keyspace::Strong, key.unwrap_or_default(), cluster.value(BYTES as usize));
    if let Some(own) = write.timeout_mut() {
        *own = Some(Micros(10 * timeout.0));
    }
    let write = cluster.send_as("holder", node, write);
    let renewal = cluster.send_as("holder", node, lease(cluster, LeaseAction::Renew));
    cluster.wait(cluster.span(100, 5), "the lease is renewed", |it| !it.is_open(renewal))?;
    [renewal, write].into_iter().try_for_each(|number| require_success(cluster, number))
}

/// On wide links of any length, a node that has just started refuses nothing of a sudden burst.
pub(super) fn burst(cluster: &mut Cluster) -> Verdict {
    prepare(cluster, 0)?;
    let (node, keyspace) = (cluster.any_node(), one_of(&KEYSPACES, &mut cluster.rng));
    let (count, bytes) = one_of(&[(1_000, 100), (16, 64 << 10)], &mut cluster.rng);
    let value = Bytes::from(vec![1; bytes]);
    let write = |key| cluster.send_as("burst", node, put(keyspace, key, value.clone()));
    let sent: Vec<u64> = (0..count).map(key).map(write).collect();
    sent.into_iter().try_for_each(|number| require_success(cluster, number))
}

/// Gives the nodes room for large values, grants the lease, and makes the links [`narrow`].
fn prepare(cluster: &mut Cluster, bandwidth: u64) -> Verdict<Micros> {
    for node in cluster.running() {
        cluster.machine(node).storage.memtable_bytes = 64 << 20;
        cluster.restart(node)?;
    }
    cluster.settle()?;
    // Leaders move to their places.
    cluster.run_for(cluster.span(5_000, 40));
    cluster.demand(0, lease(cluster, LeaseAction::Grant(Micros::from_millis(600_000))))?;
    narrow(cluster, bandwidth)
}

/// Lets links carry this many bytes per request timeout, or any number with 0. Returns that timeout.
fn narrow(cluster: &mut Cluster, bandwidth: u64) -> Verdict<Micros> {
    let node = cluster.nodes().next().ok_or("no node runs")?;
    let timeout = node.settings().span(Setting::RequestTimeoutMs);
    let per_second = (bandwidth * 1_000 / timeout.as_millis()) as u32;
    cluster.act(Action::Bandwidth { per_second, queue: 32 << 20 })?;
    Ok(timeout)
}

/// A request for a lease of the first shard.
fn lease(cluster: &Cluster, action: LeaseAction) -> Request {
    let id = LeaseId(cluster.setup.shards.into());
    strong(StrongRequest::Lease { id, action, scope: Scope::ALL })
}

fn require_success(cluster: &mut Cluster, number: u64) -> Verdict {
    let outcome = cluster.outcome(number)?;
    let Exchange { node, request, .. } = &*cluster.world.clients().exchanges()[number as usize];
    outcome.map(drop).map_err(|error| failure(*node, request, &error))
}
