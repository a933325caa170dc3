//! Which writes of the `causal` keyspace were lost with a disk.
//!
//! A causal write can be read while it is on one disk, and is acknowledged from there if no second one confirms it. If
//! all its disks are lost before it spreads, no guarantee covers it. The checkers must leave out such writes, but no
//! others. So whenever a disk is lost, the world notes which writes the other disks hold.

use alloc::collections::BTreeSet;
use alloc::sync::Arc;
use alloc::vec::Vec;

use kv_core::model::causality::{CausalDot, Seen};
use kv_core::model::id::NodeId;
use kv_core::model::time::Mono;

use crate::clients::operations::OperationRecord;
use crate::testbed::Testbed;
use crate::testbed::durable_disk::Image;

/// The loss of a disk, with the causal writes that were durable on the others.
#[derive(Debug)]
struct DiskLoss {
    at: Mono,
    node: NodeId,
    writes_on_other_disks: Vec<Seen>,
}

/// The losses since `causal` was first used. Earlier ones do not matter, and noting one is slow.
#[derive(Clone, Debug, Default)]
pub(super) struct DiskLosses {
    is_noting: bool,
    losses: Vec<Arc<DiskLoss>>,
}

impl DiskLosses {
    /// Called when a client first uses `causal`.
    pub(super) fn begin_noting(&mut self) {
        self.is_noting = true;
    }

    /// Notes that a node loses its disk now.
    pub(super) fn note(&mut self, testbed: &Testbed, node: u16) {
        if !self.is_noting {
            return;
        }

        let writes_on_other_disks = (0..testbed.nodes())
            .filter(|other| *other != node)
            .filter_map(|other| testbed.disk(other))
            .filter_map(|disk| Image::of(disk).causal_writes())
            .collect();
        let loss =
            DiskLoss { at: testbed.now(), node: testbed.node_id(node), writes_on_other_disks };
        self.losses.push(Arc::new(loss));
    }

    /// Whether any disk was lost at or before this time.
    pub(super) fn any_by(&self, time: Mono) -> bool {
        self.losses.iter().any(|loss| loss.at <= time)
    }

    /// The writes that may be gone for good, among those that these operations have made or read.
    ///
    /// Two things must have happened after the operation began: the replica that answered has lost its disk, and at
    /// some loss of a disk, no other disk had the write.
    pub(super) fn lost_writes<'a>(
        &self,
        records: impl Iterator<Item = &'a OperationRecord>,
    ) -> BTreeSet<CausalDot> {
        let mut lost = BTreeSet::new();
        for record in records {
            let Some((version, replica)) = record.causal_version() else { continue };
            let later_losses = || self.losses.iter().filter(|loss| record.called <= loss.at);
            let has_write = |seen: &Seen| seen.covers(record.operation.key(), version.dot);

            let is_replica_lost = later_losses().any(|loss| loss.node == replica);
            let took_last_copy =
                |loss: &Arc<DiskLoss>| !loss.writes_on_other_disks.iter().any(has_write);
            if is_replica_lost && later_losses().any(took_last_copy) {
                lost.insert(version.dot);
            }
        }
        lost
    }
}
