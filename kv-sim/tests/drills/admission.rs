//! Drills of admission. A node refuses as busy what it cannot finish in time, so a request that it has admitted must
//! succeed.
//!
//! Most drills make all links *narrow*, and let one client send a *flood* of large requests. Some of those are refused,
//! but enough must be served. Meanwhile, small writes of other clients and the renewals of a lease must not suffer.
//! Bandwidth is given in bytes per request timeout, because that timeout is longer in a slow network. Sending a request
//! returns the number of its *exchange*, by which a drill later asks for the outcome.

use bytes::Bytes;
use kv_core::model::Keyspace;
use kv_core::model::error::{RequestError, Unavailable};
use kv_core::model::id::{LeaseId, ShardId};
use kv_core::model::request::Request;
use kv_core::model::request::strong::{LeaseAction, Scope, StrongRequest};
use kv_core::model::settings::Setting;
use kv_core::model::time::Micros;

use super::calls::describe_failure;
use super::cluster::{Cluster, FIRST_NODE};
use super::keyspace::{KEYSPACES, get, key, put, replicas, strong};
use super::{Verdict, require};
use kv_sim::action::Action;
use kv_sim::clients::history::Exchange;
use kv_sim::clients::mixed::one_of;

/// What a narrow link carries in one request timeout, in bytes. With the default timeout, that is 5 Mbit/s.
const NARROW_BYTES_PER_TIMEOUT: u64 = 1_250_000;

/// The bandwidth that stands for no limit.
const UNLIMITED: u64 = 0;

/// For how many request timeouts a flood lasts.
const FLOOD_TIMEOUTS: u64 = 3;

/// In how many steps each of those timeouts passes.
const STEPS_PER_TIMEOUT: u64 = 20;

/// The size of the values of all requests that a flood keeps open.
const OPEN_BYTES: usize = 4 << 20;

/// Where a flood is sent, and what it consists of.
#[derive(Clone, Copy)]
struct Flood {
    node: u16,
    value_bytes: usize,
    /// The request timeout of the cluster.
    timeout: Micros,
}

/// A single client keeps 4 MiB of writes open at a node.
pub(super) fn flood(cluster: &mut Cluster, keyspace: Keyspace) -> Verdict {
    let timeout = prepare(cluster, NARROW_BYTES_PER_TIMEOUT)?;
    let node = cluster.any_node();
    let bytes = one_of(&[16 << 10, 128 << 10], &mut cluster.rng);
    let value = cluster.random_value(bytes);
    run_flood(cluster, Flood { node, value_bytes: bytes, timeout }, |key| {
        put(keyspace, key, value.clone())
    })
}

/// Like [`flood`], but with reads, if possible at a node that must fetch the value.
///
/// A large read may take two round trips. Between distant nodes, an admitted read is not promised to succeed if it
/// needs both, so the drill limits the latency.
pub(super) fn flood_of_reads(cluster: &mut Cluster) -> Verdict {
    cluster.start_over_with(cluster.setup.with_max_latency_ms(40))?;
    prepare(cluster, UNLIMITED)?;

    let keyspace = one_of(&KEYSPACES, &mut cluster.rng);
    let bytes = one_of(&[16 << 10, 128 << 10], &mut cluster.rng);
    let large = Bytes::from("large");
    let write = put(keyspace, large.clone(), cluster.random_value(bytes));
    cluster.call_with_retries(&write)?;
    cluster.run_for(cluster.millis(1_000).plus_latencies(10));

    let holders = replicas(&cluster.layout()?, keyspace, &large);
    let has_value = |node: &u16| holders.contains(&cluster.world.node_id(*node));
    // `false` sorts first, so this prefers a node without the value.
    let node = cluster.running().into_iter().min_by_key(has_value).ok_or("no node runs")?;
    let timeout = limit_links(cluster, NARROW_BYTES_PER_TIMEOUT)?;
    run_flood(cluster, Flood { node, value_bytes: bytes, timeout }, |_| {
        get(keyspace, large.clone())
    })
}

