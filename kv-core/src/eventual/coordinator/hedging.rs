//! Hedged reads: a busy coordinator asks only as many readers as a read needs, and the others if an answer is late.
//!
//! A coordinator with little to do asks all readers at once, because that answers soonest and repairs most. A busy
//! one asks those that have lately answered fastest, and keeps the others *spare*. Some of its reads, chosen at
//! random, still ask all. That keeps the measured times current, and repairs the spare readers.
//! The quorum is the same either way.
//!
//! After Dean and Barroso, "The Tail at Scale" (2013).

use alloc::collections::BTreeMap;

use super::plan::{Plan, QuorumSizes, ReadRepair};
use super::read_quorum::Spare;
use super::stand_ins::Quorum;
use crate::eventual::Env;
use crate::model::id::NodeId;
use crate::model::limit::Limit;
use crate::model::message::CorrelationId;
use crate::model::ring::layout::Layout;
use crate::model::time::{Micros, Mono};
use crate::model::timers::earliest;
use crate::primitives::collections;
use crate::primitives::hash;

/// A coordinator is busy while this many operations are open, and for [`BUSY_AFTERWARDS`].
const BUSY_OPERATIONS: Limit = Limit { usual: 8, lowest: 1 };
const BUSY_AFTERWARDS: Micros = Micros::from_millis(100);

/// One in this many reads of a busy coordinator asks all readers.
const READS_PER_FULL_READ: Limit = Limit { usual: 128, lowest: 8 };

/// An answer is late after twice its usual time, plus this margin.
const MARGIN: Micros = Micros::from_millis(5);

/// The least time between two searches for late reads, each of which looks at all operations.
const SEARCH_PAUSE: Micros = Micros::from_millis(2);

/// A new measurement counts for one part in this many, as in TCP's smoothed round-trip time (RFC 6298).
const SMOOTHING: u64 = 8;

/// What a coordinator knows to choose its readers.
#[derive(Clone, Debug, Default)]
pub(super) struct Hedging {
    /// How long each member usually takes to answer a read.
    answer_times: BTreeMap<NodeId, Micros>,
    busy_until: Mono,
    /// No read is late before this time.
    search_at: Option<Mono>,
}

impl Hedging {
    /// Chooses the readers that a new read does not ask at first. `open` is the number of open operations.
    /// Moves, stand-ins and restores are rare, and have more conditions than one `quorum`. They ask all.
    pub(super) fn spare(
        &mut self,
        env: &Env<'_>,
        correlation: CorrelationId,
        me: NodeId,
        plan: &Plan,
        quorum: Option<&Quorum>,
        open: usize,
    ) -> Option<Spare> {
        let now = env.now.mono;
        if env.settings.limit(BUSY_OPERATIONS) <= open {
            self.busy_until = now + BUSY_AFTERWARDS;
        }
        let quorum = quorum?;
        let QuorumSizes { read, write, owner_reads, .. } = plan.quorums;
        // If quorums do not overlap, it is read repair that keeps a stale copy from being returned again and again.
        let relies_on_repair =
            plan.repair != ReadRepair::Off && read + write <= quorum.nodes.len() as u64;
        let is_full_read = || {
            hash::of_value(&correlation)
                .is_multiple_of(env.settings.limit(READS_PER_FULL_READ) as u64)
        };
        if self.busy_until <= now || relies_on_repair || is_full_read() {
            return None;
        }
        let time = |node: &NodeId| match *node == me {
            true => Some(Micros(0)),
            false => self
                .answer_times
                .get(node)
                .copied()
                .filter(|_| env.peers.reachable().contains(node)),
        };
        let mut nodes = quorum.nodes.clone();
        collections::sort_by_key(&mut nodes, |node| {
            (!env.peers.prefers(*node), time(node).unwrap_or(Micros(u64::MAX)), *node != me, *node)
        });
        let needed = quorum.need.max(owner_reads) as usize;
        let wait_for = |position: usize| Some(Micros(2 * time(nodes.get(position)?)?.0 + MARGIN.0));
        let wait = wait_for(needed.checked_sub(1)?)?;
        // A spare reader must have plenty of time to answer, too, and to be repaired.
        if plan.deadline < now + Micros(2 * (wait.0 + wait_for(needed)?.0)) {
            return None;
        }
        nodes.drain(..needed);
        self.search_at = earliest(self.search_at, Some(now + wait));
        Some(Spare::Waiting { nodes, until: now + wait })
    }

    /// Records how long a member has taken to answer.
    pub(super) fn answered(&mut self, node: NodeId, time: Micros) {
        let usual = self.answer_times.entry(node).or_insert(time);
        usual.0 = (usual.0 * (SMOOTHING - 1) + time.0) / SMOOTHING;
    }

    /// One late answer makes a reader count as slow, so that the next reads avoid it.
    pub(super) fn note_late(&mut self, node: NodeId, time: Micros) {
        if let Some(usual) = self.answer_times.get_mut(&node) {
            *usual = (*usual).max(time);
        }
    }

    /// Whether it is time to search for late reads.
    pub(super) fn take_search(&mut self, now: Mono) -> bool {
        self.search_at.take_if(|at| *at <= now).is_some()
    }

    pub(super) fn search_by(&mut self, at: Option<Mono>) {
        self.search_at = earliest(self.search_at, at);
    }

    pub(super) fn plan_search(&mut self, next_late: Option<Mono>, now: Mono) {
        self.search_at = next_late.map(|at| at.max(now + SEARCH_PAUSE));
    }

    /// Forgets the nodes that are no longer members.
    pub(super) fn follow_layout(&mut self, layout: &Layout) {
        self.answer_times.retain(|node, _| layout.members.contains_key(node));
    }

    pub(super) fn next_deadline(&self) -> Option<Mono> {
        self.search_at
    }
}
