//! Anti-entropy: owners compare their copies of each partition in the background, and repair what differs.
//!
//! In each interval, a node compares its Merkle trees with those of another member, in turn. A difference may
//! be a write that is still under way, so it counts only if a second comparison finds it again. Then the node
//! lists its versions of the keys in the buckets that differ, and both sides send what the other one lacks.
//! Objects are merged as in any write, so nothing newer is ever replaced.
//!
//! If two trees are equal, each node learns what the other one has seen ([`super::partition_clock`]). It can
//! then remove tombstones that are no longer needed.
//!
//! After DeCandia et al., "Dynamo" (2007), section 4.7.
//!
//! A partition that this node cannot read completely is recovered first ([`super::repair::partition`]).

mod view;

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use bytes::Bytes;

use super::merkle::{self, bucket_of};
use super::objects::{Objects, OnDamage};
use super::partition_clock::PartitionClocks;
use super::read::UNAWAITED;
use super::replica::Changes;
use super::{Env, Eventual, object_key};
use crate::codec;
use crate::collections::{Map, Set};
use crate::hash;
use crate::injected_bugs::{Bug, is_injected};
use crate::model::event::EventKind;
use crate::model::id::{LogPosition, NodeId, PartitionId};
use crate::model::limit::Limit;
use crate::model::message::eventual::EventualMessage;
use crate::model::message::eventual::anti_entropy::{AntiEntropy, Covered, Root, Versions};
use crate::model::ring::layout::Layout;
use crate::model::settings::Setting;
use crate::model::time::{Micros, Mono, Stamp};
use crate::model::version::{Clock, Dot, Object};
use crate::storage::disk::Disk;
use crate::timers::earliest;

pub use view::{ComparisonView, RepairView, TreeView};

/// How long the node waits before it looks at a difference again, and before it compares its copies with
/// those of a member that has returned.
pub(super) const CONFIRMATION: Micros = Micros::from_millis(500);

/// How long the node rests between two steps of background work.
const PAUSE: Micros = Micros::from_millis(5);

/// The maximum number of objects to examine in one step.
pub(super) const STEP_OBJECTS: Limit = Limit { usual: 512, lowest: 4 };

/// The maximum number of objects to compare with those of another node at once. It lists fewer, but this node
/// may hold more in the same range.
const COMPARED_MAX: usize = 4_096;

/// The size of the objects to send at once, in bytes. The next comparison finds the rest.
const SENT_MAX: usize = 1 << 20;

/// How many partitions a node compares in detail at a time.
const PARTITIONS_MAX: Limit = Limit { usual: 8, lowest: 2 };

/// How many buckets of a partition are listed at a time.
const BUCKETS_MAX: Limit = Limit { usual: 64, lowest: 4 };

/// The progress of the comparisons on one node.
#[derive(Clone, Debug, Default)]
pub(super) struct Comparisons {
    /// When to compare with the next member. `None` if this node is not a member.
    next_at: Option<Mono>,
    last_peer: NodeId,
    /// The differences that were found once.
    unconfirmed: Map<(NodeId, PartitionId), Difference>,
    /// The partitions of which another owner holds different values. A write under way counts, too.
    differences: Map<(NodeId, PartitionId), KnownDifference>,
    listings: VecDeque<Listing>,
    /// When to continue with the background work, if there is any.
    step_at: Option<Mono>,
    /// Whether there may be expired values to delete.
    has_expired: bool,
    /// The next tombstone to examine, until all have been examined.
    next_tombstone: Option<(PartitionId, Bytes)>,
    /// The partition of each member from which on differences are looked into next, so that all get their turn.
    next_difference: Map<NodeId, PartitionId>,
}

/// The buckets of a partition that differ.
#[derive(Clone, Debug)]
struct Difference {
    /// When to compare again. `None` if that has happened, and the answer is still missing.
    compare_at: Option<Mono>,
    buckets: usize,
    numbers: Vec<u32>,
}

/// What is known about a partition of which another owner holds different values. It is only shown, and
/// decides nothing.
#[derive(Clone, Debug)]
struct KnownDifference {
    since: Mono,
    buckets: usize,
    /// The buckets that differed in the latest comparison.
    numbers: Vec<u32>,
    /// Whether an earlier comparison had found them, too.
    confirmed: bool,
}

