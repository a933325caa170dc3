//! Notices and stores the [jumps](crate::peers::clock_jumps) of the node's wall clock.

use super::Node;
use crate::format::keys::CLOCK_JUMPS;
use crate::model::release::ClusterVersion;
use crate::model::time::Now;
use crate::storage::Batch;
use crate::storage::disk::Disk;

/// Compares the two clocks. This must come before anything uses the wall time of an input.
pub(super) fn notice_jump(node: &mut Node, now: Now, disk: &mut dyn Disk) {
    if node.clock_jumps.has_jumped(now) {
        let members = node.cluster.layout().map_or(0, |layout| layout.members.len());
        node.clock_jumps.note_jump(now, members, &mut node.clock);
        save_jumps(node, disk);
    }
}

/// Stores the jumps if they have changed. If the disk or the cluster version prevents that, a later review tries again.
pub(super) fn save_jumps(node: &mut Node, disk: &mut dyn Disk) {
    let may_store =
        node.cluster.layout().is_some_and(|layout| ClusterVersion::CLOCK_JUMPS <= layout.version);
    if !node.clock_jumps.has_unsaved_changes() || !may_store {
        return;
    }

    let mut batch = Batch::default();
    batch.put_record(CLOCK_JUMPS, &node.clock_jumps.to_store());
    if node.store.apply_always(&batch, disk).is_ok() {
        node.clock_jumps.mark_saved();
    }
}
