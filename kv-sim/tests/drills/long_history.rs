//! Drills of long histories: the same thing happens many times while one owner of a key of `eventual` is down. Random
//! attacks end their faults too soon for that.
//!
//! Each write is named by a *dot*: an *actor*, which usually stands for the writer's data folder, and a counter. A
//! key's version vector has one entry for each actor, and is pruned above `clock_threshold` entries. The danger is
//! that many new actors push out the entry that covers the absent owner's old value, which would then return. So most
//! drills end by deleting the key and starting that owner, and the key must stay deleted.

use std::collections::BTreeSet;

use bytes::Bytes;
use kv_core::model::Keyspace;
use kv_core::model::id::Incarnation;
use kv_core::model::request::admin::AdminRequest;
use kv_core::model::settings::Setting;
use kv_core::model::time::Micros;

use super::cleanup::require_no_tombstones;
use super::cluster::Cluster;
use super::keyspace::{delete, key, put};
use super::{Verdict, require};
use kv_sim::action::Action;

/// How often an event is repeated. With default settings, a version vector has room for fewer actors than this.
const REPETITIONS: u64 = 20;

/// The lowest `clock_threshold` for three replicas.
const THRESHOLD_MIN: u64 = 5;

/// The most actors that a key may have: 2 + 2 + 1.
///
/// Each of the two running owners has its usual actor, and may have a provisional one, which a node uses after a start
/// until all members have checked its folder. The absent owner has one.
const ACTORS_MAX: usize = 5;

/// An owner restarts again and again. It must not become a new actor each time.
pub(super) fn restarts(cluster: &mut Cluster) -> Verdict {
    let mut outage = Outage::begin(cluster)?;

    for _ in 0..REPETITIONS {
        outage.restart_writer(cluster)?;
        cluster.wait_until(
            cluster.millis(30_000).plus_latencies(60),
            "the writer is ready again",
            |cluster| cluster.is_ready(outage.writer),
        )?;
        outage.write_and_note_actors(cluster)?;
    }

    let actors = outage.actors.len();
    outage.delete_and_end(cluster)?;
    require!(actors <= ACTORS_MAX, "{REPETITIONS} restarts have created {actors} actors");
    Ok(())
}

/// An owner restarts while no other member runs. Nobody can check its folder, so it does become a new actor each time.
pub(super) fn restarts_alone(cluster: &mut Cluster) -> Verdict {
    lower_quorums(cluster)?;
    let mut outage = Outage::begin(cluster)?;
    outage.deleter = outage.writer;

    let mut others = cluster.running();
    others.retain(|node| *node != outage.writer);
    cluster.crash_each(&others)?;

    for _ in 0..REPETITIONS {
        outage.restart_writer(cluster)?;
        outage.write_and_note_actors(cluster)?;
    }

    cluster.start_each(&others)?;
    outage.delete_and_end(cluster)
}

/// A new node joins, is removed by force and is wiped, again and again. Each time, it may add an actor.
pub(super) fn joins(cluster: &mut Cluster) -> Verdict {
    // Use a single shard of `strong`, and equal weights. Otherwise, the new node would get replicas, which it cannot
    // hand back while a member is down.
    let mut setup = cluster.setup.clone();
    setup.shards = 1;
    setup.weighted = false;
    cluster.start_over_with(setup)?;
    let mut outage = Outage::begin(cluster)?;

    for _ in 0..REPETITIONS / 2 {
        let spare = cluster.start_spare(outage.writer)?;
        cluster.wait_until(
            cluster.millis(60_000).plus_latencies(100),
            "the new node is a member",
            |cluster| !cluster.is_removed(spare, outage.writer),
        )?;

        // The new node coordinates this write if it is a new owner of the key.
        let value = cluster.random_value(8);
        let _may_fail = cluster.call(spare, put(Keyspace::Eventual, outage.key.clone(), value))?;

        let node = cluster.world.node_id(spare);
        let removal = AdminRequest::RemoveMember { node, force: true };
        cluster.call_until_done(outage.writer, &removal.into())?;
        cluster.wait_until(
            cluster.millis(60_000).plus_latencies(100),
            "the new node is removed",
            |cluster| cluster.is_removed(spare, outage.writer),
        )?;
        cluster.act(Action::Wipe { node: spare })?;

        // If the new node has replaced a running owner of the key, only one of the three owners is left.
        let layout = cluster.layout()?;
        if layout.readers(layout.ring.partition_of(&outage.key)).len() < 3 {
            lower_quorums(cluster)?;
            outage.deleter = outage.writer;
        }
        outage.write_and_note_actors(cluster)?;
    }

    outage.delete_and_end(cluster)
}

/// The threshold of version vectors changes again and again, and the writer restarts in between.
pub(super) fn settings(cluster: &mut Cluster) -> Verdict {
    let mut outage = Outage::begin(cluster)?;

    for _ in 0..REPETITIONS {
        let threshold = cluster.rng.between(THRESHOLD_MIN, 8);
        cluster.change_setting(Setting::ClockThreshold, threshold)?;
        outage.restart_writer(cluster)?;
        outage.write_and_note_actors(cluster)?;
    }

    outage.delete_and_end(cluster)
}