/// A partition of which another owner gets a list of versions.
#[derive(Clone, Debug)]
struct Listing {
    peer: NodeId,
    partition: PartitionId,
    buckets: usize,
    numbers: Vec<u32>,
    /// The first key that has not been listed.
    next: Bytes,
}

impl Comparisons {
    pub(super) fn next_deadline(&self) -> Option<Mono> {
        let confirmations = self.unconfirmed.values().map(|difference| difference.compare_at);
        confirmations.fold(earliest(self.next_at, self.step_at), earliest)
    }

    /// Makes this member the next to compare with, at this time or earlier, because it may lack something.
    pub(super) fn prefer(&mut self, peer: NodeId, at: Mono) {
        if self.next_at.is_some() {
            self.last_peer = NodeId(peer.0.wrapping_sub(1));
            self.next_at = earliest(self.next_at, Some(at));
        }
    }
}

impl Eventual {
    /// Everything that this node has seen of a partition: what it has learned, and its own writes.
    pub(super) fn seen(&self, partition: PartitionId) -> Clock {
        let learned = self.clocks.get(partition);
        let mut seen = learned.map(|(clock, _)| clock.clone()).unwrap_or_default();
        let counter = self.counters.claimed(partition);
        if counter > 0 {
            let actor = self.counters.actor(partition, self.actor);
            seen.advance(Dot { actor, counter }, Stamp::default());
        }
        seen
    }

    /// Like [`Self::seen`], for messages to the owners. A node that is no owner leaves out its own counter: they
    /// could never learn it, so tombstones that name it would stay forever.
    pub(super) fn seen_for_owners(&self, layout: &Layout, partition: PartitionId) -> Clock {
        match layout.writers(partition).contains(&self.me) {
            true => self.seen(partition),
            false => self.clocks.get(partition).map(|(clock, _)| clock.clone()).unwrap_or_default(),
        }
    }

    /// Like [`Self::seen`], with the log position that it depends on. Empty if no tombstone of the partition
    /// was ever removed, because then the objects alone say enough.
    pub(super) fn learned(&self, partition: PartitionId) -> (Clock, LogPosition) {
        match self.clocks.get(partition) {
            Some((_, at)) => (self.seen(partition), at.max(self.counters.position(partition))),
            None => (Clock::default(), LogPosition::START),
        }
    }

    /// Prepares the comparisons under a new layout.
    pub(super) fn follow_layout_in_comparisons<D: Disk>(&mut self, env: &Env<'_, D>) {
        let partitions = env.layout.ring.partitions();
        if self.trees.partitions() != partitions {
            self.trees = merkle::Trees::new(partitions);
        }
        let is_member = |node: &NodeId| env.layout.members.contains_key(node);
        self.comparisons.unconfirmed.retain(|(peer, _), _| is_member(peer));
        self.comparisons.next_difference.retain(|peer, _| is_member(peer));
        let me = self.me;
        self.comparisons.differences.retain(|(peer, partition), _| {
            let owners = env.layout.writers(*partition);
            owners.contains(peer) && owners.contains(&me)
        });
        self.comparisons.listings.retain(|listing| is_member(&listing.peer));
        let interval = env.settings.span(Setting::AntiEntropyIntervalMs);
        self.comparisons.next_at.get_or_insert(env.now.mono + interval);
        self.continue_in_background(env);
    }

    /// Does what is due: compares with another member, or continues with the background work.
    pub(super) fn compare<D: Disk>(&mut self, env: &mut Env<'_, D>) {
        let now = env.now.mono;
        self.hints.expire(now);
        self.recoveries.expire(now);
        // A shorter interval applies at once.
        let latest = now + env.settings.span(Setting::AntiEntropyIntervalMs);
        if self.comparisons.next_at.is_some_and(|at| at <= now) {
            self.comparisons.next_at = Some(latest);
            self.trees.retry_unreadable();
            self.check_suspects(env.store);
            self.find_unowned(env);
            self.claim_own_writes(env);
            self.comparisons.has_expired = true;
            let start = self.comparisons.next_tombstone.take().unwrap_or_default();
            self.comparisons.next_tombstone = self.remove_tombstones(env, &start);
            if let Some(peer) = self.next_peer(env) {
                self.comparisons.last_peer = peer;
                self.send_roots(env, peer, |_| true);
            }
        }
        self.comparisons.next_at = self.comparisons.next_at.map(|at| at.min(latest));
        self.compare_again(env);
        if self.comparisons.step_at.is_some_and(|at| at <= now) {
            self.comparisons.step_at = None;
            self.build_trees(env);
            let rate = env.settings.get(Setting::RepairBytesPerSecond);
            if self.repair_throttle.wait(now, rate).is_none() {
                self.list_versions(env);
                self.deliver_hints(env);
            }
            self.recover_next(env);
            if self.comparisons.has_expired {
                self.comparisons.has_expired = self.delete_expired(env);
            }
            if let Some(start) = self.comparisons.next_tombstone.take() {
                self.comparisons.next_tombstone = self.remove_tombstones(env, &start);
            }
        }
        self.continue_in_background(env);
    }

