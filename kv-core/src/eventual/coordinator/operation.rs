//! The state of one read or write that a coordinator has open: who waits for it, and how far it has come.
//!
//! An [`Operation`] has a [`QuorumCall`], which stays from the request to the answer, and a [`State`], which changes:
//!
//! ```text
//! a get                       Read
//! a write with a context      Draft -> Write
//! a write without a context   Read -> Draft -> Write    the read finds out what the write replaces
//! a write at a non-owner      Forwarded
//! ```
//!
//! The *readers* are the owners that a read asks. A busy coordinator leaves some of them unasked at first, as *spare*
//! readers. If an answer is late, it *hedges*: it asks the spare ones too.
//!
//! The *receipt* tells the client which nodes were asked, and which have answered.
//!
//! The other files of the coordinator change the states. This one creates calls, and says what follows from each state.

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::task::Poll;

use bytes::Bytes;

use super::plan::{Plan, ReadRepair};
use super::read_quorum::{BlockingRepair, Readers, Shortfall};
use super::write_quorum::QuorumWrite;
use super::{Timeout, batch};
use crate::eventual::merge_copies::ReplicaCopy;
use crate::eventual::objects::poll_keys;
use crate::eventual::replica::Replica;
use crate::eventual::{Env, Outcome};
use crate::io::outbox::Outbox;
use crate::model::error::{Invalid, RequestError, Unavailable, Unknown};
use crate::model::event::EventKind;
use crate::model::id::{LogPosition, NodeId};
use crate::model::message::CorrelationId;
use crate::model::request::eventual::{Basis, EventualRequest, KeyWrite, QuorumOptions, Receipt};
use crate::model::request::strong::TTL_MAX;
use crate::model::request::{ReplyLimit, check_sizes};
use crate::model::time::Mono;
use crate::model::version::{Context, Object};
use crate::primitives::hash;
use crate::requests::{Answer, InFlight, OpenRequest, Origin, UnappliedWrite};
use crate::storage::Waits;

/// A read or write that this node coordinates or has forwarded.
#[derive(Clone, Debug)]
pub(super) struct Operation {
    pub(super) call: QuorumCall,
    pub(super) state: State,
}

/// What a request keeps from its start to its answer, whichever states it goes through.
#[derive(Clone, Debug)]
pub(super) struct QuorumCall {
    /// Who gets the answer: a client, a node that has forwarded the request, a batch, or nobody.
    pub(super) origin: Origin,
    /// The key, the quorums and the deadline.
    pub(super) plan: Plan,

    /// The nodes that the request's read asks. A write keeps them after its read has ended, because late answers still
    /// reveal slow replicas.
    pub(super) readers: Readers,

    /// The log must be durable up to here before the answer leaves.
    pub(super) depends_on: LogPosition,

    /// The size of the values that the request writes.
    pub(super) value_bytes: u64,

    /// The disk read that the operation waits for, if any.
    pub(super) waits: Waits,
}

/// How far an operation has come.
#[derive(Clone, Debug)]
pub(super) enum State {
    Read(Read),

    /// A write that is not in the log yet. Only a batch waits in this state, for the reads that find out what its
    /// writes replace.
    Draft {
        writes: Vec<KeyWrite>,
        /// What the reads of a batch have found so far, by the index of the write.
        read_contexts: BTreeMap<usize, Context>,
        receipt: Receipt,
    },

    /// A write that is in the log of this node, and waits for the other owners.
    Write(QuorumWrite),

    /// A write that waits for the answer of the owner `to`. The disks of the owners in `refused` could not take it.
    Forwarded {
        writes: Vec<KeyWrite>,
        to: NodeId,
        refused: Vec<NodeId>,
    },
}

/// The state of a read.
#[derive(Clone, Debug)]
pub(super) struct Read {
    pub(super) purpose: Purpose,
    pub(super) phase: Phase,
    pub(super) receipt: Receipt,
}

/// What becomes of the result of a read.
#[derive(Clone, Debug)]
pub(super) enum Purpose {
    /// The result is the answer to the request.
    Answer,

    /// The result replaces a copy that this node cannot read.
    Restore,

    /// The result is the context of this write.
    Write(Vec<KeyWrite>),
}

/// How far a read has come.
#[derive(Clone, Debug)]
pub(super) enum Phase {
    /// The read waits for its quorum.
    Asking,

    /// The read has its result. It writes that to the stale readers, and waits until enough replicas hold it.
    Repairing(BlockingRepair),

    /// The read is answered, but late readers may still turn out to be stale.
    Answered,
}

/// Finds an open operation, and returns its call and its state, so that each can be borrowed on its own.
pub(super) fn call_and_state(
    open: &mut InFlight<Box<Operation>>,
    correlation: CorrelationId,
) -> Option<(&mut QuorumCall, &mut State)> {
    open.get_mut(&correlation).map(|operation| (&mut operation.call, &mut operation.state))
}

