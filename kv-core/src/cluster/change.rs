//! Changes of a layout, as pure functions: the layout before and a command give the layout after.
//!
//! [`has_effect`] checks a command, and [`apply`] carries it out. Every member runs them on each committed command.
//!
//! The owners of partitions never change at once. A change starts a *move*, and a further change gives that move a new
//! target. Each partition then moves by itself ([`partition_moves`]).
//!
//! Before cluster version 5, all partitions go through two stages together, `Copy` and `Switch`. Each member reports
//! when it has done its part, and the last report ends the stage. A change during `Switch` only alters the list of
//! members, and another move follows.
//!
//! Shards of `strong` move separately. One has *settled* when its leader reports that the assigned members vote in it.
//! A leaving member is *drained*, and disappears from the layout, once everything has moved.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::sync::Arc;
use alloc::vec;
use alloc::vec::Vec;

use super::{partition_moves, recovery, shard_placement};
use crate::model::error::{Conflict, Invalid, JoinConflict, RequestError, Unavailable};
use crate::model::id::{ClusterId, Epoch, NodeId, ShardId};
use crate::model::message::cluster::ClusterCommand;
use crate::model::release::ClusterVersion;
use crate::model::ring::layout::{FOUNDED_AT, Layout, Member, SHARDS, Shard};
use crate::model::ring::moves::{Move, Stage};
use crate::model::ring::sharding::{Sharding, ShardingChange};
use crate::model::ring::{Placement, Ring};
use crate::model::settings::Setting;
use crate::primitives::invariant;

/// The maximum number of members of a cluster.
pub const MEMBERS_MAX: usize = 200;

/// The range for the length of a node's name, in bytes.
pub const NAME_BYTES: core::ops::RangeInclusive<usize> = 1..=64;

/// The maximum length of a member's address, in bytes.
const ADDRESS_BYTES_MAX: usize = 256;

/// The first layout of a cluster, with its founder as the only member.
#[must_use]
pub fn found(
    cluster: ClusterId,
    founder: NodeId,
    member: Member,
    partitions: u16,
    replicas: u64,
    shards: u32,
) -> Layout {
    let shard =
        Shard { replicas: [founder].into(), since: Epoch(1), settled: true, ..Shard::default() };
    Layout {
        cluster,
        epoch: Epoch(1),
        at: FOUNDED_AT,
        founder,
        version: member.release.newest,
        eras: Vec::new(),
        recovers_shards: false,
        ring: Ring::new(partitions, founder),
        members: [(founder, Member { since: Epoch(1), ..member })].into(),
        replicas,
        ring_epoch: Epoch(1),
        moving: None,
        shards: vec![shard; shards.min(*SHARDS.end()) as usize],
        auth: Arc::default(),
        causal: Sharding::default(),
    }
}

