//! Drills of clean-up: after keys are deleted, their tombstones and their disk space must go away.
//!
//! A *tombstone* marks a deleted key, so that an old copy cannot bring the value back. `strong` has a *history* of
//! earlier revisions instead, which it keeps for a limited time and size. The drills write and delete keys, some of
//! them with full disks or lost members. They then wait for the tombstones to go, or for the space to be free again.

use kv_core::model::Keyspace;
use kv_core::model::id::{Revision, ShardId};
use kv_core::model::request::Request;
use kv_core::model::request::strong::StrongRequest;
use kv_core::model::settings::Setting;
use kv_core::model::time::Micros;
use kv_core::storage::disk::memory::MemoryDisk;

use super::cluster::Cluster;
use super::keyspace::{KEYSPACES, ValueBytes, delete, key, put, strong};
use super::{Verdict, require};
use kv_sim::action::Action;
use kv_sim::clients::mixed::one_of;

const CLEANUP_TIME_MAX: Micros = Micros::from_millis(90_000);

/// All keys of a keyspace are deleted. Four fifths of their space must be free again once the history has gone.
pub(super) fn mass_delete(cluster: &mut Cluster) -> Verdict {
    let keyspace = one_of(&KEYSPACES, &mut cluster.rng);
    let key_count = 50 * u64::from(cluster.setup.nodes);
    let used_before = used_bytes(cluster);
    cluster.change_setting(Setting::HistoryMs, 1_000)?;
    cluster.put_keys(keyspace, 0..key_count, ValueBytes(8_000))?;
    let used_at_peak = used_bytes(cluster);

    cluster.delete_keys(keyspace, 0..key_count)?;
    let what = format!("80 % of the space in {keyspace:?} is free again");
    cluster.wait_until(CLEANUP_TIME_MAX, &what, |cluster| {
        is_mostly_free(cluster, used_before, used_at_peak)
    })
}

/// Strong keys are overwritten again and again. The space of their history must be free again after it has been
/// compacted: on request, because of its age, or because of its size.
pub(super) fn history(cluster: &mut Cluster) -> Verdict {
    let used_before = used_bytes(cluster);
    for _ in 0..40 {
        cluster.put_keys(
            Keyspace::Strong,
            0..2 * u64::from(cluster.setup.nodes),
            ValueBytes(8_000),
        )?;
    }
    let used_at_peak = used_bytes(cluster);

    match cluster.rng.below(3) {
        0 => cluster.change_setting(Setting::HistoryMs, 1_000)?,
        1 => cluster.change_setting(Setting::HistoryBytes, 1 << 10)?,
        _ => compact_all_shards(cluster)?,
    }

    cluster.wait_until(CLEANUP_TIME_MAX, "80 % of the space is free again", |cluster| {
        is_mostly_free(cluster, used_before, used_at_peak)
    })
}

/// Makes each shard skip to a revision beyond all writes, and then discard the history before that revision.
fn compact_all_shards(cluster: &mut Cluster) -> Verdict {
    let revision = Revision(1_000_000);
    for shard in (0..cluster.layout()?.shards.len() as u32).map(ShardId) {
        let node = cluster.any_node();
        cluster.call_expecting_ok(node, strong(StrongRequest::Advance { shard, revision }))?;
        cluster.call_expecting_ok(node, strong(StrongRequest::Compact { shard, revision }))?;
    }
    Ok(())
}

