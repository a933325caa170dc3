//! Drills of progress: a replica that is behind must catch up while clients write at half the rate that its link can
//! carry.
//!
//! With a real bandwidth, a long absence would take too much data to simulate. So [`under_load`] is a scale model: the
//! bandwidth and the built-in limits of the nodes, such as the sizes of buffers, are all divided by [`DIVISOR`].

use bytes::Bytes;
use kv_core::model::Keyspace;
use kv_core::model::id::ShardId;
use kv_core::model::limit::Scale;
use kv_core::model::time::Micros;

use super::cluster::{Cluster, LONGEST_WAIT};
use super::keyspace::{key, put, replicas, stores};
use super::{Verdict, require};
use kv_sim::action::Action;
use kv_sim::clients::mixed::one_of;

const DIVISOR: u32 = 64;

/// The size of a value. With its key and its versions, a write takes about a tenth more.
const VALUE_BYTES: usize = 2_000;

/// How long the replica is down.
const ABSENCE: Micros = Micros::from_millis(30_000);

const CATCH_UP_TIME_MAX: Micros = Micros::from_millis(120_000);

/// A replica is down for half a minute. It then has to catch up within two minutes, although the writes continue.
pub(super) fn under_load(cluster: &mut Cluster) -> Verdict {
    let bytes_per_second = full_scale_bandwidth(cluster) / DIVISOR;
    scale_down(cluster, bytes_per_second)?;

    // All keys have the same replicas, so that all writes use the same link.
    let layout = cluster.layout()?;
    let keyspace = one_of(&[Keyspace::Causal, Keyspace::Strong], &mut cluster.rng);
    let is_used =
        |key: &Bytes| keyspace == Keyspace::Causal || layout.shard_of(key) == Some(ShardId(0));
    let candidates = (0..).map(key).filter(is_used);
    let first_key = candidates.clone().next().expect("the keys are endless");
    let holders = replicas(&layout, keyspace, &first_key);
    let mut keys = candidates.filter(|key| replicas(&layout, keyspace, key) == holders);
    let absent = cluster.index_of(holders[0]);
    let writer = cluster.index_of(holders[1]);

    // With this pause between them, the writes take half of the bandwidth.
    let write_bytes = VALUE_BYTES as u64 * 11 / 10;
    let pause = Micros(2 * write_bytes * 1_000_000 / u64::from(bytes_per_second));

    cluster.act(Action::Crash { node: absent })?;
    cluster.run_for(cluster.millis(5_000).plus_latencies(30));

    // Split votes may have kept the shard without a leader until now. That is a matter of chance, not of catching up.
    cluster.wait_until(LONGEST_WAIT, "the shard has a leader", |cluster| {
        cluster.leader(ShardId(0).group()).is_ok()
    })?;

    // The writes go on during the absence and after the restart, until the replica calls itself ready.
    let start = cluster.world.now();
    let mut written = Vec::new();
    loop {
        let key = keys.next().expect("the keys are endless");
        let waited = cluster.world.now() - start;
        let put = put(keyspace, key.clone(), cluster.random_value(VALUE_BYTES));
        written.push((cluster.send(writer, put), key));
        cluster.run_for(pause);

        if waited >= ABSENCE && !cluster.world.is_up(absent) {
            cluster.act(Action::Restart { node: absent })?;
        }
        if cluster.is_ready(absent) {
            break;
        }
        require!(
            waited.0 < ABSENCE.0 + CATCH_UP_TIME_MAX.0,
            "n{} does not catch up in {keyspace:?}",
            absent + 1
        );
    }

    for (exchange, key) in &written {
        let outcome = cluster.await_outcome(*exchange)?;
        outcome.map_err(|error| format!("the write of {key:?} fails: {error}"))?;
    }
    let (_, last_key) = written.pop().expect("the loop has written at least once");
    cluster.wait_until(
        cluster.millis(2_000).plus_latencies(10),
        "the ready replica has the last write",
        |cluster| stores(cluster, keyspace, holders[0], &last_key),
    )
}

/// A replica of `causal` is down for some seconds, at full scale, where its repairs crowd a link.
///
/// With half of its link free, the replica needs as long to catch up as it was away. The drill allows one and a half
/// times that, and two more seconds in which the replica finds out that it is ready.
pub(super) fn with_large_values(cluster: &mut Cluster) -> Verdict {
    const BYTES_PER_SECOND: u32 = 1_000_000;
    const LARGE_VALUE_BYTES: usize = 50_000;
    const PAUSE: Micros = Micros::from_millis(100);
    const WRITES_BEFORE: u32 = 20;
    const WRITES_UNTIL_VERDICT: u32 = 20;

    cluster.start_over_with(cluster.setup.with_three_nodes().with_max_latency_ms(40))?;
    cluster.act(Action::Bandwidth { per_second: BYTES_PER_SECOND, queue: 256 << 20 })?;

    let value = cluster.random_value(LARGE_VALUE_BYTES);
    let mut keys = (0..).map(key);
    let mut write = |cluster: &mut Cluster| {
        let key = keys.next().expect("the keys are endless");
        cluster.send(0, put(Keyspace::Causal, key, value.clone()));
        cluster.run_for(PAUSE);
    };

    let absent = one_of(&[1, 2], &mut cluster.rng);
    let missed = one_of(&[40, 60, 120], &mut cluster.rng);
    (0..WRITES_BEFORE).for_each(|_| write(cluster));
    cluster.act(Action::Crash { node: absent })?;
    (0..missed).for_each(|_| write(cluster));
    cluster.act(Action::Restart { node: absent })?;

    let writes_max = missed * 3 / 2 + WRITES_UNTIL_VERDICT;
    let has_caught_up = (0..writes_max).any(|_| {
        write(cluster);
        cluster.is_ready(absent)
    });
    require!(has_caught_up, "n{} has missed {missed} writes, and stays behind", absent + 1);
    Ok(())
}

/// The bytes per second that [`under_load`] stands for: as many as a replica of `causal` can fetch, up to a maximum.
fn full_scale_bandwidth(cluster: &Cluster) -> u32 {
    const BYTES_PER_ROUND_TRIP: u32 = 512 << 10;
    const BYTES_PER_SECOND_MAX: u32 = 8 << 20;

    let estimated_round_trip_ms = cluster.millis(60).plus_latencies(4).as_millis() as u32;
    (BYTES_PER_ROUND_TRIP * 1_000 / estimated_round_trip_ms).min(BYTES_PER_SECOND_MAX)
}

/// Restarts all nodes with divided limits, and limits the links to `per_second` bytes.
fn scale_down(cluster: &mut Cluster, per_second: u32) -> Verdict {
    for node in 0..cluster.world.nodes() {
        cluster.machine(node).scale = Scale::Divided(DIVISOR);
    }

    let nodes = cluster.running();
    cluster.crash_each(&nodes)?;
    cluster.start_each(&nodes)?;
    cluster.wait_until_settled()?;
    cluster.act(Action::Bandwidth { per_second, queue: (256 << 20) / DIVISOR })
}