impl OpenRequest for Box<Operation> {
    fn origin(&self) -> Origin {
        self.call.origin
    }

    fn origin_mut(&mut self) -> &mut Origin {
        &mut self.call.origin
    }

    fn is_unwritten(&self) -> bool {
        self.unwritten().is_some()
    }

    fn deadline(&self) -> Mono {
        self.call.plan.deadline
    }

    fn bytes(&self) -> u64 {
        self.call.value_bytes
    }
}

impl QuorumCall {
    /// Checks a request, and fixes the settings that it runs with. Also returns its writes, of which a get has none.
    pub(super) fn new(
        env: &Env<'_>,
        origin: Origin,
        request: &EventualRequest,
        timeout: Timeout,
        reply_limit: ReplyLimit,
    ) -> Result<(Self, Vec<KeyWrite>), RequestError> {
        let one_write = |key: &Bytes, value: Option<&Bytes>, basis: &Basis, ttl| {
            Vec::from([KeyWrite {
                key: key.clone(),
                value: value.cloned(),
                basis: basis.clone(),
                ttl,
            }])
        };

        let (key, options, writes) = match request {
            EventualRequest::Get { key, options } => (key, options, Vec::new()),
            EventualRequest::Put { key, value, basis, options } => {
                (key, options, one_write(key, Some(value), basis, options.ttl))
            }
            EventualRequest::Delete { key, basis, options } => {
                let no_value = None;
                let no_ttl = None;
                (key, options, one_write(key, no_value, basis, no_ttl))
            }
            EventualRequest::Batch { writes, options } => {
                // All keys of a batch are in one partition, so the first key, which `check` returns, stands for all.
                (batch::check(env, writes)?, options, writes.clone())
            }
            EventualRequest::Scan(_) | EventualRequest::Watch(_) => {
                return Err(Invalid::NotForwardable.into());
            }
        };

        let values = writes.iter().filter_map(|write| write.value.as_ref());
        let value_bytes = values.map(|value| value.len() as u64).sum();
        check_sizes(key, value_bytes, env.settings)?;
        if writes.iter().filter_map(|write| write.ttl).any(|ttl| ttl.0 == 0 || TTL_MAX < ttl) {
            return Err(Invalid::Ttl.into());
        }

        let options = match timeout {
            Timeout::AsRequested => *options,
            Timeout::Remaining(time) => QuorumOptions { timeout: Some(time), ..*options },
        };
        // A write, or a read for a batch, only has to learn which versions exist. A `reply_limit` of `None` says so:
        // the replicas may then leave the values empty.
        let needs_values = writes.is_empty() && !matches!(origin, Origin::Batch { .. });
        let reply_limit = if needs_values { Some(reply_limit) } else { None };
        let plan = Plan::new(env, key, &options, reply_limit)?;

        let call = Self {
            origin,
            plan,
            readers: Readers::default(),
            depends_on: LogPosition::START,
            value_bytes,
            waits: Waits::default(),
        };
        Ok((call, writes))
    }

    /// Turns these writes back into a request with the same quorums, so that the node can start them again later.
    pub(super) fn as_unapplied_write(&self, writes: &[KeyWrite]) -> UnappliedWrite {
        let deadline = self.plan.deadline;
        // `options` computes the timeout as the time from its argument to the deadline, which here gives zero. That
        // does not matter, because the `UnappliedWrite` has the deadline in a field of its own.
        let options = self.plan.options(deadline);
        let request = EventualRequest::Batch { writes: writes.to_vec(), options }.into();
        UnappliedWrite { origin: self.origin, request, deadline, reply_limit: ReplyLimit::ANY }
    }

    /// Sends the outcome to whoever waits for it, once the log is durable as far as the outcome depends on it.
    pub(super) fn answer(&self, out: &mut Outbox, result: Outcome) {
        let about = Some(self.plan.partition);
        Answer::Eventual(result).send_after(out, self.origin, about, self.depends_on);
    }

    /// Whether readers that have not answered may still do so, and turn out to be stale.
    pub(super) fn awaits_readers(&self, reachable: &BTreeSet<NodeId>) -> bool {
        self.plan.repair != ReadRepair::Off && self.readers.expects_more(reachable)
    }

    /// Whether the operation is put aside until a read of the disk ends.
    pub(super) fn awaits_disk(&self) -> bool {
        self.waits.awaited().is_some()
    }

    /// Whether this node can look up the key without waiting for the disk. If not, this starts to fetch the key, and
    /// the operation is put aside until it has arrived.
    ///
    /// The key was in memory when the request began, but a compaction may have moved it while other nodes answered.
    pub(super) fn poll_key(&mut self, env: &mut Env<'_>) -> Poll<()> {
        poll_keys(env, [&self.plan.key], &mut self.waits)
    }

