//! What a node's disk would contain after a power failure. Checks compare this with what the node claims to have.
//!
//! An [`Image`] is a copy of the synced part of a disk, with a store opened on that copy. Opening a new store after
//! every sync would take a third of a run's time. So the store usually stays open, and only reads the new records of
//! the log.

use kv_core::causal;
use kv_core::eventual::Eventual;
use kv_core::model::causality::Seen;
use kv_core::model::id::{GroupId, PartitionId};
use kv_core::model::ring::partition_of;
use kv_core::model::version::Dot;
use kv_core::raft::PersistedState;
use kv_core::storage::disk::memory::{DurableVersion, MemoryDisk};
use kv_core::storage::{Store, StoreOptions};

/// The store is opened again after this many syncs. Only opening reads the log from its start, and so reveals a write
/// that has destroyed earlier records.
const SYNCS_PER_REOPENING: u64 = 64;

/// The durable part of a disk, with the store on it.
#[derive(Clone, Debug)]
pub(crate) struct Image {
    /// Tells whether more has become durable since the image was taken.
    version: DurableVersion,
    /// The copy from which the store was opened. The store keeps later records of the log in memory.
    disk: MemoryDisk,
    /// The opened store; `None` if it cannot be opened.
    store: Option<Store>,
}

impl Image {
    /// Takes the durable part of a disk as it is now.
    pub(crate) fn of(disk: &MemoryDisk) -> Self {
        let version = disk.durable_version();
        let mut disk = disk.durable();
        let store = Store::open(StoreOptions::SIMULATED, &mut disk).ok().map(|(store, _)| store);
        Self { version, disk, store }
    }

    /// Takes in what has become durable on the same disk.
    pub(crate) fn update(&mut self, disk: &MemoryDisk) {
        let old = self.version;
        let new = disk.durable_version();
        if old == new {
            return;
        }
        self.version = new;

        // `records` counts the syncs that have only extended the log, and `files` all other changes, such as new
        // tables.
        let has_only_new_records = old.files == new.files;
        // A reopening is due whenever the count passes a multiple of `SYNCS_PER_REOPENING`.
        let is_reopening_due =
            old.records / SYNCS_PER_REOPENING != new.records / SYNCS_PER_REOPENING;
        let may_stay_open = has_only_new_records && !is_reopening_due;

        // `follow_log` reads the new records. It returns false if the log has moved on to another file.
        let has_caught_up = match &mut self.store {
            Some(store) if may_stay_open => store.follow_log(&disk.durable()) == Ok(true),
            _ => false,
        };
        if !has_caught_up {
            *self = Self::of(disk);
        }
    }

    /// Whether a write of the `eventual` keyspace is stored, or known to be replaced.
    pub(crate) fn has_seen(&self, partitions: u16, key: &[u8], dot: Dot) -> bool {
        let partition = PartitionId(partition_of(key, partitions));
        let store = self.store.as_ref();
        store.is_some_and(|store| Eventual::has_seen(store, &self.disk, partition, key, dot))
    }

    /// The writes of the `causal` keyspace that are stored, or were replaced.
    pub(crate) fn causal_writes(&self) -> Option<Seen> {
        causal::stored::peek_seen(self.store.as_ref()?, &self.disk)
    }

    /// The stored state of a Raft group; `None` if the store cannot be opened.
    pub(crate) fn group(&self, group: GroupId) -> Option<PersistedState<'_>> {
        Some(PersistedState::new(group, self.store.as_ref()?, &self.disk))
    }
}

#[cfg(test)]
mod tests {
    use kv_core::primitives::rng::Rng;
    use kv_core::storage::Batch;

    use super::*;

    #[test]
    fn an_updated_image_shows_the_same_as_a_new_one() {
        let mut rng = Rng::new(1);
        let mut disk = MemoryDisk::default();
        let (mut store, _) = Store::open(StoreOptions::SIMULATED, &mut disk).unwrap();
        let mut image = Image::of(&disk);
        let values = |Image { store, disk, .. }: &Image| {
            [0, 1, 2, 3].map(|key| store.as_ref().unwrap().peek(&[key], disk).unwrap())
        };
        for round in 0..1_000_u32 {
            let before = store.end();
            let mut batch = Batch::default();
            match (rng.below(4) as u8, rng.below(8)) {
                (key, 0) => batch.remove([key]),
                (key, size) => batch.put([key], round.to_le_bytes().repeat(3 << size)),
            }
            store.apply(&batch, &mut disk).unwrap();
            if rng.below(2) == 0 {
                disk.sync_log(before).unwrap();
                store.synced(before);
            }
            while let Some((id, job)) = store.next_job() {
                store.job_done(id, job.run(&mut disk), &mut disk);
            }
            image.update(&disk);
            assert_eq!(values(&image), values(&Image::of(&disk)), "round {round}");
        }
    }
}
