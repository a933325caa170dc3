//! Lost disks and damaged tables, and the conditions under which a cluster must survive them.
//!
//! Each `Fault` is an entry in the table of the nemesis, which attacks in rounds. A function in `draws` gets two random
//! nodes, `round.node` and `round.other`, and returns the actions for that round. `statistics` counts the fault for
//! the report. These faults have no `end`: the cluster has to restore the data from other replicas.
//!
//! No protocol survives the loss of all copies. So a draw first checks that enough copies would be left, and otherwise
//! returns no actions. It reads the state of the cluster from node 0, the *founder*. In particular, no second disk is
//! damaged before the first one is restored.

use alloc::{vec, vec::Vec};

use kv_core::model::id::{FileKind, NodeId, ShardId};
use kv_core::model::ring::layout::Layout;
use kv_core::node::NodeView;
use kv_core::raft::{GroupView, RaftRole};
use kv_core::storage::disk::Disk;
use kv_core::storage::disk::memory::BadSector::{Misplaced, Unreadable, Zeros};

use super::Chance::{OneRoundIn, Weight};
use super::{Fault, Round, count_actions};
use crate::search::shape::{DiskDamage, REPLICAS, one_of};
use crate::testbed::action::Action;
use crate::world::World;

/// How many bits of a table are flipped at once.
const BITS_FLIPPED: usize = 6;

/// A node loses all data on its disk.
pub(super) const WIPE: Fault = Fault {
    kind: "wipe",
    occurs_in: |shape| shape.disk_damage == DiskDamage::Loss,
    draws: &[(Weight(5), wipe)],
    end: None,
    statistics: &[("wipe", count_actions!(Action::Wipe { .. }))],
};

/// Wipes the disk of a node. Sometimes an operator then considers the machine lost, and removes it by force.
fn wipe(round: &mut Round<'_>) -> Vec<Action> {
    let node = round.node;
    let by = round.other;
    let is_removed_by_force =
        round.rng.below(3) == 0 && by != node && round.shape.faults.contains("members");
    if !survives_disk_loss(round) {
        return Vec::new();
    }
    remember_lost_disk(round);

    if is_removed_by_force {
        vec![Action::Wipe { node }, Action::Remove { node, by, force: true }]
    } else {
        vec![Action::Wipe { node }]
    }
}

/// Whether the cluster can survive the loss of the disk of `round.node`. A caller that then destroys the disk must call
/// [`remember_lost_disk`].
///
/// Every node that has lost a disk earlier must have its copies back, because an acknowledged value may be on only two
/// disks. Also, most voters of each Raft group must keep their disks.
pub(super) fn survives_disk_loss(round: &Round<'_>) -> bool {
    let world = round.world;
    let Some(founder) = world.view(0) else { return false };
    let Some(layout) = layout_unless_moving(&founder) else { return false };

    // A wiped node returns as a new incarnation. While the layout still names the wiped one, the loss is not repaired.
    let is_intact_member = |node: u16| {
        let Some(member) = layout.members.get(&world.node_id(node)) else { return false };
        let wiped_incarnation = round.memory.wiped.get(&node);
        wiped_incarnation != Some(&member.incarnation)
    };
    (0..world.nodes()).all(is_intact_member)
        && groups_survive_loss(world, &founder, layout, round.node)
}

/// Notes which incarnation of `round.node` loses its disk, so that no other disk is lost until it has been replaced.
pub(super) fn remember_lost_disk(round: &mut Round<'_>) {
    let id = round.world.node_id(round.node);
    if let Some(founder) = round.world.view(0)
        && let Some(layout) = &founder.layout
        && let Some(member) = layout.members.get(&id)
    {
        round.memory.wiped.insert(round.node, member.incarnation);
    }
}

/// The layout as the founder sees it. `None` while partitions are moving.
fn layout_unless_moving(founder: &NodeView) -> Option<&Layout> {
    founder.layout.as_ref().filter(|layout| layout.moving.is_none())
}

/// A table of the storage engine returns other bytes than those that were written.
pub(super) const DAMAGED_TABLE: Fault = Fault {
    kind: "disk",
    occurs_in: |shape| shape.disk_damage == DiskDamage::Tables,
    draws: &[(Weight(5), |round| damage_table(round).unwrap_or_default())],
    end: None,
    statistics: &[
        ("flipped bit", count_actions!(Action::Flip { .. })),
        ("misdirected read", count_actions!(Action::Misread { .. })),
    ],
};

/// The same draw as [`DAMAGED_TABLE`], tried much more often, in runs with *extra faults*: the rarer ones, such as
/// flapping links and rollbacks. There, damage is rarely safe, so most tries do nothing. Only such runs spoil whole
/// sectors, which this entry counts.
pub(super) const BAD_SECTOR: Fault = Fault {
    kind: "disk",
    occurs_in: |shape| shape.has_extra_faults && shape.disk_damage == DiskDamage::Tables,
    draws: &[(OneRoundIn(2), |round| damage_table(round).unwrap_or_default())],
    end: None,
    statistics: &[
        ("unreadable sector", count_actions!(Action::Spoil { how: Unreadable, .. })),
        ("lost write of a sector", count_actions!(Action::Spoil { how: Zeros, .. })),
        ("misdirected write", count_actions!(Action::Spoil { how: Misplaced, .. })),
    ],
};

