//! How a coordinator reads a key: it asks the owners, waits for R answers, merges them, and repairs stale replicas.
//!
//! The *readers* are the owners that a read asks. A busy coordinator keeps some of them *spare*, and asks those only if
//! an answer is late, which is called *hedging*. A *stand-in* is a node that takes the place of an owner that is down.
//!
//! A read has one of three purposes: it answers a client, it finds out what a write without a context replaces, or it
//! *restores* this node's damaged copy. It goes through up to three phases:
//!
//! 1. `Asking`: it waits for enough answers ([`ActiveCoordinator::continue_read`]).
//! 2. `Repairing`: with blocking read repair, it returns what it found only once a read quorum holds that. So the
//!    second of two consecutive reads never returns less than the first, as long as 2R > N.
//! 3. `Answered`: answers that arrive late are compared as well, and those replicas are repaired in the background.
//!
//! Each answer comes with the reader's *partition clock*: a version vector of all writes that it has seen in the key's
//! partition. The *receipt* tells the client which nodes were asked, have answered, and were repaired. A key is *at
//! hand* if this node can look it up without waiting for its disk. If it is not, the read pauses until the disk has
//! delivered it.

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use core::mem;

use bytes::Bytes;

use super::ActiveCoordinator;
use super::operation::{Operation, Phase, Purpose, QuorumCall, Read, State, call_and_state};
use super::plan::ReadRepair;
use super::read_quorum::{Readers, Spare};
use super::write::Replaced;
use crate::eventual::UNAWAITED;
use crate::eventual::merge_copies::{ReplicaCopy, are_equivalent, merge_all, record_of, values_of};
use crate::eventual::objects::{load, object_key};
use crate::eventual::replica::answers::fit_to_reply_limit;
use crate::model::error::Unavailable;
use crate::model::event::EventKind;
use crate::model::id::NodeId;
use crate::model::message::CorrelationId;
use crate::model::message::eventual::{EventualMessage, Refusal};
use crate::model::request::eventual::{EventualReply, Record};
use crate::model::time::Mono;
use crate::model::timers::earliest;
use crate::model::version::{Clock, Context, Object};
use crate::primitives::hash;

/// Whether a read waits until a replica confirms its repair.
#[derive(Clone, Copy)]
pub(super) enum Confirmation {
    Awaited,
    Ignored,
}

impl ActiveCoordinator<'_, '_> {
    /// Opens a new operation for a read, and asks the readers.
    pub(super) fn start_read(
        &mut self,
        correlation: CorrelationId,
        call: QuorumCall,
        purpose: Purpose,
    ) {
        let read = Read { purpose, phase: Phase::Asking, receipt: self.new_receipt() };
        self.open.insert(correlation, Box::new(Operation { call, state: State::Read(read) }));
        self.ask_readers(correlation);
    }

    /// Forgets the answers so far, and asks the current readers once the key is at hand.
    pub(super) fn restart_read(&mut self, correlation: CorrelationId) {
        let Some((call, State::Read(read))) = call_and_state(self.open, correlation) else {
            return;
        };
        // A restore leaves out the copy of this node, so it needs nothing from the disk.
        if matches!(read.purpose, Purpose::Restore) || call.poll_key(self.env).is_ready() {
            return self.ask_readers(correlation);
        }

        // The read begins when the disk has delivered the key.
        read.phase = Phase::Asking;
        call.readers = Readers::default();
    }

