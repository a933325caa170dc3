//! Which writes of the `causal` keyspace were lost with a disk.
//!
//! A causal write is acknowledged when it is on one disk. If that disk is lost first, so is the write, and no
//! guarantee covers it. The world therefore notes what the other disks held at each such moment.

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
    others: Vec<Seen>,
}

/// The losses since `causal` was first used. Earlier ones do not matter, and noting one is slow.
#[derive(Clone, Debug, Default)]
pub(super) struct DiskLosses(Option<Vec<Arc<DiskLoss>>>);

impl DiskLosses {
    pub(super) fn begin_noting(&mut self) {
        self.0.get_or_insert_default();
    }

    pub(super) fn note(&mut self, testbed: &Testbed, node: u16) {
        let Some(losses) = &mut self.0 else { return };
        let disks = (0..testbed.nodes()).filter(|it| *it != node).filter_map(|it| testbed.disk(it));
        let others = disks.filter_map(|disk| Image::of(disk).causal_writes()).collect();
        losses.push(Arc::new(DiskLoss { at: testbed.now(), node: testbed.node_id(node), others }));
    }

    pub(super) fn any_by(&self, time: Mono) -> bool {
        self.0.iter().flatten().any(|loss| loss.at <= time)
    }

    /// The writes that a client had from a node whose disk was then lost, and that were on no other disk.
    pub(super) fn lost_writes<'a>(
        &self,
        records: impl Iterator<Item = &'a OperationRecord>,
    ) -> BTreeSet<CausalDot> {
        let lost = |record: &OperationRecord| {
            let (version, replica) = record.causal_version()?;
            let has_it = |seen: &Seen| seen.covers(record.operation.key(), version.dot);
            let later = || self.0.iter().flatten().filter(|loss| record.called <= loss.at);
            let is_lost = later().any(|loss| loss.node == replica)
                && later().any(|loss| !loss.others.iter().any(has_it));
            is_lost.then_some(version.dot)
        };
        records.filter_map(lost).collect()
    }
}
