//! The bookkeeping of one read: which owners are asked, what they have answered, and whether that is enough.
//!
//! The *readers* are the owners whose answers count. [`Readers`] chooses them, sends the requests and keeps the
//! answers, and `read.rs` decides what happens next. R is the read quorum and W the write quorum. Usually, R readers
//! must answer. There are four special cases:
//!
//! - In a sloppy quorum, *stand-ins* count for owners that are down. The argument `owner_reads` says how many answers
//!   must still come from owners.
//! - A busy coordinator keeps some readers *spare*, and asks them only if an answer is late.
//! - A put without a context first reads, to learn which values it replaces. If W < R, that read is *cut short* after a
//!   while: W answers are then enough.
//! - At the end of a partition's move, both its old and its new owners count. A quorum of these *other owners* must
//!   then answer, too.
//!
//! If some answers are stale, the read may have to repair those replicas before it answers. A [`BlockingRepair`] then
//! counts the replicas that hold the merged result.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use super::plan::Plan;
use super::stand_ins::{Quorum, StandIns};
use crate::eventual::Env;
use crate::eventual::merge_copies::ReplicaCopy;
use crate::model::error::Unavailable;
use crate::model::id::{LogPosition, NodeId};
use crate::model::message::CorrelationId;
use crate::model::message::eventual::EventualMessage;
use crate::model::request::eventual::Receipt;
use crate::model::ring::quorums::Need;
use crate::model::time::Mono;
use crate::model::version::{Clock, Object};
use crate::primitives::pairs::Pairs;

/// The nodes that one read asks, and their answers.
#[derive(Clone, Debug, Default)]
pub(super) struct Readers {
    me: NodeId,
    /// The readers, their stand-ins, and how many of them must answer.
    quorum: Quorum,

    /// The second set of owners, while both the old and the new ones count.
    other_owners: Option<Quorum>,

    /// When all readers but the spare ones were asked.
    asked_at: Mono,
    spare: Spare,
    answers: Pairs<NodeId, ReplicaCopy>,
}

/// The readers that a [hedged](super::hedging) read does not ask at first.
#[derive(Clone, Debug, Default)]
pub(super) enum Spare {
    /// All readers are asked at once.
    #[default]
    None,
    /// The `nodes` are asked if the read still waits at `until`.
    Waiting { nodes: Vec<NodeId>, until: Mono },
    /// The `nodes` were spare, and have been asked since.
    Asked { nodes: Vec<NodeId>, at: Mono },
}

/// A quorum that is not met: how many nodes count for it, and how many must.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Shortfall {
    pub(super) count: u64,
    pub(super) need: u64,
}

impl Shortfall {
    /// `None` if `count` is enough.
    fn of(count: u64, need: u64) -> Option<Self> {
        if count < need { Some(Self { count, need }) } else { None }
    }

    /// What the quorum of a read would lack if exactly those nodes answered for which `answers` is true.
    ///
    /// `owner_reads` of the answers must come from owners, not stand-ins. A lack of those is reported first.
    fn in_read(
        quorum: &Quorum,
        owner_reads: u64,
        answers: impl Fn(&NodeId) -> bool,
    ) -> Option<Self> {
        let owners_needed = owner_reads.min(quorum.nodes.len() as u64);
        let of_owners = Self::of(quorum.count_owners(&answers), owners_needed);
        let of_all = Self::of(quorum.count(&answers), quorum.need);
        of_owners.or(of_all)
    }
}

