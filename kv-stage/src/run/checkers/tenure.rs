//! Checks that a Raft leader which still reaches a majority stays in office (Ongaro 2014, section 9.6).
//!
//! Without the rule of pre-vote, a node that is cut off from the leader starts an election, and its higher term
//! forces the leader to step down. The web page lets its reader switch that rule off. [`Tenure::follow`] looks at the
//! simulated cluster after each frame, and reports such a needless change.

use std::collections::BTreeSet;

use kv_core::model::id::{Replica, Term};
use kv_core::model::time::{Micros, Mono};
use kv_core::raft::RaftRole;

use crate::claim::Violation;
use crate::run::cluster::Cluster;

/// How long a leader must have had its majority. Before that, its followers may not have heard from it yet.
const SETTLING_TIME: Micros = Micros::from_millis(500);

/// Follows the leader for as long as it reaches a majority.
#[derive(Clone, Default)]
pub(super) struct Tenure {
    incumbent: Option<Incumbent>,
}

/// A leader that reaches a majority.
#[derive(Clone, Copy)]
struct Incumbent {
    leader: u16,
    term: Term,
    /// Since when the leader has reached its majority.
    since: Mono,
}

impl Tenure {
    /// Returns the evidence if the leader has just been deposed without need.
    pub(super) fn follow(&mut self, cluster: &Cluster) -> Option<Violation> {
        let incumbent = self.incumbent.filter(|incumbent| has_majority(cluster, incumbent.leader));
        let Some(Incumbent { leader, term, since }) = incumbent else {
            self.incumbent = find_incumbent(cluster);
            return None;
        };
        if cluster.group_view(leader)?.role == RaftRole::Leader {
            return None;
        }
        self.incumbent = None;

        // The leader has stepped down despite its majority. Look for a candidate that is cut off from it.
        // A node has stood for election if it has voted for itself in a later term.
        let is_candidate_in_later_term = |node: &u16| {
            let view = cluster.group_view(*node);
            view.is_some_and(|view| view.term > term && view.vote == Some(view.me))
        };
        let rival = cluster
            .awake()
            .filter(is_candidate_in_later_term)
            .find(|node| !are_linked(cluster, leader, *node))?;

        let had_majority_long_enough = since + SETTLING_TIME <= cluster.world.now();
        if had_majority_long_enough { Some(Violation::Deposed { rival, leader }) } else { None }
    }
}

fn find_incumbent(cluster: &Cluster) -> Option<Incumbent> {
    let leader = cluster.leader()?;
    if !has_majority(cluster, leader) {
        return None;
    }

    let term = cluster.group_view(leader)?.term;
    Some(Incumbent { leader, term, since: cluster.world.now() })
}

/// Whether most voters run, and get the messages of this node reliably and in time. While the voters change, that must
/// hold for both the old and the new ones.
fn has_majority(cluster: &Cluster, node: u16) -> bool {
    if !cluster.is_awake(node) {
        return false;
    }
    let Some(view) = cluster.group_view(node) else { return false };

    let reaches_most = |voters: &BTreeSet<Replica>| {
        let nodes = voters.iter().filter_map(|voter| cluster.world.index_of(voter.node));
        let reached =
            nodes.filter(|voter| cluster.is_awake(*voter) && are_linked(cluster, node, *voter));
        // The set of outgoing voters is empty unless the voters are changing.
        voters.is_empty() || 2 * reached.count() > voters.len()
    };

    let network = cluster.world.network();
    let round_trip_us = 2 * network.latency_max.0;
    let is_reliable = network.loss.numerator == 0 && round_trip_us < SETTLING_TIME.0;
    is_reliable && reaches_most(&view.membership.voters) && reaches_most(&view.membership.outgoing)
}

fn are_linked(cluster: &Cluster, a: u16, b: u16) -> bool {
    a == b || !(cluster.world.is_cut(a, b) || cluster.world.is_cut(b, a))
}
