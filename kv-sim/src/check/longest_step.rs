//! Checks that nodes with slow disks leave the reading to the background.

use alloc::format;

use crate::check::Evidence;
use crate::check::consistency::{Guarantee, Violation};
use crate::testbed::steps::{AMPLE_CACHE_BYTES, Step};

/// Checks the longest step of each node. One that has met a damaged table repairs it without prefetching.
pub(super) fn check(run: &Evidence<'_>) -> Option<Violation> {
    let is_damaged = |node| {
        run.world
            .actions()
            .iter()
            .any(|it| it.action.damages_table() && it.action.node() == Some(node))
    };
    (0..).zip(run.world.machines()).find_map(|(node, machine)| {
        let Step { reads, at } = Some(machine.longest_step).filter(|it| it.is_too_long())?;
        if machine.storage.cache_bytes < AMPLE_CACHE_BYTES || is_damaged(node) {
            return None;
        }
        let (name, at) = (machine.name(), at.0);
        let problem =
            format!("{name} waited for {reads} slow reads in one step, at {at} µs of its clock");
        run.violation(Guarantee::ShortSteps, problem)
    })
}
