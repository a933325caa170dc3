//! Checks that a server which is cut off cannot depose a leader that still has its majority (Ongaro 2014, section 9.6).

use std::collections::BTreeSet;

use kv_core::model::id::{Replica, Term};
use kv_core::model::time::{Micros, Mono};
use kv_core::raft::RaftRole;

use crate::claim::Violation;
use crate::run::cluster::Cluster;

/// How long a leader must have had its majority. Before that, its followers may not have heard from it yet.
const SETTLING: Micros = Micros::from_millis(500);

/// The leader that reaches a majority, its term, and since when it does.
#[derive(Clone, Default)]
pub(super) struct Tenure(Option<(u16, Term, Mono)>);

impl Tenure {
    /// Returns the evidence if the leader has just been deposed without need.
    pub(super) fn follow(&mut self, cluster: &Cluster) -> Option<Violation> {
        let now = cluster.world.now();
        let Some((leader, term, since)) = self.0.filter(|it| has_majority(cluster, it.0)) else {
            let leader = cluster.leader().filter(|it| has_majority(cluster, *it));
            self.0 = leader.and_then(|it| Some((it, cluster.group(it)?.term, now)));
            return None;
        };
        let view = cluster.group(leader)?;
        if view.role == RaftRole::Leader {
            return None;
        }
        self.0 = None;
        let has_stood = |node: &u16| {
            let group = cluster.group(*node);
            group.is_some_and(|it| it.term > term && it.vote == Some(it.me))
        };
        let rival =
            cluster.awake().filter(has_stood).find(|it| !are_linked(cluster, leader, *it))?;
        (since + SETTLING <= now).then_some(Violation::Deposed { rival, leader })
    }
}

/// Whether most voters, old and new, run and get the messages of this node reliably and in time.
fn has_majority(cluster: &Cluster, node: u16) -> bool {
    let Some(view) = cluster.group(node).filter(|_| cluster.is_awake(node)) else { return false };
    let reaches_most = |voters: &BTreeSet<Replica>| {
        let nodes = voters.iter().filter_map(|voter| cluster.world.index_of(voter.node));
        let reached = nodes.filter(|it| cluster.is_awake(*it) && are_linked(cluster, node, *it));
        voters.is_empty() || 2 * reached.count() > voters.len()
    };
    let network = cluster.world.network();
    network.loss.numerator == 0
        && 2 * network.latency_max.0 < SETTLING.0
        && reaches_most(&view.membership.voters)
        && reaches_most(&view.membership.outgoing)
}

fn are_linked(cluster: &Cluster, a: u16, b: u16) -> bool {
    a == b || !(cluster.world.is_cut(a, b) || cluster.world.is_cut(b, a))
}
