//! Reads: ask the readers, wait for R answers, merge them, and repair stale replicas.
//!
//! A coordinator that holds a copy sends its digest along, and readers with an equal copy send no value back.
//!
//! With blocking read repair, a read returns what it found only once a read quorum holds it. So the
//! second of two consecutive reads never returns less than the first, as long as 2R > N. Later answers
//! of those that were [asked](super::hedging) are compared as well,
//! and those replicas are repaired without anybody waiting.
//!
//! While a partition moves, one read may count the old owners and the next one the new owners. So both
//! are asked, and a quorum of each must hold what is returned.

use alloc::borrow::Cow;
use alloc::boxed::Box;
use alloc::vec::Vec;

use super::operation::{Group, Intent, Operation, Phase, ReadRepair, Repair, StandIns};
use super::replica::fit;
use super::{Env, Eventual};
use crate::collections::pairs::Pairs;
use crate::collections::{self, Set};
use crate::hash;
use crate::injected_bugs::{Bug, is_injected};
use crate::model::error::Unavailable;
use crate::model::event::EventKind;
use crate::model::id::{LogPosition, NodeId};
use crate::model::message::CorrelationId;
use crate::model::message::eventual::{EventualMessage, Refusal};
use crate::model::request::eventual::{EventualReply, ReadValue};
use crate::model::time::{Micros, Wall};
use crate::model::version::{Clock, Context, Dot, Object, Sibling};
use crate::storage::disk::Disk;

/// The correlation id of a repair that nobody waits for.
pub(super) const UNAWAITED: CorrelationId = 0;

impl Eventual {
    /// Asks the current readers, including this node if it is one.
    pub(super) fn begin_read<D: Disk>(&mut self, env: &mut Env<'_, D>, correlation: CorrelationId) {
        let Some(operation) = self.operations.get_mut(&correlation) else { return };
        let quorums = operation.quorums;
        let mut readers = quorums.counted(env.layout.readers(operation.partition));
        let others = env.layout.other_readers(operation.partition);
        let mut others = others.map(|nodes| quorums.counted(nodes));
        let need = env.layout.read_need(quorums.read, quorums.write);
        let mut need = need.min(readers.len() as u64);
        if let Intent::Restore = operation.intent {
            readers.retain(|node| *node != self.me);
            (others, need) = (None, readers.len() as u64);
        }
        if operation.sloppy && operation.prepares_write() {
            // Otherwise, a key that has no value yet could not be written: the nodes that stand in for its
            // owners cannot confirm that.
            let is_up = |node: &&NodeId| env.reachable.contains(node);
            need = need.min(readers.iter().filter(is_up).count() as u64).max(1);
        }
        operation.readers_needed = need;
        operation.stand_ins = match operation.sloppy && !matches!(operation.intent, Intent::Restore)
        {
            true => StandIns::choose(env, operation.partition),
            false => StandIns::default(),
        };
        let is_reachable = |node: &NodeId| env.reachable.contains(node);
        let reachable = operation.stand_ins.count(&readers, is_reachable);
        let owners = StandIns::default().count(&readers, is_reachable);
        operation.answers.clear();
        operation.receipt.repaired.clear();
        operation.phase = Phase::Read;
        operation.receipt.epoch = env.layout.epoch;
        operation.receipt.needed = need;
        operation.receipt.stand_ins = operation.stand_ins.nodes().collect();
        operation.readers = readers;
        operation.others = others.map(|nodes| {
            let need = quorums.read.min(nodes.len() as u64);
            Group { nodes, need, stand_ins: operation.stand_ins.clone() }
        });
        let owners_needed = quorums.owner_reads.min(operation.readers.len() as u64);
        if reachable < need || need == 0 || owners < owners_needed {
            let (reachable, need) = match owners < owners_needed {
                true => (owners, owners_needed),
                false => (reachable, need),
            };
            let error = Unavailable::ReadQuorum {
                reachable: reachable as u32,
                replicas: operation.readers.len() as u32,
                needed: need as u32,
            };
            return self.finish(env, correlation, Err(error.into()));
        }
        self.ask_readers(env, correlation);
    }

