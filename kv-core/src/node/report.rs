//! Builds the report that a node contributes to the [health](crate::health) of its cluster.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use super::{BadClaim, Node, claims_place};
use crate::collections::Set;
use crate::health::{Disagreement, GroupReport, MemberReport};
use crate::model::id::{Replica, ShardId};
use crate::model::message::Hello;
use crate::model::ring::layout::Layout;
use crate::model::time::{Micros, Mono};
use crate::raft::Group;

/// Fewer entries than these are usually just under way.
const LAG_MIN: u64 = 32;

#[cfg_attr(all(doc, not(internals)), doc(hidden))]
impl Node {
    /// The node's view of itself and of its links, without vitals. `None` unless it is a member.
    #[must_use]
    pub fn report(&self, now: Mono) -> Option<MemberReport> {
        let (layout, view) = (self.cluster.membership()?, self.view(now));
        let names =
            |replicas: &Set<Replica>| replicas.iter().map(|it| layout.name_of(it.node)).collect();
        let votes = |group: &Group| group.membership().is_voter(group.me());
        let groups = self.groups.iter().zip(&view.groups).filter(|(group, _)| votes(group));
        let groups = groups.map(|(group, view)| GroupReport {
            shard: ShardId::of_group(view.group).map(|shard| shard.0),
            term: view.term.0,
            leader: view.leader.map(|leader| layout.name_of(leader.node)),
            voters: names(&view.membership.voters),
            follower_lags: view
                .peers
                .iter()
                .map(|peer| {
                    (
                        layout.name_of(peer.replica.node),
                        view.commit.0.saturating_sub(peer.matched.0),
                    )
                })
                .filter(|(_, lag)| LAG_MIN <= *lag)
                .collect(),
            outgoing: names(&view.membership.outgoing),
            lag: self.is_behind(group).then(|| view.leader_commit.0.saturating_sub(view.applied.0)),
        });
        let suspected = view.peers.iter().filter(|peer| !peer.alive);
        let node = view.node;
        let is_copying = layout.causal.shard_of(node).is_some()
            && !layout.causal.is_settled()
            && !layout.causal.progress.contains_key(&node);
        let lags = is_copying || self.causal.is_behind(layout, |node| self.gossip.is_trusted(node));
        Some(MemberReport {
            name: view.name.clone(),
            settings_digest: format!("{:016x}", view.choices.digest()),
            stopping: self.released_by.is_some() || self.halted.is_some(),
            disk_hangs: self.stalled,
            disk_full: self.full,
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
            groups: groups.collect(),
            disagreements: view
                .disagreements
                .iter()
                .map(|(group, &agreement)| Disagreement {
                    shard: ShardId::of_group(*group).map(|shard| shard.0),
                    agreement,
                })
                .collect(),
            causal_lag: lags.then_some(view.causal_lag),
            missed_writes: view.repairs.missed_writes(),
            outdated: None,
            namesakes: self.cluster.namesakes(now),
            unadmitted: self.unadmitted(layout),
            vitals: None,
        })
    }

    fn unadmitted(&self, layout: &Layout) -> Vec<String> {
        let new = self.cluster.linked().values().filter(|peer| peer.cluster.is_none());
        new.filter(|peer| claims_place(layout, peer)).map(|peer| peer.name.clone()).collect()
    }

    /// Whether a peer may have a link. If it [claims the place](claims_place) of a member, the shell first dials the
    /// address that it states, and passes the node that it has `found` there.
    pub fn check_claim(
        &mut self,
        now: Mono,
        peer: &Hello,
        found: Option<Replica>,
    ) -> Result<(), BadClaim> {
        self.cluster.check_claim(now, peer, found)
    }

    /// Tells the node that a member has refused it as [`BadClaim::Unproven`]. It says so, and founds no cluster.
    pub fn note_unreached(&mut self) {
        self.cluster.note_unreached();
    }

    /// Tells the node that the shell has refused a link, because another machine with the same name still answers. The
    /// node reports that, and does not let the peer take the place of that member.
    pub fn note_namesake(&mut self, now: Mono, peer: &Hello) {
        self.cluster.note_namesake(now, peer);
    }

    /// Whether the node was refused because a member has its name. The shell should then end the process.
    #[must_use]
    pub fn is_namesake(&self) -> bool {
        self.cluster.is_namesake()
    }
}
