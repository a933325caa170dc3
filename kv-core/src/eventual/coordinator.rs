//! Carries out the reads and writes of clients. This file starts and ends them; [`read`] and [`mod@write`] have the
//! steps between.
//!
//! Each [`operation`] has a fixed [`plan`]. Its [`readers`] and [`writers`] count the answers, and say when they make
//! a [`quorum`]. A busy coordinator asks only R owners at first ([`hedging`]). The copies of a write that stay
//! [`unconfirmed`] become hints. A [`batch`] writes several keys together.

mod batch;
mod hedging;
mod operation;
pub(super) mod plan;
mod quorum;
mod read;
mod readers;
mod unconfirmed;
mod write;
mod writers;

use alloc::boxed::Box;

use self::hedging::Hedging;
use self::operation::{Operation, Phase};
use self::unconfirmed::Unconfirmed;
use self::write::{may_coordinate, must_wait};
use super::repair::hints::Hints;
use super::replica::Replica;
use super::{Env, OPERATIONS_MAX, deliver};
use crate::injected_bugs::{Bug, is_injected};
use crate::model::error::{RequestError, Unknown};
use crate::model::id::{LogPosition, NodeId, RequestId};
use crate::model::message::CorrelationId;
use crate::model::request::Room;
use crate::model::request::eventual::{EventualReply, EventualRequest};
use crate::model::settings::Settings;
use crate::model::time::{Micros, Mono};
use crate::outbox::Outbox;
use crate::requests::{Origin, Requests};
use crate::timers::earliest;

#[derive(Clone, Debug, Default)]
pub(super) struct Coordinator {
    operations: Requests<Box<Operation>>,
    hedging: Hedging,
    unconfirmed: Unconfirmed,
    hints: Hints,
}

impl Coordinator {
    pub(super) fn operations(&self) -> usize {
        self.operations.len()
    }

    pub(super) fn clients(&self) -> usize {
        self.operations.clients()
    }

    pub(super) fn awaits(&self, node: NodeId) -> bool {
        self.operations.iter().any(|(_, operation)| operation.is_forwarded_to(node))
    }

    pub(super) fn hints(&self) -> &Hints {
        &self.hints
    }

    pub(super) fn hints_mut(&mut self) -> &mut Hints {
        &mut self.hints
    }

    pub(super) fn next_deadline(&self) -> Option<Mono> {
        let operations = earliest(self.operations.next_deadline(), self.hedging.next_deadline());
        earliest(operations, earliest(self.unconfirmed.next_deadline(), self.hints.next_deadline()))
    }

    /// Starts an operation, or forwards it if it is a write that another node must coordinate.
    /// A `timeout` replaces that of the request: the client of a forwarded one has already waited.
    pub(super) fn start(
        &mut self,
        env: &mut Env<'_>,
        replica: &mut Replica,
        origin: Origin,
        request: EventualRequest,
        timeout: Option<Micros>,
        room: Room,
    ) {
        if let EventualRequest::Watch(request) = request {
            return replica.watch(env, origin, request);
        }
        let operation = match Operation::new(env, replica.id(), origin, &request, timeout, room) {
            Ok(operation) if self.has_capacity(&operation, env.settings) => Box::new(operation),
            Ok(_) => return self.refuse(env, replica, origin, RequestError::Busy),
            Err(error) => return self.refuse(env, replica, origin, error),
        };
        let correlation = replica.new_correlation();
        let writes = operation.intent.writes();
        let forwards = !writes.is_empty() && !may_coordinate(env, replica.id(), &operation);
        if !writes.is_empty() && !forwards && must_wait(env, operation.plan.partition) {
            return self.refuse(env, replica, origin, RequestError::Busy);
        }
        let is_batch = writes.len() > 1;
        let reads_first = operation.intent.reads_first();
        self.operations.insert(correlation, operation);
        if forwards {
            self.forward(env, replica, correlation, request);
        } else if !reads_first {
            self.begin_write(env, replica, correlation, None);
        } else if is_batch {
            self.read_contexts(env, replica, correlation);
        } else {
            self.begin_read(env, replica, correlation);
        }
    }

    /// Whether another operation may start.
    fn has_capacity(&self, operation: &Operation, settings: &Settings) -> bool {
        self.operations.len() < OPERATIONS_MAX
            && self.operations.fits(operation.intent.bytes(), settings)
    }

    /// Answers a request that was not started.
    fn refuse(
        &mut self,
        env: &mut Env<'_>,
        replica: &mut Replica,
        origin: Origin,
        error: RequestError,
    ) {
        match origin {
            Origin::Batch { correlation, .. } => self.finish(env, replica, correlation, Err(error)),
            _ => deliver(env, origin, None, LogPosition::START, Err(error)),
        }
    }

    pub(super) fn cancel(&mut self, id: RequestId) {
        self.operations.detach(id);
    }