/// Clients write until the disks are full. Deletes must succeed and free every disk, and then writes
/// must succeed again. In half of the runs, the disks need free space even to overwrite a file.
pub(super) fn full_disks(cluster: &mut Cluster) -> Verdict {
    let keyspace = one_of(&KEYSPACES, &mut cluster.rng);
    for node in cluster.running() {
        if cluster.setup.seed % 2 == 1 {
            cluster.machine(node).disk.copy_on_write();
        }
        // `Fill` leaves the disk only `free` more bytes.
        cluster.act(Action::Fill { node, free: 500_000 })?;
    }

    let key_count = write_until_refused(cluster, keyspace)?;
    for number in 0..key_count {
        // A full disk has little room for deletes between two flushes, so a client may have to wait for the next.
        repeat_while_full(cluster, &delete(keyspace, key(number)))?;
    }

    // Nodes may crash at any point while they free their space.
    for _ in 0..cluster.rng.below(4) {
        let node = cluster.any_node();
        let pause = Micros::from_millis(cluster.rng.below(3_000));
        cluster.run_for(pause);
        cluster.crash_and_restart(node)?;
    }

    cluster.run_for(Micros::from_millis(30_000));
    cluster.wait_until(CLEANUP_TIME_MAX, "no disk is full any more", |cluster| {
        !cluster.running().into_iter().any(|node| is_full(cluster, node))
    })?;
    cluster.put_keys(keyspace, 0..8, ValueBytes(4_000))
}

/// Writes new keys until a write fails. Returns their number, including the last key, which may have been written.
fn write_until_refused(cluster: &mut Cluster, keyspace: Keyspace) -> Verdict<u64> {
    let mut key_count = 0;
    loop {
        let node = cluster.any_node();
        let write = put(keyspace, key(key_count), cluster.random_value(4_000));
        key_count += 1;
        let outcome = cluster.call(node, write)?;
        if outcome.is_err() {
            return Ok(key_count);
        }
        require!(key_count < 10_000, "the disks never get full");
    }
}

/// A single disk is full while strong keys are written and deleted. It must not keep the others from freeing their
/// space. In half of the runs, the disk has no room from the start. Otherwise these keys fill it, and it must become
/// free again too.
pub(super) fn one_full_replica(cluster: &mut Cluster) -> Verdict {
    let key_count = 50 * u64::from(cluster.setup.nodes);
    let used_before = used_bytes(cluster);
    let node = cluster.any_node();
    let starts_full = cluster.rng.below(2) == 0;
    let free = if starts_full { 0 } else { 500_000 };
    cluster.change_setting(Setting::HistoryMs, 1_000)?;
    cluster.act(Action::Fill { node, free })?;

    for number in 0..key_count {
        let value = cluster.random_value(8_000);
        repeat_while_full(cluster, &put(Keyspace::Strong, key(number), value))?;
    }
    let used_at_peak = used_bytes(cluster);

    // The deletes are slow on purpose. Meanwhile, the full replica is offered snapshots that still have too many keys
    // to fit on its disk.
    for number in 0..key_count {
        repeat_while_full(cluster, &delete(Keyspace::Strong, key(number)))?;
        cluster.run_for(Micros::from_millis(100));
    }

    let limit = cluster.millis(90_000).plus_latencies(300);
    cluster.wait_until(limit, "80 % of the space is free again", |cluster| {
        is_mostly_free(cluster, used_before, used_at_peak)
    })?;
    if starts_full {
        return Ok(());
    }
    cluster.wait_until(limit, "the disk is not full any more", |cluster| !is_full(cluster, node))
}

/// Keys are deleted after the member that wrote some of them has been replaced.
pub(super) fn after_replacement(cluster: &mut Cluster) -> Verdict {
    cluster.change_setting(Setting::AntiEntropyIntervalMs, 2_000)?;
    cluster.put_keys(Keyspace::Eventual, 0..100, ValueBytes(20))?;

    let replaced = cluster.any_node();
    cluster.replace_member(replaced)?;
    cluster.delete_keys(Keyspace::Eventual, 0..100)?;
    require_no_tombstones(cluster)
}