    fn ask_readers<D: Disk>(&mut self, env: &mut Env<'_, D>, correlation: CorrelationId) {
        let open = self.operations.len();
        let Some(operation) = self.operations.get_mut(&correlation) else { return };
        operation.asked_at = env.now.mono;
        operation.spare = self.hedging.spare(env, correlation, operation, open);
        let asked = operation.readers.iter().filter(|node| !operation.is_spare(**node));
        operation.receipt.asked = asked.chain(&operation.receipt.stand_ins).copied().collect();
        let mut is_lost = false;
        if operation.nodes_asked().any(|node| node == self.me) {
            match Self::load(env, operation.partition, &operation.key) {
                Ok(None) => self.answer_from_own_copy(correlation, None),
                Ok(Some((object, at))) => match fit(object, operation.room) {
                    Ok(object) => self.answer_from_own_copy(correlation, Some((object, at))),
                    Err(refusal) => return self.on_refused_read(env, correlation, refusal),
                },
                Err(_) => is_lost = true,
            }
        }
        let Some(operation) = self.operations.get(&correlation) else { return };
        for node in operation.nodes_asked().filter(|node| *node != self.me) {
            operation.ask_reader(env, correlation, node);
        }
        if is_lost {
            // This node must restore the key from the others.
            return self.restore(env, &operation.key.clone());
        }
        self.check_read(env, correlation);
    }

    /// Handles a refusal. A read that has too little room ends, and its client asks again with more.
    fn on_refused_read<D: Disk>(
        &mut self,
        env: &mut Env<'_, D>,
        correlation: CorrelationId,
        refusal: Refusal,
    ) {
        // A reader that refuses the epoch also sends its layout, and the read starts again under that.
        let Refusal::NoRoom(bytes) = refusal else {
            return self.ask_spare_readers(env, correlation);
        };
        if self.operations.get(&correlation).is_some_and(|operation| !operation.answered) {
            self.finish(env, correlation, Err(Unavailable::NoRoom { bytes }.into()));
        }
        self.forget(correlation);
    }

    /// Adds this node's own copy to the answers of a read.
    pub(super) fn answer_from_own_copy(
        &mut self,
        correlation: CorrelationId,
        found: Option<(Object, LogPosition)>,
    ) {
        let Some(operation) = self.operations.get(&correlation) else { return };
        if found.is_none() && !operation.counts_absence_on(self.me) {
            return;
        }
        let (seen, seen_at) = self.learned(operation.partition);
        let (object, at) =
            found.map_or((None, seen_at), |(object, at)| (Some(object), at.max(seen_at)));
        if let Some(operation) = self.operations.get_mut(&correlation) {
            operation.after = operation.after.max(at);
            operation.answers.insert(self.me, Copy { object, seen });
        }
    }

    /// Repeats to a node the requests that it has not answered.
    pub(super) fn repeat_requests<D: Disk>(
        &mut self,
        env: &mut Env<'_, D>,
        correlation: CorrelationId,
        node: NodeId,
    ) {
        let Some(operation) = self.operations.get(&correlation) else { return };
        match &operation.phase {
            Phase::Write(_) => self.ask_writers(env, correlation, |writer| writer == node),
            Phase::Repair(repair) if operation.receipt.repaired.contains(&node) => {
                if !repair.holders.contains(&node) {
                    let merged = repair.merged.clone();
                    self.repair_replica(env, correlation, correlation, node, &merged);
                }
            }
            Phase::Read | Phase::Repair(_) => {
                let is_asked = operation.nodes_asked().any(|reader| reader == node);
                if is_asked && !operation.answers.contains(node) {
                    operation.ask_reader(env, correlation, node);
                }
            }
            Phase::Forward { .. } | Phase::Contexts => {}
        }
    }

    /// Handles the answer of a reader whose copy equals that of this node.
    pub(super) fn on_fetched_equal<D: Disk>(
        &mut self,
        env: &mut Env<'_, D>,
        from: NodeId,
        correlation: CorrelationId,
        seen: Clock,
    ) {
        if let Some(own) = self.operations.get(&correlation).and_then(|it| it.own_object()) {
            self.on_fetched(env, from, correlation, Ok(Some(own.clone())), seen);
        }
    }