/// Two writes are made from the same old disks, and must still get different dots.
///
/// Both running owners return to images of their disks from the beginning of the outage, and write the key. Then they
/// do the same again, so neither remembers the first write. The absent owner could have received that write in between.
/// If the second dot were not newer, that owner would take the second write for one that it has already seen.
pub(super) fn repeated_after_rollback(cluster: &mut Cluster) -> Verdict {
    cluster.start_over_with(cluster.setup.with_three_nodes())?;
    let mut outage = Outage::begin(cluster)?;
    let present = cluster.running();
    for &node in &present {
        cluster.act(Action::TakeImage { node })?;
    }

    let mut dots = Vec::new();
    for _ in 0..2 {
        for &node in &present {
            cluster.act(Action::Revert { node, file: None })?;
        }
        cluster.start_each(&present)?;
        outage.write_and_note_actors(cluster)?;

        // The writer's copy names the dot of the value that was just written.
        let copy = cluster.world.object(outage.writer, &outage.key).unwrap_or_default();
        dots.push(copy.live().next().ok_or("the writer has no value")?);
    }

    // A dot of another actor will do as well, because a counter covers only the writes of its own actor.
    let lost = &dots[0];
    let new = &dots[1];
    let is_newer = lost.actor != new.actor || lost.counter < new.counter;
    require!(is_newer, "the lost write covers the new one: {dots:?}");
    Ok(())
}

/// Lets one owner serve a key alone. Only the writer is then sure to have seen the last value, so it must also delete.
fn lower_quorums(cluster: &mut Cluster) -> Verdict {
    cluster.change_setting(Setting::ReadQuorum, 1)?;
    cluster.change_setting(Setting::WriteQuorum, 1)
}

/// The time in which an owner of a key is down, with the first value of the key on its disk.
struct Outage {
    key: Bytes,

    /// The owner that is down.
    absent: u16,

    /// The owner that coordinates the writes.
    writer: u16,

    /// The owner that coordinates the delete. If that is not the writer, both prune their version vectors.
    deleter: u16,

    /// The actors that the writer's copy has named so far.
    actors: BTreeSet<Incarnation>,
}

impl Outage {
    /// Writes a key to all its owners, and crashes one of them. Half of the runs use the lowest threshold.
    fn begin(cluster: &mut Cluster) -> Verdict<Self> {
        cluster.change_setting(
            Setting::AntiEntropyIntervalMs,
            cluster.millis(1_000).plus_latencies(4).as_millis(),
        )?;
        if cluster.rng.below(2) == 0 {
            cluster.change_setting(Setting::ClockThreshold, THRESHOLD_MIN)?;
        }

        let key = key(cluster.rng.below(100));
        let layout = cluster.layout()?;
        let owners = layout.owners(layout.ring.partition_of(&key));
        let owners: Vec<u16> = owners.into_iter().map(|owner| cluster.index_of(owner)).collect();
        let writer = owners[0];
        let deleter = owners[1];
        let absent = owners[2];

        cluster.call_expecting_ok(writer, put(Keyspace::Eventual, key.clone(), "first".into()))?;
        cluster.wait_until(
            cluster.millis(10_000).plus_latencies(20),
            "all owners have the key",
            |cluster| owners.iter().all(|node| cluster.world.object(*node, &key).is_some()),
        )?;
        cluster.act(Action::Crash { node: absent })?;
        Ok(Self { key, absent, writer, deleter, actors: BTreeSet::new() })
    }

    fn restart_writer(&self, cluster: &mut Cluster) -> Verdict {
        let node = self.writer;
        // A kill ends only the process, while a crash is a power failure.
        let kills_process = cluster.rng.below(2) == 0;
        cluster.act(if kills_process { Action::Kill { node } } else { Action::Crash { node } })?;
        cluster.act(Action::Restart { node })
    }

    /// Replaces the value of the key, through the writer.
    fn write_and_note_actors(&mut self, cluster: &mut Cluster) -> Verdict {
        let value = cluster.random_value(8);
        cluster
            .call_with_retries_at(self.writer, &put(Keyspace::Eventual, self.key.clone(), value))?;

        let copy = cluster.world.object(self.writer, &self.key).unwrap_or_default();
        self.actors.extend(copy.clock().entries().map(|(actor, _)| actor));
        Ok(())
    }

    /// Deletes the key, and starts the absent owner. The key must stay deleted, and its tombstones must go.
    fn delete_and_end(self, cluster: &mut Cluster) -> Verdict {
        cluster
            .call_with_retries_at(self.deleter, &delete(Keyspace::Eventual, self.key.clone()))?;
        cluster.act(Action::Restart { node: self.absent })?;
        cluster.wait_until_settled()?;

        let has_value = |cluster: &Cluster, node: u16| {
            cluster.world.object(node, &self.key).is_some_and(|copy| copy.is_live())
        };
        cluster.wait_until(
            Micros::from_millis(90_000),
            "the deleted key has no value",
            |cluster| !cluster.running().into_iter().any(|node| has_value(cluster, node)),
        )?;
        require_no_tombstones(cluster)?;
        cluster.require_value(Keyspace::Eventual, &self.key, None)
    }
}
