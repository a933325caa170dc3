//! Hinted handoff: this node remembers what other owners lack, and delivers it as soon as they can be reached.
//!
//! There are two kinds of hints:
//!
//! - *Missed* writes. If a write does not reach an owner, its coordinator remembers the key.
//! - *Unowned* objects, which this node stores in a partition that it does not own. It stood in for an owner that was
//!   down, or it owned the partition before. It removes these objects once all owners have them.
//!
//! The background repairs run one *delivery* at a time, for some keys of one partition. This node sends *outlines* of
//! the objects: their versions without the values. Each owner answers which keys it lacks, and gets those objects. That
//! is one *attempt*. Attempts follow each other until the owners answer that they lack nothing, which means
//! that they have everything on disk.
//!
//! Hints are kept only in memory, and their number is limited: anti-entropy finds what was forgotten.
//!
//! After DeCandia et al., "Dynamo" (2007), section 4.6.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::task::Poll;

use bytes::Bytes;

use crate::eventual::Env;
use crate::eventual::objects::{load, poll_keys};
use crate::eventual::replica::changes::{Changes, ClockChange, Loss};
use crate::eventual::replica::{OBJECTS_PER_STEP, Page, Replica};
use crate::model::event::EventKind;
use crate::model::id::{NodeId, PartitionId};
use crate::model::memory;
use crate::model::message::CorrelationId;
use crate::model::message::eventual::anti_entropy::{AntiEntropy, Covered, Versions};
use crate::model::settings::Setting;
use crate::model::time::{Micros, Mono};
use crate::model::version::Object;
use crate::primitives::injected_bugs::{Bug, is_injected};
use crate::primitives::invariant;
use crate::storage::Waits;

/// How long an owner may take to answer.
const TIMEOUT: Micros = Micros::from_millis(2_000);

/// How many times one delivery asks the owners what they lack. After that, it waits for its timeout.
const ATTEMPTS_MAX: u32 = 5;

/// The hints of one node.
#[derive(Clone, Debug, Default)]
pub(crate) struct Hints {
    /// The keys of writes that each owner has missed.
    missed: BTreeMap<NodeId, BTreeSet<(PartitionId, Bytes)>>,
    /// The partitions that this node does not own but stores something of, each with the next key to deliver.
    unowned: BTreeMap<PartitionId, Bytes>,
    delivery: Option<Delivery>,
    /// The disk read that the next delivery of missed writes waits for, if any.
    missed_waits: Waits,
    /// The disk read that the next delivery of unowned objects waits for, if any.
    unowned_waits: Waits,
}

/// Some keys of one partition that are being delivered.
#[derive(Clone, Debug)]
struct Delivery {
    partition: PartitionId,
    /// The keys, each with the outline of the object that is delivered.
    outlines: Vec<(Bytes, Object)>,
    /// The owners that get them.
    owners: Vec<NodeId>,
    purpose: Purpose,
    attempt: Attempt,
}

/// One request to the owners of a delivery about what they lack, with the answers so far.
#[derive(Clone, Debug)]
struct Attempt {
    /// Counted from 1 in each delivery.
    number: u32,
    correlation: CorrelationId,
    /// The owners that have not answered.
    awaited: BTreeSet<NodeId>,
    /// Whether all answers so far say that the owner lacks nothing.
    nothing_is_missing: bool,
    /// When to give up the delivery.
    deadline: Mono,
}

/// Why keys are delivered.
#[derive(Clone, Debug)]
enum Purpose {
    /// The owner has missed these writes.
    Missed(NodeId),
    /// This node does not own the partition.
    Unowned {
        /// The first key after these, if there are more.
        next: Option<Bytes>,
        /// Whether all owners get the objects, so that this node may then remove its own.
        reaches_all_owners: bool,
    },
}

impl Attempt {
    fn first(now: Mono, correlation: CorrelationId, owners: &[NodeId]) -> Self {
        Self {
            number: 1,
            correlation,
            awaited: owners.iter().copied().collect(),
            nothing_is_missing: true,
            deadline: now + TIMEOUT,
        }
    }
}

impl Delivery {
    /// Makes the first attempt of a new delivery.
    fn begin(
        env: &mut Env<'_>,
        replica: &mut Replica,
        partition: PartitionId,
        outlines: Vec<(Bytes, Object)>,
        owners: Vec<NodeId>,
        purpose: Purpose,
    ) -> Self {
        let attempt = Attempt::first(env.now.mono, replica.new_correlation(), &owners);
        let delivery = Self { partition, outlines, owners, purpose, attempt };
        delivery.ask_what_is_missing(env, replica);
        delivery
    }