/// Whether a command changes a layout at all.
///
/// # Errors
///
/// If the command is invalid, conflicts with the layout, or must wait for a move to end.
pub fn has_effect(layout: &Layout, command: &ClusterCommand) -> Result<bool, RequestError> {
    match command {
        ClusterCommand::AddMember { name, incarnation, address, placement, release } => {
            let node = NodeId::of_name(name);
            if layout.is_member(node, *incarnation) {
                return Ok(false);
            }

            placement.check()?;
            if !release.supports(layout.version) {
                return Err(JoinConflict::Release {
                    release: release.name.as_str().into(),
                    version: layout.version,
                }
                .into());
            }
            check_newcomer(layout, node, name, address)?;
            Ok(true)
        }
        ClusterCommand::UpdateMember { node, address, placement, release } => {
            let differs = |member: &Member| {
                member.address != *address
                    || member.placement != *placement
                    || member.release != *release
            };
            let is_valid = address.len() <= ADDRESS_BYTES_MAX
                && placement.check().is_ok()
                && release.supports(layout.version);
            // An invalid update is not an error: it just changes nothing.
            Ok(is_valid && layout.members.get(node).is_some_and(differs))
        }
        ClusterCommand::RemoveMember { node, force } => check_removal(layout, *node, *force),
        ClusterCommand::MemberDrained { node } => {
            Ok(layout.is_settled() && layout.leaving().any(|leaving| leaving == *node))
        }
        ClusterCommand::SetReplicas(replicas) => {
            Setting::Replicas.check(*replicas).map_err(Invalid::Setting)?;
            let differs = layout.replicas != *replicas;
            if differs && layout.is_switching() {
                return Err(Unavailable::MoveFinishing.into());
            }
            Ok(differs)
        }
        ClusterCommand::ChangeAuth(change) => Ok(*layout.auth != layout.auth.after(change)?),
        ClusterCommand::Sharding(change) => Ok(layout.causal != layout.sharding_after(change)?),
        ClusterCommand::RecoverShards(shards) => recovery::check(layout, shards),
        ClusterCommand::Finalize(version) => check_finalization(layout, *version),
        ClusterCommand::MoveDone { node, since } => {
            // `since` is the epoch that names a stage, so a late report about an earlier stage or target is ignored.
            let Some(moving) = &layout.moving else { return Ok(false) };
            let is_current = moving.since == *since && layout.members.contains_key(node);
            // A repeated report usually changes nothing. But if the last member that had not reported was removed, all
            // remaining members are done, and only a repeated report is left to end the stage.
            let is_redundant = moving.done.contains(node) && !is_stage_complete(layout);
            Ok(is_current && !is_redundant && layout.awaits_all_members())
        }
        ClusterCommand::PartitionsSent { sender, phases } => {
            Ok(phases.iter().any(|phase| partition_moves::is_awaited(layout, *sender, *phase)))
        }
        ClusterCommand::BeginPhase { next, ending } => {
            Ok(ending.iter().any(|phase| partition_moves::may_begin(layout, *next, *phase)))
        }
        ClusterCommand::ShardSettled { shard, since } => {
            let shard = layout.shards.get(shard.0 as usize);
            Ok(shard.is_some_and(|shard| shard.since == *since && !shard.settled))
        }
    }
}

/// Returns the layout after a command, or `None` if the command changes nothing. A report that only records progress
/// keeps the epoch, because nobody has to act on it. Every other change raises the epoch.
///
/// # Errors
///
/// If [`has_effect`] refuses the command.
pub fn apply(before: &Layout, command: &ClusterCommand) -> Result<Option<Layout>, RequestError> {
    if !has_effect(before, command)? {
        return Ok(None);
    }

    let mut layout = before.clone();
    // A member or a stage of a move that begins with this command has this epoch as its `since`.
    let new_epoch = Epoch(before.epoch.0 + 1);
    match command {
        ClusterCommand::AddMember { name, incarnation, address, placement, release } => {
            let node = NodeId::of_name(name);
            let member = Member {
                name: name.clone(),
                incarnation: *incarnation,
                address: address.clone(),
                since: new_epoch,
                // A member that returns with an empty folder during its removal is still leaving.
                leaving: layout.members.get(&node).is_some_and(|member| member.leaving),
                placement: placement.clone(),
                release: release.clone(),
            };
            layout.members.insert(node, member);
            place_after_change_of_member(&mut layout, before, node, new_epoch);
        }
        ClusterCommand::UpdateMember { node, address, placement, release } => {
            if let Some(member) = layout.members.get_mut(node) {
                member.address.clone_from(address);
                member.release.clone_from(release);
                let previous = core::mem::replace(&mut member.placement, placement.clone());
                if previous != *placement {
                    move_partitions(&mut layout, new_epoch);
                    shard_placement::place(&mut layout, before);
                }
            }
        }
        ClusterCommand::RemoveMember { node, force } => {
            if *force {
                layout.members.remove(node);
            } else if let Some(member) = layout.members.get_mut(node) {
                member.leaving = true;
            }
            place_after_change_of_member(&mut layout, before, *node, new_epoch);
        }
        ClusterCommand::MemberDrained { node } => {
            layout.members.remove(node);
        }
        ClusterCommand::SetReplicas(replicas) => {
            move_to_replicas(&mut layout, *replicas, new_epoch);
            shard_placement::place(&mut layout, before);
        }
        ClusterCommand::ChangeAuth(change) => layout.auth = Arc::new(layout.auth.after(change)?),
        ClusterCommand::Sharding(change) => {
            layout.causal = before.sharding_after(change)?;
            if let ShardingChange::Report(..) = change {
                return Ok(Some(layout)); // The epoch stays.
            }
        }
        ClusterCommand::RecoverShards(shards) => {
            recovery::begin_eras(&mut layout, shards, new_epoch);
        }
        ClusterCommand::Finalize(version) => layout.version = *version,
        ClusterCommand::MoveDone { node, .. } => {
            if let Some(moving) = &mut layout.moving {
                moving.done.insert(*node);
            }
            if !is_stage_complete(&layout) {
                return Ok(Some(layout)); // The epoch stays.
            }
            finish_stage(&mut layout, new_epoch);
        }
        ClusterCommand::PartitionsSent { sender, phases } => {
            let has_any_arrived = partition_moves::note_sent(&mut layout, *sender, phases);
            if !has_any_arrived {
                return Ok(Some(layout)); // The epoch stays.
            }
            if is_stage_complete(&layout) {
                finish_stage(&mut layout, new_epoch);
            }
        }
        ClusterCommand::BeginPhase { next, ending } => {
            partition_moves::begin_phase(&mut layout, *next, ending, new_epoch);
        }
        ClusterCommand::ShardSettled { shard, .. } => {
            let starts_other_moves = settle_shard(&mut layout, before, *shard);
            if !starts_other_moves {
                return Ok(Some(layout)); // The epoch stays.
            }
        }
    }

    layout.epoch = new_epoch;
    Ok(Some(layout))
}

