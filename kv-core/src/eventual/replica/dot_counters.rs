//! The counters of dots, which are reserved on disk before they are used.
//!
//! A dot must never name two writes, even if a crash undoes a write that others may have seen. So a node
//! reserves the counters of each partition in ranges: before it uses one, a record in its log says that
//! all counters up to the end of the reservation may be in use. After a restart, it continues after that end,
//! and the rest of the reservation is void. A new reservation is written in the same batch as the first
//! write that needs it, and nothing that depends on the batch leaves the node before it is durable.
//!
//! Partition clocks claim that an actor has seen all of its own writes. If a node loses objects of a
//! partition, or removes them because it no longer owns them, it therefore continues there as a new actor
//! ([`Counters::renew`]).
//!
//! After a start, the node cannot know which counters it has really used: its folder may have gone back in time.
//!
//! - Claiming lost writes would delete them on all owners. So it claims nothing in a partition until it has held the
//!   same values as each other owner ([`Counters::claimed`]).
//! - If it must write before all members have checked its folder, it does so as a new actor ([`Counters::retire`]).

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use crate::format::{self, keys::RESERVATIONS, node};
use crate::model::id::{BootCount, Incarnation, LogPosition, NodeId, PartitionId};
use crate::model::version::Dot;
use crate::primitives::hash;
use crate::primitives::injected_bugs::{Bug, is_injected};
use crate::primitives::invariant;
use crate::storage::disk::Disk;
use crate::storage::{Batch, Store, Unreadable};

/// The number of counters in one reservation.
const RESERVED: u64 = 1_024;

/// The counters of one node, by partition.
#[derive(Clone, Debug, Default)]
pub struct Counters {
    reservations: BTreeMap<PartitionId, Reservation>,
    unclaimed: BTreeMap<PartitionId, Unclaimed>,
    /// Whether the folder was opened before, so that even a partition without a reservation may have lost writes.
    has_past: bool,
}

/// A partition in which the node may have lost writes of its own.
#[derive(Clone, Debug, Default)]
struct Unclaimed {
    /// The owners that have held the same values as this node since its start.
    equal: BTreeSet<NodeId>,
    /// The last dot of the actor that it has retired since then, if any.
    retired: Option<Dot>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Reservation {
    /// The last counter that was used, or may have been.
    used: u64,
    /// The last counter of the reservation.
    end: u64,
    /// Changes whenever the node becomes a new actor in this partition.
    renewals: u64,
    /// Whether no earlier start can have written as this actor.
    is_of_this_start: bool,
    /// The log must be durable up to here before others may learn of its counters.
    at: LogPosition,
}

impl Counters {
    /// Reads all counters of a node that is being opened. Returns `None` if one of them cannot be decoded:
    /// to count from the beginning would use dots again.
    ///
    /// # Errors
    ///
    /// If the part of the store with the counters cannot be read.
    pub fn read(
        store: &Store,
        disk: &dyn Disk,
        boot: BootCount,
    ) -> Result<Option<Self>, Unreadable> {
        let mut counters = Self { has_past: boot > BootCount(1), ..Self::default() };
        let mut scan = store.scan_prefix(RESERVATIONS, &[]);
        while let Some(item) = scan.next(disk)? {
            let (Some(partition), Some((end, renewals))) =
                (parse_reservation_key(item.key), parse_reservation(item.value))
            else {
                return Ok(None);
            };
            let used = used_before_restart(end);
            *counters.reservation_mut(partition) =
                Reservation { used, end, renewals, is_of_this_start: false, at: item.at };
        }
        Ok(Some(counters))
    }

    /// Returns the next counter of a partition, and adds a new reservation to `batch` if one is needed. The
    /// caller writes the batch to the log, then calls [`Self::confirm`].
    pub(super) fn next(&self, partition: PartitionId, batch: &mut Batch) -> u64 {
        let reservation = self.reservation(partition);
        let counter = reservation.used + 1;
        if counter > reservation.end {
            put_reservation(partition, reservation.end + RESERVED, reservation.renewals, batch);
        }
        counter
    }

    /// The actor of this node's next write in a partition.
    pub(super) fn actor(&self, partition: PartitionId, me: Incarnation) -> Incarnation {
        match self.reservation(partition).renewals {
            0 => me,
            renewals => Incarnation(hash::of_value(&(me, partition, renewals))),
        }
    }

    /// Whether this node claims the writes of an actor in a partition, or will.
    pub(super) fn is_own(
        &self,
        partition: PartitionId,
        me: Incarnation,
        actor: Incarnation,
    ) -> bool {
        let retired = self.unclaimed.get(&partition).and_then(|it| it.retired);
        actor == self.actor(partition, me) || retired.is_some_and(|dot| dot.actor == actor)
    }

