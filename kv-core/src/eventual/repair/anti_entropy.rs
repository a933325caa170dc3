//! Anti-entropy: owners compare their copies of each partition in the background, and repair what differs.
//!
//! A partition's *Merkle tree* divides its keys into *buckets*. It has a hash for each bucket, and a *root* hash for
//! all of them. In each round of the background repairs, a node compares its trees with those of the next member:
//!
//! 1. It sends the root hash of each partition that both own ([`Comparisons::compare_with_next_member`]).
//! 2. The member answers with the hashes of the buckets, for the roots that differ ([`Comparisons::on_roots`]).
//! 3. The node notes the buckets that differ ([`Comparisons::on_buckets`]). The cause may be a write that is still on
//!    its way, so the node repeats 1 and 2 a little later. A difference that is found twice is *confirmed*.
//! 4. For a confirmed difference, the node sends a *listing*: the versions of its keys in those buckets, without values
//!    ([`Comparisons::continue_listing`]). In `exchange.rs`, both sides then send the objects that the other one lacks.
//!
//! Each root comes with `seen`, the sender's [partition clock](crate::eventual::replica::partition_clock): its record
//! of the writes that it has seen in the partition. If the roots are equal, both hold the same values. The receiver
//! then adds that clock to its own. It can remove a tombstone only once its clock covers the deleted writes.
//!
//! After DeCandia et al., "Dynamo" (2007), section 4.7.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;
use core::task::Poll;

use bytes::Bytes;

use super::view::{ComparisonView, RepairView};
use crate::eventual::replica::{OBJECTS_PER_STEP, Page, Replica, merkle};
use crate::eventual::{Env, UNAWAITED};
use crate::model::event::EventKind;
use crate::model::id::{LogPosition, NodeId, PartitionId};
use crate::model::limit::Limit;
use crate::model::message::eventual::anti_entropy::{AntiEntropy, Covered, Root, Versions};
use crate::model::ring::layout::Layout;
use crate::model::settings::Setting;
use crate::model::time::{Micros, Mono};
use crate::storage::Waits;

/// How long writes that are on their way get to arrive. A node waits this long before it compares a difference again,
/// and before it compares with a member that has returned.
pub(super) const SETTLING_TIME: Micros = Micros::from_millis(500);

/// How many partitions a node compares in detail at a time.
const PARTITIONS_MAX: Limit = Limit { usual: 8, lowest: 2 };

/// How many buckets of a partition are listed at a time.
const BUCKETS_MAX: Limit = Limit { usual: 64, lowest: 4 };

/// The most differences that the status of a node describes in detail.
const DETAILED_DIFFERENCES_MAX: usize = 16;

/// The progress of the comparisons on one node.
#[derive(Clone, Debug, Default)]
pub(super) struct Comparisons {
    /// The member of the last comparison. The next one is with the member that has the next higher id.
    last_member: NodeId,
    /// The differences that were found once.
    unconfirmed: BTreeMap<(NodeId, PartitionId), UnconfirmedDifference>,
    /// All differences, confirmed or not. They are only shown in the status, and decide nothing.
    for_status: BTreeMap<(NodeId, PartitionId), DifferenceStatus>,
    /// The listings that other owners have yet to get.
    listings: VecDeque<Listing>,
    /// The disk reads that the first listing waits for.
    waits: Waits,
    /// For each member, the first partition that differed but did not fit into this node's last answer. The next answer
    /// begins there, so that no partition is left out for ever.
    first_skipped: BTreeMap<NodeId, PartitionId>,
}

/// The buckets of a partition that have differed in one comparison.
#[derive(Clone, Debug)]
struct UnconfirmedDifference {
    /// When to compare again. `None` if that has happened, and the answer is still missing.
    compare_at: Option<Mono>,
    /// How many buckets the compared trees had.
    bucket_count: usize,
    /// The numbers of the buckets that differ, ascending.
    differing: Vec<u32>,
}

/// What the status shows about a partition of which another owner holds different values.
#[derive(Clone, Debug)]
struct DifferenceStatus {
    since: Mono,
    bucket_count: usize,
    /// The buckets that differed in the latest comparison.
    differing: Vec<u32>,
    /// Whether an earlier comparison had found them, too.
    confirmed: bool,
}

/// A list of the versions in the differing buckets of a partition, which another owner gets piece by piece.
#[derive(Clone, Debug)]
struct Listing {
    peer: NodeId,
    partition: PartitionId,
    bucket_count: usize,
    differing: Vec<u32>,
    /// The first key that has not been listed.
    next_key: Bytes,
}

impl Comparisons {
    pub(super) fn next_deadline(&self) -> Option<Mono> {
        self.unconfirmed.values().filter_map(|difference| difference.compare_at).min()
    }

    pub(super) fn has_listings(&self) -> bool {
        !self.listings.is_empty()
    }

    /// Makes this member the next to compare with, by pretending that the last one had the id just below.
    pub(super) fn set_next_member(&mut self, peer: NodeId) {
        self.last_member = NodeId(peer.0.wrapping_sub(1));
    }

