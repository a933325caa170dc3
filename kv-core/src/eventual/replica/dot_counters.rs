//! Gives each write that this node coordinates its *dot*: an actor, which stands for the node, and a counter.
//!
//! A dot must never name two writes. And an owner's *partition clock*, its summary of the dots that it has seen in a
//! partition, must not cover a write by mistake. Three things threaten these rules:
//!
//! **A crash** can undo a write that others have seen. So the node *reserves* the counters of each partition in ranges,
//! by a record in the same batch as the first write that needs them. After a restart, it skips the rest of the range.
//! For example, a node that has reserved 1 to 1,024 and crashes after using 3 continues with 1,025.
//!
//! **Lost objects.** A node *claims* its own writes: its partition clock covers all counters that it has used. A write
//! that the clock covers, but that the node does not hold, counts as deleted. So if the node lost one of its writes,
//! all owners would delete it. A node that loses objects of a partition, or removes them because it no longer owns
//! them, therefore continues there as a new actor. This is a *renewal* ([`Counters::renew`]).
//!
//! **A data folder that has gone back in time,** such as an old snapshot of the disk. This may be so after any start:
//!
//! - The node claims nothing in a partition until it has held the same values as each other owner.
//! - After a start, the other members check the node's folder against what they remember of it. Until all have done so,
//!   the node writes as a *provisional* actor. That actor is named after its *witnesses*: the members that have checked
//!   the folder, and that get the write. They would have noticed a lost write of that actor, so each start with the
//!   same witnesses can safely be the same actor.
//! - In case the witnesses have gone back in time as well, a provisional actor's counters follow the wall clock
//!   ([`Counters::floor_at`]). Nobody claims its writes. Partition clocks cover them only after a *census*, in which an
//!   owner asks all members what they hold (`repair/census.rs`).

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use crate::format::{self, keys::RESERVATIONS, node};
use crate::model::id::{BootCount, Incarnation, LogPosition, NodeId, PartitionId};
use crate::model::time::Wall;
use crate::primitives::hash;
use crate::primitives::injected_bugs::{Bug, is_injected};
use crate::primitives::invariant;
use crate::storage::disk::Disk;
use crate::storage::{Batch, Store, Unreadable};

/// The number of counters in one reservation.
const RESERVATION_SIZE: u64 = 1_024;

/// No wall clock takes a counter beyond this, so that counters never overflow.
const FLOOR_MAX: u64 = 1 << 62;

/// The bits that a provisional actor shares with the node's usual actor. By these, the node recognizes it as its own.
const BITS_SHARED_BY_OWN_ACTORS: u64 = 0xffff_ffff;

/// The counters of one node, by partition.
#[derive(Clone, Debug, Default)]
pub struct Counters {
    reservations: BTreeMap<PartitionId, Reservation>,
    /// The partitions in which this node may not claim its own writes yet.
    unclaimed: BTreeMap<PartitionId, Unclaimed>,
    /// Whether the folder was opened before, so that even a partition without a reservation may have lost writes.
    was_opened_before: bool,
}

/// A partition in which the node may have lost writes of its own.
#[derive(Clone, Debug, Default)]
struct Unclaimed {
    /// The owners that have held the same values as this node since its start.
    equal_owners: BTreeSet<NodeId>,
}

/// The counters that this node has reserved in one partition.
#[derive(Clone, Copy, Debug, Default)]
struct Reservation {
    /// The last counter that was used, or may have been.
    used: u64,
    /// The last counter of the reservation.
    end: u64,
    /// 0 for the node's first actor in this partition. Each renewal sets another number, which names the new actor.
    actor_number: u64,
    /// The log must be durable up to here before other nodes may learn of the counters in this reservation.
    at: LogPosition,
}

