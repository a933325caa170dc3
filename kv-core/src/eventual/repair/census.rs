//! The census: an owner asks all members whether it has seen certain writes, so that it can remove their tombstones.
//!
//! A *tombstone* records a delete, and names the writes that it has removed. It can go once the clock of its partition
//! *covers* those writes, which means that this node has seen them. Usually, the coordinator of a write adds it to its
//! own clock, and the other owners learn that clock in anti-entropy. But nobody does this for a coordinator whose disk
//! is lost, or for a [provisional](crate::eventual::replica::dot_counters) actor. Such writes stay *uncovered*, so
//! their tombstones would stay forever, and so would their writers' entries in version vectors.
//!
//! So an owner that has waited in vain asks every member what it holds of the partition. If each owner holds the same
//! values as this node, and no other member holds anything, then no write is left that this node has not seen. Its
//! clock may then cover the writes that it was waiting for, because those were made before it asked.
//!
//! A census needs all members, and no partition may be moving. If it fails, nothing changes, and a later one tries
//! again. [`Census`] is the side that asks, and [`answer`] the side that is asked.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use crate::eventual::Env;
use crate::eventual::replica::Replica;
use crate::model::id::{Epoch, LogPosition, NodeId, PartitionId};
use crate::model::message::CorrelationId;
use crate::model::message::eventual::anti_entropy::{AntiEntropy, Root, Uncovered};
use crate::model::version::Clock;

/// The schedule of the censuses of one node, and the one in progress.
#[derive(Clone, Debug, Default)]
pub(super) struct Census {
    /// The writes that were uncovered when the wait began. Ordinary comparisons cover most of them in time.
    uncovered: BTreeMap<PartitionId, Clock>,
    /// The rounds of anti-entropy since the wait began.
    rounds_waited: usize,
    /// The census that waits for answers, if any. A new census replaces it, so a lost answer blocks nothing.
    open: Option<OpenCensus>,
}

/// A census that waits for answers.
#[derive(Clone, Debug)]
struct OpenCensus {
    correlation: CorrelationId,
    /// The number of the layout under which this node asked. Another layout makes the answers void.
    epoch: Epoch,
    /// How often this node had lost objects when it asked. A further loss makes the answers void.
    loss_count: u64,
    /// The members that have not answered.
    unanswered: BTreeSet<NodeId>,
    /// The writes that each partition's clock may cover, according to the answers so far. Answers only reduce this.
    coverable: BTreeMap<PartitionId, Clock>,
}

impl Census {
    /// Counts a round of anti-entropy, and begins a census if writes have been uncovered for too long.
    pub(super) fn on_round(&mut self, env: &mut Env<'_>, replica: &mut Replica) {
        self.uncovered
            .retain(|partition, writes| !replica.stored_clock_includes(*partition, writes));
        if self.uncovered.is_empty() {
            // Begin a new wait, for the writes that the replica has found uncovered since the previous one began.
            self.uncovered = replica.take_uncovered();
            self.rounds_waited = 0;
            return;
        }

        // Each round compares with one member. So after this many rounds, ordinary comparisons have had their chance.
        self.rounds_waited += 1;
        if self.rounds_waited > env.layout.members.len() && is_possible(env, replica.id()) {
            self.begin(env, replica);
        }
    }

    /// Asks all other members about the writes that are still uncovered.
    fn begin(&mut self, env: &mut Env<'_>, replica: &mut Replica) {
        // A false context from a client can name this node's write 9, although it has made only 5. If a clock covered
        // 9, the writes 6 to 9 would count as deleted as soon as they are made. So this node takes its own future
        // writes out, and each member that answers does the same with its own.
        let mut coverable = core::mem::take(&mut self.uncovered);
        for (partition, writes) in &mut coverable {
            replica.limit_to_used_counters(*partition, writes);
        }

        let mut unanswered: BTreeSet<NodeId> = env.layout.members.keys().copied().collect();
        unanswered.remove(&replica.id());

        let correlation = replica.new_correlation();
        let epoch = env.layout.epoch;
        let partitions: Vec<Uncovered> = coverable
            .iter()
            .map(|(partition, writes)| Uncovered { partition: *partition, writes: writes.clone() })
            .collect();
        for &member in &unanswered {
            let partitions = partitions.clone();
            let request = AntiEntropy::Census { correlation, epoch, partitions };
            replica.traffic.send(env, member, None, LogPosition::START, request);
        }

        let loss_count = replica.loss_count();
        self.open = Some(OpenCensus { correlation, epoch, loss_count, unanswered, coverable });

        // In a cluster of one node, there is no answer to wait for.
        self.finish_if_complete(env, replica);
    }