    fn claim_own_writes<D: Disk>(&mut self, env: &mut Env<'_, D>) {
        let (me, layout) = (self.me, env.layout);
        let others = |partition| layout.writers(partition).into_iter().filter(move |it| *it != me);
        for (partition, last) in self.counters.claim(others) {
            let mut retired = Clock::default();
            retired.advance(last, Stamp::default());
            self.learn(env, partition, &retired);
        }
    }

    fn continue_in_background<D>(&mut self, env: &Env<'_, D>) {
        let has_work = self.trees.are_due()
            || !self.comparisons.listings.is_empty()
            || self.hints.are_due(env.reachable)
            || self.recoveries.are_due()
            || self.comparisons.next_tombstone.is_some()
            || self.comparisons.has_expired;
        if has_work {
            self.comparisons.step_at.get_or_insert(env.now.mono + PAUSE);
        }
    }

    /// The reachable member after the last one, in the order of ids.
    fn next_peer<D>(&self, env: &Env<'_, D>) -> Option<NodeId> {
        let others = || env.reachable.iter().copied().filter(|node| *node != self.me);
        let next = others().find(|node| *node > self.comparisons.last_peer);
        next.or_else(|| others().next())
    }

    /// Sends the roots of the partitions that both nodes store.
    fn send_roots<D: Disk>(
        &mut self,
        env: &mut Env<'_, D>,
        peer: NodeId,
        among: impl Fn(PartitionId) -> bool,
    ) {
        let mut roots = Vec::new();
        for (partition, tree) in self.trees.iter().filter(|(partition, _)| among(*partition)) {
            let writers = env.layout.writers(partition);
            if !writers.contains(&self.me) || !writers.contains(&peer) {
                continue;
            }
            // The other owner needs to know more only while there are tombstones to remove.
            let seen = match tree.tombstones().is_empty() {
                true => {
                    self.clocks.get(partition).map(|(seen, _)| seen.clone()).unwrap_or_default()
                }
                false => self.seen(partition),
            };
            roots.push(Root { partition, hash: tree.root(), seen });
        }
        if !roots.is_empty() {
            // The receiver may conclude that writes were replaced. So all of this must be durable first.
            let after = env.store.end();
            self.send_repair(env, peer, None, after, AntiEntropy::Roots(roots));
        }
    }

    /// Compares partitions again in which a difference was found.
    fn compare_again<D: Disk>(&mut self, env: &mut Env<'_, D>) {
        let mut due: Map<NodeId, Vec<PartitionId>> = Map::new();
        for (&(peer, partition), difference) in self.comparisons.unconfirmed.iter_mut() {
            if difference.compare_at.is_some_and(|at| at <= env.now.mono) {
                difference.compare_at = None;
                due.entry(peer).or_default().push(partition);
            }
        }
        for (peer, partitions) in due {
            self.send_roots(env, peer, |partition| partitions.contains(&partition));
        }
    }

    /// Handles a message of anti-entropy.
    pub(super) fn on_anti_entropy<D: Disk>(
        &mut self,
        env: &mut Env<'_, D>,
        from: NodeId,
        message: AntiEntropy,
    ) {
        self.record_traffic(env, &message);
        match message {
            AntiEntropy::Roots(roots) => self.on_roots(env, from, &roots),
            AntiEntropy::Buckets { partition, hashes } => {
                self.on_buckets(env, from, partition, &hashes);
            }
            AntiEntropy::Versions(versions) => self.on_versions(env, from, versions),
            AntiEntropy::Missing { correlation, keys } => {
                self.send_objects(env, from, &keys);
                self.on_missing(env, from, correlation, keys.is_empty());
            }
            AntiEntropy::Objects(objects) => {
                // What cannot be stored now is found again in the next comparison.
                let _ = self.store_merged(env, &objects);
            }
        }
        self.continue_in_background(env);
    }

