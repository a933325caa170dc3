//! Durable leases for the counters of dots.
//!
//! A dot must never name two writes, even if a crash undoes a write that others may have seen. So a node
//! reserves the counters of each partition in leases: before it uses one, a record in its log says that
//! all counters up to the end of the lease may be in use. After a restart, it continues after that end,
//! and the rest of the lease is void. A new lease is written in the same batch as the first write that
//! needs it, and nothing that depends on the batch leaves the node before it is durable.
//!
//! Partition clocks claim that an actor has seen all of its own writes. If a node loses objects of a
//! partition, or removes them because it no longer owns them, it therefore continues there as a new actor
//! ([`Leases::renew`]).

use alloc::vec::Vec;

use crate::codec;
use crate::collections::Map;
use crate::hash;
use crate::injected_bugs::{Bug, is_injected};
use crate::model::id::{Incarnation, LogPosition, PartitionId};
use crate::storage::disk::Disk;
use crate::storage::{Batch, Store, Unreadable};

/// The number of counters in one lease.
const LEASE: u64 = 1_024;

/// The leases of one node, by partition.
#[derive(Clone, Debug, Default)]
pub struct Leases(Map<PartitionId, Lease>);

#[derive(Clone, Copy, Debug, Default)]
struct Lease {
    /// The last counter that was used, or may have been.
    used: u64,
    /// The last counter of the lease.
    end: u64,
    /// How often the node has become a new actor in this partition.
    renewals: u64,
    /// The log must be durable up to here before others may learn of its counters.
    at: LogPosition,
}

impl Leases {
    /// Reads all leases of a node that is being opened. Returns `None` if one of them cannot be decoded:
    /// to count from the beginning would use dots again.
    pub fn read(store: &Store, disk: &impl Disk) -> Result<Option<Self>, Unreadable> {
        let mut leases = Self::default();
        let mut scan = store.scan_prefix(LEASES, &[]);
        while let Some(item) = scan.next(disk)? {
            let (Some(partition), Some((end, renewals))) =
                (parse_lease_key(item.key), parse_lease(item.value))
            else {
                return Ok(None);
            };
            let reused = if is_injected(Bug::DotsReused) { LEASE } else { 0 };
            let used = u64::saturating_sub(end, reused);
            leases.0.insert(partition, Lease { used, end, renewals, at: item.at });
        }
        Ok(Some(leases))
    }

    /// Returns the next counter of a partition, and adds a new lease to `batch` if one is needed. The
    /// caller writes the batch to the log, then calls [`Self::confirm`].
    pub(super) fn next(&self, partition: PartitionId, batch: &mut Batch) -> u64 {
        let lease = self.lease(partition);
        let counter = lease.used + 1;
        if counter > lease.end {
            batch.put(lease_key(partition), encode(lease.end + LEASE, lease.renewals));
        }
        counter
    }

    /// The actor of this node's next write in a partition.
    pub(super) fn actor(&self, partition: PartitionId, me: Incarnation) -> Incarnation {
        match self.lease(partition).renewals {
            0 => me,
            renewals => Incarnation(hash::of_value(&(me, partition, renewals))),
        }
    }

    /// Adds to `batch` that this node is a new actor in a partition from now on, because it no longer has all
    /// of its own writes. The caller writes the batch to the log, then calls [`Self::confirm_renewal`].
    pub(super) fn renew(&self, partition: PartitionId, batch: &mut Batch) {
        let lease = self.lease(partition);
        if lease.end > 0 {
            batch.put(lease_key(partition), encode(lease.end, lease.renewals + 1));
        }
    }

    /// Continues as a new actor, once the batch is in the log.
    pub(super) fn confirm_renewal(&mut self, partition: PartitionId) {
        if let Some(lease) = self.0.get_mut(&partition) {
            lease.renewals += 1;
        }
    }

    /// Marks a counter as used, once its batch is in the log.
    pub(super) fn confirm(&mut self, partition: PartitionId, counter: u64, at: LogPosition) {
        let lease = self.0.entry(partition).or_default();
        debug_assert!(counter == lease.used + 1, "counters are used in order");
        lease.used = counter;
        if counter > lease.end {
            lease.end += LEASE;
            lease.at = at;
        }
    }

    /// The last counter of a partition that was used, or may have been.
    pub(super) fn used(&self, partition: PartitionId) -> u64 {
        self.lease(partition).used
    }

