//! Checks that nodes with slow disks leave the reading to the background.
//!
//! In one *step*, a node handles one input. While the step waits for the disk, all other inputs wait too. So a node
//! should *prefetch*: ask for the blocks that it needs, and go on when they are in its cache. Each simulated machine
//! remembers the step that has waited for the most reads, and this check fails if those were more than a few.

use alloc::format;

use crate::check::Evidence;
use crate::check::consistency::{Guarantee, Violation};
use crate::testbed::Testbed;
use crate::testbed::steps::{AMPLE_CACHE_BYTES, Step};

/// Checks the longest step of each node.
pub(super) fn check(run: &Evidence<'_>) -> Option<Violation> {
    for (node, machine) in (0..).zip(run.testbed.machines()) {
        if !machine.longest_step.is_too_long() {
            continue;
        }

        // A small cache may drop what was prefetched, and a node repairs a damaged table without prefetching.
        if machine.storage.cache_bytes < AMPLE_CACHE_BYTES || has_damaged_table(run.testbed, node) {
            continue;
        }

        let name = machine.name();
        let Step { reads, at } = machine.longest_step;
        let problem = format!(
            "{name} waited for {reads} slow reads in one step, at {} µs of its clock",
            at.0
        );
        return run.violation(Guarantee::ShortSteps, problem);
    }
    None
}

fn has_damaged_table(testbed: &Testbed, node: u16) -> bool {
    testbed
        .actions()
        .iter()
        .any(|timed| timed.action.damages_table() && timed.action.node() == Some(node))
}
