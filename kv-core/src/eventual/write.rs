//! Writes: to the coordinator's log first, then to the other owners, until W nodes have it on disk.
//!
//! The local copy counts as confirmed at once. This is safe because the answer depends on its log position,
//! so the outbox holds the answer until that is durable. The messages to the other owners depend on it,
//! too.

use alloc::boxed::Box;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use bytes::Bytes;

use super::merkle::Summary;
use super::operation::{Group, Intent, Operation, Origin, PendingWrite, Phase, Quorums, StandIns};
use super::replica::Changes;
use super::{Env, Eventual, UNSYNCED_MAX, report_unreadable};
use crate::collections::Set;
use crate::hash;
use crate::injected_bugs::{Bug, is_injected};
use crate::model::error::RequestError;
use crate::model::event::EventKind;
use crate::model::id::{LogPosition, NodeId};
use crate::model::message::{Message, Refusal, Token};
use crate::model::request::{Basis, QuorumOptions, Reply, Request};
use crate::model::settings::Setting;
use crate::model::time::Micros;
use crate::model::version::{Context, Dot, Object, Sibling};
use crate::storage::disk::Disk;
use crate::storage::{StoreError, Unreadable};

/// The maximum number of siblings under one key.
const SIBLINGS_MAX: usize = 100;

/// The maximum size of all siblings of a key, in bytes, because they travel in one message. A single
/// value may be larger.
const SIBLINGS_BYTES_MAX: usize = 16 << 20;

impl Eventual {
    /// Writes to the local copy, then asks the other owners to store the result. `seen` is what a read
    /// quorum held, if one was asked first.
    pub(super) fn begin_write<D: Disk>(
        &mut self,
        env: &mut Env<'_, D>,
        token: Token,
        seen: Option<Context>,
    ) {
        let Some(operation) = self.operations.get(&token) else { return };
        let mut quorums = operation.quorums;
        if is_injected(Bug::SettingsReadTwice) {
            quorums.write = env.settings.get(Setting::WriteQuorum);
        }
        let groups = groups(env, operation, quorums);
        let write = check_reachable(env, &groups).and_then(|()| {
            let context = self.context(token, seen)?;
            self.write_here(env, token, context)
        });
        let (object, dot, context, at) = match write {
            Ok(written) => written,
            // Another owner may have room. If it has none either, it answers the client.
            Err(RequestError::Full) if self.can_forward(env, token) => {
                return self.forward_write(env, token);
            }
            Err(error) => return self.finish(env, token, Err(error)),
        };
        let Some(operation) = self.operations.get_mut(&token) else { return };
        if !is_injected(Bug::WriteSentUnsynced) {
            operation.after = operation.after.max(at);
        }
        operation.receipt.acknowledged = alloc::vec![self.me];
        operation.receipt.asked = alloc::vec![self.me];
        let refused = Set::new();
        let (partition, key) = (operation.partition, operation.key.clone());
        operation.phase = Phase::Write(PendingWrite { object, dot, context, groups, refused });
        self.remember_missed(env, partition, &key);
        self.ask_writers(env, token, |_| true);
        self.check_write(env, token);
    }

    /// Handles the answer of a replica that was asked to store an object.
    pub(super) fn on_stored<D: Disk>(
        &mut self,
        env: &mut Env<'_, D>,
        from: NodeId,
        token: Token,
        refused: Option<Refusal>,
    ) {
        let Some(operation) = self.operations.get_mut(&token) else { return };
        match (&mut operation.phase, refused) {
            (Phase::Write(_), None) => {
                let counts_twice = is_injected(Bug::DuplicateReplyCounts);
                if !operation.receipt.acknowledged.contains(&from) || counts_twice {
                    operation.receipt.acknowledged.push(from);
                }
                self.check_write(env, token);
            }
            (Phase::Write(writing), Some(Refusal::Full | Refusal::Busy | Refusal::Unreadable)) => {
                writing.refused.insert(from);
                self.check_write(env, token);
            }
            (Phase::Repair(repair), None) if !operation.answered => {
                repair.holders.insert(from);
                self.check_repair(env, token);
            }
            // A replica that refuses the epoch also sends its layout, and that leads to another attempt.
            (_, Some(_)) | (Phase::Read | Phase::Repair(_) | Phase::Forward { .. }, None) => {}
        }
    }