/// Floods a node with requests. Meanwhile, a lease is renewed and small values are written, there and at other nodes.
fn run_flood(cluster: &mut Cluster, flood: Flood, request: impl Fn(Bytes) -> Request) -> Verdict {
    let Flood { node, value_bytes: bytes, timeout } = flood;
    let first_leaders = shard_leaders(cluster);

    let mut keys = (0..).map(key);
    let mut large_requests = Vec::new();
    let mut small_requests = Vec::new();
    for step in 0..FLOOD_TIMEOUTS * STEPS_PER_TIMEOUT {
        // The flooding user replaces each request that has ended.
        let open =
            large_requests.iter().filter(|exchange| cluster.is_unanswered(**exchange)).count();
        for key in keys.by_ref().take(OPEN_BYTES / bytes - open) {
            large_requests.push(cluster.send_as("flood", node, request(key)));
        }

        // At every fifth step, the flooding user renews the lease, and another user writes in each keyspace. Both do so
        // at the flooded node and at a random one.
        if step % 5 == 1 {
            for at in [node, cluster.any_node()] {
                let renewal = lease_request(cluster, LeaseAction::Renew);
                small_requests.push(cluster.send_as("flood", at, renewal));
                for (keyspace, key) in KEYSPACES.into_iter().zip(&mut keys) {
                    let write = put(keyspace, key, "small".into());
                    small_requests.push(cluster.send_as("other", at, write));
                }
            }
        }
        cluster.run_for(Micros(timeout.0 / STEPS_PER_TIMEOUT));
    }

    // Each request of the flood is either refused as busy, or served.
    let mut served = 0;
    for exchange in large_requests {
        let outcome = cluster.await_outcome(exchange)?;
        // A node admits reads by the speed of the replica that serves them. After a change of leader, a slower replica
        // may have to serve them, and they may fail.
        let is_excused =
            matches!(outcome, Err(RequestError::Unavailable(Unavailable::NoMajority { .. })))
                && cluster.exchange(exchange).request.reads_keys()
                && shard_leaders(cluster) != first_leaders;
        if outcome != Err(RequestError::Busy) && !is_excused {
            require_success(cluster, exchange)?;
            served += bytes as u64;
        }
    }
    for exchange in small_requests {
        require_success(cluster, exchange)?;
    }

    let served_min = flood.least_served(cluster);
    require!(served_min <= served, "only {served} bytes were served, not {served_min}");
    Ok(())
}

fn shard_leaders(cluster: &Cluster) -> Vec<Verdict<u16>> {
    (0..cluster.setup.shards).map(|shard| cluster.leader(ShardId(shard).group())).collect()
}

impl Flood {
    /// How many bytes of the flood must be served: usually a third of what a link carries.
    fn least_served(self, cluster: &Cluster) -> u64 {
        let bytes = self.value_bytes as u64;
        // The time for one value is estimated as twice the time that its bytes take on a narrow link, plus two round
        // trips.
        let transfer_ms = 2 * bytes * self.timeout.as_millis() / NARROW_BYTES_PER_TIMEOUT;
        let time_of_one = cluster.millis(transfer_ms).plus_latencies(4);

        // If a value has over 64 KiB and takes more than a quarter of the timeout, a node admits only one at a time.
        // The drill then demands only two such values per timeout.
        let is_admitted_alone = bytes > 64 << 10 && time_of_one.0 > self.timeout.0 / 4;
        let per_timeout = if is_admitted_alone { 2 * bytes } else { NARROW_BYTES_PER_TIMEOUT / 3 };
        FLOOD_TIMEOUTS * per_timeout
    }
}

