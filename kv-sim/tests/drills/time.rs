//! Drills of values with a *lifetime*, or time to live (`ttl`). They check three promises:
//!
//! - One wrong clock expires nothing early, because the nodes compare their clocks.
//! - Expired *siblings*, which are concurrent values of one key, are removed, while the others stay.
//! - A change of leader extends a lifetime by little more than the election takes.

use std::collections::BTreeSet;
use std::ops::Range;

use bytes::Bytes;
use kv_core::model::Keyspace;
use kv_core::model::request::Request;
use kv_core::model::request::eventual::{Basis, EventualRequest, QuorumOptions};
use kv_core::model::time::Micros;
use kv_core::model::version::Context;

use super::cluster::Cluster;
use super::keyspace::{get, key, request, value_in};
use super::{Verdict, require};
use kv_sim::action::{Action, ClientOperation, Verb};

const KEYS: u64 = 16;

const NO_TTL: Option<Micros> = None;

const HOUR_MICROS: i64 = 3_600_000_000;

/// The clock of one node jumps by an hour, between two sets of writes with a lifetime.
pub(super) fn wrong_clock(cluster: &mut Cluster) -> Verdict {
    let ttl = Micros::from_millis(60_000);
    let_nodes_compare_clocks(cluster);
    let node = cluster.any_node();
    let start = cluster.world.now();
    let by = if cluster.rng.below(3) == 0 { -HOUR_MICROS } else { HOUR_MICROS };

    let writes = |numbers: Range<u64>| {
        numbers.flat_map(|number| expiring_puts(key(number), ttl)).map(|put| (node, put)).collect()
    };
    cluster.call_all(writes(0..KEYS / 2))?;
    cluster.act(Action::Jump { node, by })?;
    cluster.call_all(writes(KEYS / 2..KEYS))?;

    // All values must exist now, and after three quarters of their lifetime. Each key has two values: one in `eventual`
    // and one in `strong`.
    let written = cluster.world.now();
    for at in [written, start + Micros(ttl.0 / 4 * 3)] {
        cluster.run_until(at);
        let found = count_values(cluster, node)?;
        require!(found == 2 * KEYS, "only {found} values are left before their time");
    }

    // Only the node with the wrong clock may report an error, and it must.
    for other in cluster.running() {
        let error = cluster.world.view(other).and_then(|view| view.clock_error_ms);
        let is_right = error.is_some() == (other == node);
        require!(is_right, "n{} reports a clock error of {error:?}", other + 1);
    }

    cluster.run_until(written + ttl + cluster.millis(2_000).plus_latencies(4));
    let found = count_values(cluster, node)?;
    require!(found == 0, "{found} values are left after their time");
    Ok(())
}

/// Values expire beside others that stay, while one node is down and one clock is an hour ahead. All owners must end up
/// with exactly the values that stay.
pub(super) fn expired_siblings(cluster: &mut Cluster) -> Verdict {
    let absent = cluster.any_node();
    let node_with_wrong_clock = cluster.any_node();
    let short = Micros::from_millis(cluster.rng.between(1, 10_000));
    // Half an hour outlasts the drill. But by the clock that is an hour ahead, this lifetime is already over.
    let long = Micros::from_millis(1_800_000);

    // With `ReadFirst`, a write replaces the values before it. With an empty context, it becomes their sibling.
    let replacing = Basis::ReadFirst;
    let as_sibling = Basis::Context(Context::default());

    let_nodes_compare_clocks(cluster);
    put_all(cluster, "replaced", &replacing, NO_TTL)?;
    cluster.act(Action::Crash { node: absent })?;
    cluster.run_for(cluster.millis(5_000).plus_latencies(10));

    put_all(cluster, "short", &replacing, Some(short))?;
    put_all(cluster, "long", &as_sibling, Some(long))?;
    put_all(cluster, "lasting", &as_sibling, NO_TTL)?;
    cluster.act(Action::Jump { node: node_with_wrong_clock, by: HOUR_MICROS })?;

    // The node returns before, while or after the others remove the expired values.
    let absence = Micros::from_millis(cluster.rng.below(30_000));
    cluster.run_for(absence);
    cluster.act(Action::Restart { node: absent })?;
    put_all(cluster, "lasting", &as_sibling, NO_TTL)?;

    let limit = cluster.millis(120_000).plus_latencies(100);
    cluster.wait_until(limit, "all owners store exactly the values that stay", |cluster| {
        (0..KEYS).map(key).all(|key| {
            let owners = cluster.world.replicas(Keyspace::Eventual, &key);
            owners
                .into_iter()
                .all(|owner| stored_values(cluster, owner, &key) == ["lasting", "long"])
        })
    })
}

