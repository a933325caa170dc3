//! Writes: to the coordinator's log first, then to the other owners, until W nodes have it on disk.
//!
//! The local copy counts as confirmed at once. This is safe because the answer depends on its log position,
//! so the outbox holds the answer until that is durable. The messages to the other owners depend on it,
//! too.

use alloc::boxed::Box;
use alloc::vec::Vec;

use bytes::Bytes;

use super::merkle::Summary;
use super::operation::{Group, Operation, PendingWrite, Phase, Quorums, StandIns};
use super::replica::Changes;
use super::{Env, Eventual, UNSYNCED_MAX};
use crate::collections::Set;
use crate::hash;
use crate::injected_bugs::{Bug, is_injected};
use crate::model::error::{Conflict, Invalid, RequestError, Unavailable, Unknown};
use crate::model::event::EventKind;
use crate::model::id::{LogPosition, NodeId, PartitionId};
use crate::model::message::CorrelationId;
use crate::model::message::eventual::{EventualMessage, Refusal};
use crate::model::request::eventual::{Basis, EventualReply, EventualRequest, KeyWrite, Receipt};
use crate::model::settings::Setting;
use crate::model::time::Wall;
use crate::model::version::{Context, Dot, Object, Sibling};
use crate::requests::Origin;
use crate::storage::StoreError;
use crate::storage::disk::Disk;

/// The maximum size of all values in the objects of a write, in bytes, because they travel in one message. It
/// applies only if there are siblings. Each owner may accept this much during a partition, and the smallest memory
/// budget must suffice to merge and read all of it.
const SIBLINGS_BYTES_MAX: usize = 8 << 20;

impl Eventual {
    /// Writes to the local copy, then asks the other owners to store the result. `seen` is what a read
    /// quorum held, if one was asked first.
    pub(super) fn begin_write<D: Disk>(
        &mut self,
        env: &mut Env<'_, D>,
        correlation: CorrelationId,
        seen: Option<Context>,
    ) {
        let Some(operation) = self.operations.get(&correlation) else { return };
        let mut quorums = operation.quorums;
        if is_injected(Bug::SettingsReadTwice) {
            quorums.write = env.settings.get(Setting::WriteQuorum);
        }
        let groups = groups(env, operation, quorums);
        let write = check_reachable(env, &groups)
            .and_then(|()| self.write_here(env, correlation, seen, groups));
        let (pending, at) = match write {
            Ok(written) => written,
            Err(error) => return self.pass_on_or_fail(env, correlation, error, Vec::new()),
        };
        let Some(operation) = self.operations.get_mut(&correlation) else { return };
        if !is_injected(Bug::WriteSentUnsynced) {
            operation.after = operation.after.max(at);
        }
        operation.receipt.acknowledged = alloc::vec![self.me];
        operation.receipt.asked = alloc::vec![self.me];
        for (key, _) in &pending.objects {
            self.hints.remember_missed(env, operation.partition, key);
        }
        operation.phase = Phase::Write(pending);
        self.ask_writers(env, correlation, |_| true);
        self.check_write(env, correlation);
    }

    /// Handles the answer of a replica that was asked to store an object.
    pub(super) fn on_stored<D: Disk>(
        &mut self,
        env: &mut Env<'_, D>,
        from: NodeId,
        correlation: CorrelationId,
        refused: Option<Refusal>,
    ) {
        if refused.is_none() {
            self.unconfirmed.confirm(correlation, from);
        }
        let Some(operation) = self.operations.get_mut(&correlation) else { return };
        match (&mut operation.phase, refused) {
            (Phase::Write(_), None) => {
                let counts_twice = is_injected(Bug::DuplicateReplyCounts);
                if !operation.receipt.acknowledged.contains(&from) || counts_twice {
                    operation.receipt.acknowledged.push(from);
                }
                self.check_write(env, correlation);
            }
            (Phase::Write(writing), Some(Refusal::Full | Refusal::Busy | Refusal::Unreadable)) => {
                writing.refused.insert(from);
                self.check_write(env, correlation);
            }
            (Phase::Repair(repair), None) if !operation.answered => {
                repair.holders.insert(from);
                self.check_repair(env, correlation);
            }
            // A replica that refuses the epoch also sends its layout, and that leads to another attempt.
            _ => {}
        }
    }

    /// Continues a write under a new layout, with the quorums of that layout.
    pub(super) fn resend_write<D: Disk>(
        &mut self,
        env: &mut Env<'_, D>,
        correlation: CorrelationId,
    ) {
        let Some(operation) = self.operations.get_mut(&correlation) else { return };
        let groups = groups(env, operation, operation.quorums);
        if let Phase::Write(writing) = &mut operation.phase {
            writing.groups = groups;
            // A node that has confirmed may have lost its disk since, and been admitted with a new one.
            let asked_in = operation.receipt.epoch;
            let members = &env.layout.members;
            operation
                .receipt
                .acknowledged
                .retain(|node| members.get(node).is_none_or(|member| member.since <= asked_in));
            operation.receipt.epoch = env.layout.epoch;
            self.ask_writers(env, correlation, |_| true);
            self.check_write(env, correlation);
        }
    }