/// Notes that the assigned members vote in a shard. Returns whether other shards begin to move now.
fn settle_shard(layout: &mut Layout, before: &Layout, shard: ShardId) -> bool {
    if let Some(shard) = layout.shards.get_mut(shard.0 as usize) {
        shard.settled = true;
        // If the shard was recovered from a single surviving replica, that recovery is now over.
        shard.survivor = None;
    }

    // Once all shards have settled, the placement takes its next step towards the best one.
    layout.first_unsettled_shard().is_none() && shard_placement::place(layout, before)
}

/// Places the data of all keyspaces anew, after a node was admitted or removed.
fn place_after_change_of_member(
    layout: &mut Layout,
    before: &Layout,
    node: NodeId,
    new_epoch: Epoch,
) {
    move_partitions(layout, new_epoch);
    shard_placement::place(layout, before);
    layout.causal = layout.sharding_after_change_of(node);
}

/// Refuses a name or an address of the wrong length, and a node for which the cluster has no room.
fn check_newcomer(
    layout: &Layout,
    node: NodeId,
    name: &str,
    address: &str,
) -> Result<(), RequestError> {
    if !NAME_BYTES.contains(&name.len()) || address.len() > ADDRESS_BYTES_MAX {
        return Err(Invalid::NodeName.into());
    }
    if layout.members.len() >= MEMBERS_MAX && !layout.members.contains_key(&node) {
        return Err(JoinConflict::TooManyMembers { max: MEMBERS_MAX as u64 }.into());
    }
    Ok(())
}

/// Whether a removal changes anything. Without force, the member only begins to leave.
fn check_removal(layout: &Layout, node: NodeId, force: bool) -> Result<bool, RequestError> {
    let Some(member) = layout.members.get(&node) else {
        return Err(Invalid::UnknownMember.into());
    };

    if layout.staying().all(|staying| staying == node) {
        return Err(Conflict::LastMember.into());
    }
    let begins_to_leave = !force && !member.leaving;
    // The shards of `causal` may be unable to keep their number of copies without this member.
    if begins_to_leave && layout.causal.depends_on(node, &layout.staying().collect()) {
        return Err(Conflict::NeededForCopies { member: member.name.as_str().into() }.into());
    }
    Ok(force || !member.leaving)
}

/// Whether finalizing raises the cluster version. That is refused unless all members support the new one.
fn check_finalization(layout: &Layout, version: ClusterVersion) -> Result<bool, RequestError> {
    if version <= layout.version {
        return Ok(false);
    }
    if let Some(member) = layout.members.values().find(|member| !member.release.supports(version)) {
        return Err(Conflict::NotUpgraded { member: member.name.as_str().into(), version }.into());
    }
    Ok(true)
}