// Choosing the readers, and counting them.
impl Readers {
    /// Chooses the readers of a partition, and how many of them must answer.
    pub(super) fn choose(env: &Env<'_>, me: NodeId, plan: &Plan) -> Self {
        let sizes = plan.sizes;
        let stand_ins = plan.stand_ins(env);
        let quorum_for = |need: Need<NodeId>| {
            let mut quorum = Quorum::new(need, stand_ins.clone());
            let reachable = || quorum.count_owners(|node| env.peers.can_reach(*node));

            let mut need = quorum.need;
            // The read before a sloppy write needs only the owners that are up. Otherwise, a key that has no value yet
            // could not be written: the nodes that stand in for its owners cannot confirm that it has none.
            if plan.sloppy && plan.prepares_write() {
                need = need.min(reachable()).max(1);
            }
            // A put that may go on with W answers does not wait for readers that are down. With R = 3, W = 1 and two
            // readers up, it needs two answers.
            if plan.may_cut_read_short() {
                need = need.min(sizes.write.max(reachable()));
            }
            quorum.need = need;
            quorum
        };

        let needs = plan.counted_owners(env).for_read(sizes.read_rule, sizes.write_rule);
        let quorum = quorum_for(needs.of_readers);
        let other_owners = needs.of_others.map(quorum_for);
        Self { me, quorum, other_owners, asked_at: env.now.mono, ..Self::default() }
    }

    /// The readers that restore this node's damaged copy. All of `nodes` but this node must answer.
    pub(super) fn all_except(me: NodeId, mut nodes: Vec<NodeId>, now: Mono) -> Self {
        nodes.retain(|node| *node != me);
        let quorum = Quorum { need: nodes.len() as u64, nodes, stand_ins: StandIns::default() };
        Self { me, quorum, asked_at: now, ..Self::default() }
    }

    /// When the read before a put is cut short. `None` for other reads, and if W answers are enough already.
    pub(super) fn cut_short_at(&self, plan: &Plan) -> Option<Mono> {
        let needs_more = self.quorums().any(|quorum| plan.sizes.write < quorum.need);
        if plan.may_cut_read_short() && needs_more { plan.put_reads_until } else { None }
    }

    /// Lets W answers be enough. The put then does not replace a version that all these answers lack, but becomes its
    /// sibling.
    pub(super) fn cut_short(&mut self, plan: &Plan) {
        for quorum in core::iter::once(&mut self.quorum).chain(&mut self.other_owners) {
            quorum.need = quorum.need.min(plan.sizes.write);
        }
    }

    fn quorums(&self) -> impl Iterator<Item = &Quorum> {
        core::iter::once(&self.quorum).chain(&self.other_owners)
    }

    /// Refuses a read that cannot reach its quorums.
    pub(super) fn check_reachable(
        &self,
        reachable: &BTreeSet<NodeId>,
        owner_reads: u64,
    ) -> Result<(), Unavailable> {
        let is_reachable = |node: &NodeId| reachable.contains(node);
        for quorum in self.quorums() {
            let Shortfall { count, need } =
                match Shortfall::in_read(quorum, owner_reads, is_reachable) {
                    Some(shortfall) => shortfall,
                    // A read without any readers fails, too.
                    None if quorum.need == 0 => Shortfall::default(),
                    None => continue,
                };

            let reachable = count as u32;
            let replicas = quorum.nodes.len() as u32;
            return Err(Unavailable::ReadQuorum { reachable, replicas, needed: need as u32 });
        }
        Ok(())
    }

    pub(super) fn have_enough_answers(&self, owner_reads: u64) -> bool {
        let has_answered = |node: &NodeId| self.has_answered(*node);
        self.quorums().all(|quorum| Shortfall::in_read(quorum, owner_reads, has_answered).is_none())
    }

    /// The quorum, if it is the only one and has no stand-ins.
    pub(super) fn single_strict_quorum(&self) -> Option<&Quorum> {
        let is_plain =
            self.other_owners.is_none() && self.quorum.stand_ins.nodes().next().is_none();
        if is_plain { Some(&self.quorum) } else { None }
    }
}

// Asking the readers.
impl Readers {
    /// Keeps some readers spare. Notes in the `receipt` which nodes are asked: the client gets it with the answer.
    pub(super) fn begin(&mut self, spare: Spare, receipt: &mut Receipt) {
        self.spare = spare;
        receipt.needed = self.quorum.need;
        receipt.stand_ins = self.quorum.stand_ins.nodes().collect();
        receipt.asked = self.asked().collect();
    }