    fn attempt_again(&mut self, env: &mut Env<'_>, replica: &mut Replica) {
        let fresh = Attempt::first(env.now.mono, replica.new_correlation(), &self.owners);
        self.attempt = Attempt { number: self.attempt.number + 1, ..fresh };
        self.ask_what_is_missing(env, replica);
    }

    /// Sends the outlines to all owners.
    fn ask_what_is_missing(&self, env: &mut Env<'_>, replica: &mut Replica) {
        let partition = self.partition;
        // The outlines must not leave before the writes that they name are durable here.
        let after = env.store.end();
        let versions = Versions {
            correlation: self.attempt.correlation,
            partition,
            seen: replica.clock_for_owners(env.layout, partition),
            objects: self.outlines.clone(),
            // The owners compare only the listed keys, and not a whole range as in anti-entropy.
            covers: None,
        };
        for &owner in &self.owners {
            let message = AntiEntropy::Versions(versions.clone());
            replica.traffic.send(env, owner, Some(partition), after, message);
        }
    }
}

// Keeping hints.
impl Hints {
    pub(crate) fn next_deadline(&self) -> Option<Mono> {
        self.delivery.as_ref().map(|delivery| delivery.attempt.deadline)
    }

    /// How many writes wait for each owner that has missed some, in the order of ids.
    pub(crate) fn missed_writes(&self) -> Vec<(NodeId, u64)> {
        self.missed.iter().map(|(owner, keys)| (*owner, keys.len() as u64)).collect()
    }

    /// Ends a delivery whose owners have not answered in time. The hints stay, for a later delivery.
    pub(super) fn give_up_if_late(&mut self, now: Mono) {
        self.delivery.take_if(|delivery| delivery.attempt.deadline <= now);
    }

    /// Ends the current delivery, because a link was lost or the owners have changed. The unowned partitions are queued
    /// again later, by [`Self::queue_unowned_partitions`].
    pub(crate) fn interrupt(&mut self) {
        self.delivery = None;
        self.unowned.clear();
    }

    /// Whether a delivery can begin now.
    pub(super) fn are_due(&self, reachable: &BTreeSet<NodeId>) -> bool {
        let can_receive = |node: &NodeId| reachable.contains(node);
        self.delivery.is_none() && (!self.unowned.is_empty() || self.missed.keys().any(can_receive))
    }

    /// Remembers a write for the owners that cannot be reached now.
    pub(crate) fn remember_for_unreachable_owners(
        &mut self,
        env: &Env<'_>,
        partition: PartitionId,
        key: &Bytes,
    ) {
        let all_are_reachable = env.peers.reachable().len() == env.layout.members.len();
        if all_are_reachable {
            return;
        }

        // A learner needs no hint, because it is sent all that it lacks before it counts.
        for owner in env.layout.writers_without_learners(partition) {
            if !env.peers.can_reach(owner) {
                self.remember(env, owner, partition, core::slice::from_ref(key));
            }
        }
    }

    /// Remembers that an owner may lack the latest writes of some keys.
    pub(crate) fn remember(
        &mut self,
        env: &Env<'_>,
        owner: NodeId,
        partition: PartitionId,
        keys: &[Bytes],
    ) {
        let hint_count: usize = self.missed.values().map(BTreeSet::len).sum();
        let has_space = hint_count < env.settings.share(memory::HINTS);
        let is_wanted =
            env.settings.is_on(Setting::HintedHandoff) && env.layout.members.contains_key(&owner);
        if !has_space || !is_wanted {
            return;
        }

        let missed = self.missed.entry(owner).or_default();
        for key in keys {
            if (missed.len() as u64) < env.settings.get(Setting::HintsMax) {
                missed.insert((partition, key.clone()));
            }
        }

        // The current delivery has older versions of these keys. Take the keys out of it, so that its success does not
        // remove the new hints.
        if let Some(delivery) = &mut self.delivery
            && delivery.partition == partition
            && matches!(delivery.purpose, Purpose::Missed(to) if to == owner)
        {
            delivery.outlines.retain(|(key, _)| !keys.contains(key));
        }
    }