/// Divides the ring among the members that stay and begins to copy, unless a move is switching over.
fn move_partitions(layout: &mut Layout, new_epoch: Epoch) {
    if !layout.is_switching() {
        move_to_replicas(layout, layout.replicas, new_epoch);
    }
}

/// Begins a move after which each partition has this many replicas. From now on, `layout.ring` is the target of the
/// move, and `layout.moving` has the ring that the data comes from.
fn move_to_replicas(layout: &mut Layout, replicas: u64, new_epoch: Epoch) {
    invariant!(!layout.is_switching(), "a move keeps its target once reads switch over");
    let before = layout.clone();

    // A move that is under way keeps its source, and begins again with the new target.
    let mut moving = layout.moving.take().unwrap_or_else(|| Move {
        ring: layout.ring.clone(),
        replicas: layout.replicas,
        ring_epoch: layout.ring_epoch,
        stage: Stage::Copy,
        since: new_epoch,
        done: BTreeSet::new(),
    });
    moving.since = new_epoch;
    moving.done.clear();

    // A move that began with version 4 also ends by the rules of that version.
    let began_earlier = before.moving.as_ref().is_some_and(|moving| moving.stage == Stage::Copy);
    let is_by_partition = ClusterVersion::PARTITION_MOVES <= layout.version && !began_earlier;
    if is_by_partition && is_given_up(layout, &moving) {
        layout.ring = moving.ring.clone();
    }

    layout.replicas = replicas;
    layout.ring = ring_for_members(layout, Some(&moving.ring));
    layout.ring_epoch = new_epoch;
    if is_by_partition {
        moving.stage = partition_moves::begin(&before, layout, new_epoch);
    }
    layout.moving = Some(moving);

    let has_nothing_to_move = is_by_partition && is_stage_complete(layout);
    if has_nothing_to_move {
        layout.moving = None;
    }
}

/// Whether the members are again those that the ring before the move was made for. The partitions then return to the
/// owners that still have them.
fn is_given_up(layout: &Layout, moving: &Move) -> bool {
    moving.ring.suits(&placements(layout))
}

/// The weight and the zone of each member that stays.
fn placements(layout: &Layout) -> BTreeMap<NodeId, Placement> {
    let staying = layout.members.iter().filter(|(_, member)| !member.leaving);
    staying.map(|(node, member)| (*node, member.placement.clone())).collect()
}

/// The ring for the members that stay. If data must move anyway, `source` is the ring that it moves from.
fn ring_for_members(layout: &Layout, source: Option<&Ring>) -> Ring {
    let placements = placements(layout);
    let ring = layout.ring.with_members(&placements);
    // `balanced` returns a ring only if it finds a better one.
    ring.balanced(source, &placements, layout.replicas).unwrap_or(ring)
}

/// Whether no partition is left to move by itself, and all members that must report have done so.
fn is_stage_complete(layout: &Layout) -> bool {
    let Some(moving) = &layout.moving else { return false };
    let have_all_reported = || layout.members.keys().all(|member| moving.done.contains(member));
    moving.partitions().next().is_none() && (have_all_reported() || !layout.awaits_all_members())
}

/// Advances a move from copying to switching over, or ends it. Another follows if the members have changed meanwhile.
fn finish_stage(layout: &mut Layout, new_epoch: Epoch) {
    invariant!(is_stage_complete(layout), "a stage ends only when all have done their part");
    let Some(moving) = &mut layout.moving else { return };
    match moving.stage {
        Stage::Copy => {
            moving.stage = Stage::Switch;
            moving.since = new_epoch;
            moving.done.clear();
        }
        Stage::Switch | Stage::ByPartition { .. } => {
            layout.moving = None;
            if !ring_fits_members(layout) {
                move_partitions(layout, new_epoch);
            }
        }
    }
}