    /// All nodes that are asked, each once.
    pub(super) fn asked(&self) -> impl Iterator<Item = NodeId> {
        let readers = self.quorum.nodes.iter().filter(|node| !self.is_spare(**node));
        let other_owners = self
            .other_owners
            .iter()
            .flat_map(|quorum| &quorum.nodes)
            .filter(|node| !self.quorum.nodes.contains(node));
        readers.chain(other_owners).copied().chain(self.quorum.stand_ins.nodes())
    }

    pub(super) fn is_asked(&self, node: NodeId) -> bool {
        self.asked().any(|asked| asked == node)
    }

    pub(super) fn has_answered(&self, node: NodeId) -> bool {
        self.answers.contains(node)
    }

    pub(super) fn awaits(&self, node: NodeId) -> bool {
        self.is_asked(node) && !self.has_answered(node)
    }

    /// Asks one reader for its copy.
    pub(super) fn ask(
        &self,
        env: &mut Env<'_>,
        correlation: CorrelationId,
        plan: &Plan,
        node: NodeId,
    ) {
        // The digest is a hash of this node's copy. A reader with an equal copy need not send its values. The read
        // before a write gets no values anyway.
        let digest =
            if plan.prepares_write() { None } else { self.own_object().map(Object::digest) };
        let message = EventualMessage::Fetch {
            correlation,
            epoch: env.layout.epoch,
            key: plan.key.clone(),
            reply_limit: plan.reply_limit,
            digest,
        };
        env.out.send(node, Some(plan.partition), LogPosition::START, message);
    }

    /// Asks the spare readers, and returns them.
    pub(super) fn ask_spare(
        &mut self,
        env: &mut Env<'_>,
        correlation: CorrelationId,
        plan: &Plan,
    ) -> &[NodeId] {
        if let Spare::Waiting { nodes, .. } = &mut self.spare {
            self.spare = Spare::Asked { nodes: core::mem::take(nodes), at: env.now.mono };
        }
        let Spare::Asked { nodes, .. } = &self.spare else { return &[] };
        for &node in nodes {
            self.ask(env, correlation, plan, node);
        }
        nodes
    }

    pub(super) fn spare_until(&self) -> Option<Mono> {
        let Spare::Waiting { until, .. } = self.spare else { return None };
        Some(until)
    }

    fn is_spare(&self, node: NodeId) -> bool {
        matches!(&self.spare, Spare::Waiting { nodes, .. } if nodes.contains(&node))
    }

    /// When a reader was first asked.
    pub(super) fn asked_at(&self, node: NodeId) -> Mono {
        match &self.spare {
            Spare::Asked { nodes, at } if nodes.contains(&node) => *at,
            _ => self.asked_at,
        }
    }
}

// Their answers.
impl Readers {
    pub(super) fn record(&mut self, node: NodeId, copy: ReplicaCopy) {
        self.answers.insert(node, copy);
    }

    pub(super) fn answers(&self) -> &Pairs<NodeId, ReplicaCopy> {
        &self.answers
    }

    /// Whether some readers have answered, and others still may.
    pub(super) fn expects_more(&self, reachable: &BTreeSet<NodeId>) -> bool {
        let may_answer = |node: &NodeId| {
            !self.has_answered(*node) && !self.is_spare(*node) && reachable.contains(node)
        };
        !self.answers.is_empty() && self.quorum.nodes.iter().any(may_answer)
    }

    /// What the coordinator held when it answered the read itself.
    pub(super) fn own_object(&self) -> Option<&Object> {
        self.answers.get(self.me)?.object.as_ref()
    }