    /// Adds this node's own copy to the answers of a read.
    pub(super) fn add_own_copy(&mut self, replica: &Replica, found: Option<(Object, LogPosition)>) {
        // A *stand-in*, a node that takes writes for an owner that is down, holds only recent writes. So if it has no
        // copy, that proves nothing, and does not count as an answer.
        if found.is_none() && !self.readers.counts_absence_on(replica.id(), &self.plan) {
            return;
        }

        // `seen` is the partition's clock: the writes that this node has seen there, even if it has since removed
        // their tombstones. The answer may leave only when both that clock and the object are durable.
        let (seen, seen_at) = replica.clock_for_reads(self.plan.partition);
        self.depends_on = self.depends_on.max(seen_at);
        if let Some((_, object_at)) = found {
            self.depends_on = self.depends_on.max(object_at);
        }

        let object = found.map(|(object, _)| object);
        self.readers.record(replica.id(), ReplicaCopy { object, seen });
    }
}

impl Operation {
    /// The writes of the operation, while they wait to learn what they replace.
    pub(super) fn unwritten(&self) -> Option<&[KeyWrite]> {
        match &self.state {
            State::Read(Read { purpose: Purpose::Write(writes), phase: Phase::Asking, .. })
            | State::Draft { writes, .. } => Some(writes),
            _ => None,
        }
    }

    pub(super) fn is_answered(&self) -> bool {
        matches!(self.state, State::Read(Read { phase: Phase::Answered, .. }))
    }

    pub(super) fn is_restore(&self) -> bool {
        matches!(self.state, State::Read(Read { purpose: Purpose::Restore, .. }))
    }

    /// Whether the answer waits for readers, or for their repair.
    pub(super) fn is_reading(&self) -> bool {
        matches!(self.state, State::Read(_)) && !self.is_answered()
    }

    pub(super) fn is_forwarded_to(&self, node: NodeId) -> bool {
        matches!(self.state, State::Forwarded { to, .. } if to == node)
    }

    /// When the spare readers are asked. They may also stand in for a stale reader that does not confirm its repair.
    pub(super) fn hedges_at(&self) -> Option<Mono> {
        if self.is_reading() { self.call.readers.spare_until() } else { None }
    }

    /// When the read before a put stops waiting for R answers, and settles for W, the smaller quorum of the write.
    /// Versions that the read then misses become siblings of the put.
    pub(super) fn cut_short_at(&self) -> Option<Mono> {
        if self.is_reading() { self.call.readers.cut_short_at(&self.call.plan) } else { None }
    }

    /// Asks the spare readers, if the read still waits.
    pub(super) fn hedge(&mut self, env: &mut Env<'_>, correlation: CorrelationId) {
        if self.hedges_at().is_some()
            && let State::Read(read) = &mut self.state
        {
            let QuorumCall { readers, plan, .. } = &mut self.call;
            read.receipt.asked.extend(readers.ask_spare(env, correlation, plan));
            env.out.event(EventKind::Hedged { key: hash::of(&plan.key) });
        }
    }

    /// The error for an operation that ends because this node is no longer a member, unless it is answered.
    pub(super) fn removal_error(&self) -> Option<RequestError> {
        match self.state {
            State::Read(Read { phase: Phase::Answered, .. }) => None,
            // Nothing was written yet, so the client may safely try again. In the other states, the outcome is unknown.
            State::Read(_) | State::Draft { .. } => Some(Unavailable::Removed.into()),
            State::Write(_) | State::Forwarded { .. } => Some(Unknown::Removed.into()),
        }
    }

    /// The error for an operation that has timed out, unless it is answered.
    pub(super) fn timeout_error(&self) -> Option<RequestError> {
        // This node's own disk is too slow. Nothing has been written yet, so the client can safely try again.
        if self.call.awaits_disk() && !self.is_answered() {
            return Some(RequestError::Busy);
        }

        let error = match &self.state {
            State::Read(read) => match &read.phase {
                Phase::Asking => {
                    self.call.plan.reword_read_error(self.call.readers.timeout_error()).into()
                }
                Phase::Repairing(repair) => {
                    let Shortfall { count, need } = repair.shortfall().unwrap_or_default();
                    Unavailable::RepairTimeout { held: count as u32, needed: need as u32 }.into()
                }
                Phase::Answered => return None,
            },
            State::Draft { .. } => Unavailable::TooFewAnswers.into(),
            State::Write(write) => write.timeout_error(&self.call.plan),
            State::Forwarded { .. } => Unknown::CoordinatorTimeout.into(),
        };
        Some(error)
    }
}
