//! Reads: ask the readers, wait for R answers, merge them, and repair stale replicas.
//!
//! A coordinator that holds a copy sends its digest along, and readers with an equal copy send no value back.
//!
//! With blocking read repair, a read returns what it found only once a read quorum holds it. So the
//! second of two consecutive reads never returns less than the first, as long as 2R > N. Later answers
//! of those that were [asked](super::hedging) are compared as well,
//! and those replicas are repaired without anybody waiting.
//!
//! A [restore](crate::eventual::replica::restores) is a read, too, whose result is written instead of returned.

use alloc::boxed::Box;

use bytes::Bytes;

use super::Coordinator;
use super::operation::{Intent, Operation, Phase};
use super::plan::{Plan, ReadRepair};
use super::readers::Readers;
use crate::eventual::copies::{Copy, are_equivalent, merge_all, values_of};
use crate::eventual::objects::load;
use crate::eventual::replica::Replica;
use crate::eventual::replica::answers::{Sender, fit};
use crate::eventual::replica::changes::Failure;
use crate::eventual::{Env, UNAWAITED};
use crate::hash;
use crate::injected_bugs::{Bug, is_injected};
use crate::model::error::Unavailable;
use crate::model::event::EventKind;
use crate::model::id::{LogPosition, NodeId};
use crate::model::message::CorrelationId;
use crate::model::message::eventual::{EventualMessage, Refusal};
use crate::model::request::Room;
use crate::model::request::eventual::{EventualReply, EventualRequest, QuorumOptions};
use crate::model::version::{Clock, Context, Object};
use crate::requests::Origin;

impl Coordinator {
    /// Asks the current readers, including this node if it is one.
    pub(super) fn begin_read(
        &mut self,
        env: &mut Env<'_>,
        replica: &mut Replica,
        correlation: CorrelationId,
    ) {
        let (me, open) = (replica.id(), self.operations.len());
        let Some(operation) = self.operations.get_mut(&correlation) else { return };
        let is_restore = operation.is_restore();
        let Operation { plan, phase, readers, receipt, .. } = &mut **operation;
        *phase = Phase::Read;
        *readers = match is_restore {
            true => Readers::all_except(me, env.layout.readers(plan.partition), env.now.mono),
            false => Readers::choose(env, me, plan),
        };
        if let Err(error) = readers.check_reachable(env.reachable, plan.quorums.owner_reads) {
            return self.finish(env, replica, correlation, Err(error.into()));
        }
        let quorum = readers.plain_quorum().filter(|_| !is_restore);
        let spare = self.hedging.spare(env, correlation, me, plan, quorum, open);
        readers.begin(spare.unwrap_or_default(), receipt);
        receipt.repaired.clear();
        receipt.epoch = env.layout.epoch;
        let mut lost = None;
        if readers.is_asked(me) {
            match load(env, plan.partition, &plan.key) {
                Ok(None) => operation.add_own_copy(replica, None),
                Ok(Some((object, at))) => match fit(object, plan.room) {
                    Ok(object) => operation.add_own_copy(replica, Some((object, at))),
                    Err(refusal) => {
                        return self.on_refused_read(env, replica, correlation, refusal);
                    }
                },
                Err(_) => lost = Some(plan.key.clone()),
            }
        }
        for node in operation.readers.asked().filter(|node| *node != me) {
            operation.readers.ask(env, correlation, &operation.plan, node);
        }
        match lost {
            Some(key) => self.restore(env, replica, &key),
            None => self.check_read(env, replica, correlation),
        }
    }

    /// Handles a refusal. A read that has too little room ends, and its client asks again with more.
    fn on_refused_read(
        &mut self,
        env: &mut Env<'_>,
        replica: &mut Replica,
        correlation: CorrelationId,
        refusal: Refusal,
    ) {
        let Some(operation) = self.operations.get_mut(&correlation) else { return };
        // A reader that refuses the epoch also sends its layout, and the read starts again under that.
        let Refusal::NoRoom(bytes) = refusal else {
            return operation.hedge(env, correlation);
        };
        if !operation.is_answered() {
            self.finish(env, replica, correlation, Err(Unavailable::NoRoom { bytes }.into()));
        }
        self.forget(replica, correlation);
    }