    /// Whether a node's reply that it has nothing under the key counts towards the quorum.
    ///
    /// A stand-in holds only recent writes, so it may lack a key that exists, and its reply does not count. The
    /// exception is a stand-in that coordinates a write: it does so only while all owners are down, so no better answer
    /// can come.
    pub(super) fn counts_absence_on(&self, node: NodeId, plan: &Plan) -> bool {
        let coordinates_write = plan.prepares_write() && node == self.me;
        !self.quorum.stand_ins.contains(node) || coordinates_write
    }

    /// The clock for the client's context, if the client gets `merged`.
    ///
    /// Each answer also has a *partition clock*, which covers the writes that its replica has seen in the partition.
    /// These clocks are included, because only they know of deletes whose tombstones are gone.
    pub(super) fn clock_for_client(&self, merged: &Object) -> Clock {
        let mut seen = merged.clock().clone();
        for copy in self.answers.values() {
            seen.merge(&copy.seen);
        }
        seen
    }

    /// The replicas whose copies lack something of the merged object.
    pub(super) fn stale(&self, merged: &Object) -> Vec<NodeId> {
        let stale = self.answers.iter().filter(|(_, copy)| !copy.is_up_to_date(merged));
        stale.map(|(node, _)| node).collect()
    }

    /// Begins a repair. The readers that have answered and are not `stale` hold the object already.
    pub(super) fn blocking_repair(
        &self,
        merged: Object,
        seen: Clock,
        stale: &[NodeId],
    ) -> BlockingRepair {
        let mut holders = BTreeSet::new();
        holders.extend(self.answers.keys().filter(|node| !stale.contains(node)));
        let quorums = self.quorums().cloned().collect();
        BlockingRepair { merged, seen, holders, quorums }
    }

    pub(super) fn timeout_error(&self) -> Unavailable {
        let answered = |quorum: &Quorum| quorum.count(|node| self.has_answered(*node));
        let unmet = self.quorums().find(|quorum| answered(quorum) < quorum.need);
        let quorum = unmet.unwrap_or(&self.quorum);
        Unavailable::ReadTimeout { answered: answered(quorum) as u32, needed: quorum.need as u32 }
    }
}

/// A read that returns what it found only once enough replicas hold it.
#[derive(Clone, Debug)]
pub(super) struct BlockingRepair {
    merged: Object,

    /// What the client knows of the key once it has the answer.
    seen: Clock,

    /// The replicas that are known to hold `merged`.
    holders: BTreeSet<NodeId>,

    /// The readers and, while the partition moves, the other owners, each with how many must hold the
    /// object.
    quorums: Vec<Quorum>,
}

impl BlockingRepair {
    pub(super) fn merged(&self) -> &Object {
        &self.merged
    }

    pub(super) fn confirm(&mut self, node: NodeId) {
        self.holders.insert(node);
    }

    pub(super) fn is_held_by(&self, node: NodeId) -> bool {
        self.holders.contains(&node)
    }

    /// The object and what the client has then seen, once enough replicas hold it.
    pub(super) fn outcome(&self) -> Option<(Object, Clock)> {
        if self.shortfall().is_some() {
            return None;
        }
        Some((self.merged.clone(), self.seen.clone()))
    }

    /// The shortfall of the quorum that lacks the most holders. `None` if all quorums are met.
    pub(super) fn shortfall(&self) -> Option<Shortfall> {
        let holds = |node: &NodeId| self.holders.contains(node);
        self.quorums
            .iter()
            .filter_map(|quorum| Shortfall::of(quorum.count(holds), quorum.need))
            .max_by_key(|shortfall| shortfall.need - shortfall.count)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_restore_needs_each_other_reader() {
        let mut readers = Readers::all_except(NodeId(1), [1, 2, 3].map(NodeId).into(), Mono(0));
        for node in [2, 2, 3] {
            assert!(!readers.have_enough_answers(0));
            readers.record(NodeId(node), ReplicaCopy { object: None, seen: Clock::default() });
        }
        assert!(readers.have_enough_answers(0));
    }
}
