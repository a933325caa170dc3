//! Drills in which a data folder goes back in time. It returns to an *image*, which is a copy from an earlier moment,
//! or it loses the end of its log.
//!
//! A *witness* is a member that knows that the node had got further. Once the node meets one, it must *renew* its
//! folder: it sets a copy of the outdated files aside, and continues as a new incarnation. No acknowledged write may be
//! lost. In these drills, keys are given by their numbers, and each key is its own value.
//!
//! Waits grow with the network's latency: `millis(2_000).plus_latencies(8)` is two seconds plus eight message delays.

use std::vec;

use bytes::Bytes;
use kv_core::model::Keyspace;
use kv_core::model::release::ClusterVersion;
use kv_core::model::settings::Setting;

use super::cluster::Cluster;
use super::keyspace::{KEYSPACES, delete, get, key, put};
use super::{Verdict, require};
use kv_sim::action::Action;
use kv_sim::testbed::machine;

/// A log that is shorter than this might lose nothing that matters when it is cut.
const SHORT_LOG_BYTES: u64 = 2_000;

/// The most keys that [`without_witness`] writes before it takes the image.
const EARLIER_KEYS_MAX: u64 = 64;

/// A key that a drill has written, with itself as its value.
pub(super) type WrittenKey = (Keyspace, Bytes);

/// A node loses writes that it has coordinated, while the others run. In some runs, an upgrade is not finalized yet.
pub(super) fn among_witnesses(cluster: &mut Cluster) -> Verdict {
    let is_during_upgrade = cluster.rng.below(3) == 0;
    if is_during_upgrade {
        start_over_with_unfinalized_upgrade(cluster)?;
    }

    let node = cluster.any_node();
    let mut written = write_keys_through(cluster, node, &KEYSPACES, 0..16)?;
    cluster.act(Action::TakeImage { node })?;
    written.extend(write_keys_through(cluster, node, &KEYSPACES, 16..48)?);
    let_writes_spread(cluster);

    let rollback = choose_rollback(cluster, node)?;
    cluster.act(rollback)?;
    cluster.act(Action::Restart { node })?;

    require_renewal(cluster, node)?;
    written.extend(write_keys_through(cluster, node, &KEYSPACES, 48..56)?);
    require_values(cluster, &written)
}

/// Founds a cluster with the previous release, and restarts each node with the newest one.
fn start_over_with_unfinalized_upgrade(cluster: &mut Cluster) -> Verdict {
    cluster.start_over_with_release(cluster.setup.clone(), ClusterVersion::BASELINE)?;
    for node in cluster.running() {
        cluster.machine(node).release = machine::release(ClusterVersion::NEWEST);
        cluster.crash_and_restart(node)?;
        cluster.wait_until_settled()?;
    }
    Ok(())
}

/// A random fault: the node returns to its image, or the newest segment of its log loses its second half.
fn choose_rollback(cluster: &mut Cluster, node: u16) -> Verdict<Action> {
    let log_end = cluster.world.view(node).ok_or("the node is down")?.storage.end;
    let file = log_end.segment;
    let offset = log_end.offset / 2;

    let revert = Action::Revert { node, file: None };
    let overwrite_with_zeros = Action::Shorten { node, file, offset, zeros: true };
    let cut_off = Action::Shorten { node, file, offset, zeros: false };
    Ok(match cluster.rng.below(4) {
        _ if log_end.offset < SHORT_LOG_BYTES => revert,
        0 | 1 => revert,
        2 => overwrite_with_zeros,
        _ => cut_off,
    })
}

/// The only member that knows what a node has lost is down while that node returns and serves.
pub(super) fn without_witness(cluster: &mut Cluster) -> Verdict {
    let short_interval = cluster.millis(300).plus_latencies(4);
    cluster.change_setting(Setting::AntiEntropyIntervalMs, short_interval.as_millis())?;

    // The first two owners of an arbitrary key become the node that goes back in time, and its witness.
    let layout = cluster.layout()?;
    let owners = layout.owners(layout.ring.partition_of(&key(16)));
    let node = cluster.index_of(owners[0]);
    let witness = cluster.index_of(owners[1]);
    let mut others = cluster.running();
    others.retain(|other| ![node, witness].contains(other));

    // A node reserves the counters for its writes (dots) in advance. In half of the runs, it writes nothing before its
    // image is taken, so the image has no such reservation.
    let earlier_keys = if cluster.rng.below(2) == 0 { 0 } else { EARLIER_KEYS_MAX };
    let mut written = write_keys_through(cluster, node, &[Keyspace::Eventual], 0..earlier_keys)?;
    let_writes_spread(cluster);

    // From now on, only the witness learns what the node does.
    cluster.crash_each(&others)?;
    let_raft_groups_rest(cluster);
    cluster.act(Action::TakeImage { node })?;

    let is_on_both = |key: Bytes| layout.owners(layout.ring.partition_of(&key))[..2] == owners[..2];
    let mut shared_keys = SharedKeys {
        eventual: (EARLIER_KEYS_MAX..).filter(|number| is_on_both(key(*number))),
        causal: shared_causal_keys(cluster, [node, witness]).into_iter(),
    };
    written.extend(shared_keys.write_some_through(cluster, node)?);

    // The node goes back in time, and returns while the witness is down.
    cluster.act(Action::Revert { node, file: None })?;
    cluster.run_for(cluster.millis(6_000).plus_latencies(4));
    cluster.act(Action::Crash { node: witness })?;
    cluster.act(Action::Restart { node })?;
    require_causal_read_alone(cluster, node)?;

    // The others return, and the node takes more writes.
    cluster.start_each(&others)?;
    cluster.run_for(cluster.millis(5_000).plus_latencies(20));
    written.extend(shared_keys.write_some_through(cluster, node)?);
    // If the node had renewed its folder by now, the drill would not have tested the time without a witness.
    require!(!cluster.has_renewed_folder(node), "a second member has had the proof");

    // The witness returns, and reveals the loss.
    cluster.act(Action::Restart { node: witness })?;
    require_renewal(cluster, node)?;
    require_values(cluster, &written)
}

