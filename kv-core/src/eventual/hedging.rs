//! Hedged reads: a busy coordinator asks only as many readers as a read needs, and the others if an answer is late.
//!
//! A coordinator with little to do asks all readers at once, because that answers soonest and repairs most. A busy
//! one asks those that have lately answered fastest, and keeps the others *spare*. Some of its reads, chosen at
//! random, still ask all. That keeps the measured times current, and repairs the spare readers.
//! The quorum is the same either way.
//!
//! After Dean and Barroso, "The Tail at Scale" (2013).

use alloc::vec::Vec;

use super::operation::{Intent, Operation, Phase, Quorums, ReadRepair};
use super::{Env, Eventual};
use crate::collections::{self, Map};
use crate::hash;
use crate::injected_bugs::{Bug, is_injected};
use crate::model::event::EventKind;
use crate::model::id::NodeId;
use crate::model::limit::Limit;
use crate::model::message::CorrelationId;
use crate::model::ring::layout::Layout;
use crate::model::time::{Micros, Mono};
use crate::storage::disk::Disk;
use crate::timers::earliest;

/// A coordinator is busy while this many operations are open, and for [`BUSY_AFTERWARDS`].
const BUSY_OPERATIONS: Limit = Limit { usual: 8, lowest: 1 };
const BUSY_AFTERWARDS: Micros = Micros::from_millis(100);

/// One in this many reads of a busy coordinator asks all readers.
const READS_PER_SURVEY: Limit = Limit { usual: 128, lowest: 8 };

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
    answer_times: Map<NodeId, Micros>,
    busy_until: Mono,
    /// No read is late before this time.
    search_at: Option<Mono>,
}

/// The readers that a read does not ask at first.
#[derive(Clone, Debug)]
pub(super) struct Spare {
    nodes: Vec<NodeId>,
    /// When they are asked, unless the read has ended; or when they were.
    at: Mono,
    are_asked: bool,
}

impl Hedging {
    /// Chooses the readers that a new read does not ask at first. `open` is the number of open operations.
    pub(super) fn spare<D>(
        &mut self,
        env: &Env<'_, D>,
        correlation: CorrelationId,
        operation: &Operation,
        open: usize,
    ) -> Option<Spare> {
        let (now, me) = (env.now.mono, operation.receipt.coordinator);
        if env.settings.limit(BUSY_OPERATIONS) <= open {
            self.busy_until = now + BUSY_AFTERWARDS;
        }
        // Moves, stand-ins and restores have more conditions than one quorum, and are rare.
        let is_plain = operation.others.is_none()
            && operation.receipt.stand_ins.is_empty()
            && !matches!(operation.intent, Intent::Restore);
        let Quorums { read, write, owner_reads, .. } = operation.quorums;
        // If quorums do not overlap, it is read repair that keeps a stale copy from being returned again and again.
        let relies_on_repair =
            operation.repair != ReadRepair::Off && read + write <= operation.readers.len() as u64;
        let is_survey = || {
            hash::of_value(&correlation).is_multiple_of(env.settings.limit(READS_PER_SURVEY) as u64)
        };
        if self.busy_until <= now || !is_plain || relies_on_repair || is_survey() {
            return None;
        }
        let time = |node: &NodeId| match *node == me {
            true => Some(Micros(0)),
            false => self.answer_times.get(node).copied().filter(|_| env.reachable.contains(node)),
        };
        let mut nodes = operation.readers.clone();
        collections::sort_by_key(&mut nodes, |node| {
            (time(node).unwrap_or(Micros(u64::MAX)), *node != me, *node)
        });
        let needed = operation.readers_needed.max(owner_reads) as usize;
        let wait_for = |position: usize| Some(Micros(2 * time(nodes.get(position)?)?.0 + MARGIN.0));
        let wait = wait_for(needed.checked_sub(1)?)?;
        // A spare reader must have plenty of time to answer, too, and to be repaired.
        if operation.deadline < now + Micros(2 * (wait.0 + wait_for(needed)?.0)) {
            return None;
        }
        nodes.drain(..needed);
        self.search_at = earliest(self.search_at, Some(now + wait));
        Some(Spare { nodes, at: now + wait, are_asked: false })
    }

