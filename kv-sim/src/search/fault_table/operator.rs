//! What an operator does in the middle of all other faults: changes of settings, members and causal shards.
//!
//! Each `Fault` is an entry in the table of the nemesis, which attacks in rounds. A function in `draws` gets two random
//! nodes, `round.node` and `round.other`, and returns the actions for that round. `statistics` counts the fault for
//! the report. These changes are valid, so no `end` undoes them after the attack.

use alloc::{vec, vec::Vec};

use kv_core::model::limit::Scale;
use kv_core::model::settings::Setting;

use super::Chance::{OneRoundIn, Repair, Weight};
use super::{Fault, Round, count_actions};
use crate::search::shape::{DiskDamage, REPLICAS};
use crate::testbed::action::Action;

pub(super) const SETTINGS: Fault = Fault {
    kind: "settings",
    occurs_in: |_| true,
    draws: &[(Weight(1), change_settings)],
    end: None,
    statistics: &[
        ("changed settings", count_actions!(Action::Set { .. })),
        // Limits are lowered before the attack, and not by a draw. This row is 1 in a run with lowered limits.
        ("lowered limits", |world| {
            world.machines().iter().any(|machine| machine.scale != Scale::Full).into()
        }),
    ],
};

/// Gives some settings random values. Quorums keep R + W > N, so that reads see earlier writes, unless the clients of
/// this run choose their own quorums.
pub(in crate::search) fn change_settings(round: &mut Round<'_>) -> Vec<Action> {
    let Round { shape, rng, node, .. } = round;
    let quorum_min = shape.quorum_min;
    // A node refuses a `clock_threshold` below the number of replicas plus two.
    let threshold_min = shape.replicas_max + 2;

    // The last arm below, which changes the number of replicas, takes the four choices from 10 to 13.
    let may_change_replicas = shape.replicas_max > REPLICAS;
    let choices = if may_change_replicas { 14 } else { 10 };
    let changes = match rng.below(choices) {
        0 => vec![(Setting::GossipIntervalMs, rng.between(50, 400))],
        1 => vec![(Setting::ClockThreshold, rng.between(threshold_min, 16))],
        2 => vec![(Setting::ReadQuorum, quorum_min), (Setting::WriteQuorum, quorum_min)],
        3 => vec![(Setting::ReadQuorum, REPLICAS)],
        4 => vec![(Setting::WriteQuorum, REPLICAS)],
        5 => vec![(Setting::AntiEntropyIntervalMs, rng.between(100, 1_000))],
        6 => vec![(Setting::MerkleBuckets, 1 << rng.below(11))],
        7 => vec![(Setting::HintedHandoff, rng.below(2))],
        8 => vec![(Setting::CompactionTables, rng.between(2, 16))],
        9 => vec![
            (Setting::HintsMax, rng.between(1, 20)),
            (Setting::RepairBytesPerSecond, 1 << rng.between(16, 24)),
            (Setting::MoveBytesPerSecond, 1 << rng.between(16, 24)),
        ],
        _ => vec![(Setting::Replicas, rng.between(REPLICAS, shape.replicas_max))],
    };
    vec![Action::Set { node: *node, changes }]
}

/// A member is removed from the cluster, and later replaced.
pub(super) const REMOVAL: Fault = Fault {
    kind: "members",
    occurs_in: |_| true,
    draws: &[(Weight(1), remove), (Repair(2), replace_removed)],
    end: None,
    statistics: &[("removed member", count_actions!(Action::Remove { .. }))],
};

/// An operator asks the node `by` to remove `node`, which first hands over its data. Runs that lose or damage disks
/// remove nobody here, because one member fewer might leave too few good copies.
fn remove(round: &mut Round<'_>) -> Vec<Action> {
    let Round { world, shape, node, other: by, .. } = *round;
    let is_safe = node != by && !world.is_removed(node) && shape.disk_damage == DiskDamage::None;
    if is_safe { vec![Action::Remove { node, by, force: false }] } else { Vec::new() }
}

/// Restarts with empty disks the nodes whose removal was confirmed, so that they join as new members. Does nothing if
/// they are a majority of all nodes, because they would found a second cluster if they could not reach the others.
fn replace_removed(round: &mut Round<'_>) -> Vec<Action> {
    let Round { world, shape, .. } = *round;
    let removed = || (0..world.nodes()).filter(|node| world.is_removed(*node));
    let are_majority = usize::from(world.nodes()) < 2 * removed().count();
    if !shape.faults.contains("wipe") || are_majority {
        return Vec::new();
    }
    removed().flat_map(|node| [Action::Wipe { node }, Action::Restart { node }]).collect()
}

/// The `causal` keyspace is divided anew, or a node moves into another of its shards.
pub(super) const RESHARDING: Fault = Fault {
    kind: "members",
    occurs_in: |shape| shape.uses_causal,
    draws: &[(OneRoundIn(4), reshard)],
    end: None,
    statistics: &[(
        "change of causal shards",
        count_actions!(Action::Reshard { .. } | Action::AddReplica { .. }),
    )],
};

/// Draws a shard. One time in three, moves a node into it. Otherwise, divides `causal` so that this shard is the last.
fn reshard(round: &mut Round<'_>) -> Vec<Action> {
    // Each causal shard needs at least two nodes.
    let shards_max = (round.world.nodes() / 2).max(1);
    let shard = round.rng.below(shards_max.into()) as u32;
    let moves_node = round.rng.below(3) == 0;
    if moves_node {
        vec![Action::AddReplica { node: round.node, by: round.other, shard }]
    } else {
        vec![Action::Reshard { node: round.node, shards: shard + 1 }]
    }
}
