//! The coordinator carries out the reads and writes of clients, each as an *operation* with its own correlation id.
//! This file starts operations, and passes on the events that concern all of them: timers, links and layouts.
//!
//! A read takes the steps in [`read`]. A write takes these, one file each:
//!
//! 1. [`route`] decides whether this node coordinates it, or forwards it.
//! 2. [`read`] finds out what it replaces, if the client has sent no context.
//! 3. [`mod@write`] stores it on this node, and sends it to the other owners.
//! 4. [`write_quorum`] counts their confirmations.
//! 5. [`answer`] tells the client.
//!
//! Each [`operation`] has a fixed [`plan`]. Its [`read_quorum`] waits for R answers, and its [`write_quorum`] for W
//! confirmations. The other files handle special cases:
//!
//! - [`stand_ins`] take the writes of owners that are down, and their answers count too.
//! - With [`hedging`], a busy coordinator asks only R owners at first, and the others if an answer is late.
//! - If an owner leaves a write [`unconfirmed`], the coordinator keeps a *hint*, so that the owner gets it later.
//! - A [`batch`] writes several keys together.
//! - A [`restore`] replaces a damaged copy.
//!
//! [`Coordinator`] holds the state. The logic is in [`ActiveCoordinator`], which adds the replica and the node's
//! environment for one input. Each of the files above adds its methods to that type.

mod answer;
mod batch;
mod hedging;
mod operation;
pub(super) mod plan;
mod read;
mod read_quorum;
mod restore;
mod route;
mod stand_ins;
mod unconfirmed;
mod write;
mod write_quorum;

use alloc::boxed::Box;
use alloc::vec::Vec;

use self::hedging::Hedging;
use self::operation::{Operation, Phase, Purpose, QuorumCall, State, call_and_state};
use self::read::Confirmation;
use self::unconfirmed::Unconfirmed;
use super::repair::hinted_handoff::Hints;
use super::replica::Replica;
use super::{Env, OPERATIONS_MAX};
use crate::io::outbox::Outbox;
use crate::model::error::{RequestError, Unknown};
use crate::model::id::{NodeId, PrefetchId, RequestId};
use crate::model::message::CorrelationId;
use crate::model::request::ReplyLimit;
use crate::model::request::eventual::{EventualRequest, KeyWrite, Receipt};
use crate::model::time::{Micros, Mono};
use crate::model::timers::earliest;
use crate::primitives::injected_bugs::{Bug, is_injected};
use crate::requests::{Forward, InFlight, Origin, UnappliedWrite, Whose};

/// The open operations of one node, and what outlasts them.
#[derive(Clone, Debug, Default)]
pub(super) struct Coordinator {
    open: InFlight<Box<Operation>>,
    /// How fast the other owners answer, so that a busy coordinator can ask only the fastest.
    hedging: Hedging,
    /// The copies that owners have yet to confirm, of writes that are answered already.
    unconfirmed: Unconfirmed,

    /// The writes that owners have missed. The coordinator adds them, and the repairs deliver them.
    pub(super) hints: Hints,
}

/// How long an operation may take.
#[derive(Clone, Copy)]
pub(super) enum Timeout {
    /// As long as its request says, or else the settings.
    AsRequested,
    /// The client has waited already, here or at another node, and only this much time is left.
    Remaining(Micros),
}

/// The coordinator at work, with what it borrows for one input.
pub(super) struct ActiveCoordinator<'a, 'env> {
    env: &'a mut Env<'env>,
    replica: &'a mut Replica,
    open: &'a mut InFlight<Box<Operation>>,
    hedging: &'a mut Hedging,
    unconfirmed: &'a mut Unconfirmed,
    hints: &'a mut Hints,
}

