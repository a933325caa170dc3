//! What members store when they are in zones, under each cluster version, and how large their layouts are.

use kv_core::cluster::change;
use kv_core::model::id::{ClusterId, Epoch, Incarnation, NodeId, PartitionId};
use kv_core::model::message::cluster::ClusterCommand;
use kv_core::model::release::{ClusterVersion, Release};
use kv_core::model::ring::Placement;
use kv_core::model::ring::layout::{Layout, Member};
use kv_core::model::ring::moves::{MovePhase, PhaseId};
use kv_core::primitives::codec;

/// The layout after a command, and after the moves that it causes.
fn after(layout: &Layout, command: &ClusterCommand) -> Layout {
    let layout = change::apply(layout, command).expect("it is valid").expect("it is a change");
    match next_step(&layout) {
        Some(step) => after(&layout, &step),
        None => layout,
    }
}

/// The command that takes a move further. `None` if nothing moves.
fn next_step(layout: &Layout) -> Option<ClusterCommand> {
    let moving = layout.moving.as_ref()?;
    let phases: Vec<PhaseId> = moving
        .partitions()
        .map(|(partition, moving)| PhaseId { partition, since: moving.since })
        .collect();

    let sender = phases.iter().find_map(|phase| layout.senders(phase.partition).next());

    Some(if let Some(sender) = sender {
        ClusterCommand::PartitionsSent { sender, phases }
    } else if !phases.is_empty() {
        ClusterCommand::BeginPhase { next: MovePhase::Joint, ending: phases }
    } else {
        let node =
            layout.staying().find(|node| !moving.done.contains(node)).expect("one is not done");
        ClusterCommand::MoveDone { node, since: moving.since }
    })
}

/// A cluster whose only member is named 0.
fn founded(zone: &str, partitions: u16) -> Layout {
    let founder = Member {
        name: "0".into(),
        incarnation: Incarnation(1),
        address: String::new(),
        since: Epoch(1),
        leaving: false,
        placement: Placement { weight: 1, zone: zone.into() },
        release: Release::default(),
    };
    change::found(ClusterId(1), NodeId::of_name("0"), founder, partitions, 3, 1)
}

/// The command that adds a member, whose name is this number.
fn add_member(number: usize, zone: &str) -> ClusterCommand {
    ClusterCommand::AddMember {
        name: number.to_string(),
        incarnation: Incarnation(1),
        address: String::new(),
        placement: Placement { weight: 1, zone: zone.into() },
        release: Release::default(),
    }
}

/// A cluster that has grown member by member. Each letter is the zone of one, and their names are 0, 1 and so on.
fn grown(zones: &str, version: ClusterVersion) -> Layout {
    let mut layout = Layout { version, ..founded(&zones[..1], 64) };
    for number in 1..zones.len() {
        layout = after(&layout, &add_member(number, &zones[number..=number]));
    }
    layout
}

fn stored(layout: &Layout) -> Vec<usize> {
    let owners: Vec<NodeId> = (0..64).flat_map(|at| layout.owners(PartitionId(at))).collect();
    let count = |node| owners.iter().filter(|owner| **owner == node).count();
    (0..layout.members.len()).map(|at| count(NodeId::of_name(&at.to_string()))).collect()
}

fn has_ninths(layout: &Layout) -> bool {
    stored(layout).iter().all(|share| (21..=22).contains(share))
}

#[test]
#[ignore = "slow"]
fn the_members_of_each_zone_store_equal_shares() {
    for zones in ["abcabcabc", "aaabbbccc", "abbacccab"] {
        let layout = grown(zones, ClusterVersion::NEWEST);
        assert!(has_ninths(&layout), "{zones}: {:?}", stored(&layout));
    }
    assert_eq!(stored(&grown("aaaabbc", ClusterVersion::NEWEST)), [16, 16, 16, 16, 32, 32, 64]);
}

/// Each member computes them, whatever its release.
#[test]
fn the_rings_of_the_oldest_cluster_version_never_change() {
    let layout = grown("abcabcabd", ClusterVersion::OLDEST);
    let claimants = (0..64).filter_map(|at| layout.ring.claimant(PartitionId(at)));
    assert_eq!(
        claimants.map(|node| layout.name_of(node)).collect::<String>(),
        "6752712702438067267385120048833440881687676553401451134602653512"
    );
}

/// All members store and send the layouts of a move, so a large one slows down the founding of a large cluster.
#[test]
fn a_layout_stays_small_while_many_members_join_at_once() {
    let mut layout = founded("a", 128);
    for number in 1..40 {
        let changed = change::apply(&layout, &add_member(number, "a")).expect("it is valid");
        layout = changed.expect("it is a change");
    }
    assert_eq!(layout.senders(PartitionId(0)).count(), 40);

    let moving_bytes = codec::encode(&layout).len();
    let resting_bytes = codec::encode(&Layout { moving: None, ..layout }).len();
    assert!(moving_bytes < 4 * resting_bytes, "{moving_bytes} bytes, and {resting_bytes} at rest");
}
