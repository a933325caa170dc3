//! Builds the report that a node contributes to the [health](crate::cluster::health) of its cluster.
//!
//! The report says what is wrong with the node, its links and its replicas, and names members instead of giving their
//! ids. [`MemberReport`] explains each field. What only a server can measure, such as free space, is left to the shell.

use alloc::collections::BTreeSet;
use alloc::format;

use super::readiness::is_behind;
use super::{Node, PeerView};
use crate::cluster::claims_place;
use crate::cluster::health::{Disagreement, GroupReport, MemberReport};
use crate::model::id::{GroupId, Replica, ShardId};
use crate::model::ring::layout::Layout;
use crate::model::settings::Setting;
use crate::model::time::{Micros, Mono};
use crate::raft::{Group, GroupView};

/// The least lag of a follower that is reported, in entries. A follower that lacks fewer is usually about to get them.
const REPORTED_LAG_MIN: u64 = 32;

/// A link is reported as slow if a round trip takes more than the request timeout divided by this number.
const SLOW_LINK_DIVISOR: u64 = 4;

/// The report of a node that is a member of `layout`.
pub(super) fn member(node: &Node, layout: &Layout, now: Mono) -> MemberReport {
    let Node { cluster, peers, groups, keyspaces, watchdog, .. } = node;
    let view = node.view(now);
    let name = |peer: &PeerView| layout.name_of(peer.node);
    // A peer without a direct link may still be reached by a *detour* through other members.
    let detour = |peer: &PeerView| {
        let between = peer.detour.iter().map(|node| layout.name_of(*node));
        (name(peer), between.collect())
    };
    let silence = |peer: &PeerView| (name(peer), peer.silent.map_or(0, Micros::as_millis));

    // A *disagreement* is a Raft replica that differs from the others of its group. It is left out if it stems from a
    // log that an earlier incarnation of this node has left behind, because that says nothing about this member.
    let is_own = |id: GroupId| !groups.get(id).is_some_and(Group::has_inherited_conflict);
    let disagreements =
        view.disagreements.iter().filter(|(id, _)| is_own(**id)).map(|(group, &agreement)| {
            Disagreement { shard: ShardId::of_group(*group).map(|shard| shard.0), agreement }
        });
    // The view lists the same groups in the same order, so each replica is paired with its own view.
    let is_voter = |group: &Group| group.membership().is_voter(group.me());
    let voting = groups.iter().zip(&view.groups).filter(|(replica, _)| is_voter(replica));

    // A replica of `causal` also lags while it has not reported progress in copying its shard.
    let is_copying = layout.causal.shard_of(view.node).is_some()
        && !layout.causal.is_settled()
        && !layout.causal.progress.contains_key(&view.node);
    let lags_in_causal =
        is_copying || keyspaces.causal.is_behind(layout, |node| peers.gossip().is_trusted(node));

    // A member that has lost its data folder is *unadmitted*: it has linked again from the member's address, but is in
    // no cluster until it is admitted again.
    let linked = cluster.linked().values().filter(|peer| layout.members.contains_key(&peer.node));
    let unadmitted = linked.filter(|peer| peer.cluster.is_none() && claims_place(layout, peer));
    let in_other_clusters =
        cluster.linked().values().filter(|peer| node.inspect().is_in_other_cluster(peer));

    let timeout = view.settings.span(Setting::RequestTimeoutMs);
    let slow_links = peers.round_trips().filter(|(_, took)| timeout.0 < SLOW_LINK_DIVISOR * took.0);
    let listed = layout.members.get(&view.node);

    MemberReport {
        name: view.name.clone(),
        epoch: layout.epoch.0,
        placement_changed: listed
            .is_some_and(|member| member.placement != cluster.hello().placement),
        just_started: now < node.started + Micros::from_millis(MemberReport::RESTART_MS),
        stopping: watchdog.is_stopping() || node.halted.is_some(),
        refuses_keys: !node.requests.users().status().is_recent,
        disk_hangs: watchdog.is_stalled(),
        disk_full: watchdog.is_full(),
        lacks_files: node.store.lacks_files(),
        impaired: peers.performance().still_does_worse(now),
        settings_digest: format!("{:016x}", view.choices.digest()),
        damaged_ranges: view.storage.suspects.len() as u64,
        clock_error_ms: view.clock_error_ms,
        unlinked: view.peers.iter().filter(|peer| !peer.linked).map(name).collect(),
        detours: view.peers.iter().filter(|peer| !peer.detour.is_empty()).map(detour).collect(),
        suspected: view.peers.iter().filter(|peer| !peer.alive).map(silence).collect(),
        slow_links: slow_links.map(|(to, took)| (layout.name_of(to), took.as_millis())).collect(),
        groups: voting
            .map(|(replica, view)| group_report(view, layout, is_behind(replica, groups, peers)))
            .collect(),
        disagreements: disagreements.collect(),
        missed_writes: view.repairs.missed_writes(),
        causal_lag: lags_in_causal.then_some(view.causal_lag),
        namesakes: cluster.namesakes(now),
        unadmitted: unadmitted.map(|peer| peer.name.clone()).collect(),
        in_other_clusters: in_other_clusters.map(|peer| peer.name.clone()).collect(),
        older_cluster: cluster.older_cluster(),
        strays: node
            .folder_checks
            .strays(layout)
            .map(|peer| crate::primitives::text::line(&peer.name))
            .collect(),
        refilling: node.is_refilling,
        lossy_links: peers
            .performance()
            .lossy_links(now)
            .map(|peer| layout.name_of(peer))
            .collect(),
        ..MemberReport::default()
    }
}

/// The report on one Raft group in which this node votes.
fn group_report(view: &GroupView, layout: &Layout, is_behind: bool) -> GroupReport {
    // While a node's new incarnation replaces its former one as a voter, both have the same name. The former one is
    // marked, so that the running node is not counted as two votes.
    let name = |replica: &Replica| {
        let is_replaced = view
            .membership
            .voters
            .iter()
            .any(|voter| voter.node == replica.node && voter != replica);
        if is_replaced {
            format!("{} (former)", layout.name_of(replica.node))
        } else {
            layout.name_of(replica.node)
        }
    };
    let names = |replicas: &BTreeSet<Replica>| replicas.iter().map(name).collect();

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
            .filter(|(_, lag)| REPORTED_LAG_MIN <= *lag)
            .collect(),
        outgoing: names(&view.membership.outgoing),
        lag: is_behind.then(|| view.leader_commit.0.saturating_sub(view.applied.0)),
    }
}