    /// Handles the answer of a reader.
    pub(super) fn on_fetched<D: Disk>(
        &mut self,
        env: &mut Env<'_, D>,
        from: NodeId,
        correlation: CorrelationId,
        object: Result<Option<Object>, Refusal>,
        seen: Clock,
    ) {
        let Some(operation) = self.operations.get_mut(&correlation) else { return };
        let was_asked = operation.nodes_asked().any(|node| node == from);
        let object = match object {
            _ if !was_asked => return,
            Ok(object) => object,
            Err(refusal) => return self.on_refused_read(env, correlation, refusal),
        };
        if object.is_none() && !operation.counts_absence_on(from) {
            return;
        }
        if !operation.answers.contains(from) {
            self.hedging.answered(from, env.now.mono - operation.time_of_asking(from));
        }
        let copy = Copy { object, seen };
        let is_complete = match &operation.phase {
            Phase::Repair(repair) => copy.is_up_to_date(&repair.merged),
            _ => false,
        };
        operation.answers.insert(from, copy);
        if operation.answered {
            if !operation.awaits_readers(env.reachable) {
                self.repair_late_answers(env, correlation);
                self.forget(correlation);
            }
            return;
        }
        match &mut operation.phase {
            Phase::Read => self.check_read(env, correlation),
            Phase::Repair(repair) if is_complete => {
                repair.holders.insert(from);
                self.check_repair(env, correlation);
            }
            Phase::Repair(repair) if !operation.receipt.repaired.contains(&from) => {
                let merged = repair.merged.clone();
                operation.receipt.repaired.push(from);
                self.repair_replica(env, correlation, correlation, from, &merged);
                self.check_repair(env, correlation);
            }
            Phase::Repair(_) | Phase::Write(_) | Phase::Forward { .. } | Phase::Contexts => {}
        }
    }

    /// Continues once enough readers have answered: with the answer, a repair, or the write that follows.
    pub(super) fn check_read<D: Disk>(&mut self, env: &mut Env<'_, D>, correlation: CorrelationId) {
        let Some(operation) = self.operations.get_mut(&correlation) else { return };
        if !operation.has_enough_answers() {
            return;
        }
        operation.receipt.acknowledged = operation.answers.keys().collect();
        let merged = merge_all(operation.answers.values());
        if let Intent::Restore = operation.intent {
            return self.end_restore(env, correlation, &merged);
        }
        if let Intent::Write(_) = operation.intent {
            let seen = Context::of(&operation.key, operation.seen_in(&merged));
            return self.begin_write(env, correlation, Some(seen));
        }
        // Later answers may contain more than the client gets to see.
        let seen = operation.seen_in(&merged);
        let stale = stale_among(&operation.answers, &merged);
        // If no reader is stale, a read quorum holds the object, and only the other owners may lack it.
        let has_answered =
            |group: &Group| group.need <= group.count(|node| operation.answers.contains(*node));
        let others_have_it = operation.others.as_ref().is_none_or(has_answered)
            || merged.is_equivalent_to(&Object::default());
        let waits = operation.repair == ReadRepair::Blocking;
        if (stale.is_empty() && others_have_it) || !waits {
            return self.answer_read(env, correlation, &merged, seen);
        }
        let is_fresh = |node: &NodeId| !stale.contains(node);
        let mut holders = Set::new();
        holders.extend(operation.answers.keys().filter(is_fresh));
        let readers = operation.reader_group();
        let groups = [Some(readers), operation.others.clone()].into_iter().flatten().collect();
        operation.phase = Phase::Repair(Repair { merged: merged.clone(), seen, holders, groups });
        operation.receipt.repaired.clone_from(&stale);
        for node in stale {
            self.repair_replica(env, correlation, correlation, node, &merged);
        }
        self.check_repair(env, correlation);
    }

    /// Answers once enough replicas hold what was found.
    pub(super) fn check_repair<D: Disk>(
        &mut self,
        env: &mut Env<'_, D>,
        correlation: CorrelationId,
    ) {
        let Some(operation) = self.operations.get(&correlation) else { return };
        let Phase::Repair(repair) = &operation.phase else { return };
        if repair.lacking().is_none() {
            let (merged, seen) = (repair.merged.clone(), repair.seen.clone());
            self.answer_read(env, correlation, &merged, seen);
        }
    }

