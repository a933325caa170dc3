//! When the owners of each partition have last changed, so that a request outlasts the layouts that do not concern it.
//!
//! A request must count the right owners. So a replica refuses it if the owners have changed since the sender's *epoch*,
//! the number of its layout, and the coordinator starts a read again after such a change. But most layouts change only
//! the users, or the phase of another partition's move. They can follow each other faster than a message travels, so a
//! request that started again for each of them would never end.

use alloc::collections::BTreeMap;

use crate::model::id::{Epoch, PartitionId};
use crate::model::ring::layout::Layout;
use crate::model::ring::moves::Move;
use crate::primitives::hash;

/// The epochs in which this node has first seen the present owners. They may have changed earlier, in a layout that it
/// has missed. That only makes it refuse more requests than it must.
#[derive(Clone, Debug, Default)]
pub(crate) struct OwnerChanges {
    /// A hash of the fields of the layout that concern all partitions.
    common_hash: u64,
    /// When those fields have last changed.
    of_all: Epoch,
    /// The partitions that have begun another phase since then, or have come to rest.
    of_partitions: BTreeMap<PartitionId, Epoch>,
    /// The phase of each moving partition, named by the epoch in which it began.
    phases: BTreeMap<PartitionId, Epoch>,
}

impl OwnerChanges {
    /// Compares a layout with the one before it.
    pub(crate) fn follow_layout(&mut self, layout: &Layout) {
        let Layout { cluster, members, ring_epoch, replicas, moving, .. } = layout;
        let stage = moving.as_ref().map(|moving| moving.since);
        let common_hash = hash::of_value(&(cluster, members, ring_epoch, replicas, stage));

        let moves = moving.iter().flat_map(Move::partitions);
        let phases =
            BTreeMap::from_iter(moves.map(|(partition, moving)| (partition, moving.since)));

        if common_hash == self.common_hash {
            for partition in self.phases.keys().chain(phases.keys()) {
                if self.phases.get(partition) != phases.get(partition) {
                    self.of_partitions.insert(*partition, layout.epoch);
                }
            }
        } else {
            self.common_hash = common_hash;
            self.of_all = layout.epoch;
            self.of_partitions.clear();
        }
        self.phases = phases;
    }

    /// The epoch of the last change for one partition.
    pub(crate) fn last_of(&self, partition: PartitionId) -> Epoch {
        self.of_partitions.get(&partition).copied().unwrap_or(self.of_all)
    }

    /// The epoch of the last change for any partition.
    pub(crate) fn last(&self) -> Epoch {
        self.of_partitions.values().copied().max().unwrap_or(self.of_all)
    }
}
