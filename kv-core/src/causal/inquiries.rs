//! Chooses which replicas this one asks for the writes that it lacks.
//!
//! A replica asks by reporting what it has, and [gets the rest in return](super::broadcast). In each tick, it asks the
//! next replica in turn. That finds any write in the end, but in a shard of 50 replicas, one turn takes many seconds.
//!
//! So a replica that knows of a write which it lacks also asks a *holder*, a replica that is known to have the write.
//! It learns of such a write in three ways:
//!
//! | the write is named by | its holder is |
//! | --- | --- |
//! | the context of a waiting request | its author |
//! | the context of a held write | its author, or else the author of the held write |
//! | the report of another replica | that replica |
//!
//! If no holder is in reach, the replica asks several others in each tick.

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use super::state::Claims;
use super::{Env, author_of, send};
use crate::model::causality::{Actor, CausalDot, Vector, Version};
use crate::model::id::NodeId;
use crate::model::message::causal::CausalMessage;

/// The most holders to ask in one tick. Each of them sends all that this replica lacks, so more would fill its links.
const HOLDERS_PER_TICK: usize = 3;

/// A replica that has no holder to ask goes through all others within this many ticks.
const TICKS_PER_SEARCH: usize = 4;

/// What a replica knows about the writes that it lacks, and whom it has asked last.
#[derive(Clone, Debug, Default)]
pub(super) struct Inquiries {
    /// The writes that requests have waited for since the last tick.
    awaited: Vector,

    /// The reports since the last tick that have named a write which this replica lacked.
    reports: BTreeMap<NodeId, Vector>,

    /// The holders, and the other replicas, each take turns.
    last_holder: Option<NodeId>,
    last_in_turn: Option<NodeId>,
}

/// Where the writes that a replica lacks can be found.
#[derive(Default)]
struct Leads {
    holders: BTreeSet<NodeId>,
    /// Whether some write has no known holder in reach.
    must_search: bool,
}

impl Inquiries {
    /// Notes that a request waits until this replica has these writes.
    pub(super) fn note_awaited(&mut self, writes: &Vector) {
        self.awaited.merge(writes);
    }

    /// Notes the writes that another replica has. Returns whether this one lacks any of them.
    pub(super) fn note_report(&mut self, claims: &Claims, from: NodeId, writes: &Vector) -> bool {
        let lacks_any = lacked(claims, writes).next().is_some();
        if lacks_any {
            // The write may be on its way here, so the tick looks again before it asks.
            self.reports.insert(from, writes.clone());
        }
        lacks_any
    }

    /// Asks other replicas for what this one lacks. `first_held` has the first held write of each actor.
    pub(super) fn ask<'a>(
        &mut self,
        env: &mut Env<'_>,
        claims: &Claims,
        first_held: impl Iterator<Item = &'a Version>,
    ) {
        let Some(me) = claims.actor() else { return };
        let mut peers = claims.shard_peers(env);
        peers.sort_unstable();

        let Leads { holders, must_search } = self.take_leads(env, claims, &peers, first_held);
        let holders = Vec::from_iter(holders);
        let count_in_turn = if must_search { peers.len().div_ceil(TICKS_PER_SEARCH) } else { 1 };

        let mut asked = BTreeSet::new();
        asked.extend(take_turns(&holders, &mut self.last_holder, claims.me(), HOLDERS_PER_TICK));
        asked.extend(take_turns(&peers, &mut self.last_in_turn, claims.me(), count_in_turn));
        for peer in asked {
            let have = CausalMessage::Have(me.generation, Box::new(claims.state().seen.clone()));
            send(env.out, peer, claims.state_at(), have);
        }
    }

    /// Works out which of the reachable `peers` have writes that this replica still lacks, and forgets the notes.
    fn take_leads<'a>(
        &mut self,
        env: &Env<'_>,
        claims: &Claims,
        peers: &[NodeId],
        first_held: impl Iterator<Item = &'a Version>,
    ) -> Leads {
        let author_in_reach =
            |actor: Actor| author_of(env, actor).filter(|node| peers.contains(node));
        let mut leads = Leads::default();

        for dot in lacked(claims, &core::mem::take(&mut self.awaited)) {
            leads.add(author_in_reach(dot.actor));
        }

        for held in first_held {
            // An author has all that its write depends on.
            let writer = author_in_reach(held.dot.actor);
            let previous = CausalDot { counter: held.dot.counter - 1, ..held.dot };
            if !claims.shard_writes().covers(previous) {
                leads.add(writer);
            }
            let causes = lacked(claims, &held.context.writes);
            for cause in causes.filter(|cause| cause.actor != held.dot.actor) {
                leads.add(author_in_reach(cause.actor).or(writer));
            }
        }

        for (reporter, writes) in core::mem::take(&mut self.reports) {
            if peers.contains(&reporter) && lacked(claims, &writes).next().is_some() {
                leads.add(Some(reporter));
            }
        }
        leads
    }
}

impl Leads {
    /// Adds the holder of a lacked write, or notes that it has none.
    fn add(&mut self, holder: Option<NodeId>) {
        self.holders.extend(holder);
        self.must_search |= holder.is_none();
    }
}

/// The latest writes in a set that this replica lacks, and can ask for. Those of other shards never come here, and
/// those of earlier generations come with a copy.
fn lacked<'a>(claims: &'a Claims, writes: &'a Vector) -> impl Iterator<Item = CausalDot> + 'a {
    writes.latest().filter(|dot| {
        let is_of_this_shard =
            dot.actor.generation == claims.state().generation && dot.actor.span == claims.span();
        is_of_this_shard && !claims.shard_writes().covers(*dot)
    })
}

/// Up to `count` of the sorted `nodes`, beginning after the `last` one that was taken.
///
/// The first turn begins after `me`. If all replicas began with the same node, they would all ask the same one at the
/// same time, and a write would not spread until its author's turn came.
fn take_turns(
    nodes: &[NodeId],
    last: &mut Option<NodeId>,
    me: NodeId,
    count: usize,
) -> Vec<NodeId> {
    let (earlier, later) =
        nodes.split_at(nodes.partition_point(|node| *node <= last.unwrap_or(me)));
    let taken: Vec<NodeId> = later.iter().chain(earlier).take(count).copied().collect();
    *last = taken.last().copied().or(*last);
    taken
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn turns_begin_after_this_node_and_leave_nobody_out() {
        let nodes = [1, 2, 4, 5, 6].map(NodeId);
        let mut last = None;
        let mut take = |nodes: &[NodeId], count| take_turns(nodes, &mut last, NodeId(3), count);
        assert_eq!(take(&nodes, 2), [4, 5].map(NodeId));
        assert_eq!(take(&[], 2), []);
        assert_eq!(take(&nodes, 2), [6, 1].map(NodeId));
        assert_eq!(take(&nodes, 9), [2, 4, 5, 6, 1].map(NodeId));
    }
}