    /// Sends a message of anti-entropy once the log is durable up to `after`.
    pub(super) fn send_repair<D>(
        &mut self,
        env: &mut Env<'_, D>,
        to: NodeId,
        about: Option<PartitionId>,
        after: LogPosition,
        message: AntiEntropy,
    ) {
        self.record_traffic(env, &message);
        if is_injected(Bug::ComparedDuringWrite) {
            return env.out.send_unordered(
                to,
                LogPosition::START,
                EventualMessage::AntiEntropy(message),
            );
        }
        env.out.send(to, about, after, EventualMessage::AntiEntropy(message));
    }

    fn record_traffic<D>(&mut self, env: &Env<'_, D>, message: &AntiEntropy) {
        let bytes = codec::encode(message).len() as u64;
        self.repair_bytes += bytes;
        // The interval limits the hashes. If they counted for the rate, they could use all of it.
        if !matches!(message, AntiEntropy::Roots(_) | AntiEntropy::Buckets { .. }) {
            let rate = env.settings.get(Setting::RepairBytesPerSecond);
            self.repair_throttle.record(bytes, env.now.mono, rate);
        }
    }

    fn on_roots<D: Disk>(&mut self, env: &mut Env<'_, D>, from: NodeId, roots: &[Root]) {
        let mut different = 0;
        let first = self.comparisons.next_difference.get(&from).copied().unwrap_or_default();
        let (earlier, later) = roots.split_at(roots.partition_point(|root| root.partition < first));
        let mut skipped = None;
        for Root { partition, hash, seen } in later.iter().chain(earlier) {
            let Some(tree) = self.trees.get(*partition) else { continue };
            if tree.root() == *hash {
                self.comparisons.differences.remove(&(from, *partition));
                self.comparisons.unconfirmed.remove(&(from, *partition));
                self.counters.note_equal(*partition, from);
                self.learn(env, *partition, seen);
            } else if different < env.settings.limit(PARTITIONS_MAX) {
                different += 1;
                let buckets = env.settings.get(Setting::MerkleBuckets) as usize;
                let (partition, hashes) = (*partition, tree.buckets(buckets));
                let message = AntiEntropy::Buckets { partition, hashes };
                self.send_repair(env, from, Some(partition), LogPosition::START, message);
            } else {
                skipped = skipped.or(Some(*partition));
            }
        }
        if let Some(partition) = skipped {
            self.comparisons.next_difference.insert(from, partition);
        }
    }

    /// Learns what another owner has seen, because this node holds the same values.
    fn learn<D: Disk>(&mut self, env: &mut Env<'_, D>, partition: PartitionId, theirs: &Clock) {
        let mut seen = self.seen(partition);
        if !seen.merge(theirs) {
            return;
        }
        let mut changes = Changes::default();
        PartitionClocks::put(partition, &seen, &mut changes.batch);
        // If the disk is full, the node learns this later.
        if let Ok(at) = self.write_objects(env, &changes) {
            self.clocks.confirm(partition, seen, at);
        }
    }

    fn on_buckets<D: Disk>(
        &mut self,
        env: &mut Env<'_, D>,
        from: NodeId,
        partition: PartitionId,
        theirs: &[u64],
    ) {
        let buckets = theirs.len();
        let Some(tree) = self.trees.get(partition).filter(|_| merkle::is_valid(buckets)) else {
            return;
        };
        let mine = tree.buckets(buckets);
        let differ =
            |(number, hash): (u32, &u64)| (mine[number as usize] != *hash).then_some(number);
        let mut numbers: Vec<u32> = (0..).zip(theirs).filter_map(differ).collect();
        let before = self.comparisons.unconfirmed.remove(&(from, partition));
        if numbers.is_empty() {
            self.comparisons.differences.remove(&(from, partition));
            return;
        }
        let was_found = before.filter(|before| before.buckets == buckets);
        let confirmed = |number: &u32| {
            was_found.as_ref().is_some_and(|before| before.numbers.binary_search(number).is_ok())
        };
        let is_confirmed = numbers.iter().any(confirmed);
        if is_confirmed {
            numbers.retain(confirmed);
        }
        let known = self.comparisons.differences.get(&(from, partition));
        let since = known.map_or(env.now.mono, |known| known.since);
        let known =
            KnownDifference { since, buckets, numbers: numbers.clone(), confirmed: is_confirmed };
        self.comparisons.differences.insert((from, partition), known);
        if !is_confirmed {
            let compare_at = Some(env.now.mono + CONFIRMATION);
            let difference = Difference { compare_at, buckets, numbers };
            self.comparisons.unconfirmed.insert((from, partition), difference);
            return;
        }
        numbers.truncate(env.settings.limit(BUCKETS_MAX));
        let count = numbers.len() as u64;
        env.out.event(EventKind::Differs { from, partition, buckets: count });
        let is_listed = |listing: &Listing| listing.peer == from && listing.partition == partition;
        if !self.comparisons.listings.iter().any(is_listed) {
            let next = Bytes::new();
            let listing = Listing { peer: from, partition, buckets, numbers, next };
            self.comparisons.listings.push_back(listing);
        }
    }