    /// Queues for delivery each partition in which this node stores objects without being an owner.
    pub(super) fn queue_unowned_partitions(&mut self, env: &Env<'_>, replica: &Replica) {
        let me = replica.id();
        for (partition, tree) in replica.trees().iter() {
            let is_unowned = !tree.is_empty() && !env.layout.writers(partition).contains(&me);
            if is_unowned && !env.layout.keeps_former_copy(me, partition) {
                // A partition that is queued already keeps its position. A new one begins with its first key.
                self.unowned.entry(partition).or_default();
            }
        }
    }

    /// Adapts to a new layout: forgets the hints for former members, and finds out anew which objects are unowned.
    pub(super) fn follow_layout(&mut self, env: &Env<'_>, replica: &Replica) {
        self.interrupt();
        self.missed.retain(|owner, _| env.layout.members.contains_key(owner));
        self.queue_unowned_partitions(env, replica);
    }
}

// Delivering hints.
impl Hints {
    /// Begins the next delivery, unless there is one.
    pub(super) fn deliver_next(&mut self, env: &mut Env<'_>, replica: &mut Replica) {
        if self.delivery.is_some() {
            return;
        }

        // Unowned objects come first. An owner with a full disk never confirms the writes that it has missed, so those
        // deliveries would repeat for ever, and the unowned objects would never get their turn.
        self.deliver_unowned(env, replica);
        if self.delivery.is_none() {
            self.deliver_missed(env, replica);
        }
    }

    /// Begins to deliver writes that an owner has missed, if there are any.
    fn deliver_missed(&mut self, env: &mut Env<'_>, replica: &mut Replica) {
        let mut missed = self.missed.iter().filter(|(_, keys)| !keys.is_empty());
        let Some((&owner, keys)) = missed.find(|(owner, _)| env.peers.reachable().contains(owner))
        else {
            return;
        };

        // A delivery has keys of only one partition.
        let Some((partition, _)) = keys.first().cloned() else { return };
        let in_partition = keys.iter().take_while(|(other, _)| *other == partition);
        let limit = self.missed_waits.step_size(env.settings.limit(OBJECTS_PER_STEP));
        let keys: Vec<Bytes> = in_partition.take(limit).map(|(_, key)| key.clone()).collect();
        // If the keys must first be fetched from the disk, a later step tries again.
        if poll_keys(env, &keys, &mut self.missed_waits).is_pending() {
            return;
        }

        let outline = |key: Bytes| {
            // What cannot be read now is left to anti-entropy.
            let found = load(env, partition, &key).ok().flatten();
            let outline = found.map(|(object, _)| object.outline()).unwrap_or_default();
            (key, outline)
        };
        let outlines = keys.into_iter().map(outline).collect();

        let purpose = Purpose::Missed(owner);
        self.delivery =
            Some(Delivery::begin(env, replica, partition, outlines, [owner].into(), purpose));
    }

    /// Begins to hand over the next objects of a partition that this node does not own, if there are any.
    fn deliver_unowned(&mut self, env: &mut Env<'_>, replica: &mut Replica) {
        let Some((partition, start)) = self.unowned.pop_first() else { return };
        let covered = Covered::all_from(start);
        let limit = self.unowned_waits.step_size(env.settings.limit(OBJECTS_PER_STEP));
        let page = replica.read_range(env, partition, &covered, limit, &mut self.unowned_waits);
        let Poll::Ready(page) = page else {
            // The objects must first be fetched from the disk, so a later step tries again.
            self.unowned.insert(partition, covered.start);
            return;
        };
        // A damaged partition is dropped from the queue.
        let Some(Page { objects, next }) = page else { return };

        // Start to fetch the objects into memory, without waiting. `remove_unowned` will look each of them up.
        let _ = poll_keys(env, objects.keys(), &mut Waits::default());

        let all_owners = env.layout.serving_owners(partition);
        let is_reachable = |owner: &NodeId| env.peers.reachable().contains(owner);
        let owners: Vec<NodeId> = all_owners.iter().copied().filter(is_reachable).collect();
        // A moving partition may still end up with other owners than these.
        let reaches_all_owners =
            owners.len() == all_owners.len() && !env.layout.is_moving(partition);

        if !owners.is_empty() && !objects.is_empty() {
            let outlines = objects.into_iter().map(|(key, object)| (key, object.outline()));
            let purpose = Purpose::Unowned { next, reaches_all_owners };
            self.delivery =
                Some(Delivery::begin(env, replica, partition, outlines.collect(), owners, purpose));
            self.inject_early_removal(env, replica);
        }
    }