/// Whether no further move is needed: the ring is the one that the staying members would get now, and each of them was
/// admitted before the move to that ring began. A member that was admitted later has not been sent its keys.
fn ring_fits_members(layout: &Layout) -> bool {
    let mut staying = layout.members.values().filter(|member| !member.leaving);
    staying.all(|member| member.since <= layout.ring_epoch)
        && ring_for_members(layout, None) == layout.ring
}

#[cfg(test)]
mod tests {
    use crate::model::release::Release;
    use alloc::string::String;

    use alloc::string::ToString;
    use alloc::vec::Vec;

    use super::*;
    use crate::model::id::{Incarnation, PartitionId, ShardId};
    use crate::model::ring::moves::{MovePhase, PartitionMove, PhaseId};

    fn add(name: &str, incarnation: u64) -> ClusterCommand {
        ClusterCommand::AddMember {
            name: name.to_string(),
            incarnation: Incarnation(incarnation),
            address: String::new(),
            placement: Placement::default(),
            release: Release::default(),
        }
    }

    fn update(name: &str, weight: u8, zone: &str) -> ClusterCommand {
        ClusterCommand::UpdateMember {
            node: NodeId::of_name(name),
            address: String::new(),
            placement: Placement { weight, zone: zone.to_string() },
            release: Release::default(),
        }
    }

    /// In the first of these, a move has stages. In the second, each partition moves by itself.
    const VERSIONS: [ClusterVersion; 2] = [ClusterVersion::OLDEST, ClusterVersion::NEWEST];

    fn founded(version: ClusterVersion) -> Layout {
        let member = Member {
            name: "n1".to_string(),
            incarnation: Incarnation(1),
            address: String::new(),
            since: Epoch(0),
            leaving: false,
            placement: Placement::default(),
            release: Release::default(),
        };
        let partitions = 8;
        let replicas = 3;
        let shards = 2;
        let founded =
            found(ClusterId(1), NodeId::of_name("n1"), member, partitions, replicas, shards);
        Layout { version, ..founded }
    }

    fn after(layout: &Layout, command: &ClusterCommand) -> Layout {
        apply(layout, command).unwrap().unwrap_or_else(|| layout.clone())
    }

    fn partitions() -> impl Iterator<Item = PartitionId> {
        (0..8).map(PartitionId)
    }

    /// The commands with which healthy members end the present stage of a move, or take its next step.
    fn reports(layout: &Layout, moving: &Move) -> Vec<ClusterCommand> {
        let mut commands = partition_moves::next_phases(layout, |_| true, |_| true);
        if !commands.is_empty() {
            return commands;
        }

        let phases = moving
            .partitions()
            .map(|(partition, PartitionMove { since, .. })| PhaseId { partition, since: *since });
        let phases: Vec<PhaseId> = phases.collect();
        for &node in layout.members.keys() {
            commands.push(ClusterCommand::PartitionsSent { sender: node, phases: phases.clone() });
            commands.push(ClusterCommand::MoveDone { node, since: moving.since });
        }
        commands
    }

    /// Lets all members report until the move has ended. Returns the layouts from the first to the last.
    fn move_steps(mut layout: Layout) -> Vec<Layout> {
        let mut steps = vec![layout.clone()];
        while let Some(moving) = &layout.moving {
            let commands = reports(&layout, moving);
            let next = commands.iter().fold(layout.clone(), |next, command| after(&next, command));
            assert_ne!(next, layout, "the move goes on");
            layout = next;
            steps.push(layout.clone());
        }
        steps
    }

    fn settled(layout: Layout) -> Layout {
        move_steps(layout).pop().unwrap()
    }

    /// Takes a move to its second half: the stage `Switch`, or the phase `Joint`.
    fn switching(layout: Layout) -> Layout {
        let is_joint = |moving: &PartitionMove| moving.phase == MovePhase::Joint;
        let has_switched = |layout: &Layout| {
            layout.is_switching()
                || partitions()
                    .all(|partition| layout.partition_move(partition).is_some_and(is_joint))
        };
        move_steps(layout).into_iter().find(has_switched).expect("the move has a second half")
    }

    /// The sets of owners of which a request needs a quorum each.
    fn counted_sets(layout: &Layout, partition: PartitionId) -> Vec<BTreeSet<NodeId>> {
        let counted = layout.counted_owners(partition);
        let sets = [counted.readers, counted.others].into_iter().filter(|set| !set.is_empty());
        sets.map(BTreeSet::from_iter).collect()
    }