    /// Lists the next versions for another owner.
    fn list_versions<D: Disk>(&mut self, env: &mut Env<'_, D>) {
        let Some(mut listing) = self.comparisons.listings.pop_front() else { return };
        let Listing { peer, partition, buckets, ref numbers, .. } = listing;
        let start = listing.next.clone();
        let covered = |end| Covered {
            start: start.clone(),
            end,
            buckets: buckets as u32,
            numbers: numbers.clone(),
        };
        let Some((objects, end)) =
            self.read_range(env, partition, &covered(None), env.settings.limit(STEP_OBJECTS))
        else {
            return; // Some objects cannot be read now.
        };
        let outlines = objects.into_iter().map(|(key, object)| (key, object.outline()));
        let versions = Versions {
            correlation: UNAWAITED,
            partition,
            seen: self.seen(partition),
            objects: outlines.collect(),
            covers: Some(covered(end.clone())),
        };
        let after = env.store.end();
        self.send_repair(env, peer, Some(partition), after, AntiEntropy::Versions(versions));
        if let Some(next) = end {
            listing.next = next;
            self.comparisons.listings.push_back(listing);
        } else {
            // Only a few partitions and buckets are compared at a time, so there may be more differences.
            let interval = env.settings.span(Setting::AntiEntropyIntervalMs);
            self.comparisons.prefer(peer, env.now.mono + Micros(interval.0 / 8));
        }
    }

    /// Reads the objects of a partition in some buckets and within a range, but examines at most `limit`.
    /// Also returns the first key that was not examined, if that is before the end of the range. `None` if
    /// an object cannot be read.
    pub(super) fn read_range<D: Disk>(
        &self,
        env: &Env<'_, D>,
        partition: PartitionId,
        covered: &Covered,
        limit: usize,
    ) -> Option<(Map<Bytes, Object>, Option<Bytes>)> {
        let mut objects = Map::new();
        let (prefix, start) = (object_key(partition, b""), object_key(partition, &covered.start));
        let mut scan = Objects::new(env.store.scan_prefix(&prefix, &start), OnDamage::Fail);
        let mut examined = 0;
        while let Some(stored) = scan.next(&*env.disk).ok()? {
            let key = stored.key;
            if covered.end.as_ref().is_some_and(|end| end.as_ref() <= key) {
                break;
            }
            if examined == limit {
                return Some((objects, Some(Bytes::copy_from_slice(key))));
            }
            examined += 1;
            let bucket = bucket_of(key, self.trees.partitions(), covered.buckets as usize) as u32;
            if covered.numbers.binary_search(&bucket).is_ok() {
                objects.insert(Bytes::copy_from_slice(key), stored.decode().ok()??);
            }
        }
        Some((objects, None))
    }