    /// Continues as an actor that is named after the random id of this start, unless that has happened already. Call it
    /// before the first write of the start, whose new reservation stores the name.
    pub(super) fn retire(&mut self, partition: PartitionId, me: Incarnation, start: u64) {
        let last = Dot { actor: self.actor(partition, me), counter: self.used(partition) };
        let reservation = self.reservation_mut(partition);
        if core::mem::replace(&mut reservation.is_of_this_start, true) {
            return;
        }
        assert!(reservation.used == reservation.end, "the next write stores a reservation");
        // Halved, so that later renewals cannot overflow.
        reservation.renewals = start / 2;
        self.unclaimed.entry(partition).or_default().retired = (last.counter > 0).then_some(last);
    }

    /// Adds to `batch` that this node is a new actor in a partition from now on, because it no longer has all
    /// of its own writes. The caller writes the batch to the log, then calls [`Self::confirm_renewal`].
    pub(super) fn renew(&self, partition: PartitionId, batch: &mut Batch) {
        let reservation = self.reservation(partition);
        if reservation.end > 0 {
            put_reservation(partition, reservation.end, reservation.renewals + 1, batch);
        }
    }

    /// Continues as a new actor, once the batch is in the log.
    pub(super) fn confirm_renewal(&mut self, partition: PartitionId) {
        self.unclaimed.remove(&partition);
        if let Some(reservation) = self.reservations.get_mut(&partition) {
            reservation.renewals += 1;
        }
    }

    /// Marks a counter as used, once its batch is in the log.
    pub(super) fn confirm(&mut self, partition: PartitionId, counter: u64, at: LogPosition) {
        let reservation = self.reservation_mut(partition);
        assert!(counter == reservation.used + 1, "counters are used in order");
        reservation.used = counter;
        if counter > reservation.end {
            reservation.end += RESERVED;
            reservation.at = at;
        }
    }

    /// The last counter of a partition that was used, or may have been.
    pub(super) fn used(&self, partition: PartitionId) -> u64 {
        self.reservation(partition).used
    }

    /// The counter up to which this node may claim to have seen its own writes in a partition.
    pub(super) fn claimed(&self, partition: PartitionId) -> u64 {
        if self.unclaimed.contains_key(&partition) { 0 } else { self.used(partition) }
    }

    /// Notes that another owner holds the same values in a partition, so it has no write that this node has lost.
    pub(super) fn note_equal(&mut self, partition: PartitionId, owner: NodeId) {
        if let Some(unclaimed) = self.unclaimed.get_mut(&partition) {
            unclaimed.equal.insert(owner);
        }
    }

    /// Claims the counters of the partitions in which that is true of all `others`. Returns the last dots of their
    /// retired actors, which belong in the partition clocks from now on.
    pub(super) fn claim<I: Iterator<Item = NodeId>>(
        &mut self,
        others: impl Fn(PartitionId) -> I,
    ) -> Vec<(PartitionId, Dot)> {
        let claimed = self.unclaimed.extract_if(.., |partition, unclaimed| {
            others(*partition).all(|owner| has_no_lost_write(owner, unclaimed))
        });
        claimed.filter_map(|(partition, it)| Some((partition, it.retired?))).collect()
    }

    /// The log position that [`Self::used`] depends on. Before that is durable, a crash frees the counters again.
    pub(super) fn position(&self, partition: PartitionId) -> LogPosition {
        self.reservation(partition).at
    }

    fn reservation_mut(&mut self, partition: PartitionId) -> &mut Reservation {
        self.reservations.entry(partition).or_insert_with(|| {
            if self.has_past {
                self.unclaimed.insert(partition, Unclaimed::default());
            }
            Reservation::default()
        })
    }

    fn reservation(&self, partition: PartitionId) -> Reservation {
        self.reservations.get(&partition).copied().unwrap_or_default()
    }