    /// Requires that a read under one of two successive layouts meets each write under the other.
    fn assert_quorums_meet(one: &Layout, other: &Layout) {
        for partition in partitions() {
            let other_sets = counted_sets(other, partition);
            let sets = counted_sets(one, partition);
            assert!(sets.iter().any(|set| other_sets.contains(set)), "{sets:?}, {other_sets:?}");

            // In `Joint`, a departing owner is a reader until its partition is at rest.
            let writers = other.writers(partition);
            let phase = one.partition_move(partition).map(|moving| moving.phase);
            let has_arrived = phase == Some(MovePhase::Joint) && !other.is_moving(partition);
            let readers = if has_arrived { one.owners(partition) } else { one.readers(partition) };
            assert!(readers.iter().all(|node| writers.contains(node)));
        }
    }

    #[test]
    fn while_partitions_move_every_reader_receives_all_writes() {
        for version in VERSIONS {
            let mut layout = founded(version);
            for command in [
                add("n2", 2),
                add("n3", 3),
                add("n4", 4),
                update("n2", 1, "a"),
                update("n3", 4, "a"),
                update("n2", 2, "b"),
            ] {
                let mut steps = move_steps(after(&layout, &command));
                // A move by partition is left out if no partition gets other owners.
                let last = &steps[steps.len() - 1];
                let keeps_owners = partitions().all(|partition| {
                    counted_sets(&layout, partition) == counted_sets(last, partition)
                });
                let may_rest = keeps_owners && version == ClusterVersion::NEWEST;
                assert!(steps.len() > 1 || may_rest, "partitions move");

                steps.insert(0, layout);
                for pair in steps.windows(2) {
                    assert_quorums_meet(&pair[0], &pair[1]);
                    assert_quorums_meet(&pair[1], &pair[0]);
                }
                layout = steps.pop().unwrap();
            }
            assert_eq!(layout.members.len(), 4);
            assert_eq!(layout.owners(PartitionId(0)).len(), 3);
        }
    }

    #[test]
    fn a_weight_stated_while_a_move_switches_over_leads_to_another_move() {
        for version in VERSIONS {
            let layout = switching(after(&founded(version), &add("n2", 2)));
            let layout = settled(after(&layout, &update("n2", 3, "")));
            let claims = |name| {
                let claimants = partitions().map(|partition| layout.ring.claimant(partition));
                claimants.filter(|claimant| *claimant == Some(NodeId::of_name(name))).count()
            };
            assert_eq!([claims("n1"), claims("n2")], [2, 6]);
            assert_eq!(apply(&layout, &update("n2", 3, "")), Ok(None), "nothing has changed");
            assert_eq!(apply(&layout, &update("n2", 0, "")), Ok(None), "there is no such weight");
        }
    }

    #[test]
    fn reads_use_the_old_owners_until_the_copy_is_complete() {
        for version in VERSIONS {
            let moving = after(&founded(version), &add("n2", 2));
            let n1 = NodeId::of_name("n1");
            for partition in partitions() {
                assert_eq!(moving.readers(partition), [n1]);
                assert_eq!(moving.writers(partition).len(), 2);
            }
        }
    }

    #[test]
    fn a_member_added_while_a_move_switches_over_gets_its_own_move() {
        for version in VERSIONS {
            let before = switching(after(&founded(version), &add("n2", 2)));
            let layout = after(&before, &add("n3", 3));
            let keeps_target = layout.ring == before.ring;
            assert_eq!(keeps_target, version == ClusterVersion::OLDEST, "only a stage ends first");

            let layout = settled(layout);
            assert_eq!(layout.owners(PartitionId(3)).len(), 3);
            assert!(ring_fits_members(&layout));
        }
    }