    /// Compares the versions of another node with those of this one. Sends what the other one lacks, and asks
    /// for what this one lacks.
    fn on_versions<D: Disk>(&mut self, env: &mut Env<'_, D>, from: NodeId, versions: Versions) {
        let Some((mine, end)) = self.counterparts(env, &versions) else { return };
        let Versions { correlation, partition, seen: their_seen, objects, .. } = versions;
        let is_compared = |key: &Bytes| end.as_ref().is_none_or(|end| key < end);
        let theirs: Map<Bytes, Object> =
            objects.into_iter().filter(|(key, _)| is_compared(key)).collect();
        let seen = self.seen(partition);
        let (mut missing, mut sent, mut bytes) = (Vec::new(), Vec::new(), 0);
        let keys: Set<&Bytes> = mine.keys().chain(theirs.keys()).collect();
        for key in keys {
            // Whoever has seen a write but does not hold it knows that it was replaced.
            let my_copy = mine.get(key).cloned().unwrap_or_default();
            let their_copy = theirs.get(key).cloned().unwrap_or_default();
            if my_copy.would_change(&their_copy.clone().widened(&their_seen), &seen) {
                missing.push(key.clone());
            }
            let my_copy = my_copy.widened(&seen);
            if bytes < SENT_MAX && their_copy.would_change(&my_copy, &their_seen) {
                bytes += my_copy.value_bytes();
                sent.push((key.clone(), my_copy));
            }
        }
        let after = env.store.end();
        if !sent.is_empty() {
            self.report_repairs(env, from, &sent);
            self.send_repair(env, from, Some(partition), after, AntiEntropy::Objects(sent));
        }
        if !missing.is_empty() || correlation != UNAWAITED {
            let message = AntiEntropy::Missing { correlation, keys: missing };
            self.send_repair(env, from, Some(partition), after, message);
        }
    }

    /// What this node holds under the keys that another node has listed, and under those that the list would
    /// contain if the other node had them. If there are too many, also returns where they end. `None` if they
    /// cannot be compared now.
    fn counterparts<D: Disk>(
        &mut self,
        env: &mut Env<'_, D>,
        versions: &Versions,
    ) -> Option<(Map<Bytes, Object>, Option<Bytes>)> {
        let partition = versions.partition;
        let mut keys = versions.objects.iter().map(|(key, _)| key);
        if !keys.clone().all(|key| env.layout.ring.partition_of(key) == partition) {
            return None;
        }
        if let Some(covered) = &versions.covers {
            let is_valid = merkle::is_valid(covered.buckets as usize);
            return is_valid.then(|| self.read_range(env, partition, covered, COMPARED_MAX))?;
        }
        let mut held = Map::new();
        let is_readable = keys.all(|key| match Self::load(env, partition, key) {
            Ok(found) => {
                held.extend(found.map(|(object, _)| (key.clone(), object)));
                true
            }
            Err(_) => {
                self.restore(env, key);
                false
            }
        });
        is_readable.then_some((held, None))
    }

    /// Sends objects that another node lacks.
    fn send_objects<D: Disk>(&mut self, env: &mut Env<'_, D>, to: NodeId, keys: &[Bytes]) {
        let (mut objects, mut bytes) = (Vec::new(), 0);
        for key in keys {
            let partition = env.layout.ring.partition_of(key);
            if bytes < SENT_MAX
                && let Ok(found) = Self::load(env, partition, key)
            {
                let object = found.map(|(object, _)| object).unwrap_or_default();
                bytes += object.value_bytes();
                objects.push((
                    key.clone(),
                    object.widened(&self.seen_for_owners(env.layout, partition)),
                ));
            }
        }
        if !objects.is_empty() {
            self.report_repairs(env, to, &objects);
            let after = env.store.end();
            self.send_repair(env, to, None, after, AntiEntropy::Objects(objects));
        }
    }

    fn report_repairs<D>(
        &mut self,
        env: &mut Env<'_, D>,
        replica: NodeId,
        objects: &[(Bytes, Object)],
    ) {
        for (key, object) in objects {
            env.out.event(EventKind::Repaired { replica, key: hash::of(key) });
            self.feed.push_repaired(env, key, object);
        }
    }

    /// Continues to build the Merkle trees from what is stored.
    fn build_trees<D: Disk>(&mut self, env: &mut Env<'_, D>) {
        let partitions = self.trees.partitions();
        let mut left = env.settings.limit(STEP_OBJECTS);
        while left > 0
            && let Some(mut building) = self.trees.next_to_build()
        {
            let partition = building.partition;
            let start = building.next.clone();
            let covered = Covered::all_from(start);
            // A partition that cannot be read gets no tree until it has been recovered.
            let Some((objects, next)) = self.read_range(env, partition, &covered, left) else {
                self.recoveries.add(partition);
                continue;
            };
            for (key, object) in &objects {
                building.add(key, partitions, object);
            }
            left -= objects.len();
            match next {
                Some(next) => return self.trees.built_upto(next, building),
                None => self.trees.built(building),
            }
        }
    }
}