    /// Records how long a member has taken to answer.
    pub(super) fn answered(&mut self, node: NodeId, time: Micros) {
        let usual = self.answer_times.entry(node).or_insert(time);
        usual.0 = (usual.0 * (SMOOTHING - 1) + time.0) / SMOOTHING;
    }

    /// Forgets the nodes that are no longer members.
    pub(super) fn follow_layout(&mut self, layout: &Layout) {
        self.answer_times.retain(|node, _| layout.members.contains_key(node));
    }

    pub(super) fn next_deadline(&self) -> Option<Mono> {
        self.search_at
    }
}

impl Eventual {
    /// Lets the reads that are late ask their spare readers.
    pub(super) fn hedge<D: Disk>(&mut self, env: &mut Env<'_, D>) {
        let now = env.now.mono;
        if self.hedging.search_at.take_if(|at| *at <= now).is_none() {
            return;
        }
        let is_late = |operation: &Operation| operation.hedges_at().is_some_and(|at| at <= now);
        for correlation in self.operations.select(|operation| is_late(operation)) {
            let Some(operation) = self.operations.get(&correlation) else { continue };
            // One late answer makes a reader count as slow, so that the next reads avoid it.
            for node in operation.nodes_asked().filter(|node| !operation.answers.contains(*node)) {
                if let Some(usual) = self.hedging.answer_times.get_mut(&node) {
                    *usual = (*usual).max(now - operation.asked_at);
                }
            }
            self.ask_spare_readers(env, correlation);
        }
        let next = self.operations.iter().filter_map(|(_, operation)| operation.hedges_at()).min();
        self.hedging.search_at = next.map(|at| at.max(now + SEARCH_PAUSE));
    }

    /// Lets the reads that wait for a peer ask their spare readers, because its link was lost.
    pub(super) fn hedge_without<D: Disk>(&mut self, env: &mut Env<'_, D>, peer: NodeId) {
        let waits =
            |it: &Operation| it.hedges_at().is_some() && it.nodes_asked().any(|node| node == peer);
        for correlation in self.operations.select(|operation| waits(operation)) {
            self.ask_spare_readers(env, correlation);
        }
    }

    /// Asks the spare readers of a read that still waits.
    pub(super) fn ask_spare_readers<D: Disk>(
        &mut self,
        env: &mut Env<'_, D>,
        correlation: CorrelationId,
    ) {
        let operation = self.operations.get_mut(&correlation).filter(|it| it.hedges_at().is_some());
        let Some(operation) = operation else { return };
        let Some(Spare { mut nodes, .. }) = operation.spare.take() else { return };
        if is_injected(Bug::LateReadNotHedged) {
            nodes.clear();
        }
        nodes.iter().for_each(|node| operation.ask_reader(env, correlation, *node));
        env.out.event(EventKind::Hedged { key: hash::of(&operation.key) });
        operation.receipt.asked.extend(&nodes);
        operation.spare = Some(Spare { nodes, at: env.now.mono, are_asked: true });
    }
}

impl Operation {
    /// Whether a reader has not been asked so far.
    pub(super) fn is_spare(&self, node: NodeId) -> bool {
        self.spare.as_ref().is_some_and(|spare| !spare.are_asked && spare.nodes.contains(&node))
    }

    /// When a reader was first asked.
    pub(super) fn time_of_asking(&self, node: NodeId) -> Mono {
        self.spare
            .as_ref()
            .filter(|spare| spare.nodes.contains(&node))
            .map_or(self.asked_at, |spare| spare.at)
    }

    /// When the spare readers are asked. They may also stand in for a stale reader that does not confirm its repair.
    fn hedges_at(&self) -> Option<Mono> {
        let waits = matches!(self.phase, Phase::Read | Phase::Repair(_)) && !self.answered;
        self.spare.as_ref().filter(|spare| waits && !spare.are_asked).map(|spare| spare.at)
    }
}
