//! Faults of disks that lose nothing that was synced: they are full, slow or hung, or fail to write or sync.
//!
//! Each `Fault` is an entry in the table of the nemesis, which attacks in rounds. A function in `draws` gets a random
//! node, `round.node`, and returns the actions for that round. After the attack, `end` undoes the fault for each node.
//! `statistics` counts the fault for the report.

use alloc::{vec, vec::Vec};

use kv_core::model::time::Micros;

use super::Chance::{OneRoundIn, Repair, Weight};
use super::{Fault, Round, count_actions, is_unrepaired};
use crate::testbed::action::Action;
use crate::testbed::config::SimConfig;
use crate::world::World;

/// A sync that takes this long does not end during an attack.
const FOREVER: Micros = SimConfig::DELAY_MAX;

/// A node runs out of disk space or file descriptors, until `Action::Free` ends both shortages.
pub(super) const SHORTAGE: Fault = Fault {
    kind: "disk",
    occurs_in: |_| true,
    draws: &[
        (Weight(1), cause_shortage),
        (Repair(2), |round| round.on_all_nodes(|node| Action::Free { node })),
    ],
    end: Some(|_, node| vec![Action::Free { node }]),
    statistics: &[
        ("full disk", count_actions!(Action::Fill { .. })),
        ("no file descriptors", count_actions!(Action::Exhaust { .. })),
    ],
};

/// Leaves a node with less than 4,000 free bytes, or without file descriptors.
fn cause_shortage(round: &mut Round<'_>) -> Vec<Action> {
    if round.rng.below(2) == 0 {
        vec![Action::Fill { node: round.node, free: round.rng.below(4_000) }]
    } else {
        vec![Action::Exhaust { node: round.node }]
    }
}

/// The next sync of a node fails.
pub(super) const FAILED_SYNC: Fault = Fault {
    kind: "disk",
    occurs_in: |_| true,
    draws: &[(Weight(1), |round| vec![Action::FailSync { node: round.node }])],
    end: None, // The end of `SHORTAGE` cancels a failure that is still to come.
    statistics: &[("failed sync", count_actions!(Action::FailSync { .. }))],
};

/// The next write of a node fails.
pub(super) const FAILED_WRITE: Fault = Fault {
    kind: "disk",
    occurs_in: |shape| shape.has_extra_faults,
    draws: &[(OneRoundIn(96), |round| vec![Action::FailWrite { node: round.node }])],
    end: None, // The end of `SHORTAGE` cancels a failure that is still to come.
    statistics: &[("failed write", count_actions!(Action::FailWrite { .. }))],
};

/// Each sync of a node takes up to 200 ms, instead of the time in the run's configuration.
pub(super) const SLOW: Fault = Fault {
    kind: "disk",
    occurs_in: |_| true,
    draws: &[(Weight(1), |round| {
        vec![Action::Slow { node: round.node, wait: Micros(round.rng.between(0, 200_000)) }]
    })],
    end: Some(|world, node| vec![Action::Slow { node, wait: world.config().sync }]),
    statistics: &[("slow disk", count_actions!(Action::Slow { wait, .. } if wait != FOREVER))],
};

/// The syncs of a node never end.
pub(super) const HUNG: Fault = Fault {
    kind: "disk",
    occurs_in: |shape| shape.has_extra_faults,
    draws: &[
        (OneRoundIn(8), restart_all_hung),
        (OneRoundIn(48), |round| vec![Action::Slow { node: round.node, wait: FOREVER }]),
    ],
    end: Some(restart_if_hung),
    statistics: &[("hung disk", count_actions!(Action::Slow { wait: FOREVER, .. }))],
};

/// Repairs the hung disks. That takes a crash, so it happens only in runs that may have crashes.
fn restart_all_hung(round: &mut Round<'_>) -> Vec<Action> {
    if round.shape.faults.contains("crash") {
        round.end_everywhere(restart_if_hung)
    } else {
        Vec::new()
    }
}

/// Gives a hung disk its usual speed again. A sync that has already begun would still hang, so the node also crashes
/// and restarts.
fn restart_if_hung(world: &World, node: u16) -> Vec<Action> {
    let hang = Action::Slow { node, wait: FOREVER };
    let repair = Action::Slow { node, wait: world.config().sync };
    if is_unrepaired(world, &hang, &repair) {
        vec![repair, Action::Crash { node }, Action::Restart { node }]
    } else {
        Vec::new()
    }
}
