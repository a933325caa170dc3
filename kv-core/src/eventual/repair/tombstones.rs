//! Removes the tombstones that are no longer needed.
//!
//! A tombstone keeps an old copy of a deleted value from returning. The
//! [clock of its partition](crate::eventual::replica::partition_clock) sums up the writes that this node has seen. Once
//! it covers all writes that the tombstone names, the tombstone is *obsolete*: if an old copy arrives, the node sees
//! that it has had that write and no longer stores it, so the value must have been deleted.
//!
//! In each interval of anti-entropy, `repair.rs` makes one pass over all tombstones, a few in each step. The pass keeps
//! its position, so tombstones that must stay never keep it from reaching the others. The Merkle tree of a partition
//! lists the keys of its tombstones, so the pass need not read other keys.

use alloc::vec::Vec;

use bytes::Bytes;

use crate::eventual::Env;
use crate::eventual::objects::{load, poll_keys};
use crate::eventual::replica::changes::{Changes, ClockChange};
use crate::eventual::replica::merkle::Tree;
use crate::eventual::replica::{OBJECTS_PER_STEP, Replica};
use crate::model::event::EventKind;
use crate::model::id::PartitionId;
use crate::model::message::eventual::Refusal;
use crate::model::message::eventual::scan::Position;
use crate::model::version::Clock;
use crate::primitives::injected_bugs::{Bug, is_injected};
use crate::storage::Waits;

/// Makes one step of the pass: examines some tombstones from `start` on. Returns where to continue, or `None` if the
/// pass has ended.
///
/// The partitions in `being_sent` keep their tombstones. A new owner gets the clock that this node had when the
/// transfer began, and that clock may not cover later deletes.
///
/// `waits` records how often the step has had to wait for the disk. After several waits, the step takes fewer keys.
pub(super) fn remove_tombstones(
    env: &mut Env<'_>,
    replica: &mut Replica,
    start: &Position,
    being_sent: &[PartitionId],
    waits: &mut Waits,
) -> Option<Position> {
    let partitions: Vec<PartitionId> = replica
        .trees()
        .iter()
        .filter(|(partition, tree)| *partition >= start.partition && !tree.tombstones().is_empty())
        .map(|(partition, _)| partition)
        .collect();
    let mut keys_left = waits.step_size(env.settings.limit(OBJECTS_PER_STEP));

    for partition in partitions {
        // The tombstones of a partition that this node does not own have yet to reach the owners.
        let is_unowned = !env.layout.writers(partition).contains(&replica.id());
        if is_unowned || being_sent.contains(&partition) {
            continue;
        }
        let Some(tree) = replica.trees().get(partition) else { continue };

        // Take as many keys as this step may still examine, and the key after them.
        let first = if partition == start.partition { start.key.clone() } else { Bytes::new() };
        let mut rest = tree.tombstones().range(first.clone()..).cloned();
        let keys: Vec<Bytes> = rest.by_ref().take(keys_left).collect();
        let next = rest.next();
        drop(rest);

        // If the keys must first be fetched from the disk, a later step tries the same ones again.
        if poll_keys(env, &keys, waits).is_pending() {
            return Some(Position { partition, key: first });
        }
        keys_left -= keys.len();

        // If the disk refuses, the next interval tries again.
        if remove_obsolete(env, replica, partition, &keys).is_err() {
            return None;
        }
        if let Some(key) = next {
            return Some(Position { partition, key });
        }

        // A tree lists only a limited number of tombstones. Building it again finds those that it had to leave out.
        if replica.trees().get(partition).is_some_and(Tree::needs_rebuild_for_tombstones) {
            replica.rebuild_tree(partition);
        }
    }
    None
}

/// Removes the obsolete tombstones among these keys.
///
/// The others name writes that the clock does not cover yet. They are noted for the *census*, which asks all members
/// about writes that stay uncovered for too long.
fn remove_obsolete(
    env: &mut Env<'_>,
    replica: &mut Replica,
    partition: PartitionId,
    keys: &[Bytes],
) -> Result<(), Refusal> {
    let seen = covering_clock(replica, partition);
    let mut changes = Changes::default();
    let mut removed = 0;
    for key in keys {
        let Ok(Some((object, _))) = load(env, partition, key) else { continue };
        // `seen` is `None` only with the injected bug, which removes every tombstone.
        if seen.as_ref().is_none_or(|seen| object.is_obsolete(seen)) {
            changes.remove(partition, key, &object);
            removed += 1;
        } else {
            replica.note_uncovered(partition, &object);
        }
    }
    if removed == 0 {
        return Ok(());
    }

    // From now on, only the clock knows of these deletes. So it is written with the removals.
    let clock_change = ClockChange { loss: None, new_clock: seen };
    replica.write_with_clock(env, changes, partition, clock_change)?;
    env.out.event(EventKind::TombstonesRemoved { partition, keys: removed });
    Ok(())
}

/// The clock that takes the place of the tombstones. Only the injected bug does without one.
fn covering_clock(replica: &Replica, partition: PartitionId) -> Option<Clock> {
    if is_injected(Bug::TombstoneRemovedEarly) { None } else { Some(replica.full_clock(partition)) }
}