impl Coordinator {
    /// Borrows the coordinator, the environment and the replica together, to handle one input.
    pub(super) fn with<'a, 'env>(
        &'a mut self,
        env: &'a mut Env<'env>,
        replica: &'a mut Replica,
    ) -> ActiveCoordinator<'a, 'env> {
        let Self { open, hedging, unconfirmed, hints } = self;
        ActiveCoordinator { env, replica, open, hedging, unconfirmed, hints }
    }

    /// Removes the operations of the writes that have changed nothing yet, and returns these writes. `whose` selects
    /// the writes by the client or the member that has sent them.
    pub(super) fn withdraw(&mut self, whose: Whose) -> Vec<UnappliedWrite> {
        let unwritten = self.open.unwritten(whose);
        let withdraw = |correlation| {
            let operation = self.open.remove(correlation)?;
            Some(operation.call.as_unapplied_write(operation.unwritten()?))
        };
        unwritten.iter().filter_map(withdraw).collect()
    }

    /// Finds a client's write that is not in this node's log: it still reads what it replaces, or it was forwarded. In
    /// the second case, also returns where it went.
    pub(super) fn find_write(&self, id: RequestId) -> Option<(UnappliedWrite, Option<Forward>)> {
        let (correlation, operation) = self.open.of_client(id)?;
        let Operation { call, state } = &**operation;

        if let State::Forwarded { writes, to, .. } = state {
            let forward = Forward { to: *to, correlation, about: Some(call.plan.partition) };
            Some((call.as_unapplied_write(writes), Some(forward)))
        } else {
            let writes = operation.unwritten()?;
            Some((call.as_unapplied_write(writes), None))
        }
    }

    pub(super) fn check_invariants(&self) {
        self.open.check_invariants();
        self.hints.check_invariants();
        for (_, operation) in self.open.iter() {
            if let State::Write(write) = &operation.state {
                write.check_invariants();
            }
        }
    }

    pub(super) fn operations(&self) -> usize {
        self.open.len()
    }

    pub(super) fn waiting_clients(&self) -> usize {
        self.open.clients()
    }

    /// Whether a write that this node has forwarded waits for the answer of a member.
    pub(super) fn awaits(&self, node: NodeId) -> bool {
        self.open.iter().any(|(_, operation)| operation.is_forwarded_to(node))
    }

    pub(super) fn next_deadline(&self) -> Option<Mono> {
        let operations = earliest(self.open.next_deadline(), self.hedging.next_deadline());
        let copies = earliest(self.unconfirmed.next_deadline(), self.hints.next_deadline());
        earliest(operations, copies)
    }

    /// Forgets a client that no longer waits. Its operation continues.
    pub(super) fn cancel(&mut self, id: RequestId) {
        self.open.detach(id);
    }

    /// Ends all operations, because this node is no longer a member.
    pub(super) fn leave(&mut self, out: &mut Outbox) {
        for operation in self.open.take_all() {
            if let Origin::Client(id) = operation.call.origin
                && let Some(error) = operation.removal_error()
            {
                out.reply(id, operation.call.depends_on, Err(error));
            }
        }

        self.hedging = Hedging::default();
        self.unconfirmed = Unconfirmed::default();
        self.hints = Hints::default();
    }
}

impl ActiveCoordinator<'_, '_> {
    /// Starts an operation, or forwards it if it is a write that another node must coordinate.
    pub(super) fn start(
        &mut self,
        origin: Origin,
        request: EventualRequest,
        reply_limit: ReplyLimit,
    ) {
        self.start_with_timeout(origin, request, Timeout::AsRequested, reply_limit);
    }