    #[test]
    fn a_wiped_member_is_not_a_reader_until_it_has_its_data_again() {
        for version in VERSIONS {
            let mut layout = settled(after(&founded(version), &add("n2", 2)));
            layout = settled(after(&layout, &add("n3", 3)));
            let n3 = NodeId::of_name("n3");
            let replaced = after(&layout, &add("n3", 33));
            for partition in partitions() {
                assert!(!replaced.readers(partition).contains(&n3));
                assert!(replaced.writers(partition).contains(&n3));
            }
            let done = settled(replaced);
            assert!(done.readers(PartitionId(0)).contains(&n3));
        }
    }

    #[test]
    fn an_owner_wiped_while_a_move_switches_over_counts_for_no_quorum() {
        for version in VERSIONS {
            let mut layout = settled(after(&founded(version), &add("n2", 2)));
            layout = switching(after(&layout, &add("n3", 3)));
            layout = after(&layout, &add("n3", 33));
            for partition in partitions() {
                let counted = layout.counted_owners(partition);
                assert!(!counted.others.contains(&NodeId::of_name("n3")));
                assert_eq!(layout.readers(partition).len(), 2);
                assert!(layout.writers(partition).contains(&NodeId::of_name("n3")));
            }
        }
    }

    #[test]
    fn late_and_invalid_reports_change_nothing() {
        for version in VERSIONS {
            let layout = after(&founded(version), &add("n2", 2));
            let n1 = NodeId::of_name("n1");
            for (node, since) in [(n1, Epoch(1)), (NodeId(99), Epoch(2)), (n1, Epoch(2))] {
                let next = after(&layout, &ClusterCommand::MoveDone { node, since });
                assert_eq!(next.epoch, layout.epoch);
            }
            for (sender, since) in [(n1, Epoch(1)), (NodeId(99), Epoch(2))] {
                let phases = partitions().map(|partition| PhaseId { partition, since }).collect();
                let report = ClusterCommand::PartitionsSent { sender, phases };
                assert_eq!(apply(&layout, &report), Ok(None));
            }
        }
    }

    #[test]
    fn a_member_leaves_when_its_partitions_and_shards_have_moved() {
        let settled_shard =
            |shard, since| ClusterCommand::ShardSettled { shard: ShardId(shard), since };
        let n1 = NodeId::of_name("n1");
        let remove = |force| ClusterCommand::RemoveMember { node: n1, force };
        let drained = ClusterCommand::MemberDrained { node: n1 };

        for version in VERSIONS {
            let joining = after(&founded(version), &add("n2", 2));
            let mut layout = after(&settled(joining.clone()), &remove(false));
            assert_eq!(layout.staying().collect::<Vec<_>>(), [NodeId::of_name("n2")]);
            assert_eq!(apply(&layout, &remove(false)), Ok(None), "it is already leaving");
            assert_eq!(apply(&layout, &drained), Ok(None), "its partitions have not moved");
            let since = layout.epoch;
            layout = settled(layout);
            assert_eq!(apply(&layout, &drained), Ok(None), "its shards have not moved");
            layout = after(&layout, &settled_shard(0, since));
            layout = after(&layout, &settled_shard(1, Epoch(1)));
            layout = after(&layout, &settled_shard(7, since));
            assert_eq!(
                layout.first_unsettled_shard(),
                Some(ShardId(1)),
                "an old report is ignored"
            );
            layout = after(&layout, &settled_shard(1, since));
            layout = after(&layout, &drained);
            assert!(!layout.members.contains_key(&n1));

            let forced = after(&joining, &remove(true));
            assert!(!forced.members.contains_key(&n1), "a forced removal is immediate");
            let wiped = after(&joining, &add("n2", 3));
            assert_eq!(wiped.shards[0].since, wiped.epoch, "the new data folder has no shards yet");
        }
    }

    #[test]
    fn invalid_commands_are_refused_with_a_reason() {
        let layout = founded(ClusterVersion::NEWEST);
        let error = |command| apply(&layout, &command).unwrap_err().to_string();
        let remove = |node| ClusterCommand::RemoveMember { node, force: false };
        let only = NodeId::of_name("n1");
        assert!(error(remove(only)).contains("no other member would remain"));
        assert!(error(remove(NodeId(9))).contains("no such member"));
        assert!(error(ClusterCommand::SetReplicas(0)).contains("from 1 to 9"));
    }
}
