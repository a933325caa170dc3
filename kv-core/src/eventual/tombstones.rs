//! Removes the tombstones that say no more than the [clock of their partition](super::partition_clock).
//!
//! In each interval of anti-entropy, a node walks through all of its tombstones, a few in each step. Those that must
//! stay therefore never keep it from reaching the others.

use alloc::vec::Vec;

use bytes::Bytes;

use super::anti_entropy::STEP_OBJECTS;
use super::merkle::Tree;
use super::partition_clock::PartitionClocks;
use super::replica::Changes;
use super::{Env, Eventual};
use crate::injected_bugs::{Bug, is_injected};
use crate::model::event::EventKind;
use crate::model::id::PartitionId;
use crate::model::message::eventual::Refusal;
use crate::storage::disk::Disk;

impl Eventual {
    /// Examines some tombstones from `start` on. Returns where to continue, unless the walk has ended.
    pub(super) fn remove_tombstones<D: Disk>(
        &mut self,
        env: &mut Env<'_, D>,
        start: &(PartitionId, Bytes),
    ) -> Option<(PartitionId, Bytes)> {
        if self.is_handing_off() {
            return None; // New owners get the clocks of the moment when the hand-off began.
        }
        let trees =
            self.trees.iter().filter(|(at, tree)| *at >= start.0 && !tree.tombstones().is_empty());
        let mut left = env.settings.limit(STEP_OBJECTS);
        for partition in trees.map(|(partition, _)| partition).collect::<Vec<_>>() {
            // Tombstones in other partitions have yet to reach the owners.
            let is_owner = env.layout.writers(partition).contains(&self.me);
            let Some(tree) = self.trees.get(partition).filter(|_| is_owner) else { continue };
            let first = if partition == start.0 { start.1.clone() } else { Bytes::new() };
            let mut rest = tree.tombstones().range(first..).cloned();
            let keys: Vec<Bytes> = rest.by_ref().take(left).collect();
            let next = rest.next();
            drop(rest);
            left -= keys.len();
            // If the disk refuses, the next interval tries again.
            self.remove_obsolete(env, partition, &keys).ok()?;
            if let Some(next) = next {
                return Some((partition, next));
            }
            if self.trees.get(partition).is_some_and(Tree::misses_tombstones) {
                self.trees.rebuild(partition);
            }
        }
        None
    }

    fn remove_obsolete<D: Disk>(
        &mut self,
        env: &mut Env<'_, D>,
        partition: PartitionId,
        keys: &[Bytes],
    ) -> Result<(), Refusal> {
        let seen = self.seen(partition);
        let (mut changes, mut removed) = (Changes::default(), 0);
        let forgets = is_injected(Bug::TombstoneRemovedEarly);
        for key in keys {
            if let Ok(Some((object, _))) = Self::load(env, partition, key)
                && (object.is_obsolete(&seen) || forgets)
            {
                changes.remove(partition, key, &object);
                removed += 1;
            }
        }
        if removed == 0 {
            return Ok(());
        }
        // From now on, only the clock knows of these deletes. So it is written with the removals.
        if !forgets {
            PartitionClocks::put(partition, &seen, &mut changes.batch);
        }
        let at = self.write_objects(env, &changes)?;
        if !forgets {
            self.clocks.confirm(partition, seen, at);
        }
        env.out.event(EventKind::TombstonesRemoved { partition, keys: removed });
        Ok(())
    }
}