/// A single value occupies the link to the leader for two timeouts. The renewal of a lease that is sent after it must
/// overtake it, and take no longer than usual.
pub(super) fn renewal_behind_value(cluster: &mut Cluster) -> Verdict {
    const BYTES: u64 = 128 << 10;
    // The links carry half of the value per timeout.
    let timeout = prepare(cluster, BYTES / 2)?;
    let layout = cluster.layout()?;
    let leader = cluster.leader(ShardId(0).group())?;
    let follower =
        layout.holders(ShardId(0)).map(|id| cluster.index_of(id)).find(|node| *node != leader);
    let node = follower.ok_or("the shard has no follower")?;

    let key = (0..).map(key).find(|key| layout.shard_of(key) == Some(ShardId(0)));
    let mut write = put(
        Keyspace::Strong,
        key.expect("the keys are endless"),
        cluster.random_value(BYTES as usize),
    );
    if let Some(write_timeout) = write.timeout_mut() {
        *write_timeout = Some(Micros(10 * timeout.0));
    }

    let write = cluster.send_as("holder", node, write);
    let renewal = cluster.send_as("holder", node, lease_request(cluster, LeaseAction::Renew));
    cluster.wait_until(
        cluster.millis(100).plus_latencies(5),
        "the lease is renewed",
        |cluster| !cluster.is_unanswered(renewal),
    )?;
    require_success(cluster, renewal)?;
    require_success(cluster, write)
}

/// On wide links of any length, a node that has just started refuses nothing of a sudden burst.
pub(super) fn burst(cluster: &mut Cluster) -> Verdict {
    prepare(cluster, UNLIMITED)?;
    let node = cluster.any_node();
    let keyspace = one_of(&KEYSPACES, &mut cluster.rng);
    // The burst has either many small values or a few large ones.
    let (count, bytes) = one_of(&[(1_000, 100), (16, 64 << 10)], &mut cluster.rng);
    let value = Bytes::from(vec![1; bytes]);

    let write = |key| cluster.send_as("burst", node, put(keyspace, key, value.clone()));
    let sent: Vec<u64> = (0..count).map(key).map(write).collect();
    sent.into_iter().try_for_each(|exchange| require_success(cluster, exchange))
}

/// Gives the nodes room for large values, grants the lease, and limits the links. Returns the request timeout.
fn prepare(cluster: &mut Cluster, bytes_per_timeout: u64) -> Verdict<Micros> {
    // The new size of the memtable takes effect at a restart.
    for node in cluster.running() {
        cluster.machine(node).storage.memtable_bytes = 64 << 20;
        cluster.crash_and_restart(node)?;
    }
    cluster.wait_until_settled()?;

    // The shards move to their preferred leaders.
    cluster.run_for(cluster.millis(5_000).plus_latencies(40));
    cluster.call_expecting_ok(
        FIRST_NODE,
        lease_request(cluster, LeaseAction::Grant(Micros::from_millis(600_000))),
    )?;
    limit_links(cluster, bytes_per_timeout)
}

/// Lets links carry this many bytes per request timeout, unless that is [`UNLIMITED`]. Returns the timeout.
fn limit_links(cluster: &mut Cluster, bytes_per_timeout: u64) -> Verdict<Micros> {
    let node = cluster.live_nodes().next().ok_or("no node runs")?;
    let timeout = node.settings().span(Setting::RequestTimeoutMs);
    let per_second = (bytes_per_timeout * 1_000 / timeout.as_millis()) as u32;
    cluster.act(Action::Bandwidth { per_second, queue: 32 << 20 })?;
    Ok(timeout)
}

/// A request for the one lease of these drills.
fn lease_request(cluster: &Cluster, action: LeaseAction) -> Request {
    // The shard of a lease is its id modulo the number of shards, so this lease is in the first shard.
    let id = LeaseId(cluster.setup.shards.into());
    strong(StrongRequest::Lease { id, action, scope: Scope::ALL })
}

fn require_success(cluster: &mut Cluster, exchange: u64) -> Verdict {
    let outcome = cluster.await_outcome(exchange)?;
    let Exchange { node, request, .. } = cluster.exchange(exchange);
    outcome.map(drop).map_err(|error| describe_failure(*node, request, &error))
}