    /// The injected bug removes the objects without waiting for the owners.
    fn inject_early_removal(&mut self, env: &mut Env<'_>, replica: &mut Replica) {
        if self.delivery.is_some()
            && is_injected(Bug::HintRemovedEarly)
            && let Some(delivery) = self.delivery.take()
        {
            self.remove_unowned(env, replica, &delivery);
        }
    }

    /// Handles an owner's answer. The caller has just sent that owner what it lacks.
    pub(super) fn on_missing(
        &mut self,
        env: &mut Env<'_>,
        replica: &mut Replica,
        from: NodeId,
        correlation: CorrelationId,
        lacks_nothing: bool,
    ) {
        let Some(delivery) = &mut self.delivery else { return };
        let attempt = &mut delivery.attempt;
        if attempt.correlation != correlation {
            return;
        }

        attempt.nothing_is_missing &= lacks_nothing;
        attempt.awaited.remove(&from);
        if !attempt.awaited.is_empty() {
            return;
        }

        if !attempt.nothing_is_missing {
            // Ask again, to confirm what was just sent. If the attempts are used up, an owner cannot store anything,
            // for example because its disk is full. The delivery then stays open until its timeout, which serves as a
            // pause.
            if attempt.number < ATTEMPTS_MAX {
                delivery.attempt_again(env, replica);
            }
            return;
        }

        let Some(delivery) = self.delivery.take() else { return };
        match delivery.purpose {
            Purpose::Missed(owner) => self.forget_missed(env, owner, &delivery),
            Purpose::Unowned { ref next, reaches_all_owners } => {
                // If an owner was out of reach, the objects stay here. They are delivered again when the partition is
                // next queued.
                if reaches_all_owners {
                    self.remove_unowned(env, replica, &delivery);
                }
                if let Some(next) = next.clone() {
                    self.unowned.insert(delivery.partition, next);
                }
            }
        }
    }

    /// Removes the hints of a delivery that has succeeded.
    fn forget_missed(&mut self, env: &mut Env<'_>, owner: NodeId, delivery: &Delivery) {
        invariant!(self.missed.contains_key(&owner), "hints stay while they are being delivered");
        let Some(keys) = self.missed.get_mut(&owner) else { return };

        for (key, _) in &delivery.outlines {
            keys.remove(&(delivery.partition, key.clone()));
        }
        if keys.is_empty() {
            self.missed.remove(&owner);
        }

        let objects = delivery.outlines.len() as u64;
        env.out.event(EventKind::HintsDelivered { to: owner, objects });
    }

    /// Removes objects that all owners have, unless they have changed since.
    fn remove_unowned(&mut self, env: &mut Env<'_>, replica: &mut Replica, delivery: &Delivery) {
        let partition = delivery.partition;
        let mut changes = Changes::default();
        let mut removed = 0;
        let mut has_own_writes = false;
        for (key, delivered) in &delivery.outlines {
            // A compaction may have moved the object since it was prefetched. Rather than wait for the disk, leave such
            // an object to the next delivery.
            if poll_keys(env, [key], &mut Waits::default()).is_ready()
                && let Ok(Some((object, _))) = load(env, partition, key)
                && object.is_equivalent_to(delivered)
            {
                has_own_writes |= replica.has_written(partition, &object);
                changes.remove(partition, key, &object);
                removed += 1;
            }
        }
        if removed == 0 {
            return;
        }

        // The *partition clock* records which writes this node has seen. A write that it covers, but that is not
        // stored, counts as deleted. The removed writes would look like that, so this node must discard the clock. If
        // it has coordinated one of them itself, it must also number its further writes under a new name, or *actor*.
        let loss = if has_own_writes { Loss::AnyWrites } else { Loss::WritesOfOthers };
        let clock_change = ClockChange::discard(loss);
        let freed_bytes = changes.freed_bytes();
        if replica.write_with_clock(env, changes, partition, clock_change).is_ok() {
            env.store.note_handed_over(freed_bytes);
            env.out.event(EventKind::UnownedRemoved { partition, objects: removed });
        }
    }

    pub(crate) fn check_invariants(&self) {
        invariant!(
            self.missed.values().all(|keys| !keys.is_empty()),
            "a delivery is due only to an owner that has missed a write"
        );
        if let Some(Delivery { owners, attempt, .. }) = &self.delivery {
            invariant!(
                attempt.awaited.iter().all(|node| owners.contains(node)),
                "a delivery waits only for its owners"
            );
            invariant!(
                (1..=ATTEMPTS_MAX).contains(&attempt.number),
                "a delivery is tried a limited number of times"
            );
        }
    }
}
