//! How the moves of single partitions begin, advance and end, as pure functions of a layout.
//!
//! [`crate::model::ring::moves`] explains the phases and the senders. Three things change them:
//!
//! - A change of the members gives the partitions new owners, and all their moves [`begin`] anew. That costs little,
//!   because a sender leaves out what its receiver has already.
//! - A sender reports partitions ([`note_sent`]). The last report in `Joint` brings a partition to rest.
//! - The leader of the metadata group lets partitions enter `Joint`, and takes them back if a member fails meanwhile
//!   ([`next_phases`]).

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use crate::model::id::{Epoch, NodeId, PartitionId};
use crate::model::message::cluster::ClusterCommand;
use crate::model::ring::StraySenders;
use crate::model::ring::layout::Layout;
use crate::model::ring::moves::{MovePhase, PartitionMove, PhaseId, Stage, needed_senders};

/// The moves that lead from the owners in `before` to those in `layout`. Both have the same, changed members.
pub(super) fn begin(before: &Layout, layout: &Layout, new_epoch: Epoch) -> Stage {
    // After a recovery, the layout may be older than the data, so any member may hold any key.
    let may_have_strays = |node: &NodeId| {
        let member = &layout.members[node];
        before.ring_epoch < member.since || member.leaving || layout.recovers_shards
    };
    let with_strays: Vec<NodeId> = layout.members.keys().copied().filter(may_have_strays).collect();

    let mut partitions = BTreeMap::new();
    let mut strays = StraySenders::default();
    for partition in (0..layout.ring.partitions()).map(PartitionId) {
        let from = before.former_owners(partition);
        let from = from.unwrap_or_else(|| before.present_owners(partition));
        let old = layout.intact(from.clone());
        let new = layout.owners(partition);
        let mut owner_senders = needed_senders(&old, &new);
        if !owner_senders.is_empty() {
            // The other old owners follow, and pass on what the first ones have missed.
            let others = Vec::from_iter(old.iter().filter(|node| !owner_senders.contains(node)));
            owner_senders.extend(others);
        }

        // Without old owners, writes go to the new ones, which a further change may replace. So any member may have
        // some.
        let has_strays = |node: NodeId| {
            old.is_empty() || with_strays.contains(&node) || before.awaits_sender(node, partition)
        };
        let mut has_senders = !owner_senders.is_empty();
        for &node in layout.members.keys() {
            if !old.contains(&node) && has_strays(node) {
                strays.insert(node, partition);
                has_senders = true;
            }
        }

        if has_senders {
            let phase = MovePhase::Learning;
            partitions
                .insert(partition, PartitionMove { from, phase, since: new_epoch, owner_senders });
        }
    }
    Stage::ByPartition { partitions, strays }
}

/// Whether a report of a sender is news, and is about the present phase.
pub(super) fn is_awaited(layout: &Layout, sender: NodeId, phase: PhaseId) -> bool {
    current(layout, phase).is_some() && layout.awaits_sender(sender, phase.partition)
}

/// Notes the partitions that a member has sent. Returns whether any of them has come to rest.
pub(super) fn note_sent(layout: &mut Layout, sender: NodeId, phases: &[PhaseId]) -> bool {
    let mut has_any_arrived = false;
    for &phase in phases {
        if !is_awaited(layout, sender, phase) {
            continue;
        }

        let partition = phase.partition;
        if let Some(Stage::ByPartition { partitions, strays }) = stage_mut(layout)
            && let Some(moving) = partitions.get_mut(&partition)
        {
            moving.owner_senders.retain(|node| *node != sender);
            strays.remove(sender, partition);
        }

        if has_arrived(layout, partition)
            && let Some(Stage::ByPartition { partitions, .. }) = stage_mut(layout)
        {
            partitions.remove(&partition);
            has_any_arrived = true;
        }
    }
    has_any_arrived
}

/// Whether all senders of a moving partition have reported in its last phase.
fn has_arrived(layout: &Layout, partition: PartitionId) -> bool {
    let Some(moving) = layout.partition_move(partition) else { return false };
    let have_all_sent = layout.senders(partition).next().is_none();

    // A partition that keeps its owners has only waited for stray keys, and needs no second phase.
    have_all_sent && (moving.phase == MovePhase::Joint || layout.old_owners(partition).is_none())
}