    /// Ends a write with an error. But if a full or damaged disk is the cause, the node that the client has asked
    /// forwards the write to an owner that has not `refused` it yet.
    pub(super) fn pass_on_or_fail<D: Disk>(
        &mut self,
        env: &mut Env<'_, D>,
        correlation: CorrelationId,
        error: RequestError,
        refused: Vec<NodeId>,
    ) {
        let Some(operation) = self.operations.get(&correlation) else { return };
        let is_disk = matches!(
            error,
            RequestError::Full
                | RequestError::Unavailable(Unavailable::Unreadable(_) | Unavailable::Undecodable)
        );
        let may_forward = is_disk
            && matches!(operation.origin, Origin::Client(_))
            && env.now.mono < operation.deadline;
        let next = self.other_reachable_owner(env, operation.partition, &refused);
        let Some(to) = next.filter(|_| may_forward) else {
            return self.finish(env, correlation, Err(error));
        };
        let (writes, options) =
            (operation.intent.writes().to_vec(), operation.options(env.now.mono));
        self.forward_to(env, correlation, EventualRequest::Batch { writes, options }, to, refused);
    }

    /// Writes the operation's values to the local copies, in one log record.
    fn write_here<D: Disk>(
        &mut self,
        env: &mut Env<'_, D>,
        correlation: CorrelationId,
        mut seen: Option<Context>,
        groups: Vec<Group>,
    ) -> Result<(PendingWrite, LogPosition), RequestError> {
        let Some(operation) = self.operations.get(&correlation) else {
            return Err(RequestError::Busy);
        };
        if env.store.unsynced_bytes() > UNSYNCED_MAX {
            return Err(RequestError::Busy);
        }
        let partition = operation.partition;
        if let Some(start) = env.unchecked_start {
            self.counters.retire(partition, self.actor, start);
        }
        let mut changes = Changes::default();
        let counter = self.counters.next(partition, &mut changes.batch);
        let mut dot = Dot { actor: self.counters.actor(partition, self.actor), counter };
        let (mut objects, mut first_context, mut pruned) = (Vec::new(), None, Vec::new());
        for write in operation.intent.writes() {
            let key = write.key.clone();
            let context = self.context(partition, write, seen.take())?;
            let found = match Self::load(env, partition, &key) {
                Ok(found) => found.map(|(object, _)| object),
                Err(fault) => {
                    self.restore(env, &key);
                    return Err(fault.into());
                }
            };
            let before = Summary::of(&key, found.as_ref());
            let mut object = found.unwrap_or_default();
            if is_injected(Bug::CounterFromClock) {
                dot = object.clock().next(dot.actor);
            }
            let has_unseen = object.siblings().any(|(dot, _)| !context.covers(dot));
            add_value(env, &mut object, write, &context, dot)?;
            let pairs = object.prune(operation.clock_threshold, dot);
            pruned
                .extend((pairs > 0).then(|| EventKind::ClockPruned { key: hash::of(&key), pairs }));
            changes.put(partition, &key, before, &object);
            // The object's clock also covers siblings that the client has not seen.
            first_context.get_or_insert_with(|| match has_unseen {
                false => Context::of(&key, object.clock().clone()),
                true => context.after_write(&key, dot),
            });
            objects.push((key, object));
            check_siblings(&objects, operation.siblings_max)?;
        }
        let at = self.apply(env, &changes).map_err(|error| match error {
            StoreError::Full => RequestError::Full,
            StoreError::Busy => RequestError::Busy,
            StoreError::Failed(error) => Unknown::Disk(error.into()).into(),
        })?;
        self.counters.confirm(partition, counter, at);
        for (key, _) in &objects {
            self.cancel_restore(key);
            env.out.event(EventKind::Stored { partition, key: hash::of(key), dot });
        }
        pruned.into_iter().for_each(|event| env.out.event(event));
        let context = first_context.unwrap_or_default();
        Ok((PendingWrite { objects, dot, context, groups, refused: Set::new() }, at))
    }

    /// What a write has seen. Refuses a context that was not made for its key.
    fn context(
        &self,
        partition: PartitionId,
        write: &KeyWrite,
        seen: Option<Context>,
    ) -> Result<Context, RequestError> {
        let context = match &write.basis {
            Basis::Context(context) => context.clone(),
            Basis::ReadFirst => seen.unwrap_or_default(),
        };
        // A context that claims counters which were never used would make later writes look seen.
        let used = self.counters.used(partition);
        let actor = self.counters.actor(partition, self.actor);
        let is_used = |dot: Dot| dot.actor != actor || dot.counter <= used;
        if !context.latest().all(is_used) || !context.is_of(&write.key) {
            return Err(Invalid::ForeignContext.into());
        }
        Ok(context)
    }