    /// Compares all answers again when no more are expected, and repairs stale replicas.
    pub(super) fn repair_late_answers<D: Disk>(
        &mut self,
        env: &mut Env<'_, D>,
        correlation: CorrelationId,
    ) {
        let Some(operation) = self.operations.get(&correlation) else { return };
        if operation.repair == ReadRepair::Off || are_equivalent(operation.answers.values()) {
            return;
        }
        let merged = merge_all(operation.answers.values());
        let is_unrepaired = |node: &&NodeId| !operation.receipt.repaired.contains(node);
        let stale = stale_among(&operation.answers, &merged);
        for node in stale.iter().filter(is_unrepaired).copied().collect::<Vec<_>>() {
            self.repair_replica(env, correlation, UNAWAITED, node, &merged);
        }
    }

    /// Answers with the merged object. `seen` is what the client knows of the key from now on.
    fn answer_read<D: Disk>(
        &mut self,
        env: &mut Env<'_, D>,
        correlation: CorrelationId,
        merged: &Object,
        seen: Clock,
    ) {
        let Some(operation) = self.operations.get(&correlation) else { return };
        let values = values_of(merged, env.time.earliest);
        let receipt = Box::new(operation.receipt.clone());
        let context = Context::of(&operation.key, seen);
        if !operation.awaits_readers(env.reachable) {
            self.repair_late_answers(env, correlation);
        }
        self.finish(env, correlation, Ok(EventualReply::Read { values, context, receipt }));
    }

    /// Sends a replica the merged object. Its confirmation comes back under `reply_correlation`.
    fn repair_replica<D: Disk>(
        &mut self,
        env: &mut Env<'_, D>,
        correlation: CorrelationId,
        reply_correlation: CorrelationId,
        node: NodeId,
        merged: &Object,
    ) {
        let Some(operation) = self.operations.get(&correlation) else { return };
        let (key, partition) = (operation.key.clone(), operation.partition);
        env.out.event(EventKind::Repaired { replica: node, key: hash::of(&key) });
        let mut object = merged.clone();
        if is_injected(Bug::RepairPrunesClock)
            && let Some(dot) = merged.live().next()
        {
            object.prune(operation.clock_threshold, dot);
        }
        if node != self.me {
            self.feed.push_repaired(env, &key, merged);
            let after = operation.after;
            let epoch = env.layout.epoch;
            let message =
                EventualMessage::Store { correlation: reply_correlation, epoch, key, object };
            env.out.send(node, Some(partition), after, message);
            return;
        }
        let stored = self.store_merged(env, &[(key, object)]);
        if let (Ok(at), Some(operation)) = (stored, self.operations.get_mut(&correlation)) {
            operation.after = operation.after.max(at);
            if let Phase::Repair(repair) = &mut operation.phase {
                repair.holders.insert(node);
            }
        }
    }
}

impl Operation {
    pub(super) fn ask_reader<D>(
        &self,
        env: &mut Env<'_, D>,
        correlation: CorrelationId,
        node: NodeId,
    ) {
        let (epoch, key) = (env.layout.epoch, self.key.clone());
        let digest = self.room.and_then(|_| self.own_object()).map(Object::digest);
        let message = EventualMessage::Fetch { correlation, epoch, key, room: self.room, digest };
        env.out.send(node, Some(self.partition), LogPosition::START, message);
    }

    /// What the coordinator held when it answered the read itself.
    fn own_object(&self) -> Option<&Object> {
        self.answers.get(self.receipt.coordinator)?.object.as_ref()
    }

    /// Whether it counts as an answer that a node has nothing under the key. A stand-in knows only recent writes,
    /// so its answer does not count, unless it coordinates a write because there is no owner to ask.
    fn counts_absence_on(&self, node: NodeId) -> bool {
        !self.stand_ins.contains(node)
            || self.prepares_write() && node == self.receipt.coordinator
            || is_injected(Bug::EmptyStandInCounts)
    }

    /// What a client has seen once it gets the object that was merged from all answers so far. This includes
    /// the writes that the replicas know to be deleted.
    fn seen_in(&self, merged: &Object) -> Clock {
        let mut seen = merged.clock().clone();
        self.answers.values().for_each(|copy| {
            seen.merge(&copy.seen);
        });
        seen
    }