    /// Lets the reads that are late ask their spare readers.
    pub(super) fn hedge_late_reads(&mut self, env: &mut Env<'_>) {
        let now = env.now.mono;
        if !self.hedging.take_search(now) {
            return;
        }
        for correlation in self.operations.select(|it| it.hedges_at().is_some_and(|at| at <= now)) {
            let Some(operation) = self.operations.get_mut(&correlation) else { continue };
            let readers = &operation.readers;
            for node in readers.asked().filter(|node| !readers.has_answered(*node)) {
                self.hedging.note_late(node, now - readers.asked_at(node));
            }
            operation.hedge(env, correlation);
        }
        let next = self.operations.iter().filter_map(|(_, operation)| operation.hedges_at()).min();
        self.hedging.plan_search(next, now);
    }

    /// Handles the answer of a reader whose copy equals that of this node.
    pub(crate) fn on_fetched_equal(
        &mut self,
        env: &mut Env<'_>,
        replica: &mut Replica,
        from: NodeId,
        correlation: CorrelationId,
        seen: Clock,
    ) {
        if let Some(own) = self.operations.get(&correlation).and_then(|it| it.readers.own_object())
        {
            self.on_fetched(env, replica, from, correlation, Ok(Some(own.clone())), seen);
        }
    }

    /// Handles the answer of a reader.
    pub(crate) fn on_fetched(
        &mut self,
        env: &mut Env<'_>,
        replica: &mut Replica,
        from: NodeId,
        correlation: CorrelationId,
        object: Result<Option<Object>, Refusal>,
        seen: Clock,
    ) {
        let Some(operation) = self.operations.get_mut(&correlation) else { return };
        let object = match object {
            _ if !operation.readers.is_asked(from) => return,
            Ok(object) => object,
            Err(refusal) => return self.on_refused_read(env, replica, correlation, refusal),
        };
        if object.is_none() && !operation.readers.counts_absence_on(from, &operation.plan) {
            return;
        }
        if !operation.readers.has_answered(from) {
            self.hedging.answered(from, env.now.mono - operation.readers.asked_at(from));
        }
        let copy = Copy { object, seen };
        let is_complete = match &operation.phase {
            Phase::Repair(repair) => copy.is_up_to_date(repair.merged()),
            _ => false,
        };
        operation.readers.record(from, copy);
        match &mut operation.phase {
            Phase::Read => self.check_read(env, replica, correlation),
            Phase::Repair(repair) if is_complete => {
                repair.confirm(from);
                self.check_repair(env, replica, correlation);
            }
            Phase::Repair(repair) if !operation.receipt.repaired.contains(&from) => {
                let merged = repair.merged().clone();
                operation.receipt.repaired.push(from);
                self.repair_replica(env, replica, correlation, correlation, from, &merged);
                self.check_repair(env, replica, correlation);
            }
            Phase::Answered => {
                if !operation.awaits_readers(env.reachable) {
                    self.repair_late_answers(env, replica, correlation);
                    self.forget(replica, correlation);
                }
            }
            Phase::Repair(_) | Phase::Write(_) | Phase::Forward { .. } | Phase::Contexts => {}
        }
    }