    /// Describes the differences for the node's status. The other fields of the view keep their defaults.
    pub(super) fn view(&self, now: Mono) -> RepairView {
        let oldest = self.for_status.values().map(|difference| difference.since).min();
        let comparisons = self
            .for_status
            .iter()
            .take(DETAILED_DIFFERENCES_MAX)
            .map(|(&(peer, partition), difference)| difference.view(peer, partition))
            .collect();
        RepairView {
            differences: self.for_status.len() as u64,
            oldest_difference: oldest.map(|since| now - since),
            comparisons,
            ..RepairView::default()
        }
    }

    /// Forgets what concerns former members and owners.
    pub(super) fn forget_former_owners(&mut self, layout: &Layout, me: NodeId) {
        let is_member = |node: &NodeId| layout.members.contains_key(node);
        self.unconfirmed.retain(|(peer, _), _| is_member(peer));
        self.first_skipped.retain(|peer, _| is_member(peer));
        self.for_status.retain(|(peer, partition), _| {
            let owners = layout.writers_without_learners(*partition);
            owners.contains(peer) && owners.contains(&me)
        });
        self.listings.retain(|listing| is_member(&listing.peer));
    }

    /// Compares with the reachable member after the last one, in the order of ids.
    pub(super) fn compare_with_next_member(&mut self, env: &mut Env<'_>, replica: &mut Replica) {
        let others = || env.peers.reachable().iter().copied().filter(|node| *node != replica.id());
        let next = others().find(|node| *node > self.last_member);
        if let Some(peer) = next.or_else(|| others().next()) {
            self.last_member = peer;
            self.send_roots(env, replica, peer, |_| true);
        }
    }

    /// Sends the roots of the partitions that both nodes own, and for which `is_wanted` is true.
    fn send_roots(
        &mut self,
        env: &mut Env<'_>,
        replica: &mut Replica,
        peer: NodeId,
        is_wanted: impl Fn(PartitionId) -> bool,
    ) {
        let mut roots = Vec::new();
        for (partition, tree) in
            replica.trees().iter().filter(|(partition, _)| is_wanted(*partition))
        {
            // A learner is left to its sender. Otherwise, it would get the same keys from all owners at once.
            let writers = env.layout.writers_without_learners(partition);
            if !writers.contains(&replica.id()) || !writers.contains(&peer) {
                continue;
            }

            // The stored clock may lack this node's latest writes, which `full_clock` adds. The other owner needs
            // those only while there are tombstones to remove.
            let seen = if tree.tombstones().is_empty() {
                replica.stored_clock(partition).cloned().unwrap_or_default()
            } else {
                replica.full_clock(partition)
            };
            roots.push(Root { partition, hash: tree.root(), seen });
        }

        if !roots.is_empty() {
            // The receiver treats a write as replaced if a clock covers it and no object holds it. This node must not
            // lose the replacing write in a crash afterwards, so the message waits until the whole log is synced.
            let after = env.store.end();
            replica.traffic.send(env, peer, None, after, AntiEntropy::Roots(roots));
        }
    }

    /// Begins the second comparison of each unconfirmed difference whose time has come.
    pub(super) fn recheck_differences(&mut self, env: &mut Env<'_>, replica: &mut Replica) {
        let mut due: BTreeMap<NodeId, Vec<PartitionId>> = BTreeMap::new();
        for (&(peer, partition), difference) in self.unconfirmed.iter_mut() {
            if difference.compare_at.is_some_and(|at| at <= env.now.mono) {
                difference.compare_at = None;
                due.entry(peer).or_default().push(partition);
            }
        }

        for (peer, partitions) in due {
            self.send_roots(env, replica, peer, |partition| partitions.contains(&partition));
        }
    }

    /// Compares a member's roots with those of this node, and sends back the buckets of a few partitions that differ.
    pub(super) fn on_roots(
        &mut self,
        env: &mut Env<'_>,
        replica: &mut Replica,
        from: NodeId,
        roots: &[Root],
    ) {
        // Begin with the first partition that the last comparison had to skip. The roots are sorted by partition.
        let first = self.first_skipped.get(&from).copied().unwrap_or_default();
        let (earlier, later) = roots.split_at(roots.partition_point(|root| root.partition < first));

        let mut partitions_answered = 0;
        let mut skipped = None;
        for Root { partition, hash, seen } in later.iter().chain(earlier) {
            // A partition has no tree while that is being built. A later round compares it.
            let Some(tree) = replica.trees().get(*partition) else { continue };
            if tree.root() == *hash {
                self.for_status.remove(&(from, *partition));
                self.unconfirmed.remove(&(from, *partition));
                replica.note_equal_root(env, *partition, from, seen);
            } else if partitions_answered < env.settings.limit(PARTITIONS_MAX) {
                partitions_answered += 1;
                let bucket_count = env.settings.get(Setting::MerkleBuckets) as usize;
                let partition = *partition;
                let hashes = tree.buckets(bucket_count);
                let message = AntiEntropy::Buckets { partition, hashes };
                replica.traffic.send(env, from, Some(partition), LogPosition::START, message);
            } else {
                skipped = skipped.or(Some(*partition));
            }
        }

        if let Some(partition) = skipped {
            self.first_skipped.insert(from, partition);
        }
    }

