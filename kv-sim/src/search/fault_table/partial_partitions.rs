//! Partitions in which some nodes still reach both sides, so that members disagree about who is there.
//!
//! The `Fault` is an entry in the table of the nemesis, which attacks in rounds. A function in `draws` returns the
//! actions for one round. Each function lines the nodes up at random, and cuts links by the *places* of their two ends
//! in that line. The actions are ordinary cuts, from which the report could not tell the kind of partition. So
//! `replace_cuts` counts each partition in the nemesis's agenda.

use alloc::vec::Vec;

use super::Chance::OneRoundIn;
use super::{COUNTED_BY_AGENDA, Fault, Round};
use crate::search::shape::shuffled;
use crate::testbed::action::Action;

const BRIDGE: &str = "partition with a bridge";
const RING: &str = "partition into a ring";
const ONE_WAY: &str = "partition in one direction";

pub(super) const PARTIAL_PARTITION: Fault = Fault {
    kind: "cut",
    occurs_in: |shape| shape.has_extra_faults && shape.config.nodes >= 3,
    draws: &[(OneRoundIn(96), bridge), (OneRoundIn(96), ring), (OneRoundIn(96), one_way)],
    end: None, // The repairs and the end of the ordinary cuts apply to these too.
    statistics: &[
        (BRIDGE, COUNTED_BY_AGENDA),
        (RING, COUNTED_BY_AGENDA),
        (ONE_WAY, COUNTED_BY_AGENDA),
    ],
};

/// One node in the line is the bridge. The nodes before it are cut off from those after it, and only it reaches both.
fn bridge(round: &mut Round<'_>) -> Vec<Action> {
    let bridge_place = round.rng.between(1, u64::from(round.world.nodes()) - 2);
    replace_cuts(round, BRIDGE, |from, to| {
        from.min(to) < bridge_place && bridge_place < from.max(to)
    })
}

/// The line is closed to a ring, and each node reaches only its nearest neighbours on both sides. Together with them
/// it is a majority, but each node has a different one. With five nodes, each reaches one neighbour on each side.
fn ring(round: &mut Round<'_>) -> Vec<Action> {
    let nodes = u64::from(round.world.nodes());
    // Besides itself, a node needs `nodes / 2` others for a majority. Half of them are on each side.
    let neighbours_per_side = (nodes / 2).div_ceil(2);
    // The two ends of the line are neighbours in the ring, so very large distances in the line are near, too.
    let too_far = neighbours_per_side + 1..nodes - neighbours_per_side;
    replace_cuts(round, RING, |from, to| too_far.contains(&from.abs_diff(to)))
}

/// The line is split in two. Messages from its first part to its second are lost, but those in the other direction
/// arrive.
fn one_way(round: &mut Round<'_>) -> Vec<Action> {
    let split = round.rng.between(1, u64::from(round.world.nodes()) - 1);
    replace_cuts(round, ONE_WAY, |from, to| from < split && split <= to)
}

/// Lines the nodes up at random, and replaces all cuts by new ones. `is_cut` gets the places of a sender and a receiver
/// in that line. `name` is the row in the report.
fn replace_cuts(
    round: &mut Round<'_>,
    name: &'static str,
    is_cut: impl Fn(u64, u64) -> bool,
) -> Vec<Action> {
    let line = shuffled(round.rng, Vec::from_iter(0..round.world.nodes()));
    let mut actions = Vec::new();
    for (from_place, &from) in (0..).zip(&line) {
        for (to_place, &to) in (0..).zip(&line) {
            if is_cut(from_place, to_place) {
                actions.push(Action::Cut { from, to });
            }
        }
    }

    // A ring of three nodes cuts nothing. The earlier cuts then stay.
    if !actions.is_empty() {
        round.memory.agenda.count_fault(name);
        actions.insert(0, Action::Heal);
    }
    actions
}