    pub(super) fn check_invariants(&self) {
        invariant!(
            self.reservations.values().all(|it| it.used <= it.end),
            "a counter is reserved before it is used"
        );
        invariant!(
            self.unclaimed.keys().all(|it| self.reservations.contains_key(it)),
            "only reserved counters wait to be claimed"
        );
    }
}

fn reservation_key(partition: PartitionId) -> Vec<u8> {
    [&RESERVATIONS[..], &partition.0.to_be_bytes()].concat()
}

/// The partition of the reservation that is stored under this key.
#[must_use]
pub fn parse_reservation_key(bytes: &[u8]) -> Option<PartitionId> {
    Some(PartitionId(u16::from_be_bytes(bytes.strip_prefix(RESERVATIONS)?.try_into().ok()?)))
}

fn put_reservation(partition: PartitionId, end: u64, renewals: u64, batch: &mut Batch) {
    batch.put(reservation_key(partition), format::encode(&node::Reservation { end, renewals }));
}

/// Decodes a reservation: its last counter, and how often the node has become a new actor.
#[must_use]
pub fn parse_reservation(bytes: &[u8]) -> Option<(u64, u64)> {
    format::decode(bytes).map(|node::Reservation { end, renewals }| (end, renewals)).ok()
}

/// Any counter of a reservation may have been used.
fn used_before_restart(end: u64) -> u64 {
    if is_injected(Bug::DotsReused) { end.saturating_sub(RESERVED) } else { end }
}

fn has_no_lost_write(owner: NodeId, unclaimed: &Unclaimed) -> bool {
    unclaimed.equal.contains(&owner) || is_injected(Bug::LostWritesClaimed)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::StoreOptions;
    use crate::storage::disk::memory::MemoryDisk;

    #[test]
    fn after_a_restart_counters_continue_after_the_reservation() {
        let mut disk = MemoryDisk::default();
        let (mut store, _) = Store::open(StoreOptions::SIMULATED, &mut disk).unwrap();
        for boot in 0..3 {
            let mut counters = Counters::read(&store, &disk, BootCount(2)).unwrap().unwrap();
            assert_eq!(counters.used(PartitionId(7)), boot * RESERVED);
            for counter in boot * RESERVED + 1..=boot * RESERVED + 3 {
                let mut batch = Batch::default();
                assert_eq!(counters.next(PartitionId(7), &mut batch), counter);
                assert_eq!(
                    batch.is_empty(),
                    counter > boot * RESERVED + 1,
                    "one reservation covers many counters"
                );
                store.apply(&batch, &mut disk).unwrap();
                counters.confirm(PartitionId(7), counter, LogPosition::START);
                assert_eq!(counters.used(PartitionId(7)), counter);
            }
            assert_eq!(counters.used(PartitionId(6)), 0);
        }
    }

    #[test]
    fn a_renewed_reservation_belongs_to_another_actor() {
        let mut disk = MemoryDisk::default();
        let (mut store, _) = Store::open(StoreOptions::SIMULATED, &mut disk).unwrap();
        let (partition, me) = (PartitionId(7), Incarnation(1));
        let mut counters = Counters::default();
        let mut actors = alloc::vec![counters.actor(partition, me)];
        for _ in 0..3 {
            let mut batch = Batch::default();
            let counter = counters.next(partition, &mut batch);
            store.apply(&batch, &mut disk).unwrap();
            counters.confirm(partition, counter, LogPosition::START);
            let mut batch = Batch::default();
            counters.renew(partition, &mut batch);
            store.apply(&batch, &mut disk).unwrap();
            counters.confirm_renewal(partition);
            let read = Counters::read(&store, &disk, BootCount(2)).unwrap().unwrap();
            assert_eq!(read.actor(partition, me), counters.actor(partition, me));
            actors.push(counters.actor(partition, me));
        }
        assert_eq!(actors[0], me);
        actors.sort();
        actors.dedup();
        assert_eq!(actors.len(), 4);
    }

    #[test]
    fn counters_that_may_be_lost_are_claimed_only_after_a_comparison_with_all_owners() {
        let mut disk = MemoryDisk::default();
        let (mut store, _) = Store::open(StoreOptions::SIMULATED, &mut disk).unwrap();
        let (partition, me, owners) = (PartitionId(7), Incarnation(1), [NodeId(2), NodeId(3)]);
        // The first start finds no reservation, and the second one retires the actor of the first.
        for retired in [None, Some((partition, Dot { actor: me, counter: RESERVED }))] {
            let mut counters = Counters::read(&store, &disk, BootCount(2)).unwrap().unwrap();
            if retired.is_some() {
                counters.retire(partition, me, 77);
                assert_ne!(counters.actor(partition, me), me);
            }
            let mut batch = Batch::default();
            let counter = counters.next(partition, &mut batch);
            counters.confirm(partition, counter, store.apply(&batch, &mut disk).unwrap());
            for owner in owners {
                assert_eq!(counters.claim(|_| owners.into_iter()), []);
                assert_eq!(counters.claimed(partition), 0);
                counters.note_equal(partition, owner);
            }
            assert_eq!(counters.claim(|_| owners.into_iter()), retired.as_slice());
            assert_eq!(counters.claimed(partition), counter);
        }
    }

    #[test]
    fn an_invalid_reservation_is_reported() {
        for (key, value) in
            [(reservation_key(PartitionId(7)), &b"\xff"[..]), (b"lx".to_vec(), b"\x01")]
        {
            let mut disk = MemoryDisk::default();
            let (mut store, _) = Store::open(StoreOptions::SIMULATED, &mut disk).unwrap();
            let mut batch = Batch::default();
            batch.put(&key, value);
            store.apply(&batch, &mut disk).unwrap();
            assert!(Counters::read(&store, &disk, BootCount(2)).unwrap().is_none(), "{key:?}");
        }
    }
}