    /// Asks the current readers, including this node if it is one.
    fn ask_readers(&mut self, correlation: CorrelationId) {
        let env = &mut *self.env;
        let me = self.replica.id();
        let open_operations = self.open.len();
        let Some((call, State::Read(read))) = call_and_state(self.open, correlation) else {
            return;
        };
        let is_restore = matches!(read.purpose, Purpose::Restore);
        let QuorumCall { plan, readers, .. } = call;

        // Choose the readers, and give up at once if too few can be reached.
        read.phase = Phase::Asking;
        *readers = if is_restore {
            Readers::all_except(me, env.layout.readers(plan.partition), env.now.mono)
        } else {
            Readers::choose(env, me, plan)
        };
        if let Err(error) = readers.check_reachable(env.peers.reachable(), plan.sizes.owner_reads) {
            let error = plan.reword_read_error(error);
            return self.finish(correlation, Err(error.into()));
        }

        // The read before a put settles for W answers after half of its time. Make sure that `hedge_late_reads` runs by
        // then.
        self.hedging.plan_check_by(readers.cut_short_at(plan));

        // Only a read with one quorum of owners may keep readers spare. A restore asks all readers at once. So does a
        // read with stand-ins, and one that needs both the old and the new owners of a moving partition.
        let quorum = if is_restore { None } else { readers.single_strict_quorum() };
        self.hedging.note_load(env, open_operations);
        let spare = self.hedging.choose_spare(env, correlation, me, plan, quorum);
        readers.begin(spare.unwrap_or(Spare::None), &mut read.receipt);
        read.receipt.repaired.clear();
        read.receipt.epoch = env.layout.epoch;

        // The local copy comes first, because the requests to the others carry a hash of it. A reader with an equal
        // copy then sends no values back.
        let mut unreadable_key = None;
        if readers.is_asked(me) {
            match load(env, plan.partition, &plan.key) {
                Ok(None) => call.add_own_copy(self.replica, None),
                Ok(Some((object, at))) => match fit_to_reply_limit(object, plan.reply_limit) {
                    Ok(object) => call.add_own_copy(self.replica, Some((object, at))),
                    Err(refusal) => return self.on_refused_read(correlation, refusal),
                },
                Err(_) => unreadable_key = Some(plan.key.clone()),
            }
        }

        for node in call.readers.asked().filter(|node| *node != me) {
            call.readers.ask(env, correlation, &call.plan, node);
        }

        // If the local copy is damaged, the read continues when that is restored, or when other readers answer.
        match unreadable_key {
            Some(key) => self.restore(&key),
            None => self.continue_read(correlation),
        }
    }

    /// Handles a reader's refusal. If the values are too large for the reply, the read ends, and its client asks again
    /// with a higher limit.
    fn on_refused_read(&mut self, correlation: CorrelationId, refusal: Refusal) {
        let Some(operation) = self.open.get_mut(&correlation) else { return };

        // After any other refusal, ask the spare readers. A reader that refuses because it has a newer layout also
        // sends that layout, and the read then starts again.
        let Refusal::ReplyTooLarge(bytes) = refusal else {
            return operation.hedge(self.env, correlation);
        };

        if !operation.is_answered() {
            self.finish(correlation, Err(Unavailable::ReplyTooLarge { bytes }.into()));
        }
        // `finish` may keep the read open for late answers, so remove it here.
        self.forget(correlation);
    }

    /// Looks for late reads, if it is time to. One timer serves all reads.
    ///
    /// A late read asks its spare readers. If W is less than R, the read before a put is also *cut short* after half of
    /// its time: it settles for W answers. A value that it then misses becomes a sibling of the put's value.
    pub(super) fn hedge_late_reads(&mut self) {
        let now = self.env.now.mono;
        let is_check_due = self.hedging.take_due_check(now);
        if !is_check_due {
            return;
        }
        let is_due = |time: Option<Mono>| time.is_some_and(|at| at <= now);

        for correlation in self.open.select(|operation| is_due(operation.hedges_at())) {
            let Some(operation) = self.open.get_mut(&correlation) else { continue };
            let readers = &operation.call.readers;
            for node in readers.asked().filter(|node| !readers.has_answered(*node)) {
                self.hedging.note_late(node, now - readers.asked_at(node));
            }
            operation.hedge(self.env, correlation);
        }

        for correlation in self.open.select(|operation| is_due(operation.cut_short_at())) {
            let Some((call, _)) = call_and_state(self.open, correlation) else { continue };
            call.readers.cut_short(&call.plan);
            self.continue_read(correlation);
        }

        let late_at =
            |operation: &Operation| earliest(operation.hedges_at(), operation.cut_short_at());
        let next_late = self.open.iter().filter_map(|(_, operation)| late_at(operation)).min();
        self.hedging.plan_next_check(next_late, now);
    }

    /// Handles the answer of a reader whose copy equals that of this node. The reader has sent no values, so this
    /// node's copy is recorded as its answer.
    pub(crate) fn on_fetched_equal(
        &mut self,
        from: NodeId,
        correlation: CorrelationId,
        seen: Clock,
    ) {
        if let Some(operation) = self.open.get(&correlation)
            && let Some(own) = operation.call.readers.own_object()
        {
            self.on_fetched(from, correlation, Ok(Some(own.clone())), seen);
        }
    }