    /// Stops waiting for a peer. The outcome of the requests that were forwarded to it is unknown.
    pub(super) fn on_link_down(&mut self, env: &mut Env<'_>, replica: &mut Replica, peer: NodeId) {
        self.hints.interrupt();
        self.unconfirmed.give_up(env, peer, &mut self.hints);
        for correlation in self.operations.select(|it| it.readers.is_asked(peer)) {
            if let Some(operation) = self.operations.get_mut(&correlation) {
                operation.hedge(env, correlation);
            }
        }
        for correlation in self.operations.select(|it| it.is_forwarded_to(peer)) {
            self.finish(env, replica, correlation, Err(Unknown::LinkLost.into()));
        }
    }

    /// Repeats to a peer the requests that it has not answered.
    pub(super) fn on_link_up(&mut self, env: &mut Env<'_>, replica: &mut Replica, peer: NodeId) {
        for correlation in self.operations.select(|_| true) {
            let Some(operation) = self.operations.get_mut(&correlation) else { continue };
            match &operation.phase {
                Phase::Write(_) => operation.ask_writers(env, correlation, |node| node == peer),
                Phase::Repair(repair) if operation.receipt.repaired.contains(&peer) => {
                    if !repair.is_held_by(peer) {
                        let merged = repair.merged().clone();
                        self.repair_replica(env, replica, correlation, correlation, peer, &merged);
                    }
                }
                Phase::Read | Phase::Repair(_) => {
                    if operation.readers.is_asked(peer) && !operation.readers.has_answered(peer) {
                        operation.readers.ask(env, correlation, &operation.plan, peer);
                    }
                }
                Phase::Forward { .. } | Phase::Contexts | Phase::Answered => {}
            }
        }
    }

    /// Starts each read again with the current readers, and sends each write to the current writers that have not
    /// confirmed it.
    pub(super) fn follow_layout(&mut self, env: &mut Env<'_>, replica: &mut Replica) {
        for correlation in self.operations.select(|_| true) {
            let Some(operation) = self.operations.get_mut(&correlation) else { continue };
            if let Phase::Write(writers) = &mut operation.phase {
                writers.follow_layout(env, &operation.plan, &mut operation.receipt);
                operation.ask_writers(env, correlation, |_| true);
                self.check_write(env, replica, correlation);
            } else if operation.is_reading()
                && let Some(operation) = self.operations.remove(&correlation)
            {
                let renewed = replica.new_correlation();
                replica.restores_mut().renumber(&operation.plan.key, correlation, renewed);
                self.operations.insert(renewed, operation);
                self.begin_read(env, replica, renewed);
            }
        }
        self.hedging.follow_layout(env.layout);
    }

    /// Ends the operations that have timed out, and hedges the reads that are late.
    pub(super) fn on_timer(&mut self, env: &mut Env<'_>, replica: &mut Replica) {
        while let Some(correlation) = self.operations.pop_expired(env.now.mono) {
            let Some(operation) = self.operations.get(&correlation) else { continue };
            let is_removed = is_removed_at_deadline(operation);
            match operation.timeout_error() {
                Some(error) => self.finish(env, replica, correlation, Err(error)),
                None => self.repair_late_answers(env, replica, correlation),
            }
            if is_removed {
                self.forget(replica, correlation);
            }
        }
        self.hedge_late_reads(env);
        self.unconfirmed.expire(env, &mut self.hints);
    }

    pub(super) fn leave(&mut self, out: &mut Outbox) {
        for operation in self.operations.take_all() {
            if let (Origin::Client(id), Some(error)) = (operation.origin, operation.removal_error())
            {
                out.reply(id, operation.after, Err(error));
            }
        }
        (self.hedging, self.unconfirmed, self.hints) = Default::default();
    }

    /// Answers an operation and forgets it, unless late answers may still reveal stale replicas.
    fn finish(
        &mut self,
        env: &mut Env<'_>,
        replica: &mut Replica,
        correlation: CorrelationId,
        result: Result<EventualReply, RequestError>,
    ) {
        let Some(operation) = self.operations.get_mut(&correlation) else { return };
        let for_batch = match operation.origin {
            Origin::Batch { correlation, write } => Some((correlation, write, result.clone())),
            _ => None,
        };
        debug_assert!(!operation.is_answered(), "an operation is answered only once");
        deliver(env, operation.origin, Some(operation.plan.partition), operation.after, result);
        self.unconfirmed.track(env, correlation, operation, &mut self.hints);
        let awaits_readers = operation.awaits_readers(env.reachable);
        operation.phase = Phase::Answered;
        if !awaits_readers {
            self.forget(replica, correlation);
        } else if let Origin::Client(id) = operation.origin {
            self.operations.detach(id);
        }
        if let Some((batch, write, result)) = for_batch {
            self.on_context(env, replica, batch, write, result);
        }
    }

    fn forget(&mut self, replica: &mut Replica, correlation: CorrelationId) {
        if let Some(operation) = self.operations.remove(&correlation)
            && operation.is_restore()
        {
            replica.restores_mut().end(&operation.plan.key, correlation);
        }
    }
}

fn is_removed_at_deadline(operation: &Operation) -> bool {
    !(operation.is_answered() && is_injected(Bug::AnsweredNeverRemoved))
}
