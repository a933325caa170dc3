//! What members store when they are in zones, under each cluster version.

use kv_core::cluster::change;
use kv_core::model::id::{ClusterId, Epoch, Incarnation, NodeId, PartitionId};
use kv_core::model::message::cluster::ClusterCommand;
use kv_core::model::release::{ClusterVersion, Release};
use kv_core::model::ring::Placement;
use kv_core::model::ring::layout::{Layout, Member};
use kv_core::model::ring::moves::{MovePhase, PhaseId};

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

    Some(if let Some(sender) = moving.partitions().find_map(|(_, moving)| moving.senders.first()) {
        ClusterCommand::PartitionsSent { sender: *sender, phases }
    } else if !phases.is_empty() {
        ClusterCommand::BeginPhase { next: MovePhase::Joint, ending: phases }
    } else {
        let node =
            layout.staying().find(|node| !moving.done.contains(node)).expect("one is not done");
        ClusterCommand::MoveDone { node, since: moving.since }
    })
}

/// A cluster that has grown member by member. Each letter is the zone of one, and their names are 0, 1 and so on.
fn grown(zones: &str, version: ClusterVersion) -> Layout {
    let member = |at: usize| Member {
        name: at.to_string(),
        incarnation: Incarnation(1),
        address: String::new(),
        since: Epoch(1),
        leaving: false,
        placement: Placement { weight: 1, zone: zones[at..=at].into() },
        release: Release::default(),
    };
    let founded = change::found(ClusterId(1), NodeId::of_name("0"), member(0), 64, 3, 1);
    (1..zones.len()).fold(Layout { version, ..founded }, |layout, at| {
        let Member { name, incarnation, address, placement, release, .. } = member(at);
        after(
            &layout,
            &ClusterCommand::AddMember { name, incarnation, address, placement, release },
        )
    })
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