    /// Handles the answer of a reader: its copy, and `seen`, its clock of the key's partition.
    pub(crate) fn on_fetched(
        &mut self,
        from: NodeId,
        correlation: CorrelationId,
        object: Result<Option<Object>, Refusal>,
        seen: Clock,
    ) {
        let Some((call, _)) = call_and_state(self.open, correlation) else { return };
        if !call.readers.is_asked(from) {
            return;
        }
        let object = match object {
            Ok(object) => object,
            Err(refusal) => return self.on_refused_read(correlation, refusal),
        };
        // A stand-in, which takes writes for an owner that is down, holds only recent ones. If it has no copy, the key
        // may still exist.
        if object.is_none() && !call.readers.counts_absence_on(from, &call.plan) {
            return;
        }

        if !call.readers.has_answered(from) {
            self.hedging.note_answer_time(from, self.env.now.mono - call.readers.asked_at(from));
        }

        self.record_answer(from, correlation, ReplicaCopy { object, seen });
    }

    /// Records a reader's copy, and does what the current phase of the read requires.
    fn record_answer(&mut self, from: NodeId, correlation: CorrelationId, copy: ReplicaCopy) {
        let Some((call, state)) = call_and_state(self.open, correlation) else { return };
        // If a write has followed the read, nothing else remains to be done.
        let State::Read(read) = state else { return call.readers.record(from, copy) };
        let needs_no_repair = match &read.phase {
            Phase::Repairing(repair) => copy.is_up_to_date(repair.merged()),
            _ => false,
        };
        call.readers.record(from, copy);

        match &mut read.phase {
            Phase::Asking => self.continue_read(correlation),
            // The reader already holds the merged object, which counts like a confirmed repair.
            Phase::Repairing(repair) if needs_no_repair => {
                repair.confirm(from);
                self.answer_if_repaired(correlation);
            }
            // This reader is stale, too, and has not been sent the repair yet.
            Phase::Repairing(repair) if !read.receipt.repaired.contains(&from) => {
                let merged = repair.merged().clone();
                read.receipt.repaired.push(from);
                self.repair_replica(correlation, Confirmation::Awaited, from, &merged);
                self.answer_if_repaired(correlation);
            }
            Phase::Answered => {
                if !call.awaits_readers(self.env.peers.reachable()) {
                    self.repair_late_answers(correlation);
                    self.forget(correlation);
                }
            }
            // This reader is stale, but has been sent the repair already.
            Phase::Repairing(_) => {}
        }
    }

    /// Continues once enough readers have answered: with the answer, a repair, or the write that follows.
    pub(super) fn continue_read(&mut self, correlation: CorrelationId) {
        let Some((call, state)) = call_and_state(self.open, correlation) else { return };
        let State::Read(read) = state else { return };
        if call.awaits_disk() || !call.readers.have_enough_answers(call.plan.sizes.owner_reads) {
            return;
        }

        read.receipt.acknowledged = call.readers.answers().keys().collect();
        let merged = merge_all(call.readers.answers().values());
        if matches!(read.purpose, Purpose::Restore) {
            return self.end_restore(correlation, &merged);
        }

        // While most owners have lost their data and are being filled again, finding no value does not prove that there
        // is none. Only a put goes on anyway: a value that it has not seen becomes its sibling.
        let may_miss_key = !call.plan.reads_for_put()
            && self.env.layout.may_lack_keys(call.plan.partition)
            && values_of(&merged, self.env.expiry_time()).is_empty();
        if may_miss_key {
            return self.finish(correlation, Err(Unavailable::Refilling.into()));
        }

        let Purpose::Write(writes) = &mut read.purpose else {
            return self.answer_or_repair(correlation, merged);
        };

        // The read has found out what the write replaces. The write loads the local copy, which must be at hand.
        if call.poll_key(self.env).is_pending() {
            return;
        }
        let seen = Context::of(&call.plan.key, call.readers.clock_for_client(&merged));
        let writes = mem::take(writes);
        let receipt = mem::take(&mut read.receipt);
        *state = State::Draft { writes, read_contexts: BTreeMap::new(), receipt };
        self.begin_write(correlation, Replaced::AsRead(seen));
    }

