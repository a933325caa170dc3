//! An operation in progress: who waits for it, and how far it has come.

use alloc::boxed::Box;
use alloc::vec::Vec;

use bytes::Bytes;

use super::batch;
use super::plan::{Plan, ReadRepair};
use super::readers::{BlockingRepair, Readers};
use super::writers::Writers;
use crate::collections::Set;
use crate::eventual::Env;
use crate::eventual::copies::Copy;
use crate::eventual::replica::Replica;
use crate::hash;
use crate::injected_bugs::{Bug, is_injected};
use crate::model::error::{Invalid, RequestError, Unavailable, Unknown};
use crate::model::event::EventKind;
use crate::model::id::{LogPosition, NodeId};
use crate::model::message::CorrelationId;
use crate::model::message::eventual::EventualMessage;
use crate::model::request::eventual::{Basis, EventualRequest, KeyWrite, QuorumOptions, Receipt};
use crate::model::request::{Room, check_sizes};
use crate::model::time::{Micros, Mono};
use crate::model::version::Object;
use crate::requests::{OpenRequest, Origin};

/// An operation that this node coordinates or has forwarded.
#[derive(Clone, Debug)]
pub(super) struct Operation {
    pub(super) origin: Origin,
    pub(super) intent: Intent,
    pub(super) plan: Plan,
    pub(super) phase: Phase,
    /// They outlast the phase, because late answers still reveal stale and slow replicas.
    pub(super) readers: Readers,
    pub(super) receipt: Receipt,
    /// The log position that the answer depends on.
    pub(super) after: LogPosition,
}

/// What an operation is waiting for.
#[derive(Clone, Debug)]
pub(super) enum Phase {
    /// The answers of the readers.
    Read,
    /// The repair of stale readers, before the answer.
    Repair(BlockingRepair),
    /// The reads that find out what the writes of a batch replace.
    Contexts,
    /// The confirmations of the writers.
    Write(Writers),
    /// The owner to which it was forwarded, after the disks of these owners have refused it.
    Forward { to: NodeId, refused: Vec<NodeId> },
    /// Late readers, after the read has been answered.
    Answered,
}

/// What the operation is for.
#[derive(Clone, Debug)]
pub(super) enum Intent {
    Read,
    /// Write one key, or several of one partition.
    Write(Vec<KeyWrite>),
    /// Restore a key that this node cannot read.
    Restore,
}

impl Intent {
    pub(super) fn reads_first(&self) -> bool {
        match self {
            Self::Read | Self::Restore => true,
            Self::Write(writes) => writes.iter().any(|write| write.basis == Basis::ReadFirst),
        }
    }

    /// What the operation writes. Empty if it only reads.
    pub(super) fn writes(&self) -> &[KeyWrite] {
        match self {
            Self::Write(writes) => writes,
            Self::Read | Self::Restore => &[],
        }
    }

    pub(super) fn bytes(&self) -> u64 {
        self.writes().iter().flat_map(|write| &write.value).map(|value| value.len() as u64).sum()
    }
}

impl OpenRequest for Box<Operation> {
    fn origin(&mut self) -> &mut Origin {
        &mut self.origin
    }

    fn deadline(&self) -> Mono {
        self.plan.deadline
    }

    fn bytes(&self) -> u64 {
        self.intent.bytes()
    }
}

impl Operation {
    /// Pins the settings and checks the request against them.
    pub(super) fn new(
        env: &Env<'_>,
        me: NodeId,
        origin: Origin,
        request: &EventualRequest,
        time_left: Option<Micros>,
        room: Room,
    ) -> Result<Self, RequestError> {
        let write = |key: &Bytes, value: Option<&Bytes>, basis: &Basis, ttl| {
            let (key, value, basis) = (key.clone(), value.cloned(), basis.clone());
            Intent::Write([KeyWrite { key, value, basis, ttl }].into())
        };
        let (key, options, intent) = match request {
            EventualRequest::Get { key, options } => (key, options, Intent::Read),
            EventualRequest::Put { key, value, basis, options } => {
                (key, options, write(key, Some(value), basis, options.ttl))
            }
            EventualRequest::Delete { key, basis, options } => {
                (key, options, write(key, None, basis, None))
            }
            EventualRequest::Batch { writes, options } => {
                (batch::check(env, writes)?, options, Intent::Write(writes.clone()))
            }
            EventualRequest::Scan(_) | EventualRequest::Watch(_) => {
                return Err(Invalid::NotForwardable.into());
            }
        };
        check_sizes(key, intent.bytes(), env.settings)?;
        let options = QuorumOptions { timeout: time_left.or(options.timeout), ..*options };
        let needs_values = intent.writes().is_empty() && !matches!(origin, Origin::Batch { .. });
        Ok(Self {
            origin,
            intent,
            plan: Plan::new(env, key, &options, needs_values.then_some(room))?,
            phase: Phase::Read,
            readers: Readers::default(),
            receipt: Receipt {
                coordinator: me,
                epoch: env.layout.epoch,
                settings: env.settings_stamp,
                ..Receipt::default()
            },
            after: LogPosition::START,
        })
    }