    /// The log position that [`Self::used`] depends on. Before that is durable, a crash frees the counters again.
    pub(super) fn position(&self, partition: PartitionId) -> LogPosition {
        self.lease(partition).at
    }

    fn lease(&self, partition: PartitionId) -> Lease {
        self.0.get(&partition).copied().unwrap_or_default()
    }
}

/// The first byte of the keys of all leases in the store.
const LEASES: &[u8; 1] = b"l";

fn lease_key(partition: PartitionId) -> Vec<u8> {
    let mut key = LEASES.to_vec();
    key.extend_from_slice(&partition.0.to_be_bytes());
    key
}

/// The partition of the lease that is stored under this key.
#[must_use]
pub fn parse_lease_key(bytes: &[u8]) -> Option<PartitionId> {
    match bytes {
        [first, high, low] if [*first] == *LEASES => {
            Some(PartitionId(u16::from_be_bytes([*high, *low])))
        }
        _ => None,
    }
}

fn encode(end: u64, renewals: u64) -> Vec<u8> {
    match renewals {
        0 => codec::encode(&end),
        _ => codec::encode(&(end, renewals)),
    }
}

/// Decodes a lease: its last counter, and how often the node has become a new actor.
#[must_use]
pub fn parse_lease(bytes: &[u8]) -> Option<(u64, u64)> {
    codec::decode(bytes).map(|end| (end, 0)).or_else(|_| codec::decode(bytes)).ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::StoreOptions;
    use crate::storage::disk::memory::MemoryDisk;

    #[test]
    fn after_a_restart_counters_continue_after_the_lease() {
        let mut disk = MemoryDisk::default();
        let (mut store, _) = Store::open(StoreOptions::SIMULATED, &mut disk).unwrap();
        for boot in 0..3 {
            let mut leases = Leases::read(&store, &disk).unwrap().unwrap();
            assert_eq!(leases.used(PartitionId(7)), boot * LEASE);
            for counter in boot * LEASE + 1..=boot * LEASE + 3 {
                let mut batch = Batch::default();
                assert_eq!(leases.next(PartitionId(7), &mut batch), counter);
                assert_eq!(
                    batch.is_empty(),
                    counter > boot * LEASE + 1,
                    "one lease covers many counters"
                );
                store.apply(&batch, &mut disk).unwrap();
                leases.confirm(PartitionId(7), counter, LogPosition::START);
                assert_eq!(leases.used(PartitionId(7)), counter);
            }
            assert_eq!(leases.used(PartitionId(6)), 0);
        }
    }

    #[test]
    fn a_renewed_lease_belongs_to_another_actor() {
        let mut disk = MemoryDisk::default();
        let (mut store, _) = Store::open(StoreOptions::SIMULATED, &mut disk).unwrap();
        let (partition, me) = (PartitionId(7), Incarnation(1));
        let mut leases = Leases::default();
        let mut actors = alloc::vec![leases.actor(partition, me)];
        for _ in 0..3 {
            let mut batch = Batch::default();
            let counter = leases.next(partition, &mut batch);
            store.apply(&batch, &mut disk).unwrap();
            leases.confirm(partition, counter, LogPosition::START);
            let mut batch = Batch::default();
            leases.renew(partition, &mut batch);
            store.apply(&batch, &mut disk).unwrap();
            leases.confirm_renewal(partition);
            let read = Leases::read(&store, &disk).unwrap().unwrap();
            assert_eq!(read.actor(partition, me), leases.actor(partition, me));
            actors.push(leases.actor(partition, me));
        }
        assert_eq!(actors[0], me);
        actors.sort();
        actors.dedup();
        assert_eq!(actors.len(), 4);
    }

    #[test]
    fn an_invalid_lease_is_reported() {
        for (key, value) in [(lease_key(PartitionId(7)), &b"\xff"[..]), (b"lx".to_vec(), b"\x01")] {
            let mut disk = MemoryDisk::default();
            let (mut store, _) = Store::open(StoreOptions::SIMULATED, &mut disk).unwrap();
            let mut batch = Batch::default();
            batch.put(&key, value);
            store.apply(&batch, &mut disk).unwrap();
            assert!(Leases::read(&store, &disk).unwrap().is_none(), "{key:?}");
        }
    }
}
