//! Recovers a partition that this node cannot read completely, because its disk is damaged.
//!
//! The background repairs find the damage when they build the partition's Merkle tree. The node then replaces the
//! partition *page* by page, where a page is a range of keys. It asks all other owners for their objects in the page,
//! merges these with what it can still read, and overwrites the whole page, so that nothing depends on the damaged file
//! any more. Only all other owners together know as much as this node once did, so all of them must answer.
//!
//! The *partition clock* says which writes the node has seen, and needs care: a write that the clock covers, but that
//! the node does not hold, counts as deleted. A write that was lost to the damage would look just like that, so the
//! node discards its clock with the first page. After the last page, it holds what the other owners hold, and adopts
//! their clocks.
//!
//! A single key that is needed at once is restored by itself ([`crate::eventual::replica::damaged_keys`]).

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::task::Poll;

use bytes::Bytes;

use crate::eventual::merge_copies::{ReplicaCopy, merge_all};
use crate::eventual::objects::{Objects, OnDamage, StoreRange, object_key, range_of};
use crate::eventual::replica::Replica;
use crate::eventual::replica::changes::{Changes, ClockChange, Loss};
use crate::eventual::{Env, UNAWAITED};
use crate::model::error::ReadFault;
use crate::model::event::EventKind;
use crate::model::id::{LogPosition, NodeId, PartitionId, PrefetchId};
use crate::model::limit::Limit;
use crate::model::message::CorrelationId;
use crate::model::message::eventual::EventualMessage;
use crate::model::message::eventual::anti_entropy::AntiEntropy;
use crate::model::message::eventual::scan::{Position, ScanPart, ScanRange, Scanning};
use crate::model::time::{Micros, Mono};
use crate::model::version::{Clock, Object};
use crate::storage::disk::Disk;
use crate::storage::{Direction, Store, Waits};

/// How long the other owners may take to answer.
const TIMEOUT: Micros = Micros::from_millis(5_000);

/// How many objects the other owners return at a time.
const PAGE_OBJECTS: Limit = Limit { usual: 500, lowest: 8 };

/// The partitions to recover, and the recovery in progress.
#[derive(Clone, Debug, Default)]
pub(crate) struct Recoveries {
    damaged: BTreeSet<PartitionId>,
    current: Option<Recovery>,
}

/// A damaged partition that is being replaced, page by page.
#[derive(Clone, Debug, Default)]
struct Recovery {
    partition: PartitionId,
    /// The first key of the current page.
    start: Bytes,
    /// The id of the request for the current page, which the answers repeat.
    correlation: CorrelationId,
    /// The owners that have not sent their objects of the current page.
    awaited: BTreeSet<NodeId>,
    /// What the other owners have sent of the current page so far.
    answers: Vec<ScanPart>,
    /// The disk reads for this node's own part of the page, which it reads once the others have answered.
    waits: Waits,
    /// When to give up.
    deadline: Mono,
    /// This node's partition clock from before the recovery. It still says which writes were replaced in the pages that
    /// are not damaged.
    my_clock: Clock,
    /// The merged partition clocks that the other owners sent with the first page. `None` before that.
    their_clock: Option<Clock>,
    /// Whether this node has been no owner of the partition at some time during the recovery. If so, it neither uses
    /// nor adopts a clock. A node that is no owner removes its objects once the owners have them, and a clock that
    /// covered those writes would declare them deleted.
    was_ever_unowned: bool,
}

/// What one owner holds of a page, and its partition clock.
struct PageCopy {
    objects: BTreeMap<Bytes, Object>,
    seen: Clock,
}

impl Recovery {
    /// Each answer may stop at another key. The page ends before the earliest of them, so that all answers cover it.
    /// `None` if all answers reach the end of the partition.
    fn page_end(&self) -> Option<Bytes> {
        let answer_ends = self.answers.iter().filter_map(|part| part.next.clone());
        answer_ends.min().map(|position| position.key)
    }