    /// Like [`Self::start`], for a request that may have used up a part of its time.
    pub(super) fn start_with_timeout(
        &mut self,
        origin: Origin,
        request: EventualRequest,
        timeout: Timeout,
        reply_limit: ReplyLimit,
    ) {
        // A watch needs no quorum, so it is no operation. The replica handles it.
        if let EventualRequest::Watch(request) = request {
            return self.replica.watch(self.env, origin, request);
        }

        // `writes` is empty for a read, and has one entry for each key that a put, a delete or a batch changes.
        let (mut call, writes) =
            match QuorumCall::new(self.env, origin, &request, timeout, reply_limit) {
                Ok(checked) => checked,
                Err(error) => return self.refuse(origin, error),
            };
        if self.open.len() >= OPERATIONS_MAX || !self.open.fits(call.value_bytes, self.env.settings)
        {
            return self.refuse(origin, RequestError::Busy);
        }

        // A put without a context first reads what it replaces. That read waits for R answers only during the first
        // half of the time. Afterwards W answers are enough, so that the write still has time.
        if self.is_for_put(origin, &writes) {
            let now = self.env.now.mono;
            let time_left = call.plan.deadline - now;
            call.plan.put_reads_until = Some(now + Micros(time_left.0 / 2));
        }

        let correlation = self.replica.new_correlation();
        if writes.is_empty() {
            self.start_read(correlation, call, Purpose::Answer);
        } else {
            self.start_write(correlation, call, writes, request);
        }
    }

    /// Whether an operation is a single put, or a read that a batch has started for one of its puts.
    fn is_for_put(&self, origin: Origin, writes: &[KeyWrite]) -> bool {
        // A write without a value is a delete. A read for a batch has no `writes` of its own. Its origin names the
        // batch, and the index of the write that it reads for.
        let Origin::Batch { correlation, write: index } = origin else {
            return matches!(writes, [write] if write.value.is_some());
        };
        let batch = self.open.get(&correlation).map(|operation| &operation.state);
        matches!(batch, Some(State::Draft { writes, .. }) if writes[index].value.is_some())
    }

    /// Begins the *receipt* of an operation: the report to the client of which nodes were asked, and which answered.
    fn new_receipt(&self) -> Receipt {
        Receipt {
            coordinator: self.replica.id(),
            epoch: self.env.layout.epoch,
            settings: self.env.settings_stamp,
            ..Receipt::default()
        }
    }

    /// Stops waiting for a peer. The outcome of the requests that were forwarded to it is unknown.
    pub(super) fn on_link_down(&mut self, peer: NodeId) {
        // End the current delivery of hints, which may have used this link. The copies that the peer has not confirmed
        // become hints.
        self.hints.interrupt();
        self.unconfirmed.on_link_down(self.env, peer, self.hints);

        // Reads that wait for the peer ask the owners that they have left out so far.
        for correlation in self.open.select(|operation| operation.call.readers.is_asked(peer)) {
            if let Some(operation) = self.open.get_mut(&correlation) {
                operation.hedge(self.env, correlation);
            }
        }

        // Writes check whether they can still get their quorums.
        for correlation in self.open.select(|operation| matches!(operation.state, State::Write(_)))
        {
            self.answer_write_if_decided(correlation);
        }

        for correlation in self.open.select(|operation| operation.is_forwarded_to(peer)) {
            self.finish(correlation, Err(Unknown::LinkLost.into()));
        }
    }

    /// Repeats to a peer the requests that it has not answered.
    pub(super) fn on_link_up(&mut self, peer: NodeId) {
        for correlation in self.open.select(|operation| !operation.is_answered()) {
            self.ask_again(correlation, peer);
        }
    }

    /// Repeats one operation's request to a peer, if that has not answered it.
    fn ask_again(&mut self, correlation: CorrelationId, peer: NodeId) {
        let Some((call, state)) = call_and_state(self.open, correlation) else { return };
        match state {
            State::Read(read) => match &read.phase {
                // A read *repairs* the owners that have answered with a stale copy: it sends them the merged one.
                // The peer is such an owner, and has not confirmed its repair.
                Phase::Repairing(repair)
                    if read.receipt.repaired.contains(&peer) && !repair.is_held_by(peer) =>
                {
                    let merged = repair.merged().clone();
                    self.repair_replica(correlation, Confirmation::Awaited, peer, &merged);
                }
                _ if call.readers.awaits(peer) => {
                    call.readers.ask(self.env, correlation, &call.plan, peer);
                }
                _ => {}
            },
            State::Write(write) => write.ask(self.env, correlation, call, |node| node == peer),
            State::Draft { .. } | State::Forwarded { .. } => {}
        }
    }

