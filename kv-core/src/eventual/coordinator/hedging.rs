//! Hedged reads: a busy coordinator asks only as many owners as a read needs, and the others if an answer is late.
//!
//! The *readers* of a key are the owners whose answers count for a read. A coordinator with little to do asks all
//! readers at once, because that answers soonest and repairs most. A busy one asks those that have lately answered
//! fastest, and keeps the others *spare*. Some of its reads, chosen at random, are *full* and still ask all. That keeps
//! the measured times current, and repairs the spare readers. The quorum is the same either way.
//!
//! Reads have no timer each. Instead, [`Hedging`] keeps one time for the next *check*, at which `read.rs` looks
//! through all open reads for late ones.
//!
//! After Dean and Barroso, "The Tail at Scale" (2013).

use alloc::collections::BTreeMap;

use super::plan::{Plan, ReadRepair};
use super::read_quorum::Spare;
use super::stand_ins::Quorum;
use crate::eventual::Env;
use crate::model::id::NodeId;
use crate::model::limit::Limit;
use crate::model::message::CorrelationId;
use crate::model::ring::layout::Layout;
use crate::model::time::{Micros, Mono};
use crate::model::timers::earliest;
use crate::primitives::hash;

/// A coordinator is busy while this many operations are open.
const BUSY_OPERATIONS: Limit = Limit { usual: 8, lowest: 1 };

/// For how long a coordinator still counts as busy after a read has found `BUSY_OPERATIONS` operations open.
const STAYS_BUSY_FOR: Micros = Micros::from_millis(100);

/// A busy coordinator asks all readers for one in this many reads.
const READS_PER_FULL_READ: Limit = Limit { usual: 128, lowest: 8 };

/// An answer is late after twice its usual time, plus this margin.
const LATENESS_MARGIN: Micros = Micros::from_millis(5);

/// The least time between two checks for late reads, each of which looks at all operations.
const PAUSE_BETWEEN_CHECKS: Micros = Micros::from_millis(2);

/// Each new measurement makes up 1/8 of a member's usual time, as in TCP's smoothed round-trip time (RFC 6298).
const SMOOTHING: u64 = 8;

/// What a coordinator knows to choose its readers.
#[derive(Clone, Debug, Default)]
pub(super) struct Hedging {
    /// How long each member usually takes to answer a read.
    answer_times: BTreeMap<NodeId, Micros>,

    /// Until when the coordinator counts as busy.
    busy_until: Mono,

    /// When to check for late reads. No read is late before that.
    next_check: Option<Mono>,
}

impl Hedging {
    /// Notes how many operations are open as a read begins. That decides whether the coordinator counts as busy.
    pub(super) fn note_load(&mut self, env: &Env<'_>, open_operations: usize) {
        if env.settings.limit(BUSY_OPERATIONS) <= open_operations {
            self.busy_until = env.now.mono + STAYS_BUSY_FOR;
        }
    }

    /// Chooses the readers that a new read does not ask at first, and plans the check that will find the read if it is
    /// late. Returns `None` if the read asks all.
    ///
    /// `quorum` is `None` while the partition moves, if other nodes stand in for owners that are down, or if the read
    /// restores a damaged copy. Such reads are rare, and have more conditions than one quorum, so they ask all.
    pub(super) fn choose_spare(
        &mut self,
        env: &Env<'_>,
        correlation: CorrelationId,
        me: NodeId,
        plan: &Plan,
        quorum: Option<&Quorum>,
    ) -> Option<Spare> {
        let now = env.now.mono;
        let quorum = quorum?;
        let is_busy = now < self.busy_until;
        if !is_busy || relies_on_repair(plan, quorum) || is_full_read(env, correlation) {
            return None;
        }

        // The best readers come first: those that are not known to work badly, and among them the fastest.
        let answer_time = |node: NodeId| self.answer_time(env, me, node);
        let mut nodes = quorum.nodes.clone();
        nodes.sort_by_key(|&node| {
            let time = answer_time(node).unwrap_or(Micros(u64::MAX));
            (!env.peers.prefers(node), time, node != me, node)
        });

        // The read asks all if no reader would be left over.
        // `owner_reads` is the number of answers that the client demands from owners, and not from stand-ins.
        let needed = quorum.need.max(plan.sizes.owner_reads) as usize;
        if needed == 0 || nodes.len() <= needed {
            return None;
        }

        // The read will ask the first `needed` readers. The slowest of those decides when the read is late, and the
        // fastest spare one how long a second try takes. If either time is unknown, `?` makes the read ask all.
        let slowest_asked = nodes[needed - 1];
        let fastest_spare = nodes[needed];
        let wait_for_asked = late_after(answer_time(slowest_asked)?);
        let wait_for_spare = late_after(answer_time(fastest_spare)?);

        // Hedging must not make the read miss its deadline. So there must be time to wait for the asked readers, then
        // for a spare one, and as much again for a repair.
        let time_needed = Micros(2 * (wait_for_asked.0 + wait_for_spare.0));
        if plan.deadline < now + time_needed {
            return None;
        }

        // Take out the readers that are asked now. The rest are spare.
        nodes.drain(..needed);
        self.next_check = earliest(self.next_check, Some(now + wait_for_asked));
        Some(Spare::Waiting { nodes, until: now + wait_for_asked })
    }