    /// Whether a stand-in may coordinate this write. It cannot find out what a delete without a context must remove.
    pub(super) fn allows_stand_in_as_coordinator(&self) -> bool {
        let needs_owner =
            |write: &KeyWrite| write.value.is_none() && write.basis == Basis::ReadFirst;
        self.plan.sloppy && !self.intent.writes().iter().any(needs_owner)
    }

    pub(super) fn is_answered(&self) -> bool {
        matches!(self.phase, Phase::Answered)
    }

    pub(super) fn is_restore(&self) -> bool {
        matches!(self.intent, Intent::Restore)
    }

    /// Whether the answer waits for readers, or for their repair.
    pub(super) fn is_reading(&self) -> bool {
        matches!(self.phase, Phase::Read | Phase::Repair(_))
    }

    pub(super) fn is_forwarded_to(&self, node: NodeId) -> bool {
        matches!(self.phase, Phase::Forward { to, .. } if to == node)
    }

    /// Whether readers that have not answered may still do so, and turn out to be stale.
    pub(super) fn awaits_readers(&self, reachable: &Set<NodeId>) -> bool {
        (self.is_reading() || self.is_answered())
            && self.plan.repair != ReadRepair::Off
            && self.readers.expects_more(reachable)
    }

    /// When the spare readers are asked. They may also stand in for a stale reader that does not confirm its repair.
    pub(super) fn hedges_at(&self) -> Option<Mono> {
        self.readers.spare_until().filter(|_| self.is_reading())
    }

    /// Asks the spare readers, if the read still waits.
    pub(super) fn hedge(&mut self, env: &mut Env<'_>, correlation: CorrelationId) {
        if self.hedges_at().is_some() {
            let asked = self.readers.ask_spare(env, correlation, &self.plan);
            env.out.event(EventKind::Hedged { key: hash::of(&self.plan.key) });
            self.receipt.asked.extend(asked);
        }
    }

    /// Adds this node's own copy to the answers of a read.
    pub(super) fn add_own_copy(&mut self, replica: &Replica, found: Option<(Object, LogPosition)>) {
        if found.is_none() && !self.readers.counts_absence_on(replica.id(), &self.plan) {
            return;
        }
        let (seen, seen_at) = replica.learned(self.plan.partition);
        let (object, at) =
            found.map_or((None, seen_at), |(object, at)| (Some(object), at.max(seen_at)));
        self.after = self.after.max(at);
        self.readers.record(replica.id(), Copy { object, seen });
    }

    /// Sends the objects to those of the writers that have not confirmed them.
    pub(super) fn ask_writers(
        &mut self,
        env: &mut Env<'_>,
        correlation: CorrelationId,
        among: impl Fn(NodeId) -> bool,
    ) {
        let Self { phase: Phase::Write(writers), receipt, plan, after, .. } = self else { return };
        receipt.stand_ins = writers.stand_ins().collect();
        for node in env.layout.writers(plan.partition).into_iter().chain(writers.stand_ins()) {
            if receipt.acknowledged.contains(&node) || node == receipt.coordinator || !among(node) {
                continue;
            }
            if !receipt.asked.contains(&node) {
                receipt.asked.push(node);
            }
            let message = writers.message(correlation, env.layout.epoch);
            env.out.send(node, Some(plan.partition), *after, message);
        }
    }

    /// Hands a write to an owner, after those in `refused` could not carry it out.
    pub(super) fn forward(
        &mut self,
        env: &mut Env<'_>,
        correlation: CorrelationId,
        request: EventualRequest,
        to: NodeId,
        refused: Vec<NodeId>,
    ) {
        self.phase = Phase::Forward { to, refused };
        let (epoch, timeout) = (env.layout.epoch, self.plan.deadline - env.now.mono);
        let message =
            EventualMessage::Forward { correlation, epoch, request: Box::new(request), timeout };
        env.out.send(to, Some(self.plan.partition), LogPosition::START, message);
    }

    /// The error for an operation that ends because this node is no longer a member, unless it is answered.
    pub(super) fn removal_error(&self) -> Option<RequestError> {
        Some(match self.phase {
            Phase::Read | Phase::Repair(_) | Phase::Contexts => Unavailable::Removed.into(),
            Phase::Write(_) | Phase::Forward { .. } => Unknown::Removed.into(),
            Phase::Answered => return None,
        })
    }

    /// The error for an operation that has timed out, unless it is answered.
    pub(super) fn timeout_error(&self) -> Option<RequestError> {
        Some(match &self.phase {
            Phase::Read => self.readers.timeout_error().into(),
            Phase::Contexts => Unavailable::TooFewAnswers.into(),
            Phase::Repair(repair) => {
                let (held, need) = repair.lacking().unwrap_or_default();
                Unavailable::RepairTimeout { held: held as u32, needed: need as u32 }.into()
            }
            Phase::Write(_) => write_timeout(self.receipt.acknowledged.len(), &self.plan),
            Phase::Forward { .. } => Unknown::CoordinatorTimeout.into(),
            Phase::Answered => return None,
        })
    }
}

/// The outcome is unknown, because the copies that were made remain.
fn write_timeout(confirmed: usize, plan: &Plan) -> RequestError {
    if is_injected(Bug::UnknownReportedAsFailed) {
        return Unavailable::TooFewAnswers.into();
    }
    Unknown::WriteTimeout { confirmed: confirmed as u32, needed: plan.quorums.write as u32 }.into()
}