    /// All nodes that are asked, each once.
    pub(super) fn nodes_asked(&self) -> impl Iterator<Item = NodeId> {
        let others = self.others.iter().flat_map(|group| &group.nodes);
        let others = others.filter(|node| !self.readers.contains(node));
        let readers = self.readers.iter().filter(|node| !self.is_spare(**node));
        readers.chain(others).copied().chain(self.stand_ins.nodes())
    }

    /// The readers, and how many of them must answer.
    fn reader_group(&self) -> Group {
        let (nodes, need) = (self.readers.clone(), self.readers_needed);
        Group { nodes, need, stand_ins: self.stand_ins.clone() }
    }

    /// Whether enough readers have answered. While the partition moves, the other owners do not count.
    fn has_enough_answers(&self) -> bool {
        let counts_unasked = is_injected(Bug::SpareReaderCounts);
        let has_answered =
            |node: &NodeId| self.answers.contains(*node) || counts_unasked && self.is_spare(*node);
        let owners = StandIns::default().count(&self.readers, has_answered);
        self.stand_ins.count(&self.readers, has_answered) >= self.readers_needed
            && owners >= self.quorums.owner_reads.min(self.readers.len() as u64)
    }
}

/// What a replica holds under a key.
#[derive(Clone, Debug)]
pub(super) struct Copy {
    pub(super) object: Option<Object>,
    /// What the replica has seen of the partition. It may know of replaced writes that its object does not
    /// mention.
    pub(super) seen: Clock,
}

impl Copy {
    /// Whether the replica would learn nothing from the merged object.
    fn is_up_to_date(&self, merged: &Object) -> bool {
        match &self.object {
            Some(object) => !object.lacks(merged, &self.seen),
            None => !Object::default().lacks(merged, &self.seen),
        }
    }
}

/// The values in an object that have not expired, newest first. If a write was repeated through several
/// coordinators, its value appears once.
pub(crate) fn values_of(object: &Object, now: Wall) -> Vec<ReadValue> {
    let value = |(dot, sibling): (Dot, &Sibling)| {
        let value = sibling.value_at(now)?.clone();
        let ttl = sibling.expires.map(|end| Micros(end.0.saturating_sub(now.0)));
        Some(ReadValue { dot, stamp: sibling.stamp, value, ttl })
    };
    let mut values: Vec<ReadValue> = object.siblings().filter_map(value).collect();
    // Dots are unique, so no two values are equal in this order.
    collections::sort_by_key(&mut values, |value| core::cmp::Reverse((value.stamp, value.dot)));
    let mut different: Vec<ReadValue> = Vec::with_capacity(values.len());
    for value in values {
        let repeats = |other: &ReadValue| {
            other.value == value.value && other.ttl.is_some() == value.ttl.is_some()
        };
        if !different.iter().any(repeats) {
            different.push(value);
        }
    }
    different
}

/// What all of these replicas hold together.
pub(super) fn merge_all<'a>(copies: impl Iterator<Item = &'a Copy> + Clone) -> Object {
    let mut objects = copies.clone().filter_map(|copy| copy.object.as_ref());
    let mut merged = objects.next().cloned().unwrap_or_default();
    for object in objects {
        merged.merge(object);
    }
    for Copy { object, seen } in copies.filter(|copy| !copy.seen.is_empty()) {
        if let Cow::Owned(rest) = merged.without_replaced(object.as_ref(), seen) {
            merged = rest;
        }
    }
    merged
}

/// Whether all copies are equal.
fn are_equivalent<'a>(mut copies: impl Iterator<Item = &'a Copy>) -> bool {
    let first = copies.next().map(|copy| copy.object.as_ref());
    copies.all(|copy| match (first.flatten(), &copy.object) {
        (Some(first), Some(object)) => object.is_equivalent_to(first),
        (None, None) => true,
        (Some(_), None) | (None, Some(_)) => false,
    })
}

/// The replicas whose copies lack something of the merged object.
fn stale_among(answers: &Pairs<NodeId, Copy>, merged: &Object) -> Vec<NodeId> {
    let stale = answers.iter().filter(|(_, copy)| !copy.is_up_to_date(merged));
    stale.map(|(node, _)| node).collect()
}