    /// How long a reader usually takes to answer. `None` if that is unknown, or the reader cannot be reached.
    fn answer_time(&self, env: &Env<'_>, me: NodeId, node: NodeId) -> Option<Micros> {
        if node == me {
            Some(Micros(0))
        } else if env.peers.reachable().contains(&node) {
            self.answer_times.get(&node).copied()
        } else {
            None
        }
    }

    /// Records how long a member has taken to answer.
    pub(super) fn note_answer_time(&mut self, node: NodeId, time: Micros) {
        let usual = self.answer_times.entry(node).or_insert(time);
        *usual = Micros((usual.0 * (SMOOTHING - 1) + time.0) / SMOOTHING);
    }

    /// Records that a reader has not answered for this long. It then counts as slow, so that the next reads avoid it.
    pub(super) fn note_late(&mut self, node: NodeId, time: Micros) {
        if let Some(usual) = self.answer_times.get_mut(&node) {
            *usual = (*usual).max(time);
        }
    }

    /// Whether it is time to check for late reads. If so, that check is no longer planned.
    pub(super) fn take_due_check(&mut self, now: Mono) -> bool {
        self.next_check.take_if(|at| *at <= now).is_some()
    }

    /// Makes sure that a check happens no later than `at`.
    pub(super) fn plan_check_by(&mut self, at: Option<Mono>) {
        self.next_check = earliest(self.next_check, at);
    }

    /// Plans the next check after one has ended. `next_late` is when the next read becomes late.
    pub(super) fn plan_next_check(&mut self, next_late: Option<Mono>, now: Mono) {
        self.next_check = next_late.map(|at| at.max(now + PAUSE_BETWEEN_CHECKS));
    }

    /// Forgets the nodes that are no longer members.
    pub(super) fn follow_layout(&mut self, layout: &Layout) {
        self.answer_times.retain(|node, _| layout.members.contains_key(node));
    }

    pub(super) fn next_deadline(&self) -> Option<Mono> {
        self.next_check
    }
}

/// Whether R + W is so small that a read may miss an acknowledged write. With 3 owners and R = W = 1, the fastest owner
/// may lack the write. If reads asked only that owner, they would return its stale copy again and again. So they must
/// ask all readers, which lets read repair notice the difference.
fn relies_on_repair(plan: &Plan, quorum: &Quorum) -> bool {
    plan.repair != ReadRepair::Off
        && plan.sizes.read + plan.sizes.write <= quorum.nodes.len() as u64
}

/// Whether a read is among the few that ask all readers even while the coordinator is busy. The hash of the read's id
/// serves as the random number.
fn is_full_read(env: &Env<'_>, correlation: CorrelationId) -> bool {
    let one_in = env.settings.limit(READS_PER_FULL_READ) as u64;
    hash::of_value(&correlation).is_multiple_of(one_in)
}

/// After how long an answer is late, if it usually takes this long.
fn late_after(usual: Micros) -> Micros {
    Micros(2 * usual.0 + LATENESS_MARGIN.0)
}