    /// Takes in the clocks of a page's answers, and returns how that page changes this node's clock. The first page
    /// discards the clock, and the last page adopts that of the others.
    fn clock_change_for_page(&mut self, answers: &[ScanPart], is_last_page: bool) -> ClockChange {
        // Keep only the clocks that come with the first page. A later clock may cover new writes to pages that this
        // node has copied already, and would declare those writes deleted.
        let is_first_page = self.their_clock.is_none();
        let their_clock = self.their_clock.get_or_insert_with(|| merge_clocks(answers));

        let adopts_clock = is_last_page && !self.was_ever_unowned && !their_clock.is_empty();
        ClockChange {
            loss: is_first_page.then_some(Loss::AnyWrites),
            new_clock: adopts_clock.then(|| their_clock.clone()),
        }
    }
}

impl Recoveries {
    /// Notes that a partition cannot be read completely.
    pub(super) fn add(&mut self, partition: PartitionId) {
        self.damaged.insert(partition);
    }

    /// Whether the recovery of a partition can begin.
    pub(super) fn are_due(&self) -> bool {
        self.current.is_none() && !self.damaged.is_empty()
    }

    pub(super) fn next_deadline(&self) -> Option<Mono> {
        self.current.as_ref().map(|current| current.deadline)
    }

    /// Drops the recovery if the other owners or the disk have taken too long. The damage is found again when the
    /// partition's Merkle tree is built.
    pub(super) fn give_up_if_late(&mut self, now: Mono) {
        self.current.take_if(|current| current.deadline <= now);
    }

    /// Begins to recover the next damaged partition, if there is one and its other owners can be reached.
    pub(super) fn recover_next(&mut self, env: &mut Env<'_>, replica: &mut Replica) {
        if !self.are_due() {
            return;
        }

        // If `request_page` drops the recovery, the damage is found again when the partition's Merkle tree is built.
        if let Some(partition) = self.damaged.pop_first() {
            let (my_clock, _) = replica.clock_for_reads(partition);
            let recovery = Recovery { partition, my_clock, ..Recovery::default() };
            self.request_page(env, replica, recovery);
        }
    }

    /// Asks all owners for the current page again, after a link or the layout has changed. This happens in two cases:
    ///
    /// - The page waits for an owner for which `may_have_lost_request` is true. That owner's answer may never come.
    /// - All owners have answered, and the page waits for this node's disk. Their answers may be outdated by now.
    pub(super) fn request_page_again(
        &mut self,
        env: &mut Env<'_>,
        replica: &mut Replica,
        may_have_lost_request: impl Fn(&NodeId) -> bool,
    ) {
        let is_affected = |recovery: &mut Recovery| {
            let have_all_answered = recovery.awaited.is_empty();
            have_all_answered || recovery.awaited.iter().any(may_have_lost_request)
        };
        if let Some(recovery) = self.current.take_if(is_affected) {
            let recovery = Recovery { answers: Vec::new(), waits: Waits::default(), ..recovery };
            self.request_page(env, replica, recovery);
        }
    }

    /// Asks all other owners for the current page. Drops the recovery if there are none, or if one cannot be reached.
    fn request_page(&mut self, env: &mut Env<'_>, replica: &mut Replica, mut recovery: Recovery) {
        let partition = recovery.partition;
        if !env.layout.writers(partition).contains(&replica.id()) {
            recovery.was_ever_unowned = true;
            recovery.my_clock = Clock::default();
        }

        // A learner has nothing that the others lack, and its failure must not hold up the recovery.
        let mut others = env.layout.writers_without_learners(partition);
        others.retain(|node| *node != replica.id());

        let are_reachable = others.iter().all(|node| env.peers.reachable().contains(node));
        // The readers are the owners that already hold the partition, unlike those that are still receiving it.
        let has_other_copy = env.layout.readers(partition).iter().any(|node| *node != replica.id());
        if !has_other_copy || !are_reachable {
            return;
        }

        recovery.correlation = replica.new_correlation();
        recovery.deadline = env.now.mono + TIMEOUT;
        // The request is that of a scan, from the start of the page to the end of the partition.
        let range = ScanRange {
            reply_limit: None,
            start: Position { partition, key: recovery.start.clone() },
            end: partition.0.saturating_add(1),
            prefix: Bytes::new(),
            limit: env.settings.limit(PAGE_OBJECTS) as u32,
            values: true,
            // Ask for a partition that the receiver owns.
            unowned: false,
            // If another owner is damaged, too, what it can still read is better than nothing.
            salvages: true,
        };
        for node in &others {
            let message = EventualMessage::Scanning(Scanning::Scan {
                correlation: recovery.correlation,
                epoch: env.layout.epoch,
                range: range.clone(),
            });
            env.out.send(*node, Some(partition), LogPosition::START, message);
        }

        recovery.awaited = others.into_iter().collect();
        self.current = Some(recovery);
    }