    /// Continues once enough readers have answered: with the answer, a repair, or the write that follows.
    fn check_read(&mut self, env: &mut Env<'_>, replica: &mut Replica, correlation: CorrelationId) {
        let Some(operation) = self.operations.get_mut(&correlation) else { return };
        if !operation.readers.have_enough_answers(operation.plan.quorums.owner_reads) {
            return;
        }
        operation.receipt.acknowledged = operation.readers.answers().keys().collect();
        let merged = merge_all(operation.readers.answers().values());
        if let Intent::Restore = operation.intent {
            return self.end_restore(env, replica, correlation, &merged);
        }
        if let Intent::Write(_) = operation.intent {
            let seen = Context::of(&operation.plan.key, operation.readers.seen_in(&merged));
            return self.begin_write(env, replica, correlation, Some(seen));
        }
        // Later answers may contain more than the client gets to see.
        let seen = operation.readers.seen_in(&merged);
        let stale = operation.readers.stale(&merged);
        let waits = operation.plan.repair == ReadRepair::Blocking;
        if (stale.is_empty() && operation.readers.others_hold(&merged)) || !waits {
            return self.answer_read(env, replica, correlation, &merged, seen);
        }
        let repair = operation.readers.blocking_repair(merged.clone(), seen, &stale);
        operation.phase = Phase::Repair(repair);
        operation.receipt.repaired.clone_from(&stale);
        for node in stale {
            self.repair_replica(env, replica, correlation, correlation, node, &merged);
        }
        self.check_repair(env, replica, correlation);
    }

    /// Answers once enough replicas hold what was found.
    pub(super) fn check_repair(
        &mut self,
        env: &mut Env<'_>,
        replica: &mut Replica,
        correlation: CorrelationId,
    ) {
        let Some(operation) = self.operations.get(&correlation) else { return };
        let Phase::Repair(repair) = &operation.phase else { return };
        if let Some((merged, seen)) = repair.outcome() {
            self.answer_read(env, replica, correlation, &merged, seen);
        }
    }

    /// Compares all answers again when no more are expected, and repairs stale replicas.
    pub(super) fn repair_late_answers(
        &mut self,
        env: &mut Env<'_>,
        replica: &mut Replica,
        correlation: CorrelationId,
    ) {
        let Some(operation) = self.operations.get(&correlation) else { return };
        if operation.plan.repair == ReadRepair::Off
            || are_equivalent(operation.readers.answers().values())
        {
            return;
        }
        let merged = merge_all(operation.readers.answers().values());
        let mut stale = operation.readers.stale(&merged);
        stale.retain(|node| !operation.receipt.repaired.contains(node));
        for node in stale {
            self.repair_replica(env, replica, correlation, UNAWAITED, node, &merged);
        }
    }

    /// Answers with the merged object. `seen` is what the client knows of the key from now on.
    fn answer_read(
        &mut self,
        env: &mut Env<'_>,
        replica: &mut Replica,
        correlation: CorrelationId,
        merged: &Object,
        seen: Clock,
    ) {
        let Some(operation) = self.operations.get(&correlation) else { return };
        let values = values_of(merged, env.time.earliest);
        let receipt = Box::new(operation.receipt.clone());
        let context = Context::of(&operation.plan.key, seen);
        if !operation.awaits_readers(env.reachable) {
            self.repair_late_answers(env, replica, correlation);
        }
        self.finish(
            env,
            replica,
            correlation,
            Ok(EventualReply::Read { values, context, receipt }),
        );
    }

    /// Sends a replica the merged object. Its confirmation comes back under `reply_correlation`.
    pub(super) fn repair_replica(
        &mut self,
        env: &mut Env<'_>,
        replica: &mut Replica,
        correlation: CorrelationId,
        reply_correlation: CorrelationId,
        node: NodeId,
        merged: &Object,
    ) {
        let Some(operation) = self.operations.get(&correlation) else { return };
        let (key, partition) = (operation.plan.key.clone(), operation.plan.partition);
        env.out.event(EventKind::Repaired { replica: node, key: hash::of(&key) });
        let object = copy_for_repair(merged, &operation.plan);
        if node != replica.id() {
            replica.feed_mut().push_repaired(env, &key, merged);
            let after = operation.after;
            let epoch = env.layout.epoch;
            let message =
                EventualMessage::Store { correlation: reply_correlation, epoch, key, object };
            env.out.send(node, Some(partition), after, message);
            return;
        }
        let stored = self.store_or_restore(env, replica, &[(key, object)]);
        if let (Ok(at), Some(operation)) = (stored, self.operations.get_mut(&correlation)) {
            operation.after = operation.after.max(at);
            if let Phase::Repair(repair) = &mut operation.phase {
                repair.confirm(node);
            }
        }
    }