    /// Continues a write under a new layout, with the quorums of that layout.
    pub(super) fn resend_write<D: Disk>(&mut self, env: &mut Env<'_, D>, token: Token) {
        let Some(operation) = self.operations.get_mut(&token) else { return };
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
            self.ask_writers(env, token, |_| true);
            self.check_write(env, token);
        }
    }

    /// Whether another owner can coordinate a write that a client has sent to this node.
    fn can_forward<D: Disk>(&self, env: &Env<'_, D>, token: Token) -> bool {
        self.operations.get(&token).is_some_and(|operation| {
            matches!(operation.origin, Origin::Client(_))
                && self.other_reachable_owner(env, operation.partition).is_some()
        })
    }

    /// Forwards a write that has changed nothing here to another owner.
    fn forward_write<D: Disk>(&mut self, env: &mut Env<'_, D>, token: Token) {
        let Some(operation) = self.operations.get(&token) else { return };
        let Intent::Write { value, basis, expires } = operation.intent.clone() else { return };
        let key = operation.key.clone();
        let nodes = |number: u64| u32::try_from(number).ok().filter(|number| *number > 0);
        let quorums = operation.quorums;
        let options = QuorumOptions {
            replicas: quorums.replicas,
            read_quorum: nodes(quorums.read),
            write_quorum: nodes(quorums.write),
            owner_reads: nodes(quorums.owner_reads),
            owner_writes: nodes(quorums.owner_writes),
            timeout: None,
            sloppy: Some(operation.sloppy),
            ttl: expires.map(|end| Micros(end.0.saturating_sub(env.now.wall.0))),
        };
        let request = match value {
            Some(value) => Request::Put { key, value, basis, options },
            None => Request::Delete { key, basis, options },
        };
        self.forward(env, token, request);
    }

    /// What the write has seen. Refuses a context that was not made for this key.
    fn context(&self, token: Token, seen: Option<Context>) -> Result<Context, RequestError> {
        let Some(operation) = self.operations.get(&token) else { return Ok(Context::default()) };
        let context = match (&operation.intent, seen) {
            (_, Some(seen)) => seen,
            (Intent::Write { basis: Basis::Context(context), .. }, None) => context.clone(),
            (Intent::Write { .. } | Intent::Read | Intent::Restore, None) => Context::default(),
        };
        // A context that claims counters which were never used would make later writes look seen.
        let used = self.leases.used(operation.partition);
        let actor = self.leases.actor(operation.partition, self.actor);
        let is_used = |dot: Dot| dot.actor != actor || dot.counter <= used;
        if !context.latest().all(is_used) || !context.is_of(&operation.key) {
            return Err(RequestError::Invalid(String::from(
                "the context does not belong to this key of this cluster; nothing was changed. \
                 Read the key again",
            )));
        }
        Ok(context)
    }

    /// Writes the operation's value to the local copy.
    fn write_here<D: Disk>(
        &mut self,
        env: &mut Env<'_, D>,
        token: Token,
        context: Context,
    ) -> Result<(Object, Dot, Context, LogPosition), RequestError> {
        let Some(operation) = self.operations.get(&token) else { return Err(RequestError::Busy) };
        let Operation {
            key,
            partition,
            intent: Intent::Write { value, expires, .. },
            clock_threshold,
            ..
        } = operation.as_ref()
        else {
            return Err(RequestError::Busy);
        };
        if env.store.unsynced_bytes() > UNSYNCED_MAX {
            return Err(RequestError::Busy);
        }
        let found = match Self::load(env, *partition, key) {
            Ok(found) => found,
            Err(fault) => {
                let key = key.clone();
                self.restore(env, &key);
                return Err(unreadable(env, &fault));
            }
        };
        let before = Summary::of(key, found.as_ref().map(|(object, _)| object));
        let mut object = found.map(|(object, _)| object).unwrap_or_default();
        let mut changes = Changes::default();
        let counter = self.leases.next(*partition, &mut changes.batch);
        let actor = self.leases.actor(*partition, self.actor);
        let dot = match is_injected(Bug::CounterFromClock) {
            true => object.clock().next(actor),
            false => Dot { actor, counter },
        };
        if object.knows(dot) {
            return Err(RequestError::Conflict(String::from(
                "an earlier write of this key used an invalid context, which claims to have seen \
                 writes that this node has not made yet; nothing was changed. Write through \
                 another node",
            )));
        }
        let stamp = env.clock.tick(env.now.wall);
        let has_unseen = object.siblings().any(|(dot, _)| !context.covers(dot));
        object.write(&context, dot, Sibling { stamp, value: value.clone(), expires: *expires });
        check_siblings(&object)?;
        let pruned = object.prune(*clock_threshold, dot);
        changes.put(*partition, key, before, &object);
        let (key, partition) = (key.clone(), *partition);
        let at = self.apply(env, &changes).map_err(|error| match error {
            StoreError::Full => RequestError::Full,
            StoreError::Busy => RequestError::Busy,
            StoreError::Failed(error) => RequestError::Unknown(format!("{error}")),
        })?;
        self.leases.confirm(partition, counter);
        self.restoring.remove(&key);
        let key_hash = hash::of(&key);
        env.out.event(EventKind::Stored { partition, key: key_hash, dot });
        if pruned > 0 {
            env.out.event(EventKind::ClockPruned { key: key_hash, pairs: pruned });
        }
        // The object's clock also covers siblings that the client has not seen.
        let context = match has_unseen {
            false => Context::of(&key, object.clock().clone()),
            true => context.after_write(&key, dot),
        };
        Ok((object, dot, context, at))
    }

    /// Sends the object to those of the writers that have not confirmed it.
    pub(super) fn ask_writers<D: Disk>(
        &mut self,
        env: &mut Env<'_, D>,
        token: Token,
        among: impl Fn(NodeId) -> bool,
    ) {
        let Some(operation) = self.operations.get_mut(&token) else { return };
        let Phase::Write(writing) = &operation.phase else { return };
        let stand_ins = writing.groups.first().map(|group| group.stand_ins.clone());
        let stand_ins = stand_ins.unwrap_or_default();
        for node in env.layout.writers(operation.partition).into_iter().chain(stand_ins.nodes()) {
            if operation.receipt.acknowledged.contains(&node) || node == self.me || !among(node) {
                continue;
            }
            if !operation.receipt.asked.contains(&node) {
                operation.receipt.asked.push(node);
            }
            let message = Message::Store {
                token,
                epoch: env.layout.epoch,
                key: operation.key.clone(),
                object: writing.object.clone(),
            };
            let after = operation.after;
            env.out.send(node, Some(operation.partition), after, message);
        }
    }

    /// Answers a write that has its quorums, or can no longer get them.
    fn check_write<D: Disk>(&mut self, env: &mut Env<'_, D>, token: Token) {
        let Some(operation) = self.operations.get(&token) else { return };
        let Phase::Write(writing) = &operation.phase else { return };
        let has_confirmed = |node: &NodeId| operation.receipt.acknowledged.contains(node);
        let count = |group: &Group| match is_injected(Bug::DuplicateReplyCounts) {
            true => operation.receipt.acknowledged.len() as u64,
            false => group.count(has_confirmed),
        };
        let missing = u64::from(is_injected(Bug::QuorumOneTooSmall));
        if writing.groups.iter().all(|group| count(group) + missing >= group.need) {
            let reply = Reply::Written {
                dot: writing.dot,
                context: writing.context.clone(),
                siblings: u32::try_from(writing.object.siblings().count()).unwrap_or(u32::MAX),
                receipt: Box::new(operation.receipt.clone()),
            };
            self.finish(env, token, Ok(reply));
        } else if writing
            .groups
            .iter()
            .any(|group| group.count(|node| !writing.refused.contains(node)) < group.need)
        {
            let message = "too many replicas refused the write, because they are busy, damaged or \
                 have full disks";
            self.finish(env, token, Err(RequestError::Unknown(String::from(message))));
        }
    }
}

/// Returns an error if the siblings are too many or too large.
fn check_siblings(object: &Object) -> Result<(), RequestError> {
    let siblings = object.siblings().count();
    let bytes: usize =
        object.siblings().map(|(_, sibling)| sibling.value.as_ref().map_or(0, Bytes::len)).sum();
    if siblings > SIBLINGS_MAX || (siblings > 1 && bytes > SIBLINGS_BYTES_MAX) {
        return Err(RequestError::Conflict(format!(
            "the key already has {} concurrent values, and another one would exceed the limit; \
             nothing was changed. Read the key and write with the context of the response",
            siblings - 1
        )));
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
            return Err(RequestError::Unavailable(format!(
                "only {reachable} of {} replicas can be reached, but the write needs {}; nothing \
                 was changed. Try again later or lower write_quorum",
                group.nodes.len(),
                group.need
            )));
        }
    }
    Ok(())
}

/// The error for a write whose key cannot be read on this node.
fn unreadable<D>(env: &mut Env<'_, D>, fault: &Unreadable) -> RequestError {
    report_unreadable(env.out, fault);
    RequestError::Unavailable(format!("{fault}; nothing was changed. Write through another node"))
}