    /// Compares a member's buckets with those of this node. A difference that is found twice starts a listing.
    pub(super) fn on_buckets(
        &mut self,
        env: &mut Env<'_>,
        replica: &Replica,
        from: NodeId,
        partition: PartitionId,
        theirs: &[u64],
    ) {
        let bucket_count = theirs.len();
        let Some(tree) = replica.trees().get(partition) else { return };
        if !merkle::is_valid_bucket_count(bucket_count) {
            return;
        }

        let mut differing = tree.differing_buckets(theirs);
        let earlier = self.unconfirmed.remove(&(from, partition));
        if differing.is_empty() {
            self.for_status.remove(&(from, partition));
            return;
        }

        // Only buckets that differed in the earlier comparison too are confirmed. If the number of buckets has changed
        // since, the earlier comparison says nothing.
        let earlier = earlier.filter(|earlier| earlier.bucket_count == bucket_count);
        let differed_before = |bucket: &u32| {
            earlier.as_ref().is_some_and(|earlier| earlier.differing.binary_search(bucket).is_ok())
        };
        let confirmed = differing.iter().any(differed_before);
        if confirmed {
            differing.retain(differed_before);
        }

        let since =
            self.for_status.get(&(from, partition)).map_or(env.now.mono, |status| status.since);
        let status =
            DifferenceStatus { since, bucket_count, differing: differing.clone(), confirmed };
        self.for_status.insert((from, partition), status);

        if !confirmed {
            let compare_at = Some(env.now.mono + SETTLING_TIME);
            let difference = UnconfirmedDifference { compare_at, bucket_count, differing };
            self.unconfirmed.insert((from, partition), difference);
            return;
        }

        self.start_listing(env, from, partition, bucket_count, differing);
    }

    /// Queues a listing of the `differing` buckets, unless this owner is getting one for the partition already.
    fn start_listing(
        &mut self,
        env: &mut Env<'_>,
        from: NodeId,
        partition: PartitionId,
        bucket_count: usize,
        mut differing: Vec<u32>,
    ) {
        // Buckets beyond the limit are left to a later comparison.
        differing.truncate(env.settings.limit(BUCKETS_MAX));
        env.out.event(EventKind::Differs { from, partition, buckets: differing.len() as u64 });
        let is_listed = |listing: &Listing| listing.peer == from && listing.partition == partition;
        if !self.listings.iter().any(is_listed) {
            let listing =
                Listing { peer: from, partition, bucket_count, differing, next_key: Bytes::new() };
            self.listings.push_back(listing);
        }
    }

    /// Sends the next piece of the first listing, which then goes to the back of the queue. If that was its last piece,
    /// returns the owner that has got it, so that the caller can soon look for further differences with that owner.
    pub(super) fn continue_listing(
        &mut self,
        env: &mut Env<'_>,
        replica: &mut Replica,
    ) -> Option<NodeId> {
        let mut listing = self.listings.pop_front()?;
        let Listing { peer, partition, bucket_count, ref differing, .. } = listing;
        let start = listing.next_key.clone();
        // The keys in the differing buckets, from `start` up to `end`, or to the end of the partition.
        let covered = |end| Covered {
            start: start.clone(),
            end,
            buckets: bucket_count as u32,
            numbers: differing.clone(),
        };

        // `step_size` makes the piece smaller if its read has had to wait for the disk several times.
        let limit = self.waits.step_size(env.settings.limit(OBJECTS_PER_STEP));
        let to_end_of_partition = None;
        let page = replica.read_range(
            env,
            partition,
            &covered(to_end_of_partition),
            limit,
            &mut self.waits,
        );
        let Poll::Ready(page) = page else {
            // The objects must first be fetched from the disk, so the next step tries again.
            self.listings.push_front(listing);
            return None;
        };
        // The list is given up if some objects cannot be read now.
        let Page { objects, next: end } = page?;

        // An outline is the versions of an object, without its values. Nothing on this node waits for the answer to a
        // listing, so the message has the correlation id `UNAWAITED`.
        let outlines = objects.into_iter().map(|(key, object)| (key, object.outline()));
        let versions = Versions {
            correlation: UNAWAITED,
            partition,
            seen: replica.full_clock(partition),
            objects: outlines.collect(),
            covers: Some(covered(end.clone())),
        };

        // The message carries a clock, so it waits for a sync, as in `send_roots`.
        let after = env.store.end();
        replica.traffic.send(env, peer, Some(partition), after, AntiEntropy::Versions(versions));

        let Some(next) = end else { return Some(peer) };
        listing.next_key = next;
        self.listings.push_back(listing);
        None
    }
}

impl DifferenceStatus {
    fn view(&self, peer: NodeId, partition: PartitionId) -> ComparisonView {
        ComparisonView {
            peer,
            partition,
            buckets: self.bucket_count as u32,
            different: self.differing.clone(),
            confirmed: self.confirmed,
        }
    }
}