    /// Starts to restore a key that this node should hold but cannot read, unless that is in progress.
    pub(crate) fn restore(&mut self, env: &mut Env<'_>, replica: &mut Replica, key: &Bytes) {
        if !replica.restores_mut().may_begin(key) {
            return;
        }
        let request = EventualRequest::Get { key: key.clone(), options: QuorumOptions::default() };
        let Ok(mut operation) =
            Operation::new(env, replica.id(), Origin::Nobody, &request, None, Room::ANY)
        else {
            return;
        };
        operation.intent = Intent::Restore;
        replica.rebuild_tree(operation.plan.partition);
        let correlation = replica.new_correlation();
        replica.restores_mut().begin(key.clone(), correlation);
        self.operations.insert(correlation, Box::new(operation));
        self.begin_read(env, replica, correlation);
    }

    /// Merges objects into the local copies, all or none. Restores a copy that cannot be read.
    pub(crate) fn store_or_restore(
        &mut self,
        env: &mut Env<'_>,
        replica: &mut Replica,
        objects: &[(Bytes, Object)],
    ) -> Result<LogPosition, Refusal> {
        replica.store_merged(env, objects).map_err(|Failure { error, unreadable }| {
            if let Some(key) = unreadable {
                self.restore(env, replica, &key);
            }
            error
        })
    }

    /// Returns the local copy to another coordinator. If it cannot be read, that one waits until it is restored.
    pub(crate) fn fetch_or_restore(
        &mut self,
        env: &mut Env<'_>,
        replica: &mut Replica,
        sender: Sender,
        key: &Bytes,
        room_and_digest: (Option<Room>, Option<u64>),
    ) {
        if replica.on_fetch(env, sender, key, room_and_digest).is_err() {
            self.restore(env, replica, key);
            if !replica.restores_mut().wait(key, sender) {
                replica.refuse_fetch(env, sender, key, Refusal::Unreadable);
            }
        }
    }

    /// Writes the merged answers of all other replicas.
    fn end_restore(
        &mut self,
        env: &mut Env<'_>,
        replica: &mut Replica,
        correlation: CorrelationId,
        merged: &Object,
    ) {
        let Some(operation) = self.operations.remove(&correlation) else { return };
        let Plan { key, partition, .. } = operation.plan;
        let Some(waiting) = replica.restores_mut().end(&key, correlation) else { return };
        let stored = match load(env, partition, &key) {
            Ok(_) => self.store_or_restore(env, replica, &[(key.clone(), merged.clone())]),
            Err(_) => replica.replace_damaged(env, partition, &key, merged),
        };
        if stored.is_err() {
            return; // The disk is full. The next request for the key starts again.
        }
        for sender in waiting {
            self.fetch_or_restore(env, replica, sender, &key, (Some(Room::ANY), None));
        }
        self.resume_reads(env, replica, &key);
    }

    /// Continues the reads of this node that lack its own copy of a key.
    fn resume_reads(&mut self, env: &mut Env<'_>, replica: &mut Replica, key: &Bytes) {
        let lacks_own_copy = |operation: &Operation| {
            operation.plan.key == *key
                && matches!(operation.phase, Phase::Read)
                && !operation.is_restore()
                && operation.readers.is_asked(replica.id())
                && !operation.readers.has_answered(replica.id())
        };
        for correlation in self.operations.select(|operation| lacks_own_copy(operation)) {
            let Some(operation) = self.operations.get_mut(&correlation) else { continue };
            let Ok(found) = load(env, operation.plan.partition, key) else { return };
            operation.add_own_copy(replica, found);
            self.check_read(env, replica, correlation);
        }
    }
}

/// A repair sends the whole clock, however long it is.
fn copy_for_repair(merged: &Object, plan: &Plan) -> Object {
    let mut object = merged.clone();
    if is_injected(Bug::RepairPrunesClock)
        && let Some(dot) = merged.live().next()
    {
        object.prune(plan.limits.clock_threshold, dot);
    }
    object
}
