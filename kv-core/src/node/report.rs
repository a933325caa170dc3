//! Builds the report that a node contributes to the [health](crate::health) of its cluster.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use super::NodeView;
use crate::cluster::{Cluster, claims_place};
use crate::collections::Set;
use crate::health::{Disagreement, GroupReport, MemberReport};
use crate::model::id::{Replica, ShardId};
use crate::model::ring::layout::Layout;
use crate::model::time::Micros;
use crate::raft::GroupView;

/// Fewer entries than these are usually just under way.
const LAG_MIN: u64 = 32;

/// The part of the report that follows from the view of the node.
pub(super) fn member(view: &NodeView, layout: &Layout) -> MemberReport {
    let suspected = view.peers.iter().filter(|peer| !peer.alive);
    MemberReport {
        name: view.name.clone(),
        settings_digest: format!("{:016x}", view.choices.digest()),
        damaged_ranges: view.storage.suspects.len() as u64,
        clock_error_ms: view.clock_error_ms,
        unlinked: view
            .peers
            .iter()
            .filter(|peer| !peer.linked)
            .map(|peer| layout.name_of(peer.node))
            .collect(),
        suspected: suspected
            .map(|peer| (layout.name_of(peer.node), peer.silent.map_or(0, Micros::as_millis)))
            .collect(),
        disagreements: view
            .disagreements
            .iter()
            .map(|(group, &agreement)| Disagreement {
                shard: ShardId::of_group(*group).map(|shard| shard.0),
                agreement,
            })
            .collect(),
        missed_writes: view.repairs.missed_writes(),
        ..MemberReport::default()
    }
}

pub(super) fn group(view: &GroupView, layout: &Layout, is_behind: bool) -> GroupReport {
    let names =
        |replicas: &Set<Replica>| replicas.iter().map(|it| layout.name_of(it.node)).collect();
    GroupReport {
        shard: ShardId::of_group(view.group).map(|shard| shard.0),
        term: view.term.0,
        leader: view.leader.map(|leader| layout.name_of(leader.node)),
        voters: names(&view.membership.voters),
        follower_lags: view
            .peers
            .iter()
            .map(|peer| {
                (layout.name_of(peer.replica.node), view.commit.0.saturating_sub(peer.matched.0))
            })
            .filter(|(_, lag)| LAG_MIN <= *lag)
            .collect(),
        outgoing: names(&view.membership.outgoing),
        lag: is_behind.then(|| view.leader_commit.0.saturating_sub(view.applied.0)),
    }
}

/// The linked nodes without a cluster that claim the place of a member.
pub(super) fn unadmitted(cluster: &Cluster, layout: &Layout) -> Vec<String> {
    let new = cluster.linked().values().filter(|peer| peer.cluster.is_none());
    new.filter(|peer| claims_place(layout, peer)).map(|peer| peer.name.clone()).collect()
}