impl Reservation {
    /// The next value of `actor_number`. It depends on the time, so that no client's context can name the new actor
    /// before that exists.
    fn next_actor_number(self, now: Wall) -> u64 {
        // Never zero, which stands for the first actor. The hash is halved, so that the sum cannot overflow.
        1 + hash::of_value(&(self.actor_number, now.0)) / 2
    }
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
        let mut counters = Self { was_opened_before: boot > BootCount(1), ..Self::default() };
        let mut scan = store.scan_prefix(RESERVATIONS, &[]);
        while let Some(item) = scan.next(disk)? {
            let Some(partition) = parse_reservation_key(item.key) else { return Ok(None) };
            let Some((end, actor_number)) = parse_reservation(item.value) else { return Ok(None) };
            let used = used_before_restart(end);
            *counters.reservation_mut(partition) =
                Reservation { used, end, actor_number, at: item.at };
        }
        Ok(Some(counters))
    }

    /// Returns the next counter of a partition. If the reservation is used up, adds a new one to `batch`. The counters
    /// of a new reservation begin above `floor`. The caller writes the batch to the log, then calls [`Self::confirm`].
    pub(super) fn next(&self, partition: PartitionId, floor: u64, batch: &mut Batch) -> u64 {
        let reservation = self.reservation(partition);
        if reservation.used < reservation.end {
            return reservation.used + 1;
        }

        let last = reservation.end.max(floor);
        put_reservation(partition, last + RESERVATION_SIZE, reservation.actor_number, batch);
        last + 1
    }

    /// The floor for the counters of a provisional actor: the wall time in microseconds. Counters grow more slowly than
    /// that, so the floor is above those of any earlier start that the folder has forgotten.
    pub(super) fn floor_at(now: Wall) -> u64 {
        now.0.min(FLOOR_MAX)
    }

    /// The usual actor of this node in a partition.
    pub(super) fn actor(&self, partition: PartitionId, me: Incarnation) -> Incarnation {
        match self.reservation(partition).actor_number {
            0 => me,
            number => Incarnation(hash::of_value(&(me, partition, number))),
        }
    }

    /// The provisional actor of this node in a partition, for the witnesses with this hash.
    pub(super) fn provisional_actor(
        &self,
        partition: PartitionId,
        me: Incarnation,
        witnesses: u64,
    ) -> Incarnation {
        // Flip some upper bits of the usual actor. The highest bit is always flipped, so that the two actors differ.
        let difference = (witnesses | 1 << 63) & !BITS_SHARED_BY_OWN_ACTORS;
        Incarnation(self.actor(partition, me).0 ^ difference)
    }

    /// Whether `actor` is this node's usual actor in a partition, or one of its provisional ones.
    pub(super) fn is_own(
        &self,
        partition: PartitionId,
        me: Incarnation,
        actor: Incarnation,
    ) -> bool {
        (actor.0 & BITS_SHARED_BY_OWN_ACTORS)
            == (self.actor(partition, me).0 & BITS_SHARED_BY_OWN_ACTORS)
    }

    /// Adds to `batch` that this node is a new actor in a partition from now on, because it no longer has all
    /// of its own writes. The caller writes the batch to the log, then calls [`Self::confirm_renewal`] with the same
    /// time.
    pub(super) fn renew(&self, partition: PartitionId, now: Wall, batch: &mut Batch) {
        let reservation = self.reservation(partition);
        // A node that has never reserved a counter here has no writes to lose.
        let has_reserved = reservation.end > 0;
        if has_reserved {
            put_reservation(partition, reservation.end, reservation.next_actor_number(now), batch);
        }
    }

    /// Continues as a new actor, once the batch is in the log.
    pub(super) fn confirm_renewal(&mut self, partition: PartitionId, now: Wall) {
        // The new actor has made no writes yet, so it cannot have lost any.
        self.unclaimed.remove(&partition);
        if let Some(reservation) = self.reservations.get_mut(&partition) {
            reservation.actor_number = reservation.next_actor_number(now);
        }
    }

    /// Marks a counter as used, once its batch is in the log.
    pub(super) fn confirm(&mut self, partition: PartitionId, counter: u64, at: LogPosition) {
        let reservation = self.reservation_mut(partition);
        assert!(counter > reservation.used, "counters are used in order");
        reservation.used = counter;
        if counter > reservation.end {
            // `next` has put a new reservation into the batch, which begins with this counter.
            reservation.end = counter - 1 + RESERVATION_SIZE;
            reservation.at = at;
        }
    }

    /// The last counter of a partition that was used, or may have been.
    pub(super) fn used(&self, partition: PartitionId) -> u64 {
        self.reservation(partition).used
    }

    /// The counter up to which this node may claim its own writes in a partition. 0 if it may claim none.
    pub(super) fn claimed(&self, partition: PartitionId) -> u64 {
        if self.unclaimed.contains_key(&partition) { 0 } else { self.used(partition) }
    }

    /// Notes that another owner holds the same values in a partition, so it has no write that this node has lost.
    pub(super) fn note_equal_root(&mut self, partition: PartitionId, owner: NodeId) {
        if let Some(unclaimed) = self.unclaimed.get_mut(&partition) {
            unclaimed.equal_owners.insert(owner);
        }
    }

    /// Claims each partition in which all other owners have [held the same values](Self::note_equal_root).
    pub(super) fn claim<I: Iterator<Item = NodeId>>(
        &mut self,
        other_owners: impl Fn(PartitionId) -> I,
    ) {
        self.unclaimed.retain(|partition, unclaimed| {
            let are_all_equal =
                other_owners(*partition).all(|owner| unclaimed.equal_owners.contains(&owner));
            !are_all_equal
        });
    }

    /// The log position that [`Self::used`] depends on. Before that is durable, a crash frees the counters again.
    pub(super) fn position(&self, partition: PartitionId) -> LogPosition {
        self.reservation(partition).at
    }

    /// The reservation of a partition. On first use, creates it, and marks the partition as unclaimed if this is not
    /// the first start of the folder.
    fn reservation_mut(&mut self, partition: PartitionId) -> &mut Reservation {
        self.reservations.entry(partition).or_insert_with(|| {
            if self.was_opened_before {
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
            self.reservations.values().all(|reservation| reservation.used <= reservation.end),
            "a counter is reserved before it is used"
        );
        invariant!(
            self.unclaimed.keys().all(|partition| self.reservations.contains_key(partition)),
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
    let number = bytes.strip_prefix(RESERVATIONS)?.try_into().ok()?;
    Some(PartitionId(u16::from_be_bytes(number)))
}

fn put_reservation(partition: PartitionId, end: u64, actor_number: u64, batch: &mut Batch) {
    let stored = node::Reservation { end, renewals: actor_number };
    batch.put(reservation_key(partition), format::encode(&stored));
}

/// Decodes a stored reservation: its last counter, and the number that names the node's current actor.
#[must_use]
pub fn parse_reservation(bytes: &[u8]) -> Option<(u64, u64)> {
    format::decode(bytes).map(|node::Reservation { end, renewals }| (end, renewals)).ok()
}

/// The last counter that counts as used after a restart: the `end` of the reservation, because the node does not know
/// how far it had come.
fn used_before_restart(end: u64) -> u64 {
    if is_injected(Bug::DotsReused) { end.saturating_sub(RESERVATION_SIZE) } else { end }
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
            assert_eq!(counters.used(PartitionId(7)), boot * RESERVATION_SIZE);
            for counter in boot * RESERVATION_SIZE + 1..=boot * RESERVATION_SIZE + 3 {
                let mut batch = Batch::default();
                assert_eq!(counters.next(PartitionId(7), 0, &mut batch), counter);
                assert_eq!(
                    batch.is_empty(),
                    counter > boot * RESERVATION_SIZE + 1,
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
        let partition = PartitionId(7);
        let me = Incarnation(1);
        let mut counters = Counters::default();
        let mut actors = alloc::vec![counters.actor(partition, me)];
        for _ in 0..3 {
            let mut batch = Batch::default();
            let counter = counters.next(partition, 0, &mut batch);
            store.apply(&batch, &mut disk).unwrap();
            counters.confirm(partition, counter, LogPosition::START);
            let mut batch = Batch::default();
            counters.renew(partition, Wall(9), &mut batch);
            store.apply(&batch, &mut disk).unwrap();
            counters.confirm_renewal(partition, Wall(9));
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
        let partition = PartitionId(7);
        let owners = [NodeId(2), NodeId(3)];

        // The first start finds no reservation, and the second one does.
        for _ in 0..2 {
            let mut counters = Counters::read(&store, &disk, BootCount(2)).unwrap().unwrap();
            let mut batch = Batch::default();
            let counter = counters.next(partition, 0, &mut batch);
            counters.confirm(partition, counter, store.apply(&batch, &mut disk).unwrap());

            for owner in owners {
                counters.claim(|_| owners.into_iter());
                assert_eq!(counters.claimed(partition), 0);
                counters.note_equal_root(partition, owner);
            }
            counters.claim(|_| owners.into_iter());
            assert_eq!(counters.claimed(partition), counter);
        }
    }

    #[test]
    fn counters_never_fall_when_the_wall_clock_does() {
        let mut disk = MemoryDisk::default();
        let (mut store, _) = Store::open(StoreOptions::SIMULATED, &mut disk).unwrap();
        let partition = PartitionId(7);

        let mut used = Vec::new();
        for now in [5_000, 90_000, 7, u64::MAX, u64::MAX] {
            let mut counters = Counters::read(&store, &disk, BootCount(2)).unwrap().unwrap();
            let mut batch = Batch::default();
            let counter = counters.next(partition, Counters::floor_at(Wall(now)), &mut batch);
            counters.confirm(partition, counter, store.apply(&batch, &mut disk).unwrap());
            used.push(counter - 1);
        }
        assert_eq!(
            used,
            [5_000, 90_000, 90_000 + RESERVATION_SIZE, FLOOR_MAX, FLOOR_MAX + RESERVATION_SIZE]
        );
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