/// Keys are deleted after the member that wrote some of them has lost its disk. It can no longer say which writes it
/// has made, and their tombstones must go all the same.
pub(super) fn after_lost_disk(cluster: &mut Cluster) -> Verdict {
    cluster.change_setting(Setting::AntiEntropyIntervalMs, 2_000)?;
    cluster.put_keys(Keyspace::Eventual, 0..100, ValueBytes(20))?;

    let node = cluster.any_node();
    cluster.act(Action::Wipe { node })?;
    cluster.join_one_by_one(&[node])?;

    cluster.delete_keys(Keyspace::Eventual, 0..100)?;
    require_no_tombstones(cluster)
}

/// Waits until no node has a tombstone of `eventual`, or a key that it does not own.
pub(super) fn require_no_tombstones(cluster: &mut Cluster) -> Verdict {
    // For each node: its tombstones, and the keys that it does not own.
    let leftovers = |cluster: &Cluster| -> Vec<(u64, u64)> {
        cluster.views().map(|view| (view.repairs.tombstones, view.repairs.unowned_keys)).collect()
    };
    let is_clean = |cluster: &Cluster| leftovers(cluster).iter().all(|counts| *counts == (0, 0));
    let waited =
        cluster.wait_until(CLEANUP_TIME_MAX, "all tombstones and former copies are gone", is_clean);
    waited.map_err(|why| format!("{why}: {:?}", leftovers(cluster)))
}

/// Causal keys are deleted while a replica is down. The keys must not come back when that replica returns. Their
/// tombstones must then go, even if a member is replaced, which changes the shards.
pub(super) fn causal_tombstones(cluster: &mut Cluster) -> Verdict {
    const KEYS: u64 = 60;
    cluster.put_keys(Keyspace::Causal, 0..KEYS, ValueBytes(20))?;
    cluster.run_for(cluster.millis(2_000).plus_latencies(10));

    let absent = cluster.any_node();
    cluster.act(Action::Crash { node: absent })?;
    cluster.run_for(cluster.millis(100).plus_latencies(2));
    cluster.delete_keys(Keyspace::Causal, 0..KEYS)?;
    cluster.run_for(cluster.millis(5_000).plus_latencies(10));

    // The others restart, so that the returning replica cannot get the deletes from their memory of recent writes.
    let others = cluster.running();
    cluster.crash_each(&others)?;
    cluster.start_each(&others)?;
    cluster.act(Action::Restart { node: absent })?;

    if cluster.rng.below(2) == 0 {
        cluster.wait_until_settled()?;
        let replaced = cluster.any_node();
        cluster.replace_member(replaced)?;
    }

    cluster.wait_until(
        CLEANUP_TIME_MAX,
        "no node stores anything under the deleted keys",
        |cluster| {
            let is_gone = |node, number| cluster.world.causal_version(node, &key(number)).is_none();
            cluster.running().into_iter().all(|node| (0..KEYS).all(|number| is_gone(node, number)))
        },
    )
}

/// Repeats a request at random nodes until it succeeds, for at most half a minute.
fn repeat_while_full(cluster: &mut Cluster, request: &Request) -> Verdict {
    let limit = cluster.world.now() + Micros::from_millis(30_000);
    loop {
        let node = cluster.any_node();
        let Err(error) = cluster.call(node, request.clone())? else { return Ok(()) };
        require!(cluster.world.now() < limit, "full disks refuse {request:?} for good: {error}");
        cluster.run_for(Micros::from_millis(500));
    }
}

fn is_full(cluster: &Cluster, node: u16) -> bool {
    cluster.world.view(node).is_some_and(|view| view.storage.full)
}

/// Whether four fifths of the space that keys have taken are free again. The arguments are the bytes in use before and
/// after the keys were written.
fn is_mostly_free(cluster: &Cluster, used_before: u64, used_at_peak: u64) -> bool {
    used_bytes(cluster) <= used_before + (used_at_peak - used_before) / 5
}

/// The bytes on the disks of all running nodes.
pub(super) fn used_bytes(cluster: &Cluster) -> u64 {
    let disks = cluster.running().into_iter().filter_map(|node| cluster.world.disk(node));
    disks.map(MemoryDisk::used).sum()
}