    /// Handles a member's answer: the Merkle roots of the partitions that it owns or holds nothing of. A partition
    /// stays in the census only if the answer shows that the member has no write there that this node lacks.
    pub(super) fn on_holdings(
        &mut self,
        env: &mut Env<'_>,
        replica: &mut Replica,
        from: NodeId,
        correlation: CorrelationId,
        roots: Vec<Root>,
    ) {
        let Some(census) = &mut self.open else { return };
        let is_for_earlier_census = census.correlation != correlation;
        if is_for_earlier_census {
            return;
        }
        let is_first_answer = census.unanswered.remove(&from);
        if !is_first_answer {
            return;
        }

        // A partition that the answer leaves out does not get into `still_coverable`, and so drops out of the census.
        let mut still_coverable = BTreeMap::new();
        for root in roots {
            let Some(mut writes) = census.coverable.remove(&root.partition) else { continue };
            // A tree that is being built again may have lost writes, so the partition waits for the next census.
            let Some(tree) = replica.trees().get(root.partition) else { continue };
            // Equal roots mean equal values. A member that is no owner lists only the partitions it holds nothing of.
            let is_owner = env.layout.owners(root.partition).contains(&from);
            let has_other_values = is_owner && tree.root() != root.hash;
            if has_other_values {
                continue;
            }

            // The member returns the writes that were asked about, without those that it has yet to make.
            writes.intersect(&root.seen);
            still_coverable.insert(root.partition, writes);
        }
        census.coverable = still_coverable;

        self.finish_if_complete(env, replica);
    }

    /// Once all members have answered, adds the writes that remain to the partition clocks.
    fn finish_if_complete(&mut self, env: &mut Env<'_>, replica: &mut Replica) {
        let Some(census) = self.open.take_if(|census| census.unanswered.is_empty()) else { return };
        let are_answers_void =
            census.epoch != env.layout.epoch || census.loss_count != replica.loss_count();
        if are_answers_void {
            return;
        }

        for (partition, writes) in census.coverable {
            let is_owner = env.layout.owners(partition).contains(&replica.id());
            if is_owner && replica.trees().get(partition).is_some() {
                replica.add_to_stored_clock(env, partition, &writes);
            }
        }
    }
}

/// Answers the census of another member. Leaves out each partition of which this node holds objects without owning it,
/// because those may be writes that the owners lack.
pub(super) fn answer(
    env: &mut Env<'_>,
    replica: &mut Replica,
    from: NodeId,
    correlation: CorrelationId,
    partitions: Vec<Uncovered>,
) {
    let mut roots = Vec::new();
    for Uncovered { partition, mut writes } in partitions {
        // A partition has no tree while that is being built, so this node cannot say what it holds there.
        let Some(tree) = replica.trees().get(partition) else { continue };
        let is_owner = env.layout.owners(partition).contains(&replica.id());
        if is_owner || tree.is_empty() {
            replica.limit_to_used_counters(partition, &mut writes);
            roots.push(Root { partition, hash: tree.root(), seen: writes });
        }
    }

    // The answer says which dot counters this node has used. A crash must not undo that, so the log is synced first.
    let after = env.store.end();
    replica.traffic.send(env, from, None, after, AntiEntropy::Holdings { correlation, roots });
}

/// Whether a census can succeed: all members can be reached, and no partition is moving.
fn is_possible(env: &Env<'_>, me: NodeId) -> bool {
    let is_reachable = |member: &NodeId| *member == me || env.peers.reachable().contains(member);
    env.layout.moving.is_none() && env.layout.members.keys().all(is_reachable)
}