    /// Whether an answer belongs to the recovery, and not to a scan.
    pub(crate) fn has_asked(&self, correlation: CorrelationId) -> bool {
        self.current.as_ref().is_some_and(|current| current.correlation == correlation)
    }

    /// Handles what another owner holds of the current page.
    pub(crate) fn on_scanned(
        &mut self,
        env: &mut Env<'_>,
        replica: &mut Replica,
        from: NodeId,
        part: ScanPart,
    ) {
        let Some(current) = &mut self.current else { return };
        let was_awaited = current.awaited.remove(&from);
        if was_awaited {
            current.answers.push(part);
        }
        if let Some(recovery) = self.current.take_if(|current| current.awaited.is_empty()) {
            self.replace_page(env, replica, recovery);
        }
    }

    /// Continues a page that has waited for this read of the disk.
    pub(crate) fn on_prefetched(
        &mut self,
        env: &mut Env<'_>,
        replica: &mut Replica,
        read: PrefetchId,
    ) {
        if let Some(recovery) =
            self.current.take_if(|current| current.waits.awaited() == Some(read))
        {
            self.replace_page(env, replica, recovery);
        }
    }

    /// Replaces a page by what all owners hold together, and continues with the next one.
    fn replace_page(&mut self, env: &mut Env<'_>, replica: &mut Replica, mut recovery: Recovery) {
        let partition = recovery.partition;

        let page_end = recovery.page_end();
        let range = range_of(partition, &recovery.start, page_end.as_deref());

        let my_page = env.store.attempt(&mut recovery.waits, &*env.disk, |store, disk| {
            read_objects(store, disk, &range, OnDamage::Fail)
        });
        let Poll::Ready(my_page) = my_page else {
            // Wait for the disk, which gets as much time as the other owners had.
            self.current = Some(Recovery { deadline: env.now.mono + TIMEOUT, ..recovery });
            return;
        };

        let answers = core::mem::take(&mut recovery.answers);
        let is_last_page = page_end.is_none();
        let clock_change = recovery.clock_change_for_page(&answers, is_last_page);

        // Of a damaged page, this node keeps what it can still read. It uses no clock there, because it cannot tell a
        // write that was replaced from one that is lost.
        let is_damaged = my_page.is_err();
        let mine = match my_page {
            Ok(objects) => PageCopy { objects, seen: recovery.my_clock.clone() },
            Err(fault) => {
                env.out.read_fault(&fault);
                let Ok(objects) = read_objects(env.store, &*env.disk, &range, OnDamage::Skip)
                else {
                    // The node lacks the resources to read its disk. It tries again later.
                    return;
                };
                PageCopy { objects, seen: Clock::default() }
            }
        };
        let before = mine.objects.clone();
        let objects = merge_page(mine, answers, page_end.as_ref());

        let is_written = write_page(env, replica, partition, &range, &objects, clock_change);
        if !is_written {
            return;
        }

        if is_damaged {
            // Suppose that a key was unreadable here, and the others have deleted it. That key has now changed, but it
            // is in neither `before` nor `objects`. So the *feed*, the list of changed keys that watches read, would
            // lack it. A gap tells the watches that they may have missed changes.
            replica.feed.mark_gap();
        }
        let changed: Vec<Bytes> = changed_keys(&before, &objects).cloned().collect();
        add_to_feeds(env, replica, partition, &changed);

        match page_end {
            Some(start) => self.request_page(env, replica, Recovery { start, ..recovery }),
            None => replica.rebuild_tree(partition),
        }
    }
}

/// Merges the partition clocks that came with these answers.
fn merge_clocks(answers: &[ScanPart]) -> Clock {
    let mut merged = Clock::default();
    for (_, clock) in answers.iter().flat_map(|answer| &answer.seen) {
        merged.merge(clock);
    }
    merged
}