/// A random bit of a file.
#[derive(Clone, Copy)]
struct RandomBit {
    /// Any number. The offset of the byte is its remainder by the length of the file.
    position: u64,
    bit: u8,
}

/// Damages a random table in one of four ways: it flips bits, spoils a sector, cuts the table short, or misdirects the
/// next read. Returns `None` if the node has no table, or the damage would be unsafe.
///
/// All damage of a run hits the same node, and only after all nodes have joined.
fn damage_table(round: &mut Round<'_>) -> Option<Vec<Action>> {
    let Round { world, shape, rng, memory, node, .. } = round;

    // These choices are drawn before the table is known, so they are arbitrary numbers that are made to fit later.
    let table_choice = rng.any();
    let misreads = rng.below(3) == 0;
    let bits: [RandomBit; BITS_FLIPPED] =
        core::array::from_fn(|_| RandomBit { position: rng.any(), bit: rng.below(8) as u8 });

    let founder = world.view(0)?;
    let layout = layout_unless_moving(&founder)?;
    let have_all_joined = layout.members.len() == usize::from(world.nodes());
    let node = memory.damaged_node.unwrap_or(*node);
    if !have_all_joined || u64::from(world.nodes()) < REPLICAS {
        return None;
    }

    let disk = world.disk(node)?;
    let mut tables = disk.list().ok()?;
    tables.retain(|file| file.kind() == Some(FileKind::Table));
    if tables.is_empty() {
        return None;
    }
    let file = tables[(table_choice % tables.len() as u64) as usize];
    let length = disk.len(file).ok().filter(|length| *length > 0)?;

    // A misdirected read leaves the table intact.
    let is_safe = misreads || may_lose_table(&founder, layout, world.node_id(node));
    if !is_safe {
        return None;
    }
    memory.damaged_node = Some(node);

    let offset = bits[0].position % length;
    let may_shorten = shape.has_extra_faults && shape.faults.contains("rollback");
    Some(if misreads {
        vec![Action::Misread { node }]
    } else if may_shorten && rng.below(4) == 0 {
        // With `zeros`, the file keeps its length, and its end is overwritten with zeros.
        let zeros = rng.below(2) == 0;
        vec![Action::Shorten { node, file, offset, zeros }, Action::Restart { node }]
    } else if shape.has_extra_faults && rng.below(3) > 0 {
        let how = one_of(rng, &[Unreadable, Unreadable, Zeros, Misplaced]);
        vec![Action::Spoil { node, file, offset, how }]
    } else {
        let flip = |RandomBit { position, bit }| Action::Flip {
            node,
            file,
            offset: position % length,
            bit,
        };
        bits.map(flip).into()
    })
}

/// Whether a table of this node may be damaged. The cluster must be able to survive the loss of the whole disk, because
/// even one flipped bit can keep the node from starting.
fn may_lose_table(founder: &NodeView, layout: &Layout, node: NodeId) -> bool {
    let is_any_shard_moving = layout.shards.iter().any(|shard| !shard.settled);
    !is_any_shard_moving
        && layout.replicas > 2
        && are_voters_stable(founder, layout)
        && !is_sole_voter(founder, node)
}

/// Whether no Raft group is changing its voters, and all voters are members, as the founder sees it.
fn are_voters_stable(founder: &NodeView, layout: &Layout) -> bool {
    founder.groups.iter().all(|group| {
        let mut voters = group.membership.voters.iter();
        has_final_voters(group)
            && voters.all(|voter| layout.is_member(voter.node, voter.incarnation))
    })
}

/// Whether the latest change of a group's voters is complete and committed.
fn has_final_voters(group: &GroupView) -> bool {
    // In the middle of a change, the membership is *joint*: it has both the old and the new voters.
    let is_committed = group.membership_at <= group.commit;
    !group.membership.is_joint() && is_committed
}

/// Whether a node is the only voter of a Raft group, as the founder is at first.
fn is_sole_voter(founder: &NodeView, node: NodeId) -> bool {
    founder
        .groups
        .iter()
        .any(|group| group.membership.voters.iter().map(|voter| voter.node).eq([node]))
}

/// Whether all Raft groups survive the loss of a node's disk.
fn groups_survive_loss(world: &World, founder: &NodeView, layout: &Layout, node: u16) -> bool {
    let mut shards = (0..layout.shards.len() as u32).map(ShardId);
    are_voters_stable(founder, layout)
        && !is_sole_voter(founder, world.node_id(node))
        && shards.all(|shard| shard_survives_loss(world, layout, shard, node))
}

/// Whether a shard survives the loss of a node's disk. Its voters must be the replicas that the layout gives it, and a
/// majority of them must keep their disks.
fn shard_survives_loss(world: &World, layout: &Layout, shard: ShardId, node: u16) -> bool {
    // Each node has its own view of the shard's Raft group. Only the view of a leader is trusted.
    let views = (0..world.nodes()).filter_map(|index| world.view(index));
    let mut leader_views = views
        .flat_map(|view| view.groups)
        .filter(|group| group.group == shard.group() && group.role == RaftRole::Leader);
    let has_planned_voters = leader_views.any(|group| {
        has_final_voters(&group) && group.membership.voters == layout.replicas_of(shard)
    });

    // Of one or two replicas, none can be spared.
    let is_replica = layout.holders(shard).any(|holder| holder == world.node_id(node));
    let loses_majority = is_replica && layout.holders(shard).count() <= 2;
    has_planned_voters && !loses_majority
}