fn let_writes_spread(cluster: &mut Cluster) {
    cluster.run_for(cluster.millis(2_000).plus_latencies(8));
}

/// Call this before an image is taken. If the rollback took committed entries away, the groups would stop and wait for
/// an operator.
fn let_raft_groups_rest(cluster: &mut Cluster) {
    cluster.run_for(cluster.millis(25_000).plus_latencies(40));
}

/// Requires that a node answers a read of `causal`, although no other node runs.
fn require_causal_read_alone(cluster: &mut Cluster, node: u16) -> Verdict {
    let is_local = |key: &Bytes| cluster.world.replicas(Keyspace::Causal, key).contains(&node);
    let local_key = (0..1_000).map(key).find(is_local).ok_or("the node has no causal key")?;
    cluster.call_expecting_ok(node, get(Keyspace::Causal, local_key))?;
    Ok(())
}

/// The numbers of the unused keys that both a node and its witness replicate.
struct SharedKeys<Numbers> {
    eventual: Numbers,
    causal: vec::IntoIter<u64>,
}

impl<Numbers: Iterator<Item = u64>> SharedKeys<Numbers> {
    /// Writes the next few keys, deletes some of them, and lets time pass. Returns the keys that remain.
    fn write_some_through(&mut self, cluster: &mut Cluster, node: u16) -> Verdict<Vec<WrittenKey>> {
        let eventual = self.eventual.by_ref().take(8);
        let mut kept = write_keys_through(cluster, node, &[Keyspace::Eventual], eventual)?;
        let causal = self.causal.by_ref().take(4);
        kept.extend(write_keys_through(cluster, node, &[Keyspace::Causal], causal)?);

        // Tombstones make a node tell the other owners how far its writes have got.
        let unused = self.eventual.by_ref().take(8);
        let to_delete = write_keys_through(cluster, node, &[Keyspace::Eventual], unused)?;
        for (keyspace, key) in to_delete {
            cluster.call_expecting_ok(node, delete(keyspace, key))?;
        }
        cluster.run_for(cluster.millis(10_000).plus_latencies(120));
        Ok(kept)
    }
}

/// The numbers of some causal keys that these two nodes and a third one replicate, if there are any.
fn shared_causal_keys(cluster: &Cluster, nodes: [u16; 2]) -> Vec<u64> {
    let is_on_both = |number: &u64| {
        let replicas = cluster.world.replicas(Keyspace::Causal, &key(*number));
        replicas.len() > 2 && nodes.iter().all(|node| replicas.contains(node))
    };
    (0..100).filter(is_on_both).collect()
}

/// Writes the keys with these numbers through one node. Each key is its own value.
pub(super) fn write_keys_through(
    cluster: &mut Cluster,
    node: u16,
    keyspaces: &[Keyspace],
    numbers: impl Iterator<Item = u64>,
) -> Verdict<Vec<WrittenKey>> {
    let mut written = Vec::new();
    for number in numbers {
        written.extend(keyspaces.iter().map(|keyspace| (*keyspace, key(number))));
    }

    for batch in written.chunks(8) {
        let puts =
            batch.iter().map(|(keyspace, key)| (node, put(*keyspace, key.clone(), key.clone())));
        cluster.call_all(puts.collect())?;
    }
    Ok(written)
}

/// Requires that the node soon renews its folder, and waits until the cluster has settled again.
fn require_renewal(cluster: &mut Cluster, node: u16) -> Verdict {
    cluster.wait_until(
        cluster.millis(1_000).plus_latencies(6),
        "the node has renewed its folder",
        |cluster| cluster.has_renewed_folder(node),
    )?;
    cluster.wait_until_settled()
}

/// Requires that each of these keys is its own value.
pub(super) fn require_values(cluster: &mut Cluster, written: &[WrittenKey]) -> Verdict {
    // Causal writes need time to spread. And if anti-entropy wrongly deletes a key, that takes time to show as well.
    cluster.run_for(cluster.millis(10_000).plus_latencies(40));
    written.iter().try_for_each(|(keyspace, key)| cluster.require_value(*keyspace, key, Some(key)))
}