/// Whether a phase may end, and `next` begin.
pub(super) fn may_begin(layout: &Layout, next: MovePhase, ending: PhaseId) -> bool {
    current(layout, ending).is_some_and(|moving| match next {
        MovePhase::Joint => {
            let is_needed = |sender| !layout.can_move_without(sender, ending.partition);
            moving.phase == MovePhase::Learning && !layout.senders(ending.partition).any(is_needed)
        }
        MovePhase::Learning => moving.phase == MovePhase::Joint,
    })
}

/// Lets some partitions begin a phase, in which their old owners send again.
pub(super) fn begin_phase(
    layout: &mut Layout,
    next: MovePhase,
    ending: &[PhaseId],
    new_epoch: Epoch,
) {
    for &phase in ending {
        if !may_begin(layout, next, phase) {
            continue;
        }
        let senders = senders_of_next_phase(layout, phase.partition);
        let Some(Stage::ByPartition { partitions, .. }) = stage_mut(layout) else { break };
        if let Some(moving) = partitions.get_mut(&phase.partition) {
            moving.phase = next;
            moving.since = new_epoch;
            moving.owner_senders = senders;
        }
    }
}

/// The commands that the leader of the metadata group should propose now. `is_fit` says whether a member is up and can
/// store keys, and `is_up` whether it can at least send them.
pub(super) fn next_phases(
    layout: &Layout,
    is_up: impl Fn(NodeId) -> bool,
    is_fit: impl Fn(NodeId) -> bool,
) -> Vec<ClusterCommand> {
    let Some(moving) = &layout.moving else { return Vec::new() };
    let can_send = |sender, partition| {
        is_up(sender) && layout.receivers(sender, partition).into_iter().all(&is_fit)
    };
    let can_all_send =
        |senders: &[NodeId], partition| senders.iter().all(|sender| can_send(*sender, partition));
    let copying = copying_newcomers(layout, can_send);

    let mut ready = Vec::new();
    let mut stuck = Vec::new();
    for (partition, PartitionMove { phase, since, owner_senders, .. }) in moving.partitions() {
        let id = PhaseId { partition, since: *since };
        match phase {
            // All stray keys were sent in the first phase.
            MovePhase::Joint if !can_all_send(owner_senders, partition) => stuck.push(id),
            MovePhase::Learning if may_begin(layout, MovePhase::Joint, id) => {
                // The remaining senders are not needed, so the partition waits for them only while they are up.
                let is_being_sent = owner_senders.iter().any(|sender| is_up(*sender));
                let waits = layout.owners(partition).iter().any(|owner| copying.contains(owner));
                let next_senders = senders_of_next_phase(layout, partition);
                if !is_being_sent && !waits && can_all_send(&next_senders, partition) {
                    ready.push(id);
                }
            }
            MovePhase::Joint | MovePhase::Learning => {}
        }
    }

    let changes = [(MovePhase::Learning, stuck), (MovePhase::Joint, ready)];
    let needed = changes.into_iter().filter(|(_, ending)| !ending.is_empty());
    needed.map(|(next, ending)| ClusterCommand::BeginPhase { next, ending }).collect()
}

/// The members that have joined, count for no partition yet, and are still getting some.
///
/// Such a member replaces no owner until it has all that it can get. If it stops halfway, the cluster therefore
/// tolerates as many further failures as before it came. A refilling member replaces nobody, so it need not wait.
fn copying_newcomers(
    layout: &Layout,
    can_send: impl Fn(NodeId, PartitionId) -> bool,
) -> BTreeSet<NodeId> {
    let Some(moving) = &layout.moving else { return BTreeSet::new() };

    let mut copying = BTreeSet::new();
    for (partition, PartitionMove { phase, .. }) in moving.partitions() {
        let is_being_sent = layout.senders(partition).any(|sender| can_send(sender, partition));
        if *phase == MovePhase::Learning && is_being_sent {
            copying.extend(layout.owners(partition));
        }
    }

    for partition in (0..layout.ring.partitions()).map(PartitionId) {
        for owner in layout.writers_without_learners(partition) {
            copying.remove(&owner);
        }
    }
    copying.retain(|node| !layout.is_refilling(*node));
    copying
}

fn senders_of_next_phase(layout: &Layout, partition: PartitionId) -> Vec<NodeId> {
    let old = layout.old_owners(partition).unwrap_or_default();
    needed_senders(&old, &layout.owners(partition))
}

/// The move of a partition, if it is still in this phase.
fn current(layout: &Layout, phase: PhaseId) -> Option<&PartitionMove> {
    layout.partition_move(phase.partition).filter(|moving| moving.since == phase.since)
}

fn stage_mut(layout: &mut Layout) -> Option<&mut Stage> {
    Some(&mut layout.moving.as_mut()?.stage)
}