/// Adds the keys that a recovery has changed to each owner's feed, so that watches report them.
///
/// The recovery may be how a write first reaches this node, and a watch may rely on this node to report that write. The
/// other owners are sent `Missing`, the message with which anti-entropy asks for keys. Its receiver adds those keys to
/// its own feed, which is the purpose here.
fn add_to_feeds(env: &mut Env<'_>, replica: &mut Replica, partition: PartitionId, keys: &[Bytes]) {
    for key in keys {
        replica.feed.push(env, key);
    }

    for owner in env.layout.writers(partition) {
        if owner != replica.id() && !keys.is_empty() {
            let message = AntiEntropy::Missing { correlation: UNAWAITED, keys: keys.to_vec() };
            replica.traffic.send(env, owner, Some(partition), LogPosition::START, message);
        }
    }
}

/// Overwrites a range with these objects. Returns false if nothing was written, because the disk is full.
///
/// After the write, the store counts the range as repaired, and the partition's Merkle tree is built anew.
fn write_page(
    env: &mut Env<'_>,
    replica: &mut Replica,
    partition: PartitionId,
    StoreRange { start, end }: &StoreRange,
    objects: &BTreeMap<Bytes, Object>,
    clock_change: ClockChange,
) -> bool {
    let mut changes = Changes::default();
    changes.batch.remove_range(start, end);
    for (key, object) in objects {
        changes.batch.put_record(object_key(partition, key), object);
    }

    if replica.write_with_clock(env, changes, partition, clock_change).is_err() {
        return false;
    }

    env.store.mark_repaired(start, end);
    replica.rebuild_tree(partition);
    env.out.event(EventKind::Recovered { partition, objects: objects.len() as u64 });
    true
}

/// The keys that do not have the same values in both pages.
fn changed_keys<'a>(
    before: &'a BTreeMap<Bytes, Object>,
    after: &'a BTreeMap<Bytes, Object>,
) -> impl Iterator<Item = &'a Bytes> {
    let live_dots =
        |page: &'a BTreeMap<Bytes, Object>, key| page.get(key).into_iter().flat_map(Object::live);
    let added_keys = after.keys().filter(|key| !before.contains_key(*key));
    let keys = before.keys().chain(added_keys);
    keys.filter(move |key| !live_dots(before, *key).eq(live_dots(after, *key)))
}

/// Reads the objects in a range, either all of them or only those that are not damaged.
fn read_objects(
    store: &Store,
    disk: &dyn Disk,
    StoreRange { start, end }: &StoreRange,
    on_damage: OnDamage,
) -> Result<BTreeMap<Bytes, Object>, ReadFault> {
    let mut objects = BTreeMap::new();
    let mut scan = Objects::new(store.scan(start, Some(end), Direction::Forward), on_damage);
    while let Some(stored) = scan.next(disk)? {
        if let Some(object) = stored.decode()? {
            objects.insert(Bytes::copy_from_slice(stored.key), object);
        }
    }
    Ok(objects)
}

/// Merges this node's objects with those of the other owners, up to but not including `end`.
fn merge_page(
    mine: PageCopy,
    answers: Vec<ScanPart>,
    end: Option<&Bytes>,
) -> BTreeMap<Bytes, Object> {
    let mut page_copies = Vec::from([mine]);
    for answer in answers {
        let objects = answer
            .objects
            .into_iter()
            .map(|(position, object)| (position.key, object))
            .filter(|(key, _)| end.is_none_or(|end| key < end))
            .collect();
        // Only one partition was asked for, so an answer has at most one clock.
        let seen = answer.seen.into_iter().next().map(|(_, clock)| clock).unwrap_or_default();
        page_copies.push(PageCopy { objects, seen });
    }

    let keys: BTreeSet<Bytes> =
        page_copies.iter().flat_map(|page_copy| page_copy.objects.keys()).cloned().collect();
    let merged = keys.iter().map(|key| {
        let copies: Vec<ReplicaCopy> = page_copies
            .iter()
            .map(|page_copy| ReplicaCopy {
                object: page_copy.objects.get(key).cloned(),
                seen: page_copy.seen.clone(),
            })
            .collect();
        (key.clone(), merge_all(copies.iter()))
    });
    // The merged object is empty if nothing is left of the key.
    merged.filter(|(_, object)| *object != Object::default()).collect()
}