    /// Answers with the merged object, unless stale replicas must be repaired first.
    fn answer_or_repair(&mut self, correlation: CorrelationId, merged: Object) {
        let Some((call, State::Read(read))) = call_and_state(self.open, correlation) else {
            return;
        };

        // The client's context is fixed now, because later answers may contain more than the client gets to see.
        let seen = call.readers.clock_for_client(&merged);
        let stale = call.readers.stale(&merged);
        if stale.is_empty() || call.plan.repair != ReadRepair::Blocking {
            return self.answer_read(correlation, &merged, seen);
        }

        // To repair its own copy, this node must have the key at hand. If not, the read continues after the disk read.
        if stale.contains(&self.replica.id()) && call.poll_key(self.env).is_pending() {
            return;
        }

        // A replica *prunes* a long version vector: it drops the entries that its partition clock covers. So `merged`
        // may lack entries, which a stale replica needs to learn what was replaced. `seen` includes the partition
        // clocks, so `widened` takes the entries from there.
        let may_be_pruned = merged.reaches(call.plan.limits.clock_threshold);
        let merged = if may_be_pruned { merged.widened(&seen) } else { merged };

        let repair = call.readers.blocking_repair(merged.clone(), seen, &stale);
        read.phase = Phase::Repairing(repair);
        read.receipt.repaired.clone_from(&stale);
        for node in stale {
            self.repair_replica(correlation, Confirmation::Awaited, node, &merged);
        }
        self.answer_if_repaired(correlation);
    }

    /// Answers once enough replicas hold what was found.
    pub(super) fn answer_if_repaired(&mut self, correlation: CorrelationId) {
        let Some((_, State::Read(read))) = call_and_state(self.open, correlation) else { return };
        let Phase::Repairing(repair) = &read.phase else { return };
        if let Some((merged, seen)) = repair.outcome() {
            self.answer_read(correlation, &merged, seen);
        }
    }

    /// Compares all answers again when no more are expected, and repairs stale replicas.
    pub(super) fn repair_late_answers(&mut self, correlation: CorrelationId) {
        let Some((call, State::Read(read))) = call_and_state(self.open, correlation) else {
            return;
        };
        if call.plan.repair == ReadRepair::Off || are_equivalent(call.readers.answers().values()) {
            return;
        }

        let merged = merge_all(call.readers.answers().values());
        let mut stale = call.readers.stale(&merged);
        stale.retain(|node| !read.receipt.repaired.contains(node));

        // Nobody waits for this repair, so it is left to anti-entropy if this node would have to wait for its disk.
        let me = self.replica.id();
        let key = object_key(call.plan.partition, &call.plan.key);
        if stale.contains(&me) && !self.env.store.is_at_hand(&key, &*self.env.disk) {
            stale.retain(|node| *node != me);
        }

        for node in stale {
            self.repair_replica(correlation, Confirmation::Ignored, node, &merged);
        }
    }

    /// Answers with the merged object. `seen` is what the client knows of the key from now on.
    fn answer_read(&mut self, correlation: CorrelationId, merged: &Object, seen: Clock) {
        let Some((call, State::Read(read))) = call_and_state(self.open, correlation) else {
            return;
        };
        // Only the values of the record are needed, so its key is left empty.
        let Record { values, has_concurrent_delete, .. } =
            record_of(Bytes::new(), merged, self.env.expiry_time());
        let receipt = Box::new(read.receipt.clone());
        let context = Context::of(&call.plan.key, seen);
        let reply = EventualReply::Read { values, has_concurrent_delete, context, receipt };

        if !call.awaits_readers(self.env.peers.reachable()) {
            self.repair_late_answers(correlation);
        }
        self.finish(correlation, Ok(reply));
    }

    /// Sends a stale replica the merged object of a read.
    pub(super) fn repair_replica(
        &mut self,
        correlation: CorrelationId,
        confirmation: Confirmation,
        node: NodeId,
        merged: &Object,
    ) {
        let Some((call, _)) = call_and_state(self.open, correlation) else { return };
        let key = call.plan.key.clone();
        let partition = call.plan.partition;
        self.env.out.event(EventKind::Repaired { replica: node, key: hash::of(&key) });

        let object = merged.clone();
        if node != self.replica.id() {
            // A watch follows each node's feed of changed keys. Add the key to this node's feed, so that a watch cannot
            // miss what this repair brings.
            self.replica.feed.push_repaired(self.env, &key, merged);
            let epoch = self.env.layout.epoch;
            let correlation = match confirmation {
                Confirmation::Awaited => correlation,
                Confirmation::Ignored => UNAWAITED,
            };
            let message = EventualMessage::Store { correlation, epoch, key, object };
            self.env.out.send(node, Some(partition), call.depends_on, message);
            return;
        }

        // This node's own copy counts at once, because the answer waits until it is durable.
        if let Ok(at) = self.store_or_restore(&[(key, object)])
            && let Some((call, State::Read(read))) = call_and_state(self.open, correlation)
        {
            call.depends_on = call.depends_on.max(at);
            if let Phase::Repairing(repair) = &mut read.phase {
                repair.confirm(node);
            }
        }
    }
}