    /// Sends the object to those of the writers that have not confirmed it.
    pub(super) fn ask_writers<D: Disk>(
        &mut self,
        env: &mut Env<'_, D>,
        correlation: CorrelationId,
        among: impl Fn(NodeId) -> bool,
    ) {
        let Some(operation) = self.operations.get_mut(&correlation) else { return };
        let Phase::Write(writing) = &operation.phase else { return };
        let stand_ins = writing.groups.first().map(|group| group.stand_ins.clone());
        let stand_ins = stand_ins.unwrap_or_default();
        operation.receipt.stand_ins = stand_ins.nodes().collect();
        for node in env.layout.writers(operation.partition).into_iter().chain(stand_ins.nodes()) {
            if operation.receipt.acknowledged.contains(&node) || node == self.me || !among(node) {
                continue;
            }
            if !operation.receipt.asked.contains(&node) {
                operation.receipt.asked.push(node);
            }
            let epoch = env.layout.epoch;
            let message = match &writing.objects[..] {
                [(key, object)] => EventualMessage::Store {
                    correlation,
                    epoch,
                    key: key.clone(),
                    object: object.clone(),
                },
                objects => {
                    EventualMessage::StoreBatch { correlation, epoch, objects: objects.to_vec() }
                }
            };
            let after = operation.after;
            env.out.send(node, Some(operation.partition), after, message);
        }
    }

    /// Answers a write that has its quorums, or can no longer get them.
    fn check_write<D: Disk>(&mut self, env: &mut Env<'_, D>, correlation: CorrelationId) {
        let Some(operation) = self.operations.get(&correlation) else { return };
        let Phase::Write(writing) = &operation.phase else { return };
        let has_confirmed = |node: &NodeId| operation.receipt.acknowledged.contains(node);
        let count = |group: &Group| match is_injected(Bug::DuplicateReplyCounts) {
            true => operation.receipt.acknowledged.len() as u64,
            false => group.count(has_confirmed),
        };
        let missing = u64::from(is_injected(Bug::QuorumOneTooSmall));
        if writing.groups.iter().all(|group| count(group) + missing >= group.need) {
            let needed = writing.groups.iter().map(|group| group.need).max().unwrap_or_default();
            let (_, first) = &writing.objects[0];
            let reply = EventualReply::Written {
                dot: writing.dot,
                context: writing.context.clone(),
                siblings: u32::try_from(first.siblings().count()).unwrap_or(u32::MAX),
                receipt: Box::new(Receipt { needed, ..operation.receipt.clone() }),
            };
            self.finish(env, correlation, Ok(reply));
        } else if writing
            .groups
            .iter()
            .any(|group| group.count(|node| !writing.refused.contains(node)) < group.need)
        {
            self.finish(env, correlation, Err(Unknown::ReplicasRefused.into()));
        }
    }
}

/// Adds the value of a write to an object, in place of what the context covers.
fn add_value<D>(
    env: &mut Env<'_, D>,
    object: &mut Object,
    write: &KeyWrite,
    context: &Context,
    dot: Dot,
) -> Result<(), RequestError> {
    if object.knows(dot) {
        return Err(Conflict::ContextAhead.into());
    }
    let stamp = env.clock.tick(env.now.wall);
    let expires = write.ttl.map(|ttl| Wall(env.time.latest.0.saturating_add(ttl.0)));
    object.write(context, dot, Sibling { stamp, value: write.value.clone(), expires });
    Ok(())
}

/// Returns an error if the siblings are too many or too large.
fn check_siblings(objects: &[(Bytes, Object)], max: u64) -> Result<(), RequestError> {
    let siblings = objects
        .iter()
        .map(|(_, object)| object.siblings().count() as u64)
        .max()
        .unwrap_or_default();
    let bytes: usize = objects.iter().map(|(_, object)| object.value_bytes()).sum();
    if siblings > max || (siblings > 1 && bytes > SIBLINGS_BYTES_MAX) {
        return Err(Conflict::TooManySiblings { siblings }.into());
    }
    Ok(())
}

/// The groups of nodes that must confirm a write, each with how many of them.
fn groups<D>(env: &Env<'_, D>, operation: &Operation, quorums: Quorums) -> Vec<Group> {
    let partition = operation.partition;
    let owners = Some(env.layout.filled_owners(partition));
    let stand_ins = match operation.sloppy {
        true => StandIns::choose(env, partition),
        false => StandIns::default(),
    };
    let group = |nodes: Vec<NodeId>, need: u64, stand_ins| {
        let nodes = quorums.counted(nodes);
        Group { need: need.min(nodes.len() as u64), nodes, stand_ins }
    };
    let all = || [owners.clone(), env.layout.old_owners(partition)].into_iter().flatten();
    let mut groups: Vec<Group> =
        all().map(|nodes| group(nodes, quorums.write, stand_ins.clone())).collect();
    if quorums.owner_writes > 0 {
        groups.extend(all().map(|nodes| group(nodes, quorums.owner_writes, StandIns::default())));
    }
    groups
}

/// Refuses a write that cannot reach its quorums, before anything has changed.
fn check_reachable<D>(env: &Env<'_, D>, groups: &[Group]) -> Result<(), RequestError> {
    for group in groups {
        let reachable = group.count(|node| env.reachable.contains(node));
        if reachable < group.need {
            return Err(Unavailable::WriteQuorum {
                reachable: reachable as u32,
                replicas: group.nodes.len() as u32,
                needed: group.need as u32,
            }
            .into());
        }
    }
    Ok(())
}