/// A node can tell that its clock is wrong only once it has heard the time from two others.
fn let_nodes_compare_clocks(cluster: &mut Cluster) {
    cluster.run_for(Micros::from_millis(3_000));
}

/// Writes a value to all keys of `eventual`.
fn put_all(
    cluster: &mut Cluster,
    value: &'static str,
    basis: &Basis,
    ttl: Option<Micros>,
) -> Verdict {
    let options = QuorumOptions { ttl, ..QuorumOptions::default() };
    for key in (0..KEYS).map(key) {
        let put = EventualRequest::Put { key, value: value.into(), basis: basis.clone(), options };
        cluster.call_with_retries(&put.into())?;
    }
    Ok(())
}

/// The different values that a node stores under a key, expired or not, in alphabetical order.
fn stored_values(cluster: &Cluster, node: u16, key: &[u8]) -> Vec<Bytes> {
    let object = cluster.world.object(node, key).unwrap_or_default();
    let values: BTreeSet<Bytes> =
        object.siblings().filter_map(|(_, sibling)| sibling.value.clone()).collect();
    values.into_iter().collect()
}

/// The leader of a quiet shard crashes while a lifetime runs.
pub(super) fn across_leaders(cluster: &mut Cluster) -> Verdict {
    let ttl = Micros::from_millis(30_000);
    let group = cluster.layout()?.shard_of(&key(0)).ok_or("there are no shards")?.group();
    let [_in_eventual, put] = expiring_puts(key(0), ttl);
    let node = cluster.any_node();
    let start = cluster.world.now();
    cluster.call_expecting_ok(node, put)?;
    let written = cluster.world.now();

    let pause = Micros::from_millis(cluster.rng.between(2_000, 9_000));
    cluster.run_for(pause);
    let leader = cluster.leader(group)?;
    let crashed = cluster.world.now();
    cluster.act(Action::Crash { node: leader })?;
    cluster.wait_until(
        cluster.millis(10_000).plus_latencies(40),
        "there is a new leader",
        |cluster| cluster.leader(group).is_ok(),
    )?;

    // The lifetime may be extended by the time without a leader, and about a second. With several shards, the new
    // leader may hand over once more, so that the leaders stay spread.
    let second_handover =
        if cluster.setup.shards > 1 { cluster.millis(1_000).plus_latencies(4).0 } else { 0 };
    let extension = (cluster.world.now() - crashed).0
        + cluster.millis(1_000).plus_latencies(2).0
        + second_handover;

    // The value must exist just before its time is up, and be gone once the extension is over too. The lifetime began
    // somewhere between `start` and `written`. So the early check counts from `start`, and the late one from `written`.
    let early = start + Micros(ttl.0 - cluster.millis(100).plus_latencies(8).0);
    let late = written + ttl + Micros(extension);
    for (at, must_exist) in [(early, true), (late, false)] {
        cluster.run_until(at);
        let node = cluster.any_node();
        let found = value_in(&cluster.call_expecting_ok(node, get(Keyspace::Strong, key(0)))?);
        let age = at - written;
        require!(
            found.is_some() == must_exist,
            "{age} after a write for {ttl}, there is {found:?}"
        );
    }
    Ok(())
}

/// Writes of a key with a lifetime, in `eventual` and in `strong`.
fn expiring_puts(key: Bytes, ttl: Micros) -> [Request; 2] {
    let value = Bytes::from_static(b"v");
    let strong = ClientOperation::strong(key.clone(), Verb::PutFor(value.clone(), ttl));
    let options = QuorumOptions { ttl: Some(ttl), ..QuorumOptions::default() };
    let eventual = EventualRequest::Put { key, value, basis: Basis::ReadFirst, options };
    [Request::Eventual(eventual), request(&strong)]
}

/// How many of the keys a node finds in both keyspaces together.
fn count_values(cluster: &mut Cluster, node: u16) -> Verdict<u64> {
    let reads = |number| {
        [Keyspace::Eventual, Keyspace::Strong].map(|keyspace| (node, get(keyspace, key(number))))
    };
    let replies: Vec<_> = cluster.call_all((0..KEYS).flat_map(reads).collect())?;
    Ok(replies.iter().filter_map(value_in).count() as u64)
}