    /// Adapts to a new layout, in which a key may have other owners. Sends each write to the owners that have not
    /// confirmed it, and continues each read.
    pub(super) fn follow_layout(&mut self) {
        for correlation in self.open.select(|_| true) {
            let Some(operation) = self.open.get_mut(&correlation) else { continue };
            if let State::Write(write) = &mut operation.state {
                write.follow_layout(self.env, &operation.call.plan);
                write.ask(self.env, correlation, &operation.call, |_| true);
                self.answer_write_if_decided(correlation);
            } else if operation.is_reading() {
                self.continue_read_in_new_layout(correlation);
            }
        }
        self.hedging.follow_layout(self.env.layout);
    }

    /// Starts a read again if its key has other owners now. Otherwise, the answers so far stay valid.
    fn continue_read_in_new_layout(&mut self, correlation: CorrelationId) {
        let Some((call, State::Read(read))) = call_and_state(self.open, correlation) else {
            return;
        };
        if read.receipt.epoch < self.replica.owner_changes.last_of(call.plan.partition) {
            return self.restart_read_with_new_id(correlation);
        }

        // A reader that has just started may have refused the earlier epoch all the same.
        let me = self.replica.id();
        let others = Vec::from_iter(call.readers.asked().filter(|node| *node != me));
        for node in others {
            self.ask_again(correlation, node);
        }
    }

    /// Starts a read again, so that late answers to its earlier requests do not count.
    fn restart_read_with_new_id(&mut self, old_id: CorrelationId) {
        let Some(operation) = self.open.remove(&old_id) else { return };
        let new_id = self.replica.new_correlation();
        // If this read restores a damaged copy, the replica's list of such reads needs the new id, too.
        self.replica.restores.renumber(&operation.call.plan.key, old_id, new_id);
        self.open.insert(new_id, operation);
        self.restart_read(new_id);
    }

    /// Continues the operations that have waited for this read of the disk.
    pub(super) fn on_prefetched(&mut self, read: PrefetchId) {
        let awaiting = self.open.select(|operation| {
            operation.call.waits.awaited() == Some(read) && !operation.is_answered()
        });
        for correlation in awaiting {
            let Some((call, state)) = call_and_state(self.open, correlation) else { continue };
            if let State::Draft { .. } = state {
                // A batch has waited for its keys.
                self.write_batch_when_at_hand(correlation);
            } else if call.readers.asked().next().is_none() {
                // The read has not asked anybody yet.
                self.restart_read(correlation);
            } else if call.poll_key(self.env).is_ready() {
                // The read has asked already, and then had to fetch this node's copy of the key again.
                self.continue_read(correlation);
            }
        }
    }

    /// Ends the operations that have timed out, and hedges the reads that are late.
    pub(super) fn on_timer(&mut self) {
        while let Some(correlation) = self.open.pop_expired(self.env.now.mono) {
            let Some(operation) = self.open.get(&correlation) else { continue };
            let must_be_removed = is_removed_at_deadline(operation);
            match operation.timeout_error() {
                Some(error) => self.finish(correlation, Err(error)),
                // The read was answered, and has only waited for late readers.
                None => self.repair_late_answers(correlation),
            }
            if must_be_removed {
                self.forget(correlation);
            }
        }

        self.hedge_late_reads();
        self.unconfirmed.expire(self.env, self.hints);
    }
}

/// Always true, unless the injected bug keeps answered operations for ever.
fn is_removed_at_deadline(operation: &Operation) -> bool {
    !(operation.is_answered() && is_injected(Bug::AnsweredNeverRemoved))
}
